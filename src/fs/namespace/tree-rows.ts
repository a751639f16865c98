/** The encoding of the rows of `name-tree.ts`: files, whose value is opaque to the tree, and folders. */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter, fromUtf8, utf8 } from "../../base/bytes.ts";
import { Slab } from "../../base/slab.ts";
import type { Tuple } from "../../keyspace/tuple.ts";

const FILE = 1;
const FOLDER = 2;
/** A file that listings do not show, because its newest version is a delete marker. */
const HIDDEN_FILE = 3;
/** name-tree/hidden-mark. */
const FOLDER_THAT_HIDES = 4;
/** Added to the type of a folder that has been renamed. */
const MOVED = 8;
/** Added to a row type if a snapshot number follows (name-tree/snapshot-number). Unused without snapshots. */
const SINCE = 16;
/** Space for the type and the snapshot number. */
const HEAD_BYTES_MAX = 5;
/** New rows become garbage soon after their commit. */
const newRows = new Slab(32 * 1024);

export interface Folder {
  readonly id: string;
  /** The folder's own row. */
  readonly key: Tuple;
  readonly mayHide: boolean;
  readonly wasMoved?: boolean;
  /** name-tree/snapshot-number. */
  readonly since: number;
  /** name-tree/longest-path. It follows the id, after a space. */
  readonly longest?: number | undefined;
}

export interface TreeFile {
  readonly isHidden: boolean;
  readonly value: Uint8Array;
  /** name-tree/snapshot-number. */
  readonly since?: number;
}

function beginRow(type: number, since: number, valueBytes: number): ByteWriter {
  const out = new ByteWriter(newRows.allocate(valueBytes + HEAD_BYTES_MAX));
  return since === 0 ? out.u8(type) : out.u8(type + SINCE).u32(since);
}

/** Starts the row of a file. The caller appends the value. */
export const beginFile = (isHidden: boolean, since: number, valueBytes: number): ByteWriter =>
  beginRow(isHidden ? HIDDEN_FILE : FILE, since, valueBytes);

const typeOf = (bytes: Uint8Array): number => (bytes[0] ?? 0) % MOVED;

const valueIn = (bytes: Uint8Array): Uint8Array => bytes.subarray((bytes[0] ?? 0) > SINCE ? 5 : 1);

/** name-tree/snapshot-number. Reads the snapshot number of any row of the tree. */
export const sinceOf = (bytes: Uint8Array): number => ((bytes[0] ?? 0) > SINCE ? new ByteReader(bytes, 1).u32() : 0);

export const encodeFile = ({ isHidden, value, since = 0 }: TreeFile): Uint8Array =>
  beginFile(isHidden, since, value.length).raw(value).finish();

export function decodeFile(bytes: Uint8Array): TreeFile {
  const type = typeOf(bytes);
  assert(type === FILE || type === HIDDEN_FILE, "the row is a file's", { type });
  return { isHidden: type === HIDDEN_FILE, value: valueIn(bytes) };
}

export const isHiddenFile = (bytes: Uint8Array): boolean => typeOf(bytes) === HIDDEN_FILE;

/** Whether a row of the tree is a folder's, and not a file's. */
export function isFolderRow(bytes: Uint8Array): boolean {
  const type = typeOf(bytes);
  return type === FOLDER || type === FOLDER_THAT_HIDES;
}

export function encodeFolder({ id, mayHide, wasMoved = false, since, longest }: Omit<Folder, "key">): Uint8Array {
  const text = longest === undefined ? id : `${id} ${longest}`;
  return beginRow((mayHide ? FOLDER_THAT_HIDES : FOLDER) + (wasMoved ? MOVED : 0), since, text.length)
    .raw(utf8(text))
    .finish();
}

export function decodeFolder(key: Tuple, bytes: Uint8Array): Folder {
  const type = typeOf(bytes);
  assert(type === FOLDER || type === FOLDER_THAT_HIDES, "the row is a folder's", { key, type });
  const [mayHide, wasMoved] = [type === FOLDER_THAT_HIDES, (bytes[0] ?? 0) % SINCE > MOVED];
  const [id = "", longest] = fromUtf8(valueIn(bytes)).split(" ");
  const folder = { id, key, mayHide, wasMoved, since: sinceOf(bytes) };
  return longest === undefined ? folder : { ...folder, longest: Number(longest) };
}
