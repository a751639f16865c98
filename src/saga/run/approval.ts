/** An approver's decision, as `run.approve()` sends it. */
import { hexOf, utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import type { Approval } from "../context.ts";
import type { RecordedEntry } from "../entry.ts";
import { nameOfPath, type TimelineRow, timelineOf } from "../timeline.ts";
import { beginningOf } from "./beginning.ts";

/** The ids of other signals are the application's choice, so this must not be a likely one. */
const DECISION = "althing-decision:";

/** Whether a signal's id is from `decisionId`. */
export const isDecision = (id: string): boolean => id.startsWith(DECISION);

/** A run's requests with one name, since its last checkpoint. */
export interface Requests {
  readonly name: string;
  /** Oldest first. A signal goes to the first. */
  readonly open: readonly TimelineRow[];
  /** The run's first request with this name is open, or has yet to be made. */
  readonly isFirst: boolean;
}

export function requestsOf(name: string, entries: readonly RecordedEntry[]): Requests {
  const { prefix } = beginningOf(entries, undefined);
  const all = timelineOf(entries).filter(
    ({ type, path }) => type === "signal" && path.startsWith(prefix) && nameOfPath(path) === name,
  );
  const open = all.filter(({ state }) => state === "open");
  return { name, open, isFirst: prefix === "" && all[0] === open[0] };
}

/**
 * saga-approval/one-per-request. The id of the signal that decides the oldest open request. A second decision has the
 * same id, so it does not remain in the inbox for a later request.
 */
export function decisionId({ name, open, isFirst }: Requests): string {
  // The first request can be decided in advance, when its path is still unknown.
  const path = isFirst ? undefined : open[0]?.path;
  return DECISION + hexOf(sha256(utf8(path ?? `#${name}`)));
}

/** Returns the reason to reject a decision, if it would reach a later request instead of the oldest open one. */
export function decisionConflict({ open, isFirst }: Requests, nowMs: number): string | undefined {
  const isInTime = ({ untilMs = Infinity }: TimelineRow): boolean => untilMs > nowMs;
  const [oldest] = open;
  if (oldest === undefined ? isFirst : isInTime(oldest)) return undefined;
  return oldest !== undefined && open.some(isInTime)
    ? `${oldest.path} has the same name and would receive the decision; retry when a worker has recorded its timeout`
    : "no such request is open; it may have been decided or have timed out";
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
