/**
 * The tablet directory's record of a tablet: its key range, the nodes that are to hold replicas, and the split or merge
 * that is in progress.
 * Source  the rows of a METADATA table: Chang et al. 2006 (Bigtable), section 5.1.
 *
 * Example: tablet 1000 has all keys and is split at "m". `declareSplit` changes its descriptor; when the tablet's log
 * has cut the range, `completeSplit` replaces it by two.
 *     before     1000  range ["", end)   epoch 3
 *     declared   1000  range ["", end)   epoch 3   change: split at "m", child 1001
 *     complete   1000  range ["", "m")   epoch 4
 *                1001  range ["m", end)  epoch 4   the same replicas
 * The last two are written in one update of the directory. If they were written one after the other, a crash in between
 * would leave the keys from "m" on without a tablet.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import type { GroupId, NodeId } from "../base/ids.ts";
import { type Configuration, sizedConfiguration } from "../consensus/contract/configuration.ts";
import { keyRange, type KeyRange } from "./key-range.ts";

/** Identifies the keyspace of a branch. */
export type BranchId = number;
export const MAIN_BRANCH: BranchId = 0;

export interface TabletDescriptor {
  readonly tablet: GroupId;
  readonly range: KeyRange;
  /** Incremented by each split and each merge, even a cancelled one. The tablet's own state has it too. */
  readonly epoch: number;
  /** The nodes that are to hold replicas, the preferred leader first. The leader changes the members to match. */
  readonly replicas: readonly NodeId[];
  /** An operator has placed the tablet, so it moves only off nodes that are drained, dead or removed. */
  readonly pinned: boolean;
  /** An operator has split off its right neighbour, so they are not merged automatically (CockroachDB's sticky bit). */
  readonly hasStickyEnd: boolean;
  /**
   * The first members of the group, each with the id of its data directory. undefined: the tablet was split off and
   * inherits its parent's members, or its range has changed since it was created; then a first member without a replica
   * gets the state from the others.
   */
  readonly bootstrap: Configuration | undefined;
  readonly change: TabletChange | undefined;
}

/** A split or a merge that was declared and is not complete. The tablet's current leader executes it. */
export type TabletChange =
  | { readonly type: "split"; readonly at: Uint8Array; readonly child: GroupId; readonly isSticky: boolean }
  /** The right neighbour is to be merged into this tablet. */
  | { readonly type: "merge"; readonly right: GroupId }
  /** This tablet is to be merged into its left neighbour. */
  | { readonly type: "merged"; readonly left: GroupId };

const VERSION = 1;

const change = c.union<TabletChange | { readonly type: "none" }>({
  none: {},
  split: { at: c.copiedBytes, child: c.groupId, isSticky: c.flag },
  merge: { right: c.groupId },
  merged: { left: c.groupId },
});

/** The bootstrap configuration follows if its flag is set, and then the change. */
const head = c.versioned(
  VERSION,
  c.struct<Omit<TabletDescriptor, "bootstrap" | "change"> & { hasBootstrap: boolean }>({
    ...c.flags("pinned", "hasBootstrap", "hasStickyEnd"),
    tablet: c.groupId,
    range: keyRange,
    epoch: c.varint,
    replicas: c.list(c.nodeId),
  }),
);

export function encodeDescriptor(descriptor: TabletDescriptor): Uint8Array {
  const out = new ByteWriter(64);
  head.write(out, { ...descriptor, hasBootstrap: descriptor.bootstrap !== undefined });
  if (descriptor.bootstrap !== undefined) sizedConfiguration.write(out, descriptor.bootstrap);
  change.write(out, descriptor.change ?? { type: "none" });
  return out.finish();
}

/** Decodes the output of `encodeDescriptor` into a copy. Throws `BytesError`. */
export function decodeDescriptor(bytes: Uint8Array): TabletDescriptor {
  const input = new ByteReader(bytes);
  const { tablet, range, epoch, replicas, pinned, hasStickyEnd, hasBootstrap } = head.read(input);
  const bootstrap = hasBootstrap ? sizedConfiguration.read(input) : undefined;
  const last = change.decode(c.rest.read(input));
  return {
    tablet,
    range,
    epoch,
    replicas,
    pinned,
    hasStickyEnd,
    bootstrap,
    change: last.type === "none" ? undefined : last,
  };
}
