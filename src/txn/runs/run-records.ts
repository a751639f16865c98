/**
 * What a tablet knows about the provisional runs of large transactions, and lookups in their rows.
 * Source  design/storage.md#segments. A run names its anchor as an intent does (Peng & Dabek 2010, section 2.2).
 *
 * run/is-lock. A row of a run holds its key like a lock, sealed or not. No other transaction is granted a conflicting
 *     lock, flushes a conflicting row, or commits with a conflicting write or lock.
 * run/sealed-blocks-reads. A write in a sealed run counts as an intent for every timestamp after its transaction's
 *     start. Before the seal it is invisible: the commit timestamp is taken later, so it is above these reads.
 */
import { ByteReader, ByteWriter, compareBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { containsKey, type KeyRange, rangesOverlap, singleKeyRange } from "../../keyspace/key-range.ts";
import type { ProvisionalRun, RunReader } from "../../keyspace/runs/provisional-run.ts";
import { keyName } from "../key-name.ts";
import { combineRanks, rankOf, type StrengthRank } from "../lock-strength.ts";
import type { RunHolder } from "../tablet/lock-table.ts";
import type { Attempt, TransactionId } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import { ranges } from "../wire-parts.ts";
import { lastWrite, rankAt } from "./run-rows.ts";

/** The attempt in the decision about a large transaction. A rejection of it covers all flushes. */
export const RUN_ATTEMPT: Attempt = 2 ** 40;

export interface RunMeta {
  readonly anchor: Uint8Array;
  readonly isSealed: boolean;
  /** Set once the run is prepared: the ranges that it holds with the strength `share`. Ascending and disjoint. */
  readonly reads?: readonly KeyRange[] | undefined;
}

const SEALED = 1;
const PREPARED = 2;
const SHARE = rankOf("share");

/** A sealed run with this many locked keys in a range counts as writing there, so that the lookup is bounded. */
const LOCKED_KEYS_MAX = 64;
/** The keys of a prepared run are kept in memory up to this total length. */
const KEPT_KEY_BYTES_MAX = 4 * 1024;

export function encodeRunMeta({ anchor, isSealed, reads }: RunMeta): Uint8Array {
  const out = new ByteWriter(anchor.length + 4);
  out.u8((isSealed ? SEALED : 0) | (reads === undefined ? 0 : PREPARED)).bytes(anchor);
  if (reads !== undefined) ranges.write(out, reads);
  return out.finish();
}

export const isSealed = ({ meta }: ProvisionalRun): boolean => ((meta[0] ?? 0) & SEALED) !== 0;
export const isPrepared = ({ meta }: ProvisionalRun): boolean => ((meta[0] ?? 0) & PREPARED) !== 0;
export const anchorOf = ({ meta }: ProvisionalRun): Uint8Array => new ByteReader(meta, 1).bytes();
export const ownerOf = ({ owner }: ProvisionalRun): TransactionId => owner as TransactionId; // only these own runs

export const runOf = (state: RunReader, transaction: TransactionId | undefined): ProvisionalRun | undefined =>
  state.runs.find(({ owner }) => owner === transaction);

const decodedReads = new WeakMap<Uint8Array, readonly KeyRange[]>();

/** `RunMeta.reads` */
export function readsOf(run: ProvisionalRun): readonly KeyRange[] | undefined {
  if (!isPrepared(run)) return undefined;
  let reads = decodedReads.get(run.meta);
  if (reads === undefined) {
    const input = new ByteReader(run.meta, 1);
    input.bytes(); // the anchor
    decodedReads.set(run.meta, (reads = ranges.read(input)));
  }
  return reads;
}

/** prepared/holds-reads: the rank with which the run holds the key because its transaction has read it, or -1. */
export function readRank(run: ProvisionalRun, key: Uint8Array): StrengthRank {
  const reads = readsOf(run);
  for (let low = 0, high = reads?.length ?? 0; low < high;) {
    const middle = (low + high) >>> 1;
    const range = reads?.[middle] as KeyRange; // below the length
    if (containsKey(range, key)) return SHARE;
    if (compareBytes(key, range.from) < 0) high = middle;
    else low = middle + 1;
  }
  return -1;
}

/** The start of the oldest transaction whose run holds back the horizon. Runs are ordered by owner, and ids by age. */
export function oldestRunOf({ runs }: RunReader): Timestamp | undefined {
  const oldest = runs.find((run) => !isPrepared(run) || isSealed(run)); // prepared/horizon-passes
  return oldest && startOf(ownerOf(oldest));
}

/** By run, which is immutable: the rank of each key by name. undefined: the run has too many keys. */
const keptRanks = new WeakMap<ProvisionalRun, ReadonlyMap<string, StrengthRank> | undefined>();

/** A tablet can have hundreds of prepared runs, and every lock and write searches each. Most of them are small. */
function ranksOf(state: RunReader, run: ProvisionalRun): ReadonlyMap<string, StrengthRank> | undefined {
  const kept = keptRanks.get(run);
  if (kept !== undefined || keptRanks.has(run)) return kept;
  const ranks = new Map<string, StrengthRank>();
  const cursor = state.runCursor(run.owner, run.span);
  for (let bytes = 0; cursor.isValid && bytes < KEPT_KEY_BYTES_MAX; cursor.next()) {
    ranks.set(keyName(cursor.key()), rankAt(cursor));
    bytes += cursor.keyLength;
  }
  keptRanks.set(run, cursor.isValid ? undefined : ranks);
  return keptRanks.get(run);
}

/** run/is-lock: the transactions whose runs hold the key. The run of `except` is not searched. */
export function runHolders(state: RunReader, key: Uint8Array, except?: TransactionId): RunHolder[] {
  const holders: RunHolder[] = [];
  let name: string | undefined;
  for (const run of state.runs) {
    if (run.owner === except || !containsKey(run.span, key)) continue;
    const ranks = isPrepared(run) ? ranksOf(state, run) : undefined;
    const cursor = ranks === undefined ? state.runCursor(run.owner, singleKeyRange(key)) : undefined;
    const stored = cursor?.isValid === true ? rankAt(cursor) : (ranks?.get((name ??= keyName(key))) ?? -1);
    const rank = combineRanks(stored, readRank(run, key));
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
