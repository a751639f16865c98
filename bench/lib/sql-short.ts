/**
 * The parts of `npm run bench sql` about short transactions: pgbench, an order-entry mix and sysbench. Each runs on one
 * tablet, and again after the keyspace was split into eight.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../src/base/prng.ts";
import { orderEntry } from "./order-entry.ts";
import { type PartContext, rowCountOf, targetOf } from "./sql-report.ts";
import { settleLeaders, splitInto } from "./sql-servers.ts";
import {
  connectTo,
  copyIn,
  cpuMsOfSystem,
  pgbench,
  requireSameResults,
  runProgram,
  SETTLE_MS,
  type System,
  textRows,
} from "./sql-system.ts";
import { median } from "./stats.ts";

const TABLETS = 8;
/** The first warm-up of a workload. V8 optimizes a function only after a thousand calls, which takes many seconds. */
const WARM_UP_ROUNDS = 6;
/** Transactions of the seeded run with one client, after which both servers must have the same data. */
const SEEDED_TRANSACTIONS = 100;

interface Throughput {
  readonly transactions: number;
  readonly perSecond: number;
}

export interface Workload {
  readonly name: string;
  /** On one tablet, and on eight. */
  readonly target?: number;
  readonly splitTarget?: number;
  /** Does not run again on eight tablets. */
  readonly isOnOneTablet?: boolean;
  run(system: System, seconds: number): Promise<Throughput>;
}

interface Measured {
  readonly perSecond: number;
  readonly cpuMsEach: number;
}

async function measure(system: System, workload: Workload, seconds: number): Promise<Measured> {
  const before = cpuMsOfSystem(system);
  const { transactions, perSecond } = await workload.run(system, seconds);
  await sleep(SETTLE_MS);
  return { perSecond, cpuMsEach: (cpuMsOfSystem(system) - before) / transactions };
}

/** `invariants` are queries that return true unless a transaction was lost, repeated or applied in part. */
export async function compareThroughput(
  context: PartContext,
  peer: System,
  workloads: readonly Workload[],
  invariants: readonly string[],
): Promise<void> {
  const { own, report, seconds, rounds } = context;
  const ofPeer = new Map<Workload, Measured[]>();
  for (const tablets of [1, TABLETS]) {
    await splitInto(own, tablets);
    let isSettled = false;
    for (const workload of workloads.filter(({ isOnOneTablet }) => tablets === 1 || isOnOneTablet !== true)) {
      const work = `${workload.name}${tablets > 1 ? `, ${tablets} tablets` : ""}, transactions`;
      await report.attempt(work, async () => {
        const [ours, theirs]: [Measured[], Measured[]] = [[], ofPeer.get(workload) ?? []];
        const warmUpSeconds = ofPeer.has(workload) ? seconds : WARM_UP_ROUNDS * seconds;
        ofPeer.set(workload, theirs);
        const warmUp = (): Promise<unknown> => measure(own, workload, warmUpSeconds);
        await (isSettled ? warmUp() : settleLeaders(own, warmUp));
        isSettled = true;
        for (let round = 0; round < rounds; round++) {
          ours.push(await measure(own, workload, seconds));
          if (theirs.length < rounds) theirs.push(await measure(peer, workload, seconds));
        }
        for (const system of [own, peer]) await requireInvariants(system, invariants);
        const of = (all: readonly Measured[], field: keyof Measured): number => median(all.map((one) => one[field]));
        const rates = { own: of(ours, "perSecond"), peer: of(theirs, "perSecond") };
        const cpu = [of(ours, "cpuMsEach"), of(theirs, "cpuMsEach")] as const;
        const target = tablets === 1 ? workload.target : workload.splitTarget;
        report.compare({ work, unit: "/s", ...rates, target, cpu });
      });
    }
  }
}

async function requireInvariants(system: System, invariants: readonly string[]): Promise<void> {
  await using client = await connectTo(system);
  for (const sql of invariants) {
    if ((await textRows(client, sql))[0]?.[0] !== "t") throw new Error(`${system.name}: not true: ${sql}`);
  }
}

const PREPARED = ["-n", "-M", "prepared"];
const SEEDED = [...PREPARED, "--random-seed", "1", "-t", String(SEEDED_TRANSACTIONS)];

const pgbenchRun =
  (clients: number, flags: readonly string[]): Workload["run"] =>
  async (system, seconds) => {
    const text = await pgbench(system, [...PREPARED, "-c", String(clients), "-T", String(seconds), ...flags]);
    if (!text.includes("number of failed transactions: 0 ")) throw new Error(`${system.name}: transactions failed`);
    const transactions = Number(/actually processed: (\d+)/.exec(text)?.[1]);
    return { transactions, perSecond: Number(/^tps = ([\d.]+)/m.exec(text)?.[1]) };
  };

/** Runs one pgbench script. */
export const scriptRun =
  (clients: number, script: string, protocol: "prepared" | "extended" = "prepared"): Workload["run"] =>
  async (system, seconds) => {
    const directory = mkdtempSync(join(tmpdir(), "althing-pgbench-"));
    try {
      writeFileSync(join(directory, "script"), script);
      return await pgbenchRun(clients, ["-M", protocol, "-f", join(directory, "script")])(system, seconds);
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  };

const EVENTS = `CREATE TABLE events (id bigserial PRIMARY KEY, author int NOT NULL, body text, at timestamptz DEFAULT now());
  CREATE INDEX ON events (author)`;
const INSERT = "\\set n random(1, 100000)\nINSERT INTO events (author, body) VALUES (:n, 'a page was opened');";
const UPDATE = "\\set n random(1, 100000 * :scale)\nUPDATE pgbench_accounts SET bid = bid + 1 WHERE aid = :n;";
const HOT_ROW = "\\set n 1\nUPDATE pgbench_branches SET bbalance = bbalance + 1 WHERE bid = :n;";

export async function pgbenchPart(context: PartContext, scale: string): Promise<void> {
  const peer = await context.startPeer();
  for (const system of [context.own, peer]) {
    await pgbench(system, ["-i", "-q", "-s", scale]);
    await pgbench(system, SEEDED);
    await using client = await connectTo(system);
    await client.query(EVENTS);
  }
  await requireSameResults(context.own, peer, ["SELECT * FROM pgbench_accounts WHERE abalance <> 0 ORDER BY aid"]);
  const target = targetOf(context, 0.9, 1.2);
  const unprepared = (name: string, clients: number, script: string, ratio: number): Workload => {
    const run = scriptRun(clients, script.replace(":scale", scale), "extended");
    return { name, target: ratio, isOnOneTablet: true, run };
  };
  const workloads: readonly Workload[] = [
    { name: "point select, 16 clients", target: targetOf(context, 1, 0.6), run: pgbenchRun(16, ["-S"]) },
    { name: "point select, 1 client", isOnOneTablet: true, run: pgbenchRun(1, ["-S"]) },
    { name: "TPC-B, 16 clients", target, splitTarget: 0.5, run: pgbenchRun(16, []) },
    { name: "TPC-B, 1 client", target: 0.7, isOnOneTablet: true, run: pgbenchRun(1, []) },
    unprepared("INSERT with a serial and an index, 16 clients", 16, INSERT, target),
    unprepared("INSERT with a serial and an index, 1 client", 1, INSERT, 0.7),
    unprepared("UPDATE by key, 16 clients", 16, UPDATE, target),
    unprepared("one hot row, 16 clients", 16, HOT_ROW, targetOf(context, 1, 2)),
  ];
  const sums = "SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(delta) FROM pgbench_history)";
  await compareThroughput(context, peer, workloads, [sums]);
}

export async function orderEntryPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const { load, scripts, contents, invariants } = orderEntry(rowCountOf(context, 10_000));
  const directory = mkdtempSync(join(tmpdir(), "althing-order-entry-"));
  try {
    const flags = scripts.flatMap(({ name, weight, text }) => {
      writeFileSync(join(directory, name), text);
      return ["-f", `${join(directory, name)}@${weight}`];
    });
    for (const system of [context.own, peer]) {
      await using client = await connectTo(system);
      for (const sql of load) await client.query(sql);
      await pgbench(system, [...SEEDED, ...flags]);
    }
    await requireSameResults(context.own, peer, contents);
    const workload = { name: "order entry, 16 clients", target: 0.7, run: pgbenchRun(16, flags) };
    await compareThroughput(context, peer, [workload], invariants);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** The table of `sysbench prepare`. That command ignores the seed, so the two servers would get different rows. */
const SBTEST = [
  `CREATE TABLE sbtest1 (id int PRIMARY KEY, k int NOT NULL DEFAULT 0, c char(120) NOT NULL DEFAULT '',
     pad char(60) NOT NULL DEFAULT '')`,
  "COPY sbtest1 FROM STDIN",
  "CREATE INDEX k_1 ON sbtest1 (k)",
];

function sbtestLines(rows: number): readonly string[] {
  const random = new Prng(1);
  const digits = (groups: number): string =>
    Array.from({ length: groups }, () => String(random.below(1e9)).padStart(11, "0")).join("-");
  return Array.from({ length: rows }, (_, i) => `${i + 1}\t${1 + random.below(rows)}\t${digits(10)}\t${digits(5)}\n`);
}

export async function sysbenchPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const rows = rowCountOf(context, 100_000);
  const sysbench = ({ port, database }: System, ...args: readonly string[]): Promise<string> => {
    const server = ["--pgsql-host=127.0.0.1", `--pgsql-port=${port}`, "--pgsql-user=althing", `--pgsql-db=${database}`];
    return runProgram("sysbench", ["oltp_read_write", "--db-driver=pgsql", ...server, `--table-size=${rows}`, ...args]);
  };
  for (const system of [context.own, peer]) {
    await copyIn(system, SBTEST, sbtestLines(rows));
    await sysbench(system, "--rand-seed=2", `--events=${SEEDED_TRANSACTIONS}`, "--time=0", "run");
    await using client = await connectTo(system);
    await client.query("ANALYZE sbtest1");
  }
  const contents = "SELECT count(*), sum(k), md5(string_agg(c || pad, '' ORDER BY id)) FROM sbtest1";
  await requireSameResults(context.own, peer, [contents]);
  const run: Workload["run"] = async (system, seconds) => {
    const text = await sysbench(system, "--threads=16", `--time=${seconds}`, "run");
    const [, transactions, perSecond] = /transactions:\s+(\d+)\s+\(([\d.]+) per sec/.exec(text) ?? [];
    return { transactions: Number(transactions), perSecond: Number(perSecond) };
  };
  const workload = { name: "sysbench `oltp_read_write`, 16 clients", target: 0.5, run };
  await compareThroughput(context, peer, [workload], [`SELECT count(*) = ${rows} FROM sbtest1`]);
}
