/**
 * Transaction ids: 16 bytes, as text 32 hexadecimal digits. The start timestamp comes first, so ids sort by age, and a
 * tablet sees from the id alone whether a transaction began before its garbage collection horizon.
 * Source  Lamport 1978: equal times are ordered by the process, so any two ids are ordered.
 */
import { assert } from "../base/assert.ts";
import { type ByteReader, BytesError, type ByteWriter, equalBytes } from "../base/bytes.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import type { TransactionId } from "./tablet-protocol.ts";

export const TRANSACTION_ID_BYTES = 16;
const PROCESS_LIMIT = 2 ** 40;
const COUNTER_LIMIT = 2 ** 24;

export interface TransactionIdParts {
  readonly start: Timestamp;
  /** The gateway's process, below 2^40. A process that restarts gets another number. */
  readonly process: number;
  /** Below 2^24: distinguishes transactions of one process with the same start timestamp. */
  readonly counter: number;
}

/**
 * The character codes of the id that is being made. `toString(16)` and joining its results take three times as long.
 */
const digits: number[] = new Array<number>(2 * TRANSACTION_ID_BYTES).fill(0);

function putDigits(value: number, from: number, to: number): void {
  for (let at = to - 1, rest = value; at >= from; at--) {
    const next = Math.floor(rest / 16);
    const low = (rest - 16 * next) | 0;
    digits[at] = low + (low < 10 ? 0x30 : 0x57);
    rest = next;
  }
}

export function transactionId({ start, process, counter }: TransactionIdParts): TransactionId {
  assert(Number.isSafeInteger(process) && process >= 0 && process < PROCESS_LIMIT, "not a process", { process });
  assert(Number.isSafeInteger(counter) && counter >= 0 && counter < COUNTER_LIMIT, "not a counter", { counter });
  putDigits(start, 0, 16);
  putDigits(process, 16, 26);
  putDigits(counter, 26, 32);
  return String.fromCharCode(...digits) as TransactionId; // the brand's constructor
}

/** Parses user input. Returns undefined if it is not a transaction id. */
export function parseTransactionId(text: string): TransactionId | undefined {
  if (!/^[0-9a-f]{32}$/.test(text) || text > "001fffffffffffff~") return undefined;
  return text as TransactionId; // checked
}

/** The start timestamp. Every commit timestamp of the transaction is above it. */
export function startOf(id: TransactionId): Timestamp {
  let value = 0;
  for (let at = 0; at < 16; at++) value = value * 16 + digit(id.charCodeAt(at));
  return timestamp(value);
}

export function processOf(id: TransactionId): number {
  return Number.parseInt(id.slice(16, 26), 16);
}

/** Above zero: `a` began later. Every node orders two transactions in the same way. */
export function compareAges(a: TransactionId, b: TransactionId): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

export function encodeTransactionId(out: ByteWriter, id: TransactionId): void {
  out.raw(transactionRow(id));
}

/** Throws `BytesError`. */
export function decodeTransactionId(input: ByteReader): TransactionId {
  const bytes = input.raw(TRANSACTION_ID_BYTES);
  if (bytes[0] !== 0 || (bytes[1] as number) > 0x1f) throw new BytesError("not a transaction id");
  return textOf(bytes);
}

/**
 * Recent conversions in either direction, by the end of the counter. A commit converts its id for each key and each
 * entry, between those of other transactions. A hit also returns a string whose hash V8 has already computed.
 */
const RECENT_SLOTS = 1_024;
const recent = new Array<{ readonly id: TransactionId; readonly bytes: Uint8Array } | undefined>(RECENT_SLOTS);

const byteAt = (id: TransactionId, at: number): number =>
  (digit(id.charCodeAt(2 * at)) << 4) | digit(id.charCodeAt(2 * at + 1));
const slotOf = (high: number, low: number): number => ((high << 8) | low) & (RECENT_SLOTS - 1);

/** The key under which a tablet stores rows about the transaction. It is shared, and must not be modified. */
export function transactionRow(id: TransactionId): Uint8Array {
  const slot = slotOf(byteAt(id, TRANSACTION_ID_BYTES - 2), byteAt(id, TRANSACTION_ID_BYTES - 1));
  const known = recent[slot];
  if (known?.id === id) return known.bytes;
  const bytes = new Uint8Array(TRANSACTION_ID_BYTES);
  for (let i = 0; i < TRANSACTION_ID_BYTES; i++) bytes[i] = byteAt(id, i);
  recent[slot] = { id, bytes };
  return bytes;
}

/** Whether `bytes` begin with the encoded id. */
export function beginsWithId(bytes: Uint8Array, id: TransactionId): boolean {
  const row = transactionRow(id);
  for (let i = TRANSACTION_ID_BYTES - 1; i >= 0; i--) if (bytes[i] !== row[i]) return false;
  return true;
}

/** The inverse of `transactionRow`; undefined: the row is not about a transaction. */
export function transactionOfRow(name: Uint8Array): TransactionId | undefined {
  return name.length === TRANSACTION_ID_BYTES ? textOf(name) : undefined;
}

/** `bytes` has the length of an id, so all indexes are in bounds. */
function textOf(bytes: Uint8Array): TransactionId {
  const slot = slotOf(bytes[TRANSACTION_ID_BYTES - 2] as number, bytes[TRANSACTION_ID_BYTES - 1] as number);
  const known = recent[slot];
  if (known !== undefined && equalBytes(known.bytes, bytes)) return known.id;
  const copy = new Uint8Array(TRANSACTION_ID_BYTES);
  for (let i = 0; i < TRANSACTION_ID_BYTES; i++) putDigits((copy[i] = bytes[i] as number), 2 * i, 2 * i + 2);
  const id = String.fromCharCode(...digits) as TransactionId; // the brand's constructor from bytes
  recent[slot] = { id, bytes: copy };
  return id;
}

/** The value of one hexadecimal digit, by its character code. */
function digit(code: number): number {
  return code < 0x3a ? code - 0x30 : code - 0x57;
}
