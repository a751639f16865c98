/**
 * `althing/paxos`: replicate your own state machine with Multi-Paxos, with majorities or other quorums. Or use
 * single-decree Paxos alone, as three state machines without a clock or a network.
 *
 * ```ts
 * import { replicate } from "althing/paxos";
 * await using node = await replicate({ id: 1, dir: "data-1", peers, machine: new Counter() });
 * const outcome = await node.group.propose(command);
 * ```
 *
 * Raft or Paxos? See `docs/guide/replicate-your-own.md#paxos`.
 */
import { AlthingError } from "./base/errors.ts";
import { type NodeId, nodeId } from "./base/ids.ts";
import { checkReplicateOptions } from "./config/node-options.ts";
import { type Ballot, ballotOf } from "./consensus/paxos/ballot.ts";
import { paxosWith } from "./consensus/paxos/core-factory.ts";
import type { QuorumSpec } from "./consensus/quorum/quorum-spec.ts";
import { type QuorumSystem, quorumSystem } from "./consensus/quorum/quorum-system.ts";
import { openReplicatedNode, type ReplicatedNode, type ReplicateOptions } from "./node/replicated-node.ts";
import { openReplicaPorts } from "./server/replica-ports.ts";

export { ByteReader, ByteWriter, fromUtf8, utf8 } from "./base/bytes.ts";
export { AlthingError, type ErrorCode } from "./base/errors.ts";
export { type NodeId, nodeId } from "./base/ids.ts";
export { type Ballot, ballotText } from "./consensus/paxos/ballot.ts";
export { Acceptor, type AcceptorResponse, Learner, Proposer } from "./consensus/paxos/single-decree.ts";
export type { QuorumSpec } from "./consensus/quorum/quorum-spec.ts";
export type { QuorumSystem, QuorumVerdict } from "./consensus/quorum/quorum-system.ts";
export { formatQuorums, parseQuorums } from "./consensus/quorum/spec-text.ts";
export type { CallOptions, GroupStatus, ReplicatedGroup } from "./group/handle.ts";
export type { Outcome, ReadLevel } from "./group/outcome.ts";
export type { ApplyPoint, Codec, MachineSnapshot, StateMachine } from "./group/state-machine.ts";
export { type PeerOptions, ReplicatedNode, type ReplicateOptions } from "./node/replicated-node.ts";
export type { ObservedEvent, Observer } from "./ports/observer.ts";

export interface PaxosOptions<Result, Query, QueryResult> extends ReplicateOptions<Result, Query, QueryResult> {
  /**
   * The quorums of the group when it is created, the same on every founder. Later the group's log says which quorums
   * are in force, and `changeQuorums` changes them. Default: majorities.
   */
  readonly quorums?: QuorumSpec;
  /** This node votes but never leads. */
  readonly acceptorOnly?: boolean;
}

/**
 * Starts this node of a replicated group. Resolves when its files are open and it accepts connections. There may be no
 * leader yet: `propose` and linearizable `read` wait for one. Fails with AlthingError: CONFIG_INVALID (also if two
 * quorums of the founders share no voter: the message names them), DATA_LOCKED, DATA_FOREIGN, DATA_OLDER, DATA_NEWER,
 * DATA_CORRUPT, ADDRESS_IN_USE, ADDRESS_UNSAFE, DISK_FULL, DISK_FAILED.
 */
export async function replicate<Result, Query, QueryResult>(
  options: PaxosOptions<Result, Query, QueryResult>,
): Promise<ReplicatedNode<Result, Query, QueryResult>> {
  checkReplicateOptions(options, "paxos");
  const { quorums, acceptorOnly = false } = options;
  const ports = await openReplicaPorts(options);
  return openReplicatedNode(ports, options, {
    consensus: "paxos",
    quorums,
    ...(acceptorOnly ? { core: paxosWith({ acceptorOnly }) } : {}),
  });
}

function requireSafe(spec: QuorumSpec, voters: readonly NodeId[]): QuorumSystem {
  const verdict = quorumSystem(spec, voters);
  if (verdict.type === "system") return verdict.system;
  throw new AlthingError("CONFIG_INVALID", `Cannot use the quorums: ${verdict.fault.why}`, {
    details: { ...verdict.fault },
  });
}

/**
 * The ballot of a proposer's attempt. Attempts and nodes are numbered from 1. All ballots differ, and later attempts
 * have higher ones.
 */
export function ballot(attempt: number, node: number): Ballot {
  return ballotOf({ era: 0, round: attempt, node: nodeId(node) });
}

export interface SingleDecreeQuorums {
  readonly isPhase1: (has: (id: NodeId) => boolean) => boolean;
  readonly isPhase2: (has: (id: NodeId) => boolean) => boolean;
}

/**
 * The quorums for choosing one value, for `Proposer` and `Learner`. Default: majorities. Fails with CONFIG_INVALID if
 * two quorums share no node.
 */
export function quorumsOf(nodes: readonly number[], spec: QuorumSpec = { type: "majority" }): SingleDecreeQuorums {
  const system = requireSafe(
    spec,
    nodes.map((node) => nodeId(node)),
  );
  const maskOf = (has: (id: NodeId) => boolean): number =>
    system.voters.reduce((mask, id, i) => (has(id) ? mask | (1 << i) : mask), 0);
  return { isPhase1: (has) => system.isPhase1(maskOf(has)), isPhase2: (has) => system.isPhase2(maskOf(has)) };
}
