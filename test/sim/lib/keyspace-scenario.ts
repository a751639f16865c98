/**
 * The keyspace on whole nodes under faults. Clients of several loads (`keyspace-loads.ts`) run transactions at any
 * node. Meanwhile an operator splits and moves tablets and drains nodes, tablets split because they have grown, and the
 * simulator injects faults.
 *
 * During the run the loads check what they read. Within `TIDY_WITHIN_MS` after the faults have ended, this must hold:
 *
 * - no change of a tablet is running, and each tablet has exactly the members that the directory names;
 * - the ranges of the replicas cover all keys without gaps, and are those of the directory;
 * - no intent, no run, no lock, no waiting transaction and no staged transaction remains;
 * - all replicas of a tablet have applied the same entries, and have equal contents (by digest);
 * - no node keeps a segment that none of its tablets lists;
 * - every node completes a transaction that involves all tablets.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../../src/base/assert.ts";
import { EMPTY_BYTES, equalBytes } from "../../../src/base/bytes.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { type GroupId, nodeId } from "../../../src/base/ids.ts";
import { defaultLimits } from "../../../src/config/limits.ts";
import { type ConsensusEngine, type NodeConfig, nodeDefaults } from "../../../src/config/node-config.ts";
import { type Configuration, incomingVoters } from "../../../src/consensus/contract/configuration.ts";
import { isDataOnly } from "../../../src/consensus/contract/learners.ts";
import type { Database } from "../../../src/database/database.ts";
import { encodeKey } from "../../../src/database/database-key.ts";
import { decodeValue, jsonValues } from "../../../src/database/value-codec.ts";
import { rangesOverlap } from "../../../src/keyspace/key-range.ts";
import { AlthingNode } from "../../../src/node/node.ts";
import type { Keyspace } from "../../../src/node/tablets/keyspace.ts";
import type { TabletReplica } from "../../../src/node/tablets/tablet-replicas.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import { deposingFaultKinds, type FaultKind } from "../../../src/sim/faults/faults.ts";
import { drawNetwork } from "../../../src/sim/faults/swarm.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import { simTimeZones } from "../../../src/sim/sim-time-zones.ts";
import type { Scenario } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import { World } from "../../../src/sim/world.ts";
import type { QueryThreadOptions } from "../../../src/sql/contract/query-threads.ts";
import type { SqlServerOptions } from "../../../src/sql/contract/sql-server-options.ts";
import type { SqlServer } from "../../../src/sql/contract/sql-session.ts";
import { LocalSqlServer } from "../../../src/sql/session/sql-server.ts";
import type { EngineOpener } from "../../../src/storage/engine/engine.ts";
import { memoryEngineOpener } from "../../../src/storage/engine/memory-engine.ts";
import type { TabletLink } from "../../../src/txn/tablet-link.ts";
import type { IsolationLevel, ReadResponse } from "../../../src/txn/transaction-service.ts";
import { type Load, type LoadName, loadNames, makeLoad } from "./keyspace-loads.ts";
import { checkCaught, lullMs } from "./stalls.ts";

export interface KeyspaceNode {
  readonly node: AlthingNode;
  readonly keyspace: Keyspace;
  readonly database: Database;
  readNow?(keys: readonly string[]): readonly unknown[] | undefined;
  readOnce?(keys: readonly string[]): Promise<readonly unknown[] | undefined>;
  readonly sql: SqlServer;
  readonly clock: Ports["clock"];
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

/** The operations of the operator during the run. */
export const operations = ["split", "move", "drain", "merge"] as const;
/** `gather`: a node transfers the leadership of its tablets to the oracle's node. */
export type Operation = (typeof operations)[number] | "gather";

export interface KeyspaceRunOptions
  extends Pick<SqlServerOptions, "batchSizes" | "changePages" | "catalogLeases" | "catalogLeaseCounts"> {
  readonly consensus: ConsensusEngine;
  readonly nodes?: number;
  readonly durationMs?: number;
  readonly loads?: readonly (LoadName | Load)[];
  /** The number of clients of each load. */
  readonly clients?: number;
  /**
   * The clients continue after the faults until so many steps have committed: faults may leave no majority for a whole
   * run.
   */
  readonly commitsMin?: number;
  /** The time for that. Default: `TIDY_WITHIN_MS`. */
  readonly commitsWithinMs?: number;
  /** How often a transaction uses the same row again. */
  readonly repeatChance?: number;
  readonly level?: IsolationLevel;
  /** Operations in random order, or an operator with a plan. */
  readonly operations?: readonly Operation[] | ((client: SimClient<KeyspaceNode>) => Promise<void>);
  readonly faults?: Scenario<KeyspaceNode>["faults"] | readonly FaultKind[];
  readonly tuning?: Parameters<typeof AlthingNode.open>[3];
  readonly awakeGroupsMax?: number;
  readonly writeBufferRowsMax?: number;
  /** Leaders have leases, and clients read what a node can serve immediately. */
  readonly readsNow?: boolean;
  /** Default: 400 with `readsNow`, otherwise no leases. */
  readonly leaseMs?: number;
  /** Clients read without a transaction where they can. */
  readonly readsOnce?: boolean;
  readonly network?: Scenario<KeyspaceNode>["network"];
  /** False: a cut link stays cut. Default true. */
  readonly usesRelays?: boolean;
  readonly observe?: Scenario<KeyspaceNode>["observe"];
  /** Other engines, for example slow ones. */
  readonly engines?: (ports: Ports, node: number) => EngineOpener;
  /** Default: all queries run on the node's thread, and a scan reads each tablet sequentially. */
  readonly queryThreads?: (ports: Ports) => QueryThreadOptions;
}

export interface Tally {
  committed: number;
  /** Those of them that began only after the faults, for `commitsMin`. */
  committedLate: number;
  aborted: number;
  unknown: number;
  /** The number of tablets at the end. */
  tablets: number;
  splits: number;
  moves: number;
  drains: number;
  merges: number;
  gathers: number;
  /** Reads without a transaction. */
  readsNow: number;
  /** By the nodes that run at the end. */
  flushedBytes: number;
  /** The time from the end of the faults until the checks above held. */
  tidyMs: number;
}

type Client = SimClient<KeyspaceNode>;

const ELECTION_MS = 500;
const LEASE_MS = 400;
/** Shorter than a run, so that old versions and records are garbage collected during the faults. */
const HISTORY_MS = 1_000;
/**
 * On the slowest links, DDL takes longer than `HISTORY_MS`, and would lose its snapshot in every attempt. With pages of
 * one row, loading the catalog alone would take 4 s.
 */
export const SLOW_HISTORY_MS = 4_000;
const TIDY_WITHIN_MS = 45_000;

/** All kinds of faults that a cluster survives if a majority of its disks is undamaged. */
export const keyspaceFaults: readonly FaultKind[] = [
  "crash",
  "pause",
  "partition",
  "clog",
  "reset",
  "clock-jump",
  "slow-disk",
  "stalled-disk",
  "sync-error",
  "full-disk",
  "wipe",
  "lost-directory",
  "kill-at-write",
];

/** Whether the simulator will draw a slow network for this seed: by default its slowest, with round trips of 50 ms. */
export const hasSlowLinks = (seed: number, meanMs = 10): boolean =>
  drawNetwork(new World(seed, nodeSimHost).prng.fork()).link.delayMeanMs > meanMs;

/**
 * What a seed runs: its number decides the engine, size, isolation level and form, so the number identifies the run.
 */
export function shapeOf(seed: number): KeyspaceRunOptions {
  const levels: readonly IsolationLevel[] = ["serializable", "serializable", "repeatable-read", "read-committed"];
  const isSlow = hasSlowLinks(seed);
  return {
    consensus: seed % 2 === 1 ? "raft" : "paxos",
    nodes: seed % 5 === 0 ? 5 : 3,
    level: levels[(seed >> 1) % levels.length] ?? "serializable",
    tuning: {
      commitForm: (seed >> 3) % 2 === 1 ? "staged" : "plain",
      controller: { historyMs: isSlow ? SLOW_HISTORY_MS : HISTORY_MS },
      ...(seed % 3 === 0 && !isSlow ? { pageRowsMax: 1 } : {}),
    },
    repeatChance: 0.3,
    faults: [...keyspaceFaults, ...deposingFaultKinds],
  };
}

/** What a seed ran before old versions were collected during the faults. The first seeds that found a bug mean this. */
export function firstShapeOf(seed: number): KeyspaceRunOptions {
  const { tuning, ...shape } = shapeOf(seed);
  const commitForm = tuning?.commitForm ?? "plain";
  return { ...shape, tuning: { commitForm }, repeatChance: 0, faults: keyspaceFaults };
}

/** Makes one run. A second run needs a second call. */
export function keyspaceScenario(
  seed: number,
  options: KeyspaceRunOptions,
): Scenario<KeyspaceNode> & { readonly tally: Tally } {
  const { nodes = 3, durationMs = 10_000, clients = 2, level = "serializable", repeatChance = 0 } = options;
  const loads = (options.loads ?? loadNames).map((load) =>
    typeof load === "string" ? makeLoad(load, { seed, level, repeatChance }) : load,
  );
  const tally: Tally = {
    committed: 0,
    committedLate: 0,
    aborted: 0,
    unknown: 0,
    tablets: 0,
    splits: 0,
    moves: 0,
    drains: 0,
    merges: 0,
    gathers: 0,
    readsNow: 0,
    flushedBytes: 0,
    tidyMs: 0,
  };
  const busy = loads.length * clients;
  const todo = options.operations ?? operations;
  let left = busy; // load clients that have not ended
  /** The keyspace of each node's latest process, also if that has ended. */
  const latest = new Map<number, Keyspace>();
  const client = async (c: Client): Promise<void> => {
    const beganMs = c.nowMs;
    const lull = (): number => lullMs(c, seed, beganMs);
    if (c.number > busy) return await (typeof todo === "function" ? todo(c) : operate(c, todo, tally, lull));
    const load = loads[c.number % loads.length];
    assert(load !== undefined, "each client has a load");
    while (!c.stopping) {
      await c.sleep(lull() + 1 + c.random.below(60));
      tally[await load.step(c)]++;
    }
    for (const fromMs = c.nowMs; tally.committed < (options.commitsMin ?? 0);) {
      assert(
        c.nowMs - fromMs < (options.commitsWithinMs ?? TIDY_WITHIN_MS),
        "clients commit, soon after the faults",
        tally,
      );
      await c.sleep(1 + c.random.below(60));
      const how = await load.step(c);
      tally[how]++;
      if (how === "committed") tally.committedLate++;
    }
    left--;
    if (c.number === 1) await end(c, { loads, tally, isQuiet: () => left === 0 });
  };
  return {
    tally,
    seed,
    nodes,
    durationMs,
    clients: busy + (todo.length > 0 ? 1 : 0),
    client,
    host: nodeSimHost,
    kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
    factory: {
      start: async (ports, number) => {
        const started = await startNode(ports, configOf(number, nodes, options), options, () => tally.readsNow++);
        latest.set(number, started.keyspace);
        return started;
      },
    },
    isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
    isRepaired: (number, { node, keyspace }) =>
      isIntact(number, node, node.group) &&
      declaredHere(keyspace, number).every((r) => r && isIntact(number, node, r.group)) &&
      !isLeavingVoter(keyspace, number, [...latest.values()]),
    // Includes configurations that are not committed yet: a node that has one in its log already uses it, and of two
    // voters neither may be lost. Also includes declared ones, because Paxos does not tell which configuration is about
    // to be chosen.
    currentVoters: (running) => [
      ...running
        .flatMap(({ node, keyspace }) => [node.group, ...[...keyspace.replicas].map(({ group }) => group)])
        .map((group) => group.status().configuration)
        .flatMap((configuration) => [incomingVoters(configuration), configuration.outgoing])
        .filter((voters) => voters.length > 0),
      ...running.flatMap(({ keyspace }) => keyspace.maps.descriptors.map(({ replicas }) => replicas)),
    ],
    faults: isKinds(options.faults)
      ? {
          kinds: options.faults,
          meanGapMs: 1_200,
          electionMs: 2 * ELECTION_MS,
          directories: ["wal", "meta", "tablets", "groups.d"],
          rotPrefix: "wal/",
        }
      : (options.faults ?? "none"),
    healWithinMs: 40_000,
    ...(options.network === undefined ? {} : { network: options.network }),
    ...(options.observe === undefined ? {} : { observe: options.observe }),
    check: () => {
      for (const load of loads) load.check();
    },
  };
}

function isKinds(faults: KeyspaceRunOptions["faults"]): faults is readonly FaultKind[] {
  return Array.isArray(faults) && faults.every((kind) => typeof kind === "string");
}

// ── The operator ──

/**
 * The operator pauses while no step of a client has ended for so long. Each new leader of a tablet restarts the timeout
 * of a dead gateway's large transaction, so endless moves would keep its locks forever.
 */
const OPERATOR_PAUSES_AFTER_MS = 15_000;

async function operate(client: Client, todo: readonly Operation[], tally: Tally, lull: () => number): Promise<void> {
  let [steps, steppedMs] = [0, client.nowMs];
  while (!client.stopping) {
    await client.sleep(lull() + client.random.between(100, 1_500));
    const ended = tally.committed + tally.aborted + tally.unknown;
    if (ended > steps) [steps, steppedMs] = [ended, client.nowMs];
    if (client.nowMs - steppedMs > OPERATOR_PAUSES_AFTER_MS) continue;
    const doing = client.random.pick(todo);
    await client.call(client.anyNode(), async (at) => {
      try {
        if (await operateOnce(client, doing, at)) tally[`${doing}s`]++;
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error; // rejected or given up: the operator may try again
        checkCaught(client, error);
      }
    });
  }
  // A node that is drained at the end stays drained: its tablets move elsewhere, or stay where they are.
}

async function operateOnce(
  { random, nodes }: Client,
  doing: Operation,
  { node, keyspace }: KeyspaceNode,
): Promise<boolean> {
  const { admin } = keyspace;
  const tablets = await admin.tablets();
  if (tablets.length === 0) return false;
  const { tablet } = random.pick(tablets);
  switch (doing) {
    case "split": {
      if (tablets.length > 12) return false;
      if (random.chance(0.3)) await admin.split(tablet, undefined);
      else {
        const key = random.pick([
          "account/06",
          "list/k1",
          "list/k3",
          "register/k2",
          "counter",
          `account/${random.below(12)}`,
        ]);
        const at = encodeKey("split", key, 1_000);
        const holder = tablets.find(({ range }) => range.to === undefined || Buffer.compare(at, range.to) < 0);
        if (holder !== undefined) await admin.split(holder.tablet, at);
      }
      return true;
    }
    case "move": {
      const all = Array.from({ length: nodes }, (_, i) => nodeId(i + 1));
      await admin.move(tablet, random.chance(0.2) ? [] : random.shuffle(all).slice(0, 3));
      return true;
    }
    case "merge":
      await admin.merge(tablet);
      return true;
    case "gather": {
      const { leader, nodeId: self } = node.group;
      const led = [...keyspace.replicas].filter(({ group }) => group.isLeader);
      if (leader === undefined || leader === self) return false;
      await Promise.all(led.map(({ group }) => group.transferLeader(leader)));
      return led.length > 0;
    }
    case "drain": {
      const views = admin.nodes();
      const drained = views.filter((view) => view.drained);
      const back = drained[0];
      if (back !== undefined) await admin.drain(back.node, false);
      else await admin.drain(random.pick(views).node, true, { force: true });
      return true;
    }
  }
}

// ── The end ──

async function end(
  client: Client,
  {
    loads,
    tally,
    isQuiet,
  }: { readonly loads: readonly Load[]; readonly tally: Tally; readonly isQuiet: () => boolean },
): Promise<void> {
  const beganMs = client.nowMs;
  const untilTrue = async (what: string, done: () => Promise<string | undefined>): Promise<void> => {
    for (;;) {
      const why = await done();
      if (why === undefined) return;
      assert(client.nowMs - beganMs < TIDY_WITHIN_MS, `${what}, soon after the faults: ${why}`);
      await client.sleep(200);
    }
  };
  await untilTrue("the clients end", async () => (isQuiet() ? undefined : "some are at work"));
  for (const load of loads) {
    await untilTrue("every key is served", async () => ((await load.last(client)) ? undefined : "a load cannot look"));
  }
  for (let node = 1; node <= client.nodes; node++) {
    await untilTrue("every node serves every tablet", async () => {
      const call = await client.call(node, (at) => visit(at), { timeoutMs: 20_000 });
      if (call.type === "response") tally.flushedBytes += call.value;
      return call.type === "response"
        ? undefined
        : `node ${node}: ${call.type === "error" ? String(call.error) : call.type}`;
    });
  }
  await untilTrue("all is tidy", async () => {
    const views: ReplicaView[] = [];
    for (let node = 1; node <= client.nodes; node++) {
      const call = await client.call(node, async (at) => ({ views: await viewsOf(node, at), unused: unusedOf(at) }));
      if (call.type !== "response") return `node ${node} does not answer`;
      views.push(...call.value.views);
      if (call.value.unused > 0) return `node ${node} has ${call.value.unused} unused segments`;
    }
    const call = await client.call(client.anyNode(), ({ keyspace }) => declared(keyspace));
    // A node that has just started may not have replayed the directory yet.
    if (call.type !== "response" || call.value.length === 0) return "no node reports what is declared";
    tally.tablets = call.value.length;
    return untidy(call.value, views);
  });
  tally.tidyMs = client.nowMs - beganMs;
}

/** One transaction that reads the first key of each tablet and writes to it. Returns the node's flushed bytes. */
async function visit({ keyspace, database }: KeyspaceNode): Promise<number> {
  const tablets = await keyspace.admin.tablets();
  const starts = tablets.map(({ range }) => range.from).filter((from) => from.length > 0);
  const raw = keyspace.service.begin({ level: "serializable" });
  const read = await raw.run([], { type: "read", keys: starts });
  assert(read.type === "values" || read.type === "failed", "the read was answered", read);
  if (read.type === "failed") {
    raw.abort();
    throw new AlthingError("TXN_RETRY", "Cannot visit the tablets: a read failed");
  }
  const outcome = await raw.commit(starts.map((key, i) => ({ key, value: read.values[i] })));
  if (outcome.type !== "committed") throw new AlthingError("TXN_RETRY", `Cannot visit the tablets: ${outcome.type}`);
  await database.put("visited", 1);
  return keyspace.runCounts.flushedBytes;
}

type Declared = Awaited<ReturnType<typeof declared>>[number];

const declared = async (keyspace: Keyspace) => await keyspace.admin.tablets();

interface ReplicaView {
  readonly node: number;
  readonly tablet: GroupId;
  readonly applied: number;
  readonly digest: string;
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
  readonly epoch: number;
  readonly intents: number;
  readonly staging: number;
  readonly runs: number;
}

async function viewsOf(node: number, { keyspace }: KeyspaceNode): Promise<readonly ReplicaView[]> {
  const views = [...keyspace.replicas]
    .filter(({ store }) => store.isReady)
    .map(async ({ tablet, group, machine, store }): Promise<ReplicaView> => {
      const facts = machine.query({ type: "metadata" });
      const intents = machine.query({ type: "intents", from: EMPTY_BYTES, limit: 10 });
      const staging = machine.query({ type: "staging", limit: 10 });
      assert(
        facts.type === "metadata" && intents.type === "intents" && staging.type === "staging",
        "answers to questions",
      );
      const { from, to } = facts.range;
      const { applied } = group;
      const { crc, rows } = await store.digest();
      const counts = { intents: intents.intents.length, staging: staging.transactions.length, runs: store.runs.length };
      return { node, tablet, applied, digest: `${crc}/${rows}`, from, to, epoch: facts.epoch, ...counts };
    });
  return await Promise.all(views);
}

function unusedOf({ keyspace: { sharedEngine } }: KeyspaceNode): number {
  const used = new Set(sharedEngine?.tablets().flatMap(({ segments }) => segments));
  return (sharedEngine?.segments.count ?? 0) - used.size;
}

/** Returns the first thing that is not as it should be. */
function untidy(tablets: readonly Declared[], views: readonly ReplicaView[]): string | undefined {
  let next: Uint8Array | undefined = EMPTY_BYTES;
  for (const { tablet, range, replicas, change, leading, epoch } of tablets) {
    assert(next !== undefined && equalBytes(range.from, next), "the map tiles the keys", { tablet, range, next });
    next = range.to;
    if (change !== undefined) return `tablet ${tablet} has a ${change.type} under way`;
    if (leading === undefined) return `tablet ${tablet} has no leader who answers`;
    const members = leading.members.map(({ id, role }) => `${id}${role === "voter" ? "" : "?"}`).join();
    const wanted = replicas.toSorted((a, b) => a - b).join();
    if (members !== wanted) return `tablet ${tablet} has members ${members}, not ${wanted}`;
    const { locks, waiting, intents } = leading;
    if (locks + waiting + intents > 0) return `tablet ${tablet} holds ${JSON.stringify({ locks, waiting, intents })}`;
    const here = views.filter((view) => view.tablet === tablet);
    const at = here.map(({ node }) => node).join();
    if (at !== wanted) return `tablet ${tablet} is at ${at}, not at ${wanted}`;
    const [first] = here;
    for (const view of here) {
      const name = `tablet ${tablet} at node ${view.node}`;
      const sameEnd =
        view.to === undefined ? range.to === undefined : range.to !== undefined && equalBytes(view.to, range.to);
      if (!equalBytes(view.from, range.from) || !sameEnd || view.epoch !== epoch) return `${name} has another range`;
      if (view.intents + view.staging > 0) return `${name} has ${view.intents} intents, ${view.staging} staged`;
      if (view.runs > 0) return `${name} has ${view.runs} provisional runs`;
      if (view.applied !== first?.applied) return `${name} has applied ${view.applied}, not ${first?.applied}`;
      assert(view.digest === first.digest, "replicas that have applied the same hold the same", { first, view });
    }
  }
  assert(next === undefined, "the map covers all keys", { next });
  const stray = views.find(({ tablet }) => !tablets.some((one) => one.tablet === tablet));
  return stray === undefined ? undefined : `tablet ${stray.tablet} at node ${stray.node} is in no map`;
}

// ── Nodes ──

/** sim/well-formed-requests. The gateway retries a malformed request, so its timeout would pass for a fault's effect. */
function wellFormed(link: TabletLink): TabletLink {
  const send = link.send.bind(link);
  link.send = (key, request, timeoutMs, done) =>
    send(key, request, timeoutMs, (response) => {
      const isMalformed = response.type === "unavailable" && response.why.startsWith("malformed");
      assert(!isMalformed, "sim/well-formed-requests: no tablet rejects a request's form", { request, response });
      done(response);
    });
  return link;
}

async function startNode(
  ports: Ports,
  config: NodeConfig,
  {
    tuning = {},
    engines = memoryEngineOpener,
    queryThreads,
    readsNow = false,
    readsOnce = false,
    ...options
  }: KeyspaceRunOptions,
  answered: () => void,
): Promise<KeyspaceNode> {
  const splits = { spareNodes: 0, splitBytes: 12 * 1024, splitRequestsPerSecond: 400, mergeBytes: 0 };
  const controller = { ...splits, ...tuning.controller };
  const watchedLink = (link: TabletLink): TabletLink => (tuning.watchedLink ?? ((same) => same))(wellFormed(link));
  const node = await AlthingNode.open(ports, engines(ports, config.id), config, { ...tuning, controller, watchedLink });
  const { keyspace } = node;
  assert(keyspace !== undefined, "a node with a keyspace");
  // Does nothing before the first session.
  const sql = new LocalSqlServer({
    transactions: keyspace.service,
    features: node.version,
    clock: ports.clock,
    random: ports.random,
    kernels: ports.kernels,
    timeZones: simTimeZones,
    observer: ports.observer,
    node: config.id,
    firstDatabase: { name: "althing", owner: "althing" },
    queryThreads: queryThreads?.(ports),
    scanThreads: queryThreads === undefined ? 1 : 3,
    plainRows: 1,
    analyzeMs: 1_000,
    backfillBatchRows: 1,
    ...(options.changePages && { changePages: options.changePages }),
    ...(options.batchSizes && { batchSizes: options.batchSizes, disk: ports.disk }),
    catalogLeases: options.catalogLeases,
    catalogLeaseCounts: options.catalogLeaseCounts,
    placement: (range) =>
      keyspace.descriptors
        .filter((tablet) => rangesOverlap(tablet.range, range))
        .map(({ tablet, range: { from }, replicas }) => ({ tablet, from, nodes: replicas })),
  });
  const close = async (): Promise<void> => {
    await sql.close();
    await node.close();
  };
  const running = { node, keyspace, database: keyspace.database, sql, clock: ports.clock, stopped: node.failed, close };
  const { service } = keyspace;
  const keysOf = (names: readonly string[]): readonly Uint8Array[] =>
    names.map((name) => encodeKey("get", name, service.limits.keyBytesMax));
  const readNow: KeyspaceNode["readNow"] = (names) =>
    valuesOf(service.readNow?.({ type: "read", keys: keysOf(names) }), answered);
  const readOnce: KeyspaceNode["readOnce"] = async (names) =>
    valuesOf(await service.readOnce?.(keysOf(names)), answered);
  return { ...running, ...(readsNow ? { readNow } : {}), ...(readsOnce ? { readOnce } : {}) };
}

function valuesOf(answer: ReadResponse | undefined, answered: () => void): readonly unknown[] | undefined {
  if (answer?.type !== "values") return undefined;
  answered();
  return answer.values.map((bytes) => (bytes === undefined ? undefined : decodeValue("get", jsonValues, bytes)));
}

/** Small limits, so that even a short run contains checkpoints, trimmed logs and snapshots. */
export function configOf(id: number, nodes: number, options: KeyspaceRunOptions): NodeConfig {
  const { consensus, readsNow = false, awakeGroupsMax = defaultLimits.awakeGroupsMax } = options;
  const address = (member: number): string => `node-${member}:7401`;
  return {
    ...nodeDefaults,
    usesRelays: options.usesRelays ?? true,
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
    timings: {
      ...nodeDefaults.timings,
      electionMs: ELECTION_MS,
      leaseMs: options.leaseMs ?? (readsNow ? LEASE_MS : 0),
    },
    walSegmentBytes: 64 * 1024,
    limits: {
      ...defaultLimits,
      diskReserveBytes: 256 * 1024,
      dirtyBytesMax: 8 * 1024,
      logRetentionBytes: 4 * 1024,
      awakeGroupsMax,
      writeBufferRowsMax: options.writeBufferRowsMax ?? defaultLimits.writeBufferRowsMax,
    },
  };
}

/** The replicas that the directory wants on this node; undefined for each one that is missing. */
function declaredHere(keyspace: Keyspace, number: number): readonly (TabletReplica | undefined)[] {
  const here = new Map([...keyspace.replicas].map((replica) => [replica.tablet, replica]));
  return keyspace.maps.descriptors
    .filter(({ replicas }) => replicas.includes(nodeId(number)))
    .map(({ tablet }) => here.get(tablet));
}

/** A tablet that is declared to move away from the node still needs its vote until the group has removed it. */
function isLeavingVoter(keyspace: Keyspace, number: number, all: readonly Keyspace[]): boolean {
  const votes = (configuration: Configuration): boolean =>
    [...incomingVoters(configuration), ...configuration.outgoing].includes(nodeId(number));
  const declared = new Set(declaredHere(keyspace, number).map((replica) => replica?.tablet));
  return all
    .flatMap(({ replicas }) => [...replicas])
    .some(({ tablet, group }) => !declared.has(tablet) && votes(group.status().configuration));
}

/** True if a node whose disk was damaged or wiped has a complete copy of a group again. */
function isIntact(
  number: number,
  { incarnation, group: meta }: AlthingNode,
  group: Pick<AlthingNode["group"], "status">,
): boolean {
  const { damaged, commit, configuration } = group.status();
  const member = configuration.members.find(({ id }) => id === number);
  const isBound =
    member?.incarnation === incarnation &&
    (member.role === "voter" || (group === meta && isDataOnly(configuration, member)));
  return !damaged && isBound && commit > 0 && configuration.outgoing.length === 0;
}
