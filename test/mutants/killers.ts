/**
 * What hunts a mutant: runs from a seed with checks of safety and progress, cheapest first. An attempt has a name that
 * is all it takes to run it again.
 *
 *   raft/fuzz:5:17          random steps of five bare cores, seed 17       `test/conformance/core-fuzz.ts`
 *   raft/lease:3:17         the same with leases
 *   raft/storm:4:17         the same, with more of what comes late
 *   raft/wipes:3:17         the same, with data directories that are lost, and bound again
 *   raft/stories:4:17       moves that lead where rules matter             `test/conformance/core-scenarios.ts`
 *   raft/promises:3:17      the same with leases
 *   raft/veteran:3:17       one of the moves alone (`coreScenarios`); `heir` and `lease-echo` with leases
 *   raft/group:storm:3:17   whole groups on simulated machines             `src/sim/testing/group-scenario.ts`
 *   raft/serve:deaf:3:17    one fault at a time, with service demanded     `test/sim/lib/group-progress.ts`
 *   wal/rot:17              the log alone on simulated disks               `test/sim/lib/wal-scenario.ts`
 *   oracle/lease:3:17       timestamps of whole nodes                      `test/sim/lib/timestamp-oracle-scenario.ts`
 *   txn/bank:staged:17      transactions over pretend logs and a network   `test/sim/txn/seeded-runs.ts`
 *   txn/store:17            a node's tablets on a disk, compared with their twins
 *   node/keyspace:17        whole nodes with many tablets                  `test/sim/lib/keyspace-scenario.ts`
 *   node/split:raft:17      a split that comes late                        `test/sim/lib/tablet-stories.ts`
 *   node/claims:17          uploads of new names on all nodes at the same time      `test/sim/lib/file-claims.ts`
 *   node/deposed:17         SQL at a leader that has been replaced         `test/sim/lib/deposed-leader.ts`
 *   node/catalog:17         DDL and DML under catalog leases               `test/sim/lib/catalog-load.ts`
 *   saga/story:17           sagas whose processes die and stand still      `test/sim/lib/saga-stories.ts`
 *   unit/src/a/b.test.ts    one test file, for a mutant that names it      `unit-test.ts`
 *
 * Golden traces are not among them: a trace that differs says that something changed, not that it is wrong.
 */
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { recoverPaxos } from "../../src/consensus/paxos/core-factory.ts";
import { recoverRaft } from "../../src/consensus/raft/raft.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { groupScenario } from "../../src/sim/testing/group-scenario.ts";
import { fuzz } from "../conformance/core-fuzz.ts";
import { runCoreScenarios } from "../conformance/core-scenarios.ts";
import { paxosAdapter } from "../scenario/paxos-adapter.ts";
import { raftAdapter } from "../scenario/raft-adapter.ts";
import type { ProtocolAdapter } from "../scenario/safety.ts";
import { progressKinds, progressScenario } from "../sim/lib/group-progress.ts";
import { groupVariants, variantOptions } from "../sim/lib/group-variants.ts";
import { runWal, walKinds } from "../sim/lib/wal-scenario.ts";
import { txnKinds } from "../sim/txn/run-kinds.ts";
import { type Engine, UNIT } from "./mutant.ts";

const STEPS = 300;
const LEASE_MS = 90;
const GROUP_MS = 20_000;
const KEYSPACE_MS = 6_000;
/**
 * Rounds of cores, or logs, alone before the first whole group, and between two rounds of groups: most bugs need no
 * more.
 */
const ROUNDS_BEFORE_GROUPS = 8;
const ROUNDS_A_GROUP = 6;

/** Runs for bugs that need a rare order of events, and how many of each make a round. */
const rareTxnRuns = [
  ["store", 12],
  ["hasty:staged", 10],
  ["meters:plain", 8],
  ["meters:staged", 8],
  ["coups:plain", 5],
  ["coups:staged", 5],
  ["moves:plain", 8],
  ["moves:staged", 8],
] as const;

/** The same for logs alone: what goes wrong there does so in a few milliseconds, or in a few bytes. */
const rareWalRuns = [
  ["rest", 4],
  ["votes", 2],
  ["brim", 3],
] as const;

interface Core {
  readonly factory: CoreFactory;
  readonly adapter: ProtocolAdapter;
}

const cores: ReadonlyMap<string, Core> = new Map([
  ["raft", { factory: recoverRaft, adapter: raftAdapter }],
  ["paxos", { factory: recoverPaxos, adapter: paxosAdapter }],
]);

/** The attempts against an engine's mutants, without an end: the budget decides how many are made. */
export function* attempts(engine: Engine): Generator<string> {
  if (engine === "unit") return; // its mutants name their tests
  for (let seed = 1; ; seed++) {
    if (engine === "host") {
      yield* hostRound(seed);
      continue;
    }
    if (engine === "oracle") {
      for (const kind of ["raft", "severed", "paxos", "lulls", "lease", "pairs"])
        yield `oracle/${kind}:${seed % 4 === 0 ? 5 : 3}:${seed}`;
      continue;
    }
    if (engine === "txn") {
      yield* txnRound(seed);
      continue;
    }
    if (engine === "node") {
      yield* [`node/split:raft:${seed}`, `node/claims:${seed}`, `node/deposed:${seed}`, `node/catalog:${seed}`];
      yield* [`node/keyspace:${2 * seed - 1}`, `node/keyspace:${2 * seed}`];
      continue;
    }
    if (engine === "saga") {
      yield `saga/story:${seed}`;
      continue;
    }
    if (engine === "wal") yield* walRound(seed);
    else yield* coreRound(engine, seed);
    const rounds = seed - ROUNDS_BEFORE_GROUPS;
    if (rounds > 0 && rounds % ROUNDS_A_GROUP === 0) {
      yield* groupRound(engine === "wal" ? "raft" : engine, rounds / ROUNDS_A_GROUP);
    }
  }
}

function* walRound(round: number): Generator<string> {
  for (const kind of walKinds) yield `wal/${kind}:${round}`;
  for (const [kind, count] of rareWalRuns) {
    for (let i = 1; i <= count; i++) yield `wal/${kind}:${1_000 + count * (round - 1) + i}`;
  }
}

function* txnRound(round: number): Generator<string> {
  for (const kind of txnKinds) yield* [`txn/${kind}:plain:${round}`, `txn/${kind}:staged:${round}`];
  for (const [run, count] of rareTxnRuns) {
    for (let i = 1; i <= count; i++) yield `txn/${run}:${1_000 + count * (round - 1) + i}`;
  }
}

function* coreRound(engine: "raft" | "paxos", seed: number): Generator<string> {
  yield `${engine}/fuzz:3:${seed}`;
  yield `${engine}/stories:3:${seed}`;
  yield `${engine}/fuzz:${[5, 7, 1][seed % 3] ?? 5}:${seed}`;
  yield `${engine}/stories:${4 + (seed % 2)}:${seed}`;
  yield `${engine}/storm:${3 + (seed % 3)}:${seed}`;
  yield `${engine}/wipes:${seed % 2 === 0 ? 3 : 5}:${seed}`;
  yield `${engine}/veteran:${3 + 2 * (seed % 2)}:${seed}`;
  yield `${engine}/relapse:${3 + 2 * (seed % 2)}:${seed}`;
  yield `${engine}/reign:3:${seed}`;
  yield `${engine}/rivals:${3 + 2 * (seed % 2)}:${seed}`;
  yield `${engine}/absence:${3 + 2 * (seed % 2)}:${seed}`;
  yield `${engine}/exodus:${3 + 2 * (seed % 2)}:${seed}`;
  yield `${engine}/leftovers:5:${seed}`;
  yield `${engine}/detour:${3 + 2 * (seed % 2)}:${seed}`;
  yield `${engine}/echo:${3 + 2 * (seed % 2)}:${seed}`;
  if (engine === "paxos") return; // it has no leases
  yield `${engine}/lease:${2 + (seed % 4)}:${seed}`;
  yield `${engine}/heir:3:${seed}`;
  yield `${engine}/lease-echo:${3 + 2 * (seed % 2)}:${seed}`;
  yield `${engine}/promises:${seed % 3 === 0 ? 5 : 3}:${seed}`;
}

function* groupRound(engine: "raft" | "paxos", seed: number): Generator<string> {
  yield `${engine}/serve:blackout:1:${seed}`; // a single node has no peer to restore what it loses
  for (const i of [2, 1, 0]) yield `${engine}/group:crowd:3:${3 * seed - i}`; // a gap shows only where it lasts to the end
  for (const [i, variant] of groupVariants.entries()) {
    yield `${engine}/group:${variant}:${[3, 5, 1][(seed + i) % 3] ?? 3}:${seed}`;
  }
  for (const kind of progressKinds) yield `${engine}/serve:${kind}:${3 + 2 * (seed % 2)}:${seed}`;
}

/** Each finds what hardly another run does. Leases are Raft's alone. */
const rareHostRuns = [
  "raft/serve:sleeper:3",
  "paxos/serve:sleeper:3",
  "raft/serve:rotten:3",
  "raft/group:lags:3",
  "raft/serve:behind:3",
  "raft/serve:split:5",
  "raft/group:sessions:5",
  "paxos/group:sessions:3",
] as const;

/**
 * The rare ones, then every kind of run on one of the engines, and in the next round on the other: some bugs of a host
 * need gaps, which Raft has not.
 */
function* hostRound(seed: number): Generator<string> {
  for (const run of rareHostRuns) yield `${run}:${1_000 + seed}`;
  const raft = [...groupRound("raft", Math.ceil(seed / 2))];
  const paxos = [...groupRound("paxos", Math.ceil(seed / 2))];
  for (const [i, run] of raft.entries()) yield (i + seed) % 2 === 0 ? run : (paxos[i] ?? run);
}

/** Makes one attempt. Rejects if a promise was broken. */
export async function attempt(name: string): Promise<void> {
  if (name.startsWith(UNIT)) {
    const { runUnitTest } = await import("./unit-test.ts");
    return runUnitTest(name.slice(UNIT.length));
  }
  const [engine = "", what = ""] = name.split("/");
  const [killer = "", ...words] = what.split(":");
  const seed = Number(words.at(-1));
  const nodes = Number(words.at(-2));
  if (!Number.isSafeInteger(seed)) throw new UnknownAttemptError(name);
  if (engine === "wal") {
    const kind = walKinds.find((k) => k === killer);
    if (kind === undefined) throw new UnknownAttemptError(name);
    await runWal(kind, seed);
    return;
  }
  if (engine === "oracle") {
    // Loaded for these alone, as it brings whole nodes with it: `engineModules` of `code.ts`.
    const { oracleKinds, runOracle } = await import("../sim/lib/timestamp-oracle-scenario.ts");
    const kind = oracleKinds.find((k) => k === killer);
    if (kind === undefined) throw new UnknownAttemptError(name);
    await runOracle(kind, { seed, nodes });
    return;
  }
  if (engine === "txn") {
    const { runStore, runTxn } = await import("../sim/txn/seeded-runs.ts");
    if (killer === "store") return runStore(seed);
    const kind = txnKinds.find((k) => k === killer);
    const form = (["plain", "staged"] as const).find((f) => f === words[0]);
    if (kind === undefined || form === undefined) throw new UnknownAttemptError(name);
    runTxn(kind, { seed, form });
    return;
  }
  if (engine === "node" && killer === "claims") {
    const { claimsAlone, filesScenario } = await import("../sim/lib/files-scenario.ts");
    await runSimulation(filesScenario(seed, claimsAlone));
    return;
  }
  if (engine === "node" && killer === "deposed") {
    const { keyspaceScenario } = await import("../sim/lib/keyspace-scenario.ts");
    const { deposedLeader } = await import("../sim/lib/deposed-leader.ts");
    await (await import("../../src/sql/syntax/parse-statement.ts")).loadParser();
    await runSimulation(keyspaceScenario(seed, deposedLeader(seed, "raft")));
    return;
  }
  if (engine === "node" && killer === "catalog") {
    const { keyspaceScenario } = await import("../sim/lib/keyspace-scenario.ts");
    const { catalogRun, pausedWriter } = await import("../sim/lib/catalog-load.ts");
    await (await import("../../src/sql/syntax/parse-statement.ts")).loadParser();
    if (seed === 1) await pausedWriter();
    await runSimulation(keyspaceScenario(seed, catalogRun(seed)));
    return;
  }
  if (engine === "node") {
    const { keyspaceScenario, shapeOf } = await import("../sim/lib/keyspace-scenario.ts");
    const { splitOfGivenUpTablet } = await import("../sim/lib/tablet-stories.ts");
    if (killer !== "split" && killer !== "keyspace") throw new UnknownAttemptError(name);
    const options = killer === "split" ? splitOfGivenUpTablet("raft") : { ...shapeOf(seed), durationMs: KEYSPACE_MS };
    await runSimulation(keyspaceScenario(seed, options));
    return;
  }
  if (engine === "saga") {
    const { runSagaSeed } = await import("../sim/lib/saga-stories.ts");
    if (killer !== "story") throw new UnknownAttemptError(name);
    return runSagaSeed(seed);
  }
  const core = cores.get(engine);
  const consensus = engine === "paxos" ? "paxos" : "raft";
  if (core === undefined) throw new UnknownAttemptError(name);
  const run = { ...core, seed, nodes };
  switch (killer) {
    case "fuzz":
      return fuzz({ ...run, steps: STEPS });
    case "lease":
      return fuzz({ ...run, steps: STEPS, leaseMs: LEASE_MS });
    case "storm":
      return fuzz({ ...run, steps: STEPS, storm: true });
    case "wipes":
      return fuzz({ ...run, steps: STEPS, wipes: true });
    case "stories":
      return runCoreScenarios(run);
    case "veteran":
    case "relapse":
    case "rivals":
    case "echo":
    case "absence":
    case "exodus":
    case "leftovers":
    case "detour":
    case "reign":
      return runCoreScenarios({ ...run, only: killer });
    case "lease-echo":
      return runCoreScenarios({ ...run, leaseMs: LEASE_MS, only: "echo" });
    case "heir":
      return runCoreScenarios({ ...run, leaseMs: LEASE_MS, only: killer });
    case "promises":
      return runCoreScenarios({ ...run, leaseMs: LEASE_MS });
    case "group": {
      const variant = groupVariants.find((v) => v === words[0]);
      if (variant === undefined) break;
      await runSimulation(groupScenario(seed, { ...variantOptions(variant), nodes, durationMs: GROUP_MS, consensus }));
      return;
    }
    case "serve": {
      const kind = progressKinds.find((k) => k === words[0]);
      if (kind === undefined) break;
      await runSimulation(progressScenario(kind, { seed, nodes, consensus }));
      return;
    }
  }
  throw new UnknownAttemptError(name);
}

export class UnknownAttemptError extends Error {
  constructor(name: string) {
    super(`Cannot run ${name}: no such attempt`);
    this.name = "UnknownAttemptError";
  }
}
