/** A node that replicates one state machine of an application, for `althing/raft` and `althing/paxos`. */
import { AlthingError } from "../base/errors.ts";
import { groupId, type NodeId } from "../base/ids.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import { defaultLimits, defaultTimings, type Limits, type Timings } from "../config/limits.ts";
import { type ConsensusEngine, type InitialMember, type NodeConfig, nodeDefaults } from "../config/node-config.ts";
import { checkArgument, isAddress, isBoolean, isIntegerFrom, optional } from "../config/option-checks.ts";
import type { Member } from "../consensus/contract/configuration.ts";
import type { CoreFactory } from "../consensus/contract/core.ts";
import type { QuorumSpec } from "../consensus/quorum/quorum-spec.ts";
import { type ChangeOptions, callOptionNames, type ReplicatedGroup } from "../group/handle.ts";
import { checkReachableQuorum } from "../group/members/majority.ts";
import type { StateMachine } from "../group/state-machine.ts";
import type { Observer } from "../ports/observer.ts";
import type { Ports } from "../ports/ports.ts";
import { bootstrapMember } from "./bootstrap.ts";
import { checkedGroup } from "./checked-group.ts";
import { checkedMachine } from "./checked-machine.ts";
import { NodeRuntime } from "./node-runtime.ts";
import { RemovalRecorder } from "./removal-recorder.ts";

export interface PeerOptions {
  /** Starts at 1. No two running nodes may have the same, even if one of them was removed. */
  readonly id: number;
  /** `host:port` where the node listens for the others. */
  readonly address: string;
  /** An acceptor: it has the log and no copy of the state (`althing/paxos` only). */
  readonly acceptor?: boolean;
}

export interface ReplicateOptions<Result, Query, QueryResult> {
  readonly id: number;
  /** The data directory. Only one process at a time may use it. */
  readonly dir: string;
  /**
   * The initial members, this one included. The same list on each of them. Undefined: wait until a member adds this
   * node.
   */
  readonly peers: readonly PeerOptions[] | undefined;
  /** Where to listen; default: this node's address in `peers`. Required if `peers` is undefined. */
  readonly listen?: string;
  readonly machine: StateMachine<Result, Query, QueryResult>;
  /** This node is an acceptor, and `machine` is not used. Default: its entry in `peers`. */
  readonly acceptor?: boolean;
  /** Connections from nodes with a different cluster name are rejected. Default `althing`. */
  readonly cluster?: string;
  /**
   * A directory with `ca.crt`, `tls.crt` and `tls.key`, as `althing init` writes it. An address beyond loopback
   * requires it. Default: nodes authenticate each other with the local CA of this user.
   */
  readonly certsDir?: string;
  readonly limits?: Partial<Limits>;
  readonly timings?: Partial<Timings>;
  readonly observer?: Observer;
}

/** `core`: another core of that consensus engine. `quorums`: those of a new cluster, if not majorities. */
export interface EngineChoice {
  readonly consensus: ConsensusEngine;
  readonly quorums?: QuorumSpec | undefined;
  readonly core?: CoreFactory;
}

/** A node of a cluster that replicates one state machine. */
export class ReplicatedNode<Result, Query, QueryResult> {
  readonly group: ReplicatedGroup<Result, Query, QueryResult>;
  /**
   * Resolves with the cause if the node cannot continue: after a disk error, or an exception of the state machine. The
   * node then closes itself, and further calls fail with CLOSED.
   */
  readonly failed: Promise<unknown>;
  readonly #isConnected: (node: NodeId) => boolean;
  readonly #close: () => Promise<void>;

  constructor(
    group: ReplicatedGroup<Result, Query, QueryResult>,
    failed: Promise<unknown>,
    isConnected: (node: NodeId) => boolean,
    close: () => Promise<void>,
    clock: Ports["clock"],
  ) {
    this.#isConnected = isConnected;
    let failure: { readonly cause: unknown } | undefined;
    let closing: Promise<void> | undefined;
    this.group = checkedGroup(group, () => failure, clock);
    this.#close = () => (closing ??= close());
    this.failed = failed.then((cause) => {
      failure = { cause };
      this.#close().catch(() => undefined); // `close()` reports the error to a caller that wants it
      return cause;
    });
  }

  /**
   * Adds a node as a learner, which is promoted to a voter once it has caught up. With `acceptor` it stores the log but
   * no state. Fails with `AlthingError` MEMBERSHIP_REJECTED if the change is not allowed. The id of a removed member is
   * accepted, so the caller must ensure that only one node runs with it.
   */
  async addMember(peer: PeerOptions): Promise<void> {
    const member = newMember(peer, true);
    await this.group.changeMembers((members) => withMember(members, member));
  }

  /** Adds a read replica: a node that follows the log and never votes. */
  async addLearner(peer: PeerOptions): Promise<void> {
    const member = newMember(peer, false);
    await this.group.changeMembers((members) => withMember(members, member));
  }

  /**
   * Changes which sets of voters form a quorum (Paxos). `quorums` may include members that do not vote yet. Fails with
   * MEMBERSHIP_REJECTED if two quorums might not overlap (the message names them), or if the reachable voters would
   * have no quorum; then nothing has changed.
   */
  changeQuorums(quorums: QuorumSpec): Promise<void> {
    return this.#change((members) => members, { quorums });
  }

  /**
   * `quorums`: the quorums after the removal. Default: the current ones, without the removed member. Fails with
   * MEMBERSHIP_REJECTED if there is no such member, or if the reachable voters would have no quorum.
   */
  async removeMember(id: number, options: { readonly quorums?: QuorumSpec } = {}): Promise<void> {
    checkKnownOptions("remove a member", options, [...callOptionNames, "quorums"]);
    checkArgument("remove a member", "the id", id, isIntegerFrom(1));
    const isKnown = (): boolean => this.group.members.some((m) => m.id === id);
    // This node may not have learned of the member yet. An empty change succeeds only with the leader's members.
    const { quorums: _, ...waitOptions } = options;
    if (!isKnown()) await this.group.changeMembers((members) => members, { ...waitOptions, repeatable: true });
    if (!isKnown()) throw new AlthingError("MEMBERSHIP_REJECTED", `Cannot remove a member: there is no member ${id}`);
    await this.#change((members) => members.filter((m) => m.id !== id), options);
  }

  #change(change: (members: readonly Member[]) => readonly Member[], options: ChangeOptions): Promise<void> {
    return this.group.changeMembers((before) => {
      const members = change(before);
      checkReachableQuorum(this.group.status(), { members, quorums: options.quorums }, this.#isConnected);
      return members;
    }, options);
  }

  close(): Promise<void> {
    return this.#close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#close();
  }
}

/**
 * Starts this node of a replicated group. Resolves when its files are open and it listens; a leader may not be elected
 * yet.
 * Fails with AlthingError: CONFIG_INVALID, DATA_LOCKED, DATA_FOREIGN, DATA_OLDER, DATA_NEWER, DATA_CORRUPT,
 * ADDRESS_IN_USE, DISK_FULL, DISK_FAILED.
 */
export async function openReplicatedNode<Result, Query, QueryResult>(
  ports: Ports,
  options: ReplicateOptions<Result, Query, QueryResult>,
  engine: EngineChoice,
): Promise<ReplicatedNode<Result, Query, QueryResult>> {
  const self = options.peers?.find((p) => p.id === options.id);
  const address = self?.address;
  const { acceptor = self?.acceptor ?? false } = options;
  const config: NodeConfig = {
    ...nodeDefaults,
    id: options.id,
    name: `node-${options.id}`,
    cluster: options.cluster ?? nodeDefaults.cluster,
    consensus: engine.consensus,
    acceptor,
    ...(engine.quorums === undefined ? {} : { quorums: engine.quorums }),
    peerListen: options.listen ?? address ?? "127.0.0.1:0",
    clientUrls: [],
    initialMembers: options.peers?.map(toInitial),
    limits: { ...defaultLimits, ...options.limits },
    timings: { ...defaultTimings, ...options.timings },
  };
  const runtime = await NodeRuntime.open(ports, config, "program-group");
  try {
    const { core } = engine;
    const group = acceptor
      ? runtime.openAcceptor<Result, Query, QueryResult>(groupId(1), { directory: "group" })
      : await runtime.openGroup(groupId(1), {
          directory: "group",
          machine: checkedMachine(options.machine),
          ...(core === undefined ? {} : { core }),
        });
    const directory = { list: () => [], onChange: () => () => undefined };
    const recorder = new RemovalRecorder({ runtime, group, directory }); // removal-recorder/last-voter
    return new ReplicatedNode(
      group,
      runtime.failed,
      (id) => runtime.peers.isConnected(id),
      async () => {
        await recorder.close();
        await group.close();
        await runtime.close();
      },
      ports.clock,
    );
  } catch (error) {
    await runtime.close();
    throw error;
  }
}

function toInitial(peer: PeerOptions): InitialMember {
  const { id, address, acceptor = false } = peer;
  return { id, name: `node-${id}`, address, clientUrls: [], acceptor };
}

function withMember(members: readonly Member[], member: Member): readonly Member[] {
  const other = members.find(({ id, address }) => address === member.address && id !== member.id);
  if (other === undefined) return [...members, member];
  const message = `Cannot add a member: member ${other.id} has the address ${member.address}; nothing was changed`;
  throw new AlthingError("MEMBERSHIP_REJECTED", message);
}

function newMember(peer: PeerOptions, promote: boolean): Member {
  checkKnownOptions("add a member", peer, ["id", "address", "acceptor"]);
  checkArgument("add a member", "id", peer?.id, isIntegerFrom(1));
  checkArgument("add a member", "address", peer.address, isAddress);
  checkArgument("add a member", "acceptor", peer.acceptor, optional(isBoolean));
  return { ...bootstrapMember(toInitial(peer)), role: "learner", promote };
}
