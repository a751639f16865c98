/**
 * `node bench/sql-tpch.ts COMMAND [QUERY…] --port P`: the TPC-H-shaped workload on a running server, for work on
 * single queries. `npm run bench sql -- --only tpch` compares all of them with PostgreSQL.
 *
 * - `load [--scale 0.01]` replaces the tables.
 * - `run [--times 1] [--pid PID] [--timeout 10]` prints the latency, the row count and a digest of the result. With
 *   `--pid`, it also prints the CPU time of that process and its descendants.
 * - `explain [--analyze]` prints the plans, and `print` the SQL text.
 *
 * Queries are given by number; the default is all 22. For PostgreSQL, add `--database`.
 */
import { createHash } from "node:crypto";
import { parseArgs } from "node:util";
import type { Client } from "pg";
import { treeCpuMs } from "./lib/process-cost.ts";
import { connectTo, textRows } from "./lib/sql-system.ts";
import { loadTpch } from "./lib/tpch/load.ts";
import { tpchQueries } from "./lib/tpch/queries.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    port: { type: "string", default: "7400" },
    database: { type: "string", default: "althing" },
    scale: { type: "string", default: "0.01" },
    times: { type: "string", default: "1" },
    timeout: { type: "string", default: "10" },
    pid: { type: "string" },
    analyze: { type: "boolean", default: false },
  },
});
const [command, ...numbers] = positionals;
const server = { name: `port ${values.port}`, port: Number(values.port), database: values.database };
const queries = tpchQueries.filter(({ number }) => numbers.length === 0 || numbers.includes(String(number)));
const print = (line: string): boolean => process.stdout.write(`${line}\n`);
const cpuMs = (): number => (values.pid === undefined ? 0 : treeCpuMs(Number(values.pid)));

async function run(client: Client, sql: string): Promise<string> {
  const fromCpuMs = cpuMs();
  const fromMs = performance.now();
  const rows = await textRows(client, sql);
  const latency = `${(performance.now() - fromMs).toFixed(0)} ms`;
  const cpu = values.pid === undefined ? "" : `, CPU ${cpuMs() - fromCpuMs} ms`;
  const digest = createHash("sha256").update(JSON.stringify(rows)).digest("hex").slice(0, 8);
  return `${latency}${cpu}, ${rows.length} rows, digest ${digest}`;
}

if (command === "load") {
  await loadTpch([server], Number(values.scale));
} else if (command === "print") {
  for (const { number, title, sql } of queries) print(`-- ${number}: ${title}\n${sql};`);
} else if (command === "run" || command === "explain") {
  await using client = await connectTo(server);
  await client.query(`SET statement_timeout = ${Number(values.timeout) * 1_000}`);
  const explain = async (sql: string): Promise<string> =>
    `\n${(await textRows(client, `EXPLAIN ${values.analyze ? "ANALYZE " : ""}${sql}`)).join("\n")}`;
  for (const { number, sql } of queries) {
    for (let i = 0; i < Number(values.times); i++) {
      print(`Q${number}: ${await (command === "run" ? run(client, sql) : explain(sql)).catch(String)}`);
    }
  }
} else {
  process.stderr.write("Usage: node bench/sql-tpch.ts load|run|explain|print [QUERY…] --port PORT\n");
  process.exitCode = 2;
}
