/**
 * `npm run bench scale [--only traffic|throughput|faults] [--nodes LIST] [--tablets N] [--consensus raft|paxos]
 * [--frame-us N] [--sessions N]`: large clusters in the simulator. All figures are counts or virtual time, so they do
 * not depend on the machine or its load.
 */
import { parseArgs } from "node:util";
import type { ConsensusEngine } from "../src/config/node-config.ts";
import { runUnderFaults } from "../test/sim/lib/scale-faults.ts";
import { measureThroughput, measureTraffic, scripts, throughputDefaults } from "../test/sim/lib/scale-measurements.ts";

interface Settings {
  readonly consensus: ConsensusEngine;
  readonly sizes: readonly number[] | undefined;
  readonly tablets: number;
  readonly frameMs: number;
  readonly sessionsPerNode: number;
}

const parts: Readonly<Record<string, (settings: Settings) => Promise<void>>> = { traffic, throughput, faults };

export async function benchScale(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      nodes: { type: "string" },
      tablets: { type: "string", default: "10000" },
      consensus: { type: "string", default: "raft" },
      "frame-us": { type: "string", default: String(throughputDefaults.costs.frameMs * 1_000) },
      sessions: { type: "string", default: String(throughputDefaults.sessionsPerNode) },
    },
  });
  const { only, consensus } = values;
  if (only !== undefined && !Object.hasOwn(parts, only))
    throw new Error(`Cannot run "${only}": there is ${Object.keys(parts).join(", ")}`);
  if (consensus !== "raft" && consensus !== "paxos") throw new Error("Cannot run: --consensus is raft or paxos");
  const settings: Settings = {
    consensus,
    sizes: values.nodes?.split(",").map((text) => integer("--nodes", text, 3)),
    tablets: integer("--tablets", values.tablets, 2),
    frameMs: integer("--frame-us", values["frame-us"], 0) / 1_000,
    sessionsPerNode: integer("--sessions", values.sessions, 1),
  };
  for (const [name, run] of Object.entries(parts)) if ((only ?? name) === name) await run(settings);
}

async function traffic({ consensus, sizes = [3, 5, 9, 15, 30, 50, 100] }: Settings): Promise<void> {
  heading(["Nodes", "Idle frames/s", "Median node", "Busiest node", ...Object.keys(scripts)]);
  for (const nodes of sizes) {
    const { idle, perTransaction } = await measureTraffic({ nodes, consensus });
    const rates = [idle.total, idle.median, idle.most].map(Math.round);
    row([nodes, ...rates, ...Object.values(perTransaction).map((frames) => frames.toFixed(1))]);
  }
}

async function throughput({ consensus, sizes = [3, 9, 27], frameMs, sessionsPerNode }: Settings): Promise<void> {
  heading(["Nodes", "Transaction", "Per second", "Of linear", "Frames each", "Mean CPU", "Oracle's CPU"]);
  const costs = { ...throughputDefaults.costs, frameMs };
  const perNode: number[] = [];
  for (const nodes of sizes) {
    const results = await measureThroughput({ ...throughputDefaults, nodes, consensus, costs, sessionsPerNode });
    for (const [i, { perSecond, framesPerTransaction, meanLoad, oracleLoad }] of results.entries()) {
      const linear = nodes * (perNode[i] ??= perSecond / nodes);
      const figures = [Math.round(perSecond), percent(perSecond / linear), framesPerTransaction.toFixed(1)];
      row([nodes, throughputDefaults.scripts[i], ...figures, percent(meanLoad), percent(oracleLoad)]);
    }
  }
}

async function faults({ consensus, sizes = [100], tablets }: Settings): Promise<void> {
  const counts = ["Committed", "Aborted", "Unknown", "Splits", "Voters replaced", "Longest pause, ms"];
  heading(["Nodes", "Tablets", "Faults", ...counts]);
  for (const nodes of sizes) {
    const onProgress = (text: string): void => void process.stderr.write(`${nodes} nodes: ${text}\n`);
    const run = await runUnderFaults({ nodes, consensus, tablets, clients: 16, onProgress });
    const { committed, aborted, unknown, splits, votersReplaced, longestPauseMs } = run;
    row([nodes, tablets, run.faults, committed, aborted, unknown, splits, votersReplaced, Math.round(longestPauseMs)]);
  }
}

function integer(flag: string, text: string, min: number): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < min) throw new Error(`Cannot run: ${flag} needs integers from ${min}`);
  return value;
}

const percent = (share: number): string => `${Math.round(100 * share)} %`;

function heading(titles: readonly string[]): void {
  process.stdout.write("\n");
  row(titles);
  row(titles.map(() => "--:"));
}

function row(cells: readonly unknown[]): void {
  process.stdout.write(`| ${cells.join(" | ")} |\n`);
}
