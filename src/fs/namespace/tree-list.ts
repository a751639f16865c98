/**
 * Lists the paths of a tree in byte order (name-tree/flat-order). The cost depends on the result, not
 * on the size of the tree: a folder that is reported as one group is not entered, and long runs of a file's additional
 * rows are skipped.
 */
import type { Tuple, TupleElement } from "../../keyspace/tuple.ts";
import { comparePaths, pathAfter } from "./name-order.ts";
import { checkFolderPath, splitPath } from "./name-path.ts";
import { LAST, type NameTree } from "./name-tree.ts";
import { allRows, type ScannedRow as Row, type RowReader } from "./transaction-rows.ts";
import { decodeFile, type Folder, type TreeFile } from "./tree-rows.ts";

/** Listings of everything include the additional rows with this key suffix. Others are internal to their file. */
const LISTED = 1;
const PAGE_ROWS = 32;
/** Rows to fetch of a folder that is read ahead. */
const AHEAD_ROWS = 128;
/** Pages grow up to this size while the number of rows needed is unknown. */
const GROWN_ROWS_MAX = 512;
/** A whole S3 page plus one row. About three milliseconds of uninterrupted decoding. */
const PAGE_ROWS_MAX = 1_024;
const FOLDERS_AHEAD_MAX = 16;
/** A scan that meets this many additional rows of one file seeks past them. */
const EXTRA_ROWS_MAX = 8;

export interface TreeListOptions {
  /** Only paths that begin with it. */
  readonly prefix?: string;
  /** Only paths from this one on. Pass `next` of an earlier listing to resume it. */
  readonly from?: string;
  /** Paths with this string after the prefix are reported as one group, up to the end of the string. */
  readonly delimiter?: string;
  /** Maximum number of files and groups. */
  readonly limit: number;
  /** Includes hidden files and additional rows. `behind`: in the file `from`, resumes after this key suffix. */
  readonly everything?: { readonly behind?: readonly TupleElement[] };
  /** The initial page size. */
  readonly pageRows?: number;
}

export interface TreeListEntry extends TreeFile {
  readonly path: string;
  /** The key suffix of an additional row, after the name. Empty for the file itself. */
  readonly suffix: Tuple;
}

export interface TreeListing {
  readonly files: readonly TreeListEntry[];
  /** The common prefixes of groups: `photos/` for everything in this folder. */
  readonly groups: readonly string[];
  /** The path where the next listing must start. Undefined: the listing is complete. */
  readonly next: string | undefined;
}

type Item = TreeListEntry | { readonly path: string; readonly isFolder: true };

/** Consecutive items. The walk yields whole runs, because each step of an async generator costs more than an item. */
type Run = readonly Item[];

/** The runs of a folder, interleaved with the steps of its subfolders. */
type Steps = AsyncGenerator<Run | Steps, void, undefined>;

interface Walk {
  readonly tree: NameTree;
  readonly reader: RowReader;
  readonly isEverything: boolean;
  /** Rows of the first page of each folder, unless more are needed. Later pages are larger. */
  readonly pageRows: number;
  /** Rows that are still needed if each becomes an entry. Zero: not known. */
  readonly neededRows: () => number;
  /** In this folder, names from this one on do not begin with the prefix. */
  readonly end?: { readonly id: string; readonly name: string | undefined };
  /** Folders that are read ahead. */
  ahead: number;
}

/** Where a walk begins in a folder. */
interface Start {
  /** The names of the folders on the way to the first path, and its own name. */
  readonly names: readonly string[];
  /** How many of them the walk has passed. A copy of the rest for each folder would take quadratic memory. */
  readonly depth: number;
  readonly behind: readonly TupleElement[];
}

const NOTHING: Tuple = [];
const BEGINNING: Start = { names: [""], depth: 0, behind: [] };

export async function listTree(
  tree: NameTree,
  reader: RowReader,
  root: string,
  options: TreeListOptions,
): Promise<TreeListing> {
  const { prefix = "", from = "", delimiter = "", limit, everything } = options;
  const files: TreeListEntry[] = [];
  const groups: string[] = [];
  const listing = (next?: string): TreeListing => ({ files, groups, next });
  const { folders, name: begun } = splitPath(prefix);
  let id = root;
  for (const name of folders) {
    const folder = await tree.folderIn(reader, id, name);
    if (folder === undefined) return listing();
    ({ id } = folder);
  }
  const path = folders.join("");
  const isByFolder = delimiter === "/";
  // Without a delimiter nearly every row becomes an entry, so the limit says how many are needed. One more says where
  // the next listing begins.
  const isDense = delimiter === "" && options.pageRows === undefined;
  const neededRows = (): number => (isDense ? Math.min(limit + 1 - files.length, PAGE_ROWS_MAX) : 0);
  const { pageRows = PAGE_ROWS } = options;
  const end = { id, name: pathAfter(begun) };
  const walk: Walk = { tree, reader, isEverything: everything !== undefined, pageRows, neededRows, end, ahead: 1 };
  let behind = comparePaths(prefix, from) <= 0 ? (everything?.behind ?? []) : [];
  let start: string | undefined = comparePaths(prefix, from) < 0 ? from : prefix;
  while (start?.startsWith(prefix) === true) {
    const lower: string = start;
    start = undefined;
    walking: for await (const run of walkFrom(walk, { id, path }, { lower, behind }, isByFolder)) {
      for (const item of run) {
        const at = item.path;
        if (!at.startsWith(prefix)) return listing();
        if (files.length + groups.length >= limit) return listing(at);
        const cut = delimiter === "" ? -1 : at.indexOf(delimiter, prefix.length);
        if (cut < 0) {
          if (!("isFolder" in item)) files.push(item);
          continue;
        }
        const group = at.slice(0, cut + delimiter.length);
        groups.push(group);
        if ("isFolder" in item && group === at) continue; // the walk does not enter it
        start = pathAfter(group);
        behind = [];
        break walking;
      }
    }
  }
  return listing();
}

/** Yields all files below a prefix, including hidden ones and additional rows. For usage sums. */
export async function* walkTree(
  tree: NameTree,
  reader: RowReader,
  root: string,
  prefix: string,
): AsyncGenerator<TreeListEntry, void, undefined> {
  const walk: Walk = { tree, reader, isEverything: true, pageRows: PAGE_ROWS, neededRows: () => 0, ahead: 1 };
  for await (const run of walkFrom(walk, { id: root, path: "" }, { lower: prefix, behind: [] }, false)) {
    for (const item of run) {
      if (!item.path.startsWith(prefix)) return;
      if (!("isFolder" in item)) yield item;
    }
  }
}

interface At {
  readonly id: string;
  /** The folder's own path. */
  readonly path: string;
  readonly fetched?: Fetched;
}

/** The first rows of a folder. */
interface Fetched {
  readonly page: Promise<readonly Row[]>;
  readonly size: number;
}

/** Walks a folder from the path `lower` on. */
function walkFrom(
  walk: Walk,
  folder: At,
  { lower, behind }: { readonly lower: string; readonly behind: readonly TupleElement[] },
  shallow: boolean,
): AsyncIterable<Run> {
  if (lower.startsWith(folder.path)) {
    const { folders, name } = splitPath(lower.slice(folder.path.length));
    return runsOf([inside(walk, folder, { names: [...folders, name], depth: 0, behind }, shallow)]);
  }
  return runsOf(comparePaths(lower, folder.path) < 0 ? [inside(walk, folder, BEGINNING, shallow)] : []);
}

/** `open` is the stack of entered folders. With `yield*`, a key of 1,024 slashes would overflow the call stack. */
async function* runsOf(open: Steps[]): AsyncGenerator<Run, void, undefined> {
  for (let inner = open.at(-1); inner !== undefined; inner = open.at(-1)) {
    const step = await inner.next();
    if (step.done === true) open.pop();
    else if ("next" in step.value) open.push(step.value);
    else yield step.value;
  }
}

/** The entries of a folder and its subfolders. `shallow`: a folder is one item, if it has visible entries. */
async function* inside(walk: Walk, { id, path, fetched }: At, from: Start, shallow: boolean): Steps {
  checkFolderPath("list the files", path, "shorten it by renaming folders");
  const { tree, isEverything } = walk;
  const key = (...rest: readonly TupleElement[]): Tuple => [...tree.space, id, ...rest];
  const first = from.names[from.depth] ?? "";
  let start = key(first, ...from.behind);
  if (from.depth + 1 < from.names.length) {
    const folder = await tree.folderIn(walk.reader, id, first);
    const rest = { ...from, depth: from.depth + 1 };
    if (folder !== undefined) yield entered(walk, { id: folder.id, path: path + first }, rest, shallow);
    start = key(first, LAST);
  }
  const own = tree.space.length + 2; // the elements of a file's key
  const isEntered = ({ mayHide }: Folder, name: string): boolean =>
    !shallow || !name.endsWith("/") || (mayHide && !isEverything);
  let size = fetched?.size ?? Math.max(walk.pageRows, walk.neededRows());
  let skipped = 0;
  let hasJumped = false;
  for (let page = fetched?.page ?? pageOf(walk, start, size); ; page = pageOf(walk, start, size)) {
    const rows = await page;
    const ahead = new FolderPrefetcher(walk, rows, isEntered);
    let next: Tuple | undefined;
    let run: Item[] = [];
    for (const { 0: at, 1: value } of rows) {
      const name = at[own - 1] as string; // every entry's name is a string
      const folder = tree.folderOfRow(at, value);
      if (folder !== undefined) {
        if (isEntered(folder, name)) {
          if (run.length > 0) yield run;
          run = [];
          yield entered(walk, ahead.take(folder, path + name), BEGINNING, shallow);
        } else run.push({ path: path + name, isFolder: true });
      } else if (at.length > own) {
        if (isEverything && at[own] === LISTED) {
          run.push({ path: path + name, suffix: at.slice(own), ...decodeFile(value) });
          skipped = 0;
        } else if (++skipped > EXTRA_ROWS_MAX) {
          next = key(name, ""); // where a long name continues
          skipped = 0;
          break;
        }
      } else {
        skipped = 0;
        const { isHidden, value: content } = decodeFile(value);
        if (isEverything || !isHidden) run.push({ path: path + name, suffix: NOTHING, isHidden, value: content });
      }
    }
    if (run.length > 0) yield run;
    const last = rows.at(-1);
    if (next === undefined && (last === undefined || rows.length < size)) return;
    start = next ?? [...(last?.[0] ?? []), null]; // after the last row: null is the smallest element
    // Skipping rows wastes the rest of the page, and later files may have as many, so pages grow slowly from there on.
    hasJumped ||= next !== undefined;
    const needed = hasJumped ? 0 : walk.neededRows();
    size = next === undefined ? Math.max(Math.min(4 * size, GROWN_ROWS_MAX), needed) : walk.pageRows;
  }
}

async function pageOf({ tree, reader, end }: Walk, from: Tuple, limit: number): Promise<readonly Row[]> {
  const folder = from.slice(0, tree.space.length + 1);
  const to = [...folder, (end?.id === folder.at(-1) ? end?.name : undefined) ?? LAST];
  return await allRows(reader, { from, to, limit, pageRows: limit });
}

/**
 * Prefetches the first rows of the next folders while the walk is still in earlier ones: a tree of many small folders
 * would otherwise cost a round trip each. The first folder is read alone, then two concurrently, then four, because
 * most listings end soon.
 */
class FolderPrefetcher {
  readonly #walk: Walk;
  readonly #rows: readonly Row[];
  readonly #isEntered: (folder: Folder, name: string) => boolean;
  readonly #fetched = new Map<string, Fetched>();
  #next = 0;

  constructor(walk: Walk, rows: readonly Row[], isEntered: (folder: Folder, name: string) => boolean) {
    this.#walk = walk;
    this.#rows = rows;
    this.#isEntered = isEntered;
  }

  take({ id }: Folder, path: string): At {
    const walk = this.#walk;
    const { tree } = walk;
    if (!this.#fetched.has(id)) {
      for (; this.#next < this.#rows.length && this.#fetched.size < walk.ahead; this.#next++) {
        const [key, value] = this.#rows[this.#next] as Row; // in range by the loop's condition
        const folder = tree.folderOfRow(key, value);
        if (folder === undefined || !this.#isEntered(folder, key[tree.space.length + 1] as string)) continue;
        // The walk enters this folder now, and may never reach the others.
        const needed = folder.id === id ? walk.neededRows() : Math.min(walk.neededRows(), AHEAD_ROWS);
        const size = Math.max(walk.pageRows, needed);
        const page = pageOf(walk, [...tree.space, folder.id], size);
        page.catch(() => undefined); // the consumer of the page gets the error
        this.#fetched.set(folder.id, { page, size });
      }
      walk.ahead = Math.min(2 * walk.ahead, FOLDERS_AHEAD_MAX);
    }
    const fetched = this.#fetched.get(id);
    this.#fetched.delete(id);
    return { id, path, ...(fetched !== undefined && { fetched }) };
  }
}

/** Walks a subfolder: as one item, or with all its contents. */
function entered(walk: Walk, folder: At, from: Start, shallow: boolean): Steps {
  return shallow && folder.path.endsWith("/") ? asGroup(walk, folder, from) : inside(walk, folder, from, shallow);
}

async function* asGroup(walk: Walk, folder: At, from: Start): Steps {
  for await (const _ of runsOf([inside(walk, folder, from, false)])) {
    yield [{ path: folder.path, isFolder: true }]; // it has a visible entry
    return;
  }
}
