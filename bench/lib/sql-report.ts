/** What the parts of `npm run bench sql` are given, and the page to which they add their results as they get them. */
import type { System } from "./sql-system.ts";

/** One row of the summary. */
export interface Comparison {
  readonly work: string;
  /** `ms`: a duration, so less is better. `/s`: a rate. `MB`: a size, whose ratio is Althing's over PostgreSQL's. */
  readonly unit: "ms" | "/s" | "MB";
  readonly own: number;
  readonly peer: number;
  /** The ratio to reach, or for a size not to exceed. */
  readonly target?: number | undefined;
  /** CPU time of the servers for the same work: Althing's, then PostgreSQL's. */
  readonly cpu?: readonly [own: number, peer: number];
}

export const figure = (value: number): string =>
  value >= 100 ? Math.round(value).toLocaleString("en-US") : value.toPrecision(3);

export const messageOf = (error: unknown): string =>
  (error instanceof Error ? error.message : String(error)).replace(/[\s|]+/g, " ").slice(0, 400);

export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;
  return ["", line(head), `|---|${"--:|".repeat(head.length - 1)}`, ...rows.map(line), ""].join("\n");
}

export class SqlReport {
  readonly #rows: (readonly string[])[] = [];
  readonly #failures: string[] = [];
  #details = "";

  get hasFailures(): boolean {
    return this.#failures.length > 0;
  }

  compare({ work, unit, own, peer, target, cpu }: Comparison): void {
    const ratio = unit === "ms" ? peer / own : own / peer;
    const isMet = target === undefined || (unit === "MB" ? ratio <= target : ratio >= target);
    const row = [
      `${work}${unit === "/s" ? " per second" : `, ${unit}`}`,
      ...[figure(own), figure(peer), ratio.toFixed(2)],
      target === undefined ? "" : `${unit === "MB" ? "≤" : "≥"} ${target}${isMet ? "" : " (missed)"}`,
      cpu === undefined || cpu[0] === 0 ? "" : (cpu[1] / cpu[0]).toFixed(2),
    ];
    this.#rows.push(row);
    process.stderr.write(`  ${row.join(" | ")}\n`);
  }

  fail(work: string, error: unknown): void {
    this.#failures.push(`- ${work}: ${messageOf(error)}`);
    process.stderr.write(`  ${work} failed: ${messageOf(error)}\n`);
  }

  /** Reports a failure of `action` instead of throwing it. */
  async attempt(work: string, action: () => Promise<void>): Promise<void> {
    await action().catch((error: unknown) => this.fail(work, error));
  }

  /** Markdown that follows the summary. */
  detail(text: string): void {
    this.#details += text;
  }

  toMarkdown(): string {
    const head = ["Work", "Althing", "PostgreSQL", "Ratio", "Target", "Ratio per CPU second"];
    return [
      this.#rows.length > 0 ? table(head, this.#rows) : "",
      this.hasFailures ? `\nFailed or unfinished:\n\n${this.#failures.join("\n")}\n` : "",
      this.#details,
    ].join("");
  }
}

export interface PartOptions {
  readonly nodes: number;
  /** Of one measurement of short transactions. */
  readonly seconds: number;
  /** Measurements of each workload after the warm-up. */
  readonly rounds: number;
  /** The factor for all default sizes. */
  readonly size: number;
  /** Replaces the part's default row count. */
  readonly rows: number | undefined;
}

export interface PartContext extends PartOptions {
  readonly report: SqlReport;
  readonly own: System;
  /** Starts PostgreSQL. Both servers are new for each part, and are stopped after it. */
  readonly startPeer: () => Promise<System>;
}

export const rowCountOf = ({ rows, size }: PartOptions, usual: number): number => rows ?? Math.ceil(usual * size);

/** The target for one node or for three. */
export const targetOf = ({ nodes }: PartOptions, single: number, cluster: number): number =>
  nodes === 1 ? single : cluster;
