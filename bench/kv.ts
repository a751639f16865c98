/**
 * `npm run bench kv`: compares Althing with Debian's etcd, three nodes each, on this machine, in one run. See
 * `README.md`. Results go to stdout and `bench/results/`; progress goes to stderr.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { althingSpec } from "../test/e2e/lib/althing-spec.ts";
import { Cluster, type ClusterSpec } from "../test/e2e/lib/cluster.ts";
import { etcdSpec } from "../test/e2e/lib/etcd-spec.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { type Disturbance, disturbances, fill, measureSteadiness } from "../test/e2e/lib/steadiness.ts";
import { hardware, isInMemory } from "./lib/hardware.ts";
import { coldVariant, runVariant, type Variant, variants } from "./lib/kv-load.ts";
import { comparePuts } from "./lib/kv-puts.ts";
import { type KvResult, renderReport, type SystemResult } from "./lib/kv-report.ts";
import { killLeaders } from "./lib/leader-kills.ts";
import { memoryWithKeys, residentBytes } from "./lib/memory.ts";

const NODES = 3;
const QUICK_DIVISOR = 10;
/** For the part about steadiness: 60 MB that are read, and small keys that are deleted. */
const STORED = { largeRows: 60_000, manyKeys: 100_000 };
/** After the loads, a snapshot has a million revisions and needs more time. etcdctl uses the last timeout. */
const DISTURBANCES = disturbances.map((one): Disturbance => {
  if (one.name !== "snapshot") return one;
  return { ...one, command: (endpoint) => [...one.command(endpoint), "--command-timeout=120s"] };
});

interface Options {
  readonly rounds: number;
  readonly kills: number;
  readonly keys: number;
  readonly quick: boolean;
  readonly puts: boolean;
  readonly specs: readonly ClusterSpec[];
  readonly folder: string;
}

interface Contestant {
  readonly spec: ClusterSpec;
  readonly cluster: Cluster;
  readonly rates: Record<string, number[]>;
  readonly latenciesMs: Record<string, number[]>;
  memoryWithKeys: readonly number[];
}

/** Runs the benchmark with the arguments of the command line. Fails with a message if a run did not do its work. */
export async function benchKv(args: readonly string[]): Promise<void> {
  const options = parse(args);
  if (isInMemory(options.folder)) {
    throw new Error(
      `Cannot measure in ${options.folder}: it is in memory, where fsync costs nothing. Give --dir on a disk`,
    );
  }
  const folder = mkdtempSync(join(options.folder, "althing-bench-"));
  const contestants: Contestant[] = [];
  try {
    for (const spec of options.specs) contestants.push(await enter(spec, folder));
    if (options.puts) {
      const clusters = contestants.map(({ cluster }) => cluster);
      return void process.stdout.write(await comparePuts(clusters, options.rounds, folder));
    }
    for (const contestant of contestants) {
      say(`${contestant.spec.name}: writing ${options.keys} keys`);
      contestant.memoryWithKeys = await memoryWithKeys(contestant.cluster, options.keys);
    }
    await runRounds(contestants, options);
    await runColdRounds(contestants, options, folder);
    const systems: SystemResult[] = [];
    for (const contestant of contestants) systems.push(await finish(contestant, options.kills));
    const date = new Date().toISOString().slice(0, 10);
    publish({ date, hardware: hardware(folder), rounds: options.rounds, keys: options.keys, systems }, options.quick);
  } finally {
    for (const { cluster } of contestants) await cluster.close();
    rmSync(folder, { recursive: true, force: true });
  }
}

async function enter(spec: ClusterSpec, folder: string): Promise<Contestant> {
  const own = join(folder, spec.name);
  mkdirSync(own);
  const cluster = await Cluster.start(spec, { ports: await freePorts(2 * NODES), folder: own });
  return { spec, cluster, rates: {}, latenciesMs: {}, memoryWithKeys: [] };
}

/**
 * Round 0 is a warm-up and does not count, because code is still being compiled.
 * In every second round the other system goes first.
 */
async function runRounds(contestants: readonly Contestant[], options: Options): Promise<void> {
  for (let round = 0; round <= options.rounds; round++) {
    for (const variant of variants) {
      const sized = options.quick ? smaller(variant) : variant;
      for (const contestant of round % 2 === 0 ? contestants : contestants.toReversed()) {
        const key = `é猫/${round}/${variant.name}`;
        const result = await runVariant(contestant.cluster, sized, key);
        if (round === 0) continue;
        (contestant.rates[variant.name] ??= []).push(result.requestsPerSecond);
        (contestant.latenciesMs[variant.name] ??= []).push(result.meanLatencyMs);
        const rate = Math.round(result.requestsPerSecond);
        say(
          `round ${round} ${contestant.spec.name}: ${variant.name}: ${rate}/s, ${result.sampled} sampled responses correct`,
        );
      }
    }
  }
}

async function runColdRounds(contestants: readonly Contestant[], options: Options, folder: string): Promise<void> {
  for (let round = 1; round <= options.rounds; round++) {
    for (const { spec, rates, latenciesMs } of round % 2 === 0 ? contestants : contestants.toReversed()) {
      await using cluster = (await enter(spec, mkdtempSync(join(folder, "cold-")))).cluster;
      const result = await runVariant(cluster, options.quick ? smaller(coldVariant) : coldVariant, "bench/cold");
      (rates[coldVariant.name] ??= []).push(result.requestsPerSecond);
      (latenciesMs[coldVariant.name] ??= []).push(result.meanLatencyMs);
      say(`round ${round} ${spec.name}: ${coldVariant.name}: ${Math.round(result.requestsPerSecond)}/s`);
    }
  }
}

async function finish(contestant: Contestant, kills: number): Promise<SystemResult> {
  const { spec, cluster, rates, latenciesMs } = contestant;
  const memoryAfterLoad = residentBytes(cluster);
  await fill(cluster, STORED);
  const steadiness = await measureSteadiness(cluster, DISTURBANCES);
  say(`${spec.name}: ${steadiness.lostTerms} term changes during large requests`);
  let gapsMs: SystemResult["gapsMs"];
  if (kills > 0) {
    const result = await killLeaders(cluster, kills, (index, gaps) => {
      say(`${spec.name}: kill ${index + 1} of ${kills}: ${gaps.map((gap) => `${gap.toFixed(0)} ms`).join(", ")}`);
    });
    const { endedBy, acknowledged } = result;
    // For the peer that is a result. With Althing it is a bug.
    if (endedBy !== undefined && spec.name === "althing") throw new Error(endedBy);
    say(`${spec.name}: ${endedBy ?? `${acknowledged} writes acknowledged over ${kills} kills, all there`}`);
    gapsMs = result.gapsMs;
  }
  const memory = { memoryWithKeys: contestant.memoryWithKeys, memoryAfterLoad };
  return { name: spec.name, version: spec.version(), rates, latenciesMs, ...memory, steadiness, gapsMs };
}

/** Ten times fewer requests: enough to check that the benchmark works. */
function smaller(variant: Variant): Variant {
  return { ...variant, requests: variant.requests / QUICK_DIVISOR };
}

function publish(result: KvResult, isQuick: boolean): void {
  const page = renderReport(result);
  process.stdout.write(page);
  if (isQuick) {
    say("Not written to bench/results: a quick run is no measurement");
    return;
  }
  const folder = join(dirname(fileURLToPath(import.meta.url)), "results");
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "kv.json"), `${JSON.stringify(result, undefined, 2)}\n`);
  writeFileSync(join(folder, "kv.md"), page);
  say("Written to bench/results/kv.md and .json");
}

function parse(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string" },
      kills: { type: "string" },
      keys: { type: "string" },
      quick: { type: "boolean", default: false },
      puts: { type: "boolean", default: false },
      only: { type: "string" },
      dir: { type: "string" },
    },
  });
  const quick = values.quick;
  const all: readonly ClusterSpec[] = [etcdSpec, althingSpec({ preferBuilt: true })];
  const specs = values.only === undefined ? all : all.filter((spec) => spec.name === values.only);
  if (specs.length === 0) throw new Error(`Cannot measure --only ${values.only}: the systems are etcd and althing`);
  return {
    rounds: count("rounds", values.rounds, quick ? 1 : 3, 1),
    kills: count("kills", values.kills, quick ? 3 : 50, 0),
    keys: count("keys", values.keys, quick ? 10_000 : 100_000, 1_000),
    quick,
    puts: values.puts,
    specs,
    folder: resolve(values.dir ?? tmpdir()),
  };
}

function count(flag: string, text: string | undefined, usual: number, least: number): number {
  const value = text === undefined ? usual : Number(text);
  if (!Number.isSafeInteger(value) || value < least)
    throw new Error(`Cannot use --${flag} ${text}: an integer of at least ${least}`);
  return value;
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}
