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
import { ByteReader, BytesError, ByteWriter } from "../base/bytes.ts";
import type { GroupId, NodeId } from "../base/ids.ts";
import { readGroupId, readNodeId } from "../base/wire-ids.ts";
import { type Configuration, decodeConfiguration, encodeConfiguration } from "../consensus/contract/configuration.ts";
import { decodeRange, encodeRange, type KeyRange } from "./key-range.ts";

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
const PINNED = 1;
const BOOTSTRAP = 2;
const STICKY_END = 4;
const changes = { none: 0, split: 1, merge: 2, merged: 3 } as const;

/** Format: version, flags, tablet, range, epoch, replicas, the bootstrap configuration if there is one, change. */
export function encodeDescriptor(descriptor: TabletDescriptor): Uint8Array {
  const { tablet, range, epoch, replicas, pinned, hasStickyEnd, bootstrap, change } = descriptor;
  const flags = (pinned ? PINNED : 0) | (bootstrap === undefined ? 0 : BOOTSTRAP) | (hasStickyEnd ? STICKY_END : 0);
  const out = new ByteWriter(64).u8(VERSION).u8(flags);
  encodeRange(out.varint(tablet), range);
  out.varint(epoch).varint(replicas.length);
  for (const id of replicas) out.varint(id);
  if (bootstrap !== undefined) out.bytes(encodeConfiguration(bootstrap));
  switch (change?.type) {
    case undefined:
      return out.u8(changes.none).finish();
    case "split":
      return out
        .u8(changes.split)
        .bytes(change.at)
        .varint(change.child)
        .u8(change.isSticky ? 1 : 0)
        .finish();
    case "merge":
      return out.u8(changes.merge).varint(change.right).finish();
    case "merged":
      return out.u8(changes.merged).varint(change.left).finish();
  }
}

/** Decodes the output of `encodeDescriptor` into a copy. Throws `BytesError`. */
export function decodeDescriptor(bytes: Uint8Array): TabletDescriptor {
  const input = new ByteReader(bytes);
  if (input.u8() !== VERSION) throw new BytesError("a tablet's descriptor of another version");
  const flags = input.u8();
  if (flags > (PINNED | BOOTSTRAP | STICKY_END)) throw new BytesError("unknown flags of a tablet");
  const tablet = readGroupId(input);
  const range = decodeRange(input);
  const epoch = input.varint();
  const replicas: NodeId[] = [];
  for (let left = input.varint(); left > 0; left--) replicas.push(readNodeId(input));
  const bootstrap = (flags & BOOTSTRAP) === 0 ? undefined : decodeConfiguration(input.bytes());
  const change = decodeChange(input);
  input.end();
  const pinned = (flags & PINNED) !== 0;
  const hasStickyEnd = (flags & STICKY_END) !== 0;
  return { tablet, range, epoch, replicas, pinned, hasStickyEnd, bootstrap, change };
}

function decodeChange(input: ByteReader): TabletChange | undefined {
  const kind = input.u8();
  switch (kind) {
    case changes.none:
      return undefined;
    case changes.split:
      return { type: "split", at: input.bytes().slice(), child: readGroupId(input), isSticky: input.u8() === 1 };
    case changes.merge:
      return { type: "merge", right: readGroupId(input) };
    case changes.merged:
      return { type: "merged", left: readGroupId(input) };
    default:
      throw new BytesError(`unknown change ${kind} of a tablet`);
  }
}
