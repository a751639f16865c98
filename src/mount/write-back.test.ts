/** Buffered writes against a file whose transactions commit, and whose responses arrive, in random order. */
// @slow
import { setImmediate as turn } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { Prng } from "../base/prng.ts";
import { type Found, WRITE_RANGES_MAX } from "../fs/inodes/inode-service.ts";
import { Inode } from "./inode-cache.ts";
import { BATCH_BYTES, WriteBack, type WriteBackTarget, WriteMemory } from "./write-back.ts";

const MIB = 1024 * 1024;

class StoredFile implements WriteBackTarget {
  readonly bytes = Buffer.alloc(4 * BATCH_BYTES);
  readonly failures: unknown[] = [];
  readonly inode: Inode;
  readonly writes: WriteBack;
  size = 0;
  version = 0;
  drops = 0;
  failure: Error | undefined;
  readonly #random: Prng;

  constructor(random: Prng, memory: WriteMemory) {
    this.#random = random;
    this.inode = new Inode(2, this.#found(), 0);
    const cache = {
      adopt: (inode: Inode, { attributes }: Found) => void (inode.attributes = attributes),
      dropData: () => {
        this.drops++;
      },
    };
    this.writes = new WriteBack(this.inode, cache, memory, this);
  }

  readonly store: WriteBackTarget["store"] = async ({ ranges }, bytes) => {
    await this.#delay();
    const { failure } = this;
    this.failure = undefined;
    if (failure !== undefined) throw failure;
    let at = 0;
    for (const { offset, byteCount } of ranges) {
      const from = offset === "end" ? this.size : offset;
      this.bytes.set(bytes.subarray(at, at + byteCount), from);
      at += byteCount;
      this.size = Math.max(this.size, from + byteCount);
    }
    const previousEtag = String(this.version++);
    const found = this.#found();
    await this.#delay();
    return { ...found, previousEtag };
  };

  onFailure(error: unknown): void {
    this.failures.push(error);
  }

  async #delay(): Promise<void> {
    for (let turns = this.#random.below(8); turns > 0; turns--) await turn();
  }

  #found(): Found {
    const times = { accessed: [0, 0], modified: [0, 0], changed: [0, 0] } as const;
    const sizes = { size: this.size, storedBytes: this.size };
    return {
      path: "f",
      attributes: { inode: "2", type: "file", links: 1, etag: `${this.version}`, ...sizes, ...times },
    };
  }
}

describe("WriteBack", () => {
  it.each([1, 2, 3, 4, 5, 6])("write-back/ordered: stores what a file in memory has, seed %i", async (seed) => {
    const random = new Prng(seed);
    const file = new StoredFile(random, new WriteMemory(8 * BATCH_BYTES));
    const expected = Buffer.alloc(file.bytes.length);
    let size = 0;
    for (let step = 0; step < 6 * WRITE_RANGES_MAX; step++) {
      const bytes = Buffer.alloc(1 + random.below(40), step);
      const offset = seed % 2 === 0 && random.chance(0.001) ? "end" : random.below(50_000);
      const from = offset === "end" ? size : offset;
      size = Math.max(size, from + bytes.copy(expected, from));
      file.writes.write(offset, bytes);
    }
    expect(file.writes.overlay(file.inode.attributes).size).toBe(size);
    await file.writes.drain();
    expect(file.bytes.equals(expected)).toBe(true);
    expect([file.inode.attributes.size, file.writes.isDirty, file.drops]).toEqual([size, false, 0]);
  });

  it("write-back/bounded: waits for memory, and chains the responses of concurrent batches", async () => {
    const memory = new WriteMemory(2 * BATCH_BYTES);
    const file = new StoredFile(new Prng(1), memory);
    for (let at = 0; at < file.bytes.length; at += MIB) {
      while (memory.isFull) await memory.relieve();
      file.writes.write(at, Buffer.alloc(MIB, at / MIB));
      expect(memory.used).toBeLessThanOrEqual(3 * BATCH_BYTES);
    }
    await file.writes.drain();
    expect([memory.used, file.drops, file.inode.attributes.etag, file.bytes.at(-1)]).toEqual([0, 0, "4", 31]);
  });

  it("write-back/no-silent-loss: reports a failed batch, and discards the later ones", async () => {
    const memory = new WriteMemory(BATCH_BYTES);
    const file = new StoredFile(new Prng(1), memory);
    const failure = new Error("full");
    file.failure = failure;
    file.writes.write("end", Buffer.from("first"));
    file.writes.seal();
    file.writes.write("end", Buffer.from("second"));
    await file.writes.drain();
    expect([file.failures, file.size, memory.used]).toEqual([[failure], 0, 0]);
  });

  it("mount/foreign-change: drops the cached data if another client has written", async () => {
    const file = new StoredFile(new Prng(1), new WriteMemory(BATCH_BYTES));
    file.version++;
    file.writes.write(0, Buffer.from("own"));
    await file.writes.drain();
    expect([file.drops, file.inode.attributes.etag]).toEqual([1, "2"]);
  });
});
