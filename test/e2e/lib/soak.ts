/**
 * A soak run: the load of `mixed-load.ts` on three nodes for a given time, with one fault after another. Nothing may be
 * lost, and the memory and disk of a node must stop growing. Node 1 is paused but never restarted, because a restart
 * would hide a leak.
 */
import { lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Prng } from "../../../src/base/prng.ts";
import { althingSpec } from "./althing-spec.ts";
import type { Cluster, ClusterNode } from "./cluster.ts";
import { MixedLoad } from "./mixed-load.ts";
import { TortureSite } from "./torture-site.ts";
import { sleep } from "./until.ts";

export interface SoakOptions {
  readonly seed: number;
  readonly durationMs: number;
  readonly say: (line: string) => void;
}

export interface Sample {
  readonly atMs: number;
  readonly bytes: number;
}

const MIB = 2 ** 20;
/** Garbage collection and the log reach their steady state within the first half of a run of this length. */
const JUDGED_FROM_MS = 60 * 60_000;
const GROWTH_MAX = 0.1;
const NOISE_BYTES = 16 * MIB;
const SAMPLE_MS = 2_000;
const CALM_MS = 10_000;

async function restart(nodes: readonly ClusterNode[], how: "kill" | "stop", downMs: number): Promise<void> {
  await Promise.all(nodes.map(({ process }) => (how === "kill" ? process.kill() : process.stop(60_000))));
  await sleep(downMs);
  for (const { process } of nodes) process.start();
}

const faults: Readonly<Record<string, (cluster: Cluster, prng: Prng) => Promise<void>>> = {
  "kill-one": ({ nodes }, prng) => restart([prng.pick(nodes.slice(1))], "kill", prng.below(10_000)),
  "kill-two": ({ nodes }, prng) => restart(nodes.slice(1), "kill", prng.below(3_000)),
  "stop-one": ({ nodes }, prng) => restart([prng.pick(nodes.slice(1))], "stop", prng.below(3_000)),
  "pause-leader": async (cluster, prng) => {
    const { process } = await cluster.ready();
    process.pause();
    await sleep(prng.between(2_500, 8_000));
    process.resume();
  },
};

/** Returns the report. Fails at the first violation, and then keeps the nodes' directories. */
export async function soak(options: SoakOptions): Promise<string> {
  const flags = ["--config", fileURLToPath(new URL("soak-node.json", import.meta.url))];
  const site = await TortureSite.open({ spec: althingSpec({ flags }), hosts: false, disks: false });
  try {
    const report = await runOn(site.cluster, options);
    await site.close({ keep: false });
    return report;
  } catch (error) {
    await site.close({ keep: true });
    throw new Error(`${error instanceof Error ? error.message : String(error)}\nKept: ${site.folder}`, {
      cause: error,
    });
  }
}

async function runOn(cluster: Cluster, { seed, durationMs, say }: SoakOptions): Promise<string> {
  const prng = new Prng(seed);
  const steady = cluster.node(1);
  await using load = await MixedLoad.start(cluster.endpoints);
  const startMs = performance.now();
  const series = { memory: [] as Sample[], disk: [] as Sample[] };
  let rounds = 0;
  while (performance.now() < startMs + durationMs) {
    const [name, make] = prng.pick(Object.entries(faults));
    await make(cluster, prng);
    await cluster.ready();
    await load.advance();
    const ended = cluster.nodes.find(({ process }) => !process.running);
    if (ended !== undefined) throw new Error(`Node ${ended.plan.id} has ended\n${ended.process.logTail()}`);
    for (let calmMs = 0; calmMs < CALM_MS; calmMs += SAMPLE_MS) {
      const atMs = performance.now() - startMs;
      series.memory.push({ atMs, bytes: steady.process.anonymousBytes() });
      series.disk.push({ atMs, bytes: diskBytes(join(steady.plan.folder, "data")) });
      await sleep(SAMPLE_MS);
    }
    const sizes = Object.entries(series).map(([what, samples]) => `${what} ${mib(samples.at(-1)?.bytes ?? 0)}`);
    say(`round ${++rounds}, ${name}: ${sizes.join(", ")}; ${load.summary}`);
  }
  await load.finish();
  const lines = [`${rounds} faults, and nothing was lost. Operations: ${load.summary}`];
  for (const [what, samples] of Object.entries(series)) {
    const { before, after, isFlat } = growthOf(samples);
    lines.push(`Median ${what} of node 1: ${mib(before)} in the third quarter of the run, ${mib(after)} in the last`);
    if (!isFlat && durationMs >= JUDGED_FROM_MS) throw new Error(`${lines.join("\n")}\nThe ${what} keeps growing`);
  }
  if (durationMs < JUDGED_FROM_MS)
    lines.push(`NOT CHECKED: flat memory and disk need ${JUDGED_FROM_MS / 60_000} minutes`);
  return `${lines.join("\n")}\n`;
}

/** Compares the medians of the last two quarters of a run. The first half is its warm-up. */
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
