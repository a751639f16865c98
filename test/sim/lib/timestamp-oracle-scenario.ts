/**
 * The timestamp oracle on whole nodes under faults. Clients take timestamps through any node, one or many at the same time.
 * Meanwhile nodes crash, pause and lose their disks, links break, the leadership moves, and wall clocks jump by up to
 * an hour in either direction. This must hold:
 *
 * - No timestamp is handed out twice (oracle/disjoint-reservations, oracle/issue-once, oracle/own-share).
 * - If a call begins after another one has ended, on any two nodes, it gets higher timestamps
 *   (oracle/leadership-proof).
 * - Some node has applied a bound that covers all handed out timestamps (oracle/own-reservation).
 * - If a clock jumps ahead, the timestamps follow in limited steps, however far it jumps (oracle/paced-clock),
 *   unless a majority of the clocks happen to agree on that time (oracle/confirmed-clock).
 * - After the faults every node hands out timestamps again.
 *
 * Three variants go where these guarantees are hardest to keep. `severed`: one node after the other loses its
 * connections, for slightly less or more than an election timeout. The others elect a new leader immediately, while the old
 * one continues for a while and gets as many requests as they do. `lulls`: sometimes no client takes timestamps for so
 * long that checkpoints contain the last reservation, and machines restart from them. `pairs`: as `severed`, but the
 * old leader of five nodes keeps one follower, whose requests must not count as a proof.
 *
 * The order of calls is the order in which the simulator ran their first and last steps on the nodes. This is stricter
 * than the order that clients see.
 */
import { crc32 } from "node:zlib";
import { AssertionError, assert } from "../../../src/base/assert.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { Prng } from "../../../src/base/prng.ts";
import { defaultLimits } from "../../../src/config/limits.ts";
import { type ConsensusEngine, type NodeConfig, nodeDefaults } from "../../../src/config/node-config.ts";
import { PutRequest } from "../../../src/coordination/messages.ts";
import { SKEW_MAX_MS } from "../../../src/coordination/timestamps/clock-quorum.ts";
import {
  PACE_MS,
  RESERVED_MAX_US,
  TIMESTAMPS_PER_REQUEST_MAX,
  WINDOW_US,
} from "../../../src/coordination/timestamps/timestamp-window.ts";
import { AlthingNode } from "../../../src/node/node.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import { currentVoters } from "../../../src/sim/faults/current-voters.ts";
import type { Fault, FaultKind, FaultPlan } from "../../../src/sim/faults/faults.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { WALL_EPOCH_MS } from "../../../src/sim/sim-clock.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import { runSimulation, type Scenario } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import { memoryEngineOpener } from "../../../src/storage/engine/memory-engine.ts";

export interface OracleOptions {
  readonly consensus: ConsensusEngine;
  readonly nodes: number;
  readonly durationMs: number;
  /** True: a lease proves the leadership. Only with Raft. */
  readonly lease?: boolean;
  readonly story?: OracleStory;
}

export type OracleStory = "severed" | "pairs" | "lulls";

interface OracleNode {
  readonly node: AlthingNode;
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

/** One handled call. `begin` and `end` count steps of the simulation. */
interface Taking {
  readonly begin: number;
  readonly end: number;
  readonly first: number;
  readonly last: number;
  readonly node: number;
}

const ORACLE_FAULTS: readonly FaultKind[] = [
  "crash",
  "pause",
  "partition",
  "clog",
  "reset",
  "clock-jump",
  "slow-disk",
  "stalled-disk",
  "full-disk",
  "wipe",
  "kill-at-write",
];

type Client = SimClient<OracleNode>;

const ELECTION_MS = 500;
const LEASE_MS = 400;
const TAKERS = 5;
/** So many clients that some do not wait for the node that is cut off. */
const TAKERS_WHEN_SEVERED = 15;
const SERVES_WITHIN_MS = 30_000;

/** Makes one run. A second run needs a second call. */
export function oracleScenario(
  seed: number,
  options: OracleOptions,
): Scenario<OracleNode> & { readonly takings: readonly Taking[]; readonly offsetsMs: ReadonlyMap<number, number> } {
  const { nodes, durationMs, story } = options;
  const takers = story === "severed" || story === "pairs" ? TAKERS_WHEN_SEVERED : TAKERS;
  const lulls = story === "lulls" ? drawLulls(new Prng(seed), durationMs) : [];
  const takings: Taking[] = [];
  /** How wrong the wall clock of each node is at the beginning of the run. */
  const offsetsMs = new Map<number, number>();
  let step = 0;
  /** Makes one call on a node. */
  const take = async ({ node }: OracleNode, count: number): Promise<void> => {
    const begin = ++step;
    const first = await node.coordination.timestamps.take(count);
    takings.push({ begin, end: ++step, first, last: first + count - 1, node: node.group.nodeId });
  };
  return {
    takings,
    offsetsMs,
    seed,
    nodes,
    durationMs,
    clients: takers + 2,
    client: (client) => {
      if (client.number <= takers) return takeAlong(client, take, lulls);
      return client.number === takers + 1 ? usurp(client) : write(client);
    },
    host: nodeSimHost,
    kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
    factory: {
      start: (ports, number) => {
        if (!offsetsMs.has(number)) offsetsMs.set(number, ports.clock.wallMs() - WALL_EPOCH_MS);
        return startNode(ports, configOf(number, options));
      },
    },
    isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
    isRepaired: isIntact,
    currentVoters: (running) => currentVoters(running.map(({ node }) => node.group.status())),
    faults: faultsOf(story, { seed, nodes, durationMs }),
    check: async ({ nodes: running }) => {
      checkUnique(takings);
      checkOrder(takings);
      const bound = Math.max(...running.map(({ node }) => node.store.timestampBound));
      const last = takings.reduce((most, taking) => Math.max(most, taking.last), 0);
      assert(last <= bound, "the bound covers every timestamp that was handed out", { last, bound });
      await Promise.resolve();
    },
  };
}

function faultsOf(
  story: OracleStory | undefined,
  run: { readonly seed: number; readonly nodes: number; readonly durationMs: number },
): readonly Fault[] | Partial<FaultPlan> {
  switch (story) {
    case "severed":
      return drawSevered(new Prng(run.seed), run.nodes, run.durationMs, 1);
    case "pairs":
      return drawSevered(new Prng(run.seed), run.nodes, run.durationMs, 2);
    case "lulls":
      return { kinds: ["crash", "clock-jump"], meanGapMs: 300, electionMs: ELECTION_MS / 2, swarm: false };
    case undefined:
      return { kinds: ORACLE_FAULTS, meanGapMs: 600, electionMs: 2 * ELECTION_MS };
  }
}

/** Again and again `count` nodes lose their connections to the others, and cannot make new ones for a while. */
function drawSevered(prng: Prng, nodes: number, durationMs: number, count: number): readonly Fault[] {
  const faults: Fault[] = [];
  for (let atMs = prng.between(100, 1_000); atMs < durationMs; atMs += prng.between(500, 1_500)) {
    const first = prng.between(1, nodes);
    const all = Array.from({ length: nodes }, (_, i) => i + 1);
    const severed = all.filter((node) => (node - first + nodes) % nodes < count);
    const links = severed.flatMap((a) => all.filter((b) => !severed.includes(b)).map((b) => [a, b] as const));
    const cuts = links.flatMap(([a, b]) => [[a, b] as const, [b, a] as const]);
    faults.push({ type: "partition", atMs, shape: "isolate", cuts, forMs: prng.between(50, 2 * ELECTION_MS) });
    for (const [a, b] of links) faults.push({ type: "reset", atMs, a, b });
  }
  return faults;
}

interface Lull {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The spans in which no client takes timestamps. */
function drawLulls(prng: Prng, durationMs: number): readonly Lull[] {
  const lulls: Lull[] = [];
  for (let atMs = prng.between(500, 1_500); atMs < durationMs;) {
    const toMs = atMs + prng.between(1_000, 2_500);
    lulls.push({ fromMs: atMs, toMs });
    atMs = toMs + prng.between(100, 1_000);
  }
  return lulls;
}

export const oracleKinds = ["raft", "paxos", "lease", "severed", "pairs", "lulls"] as const;
export type OracleKind = (typeof oracleKinds)[number];

export interface OracleRun {
  readonly takings: number;
  /** How often each type of event is in the trace. */
  readonly counts: ReadonlyMap<string, number>;
}

/**
 * Makes one run with every check. `lease`: Raft, with leases that prove the leadership. `pairs`: Raft on five nodes.
 * For the other two special variants the seed decides the engine. Rejects if a guarantee was violated.
 */
export async function runOracle(
  kind: OracleKind,
  run: { readonly seed: number; readonly nodes: number; readonly durationMs?: number },
): Promise<OracleRun> {
  const { seed, durationMs = 8_000 } = run;
  if (kind === "pairs")
    return await runWith(seed, { consensus: "raft", lease: false, nodes: 5, durationMs, story: kind });
  const story = kind === "severed" || kind === "lulls" ? kind : undefined;
  const consensus = kind === "paxos" || (story !== undefined && seed % 2 === 0) ? "paxos" : "raft";
  const options = { consensus, lease: kind === "lease", nodes: run.nodes, durationMs } as const;
  return await runWith(seed, story === undefined ? options : { ...options, story });
}

async function runWith(seed: number, options: OracleOptions): Promise<OracleRun> {
  const scenario = oracleScenario(seed, options);
  const { trace, virtualMs, faults } = await runSimulation(scenario);
  const agreedMs = highestAgreedOffsetMs(scenario.offsetsMs, faults);
  checkPace(scenario.takings, { virtualMs, leaders: trace.counts.get("role") ?? 0, agreedMs });
  if (options.story === "lulls") {
    const damaged = trace.counts.get("log-damaged") ?? 0;
    assert(damaged === 0, "transfer/install-repeatable: crashes alone damage no log", { damaged });
  }
  return { takings: scenario.takings.length, counts: trace.counts };
}

/** How far ahead of the true time a majority of the clocks have ever been together. Their drift is negligible. */
function highestAgreedOffsetMs(initial: ReadonlyMap<number, number>, faults: readonly Fault[]): number {
  const offsets = new Map(initial);
  const agreed = (): readonly number[] => {
    const all = [...offsets.values()];
    return all.filter((one) => all.filter((other) => Math.abs(other - one) <= SKEW_MAX_MS).length > all.length / 2);
  };
  let highest = Math.max(0, ...agreed());
  for (const fault of faults.toSorted((a, b) => a.atMs - b.atMs)) {
    if (fault.type !== "clock-jump") continue;
    offsets.set(fault.node, (offsets.get(fault.node) ?? 0) + fault.byMs);
    highest = Math.max(highest, ...agreed());
  }
  return highest;
}

/**
 * Each new leader advances the timestamps by one step immediately, and then by one step every `PACE_MS`.
 * Everything beyond that was requested.
 */
function checkPace(
  takings: readonly Taking[],
  run: { readonly virtualMs: number; readonly leaders: number; readonly agreedMs: number },
): void {
  const steps = run.leaders + Math.ceil(run.virtualMs / PACE_MS);
  const asked = takings.reduce((sum, { first, last }) => sum + last - first + 1, 0);
  const firsts = takings.map(({ first }) => first);
  // oracle/confirmed-clock: timestamps that began behind the time of a majority may skip to it.
  const way = Math.max(...firsts) - Math.max(Math.min(...firsts), (WALL_EPOCH_MS + run.agreedMs) * 1_000);
  const most = steps * RESERVED_MAX_US + 2 * asked + run.leaders * 2 * WINDOW_US;
  assert(way <= most, "after a clock jumps ahead, timestamps follow in limited steps", { way, most, steps });
}

/** Repeatedly makes one or several calls to one node. At the end every node must respond. */
async function takeAlong(
  client: Client,
  take: (node: OracleNode, count: number) => Promise<void>,
  lulls: readonly Lull[],
): Promise<void> {
  const startMs = client.nowMs;
  while (!client.stopping) {
    await client.sleep(1 + client.random.below(40));
    const nowMs = client.nowMs - startMs;
    const lull = lulls.find(({ fromMs, toMs }) => nowMs >= fromMs && nowMs < toMs);
    if (lull !== undefined) await client.sleep(lull.toMs - nowMs);
    const counts = Array.from({ length: client.random.between(1, 4) }, () => countOf(client));
    const result = await client.call(
      client.anyNode(),
      async (node) => {
        await Promise.all(counts.map((count) => take(node, count)));
      },
      { what: "timestamps" },
    );
    if (result.type === "response") client.progress();
  }
  const endMs = client.nowMs + SERVES_WITHIN_MS;
  for (let number = 1; number <= client.nodes; number++) {
    for (;;) {
      const result = await client.call(number, (node) => take(node, 1), { what: "timestamps" });
      if (result.type === "response") break;
      assert(client.nowMs < endMs, "every node must hand out timestamps after the faults", { number });
      await client.sleep(100);
    }
  }
}

/** Usually few; sometimes so many that a window is used up. */
function countOf({ random }: Client): number {
  return random.chance(0.03) ? random.between(1, TIMESTAMPS_PER_REQUEST_MAX) : random.between(1, 20);
}

/** Moves the leadership at any time. */
async function usurp(client: Client): Promise<void> {
  while (!client.stopping) {
    await client.sleep(client.random.between(200, 2_500));
    await client.call(client.anyNode(), ({ node }) =>
      node.group.transferLeader(node.group.nodeId, { timeoutMs: 500 }).catch(() => undefined),
    );
  }
}

/** Writes, so that logs are trimmed and an absent node needs a snapshot. */
async function write(client: Client): Promise<void> {
  while (!client.stopping) {
    await client.sleep(1 + client.random.below(60));
    const request = PutRequest.make({ key: utf8(`k${client.random.below(20)}`), value: new Uint8Array(400) });
    await client.call(client.anyNode(), ({ node }) => node.coordination.kv.put(request), { what: "put" });
  }
}

function checkUnique(takings: readonly Taking[]): void {
  const sorted = [...takings].sort((a, b) => a.first - b.first);
  for (const [i, taking] of sorted.entries()) {
    const before = sorted[i - 1];
    if (before === undefined || before.last < taking.first) continue;
    throw new AssertionError(`a timestamp was handed out twice: ${text(before)} and ${text(taking)}`);
  }
}

function checkOrder(takings: readonly Taking[]): void {
  const begins = [...takings].sort((a, b) => a.begin - b.begin);
  const ends = [...takings].sort((a, b) => a.end - b.end);
  let highest: Taking | undefined; // among the calls that had ended
  let ended = 0;
  for (const taking of begins) {
    for (let next = ends[ended]; next !== undefined && next.end < taking.begin; next = ends[++ended]) {
      if (highest === undefined || next.last > highest.last) highest = next;
    }
    if (highest === undefined || highest.last < taking.first) continue;
    throw new AssertionError(`timestamps went back: ${text(taking)} began after ${text(highest)} had ended`);
  }
}

function text({ first, last, node, begin, end }: Taking): string {
  return `${first}–${last} of node ${node} (steps ${begin}–${end})`;
}

async function startNode(ports: Ports, config: NodeConfig): Promise<OracleNode> {
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), config);
  return { node, stopped: node.failed, close: () => node.close() };
}

/** Small limits, so that a short run sees checkpoints, trimmed logs and snapshots. */
function configOf(id: number, { nodes, consensus, lease = false }: OracleOptions): NodeConfig {
  const address = (member: number): string => `node-${member}:7401`;
  return {
    ...nodeDefaults,
    usesRelays: false,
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
    timings: { ...nodeDefaults.timings, electionMs: ELECTION_MS, leaseMs: lease ? LEASE_MS : 0 },
    walSegmentBytes: 64 * 1024,
    limits: { ...defaultLimits, diskReserveBytes: 256 * 1024, dirtyBytesMax: 8 * 1024, logRetentionBytes: 4 * 1024 },
  };
}

/** A node whose disk was damaged or wiped counts as a whole copy again. */
function isIntact(number: number, { node }: OracleNode): boolean {
  const { damaged, commit, configuration } = node.group.status();
  const member = configuration.members.find(({ id }) => id === number);
  const isBound = member?.role === "voter" && member.incarnation === node.incarnation;
  return !damaged && isBound && commit > 0 && configuration.outgoing.length === 0;
}
