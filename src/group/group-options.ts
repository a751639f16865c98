/** Options for opening a group. */
import type { GroupId, Incarnation, NodeId } from "../base/ids.ts";
import type { Limits, Timings } from "../config/limits.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import type { CoreFactory } from "../consensus/contract/core.ts";
import type { LogRecord } from "../consensus/contract/record.ts";
import type { SlotLog, WalDamage } from "../storage/wal/write-ahead-log.ts";
import type { AwakeGroups } from "./awake-groups.ts";
import type { BatchRounds } from "./batch-rounds.ts";
import type { Lag } from "./lag-monitor.ts";
import type { Pace } from "./pace.ts";
import type { Peers } from "./peers/peers.ts";
import type { StateMachine } from "./state-machine.ts";

/** What a node knows about the disks of a group's members. */
export interface MemberSpace {
  /** The nodes that have announced a full disk. */
  readonly full: () => readonly number[];
  /** Whether this node must stop storing the group's entries. Called only while `full` lists it. */
  readonly isExhausted: () => boolean;
}

/** The settings that every part of a group may read. They do not depend on the state machine. */
export interface GroupSettings {
  readonly group: GroupId;
  /** Directory for checkpoints and incoming snapshots. */
  readonly directory: string;
  readonly nodeId: NodeId;
  readonly incarnation: Incarnation;
  readonly wal: SlotLog;
  readonly peers: Peers;
  readonly lag: Lag;
  /** If set, the group rests while idle (`pace.ts`). */
  readonly pace?: Pace | undefined;
  /** Name and client addresses of this node. If the member list differs, this node notifies the leader. */
  readonly self: {
    readonly name: string;
    readonly clientUrls: readonly string[];
    /** The address at which other nodes reach this one, if the operator configured it. */
    readonly peerAddress?: string;
  };
  readonly priority: number;
  /** learners/voter-limit. Absent: no limit. */
  readonly votersMax?: number | undefined;
  /** The size of the session table, if it is not the default (`requests/sessions.ts`). */
  readonly sessionsMax?: number | undefined;
  readonly limits: Limits;
  readonly timings: Timings;
  readonly snapshotBytesPerSecond: number;
  /** If set, the group becomes quiescent while idle (`quiescence.ts`). For nodes with many groups. */
  readonly awake?: AwakeGroups;
  /**
   * Saves messages and syncs at the expense of followers, which may lag by this long unless their clients wait
   * (`consensus/raft/lazy-followers.ts`, entry-builder/paced). A group with this setting is *thrifty*.
   */
  readonly lazyMs?: number | undefined;
  /** Shared by the groups that commit together. Absent: the group has its own. */
  readonly rounds?: BatchRounds;
  /** No caller is waiting for the group: it is opened at node startup (awake/requests-never-queue). */
  readonly mayPostponeWake?: boolean;
  /**
   * The nodes that should hold this group according to a source other than its log, such as the tablet directory. A
   * replica that receives no messages also queries them about its membership, because all members named in its own log
   * may have left.
   */
  readonly holders?: () => readonly NodeId[];
  /** While true, no entry is trimmed from the log (checkpoint/retained-across-restarts). */
  readonly retainsLog?: (() => boolean) | undefined;
  /** The data directory may be an old copy (abstention/until-caught-up). */
  readonly isCopy?: boolean;
  /** space-guard/full-counts-as-down. Undefined: the others' space is unknown, so a full leader rejects new data. */
  readonly space?: () => MemberSpace | undefined;
  /** Called once, when the node cannot continue, for example after a disk failure. */
  readonly fatal: (error: unknown) => void;
}

export interface RecoveryOptions extends GroupSettings {
  readonly core: CoreFactory;
  /** This group's records from the WAL. */
  readonly records: readonly LogRecord[];
  /** Acknowledged records that the WAL cannot read and that belong, or may belong, to this group. */
  readonly damage: readonly WalDamage[];
  /** The members of a new group. Undefined: this node waits to be added. Ignored once there is any state. */
  readonly bootstrap: Configuration | undefined;
  /**
   * The machine starts with a state that is equal on all bootstrap members: the half of a tablet that was split, for
   * example. The log begins after index 1, as if it had been compacted there. Needs `bootstrap`. Ignored once there is
   * any state.
   */
  readonly inherits?: boolean;
}

/** The options that a running group retains. Omits the recovered records, which are as large as the log. */
export function settingsOf({ records: _, damage: __, ...settings }: RecoveryOptions): GroupSettings {
  return settings;
}

export interface GroupOptions<Result, Query, QueryResult> extends RecoveryOptions {
  readonly machine: StateMachine<Result, Query, QueryResult>;
  /** The machine's `restore` deletes its last checkpoint before the next is written (transfer/install-repeatable). */
  readonly restoresInPlace?: boolean | undefined;
}
