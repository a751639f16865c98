/**
 * The part of the `lmdb` package that we use, with types that describe its behaviour, and the options for all handles
 * of one environment. No other file imports the package. It is loaded lazily, so that a command without storage need
 * not load the native binary.
 *
 * Durability is that of classic LMDB: a commit writes its pages, syncs them, and then writes the meta page that makes
 * them valid. The package's overlapping sync acknowledges a commit before it is synced, so it is disabled.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { constants } from "node:os";
import { AlthingError } from "../../base/errors.ts";
import { Slab } from "../../base/slab.ts";

/**
 * Address space, not disk space or memory. It is far larger than any data, so the map never has to move during a read.
 */
const MAP_BYTES = 2 ** 40;
/** An eighth of what a process has on an arm64 kernel with 39-bit addresses, as on a Raspberry Pi. */
const SMALL_MAP_BYTES = 2 ** 36;
const PAGE_BYTES = 65_536;
/** Smaller pages limit keys to 1,978 bytes, which is less than an index entry of PostgreSQL. */
const TREE_PAGE_BYTES = 8_192;
const COPIED_BY_LOOP_MAX = 64;
/** The number of read transactions that can be open. */
export const READERS_MAX = 512;

export interface LmdbTransaction {
  /** Increments the reference count. */
  use(): void;
  /** Ends one `use` or `useReadTransaction`. The last one ends the transaction. */
  done(): void;
}

export interface LmdbStats {
  readonly pageSize: number;
  readonly lastPageNumber: number;
  readonly entryCount: number;
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
}

export interface LmdbRange {
  readonly start?: Uint8Array;
  readonly end?: Uint8Array;
  readonly exclusiveStart?: boolean;
  readonly inclusiveEnd?: boolean;
  readonly reverse?: boolean;
  readonly limit?: number;
  readonly transaction?: LmdbTransaction;
}

export interface LmdbStore {
  /** The size in bytes of the value that `getBinaryFast` returned last. */
  readonly lastSize: number;
  /** The value, in memory that the next call overwrites or the next commit reuses: copy it immediately. */
  getBinaryFast(key: Uint8Array, options?: { readonly transaction: LmdbTransaction }): Buffer | undefined;
  getRange(range: LmdbRange): Iterable<{ readonly key: Uint8Array; readonly value: Uint8Array }>;
  getKeys(range: LmdbRange): Iterable<Uint8Array>;
  putSync(key: Uint8Array, value: Uint8Array): unknown;
  removeSync(key: Uint8Array): unknown;
  /**
   * Commits when `action` returns, aborts when it throws. `action` must not return a promise: it would not be awaited.
   */
  transactionSync(action: () => void): void;
  resetReadTxn(): void;
  useReadTransaction(): LmdbTransaction;
  getStats(): LmdbStats;
  close(): Promise<void>;
}

/**
 * Opens the environment in `directory`, or creates it. Call `prepareLmdb` of `lmdb-meta.ts` first, because the binding
 * crashes the process when LMDB fails to open. Throws the package's own errors; `lmdb-error.ts` maps them.
 */
export async function openLmdb(directory: string): Promise<LmdbStore> {
  const mapSize = mapBytes();
  try {
    return openWithMap(directory, mapSize);
  } catch (error) {
    if (mapSize <= SMALL_MAP_BYTES || Reflect.get(Object(error), "code") !== constants.errno.ENOMEM) throw error;
    return openWithMap(directory, SMALL_MAP_BYTES);
  }
}

function openWithMap(directory: string, mapSize: number): LmdbStore {
  const lmdb = load();
  const options: Parameters<typeof lmdb.open>[0] & { readonly maxFreeSpaceToRetain: number } = {
    path: directory,
    noSubdir: false,
    encoding: "binary",
    keyEncoding: "binary",
    overlappingSync: false,
    // With the default the package keeps the list of free pages in memory between transactions and writes it back in
    // parts. After many small deletions it confuses the parts, and the process aborts in `mdb_freelist_save`. With 0 it
    // reads the list again each time and writes it as a whole.
    maxFreeSpaceToRetain: 0,
    maxReaders: READERS_MAX,
    maxDbs: 1,
    pageSize: TREE_PAGE_BYTES,
    mapSize,
  };
  // The package's declarations lack `transaction` on reads, `lastSize` and `maxFreeSpaceToRetain`.
  const store = lmdb.open(options) as unknown as LmdbStore;
  return Object.assign(store, copying);
}

const rows = new Slab(8 * 1024);

/**
 * Copies bytes that LMDB will overwrite. Short copies share a slab. V8 would allocate a separate array on its heap, and
 * move it off-heap at the first `subarray`: that took half the time of a scan.
 */
export function copyOf(bytes: Uint8Array, from: number, to: number): Uint8Array {
  const length = to - from;
  const copy = rows.allocate(length);
  if (length > COPIED_BY_LOOP_MAX) copy.set(new Uint8Array(bytes.buffer, bytes.byteOffset + from, length));
  else for (let i = 0; i < length; i++) copy[i] = bytes[from + i] as number; // below `to`
  return copy;
}

/** How the package creates the keys and values of a range. `isGlobal`: they are in its own buffer. */
const copying = {
  readKey: copyOf,
  decoderCopies: true,
  decoder: {
    decode: (bytes: Uint8Array & { readonly isGlobal?: boolean }, size: number): Uint8Array =>
      bytes.isGlobal === true ? copyOf(bytes, 0, size) : new Uint8Array(bytes.buffer, bytes.byteOffset, size),
  },
};

/** Under `ulimit -v` the map takes an eighth of the address space, to leave some for other maps and the heap. */
function mapBytes(): number {
  let limits: string;
  try {
    limits = readFileSync("/proc/self/limits", "utf8");
  } catch {
    return MAP_BYTES; // only Linux reports the limit
  }
  const soft = /^Max address space +(\d+)/m.exec(limits)?.[1];
  return soft === undefined ? MAP_BYTES : Math.min(MAP_BYTES, Math.floor(Number(soft) / 8 / PAGE_BYTES) * PAGE_BYTES);
}

/** Preloads the package. If that fails, `openLmdb` retries and reports the error. */
export function prepareLmdb(): void {
  try {
    load();
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
  }
}

function load(): typeof import("lmdb") {
  try {
    // As CommonJS the package is one file, and loads in half the time. The bundle has its own copy.
    const require = createRequire(import.meta.url);
    const isBundled = !new URL(import.meta.url).pathname.endsWith(".ts");
    return (isBundled ? require("./lmdb/index.cjs") : require("lmdb")) as typeof import("lmdb");
  } catch (error) {
    const platform = `${process.platform}-${process.arch}`;
    const advice = "install without leaving out optional dependencies, on Linux, macOS or Windows";
    const message = `Cannot load the storage engine: lmdb has no binary for ${platform}; ${advice}`;
    throw new AlthingError("CONFIG_INVALID", message, { details: { platform }, cause: error });
  }
}
