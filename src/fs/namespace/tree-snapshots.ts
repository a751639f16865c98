/**
 * Snapshots of folders in a name tree: which rows belong to a snapshot, and how they are read later.
 * Source  copy-on-write with birth times, as in ZFS (Ahrens, "Is it magic?", 2005): a replaced row is retained if it
 *         was born before the newest snapshot.
 *
 * The snapshots of a tree are numbered. Each row records after which snapshot it was written. A writer that replaces or
 * removes a row that is older than a snapshot of an ancestor folder retains a copy in a separate key space, with the
 * numbers of the snapshots that contain it:
 *
 *     put a = 1         a = 1, since 0
 *     snapshot 1        one row changes, regardless of the folder's size
 *     put a = 2         a = 2, since 1          retained: a = 1 for snapshot 1
 *     put a = 3         a = 3, since 1          a = 2 is not retained: no snapshot has seen it
 *     snapshot 2
 *     delete a                                  retained: a = 3 for snapshot 2
 *     snapshot 1 has 1, snapshot 2 has 3
 *
 * fs-snapshot/immutable. A snapshot shows exactly what was in its folder when it was taken, whatever happens later.
 * fs-snapshot/retained-rows. A row is retained for the snapshots that contain it, and can be removed when they are
 *     gone. If a folder was moved into the folder of an older snapshot, rows replaced in it are retained for that
 *     snapshot too, although it does not show them.
 *
 * A rename can move a folder out of a snapshot's folder. Its rows still belong to the snapshot, which therefore records
 * its id as an additional root.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { comparePaths } from "./name-order.ts";
import type { RowReader, RowSpan, TransactionRows } from "./transaction-rows.ts";
import { sinceOf } from "./tree-rows.ts";

export interface TreeSnapshot {
  readonly number: number;
  /** The ids of the folders whose rows it contains: first its own, then those that were moved out of it. */
  readonly roots: readonly string[];
}

export interface TreeSnapshots {
  /** The key prefix of retained rows. */
  readonly space: Tuple;
  /** The highest number assigned, even if that snapshot was removed. */
  readonly last: number;
  readonly all: readonly TreeSnapshot[];
}

/** A row that was replaced or removed. */
export interface RetainedRow {
  readonly snapshots: readonly number[];
  readonly value: Uint8Array;
}

/** Greater than all snapshot numbers. */
const NUMBER_MAX = 2 ** 32;

export function encodeRetained({ snapshots, value }: RetainedRow): Uint8Array {
  const writer = new ByteWriter(value.length + 4 * snapshots.length + 4).varint(snapshots.length);
  for (const number of snapshots) writer.u32(number);
  return writer.raw(value).finish();
}

export function decodeRetained(bytes: Uint8Array): RetainedRow {
  const reader = new ByteReader(bytes);
  const snapshots = Array.from({ length: reader.varint() }, () => reader.u32());
  return { snapshots, value: reader.raw(reader.remaining) };
}

/** fs-snapshot/retained-rows. The snapshots that contain a row. `folders`: the ids of its ancestors. */
export function snapshotsWith({ all }: TreeSnapshots, folders: readonly string[], since: number): readonly number[] {
  return all
    .filter(({ number, roots }) => number > since && roots.some((root) => folders.includes(root)))
    .map(({ number }) => number);
}

/** `key` is the row's key in a tree whose keys have a common prefix of `own` elements. */
export function retainRow(
  rows: TransactionRows,
  { space, last }: TreeSnapshots,
  { key, own }: { readonly key: Tuple; readonly own: number },
  retained: RetainedRow,
): void {
  const at = [...space, ...key.slice(own), last];
  rows.noteAbsent(at); // the next row of this name is not older than `last`
  rows.put(at, encodeRetained(retained));
}

/** A view of the tree as of a snapshot, usable by any reader of a tree. */
export class SnapshotRows implements RowReader {
  readonly #reader: RowReader;
  readonly #tree: Tuple;
  readonly #space: Tuple;
  readonly #number: number;

  /** `tree`: the key prefix of the tree's rows; `space` as in `TreeSnapshots`. */
  constructor(reader: RowReader, tree: Tuple, { space, number }: { readonly space: Tuple; readonly number: number }) {
    this.#reader = reader;
    this.#tree = tree;
    this.#space = space;
    this.#number = number;
  }

  async get(key: Tuple): Promise<Uint8Array | undefined> {
    return (await this.#find(key))?.value;
  }

  /** Updates a row of the snapshot in place. Only for fields that clients cannot see, such as `isShared`. */
  async replace(rows: TransactionRows, key: Tuple, value: Uint8Array): Promise<void> {
    const found = await this.#find(key);
    assert(found !== undefined, "the snapshot has the row", { key });
    const { at, snapshots } = found;
    rows.put(at, snapshots === undefined ? value : encodeRetained({ snapshots, value }));
  }

  async #find(
    key: Tuple,
  ): Promise<{ readonly at: Tuple; readonly value: Uint8Array; readonly snapshots?: readonly number[] } | undefined> {
    const name = [...this.#space, ...key.slice(this.#tree.length)];
    const span = { from: [...name, this.#number], to: [...name, NUMBER_MAX], limit: 1 };
    for await (const [at, stored] of this.#reader.scan(span)) {
      const retained = decodeRetained(stored);
      // The first row that was replaced after the snapshot: either the snapshot has it, or it was written later.
      return retained.snapshots.includes(this.#number) ? { at, ...retained } : undefined;
    }
    const value = await this.#reader.get(key);
    return value !== undefined && sinceOf(value) < this.#number ? { at: key, value } : undefined;
  }

  /** Only forwards, and within one folder. Additional rows of files are omitted. */
  async *scan({ from, to, limit = Number.POSITIVE_INFINITY, ...span }: RowSpan): AsyncGenerator<Row, void, undefined> {
    const [present, retained] = [this.#present({ ...span, from, to }), this.#retained({ ...span, from, to })];
    try {
      let [a, b] = [await nextOf(present), await nextOf(retained)];
      for (let count = 0; count < limit && (a !== undefined || b !== undefined); count++) {
        if (b === undefined || (a !== undefined && compareNames(a[0], b[0]) < 0)) {
          if (a !== undefined) yield a;
          a = await nextOf(present);
        } else {
          yield b;
          b = await nextOf(retained);
        }
      }
    } finally {
      await Promise.all([present.return(), retained.return()]);
    }
  }

  async *#present(span: RowSpan): AsyncGenerator<Row, void, undefined> {
    const own = this.#tree.length + 2; // folder and name
    for await (const row of this.#reader.scan(span)) {
      const [key, value] = row;
      if (key.length > own && key[own] !== "") continue;
      if (sinceOf(value) < this.#number) yield row;
    }
  }

  async *#retained({ from, to, ...span }: RowSpan): AsyncGenerator<Row, void, undefined> {
    const inSpace = (key: Tuple): Tuple => [...this.#space, ...key.slice(this.#tree.length)];
    // `null` after a key starts after its row, and so must skip all its retained copies: strings sort after numbers.
    const begin = from.at(-1) === null ? [...from.slice(0, -1), ""] : from;
    for await (const [at, stored] of this.#reader.scan({ ...span, from: inSpace(begin), to: inSpace(to) })) {
      const { snapshots, value } = decodeRetained(stored);
      if (snapshots.includes(this.#number)) yield [[...this.#tree, ...at.slice(this.#space.length, -1)], value];
    }
  }
}

type Row = readonly [key: Tuple, value: Uint8Array];

async function nextOf(rows: AsyncGenerator<Row, void, undefined>): Promise<Row | undefined> {
  const next = await rows.next();
  return next.done === true ? undefined : next.value;
}

/** Both are rows of one folder: `[…, name]`, or `[…, name, ""]` where a long name continues. */
function compareNames(a: Tuple, b: Tuple): number {
  const length = Math.min(a.length, b.length);
  const at = a.findIndex((part, i) => i >= length || part !== b[i]);
  if (at < 0 || at >= length) return a.length - b.length;
  return comparePaths(a[at] as string, b[at] as string); // names in a folder are strings
}
