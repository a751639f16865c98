/**
 * One change of one key, and the layout of the store in the engine. As in etcd, a record's key in the engine is its
 * revision, so that the engine has the history in order.
 *
 *     0x01 main:u64 sub:u64      →  flags, create revision, version, lease, key, value
 *     0x02 lease:u64             →  ttl, remaining ttl, serial, owner
 *     0x03 name                  →  the rest of a checkpoint (`checkpoint.ts`)
 *
 * Integers in the engine's keys are big-endian, so that sorted keys are sorted numbers.
 */
import { ByteReader, BytesError, EMPTY_BYTES, putVarint, varintSize } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { Slab } from "../../base/slab.ts";
import type { EngineWrite } from "../../storage/engine/engine.ts";
import type { KeyValue } from "../messages.ts";

/** `sub` numbers the changes within one main revision, from 0. */
export interface HistoryRecord {
  readonly kv: KeyValue;
  readonly sub: number;
  /** The change is a deletion. `kv` then contains only the key and the revision. */
  readonly tombstone: boolean;
  /** The key as a string with one character per byte, so that `<` compares the bytes. */
  readonly name: string;
}

/**
 * A deletion. The rest of the record is built lazily, when it is read in a later event-loop iteration. So deleting
 * 100,000 keys is fast, and does not hold up callers that wait for the log.
 */
export class Deletion implements HistoryRecord {
  readonly sub: number;
  readonly name: string;
  readonly #main: number;
  #kv: KeyValue | undefined;

  constructor(name: string, main: number, sub: number) {
    this.name = name;
    this.sub = sub;
    this.#main = main;
  }

  get tombstone(): boolean {
    return true;
  }

  get kv(): KeyValue {
    this.#kv ??= {
      key: bytesOfName(this.name),
      createRevision: 0,
      modRevision: this.#main,
      version: 0,
      value: EMPTY_BYTES,
      lease: 0n,
    };
    return this.#kv;
  }
}

/**
 * A put that no checkpoint has written yet. It is encoded immediately, outside the JavaScript heap, and decoded when it
 * is first read. Tens of thousands of them survive several garbage collections, so each is only one small object. For
 * the same reason it serves as its own `EngineWrite`: `key` and `value` are those of its row in the engine.
 */
export class Put implements HistoryRecord {
  readonly sub: number;
  readonly name: string;
  readonly valueBytes: number;
  readonly #block: ArrayBufferLike;
  readonly #from: number;
  readonly #storedBytes: number;
  #kv: KeyValue | undefined;

  constructor(name: string, kv: KeyValue, sub: number) {
    this.name = name;
    this.sub = sub;
    this.valueBytes = kv.value.length;
    this.#storedBytes = storedBytes(kv);
    const row = slab.allocate(KEY_BYTES + this.#storedBytes);
    writeKey(row, kv.modRevision, sub);
    writeRecord(row, KEY_BYTES, kv, false);
    this.#block = row.buffer;
    this.#from = row.byteOffset;
  }

  get tombstone(): boolean {
    return false;
  }

  get kv(): KeyValue {
    this.#kv ??= decodeRecord(this.key, this.value, () => this.name).kv;
    return this.#kv;
  }

  get type(): "put" {
    return "put";
  }

  get key(): Uint8Array {
    return new Uint8Array(this.#block, this.#from, KEY_BYTES);
  }

  get value(): Uint8Array {
    return new Uint8Array(this.#block, this.#from + KEY_BYTES, this.#storedBytes);
  }
}

const KEY_BYTES = 17;
const RECORDS = 1;
const LEASES = 2;
const STATE = 3;
const TOMBSTONE = 1;
const LEASED = 2;

/** All rows of the store have keys in [from, to). */
export const storeBounds = { from: new Uint8Array([RECORDS]), to: new Uint8Array([STATE + 1]) } as const;
export const leaseBounds = { from: new Uint8Array([LEASES]), to: new Uint8Array([LEASES + 1]) } as const;

/** A slab for records, which all have a similar lifetime: until the next checkpoint is written. */
const slab = new Slab();

/** Writes a non-negative integer in big-endian order. */
export function putU64(bytes: Uint8Array, at: number, value: number): void {
  let high = Math.floor(value / 0x1_0000_0000);
  let low = value >>> 0;
  for (let i = 7; i >= 4; i--) {
    bytes[at + i] = low & 0xff;
    low >>>= 8;
  }
  for (let i = 3; i >= 0; i--) {
    bytes[at + i] = high & 0xff;
    high >>>= 8;
  }
}

function getU64(bytes: Uint8Array, at: number): number {
  let value = 0;
  for (let i = 0; i < 8; i++) value = value * 256 + (bytes[at + i] ?? 0);
  return value;
}

export function recordKey(main: number, sub: number): Uint8Array {
  const key = slab.allocate(KEY_BYTES);
  writeKey(key, main, sub);
  return key;
}

function writeKey(bytes: Uint8Array, main: number, sub: number): void {
  bytes[0] = RECORDS;
  putU64(bytes, 1, main);
  putU64(bytes, 9, sub);
}

/** The inverse of `recordKey`. */
export function revisionOfKey(engineKey: Uint8Array): { readonly main: number; readonly sub: number } {
  if (engineKey.length !== KEY_BYTES || engineKey[0] !== RECORDS) {
    throw new AlthingError("DATA_CORRUPT", "Cannot read a revision: its key is damaged");
  }
  return { main: getU64(engineKey, 1), sub: getU64(engineKey, 9) };
}

export function leaseKey(id: bigint): Uint8Array {
  const key = new Uint8Array(9);
  key[0] = LEASES;
  new DataView(key.buffer).setBigUint64(1, BigInt.asUintN(64, id));
  return key;
}

export function leaseIdOf(key: Uint8Array): bigint {
  return new DataView(key.buffer, key.byteOffset, key.byteLength).getBigInt64(1);
}

export function stateKey(name: number): Uint8Array {
  return new Uint8Array([STATE, name]);
}

/** The estimated memory of a record: its bytes and its objects. */
export function recordBytes(record: HistoryRecord): number {
  const valueBytes = record instanceof Put ? record.valueBytes : record.tombstone ? 0 : record.kv.value.length;
  return record.name.length + valueBytes + 160;
}

/** The result must not be modified. */
export function encodeRecord(record: HistoryRecord): Uint8Array {
  if (record instanceof Put) return record.value;
  const bytes = slab.allocate(storedBytes(record.kv));
  writeRecord(bytes, 0, record.kv, record.tombstone);
  return bytes;
}

/** The write that stores the record in the engine. */
export function recordWrite(record: HistoryRecord): EngineWrite {
  if (record instanceof Put) return record;
  return { type: "put", key: recordKey(record.kv.modRevision, record.sub), value: encodeRecord(record) };
}

function storedBytes({ createRevision, version, lease, key, value }: KeyValue): number {
  const numbers = varintSize(createRevision) + varintSize(version) + (lease === 0n ? 0 : 8) + varintSize(key.length);
  return 1 + numbers + key.length + value.length;
}

function writeRecord(bytes: Uint8Array, from: number, kv: KeyValue, tombstone: boolean): void {
  const leased = kv.lease !== 0n;
  bytes[from] = (tombstone ? TOMBSTONE : 0) | (leased ? LEASED : 0);
  let at = putVarint(bytes, from + 1, kv.createRevision);
  at = putVarint(bytes, at, kv.version);
  if (leased) {
    new DataView(bytes.buffer, bytes.byteOffset).setBigInt64(at, kv.lease);
    at += 8;
  }
  at = putVarint(bytes, at, kv.key.length);
  bytes.set(kv.key, at);
  bytes.set(kv.value, at + kv.key.length);
}

/** `latin1` turns the key's bytes into its name. Throws DATA_CORRUPT if the bytes are not those of a record. */
export function decodeRecord(
  engineKey: Uint8Array,
  bytes: Uint8Array,
  latin1: (bytes: Uint8Array) => string,
): HistoryRecord {
  try {
    if (engineKey.length !== KEY_BYTES || engineKey[0] !== RECORDS) throw new BytesError("not a record's key");
    const modRevision = getU64(engineKey, 1);
    const input = new ByteReader(bytes);
    const flags = input.u8();
    const createRevision = input.varint();
    const version = input.varint();
    let lease = 0n;
    if ((flags & LEASED) !== 0) {
      const raw = input.raw(8);
      lease = new DataView(raw.buffer, raw.byteOffset, 8).getBigInt64(0);
    }
    const key = input.bytes();
    const value = input.raw(input.remaining);
    return {
      kv: { key, createRevision, modRevision, version, value, lease },
      sub: getU64(engineKey, 9),
      tombstone: (flags & TOMBSTONE) !== 0,
      name: latin1(key),
    };
  } catch (cause) {
    if (!(cause instanceof BytesError)) throw cause;
    throw new AlthingError("DATA_CORRUPT", "Cannot read a revision: the stored record is damaged", { cause });
  }
}

/** The inverse of `latin1`. */
export function bytesOfName(name: string): Uint8Array {
  const bytes = slab.allocate(name.length);
  for (let i = 0; i < name.length; i++) bytes[i] = name.charCodeAt(i);
  return bytes;
}
