/**
 * Merges a tablet into its left neighbour: what each log entry of a merge does, on every replica of the left and of the
 * right tablet.
 * Owns    the seal of the right tablet, the parts of its content in transit, the extension of the left one.
 * Leaves  choosing the next step to `merge-steps.ts`, and executing it to the left tablet's leader.
 * Source  Gray 1978 (two-phase commit): the seal is the right tablet's vote, and the left tablet's log decides. Why
 *         tablets are merged: Chang et al. 2006 (Bigtable), section 5.2.
 *
 * L holds the keys from a to m, and R those from m to t. The entries, in their order:
 *
 *   in L  open-merge   L's end and horizon stay fixed from now on
 *   in R  seal         R serves nothing from now on; its content no longer changes
 *   in L  merge-part   a piece of R's content; as many as needed
 *   in L  commit-merge  the decision: L now holds a to t, with everything that R knew
 *   in R  retire       R permanently has no keys, and its replicas can be deleted
 *   in L  end-merge    R knows how it ended, and L may start another merge
 *
 * Until `commit-merge`, L can decide `abort-merge` instead. Then R gets `unseal`, and serves its keys again.
 *
 * tablet-merge/sealed. A sealed tablet does nothing. So its content is the same at every replica and at any time, and
 *     includes everything that it ever accepted: versions, intents, records, rejections.
 * tablet-merge/left-decides. L's log decides, once: after `commit-merge` the merge cannot be aborted, and after
 *     `abort-merge` it cannot commit. R is notified only after that, and the next merge starts only when R knows. A
 *     late seal is rejected, or is a no-op duplicate. Either decision raises L's epoch: so one declaration in the
 *     directory is decided once, and a node that still uses an older one is rejected, as with splits.
 * tablet-merge/same-horizon. While the merge is undecided, L's end and horizon do not move, and R is sealed only if it
 *     begins at that end and has that horizon. So the two fit together: no intent is at or below the horizon, and no
 *     version above it is missing.
 * tablet-merge/atomic-parts. No reader sees a part of R's content. The parts are rows that belong to no transaction.
 *     They take effect atomically, and only if all are present; otherwise they are deleted.
 * tablet-merge/read-timestamp. Nothing is written at or below a timestamp at which R was read. `read` is taken from the
 *     oracle when all parts have arrived, so after the seal, and every read that R served had an earlier timestamp. L
 *     stores it for later leaders.
 *
 * Every command may be applied twice or late: it is then a no-op, or is rejected.
 *
 * What tablet-merge/read-timestamp prevents: R serves a read of m at 100, and is sealed. A transaction with commit
 * timestamp 90 was in flight to R, and now reaches L, whose timestamp cache knows nothing of the read. L must not write
 * m at 90. It treats R's keys as read up to `read`, say 105, and returns `write-too-old`.
 */
import { equalBytes } from "../../base/bytes.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { MergeableTablet } from "../../keyspace/tablet-state.ts";
import { oldestRunOf } from "../runs/run-records.ts";
import {
  addPart,
  deleteParts,
  type LeftMerge,
  leftMergeOf,
  partsOf,
  type RightMerge,
  rightMergeOf,
  setLeftMerge,
  setRightMerge,
} from "./merge-records.ts";
import type { ChangeRejection, MergeCommand, MergeId, TabletResult } from "./tablet-command.ts";
import { decodeIntent, mergeRows, metadataOf, setMetadata } from "./transaction-records.ts";
import { wrongTablet } from "./validation.ts";

const DONE: TabletResult = { type: "done" };
const rejected = (why: ChangeRejection): TabletResult => ({ type: "rejected", why });
export const SEALED: TabletResult = rejected("sealed");
const BUSY = rejected("busy");
const OBSOLETE = rejected("obsolete");

type Command<Type extends MergeCommand["type"]> = Extract<MergeCommand, { readonly type: Type }>;

export class TabletMerge {
  readonly #state: MergeableTablet;
  /** Kept in memory, because every log entry checks it. */
  #right: RightMerge;

  constructor(state: MergeableTablet) {
    this.#state = state;
    this.#right = rightMergeOf(state);
  }

  restored(): void {
    this.#right = rightMergeOf(this.#state);
  }

  /** This tablet's state as the right one of a merge. */
  get phase(): RightMerge["type"] {
    return this.#right.type;
  }

  /** tablet-merge/same-horizon: this tablet is the left one of an undecided merge. */
  get isOpen(): boolean {
    return leftMergeOf(this.#state)?.type === "open";
  }

  apply(command: MergeCommand): TabletResult {
    switch (command.type) {
      case "seal":
        return this.#seal(command);
      case "unseal":
        return this.#unseal(command.merge);
      case "retire":
        return this.#retire(command.merge);
      case "open-merge":
      case "merge-part":
      case "commit-merge":
      case "abort-merge":
      case "end-merge":
        return this.#right.type === "open" ? this.#applyLeft(command, leftMergeOf(this.#state)) : SEALED;
    }
  }

  #applyLeft(
    command: Exclude<MergeCommand, { readonly type: "seal" | "unseal" | "retire" }>,
    last: LeftMerge | undefined,
  ): TabletResult {
    if (command.type === "open-merge") return this.#open(command, last);
    if (last?.merge !== command.merge)
      return command.type === "abort-merge" ? this.#abortUnopened(command, last) : OBSOLETE;
    switch (command.type) {
      case "merge-part":
        return this.#part(command, last);
      case "commit-merge":
        return last.type === "open" ? this.#commit(command, last) : endedAs(last, "committed");
      case "abort-merge":
        if (last.type === "open") this.#abort(last);
        return last.type === "open" ? DONE : endedAs(last, "aborted");
      case "end-merge":
        if (last.type === "open") return BUSY;
        setLeftMerge(this.#state, { ...last, isNotified: true });
        return DONE;
    }
  }

  // The left tablet

  #open(command: Command<"open-merge">, last: LeftMerge | undefined): TabletResult {
    const state = this.#state;
    const { merge, right, horizon } = command;
    if (last?.merge === merge) return last.type === "open" ? DONE : OBSOLETE;
    const rejection = this.#rejection(command, last);
    if (rejection !== undefined) return rejection;
    if (raiseHorizon(state, horizon) < horizon) return rejected("horizon");
    setLeftMerge(state, { type: "open", merge, right, received: 0 });
    return DONE;
  }

  /** Aborts a merge that was never opened here. */
  #abortUnopened(command: Command<"abort-merge">, last: LeftMerge | undefined): TabletResult {
    const rejection = this.#rejection(command, last);
    if (rejection === undefined) this.#abort(command);
    return rejection ?? DONE;
  }

  /** tablet-merge/left-decides */
  #rejection(
    { merge, epoch }: Pick<Command<"open-merge">, "merge" | "epoch">,
    last: LeftMerge | undefined,
  ): TabletResult | undefined {
    if (epoch !== metadataOf(this.#state).epoch + 1 || (last !== undefined && last.merge > merge)) return OBSOLETE;
    return last !== undefined && (last.type === "open" || !last.isNotified) ? BUSY : undefined;
  }

  #part({ merge, offset, bytes }: Command<"merge-part">, last: LeftMerge): TabletResult {
    if (last.type !== "open") return OBSOLETE;
    const { right, received } = last;
    if (offset > received) return rejected("incomplete");
    if (offset < received) return DONE; // a duplicate part
    addPart(this.#state, offset, bytes);
    setLeftMerge(this.#state, { type: "open", merge, right, received: received + bytes.length });
    return DONE;
  }

  /** If a part is missing now, it will never come, so the merge is aborted (tablet-merge/atomic-parts). */
  #commit({ merge, read }: Command<"commit-merge">, last: Extract<LeftMerge, { readonly type: "open" }>): TabletResult {
    const state = this.#state;
    const rows = state.mergeRight(partsOf(state));
    if (rows === undefined) {
      this.#abort(last);
      return rejected("incomplete");
    }
    mergeRows(state, rows);
    const metadata = metadataOf(state);
    setMetadata(state, { ...metadata, read: read > metadata.read ? read : metadata.read });
    this.#decide({ type: "committed", merge, right: last.right, isNotified: false });
    return DONE;
  }

  #abort({ merge, right }: Pick<LeftMerge, "merge" | "right">): void {
    this.#decide({ type: "aborted", merge, right, isNotified: false });
  }

  #decide(merge: LeftMerge): void {
    const state = this.#state;
    const metadata = metadataOf(state);
    deleteParts(state);
    setMetadata(state, { ...metadata, epoch: metadata.epoch + 1 });
    setLeftMerge(state, merge);
  }

  // The right tablet

  #seal(command: Command<"seal">): TabletResult {
    const { merge } = command;
    const { type, merge: sealed, endedUpTo } = this.#right;
    if (type !== "open") return sealed === merge ? DONE : BUSY;
    if (merge <= endedUpTo) return OBSOLETE;
    const rejection = this.#sealRejection(command);
    // A rejected merge stays rejected: a caller that retries has missed the response, and will abort the merge.
    this.#setRight(
      rejection === undefined
        ? { type: "sealed", merge, endedUpTo }
        : { type: "open", merge: sealed, endedUpTo: merge },
    );
    return rejection ?? DONE;
  }

  #sealRejection({ from, horizon, bytesMax }: Command<"seal">): TabletResult | undefined {
    const state = this.#state;
    if (!equalBytes(state.range.from, from)) return wrongTablet(state);
    const own = leftMergeOf(state);
    if (own !== undefined && (own.type === "open" || !own.isNotified)) return BUSY;
    if (state.runs.length > 0) return BUSY; // its content does not include provisional runs
    if (state.contentBytes(bytesMax) > bytesMax) return rejected("too-large");
    return raiseHorizon(state, horizon) === horizon ? undefined : rejected("horizon"); // tablet-merge/same-horizon
  }

  #unseal(merge: MergeId): TabletResult {
    const { type, merge: sealed, endedUpTo } = this.#right;
    if (type === "retired") return OBSOLETE;
    const isSameMerge = type === "sealed" && sealed === merge;
    this.#setRight({
      type: isSameMerge ? "open" : type,
      merge: sealed,
      endedUpTo: merge > endedUpTo ? merge : endedUpTo,
    });
    return DONE;
  }

  #retire(merge: MergeId): TabletResult {
    const { type, merge: sealed, endedUpTo } = this.#right;
    if (type === "open" || sealed !== merge) return OBSOLETE;
    if (type === "sealed") this.#setRight({ type: "retired", merge, endedUpTo });
    return DONE;
  }

  #setRight(right: RightMerge): void {
    setRightMerge(this.#state, right);
    this.#right = right;
  }
}

const endedAs = ({ type }: LeftMerge, expected: LeftMerge["type"]): TabletResult =>
  type === expected ? DONE : OBSOLETE;

/** Raises the horizon to `horizon`, but not to an intent or a run (participant/horizon-below). Returns the result. */
export function raiseHorizon(state: MergeableTablet, horizon: Timestamp): Timestamp {
  if (horizon > state.horizon) {
    let least = timestamp(Math.min(horizon, (oldestRunOf(state) ?? Number.POSITIVE_INFINITY) - 1));
    for (const [, bytes] of state.rows("intent")) {
      const { at } = decodeIntent(bytes);
      if (at <= least) least = timestamp(at - 1);
    }
    state.raiseHorizon(least);
  }
  return state.horizon;
}
