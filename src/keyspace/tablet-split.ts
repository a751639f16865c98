/**
 * What a split writes for the child: its head, and its intents, records and rejections. They go into the parent's next
 * checkpoint.
 *
 * Example of a split (tablet-store/disjoint-ranges). Tablet 1000 has a checkpoint at log index 50. Entry 60 splits off
 * the keys from "m" on as tablet 1001.
 *   1. From entry 60 on, tablet 1000 rejects "m" and later keys. Only the memtable's versions of them are copied.
 *   2. The next checkpoint of 1000 writes its head with the range ["", "m"), and the head of 1001 with ["m", end). Both
 *      list the same segments.
 *   3. Now 1001 may be opened and written to.
 * If 1001 were opened after step 1 and the node crashed, tablet 1000 would replay its log from index 50 while the
 * keys from "m" on are still its own, so two tablets would have them.
 */
import type { GroupId } from "../base/ids.ts";
import type { EngineWrite } from "../storage/engine/engine.ts";
import type { KeyRange } from "./key-range.ts";
import type { Manifest } from "./runs/manifest.ts";
import type { SharedEngine } from "./shared-engine.ts";
import { TabletKeys } from "./stored-keys.ts";
import { headSegments, headWrites } from "./tablet-head.ts";
import type { TabletState } from "./tablet-state.ts";
import { ROW_SPACES } from "./transaction-rows.ts";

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
  readonly writes: readonly EngineWrite[];
  /** Undefined: the child is there already, so no head is written and nothing is opened. */
  readonly child: { readonly manifest: Manifest; readonly onDurable: () => void } | undefined;
}

export interface ChildState {
  readonly engine: SharedEngine;
  readonly range: KeyRange;
  /** Builds the child's manifest. */
  readonly manifestOf: () => Manifest;
}

/** Removes the child's rows from the parent, which still has its whole range. */
export function writeChild(
  { tablet, meta, side, onDurable, isKnown }: TabletSplit,
  parent: Pick<TabletState, "horizon" | "rows" | "setRow">,
  { engine, range, manifestOf }: ChildState,
): PendingSplit {
  const keys = isKnown || engine.head(tablet) !== undefined ? undefined : new TabletKeys(engine.newStorageId(), tablet);
  const writes: EngineWrite[] = [];
  for (const space of ROW_SPACES) {
    for (const [name, bytes] of [...parent.rows(space, space === "intent" ? range : undefined)]) {
      const where = space === "intent" ? "child" : side(space, name, bytes);
      if (where === "child") parent.setRow(space, name, undefined);
      if (where !== "parent" && keys) writes.push({ type: "put", key: keys.row(space, name), value: bytes.slice() });
    }
  }
  if (keys === undefined) return { tablet, writes, child: undefined };
  const manifest = manifestOf();
  const head = { tablet, storageId: keys.storageId, ...headSegments(manifest), range, horizon: parent.horizon, meta };
  writes.push(...headWrites(head));
  return { tablet, writes, child: { manifest, onDurable } };
}
