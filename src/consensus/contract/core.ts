/**
 * The contract between a consensus core (Raft or Paxos) and the host that drives it (`group/`).
 *
 * A core is a deterministic state machine: the same inputs at the same times give the same effects. It has no clock,
 * does no I/O and returns no promise. The host has these duties:
 *  1. Pass inputs one at a time, with a monotonic time that never decreases.
 *  2. Call `step({ type: "tick" })` at `deadlineMs` or shortly after.
 *  3. Send the messages in `send` immediately. They may be lost, duplicated, delayed and reordered, but not altered.
 *     Messages with entries for one peer should arrive in order, because a gap is repaired by resending. If some of
 *     them are slow, pass `sending` before each message and tick, so that the core does not consider them lost.
 *  4. Append `persist.records` to the WAL in the order in which the steps returned them. When they are durable, pass a
 *     `durable` input with their ticket. The effects of that step contain the messages that had to wait for the write.
 *     If a write fails, the process must stop.
 *  5. Apply the entries in `committed` in order and once, and only after the records of the same effects were appended
 *     to the WAL.
 *  6. Serve a granted read from a state that has applied at least the granted index.
 */
import * as c from "../../base/codec.ts";
import type { LogIndex, NodeId, Term } from "../../base/ids.ts";
import type { QuorumSpec } from "../quorum/quorum-spec.ts";
import { type Configuration, type Member, sizedConfiguration } from "./configuration.ts";
import type { LogRecord } from "./record.ts";

/** The point at which a log begins. The state machine contains everything up to `index`. */
export interface LogStart {
  readonly index: LogIndex;
  readonly term: Term;
  readonly chain: number;
  readonly configuration: Configuration;
}

export const logStart: c.Codec<LogStart> = c.struct({
  index: c.logIndex,
  term: c.term,
  chain: c.u32,
  configuration: sizedConfiguration,
});

export type Input =
  | { readonly type: "tick" }
  /** `isForeign`: the configuration names another data directory for the sender, so its votes do not count. */
  | { readonly type: "message"; readonly from: NodeId; readonly frame: Uint8Array; readonly isForeign?: boolean }
  /**
   * Append one batch of commands; the result is `Effects.outcome`. `waiting`: peers whose clients are waiting for this
   * entry. They learn of the commit immediately, other followers with the next message.
   */
  | {
      readonly type: "propose";
      readonly body: Uint8Array;
      readonly bodyCrc: number;
      readonly waiting?: readonly NodeId[];
    }
  /** Request a read index. The grant echoes `context`, which the caller chooses. `from`: the peer that will read. */
  | { readonly type: "read"; readonly context: number; readonly from?: NodeId | undefined }
  | { readonly type: "durable"; readonly ticket: number }
  /**
   * Change the members. `quorums`: the new quorum specification; if absent, the current one stays, minus the members
   * that leave. The result is `Effects.outcome`. The change is complete when a committed `configuration` event without
   * an outgoing half is emitted.
   */
  | { readonly type: "change"; readonly members: readonly Member[]; readonly quorums?: QuorumSpec | undefined }
  | { readonly type: "transfer"; readonly to: NodeId }
  /** The connection to a peer broke. The peer may be dead, but need not be. */
  | { readonly type: "peer-lost"; readonly peer: NodeId }
  /** A peer has another data directory on record for this id (`isForeignDirectory`). One such input suffices. */
  | { readonly type: "replaced" }
  /** A disk write has exceeded the host's limit. A leader resigns, and no campaign starts until `stalled: false`. */
  | { readonly type: "disk"; readonly stalled: boolean }
  /** Ends `Recovered.abstains`. */
  | { readonly type: "current" }
  /** The state up to `start.index` is in a durable checkpoint, so the core may drop the entries up to there. */
  | { readonly type: "trim"; readonly start: LogStart }
  /** A snapshot from a peer, which ends at `start`, has replaced the state machine. */
  | { readonly type: "installed"; readonly start: LogStart }
  /**
   * Messages with entries are still in flight to these peers. The list replaces the previous one. Example: an entry of
   * 16 MB needs 16 s on a link of 1 MB/s. Heartbeats overtake it, and their responses report the entry as missing. If
   * the leader resent it each time, it would never arrive.
   */
  | { readonly type: "sending"; readonly to: readonly NodeId[] }
  /** A transfer of a snapshot to `peer` ended. */
  | { readonly type: "snapshot-sent"; readonly peer: NodeId; readonly index: LogIndex; readonly ok: boolean };

export interface Outgoing {
  readonly to: NodeId;
  readonly frame: Uint8Array;
  /** The message contains entries (duty 3). All others are small, and may overtake these. */
  readonly hasEntries: boolean;
}

export interface Persist {
  /** Increases by one with each persist of this core. */
  readonly ticket: number;
  readonly records: readonly LogRecord[];
}

export interface ReadGrant {
  readonly context: number;
  /** A state that has applied this index may serve the read. Undefined: retry; the leader changed or is not ready. */
  readonly index: LogIndex | undefined;
}

export type RejectionReason =
  "not-leader" | "overloaded" | "transferring" | "change-pending" | "not-ready" | "invalid-members";

export type StepOutcome =
  | { readonly type: "accepted"; readonly index: LogIndex; readonly term: Term }
  | {
      readonly type: "rejected";
      readonly reason: RejectionReason;
      readonly leader: NodeId | undefined;
      /** Why the requested change can never succeed. Absent: a later attempt may. */
      readonly why?: string;
    };

export type Role = "follower" | "pre-candidate" | "candidate" | "leader" | "learner";

/** Events for the observer, the checkers and the host. */
export type CoreEvent =
  | {
      readonly type: "role";
      readonly role: Role;
      readonly term: Term;
      readonly leader: NodeId | undefined;
      readonly why: string;
    }
  | {
      readonly type: "configuration";
      readonly configuration: Configuration;
      readonly index: LogIndex;
      readonly committed: boolean;
    }
  | { readonly type: "need-snapshot"; readonly peer: NodeId }
  | { readonly type: "stuck"; readonly peer: NodeId; readonly why: string }
  | { readonly type: "ignored"; readonly from: NodeId; readonly message: string; readonly why: string }
  /** A message's term is implausibly far above this node's (consensus/bounded-term-leap). */
  | { readonly type: "term-rejected"; readonly from: NodeId; readonly term: Term; readonly own: Term }
  | { readonly type: "truncated"; readonly from: LogIndex; readonly to: LogIndex }
  | { readonly type: "repaired"; readonly upTo: LogIndex }
  /** Acceptors only: the log now begins after `index`, durably, so the WAL may drop what lies below. */
  | { readonly type: "moved"; readonly index: LogIndex };

export interface Effects {
  readonly send: readonly Outgoing[];
  readonly persist: Persist | undefined;
  /** Newly committed entries in order. Each is returned exactly once in the life of a core. */
  readonly committed: readonly LogRecord[];
  readonly reads: readonly ReadGrant[];
  readonly events: readonly CoreEvent[];
  /** Only for `propose`, `change` and `transfer`. */
  readonly outcome: StepOutcome | undefined;
}

export interface PeerStatus {
  readonly peer: NodeId;
  /** The end of the peer's durable copy of the leader's log; 0 until the peer has reported an entry to this leader. */
  readonly match: LogIndex;
  readonly state: "probe" | "replicate" | "snapshot";
  /** When this peer last responded to the current leader, from its bound data directory; -Infinity: never. */
  readonly lastContactMs: number;
}

export interface CoreStatus {
  readonly role: Role;
  readonly term: Term;
  readonly leader: NodeId | undefined;
  readonly commit: LogIndex;
  readonly last: LogIndex;
  readonly first: LogIndex;
  readonly configuration: Configuration;
  readonly configurationIndex: LogIndex;
  /** This node's uncommitted proposals, in entries and bytes. */
  readonly uncommitted: { readonly entries: number; readonly bytes: number };
  readonly peers: readonly PeerStatus[];
  /** True while this node is missing entries that it acknowledged. It does not vote until a leader has resent them. */
  readonly damaged: boolean;
}

export interface ConsensusCore {
  step(input: Input, nowMs: number): Effects;
  /** Monotonic time of the next tick the core wants; Infinity: none. */
  readonly deadlineMs: number;
  /** Until then the leader is known to rest (`raft/rest.ts`). Absent: it never does. */
  readonly restsUntilMs?: number;
  readonly role: Role;
  readonly term: Term;
  readonly leader: NodeId | undefined;
  readonly commit: LogIndex;
  /** False while this node is the leader but a proposal would have to wait, as in Paxos during a membership change. */
  readonly acceptsProposals: boolean;
  /** Whose snapshots beyond its commit index a replica installs: only the current leader's, or any replica's. */
  readonly snapshotsFrom: "leader" | "anyone";
  status(): CoreStatus;
  /**
   * True if the leader may serve reads up to its commit index without contacting its followers, because it holds a
   * lease at `nowMs`, or is a quorum on its own.
   */
  leaseHolds(nowMs: number): boolean;
  /**
   * True if this node is the leader in `term`, and forms a quorum with `peer`. Then no later leader was elected before
   * any time at which `peer` was in that term. If absent, a heartbeat round is always needed.
   */
  leadsWith?(peer: NodeId, term: number): boolean;
  /**
   * consensus/bounded-term-leap: true if a log from another node cannot have this term, because it is too far above
   * this node's. The host checks this before it uses a term that arrived outside a consensus message.
   */
  isLeap(theirs: Term): boolean;
  /** Term, chain and configuration at an index that is in the log or at its start; undefined if it was trimmed. */
  startAt(index: LogIndex): LogStart | undefined;
}

/** The state that the host has read from disk when it creates a core. */
export interface Recovered {
  /** The newest log start that the checkpoint of the state machine covers. */
  readonly start: LogStart;
  /**
   * An earlier log start. If `records` lead from it to `start`, the log begins there, so that other replicas can still
   * get those entries. They are not applied again. Raft ignores it: a majority has every committed entry, and needs no
   * earlier one to learn that it is committed.
   */
  readonly retained?: LogStart | undefined;
  /** The records of this group in WAL order. */
  readonly records: readonly LogRecord[];
  /**
   * The highest index that this node may have acknowledged but cannot read any more, because a record is damaged; or
   * undefined. Until the node has received the log up to there again, it neither votes nor campaigns (Alagappan et al.
   * 2018, "PAR").
   */
  readonly damagedUpTo: LogIndex | undefined;
  /**
   * The term of a vote (in Paxos: the ballot of a promise) that was durable here and can no longer be read, if no newer
   * one can. The lost vote still binds this node. If even its term is unknown, because the record's header is lost too
   * and no later vote follows, the host must not start a core under the old incarnation: the node returns as a
   * foreign node, as after the loss of its disk. Absent: no vote was lost.
   */
  readonly lostVoteTerm?: Term | undefined;
  /** These records may be an old copy. The node neither votes nor campaigns until the input `current`. */
  readonly abstains?: boolean;
}

export interface CoreOptions {
  readonly id: NodeId;
  /** This node's data directory; 0 or absent: unknown. If the configuration names another, the node has no vote. */
  readonly incarnation?: number;
  readonly heartbeatMs: number;
  /** Raft: the interval between the heartbeats of a resting leader (`raft/rest.ts`). Default 0: it does not rest. */
  readonly restMs?: () => number;
  /** The minimum election timeout. Each timeout is drawn from [1, 2) times this value. */
  readonly electionMs: number;
  /** Time that is currently added to election timeouts, because the host is short of CPU. Default 0. */
  readonly extensionMs?: () => number;
  /** How long a lease lasts after a quorum confirmed it; 0: no lease reads. Must be less than `electionMs`. */
  readonly leaseMs: number;
  /** A higher priority campaigns earlier; 0 is normal. */
  readonly priority: number;
  /** learners/voter-limit. Absent: no limit. */
  readonly votersMax?: number | undefined;
  readonly uncommittedEntriesMax: number;
  readonly uncommittedBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  /** The maximum bytes of entries in one message. */
  readonly messageBytesMax: number;
  /** Voters that the quorum does not need may get their entries in batches of this many milliseconds. Default 0. */
  readonly lazyMs?: number;
  /** Paxos: each write also records which slots are chosen, so a restart forgets none before it. Default false. */
  readonly recordsChosen?: boolean;
  /** Uniform in [0, 1), from the seeded port. */
  readonly random: () => number;
  readonly crc32: (bytes: Uint8Array) => number;
}

export type CoreFactory = (options: CoreOptions, recovered: Recovered, nowMs: number) => ConsensusCore;
