/** How an operation begins: with an entry, or not at all. */
import type { Entry } from "../entry.ts";
import { cancelled, type Outcome } from "./outcome.ts";
import type { Call } from "./run-events.ts";

export function announcementOf(path: string, call: Call, nowMs: number): Entry {
  switch (call.type) {
    case "step": {
      const { owes, role } = call;
      const { maxAttempts } = call.retry;
      const pivot = role === "pivot";
      const child = role === "child";
      return {
        type: "step",
        path,
        ...(owes ? { owes } : {}),
        ...(pivot ? { pivot } : {}),
        ...(child ? { child } : {}),
        ...(Number.isFinite(maxAttempts) ? { maxAttempts } : {}),
      };
    }
    case "sleep":
      return { type: "sleep", path, untilMs: nowMs + call.forMs };
    case "signal": {
      const { timeoutMs, question } = call;
      const until = timeoutMs === undefined ? {} : { untilMs: nowMs + timeoutMs };
      return { type: "signal", path, ...until, ...(question === undefined ? {} : { question }) };
    }
    case "value":
      return { type: "value", path, data: call.data };
    case "choice":
      return { type: "choice", path, branch: call.branch, undoes: call.undoes };
  }
}

/** What `ctx.patched(id)` has answered. A program that does not ask for it any more is no other program. */
export const patchPath = (id: string): string => `#patched/${id}`;
export const isPatch = (path: string): boolean => path.includes("#patched/");

/** For an operation that may not begin any more. A time is harmless, and its caller cannot wait for an error. */
export const outcomeWhenClosed = (path: string, call: Call): Outcome =>
  call.type === "value" ? { type: "done", data: call.data } : cancelled(path);
