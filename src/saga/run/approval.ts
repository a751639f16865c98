/**
 * An approver's decision, and which request it answers. The id of a request is its path, as in `manager#2`.
 *
 * saga-approval/named-request. A request receives only a decision that names it. One that names none is for the run's
 *     first request with that name, and is rejected once there is a second. So a late answer to one question never
 *     answers the next.
 * saga-approval/one-per-request. All decisions for a request have the same signal id, so only one is delivered.
 */
import { utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import type { Approval } from "../context.ts";
import type { RecordedEntry } from "../entry.ts";
import { isString, objectOf, parseStored } from "../stored-data.ts";
import { nameOfPath, type TimelineRow, timelineOf } from "../timeline.ts";
import { beginningOf } from "./beginning.ts";
import type { Message } from "./run-events.ts";

/** The ids of other signals are the application's choice, so this must not be a likely one. */
const DECISION = "althing-decision:";

/** Whether a signal's id is from `decisionId`. */
export const isDecision = (id: string): boolean => id.startsWith(DECISION);

/** A run's waits for one name. */
export interface Requests {
  readonly name: string;
  /** Since its last checkpoint, oldest first. */
  readonly all: readonly TimelineRow[];
  /** There was a request before these. */
  readonly hasEarlier: boolean;
  /** The run has called `ctx.approve` with this name, and not only `ctx.signal`. */
  readonly isApproval: boolean;
}

export function requestsOf(name: string, entries: readonly RecordedEntry[]): Requests {
  const { prefix, asked } = beginningOf(entries, undefined);
  const isOwn = (path: string): boolean => path.startsWith(prefix) && nameOfPath(path) === name;
  const all = timelineOf(entries).filter(({ type, path }) => type === "signal" && isOwn(path));
  const hasEarlier = asked.includes(name);
  const isAsked = entries.some((entry) => entry.type === "signal" && entry.question !== undefined && isOwn(entry.path));
  return { name, all, hasEarlier, isApproval: hasEarlier || isAsked };
}

/** The first request can be decided in advance, when its path is still unknown. */
const idOf = (name: string, path: string | undefined): string => DECISION + sha256(utf8(path ?? `#${name}`)).toHex();

/** saga-approval/one-per-request. The id of the signal that decides `request`. */
export const decisionId = ({ name, all, hasEarlier }: Requests, request: string | undefined): string =>
  idOf(name, !hasEarlier && request === all[0]?.path ? undefined : request);

/** saga-approval/named-request. Returns the reason to reject a decision. */
export function decisionConflict(requests: Requests, request: string | undefined, nowMs: number): string | undefined {
  const { name, all, hasEarlier } = requests;
  const open = all.filter(({ state, untilMs = Infinity }) => state === "open" && untilMs > nowMs);
  const isAmbiguous = request === undefined && (hasEarlier || all.length > 1);
  if (isAmbiguous && open.length > 0) {
    const questions = open.slice(0, 3).map(({ path, reason }) => (reason === undefined ? path : `${path} (${reason})`));
    return `the run has asked for ${name} more than once, so the decision must name its request, such as ${questions.join(" or ")}`;
  }
  const isInAdvance = request === undefined && !hasEarlier && all.length === 0;
  if (isInAdvance || open.some(({ path }) => path === (request ?? path))) return undefined;
  return "no such request is open; it may have been decided or have timed out";
}

/** saga-approval/named-request. `isFirst`: the run has made no earlier request with the name. */
export function answers({ id, name, data }: Message, path: string, isFirst: boolean): boolean {
  if (isDecision(id)) return id === idOf(name, path) || (isFirst && id === idOf(name, undefined));
  const named = parseStored<{ readonly request: string }>(data ?? "", objectOf({ request: isString }));
  return named === undefined ? isFirst : named.request === path;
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
