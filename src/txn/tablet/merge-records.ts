/**
 * A tablet's merge state, stored in rows next to its transaction records: its role as the left tablet, its role as
 * the right one, and the parts of the right one's content until the merge is decided.
 * Source  log records of coordinator and participant in two-phase commit: Mohan, Lindsay & Obermarck 1986, section 2.
 */

import { concatBytes } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import type { GroupId } from "../../base/ids.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import type { MergeId } from "./tablet-command.ts";

/** The last merge with the right neighbour. */
export type LeftMerge =
  /** Undecided. `received`: bytes of the neighbour's content so far. */
  | { readonly type: "open"; readonly merge: MergeId; readonly right: GroupId; readonly received: number }
  | {
      readonly type: "committed" | "aborted";
      readonly merge: MergeId;
      readonly right: GroupId;
      /** The neighbour has been notified of the decision, and nothing is left to do. */
      readonly isNotified: boolean;
    };

/** The last merge into the left neighbour. */
export interface RightMerge {
  /** `retired`: the left neighbour owns the keys now, permanently. */
  readonly type: "open" | "sealed" | "retired";
  /** The merge for which it is sealed or retired. */
  readonly merge: MergeId;
  /** Merges up to this one cannot seal the tablet any more. */
  readonly endedUpTo: MergeId;
}

// These rows sort after the records of transactions, whose keys begin with a zero byte.
const LEFT_ROW = new Uint8Array([1]);
const RIGHT_ROW = new Uint8Array([2]);
const PART = 3;
const PARTS: KeyRange = { from: new Uint8Array([PART]), to: new Uint8Array([PART + 1]) };

const left = { merge: c.timestamp, right: c.groupId };
export const leftMerge: c.Codec<LeftMerge> = c.union({
  open: { ...left, received: c.varint },
  committed: { ...left, isNotified: c.flag },
  aborted: { ...left, isNotified: c.flag },
});
export const rightMerge: c.Codec<RightMerge> = c.struct({
  type: c.oneOf(["open", "sealed", "retired"]),
  merge: c.timestamp,
  endedUpTo: c.timestamp,
});

export function leftMergeOf(state: TabletState): LeftMerge | undefined {
  const bytes = state.row("record", LEFT_ROW);
  return bytes && leftMerge.decode(bytes);
}

export function setLeftMerge(state: TabletState, merge: LeftMerge): void {
  state.setRow("record", LEFT_ROW, leftMerge.encode(merge));
}

const NEVER: RightMerge = { type: "open", merge: TIMESTAMP_ZERO, endedUpTo: TIMESTAMP_ZERO };

export function rightMergeOf(state: TabletState): RightMerge {
  const bytes = state.row("record", RIGHT_ROW);
  return bytes === undefined ? NEVER : rightMerge.decode(bytes);
}

export function setRightMerge(state: TabletState, merge: RightMerge): void {
  state.setRow("record", RIGHT_ROW, rightMerge.encode(merge));
}

export function addPart(state: TabletState, offset: number, bytes: Uint8Array): void {
  // Eight bytes, big-endian, so that the parts sort by their offset.
  const name = new Uint8Array(9);
  const view = new DataView(name.buffer);
  view.setUint8(0, PART);
  view.setBigUint64(1, BigInt(offset));
  state.setRow("record", name, bytes);
}

/** All parts, joined. */
export function partsOf(state: TabletState): Uint8Array {
  return concatBytes([...state.rows("record", PARTS)].map(([, bytes]) => bytes));
}

export function deleteParts(state: TabletState): void {
  for (const [name] of [...state.rows("record", PARTS)]) state.setRow("record", name, undefined);
}
