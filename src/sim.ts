/**
 * `althing/sim`: the deterministic simulator that tests Althing itself, for your own state machines and for any code
 * that is written against the ports. One seed is one run, bit for bit.
 *
 * ```ts
 * import { test } from "vitest"; // or "node:test"
 * import { replicatedGroup, simulationTests } from "althing/sim";
 * const simulationTest = simulationTests(test);
 * simulationTest("the bank keeps its money", (seed) => ({ ...replicatedGroup({ machine: () => new Bank() }), … }), {
 * seeds: 50 }); ```
 */
import { relative } from "node:path";
import { checkChoice, checkKnownOptions } from "./base/known-options.ts";
import { crc32 } from "./host/crc32.ts";
import {
  type KillPointOptions,
  type KillPointsResult,
  killAtEveryWrite as killAtEvery,
} from "./sim/faults/kill-points.ts";
import { macrotaskHost } from "./sim/macrotask-host.ts";
import { runScenario, type SimulateOptions, type SimulationScenario } from "./sim/scenario-run.ts";
import type { SimNode } from "./sim/sim-cluster.ts";
import { simKernels } from "./sim/sim-kernels.ts";
import type { SimulationPlan, SimulationResult } from "./sim/simulate.ts";
import {
  FAULTS_VARIABLE,
  type RegisterTest,
  registerSimulationTest,
  SEED_VARIABLE,
  type SimulationTestOptions,
  type TestEnvironment,
} from "./sim/simulation-test.ts";
import type { SimHost } from "./sim/world.ts";

export { ByteReader, ByteWriter, fromUtf8, utf8 } from "./base/bytes.ts";
export type { Codec, MachineSnapshot, StateMachine } from "./group/state-machine.ts";
export type { Ports } from "./ports/ports.ts";
export { type AnomalyName, anomalyNames, anomalyText, forbids, type Level, levels } from "./sim/checkers/anomalies.ts";
export {
  type QueueInput,
  type QueueOutput,
  queueModel,
  type SetInput,
  type SetOutput,
  setModel,
} from "./sim/checkers/collection-models.ts";
export { History, type Operation } from "./sim/checkers/history.ts";
export { type CheckOptions, checkLinearizability, type Verdict } from "./sim/checkers/linearizability.ts";
export { checkListAppend } from "./sim/checkers/list-append.ts";
export { type LockInput, type LockOutput, lockModel } from "./sim/checkers/lock-model.ts";
export type { Model } from "./sim/checkers/model.ts";
export {
  type KvInput,
  type KvOutput,
  kvModel,
  type RegisterInput,
  type RegisterOutput,
  registerModel,
} from "./sim/checkers/models.ts";
export { checkRwRegister, type VersionSources } from "./sim/checkers/rw-register.ts";
export {
  type AppendOp,
  type RegisterOp,
  type Transaction,
  TransactionHistory,
  type TxnValue,
} from "./sim/checkers/transaction.ts";
export { type ExecutionOptions, executeListAppend, executeRwRegister } from "./sim/checkers/txn-executor.ts";
export { createStore, type StoreTransaction, type TxnStore } from "./sim/checkers/txn-stores.ts";
export {
  type Anomaly,
  type AnomalyExample,
  type TxnCheckOptions,
  type TxnVerdict,
  verdictText,
} from "./sim/checkers/txn-verdict.ts";
export { type PlannedOp, TxnWorkload, type WorkloadOptions } from "./sim/checkers/txn-workload.ts";
export { type Describe, violationText } from "./sim/checkers/violation-text.ts";
export type { Fault, FaultKind, FaultPlan } from "./sim/faults/faults.ts";
export type { KillPointOptions, KillPointsResult } from "./sim/faults/kill-points.ts";
export { type GroupSimNode, type ReplicatedGroupOptions, replicatedGroup } from "./sim/replicated-group.ts";
export { type DiagramOptions, sequenceDiagram } from "./sim/report/sequence-diagram.ts";
export type { ShrinkBudget } from "./sim/report/shrink.ts";
export { SimulationFailure, type Trace, type TraceEntry } from "./sim/report/trace.ts";
export type { SimulateOptions, SimulationScenario } from "./sim/scenario-run.ts";
export type { CallResult, SimClient } from "./sim/sim-client.ts";
export type { NodeFactory, SimNode } from "./sim/sim-cluster.ts";
export {
  checkReplay,
  runSimulation,
  type Scenario,
  type SimulationPlan,
  type SimulationResult,
} from "./sim/simulate.ts";
export type { SimulationTestOptions } from "./sim/simulation-test.ts";
export {
  type NodeState,
  type SimCommand,
  type SteeredPlan,
  SteeredRun,
  type TimedCommand,
} from "./sim/steered-run.ts";
export type { SimHost } from "./sim/world.ts";

/** The event loop of Node.js under a simulated world. */
export const nodeHost: SimHost = macrotaskHost({
  macrotask: setImmediate,
  watchRejections(report) {
    process.on("unhandledRejection", report).on("uncaughtException", report); // as from `base/notify.ts`
    return () => void process.off("unhandledRejection", report).off("uncaughtException", report);
  },
  realMs: () => performance.now(),
});

const planOptions: readonly (keyof SimulationPlan<SimNode>)[] = [
  "factory",
  "nodes",
  "durationMs",
  "clients",
  "client",
  "clientOptions",
  "faults",
  "network",
  "disk",
  "kernels",
  "isReady",
  "readyWithinMs",
  "healWithinMs",
  "isRepaired",
  "currentVoters",
  "check",
  "observe",
  "tolerates",
  "startMayFail",
  "keepFaults",
  "replayOptions",
  "replay",
  "maxTraceEntries",
  "traceMessages",
  "describeFrame",
];

function checkedScenario<TNode extends SimNode>(scenario: SimulationScenario<TNode>): SimulationScenario<TNode> {
  return (seed) => {
    const plan = scenario(seed);
    checkKnownOptions("simulate the scenario", plan, planOptions);
    return { kernels, ...plan };
  };
}

/** Gives the same results as the simulator's built-in kernels, but faster. */
const kernels = { ...simKernels, crc32 };

/**
 * Runs a scenario with one seed. Rejects with `SimulationFailure`, which lists the minimized faults and how to
 * reproduce the failure.
 */
export async function simulate<TNode extends SimNode>(
  scenario: SimulationScenario<TNode>,
  options: SimulateOptions,
): Promise<SimulationResult> {
  checkKnownOptions("simulate", options, ["seed", "keepFaults", "twice", "shrink", "replay"]);
  checkChoice("simulate", "twice", options?.twice, [true, false]); // a count in `simulationTests`
  return await runScenario(nodeHost, checkedScenario(scenario), options);
}

/**
 * Runs a scenario once for each change to a node's disk, killing the node at that point. Rejects with
 * `SimulationFailure`.
 */
export async function killAtEveryWrite<TNode extends SimNode>(
  scenario: SimulationScenario<TNode>,
  options: KillPointOptions,
): Promise<KillPointsResult> {
  checkKnownOptions("simulate", options, ["seed", "replay", "node", "from", "step", "maxRuns", "downMs", "onPass"]);
  return await killAtEvery(nodeHost, checkedScenario(scenario), options);
}

/** Registers scenarios as tests. Pass it the `test` function of vitest or node:test. */
export function simulationTests(
  test: RegisterTest,
): <TNode extends SimNode>(name: string, scenario: SimulationScenario<TNode>, options: SimulationTestOptions) => void {
  return (name, scenario, options) => {
    checkKnownOptions("register the test", options, ["seeds", "firstSeed", "twice", "shrink", "timeoutMs", "onPass"]);
    registerSimulationTest({ test, run: simulate, environment: testEnvironment }, name, scenario, options);
  };
}

function testEnvironment(): TestEnvironment {
  const { env } = process;
  const isVitest = env["VITEST"] !== undefined;
  return {
    replay: { seed: env[SEED_VARIABLE], faults: env[FAULTS_VARIABLE] },
    command({ name, file }) {
      const path = file === undefined ? "" : ` ${shellWord(relative(process.cwd(), file))}`;
      const pattern = shellWord(name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
      return isVitest ? `npx vitest run${path} -t ${pattern}` : `node --test --test-name-pattern=${pattern}${path}`;
    },
  };
}

/** Quoted for a POSIX shell where that is needed. */
function shellWord(text: string): string {
  return /^[\w./:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
