/**
 * The standard simulated run: a cluster of production nodes, clients that put, get, compare-and-swap and delete through
 * any node, and the faults that the seed determines. At the end the history must be linearizable, and all nodes must
 * hold the same state.
 */

import { AssertionError, assert } from "../../base/assert.ts";
import { defaultLimits, type Limits } from "../../config/limits.ts";
import { type NodeConfig, nodeDefaults } from "../../config/node-config.ts";
import { isDataOnly } from "../../consensus/contract/learners.ts";
import { storeWorks } from "../../coordination/reader/reader-works.ts";
import { crc32 } from "../../host/crc32.ts";
import { AlthingNode } from "../../node/node.ts";
import type { KeyspaceTuning } from "../../node/tablets/keyspace.ts";
import type { Ports } from "../../ports/ports.ts";
import { History, type Operation } from "../../sim/checkers/history.ts";
import { checkLinearizability } from "../../sim/checkers/linearizability.ts";
import { type KvInput, type KvOutput, kvModel } from "../../sim/checkers/models.ts";
import { currentVoters } from "../../sim/faults/current-voters.ts";
import { faultKinds, optionalFaultKinds } from "../../sim/faults/faults.ts";
import { macrotaskHost } from "../../sim/macrotask-host.ts";
import { frameDescriber } from "../../sim/report/describe-frame.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { withReaders } from "../../sim/sim-reader.ts";
import type { Scenario } from "../../sim/simulate.ts";
import type { SimHost } from "../../sim/world.ts";
import { memoryEngineOpener } from "../../storage/engine/memory-engine.ts";
import { type KvNode, kvClient } from "./kv-workload.ts";

export interface KvRunOptions {
  readonly seed: number;
  readonly nodes: number;
  /** How long faults are injected, in virtual milliseconds. */
  readonly durationMs: number;
  /** Clients read without the leader's confirmation. The check must then find a linearizability violation. */
  readonly staleReads: boolean;
  readonly consensus?: NodeConfig["consensus"];
  readonly faults?: Scenario<KvSimNode>["faults"];
  /** Overrides some of this scenario's small limits. */
  readonly limits?: Partial<Limits>;
  /** Default: as in production. */
  readonly leaseCheckpointMs?: number;
  readonly tuning?: KeyspaceTuning;
}

export interface KvSimNode extends KvNode {
  readonly node: AlthingNode;
}

export interface KvRun {
  readonly scenario: Scenario<KvSimNode>;
  /** The number of operations in the history: those with a known outcome, and those that may have taken effect. */
  operations(): number;
}

const CLIENTS = 5;
const ELECTION_MS = 500;
/** The limit of the checker's search. A history that needs more steps is reported, never accepted. */
const STEPS_MAX = 20_000_000;

/** Creates one run. It cannot be reused, because it owns the history. */
export function kvRun(options: KvRunOptions): KvRun {
  const history = new History<KvInput, KvOutput>();
  const { seed, nodes, durationMs, consensus = nodeDefaults.consensus } = options;
  const scenario: Scenario<KvSimNode> = {
    seed,
    nodes,
    durationMs,
    clients: CLIENTS,
    client: (client) => kvClient(client, history, { staleReads: options.staleReads }),
    host: nodeHost,
    kernels: { ...simKernels, crc32 },
    factory: { start: (ports, number) => startNode(ports, configOf(number, options), options.tuning) },
    isReady,
    isRepaired: isIntact,
    currentVoters: (running) => currentVoters(running.map(({ node }) => node.group.status())),
    describeFrame: frameDescriber(consensus),
    faults: options.faults ?? {
      kinds: [...faultKinds, ...optionalFaultKinds],
      rotPrefix: "wal/",
      directories: ["wal", "meta"],
      meanGapMs: 1_500,
      electionMs: 2 * ELECTION_MS,
    },
    check: async ({ nodes: running }) => {
      checkHistory(history);
      checkEqualStates(running);
    },
  };
  return { scenario, operations: () => history.operations().length };
}

async function startNode(ports: Ports, config: NodeConfig, tuning?: KeyspaceTuning): Promise<KvSimNode> {
  const engines = withReaders(memoryEngineOpener(ports), storeWorks, ports);
  const node = await AlthingNode.open(ports, engines, config, tuning);
  return { node, kv: node.coordination.kv, stopped: node.failed, close: () => node.close() };
}

/** Even a short run contains checkpoints, trimmed logs and snapshots. */
const smallLimits: Partial<Limits> = {
  diskReserveBytes: 256 * 1024,
  dirtyBytesMax: 8 * 1024,
  logRetentionBytes: 4 * 1024,
};

function configOf(id: number, options: KvRunOptions): NodeConfig {
  const { nodes, consensus = nodeDefaults.consensus, limits = {} } = options;
  const { leaseCheckpointMs = nodeDefaults.timings.leaseCheckpointMs } = options;
  const address = (member: number): string => `node-${member}:7401`;
  return {
    ...nodeDefaults,
    id,
    name: `node-${id}`,
    peerListen: address(id),
    clientUrls: [],
    consensus,
    initialMembers: Array.from({ length: nodes }, (_, i) => ({
      id: i + 1,
      name: `node-${i + 1}`,
      address: address(i + 1),
      clientUrls: [],
    })),
    timings: { ...nodeDefaults.timings, electionMs: ELECTION_MS, leaseCheckpointMs },
    walSegmentBytes: 64 * 1024,
    limits: { ...defaultLimits, ...smallLimits, ...limits },
  };
}

const LAG_ENTRIES_MAX = 20;

function isReady(running: readonly KvSimNode[]): boolean {
  const applied = running.map(({ node }) => node.group.applied);
  const isCaughtUp = Math.max(...applied) - Math.min(...applied) < LAG_ENTRIES_MAX;
  return isCaughtUp && running.some(({ node }) => node.group.isReadyLeader);
}

/** True if a node whose disk was damaged or wiped holds a complete copy again. */
function isIntact(number: number, { node }: KvSimNode): boolean {
  const { damaged, commit, configuration } = node.group.status();
  const member = configuration.members.find(({ id }) => id === number);
  const isBound =
    member?.incarnation === node.incarnation && (member.role === "voter" || isDataOnly(configuration, member));
  return !damaged && isBound && commit > 0 && configuration.outgoing.length === 0;
}

function checkHistory(history: History<KvInput, KvOutput>): void {
  const verdict = checkLinearizability(kvModel, history.operations(), { maxSteps: STEPS_MAX });
  if (verdict.type === "violation") {
    const { partition, stuck, order } = verdict;
    const before = order.slice(-PRINTED_OPERATIONS_MAX).map(showOperation).join("; ");
    throw new AssertionError(
      `not linearizable at key ${partition}: ${showOperation(stuck)} cannot follow a prefix of ${order.length} operations that ends with ${before}`,
    );
  }
  assert(verdict.type === "ok", "the checker reaches a verdict; shorten the run", verdict);
}

const PRINTED_OPERATIONS_MAX = 6;

function showOperation({ client, input, output }: Operation<KvInput, KvOutput>): string {
  return `client ${client} ${JSON.stringify(input)} → ${output === undefined ? "unknown" : JSON.stringify(output)}`;
}

/**
 * Checks that all nodes agree at the highest revision that they all have. The simulation is stopped here, so the
 * checksums are computed synchronously: one that yields to the event loop would never finish. A node in the middle of a
 * large change or a snapshot is skipped.
 */
function checkEqualStates(running: readonly KvSimNode[]): void {
  const stores = running
    .map(({ node }) => node.store)
    .filter(({ isComplete, mvcc }) => isComplete && !mvcc.isSuspended);
  const common = Math.min(...stores.map((store) => store.revision));
  // A hash covers the history after a node's compaction, so only nodes with equal compactions are compared.
  const [first, ...others] = stores.map((store) => store.hash(common));
  for (const other of others) {
    if (first?.type !== "hash" || other.type !== "hash" || first.compactRevision !== other.compactRevision) continue;
    assert(first.hash === other.hash, "replicas hold equal states", { revision: common, first, other });
  }
}

/** The event loop of Node.js under the simulated world. */
export const nodeHost: SimHost = macrotaskHost({
  macrotask: setImmediate,
  watchRejections(report) {
    process.on("unhandledRejection", report);
    return () => void process.off("unhandledRejection", report);
  },
  realMs: () => performance.now(),
});
