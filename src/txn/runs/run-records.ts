/**
 * What a tablet knows about the provisional runs of large transactions, and lookups in their rows.
 * Source  ADR 89. A run names its anchor as an intent does (Peng & Dabek 2010, section 2.2).
 *
 * run/is-lock. A row of a run holds its key like a lock, sealed or not. No other transaction is granted a conflicting
 *     lock, flushes a conflicting row, or commits with a conflicting write or lock.
 * run/sealed-blocks-reads. A write in a sealed run counts as an intent for every timestamp after its transaction's
 *     start. Before the seal it is invisible: the commit timestamp is taken later, so it is above these reads.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { containsKey, type KeyRange, rangesOverlap, singleKeyRange } from "../../keyspace/key-range.ts";
import type { ProvisionalRun, RunReader } from "../../keyspace/runs/provisional-run.ts";
import type { RunHolder } from "../tablet/lock-table.ts";
import type { Attempt, TransactionId } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import { lastWrite, rankAt } from "./run-rows.ts";

/** The attempt in the decision about a large transaction. A rejection of it covers all flushes. */
export const RUN_ATTEMPT: Attempt = 2 ** 40;

export interface RunMeta {
  readonly anchor: Uint8Array;
  readonly isSealed: boolean;
}

/** A sealed run with this many locked keys in a range counts as writing there, so that the lookup is bounded. */
const LOCKED_KEYS_MAX = 64;

export const encodeRunMeta = ({ anchor, isSealed }: RunMeta): Uint8Array =>
  new ByteWriter(anchor.length + 4).u8(Number(isSealed)).bytes(anchor).finish();

export const isSealed = ({ meta }: ProvisionalRun): boolean => meta[0] === 1;
export const anchorOf = ({ meta }: ProvisionalRun): Uint8Array => new ByteReader(meta, 1).bytes();
export const ownerOf = ({ owner }: ProvisionalRun): TransactionId => owner as TransactionId; // only these own runs

export const runOf = (state: RunReader, transaction: TransactionId | undefined): ProvisionalRun | undefined =>
  state.runs.find(({ owner }) => owner === transaction);

/** The start of the oldest transaction with a run. Runs are ordered by their owners, and ids by age. */
export function oldestRunOf({ runs: [oldest] }: RunReader): Timestamp | undefined {
  return oldest && startOf(ownerOf(oldest));
}

/** run/is-lock: the transactions whose runs hold the key. The run of `except` is not searched. */
export function runHolders(state: RunReader, key: Uint8Array, except?: TransactionId): RunHolder[] {
  const holders: RunHolder[] = [];
  for (const run of state.runs) {
    if (run.owner === except || !containsKey(run.span, key)) continue;
    const cursor = state.runCursor(run.owner, singleKeyRange(key));
    const rank = cursor.isValid ? rankAt(cursor) : -1;
    if (rank >= 0) holders.push({ transaction: ownerOf(run), rank });
  }
  return holders;
}

/** run/sealed-blocks-reads: another transaction that may commit a write in `range` at or below `at`. */
export function sealedWriter(
  state: RunReader,
  range: KeyRange,
  at: Timestamp,
  reader: TransactionId | undefined,
): { readonly transaction: TransactionId; readonly key: Uint8Array } | undefined {
  for (const run of state.runs) {
    const transaction = ownerOf(run);
    if (!isSealed(run) || transaction === reader || at <= startOf(transaction)) continue;
    if (!rangesOverlap(run.span, range)) continue;
    let locked = 0;
    for (const cursor = state.runCursor(transaction, range); cursor.isValid; cursor.next()) {
      if (lastWrite(cursor) !== undefined || (cursor.count > 0 && ++locked > LOCKED_KEYS_MAX))
        return { transaction, key: cursor.key().slice() };
    }
  }
  return undefined;
}
