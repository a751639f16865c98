/**
 * The directory in the replicated state: the sorted entries, and how an update is applied to them.
 * Owns    the limits, the versions, and which entries the next checkpoint must write.
 * Leaves  the encoding of updates to `command.ts`, and proposing them to `replicated-directory.ts`.
 *
 * directory-state/atomic. An update is atomic. Its outcome depends only on the update and the state, so all replicas
 *     agree. The limits below are part of this rule: with other limits, the same log would lead to a different state.
 * directory-state/versioned. Every update that changes something gets the next version, and so do all entries that it
 *     changes. So an entry with a given version always has the same content.
 * directory-state/immutable. Entry objects are immutable; an update replaces them. So a checkpoint in progress keeps
 *     the old content.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { partitionPoint } from "../../base/partition-point.ts";
import type { DirectoryEntry, DirectoryUpdate } from "../directory.ts";

/** Names consist of visible ASCII characters without spaces. */
export const DIRECTORY_NAME_BYTES_MAX = 128;
export const DIRECTORY_ENTRY_BYTES_MAX: number = 64 * 1024;
/** The maximum number of expected versions, and of changes, in one update. */
export const DIRECTORY_CHANGES_MAX = 256;
export const DIRECTORY_ENTRIES_MAX = 200_000;
/** The maximum total size of all entries with their names, because every node holds them in memory. */
export const DIRECTORY_BYTES_MAX: number = 64 * 1024 * 1024;

const NAME = /^[!-~]+$/;
/** The estimated memory overhead of an entry. */
const ENTRY_OVERHEAD_BYTES = 64;

/** `unexpected`: an expected version was wrong. `full`: a limit is reached. In both cases nothing was changed. */
export type DirectoryOutcome = "changed" | "unexpected" | "full";

export interface DirectoryFault {
  /** True: the update is over a limit. False: it is malformed. */
  readonly isTooLarge: boolean;
  readonly reason: string;
}

/** Validates an update without the state. Returns its fault, or undefined if it has none. */
export function validateUpdate({ expect, changes }: DirectoryUpdate): DirectoryFault | undefined {
  const tooLarge = (reason: string): DirectoryFault => ({ isTooLarge: true, reason });
  const invalid = (reason: string): DirectoryFault => ({ isTooLarge: false, reason });
  if (Math.max(expect.length, changes.length) > DIRECTORY_CHANGES_MAX) {
    return tooLarge(`more than ${DIRECTORY_CHANGES_MAX} entries in one request`);
  }
  const changed = new Set<string>();
  for (const { name } of [...expect, ...changes]) {
    if (!NAME.test(name)) return invalid("a name may contain only visible ASCII characters");
    if (name.length > DIRECTORY_NAME_BYTES_MAX)
      return tooLarge(`a name of more than ${DIRECTORY_NAME_BYTES_MAX} bytes`);
  }
  for (const { name, bytes } of changes) {
    if (changed.has(name)) return invalid(`${name} is changed twice`);
    changed.add(name);
    const size = bytes?.length ?? 0;
    if (size > DIRECTORY_ENTRY_BYTES_MAX) {
      const limit = `at most ${DIRECTORY_ENTRY_BYTES_MAX} are allowed`;
      return tooLarge(`${name} would have ${size} bytes, and ${limit}; nothing was changed`);
    }
  }
  return undefined;
}

/** The changes that a checkpoint writes. If it fails, they must be returned with `returnChanges`. */
export interface DirectoryChanges {
  readonly names: ReadonlySet<string>;
  readonly dirtyBytes: number;
}

export class DirectoryState {
  #version = 0;
  /** Sorted by name. */
  #entries: DirectoryEntry[] = [];
  #bytes = 0;
  #changed = new Set<string>();
  #dirtyBytes = 0;

  /** Throws `BytesError` if the entries are not sorted, or if one is newer than `version`. */
  static of(version: number, entries: readonly DirectoryEntry[]): DirectoryState {
    const state = new DirectoryState();
    state.#version = version;
    state.#entries = [...entries];
    let last = "";
    for (const entry of entries) {
      if (entry.name <= last || entry.version > version)
        throw new BytesError("the entries of the directory are inconsistent");
      last = entry.name;
      state.#bytes += weightOf(entry);
    }
    return state;
  }

  get version(): number {
    return this.#version;
  }

  get count(): number {
    return this.#entries.length;
  }

  get(name: string): DirectoryEntry | undefined {
    const entry = this.#entries[this.#indexOf(name)];
    return entry?.name === name ? entry : undefined;
  }

  list(prefix: string): readonly DirectoryEntry[] {
    const from = this.#indexOf(prefix);
    // No name contains the character after "~". So this string sorts after all names with the prefix.
    return this.#entries.slice(from, this.#indexOf(`${prefix}\u007f`));
  }

  /** directory-state/atomic. `validateUpdate` must have found no fault. The bytes are copied. */
  update(update: DirectoryUpdate): DirectoryOutcome {
    assert(validateUpdate(update) === undefined, "directory-state/atomic: only valid updates are executed", {});
    if (update.expect.some(({ name, version }) => (this.get(name)?.version ?? 0) !== version)) return "unexpected";
    const changes = update.changes.filter(({ name, bytes }) => bytes !== undefined || this.get(name) !== undefined);
    let count = this.count;
    let size = this.#bytes;
    for (const { name, bytes } of changes) {
      const before = this.get(name);
      if (before !== undefined) [count, size] = [count - 1, size - weightOf(before)];
      if (bytes !== undefined) [count, size] = [count + 1, size + weightOf({ name, bytes })];
    }
    // An update that makes the directory smaller is always accepted.
    if (count > Math.max(DIRECTORY_ENTRIES_MAX, this.count)) return "full";
    if (size > Math.max(DIRECTORY_BYTES_MAX, this.#bytes)) return "full";
    if (changes.length > 0) this.#version++; // directory-state/versioned
    for (const { name, bytes } of changes) this.#set(name, bytes);
    this.#bytes = size;
    return "changed";
  }

  #set(name: string, bytes: Uint8Array | undefined): void {
    const index = this.#indexOf(name);
    const known = this.#entries[index]?.name === name ? 1 : 0;
    if (bytes === undefined) this.#entries.splice(index, known);
    // directory-state/immutable
    else this.#entries.splice(index, known, { name, version: this.#version, bytes: bytes.slice() });
    this.#changed.add(name);
    this.#dirtyBytes += (bytes?.length ?? 0) + ENTRY_OVERHEAD_BYTES;
  }

  /** The index of the entry, or the index at which it would be inserted. */
  #indexOf(name: string): number {
    return partitionPoint(0, this.#entries.length, (i) => (this.#entries[i]?.name ?? name) < name);
  }

  // Checkpoints

  /** Bytes that were changed since the last checkpoint. */
  get dirtyBytes(): number {
    return this.#dirtyBytes;
  }

  takeChanges(): DirectoryChanges {
    const taken = { names: this.#changed, dirtyBytes: this.#dirtyBytes };
    this.#changed = new Set();
    this.#dirtyBytes = 0;
    return taken;
  }

  returnChanges({ names, dirtyBytes }: DirectoryChanges): void {
    for (const name of names) this.#changed.add(name);
    this.#dirtyBytes += dirtyBytes;
  }
}

function weightOf({ name, bytes }: Pick<DirectoryEntry, "name" | "bytes">): number {
  return name.length + bytes.length + ENTRY_OVERHEAD_BYTES;
}

export function encodeEntry({ name, version, bytes }: DirectoryEntry): Uint8Array {
  return new ByteWriter(bytes.length + name.length + 16).text(name).u53(version).raw(bytes).finish();
}

/** The result does not share memory with `encoded`. Throws `BytesError`. */
export function decodeEntry(encoded: Uint8Array): DirectoryEntry {
  const input = new ByteReader(encoded);
  const name = input.text();
  const version = input.u53();
  return { name, version, bytes: input.raw(input.remaining).slice() };
}
