/**
 * `npm run bench tx`: transactions over one, two and five tablets of a three-node cluster, compared in the same run
 * with etcd's transactions of as many puts. See `README.md`.
 */
import { type ChildProcess, fork } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { field, message, repeatedNested } from "../src/base/protobuf.ts";
import type { InitialMember } from "../src/config/node-config.ts";
import { Cluster } from "../test/e2e/lib/cluster.ts";
import { putRequest } from "../test/e2e/lib/etcd-messages.ts";
import { etcdSpec } from "../test/e2e/lib/etcd-spec.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { frame } from "../test/e2e/lib/grpc-connection.ts";
import { until } from "../test/e2e/lib/until.ts";
import { runH2load } from "./lib/h2load.ts";
import { hardware, isInMemory } from "./lib/hardware.ts";
import { cpuMsOf } from "./lib/process-cost.ts";
import { median } from "./lib/stats.ts";
import type { TxnJob, TxnMeasure, TxnRequest } from "./lib/txn-jobs.ts";

const TABLETS = 5;
const KEYS = 1_000;
const SETTLE_SECONDS = 45;
const here = dirname(fileURLToPath(import.meta.url));

interface Load {
  readonly name: string;
  readonly job: Omit<TxnJob, "seconds" | "keys">;
  /** The number of puts in etcd's transaction; undefined: etcd has no equal load. */
  readonly etcdPuts: number | undefined;
}

const loads: readonly Load[] = [
  { name: "one tablet, one client", job: { type: "write", tablets: 1, clients: 1 }, etcdPuts: 1 },
  { name: "one tablet, 64 clients", job: { type: "write", tablets: 1, clients: 64 }, etcdPuts: 1 },
  { name: "two tablets, one client", job: { type: "write", tablets: 2, clients: 1 }, etcdPuts: 2 },
  { name: "two tablets, 64 clients", job: { type: "write", tablets: 2, clients: 64 }, etcdPuts: 2 },
  { name: "five tablets, 64 clients", job: { type: "write", tablets: 5, clients: 64 }, etcdPuts: 5 },
  {
    name: "five keys in one tablet, 64 clients",
    job: { type: "adjacent", tablets: 5, clients: 64 },
    etcdPuts: undefined,
  },
  { name: "snapshot of ten keys, 64 clients", job: { type: "snapshot", tablets: 5, clients: 64 }, etcdPuts: undefined },
  { name: "one counter, 64 clients", job: { type: "counter", tablets: 1, clients: 64 }, etcdPuts: undefined },
  { name: "the same, with a lock", job: { type: "locked-counter", tablets: 1, clients: 64 }, etcdPuts: undefined },
  { name: "the same, by `db.update`", job: { type: "updated-counter", tablets: 1, clients: 64 }, etcdPuts: undefined },
];

/** Runs the benchmark with the arguments of the command line. Fails with a message if a run did not do its work. */
export async function benchTxn(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "3" },
      seconds: { type: "string", default: "4" },
      quick: { type: "boolean", default: false },
      only: { type: "string", default: "" },
      dir: { type: "string", default: tmpdir() },
    },
  });
  const rounds = values.quick ? 1 : Number(values.rounds);
  const seconds = values.quick ? 1 : Number(values.seconds);
  if (!(rounds >= 1 && seconds > 0)) throw new Error("Cannot use --rounds or --seconds: numbers above 0");
  const chosen = loads.filter(({ name }) => name.includes(values.only));
  if (chosen.length === 0) throw new Error(`Cannot use --only ${values.only}: no workload has that in its name`);
  if (isInMemory(resolve(values.dir))) throw new Error(`Cannot measure in ${values.dir}: it is in memory`);
  const folder = mkdtempSync(join(resolve(values.dir), "althing-bench-"));
  const etcdFolder = join(folder, "etcd");
  mkdirSync(etcdFolder);
  const nodes = await TxnNodes.start(folder);
  const etcd = await Cluster.start(etcdSpec, { ports: await freePorts(6), folder: etcdFolder });
  try {
    const tablets = await nodes.call({ type: "prepare", tablets: TABLETS });
    if (tablets !== TABLETS) throw new Error(`Cannot measure: there are ${String(tablets)} tablets, not ${TABLETS}`);
    await settleLeaders(nodes);
    const rows = chosen.map((load) => ({ load, ours: [] as TxnMeasure[], etcd: [] as number[] }));
    let counted = 0;
    for (let round = 0; round <= rounds; round++) {
      for (const row of rows) {
        const { load } = row;
        const beforeMs = nodes.cpuMs();
        const ours = (await nodes.call({ ...load.job, seconds, keys: KEYS })) as TxnMeasure; // from txn-node.ts
        const costs = nodes.cpuMs().map((ms, i) => Math.round((1_000 * (ms - (beforeMs[i] ?? 0))) / ours.count));
        if (load.job.type.endsWith("counter")) counted += ours.count;
        const theirs = load.etcdPuts === undefined ? undefined : await loadEtcd(etcd, load.etcdPuts, load.job.clients);
        if (round === 0) continue; // a warm-up, because code is still being compiled
        row.ours.push(ours);
        if (theirs !== undefined) row.etcd.push(theirs);
        const rates = `${Math.round(ours.perSecond)}/s, etcd ${Math.round(theirs ?? 0)}/s`;
        say(`round ${round}: ${load.name}: ${rates}; CPU time on each node: ${costs.join(", ")} µs`);
      }
    }
    const count = Number(await nodes.call({ type: "count" }));
    if (count !== counted) throw new Error(`Cannot use the run: ${counted} increments, and the counter says ${count}`);
    const leaders = (await nodes.call({ type: "leaders" })) as readonly number[]; // from txn-node.ts
    publish(folder, rounds, rows, leaders, values.quick || chosen.length < loads.length);
  } finally {
    await nodes.close();
    await etcd.close();
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Under load, tablets that commit together move to the node of their clients. Waits for that, or until time is up. */
async function settleLeaders(nodes: TxnNodes): Promise<void> {
  for (let second = 0; second < SETTLE_SECONDS; second++) {
    await nodes.call({ type: "write", tablets: TABLETS, clients: 64, seconds: 1, keys: KEYS });
    const leaders = (await nodes.call({ type: "leaders" })) as readonly number[]; // from txn-node.ts
    if (leaders.every((leader) => leader === 1)) return;
  }
}

const RequestOp = message({ put: field(2, "bytes") });
const EtcdTxnRequest = message({ success: repeatedNested(2, RequestOp) });

async function loadEtcd(etcd: Cluster, puts: number, clients: number): Promise<number> {
  const leader = await until("a leader", 10_000, () => etcd.leader());
  const value = Buffer.alloc(256, "é");
  const success = Array.from({ length: puts }, (_, i) => ({ put: putRequest(`é猫/t${i}`, value) }));
  const report = await runH2load({
    endpoint: leader.endpoint,
    method: "/etcdserverpb.KV/Txn",
    body: frame(EtcdTxnRequest.encode({ success })),
    clients: Math.min(8, clients),
    streams: clients === 1 ? 1 : clients / 8,
    requests: clients === 1 ? 2_000 : 8_000,
  });
  return report.requestsPerSecond;
}

/** Three processes, each with a node and clients. Requests go to the first one. */
class TxnNodes {
  readonly #children: readonly ChildProcess[];

  private constructor(children: readonly ChildProcess[]) {
    this.#children = children;
  }

  static async start(folder: string): Promise<TxnNodes> {
    const ports = await freePorts(3);
    const members = ports.map((port, i): InitialMember => {
      return { id: i + 1, name: `n${i + 1}`, address: `127.0.0.1:${port}`, clientUrls: [] };
    });
    const children = members.map(({ id }) =>
      fork(new URL("./lib/txn-node.ts", import.meta.url), [
        String(id),
        join(folder, `node-${id}`),
        JSON.stringify(members),
      ]),
    );
    await Promise.all(children.map(answerOf));
    return new TxnNodes(children);
  }

  async call(request: TxnRequest): Promise<unknown> {
    const [first] = this.#children;
    if (first === undefined) throw new Error("Cannot measure: there is no node");
    const answer = answerOf(first);
    first.send(request);
    return await answer;
  }

  cpuMs(): readonly number[] {
    return this.#children.map(({ pid = 0 }) => cpuMsOf(pid));
  }

  async close(): Promise<void> {
    await Promise.all(
      this.#children.map(async (child) => {
        if (child.exitCode !== null) return;
        const gone = new Promise((done) => child.once("exit", done));
        child.send({ type: "stop" } satisfies TxnRequest);
        await gone;
      }),
    );
  }
}

function answerOf(child: ChildProcess): Promise<unknown> {
  return new Promise((done, fail) => {
    const onExit = (): void => fail(new Error("Cannot measure: a node has ended"));
    child.once("exit", onExit);
    child.once("message", (answer: { readonly result?: unknown; readonly error?: string }) => {
      child.off("exit", onExit);
      if (answer.error === undefined) done(answer.result);
      else fail(new Error(answer.error));
    });
  });
}

function publish(
  folder: string,
  rounds: number,
  rows: readonly { readonly load: Load; readonly ours: readonly TxnMeasure[]; readonly etcd: readonly number[] }[],
  leaders: readonly number[],
  isPartial: boolean,
): void {
  const date = new Date().toISOString().slice(0, 10);
  const { cpu, cores, memoryGiB, kernel, disk, node } = hardware(folder);
  const of = (measures: readonly TxnMeasure[], what: keyof TxnMeasure): number => median(measures.map((m) => m[what]));
  const whole = (value: number): string => Math.round(value).toLocaleString("en-US");
  const lines = rows.map(({ load, ours, etcd }) => {
    const theirs = etcd.length === 0 ? "" : whole(median(etcd));
    const [p50, p99] = [of(ours, "p50Ms").toFixed(2), of(ours, "p99Ms").toFixed(2)];
    return `| ${load.name} | ${whole(of(ours, "perSecond"))} | ${p50} ms | ${p99} ms | ${theirs} |`;
  });
  const p50 = (name: string): number => {
    const row = rows.find(({ load }) => load.name === name);
    return row === undefined ? Number.NaN : of(row.ours, "p50Ms");
  };
  const [alone, together] = ["one client", "64 clients"].map((clients) =>
    (p50(`two tablets, ${clients}`) / p50(`one tablet, ${clients}`)).toFixed(2),
  );
  const table = `# Transactions

Measured on ${date}.
${cpu}, ${cores} cores shared by all, ${memoryGiB} GiB, Linux ${kernel}, ${disk}, Node.js ${node}.

Three nodes, ${TABLETS} tablets led by the nodes ${leaders.join(", ")}; values of 256 bytes; clients in the process of node 1, medians of ${rounds}
rounds. etcd ${etcdSpec.version()} in the same run: a transaction of as many puts, over gRPC (\`h2load\`). Compare only figures from the same run.

| | Transactions per second | p50 | p99 | etcd, per second |
|---|--:|--:|--:|--:|
${lines.join("\n")}
`;
  const page = `${table}
A commit over two tablets takes ${alone} times as long as a single-tablet commit with one client (p50; target: at most 1.7), and ${together} times as long with
64, where the CPU is the bottleneck.
`;
  process.stdout.write(rows.length < loads.length ? table : page);
  if (isPartial) return say("Not written to bench/results: the run was quick or partial");
  mkdirSync(join(here, "results"), { recursive: true });
  writeFileSync(join(here, "results", "txn.md"), page);
  say("Written to bench/results/txn.md");
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}
