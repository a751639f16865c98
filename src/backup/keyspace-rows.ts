/** The rows of a new cluster, and the keys at which a restore or a recovery splits them into tablets. */
import { compareBytes } from "../base/bytes.ts";
import type { RowVisitor } from "../database/restore-source.ts";

export interface KeyspaceRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Passes all rows to `visitor` in key order, and yields after each page. Every call passes the same rows. */
export type KeyspaceRows = (visitor: RowVisitor) => AsyncIterable<unknown>;

/** The statistics that a restore needs before it starts. */
export interface KeyspaceSize {
  readonly keys: number;
  /** The size of all keys and values. */
  readonly bytes: number;
  /** The first key of every tablet except the first one. */
  readonly cuts: readonly Uint8Array[];
}

/** Half the size at which a tablet's leader splits the tablet. */
const TABLET_BYTES = 128 * 1024 * 1024;

interface MeasureOptions {
  readonly tabletBytes?: number;
  readonly onProgress?: (read: Pick<KeyspaceSize, "keys" | "bytes">) => void;
}

/** Counts the rows and chooses the tablet boundaries. Fails as `rows` does. */
export async function measureKeyspace(
  readRows: KeyspaceRows,
  { tabletBytes = TABLET_BYTES, onProgress }: MeasureOptions = {},
): Promise<KeyspaceSize> {
  const cuts: Uint8Array[] = [];
  let keys = 0;
  let bytes = 0;
  let cutAt = tabletBytes;
  const count: RowVisitor = (key, keyLength, _, start, end) => {
    if (bytes >= cutAt) {
      cuts.push(new Uint8Array(key.subarray(0, keyLength)));
      cutAt = bytes + tabletBytes;
    }
    keys++;
    bytes += keyLength + end - start;
  };
  for await (const _ of readRows(count)) onProgress?.({ keys, bytes });
  return { keys, bytes, cuts };
}

export interface RowChange {
  readonly key: Uint8Array;
  /** Undefined: the row is removed. */
  readonly value: Uint8Array | undefined;
  /** There is no row with this key yet. */
  readonly isNew: boolean;
}

export const addedKeysOf = (changes: readonly RowChange[]): number =>
  changes.reduce((sum, { value, isNew }) => sum + Number(isNew) - Number(value === undefined), 0);

/** Adds, replaces and removes rows. The changes have distinct keys, in any order. */
export function withChanges(rows: KeyspaceRows, changes: readonly RowChange[]): KeyspaceRows {
  const sorted = changes.toSorted((a, b) => compareBytes(a.key, b.key));
  return async function* (visitor) {
    let next = 0;
    const visit = ({ key, value }: RowChange): void => {
      if (value !== undefined) visitor(key, key.length, value, 0, value.length);
    };
    const merge: RowVisitor = (key, keyLength, bytes, start, end) => {
      for (let row = sorted[next]; row !== undefined; row = sorted[next]) {
        const order = compareBytes(row.key, key.subarray(0, keyLength));
        if (order > 0) break;
        next++;
        visit(row);
        if (order === 0) return;
      }
      visitor(key, keyLength, bytes, start, end);
    };
    yield* rows(merge);
    for (const row of sorted.slice(next)) visit(row);
    yield;
  };
}
