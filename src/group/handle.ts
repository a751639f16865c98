/**
 * The interface of a replicated group for the layers above. Every node has the same handle, leader or not: it forwards
 * proposals and read requests to the leader.
 */
import type { AlthingError } from "../base/errors.ts";
import type { LogIndex, NodeId, Term } from "../base/ids.ts";
import type { ConsensusEngine } from "../config/node-config.ts";
import type { Member } from "../consensus/contract/configuration.ts";
import type { CoreStatus } from "../consensus/contract/core.ts";
import type { QuorumSpec } from "../consensus/quorum/quorum-spec.ts";
import type { Outcome, ReadLevel } from "./outcome.ts";
import type { PeerRejection } from "./peers/hello.ts";

/** `isForeign`: the caller's data directory is not that of the member with its id, so it has no vote. */
export interface Caller {
  readonly from: NodeId;
  readonly isForeign: boolean;
}

/** Another node's statement that it followed this node in `term` when it sent a message. */
export interface TermConfirmation {
  readonly from: NodeId;
  readonly term: number;
}

export interface QueuedCommand {
  readonly index: LogIndex;
  readonly bytes: Uint8Array;
}

export interface CallOptions {
  readonly signal?: AbortSignal;
  /** Default: the group's `callTimeoutMs`. */
  readonly timeoutMs?: number;
  /** For writes that free space or report a full disk: they are accepted even when free space is below the reserve. */
  readonly urgent?: boolean;
}

export const callOptionNames: readonly (keyof CallOptions)[] = ["signal", "timeoutMs", "urgent"];

export interface ReadWait extends CallOptions {
  /**
   * A linearizable or lease read need not wait for applying: every write that was acknowledged before the call is then
   * in the local state or in `queuedCommands`.
   */
  readonly readsQueue?: boolean;
}

export interface ChangeOptions extends CallOptions {
  /** The new quorums (Paxos). If absent, the current ones stay, minus the members that leave. */
  readonly quorums?: QuorumSpec;
  /** Declares the change idempotent, so it is resent if the leader does not respond. */
  readonly repeatable?: boolean;
}

export interface ReplicatedGroup<Result, Query, QueryResult> {
  /**
   * Proposes one command. The commands of one handle are applied in call order, each at most once, even across leader
   * changes. The outcome is `unknown` if it cannot be determined whether the command was applied. The result comes from
   * the local replica, so a later local read sees the write.
   */
  propose(command: Uint8Array, options?: CallOptions): Promise<Outcome<Result>>;
  /**
   * Like `propose`, with a callback instead of a promise, for servers that handle many small commands. `done` is called
   * once, never synchronously.
   */
  submit(command: Uint8Array, done: (outcome: Outcome<Result>) => void, options?: CallOptions): void;
  /** Reads the local replica at the given level. Throws AlthingError GROUP_NO_LEADER, TIMEOUT, ABORTED, CLOSED. */
  read(query: Query, options: CallOptions & { readonly level: ReadLevel }): Promise<QueryResult>;
  /**
   * Calls `ready` as soon as a local read has the given level: call `query` as often as you like before `ready`
   * returns. Many reads share one confirmation by the leader this way. `error` is undefined on success.
   */
  whenReadable(level: ReadLevel, ready: (error: AlthingError | undefined) => void, options?: CallOptions): void;
  /**
   * Reads the local replica without contacting the leader. The result may be stale. In a group of `replicate()`, throws
   * CONFLICT while a snapshot is being installed; `read` waits instead.
   */
  query(query: Query): QueryResult;

  readonly nodeId: NodeId;
  readonly leader: NodeId | undefined;
  readonly isLeader: boolean;
  readonly term: Term;
  readonly applied: LogIndex;
  readonly members: readonly Member[];
  status(): GroupStatus;
  /** Calls `listener` when the leader, members, readiness or disk state changes. Returns a function that removes it. */
  onChange(listener: () => void): () => void;

  /**
   * Replaces the set of members. Resolves when the new set is committed and the old one is no longer part of any
   * quorum. Fails with MEMBERSHIP_REJECTED, changing nothing, if the set is invalid or its quorums are unsafe.
   */
  changeMembers(change: (members: readonly Member[]) => readonly Member[], options?: ChangeOptions): Promise<void>;
  transferLeader(to: NodeId, options?: CallOptions): Promise<void>;
  /**
   * Sends a request to the leader and returns the reply of its handler (`onCall`). Fails with GROUP_NO_LEADER if no
   * leader is known.
   */
  callLeader(request: Uint8Array, options?: CallOptions): Promise<Uint8Array>;
  /** Sends a request to a node and returns the reply of the handler there (`onCall`). */
  call(node: NodeId, request: Uint8Array, options?: CallOptions): Promise<Uint8Array>;
  /**
   * Sets the handler of `call` and `callLeader`, from this node and from others. There is one handler. If it rejects,
   * the caller's promise rejects with the same error code.
   */
  onCall(handler: (request: Uint8Array, from: NodeId, isForeign?: boolean) => Promise<Uint8Array>): void;
  /**
   * A consistent copy of the state, in chunks for `restore` of the same kind of machine. Close it after use. In a group
   * of `replicate()`, throws CONFLICT while a snapshot is being installed or a log entry is partially applied.
   */
  exportSnapshot(): { readonly index: LogIndex; readonly chunks: AsyncIterable<Uint8Array>; close(): void };
  /** Makes everything applied so far durable in the machine's own store, and trims the log. */
  checkpoint(): Promise<void>;
}

/** The public interface, extended for Althing's own services. */
export interface GroupHandle<Result, Query, QueryResult> extends ReplicatedGroup<Result, Query, QueryResult> {
  /**
   * True if this node is the leader and may serve linearizable reads locally, because it holds a lease or is the only
   * voter. Call it *after* the read, in the same event-loop iteration: the process may have been paused during the read
   * until the lease expired.
   */
  mayReadNow(): boolean;
  /**
   * True if no later leader than this node was elected before the caller sent its call: the caller was in `term` then,
   * and the two form a quorum. If absent, treated as false.
   */
  leadsWith?(caller: Caller, term: number): boolean;
  /**
   * As `leadsWith`, for a message that did not arrive through the group, and only if every committed entry is applied.
   * A local read then includes every write that was acknowledged before the message was sent. If absent, false.
   */
  isConfirmedBy?(confirmation: TermConfirmation): boolean;
  whenReadable(level: ReadLevel, ready: (error: AlthingError | undefined) => void, options?: ReadWait): void;
  /**
   * The commands of the committed entries after the index `after` that are not completely applied, in log order. Some
   * may already be executed, and retransmitted ones will not be.
   */
  queuedCommands(after: number): Iterable<QueuedCommand>;
  /** True once this node leads *and* has applied an entry of its own term, and so every committed write. */
  readonly isReadyLeader: boolean;
  /** As `SpaceGuard.hasSpaceWithout`. If absent, treated as false. */
  hasSpaceWithout?(node: NodeId): boolean;
  /** space-guard/full-counts-as-down */
  readonly isPaused?: boolean;
  /** abstention/until-caught-up */
  readonly abstains?: boolean;
}

export interface GroupStatus extends CoreStatus {
  readonly consensus: ConsensusEngine;
  readonly nodeId: NodeId;
  readonly applied: LogIndex;
  readonly checkpoint: LogIndex;
  readonly sessions: number;
  readonly pendingCommands: number;
  readonly pendingBytes: number;
  readonly diskFull: boolean;
  /** True while acknowledged entries are missing here, or while damaged records are still on the disk. */
  readonly damaged: boolean;
  /** Current reasons why handshakes fail, such as a different consensus engine, or why a new cluster waits. */
  readonly rejections: readonly PeerRejection[];
  /** The unreachable voters, if there is no quorum without them. Otherwise empty. */
  readonly missing: readonly NodeId[];
  /** Set once this node knows that it was removed: the log index as of which it is not a member. */
  readonly removedAsOf?: LogIndex;
}
