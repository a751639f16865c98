/**
 * A soak run: the load of `mixed-load.ts` with branches and an import, on three nodes, over TLS, with one torture fault
 * after another. Nothing may be lost, and the memory and disk of a node must stop growing. A restart would hide a leak,
 * so the faults end the process of node 1 only in the last fifth of the run, after the measurement.
 */
import { lstatSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Prng } from "../../../src/base/prng.ts";
import { adminToken } from "./admin-token.ts";
import { althingSpec } from "./althing-spec.ts";
import type { Cluster } from "./cluster.ts";
import { ClusterCertificates } from "./cluster-certificates.ts";
import { type ImportLaneOptions, importLane } from "./import-lane.ts";
import { MixedLoad } from "./mixed-load.ts";
import { type Fault, makeFault, needsDisks, needsHosts } from "./torture-faults.ts";
import { TortureSite } from "./torture-site.ts";
import { sleep } from "./until.ts";

export interface SoakOptions {
  readonly seed: number;
  readonly durationMs: number;
  readonly faults: readonly Fault[];
  readonly say: (line: string) => void;
}

export interface Sample {
  readonly atMs: number;
  readonly bytes: number;
}

const MIB = 2 ** 20;
/** In a run of this length, garbage collection and the log reach their steady state before the judged samples. */
const JUDGED_FROM_MS = 60 * 60_000;
const GROWTH_MAX = 0.1;
const NOISE_BYTES = 16 * MIB;
const SAMPLE_MS = 2_000;
const CALM_MS = 10_000;
const DISK_BYTES = 4096 * MIB;
/** The part of a run in which node 1 is not restarted. */
const STEADY_SHARE = 0.8;

/** Longer than the faults of a torture round: a paused leader, or a kill or clean shutdown that spares node 1. */
async function outage(cluster: Cluster, prng: Prng): Promise<void> {
  if (prng.below(3) === 0) {
    const { process } = await cluster.ready();
    process.pause();
    await sleep(prng.between(2_500, 8_000));
    process.resume();
    return;
  }
  const { process } = prng.pick(cluster.nodes.slice(1));
  await (prng.chance(0.5) ? process.kill() : process.stop(60_000));
  await sleep(prng.below(10_000));
  process.start();
}

/** Returns the report. Fails at the first violation, and then keeps the nodes' directories. */
export async function soak(options: SoakOptions): Promise<string> {
  const flags = ["--job-slots", "1", "--config", fileURLToPath(new URL("soak-node.json", import.meta.url))];
  const certificates = new ClusterCertificates();
  const [hosts, disks] = [needsHosts(options.faults), needsDisks(options.faults)];
  const site = await TortureSite.open({
    spec: althingSpec({ flags, certificates }),
    hosts,
    disks,
    diskBytes: DISK_BYTES,
  });
  const credentials = { ca: readFileSync(certificates.caFile, "utf8"), ...(hosts ? { token: adminToken } : {}) };
  try {
    const endpoints = site.cluster.endpoints.map((endpoint) => `https://${endpoint}`);
    const host = hosts ? site.hosts.ownAddress : "127.0.0.1";
    const report = await runOn(site, { endpoints, credentials, caFile: certificates.caFile, host }, options);
    await site.close({ keep: false });
    return report;
  } catch (error) {
    await site.close({ keep: true });
    throw new Error(`${error instanceof Error ? error.message : String(error)}\nKept: ${site.folder}`, {
      cause: error,
    });
  }
}

async function runOn(site: TortureSite, access: ImportLaneOptions, options: SoakOptions): Promise<string> {
  const { seed, durationMs, faults, say } = options;
  const { cluster } = site;
  const prng = new Prng(seed);
  const steady = cluster.node(1);
  await using imported = await importLane(access);
  await using load = await MixedLoad.start(access.endpoints, access.credentials, {
    hasBranches: true,
    more: [imported],
  });
  const startMs = performance.now();
  const series = { memory: [] as Sample[], disk: [] as Sample[] };
  let rounds = 0;
  while (performance.now() < startMs + durationMs) {
    const isSteady = performance.now() < startMs + STEADY_SHARE * durationMs;
    const name = prng.chance(0.2) ? "outage" : prng.pick(faults);
    await (name === "outage" ? outage(cluster, prng) : makeFault(name, site, prng, isSteady ? steady : undefined));
    await cluster.ready();
    await load.advance();
    const ended = cluster.nodes.find(({ process }) => !process.running);
    if (ended !== undefined) throw new Error(`Node ${ended.plan.id} has ended\n${ended.process.logTail()}`);
    for (let calmMs = 0; isSteady && calmMs < CALM_MS; calmMs += SAMPLE_MS) {
      const atMs = performance.now() - startMs;
      series.memory.push({ atMs, bytes: steady.process.anonymousBytes() });
      series.disk.push({ atMs, bytes: diskBytes(join(steady.plan.folder, "data")) });
      await sleep(SAMPLE_MS);
    }
    const sizes = Object.entries(series).map(([what, samples]) => `${what} ${mib(samples.at(-1)?.bytes ?? 0)}`);
    say(`round ${++rounds}, ${name}: ${isSteady ? sizes.join(", ") : "sizes not measured"}; ${load.summary}`);
  }
  await load.finish();
  const lines = [`${rounds} faults, and nothing was lost. Operations: ${load.summary}`];
  for (const [what, samples] of Object.entries(series)) {
    const { before, after, isFlat } = growthOf(samples);
    lines.push(
      `Median ${what} of node 1: ${mib(before)} in the third quarter of the measurement, ${mib(after)} in the last`,
    );
    if (!isFlat && durationMs >= JUDGED_FROM_MS) throw new Error(`${lines.join("\n")}\nThe ${what} keeps growing`);
  }
  if (durationMs < JUDGED_FROM_MS)
    lines.push(`NOT CHECKED: flat memory and disk need ${JUDGED_FROM_MS / 60_000} minutes`);
  return `${lines.join("\n")}\n`;
}

/** Compares the medians of the last two quarters of the samples. The first half is its warm-up. */
export function growthOf(samples: readonly Sample[]): { before: number; after: number; isFlat: boolean } {
  const endMs = samples.at(-1)?.atMs ?? 0;
  const median = (quarter: number): number => {
    const within = samples.filter(({ atMs }) => Math.ceil((4 * atMs) / endMs) === quarter);
    return within.map(({ bytes }) => bytes).sort((a, b) => a - b)[within.length >> 1] ?? Number.NaN;
  };
  const [before, after] = [median(3), median(4)];
  return { before, after, isFlat: after - before <= Math.max(NOISE_BYTES, GROWTH_MAX * before) };
}

/** Allocated bytes. The node deletes files meanwhile. */
function diskBytes(path: string): number {
  try {
    const stats = lstatSync(path);
    const names = stats.isDirectory() ? readdirSync(path) : [];
    return names.reduce((sum, name) => sum + diskBytes(join(path, name)), stats.blocks * 512);
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return 0;
    throw error;
  }
}

const mib = (bytes: number): string => (Number.isNaN(bytes) ? "no sample" : `${Math.round(bytes / MIB)} MiB`);
