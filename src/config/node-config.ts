/** The configuration of one node. `cli/` or `althing.ts` checks it once; other code gets the parts it needs. */
import { AlthingError } from "../base/errors.ts";
import { nodeId } from "../base/ids.ts";
import { memberQuorums } from "../consensus/quorum/member-quorums.ts";
import type { QuorumSpec } from "../consensus/quorum/quorum-spec.ts";
import { requireState } from "../consensus/quorum/state-quorums.ts";
import { showVersions, supportedVersions } from "./cluster-version.ts";
import { type ConsensusEngine, consensusEngines } from "./consensus-engine.ts";
import { COMMAND_BYTES_MAX, defaultLimits, defaultTimings, type Limits, type Timings } from "./limits.ts";

export { type ConsensusEngine, consensusEngines };

/** The permissions of clients without credentials. `data`: all data, but neither job submission nor administration. */
export const guestAccessLevels = ["none", "data", "all"] as const;
export type GuestAccess = (typeof guestAccessLevels)[number];

/** The valid names of zones, and the same in words. The empty name is that of nodes without a zone. */
export const ZONE_PATTERN: RegExp = /^[\w.-]{0,64}$/;
export const ZONE_RULE = 'letters, digits, "_", "-" and ".", 64 at most';

export interface InitialMember {
  readonly id: number;
  readonly name: string;
  /** `host:port` of the peer port. */
  readonly address: string;
  readonly clientUrls: readonly string[];
  /** An acceptor: it has the log and no copy of the state (Paxos). */
  readonly acceptor?: boolean;
}

export interface AutoCompaction {
  /** `revision` retains the last `keep` revisions, and `periodic` the last `keep` milliseconds of history. */
  readonly mode: "off" | "revision" | "periodic";
  readonly keep: number;
}

export interface NodeConfig {
  /** From 1. Unique in the cluster, and never used again for another node. */
  readonly id: number;
  readonly name: string;
  /** Nodes with a different cluster name are rejected at the handshake. */
  readonly cluster: string;
  /** Where the peer port listens: `host:port`. */
  readonly peerListen: string;
  /** The address that other nodes connect to. Undefined: the address in the member list is unchanged. */
  readonly peerAddress?: string;
  /** The URLs of the public port, which clients see in the member list. */
  readonly clientUrls: readonly string[];
  /**
   * Identical on every node of a new cluster. Undefined: this node waits until a member adds it. Later only the
   * addresses matter: they are tried for members that do not respond at their last known address.
   */
  readonly initialMembers: readonly InitialMember[] | undefined;
  /** Identical on every node of a cluster, for the lifetime of its data. */
  readonly consensus: ConsensusEngine;
  /**
   * The quorums of a new cluster, identical on each initial member. Undefined: majorities. Other quorums require Paxos.
   * Afterwards the group's own configuration applies.
   */
  readonly quorums?: QuorumSpec;
  /**
   * This node is an acceptor: it stores the log but not the state. It votes, but never leads and serves no clients
   * (Paxos). Must agree with its entry in `initialMembers` or, for a joining node, with the member that adds it.
   */
  readonly acceptor?: boolean;
  /** The node behaves like a build whose newest cluster version is this one. Default: the newest that it supports. */
  readonly clusterVersionMax?: number;
  /** False: a cut link is not bypassed through a third node, so that simulations show its effects. Default true. */
  readonly usesRelays?: boolean;
  /** A smaller session table, so that simulations evict sessions. It must be the same on all nodes. */
  readonly sessionsMax?: number;
  /** A node with a higher priority campaigns earlier. */
  readonly priority: number;
  readonly limits: Limits;
  readonly timings: Timings;
  /** The rate at which a snapshot is sent to one follower. */
  readonly snapshotBytesPerSecond: number;
  readonly walSegmentBytes: number;
  readonly autoCompaction: AutoCompaction;
}

export const nodeDefaults: Omit<NodeConfig, "id" | "name" | "peerListen" | "clientUrls" | "initialMembers"> = {
  cluster: "althing",
  consensus: "raft",
  priority: 0,
  limits: defaultLimits,
  timings: defaultTimings,
  snapshotBytesPerSecond: 64 * 1024 * 1024,
  walSegmentBytes: 16 * 1024 * 1024,
  autoCompaction: { mode: "off", keep: 0 },
};

/** The greatest node id that fits into a Paxos ballot. */
export const PAXOS_ID_MAX = 1_023;
/** The id of a transaction has 16 bits for its node. */
const NODE_ID_MAX = 65_535;

/** Checks the rules between fields. Throws CONFIG_INVALID. */
export function checkNodeConfig(config: NodeConfig): void {
  const fail = (why: string): never => {
    throw new AlthingError("CONFIG_INVALID", `Cannot start the node: ${why}`);
  };
  const { heartbeatMs, electionMs, diskStallMs, leaseMs } = config.timings;
  if (!Number.isSafeInteger(config.id) || config.id < 1) fail(`id must be a positive integer, not ${config.id}`);
  if (config.id > NODE_ID_MAX) fail(`id must be at most ${NODE_ID_MAX}, not ${config.id}`);
  if (config.consensus === "paxos" && config.id > PAXOS_ID_MAX)
    fail(`id must be at most ${PAXOS_ID_MAX} with Paxos, not ${config.id}`);
  if (!(heartbeatMs >= 1)) fail(`heartbeatMs must be at least 1, not ${heartbeatMs}`);
  if (electionMs < 2 * heartbeatMs)
    fail(`electionMs (${electionMs}) must be at least twice heartbeatMs (${heartbeatMs})`);
  if (diskStallMs >= electionMs) fail(`diskStallMs (${diskStallMs}) must be below electionMs (${electionMs})`);
  if (leaseMs >= electionMs) fail(`leaseMs (${leaseMs}) must be below electionMs (${electionMs})`);
  const { keyBytesMax, valueBytesMax, requestBytesMax, transactionBytesMax } = config.limits;
  // The engine does not support longer keys: such a key would stop every node that applies the command.
  if (keyBytesMax > defaultLimits.keyBytesMax)
    fail(`keyBytesMax must be at most ${defaultLimits.keyBytesMax}, not ${keyBytesMax}`);
  if (requestBytesMax > COMMAND_BYTES_MAX)
    fail(`requestBytesMax must be at most ${COMMAND_BYTES_MAX}, not ${requestBytesMax}`);
  // The command of a transaction is at most twice as large as its keys and values.
  if (transactionBytesMax > COMMAND_BYTES_MAX / 2)
    fail(`transactionBytesMax must be at most ${COMMAND_BYTES_MAX / 2}, not ${transactionBytesMax}`);
  // A value is sent to its tablet in one request. A value of the default size fits with any `transactionBytesMax`.
  if (valueBytesMax > Math.max(transactionBytesMax, defaultLimits.valueBytesMax))
    fail(`valueBytesMax (${valueBytesMax}) must not exceed transactionBytesMax (${transactionBytesMax})`);
  const { clusterVersionMax = supportedVersions.max } = config;
  if (clusterVersionMax < supportedVersions.min || clusterVersionMax > supportedVersions.max)
    fail(`clusterVersionMax must be from ${showVersions(supportedVersions)}, not ${clusterVersionMax}`);
  const initial = config.initialMembers;
  const isAcceptor = config.acceptor === true;
  const acceptors = initial?.filter((m) => m.acceptor === true) ?? [];
  if ((isAcceptor || acceptors.length > 0) && config.consensus !== "paxos") fail("acceptors require Paxos");
  const isNonMajority = config.quorums !== undefined && config.quorums.type !== "majority";
  if (isNonMajority && config.consensus !== "paxos") fail("quorums other than majorities require Paxos");
  if (initial === undefined) {
    if (isNonMajority)
      fail("quorums are for the initial members of a new cluster, and this node joins an existing one");
    return;
  }
  if (new Set(initial.map((m) => m.id)).size !== initial.length) fail("two initial members have the same id");
  if (!initial.some((m) => m.id === config.id)) fail(`the initial members do not contain this node (id ${config.id})`);
  const invalid = initial.find((m) => !Number.isSafeInteger(m.id) || m.id < 1);
  if (invalid !== undefined) fail(`ids of initial members must be positive integers, not ${invalid.id}`);
  if (config.consensus !== "paxos") return;
  const tooHigh = initial.find((m) => m.id > PAXOS_ID_MAX);
  if (tooHigh !== undefined) {
    fail(`ids of initial members must be at most ${PAXOS_ID_MAX} with Paxos, not ${tooHigh.id}`);
  }
  if (acceptors.some((m) => m.id === config.id) !== isAcceptor) {
    fail(`the initial members ${isAcceptor ? "do not have" : "have"} this node (id ${config.id}) as an acceptor`);
  }
  if (config.quorums === undefined && acceptors.length === 0) return;
  const { quorums = { type: "majority" } } = config;
  const ids = initial.map((m) => nodeId(m.id));
  const verdict = requireState(
    memberQuorums(quorums, ids),
    acceptors.map((m) => nodeId(m.id)),
  );
  if (verdict.type === "system") return;
  const { fault } = verdict;
  throw new AlthingError("CONFIG_INVALID", `Cannot use the quorums: ${fault.why}`, { details: { ...fault } });
}
