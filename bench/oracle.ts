/**
 * How many timestamps a cluster can hand out: `node bench/oracle.ts [--rounds N] [--seconds N] [--consensus raft|paxos]
 * [--lease]`. There are three processes with fsync, on loopback. The callers are in the nodes' processes, like the
 * layers above the oracle, and each makes its next call as soon as it has a response. Servers and callers share the
 * machine.
 *
 * After each load, one more timestamp is taken on another node. It must be higher than all those of the load.
 */
import { type ChildProcess, fork } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { defaultTimings } from "../src/config/limits.ts";
import { type ConsensusEngine, consensusEngines, nodeDefaults } from "../src/config/node-config.ts";
import { lmdbOpener } from "../src/host/lmdb/lmdb-engine.ts";
import { openNodePorts } from "../src/host/node-ports.ts";
import { AlthingNode } from "../src/node/node.ts";
import { noopObserver } from "../src/ports/observer.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { hardware, isInMemory } from "./lib/hardware.ts";
import { median, percentile } from "./lib/stats.ts";

const NODES = 3;
/** The time of one in so many calls is recorded. */
const SAMPLED = 32;

interface Setup {
  readonly type: "open";
  readonly id: number;
  readonly ports: readonly number[];
  readonly folder: string;
  readonly consensus: ConsensusEngine;
  readonly lease: boolean;
}

interface Load {
  readonly type: "load";
  readonly callers: number;
  /** Timestamps per call. */
  readonly count: number;
  readonly ms: number;
}

type Request = Setup | Load | { readonly type: "leader" } | { readonly type: "close" };

interface LoadResult {
  readonly taken: number;
  readonly least: number;
  readonly last: number;
  readonly samplesMs: readonly number[];
  /** CPU seconds of this process's threads. */
  readonly cpu: number;
}

// ── A node's process ──

async function openNode({ id, ports, folder, consensus, lease }: Setup): Promise<AlthingNode> {
  const observer = noopObserver;
  const world = await openNodePorts({ directory: folder, observer });
  const address = (n: number): string => `127.0.0.1:${ports[n - 1]}`;
  return await AlthingNode.open(world, lmdbOpener(folder), {
    ...nodeDefaults,
    id,
    name: `node-${id}`,
    consensus,
    peerListen: address(id),
    clientUrls: [],
    initialMembers: ports.map((_, i) => ({
      id: i + 1,
      name: `node-${i + 1}`,
      address: address(i + 1),
      clientUrls: [],
    })),
    timings: { ...defaultTimings, leaseMs: lease ? defaultTimings.electionMs - 100 : 0 },
  });
}

async function runLoad(node: AlthingNode, { callers, count, ms }: Load): Promise<LoadResult> {
  const { timestamps } = node.coordination;
  const samplesMs: number[] = [];
  let taken = 0;
  let least = Number.POSITIVE_INFINITY;
  let last = 0;
  const cpu = process.cpuUsage();
  const endMs = performance.now() + ms;
  const caller = async (): Promise<void> => {
    let before = 0;
    for (let calls = 0; performance.now() < endMs; calls++) {
      const startMs = calls % SAMPLED === 0 ? performance.now() : 0;
      const first = await timestamps.take(count);
      if (startMs > 0) samplesMs.push(performance.now() - startMs);
      if (first <= before) throw new Error(`timestamps went back: ${first} after ${before}`);
      before = first + count - 1;
      taken += count;
      if (first < least) least = first;
      if (before > last) last = before;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(cpu);
  return { taken, least, last, samplesMs, cpu: (user + system) / 1e6 };
}

function work(): void {
  let node: AlthingNode | undefined;
  const handle = async (request: Request): Promise<unknown> => {
    if (request.type === "open") node = await openNode(request);
    else if (node === undefined) throw new Error("no node is open");
    else if (request.type === "load") return await runLoad(node, request);
    else if (request.type === "leader") return node.group.isReadyLeader;
    else await node.close();
    return true;
  };
  process.on("message", (request: Request) => {
    handle(request).then(
      (value) => process.send?.({ value }),
      (error: unknown) => process.send?.({ error: String(error) }),
    );
  });
  process.on("disconnect", () => process.exit(0));
}

// ── The benchmark ──

class Worker {
  readonly #child: ChildProcess;

  constructor() {
    this.#child = fork(fileURLToPath(import.meta.url), ["worker"], { stdio: ["ignore", "ignore", "inherit", "ipc"] });
  }

  call<T>(request: Request): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#child.once("message", (answer: { readonly value: T; readonly error?: string }) => {
        if (answer.error === undefined) resolve(answer.value);
        else reject(new Error(answer.error));
      });
      this.#child.send(request);
    });
  }

  async close(): Promise<void> {
    await this.call({ type: "close" });
    this.#child.disconnect();
  }

  kill(): void {
    this.#child.kill("SIGKILL");
  }
}

async function leaderOf(workers: readonly Worker[]): Promise<Worker> {
  for (let tries = 0; tries < 200; tries++) {
    const leads = await Promise.all(workers.map((worker) => worker.call<boolean>({ type: "leader" })));
    const leader = workers[leads.indexOf(true)];
    if (leader !== undefined) return leader;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new Error("no node became leader");
}

interface Kind {
  readonly name: string;
  readonly callers: number;
  readonly count: number;
  readonly on: "leader" | "follower" | "all";
}

const kinds: readonly Kind[] = [
  { name: "one caller on the leader's node", callers: 1, count: 1, on: "leader" },
  { name: "one caller on another node", callers: 1, count: 1, on: "follower" },
  { name: "64 callers on another node", callers: 64, count: 1, on: "follower" },
  { name: "64 callers on each node", callers: 64, count: 1, on: "all" },
  { name: "1,000 callers on the leader's node", callers: 1_000, count: 1, on: "leader" },
  { name: "1,000 callers on another node", callers: 1_000, count: 1, on: "follower" },
  { name: "1,000 callers on each node", callers: 1_000, count: 1, on: "all" },
  { name: "64 callers on each node, 16 at a time", callers: 64, count: 16, on: "all" },
];

async function measure(
  workers: readonly Worker[],
  kind: Kind,
  seconds: number,
): Promise<LoadResult & { readonly rate: number }> {
  const leader = await leaderOf(workers);
  const others = workers.filter((worker) => worker !== leader);
  const loaded = kind.on === "all" ? workers : kind.on === "leader" ? [leader] : others.slice(0, 1);
  const load: Load = { type: "load", callers: kind.callers, count: kind.count, ms: seconds * 1_000 };
  const startMs = performance.now();
  const results = await Promise.all(loaded.map((worker) => worker.call<LoadResult>(load)));
  const took = (performance.now() - startMs) / 1_000;
  const after = await others[1]?.call<LoadResult>({ type: "load", callers: 1, count: 1, ms: 1 });
  const last = Math.max(...results.map((one) => one.last));
  if (after === undefined || after.least <= last) throw new Error(`timestamps went back after ${kind.name}`);
  const taken = results.reduce((sum, one) => sum + one.taken, 0);
  const samplesMs = results.flatMap((one) => one.samplesMs);
  const cpu = results.reduce((sum, one) => sum + one.cpu, 0);
  return { taken, least: 0, last, samplesMs, cpu, rate: taken / took };
}

/** Fails if a timestamp goes back, or if there is no leader. */
export async function benchOracle(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "3" },
      seconds: { type: "string", default: "2" },
      consensus: { type: "string", default: "raft" },
      lease: { type: "boolean", default: false },
      dir: { type: "string" },
    },
  });
  const consensus = consensusEngines.find((engine) => engine === values.consensus);
  if (consensus === undefined) throw new Error(`Cannot measure ${values.consensus}: it is no engine`);
  const folder = resolve(values.dir ?? tmpdir());
  if (isInMemory(folder)) throw new Error(`Cannot measure in ${folder}: it is in memory, where fsync costs nothing`);
  const own = mkdtempSync(join(folder, "althing-bench-"));
  const workers = Array.from({ length: NODES }, () => new Worker());
  try {
    const ports = await freePorts(NODES);
    const { lease } = values;
    await Promise.all(
      workers.map((worker, i) =>
        worker.call({ type: "open", id: i + 1, ports, folder: join(own, `node-${i + 1}`), consensus, lease }),
      ),
    );
    const { cpu, cores, kernel, node } = hardware(own);
    const proof = lease ? "leases" : "quorums";
    const line = (text: string): void => void process.stdout.write(`${text}\n`);
    line(`${cpu}, ${cores} cores, Linux ${kernel}, Node.js ${node}; ${consensus}, leadership proved by ${proof}\n`);
    line("| | timestamps/s | p50 ms | p99 ms |\n|---|--:|--:|--:|");
    for (const kind of kinds) {
      const runs: { readonly rate: number; readonly p50: number; readonly p99: number }[] = [];
      await measure(workers, kind, 0.5);
      for (let round = 0; round < Number(values.rounds); round++) {
        const { rate, samplesMs } = await measure(workers, kind, Number(values.seconds));
        runs.push({ rate, p50: percentile(samplesMs, 0.5), p99: percentile(samplesMs, 0.99) });
      }
      const rate = Math.round(median(runs.map((run) => run.rate))).toLocaleString("en");
      const p50 = median(runs.map((run) => run.p50)).toFixed(2);
      const p99 = median(runs.map((run) => run.p99)).toFixed(2);
      line(`| ${kind.name} | ${rate} | ${p50} | ${p99} |`);
    }
    await Promise.all(workers.map((worker) => worker.close()));
  } finally {
    for (const worker of workers) worker.kill();
    rmSync(own, { recursive: true, force: true });
  }
}

if (import.meta.main) {
  if (process.argv[2] === "worker") work();
  else await benchOracle(process.argv.slice(2));
}
