/**
 * `althing sim`: simulates whole clusters of production nodes, with simulated networks and disks. It prints one line
 * per seed. For a failing seed it prints the last events and the command that replays it, and the exit code is 1.
 */
import { writeFile } from "node:fs/promises";
import { messageOf } from "../../base/errors.ts";
import type { NodeConfig } from "../../config/node-config.ts";
import { parsePositions, positionsText } from "../../sim/faults/fault-positions.ts";
import { sequenceDiagram } from "../../sim/report/sequence-diagram.ts";
import { type ReplayKey, SimulationFailure, type Trace } from "../../sim/report/trace.ts";
import { runScenario, type SimulateOptions } from "../../sim/scenario-run.ts";
import type { SimulationPlan, SimulationResult } from "../../sim/simulate.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { hint } from "../invocation.ts";
import { showDuration } from "../show.ts";
import { type KvSimNode, kvRun, nodeHost } from "../simulation/kv-scenario.ts";

export interface SimOptions extends GlobalOptions {
  readonly seed: number;
  readonly seeds: number;
  readonly nodes: number;
  readonly seconds: number;
  readonly twice?: boolean;
  readonly staleReads?: boolean;
  /** Which faults of the seed's schedule to inject: `none`, or positions, as a shrunk failure prints them. */
  readonly faults?: string;
  readonly shrink?: boolean;
  /** Default: the same as for a real node. */
  readonly consensus?: NodeConfig["consensus"];
  /** A file for the events, one JSON object per line: of the first seed that fails, else of the last one. */
  readonly trace?: string;
  /** A file for a sequence diagram of the same run: plain text if the name ends in `.txt`, else Mermaid. */
  readonly diagram?: string;
}

export async function sim(context: CommandContext, options: SimOptions): Promise<ExitName> {
  const { output, signal } = context;
  const { style } = output;
  const keepFaults = positionsOf(options);
  let failed = 0;
  for (let seed = options.seed; seed < options.seed + options.seeds; seed++) {
    if (signal.aborted) return "interrupted";
    output.progress(`seed ${seed}: ${options.nodes} nodes, ${options.seconds} simulated seconds …`);
    const start = performance.now();
    const outcome = await runSeed(seed, keepFaults, options);
    const tookMs = performance.now() - start;
    const isLast = seed === options.seed + options.seeds - 1;
    if (outcome.type === "failed" ? failed === 0 : isLast && failed === 0) await writeFiles(outcome.trace, options);
    if (outcome.type === "failed") {
      failed++;
      const { replay, message, faults } = outcome;
      const trace = outcome.trace.toJsonLines(TRACE_LINES).split("\n");
      output.record({ seed, ok: false, tookMs: Math.round(tookMs), message, faults, replay, trace });
      output.line(`${style.bad("✗")} seed ${seed}: ${message}`);
      for (const line of outcome.notes) output.line(`  ${line}`);
      for (const line of trace) output.line(`  ${style.dim(line)}`);
      output.line(`Replay: ${replay}`);
      continue;
    }
    const { result, operations } = outcome;
    const speed = ((options.twice === true ? 2 : 1) * result.virtualMs) / tookMs;
    output.record({
      seed,
      ok: true,
      hash: result.hash,
      events: result.events,
      virtualMs: Math.round(result.virtualMs),
      faults: result.faults.length,
      operations,
      tookMs: Math.round(tookMs),
    });
    output.line(
      `${style.ok("✓")} seed ${seed}: ${operations} operations linearizable under ${result.faults.length} faults, ` +
        `${showDuration(result.virtualMs)} simulated in ${showDuration(tookMs)} (${speed.toFixed(0)}×), hash ${result.hash}`,
    );
  }
  if (options.seeds > 1) output.note(`${options.seeds - failed} of ${options.seeds} seeds passed`);
  return failed === 0 ? "success" : "failure";
}

type SeedOutcome =
  | { readonly type: "passed"; readonly result: SimulationResult; readonly trace: Trace; readonly operations: number }
  | {
      readonly type: "failed";
      readonly message: string;
      /** The faults that remain, and how they were found. */
      readonly notes: readonly string[];
      readonly faults: readonly unknown[];
      readonly replay: string;
      readonly trace: Trace;
    };

const TRACE_LINES = 60;
/** Enough for several minutes of cluster messages. A longer run retains only the last events. */
const TRACE_ENTRIES_MAX = 1_000_000;

async function runSeed(
  seed: number,
  keepFaults: readonly number[] | undefined,
  options: SimOptions,
): Promise<SeedOutcome> {
  let operations = (): number => 0;
  const writesFiles = options.trace !== undefined || options.diagram !== undefined;
  const scenario = (): SimulationPlan<KvSimNode> => {
    const run = kvRun({
      seed,
      nodes: options.nodes,
      durationMs: options.seconds * 1_000,
      staleReads: options.staleReads === true,
      ...(options.consensus === undefined ? {} : { consensus: options.consensus }),
    });
    operations = () => run.operations();
    return writesFiles ? { ...run.scenario, traceMessages: true, maxTraceEntries: TRACE_ENTRIES_MAX } : run.scenario;
  };
  const replay = (key: ReplayKey): string => hint(`sim --seed ${key.seed}${replayOptions(options, key)}`);
  const simulateOptions: SimulateOptions = {
    seed,
    replay,
    shrink: options.shrink === true,
    ...(keepFaults === undefined ? {} : { keepFaults }),
  };
  try {
    const result = await runScenario(nodeHost, scenario, simulateOptions);
    if (options.twice === true) {
      const again = await runScenario(nodeHost, scenario, simulateOptions);
      if (again.hash !== result.hash || again.events !== result.events) {
        const message = `two runs differ: ${result.events} events, hash ${result.hash}; then ${again.events}, ${again.hash}`;
        const { trace, faults } = again;
        return { type: "failed", message, notes: [], faults, replay: `${replay(simulateOptions)} --twice`, trace };
      }
    }
    requireFaults(keepFaults, result);
    return { type: "passed", result, trace: result.trace, operations: operations() };
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    const cause = error.cause instanceof Error ? error.cause.message : error.message.split("\n")[0];
    const message = `failed at ${showDuration(error.timeMs)} of virtual time: ${cause ?? "no reason given"}`;
    const { faults, trace } = error;
    return {
      type: "failed",
      message,
      notes: options.shrink === true ? error.notes : [],
      faults,
      replay: error.replay,
      trace,
    };
  }
}

function positionsOf({ faults, seeds }: SimOptions): readonly number[] | undefined {
  if (faults === undefined) return undefined;
  if (seeds > 1)
    throw new CliFailure("usage", "Cannot choose faults for several seeds: each seed has its own schedule");
  try {
    return parsePositions(faults, "--faults");
  } catch (cause) {
    throw new CliFailure("usage", messageOf(cause), { cause });
  }
}

/** A replay without the requested faults would prove nothing. */
function requireFaults(keepFaults: readonly number[] | undefined, { seed, faults }: SimulationResult): void {
  if (keepFaults === undefined || faults.length >= new Set(keepFaults).size) return;
  const reason = `its schedule contains only ${faults.length} of the faults ${positionsText(keepFaults)}`;
  throw new CliFailure("usage", `Cannot replay seed ${seed}: ${reason}`, {
    next: "use the same flags and version as in that run",
  });
}

async function writeFiles(trace: Trace, options: SimOptions): Promise<void> {
  const { trace: traceFile, diagram: diagramFile } = options;
  if (traceFile !== undefined) await write(traceFile, `${trace.toJsonLines()}\n`);
  if (diagramFile === undefined) return;
  const format = diagramFile.endsWith(".txt") ? "text" : "mermaid";
  await write(diagramFile, sequenceDiagram(trace, { format }));
}

async function write(file: string, text: string): Promise<void> {
  try {
    await writeFile(file, text);
  } catch (cause) {
    throw new CliFailure("failure", `Cannot write ${file}: ${messageOf(cause)}`, { cause });
  }
}

/** The flags on which the run depends, besides the seed. Their defaults are in `grammar/sim.ts`. */
function replayOptions({ nodes, seconds, staleReads, consensus }: SimOptions, { keepFaults }: ReplayKey): string {
  const flags = [
    nodes === 3 ? "" : ` --nodes ${nodes}`,
    seconds === 30 ? "" : ` --seconds ${seconds}`,
    consensus === undefined ? "" : ` --consensus ${consensus}`,
    staleReads === true ? " --stale-reads" : "",
    keepFaults === undefined ? "" : ` --faults ${positionsText(keepFaults)}`,
  ];
  return flags.join("");
}
