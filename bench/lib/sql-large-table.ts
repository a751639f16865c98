/**
 * The part of `npm run bench sql` about one large table: loading it with COPY, adding it up, and small reads meanwhile.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { termsOf } from "./sql-servers.ts";
import { connectTo, copyIn, cpuMsOfSystem, type System } from "./sql-system.ts";
import { median } from "./stats.ts";

export interface LargeTable {
  readonly rows: number;
  readonly copiedPerSecond: number;
  readonly summedPerSecond: number;
  readonly summedPerCpuSecond: number;
  readonly worstSelectMs: number;
  /** One for each of `heavy`. */
  readonly worstSelectsBesideMs: readonly number[];
  /** Groups whose term has changed during the queries. */
  readonly newTerms: number;
}

const SUMS = 3;
const SORTED_ROWS = 1_000_000;
/** The queries use temporary files. */
const heavy: readonly { readonly name: string; readonly sql: string }[] = [
  {
    name: "up to a million rows are sorted",
    sql: `SELECT max(r) FROM (SELECT rank() OVER (ORDER BY name) AS r FROM large WHERE id < ${SORTED_ROWS}) s`,
  },
  {
    name: "they are joined by a hash join",
    sql: `SELECT count(*) FROM large a JOIN large b USING (name) WHERE a.id < ${SORTED_ROWS} AND b.id < ${SORTED_ROWS}`,
  },
  {
    name: "they are grouped, one in each group",
    sql: `SELECT max(c) FROM (SELECT count(*) AS c FROM large WHERE id < ${SORTED_ROWS} GROUP BY name) s`,
  },
  { name: "they get an index", sql: `CREATE INDEX ON large (name) WHERE id < ${SORTED_ROWS}` },
];
const LINES_AT_ONCE = 10_000;
/**
 * A tablet that is in use goes to its preferred node 10 s after it got a leader, or after the load. That is no new term
 * because of a query.
 */
const HANDOVER_SECONDS = 13;
const valueOf = (id: number): number => id % 1_000;

function* linesOf(rows: number): Generator<string> {
  for (let from = 0; from < rows; from += LINES_AT_ONCE) {
    let text = "";
    for (let id = from; id < Math.min(rows, from + LINES_AT_ONCE); id++) text += `${id}\t${valueOf(id)}\tnäme ${id}\n`;
    yield text;
  }
}

/** The table is made in the same transaction, as a restore or `pgbench -i` does it. */
export async function copyLarge(system: System, rows: number): Promise<void> {
  const commands = ["CREATE TABLE large (id int PRIMARY KEY, n int, name text)", "COPY large FROM STDIN"];
  await copyIn(system, commands, linesOf(rows));
}

export async function measureLargeTable(system: System, rows: number): Promise<LargeTable> {
  const beganMs = performance.now();
  await copyLarge(system, rows);
  const copiedPerSecond = (rows * 1_000) / (performance.now() - beganMs);
  await using client = await connectTo(system);
  await using other = await connectTo(system);
  let expected = 0;
  for (let id = 0; id < rows; id++) expected += valueOf(id);
  const sum = async (): Promise<{ readonly ms: number; readonly cpuMs: number }> => {
    const [fromMs, cpuMs] = [performance.now(), cpuMsOfSystem(system)];
    const answer = await client.query<{ sum: string }>("SELECT sum(n) FROM large");
    if (answer.rows[0]?.sum !== String(expected)) throw new Error(`${system.name}: the sum is wrong`);
    return { ms: performance.now() - fromMs, cpuMs: cpuMsOfSystem(system) - cpuMs };
  };
  for (let i = 0; (system.nodePorts?.length ?? 0) > 1 && i < HANDOVER_SECONDS; i++) {
    await client.query("SELECT n FROM large WHERE id = ANY ($1)", [[0, rows >> 1, rows - 1]]);
    await sleep(1_000);
  }
  const terms = await termsOf(system);
  await sum(); // a warm-up
  const sums = [];
  for (let i = 0; i < SUMS; i++) sums.push(await sum());

  const worstBeside = async (large: Promise<unknown>): Promise<number> => {
    let worstMs = 0;
    let isRunning = true;
    const running = large.finally(() => (isRunning = false));
    for (let id = 0; isRunning; id = (id + 7_919) % rows) {
      const fromMs = performance.now();
      const answer = await other.query<{ n: number }>({
        name: "one",
        text: "SELECT n FROM large WHERE id = $1",
        values: [id],
      });
      if (answer.rows[0]?.n !== valueOf(id)) throw new Error(`${system.name}: the row ${id} is wrong`);
      worstMs = Math.max(worstMs, performance.now() - fromMs);
      await sleep(5);
    }
    await running;
    return worstMs;
  };
  const worstSelectMs = await worstBeside(sum());
  const worstSelectsBesideMs: number[] = [];
  for (const { sql } of heavy) worstSelectsBesideMs.push(await worstBeside(client.query(sql)));
  const termsAfter = await termsOf(system);
  return {
    rows,
    copiedPerSecond,
    summedPerSecond: (rows * 1_000) / median(sums.map(({ ms }) => ms)),
    summedPerCpuSecond: (rows * 1_000) / median(sums.map(({ cpuMs }) => cpuMs)),
    worstSelectMs,
    worstSelectsBesideMs,
    newTerms: [...terms].filter(([group, term]) => (termsAfter.get(group) ?? term) !== term).length,
  };
}

export function largeTablePage(systems: readonly System[], found: readonly LargeTable[]): string {
  if (found[0] === undefined) return "";
  const whole = (value: number): string => Math.round(value).toLocaleString("en-US");
  const lineOf = (name: string, value: (one: LargeTable) => number, aim: string): string =>
    `| ${name} | ${found.map((one) => whole(value(one))).join(" | ")} | ${aim} |`;
  const line = (name: string, field: Exclude<keyof LargeTable, "worstSelectsBesideMs">, aim: string): string =>
    lineOf(name, (one) => one[field], aim);
  return [
    "",
    `| A table of ${whole(found[0].rows)} rows | ${systems.map(({ name }) => name).join(" | ")} | Target |`,
    `|---|${"--:|".repeat(systems.length + 1)}`,
    line("COPY, rows/s", "copiedPerSecond", "≥ 100,000"),
    line("sum of a column, rows/s", "summedPerSecond", ""),
    line("the same, per second of CPU time", "summedPerCpuSecond", "≥ 600,000"),
    line("worst point select meanwhile, ms", "worstSelectMs", "≤ 60"),
    ...heavy.map(({ name }, i) =>
      lineOf(`the same while ${name}`, (one) => one.worstSelectsBesideMs[i] ?? Number.NaN, "≤ 60"),
    ),
    line("groups with a new term after these queries", "newTerms", "0"),
    "",
  ].join("\n");
}
