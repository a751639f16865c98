/** How an operation starts: with a journal entry, or not at all. */
import type { Entry } from "../entry.ts";
import { type CallOutcome, cancelled } from "./outcome.ts";
import type { Call } from "./run-events.ts";

export function announcementOf(path: string, call: Call, nowMs: number): Entry {
  switch (call.type) {
    case "step": {
      const { owes, role } = call;
      const { maxAttempts } = call.retry;
      const pivot = role === "pivot";
      const job = role === "job";
      const lock = role === "lock";
      const child = job || role === "child";
      return {
        type: "step",
        path,
        ...(owes ? { owes } : {}),
        ...(pivot ? { pivot } : {}),
        ...(child ? { child } : {}),
        ...(job ? { job, scoped: job } : {}),
        ...(lock ? { lock } : {}),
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

/** The path that records the result of `ctx.patched(id)`. Removing that call does not count as divergence. */
export const patchPath = (id: string): string => `#patched/${id}`;
export const isPatch = (path: string): boolean => path.includes("#patched/");

/** The name prefix of `ctx.lock` steps. */
export const LOCK = "lock ";
export const lockNameOf = (path: string): string =>
  path.slice(path.lastIndexOf("/") + 1 + LOCK.length).replace(/#\d+$/, "");

/** The outcome of an operation that may not start. A timestamp is harmless, and its caller cannot await an error. */
export const outcomeWhenClosed = (path: string, call: Call): CallOutcome =>
  call.type === "value" ? { type: "done", data: call.data } : cancelled(path);
