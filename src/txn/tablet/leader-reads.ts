/**
 * Evaluates the requests that write nothing at a tablet's leader: reads, scans and validations. A request that succeeds
 * raises the timestamp cache (tablet-leader/read-waits). One that is blocked changes nothing.
 * Leaves  queueing blocked requests to `tablet-leader.ts`, and the proof of leadership to `tablet-server.ts`.
 * Source  reads in basic timestamp ordering: Bernstein & Goodman 1981, section 4.
 */

import { compareBytes } from "../../base/bytes.ts";
import { TIMESTAMP_MAX, type Timestamp } from "../../base/timestamp.ts";
import { compareEnds, containsKeys, containsRange, type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import { type OwnRun, ownRunOf } from "../runs/own-run.ts";
import { runOf, sealedWriter } from "../runs/run-records.ts";
import type { RequestOf, TabletResponse, TabletWork, VersionedValue } from "../tablet-protocol.ts";
import type { TxnLimits } from "../txn-limits.ts";
import type { DeletedRanges } from "./deleted-ranges.ts";
import type { InFlightWrites } from "./in-flight-writes.ts";
import { DONE, FORBIDDEN, responseFor, YES } from "./leader-responses.ts";
import type { RowLocks } from "./row-locks.ts";
import { type ScanPage, scanPage } from "./scan-page.ts";
import { valueOf } from "./stored-value.ts";
import type { TimestampCache } from "./timestamp-cache.ts";
import { intentOn } from "./transaction-records.ts";
import { isWithin, validate, wrongTablet } from "./validation.ts";
import type { Blocker, WriteConflicts } from "./write-conflicts.ts";

export type ReadOnlyRequest = RequestOf<"read" | "scan" | "scan-ranges" | "compute" | "validate">;

/** A response, or the transactions that block the request. */
type Found = TabletResponse | readonly Blocker[];

/** A program reads only versions, so the gateway scans such a range itself. */
const HAS_OWN: TabletResponse = { type: "unavailable", why: "the transaction has written in this range" };

export const isBlocked = (found: Found): found is readonly Blocker[] => Array.isArray(found);

export interface LeaderMemory {
  readonly state: TabletState;
  readonly limits: TxnLimits;
  readonly locks: RowLocks;
  readonly timestampCache: TimestampCache;
  readonly conflicts: WriteConflicts;
  readonly deleted: DeletedRanges;
  readonly inFlight: InFlightWrites;
  readonly latin1: (bytes: Uint8Array) => string;
}

export function evaluateRead(memory: LeaderMemory, request: ReadOnlyRequest): Found {
  if (request.type === "validate") return validateWork(memory, request);
  const own = request.sequence === undefined ? undefined : ownRunOf(memory.state, request, memory.deleted);
  if (own === "lost") return FORBIDDEN; // own-run/not-lost
  switch (request.type) {
    case "read":
      return valuesOf(memory, request, own);
    case "scan":
      return rowsOf(memory, request, own);
    case "scan-ranges":
      return pagesOf(memory, request, own);
    case "compute":
      return own?.mayWrite(request.range, memory.limits.scanSkipsMax) === true ? HAS_OWN : settleRange(memory, request);
  }
}

/** No later write may be placed below the timestamp at which this work was found valid. */
export function recordReads(timestampCache: TimestampCache, { locks, absent, reads }: TabletWork, at: Timestamp): void {
  for (const { key } of locks) timestampCache.raise(key, at);
  for (const key of absent) timestampCache.raise(key, at);
  for (const range of reads) timestampCache.raiseRange(range, at);
}

/** Whether the key has an intent, or a row in a sealed run. Their transaction may have been acknowledged already. */
export const isBeingCommitted = (state: TabletState, key: Uint8Array): boolean =>
  intentOn(state, key) !== undefined ||
  sealedWriter(state, singleKeyRange(key), TIMESTAMP_MAX, undefined) !== undefined;

/** For the watch of a range: whether a key got its value after `after`, or is about to. True if in doubt. */
export function mayHaveNewKeys(memory: LeaderMemory, range: KeyRange, after: Timestamp): boolean {
  const { state, limits, conflicts, deleted } = memory;
  if (after < state.horizon || conflicts.within(range, TIMESTAMP_MAX, undefined).length > 0) return true;
  let count = 0;
  for (const [, { timestamp }] of deleted.scan(range, after, false)) {
    // A key whose versions are all newer has the timestamp 0.
    if (++count > limits.scanSkipsMax || timestamp === 0) return true;
  }
  return false;
}

function valuesOf(memory: LeaderMemory, { at, keys, transaction, wait }: RequestOf<"read">, own?: OwnRun): Found {
  const { state, limits, timestampCache, conflicts } = memory;
  if (!containsKeys(state.range, keys)) return wrongTablet(state);
  if (at < state.horizon) return FORBIDDEN;
  let blockers: Blocker[] = [];
  for (const key of keys) conflicts.addWriters(blockers, key, at, transaction);
  if (wait !== undefined) blockers = blockers.filter((by) => by.at === undefined || !wait.ignored.includes(by.at));
  if (blockers.length > 0) return blockers;

  const values: (VersionedValue | undefined)[] = [];
  let bytes = 0;
  for (const key of keys) {
    if (bytes > limits.scanBytesMax) break;
    timestampCache.raise(key, at);
    const version = own?.get(key) ?? state.get(key, at);
    bytes += version?.value?.length ?? 0;
    values.push(
      version?.value === undefined ? undefined : { timestamp: version.timestamp, value: valueOf(version.value) },
    );
  }
  return { type: "values", values };
}

function rowsOf(
  { state, limits, timestampCache, conflicts, deleted }: LeaderMemory,
  scan: RequestOf<"scan">,
  own?: OwnRun,
): Found {
  const { at, range, transaction } = scan;
  if (!containsRange(state.range, range)) return wrongTablet(state);
  if (at < state.horizon) return FORBIDDEN;
  const { rows, more, covered } = scanPage(own ?? deleted, scan, limits);
  const blockers = conflicts.within(covered, at, transaction, scan.wait);
  if (blockers.length > 0) return blockers;
  timestampCache.raiseRange(covered, at);
  return { type: "rows", rows, more };
}

/** The ranges share the limits of one scan. A range counts as a skipped key, so empty ranges are bounded too. */
function pagesOf(memory: LeaderMemory, request: RequestOf<"scan-ranges">, own?: OwnRun): Found {
  const { state, limits, timestampCache, conflicts, deleted } = memory;
  const { at, scans, reverse, transaction } = request;
  if (!scans.every(({ range }) => containsRange(state.range, range))) return wrongTablet(state);
  if (at < state.horizon) return FORBIDDEN;
  const remaining = { rows: request.rowsMax, scanBytesMax: limits.scanBytesMax, scanSkipsMax: limits.scanSkipsMax };
  const pages: ScanPage[] = [];
  for (const { range, limit } of scans) {
    const page = scanPage(
      own ?? deleted,
      { at, range, limit: Math.min(limit, remaining.rows), reverse, transaction },
      remaining,
    );
    const writers = conflicts.within(page.covered, at, transaction, request.wait);
    if (writers.length > 0) {
      // The caller may not need this range, so only the first one waits.
      if (pages.length === 0) return writers;
      break;
    }
    pages.push(page);
    remaining.rows -= page.rows.length;
    remaining.scanBytesMax -= page.bytes;
    remaining.scanSkipsMax -= page.skips + 1;
    if (remaining.rows < 1 || remaining.scanBytesMax < 0 || remaining.scanSkipsMax < 1) break;
  }
  // So many ranges would evict all others from the cache, which then treats every key as read.
  const covered = pages.map((page) => page.covered);
  for (const range of 4 * covered.length > limits.readSpansMax ? [covered.reduce(spanning)] : covered)
    timestampCache.raiseRange(range, at);
  return { type: "pages", pages };
}

const spanning = (a: KeyRange, b: KeyRange): KeyRange => ({
  from: compareBytes(a.from, b.from) <= 0 ? a.from : b.from,
  to: compareEnds(a.to, b.to) >= 0 ? a.to : b.to,
});

/** Prepares a range for a reader thread: after `done`, its content at `at` is final. */
function settleRange({ state, timestampCache, conflicts }: LeaderMemory, request: RequestOf<"compute">): Found {
  const { at, range, transaction } = request;
  if (!containsRange(state.range, range)) return wrongTablet(state);
  if (at < state.horizon) return FORBIDDEN;
  const blockers = conflicts.within(range, at, transaction);
  if (blockers.length > 0) return blockers;
  timestampCache.raiseRange(range, at);
  return DONE;
}

function validateWork(memory: LeaderMemory, { transaction, at, work, isSealed }: RequestOf<"validate">): Found {
  const { state, locks, timestampCache, conflicts } = memory;
  if (!isWithin(state.range, work)) return wrongTablet(state);
  const blockers: Blocker[] = [];
  for (const range of work.reads) blockers.push(...conflicts.within(range, at, transaction));
  for (const { key, strength } of work.locks) conflicts.addInFlightWriter(blockers, key, transaction, strength);
  for (const key of work.absent) conflicts.addInFlightWriter(blockers, key, transaction, "update");
  // tablet-leader/wait-die
  const isOlderRun = (other: Blocker): boolean =>
    other.transaction < transaction && runOf(state, other.transaction) !== undefined;
  const older = isSealed === true ? blockers.find(isOlderRun) : undefined;
  if (older !== undefined)
    return { type: "no", rejection: { type: "intent", key: older.key, holder: older.transaction } };
  if (blockers.length > 0) return blockers;

  const rejection = locks.rejectionOf(transaction, work);
  if (rejection !== undefined) return { type: "no", rejection };
  const verdict = validate(state, { transaction, attempt: undefined, at, work });
  if (verdict !== undefined) return responseFor(verdict);
  recordReads(timestampCache, work, at);
  return YES;
}
