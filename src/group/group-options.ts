/** The options with which a group is opened. */
import type { GroupId, Incarnation, NodeId } from "../base/ids.ts";
import type { Limits, Timings } from "../config/limits.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import type { CoreFactory } from "../consensus/contract/core.ts";
import type { LogRecord } from "../consensus/contract/record.ts";
import type { SlotLog, WalDamage } from "../storage/wal/write-ahead-log.ts";
import type { AwakeGroups } from "./awake-groups.ts";
import type { Peers } from "./peers/peers.ts";
import type { StateMachine } from "./state-machine.ts";

/** The settings that every part of a group may read. They do not depend on the state machine. */
export interface GroupSettings {
  readonly group: GroupId;
  /** Folder for checkpoints and incoming snapshots. */
  readonly folder: string;
  readonly nodeId: NodeId;
  readonly incarnation: Incarnation;
  readonly wal: SlotLog;
  readonly peers: Peers;
  /** Name and client addresses of this node. If the member list says something else, this node tells the leader. */
  readonly self: {
    readonly name: string;
    readonly clientUrls: readonly string[];
    /** Where the other nodes find this one, if the operator has said so. */
    readonly peerAddress?: string;
  };
  readonly priority: number;
  readonly limits: Limits;
  readonly timings: Timings;
  readonly snapshotBytesPerSecond: number;
  /** With this, the group becomes quiescent while it has nothing to do (`quiescence.ts`): for nodes that have many groups. */
  readonly awake?: AwakeGroups;
  /** Nobody waits for the group: it is opened because the node starts (Z5 of `awake-groups.ts`). */
  readonly mayWaitForTurn?: boolean;
  /**
   * The nodes that should hold this group according to another source than its log, such as the tablet directory. A
   * replica that hears from nobody asks them too whether it is still a member, because all members that its own log
   * names may have left.
   */
  readonly holders?: () => readonly NodeId[];
  /** Called once, when the node cannot go on, for example because a disk has failed. */
  readonly fatal: (error: unknown) => void;
}

/** What the log of a group is recovered from. */
export interface RecoveryOptions extends GroupSettings {
  readonly core: CoreFactory;
  /** This group's records from the WAL. */
  readonly records: readonly LogRecord[];
  /** Acknowledged records that the WAL cannot read and that belong, or may belong, to this group. */
  readonly damage: readonly WalDamage[];
  /**
   * The members of a new group. Undefined: this node waits until it is added to one. Ignored once there is any state.
   */
  readonly bootstrap: Configuration | undefined;
  /**
   * The machine starts with a state that is equal on all bootstrap members: the half of a tablet that was split, for
   * example. The log begins after index 1, as if it had been compacted there. Needs `bootstrap`. Ignored once there is
   * any state.
   */
  readonly inherits?: boolean;
}

/**
 * The part of the options that a running group keeps. The recovered records are left out, because they are as long as
 * the log.
 */
export function settingsOf({ records: _, damage: __, ...settings }: RecoveryOptions): GroupSettings {
  return settings;
}

export interface GroupOptions<Result, Query, Answer> extends RecoveryOptions {
  readonly machine: StateMachine<Result, Query, Answer>;
}
