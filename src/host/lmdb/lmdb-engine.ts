/**
 * The storage engine on LMDB. Reads run on the event loop, from the memory map. Writes run on a dedicated thread, which
 * starts at the first write.
 *
 * lmdb/reads-acknowledged. Reads see the last *completed* write. The engine holds one read transaction, and replaces it
 *     when a write was acknowledged. So no reader sees a batch that is committed but not yet acknowledged.
 * lmdb/atomic-batch. A batch is one LMDB transaction: it is atomic, and is durable when `write` resolves, regardless of
 *     any crash.
 * lmdb/checksummed-values. No value is returned without verifying its checksum. This does not detect keys that damage
 *     has made unreachable. They are found by the check when the engine is opened (`lmdb-verify.ts`), by scrubs, and by
 *     comparing digests with other replicas.
 * lmdb/stop-after-failure. After a failed write no other write is accepted, unless it failed because the disk was full.
 * lmdb/reader-slots. Snapshots use at most half of LMDB's reader table. The engine itself needs a new slot in it after
 *     each write, and a client that reads slowly may keep snapshots open for long.
 */
import { mkdirSync, statSync } from "node:fs";
import { rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { assert } from "../../base/assert.ts";
import { compareBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { SliceMeter } from "../../base/slices.ts";
import {
  type Engine,
  type EngineOpener,
  type EngineRange,
  type EngineSnapshot,
  type EngineWrite,
  partOf,
} from "../../storage/engine/engine.ts";
import { diskError } from "../disk-error.ts";
import { open } from "../open-file.ts";
import { syncDirectory } from "../sync-directory.ts";
import { packInSlices } from "./lmdb-batch.ts";
import { lmdbError } from "./lmdb-error.ts";
import { type LmdbStore, type LmdbTransaction, openLmdb, READERS_MAX } from "./lmdb-native.ts";
import { openProbed } from "./lmdb-probe.ts";
import { LmdbSnapshot, readRange, readValue } from "./lmdb-read.ts";
import { LmdbReader } from "./lmdb-reader.ts";
import { verifyLmdb, verifyModeOf } from "./lmdb-verify.ts";
import { LmdbWriter } from "./lmdb-writer.ts";
import { dataFileOf, requireSameFile } from "./same-file.ts";
import { ValueFiles } from "./value-files.ts";

export interface LmdbOptions {
  /** Environments up to this size are fully verified when opened. Default 64 MiB, about half a second. */
  readonly verifyBytesMax?: number;
  /** The module of the reader threads (`lmdb-reader-thread.ts`). Default: there are none. */
  readonly readerModule?: URL;
  /** As `Engine.readersMax`. */
  readonly readersMax?: number;
  /** As `Engine.cacheBytes`. */
  readonly cacheBytes?: number;
  /** For tests: the heap of a reader thread, in MiB. */
  readonly readerHeapMbMax?: number;
}

const VERIFY_BYTES_MAX = 64 * 1024 * 1024;
/** Smaller large values stay in the tree. */
const FILE_BYTES_MIN = 32 * 1024;
/** With less free disk space, large values use the free pages of the tree, which the node counts as available. */
const SCARCE_BYTES = 128 * 1024 * 1024;
/** lmdb/reader-slots. */
const VIEWS_MAX = READERS_MAX / 2;

/** Opens engines in directories below `dataDirectory`. */
export function lmdbOpener(dataDirectory: string, options: LmdbOptions = {}): EngineOpener {
  return {
    open: (directory) => LmdbEngine.open(join(dataDirectory, directory), options),
    discard: async (directory) => {
      try {
        await rm(join(dataDirectory, directory), { recursive: true, force: true });
      } catch (error) {
        throw diskError(`remove ${directory}`, error);
      }
    },
    move: async (from, to) => {
      try {
        await rename(join(dataDirectory, from), join(dataDirectory, to));
      } catch (error) {
        throw diskError(`rename ${from} to ${to}`, error);
      }
    },
  };
}

/** The directories that this process has open. The data directory's lock excludes other processes. */
const openDirectories = new Set<string>();

function makeDirectory(directory: string): void {
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
  } catch (error) {
    throw diskError(`create the directory ${directory}`, error);
  }
}

async function openStore(directory: string): Promise<LmdbStore> {
  try {
    return await openLmdb(directory);
  } catch (error) {
    throw lmdbError(`open ${directory}`, error);
  }
}

/** LMDB does not sync the meta pages of a new file. If a power failure tore them, the file would count as corrupt. */
async function syncFile(directory: string): Promise<void> {
  await using file = await open(join(directory, "data.mdb"), "r+");
  await file.sync();
}

type Delete = Extract<EngineWrite, { readonly type: "delete" }>;
type Put = Extract<EngineWrite, { readonly type: "put" }>;

const isForFile = (write: EngineWrite): boolean =>
  write.type === "put" && write.isLarge === true && write.value.length >= FILE_BYTES_MIN;

/** Packs a batch. A large one yields to the event loop, so that heartbeats are not delayed. */
async function pack(writes: readonly EngineWrite[]): Promise<Uint8Array<ArrayBuffer>> {
  const meter = new SliceMeter();
  for (const steps = packInSlices(writes, meter); ; meter.refill()) {
    const step = steps.next();
    if (step.done === true) return step.value;
    await new Promise((resolve) => setImmediate(resolve));
  }
}

export class LmdbEngine implements Engine {
  readonly #directory: string;
  /** lmdb/same-file */
  readonly #file: string | undefined;
  readonly #store: LmdbStore;
  readonly #writer: LmdbWriter;
  readonly #files: ValueFiles;
  /** Undefined: this engine has no reader threads. */
  readonly startReader?: () => LmdbReader;
  readonly readersMax: number | undefined;
  readonly cacheBytes: number | undefined;
  /** Threads that may still have the environment open. */
  readonly #readers = new Set<LmdbReader>();
  /** lmdb/reads-acknowledged. */
  #current: LmdbTransaction;
  readonly #snapshots = new Set<LmdbSnapshot>();
  /** How many snapshots share each transaction. */
  readonly #views = new Map<LmdbTransaction, number>();
  #state: "open" | "closed" = "open";
  #writing = false;
  /** Resolves when the last write has ended, successfully or not. */
  #inProgress: Promise<void> = Promise.resolve();
  /** lmdb/stop-after-failure. */
  #failure: AlthingError | undefined;
  /** Undefined after each write: then it is measured again. */
  #reusableBytes: number | undefined;

  private constructor(directory: string, store: LmdbStore, writer: LmdbWriter, options: LmdbOptions) {
    this.#directory = directory;
    this.#file = dataFileOf(directory);
    this.#store = store;
    this.#writer = writer;
    this.#current = store.useReadTransaction();
    this.#files = new ValueFiles(directory, (key) => this.#mayNeedFile(key));
    const { readerModule, readerHeapMbMax } = options;
    this.readersMax = options.readersMax;
    this.cacheBytes = options.cacheBytes;
    if (readerModule !== undefined) this.startReader = () => this.#startReader(readerModule, readerHeapMbMax);
  }

  /** Fails with DATA_CORRUPT, with a disk error, or with CONFIG_INVALID if this platform has no binary. */
  static async open(directory: string, options: LmdbOptions = {}): Promise<LmdbEngine> {
    const verifyBytesMax = options.verifyBytesMax ?? VERIFY_BYTES_MAX;
    assert(!openDirectories.has(directory), "an engine is opened once", { directory });
    openDirectories.add(directory);
    try {
      makeDirectory(directory);
      return await openProbed(directory, verifyBytesMax, async () => {
        const store = await openStore(directory);
        const writer = new LmdbWriter(directory);
        try {
          await syncFile(directory);
          // LMDB syncs only the contents of its file, and the log is trimmed to its commits.
          for (const path of [directory, dirname(directory)]) await syncDirectory(path);
          const mode = verifyModeOf(store, directory, verifyBytesMax);
          if (mode === "inline") verifyLmdb(store, directory);
          else if (mode === "in-thread") await writer.verify();
          return new LmdbEngine(directory, store, writer, options);
        } catch (error) {
          await writer.close();
          await store.close();
          throw lmdbError(`open ${directory}`, error);
        }
      });
    } catch (error) {
      openDirectories.delete(directory);
      throw error;
    }
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#check();
    return readValue(this.#store, this.#current, key, this.#directory);
  }

  /**
   * Also true if damage may hide the key (value-files/verified-absence). A search that a corrupt key has misled ends
   * next to that key, or at the edge of a wrong leaf.
   */
  #mayNeedFile(key: Uint8Array): boolean {
    const value = this.get(key);
    if (value !== undefined) return value.length === 0; // value-files/one-place
    try {
      const [next] = this.range({ from: key, to: undefined, limit: 1 });
      const [previous] = this.range({ from: EMPTY_BYTES, to: Uint8Array.of(...key, 0), limit: 1, reverse: true });
      if (next !== undefined && compareBytes(next[0], key) <= 0) return true;
      return previous !== undefined && compareBytes(previous[0], key) >= 0;
    } catch (error) {
      if (!hasCode(error, "DATA_CORRUPT")) throw error;
      return true;
    }
  }

  range(range: EngineRange): Iterable<readonly [key: Uint8Array, value: Uint8Array]> {
    this.#check();
    return readRange(this.#store, this.#current, range, this.#directory, () => this.#state === "open");
  }

  readPart(key: Uint8Array, offset: number, length: number, buffer?: Uint8Array): Uint8Array {
    this.#check();
    return this.#files.read(key, offset, length, buffer) ?? new Uint8Array(partOf(this.get(key), offset, length));
  }

  async write(writes: readonly EngineWrite[]): Promise<void> {
    this.#check();
    assert(!this.#writing, "one write at a time");
    if (this.#failure !== undefined) {
      throw new AlthingError("DISK_FAILED", `Cannot write to ${this.#directory}: an earlier write failed`, {
        cause: this.#failure,
      });
    }
    if (writes.length === 0) return;
    this.#writing = true;
    const written = this.#packAndWrite(writes);
    this.#inProgress = written.catch(() => undefined); // its error goes to the caller
    try {
      await written;
      this.#advance();
      const deleted = writes.filter((write): write is Delete => write.type === "delete" && write.isLarge === true);
      if (deleted.length > 0) await this.#files.remove(deleted.map(({ key }) => key)); // value-files/file-first
    } catch (error) {
      if (error instanceof AlthingError && error.code !== "DISK_FULL") this.#failure = error;
      throw error;
    } finally {
      this.#writing = false;
      this.#reusableBytes = undefined; // even a failed write may have grown the file
    }
  }

  async #packAndWrite(writes: readonly EngineWrite[]): Promise<void> {
    requireSameFile(this.#directory, this.#file);
    const values = writes.filter((write): write is Put => isForFile(write));
    if (values.length === 0) return await this.#writer.write(await pack(writes));
    const bytes = values.reduce((sum, { value }) => sum + value.length, 0);
    const isScarce = (await this.#files.freeBytes()) < SCARCE_BYTES + bytes;
    const hasLeftover = values.some(({ key }) => this.#files.has(key)); // value-files/one-place
    if (isScarce && !hasLeftover && this.#state === "open" && this.reusableBytes() >= bytes)
      return await this.#writer.write(await pack(writes));
    try {
      await this.#files.write(values); // value-files/file-first
      const marked = writes.map((write) => (isForFile(write) ? { ...write, value: EMPTY_BYTES } : write));
      await this.#writer.write(await pack(marked));
    } catch (error) {
      // After another error the transaction may have committed.
      if (hasCode(error, "DISK_FULL")) await this.#files.remove(values.map(({ key }) => key));
      throw error;
    }
  }

  snapshot(): EngineSnapshot {
    this.#check();
    const view = this.#current;
    const count = this.#views.get(view) ?? 0;
    if (count === 0 && this.#views.size >= VIEWS_MAX) {
      // lmdb/reader-slots
      throw new AlthingError("GROUP_OVERLOADED", `Cannot open a snapshot: ${VIEWS_MAX} older ones are being read`);
    }
    this.#views.set(view, count + 1);
    // The engine's own transaction shows the last completed write. LMDB counts its users.
    view.use();
    const snapshot = new LmdbSnapshot(this.#store, view, this.#directory, this.#files, () => {
      this.#snapshots.delete(snapshot);
      this.#releaseView(view);
    });
    this.#snapshots.add(snapshot);
    return snapshot;
  }

  #releaseView(view: LmdbTransaction): void {
    const left = (this.#views.get(view) ?? 0) - 1;
    if (left > 0) this.#views.set(view, left);
    else this.#views.delete(view);
  }

  #startReader(module: URL, heapMbMax: number | undefined): LmdbReader {
    this.#check();
    requireSameFile(this.#directory, this.#file);
    const reader = new LmdbReader(module, this.#directory, heapMbMax);
    this.#readers.add(reader);
    void reader.exited.then(() => this.#readers.delete(reader));
    return reader;
  }

  size(): { readonly fileBytes: number; readonly usedBytes: number } {
    this.#check();
    const { bytes } = this.#files;
    const stats = this.#store.getStats();
    const usedPages = stats.treeBranchPageCount + stats.treeLeafPageCount + stats.overflowPages;
    const treeBytes = statSync(join(this.#directory, "data.mdb")).size;
    return { fileBytes: treeBytes + bytes, usedBytes: usedPages * stats.pageSize + bytes };
  }

  /** LMDB reuses deleted pages and never shrinks. A quarter is not counted: large values need contiguous pages. */
  reusableBytes(): number {
    if (this.#reusableBytes === undefined) {
      const { fileBytes, usedBytes } = this.size();
      this.#reusableBytes = Math.max(0, Math.floor((fileBytes - usedBytes) * 0.75));
    }
    return this.#reusableBytes;
  }

  /** Waits for the write in progress. Snapshots that are still open can no longer be used. */
  async close(): Promise<void> {
    if (this.#state === "closed") return;
    this.#state = "closed";
    await this.#inProgress; // it may still be being packed, which the writer does not know
    await this.#writer.close();
    for (const reader of this.#readers) reader.end();
    await Promise.all([...this.#readers].map((reader) => reader.exited)); // the directory may be removed or reopened
    for (const snapshot of this.#snapshots) snapshot.close();
    this.#files.close();
    this.#current.done();
    await this.#store.close();
    openDirectories.delete(this.#directory);
  }

  #advance(): void {
    if (this.#state !== "open") return;
    const before = this.#current;
    this.#store.resetReadTxn();
    this.#current = this.#store.useReadTransaction();
    before.done();
  }

  #check(): void {
    assert(this.#state === "open", "a closed engine is not used", { directory: this.#directory });
  }
}
