// @slow
import { setImmediate as turn } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import type { InodeAttributes } from "../fs/inodes/inode-service.ts";
import { ReadAhead, ReadMemory } from "./read-ahead.ts";

const MIB = 1024 * 1024;
const READ_BYTES = 128 * 1024;

/** A file of 12 MiB and a few bytes, in which each four bytes hold their index. */
function openFile(memory: ReadMemory) {
  const bytes = Buffer.from(new Uint32Array(3 * MIB + 5).map((_, i) => i).buffer);
  const inode = { dataVersion: 0, attributes: { size: bytes.length } as InodeAttributes }; // nothing else is read
  const delay = (_from: number): Promise<unknown> => Promise.resolve();
  const server = { fetches: 0, failing: Number.NaN, chunks: [] as Uint8Array[], delay };
  const reads = new ReadAhead(inode, memory, (from, to) => {
    if (++server.fetches === server.failing) return Promise.reject(new Error("unreachable"));
    const range = bytes.subarray(from, to);
    const chunks = [new Uint8Array(range.subarray(0, 1_000)), new Uint8Array(range.subarray(1_000))];
    server.chunks.push(...chunks);
    return server.delay(from).then(() => chunks);
  });
  const readsCorrectly = async (from: number): Promise<boolean> =>
    Buffer.concat(await reads.read(from, from + READ_BYTES)).equals(bytes.subarray(from, from + READ_BYTES));
  return { bytes, inode, server, reads, readsCorrectly };
}

describe("ReadAhead", () => {
  it("serves a sequential reader with few requests, also if a prefetch fails", async () => {
    const { bytes, server, readsCorrectly } = openFile(new ReadMemory(40 * MIB));
    server.failing = 3;
    for (let at = 0; at < bytes.length; at += READ_BYTES) expect(await readsCorrectly(at)).toBe(true);
    expect(server.fetches).toBeLessThan(20);
  });

  it("read-ahead/current: does not use a segment after the file has changed", async () => {
    const { bytes, inode, readsCorrectly } = openFile(new ReadMemory(40 * MIB));
    for (let at = 0; at < MIB; at += READ_BYTES) await readsCorrectly(at);
    bytes.fill(7);
    inode.dataVersion++;
    expect(await readsCorrectly(MIB)).toBe(true);
  });

  it("read-ahead/free-after-reply: a segment outlives the reads that wait for the next one", async () => {
    const { server, reads, readsCorrectly } = openFile(new ReadMemory(40 * MIB));
    server.delay = async (from) => {
      for (let left = from / READ_BYTES; left > 0; left--) await turn(); // later segments arrive later
    };
    const acrossSegments = Array.from({ length: 32 }, (_, i) => (i + 1.5) * READ_BYTES);
    const results = Promise.all([0, READ_BYTES, ...acrossSegments].map(readsCorrectly));
    reads.clear();
    expect(await results).not.toContain(false);
    await expect.poll(() => server.chunks.some((chunk) => chunk.length === 0)).toBe(true);
  });

  it("read-ahead/bounded: stays within its memory, and returns all of it", async () => {
    const memory = new ReadMemory(2 * MIB);
    const { reads, readsCorrectly } = openFile(memory);
    for (let at = 0; at < 4 * MIB; at += READ_BYTES) {
      expect(await readsCorrectly(at)).toBe(true);
      expect(memory.used).toBeLessThanOrEqual(2 * MIB);
    }
    reads.clear();
    await turn();
    expect([memory.used, memory.holders.size]).toEqual([0, 0]);
  });
});
