/**
 * Raises the reference counts of files to the references that the recovered rows contain. A count's tablet may be lost,
 * or may lag behind the tablets of those rows, and the rows of one transaction may be recovered in part.
 *
 * recover/references-counted. No blob, layout or lineage has more references than its count says, and every row that
 *     shares a blob is flagged (shared-blob/flagged). A layout that has a user is not garbage. So deleting a file does
 *     not delete the contents of another one.
 *
 * Example: a is renamed to b, and the tablet of a ends before that. Both names are recovered, and neither is flagged as
 * shared. Without this rule, deleting a would delete the blobs of b.
 *
 * No count is lowered. The audit does not read the counts, so it frees a blob whose count is too high.
 *
 * Memory is not bounded. A blob takes about 8 bytes if its neighbors are referenced too. But each shared small file,
 * lineage, layout and file of several blobs takes about 240 bytes.
 */
import { FILE_ROWS } from "../database/reserved-rows.ts";
import type { RowVisitor } from "../database/restore-source.ts";
import { blobCount } from "../fs/contents/content-blobs.ts";
import type { Extent } from "../fs/contents/content-store.ts";
import { isFolderRow } from "../fs/namespace/tree-rows.ts";
import { decodeRetained, encodeRetained } from "../fs/namespace/tree-snapshots.ts";
import { decodeGarbage } from "../fs/objects/garbage-rows.ts";
import { decodeHead, decodeRow, encode, extentsAmong, layoutsIn, piecesIn } from "../fs/objects/layout-rows.ts";
import { decodeLineage, encodeLineage } from "../fs/objects/lineages.ts";
import {
  allGarbage,
  garbageKey,
  LAYOUTS,
  layoutKey,
  lineageKey,
  NAMES,
  RETAINED,
  sharedKey,
  UPLOADS,
  VERSION,
} from "../fs/objects/object-keys.ts";
import { decodeObject, encodeObject, type ObjectRow } from "../fs/objects/object-row.ts";
import { decodePart, encodePart } from "../fs/objects/part-rows.ts";
import { decodeCounts, encodeCounts, GROUP_BLOBS, groupStart } from "../fs/objects/shared-blobs.ts";
import { containsKey } from "../keyspace/key-range.ts";
import { decodeTuple, encodeTuple, type Tuple } from "../keyspace/tuple.ts";
import { BLOB_BYTES_MAX } from "../storage/blobs/blob-format.ts";
import { addedKeysOf, type KeyspaceRows, type RowChange, withChanges } from "./keyspace-rows.ts";

const SHARED = sharedKey(0, 0)[1];
const LINEAGES = lineageKey("")[1];
const GARBAGE = allGarbage.from[1];

export class RecoveredReferences {
  readonly #blobBytes: number;
  /** The references to each blob, by session and by `pageStart`. */
  readonly #blobs = new Map<number, Map<number, number[]>>();
  readonly #layoutUsers = new Map<string, number>();
  readonly #lineageRows = new Map<string, number>();
  /** The stored counts, and the garbage entries of layouts, by `nameOf` their keys. */
  readonly #stored = new Map<string, Uint8Array>();

  constructor(blobBytes: number = BLOB_BYTES_MAX) {
    this.#blobBytes = blobBytes;
  }

  /** Passes the rows on unchanged, and counts their references. */
  observing(rows: KeyspaceRows): KeyspaceRows {
    return (visitor) =>
      rows((key, keyLength, bytes, start, end) => {
        const tuple = fileKey(key, keyLength);
        if (tuple !== undefined) this.#observe(tuple, bytes.subarray(start, end));
        visitor(key, keyLength, bytes, start, end);
      });
  }

  /** The number of rows that `rowsOf` adds, less those that it removes. Requires that all rows were observed. */
  get addedKeys(): number {
    return addedKeysOf(this.#changes());
  }

  /** recover/references-counted. Requires that all rows were observed. */
  rowsOf(rows: KeyspaceRows): KeyspaceRows {
    const flagging =
      (visitor: RowVisitor): RowVisitor =>
      (key, keyLength, bytes, start, end) => {
        const tuple = fileKey(key, keyLength);
        const flagged = tuple && this.#flagged(tuple, bytes.subarray(start, end));
        if (flagged === undefined) visitor(key, keyLength, bytes, start, end);
        else visitor(key, keyLength, flagged, 0, flagged.length);
      };
    return withChanges((visitor) => rows(flagging(visitor)), this.#changes());
  }

  #observe(key: Tuple, value: Uint8Array): void {
    const object = objectIn(key, value);
    if (object !== undefined) {
      const { content, lineage } = object;
      if (lineage !== undefined && key[1] === RETAINED[1]) increment(this.#lineageRows, lineage);
      if (content.type === "inline") return;
      this.#count(content.extents);
      if (content.layout !== undefined) increment(this.#layoutUsers, content.layout.id);
    } else if (isPart(key)) {
      this.#count(decodePart(0, value).extents); // also of an ended upload, whose garbage entry may still drop them
    } else if (key[1] === LAYOUTS[1] && key.length === 4) {
      const row = decodeRow(value);
      this.#count(extentsAmong(piecesIn(row)));
      for (const { id } of layoutsIn(row)) increment(this.#layoutUsers, id);
    } else {
      const isCount = key[1] === SHARED || key[1] === LINEAGES || key[1] === LAYOUTS[1];
      if (isCount || (key[1] === GARBAGE && decodeGarbage(value).type === "layout"))
        this.#stored.set(nameOf(key), new Uint8Array(value));
    }
  }

  #count(extents: readonly Extent[]): void {
    for (const [session, counter] of this.#blobsOf(extents)) {
      const pages = this.#blobs.get(session) ?? new Map<number, number[]>();
      const base = pageStart(counter);
      const counts = pages.get(base) ?? [];
      counts[counter - base] = (counts[counter - base] ?? 0) + 1;
      this.#blobs.set(session, pages.set(base, counts));
    }
  }

  /** The row with `isShared` set. Undefined: it needs no change. */
  #flagged(key: Tuple, value: Uint8Array): Uint8Array | undefined {
    if (isPart(key)) {
      const part = decodePart(0, value);
      return !part.isShared && this.#areShared(part.extents) ? encodePart({ ...part, isShared: true }) : undefined;
    }
    const object = objectIn(key, value);
    if (object?.content.type !== "blobs" || object.isShared || !this.#areShared(object.content.extents))
      return undefined;
    const row = encodeObject({ ...object, isShared: true });
    return key[1] === RETAINED[1] ? encodeRetained({ ...decodeRetained(value), value: row }) : row;
  }

  #areShared(extents: readonly Extent[]): boolean {
    for (const [session, counter] of this.#blobsOf(extents)) {
      const base = pageStart(counter);
      if ((this.#blobs.get(session)?.get(base)?.[counter - base] ?? 0) > 1) return true;
    }
    return false;
  }

  *#blobsOf(extents: readonly Extent[]): Generator<readonly [session: number, counter: number]> {
    for (const extent of extents)
      for (let i = 0; i < blobCount(extent, this.#blobBytes); i++) yield [extent.session, extent.first + i];
  }

  /** The rows of `shared-blobs.ts` that the references need. Their lists have gaps. */
  *#extras(): Generator<readonly [key: Tuple, extras: readonly number[]]> {
    for (const [session, pages] of this.#blobs) {
      for (const [first, references] of pages) {
        const groups = new Map<number, number[]>();
        for (const [i, count = 0] of references.entries()) {
          if (count <= 1) continue;
          const base = groupStart(first + i);
          const extras = groups.get(base) ?? [];
          extras[first + i - base] = count - 1;
          groups.set(base, extras);
        }
        for (const [base, extras] of groups) yield [sharedKey(session, base), extras];
      }
    }
  }

  #changes(): readonly RowChange[] {
    const changes: RowChange[] = [];
    const stored = <T>(key: Tuple, decode: (bytes: Uint8Array) => T): T | undefined => {
      const bytes = this.#stored.get(nameOf(key));
      return bytes && decode(bytes);
    };
    const change = (key: Tuple, value: Uint8Array | undefined): void => {
      changes.push({ key: encodeTuple(key), value, isNew: !this.#stored.has(nameOf(key)) });
    };
    for (const [key, needed] of this.#extras()) {
      const extras = stored(key, decodeCounts) ?? [];
      if (needed.every((extra, i) => extra <= (extras[i] ?? 0))) continue;
      const length = Math.max(needed.length, extras.length);
      change(key, encodeCounts(Array.from({ length }, (_, i) => Math.max(needed[i] ?? 0, extras[i] ?? 0))));
    }
    for (const [id, users] of this.#layoutUsers) {
      if ((stored(layoutKey(id), decodeHead)?.users ?? 0) < users) change(layoutKey(id), encode({ users }));
      if (this.#stored.has(nameOf(garbageKey(id)))) change(garbageKey(id), undefined);
    }
    for (const [id, keptRows] of this.#lineageRows) {
      const row = stored(lineageKey(id), decodeLineage) ?? { keptRows: 0, bytes: 0, isCounted: false };
      if (row.keptRows < keptRows) change(lineageKey(id), encodeLineage({ ...row, keptRows }));
    }
    return changes;
  }
}

/** Undefined: the key is not one of the file system. */
function fileKey(bytes: Uint8Array, length: number): Tuple | undefined {
  if (bytes[0] !== FILE_ROWS.from[0]) return undefined;
  const key = bytes.subarray(0, length);
  return containsKey(FILE_ROWS, key) ? decodeTuple(key) : undefined;
}

/** The version in a row, which may be retained for snapshots. */
function objectIn(key: Tuple, value: Uint8Array): ObjectRow | undefined {
  const isVersion = key[1] === NAMES[1] && (key.length === 4 || key[4] === VERSION);
  const row = isVersion ? value : key[1] === RETAINED[1] ? decodeRetained(value).value : undefined;
  return row === undefined || isFolderRow(row) ? undefined : decodeObject(row);
}

/** A page has whole groups of `shared-blobs.ts`. */
const pageStart = (counter: number): number => counter - (counter % GROUP_BLOBS);

const isPart = (key: Tuple): boolean => key[1] === UPLOADS[1] && key.length === 4;

const nameOf = (key: Tuple): string => JSON.stringify(key);

function increment(counts: Map<string, number>, id: string): void {
  counts.set(id, (counts.get(id) ?? 0) + 1);
}
