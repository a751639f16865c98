/** `npm run bench sql -- --only tpch`: the 22 queries on both servers, with identical results required. */
import type { Client } from "pg";
import { compareStoredBytes } from "../sql-bulk.ts";
import { figure, type PartContext, table } from "../sql-report.ts";
import { connectTo, type System, type Timing, textRows, timed } from "../sql-system.ts";
import { loadTpch } from "./load.ts";
import { tpchQueries } from "./queries.ts";

const QUERY_TIMEOUT_MS = 10_000;
/**
 * PostgreSQL 15 scans `lineitem` once per outer row in these queries, which takes minutes. They run last, and only
 * PostgreSQL gets an index for them. It is dropped before the sizes are compared.
 */
const NEEDS_INDEX = [17, 20];

const geometricMean = (values: readonly number[]): number =>
  Math.exp(values.reduce((sum, value) => sum + Math.log(value), 0) / values.length);

/** The mean of `rounds` executions after a warm-up, and the distinct results of all executions. */
async function measure(system: System, client: Client, sql: string, rounds: number, results: Set<string>) {
  const run = async (times: number): Promise<void> => {
    for (let i = 0; i < times; i++) results.add(JSON.stringify(await textRows(client, sql)));
  };
  await run(1);
  const { ms, cpuMs } = await timed(system, () => run(rounds));
  return { ms: ms / rounds, cpuMs: cpuMs / rounds };
}

export async function tpchPart(context: PartContext): Promise<void> {
  const { own, report, rounds } = context;
  const peer = await context.startPeer();
  const scale = Number((0.1 * context.size).toPrecision(6));
  await loadTpch([own, peer], scale);
  await using ours = await connectTo(own);
  await using theirs = await connectTo(peer);
  await theirs.query("VACUUM");
  await theirs.query("SET jit = off"); // compiling takes longer than it saves at this size
  await ours.query(`SET statement_timeout = ${QUERY_TIMEOUT_MS}`);
  const needsIndex = (number: number): number => Number(NEEDS_INDEX.includes(number));
  const found = new Map<number, readonly [Timing, Timing]>();
  for (const { number, sql } of tpchQueries.toSorted((a, b) => needsIndex(a.number) - needsIndex(b.number))) {
    if (number === NEEDS_INDEX[0]) await theirs.query("CREATE INDEX by_part ON lineitem (l_partkey, l_suppkey)");
    await report.attempt(`TPC-H query ${number}`, async () => {
      const results = new Set<string>();
      const a = await measure(own, ours, sql, rounds, results);
      const b = await measure(peer, theirs, sql, rounds, results);
      if (results.size > 1) throw new Error("the result differs from PostgreSQL's");
      found.set(number, [a, b]);
    });
  }
  await theirs.query("DROP INDEX by_part");
  const timings = [...found.values()];
  const totalCpuMs = (side: 0 | 1): number => timings.reduce((sum, pair) => sum + pair[side].cpuMs, 0);
  report.compare({
    work: `${found.size} of 22 queries in the shapes of TPC-H, scale ${scale}, geometric mean`,
    unit: "ms",
    own: geometricMean(timings.map(([a]) => a.ms)),
    peer: geometricMean(timings.map(([, b]) => b.ms)),
    target: 0.6,
    cpu: [totalCpuMs(0), totalCpuMs(1)],
  });
  const rows = tpchQueries.map(({ number, title }) => {
    const [a, b] = found.get(number) ?? [];
    const name = `${number}. ${title}${needsIndex(number) === 1 ? " (PostgreSQL has an index for it)" : ""}`;
    if (a === undefined || b === undefined) return [name, "failed", "", "", ""];
    return [
      name,
      figure(a.ms),
      figure(b.ms),
      (b.ms / a.ms).toFixed(2),
      `${a.cpuMs.toFixed(0)} / ${b.cpuMs.toFixed(0)}`,
    ];
  });
  report.detail(table([`TPC-H shapes, scale ${scale}, ms`, own.name, peer.name, "Ratio", "CPU time, ms"], rows));
  await compareStoredBytes(context, peer, "the TPC-H tables");
}
