import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { Prng } from "../../../base/prng.ts";
import { distances } from "../vector-distances.ts";
import { Centroids } from "./centroids.ts";
import { NearestPartitions } from "./nearest-partitions.ts";
import { Quantizer } from "./quantizer.ts";
import { type IndexMetric, VectorSpace } from "./vector-space.ts";

const DIMENSIONS = 200;

function fixture(metric: IndexMetric, count = 4): { quantizer: Quantizer; next: () => Float32Array } {
  const random = new Prng(1);
  const next = (): Float32Array => Float32Array.from({ length: DIMENSIONS }, () => random.between(-80, 120) / 1_024);
  const space = new VectorSpace(metric, new Float32Array(DIMENSIONS).fill(1 / 64), 1);
  const shorts = Int16Array.from({ length: count * space.width }, () => random.between(-2_000, 2_000));
  const built = new Quantizer(space, new Centroids(shorts, new Float32Array(count).fill(2 ** -16)));
  return { quantizer: Quantizer.fromBytes(built.toBytes(), metric), next };
}

describe.each([
  ["<->", "c53a068a175ed184"],
  ["<=>", "0c7249e7d42d631f"],
  ["<#>", "7f03780d7d1d69f3"],
] as const)("the quantizer for %s", (metric, stored) => {
  it("has a frozen format, including the rotation and the order of its sums", () => {
    const { quantizer, next } = fixture(metric);
    const hash = createHash("sha256").update(quantizer.toBytes());
    for (let i = 0; i < 50; i++) hash.update(String(quantizer.encode(next()))).update(quantizer.code);
    expect(hash.digest("hex").slice(0, 16)).toBe(stored);
  });

  it("estimates scores that order rows like their distances", () => {
    const { quantizer, next } = fixture(metric);
    const query = next();
    const point = quantizer.space.queryPoint(query) ?? new Float32Array();
    const score = new Float32Array(1);
    const rows = Array.from({ length: 200 }, (_, i) => {
      const row = next().map((item, at) => item + (i / 200) * ((query[at] ?? 0) - item));
      const partition = quantizer.encode(row) ?? 0;
      quantizer.estimate(point, partition, quantizer.basesOf(point)(partition), quantizer.code, score, 0);
      return { estimate: score[0] ?? 0, exact: distances[metric](row, query) };
    });
    const agreeing = rows.flatMap((a) => rows.filter((b) => a.estimate < b.estimate === a.exact < b.exact));
    expect(agreeing.length / rows.length ** 2).toBeGreaterThan(0.9);
  });

  it("gives a vector the same code alone and in any batch", () => {
    const { quantizer, next } = fixture(metric, 100);
    for (const length of [1, 2, 7, quantizer.centroids.batchSize]) {
      const vectors = Array.from({ length }, (_, i) => (i === 3 ? undefined : next()));
      const found: unknown[] = [];
      quantizer.encodeAll(vectors, (i, partition) => found.push([i, partition, [...quantizer.code]]));
      expect(found).toEqual(vectors.flatMap((it, i) => (it ? [[i, quantizer.encode(it), [...quantizer.code]]] : [])));
    }
  });

  it("finds the nearest partitions from bounds, and each partition once", () => {
    const { quantizer, next } = fixture(metric, 300);
    const all = Array.from({ length: 300 }, (_, c) => c);
    let hits = 0;
    for (let i = 0; i < 20; i++) {
      const point = quantizer.space.queryPoint(next()) ?? new Float32Array();
      const bases = all.map(quantizer.basesOf(point));
      const partitions = new NearestPartitions(quantizer, point);
      const first = partitions.take(10);
      hits += first.filter(({ base }) => bases.filter((other) => other < base).length < 10).length;
      expect(partitions.countUpTo(Math.max(...bases) + 1)).toBe(290);
      const taken = [...first, ...partitions.take(290)].sort((a, b) => a.partition - b.partition);
      expect(taken).toEqual(all.map((partition) => ({ partition, base: bases[partition] })));
    }
    expect(hits).toBeGreaterThanOrEqual(198);
  });

  it("gives no code to a vector of other dimensions", () => {
    expect(fixture(metric).quantizer.encode(Float32Array.of(1))).toBeUndefined();
  });
});
