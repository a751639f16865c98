/**
 * Prepared transactions in a tablet. PREPARE TRANSACTION flushes all writes and locks to provisional runs, prepares
 * each run, and writes the record PREPARED at the anchor. The runs stay unsealed, so readers do not notice them.
 * Leaves  the order of these requests to `run-coordinator.ts`, and the second phase to `finish-prepared.ts`.
 * Source  Gray 1978 (a participant that has voted gives up its right to abort);
 *         design/transactions.md#prepared-transactions.
 *
 * prepared/stays. Only a decision that names the state PREPARED replaces that record. Recovery never aborts it.
 * prepared/holds-reads. A serializable transaction commits at a timestamp that is not known yet. So its runs hold the
 *     ranges that it has read like `share` locks, from a moment at which nothing in them had changed or was written.
 * prepared/horizon-passes. A prepared run reads nothing, so it does not hold back the GC horizon. A sealed one does:
 *     the commit timestamp is taken after the seal, and stays above the horizon until the run is resolved.
 * prepared/record-outlives-runs. PREPARED is never garbage collected, and COMMITTED only when `forget` has passed its
 *     timestamp, which no tablet with a sealed run allows. So a prepared run whose record is forgotten was aborted.
 *
 * Without prepared/holds-reads: T reads a=on, writes b=off and is prepared. U reads b=on, which is still the committed
 * value, writes a=off and commits. T must be able to commit too, and the result is write skew.
 */
import { INSPECT_UNITS, type SliceMeter, type Steps } from "../../base/slices.ts";
import { TIMESTAMP_MAX } from "../../base/timestamp.ts";
import { compareEnds, intersectRanges, type KeyRange, rangesOverlap } from "../../keyspace/key-range.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import { ReadSet } from "../gateway/read-set.ts";
import type { TabletResult } from "../tablet/tablet-command.ts";
import { metadataOf, recordOf, setRecord } from "../tablet/transaction-records.ts";
import { validateInSlices, YES } from "../tablet/validation.ts";
import type { PreparedRun, PrepareRunRequest, RequestOf } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import { anchorOf, encodeRunMeta, isPrepared, isSealed, ownerOf, readsOf, runOf } from "./run-records.ts";
import { lastWrite, rankAt, type Span } from "./run-rows.ts";

/** The reads that stay locked, ascending. */
export function protectedReads({ reads, protects }: Pick<PrepareRunRequest, "reads" | "protects">): readonly Span[] {
  const held: Span[] = [];
  for (let i = 0, j = 0; ;) {
    const [read, span] = [reads[i], protects[j]];
    if (read === undefined || span === undefined) return held;
    const both = intersectRanges(read, span);
    if (both?.to !== undefined) held.push({ from: both.from, to: both.to });
    if (compareEnds(read.to, span.to) < 0) i++;
    else j++;
  }
}

export function* prepareRun(state: TabletState, request: PrepareRunRequest, meter: SliceMeter): Steps<TabletResult> {
  const { transaction, anchor, reads, snapshot } = request;
  const work = { writes: [], locks: [], absent: [], reads, snapshot };
  const verdict = yield* validateInSlices(state, { transaction, attempt: undefined, at: TIMESTAMP_MAX, work }, meter);
  if (verdict !== undefined) return verdict;
  const held = protectedReads(request);
  // prepared/holds-reads: a write that is already in a run is not checked again.
  for (const other of state.runs) {
    for (const range of other.owner === transaction ? [] : held) {
      if (!rangesOverlap(other.span, range)) continue;
      for (const cursor = state.runCursor(other.owner, range); cursor.isValid; cursor.next()) {
        if (lastWrite(cursor) !== undefined)
          return { type: "no", rejection: { type: "intent", key: cursor.key().slice(), holder: ownerOf(other) } };
        if (meter.spend(INSPECT_UNITS)) yield;
      }
    }
  }
  // A gateway that does not know of a merge sends two requests, and any request may be delivered again.
  const run = runOf(state, transaction);
  const all = new ReadSet(Number.POSITIVE_INFINITY);
  for (const range of [...((run && readsOf(run)) ?? []), ...held]) all.add(range);
  const meta = encodeRunMeta({ anchor, isSealed: run !== undefined && isSealed(run), reads: all.spans() });
  const [first, last] = [held[0], held.at(-1)];
  if (first !== undefined && last !== undefined) state.widenRun(transaction, { from: first.from, to: last.to }, meta);
  else if (run !== undefined) state.setRunMeta(transaction, meta);
  return YES;
}

/** The leader responds to `undecided` with the state of the record. */
export function markPrepared(
  state: TabletState,
  { transaction, range, record }: RequestOf<"mark-prepared">,
): TabletResult {
  if (recordOf(state, transaction) === undefined) {
    if (startOf(transaction) < metadataOf(state).forgotten) return { type: "forgotten" }; // participant/forbidden
    setRecord(state, transaction, { anchor: range.from, state: record });
  }
  return { type: "undecided" };
}

export function findPrepared(state: TabletState, range: KeyRange): readonly PreparedRun[] {
  return state.runs.flatMap((run) => {
    if (!isPrepared(run) || !rangesOverlap(run.span, range)) return [];
    const cursor = state.runCursor(run.owner, range);
    while (cursor.isValid && rankAt(cursor) < 0) cursor.next();
    return cursor.isValid ? { transaction: ownerOf(run), anchor: anchorOf(run), key: cursor.key().slice() } : [];
  });
}
