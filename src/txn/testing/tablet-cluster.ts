/**
 * Tablets on simulated nodes, for tests of everything above tablets: real groups, stores and `TabletServer`s. A link
 * with delays calls the servers of other nodes. A call waits while its node is suspended, and is lost when the node
 * dies.
 * Owns    opening tablets, also after a split; a tablet map that is always up to date; timestamps for all nodes.
 * Leaves  faults, clocks, disks and the network of the groups to the simulator: `scenario` returns what `runSimulation`
 *         takes.
 *
 * tablet-cluster/at-most-once. A request is delivered at most once. Its sender gets one response, which is `unknown` if
 *     it times out.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import { type GroupId, groupId, type Incarnation, type NodeId, nodeId } from "../../base/ids.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { ConsensusEngine } from "../../config/node-config.ts";
import type { Configuration } from "../../consensus/contract/configuration.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import type { Group } from "../../group/group.ts";
import { compareEnds, containsKey, EVERY_KEY, type KeyRange } from "../../keyspace/key-range.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import { TabletStore } from "../../keyspace/tablet-store.ts";
import { NodeRuntime } from "../../node/node-runtime.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { currentVoters } from "../../sim/faults/current-voters.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import type { Scenario, SimulationPlan } from "../../sim/simulate.ts";
import { configOf, type Settings } from "../../sim/testing/group-scenario.ts";
import { nodeSimHost } from "../../sim/testing/sim-host.ts";
import { type MemoryEngine, memoryEngineOpener } from "../../storage/engine/memory-engine.ts";
import type { DeadlockMessage } from "../deadlock.ts";
import { RecoveryDriver } from "../recovery/recovery-driver.ts";
import type { TabletResult } from "../tablet/tablet-command.ts";
import { TabletMachine, type TabletQuery, type TabletReport } from "../tablet/tablet-machine.ts";
import { TabletServer } from "../tablet/tablet-server.ts";
import { metadataOf } from "../tablet/transaction-records.ts";
import type { Routing, TabletLink, TabletLocation } from "../tablet-link.ts";
import type { TabletRequest, TabletResponse } from "../tablet-protocol.ts";
import type { TxnLimits } from "../txn-limits.ts";

export interface TabletReplica {
  readonly tablet: GroupId;
  readonly group: Group<TabletResult, TabletQuery, TabletReport>;
  readonly machine: TabletMachine;
  readonly server: TabletServer;
}

export interface TabletClusterOptions {
  readonly nodes?: number;
  readonly consensus?: ConsensusEngine;
  /** The first keys of all tablets but the first, sorted. */
  readonly splits?: readonly string[];
  readonly limits?: TxnLimits;
  /** Settings of the nodes. */
  readonly settings?: Settings;
}

const FIRST_TABLET = 1_000;
const HOPS_MAX = 4;
const NO_LEADER: TabletResponse = { type: "unavailable", why: "no leader of the tablet was found" };

/** One run of a node, from its start to its death. */
export class TabletClusterNode {
  readonly number: NodeId;
  readonly ports: Ports;
  readonly cluster: TabletCluster;
  readonly runtime: NodeRuntime;
  readonly link: TabletLink;
  readonly timestamps: Timestamps;
  readonly recoveries: RecoveryDriver;
  readonly tablets = new Map<GroupId, TabletReplica>();
  readonly stopped: Promise<unknown>;
  readonly #engine: MemoryEngine;
  readonly #sharedEngine: SharedEngine;
  #opening: Promise<void> = Promise.resolve();

  constructor(cluster: TabletCluster, ports: Ports, parts: { runtime: NodeRuntime; engine: MemoryEngine }) {
    this.cluster = cluster;
    this.ports = ports;
    this.runtime = parts.runtime;
    this.number = parts.runtime.nodeId;
    this.stopped = parts.runtime.failed;
    this.#engine = parts.engine;
    this.#sharedEngine = new SharedEngine(parts.engine);
    this.link = new DirectLink(cluster, this);
    this.timestamps = cluster.timestampsOn(ports.clock);
    this.recoveries = new RecoveryDriver({ ...ports, link: this.link, timestamps: this.timestamps });
  }

  /** Sends a request from this node to the leader of the tablet with `key`. */
  call(key: string, request: TabletRequest, timeoutMs = 1_000): Promise<TabletResponse> {
    return new Promise((resolve) => void this.link.send(utf8(key), request, timeoutMs, resolve));
  }

  /** This node's replica of the tablet that holds `key`. */
  replica(key: string): TabletReplica {
    const found = [...this.tablets.values()].find(({ machine }) => containsKey(machine.state.range, utf8(key)));
    assert(found !== undefined, "a tablet of this node", { key });
    return found;
  }

  async open(tablet: GroupId, range: KeyRange, bootstrap: Configuration | undefined): Promise<void> {
    const { clock, kernels, observer } = this.ports;
    const { host } = this.runtime;
    const store = new TabletStore({ tablet, range, sharedEngine: this.#sharedEngine, kernels, clock });
    const children = {
      isKnown: (child: GroupId) => host.groups.includes(child) || host.hasDestroyed(child),
      onDurable: (child: GroupId) => {
        this.#opening = this.#opening.then(() => this.open(child, EVERY_KEY, undefined)); // its range is on disk
      },
    };
    const machine = new TabletMachine({ store, children });
    const group = await host.open(tablet, bootstrap === undefined ? { machine } : { machine, bootstrap });
    const { link, timestamps, recoveries } = this;
    const { limits } = this.cluster.options;
    const server = new TabletServer({
      ...{ tablet, group, machine, timestamps, link, recoveries, clock, kernels, observer },
      ...(limits === undefined ? {} : { limits }),
    });
    this.tablets.set(tablet, { tablet, group, machine, server });
  }

  /** Opens the tablets on disk that came from splits. */
  async openChildren(): Promise<void> {
    for (const { tablet } of this.#sharedEngine.tablets()) {
      if (!this.tablets.has(tablet)) await this.open(tablet, EVERY_KEY, undefined);
    }
  }

  async close(): Promise<void> {
    await this.#opening;
    this.recoveries.close();
    for (const { server } of this.tablets.values()) server.close();
    await this.runtime.close();
    await this.#engine.close();
  }
}

export class TabletCluster {
  readonly options: TabletClusterOptions;
  readonly size: number;
  /** The latest run of each node. */
  readonly nodes = new Map<NodeId, TabletClusterNode>();
  /** Receivers of deadlock messages, by process. */
  readonly gateways = new Map<number, (message: DeadlockMessage) => void>();
  readonly #ranges: readonly KeyRange[];
  readonly #incarnations = new Map<number, Incarnation>();
  #bootstrap: Configuration | undefined;
  #lastTimestamp = 0;

  constructor(options: TabletClusterOptions = {}) {
    this.options = options;
    this.size = options.nodes ?? 3;
    const ends = options.splits ?? [];
    this.#ranges = ["", ...ends].map((from, i) => {
      const to = ends[i];
      return { from: utf8(from), to: to === undefined ? undefined : utf8(to) };
    });
  }

  /** Returns the argument of `runSimulation`. The cluster is ready once every tablet has a leader. */
  scenario(seed: number, plan: Omit<SimulationPlan<TabletClusterNode>, "factory">): Scenario<TabletClusterNode> {
    return {
      seed,
      host: nodeSimHost,
      kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
      nodes: this.size,
      factory: { start: (ports, number) => this.start(ports, number) },
      isReady: () => this.#ranges.every((_, i) => this.leaderOf(groupId(FIRST_TABLET + i)) !== undefined),
      currentVoters: (running) =>
        [...(running[0]?.tablets.keys() ?? [])].flatMap((tablet) =>
          currentVoters(running.flatMap(({ tablets }) => tablets.get(tablet)?.group.status() ?? [])),
        ),
      ...plan,
    };
  }

  async start(ports: Ports, number: number): Promise<TabletClusterNode> {
    const { consensus = "raft", settings = {} } = this.options;
    const runtime = await NodeRuntime.open(ports, configOf(number, this.size, { ...settings, consensus }));
    try {
      this.#incarnations.set(number, runtime.identity.incarnation);
      while (this.#incarnations.size < this.size) await sleep(ports.clock, 5);
      const engine = (await memoryEngineOpener(ports).open("tablets")) as MemoryEngine; // it opens no other
      const node = new TabletClusterNode(this, ports, { runtime, engine });
      for (const [i, range] of this.#ranges.entries()) {
        await node.open(groupId(FIRST_TABLET + i), range, this.#configuration());
      }
      await node.openChildren();
      this.nodes.set(node.number, node);
      return node;
    } catch (error) {
      await runtime.close();
      throw error;
    }
  }

  #configuration(): Configuration {
    this.#bootstrap ??= {
      members: Array.from({ length: this.size }, (_, i) => {
        const incarnation = this.#incarnations.get(i + 1);
        assert(incarnation !== undefined, "all have a directory");
        const name = `n${i + 1}`;
        const id = nodeId(i + 1);
        return { id, incarnation, role: "voter", promote: false, name, address: `${name}:1`, clientUrls: [] };
      }),
      outgoing: [],
    };
    return this.#bootstrap;
  }

  /** The replica that leads the tablet and is ready, if there is one. */
  leaderOf(tablet: GroupId): TabletReplica | undefined {
    for (const node of this.nodes.values()) {
      const replica = node.tablets.get(tablet);
      if (replica?.group.isReadyLeader === true) return replica;
    }
    return undefined;
  }

  /** Above all timestamps that were issued before. */
  nextTimestamp(count = 1): Timestamp {
    const first = this.#lastTimestamp + 1;
    this.#lastTimestamp += count;
    return timestamp(first);
  }

  timestampsOn(clock: Clock): Timestamps {
    const take = async (count: number): Promise<Timestamp> => {
      await sleep(clock, LATENCY_MS);
      const first = this.nextTimestamp(count);
      await sleep(clock, LATENCY_MS);
      return first;
    };
    return { take, next: () => take(1), takeNow: () => undefined };
  }

  /** Every open replica, with its range and epoch. */
  locations(): readonly (TabletLocation & { readonly epoch: number })[] {
    return [...this.nodes.values()].flatMap(({ tablets }) =>
      [...tablets.values()].map(({ tablet, machine: { state } }) => {
        return { tablet: String(tablet), range: state.range, epoch: metadataOf(state).epoch };
      }),
    );
  }
}

const LATENCY_MS = 0.2;

class DirectLink implements TabletLink {
  readonly #cluster: TabletCluster;
  readonly #node: TabletClusterNode;
  readonly routing: Routing;

  constructor(cluster: TabletCluster, node: TabletClusterNode) {
    this.#cluster = cluster;
    this.#node = node;
    const newest = (fits: (range: KeyRange) => boolean): TabletLocation => {
      const locations = cluster.locations().filter(({ range }) => fits(range));
      const location = locations.toSorted((a, b) => b.epoch - a.epoch)[0];
      assert(location !== undefined, "every key is in a tablet");
      return location;
    };
    this.routing = {
      at: (key) => newest((range) => containsKey(range, key)),
      below: (end) => newest((range) => compareEnds(range.from, end) < 0 && compareEnds(range.to, end) >= 0),
    };
  }

  /** tablet-cluster/at-most-once */
  send(
    key: Uint8Array,
    request: TabletRequest,
    timeoutMs: number,
    done: (response: TabletResponse) => void,
  ): () => void {
    const { clock } = this.#node.ports;
    const tablet = groupId(Number(this.routing.at(key).tablet));
    const call: RoutedCall = {
      tablet,
      request,
      timeoutMs,
      tried: new Set(),
      end: () => undefined,
      cancel: () => undefined,
    };
    const timer = clock.timer(timeoutMs + (request.type === "lock" ? request.waitMs : 0), () => {
      call.cancel();
      call.end({ type: "unknown" });
    });
    call.end = (response) => {
      call.end = () => undefined;
      timer.cancel();
      done(response);
    };
    this.#sendTo(call, this.#node.tablets.get(tablet)?.server.leader ?? this.#node.number);
    return () => {
      call.end = () => undefined;
      timer.cancel();
      call.cancel();
    };
  }

  #sendTo(call: RoutedCall, to: NodeId): void {
    const target = this.#cluster.nodes.get(to);
    const localClock = this.#node.ports.clock;
    call.tried.add(to);
    if (target === undefined) return this.#next(call, undefined);
    const remoteClock = target.ports.clock;
    // A call on the same node has no delay.
    const deliver = (clock: Clock, run: () => void): void => {
      if (target === this.#node) run();
      else clock.timer(LATENCY_MS, run);
    };
    deliver(remoteClock, () => {
      const server = target.tablets.get(call.tablet)?.server;
      if (server === undefined || server.leader !== to) {
        const hint = server?.leader;
        localClock.timer(LATENCY_MS, () => this.#next(call, hint));
        return;
      }
      const cancel = server.handle(call.request, call.timeoutMs, (response) =>
        deliver(localClock, () => call.end(response)),
      );
      call.cancel = () => deliver(remoteClock, cancel);
    });
  }

  #next(call: RoutedCall, hint: NodeId | undefined): void {
    const { tried } = call;
    const other = [...this.#cluster.nodes.keys()].find((id) => !tried.has(id));
    const next = hint !== undefined && !tried.has(hint) ? hint : other;
    if (next === undefined || tried.size >= HOPS_MAX) call.end(NO_LEADER);
    else this.#sendTo(call, next);
  }

  notify(process: number, message: DeadlockMessage): void {
    this.#node.ports.clock.timer(LATENCY_MS, () => this.#cluster.gateways.get(process)?.(message));
  }
}

interface RoutedCall {
  readonly tablet: GroupId;
  readonly request: TabletRequest;
  readonly timeoutMs: number;
  readonly tried: Set<NodeId>;
  end: (response: TabletResponse) => void;
  cancel: () => void;
}
