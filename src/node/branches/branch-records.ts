/** The records of branches in the directory: one entry `branch/NAME` each, as JSON. */
import * as c from "../../base/codec.ts";
import type { Directory, DirectoryEntry, DirectoryUpdate } from "../../coordination/directory.ts";
import { branchRemoval } from "../../keyspace/tablet-maps.ts";
import type { Branch } from "./branch.ts";

export interface StoredBranch extends Branch {
  /** Undefined: the parent is main. */
  readonly parentGeneration: string | undefined;
}

const PREFIX = "branch/";
const stored = c.json<StoredBranch>();

type Change = DirectoryUpdate["changes"][number];

export const recordWrite = (branch: StoredBranch): Change => ({
  name: PREFIX + branch.name,
  bytes: stored.encode(branch),
});

/** A cache of the decoded records. */
export class BranchRecords {
  readonly #directory: Directory;
  #version = -1;
  #entries: readonly DirectoryEntry[] = [];
  #all: readonly StoredBranch[] = [];
  #byName = new Map<string, StoredBranch>();

  constructor(directory: Directory) {
    this.#directory = directory;
  }

  /** Sorted by name. The same array until a record changes, and the same object for an unchanged record. */
  get all(): readonly StoredBranch[] {
    if (this.#version !== this.#directory.version) this.#read();
    return this.#all;
  }

  get(name: string): StoredBranch | undefined {
    return this.all.length === 0 ? undefined : this.#byName.get(name);
  }

  /** The precondition that the record of this name stays as it is now, or absent. */
  expect(name: string): DirectoryUpdate["expect"][number] {
    return { name: PREFIX + name, version: this.#directory.get(PREFIX + name)?.version ?? 0 };
  }

  /** Ends the record and its keyspace together. `branch` is the current record. */
  removal({ id, name }: Branch): DirectoryUpdate {
    return { expect: [this.expect(name)], changes: [{ name: PREFIX + name, bytes: undefined }, branchRemoval(id)] };
  }

  #read(): void {
    this.#version = this.#directory.version;
    const entries = this.#directory.list(PREFIX);
    const keyOf = ({ name, version }: DirectoryEntry): string => `${name} ${version}`;
    const known = new Map(this.#entries.map((entry, i) => [keyOf(entry), this.#all[i]]));
    if (entries.length === known.size && entries.every((entry) => known.has(keyOf(entry)))) return;
    this.#entries = entries;
    this.#all = entries.map((entry) => known.get(keyOf(entry)) ?? stored.decode(entry.bytes));
    this.#byName = new Map(this.#all.map((branch) => [branch.name, branch]));
  }
}
