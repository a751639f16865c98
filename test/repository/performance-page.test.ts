/** The performance page repeats figures of `bench/results`, so it must change with them. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import {
  type Comparison,
  comparisonsOf,
  performanceChart,
  performanceChartPath,
  performancePagePath,
} from "../../scripts/lib/performance-chart.ts";
import { root } from "../../scripts/lib/repository.ts";

const read = (path: string): string => readFileSync(join(root, path), "utf8");
const digitsOf = (figure: string): string => /^[\d,.]+/.exec(figure)?.[0] ?? figure;
const rows = comparisonsOf(read(performancePagePath));

function problemsOf({ workload, source, ours, theirs, ratio }: Comparison): readonly string[] {
  const published = new Set(read(`bench/results/${source}`).match(/\d[\d,]*(?:\.\d+)?/g));
  const missing = [ours, theirs].map(digitsOf).filter((digits) => !published.has(digits));
  const [a = 0, b = 0] = [ours, theirs].map((figure) => Number(digitsOf(figure).replaceAll(",", "")));
  const expected = ours.endsWith("/s") ? a / b : b / a;
  return [
    ...missing.map((digits) => `${workload}: ${source} does not have ${digits}`),
    ...(Math.abs(ratio / expected - 1) < 0.04 ? [] : [`${workload}: the ratio is ${expected.toFixed(2)}`]),
  ];
}

test("the figures and ratios are those of the published results", () => {
  expect(rows.length).toBeGreaterThan(20);
  expect(rows.flatMap(problemsOf)).toEqual([]);
});

test("a stale figure is detected", () => {
  expect(rows.slice(0, 1).flatMap((row) => problemsOf({ ...row, ours: "987,654/s" }))).toHaveLength(2);
});

test("the chart is current; run `npm run generate chart` after a change of the table", () => {
  expect(read(performanceChartPath)).toBe(performanceChart());
});
