/**
 * Finds the paths of an inode by its number (design/files.md#inodes). Only renamed and linked inodes have a row, so a
 * put writes none.
 *
 * A row lists *places*: a name, and the folders above it at the time of writing. A renamed folder has its own row, so
 * the current path begins at the innermost folder of the place that has one:
 *
 *     rename f to a/b/g       the row of f:  a/ b/ g
 *     rename a/ to z/         the row of a:  z/             f is now z/b/g: b/ has no row, and a/ has one
 *
 * A file without a row is still in the folder where a client saw it. That client names the folders (`InodeRef`).
 *
 * inode-index/exact. The places of a file are exactly its names whose newest version has `isIndexed`.
 * inode-index/no-leak. All rows of an inode are removed with its last name.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { TreeLocation } from "../namespace/name-tree.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { inodeKey, NAMES } from "./object-keys.ts";
import { inodeOf } from "./posix-fields.ts";

export interface Place {
  /** The id of the bucket, or of its kept inodes. */
  readonly root: string;
  readonly folders: readonly (readonly [id: string, name: string])[];
  readonly name: string;
}

interface IndexRow {
  readonly places: readonly Place[];
}

const nameIn = (key: Tuple): string => key[NAMES.length + 1] as string; // true of all keys of the tree
const folderOf = ({ root, folders }: Place): string => folders.at(-1)?.[0] ?? root;

export const placeOf = ({ folders, key }: TreeLocation): Place => ({
  root: (folders[0]?.key ?? key)[NAMES.length] as string, // true of all keys of the tree
  folders: folders.map((folder) => [folder.id, nameIn(folder.key)]),
  name: nameIn(key),
});

export const isSamePlace = (a: Place, b: Place): boolean => a.name === b.name && folderOf(a) === folderOf(b);

/** The index of one bucket, in one transaction or snapshot. */
export class InodeIndex {
  readonly #rows: TransactionRows;
  readonly #bucket: string;

  /** `bucket`: its id. */
  constructor(rows: TransactionRows, bucket: string) {
    this.#rows = rows;
    this.#bucket = bucket;
  }

  async places(inode: string): Promise<readonly Place[]> {
    const stored = await this.#rows.get(inodeKey(this.#bucket, inode));
    return stored === undefined ? [] : (JSON.parse(fromUtf8(stored)) as IndexRow).places; // written below
  }

  /** Call after `places`. */
  setPlaces(inode: string, places: readonly Place[]): void {
    const key = inodeKey(this.#bucket, inode);
    if (places.length > 0) this.#rows.put(key, utf8(JSON.stringify({ places } satisfies IndexRow)));
    else this.#rows.delete(key); // inode-index/no-leak
  }

  /** The current path of a place, below its root. */
  async pathOf(place: Place): Promise<string> {
    let path = "";
    for (let next: Place | undefined = place; next !== undefined;) {
      const { folders, name }: Place = next;
      path = name + path;
      next = undefined;
      const inodes = folders.map(([id]) => inodeOf(id));
      await this.#rows.load(inodes.map((inode) => inodeKey(this.#bucket, inode)));
      for (let depth = folders.length - 1; depth >= 0 && next === undefined; depth--) {
        [next] = await this.places(inodes[depth] ?? "");
        if (next === undefined) path = (folders[depth]?.[1] ?? "") + path;
      }
    }
    return path;
  }

  /** The first of the directories that has been renamed: its position in the list, and its current path. */
  async firstRenamed(inodes: readonly string[]): Promise<{ readonly at: number; readonly path: string } | undefined> {
    await this.#rows.load(inodes.map((inode) => inodeKey(this.#bucket, inode)));
    for (const [at, inode] of inodes.entries()) {
      const [place] = await this.places(inode);
      if (place !== undefined) return { at, path: await this.pathOf(place) };
    }
    return undefined;
  }

  /** `to` undefined: the folder is removed. */
  async placeFolder(id: string, to: TreeLocation | undefined): Promise<void> {
    await this.places(inodeOf(id));
    this.setPlaces(inodeOf(id), to === undefined ? [] : [placeOf(to)]);
  }
}
