/** Visits the keys of a range with all versions that a read at or above the horizon can see, from all sources. */
import { EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, type KeyRange, rangesOverlap } from "../key-range.ts";
import { isOlderDeletion, versionBytes } from "../stored-version.ts";
import type { ContentView, VersionRow } from "../tablet-view.ts";
import { RowKind } from "./block.ts";
import type { Manifest } from "./manifest.ts";
import { copyKey, KeyRows, type MergedRow, RowMerge } from "./row-merge.ts";

/** Entries replace the rows of segments with the same timestamp (layered-view/newest-wins). */
export const ENTRY_RANK: number = Number.POSITIVE_INFINITY;

/** manifest/cleared-range: the versions of `key` up to this timestamp are invisible. */
export function clearedUpTo({ cleared }: Pick<Manifest, "cleared">, key: Uint8Array): Timestamp {
  for (const range of cleared) if (containsKey(range, key)) return range.upTo;
  return TIMESTAMP_ZERO;
}

export interface VersionMergeOptions {
  /** A view without a horizon. */
  readonly entries: ContentView;
  readonly manifest: Manifest;
  readonly horizon: Timestamp;
  readonly range: KeyRange;
  /** Also reports deletions below the horizon that hide an entry and are not one (compaction/entries-last). */
  readonly keepsMarkersOverEntries?: boolean;
}

export class VersionMerge {
  /** The key is the first `keyLength` bytes. */
  keyBytes: Uint8Array = EMPTY_BYTES;
  keyLength = 0;
  /** The first `count` are the versions of the key, the newest first. There may be none. Valid until `next`. */
  rows: readonly MergedRow[] = [];
  count = 0;
  /** The entries that were read so far, and the size of their keys and values. */
  entryCount = 0;
  entryBytes = 0;
  readonly #options: VersionMergeOptions;
  readonly #cleared: Pick<Manifest, "cleared">;
  readonly #stored: RowMerge;
  readonly #entries: Iterator<VersionRow | undefined>;
  readonly #entriesOnly = new KeyRows();
  #entry: VersionRow | undefined;
  /** The segments are still at the current key. */
  #isStoredUsed = false;

  constructor(options: VersionMergeOptions) {
    const { entries, manifest, range } = options;
    this.#options = options;
    this.#cleared = { cleared: manifest.cleared.filter((cleared) => rangesOverlap(cleared, range)) };
    this.#stored = new RowMerge(manifest.committed.layersIn(range), range, { isTransient: true });
    this.#entries = entries.versions(range)[Symbol.iterator]();
    this.#nextEntry();
  }

  key(): Uint8Array {
    return copyKey(this.keyBytes, this.keyLength);
  }

  /** Moves to the next key, initially to the first. False: there is none. */
  next(): boolean {
    const stored = this.#stored;
    if (this.#isStoredUsed) stored.next();
    const entry = this.#entry;
    if (entry === undefined && !stored.isValid) return false;
    const order = entry === undefined ? -1 : stored.isValid ? stored.compareWith(entry.key) : 1;
    this.#isStoredUsed = order <= 0;
    const rows = order <= 0 ? stored : this.#entriesOnly;
    if (order > 0) rows.count = 0;
    if (entry === undefined || order < 0) {
      this.keyBytes = stored.keyBytes;
      this.keyLength = stored.keyLength;
    } else this.#addEntries(entry.key, rows);
    this.rows = rows.rows;
    this.count = this.#retained(rows, order >= 0);
    return true;
  }

  close(): void {
    this.#entries.return?.();
  }

  #addEntries(key: Uint8Array, rows: KeyRows): void {
    this.keyBytes = key;
    this.keyLength = key.length;
    for (let entry = this.#entry; entry !== undefined && equalBytes(entry.key, key); entry = this.#nextEntry()) {
      const { timestamp, stored } = entry;
      this.entryCount++;
      this.entryBytes += versionBytes(key, stored);
      const row = rows.insert(timestamp, ENTRY_RANK);
      if (row === undefined) continue;
      row.kind = isOlderDeletion(stored) ? RowKind.delete : RowKind.put;
      row.bytes = stored;
      row.start = 1;
      row.end = stored.length;
    }
  }

  #nextEntry(): VersionRow | undefined {
    let next = this.#entries.next();
    while (next.done !== true && next.value === undefined) next = this.#entries.next();
    this.#entry = next.done === true ? undefined : next.value;
    return this.#entry;
  }

  /** The number of rows that are not garbage: those above the horizon, and a visible put after them. */
  #retained({ rows, count }: KeyRows, hasEntries: boolean): number {
    const { horizon, keepsMarkersOverEntries = false } = this.#options;
    for (let i = 0; i < count; i++) {
      const { kind, stamp, rank } = rows[i] as MergedRow; // below `count`
      if (stamp > horizon) continue;
      const hasCleared = this.#cleared.cleared.length > 0;
      if (hasCleared && stamp <= clearedUpTo(this.#cleared, this.keyBytes.subarray(0, this.keyLength))) return i;
      const isKept = kind === RowKind.put || (keepsMarkersOverEntries && hasEntries && rank !== ENTRY_RANK);
      return isKept ? i + 1 : i;
    }
    return count;
  }
}
