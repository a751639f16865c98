/** `npm run bench branches`: what a branch costs to create, to keep and to use. See `README.md`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client } from "pg";
import { branchRoutes } from "../src/api/branches.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { figure, table } from "./lib/sql-report.ts";
import { allocatedBytes, apiOf, splitInto, startAlthing, startAlthingIn } from "./lib/sql-servers.ts";
import { execute, pgbench, type System } from "./lib/sql-system.ts";
import { median } from "./lib/stats.ts";

type Row = readonly string[];

const PARTS = ["create", "tpcb"];
/** Wide rows load fastest. These are stored in place, and not as large values. */
const ROW_BYTES = 1_920;
const ROWS_PER_INSERT = 131_072;
/** The disk space of a smaller branch is mostly the granularity of files. */
const SPACE_TARGET_MB = 1_000;
/** A branch that was just used still writes a checkpoint, and may move its leaders. */
const IDLE_MS = 30_000;
/** Long enough for the leaders to follow the clients. */
const WARM_UP_SECONDS = 15;

const row = (name: string, value: number, target: string, isMet: boolean): Row => [
  name,
  figure(value),
  isMet ? target : `${target} (missed)`,
];

export async function benchBranches(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      megabytes: { type: "string", default: "10,10000" },
      idle: { type: "string", default: "50" },
      seconds: { type: "string", default: "5" },
      rounds: { type: "string", default: "5" },
      clients: { type: "string", default: "16" },
      tablets: { type: "string", default: "1" },
      nodes: { type: "string", default: "1" },
      only: { type: "string", default: PARTS.join() },
    },
  });
  const [sizes, parts] = [values.megabytes.split(",").map(Number), values.only.split(",")];
  const [idle, seconds, rounds] = [Number(values.idle), Number(values.seconds), Number(values.rounds)];
  const [clients, nodes, tablets] = [Number(values.clients), Number(values.nodes), Number(values.tablets)];
  const options = { idle, seconds, rounds, clients, nodes, tablets };
  if (![...sizes, ...Object.values(options)].every((value) => value >= 1))
    throw new Error("Cannot use the flags: every size and count is a number of at least 1");
  if (!parts.every((part) => PARTS.includes(part)))
    throw new Error(`Cannot use --only ${values.only}: the parts are ${PARTS.join(", ")}`);
  const parent = mkdtempSync(join(tmpdir(), "althing-bench-branches-"));
  try {
    const rows: Row[] = [];
    for (const megabytes of parts.includes("create") ? sizes : [])
      rows.push(...(await createRows(parent, megabytes, options)));
    if (parts.includes("tpcb")) rows.push(...(await tpcbRows(parent, options)));
    process.stdout.write(table(["Branches", "Result", "Target"], rows));
  } finally {
    rmSync(parent, { recursive: true, force: true });
  }
}

type Options = Readonly<Record<"idle" | "seconds" | "rounds" | "clients" | "nodes" | "tablets", number>>;

/** Creates a branch, connects to it, and returns the result of its first query. */
async function createAndQuery(system: System, branch: string, text: string): Promise<unknown> {
  await apiOf(system).call(branchRoutes.create, { branch });
  const client = new Client({
    host: "127.0.0.1",
    port: system.port,
    user: `althing~${branch}`,
    database: system.database,
  });
  await client.connect();
  try {
    return (await client.query<unknown[]>({ text, rowMode: "array" })).rows[0]?.[0];
  } finally {
    await client.end();
  }
}

/** The bytes of all nodes without their logs, which have a fixed size, once compaction has stopped changing them. */
async function settledBytes(directory: string, nodes: number): Promise<number> {
  const measure = (): number => {
    const dirs = Array.from({ length: nodes }, (_, i) => join(directory, `node-${i + 1}`));
    try {
      return dirs.reduce((sum, dir) => sum + allocatedBytes(dir) - allocatedBytes(join(dir, "wal")), 0);
    } catch {
      return Number.NaN; // a segment was deleted meanwhile
    }
  };
  for (let before = measure(); ;) {
    await sleep(2_000);
    const now = measure();
    if (now === before) return now;
    before = now;
  }
}

async function createRows(
  parent: string,
  megabytes: number,
  { nodes, rounds, tablets }: Options,
): Promise<readonly Row[]> {
  const [[port = 0], directory] = [await freePorts(1), mkdtempSync(join(parent, "nodes-"))];
  const system = await startAlthingIn({ nodes, port, directory });
  try {
    const count = Math.ceil((megabytes * 1e6) / ROW_BYTES);
    await execute(system, "CREATE TABLE pages (id int PRIMARY KEY, body text)");
    const beganMs = performance.now();
    for (let from = 1; from <= count; from += ROWS_PER_INSERT) {
      const to = Math.min(count, from + ROWS_PER_INSERT - 1);
      const body = `repeat(md5('${from}'), ${ROW_BYTES / 32})`;
      await execute(system, `INSERT INTO pages SELECT n, ${body} FROM generate_series(${from}, ${to}) n`);
      process.stderr.write(
        `loaded ${Math.round((to * ROW_BYTES) / 1e6)} of ${megabytes} MB in ${figure((performance.now() - beganMs) / 1_000)} s\n`,
      );
    }
    await splitInto(system, tablets);
    const before = await settledBytes(directory, nodes);
    const times: number[] = [];
    let extraPercent = 0;
    for (let round = 0; round < rounds; round++) {
      const fromMs = performance.now();
      const length = await createAndQuery(system, `b${round}`, `SELECT length(body) FROM pages WHERE id = ${count}`);
      times.push(performance.now() - fromMs);
      if (length !== ROW_BYTES) throw new Error(`Cannot measure: the branch has returned ${String(length)}`);
      if (round === 0) extraPercent = (100 * ((await settledBytes(directory, nodes)) - before)) / before;
    }
    const [size, slowest] = [`${figure(megabytes)} MB`, Math.max(...times)];
    const hasTarget = megabytes >= SPACE_TARGET_MB;
    return [
      row(`Create and query at ${size}, median ms`, median(times), "", true),
      row(`Create and query at ${size}, slowest ms`, slowest, "≤ 1,000", slowest <= 1_000),
      row(`Extra disk space at ${size}, %`, extraPercent, hasTarget ? "≤ 1" : "", !hasTarget || extraPercent <= 1),
    ];
  } finally {
    await system.close();
  }
}

/** Two servers get the same load at the same time, because a virtual machine's speed varies by more than the targets. */
async function tpcbRows(parent: string, { nodes, idle, rounds, seconds, clients }: Options): Promise<readonly Row[]> {
  await using servers = new AsyncDisposableStack();
  const start = async (): Promise<System> => {
    const system = servers.adopt(await startAlthing(nodes, parent), (started) => started.close());
    await pgbench(system, ["-i", "-q", "-s", "10"]);
    return system;
  };
  const [plain, branched] = [await start(), await start()];
  for (const name of ["busy", ...Array.from({ length: idle }, (_, i) => `idle-${i}`)])
    await createAndQuery(branched, name, "SELECT count(*) FROM pgbench_tellers");
  await sleep(IDLE_MS);
  const rateOf = async (system: System, user: string, forSeconds: number): Promise<number> => {
    const flags = ["-U", user, "-n", "-M", "prepared", "-c", String(clients), "-T", String(forSeconds)];
    return Number(/^tps = ([\d.]+)/m.exec(await pgbench(system, flags))?.[1]);
  };
  const rows: Row[] = [];
  for (const [name, user, target] of [
    [`the parent with ${idle} idle branches`, "althing", 0.95],
    ["a branch", "althing~busy", 0.9],
  ] as const) {
    const both = (forSeconds: number): Promise<readonly [number, number]> =>
      Promise.all([rateOf(plain, "althing", forSeconds), rateOf(branched, user, forSeconds)]);
    await both(WARM_UP_SECONDS);
    const ratios: number[] = [];
    for (let round = 1; round <= rounds; round++) {
      const [base, rate] = await both(seconds);
      ratios.push(rate / base);
      process.stderr.write(`${name}, round ${round}: ${figure(rate)} a second, beside ${figure(base)}\n`);
    }
    rows.push(row(`TPC-B of ${name}, ratio`, median(ratios), `≥ ${target}`, median(ratios) >= target));
  }
  return rows;
}
