/**
 * Runs of the transaction protocol from a seed, for the mutation gate (`test/mutants/killers.ts`). Each throws if
 * something that was promised is not true: to a client, in a tablet, or in what is left at the end.
 *
 *   append, register      histories that must be strictly serializable             `histories.ts`
 *   repeatable, committed  list-append at the weaker levels
 *   late                  messages that are seconds late, while old versions are garbage collected
 *   hasty                 recovery that starts although the gateways are alive
 *   moves                 tablets that split and merge all the time, with little history
 *   bank, journal, names, meters   data with a property of its own                 `loads.ts`
 *   large                 any of the above, with transactions that flush after one to three rows
 *   steps, increments     ingests, savepoints and reads of flushed rows            `large-loads.ts`
 *   crash                 one transaction and one crash                            `crash-case.ts`
 */
import { assert } from "../../../src/base/assert.ts";
import { Prng } from "../../../src/base/prng.ts";
import { fuzzOnce } from "../../../src/keyspace/testing/store-fuzzer.ts";
import { checkListAppend } from "../../../src/sim/checkers/list-append.ts";
import { checkRwRegister } from "../../../src/sim/checkers/rw-register.ts";
import { verdictText } from "../../../src/sim/checkers/txn-verdict.ts";
import { allFaults, type Faults } from "../../../src/txn/testing/faults.ts";
import type { IsolationLevel } from "../../../src/txn/transaction-service.ts";
import { type CrashCase, runCrashCase } from "./crash-case.ts";
import { runListAppend, runRegister } from "./histories.ts";
import { runIncrements, runRandomSteps } from "./large-loads.ts";
import { type LoadShape, runBank, runJournal, runMeters, runNames, worldOf } from "./loads.ts";
import { type TxnKind, txnKinds } from "./run-kinds.ts";

const modelOf = {
  serializable: "strict-serializable",
  "repeatable-read": "snapshot-isolation",
  "read-committed": "read-committed",
} as const satisfies Record<IsolationLevel, string>;
const levels: readonly IsolationLevel[] = ["serializable", "repeatable-read", "read-committed"];

const late: Faults = { ...allFaults, stall: 0.03, stallMs: 2_500 };
const slow: Faults = { ...allFaults, stall: 0.2, stallMs: 250 };
const coups: Faults = { ...slow, leaderLoss: 1, logMs: 40, lateLogMs: 100 };
const moving: Faults = { ...allFaults, stall: 0.08, stallMs: 290, split: 0.8, merge: 1, abortMerge: 0, leaderLoss: 0 };
const short: Faults = { ...late, split: 0.3, merge: 1 };
/** Leaders that are deposed often, and do not know it. */
const restless: Faults = { ...allFaults, leaderLoss: 0.15, deposed: 1 };
const fullDisks: Faults = { ...allFaults, fullDisk: 0.05 };
const HISTORY_MS = 300;
/** Shorter than many requests take, so recovery starts too early: the outcome must still be right. */
const HASTY_MS = 20;

/** The options of a run besides its workload. */
type Setting = Omit<LoadShape, "level">;

export function runTxn(kind: TxnKind, setting: Setting): void {
  const { seed } = setting;
  const level = levels[seed % levels.length] ?? "serializable";
  switch (kind) {
    case "append":
      return appends({ ...setting, level: "serializable" });
    case "repeatable":
      return appends({ ...setting, level: "repeatable-read" });
    case "committed":
      return appends({ ...setting, level: "read-committed" });
    case "register":
      return registers(setting);
    case "late":
      return mixed({ ...setting, faults: late, level });
    case "short":
      return mixed({ ...setting, faults: short, historyMs: HISTORY_MS, level });
    case "hasty":
      return mixed({ ...setting, faults: slow, heartbeatTimeoutMs: HASTY_MS, level });
    case "coups":
      return mixed({ ...setting, faults: coups, level });
    case "moves":
      return mixed({ ...setting, faults: moving, historyMs: HISTORY_MS, level });
    case "bank":
      return void runBank({ ...setting, level });
    case "journal":
      return void runJournal({ ...setting, level: "serializable" });
    case "names":
      return void runNames({ ...setting, level: "read-committed" });
    case "meters":
      return void runMeters({ ...setting, faults: restless, level: "read-committed" });
    case "crash":
      return crash(setting);
    case "large": {
      const others = txnKinds.filter((other) => !["large", "steps", "increments"].includes(other));
      const prng = new Prng(seed);
      return runTxn(prng.pick(others), { faults: fullDisks, ...setting, bufferRowsMax: prng.between(1, 3) });
    }
    case "steps":
      return void runRandomSteps({ ...largeSetting(setting), level });
    case "increments":
      return void runIncrements({ ...largeSetting(setting), level });
  }
}

/** Crosses flush thresholds with the fault profiles. */
export function largeSetting(setting: Setting): Setting {
  const prng = new Prng(setting.seed);
  const profile = prng.pick<Partial<Setting>>([
    { faults: fullDisks },
    { faults: restless },
    { faults: coups },
    { faults: slow, heartbeatTimeoutMs: HASTY_MS },
    { faults: short, historyMs: HISTORY_MS },
    { faults: moving, historyMs: HISTORY_MS },
  ]);
  return { ...setting, ...profile, bufferRowsMax: prng.pick([1, 2, 4]) };
}

/** The store of a tablet, on a disk that loses power. */
export async function runStore(seed: number): Promise<void> {
  await fuzzOnce(seed);
}

const SPLITS = ["k1", "k3", "k5", "k8"];
const BUSY = { clients: 6, count: 150, forMs: 60_000 };

function appends(shape: LoadShape): void {
  const { level } = shape;
  const world = worldOf({ splits: SPLITS, ...shape });
  const history = runListAppend(world, { level, ...BUSY, hasSavepoints: true });
  world.settle();
  const verdict = checkListAppend(history, { level: modelOf[level] });
  assert(verdict.type === "ok", verdictText(verdict));
}

/** Every other run has blind writes, which use one-phase commits more often. */
const mixed = (shape: LoadShape): void => (shape.seed % 2 === 0 ? appends(shape) : registers(shape));

function registers(setting: Setting): void {
  const world = worldOf({ splits: SPLITS, ...setting, level: "serializable" });
  const history = runRegister(world, { level: "serializable", ...BUSY });
  world.settle();
  const verdict = checkRwRegister(history, { sources: { linearizableKeys: true } });
  assert(verdict.type === "ok", verdictText(verdict));
}

function crash({ seed, form, bufferRowsMax }: Setting): void {
  const prng = new Prng(seed);
  const untouched: CrashCase = {
    tablets: prng.pick([
      ["a", "b"],
      ["a", "b", "c"],
    ]),
    form,
    victim: prng.pick(["gateway", "leader"]),
    keepsLog: prng.chance(0.5),
    crashAt: undefined,
    isLarge: bufferRowsMax !== undefined,
  };
  const { points } = runCrashCase(untouched);
  for (let i = 0; i < 4; i++) runCrashCase({ ...untouched, crashAt: prng.below(points) });
}
