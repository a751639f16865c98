/**
 * Codecs for the fields of messages between nodes: counts, keys, transactions, tablet work, decisions.
 * Source  RFC 4506, sections 4.10 and 4.13 (bytes and lists with their length in front).
 *
 * `put…` writes what `read…` reads. Decoded keys and values are views of the message. Reading throws `BytesError` when
 * the bytes are not what the function expects.
 */
import { type ByteReader, BytesError, type ByteWriter } from "../base/bytes.ts";
import { type Timestamp, timestamp, TIMESTAMP_BYTES } from "../base/timestamp.ts";
import { decodeRange, encodeRange, type KeyRange } from "../keyspace/key-range.ts";
import { rankOf, strengthOfRank } from "./lock-strength.ts";
import type {
  Decision,
  LockedKey,
  PreparedState,
  RecordState,
  Rejection,
  TabletWork,
  TransactionId,
  WatchedKey,
  Write,
} from "./tablet-protocol.ts";
import { decodeTransactionId, encodeTransactionId, TRANSACTION_ID_BYTES } from "./transaction-id.ts";

const GRANT_BYTES = 8;
const writeStrengths = ["update", "no-key-update"] as const satisfies readonly Write["strength"][];
const rejectionTags = ["changed", "intent", "forbidden"] as const satisfies readonly Rejection["type"][];
const stateTags = [
  "none",
  "staging",
  "committed",
  "aborted",
  "prepared",
] as const satisfies readonly RecordState["type"][];

export function readTag<Tag>(input: ByteReader, tags: readonly Tag[]): Tag {
  const tag = tags[input.u8()];
  if (tag === undefined) throw new BytesError("an unknown tag");
  return tag;
}

/** Reads a count of elements of at least `bytesMin` each. Rejects one that cannot fit, before any allocation. */
export function readCount(input: ByteReader, bytesMin: number): number {
  const count = input.varint();
  if (count * bytesMin > input.remaining)
    throw new BytesError(`${count} elements do not fit into ${input.remaining} bytes`);
  return count;
}

export function readFlag(input: ByteReader): boolean {
  const flag = input.u8();
  if (flag > 1) throw new BytesError("a flag that is neither 0 nor 1");
  return flag === 1;
}

export const readTimestamp = (input: ByteReader): Timestamp => timestamp(input.u53());

export function putOptional(out: ByteWriter, bytes: Uint8Array | undefined): void {
  if (bytes === undefined) out.varint(0);
  else out.varint(bytes.length + 1).raw(bytes);
}

export function readOptional(input: ByteReader): Uint8Array | undefined {
  const length = input.varint();
  return length === 0 ? undefined : input.raw(length - 1);
}

export function putTransaction(out: ByteWriter, transaction: TransactionId | undefined): void {
  if (transaction === undefined) out.u8(0);
  else encodeTransactionId(out.u8(1), transaction);
}

export const readTransaction = (input: ByteReader): TransactionId | undefined =>
  readFlag(input) ? decodeTransactionId(input) : undefined;

export function putTransactions(out: ByteWriter, transactions: readonly TransactionId[]): void {
  out.varint(transactions.length);
  for (const transaction of transactions) encodeTransactionId(out, transaction);
}

export function readTransactions(input: ByteReader): readonly TransactionId[] {
  const transactions: TransactionId[] = [];
  for (let left = readCount(input, TRANSACTION_ID_BYTES); left > 0; left--) {
    transactions.push(decodeTransactionId(input));
  }
  return transactions;
}

export function putKeys(out: ByteWriter, keys: readonly Uint8Array[]): void {
  out.varint(keys.length);
  for (const key of keys) out.bytes(key);
}

/** Pass `count` if it has already been read. */
export function readKeys(input: ByteReader, count: number = readCount(input, 1)): readonly Uint8Array[] {
  const keys: Uint8Array[] = [];
  for (let left = count; left > 0; left--) keys.push(input.bytes());
  return keys;
}

export function putRanges(out: ByteWriter, ranges: readonly KeyRange[]): void {
  out.varint(ranges.length);
  for (const range of ranges) encodeRange(out, range);
}

export function readRanges(input: ByteReader): readonly KeyRange[] {
  const ranges: KeyRange[] = [];
  for (let left = readCount(input, 2); left > 0; left--) ranges.push(decodeRange(input));
  return ranges;
}

export function putPrepared(out: ByteWriter, { spans, description }: PreparedState): void {
  putRanges(out.bytes(description), spans);
}

export function readPrepared(input: ByteReader): PreparedState {
  return { type: "prepared", description: input.bytes(), spans: readRanges(input) };
}

export function putWatchedKeys(out: ByteWriter, keys: readonly WatchedKey[]): void {
  out.varint(keys.length);
  for (const { key, after } of keys) out.bytes(key).u53(after);
}

export function readWatchedKeys(input: ByteReader): readonly WatchedKey[] {
  const keys: WatchedKey[] = [];
  for (let left = readCount(input, 1 + TIMESTAMP_BYTES); left > 0; left--) {
    const key = input.bytes();
    keys.push({ key, after: readTimestamp(input) });
  }
  return keys;
}

/** Only between nodes: a client cannot watch a range. */
export function putWatchedEnd(out: ByteWriter, to: Uint8Array | undefined): void {
  if (to === undefined) out.varint(0);
  else out.bytes(to);
}

export function withWatchedEnd(input: ByteReader, watched: WatchedKey): WatchedKey {
  const to = input.bytes();
  return to.length === 0 ? watched : { ...watched, to };
}

export function readStrength(input: ByteReader): LockedKey["strength"] {
  const strength = strengthOfRank(input.u8());
  if (strength === undefined) throw new BytesError("not a strength of a lock");
  return strength;
}

export function putWork(out: ByteWriter, { writes, locks, absent, reads, snapshot }: TabletWork): void {
  out.varint(writes.length);
  for (const { key, value, strength } of writes) {
    putOptional(out.bytes(key).u8(writeStrengths.indexOf(strength)), value);
  }
  out.varint(locks.length);
  for (const { key, strength, seen, grant = 0 } of locks) out.bytes(key).u8(rankOf(strength)).u53(seen).u53(grant);
  putKeys(out, absent);
  putRanges(out, reads);
  out.u53(snapshot);
}

export function readWork(input: ByteReader): TabletWork {
  const writes: Write[] = [];
  for (let left = readCount(input, 3); left > 0; left--) {
    const key = input.bytes();
    const strength = readTag(input, writeStrengths);
    writes.push({ key, value: readOptional(input), strength });
  }
  const locks: LockedKey[] = [];
  for (let left = readCount(input, TIMESTAMP_BYTES + GRANT_BYTES + 2); left > 0; left--) {
    const key = input.bytes();
    const strength = readStrength(input);
    const seen = readTimestamp(input);
    const grant = input.u53();
    locks.push(grant === 0 ? { key, strength, seen } : { key, strength, seen, grant });
  }
  const absent = readKeys(input);
  const reads = readRanges(input);
  return { writes, locks, absent, reads, snapshot: readTimestamp(input) };
}

/** Also encodes a decision, which is one of the states. */
export function putState(out: ByteWriter, state: RecordState): void {
  out.u8(stateTags.indexOf(state.type));
  if (state.type === "none" || state.type === "aborted") return;
  if (state.type === "prepared") return putPrepared(out, state);
  out.varint(state.attempt).u53(state.at);
  if (state.type === "staging") putKeys(out, state.keys);
}

export function readState(input: ByteReader): RecordState {
  const type = readTag(input, stateTags);
  if (type === "none" || type === "aborted") return { type };
  if (type === "prepared") return readPrepared(input);
  const attempt = input.varint();
  const at = readTimestamp(input);
  return type === "committed" ? { type, attempt, at } : { type, attempt, at, keys: readKeys(input) };
}

export function readDecision(input: ByteReader): Decision {
  const state = readState(input);
  if (state.type !== "committed" && state.type !== "aborted") throw new BytesError("not a decision");
  return state;
}

export function putRejection(out: ByteWriter, rejection: Rejection): void {
  out.u8(rejectionTags.indexOf(rejection.type));
  if (rejection.type !== "forbidden") out.bytes(rejection.key);
  if (rejection.type === "intent") encodeTransactionId(out, rejection.holder);
}

export function readRejection(input: ByteReader): Rejection {
  const type = readTag(input, rejectionTags);
  if (type === "forbidden") return { type };
  const key = input.bytes();
  return type === "changed" ? { type, key } : { type, key, holder: decodeTransactionId(input) };
}
