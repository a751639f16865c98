/**
 * The rows of a layout (`stored-content.ts`): a head with the number of its users, and numbered rows with its entries.
 * An entry is an extent, or another layout: the one that it extends, or a page of an extent tree (`inodes/slices.ts`).
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { isHole } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import type { QueuedChange } from "./change-queue.ts";

import { type ExtentNumbers, extentOf, numbersOf } from "./extent-numbers.ts";
import { addGarbage } from "./garbage-rows.ts";
import { layoutKey } from "./object-keys.ts";

export interface Layout {
  readonly id: string;
  readonly rowCount: number;
  /** Including holes, and the extents of the layouts that it uses. */
  readonly extentCount: number;
  /** Absent: it has no holes. */
  readonly holeBytes?: number;
}

export interface Page extends Layout {
  readonly byteCount: number;
  /** 1 if it has only extents. */
  readonly height: number;
}

export type Piece = Extent | Page;

interface LayoutHead {
  readonly users: number;
}

export interface LayoutRow {
  /** layout/copy-on-write. Only in row 0: the layout that this one extends. */
  readonly b?: Layout;
  readonly x?: readonly ExtentNumbers[];
  /** Extents and pages, if there is a page among them. */
  readonly c?: readonly (ExtentNumbers | Page)[];
  /** Sizes of parts. */
  readonly p?: readonly number[];
  /** Checksums of parts. */
  readonly q?: readonly string[];
}

export const encode = (row: LayoutHead | LayoutRow): Uint8Array => utf8(JSON.stringify(row));
export const decodeHead = (bytes: Uint8Array): LayoutHead => JSON.parse(fromUtf8(bytes)) as LayoutHead; // written above
export const decodeRow = (bytes: Uint8Array): LayoutRow => JSON.parse(fromUtf8(bytes)) as LayoutRow; // written above

export const isPage = (piece: Piece | ExtentNumbers): piece is Page => "id" in piece;

export const extentsAmong = (pieces: readonly Piece[]): readonly Extent[] =>
  pieces.filter((piece): piece is Extent => !isPage(piece));

export const holeBytesIn = (pieces: readonly Piece[]): number =>
  pieces.reduce(
    (sum, piece) => sum + (isPage(piece) ? (piece.holeBytes ?? 0) : isHole(piece) ? piece.byteCount : 0),
    0,
  );

export const extentCountIn = (pieces: readonly Piece[]): number =>
  pieces.reduce((sum, piece) => sum + (isPage(piece) ? piece.extentCount : 1), 0);

/** The extents and pages of a row, without the layout that it extends. */
export const piecesIn = ({ x = [], c }: LayoutRow): readonly Piece[] =>
  (c ?? x).map((entry) => (isPage(entry) ? entry : extentOf(entry)));

/** The layouts of which a row is a user. */
export function layoutsIn({ b: base, c = [] }: LayoutRow): readonly Layout[] {
  return base === undefined ? c.filter(isPage) : [base];
}

export const rowKeysOf = ({ id, rowCount }: Layout): readonly Tuple[] =>
  Array.from({ length: rowCount }, (_, i) => layoutKey(id, i));

/** layout/user-count. Fails with DATA_CORRUPT, because a recovery may have lost the row. */
async function requiredRow(rows: TransactionRows, key: Tuple): Promise<Uint8Array> {
  const row = await rows.get(key);
  if (row !== undefined) return row;
  const next = "delete the file, and restore it from a backup";
  throw new AlthingError("DATA_CORRUPT", `Cannot access the file: its list of blobs is incomplete; ${next}`, {
    details: { row: JSON.stringify(key) },
  });
}

export async function headOf(rows: TransactionRows, { id }: Layout): Promise<LayoutHead> {
  return decodeHead(await requiredRow(rows, layoutKey(id)));
}

export async function rowsOf(rows: TransactionRows, layout: Layout): Promise<readonly Uint8Array[]> {
  const keys = rowKeysOf(layout);
  await rows.load(keys);
  return await Promise.all(keys.map((key) => requiredRow(rows, key)));
}

/** The entries of a layout. The one that it extends is the first. */
export async function piecesOf(rows: TransactionRows, page: Page): Promise<readonly Piece[]> {
  const stored = (await rowsOf(rows, page)).map(decodeRow);
  const pieces = stored.flatMap(piecesIn);
  const base = stored[0]?.b;
  if (base === undefined) return pieces;
  const byteCount = pieces.reduce((rest, piece) => rest - piece.byteCount, page.byteCount);
  return [{ ...base, byteCount, height: 1 }, ...pieces];
}

/** Writes a new layout with one row and one user. */
export function putPage(rows: TransactionRows, id: string, pieces: readonly Piece[]): void {
  const entries = pieces.map((piece) => (isPage(piece) ? piece : numbersOf(piece)));
  const extents = entries.filter((entry): entry is ExtentNumbers => !isPage(entry));
  for (const key of [layoutKey(id), layoutKey(id, 0)]) rows.noteAbsent(key);
  rows.put(layoutKey(id), encode({ users: 1 }));
  rows.put(layoutKey(id, 0), encode(extents.length === entries.length ? { x: extents } : { c: entries }));
}

/** layout/user-count. Each layout must keep a user. */
export async function addUsers(rows: TransactionRows, layouts: readonly Layout[], count: number): Promise<void> {
  await rows.load(layouts.map(({ id }) => layoutKey(id)));
  for (const layout of layouts) {
    const { users } = await headOf(rows, layout);
    rows.put(layoutKey(layout.id), encode({ users: users + count }));
  }
}

export async function dropUser(work: QueuedChange, layout: Layout): Promise<void> {
  const { users } = await headOf(work.rows, layout);
  const key = layoutKey(layout.id);
  if (users > 1) return work.rows.put(key, encode({ users: users - 1 }));
  work.rows.delete(key);
  addGarbage(work.rows, layout.id, { type: "layout", bucket: work.bucket });
  work.hasGarbage = true;
}

export interface LayoutSource {
  /** The numbered rows. It may return more than the layout has, if a later version has grown. */
  read(layout: Layout): Promise<readonly Uint8Array[]>;
  prefetch?(layouts: readonly Layout[]): Promise<void>;
}

/**
 * The rows of a layout after those of the layouts that it extends, with each page replaced by its own rows. They are
 * decoded on demand (extent-steps/bounded-step).
 */
export async function* flatRows(layout: Layout, source: LayoutSource): AsyncGenerator<LayoutRow, void, undefined> {
  const chain: (readonly [first: LayoutRow, rest: readonly Uint8Array[]])[] = [];
  for (let next: Layout | undefined = layout; next !== undefined; next = chain.at(-1)?.[0].b) {
    const [first, ...rest] = (await source.read(next)).slice(0, next.rowCount);
    chain.push([first === undefined ? {} : decodeRow(first), rest]);
  }
  for (const [first, rest] of chain.reverse()) {
    for (const stored of [first, ...rest]) {
      const row = stored instanceof Uint8Array ? decodeRow(stored) : stored;
      if (row.c === undefined) yield row;
      else await source.prefetch?.(layoutsIn(row));
      for (const entry of row.c ?? []) yield* isPage(entry) ? flatRows(entry, source) : [{ x: [entry] }];
    }
  }
}
