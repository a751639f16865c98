/** The chart of `docs/guide/performance.md`, generated from the table of results on that page. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "./repository.ts";

export const performancePagePath = "docs/guide/performance.md";
export const performanceChartPath = "docs/images/performance.svg";

export interface Comparison {
  readonly workload: string;
  readonly ours: string;
  readonly peer: string;
  readonly theirs: string;
  /** Above 1, Althing is faster. */
  readonly ratio: number;
}

const ROW = /^\| (.+?) \| (.+?) \| (.+?) \| (.+?) \| ([\d.]+) × \|$/gm;

export function comparisonsOf(page: string): readonly Comparison[] {
  return [...page.matchAll(ROW)].map(([, workload = "", ours = "", peer = "", theirs = "", ratio]) => ({
    workload,
    ours,
    peer,
    theirs,
    ratio: Number(ratio),
  }));
}

const [WIDTH, TOP, ROW_HEIGHT, LABELS_END, EQUAL_X, DOUBLING_WIDTH] = [960, 52, 22, 445, 680, 46];
const TICKS = [1 / 8, 1 / 4, 1 / 2, 1, 2, 4, 8, 16, 32];

const xOf = (ratio: number): number => Math.round(EQUAL_X + DOUBLING_WIDTH * Math.log2(ratio));

function text(x: number, y: number, anchor: "start" | "middle" | "end", content: string): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${content.replaceAll("&", "&amp;").replaceAll("<", "&lt;")}</text>`;
}

/** Returns an SVG with one bar for each row. The scale is logarithmic, so half the speed is as long as twice the speed. */
export function performanceChart(): string {
  const rows = comparisonsOf(readFileSync(join(root, performancePagePath), "utf8"));
  const bottom = TOP + rows.length * ROW_HEIGHT;
  const ticks = TICKS.flatMap((ratio) => [
    `<path d="M${xOf(ratio)} ${TOP - 4}V${bottom}" stroke="${ratio === 1 ? "#475569" : "#e2e8f0"}"/>`,
    text(xOf(ratio), TOP - 10, "middle", ratio < 1 ? `1/${1 / ratio}` : String(ratio)),
  ]);
  const bars = rows.flatMap(({ workload, peer, ratio }, i) => {
    const [x, y, isSlower] = [xOf(ratio), TOP + i * ROW_HEIGHT, ratio < 1];
    return [
      text(LABELS_END, y + 15, "end", `${workload} (${peer})`.replaceAll("`", "")),
      `<path d="M${EQUAL_X} ${y + 11}H${x}" stroke-width="14" stroke="${isSlower ? "#d97706" : "#2563eb"}"/>`,
      text(isSlower ? x - 4 : x + 4, y + 15, isSlower ? "end" : "start", String(ratio)),
    ];
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${bottom + 12}" font-family="system-ui, sans-serif" font-size="12" fill="#0f172a">`,
    "<title>The speed of Althing, as a multiple of that of a peer in the same run</title>",
    `<rect width="${WIDTH}" height="${bottom + 12}" rx="8" fill="#fff"/>`,
    text(EQUAL_X - 12, 20, "end", "Althing is slower"),
    text(EQUAL_X + 12, 20, "start", "Althing is faster"),
    ...ticks,
    ...bars,
    "</svg>\n",
  ].join("\n");
}
