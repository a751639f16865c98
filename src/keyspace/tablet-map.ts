/**
 * Which tablet holds which keys, and the updates of the tablet directory that create, split, merge and place tablets.
 * Owns    the invariant that the directory's tablets cover all keys. Pure functions: records in, results and updates
 *         out.
 * Leaves  storing the records, and applying an update atomically, to the directory (`coordination/`);
 *         executing changes to the tablets' leaders.
 * Source  Chang et al. 2006 (Bigtable), section 5.1. A change is declared first and executed afterwards:
 *         design/consensus.md#the-directory.
 *
 * tablet-map/ranges-tile. The ranges of all descriptors tile the keys: each key is in exactly one range. So an update
 *     that moves a boundary writes the descriptors on both sides of it.
 * tablet-map/declare-moves-no-keys. A declaration moves no keys. The child of a split has no descriptor until the split
 *     is complete. A tablet that is being merged into its left neighbour keeps its descriptor, with its whole range,
 *     until the merge is complete.
 * tablet-map/versioned-update. An update names the version of every record that it was built from, and is applied only
 *     if they are all unchanged.
 *     So of two conflicting updates one is rejected, and an update that arrives twice is applied once. After a
 *     rejection the caller builds a new update from the current records.
 * tablet-map/same-declaration. A leader ends a split or merge only if the tablet still has the epoch at which it read
 *     the declaration. While it waited, its successor may have ended that change, and the next one may be declared.
 * tablet-map/unique-id. No tablet id is used twice: the update that first records an id also allocates it from the
 *     counter.
 *
 * Example for tablet-map/versioned-update: nodes A and B both see tablet 1000 in version 7 of its record. A declares a
 * split at "f", B a split at "q". A's update arrives first, and the record gets version 8. B's update expects version 7
 * and is rejected.
 * Without the check it would overwrite A's declaration while the tablet's leader is already splitting at "f".
 */
import { assert } from "../base/assert.ts";
import { ByteReader, BytesError, ByteWriter, compareBytes, equalBytes } from "../base/bytes.ts";
import { type GroupId, groupId, type NodeId } from "../base/ids.ts";
import { partitionPoint } from "../base/partition-point.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import { branchOf, entryOf, firstTabletOf } from "./branch-ids.ts";
import { compareEnds, EVERY_KEY, type KeyRange } from "./key-range.ts";
import {
  type BranchId,
  decodeDescriptor,
  encodeDescriptor,
  MAIN_BRANCH,
  type TabletDescriptor,
} from "./tablet-descriptor.ts";

/** Like `DirectoryEntry` of `coordination/`. A version never stands for two contents. */
export interface TabletRecord {
  readonly name: string;
  readonly version: number;
  readonly bytes: Uint8Array;
}

/** The part of the `Directory` of `coordination/` that is needed here. */
export interface TabletRecords {
  readonly version: number;
  get(name: string): TabletRecord | undefined;
  list(prefix: string): readonly TabletRecord[];
}

/** Like `DirectoryUpdate` of `coordination/`. */
export interface TabletUpdate {
  readonly expect: readonly { readonly name: string; readonly version: number }[];
  readonly changes: readonly { readonly name: string; readonly bytes: Uint8Array | undefined }[];
}

/** A `TabletLocation` of `txn/`, with the whole descriptor. */
export interface DescribedLocation {
  readonly tablet: string;
  readonly range: KeyRange;
  readonly descriptor: TabletDescriptor;
}

export const TABLET_PREFIX = "tablet/";
/** The entry exists as soon as there is a tablet. */
export const NEXT_NAME = "next-tablet";
export const FIRST_TABLET: GroupId = firstTabletOf(MAIN_BRANCH);
const ID_DIGITS = 16;
export const FIRST_EPOCH = 1;

/** The names sort as the ids do. */
export const tabletName = (tablet: GroupId): string =>
  entryOf(branchOf(tablet), TABLET_PREFIX) + tablet.toString(16).padStart(ID_DIGITS, "0");
/** Each branch has its own counter of tablet ids. */
export const counterName = (branch: BranchId): string =>
  branch === MAIN_BRANCH ? NEXT_NAME : `${NEXT_NAME}/${branch}`;

// The map

interface Row {
  readonly name: string;
  readonly version: number;
  readonly location: DescribedLocation;
}

/** The lookup result before the keyspace is created: one tablet for all keys, on no node. */
const UNASSIGNED: DescribedLocation = locationOf({
  tablet: FIRST_TABLET,
  range: EVERY_KEY,
  epoch: 0,
  replicas: [],
  pinned: false,
  hasStickyEnd: false,
  bootstrap: undefined,
  change: undefined,
});

/** A map is immutable. `refreshed` builds the next one, and decodes only the records that have changed. */
export class TabletMap {
  /** The map before any record was read. */
  static readonly empty: TabletMap = new TabletMap(0, [], [], { changed: [], splitting: [], prefix: TABLET_PREFIX });

  /** The version of the directory that the map was built from. */
  readonly version: number;
  /** The tablets whose descriptors differ from the previous map, including added and removed ones. */
  readonly changed: readonly GroupId[];
  /** The tablets that have declared a split. */
  readonly #splitting: readonly DescribedLocation[];
  /** Of the names of its records. */
  readonly #prefix: string;
  #descriptors: readonly TabletDescriptor[] | undefined;
  /** In the order of ids, which is also that of the records' names. */
  readonly #rows: readonly Row[];
  /** In key order. */
  readonly #locations: readonly DescribedLocation[];

  private constructor(
    version: number,
    rows: readonly Row[],
    locations: readonly DescribedLocation[],
    {
      changed,
      splitting,
      prefix,
    }: { changed: readonly GroupId[]; splitting: readonly DescribedLocation[]; prefix: string },
  ) {
    this.version = version;
    this.changed = changed;
    this.#splitting = splitting;
    this.#prefix = prefix;
    this.#rows = rows;
    this.#locations = locations;
  }

  /** Throws `BytesError` for a record that this version of Althing cannot read. */
  static from(records: TabletRecords, branch: BranchId = MAIN_BRANCH): TabletMap {
    const prefix = entryOf(branch, TABLET_PREFIX);
    return new TabletMap(0, [], [], { changed: [], splitting: [], prefix }).refreshed(records);
  }

  /** False: no tablet was created yet. Lookups then return a tablet that is on no node. */
  get isBootstrapped(): boolean {
    return this.#locations.length > 0;
  }

  /** In key order. */
  get descriptors(): readonly TabletDescriptor[] {
    this.#descriptors ??= this.#locations.map(({ descriptor }) => descriptor);
    return this.#descriptors;
  }

  get count(): number {
    return this.#locations.length;
  }

  /** The tablet whose declared split is to create `child`. */
  parentOf(child: GroupId): TabletDescriptor | undefined {
    const isParent = ({ descriptor: { change } }: DescribedLocation): boolean =>
      change?.type === "split" && change.child === child;
    return this.#splitting.find(isParent)?.descriptor;
  }

  /** Undefined: there is no such tablet, or it is the child of a split that is not complete. */
  descriptorOf(tablet: GroupId): TabletDescriptor | undefined {
    const row = this.#rows[firstIndex(this.#rows, ({ location }) => location.descriptor.tablet >= tablet)];
    return row?.location.descriptor.tablet === tablet ? row.location.descriptor : undefined;
  }

  /** The tablet that holds `key`. */
  at(key: Uint8Array): DescribedLocation {
    return (
      this.#locations[firstIndex(this.#locations, ({ range }) => compareBytes(range.from, key) > 0) - 1] ?? UNASSIGNED
    );
  }

  /** The tablet that holds the keys just below `end`; undefined: the last one. */
  below(end: Uint8Array | undefined): DescribedLocation {
    const locations = this.#locations;
    const index = firstIndex(locations, ({ range }) => compareEnds(range.to, end) >= 0);
    return locations[index] ?? UNASSIGNED;
  }

  /** Returns the map of the current records, or this map if nothing has changed. */
  refreshed(records: TabletRecords): TabletMap {
    if (records.version === this.version) return this;
    const removed = new Set<DescribedLocation>();
    const added: DescribedLocation[] = [];
    const rows: Row[] = [];
    let next = 0; // index in the old rows, which are in the same order
    const skipRemoved = (until?: string): void => {
      for (let row = this.#rows[next]; row !== undefined; row = this.#rows[++next]) {
        if (until !== undefined && row.name >= until) return;
        removed.add(row.location);
      }
    };
    for (const record of records.list(this.#prefix)) {
      const { name, version } = record;
      if (this.#rows[next]?.name !== name) skipRemoved(name);
      const before = this.#rows[next];
      if (before?.name === name && before.version === version) {
        rows.push(before);
        next++;
        continue;
      }
      const location = locationOf(read(record)); // an old row of that name is skipped with the next name
      added.push(location);
      rows.push({ name, version, location });
    }
    skipRemoved();
    const changed = [...new Set([...removed, ...added].map(({ descriptor }) => descriptor.tablet))];
    const splitting = [...this.#splitting, ...added].filter(
      (location) => !removed.has(location) && location.descriptor.change?.type === "split",
    );
    const prefix = this.#prefix;
    return new TabletMap(records.version, rows, tiled(this.#locations, removed, added), { changed, splitting, prefix });
  }
}

/** Returns `before` without `removed` and with `added`. Asserts tablet-map/ranges-tile at each changed boundary. */
function tiled(
  before: readonly DescribedLocation[],
  removed: ReadonlySet<DescribedLocation>,
  added: readonly DescribedLocation[],
): readonly DescribedLocation[] {
  const locations = [...before];
  const indexOf = ({ range: { from } }: DescribedLocation): number =>
    firstIndex(locations, ({ range }) => compareBytes(range.from, from) >= 0);
  for (const location of removed) locations.splice(indexOf(location), 1);
  for (const location of added.toSorted((a, b) => compareBytes(a.range.from, b.range.from)))
    locations.splice(indexOf(location), 0, location);
  const checkBoundary = (index: number): void => {
    const [left, right] = [locations[index - 1], locations[index]];
    const end = left === undefined ? EVERY_KEY.from : left.range.to;
    if (right === undefined)
      assert(left?.range.to === undefined, "tablet-map/ranges-tile: the last tablet has no end", {});
    else
      assert(end !== undefined && equalBytes(end, right.range.from), "tablet-map/ranges-tile: tablets tile the keys", {
        left: left?.tablet,
        right: right.tablet,
      });
  };
  for (const location of removed) checkBoundary(indexOf(location));
  for (const index of added.map(indexOf)) for (const boundary of [index, index + 1]) checkBoundary(boundary);
  return locations;
}

function locationOf(descriptor: TabletDescriptor): DescribedLocation {
  return { tablet: String(descriptor.tablet), range: descriptor.range, descriptor };
}

function read(record: TabletRecord): TabletDescriptor {
  const descriptor = decodeDescriptor(record.bytes);
  if (tabletName(descriptor.tablet) !== record.name) throw new BytesError("a tablet's descriptor under another name");
  return descriptor;
}

/** Binary search: the first index from which on `isAbove` is true, or the list's length. */
function firstIndex<T>(list: readonly T[], isAbove: (item: T) => boolean): number {
  return partitionPoint(0, list.length, (at) => !isAbove(list[at] as T)); // `at` is below the length
}

// Updates. They return undefined if the records do not allow the change, or if it was made already

/** The id of the next tablet. */
export function nextTablet(records: TabletRecords, branch: BranchId = MAIN_BRANCH): GroupId {
  const record = records.get(counterName(branch));
  return record === undefined ? firstTabletOf(branch) : groupId(new ByteReader(record.bytes).varint());
}

/** tablet-map/same-declaration. Nothing may be awaited between this check and building the update. */
export function hasSameEpoch(records: TabletRecords, { tablet, epoch }: TabletDescriptor): boolean {
  return new Draft(records).read(tablet)?.epoch === epoch;
}

/** Creates the first tablet, for all keys. Only if there never was one. */
export function bootstrapUpdate(
  records: TabletRecords,
  { replicas, bootstrap }: { readonly replicas: readonly NodeId[]; readonly bootstrap: Configuration },
): TabletUpdate | undefined {
  if (records.get(NEXT_NAME) !== undefined) return undefined;
  const tablet = nextTablet(records);
  const descriptor = { ...UNASSIGNED.descriptor, tablet, epoch: FIRST_EPOCH, replicas, bootstrap };
  return new Draft(records).allocate(tablet).write(descriptor).finish();
}

/** Declares a split before the key `at`, unless another change is in progress. `isSticky`: see `hasStickyEnd`. */
export function declareSplit(
  records: TabletRecords,
  tablet: GroupId,
  at: Uint8Array,
  isSticky = false,
): TabletUpdate | undefined {
  const { update, children } = declareSplits(records, [{ tablet, at, isSticky }]);
  return children[0] === undefined ? undefined : update;
}

export interface SplitRequest {
  readonly tablet: GroupId;
  readonly at: Uint8Array;
  readonly isSticky: boolean;
}

/**
 * Batches many `declareSplit` calls into one update. Separate updates would conflict, because each takes an id from the
 * counter. `children`: the new tablet of each split; undefined if the update does not declare that one.
 */
export function declareSplits(
  records: TabletRecords,
  requests: readonly SplitRequest[],
): { readonly update: TabletUpdate; readonly children: readonly (GroupId | undefined)[] } {
  const draft = new Draft(records);
  const parents = new Set<GroupId>();
  const lastIds = new Map<BranchId, GroupId>();
  const children = requests.map(({ tablet, at, isSticky }) => {
    const parent = draft.read(tablet);
    if (parent === undefined || parent.change !== undefined || parents.has(tablet)) return undefined;
    const { from, to } = parent.range;
    if (compareBytes(from, at) >= 0 || compareEnds(at, to) >= 0) return undefined;
    const branch = branchOf(tablet);
    // The counter of a deleted branch would bring it back.
    if (records.get(counterName(branch)) === undefined) return undefined;
    const child = groupId((lastIds.get(branch) ?? nextTablet(records, branch) - 1) + 1);
    if (branchOf(child) !== branch) return undefined;
    lastIds.set(branch, child);
    parents.add(tablet);
    draft.write({ ...parent, change: { type: "split", at, child, isSticky } });
    return child;
  });
  for (const last of lastIds.values()) draft.allocate(last);
  return { update: draft.finish(), children };
}

/**
 * The tablet's log has cut the range: both halves get the next epoch, and the new tablet gets the replicas of the old
 * one. `order`: the nodes that the new tablet should have. If they are the same ones, it gets them in this order, which
 * saves an update.
 */
export function completeSplit(
  records: TabletRecords,
  tablet: GroupId,
  order: readonly NodeId[] = [],
): TabletUpdate | undefined {
  const draft = new Draft(records);
  const parent = draft.read(tablet);
  if (parent?.change?.type !== "split") return undefined;
  const { at, child, isSticky } = parent.change;
  const half = { ...parent, epoch: parent.epoch + 1, bootstrap: undefined, change: undefined };
  draft.write({ ...half, range: { from: parent.range.from, to: at }, hasStickyEnd: isSticky });
  const isSame = order.length === half.replicas.length && half.replicas.every((id) => order.includes(id));
  const replicas = isSame && !half.pinned ? order : half.replicas;
  return draft.write({ ...half, tablet: child, range: { from: at, to: parent.range.to }, replicas }).finish();
}

/** Declares that `right` is to be merged into its neighbour `left`, unless either has another change in progress. */
export function declareMerge(records: TabletRecords, left: GroupId, right: GroupId): TabletUpdate | undefined {
  const draft = new Draft(records);
  const one = draft.read(left);
  const other = draft.read(right);
  if (one === undefined || other === undefined || one.change !== undefined || other.change !== undefined)
    return undefined;
  if (one.range.to === undefined || !equalBytes(one.range.to, other.range.from)) return undefined;
  draft.write({ ...one, change: { type: "merge", right } });
  return draft.write({ ...other, change: { type: "merged", left } }).finish();
}

/** `left` now has the keys of its right neighbour, and the next epoch. The neighbour's record is removed. */
export function completeMerge(records: TabletRecords, left: GroupId): TabletUpdate | undefined {
  const draft = new Draft(records);
  const pair = mergingPair(draft, left);
  if (pair === undefined) return undefined;
  const { one, other } = pair;
  const range: KeyRange = { from: one.range.from, to: other.range.to };
  const { hasStickyEnd } = other;
  draft.write({ ...one, range, epoch: one.epoch + 1, hasStickyEnd, bootstrap: undefined, change: undefined });
  return draft.remove(other.tablet).finish();
}

/** Cancels a merge. Only the left epoch rises, by which the logs distinguish this declaration from a later one. */
export function cancelMerge(records: TabletRecords, left: GroupId): TabletUpdate | undefined {
  const draft = new Draft(records);
  const pair = mergingPair(draft, left);
  if (pair === undefined) return undefined;
  draft.write({ ...pair.one, epoch: pair.one.epoch + 1, change: undefined });
  return draft.write({ ...pair.other, change: undefined }).finish();
}

/** Names the nodes that are to hold the tablet, the preferred leader first. Allowed during splits and merges too. */
export function placeTablet(
  records: TabletRecords,
  tablet: GroupId,
  { replicas, pinned }: Pick<TabletDescriptor, "replicas" | "pinned">,
): TabletUpdate | undefined {
  const draft = new Draft(records);
  const before = draft.read(tablet);
  if (before === undefined) return undefined;
  const isSame = replicas.length === before.replicas.length && replicas.every((id, i) => id === before.replicas[i]);
  if (isSame && pinned === before.pinned) return undefined;
  return draft.write({ ...before, replicas, pinned }).finish();
}

function mergingPair(
  draft: Draft,
  left: GroupId,
): { readonly one: TabletDescriptor; readonly other: TabletDescriptor } | undefined {
  const one = draft.read(left);
  if (one?.change?.type !== "merge") return undefined;
  const other = draft.read(one.change.right);
  const isPair = other?.change?.type === "merged" && other.change.left === left;
  assert(isPair, "tablet-map/declare-moves-no-keys: both sides of a merge know of it", { left });
  return { one, other };
}

/** Builds an update. Whatever it reads or writes is expected to be unchanged (tablet-map/versioned-update). */
class Draft {
  readonly #records: TabletRecords;
  readonly #expect = new Map<string, number>();
  readonly #changes: TabletUpdate["changes"][number][] = [];

  constructor(records: TabletRecords) {
    this.#records = records;
  }

  read(tablet: GroupId): TabletDescriptor | undefined {
    const record = this.#seen(tabletName(tablet));
    return record === undefined ? undefined : read(record);
  }

  write(descriptor: TabletDescriptor): this {
    const { tablet, replicas } = descriptor;
    const isList = replicas.length > 0 && new Set(replicas).size === replicas.length;
    assert(isList, "a tablet has at least one node, and each node once", { tablet, replicas });
    return this.#change(tabletName(tablet), encodeDescriptor(descriptor));
  }

  remove(tablet: GroupId): this {
    return this.#change(tabletName(tablet), undefined);
  }

  /** tablet-map/unique-id */
  allocate(tablet: GroupId): this {
    return this.#change(counterName(branchOf(tablet)), new ByteWriter(8).varint(tablet + 1).finish());
  }

  finish(): TabletUpdate {
    return { expect: [...this.#expect].map(([name, version]) => ({ name, version })), changes: this.#changes };
  }

  #change(name: string, bytes: Uint8Array | undefined): this {
    this.#seen(name);
    this.#changes.push({ name, bytes });
    return this;
  }

  #seen(name: string): TabletRecord | undefined {
    const record = this.#records.get(name);
    this.#expect.set(name, record?.version ?? 0);
    return record;
  }
}
