/**
 * The tablet maps of main and of all branches, and the phases of a branch's keyspace in the directory.
 *
 *     next-branch                 the next id
 *     forking/7                   `forking`: replicas are being created, and descriptors may be incomplete
 *     next-tablet/7               `live`: the descriptors tile the keys, and the keyspace may be used
 *     of-branch/7/tablet/…        the descriptors
 *
 * tablet-maps/phases-advance. A branch is `unknown`, then `forking`, perhaps `live`, and finally `gone`. So a node with
 *     an old directory never takes a keyspace for gone that is still needed.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import type { GroupId, NodeId } from "../base/ids.ts";
import { branchIn, branchOf } from "./branch-ids.ts";
import { type BranchId, MAIN_BRANCH, type TabletDescriptor } from "./tablet-descriptor.ts";
import { counterName, NEXT_NAME, nextTablet, TabletMap, type TabletRecords, type TabletUpdate } from "./tablet-map.ts";

export type BranchPhase = "unknown" | "forking" | "live" | "gone";

const NEXT_BRANCH = "next-branch";
const FORKING = "forking/";
const LIVE = `${NEXT_NAME}/`;

const expectation = (records: TabletRecords, name: string): TabletUpdate["expect"][number] => ({
  name,
  version: records.get(name)?.version ?? 0,
});
const counter = (next: number): Uint8Array => new ByteWriter(8).varint(next).finish();

function nextBranch(records: TabletRecords): BranchId {
  const record = records.get(NEXT_BRANCH);
  return record === undefined ? MAIN_BRANCH + 1 : new ByteReader(record.bytes).varint();
}

export function phaseOf(records: TabletRecords, branch: BranchId): BranchPhase {
  if (branch === MAIN_BRANCH || records.get(counterName(branch)) !== undefined) return "live";
  if (records.get(FORKING + branch) !== undefined) return "forking";
  return branch < nextBranch(records) ? "gone" : "unknown";
}

export const forkingBranches = (records: TabletRecords): BranchId[] =>
  records.list(FORKING).map(({ name }) => branchIn(name, FORKING));

/** Allocates the id of a branch, which is then `forking`. */
export function beginFork(records: TabletRecords): { readonly branch: BranchId; readonly update: TabletUpdate } {
  const branch = nextBranch(records);
  const changes = [
    { name: NEXT_BRANCH, bytes: counter(branch + 1) },
    { name: FORKING + branch, bytes: EMPTY_BYTES },
  ];
  return { branch, update: { expect: [expectation(records, NEXT_BRANCH)], changes } };
}

/** Makes a `forking` branch `live`, if its descriptors are written and have ids below `next`; otherwise `gone`. */
export function endFork(records: TabletRecords, branch: BranchId, next?: GroupId): TabletUpdate | undefined {
  if (phaseOf(records, branch) !== "forking") return undefined; // tablet-maps/phases-advance
  const live = next === undefined ? [] : [{ name: counterName(branch), bytes: counter(next) }];
  const name = FORKING + branch;
  return { expect: [expectation(records, name)], changes: [{ name, bytes: undefined }, ...live] };
}

/** The change that makes a `live` branch `gone`. */
export const branchRemoval = (branch: BranchId): TabletUpdate["changes"][number] => ({
  name: counterName(branch),
  bytes: undefined,
});

/** Immutable, as a `TabletMap` is. */
export class TabletMaps {
  readonly main: TabletMap;
  /** The tablets whose descriptors differ from the previous maps, including added and removed ones. */
  readonly changed: readonly GroupId[];
  /** Of the `live` branches. */
  readonly #branches: ReadonlyMap<BranchId, TabletMap>;
  #descriptors: readonly TabletDescriptor[] | undefined;

  private constructor(main: TabletMap, branches: ReadonlyMap<BranchId, TabletMap>, changed: readonly GroupId[]) {
    this.main = main;
    this.#branches = branches;
    this.changed = changed;
  }

  /** Throws as `TabletMap.from` does. */
  static from(records: TabletRecords): TabletMaps {
    return new TabletMaps(TabletMap.empty, new Map(), []).refreshed(records);
  }

  /** The `live` branches, in ascending order. */
  get branches(): readonly BranchId[] {
    return [...this.#branches.keys()];
  }

  /** A branch that is not `live` has no tablets. */
  of(branch: BranchId): TabletMap {
    return branch === MAIN_BRANCH ? this.main : (this.#branches.get(branch) ?? TabletMap.empty);
  }

  /** Those of main first. */
  get descriptors(): readonly TabletDescriptor[] {
    this.#descriptors ??= [this.main, ...this.#branches.values()].flatMap(({ descriptors }) => descriptors);
    return this.#descriptors;
  }

  get count(): number {
    return this.#branches.values().reduce((sum, { count }) => sum + count, this.main.count);
  }

  descriptorOf(tablet: GroupId): TabletDescriptor | undefined {
    return this.of(branchOf(tablet)).descriptorOf(tablet);
  }

  parentOf(child: GroupId): TabletDescriptor | undefined {
    return this.of(branchOf(child)).parentOf(child);
  }

  /** True if some tablet has no replica but the one on this node. */
  hasOnlyReplica(node: NodeId): boolean {
    return this.descriptors.some(({ replicas }) => replicas.length === 1 && replicas[0] === node);
  }

  /** True if the tablet will never serve again: it was merged into its neighbour, or its branch is `gone`. */
  isRetired(records: TabletRecords, tablet: GroupId): boolean {
    // Between the slices of a log entry, the directory may have allocated an id whose split the map lacks.
    if (this.main.version !== records.version) return false;
    const branch = branchOf(tablet);
    const phase = phaseOf(records, branch);
    if (phase !== "live") return phase === "gone";
    const isDeclared = this.parentOf(tablet) !== undefined;
    return tablet < nextTablet(records, branch) && !isDeclared && this.descriptorOf(tablet) === undefined;
  }

  /** Returns the maps of the current records, or these if nothing has changed. */
  refreshed(records: TabletRecords): TabletMaps {
    const main = this.main.refreshed(records);
    if (main === this.main) return this;
    const live = records.list(LIVE).map(({ name }) => branchIn(name, LIVE));
    const branches = new Map<BranchId, TabletMap>();
    for (const id of live.sort((a, b) => a - b))
      branches.set(id, this.#branches.get(id)?.refreshed(records) ?? TabletMap.from(records, id));
    const gone = [...this.#branches].flatMap(([id, map]) => (branches.has(id) ? [] : map.descriptors));
    const changed = [main, ...branches.values()].flatMap((map) => map.changed);
    return new TabletMaps(main, branches, [...changed, ...gone.map(({ tablet }) => tablet)]);
  }
}
