/** Shards that `encodeShard` has computed are read back from nodes that the test takes away. */
// @slow
import { describe, expect, test } from "vitest";
import { BufferPool } from "../../base/buffer-pool.ts";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { combineSimd } from "./combine-simd.ts";
import { type Combine, combinePlain } from "./reed-solomon.ts";
import { CELL_BYTES, encodeShard } from "./shard-format.ts";
import { blobOfPiece, pieceId, shardOfTag, tagOf, tagOfPiece } from "./shard-ids.ts";
import { type ErasureLayout, shardCount } from "./shard-layout.ts";
import { ShardReader } from "./shard-reader.ts";

const id = { session: 7, counter: 40 };
const prng = new Prng(1);
const noise = (length: number): Uint8Array => new Uint8Array(length).map(() => prng.below(256));
const layoutOf = (dataShards: number, parityShards: number): ErasureLayout => ({ dataShards, parityShards });
const isSame = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0;

function encode(blob: Uint8Array, layout: ErasureLayout, combine: Combine = combineSimd): readonly Uint8Array[] {
  const cut = Math.floor(blob.length / 3);
  return Array.from({ length: shardCount(layout) }, (_, index) => {
    const rows = encodeShard([blob.subarray(0, cut), blob.subarray(cut)], { layout, index }, combine);
    for (let step = rows.next(); ; step = rows.next()) if (step.done === true) return step.value;
  });
}

type Failure = "down" | "lost" | "damaged" | "hangs";

/** Node i + 1 has shard i. A damaged or hanging shard is listed as intact, and fails only when it is read. */
function cluster(layout: ErasureLayout, shards: readonly Uint8Array[], failed: readonly number[], how: Failure) {
  const clock = new ManualClock();
  const seen = { indexes: new Set<number>(), bytes: 0, decodings: 0 };
  const reader = new ShardReader({
    clock,
    observer: { observe: () => undefined },
    placement: { allNodes: shards.map((_, index) => nodeId(index + 1)) },
    buffers: new BufferPool({ bufferBytes: 1_024, maxIdle: 2 }),
    combine: (...args) => {
      seen.decodings++;
      combineSimd(...args);
    },
    nodes: {
      pieces: async (node) => {
        const isFailed = failed.includes(node - 1);
        if (isFailed && how === "down") throw new AlthingError("UNREACHABLE", "Cannot call: no connection");
        const piece = { tag: tagOf(layout, node - 1), bytes: shards[0]?.length ?? 0, state: "kept" } as const;
        return { version: 1, pieces: [isFailed && how === "lost" ? [] : [piece]] };
      },
      read: async (node, piece, from, to) => {
        expect(piece).toEqual(pieceId(id, tagOf(layout, node - 1)));
        if (failed.includes(node - 1) && how === "hangs") await new Promise(() => undefined);
        if (failed.includes(node - 1)) throw new AlthingError("DATA_CORRUPT", "Cannot read: it is damaged");
        seen.indexes.add(node - 1);
        seen.bytes += to - from;
        return shards[node - 1]?.slice(from, to) ?? new Uint8Array(0);
      },
    },
  });
  return { clock, seen, read: (from: number, to: number) => reader.read({ id, from, to }) };
}

function subsets(count: number, size: number, from = 0): readonly (readonly number[])[] {
  if (size === 0) return [[]];
  const firsts = Array.from({ length: count - from }, (_, i) => from + i);
  return firsts.flatMap((first) => subsets(count, size - 1, first + 1).map((rest) => [first, ...rest]));
}

describe("the format", () => {
  test("is frozen: the bytes and the ids of shards", () => {
    const shards = encode(Uint8Array.of(1, 2, 3), layoutOf(2, 1)).map((shard) => [...shard]);
    // 1/2 is 142 and 1/3 is 244, so the parity is 142 · 1 + 244 · 3 and 142 · 2
    expect(shards).toEqual([
      [1, 2, 1],
      [3, 0, 1],
      [143, 1, 1],
    ]);
    expect([tagOf(layoutOf(2, 1), 0), tagOf(layoutOf(4, 2), 0), tagOf(layoutOf(12, 4), 15)]).toEqual([1, 46, 418]);
    const large = { session: 2 ** 53 - 1, counter: 2 ** 44 - 1 };
    expect([blobOfPiece(pieceId(large, 418)), tagOfPiece(pieceId(large, 418))]).toEqual([large, 418]);
    expect(shardOfTag(51)).toEqual({ layout: layoutOf(4, 2), index: 5 });
  });

  test("the SIMD kernel equals its plain twin, for every factor and beyond one chunk", () => {
    const factors = Array.from({ length: 256 }, (_, factor) => factor);
    for (const [some, length] of [
      [factors, 1],
      [factors, 77],
      [[0, 1, 142], 65_536 + 17],
    ] as const) {
      const sources = some.map(() => noise(length));
      const [simd, plain] = [noise(length), noise(length)];
      combineSimd(some, sources, simd);
      combinePlain(some, sources, plain);
      expect(isSame(simd, plain)).toBe(true);
    }
  });
});

describe("ShardReader", () => {
  test.each([layoutOf(2, 1), layoutOf(2, 4), layoutOf(4, 2), layoutOf(6, 3), layoutOf(10, 4)])(
    "erasure/any-k-shards: survives every pattern of $parityShards lost shards, with $dataShards data shards",
    async (layout) => {
      const blob = noise(101);
      const shards = encode(blob, layout, combinePlain);
      for (const lost of subsets(shardCount(layout), layout.parityShards))
        expect(isSame(await cluster(layout, shards, lost, "lost").read(0, 200), blob), lost.join()).toBe(true);
    },
  );

  const layout = layoutOf(3, 2);
  const ROW = 3 * CELL_BYTES;
  const longest = noise(2 * ROW + 1_000);

  test.each([1, ROW - 1, ROW, ROW + 1, longest.length])("reads any range of a blob of %i bytes", async (length) => {
    const blob = longest.subarray(0, length);
    const shards = encode(blob, layout);
    const edges = [0, 1, CELL_BYTES, ROW + 7, length - 1, length, length + 1, length + 9];
    for (const failed of [[], [0, 2]]) {
      const { read } = cluster(layout, shards, failed, "damaged");
      for (const [from, to] of edges.flatMap((a) => edges.filter((b) => a < b).map((b) => [a, b] as const)))
        expect(isSame(await read(from, to), blob.subarray(from, to)), `${from} to ${to}`).toBe(true);
    }
  });

  const shards = encode(longest, layout);

  test.each([1, 2, 3])(
    "decodes with the shards that it has now, while others fail and return, seed %i",
    async (seed) => {
      const random = new Prng(seed);
      const failed: number[] = [];
      const { read, seen } = cluster(layout, shards, failed, "damaged");
      for (let step = 0; step < 40; step++) {
        failed.splice(0, 2, random.below(5), random.below(5));
        const from = random.below(longest.length);
        const to = from + 1 + random.below(2 * CELL_BYTES);
        expect(isSame(await read(from, to), longest.subarray(from, to)), `step ${step}`).toBe(true);
      }
      expect(seen.decodings).toBeGreaterThan(10);
    },
  );

  test("erasure/direct-read: a range in one cell is read from one shard, without decoding", async () => {
    const { read, seen } = cluster(layout, shards, [0], "damaged");
    await read(ROW + CELL_BYTES + 5, ROW + CELL_BYTES + 105);
    expect(seen).toEqual({ indexes: new Set([1]), bytes: 100, decodings: 0 });
  });

  test("erasure/degraded-read: whole rows cost as many bytes as without a loss", async () => {
    const { read, seen } = cluster(layout, shards, [0, 1], "down");
    expect(isSame(await read(0, 2 * ROW), longest.subarray(0, 2 * ROW))).toBe(true);
    expect(seen).toEqual({ indexes: new Set([2, 3, 4]), bytes: 2 * ROW, decodings: 4 });
  });

  test("a node that hangs delays only the first read of a blob", async () => {
    const { read, clock } = cluster(layout, shards, [1], "hangs");
    const [first] = await Promise.all([read(0, ROW), clock.advance(600)]);
    expect(isSame(first, longest.subarray(0, ROW))).toBe(true);
    expect(isSame(await read(ROW, 2 * ROW), longest.subarray(ROW, 2 * ROW))).toBe(true);
  });

  test.each([
    ["down", "UNREACHABLE"],
    ["lost", "NOT_FOUND"],
    ["damaged", "DATA_CORRUPT"],
  ] as const)("with more than m shards %s, a read fails with %s", async (how, code) => {
    await expect(cluster(layout, shards, [0, 1, 4], how).read(0, ROW)).rejects.toMatchObject({ code });
  });
});
