/**
 * A replicated group under faults, with the production parts of `node/`. Clients append unique numbers to lists and
 * read them. At the end this is checked: no acknowledged write is lost, none is executed twice, reads return everything
 * that was acknowledged before they began, all replicas are equal, and no log is damaged unless a disk was. A crash
 * alone must never leave a damaged log.
 */
import { crc32 } from "node:zlib";
import { groupId } from "../../base/ids.ts";
import { defaultLimits, defaultTimings, type Limits, type Timings } from "../../config/limits.ts";
import { type NodeConfig, nodeDefaults } from "../../config/node-config.ts";
import type { QuorumSpec } from "../../consensus/quorum/quorum-spec.ts";
import type { GroupHandle } from "../../group/handle.ts";
import { NodeRuntime } from "../../node/node-runtime.ts";
import { sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { currentVoters } from "../faults/current-voters.ts";
import type { SimClient } from "../sim-client.ts";
import { simKernels } from "../sim-kernels.ts";
import type { Scenario } from "../simulate.ts";
import { type Appended, AppendMachine, appendCommand } from "./append-machine.ts";

export interface GroupNode {
  readonly runtime: NodeRuntime;
  readonly group: GroupHandle<Appended, number, readonly number[]>;
  readonly machine: AppendMachine;
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

const GROUP = groupId(7);
/** Faults that corrupt or lose durable data. */
const corruptingFaults = ["fault-rot", "fault-lost-directory"] as const;
/** The time limit after the faults until every node has had a command acknowledged. */
const SERVES_WITHIN_MS = 20_000;
const LONG_TIMEOUT_MS = 10_000;
/** The duration of each step in which a restored state is written. The group continues between the steps. */
const RESTORED_PART_MS = 0.5;

/** A run's overrides of the node configuration. */
export interface Settings {
  readonly consensus?: NodeConfig["consensus"];
  readonly quorums?: QuorumSpec;
  /** Nodes that keep the log but no state. */
  readonly acceptors?: readonly number[];
  readonly sessionsMax?: number;
  readonly limits?: Partial<Limits>;
  readonly timings?: Partial<Timings>;
  readonly snapshotBytesPerSecond?: number;
}

/** Nodes with a number above `founders` wait until a member adds them. */
export function configOf(node: number, founders: number, settings: Settings = {}): NodeConfig {
  const { limits, timings, acceptors = [], ...rest } = settings;
  const initialMembers = Array.from({ length: founders }, (_, i) => ({
    id: i + 1,
    name: `n${i + 1}`,
    address: `n${i + 1}:1`,
    clientUrls: [],
    acceptor: acceptors.includes(i + 1),
  }));
  return {
    ...nodeDefaults,
    usesRelays: false,
    ...rest,
    acceptor: acceptors.includes(node),
    id: node,
    name: `n${node}`,
    peerListen: `n${node}:1`,
    clientUrls: [],
    initialMembers: node > founders ? undefined : initialMembers,
    walSegmentBytes: 64 * 1024,
    limits: {
      ...defaultLimits,
      diskReserveBytes: 256 * 1024,
      dirtyBytesMax: 8 * 1024,
      logRetentionBytes: 4 * 1024,
      ...limits,
    },
    timings: { ...defaultTimings, ...timings },
  };
}

export async function startGroupNode(ports: Ports, config: NodeConfig): Promise<GroupNode> {
  const runtime = await NodeRuntime.open(ports, config);
  try {
    const machine = new AppendMachine(() => sleep(ports.clock, RESTORED_PART_MS));
    const group =
      config.acceptor === true
        ? runtime.openAcceptor<Appended, number, readonly number[]>(GROUP, { directory: "group" })
        : await runtime.openGroup(GROUP, { directory: "group", machine });
    return {
      runtime,
      group,
      machine,
      stopped: runtime.failed,
      async close() {
        await group.close();
        await runtime.close();
      },
    };
  } catch (error) {
    await runtime.close();
    throw error;
  }
}

interface Acknowledged {
  readonly key: number;
  readonly value: number;
  readonly position: number;
  readonly byMs: number;
}

export interface GroupScenarioOptions {
  readonly nodes?: number;
  /** Nodes 1 to `founders` form the cluster; the others wait to be added. Default: all. */
  readonly founders?: number;
  /** Default: the default of every node. */
  readonly consensus?: NodeConfig["consensus"];
  readonly durationMs?: number;
  readonly clients?: number;
  readonly pauseMs?: number;
  /** The client's timeout for a response. Default 5 s. */
  readonly timeoutMs?: number;
  /** The number of clients that wait longer than any fault lasts. Default: none. */
  readonly longTimeoutClients?: number;
  readonly faults?: Scenario<GroupNode>["faults"];
  readonly network?: Scenario<GroupNode>["network"];
  readonly disk?: Scenario<GroupNode>["disk"];
  readonly settings?: Settings;
  readonly readLevel?: "linearizable" | "lease";
  /** The number of lists; each is one chunk of a snapshot. Default 3. */
  readonly keys?: number;
  /** Extra bytes in each command. */
  readonly paddingBytes?: number;
  /** An additional client that acts as an operator: it changes members and transfers the leadership. */
  readonly operator?: (client: SimClient<GroupNode>) => Promise<void>;
  /** The nodes that must serve and be equal in the end. Default: all. */
  readonly serving?: readonly number[];
  readonly observe?: Scenario<GroupNode>["observe"];
  /** Further checks at the end. */
  readonly check?: Scenario<GroupNode>["check"];
}

export function groupScenario(
  seed: number,
  options: GroupScenarioOptions = {},
): Scenario<GroupNode> & { acknowledged: Acknowledged[] } {
  const nodes = options.nodes ?? 3;
  const clients = options.clients ?? 4;
  const { consensus = nodeDefaults.consensus } = options;
  const settings: Settings = { consensus, ...options.settings };
  const { acceptors = [] } = settings;
  const serving =
    options.serving ?? Array.from({ length: nodes }, (_, i) => i + 1).filter((node) => !acceptors.includes(node));
  const acknowledged: Acknowledged[] = [];
  const rejected = new Set<number>();
  const sent = new Set<number>();
  let next = 1;
  /** Returns true if the write was acknowledged. */
  const append = async (c: SimClient<GroupNode>, node: number, key: number): Promise<boolean> => {
    const value = next++;
    sent.add(value);
    const command = appendCommand(key, value, options.paddingBytes);
    const timeout = c.number <= (options.longTimeoutClients ?? 0) ? { timeoutMs: LONG_TIMEOUT_MS } : {};
    const call = await c.call(node, ({ group }) => group.propose(command), timeout);
    if (call.type === "response" && call.value.type === "rejected") rejected.add(value);
    if (call.type !== "response" || call.value.type !== "committed") return false;
    acknowledged.push({ key, value, position: call.value.result.position, byMs: c.nowMs });
    return true;
  };
  const client = async (c: SimClient<GroupNode>): Promise<void> => {
    while (!c.stopping) {
      await c.sleep(c.random.below((options.pauseMs ?? 50) * 2) + 1);
      const key = c.random.below(options.keys ?? 3);
      const node = c.anyNode();
      if (c.random.chance(0.6)) {
        if (await append(c, node, key)) c.progress();
      } else {
        const startedMs = c.nowMs;
        const call = await c.call(node, ({ group }) => group.read(key, { level: options.readLevel ?? "linearizable" }));
        if (call.type !== "response") continue;
        c.progress();
        const list = call.value;
        for (const a of acknowledged) {
          if (a.key !== key || a.byMs > startedMs) continue;
          if (list[a.position] !== a.value)
            throw new Error(`stale read: ${a.value} was acknowledged at ${a.byMs} ms, read began ${startedMs} ms`);
        }
      }
    }
    if (c.number === 1) for (const node of serving) await visit(c, node);
  };
  /** The faults are over, so now every node must serve. */
  const visit = async (c: SimClient<GroupNode>, node: number): Promise<void> => {
    const untilMs = c.nowMs + SERVES_WITHIN_MS;
    while (!(await append(c, node, 0))) {
      if (c.nowMs > untilMs) throw new Error(`node ${node} does not serve after the faults`);
      await c.sleep(100);
    }
  };
  return {
    acknowledged,
    seed,
    nodes,
    durationMs: options.durationMs ?? 20_000,
    clientOptions: { timeoutMs: options.timeoutMs ?? 5_000 },
    clients: clients + (options.operator === undefined ? 0 : 1),
    client: (c) => (c.number > clients && options.operator !== undefined ? options.operator(c) : client(c)),
    host: {
      drain: () => new Promise((resolve) => setImmediate(resolve)),
      watchRejections: (report) => {
        process.on("unhandledRejection", report);
        return () => void process.off("unhandledRejection", report);
      },
    },
    kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
    factory: {
      start: (ports, node) => startGroupNode(ports, configOf(node, options.founders ?? nodes, settings)),
    },
    isReady: (running) => {
      if (running.length < nodes || !running.some((n) => n.group.isReadyLeader)) return false;
      if (acknowledged.length === 0) return true; // at the start, nodes that will be added later have no data yet
      const applied = running.filter((n) => serving.includes(n.group.nodeId)).map((n) => n.group.applied);
      return Math.max(...applied) - Math.min(...applied) < 20;
    },
    currentVoters: (running) => currentVoters(running.map(({ group }) => group.status())),
    isRepaired: (node, instance) => {
      const status = instance.group.status();
      const me = status.configuration.members.find((m) => m.id === node);
      const bound = me?.incarnation === instance.runtime.identity.incarnation;
      return (
        !status.damaged &&
        me?.role === "voter" &&
        bound &&
        status.commit > 0 &&
        status.configuration.outgoing.length === 0
      );
    },
    faults: options.faults ?? { rotPrefix: "wal/", meanGapMs: 1_500, electionMs: 1_000 },
    network: options.network ?? {},
    ...(options.disk === undefined ? {} : { disk: options.disk }),
    ...(options.observe === undefined ? {} : { observe: options.observe }),
    check: async (run) => {
      const running = run.nodes.filter((n) => !acceptors.includes(n.group.nodeId));
      await options.check?.(run);
      const counts = run.trace.counts;
      const isCorrupted = corruptingFaults.some((type) => (counts.get(type) ?? 0) > 0);
      if (!isCorrupted && (counts.get("log-damaged") ?? 0) > 0) throw new Error("a log is damaged, and no disk was");
      const seen = new Set<number>();
      const furthest = [...running].sort((a, b) => b.group.applied - a.group.applied)[0]?.machine.lists;
      for (const { machine } of running) {
        for (const [key, list] of machine.lists) {
          const longest = furthest?.get(key) ?? [];
          const isPrefix = list.every((value, i) => longest[i] === value);
          if (!isPrefix) throw new Error(`replicas differ at ${key}:\n${list.join()}\n${longest.join()}`);
        }
      }
      for (const [, list] of furthest ?? []) {
        for (const value of list) {
          if (seen.has(value)) throw new Error(`${value} was executed twice`);
          if (!sent.has(value)) throw new Error(`${value} was never proposed`);
          if (rejected.has(value)) throw new Error(`${value} was rejected, and executed`);
          seen.add(value);
        }
      }
      for (const a of acknowledged) {
        if (furthest?.get(a.key)?.[a.position] !== a.value)
          throw new Error(`lost: ${a.value} at ${a.position} of ${a.key}`);
      }
    },
  };
}
