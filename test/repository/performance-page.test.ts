/** The performance page is the one source of figures: the README's ratios and the chart come from it. */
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
const rows = comparisonsOf(read(performancePagePath));

function hasRightRatio({ ours, theirs, ratio }: Comparison): boolean {
  const [a = 0, b = 0] = [ours, theirs].map((figure) => Number.parseFloat(figure.replaceAll(",", "")));
  return Math.abs(ratio / (ours.endsWith("/s") ? a / b : b / a) - 1) < 0.04;
}

/** The ratios (`0.22 ×`) and rates (`168/s`) in the tables of a page. */
function figuresOf(page: string): readonly string[] {
  const tables = page.split("\n").filter((line) => line.startsWith("|"));
  return tables.join("\n").match(/\d[\d,.]*(?: ×|\/s)/g) ?? [];
}

test("each ratio is that of its row's figures", () => {
  expect(rows.length).toBeGreaterThan(20);
  expect(rows.filter((row) => !hasRightRatio(row))).toEqual([]);
  expect(rows.filter((row) => hasRightRatio({ ...row, ours: "987,654,321/s" }))).toEqual([]);
});

test("each figure of the README's table is on the performance page", () => {
  const published = new Set(figuresOf(read(performancePagePath)));
  const quoted = figuresOf(read("README.md"));
  expect(quoted).not.toEqual([]);
  expect(quoted.filter((figure) => !published.has(figure))).toEqual([]);
});

test("the chart is current; run `npm run generate chart` after a change of the table", () => {
  expect(read(performanceChartPath)).toBe(performanceChart());
});
