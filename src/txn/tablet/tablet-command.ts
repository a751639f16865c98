/**
 * The commands in a tablet's log, and their results. Types only; the encoding is in `tablet-command-codec.ts`.
 * Source  Gray & Lamport 2006, section 4: a participant's vote is a value that a consensus group chooses, here an entry
 *         of its log.
 *
 * A command that a leader evaluated against its memory carries that leader's term. If it reaches the log in another
 * term, it is rejected: a leader of that term may have served reads of which the first one knows nothing.
 */
import type { GroupId, Term } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { freesSpace } from "../../keyspace/full-disk-writes.ts";
import type { SettledKeys } from "../gc-safe-point.ts";
import type {
  Attempt,
  FlushRequest,
  FlushResponse,
  RequestOf,
  RunRequest,
  TabletResponse,
  TabletWork,
  TransactionId,
  Write,
} from "../tablet-protocol.ts";
import type { StoredValue } from "./stored-value.ts";

/** A write as it comes out of the log, with the value as it will be stored. */
export interface StoredWrite {
  readonly key: Uint8Array;
  readonly strength: Write["strength"];
  readonly stored: StoredValue;
}

/** The work of a transaction. `W`: `Write` before the log, `StoredWrite` after it. */
export interface Work<W> extends Omit<TabletWork, "writes"> {
  readonly writes: readonly W[];
}

export interface OnePhaseCommit<W> {
  readonly type: "one-phase-commit";
  readonly term: Term;
  readonly transaction: TransactionId;
  readonly at: Timestamp;
  readonly work: Work<W>;
}

/** A one-phase commit that only the leader has validated (local-tablet/validated-once). */
export interface CheckedCommit<W> {
  readonly type: "commit";
  readonly term: Term;
  readonly at: Timestamp;
  readonly writes: readonly W[];
  /** local-commit/follows-predecessors: each has written the key at this timestamp. */
  readonly predecessors: readonly { readonly key: Uint8Array; readonly at: Timestamp }[];
}

export interface Prepare<W> {
  readonly type: "prepare";
  readonly term: Term;
  readonly transaction: TransactionId;
  readonly attempt: Attempt;
  readonly at: Timestamp;
  readonly anchor: Uint8Array;
  /** Every key that the transaction writes. Set for the anchor's staged prepare, which writes the record STAGING. */
  readonly staged: readonly Uint8Array[] | undefined;
  readonly work: Work<W>;
}

export interface FlushCommand extends FlushRequest {
  readonly term: Term;
  /** The first key that another transaction has locked in the leader's memory. Only the rows before it count. */
  readonly busy: Uint8Array | undefined;
}

export type RunCommand = FlushCommand | Exclude<RunRequest, FlushRequest>;

/** Identifies a merge of two neighbours: a timestamp taken for it, so later merges have higher ids. */
export type MergeId = Timestamp;

/** For the left tablet of a merge, whose log decides it (`tablet-merge.ts`). `epoch`: its next, merged or not. */
export type LeftMergeCommand =
  /** `horizon`: the last known horizon of the right tablet. */
  | {
      readonly type: "open-merge";
      readonly merge: MergeId;
      readonly right: GroupId;
      readonly epoch: number;
      readonly horizon: Timestamp;
    }
  /** A part of the right tablet's content, from the byte at `offset` on. */
  | { readonly type: "merge-part"; readonly merge: MergeId; readonly offset: number; readonly bytes: Uint8Array }
  /** All parts are there. `read` was taken after that, so the right tablet served no read at or above it. */
  | { readonly type: "commit-merge"; readonly merge: MergeId; readonly read: Timestamp }
  /** Aborts a merge that is undecided, or was never opened. */
  | { readonly type: "abort-merge"; readonly merge: MergeId; readonly right: GroupId; readonly epoch: number }
  /** The right tablet knows how the merge ended. */
  | { readonly type: "end-merge"; readonly merge: MergeId };

/** For the right tablet of a merge. */
export type RightMergeCommand =
  /**
   * The tablet stops serving requests. `from`, `horizon`: the end and the horizon of the left tablet, which stay fixed
   * while the merge is undecided. Rejected if the tablet holds more than `bytesMax`.
   */
  | {
      readonly type: "seal";
      readonly merge: MergeId;
      readonly from: Uint8Array;
      readonly horizon: Timestamp;
      readonly bytesMax: number;
    }
  /** The left tablet has aborted the merge. */
  | { readonly type: "unseal"; readonly merge: MergeId }
  /** The left tablet has committed the merge: this one never holds keys again. */
  | { readonly type: "retire"; readonly merge: MergeId };

export type MergeCommand = LeftMergeCommand | RightMergeCommand;

/** The row locks of a leader, during a planned change (`lock-handover.ts`). */
export type HandoverCommand =
  /** Stores what the leader knows of these keys (`parked-locks.ts`). */
  | { readonly type: "park"; readonly term: Term; readonly rows: readonly (readonly [key: Uint8Array, Uint8Array])[] }
  /** Deletes all parked rows. */
  | { readonly type: "unpark"; readonly term: Term };

export type TabletCommand<W = StoredWrite> =
  | HandoverCommand
  | CheckedCommit<W>
  | OnePhaseCommit<W>
  | Prepare<W>
  | RunCommand
  | RequestOf<"decide" | "resolve" | "forbid" | "clear-range">
  /**
   * Garbage collection. `horizon`: no read below it is served any more, and no transaction that began before it can
   * prepare.
   * `forget`: no transaction that began before it has an intent in any tablet, or ever will, so their records are
   * deleted (safe-point/covers-all-keys).
   */
  | { readonly type: "collect"; readonly horizon: Timestamp; readonly forget: Timestamp }
  /** Changes nothing. It marks the position at which the replicas are compared (scrub/same-position). */
  | { readonly type: "scrub"; readonly check: number }
  /** The keys from `at` on become the tablet `child`. `meta`: its group's first checkpoint, equal on all replicas. */
  | {
      readonly type: "split";
      readonly at: Uint8Array;
      readonly child: GroupId;
      readonly epoch: number;
      readonly meta: Uint8Array;
    }
  | MergeCommand;

/** The reasons why a tablet rejects a change of its range, or any command at all. */
export const changeRejections = [
  /** The tablet is sealed: its left neighbour may own its keys. */
  "sealed",
  /** Another change of one of the two tablets is in progress. */
  "busy",
  /** The two horizons cannot be made equal: an old intent is not resolved yet, or one tablet has moved on. */
  "horizon",
  "too-large",
  /** That merge has ended in another way, or a later one has begun. */
  "obsolete",
  /** A part of the right tablet's content is missing. */
  "incomplete",
] as const;
export type ChangeRejection = (typeof changeRejections)[number];

export type TabletResult =
  | FlushResponse
  | Extract<TabletResponse, { readonly type: "yes" | "write-too-old" | "no" | "decided" | "prepared" | "forbidden" }>
  | Extract<TabletResponse, { readonly type: "done" | "wrong-tablet" }>
  /** The condition of the decision does not hold, so nothing was decided. */
  | { readonly type: "undecided" }
  /** The tablet no longer knows what happened to the transaction. */
  | { readonly type: "forgotten" }
  /** The command was evaluated in another term. Nothing was done. */
  | { readonly type: "stale-term" }
  /** safe-point/settled */
  | ({ readonly type: "collected" } & SettledKeys)
  /** Nothing was done. */
  | { readonly type: "rejected"; readonly why: ChangeRejection };

/** False for what runs even on a full disk: deletions and GC free space, and a commit that has begun must end. */
export function addsData(command: TabletCommand<Write>): boolean {
  switch (command.type) {
    case "commit":
      return !command.writes.every(freesSpace);
    case "one-phase-commit":
    case "prepare":
      return !command.work.writes.every(freesSpace);
    case "flush":
      return command.addsData;
    case "split":
    case "open-merge":
    case "merge-part":
    case "commit-merge":
      return true;
    default:
      return false;
  }
}
