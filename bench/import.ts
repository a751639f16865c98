/** `npm run bench import`: the rate of `althing import`, its lag and its cutover, and its memory. See `README.md`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { hasEnded, type ImportView, importRoutes } from "../src/api/imports.ts";
import { treeAnonymousBytes } from "./lib/process-cost.ts";
import { figure, table } from "./lib/sql-report.ts";
import { sourceOf } from "./lib/sql-restore.ts";
import { apiOf, PROGRAM, startAlthing, startPostgres } from "./lib/sql-servers.ts";
import { execute, pgbench, requireSameResults, runProgram, type System, timed } from "./lib/sql-system.ts";
import { median } from "./lib/stats.ts";

type Row = readonly string[];

const PARTS = ["copy", "follow", "memory"];
const CHECKS = [
  "SELECT count(*), sum(price) FROM items",
  "SELECT id FROM orders WHERE customer < 300 ORDER BY customer, placed DESC",
];
const SAMPLE_MS = 100;

const row = (name: string, value: number, target = "", isMet = true): Row => [
  name,
  figure(value),
  isMet ? target : `${target} (missed)`,
];
const urlOf = ({ port }: System, database: string): string => `postgres://althing@127.0.0.1:${port}/${database}`;
const command = (own: System, ...args: readonly string[]): Promise<string> =>
  runProgram(process.execPath, [PROGRAM, "import", ...args, "--endpoints", `127.0.0.1:${own.port}`]);
const show = (own: System, database: string): Promise<ImportView> => apiOf(own).call(importRoutes.show, { database });

export async function benchImport(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rows: { type: "string", default: "10000000" },
      rate: { type: "string", default: "1000" },
      seconds: { type: "string", default: "30" },
      scale: { type: "string", default: "10" },
      megabytes: { type: "string", default: "1000,10000" },
      "row-bytes": { type: "string", default: "4000" },
      nodes: { type: "string", default: "1" },
      only: { type: "string", default: PARTS.join() },
      profile: { type: "string" },
    },
  });
  const [sizes, parts] = [values.megabytes.split(",").map(Number), values.only.split(",")];
  const [rows, nodes, rowBytes] = [Number(values.rows), Number(values.nodes), Number(values["row-bytes"])];
  const load = { rate: Number(values.rate), seconds: Number(values.seconds), scale: Number(values.scale) };
  if (![...sizes, rows, nodes, rowBytes, ...Object.values(load)].every((value) => value >= 1))
    throw new Error("Cannot use the flags: every size and count is a number of at least 1");
  if (!parts.every((part) => PARTS.includes(part)))
    throw new Error(`Cannot use --only ${values.only}: the parts are ${PARTS.join(", ")}`);
  await using stack = new AsyncDisposableStack();
  const parent = stack.adopt(mkdtempSync(join(tmpdir(), "althing-bench-import-")), (path) =>
    rmSync(path, { recursive: true, force: true }),
  );
  const source = stack.adopt(await startPostgres(1, { wal_level: "logical" }), (system) => system.close());
  /** Each part has new nodes, and a new database on the source. */
  const part = async <T>(database: string, work: (own: System, from: System) => Promise<T>): Promise<T> => {
    await execute(source, `CREATE DATABASE ${database}`);
    const own = await startAlthing(nodes, parent, values.profile);
    const result = await work(own, { ...source, database }).finally(() => own.close());
    await execute(source, `DROP DATABASE ${database} WITH (FORCE)`);
    return result;
  };
  const results: Row[] = [];
  if (parts.includes("copy"))
    results.push(...(await part("shop", (own, from) => copyRows(own, from, { rows, nodes, parent }))));
  if (parts.includes("follow")) results.push(...(await part("bank", (own, from) => followRows(own, from, load))));
  const peaks: number[] = [];
  for (const megabytes of parts.includes("memory") ? sizes : []) {
    peaks.push(await part("pages", (own, from) => peakMegabytes(own, from, megabytes, rowBytes)));
    results.push(row(`peak memory of the nodes in an import of ${figure(megabytes)} MB, MB`, peaks.at(-1) ?? 0));
  }
  const growth = 100 * (Math.max(...peaks) / Math.min(...peaks) - 1);
  if (peaks.length > 1) results.push(row("their difference, %", growth, "at most 20", growth <= 20));
  process.stdout.write(table(["Import", "Result", "Target"], results));
}

async function copyRows(
  own: System,
  from: System,
  { rows, nodes, parent }: { rows: number; nodes: number; parent: string },
): Promise<readonly Row[]> {
  await execute(from, sourceOf(rows));
  await execute(from, "VACUUM ANALYZE");
  const [url, dump] = [urlOf(from, from.database), join(parent, "dump")];
  const peer = await startPostgres(nodes);
  const theirs = await timed(peer, async () => {
    await runProgram("pg_dump", ["-Fd", "-j2", "-f", dump, url]);
    await runProgram("pg_restore", ["-j2", "-d", urlOf(peer, peer.database), dump]);
  }).finally(() => peer.close());
  const ours = await timed(own, () => command(own, url));
  await requireSameResults({ ...own, database: from.database }, from, CHECKS);
  const ratio = theirs.ms / ours.ms;
  return [
    row(`\`pg_dump -Fd -j2\` and \`pg_restore -j2\` of ${figure(rows)} rows with indexes, s`, theirs.ms / 1_000),
    row("`althing import`, s", ours.ms / 1_000),
    row("its rate, as a share of the other", ratio, "at least 0.7", ratio >= 0.7),
  ];
}

async function followRows(
  own: System,
  from: System,
  { rate, seconds, scale }: Readonly<Record<"rate" | "seconds" | "scale", number>>,
): Promise<readonly Row[]> {
  const { database } = from;
  await pgbench(from, ["-i", "-s", String(scale)]);
  await execute(from, "ALTER TABLE pgbench_history REPLICA IDENTITY FULL");
  await command(own, urlOf(from, database), "--follow", "--detach");
  const lagMs = async (): Promise<number | undefined> => {
    await sleep(SAMPLE_MS);
    const view = await show(own, database);
    if (hasEnded(view)) throw new Error(`Cannot measure: ${view.error?.message}`);
    return view.state === "following" ? view.lag?.ms : undefined;
  };
  while ((await lagMs()) !== 0);
  const lags: number[] = [];
  const load = pgbench(from, ["-n", "-M", "prepared", "-c", "8", "-R", String(rate), "-T", String(seconds)]);
  for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs;)
    lags.push((await lagMs()) ?? Number.POSITIVE_INFINITY);
  const reached = Number(/tps = ([\d.]+)/.exec(await load)?.[1]);
  const { ms } = await timed(own, () => command(own, "cutover", database));
  const checksumMs = (await show(own, database)).result?.checksumMs ?? Number.NaN;
  const [worst, pauseMs] = [Math.max(...lags), ms - checksumMs];
  return [
    row("pgbench on the source, transactions/s", reached, figure(rate), reached > 0.95 * rate),
    row("median lag, ms", median(lags)),
    row("highest lag, ms", worst, "below 1,000", worst < 1_000),
    row("`althing import cutover` without its checksums, ms", pauseMs, "at most 2,000", pauseMs <= 2_000),
    row("its checksums, ms", checksumMs),
  ];
}

/** Without the pages of files, which the operating system can reclaim. */
async function peakMegabytes(own: System, from: System, megabytes: number, rowBytes: number): Promise<number> {
  const count = Math.ceil((megabytes * 1e6) / rowBytes);
  await execute(
    from,
    `CREATE UNLOGGED TABLE pages AS SELECT n AS id, n % 1000 AS site, repeat(md5(n::text), ${Math.floor(rowBytes / 32)}) AS body FROM generate_series(1, ${count}) n;
    ALTER TABLE pages ADD PRIMARY KEY (id); CREATE INDEX ON pages (site)`,
  );
  let peak = 0;
  const timer = setInterval(() => (peak = Math.max(peak, treeAnonymousBytes(own.pids[0] ?? 0))), SAMPLE_MS);
  await command(own, urlOf(from, from.database)).finally(() => clearInterval(timer));
  return peak / 1e6;
}
