/**
 * The part of a plan that replicates a user's own StateMachine. Each production node (log, consensus, group) has one
 * group. The cluster is ready when a leader serves. A damaged node is repaired when it is a complete voter again.
 *
 * ```ts
 * const scenario = (seed: number) => ({
 *   ...replicatedGroup({ nodes: 3, machine: () => new Counter() }),
 *   durationMs: 20_000,
 *   clients: 4,
 *   client: async (client) => { … await client.call(client.anyNode(), ({ group }) => group.propose(command)) … },
 * });
 * ```
 */
import { groupId } from "../base/ids.ts";
import { checkChoice, checkKnownOptions } from "../base/known-options.ts";
import { defaultLimits, defaultTimings, type Limits, type Timings } from "../config/limits.ts";
import { consensusEngines, type NodeConfig, nodeDefaults } from "../config/node-config.ts";
import type { CoreFactory } from "../consensus/contract/core.ts";
import type { GroupHandle } from "../group/handle.ts";
import type { StateMachine } from "../group/state-machine.ts";
import { checkedMachine } from "../node/checked-machine.ts";
import { NodeRuntime } from "../node/node-runtime.ts";
import type { Ports } from "../ports/ports.ts";
import { currentVoters } from "./faults/current-voters.ts";
import { frameDescriber } from "./report/describe-frame.ts";
import type { SimulationPlan } from "./simulate.ts";

export interface ReplicatedGroupOptions<Result, Query, QueryResult> {
  /** The number of nodes, which all vote. Default 3. */
  readonly nodes?: number;
  /** Creates an empty state machine, for each start of each node. */
  readonly machine: () => StateMachine<Result, Query, QueryResult>;
  readonly consensus?: NodeConfig["consensus"];
  /** Default: small limits, so that even a short run contains checkpoints, trimmed logs and snapshots. */
  readonly limits?: Partial<Limits>;
  readonly timings?: Partial<Timings>;
  /** Replaces a node's consensus core, for example to use other quorums or to instrument it. */
  readonly core?: (node: number) => CoreFactory;
}

/** One simulated node. A check reads its own replica with `group.query`; clients read with `group.read`. */
export interface GroupSimNode<Result, Query, QueryResult> {
  readonly group: GroupHandle<Result, Query, QueryResult>;
  readonly stopped: Promise<unknown>;
  /** True if the node votes and its disk contains everything that it ever acknowledged. */
  isIntact(): boolean;
  close(): Promise<void>;
}

type NodeOptions = Pick<ReplicatedGroupOptions<unknown, unknown, unknown>, "consensus" | "limits" | "timings">;
type GroupPlan<TNode extends { close(): Promise<void> }> = Required<
  Pick<
    SimulationPlan<TNode>,
    "nodes" | "factory" | "isReady" | "isRepaired" | "currentVoters" | "faults" | "describeFrame"
  >
>;

const GROUP = groupId(1);
/** Replicas that differ by fewer entries count as equal. */
const LAG_ENTRIES_MAX = 20;
const smallLimits: Partial<Limits> = {
  diskReserveBytes: 256 * 1024,
  dirtyBytesMax: 8 * 1024,
  logRetentionBytes: 4 * 1024,
};
const SEGMENT_BYTES = 64 * 1024;

/** A plan without clients, duration and check. Spread it into your own plan, and overwrite what should be different. */
export function replicatedGroup<Result, Query, QueryResult>(
  options: ReplicatedGroupOptions<Result, Query, QueryResult>,
): GroupPlan<GroupSimNode<Result, Query, QueryResult>> {
  checkKnownOptions("plan the group", options, ["nodes", "machine", "consensus", "limits", "timings", "core"]);
  checkChoice("plan the group", "consensus", options.consensus, consensusEngines);
  const { nodes = 3 } = options;
  const timings = { ...defaultTimings, ...options.timings };
  return {
    nodes,
    factory: {
      start: (ports, node) =>
        startNode(ports, configOf(node, nodes, options), {
          machine: checkedMachine(options.machine()),
          core: options.core?.(node),
        }),
    },
    isReady(running) {
      if (!running.some(({ group }) => group.isReadyLeader)) return false;
      const applied = running.map(({ group }) => group.applied);
      return Math.max(...applied) - Math.min(...applied) < LAG_ENTRIES_MAX;
    },
    isRepaired: (_, node) => node.isIntact(),
    currentVoters: (running) => currentVoters(running.map(({ group }) => group.status())),
    faults: { rotPrefix: "wal/", electionMs: 2 * timings.electionMs, meanGapMs: 1_500 },
    describeFrame: frameDescriber(options.consensus ?? nodeDefaults.consensus),
  };
}

async function startNode<Result, Query, QueryResult>(
  ports: Ports,
  config: NodeConfig,
  {
    machine,
    core,
  }: { readonly machine: StateMachine<Result, Query, QueryResult>; readonly core: CoreFactory | undefined },
): Promise<GroupSimNode<Result, Query, QueryResult>> {
  const runtime = await NodeRuntime.open(ports, config);
  try {
    const group = await runtime.openGroup(GROUP, { directory: "group", machine, ...(core && { core }) });
    return {
      group,
      stopped: runtime.failed,
      isIntact: () => isIntact(runtime, group),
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

function isIntact<Result, Query, QueryResult>(
  runtime: NodeRuntime,
  group: GroupHandle<Result, Query, QueryResult>,
): boolean {
  const { damaged, commit, configuration } = group.status();
  const me = configuration.members.find(({ id }) => id === group.nodeId);
  const isBound = me?.role === "voter" && me.incarnation === runtime.identity.incarnation;
  return !damaged && isBound && commit > 0 && configuration.outgoing.length === 0;
}

function configOf(id: number, nodes: number, options: NodeOptions): NodeConfig {
  const address = (node: number): string => `n${node}:1`;
  return {
    ...nodeDefaults,
    usesRelays: false,
    id,
    name: `n${id}`,
    peerListen: address(id),
    clientUrls: [],
    consensus: options.consensus ?? nodeDefaults.consensus,
    initialMembers: Array.from({ length: nodes }, (_, i) => ({
      id: i + 1,
      name: `n${i + 1}`,
      address: address(i + 1),
      clientUrls: [],
    })),
    walSegmentBytes: SEGMENT_BYTES,
    limits: { ...defaultLimits, ...smallLimits, ...options.limits },
    timings: { ...defaultTimings, ...options.timings },
  };
}
