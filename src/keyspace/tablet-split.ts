/**
 * What a split writes for the child: its head, and its records and rejections. They go into the parent's next
 * checkpoint.
 *
 * Example of a split (tablet-store/disjoint-ranges). Tablet 1000 has a checkpoint at log index 50. Entry 60 splits off
 * the keys from "m" on as tablet 1001.
 *   1. From entry 60 on, tablet 1000 rejects "m" and later keys. No row is copied.
 *   2. The next checkpoint of 1000 writes its head with the range ["", "m"), and the head of 1001 with ["m", end) and
 *      the same storage id.
 *   3. Now 1001 may be opened and written to.
 * If 1001 were opened after step 1 and the node crashed, tablet 1000 would replay its log from index 50, while the
 * keys from "m" on are still its own, and would overwrite what 1001 has written since.
 */
import { assert } from "../base/assert.ts";
import type { GroupId } from "../base/ids.ts";
import type { KeyRange } from "./key-range.ts";
import type { Manifest } from "./runs/manifest.ts";
import type { RangeTombstone, SharedEngine } from "./shared-engine.ts";
import { headKey, TabletKeys } from "./stored-keys.ts";
import { encodeHead, headSegments } from "./tablet-head.ts";
import { headOf, type TabletPieces } from "./tablet-pieces.ts";
import type { TabletState } from "./tablet-state.ts";

/** A tablet that is split off: the upper part of its parent. */
export interface TabletSplit {
  readonly tablet: GroupId;
  /** Its first key: in the parent's range, and not the parent's first key. */
  readonly at: Uint8Array;
  /** The metadata of the child group's first checkpoint. */
  readonly meta: Uint8Array;
  /** Decides which of the two tablets gets a record or a rejection of the parent. */
  readonly side: (space: "record" | "rejection", key: Uint8Array, bytes: Uint8Array) => "parent" | "child" | "both";
  /** The node has or had a replica of the child, from a snapshot. Then the parent's rows of these keys are deleted. */
  readonly isKnown: boolean;
  /** Called once the child may be opened. Never called with `isKnown`, or if a snapshot replaces this replica first. */
  readonly onDurable: () => void;
}

/** A split that waits for its checkpoint. */
export interface PendingSplit {
  readonly tablet: GroupId;
  /** For the rows that are deleted because the child is there already. */
  readonly tombstone: RangeTombstone | undefined;
  /** Undefined: no child is opened. */
  readonly onDurable: (() => void) | undefined;
  /** The manifest in the child's head. Undefined: no head is written. */
  readonly manifest: Manifest | undefined;
}

export interface ChildState {
  readonly engine: SharedEngine;
  /** The parent's pieces. Those of the child are cut off. */
  readonly pieces: TabletPieces;
  readonly range: KeyRange;
  readonly sizeBytes: number;
  readonly manifest: Manifest;
}

export function writeChild(
  child: TabletSplit,
  parent: Pick<TabletState, "horizon" | "rows" | "setRow">,
  { engine, pieces: all, range, sizeBytes, manifest }: ChildState,
): PendingSplit {
  const { tablet, meta, side, onDurable } = child;
  const pieces = all.cut(range.from);
  const head = headOf(pieces);
  const known = engine.head(tablet);
  assert(
    known?.storageId !== head.storageId,
    "tablet-store/disjoint-ranges: a split that is durable is not applied again",
    { tablet },
  );
  const isKnown = child.isKnown || known !== undefined;
  const { extras } = all.first.live;
  const childKeys = new TabletKeys(head.storageId, tablet);
  for (const space of ["record", "rejection"] as const) {
    for (const [name, bytes] of [...parent.rows(space)]) {
      const where = side(space, name, bytes);
      if (where === "child") parent.setRow(space, name, undefined);
      if (where !== "parent" && !isKnown)
        extras.push({ type: "put", key: childKeys.row(space, name), value: bytes.slice() });
    }
  }
  if (isKnown) {
    const tombstone = engine.createTombstone(pieces.flatMap((piece) => piece.keys.keyedSpans(piece.range)));
    for (const write of tombstone.writes) extras.push(write);
    return { tablet, tombstone, manifest: undefined, onDurable: undefined };
  }
  const value = encodeHead({ ...head, ...headSegments(manifest), range, horizon: parent.horizon, sizeBytes, meta });
  extras.push({ type: "put", key: headKey(tablet), value });
  return { tablet, tombstone: undefined, manifest, onDurable };
}
