/** An approver's decision, as `run.approve()` sends it. */
import { hexOf, utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import type { Approval } from "../context.ts";
import type { RecordedEntry } from "../entry.ts";
import { nameOfPath, type TimelineRow, timelineOf } from "../timeline.ts";

/** The ids of other signals are the application's choice, so this must not be a likely one. */
const DECISION = "althing-decision:";

/** Whether a signal's id is from `decisionId`. */
export const isDecision = (id: string): boolean => id.startsWith(DECISION);

/** The waits for a name since the last checkpoint, oldest first. */
export function requestsOf(name: string, entries: readonly RecordedEntry[]): readonly TimelineRow[] {
  const since = entries.slice(entries.findLastIndex(({ type }) => type === "checkpoint") + 1);
  return timelineOf(since).filter(({ type, path }) => type === "signal" && nameOfPath(path) === name);
}

/**
 * saga-approval/one-per-request. The id of the signal that decides the request `path`, or in advance the run's first
 * one. A second decision has the same id, so it does not remain in the inbox for a later request.
 */
export function decisionId(name: string, path: string | undefined, entries: readonly RecordedEntry[]): string {
  // The path of the run's first request is unknown until the run has made it.
  const isFirst = !entries.some(({ type }) => type === "checkpoint") && path === requestsOf(name, entries)[0]?.path;
  return DECISION + hexOf(sha256(utf8(isFirst || path === undefined ? `#${name}` : path)));
}

/** Why a decision must not be sent now, because it would reach another request than the oldest open one. */
export function obstacleToDecision(name: string, entries: readonly RecordedEntry[], nowMs: number): string | undefined {
  const requests = requestsOf(name, entries);
  const open = requests.filter(({ state }) => state === "open");
  const isInTime = ({ untilMs = Infinity }: TimelineRow): boolean => untilMs > nowMs;
  if (requests.length === 0 && !entries.some(({ type }) => type === "checkpoint")) return undefined;
  const [oldest] = open;
  if (oldest === undefined || !open.some(isInTime))
    return "no such request is open; it may have been decided or have timed out";
  if (isInTime(oldest)) return undefined;
  return `${oldest.path} has the same name and would receive the decision; retry when a worker has recorded its timeout`;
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
