/**
 * Finds the paths of an inode by its number (ADR 160). Only renamed and linked inodes have a row, so a put writes none.
 *
 * A row lists *places*: a name, and the folders above it at the time of writing. A renamed folder has its own row, so
 * the current path begins at the innermost folder of the place that has one:
 *
 *     rename f to a/b/g       the row of f:  a/ b/ g
 *     rename a/ to z/         the row of a:  z/             f is now z/b/g: b/ has no row, and a/ has one
 *
 * A client may also know only the old path of a file whose ancestor was renamed. For that, a folder is listed under its
 * last `FORMER_MAX` names.
 *
 * inode-index/exact. The places of a file are exactly its names whose newest version has `isIndexed`.
 * inode-index/no-leak. All rows of an inode are removed with its last name.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { TreeLocation } from "../namespace/name-tree.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { inodeKey, NAMES } from "./object-keys.ts";
import { type Entry, entryAt, inodeOf } from "./posix-fields.ts";

export interface Place {
  /** The id of the bucket, or of its kept inodes. */
  readonly root: string;
  readonly folders: readonly (readonly [id: string, name: string])[];
  readonly name: string;
}

interface IndexRow {
  readonly places: readonly Place[];
  /** Only for a folder: the keys of its former names. */
  readonly former?: readonly string[];
}

/** Former names of a folder, and folders with the same former name. */
const FORMER_MAX = 4;

const formerName = ({ directory, name }: Entry): string => `~${inodeOf(`${directory}/${name}`)}`;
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
    return (await this.#read<IndexRow>(inode))?.places ?? [];
  }

  /** Call after `places`. */
  setPlaces(inode: string, places: readonly Place[]): void {
    this.#write(inode, places.length === 0 ? undefined : { places }); // inode-index/no-leak
  }

  /** The current path of a place, below its root. */
  async pathOf(place: Place): Promise<string> {
    let path = "";
    for (let next: Place | undefined = place; next !== undefined; ) {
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

  /** The ids of the folders that had this name, which ends in `/`. */
  async formerFolders(entry: Entry): Promise<readonly string[]> {
    return (await this.#read<readonly string[]>(formerName(entry))) ?? [];
  }

  async moveFolder(id: string, from: TreeLocation, to: TreeLocation): Promise<void> {
    const name = formerName(entryAt(from));
    await this.#rows.load([inodeOf(id), name].map((one) => inodeKey(this.#bucket, one)));
    const { former = [] } = (await this.#read<IndexRow>(inodeOf(id))) ?? {};
    const names = [...former.filter((one) => one !== name), name];
    await this.#forget(id, [...names.slice(0, -FORMER_MAX), name]);
    this.#write(name, [...(await this.formerFolders(entryAt(from))), id].slice(-FORMER_MAX));
    this.#write(inodeOf(id), { places: [placeOf(to)], former: names.slice(-FORMER_MAX) });
  }

  /** inode-index/no-leak */
  async removeFolder(id: string): Promise<void> {
    await this.#forget(id, (await this.#read<IndexRow>(inodeOf(id)))?.former ?? []);
    this.#write(inodeOf(id), undefined);
  }

  async #forget(id: string, names: readonly string[]): Promise<void> {
    for (const name of names) {
      const others = (await this.#read<readonly string[]>(name))?.filter((other) => other !== id) ?? [];
      this.#write(name, others.length === 0 ? undefined : others);
    }
  }

  async #read<Row>(name: string): Promise<Row | undefined> {
    const stored = await this.#rows.get(inodeKey(this.#bucket, name));
    return stored === undefined ? undefined : (JSON.parse(fromUtf8(stored)) as Row); // written below
  }

  #write(name: string, row: IndexRow | readonly string[] | undefined): void {
    const key = inodeKey(this.#bucket, name);
    if (row === undefined) this.#rows.delete(key);
    else this.#rows.put(key, utf8(JSON.stringify(row)));
  }
}
