/**
 * A storage engine without native code: all data is in memory, and every batch is in a log on the Disk port. For the
 * simulator, and for small data sets on hosts without LMDB. The contract is in `engine.ts`, the file format in
 * `batch-log.ts`. There is one checksum per batch rather than per value, verified when the file is read.
 *
 * memory-engine/durable-first. Memory changes only after the batch is durable, so no reader sees data that a crash
 *     could lose.
 * memory-engine/compaction. When more than two thirds of the log is overwritten data, the log is compacted into a new
 *     file, which replaces the old one by a rename once it is durable.
 * memory-engine/spare-space. The next file is allocated in advance. Otherwise a log from which nearly everything is
 *     deleted could fill the disk forever, for want of space for the little that is left.
 * memory-engine/stop-after-error. After a disk error other than a full disk, every write fails.
 */
import { AssertionError, assert } from "../../base/assert.ts";
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Ports } from "../../ports/ports.ts";
import { BatchLog } from "./batch-log.ts";
import {
  ENGINE_KEY_BYTES_MAX,
  type Engine,
  type EngineOpener,
  type EngineRange,
  type EngineSnapshot,
  type EngineWrite,
  partOf,
} from "./engine.ts";
import { type MapView, SortedMap } from "./sorted-map.ts";

const LOG_NAME = "engine.log";
const NEXT_NAME = "engine.next";
/** A smaller log is not compacted. */
const COMPACT_BYTES_MIN = 256 * 1024;
const GARBAGE_FACTOR = 3;
/** memory-engine/spare-space. Allocated when the log has `COMPACT_BYTES_MIN`. */
const SPARE_BYTES = 64 * 1024;
/** Size of one batch in a compacted log. */
const COMPACT_BATCH_BYTES = 256 * 1024;

type EnginePorts = Pick<Ports, "disk" | "kernels">;

/** Opens the engines of the simulator's nodes. */
export function memoryEngineOpener(ports: EnginePorts): EngineOpener {
  return {
    open: (directory) => MemoryEngine.open(ports, directory),
    discard: async (directory) => {
      for (const name of await ports.disk.list(directory)) {
        if (name === LOG_NAME || name === NEXT_NAME) await ports.disk.remove(`${directory}/${name}`);
      }
      await ports.disk.syncDirectory(directory);
    },
    move: async (from, to) => {
      const { disk } = ports;
      await disk.makeDirectory(to);
      await disk.syncDirectory(to.split("/").slice(0, -1).join("/"));
      const names = await disk.list(from);
      if (names.includes(NEXT_NAME)) await disk.remove(`${from}/${NEXT_NAME}`);
      if (names.includes(LOG_NAME)) await disk.rename(`${from}/${LOG_NAME}`, `${to}/${LOG_NAME}`);
      await disk.syncDirectory(to);
    },
  };
}

type State =
  | { readonly type: "ready" }
  | { readonly type: "writing" }
  | { readonly type: "failed"; readonly error: unknown }
  | { readonly type: "closed" };

export class MemoryEngine implements Engine {
  readonly #disk: Disk;
  readonly #kernels: Kernels;
  readonly #directory: string;
  readonly #map: SortedMap;
  #log: BatchLog;
  #state: State = { type: "ready" };
  #compactBytesMin = COMPACT_BYTES_MIN;
  /** The approximate size of the last compacted log that did not fit on the disk. */
  #rejectedBytes: number | undefined;
  #spareBytes = 0;

  /** Fails with DATA_CORRUPT. */
  static async open(ports: EnginePorts, directory: string): Promise<MemoryEngine> {
    const { disk, kernels } = ports;
    await makeDirectory(disk, directory);
    if ((await disk.list(directory)).includes(NEXT_NAME)) await disk.remove(`${directory}/${NEXT_NAME}`);
    const file = await disk.open(`${directory}/${LOG_NAME}`, { create: true });
    assert(file !== undefined, "open with create returns a file");
    try {
      await disk.syncDirectory(directory);
      const map = new SortedMap();
      const log = await BatchLog.open(file, kernels, (payload) => applyBatch(map, kernels, decode(payload, file.path)));
      return new MemoryEngine(ports, directory, map, log);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  private constructor(ports: EnginePorts, directory: string, map: SortedMap, log: BatchLog) {
    this.#disk = ports.disk;
    this.#kernels = ports.kernels;
    this.#directory = directory;
    this.#map = map;
    this.#log = log;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#checkOpen();
    return this.#map.get(this.#kernels.latin1(key))?.value.slice();
  }

  range(range: EngineRange): Iterable<readonly [key: Uint8Array, value: Uint8Array]> {
    this.#checkOpen();
    return readRange(this.#map, this.#kernels, range, () => this.#checkOpen());
  }

  readPart(key: Uint8Array, offset: number, length: number, buffer?: Uint8Array): Uint8Array {
    this.#checkOpen();
    const part = partOf(this.#map.get(this.#kernels.latin1(key))?.value, offset, length);
    buffer?.set(part); // as LMDB's engine does, so that simulations detect a buffer that is reused too early
    return buffer ?? part;
  }

  async write(writes: readonly EngineWrite[]): Promise<void> {
    this.#checkOpen();
    assert(this.#state.type !== "writing", "one write at a time");
    if (this.#state.type === "failed") throw this.#state.error;
    if (writes.length === 0) return;
    const payload = encode(writes);
    this.#state = { type: "writing" };
    const before = { bytes: this.#log.bytes, sequence: this.#log.sequence };
    try {
      await this.#append(payload, before);
      // memory-engine/durable-first; decoding copies the caller's bytes
      applyBatch(this.#map, this.#kernels, decode(payload, this.#directory));
      await this.#compact();
    } catch (error) {
      this.#state = hasCode(error, "DISK_FULL") ? { type: "ready" } : { type: "failed", error };
      throw error;
    }
    this.#state = { type: "ready" };
  }

  snapshot(): EngineSnapshot {
    this.#checkOpen();
    let view: MapView | undefined = this.#map.view();
    const open = (): MapView => {
      assert(view !== undefined, "a closed snapshot is not read");
      this.#checkOpen();
      return view;
    };
    return {
      get: (key) => open().get(this.#kernels.latin1(key))?.value.slice(),
      range: (range) => readRange(open(), this.#kernels, range, open),
      readPart: (key, offset, length, buffer) => this.readPart(key, offset, length, buffer),
      close: () => {
        view = undefined;
      },
    };
  }

  size(): { readonly fileBytes: number; readonly usedBytes: number } {
    this.#checkOpen();
    return { fileBytes: this.#log.bytes, usedBytes: Math.min(this.#map.bytes, this.#log.bytes) };
  }

  /** The log only grows until it is compacted (memory-engine/compaction). */
  reusableBytes(): number {
    this.#checkOpen();
    return 0;
  }

  async close(): Promise<void> {
    if (this.#state.type === "closed") return;
    assert(this.#state.type !== "writing", "a write is awaited before the engine is closed");
    this.#state = { type: "closed" };
    await this.#log.close();
  }

  /** If the disk is full, the log stays as it was. */
  async #append(payload: Uint8Array, before: { readonly bytes: number; readonly sequence: number }): Promise<void> {
    try {
      await this.#log.write(payload);
      await this.#log.commit();
    } catch (error) {
      if (hasCode(error, "DISK_FULL")) {
        await this.#log.rollback(before);
        await this.#log.commit();
      }
      throw error;
    }
  }

  /**
   * Compacts the log (memory-engine/compaction). If there is no space for the new file, the old one stays in use.
   * After a failed attempt it is retried when the log has doubled, or when half of the data is deleted.
   */
  async #compact(): Promise<void> {
    if (this.#rejectedBytes !== undefined && this.#map.bytes <= this.#rejectedBytes / 2) {
      this.#compactBytesMin = COMPACT_BYTES_MIN;
    }
    if (this.#log.bytes < this.#compactBytesMin) return;
    const path = `${this.#directory}/${NEXT_NAME}`;
    try {
      if (this.#log.bytes < this.#map.bytes * GARBAGE_FACTOR) return await this.#allocateSpare(path);
      // The rest of the node needs what little space there is, so the new log takes at most half of it.
      if ((await this.#disk.freeBytes()) < 2 * (this.#map.bytes - this.#spareBytes)) return;
      this.#spareBytes = 0;
      await this.#rewrite(path);
      this.#compactBytesMin = COMPACT_BYTES_MIN;
      this.#rejectedBytes = undefined;
    } catch (error) {
      if (!hasCode(error, "DISK_FULL")) throw error;
      if ((await this.#disk.list(this.#directory)).includes(NEXT_NAME)) await this.#disk.remove(path);
      this.#rejectedBytes = this.#map.bytes;
      this.#compactBytesMin = this.#log.bytes * 2;
    }
  }

  async #allocateSpare(path: string): Promise<void> {
    if (this.#spareBytes > 0 || (await this.#disk.freeBytes()) < 2 * SPARE_BYTES) return;
    const file = await this.#disk.open(path, { create: true });
    assert(file !== undefined, "open with create returns a file");
    await file.write([new Uint8Array(SPARE_BYTES)], 0).finally(() => file.close());
    this.#spareBytes = SPARE_BYTES;
  }

  async #rewrite(path: string): Promise<void> {
    const file = await this.#disk.open(path, { create: true });
    assert(file !== undefined, "open with create returns a file");
    const next = BatchLog.create(file, this.#kernels, this.#log.sequence);
    try {
      await file.truncate(0);
      let batch: EngineWrite[] = [];
      let bytes = 0;
      for (const { key, value } of this.#map.range("", undefined, false)) {
        batch.push({ type: "put", key, value });
        bytes += key.length + value.length;
        if (bytes < COMPACT_BATCH_BYTES) continue;
        await next.write(encode(batch));
        batch = [];
        bytes = 0;
      }
      await next.write(encode(batch)); // even if empty, so that the sequence number continues
      await next.commit();
    } catch (error) {
      await next.close();
      throw error;
    }
    await this.#disk.rename(path, `${this.#directory}/${LOG_NAME}`);
    await this.#disk.syncDirectory(this.#directory);
    await this.#log.close();
    this.#log = next;
  }

  #checkOpen(): void {
    assert(this.#state.type !== "closed", "a closed engine is not used", { directory: this.#directory });
  }
}

/** Calls `checkOpen` at every step, because the iterator may outlive its engine or snapshot. */
function* readRange(
  view: MapView,
  kernels: Kernels,
  range: EngineRange,
  checkOpen: () => void,
): Generator<readonly [key: Uint8Array, value: Uint8Array], void, undefined> {
  checkOpen();
  let left = range.limit ?? Number.POSITIVE_INFINITY;
  const to = range.to === undefined ? undefined : kernels.latin1(range.to);
  for (const { key, value } of view.range(kernels.latin1(range.from), to, range.reverse ?? false)) {
    if (left-- <= 0) return;
    yield [key.slice(), value.slice()];
    checkOpen();
  }
}

function applyBatch(map: SortedMap, kernels: Kernels, writes: Iterable<EngineWrite>): void {
  for (const write of writes) {
    switch (write.type) {
      case "put":
        map.put({ name: kernels.latin1(write.key), key: write.key, value: write.value });
        break;
      case "delete":
        map.delete(kernels.latin1(write.key));
        break;
      case "delete-range":
        map.deleteRange(kernels.latin1(write.from), kernels.latin1(write.to));
    }
  }
}

const PUT = 1;
const DELETE = 2;
const DELETE_RANGE = 3;

function encode(writes: readonly EngineWrite[]): Uint8Array {
  const out = new ByteWriter(1_024).varint(writes.length);
  for (const write of writes) {
    switch (write.type) {
      case "put":
        checkKey(write.key);
        out.u8(PUT).bytes(write.key).bytes(write.value);
        break;
      case "delete":
        checkKey(write.key);
        out.u8(DELETE).bytes(write.key);
        break;
      case "delete-range":
        out.u8(DELETE_RANGE).bytes(write.from).bytes(write.to);
    }
  }
  return out.finish();
}

/** Copies keys and values, so that no entry keeps the memory of a whole batch alive. */
function* decode(payload: Uint8Array, path: string): Generator<EngineWrite, void, undefined> {
  try {
    const input = new ByteReader(payload);
    for (let left = input.varint(); left > 0; left--) {
      const type = input.u8();
      if (type === PUT) yield { type: "put", key: input.bytes().slice(), value: input.bytes().slice() };
      else if (type === DELETE) yield { type: "delete", key: input.bytes() };
      else if (type === DELETE_RANGE) yield { type: "delete-range", from: input.bytes(), to: input.bytes() };
      else throw new BytesError(`unknown write ${type}`);
    }
    input.end();
  } catch (error) {
    if (error instanceof AssertionError || !(error instanceof BytesError)) throw error;
    throw new AlthingError("DATA_CORRUPT", `Cannot open ${path}: a batch cannot be decoded`, { cause: error });
  }
}

function checkKey(key: Uint8Array): void {
  assert(key.length >= 1 && key.length <= ENGINE_KEY_BYTES_MAX, "a key of 1 to 4,000 bytes", { length: key.length });
}

/** Creates a directory, and syncs its entry and those of its ancestors. */
async function makeDirectory(disk: Disk, directory: string): Promise<void> {
  await disk.makeDirectory(directory);
  const parts = directory.split("/");
  for (let depth = parts.length - 1; depth >= 0; depth--) await disk.syncDirectory(parts.slice(0, depth).join("/"));
}
