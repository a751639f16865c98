/**
 * The namespace: files and folders as database rows. One tree serves both S3, which has no folders but lists paths in
 * byte order, and applications that want folders.
 *
 * The name of a folder ends in `/`, and its entries have the folder's id in their key. So a traversal of the tree
 * visits the paths in byte order:
 *
 *     tree                      paths in order
 *     foo                       foo
 *     foo+1                     foo+1
 *     foo/  → bar               foo/bar      "+" comes before "/", and "/" before "0"
 *     foo0                      foo0
 *
 * Additional rows of a file, such as its older versions, follow the file's own: `[…, folder, "foo", 1, …]`.
 *
 * name-tree/flat-order. The tree lists exactly what a flat list of all paths would, in the same order, with any prefix,
 *     start and delimiter.
 * name-tree/folder-has-entry. A folder exists as long as it has an entry. S3's implicit folders come and go with their
 *     files. An explicitly created folder has an entry with an empty name, which is S3's object `folder/`.
 * name-tree/rename. Renaming a folder moves one key, whatever it contains. A folder never ends up inside itself, even
 *     with concurrent renames.
 * name-tree/trailing-slash. `foo` and `foo/` are two names, as in S3.
 * name-tree/hidden-mark. A folder that contains a hidden file at any depth is marked. A listing has to check only these
 *     folders for visible entries.
 *
 * name-tree/snapshot-number. Each row records after which snapshot it was written, and a folder's row that is older
 *     than a snapshot is retained for it (`tree-snapshots.ts`).
 *
 * All of this relies on serializable transactions.
 */
import { assert } from "../../base/assert.ts";
import { BoundedMap } from "../../base/bounded-map.ts";
import { EMPTY_BYTES, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { Tuple, TupleElement } from "../../keyspace/tuple.ts";
import { FolderCache, type FolderKey } from "./folder-cache.ts";
import { boundForName, boundOf, measure, raiseBounds, USUAL_BYTES } from "./longest-paths.ts";
import { splitFolder, splitPath, type TreePath } from "./name-path.ts";
import { type NamedKey, named, nameOf, type RowReader, type TransactionRows } from "./transaction-rows.ts";
import { decodeFolder, encodeFolder, type Folder, isFolderRow, isHiddenFile, sinceOf } from "./tree-rows.ts";
import { retainRow, snapshotsWith, type TreeSnapshots } from "./tree-snapshots.ts";

/** Sorts after all additional rows of a name and all names of a folder: bytes follow strings and numbers. */
export const LAST: TupleElement = EMPTY_BYTES;
/** Marks a folder that continues a long name. It sorts after all additional rows of the file with that name. */
const CONTINUED = "";
/** Maximum number of folders whose id, or one of whose entries, is cached. */
const CACHED_MAX = 20_000;

/** The rows of a path that are being read: those below the first `depth` folders. */
interface Search {
  /** Index into the paths of `load`. */
  readonly index: number;
  readonly path: TreePath;
  /** The key of the file if all guesses are right. */
  readonly file: NamedKey | undefined;
  readonly depth: number;
  /** The next folders, with their guessed ids. */
  readonly guesses: readonly { readonly key: FolderKey; readonly id: string | undefined }[];
}

/** Where a file is, or would be. */
export interface TreeLocation {
  /** From the first folder below the root to the one with the file. */
  readonly folders: readonly Folder[];
  readonly key: Tuple;
}

/** A location in a tree with snapshots, for which rows may have to be retained. */
export interface RetainingLocation extends TreeLocation {
  readonly snapshots?: TreeSnapshots | undefined;
}

export interface MovedFolder {
  /** The folder's old location. */
  readonly old: RetainingLocation;
  readonly location: TreeLocation;
  readonly id: string;
  /** The snapshots whose folder it has left. They need its id as an additional root. */
  readonly left: readonly number[];
}

export interface FolderMove {
  readonly from: string;
  readonly to: string;
  /** No path may grow beyond this. */
  readonly pathBytesMax: number;
}

/** For a tree whose folders are renamed. */
export interface RenameHooks {
  /** Called when a folder that was once renamed is pruned. */
  readonly onMovedRemoved?: (rows: TransactionRows, root: string, id: string) => Promise<void>;
  /** Without them, folders do not record their longest path. */
  readonly features?: FeatureGates;
}

export class NameTree {
  readonly space: Tuple;
  readonly #newId: () => string;
  readonly #hooks: RenameHooks;
  /** The cached ids are guesses, with which `load` reads all rows of a path in one call. */
  readonly #folders = new FolderCache((parent, name) => this.#folderKey(parent, name), CACHED_MAX);
  /** One cached entry per folder: another guess, which shows cheaply that the folder is not empty. */
  readonly #entries = new BoundedMap<Tuple>(CACHED_MAX);

  /** `space`: the prefix of all keys. It can hold many trees: each root has an id. `newId` generates unique ids. */
  constructor(space: Tuple, newId: () => string, hooks: RenameHooks = {}) {
    this.#hooks = hooks;
    this.space = space;
    this.#newId = newId;
  }

  /** Where the file is, if all its folders exist. */
  async find(reader: RowReader, root: string, path: string): Promise<TreeLocation | undefined> {
    const { folders, name } = splitPath(path);
    const found = await this.#resolve(reader, root, folders);
    return found.length < folders.length ? undefined : { folders: found, key: this.#key(idOf(root, found), name) };
  }

  /** Like `find`, but creates missing folders. `since`: the tree's newest snapshot. */
  async findOrCreate(rows: TransactionRows, root: string, path: string, since = 0): Promise<TreeLocation> {
    const { folders, name } = splitPath(path);
    const location = await this.#findOrCreate(rows, root, { folders, name, since }, (id) => this.#key(id, name));
    // name-tree/longest-path. A UTF-16 code unit has at most three bytes.
    if (3 * path.length > USUAL_BYTES && utf8(path).length > USUAL_BYTES && this.#hasBounds)
      await raiseBounds(rows, { folders: location.folders, names: folders }, boundForName(name));
    return location;
  }

  get #hasBounds(): boolean {
    return this.#hooks.features?.isActive("safe-defaults") === true;
  }

  /**
   * Prefetches in few calls the rows that `find` and `findOrCreate` need, and `others`. Returns the row of each file.
   */
  async load(
    rows: TransactionRows,
    paths: readonly { readonly root: string; readonly path: string }[],
    others: readonly Tuple[] = [],
  ): Promise<readonly (Uint8Array | undefined)[]> {
    const files: (Uint8Array | undefined)[] = paths.map(() => undefined);
    let keys = others.map(named);
    let open = paths.map(({ root, path }, index) => this.#guess({ index, path: splitPath(path) }, root, 0, keys));
    while (keys.length > 0) {
      await rows.loadNamed(keys);
      keys = [];
      const next: Search[] = [];
      for (const search of open) {
        const continued = this.#follow(rows, search, keys);
        if (continued === search) files[search.index] = search.file && rows.known(search.file.name)?.value;
        else if (continued !== undefined) next.push(continued);
      }
      open = next;
    }
    return files;
  }

  /** Adds the keys on the path, as far as folder ids are cached. Starts in `first`, after `from` folders. */
  #guess({ index, path }: Pick<Search, "index" | "path">, first: string, from: number, keys: NamedKey[]): Search {
    const guesses: Search["guesses"][number][] = [];
    let id: string | undefined = first;
    for (let depth = from; depth < path.folders.length && id !== undefined; depth++) {
      const key = this.#folders.get(id, path.folders[depth] ?? "");
      keys.push(key);
      id = key.guess;
      guesses.push({ key, id });
    }
    const file = id === undefined ? undefined : named(this.#key(id, path.name));
    if (file !== undefined) keys.push(file);
    return { index, path, file, depth: from, guesses };
  }

  /** Stores a file at the location that `findOrCreate` has found. `file` is what `encodeFile` returned. */
  async put(rows: TransactionRows, location: TreeLocation, file: Uint8Array): Promise<void> {
    rows.put(location.key, file);
    const folder = location.key[this.space.length] as string; // true of all keys of the tree
    if (this.#entries.get(folder) === undefined) this.#entries.put(folder, location.key);
    if (isHiddenFile(file)) await this.#markHiding(rows, location.folders);
  }

  /** name-tree/hidden-mark. Innermost first. If a folder is already marked, so are its ancestors. */
  async #markHiding(rows: TransactionRows, folders: readonly Folder[]): Promise<void> {
    for (const { key } of folders.toReversed()) {
      const now = await rows.get(key);
      assert(now !== undefined, "a folder that was just found exists", { key });
      const folder = decodeFolder(key, now);
      if (folder.mayHide) return;
      rows.put(key, encodeFolder({ ...folder, mayHide: true }));
    }
  }

  /** name-tree/folder-has-entry. Removes the emptied folders. Called before the commit at the latest. */
  async prune(rows: TransactionRows, locations: readonly RetainingLocation[]): Promise<void> {
    const levels: Map<string, Folder>[] = [];
    const locationOf = new Map<string, RetainingLocation>();
    for (const location of locations) {
      const marker = this.#key(idOf("", location.folders), "");
      if (rows.known(nameOf(marker))?.value !== undefined) continue; // the folder has an entry
      location.folders.forEach((folder, depth) => {
        levels[depth] ??= new Map();
        levels[depth].set(folder.id, folder);
        locationOf.set(folder.id, location);
      });
    }
    const nonEmpty = new Set<string>(); // a non-empty folder keeps all its ancestors
    const guesses = levels.flatMap((level) => [...level.keys()].map((id) => this.#entries.get(id) ?? []));
    await rows.load(guesses.filter((guess) => guess.length > 0));
    for (const level of levels.toReversed()) {
      const empty = await Promise.all(
        [...level.values()].map(async (folder) => {
          const row = await rows.get(folder.key);
          if (row === undefined || decodeFolder(folder.key, row).id !== folder.id) return [];
          if (!nonEmpty.has(folder.id) && (await this.isEmpty(rows, folder.id))) return [{ ...folder, row }];
          nonEmpty.add(folder.key[this.space.length] as string); // the id of the parent folder
          return [];
        }),
      );
      for (const { key, id, row } of empty.flat()) {
        this.#retain(rows, locationOf.get(id), key, row);
        rows.delete(key);
        const root = locationOf.get(id)?.folders[0]?.key[this.space.length] as string; // true of all keys of the tree
        if (decodeFolder(key, row).wasMoved === true) await this.#hooks.onMovedRemoved?.(rows, root, id);
      }
    }
  }

  /** name-tree/snapshot-number. Retains the row of a removed folder: the location, or one of its ancestors. */
  #retain(rows: TransactionRows, location: RetainingLocation | undefined, key: Tuple, value: Uint8Array): void {
    if (location?.snapshots === undefined) return;
    const depth = location.folders.findIndex((folder) => folder.key === key);
    const ids = this.ancestorIds(location, depth < 0 ? undefined : depth);
    const snapshots = snapshotsWith(location.snapshots, ids, sinceOf(value));
    if (snapshots.length > 0)
      retainRow(rows, location.snapshots, { key, own: this.space.length }, { snapshots, value });
  }

  /** The ids of the ancestors of a location, or of the folder number `depth` on its path, including the root. */
  ancestorIds({ folders, key }: TreeLocation, depth: number = folders.length): readonly string[] {
    const root = (folders[0]?.key ?? key)[this.space.length] as string; // true of all keys of the tree
    return [root, ...folders.slice(0, depth).map(({ id }) => id)];
  }

  /**
   * Files are often deleted in order, and deleted rows stay in the store for a while: a search must not scan them
   * repeatedly. So it looks just before the cached entry, which finds the next one if files are deleted from last to
   * first. Otherwise it takes the last entry, which stays valid for long if they are deleted from first to last.
   */
  async isEmpty(rows: TransactionRows, id: string): Promise<boolean> {
    const from = [...this.space, id];
    const to = [...from, LAST];
    const guess = this.#entries.get(id);
    if (guess !== undefined && (await rows.get(guess)) !== undefined) return false;
    const spans = [
      { from, to: guess ?? to, reverse: true },
      ...(guess === undefined ? [] : [{ from: guess, to, reverse: true }]),
    ];
    for (const span of spans) {
      for await (const [key] of rows.scan({ ...span, limit: 1 })) {
        this.#entries.put(id, key);
        return false;
      }
    }
    this.#entries.delete(id);
    return true;
  }

  /**
   * Gives a folder another path. Both end in `/`. Returns the location that may have to be pruned. Fails with
   * NOT_FOUND; ALREADY_EXISTS: a folder has the new path; REQUEST_INVALID: the new path is inside the folder;
   * REQUEST_TOO_LARGE: a path would grow beyond `pathBytesMax`.
   */
  async renameFolder(
    rows: TransactionRows,
    root: string,
    { snapshots, ...move }: Pick<RetainingLocation, "snapshots"> & FolderMove,
  ): Promise<MovedFolder> {
    const { from, to } = move;
    const invalid = (why: string): AlthingError =>
      new AlthingError("REQUEST_INVALID", `Cannot rename ${from} to ${to}: ${why}`);
    if (!from.endsWith("/") || !to.endsWith("/")) throw invalid("the paths of folders end in /");
    if (to !== from && to.startsWith(from)) throw invalid("a folder cannot be moved into itself");
    const source = splitFolder(from);
    const ancestors = await this.#resolve(rows, root, source.folders);
    const key = this.#folderKey(idOf(root, ancestors), source.name);
    const row = ancestors.length < source.folders.length ? undefined : await rows.get(key);
    if (row === undefined) throw new AlthingError("NOT_FOUND", `Cannot rename ${from}: it does not exist`);
    const old: RetainingLocation = { folders: ancestors, key, snapshots };
    const folder = decodeFolder(key, row);
    if (from === to) return { old, location: old, id: folder.id, left: [] };
    const bound = await this.#checkedBound(rows, folder, move);
    const since = snapshots?.last ?? 0;
    const target = splitFolder(to);
    const location = await this.#findOrCreate(rows, root, { ...target, since }, (id) =>
      this.#folderKey(id, target.name),
    );
    if ((await rows.get(location.key)) !== undefined) {
      throw new AlthingError("ALREADY_EXISTS", `Cannot rename ${from} to ${to}: there is a folder with this name`);
    }
    const longest = this.#hasBounds && bound > USUAL_BYTES ? bound : undefined;
    rows.put(location.key, encodeFolder({ ...folder, since, wasMoved: true, longest }));
    if (this.#hasBounds)
      await raiseBounds(rows, { folders: location.folders, names: target.folders }, utf8(target.name).length + bound);
    this.#retain(rows, old, key, row);
    rows.delete(key);
    if (folder.mayHide) await this.#markHiding(rows, location.folders);
    const numbersAt = (at: TreeLocation): readonly number[] =>
      snapshots === undefined ? [] : snapshotsWith(snapshots, this.ancestorIds(at), 0);
    const still = numbersAt(location);
    return { old, location, id: folder.id, left: numbersAt(old).filter((number) => !still.includes(number)) };
  }

  /** name-tree/longest-path. Returns a bound for the paths below the folder. */
  async #checkedBound(rows: TransactionRows, folder: Folder, { from, to, pathBytesMax }: FolderMove): Promise<number> {
    const [bound, toBytes] = [boundOf(folder), utf8(to).length];
    if (toBytes <= utf8(from).length || (this.#hasBounds && toBytes + bound <= pathBytesMax)) return bound;
    const entriesOf = (id: string) => ({ from: [...this.space, id], to: [...this.space, id, LAST] });
    const measured = await measure(rows, folder.id, entriesOf);
    const longest = measured ?? bound;
    if (toBytes + longest <= pathBytesMax) return longest;
    const why = `a path in it ${measured === undefined ? "could" : "would"} have ${toBytes + longest} bytes`;
    const next = `at most ${pathBytesMax} are allowed; nothing was changed; choose a shorter path`;
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot rename ${from} to ${to}: ${why}, and ${next}`);
  }

  /** For the walk. A name of a folder that does not end in `/` continues a long name. */
  async folderIn(reader: RowReader, id: string, name: string): Promise<Folder | undefined> {
    const folder = this.#folders.get(id, name);
    const row = await reader.get(folder.key);
    return row === undefined ? undefined : folder.decode(row);
  }

  /** For the walk: decodes a row of the tree if it is a folder's. */
  folderOfRow(key: Tuple, value: Uint8Array): Folder | undefined {
    return isFolderRow(value) ? decodeFolder(key, value) : undefined;
  }

  /** The folders from the root on, as far as they exist. */
  async #resolve(reader: RowReader, root: string, names: readonly string[]): Promise<readonly Folder[]> {
    const found: Folder[] = [];
    for (const one of names) {
      const folder = this.#folders.get(idOf(root, found), one);
      const known = reader.known?.(folder.name); // nearly always in memory, which avoids a promise
      const row = known === undefined ? await reader.get(folder.key) : known.value;
      if (row === undefined) break;
      found.push(folder.decode(row));
    }
    return found;
  }

  async #findOrCreate(
    rows: TransactionRows,
    root: string,
    path: TreePath & { readonly since: number },
    keyIn: (id: string) => Tuple,
  ): Promise<TreeLocation> {
    const folders = [...(await this.#resolve(rows, root, path.folders))];
    const isNew = folders.length < path.folders.length;
    for (const name of path.folders.slice(folders.length)) {
      const key = this.#folderKey(idOf(root, folders), name);
      const folder = { id: this.#newId(), mayHide: false, since: path.since };
      rows.noteAbsent(key);
      rows.put(key, encodeFolder(folder));
      folders.push({ ...folder, key });
    }
    const key = keyIn(idOf(root, folders));
    if (isNew) rows.noteAbsent(key);
    return { folders, key };
  }

  /**
   * Continues the search at the first folder whose cached id was wrong or missing, and adds the keys to read next to
   * `keys`. Returns the same search if all its guesses were right, and undefined if a folder is missing.
   */
  #follow(rows: TransactionRows, search: Search, keys: NamedKey[]): Search | undefined {
    let { depth } = search;
    for (const { key, id: guessed } of search.guesses) {
      const row = rows.known(key.name)?.value;
      if (row === undefined) return undefined;
      const { id } = key.decode(row);
      depth++;
      if (id !== guessed) return this.#guess(search, id, depth, keys);
    }
    return search;
  }

  #key(folder: string, name: string): Tuple {
    return [...this.space, folder, name];
  }

  #folderKey(folder: string, name: string): Tuple {
    return name.endsWith("/") ? this.#key(folder, name) : [...this.space, folder, name, CONTINUED];
  }
}

const idOf = (root: string, folders: readonly Folder[]): string => folders.at(-1)?.id ?? root;
