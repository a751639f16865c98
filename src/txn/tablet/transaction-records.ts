/**
 * The rows that the protocol stores alongside the versions: intents, transaction records, rejections, and metadata of
 * the tablet itself.
 * Owns    their encoding, and which half of a split tablet gets each of them.
 * Source  an intent that points to the place where its transaction is decided: Peng & Dabek 2010 (Percolator), section
 *         2.2.
 *
 * - `intent`, stored under its key: a write that is prepared and not resolved.
 * - `record`, stored under the transaction's id at its anchor: STAGING, PREPARED, COMMITTED or ABORTED. An ABORTED
 *   record may exist for a transaction that never prepared here: recovery writes it as a tombstone. The tablet's
 *   metadata is under `HEAD_ROW`; merges are in `merge-records.ts`, and locks in transit in `parked-locks.ts`.
 * - `rejection`, stored under the transaction's id: attempts up to this one are never prepared here.
 */

import { ByteReader, BytesError, equalBytes } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { messageWriter } from "../../base/slab.ts";
import { putTimestamp, TIMESTAMP_BYTES, TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import type { TabletSplit } from "../../keyspace/tablet-split.ts";
import type { MergedRow, TabletState } from "../../keyspace/tablet-state.ts";
import { RUN_ATTEMPT } from "../runs/run-records.ts";
import type { Attempt, Decision, RecordState, TransactionId } from "../tablet-protocol.ts";
import {
  beginsWithId,
  decodeTransactionId,
  encodeTransactionId,
  transactionOfRow,
  transactionRow,
} from "../transaction-id.ts";
import { storedState } from "../wire-parts.ts";
import { parkedKeyOf } from "./parked-locks.ts";
import { type StoredValue, strengthOf } from "./stored-value.ts";

export interface Intent {
  readonly transaction: TransactionId;
  readonly attempt: Attempt;
  readonly at: Timestamp;
  /** A key of the tablet that decides. */
  readonly anchor: Uint8Array;
  readonly stored: StoredValue;
}

export interface TransactionRecord {
  readonly anchor: Uint8Array;
  readonly state: Exclude<RecordState, { readonly type: "none" }>;
}

export interface TabletMetadata {
  /** Rises when the range changes. Starts at 1. */
  readonly epoch: number;
  /** Records and rejections of transactions that began before this may be deleted. Not above the horizon. */
  readonly forgotten: Timestamp;
  /** Some keys were read up to here in a tablet that was merged into this one. A new leader has to know it. */
  readonly read: Timestamp;
}

const DELETED = 0;
const PUT = 1;
const HEAD_ROW = new Uint8Array([0]);

export function encodeIntent({ transaction, attempt, at, anchor, stored }: Intent): Uint8Array {
  const out = messageWriter(48 + anchor.length + (stored?.length ?? 0));
  encodeTransactionId(out, transaction);
  out.u53(at).varint(attempt).bytes(anchor);
  if (stored === undefined) out.u8(DELETED);
  else out.u8(PUT).raw(stored);
  return out.finish();
}

/** The result holds views of `bytes`. */
export function decodeIntent(bytes: Uint8Array): Intent {
  const input = new ByteReader(bytes);
  const transaction = decodeTransactionId(input);
  const at = timestamp(input.u53());
  const attempt = input.varint();
  const anchor = input.bytes();
  const stored = input.u8() === DELETED ? undefined : input.raw(input.remaining);
  return { transaction, attempt, at, anchor, stored };
}

export const intentOn = (state: TabletState, key: Uint8Array): Intent | undefined => {
  const bytes = state.row("intent", key);
  return bytes === undefined ? undefined : decodeIntent(bytes);
};

/** Whether the key has an intent of the transaction. */
export function hasIntentOf(state: TabletState, transaction: TransactionId, key: Uint8Array): boolean {
  const bytes = state.row("intent", key);
  return bytes !== undefined && beginsWithId(bytes, transaction);
}

export const intentStrength = ({ stored }: Intent): "update" | "no-key-update" => strengthOf(stored);

export const ABORTED: Decision = { type: "aborted" };

const transactionRecord = c.struct<TransactionRecord>({ anchor: c.bytes, state: storedState });
/** The result is a copy. */
const decodeRecord = (bytes: Uint8Array): TransactionRecord =>
  transactionRecord.decode(messageWriter(bytes.length).raw(bytes).finish());
/** Enough for a record with a few short keys. */
const RECORD_BYTES = 192;

export function recordOf(state: TabletState, transaction: TransactionId): TransactionRecord | undefined {
  const bytes = state.row("record", transactionRow(transaction));
  return bytes === undefined ? undefined : decodeRecord(bytes);
}

export function setRecord(state: TabletState, transaction: TransactionId, record: TransactionRecord): void {
  state.setRow("record", transactionRow(transaction), transactionRecord.encodeSized(record, RECORD_BYTES));
}

/** Ids begin with a zero byte, as no timestamp fills eight bytes. `HEAD_ROW`, one zero byte, sorts before them. */
const TRANSACTIONS: KeyRange = { from: new Uint8Array([0, 0]), to: new Uint8Array([1]) };

/** Oldest transaction first. */
export function* recordsOf(state: TabletState): Iterable<readonly [TransactionId, TransactionRecord]> {
  for (const [name, bytes] of state.rows("record", TRANSACTIONS)) {
    const transaction = transactionOfRow(name);
    if (transaction !== undefined) yield [transaction, decodeRecord(bytes)];
  }
}

/** Attempts up to this one are never prepared in this tablet; 0: none is rejected. */
export function rejectedAttempt(state: TabletState, transaction: TransactionId): Attempt {
  const bytes = state.row("rejection", transactionRow(transaction));
  return bytes === undefined ? 0 : c.varint.decode(bytes);
}

export function setRejectedAttempt(state: TabletState, transaction: TransactionId, attempt: Attempt): void {
  state.setRow("rejection", transactionRow(transaction), c.varint.encode(attempt));
}

const tabletMetadata = c.struct<TabletMetadata>({ epoch: c.varint, forgotten: c.timestamp, read: c.timestamp });
const INITIAL_METADATA: TabletMetadata = { epoch: 1, forgotten: TIMESTAMP_ZERO, read: TIMESTAMP_ZERO };

export function metadataOf(state: TabletState): TabletMetadata {
  const bytes = state.row("record", HEAD_ROW);
  return bytes === undefined ? INITIAL_METADATA : tabletMetadata.decode(bytes);
}

export function setMetadata(state: TabletState, metadata: TabletMetadata): void {
  state.setRow("record", HEAD_ROW, tabletMetadata.encode(metadata));
}

/**
 * Adds the transaction rows of a merged neighbour. A record exists only at the anchor, so only one of the two tablets
 * has it. A rejection now holds for the keys of both, as after a split: it rejects only attempts that can never be
 * committed anyway.
 */
export function mergeRows(state: TabletState, rows: readonly MergedRow[]): void {
  for (const { space, key, bytes } of rows) {
    const transaction = transactionOfRow(key);
    if (parkedKeyOf(key) !== undefined) state.setRow(space, key, bytes);
    else if (transaction === undefined) {
      if (space === "record" && equalBytes(key, HEAD_ROW)) mergeMetadata(state, tabletMetadata.decode(bytes));
    } else if (space === "record") {
      if (state.row("record", key) === undefined) state.setRow("record", key, bytes);
    } else if (c.varint.decode(bytes) > rejectedAttempt(state, transaction)) state.setRow("rejection", key, bytes);
  }
}

/** A record that either tablet has forgotten may be deleted, and no tablet needs it any more. */
function mergeMetadata(state: TabletState, theirs: TabletMetadata): void {
  const ours = metadataOf(state);
  const forgotten = theirs.forgotten > ours.forgotten ? theirs.forgotten : ours.forgotten;
  const read = theirs.read > ours.read ? theirs.read : ours.read;
  setMetadata(state, { ...ours, forgotten, read });
}

/** Deletes records and rejections of transactions that began before `before`, except those in `isNeeded`. */
export function forgetBefore(state: TabletState, before: Timestamp): void {
  const to = new Uint8Array(TIMESTAMP_BYTES);
  putTimestamp(to, 0, before);
  const range: KeyRange = { from: TRANSACTIONS.from, to };
  for (const space of ["record", "rejection"] as const) {
    for (const [name, bytes] of [...state.rows(space, range)]) {
      if (transactionOfRow(name) === undefined) throw new BytesError("a row that belongs to no transaction");
      if (space === "rejection" || !isNeeded(decodeRecord(bytes), before)) state.setRow(space, name, undefined);
    }
  }
}

/** prepared/record-outlives-runs */
const isNeeded = ({ state }: TransactionRecord, before: Timestamp): boolean =>
  state.type === "prepared" || (state.type === "committed" && state.attempt === RUN_ATTEMPT && state.at >= before);

/**
 * Which half of a split tablet gets a row. A record goes where its anchor is. A rejection goes to both halves, because
 * it does not say for which keys it was made: it rejects only attempts that can never be committed anyway.
 */
export function sideOf(child: KeyRange): TabletSplit["side"] {
  return (space, name, bytes) => {
    if (space === "rejection" || equalBytes(name, HEAD_ROW)) return "both";
    const parked = parkedKeyOf(name);
    if (parked !== undefined) return containsKey(child, parked) ? "child" : "parent";
    if (transactionOfRow(name) === undefined) return "parent"; // unfinished merges stay with the left half
    return containsKey(child, decodeRecord(bytes).anchor) ? "child" : "parent";
  };
}
