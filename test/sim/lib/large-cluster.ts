/** A simulated cluster of any size with the default limits and timings, for stories and for `npm run bench scale`. */
import { crc32 } from "node:zlib";
import { assert } from "../../../src/base/assert.ts";
import { type ConsensusEngine, type NodeConfig, nodeDefaults } from "../../../src/config/node-config.ts";
import { AlthingNode } from "../../../src/node/node.ts";
import type { Keyspace, KeyspaceTuning } from "../../../src/node/tablets/keyspace.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import { defaultDisk } from "../../../src/sim/disk/sim-disk.ts";
import { defaultNetwork } from "../../../src/sim/network/sim-network.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import { simTimeZones } from "../../../src/sim/sim-time-zones.ts";
import { runSimulation, type Scenario } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import type { SqlServer } from "../../../src/sql/contract/sql-session.ts";
import { LocalSqlServer } from "../../../src/sql/session/sql-server.ts";
import { memoryEngineOpener } from "../../../src/storage/engine/memory-engine.ts";
import { configOf } from "./keyspace-scenario.ts";
import { NodeMeter } from "./metered-node.ts";

export interface LargeNode {
  readonly node: AlthingNode;
  readonly keyspace: Keyspace;
  readonly database: Keyspace["database"];
  readonly sql: SqlServer;
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

export type LargeClient = SimClient<LargeNode>;

export interface LargeClusterOptions extends Pick<Scenario<LargeNode>, "observe"> {
  readonly nodes: number;
  /** The nodes above this number wait to be added. Default: all nodes. */
  readonly initialNodes?: number;
  readonly consensus?: ConsensusEngine;
  readonly clusterVersionMax?: number;
  readonly seed?: number;
  readonly tuning?: KeyspaceTuning;
  /** Their times count from the start of the story. All faults end after `durationMs`. */
  readonly faults?: { readonly plan: NonNullable<Scenario<LargeNode>["faults"]>; readonly durationMs: number };
  /** Runs before each start of a node. */
  readonly prepare?: (ports: Ports, node: number) => Promise<void>;
}

const STORY_MS = 600_000;

/** Runs `story` once the cluster has a leader, and returns its result. `meters[0]` belongs to node 1. */
export async function runLargeCluster<T>(
  options: LargeClusterOptions,
  story: (client: LargeClient, meters: readonly NodeMeter[]) => Promise<T>,
): Promise<T> {
  const { nodes, seed = 1, faults, observe } = options;
  const meters = Array.from({ length: nodes }, () => new NodeMeter());
  const results: T[] = [];
  await runSimulation<LargeNode>({
    ...{ seed, nodes, host: nodeSimHost, network: defaultNetwork, disk: defaultDisk },
    kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
    factory: {
      start: async (ports, id) => {
        await options.prepare?.(ports, id);
        const network = meters[id - 1]?.network(ports.network) ?? ports.network;
        return await startNode({ ...ports, network }, largeConfig(id, options), options.tuning);
      },
    },
    isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
    readyWithinMs: STORY_MS,
    faults: faults?.plan ?? "none",
    durationMs: faults?.durationMs ?? 0,
    clients: 1,
    client: async (client) => void results.push(await story(client, meters)),
    clientsEndWithinMs: STORY_MS,
    ...(observe === undefined ? {} : { observe }),
  });
  assert(results.length === 1, "the story has ended");
  return results[0] as T; // by the assertion
}

export function largeConfig(id: number, options: LargeClusterOptions): NodeConfig {
  const { nodes, initialNodes = nodes, consensus = "raft", clusterVersionMax } = options;
  const config = configOf(id, initialNodes, { consensus });
  return {
    ...config,
    initialMembers: id > initialNodes ? undefined : config.initialMembers,
    ...(clusterVersionMax === undefined ? {} : { clusterVersionMax }),
    timings: nodeDefaults.timings,
    // The simulated disks are in memory.
    limits: { ...nodeDefaults.limits, diskReserveBytes: 256 * 1024 },
    walSegmentBytes: 256 * 1024,
  };
}

export async function startNode(ports: Ports, config: NodeConfig, tuning: KeyspaceTuning = {}): Promise<LargeNode> {
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), config, tuning);
  const { keyspace } = node;
  assert(keyspace !== undefined, "a node with a keyspace");
  const { clock, random, kernels, observer } = ports;
  const sql = new LocalSqlServer({
    ...{ clock, random, kernels, observer, timeZones: simTimeZones },
    transactions: keyspace.service,
    node: config.id,
    firstDatabase: { name: "althing", owner: "althing" },
    placement: () => [],
  });
  const close = async (): Promise<void> => {
    await sql.close();
    await node.close();
  };
  return { node, keyspace, database: keyspace.database, sql, stopped: node.failed, close };
}

/** Runs `work` on a node that must respond. */
export async function at<T>(client: LargeClient, node: number, work: (on: LargeNode) => T | Promise<T>): Promise<T> {
  const call = await client.call(node, async (on) => await work(on), { timeoutMs: STORY_MS });
  if (call.type === "error") throw call.error;
  assert(call.type === "response", "the node responds", { node, call });
  return call.value;
}

/** Polls until `isDone`, and fails after `withinMs` of virtual time. */
export async function until(
  client: LargeClient,
  { what, withinMs }: { readonly what: string; readonly withinMs: number },
  isDone: () => Promise<boolean>,
): Promise<void> {
  const endMs = client.nowMs + withinMs;
  while (!(await isDone())) {
    assert(client.nowMs < endMs, `waited ${withinMs} ms until ${what}`);
    await client.sleep(100);
  }
}
