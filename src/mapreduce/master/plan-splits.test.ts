import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { batchesOf, planSplits } from "./plan-splits.ts";

const MIB = 1024 * 1024;

const tasksOf = (sizes: readonly number[], executors: number, splitBytes?: number): readonly (readonly number[])[] =>
  planSplits(
    sizes.map((size, i) => ({ input: 0, type: "local", file: { path: `f${i}`, size, version: "" } })),
    [{ canSplit: true }] as unknown as Parameters<typeof planSplits>[1], // the rest says how records are read
    executors,
    splitBytes,
  ).map((splits) => splits.map(({ start, end, file }) => (end ?? file.size) - start));

describe("planSplits()", () => {
  it("gives each executor a few tasks, also if there are many small files", () => {
    const tasks = tasksOf(
      Array.from({ length: 900 }, () => 80_000),
      3,
    );
    expect(tasks.length).toBeLessThanOrEqual(10);
    expect(tasks.length).toBeGreaterThanOrEqual(6);
    expect(tasks.flat()).toHaveLength(900);
  });

  it("cuts a large file into ranges that cover it", () => {
    const tasks = tasksOf([300 * MIB + 7], 1);
    expect(tasks.length).toBeGreaterThanOrEqual(3);
    expect(tasks.flat().reduce((sum, bytes) => sum + bytes, 0)).toBe(300 * MIB + 7);
  });

  it("makes one task of small files, because a process would start for each further one", () => {
    expect(tasksOf([10], 8)).toEqual([[10]]);
    expect(tasksOf(Array<number>(70).fill(11_000), 8)).toHaveLength(1);
  });

  it.each([
    ["csv", true],
    ["zst", false],
  ])(
    "splits/command-size the splits of a large .%s file with a long path fit in one command",
    (suffix, needsStarts) => {
      const file = { path: `${"語".repeat(300)}.${suffix}`, size: 2_000 * MIB, version: "" };
      const inputs = [{ paths: [], canSplit: true, needsStarts }];
      const splits = planSplits([{ input: 0, type: "cluster", file }], inputs, 3, MIB).flat();
      expect(splits.length).toBeGreaterThan(400);
      expect(splits.map(({ end }) => end)).toEqual([...splits.slice(1).map(({ start }) => start), undefined]);
      for (const batch of batchesOf(splits, 1)) expect(utf8(JSON.stringify(batch)).length).toBeLessThanOrEqual(MIB / 2);
    },
  );

  it("cuts as finely as the user says", () => {
    expect(tasksOf([300], 1, 100)).toEqual([[100], [100], [100]]);
    expect(tasksOf([3 * MIB, 10], 8, MIB)).toEqual([[MIB], [MIB], [MIB], [10]]);
  });
});
