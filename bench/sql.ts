/**
 * `npm run bench sql`: SQL workloads on Althing and on PostgreSQL. See `README.md`. Results go to stdout and
 * `bench/results/`; progress goes to stderr.
 */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { root } from "../scripts/lib/repository.ts";
import { atExit } from "../test/e2e/lib/at-exit.ts";
import { hardware } from "./lib/hardware.ts";
import { alterPage } from "./lib/sql-alter.ts";
import { applicationPart } from "./lib/sql-application.ts";
import { badInputPage } from "./lib/sql-bad-input.ts";
import { bulkPart, diskPart, initPart, scanPart, upsertPart } from "./lib/sql-bulk.ts";
import { growthPart } from "./lib/sql-growth.ts";
import { helpdeskPart } from "./lib/sql-helpdesk.ts";
import { inMemoryPage } from "./lib/sql-in-memory.ts";
import { largeTablePage, measureLargeTable } from "./lib/sql-large-table.ts";
import { migrationsPart } from "./lib/sql-migrations.ts";
import { type PartContext, type PartOptions, rowCountOf, SqlReport } from "./lib/sql-report.ts";
import { restorePart } from "./lib/sql-restore.ts";
import { routinesPart } from "./lib/sql-routines.ts";
import { searchPart } from "./lib/sql-search.ts";
import { althingName, startAlthing, startPostgres } from "./lib/sql-servers.ts";
import { orderEntryPart, pgbenchPart, sysbenchPart } from "./lib/sql-short.ts";
import { startPage } from "./lib/sql-start.ts";
import type { System } from "./lib/sql-system.ts";
import { tpchPart } from "./lib/tpch/compare.ts";

type Part = (context: PartContext) => Promise<void> | void;

/** The parts that run without `--only`. */
const DEFAULT_PARTS = "init,bulk,upsert,scan,tpch,pgbench,order-entry,sysbench,application,helpdesk,memory,disk";
const TIMEOUT_SECONDS = 480;
const LONG_TIMEOUT_SECONDS = 3_600;

function partsOf(directory: string, flags: { readonly scale: string; readonly times: string }): Map<string, Part> {
  return new Map<string, Part>([
    ["init", initPart],
    ["bulk", bulkPart],
    ["scan", scanPart],
    ["tpch", tpchPart],
    ["pgbench", (context) => pgbenchPart(context, flags.scale)],
    ["order-entry", orderEntryPart],
    ["sysbench", sysbenchPart],
    ["application", applicationPart],
    ["helpdesk", helpdeskPart],
    ["memory", (context) => context.report.detail(inMemoryPage(context))],
    ["disk", diskPart],
    ["upsert", upsertPart],
    ["growth", growthPart],
    ["restore", restorePart],
    ["migrations", migrationsPart],
    ["routines", routinesPart],
    ["search", searchPart],
    [
      "large",
      async (context) => {
        const found = await measureLargeTable(context.own, rowCountOf(context, 5_000_000));
        context.report.detail(largeTablePage([context.own], [found]));
      },
    ],
    [
      "alter",
      async (context) => {
        const systems = [context.own, await context.startPeer()];
        context.report.detail(`\n${await alterPage(systems, rowCountOf(context, 5_000_000))}`);
      },
    ],
    ["start", ({ report }) => report.detail(startPage(directory))],
    ["bad-input", async ({ own, report }) => report.detail(await badInputPage(own, Number(flags.times)))],
  ]);
}

interface Run extends PartOptions {
  readonly report: SqlReport;
  readonly directory: string;
  readonly profiles: string | undefined;
}

/** After the timeout the servers are stopped, which makes the part's pending requests fail. */
async function runPart(name: string, part: Part, run: Run, timeoutSeconds: number): Promise<void> {
  const fromMs = performance.now();
  process.stderr.write(`${name}\n`);
  const systems: System[] = [];
  const keep = (system: System): System => {
    systems.push(system);
    return system;
  };
  const close = async (): Promise<void> => {
    for (const system of systems.splice(0)) await system.close();
  };
  let closing: Promise<void> | undefined;
  const timer = setTimeout(() => {
    run.report.fail(name, `not finished after ${timeoutSeconds} s, so its servers were stopped`);
    closing = close();
  }, timeoutSeconds * 1_000);
  await run.report.attempt(name, async () => {
    const profiles = run.profiles === undefined ? undefined : resolve(run.profiles, name);
    const own = keep(await startAlthing(run.nodes, run.directory, profiles));
    await part({ ...run, own, startPeer: async () => keep(await startPostgres(run.nodes)) });
  });
  clearTimeout(timer);
  await closing;
  await close();
  process.stderr.write(`  ${name} took ${((performance.now() - fromMs) / 1_000).toFixed(0)} s\n`);
}

export async function benchSql(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      nodes: { type: "string", default: "1" },
      seconds: { type: "string", default: "2" },
      rounds: { type: "string", default: "3" },
      size: { type: "string", default: "1" },
      rows: { type: "string" },
      scale: { type: "string", default: "10" },
      times: { type: "string", default: "1000" },
      timeout: { type: "string" },
      only: { type: "string" },
      profile: { type: "string" },
      out: { type: "string" },
    },
  });
  const directory = mkdtempSync(join(tmpdir(), "althing-bench-sql-"));
  atExit(() => rmSync(directory, { recursive: true, force: true }));
  const parts = partsOf(directory, values);
  const selected = (values.only ?? DEFAULT_PARTS).split(",").map((name) => {
    const part = parts.get(name);
    if (part === undefined) throw new Error(`Cannot use --only ${name}: the parts are ${[...parts.keys()].join(", ")}`);
    return { name, part };
  });
  const run: Run = {
    nodes: Number(values.nodes),
    seconds: Number(values.seconds),
    rounds: Number(values.rounds),
    size: Number(values.size),
    rows: values.rows === undefined ? undefined : Number(values.rows),
    report: new SqlReport(),
    directory,
    profiles: values.profile,
  };
  for (const { name, part } of selected) {
    const timeoutSeconds =
      values.timeout ?? (["growth", "restore", "search"].includes(name) ? LONG_TIMEOUT_SECONDS : TIMEOUT_SECONDS);
    await runPart(name, part, run, Number(timeoutSeconds));
  }
  const page = headOf(run, args) + run.report.toMarkdown();
  process.stdout.write(page);
  const isComplete = (values.only ?? values.rows ?? values.profile) === undefined && run.size === 1;
  const published = join(root, "bench/results", run.nodes === 1 ? "sql.md" : "sql-cluster.md");
  const out = values.out ?? (isComplete ? published : undefined);
  if (out !== undefined) {
    mkdirSync(dirname(out), { recursive: true });
    writeFileSync(out, page);
  }
  if (run.report.hasFailures) process.exitCode = 1;
}

function headOf({ nodes, directory }: Run, args: readonly string[]): string {
  const { cpu, cores, memoryGiB, kernel, disk, node } = hardware(directory);
  const command = ["npm run bench sql", ...(args.length > 0 ? ["--", ...args] : [])].join(" ");
  return [
    `# SQL: ${althingName(nodes)}`,
    "",
    `Measured on ${new Date().toISOString().slice(0, 10)} with \`${command}\`.`,
    `${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, ${disk}, Node.js ${node}.`,
    "",
    `Every commit is synced to disk.${nodes > 1 ? ` PostgreSQL has ${nodes - 1} standbys, and waits for a majority.` : ""}`,
    "A ratio above 1 means that Althing is faster, or for disk space that it needs more.",
    "",
  ].join("\n");
}
