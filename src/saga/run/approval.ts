/** An approver's decision, as `run.approve()` sends it. */
import { hexOf, utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import type { Approval } from "../context.ts";
import type { RecordedEntry } from "../entry.ts";
import { nameOfPath, timelineOf } from "../timeline.ts";

/**
 * saga-approval/one-per-request. The id of the signal that decides the oldest open request with this name. A repeated
 * decision has the same id, so it does not remain in the inbox for a later request. Undefined: it would only reach one.
 */
export function decisionIdOf(name: string, entries: readonly RecordedEntry[], nowMs: number): string | undefined {
  const at = entries.findLastIndex(({ type }) => type === "checkpoint");
  const requests = timelineOf(entries.slice(at + 1)).filter(
    ({ type, path }) => type === "signal" && nameOfPath(path) === name,
  );
  // The path of the run's first request is unknown until the run has made it.
  const first = `#${name}`;
  if (at < 0 && requests.length === 0) return hexOf(sha256(utf8(first)));
  const open = requests.find(({ state }) => state === "open");
  if (open === undefined || (open.untilMs ?? Infinity) <= nowMs) return undefined;
  return hexOf(sha256(utf8(at < 0 && open === requests[0] ? first : open.path)));
}

/** Undefined: no decision arrived in time. Also accepts `true`, which a user may pass to `althing saga signal`. */
export function approvalOf(decision: unknown): Omit<Approval, "user"> {
  if (decision === undefined) return { ok: false, timedOut: true, by: undefined, note: undefined };
  const given: object = typeof decision === "object" && decision !== null ? decision : { ok: decision };
  const textOf = (name: string): string | undefined => {
    const value: unknown = Reflect.get(given, name);
    return typeof value === "string" ? value : undefined;
  };
  return { ok: Reflect.get(given, "ok") === true, timedOut: false, by: textOf("by"), note: textOf("note") };
}
