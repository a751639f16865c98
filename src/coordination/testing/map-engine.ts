/** An engine in memory whose writes can be delayed and can fail, for tests of checkpoints. */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import {
  type Engine,
  type EngineRange,
  type EngineReader,
  type EngineSnapshot,
  type EngineWrite,
  partOf,
} from "../../storage/engine/engine.ts";
import { type MapView, SortedMap } from "../../storage/engine/sorted-map.ts";

export class MapEngine implements Engine {
  readonly #kernels: Kernels;
  readonly #map = new SortedMap();
  #writing = false;
  /** While this is set, a write waits for it. If it rejects, the write fails and nothing is written. */
  gate: Promise<void> | undefined;
  /** While this is set, a write is executed, but its promise resolves only after this one. */
  reportGate: Promise<void> | undefined;
  /** Reads of the keys for which this returns true fail like a wrong checksum. */
  isDamaged: ((key: Uint8Array) => boolean) | undefined;
  openSnapshots = 0;
  writes = 0;
  reads = 0;

  constructor(kernels: Kernels) {
    this.#kernels = kernels;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.reads++;
    return this.#reader(this.#map).get(key);
  }

  range(range: EngineRange): Iterable<readonly [key: Uint8Array, value: Uint8Array]> {
    return this.#reader(this.#map).range(range);
  }

  readPart(key: Uint8Array, offset: number, length: number): Uint8Array {
    this.reads++;
    this.#checkIntact(key);
    return partOf(this.#map.get(this.#kernels.latin1(key))?.value, offset, length);
  }

  async write(writes: readonly EngineWrite[]): Promise<void> {
    assert(!this.#writing, "one write at a time");
    this.#writing = true;
    try {
      await this.gate;
      this.#apply(writes);
      await this.reportGate;
    } finally {
      this.#writing = false;
    }
  }

  #apply(writes: readonly EngineWrite[]): void {
    this.writes++;
    const latin1 = (bytes: Uint8Array): string => this.#kernels.latin1(bytes);
    for (const write of writes) {
      if (write.type === "put") {
        assert(write.key.length >= 1 && write.key.length <= 4_000, "keys are 1 to 4,000 bytes");
        this.#map.put({ name: latin1(write.key), key: write.key.slice(), value: write.value.slice() });
      } else if (write.type === "delete") this.#map.delete(latin1(write.key));
      else this.#map.deleteRange(latin1(write.from), latin1(write.to));
    }
  }

  snapshot(): EngineSnapshot {
    let view: MapView | undefined = this.#map.view();
    this.openSnapshots++;
    const open = (): Omit<EngineReader, "readPart"> => {
      assert(view !== undefined, "a closed snapshot cannot be read");
      return this.#reader(view);
    };
    return {
      get: (key) => open().get(key),
      range: (range) => open().range(range),
      readPart: (key, offset, length) => this.readPart(key, offset, length),
      close: () => {
        if (view !== undefined) this.openSnapshots--;
        view = undefined;
      },
    };
  }

  size(): { readonly fileBytes: number; readonly usedBytes: number } {
    return { fileBytes: this.#map.bytes, usedBytes: this.#map.bytes };
  }

  reusableBytes(): number {
    return 0;
  }

  async close(): Promise<void> {
    if (this.#writing) throw new AlthingError("CLOSED", "Cannot close the engine: a write is under way");
  }

  #checkIntact(key: Uint8Array): void {
    if (this.isDamaged?.(key) === true)
      throw new AlthingError("DATA_CORRUPT", "Cannot read from memory: a value fails its checksum");
  }

  #reader(map: MapView): Omit<EngineReader, "readPart"> {
    const latin1 = (bytes: Uint8Array): string => this.#kernels.latin1(bytes);
    const checkIntact = (key: Uint8Array): void => this.#checkIntact(key);
    return {
      get: (key) => {
        checkIntact(key);
        return map.get(latin1(key))?.value.slice();
      },
      *range({ from, to, reverse, limit }) {
        let left = limit ?? Number.POSITIVE_INFINITY;
        const end = to === undefined ? undefined : latin1(to);
        for (const entry of map.range(latin1(from), end, reverse === true)) {
          if (left-- <= 0) return;
          checkIntact(entry.key);
          yield [entry.key.slice(), entry.value.slice()] as const;
        }
      },
    };
  }
}
