/**
 * A storage engine: ordered keys and values on one node, with atomic, durable batches and consistent snapshots.
 * Implementations: `host/lmdb/lmdb-engine.ts` (LMDB) and `memory-engine.ts` (a log on the Disk port, for the
 * simulator). Every stored value has a CRC-32 of key and value, because LMDB does not notice flipped bits. A wrong
 * checksum throws DATA_CORRUPT with the detail `key`, and the replica is rebuilt from another node.
 */
import { AlthingError } from "../../base/errors.ts";
import type { ReaderThread } from "./reader-thread.ts";

/** LMDB allows 4,026 bytes with pages of 8 KiB. */
export const ENGINE_KEY_BYTES_MAX = 4_000;

export type EngineWrite =
  /**
   * `isLarge`: the value is not empty, is written once, is read only with `readPart`, and is removed only by a `delete`
   * with `isLarge`. An engine may store it in a file of its own, whose space returns to the file system.
   */
  | { readonly type: "put"; readonly key: Uint8Array; readonly value: Uint8Array; readonly isLarge?: boolean }
  | { readonly type: "delete"; readonly key: Uint8Array; readonly isLarge?: boolean }
  /** All keys in [from, to). */
  | { readonly type: "delete-range"; readonly from: Uint8Array; readonly to: Uint8Array };

export interface EngineRange {
  /** Inclusive. */
  readonly from: Uint8Array;
  /** Exclusive; undefined: to the end. */
  readonly to: Uint8Array | undefined;
  readonly reverse?: boolean;
  readonly limit?: number;
}

export interface EngineReader {
  /** The value, or undefined. The caller may change the bytes. Keys have 1 to 4,000 bytes. */
  get(key: Uint8Array): Uint8Array | undefined;
  /** In key order, or backwards with `reverse`. Rows are consistent only if the caller does not await in between. */
  range(range: EngineRange): Iterable<readonly [key: Uint8Array, value: Uint8Array]>;
  /**
   * A part of a large value. The bytes must not be modified, and may not be verified: the value has its own checksums.
   * A snapshot does not preserve large values. Throws DATA_CORRUPT if the value or the part does not exist.
   * The engine may use `buffer`, which has `length` bytes, for the result.
   */
  readPart(key: Uint8Array, offset: number, length: number, buffer?: Uint8Array): Uint8Array;
}

/** A reader of an engine without rows. */
export const EMPTY_READER: EngineReader = {
  get: () => undefined,
  range: () => [],
  readPart: (_, offset, length) => partOf(undefined, offset, length),
};

/** `readPart` for an engine that has the whole value. */
export function partOf(value: Uint8Array | undefined, offset: number, length: number): Uint8Array {
  if (value !== undefined && offset + length <= value.length) return value.subarray(offset, offset + length);
  throw new AlthingError("DATA_CORRUPT", "Cannot read from the storage engine: a large value is missing or truncated");
}

export interface EngineSnapshot extends EngineReader {
  /** Must be called, because an open snapshot keeps old pages on the disk. */
  close(): void;
}

export interface Engine extends EngineReader {
  /** Applies the writes in order, all or none. They are durable when the promise resolves. Only one call at a time. */
  write(writes: readonly EngineWrite[]): Promise<void>;
  /** An immutable view of the last completed write, valid across awaits. GROUP_OVERLOADED: too many are open. */
  snapshot(): EngineSnapshot;
  /**
   * Starts a worker thread that reads this engine. Its single owner must stop it before `close`. If absent, all reads
   * run on the calling thread.
   */
  readonly startReader?: () => ReaderThread;
  /** How many such threads a pool may run. Default 1. */
  readonly readersMax?: number | undefined;
  /** The memory that its user may spend on caching parts of large values, which the engine does not cache. */
  readonly cacheBytes?: number | undefined;
  /** Bytes on disk, and how many of them hold data. */
  size(): { readonly fileBytes: number; readonly usedBytes: number };
  /** How much new data fits into the file before it grows. 0 for an engine that only appends. */
  reusableBytes(): number;
  /** Any later use of the engine, or of a snapshot or range that it returned, is a bug and may fail an assertion. */
  close(): Promise<void>;
}

/** Opens a node's engines. `directory` is relative to the data directory. Damage is reported as DATA_CORRUPT. */
export interface EngineOpener {
  open(directory: string): Promise<Engine>;
  /** Removes an engine that is not open, so that it can be rebuilt from another node. */
  discard(directory: string): Promise<void>;
  /** Moves an engine that is not open. `to` has none, and its parent exists. The caller syncs both parents. */
  move(from: string, to: string): Promise<void>;
}
