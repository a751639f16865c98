/**
 * `node bench/sql-queries.ts`: what SQL's query engine adds to storage, in one thread: planning, one point read of a
 * prepared statement, and a row of larger queries. Stored rows come from memory immediately. Times are CPU times of
 * this process, so that other load on the machine hardly counts.
 */
import { MemoryTables } from "../src/sql/query/testing/memory-tables.ts";
import { planText } from "../src/sql/query/testing/run-query.ts";
import type { StatementReads, StoredRow } from "../src/sql/storage/statement-reads.ts";
import { loadParser } from "../src/sql/syntax/parse-statement.ts";
import type { SqlValue } from "../src/sql/values/sql-value.ts";
import { testEnvironment } from "../src/sql/values/testing/test-environment.ts";

const ROWS = 20_000;
const PAGE_ROWS = 1000;

await loadParser();
const tables = new MemoryTables([
  {
    name: "accounts",
    columns: [
      ["aid", "integer"],
      ["bid", "integer"],
      ["abalance", "integer"],
      ["filler", "character(84)"],
    ],
    primaryKey: ["aid"],
    rows: Array.from({ length: ROWS }, (_, i) => [String(i), String(i % 10), String((i * 7) % 1000), "é"]),
  },
]);
const stored: StoredRow[] = [];
for await (const page of tables.scan({ from: new Uint8Array(0), to: undefined })) stored.push(...page);

/** Responds immediately, so that only the engine's own work is measured. */
const reads: StatementReads = {
  get: (keys) => Promise.resolve(keys.map(() => stored[7]?.[1])),
  firstPages: ({ scans }) => scans.map(() => undefined),
  async *scan() {
    for (let at = 0; at < stored.length; at += PAGE_ROWS) yield stored.slice(at, at + PAGE_ROWS);
  },
};
const environment = testEnvironment();

function processorMicros(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

/** The best of three rounds, in microseconds each. */
async function measure(times: number, work: () => unknown): Promise<number> {
  let best = Number.POSITIVE_INFINITY;
  for (let round = 0; round < 3; round++) {
    const start = processorMicros();
    for (let i = 0; i < times; i++) await work();
    best = Math.min(best, (processorMicros() - start) / times);
  }
  return best;
}

function report(name: string, micros: number, unit: string): void {
  console.log(`${micros.toFixed(2).padStart(9)} µs ${unit}  ${name}`);
}

const point = "SELECT abalance FROM accounts WHERE aid = $1";
report(`parse and plan: ${point}`, await measure(2000, () => planText(tables, point, [])), "each  ");

async function run(sql: string, parameters: readonly SqlValue[], times: number): Promise<number> {
  const plan = planText(tables, sql, []);
  return measure(times, async () => {
    const cursor = plan.run({ environment, parameters, reads, memoryBytesMax: 2 ** 30 });
    while ((await cursor.next()) !== undefined);
    await cursor.close();
  });
}

report(`run: ${point}`, await run(point, [7], 50_000), "each  ");
for (const sql of [
  "SELECT sum(abalance) FROM accounts",
  "SELECT count(*) FROM accounts WHERE abalance > 500",
  "SELECT bid, sum(abalance) FROM accounts GROUP BY bid",
  "SELECT aid, abalance FROM accounts ORDER BY abalance",
  "SELECT count(*) FROM accounts a JOIN accounts b ON a.aid = b.abalance",
]) {
  report(sql, (await run(sql, [], 10)) / ROWS, "a row ");
}
