/**
 * The pages of a file's extent tree. A page is a layout (`objects/stored-content.ts`) whose entries are extents and
 * other pages.
 * Source  reference counts in shadowed trees: Rodeh 2008, "B-trees, shadowing, and clones", section 4.
 *
 * layout-page/immutable. A page in a tree never changes. A writer unpacks it, and packs new pages.
 * layout-page/moves-references. Packing and unpacking move references between a page and its caller. If the page has
 *     other users, unpacking adds a reference to each of its entries instead.
 */
import { bytesIn } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import { nextIteration, STEP_EXTENTS } from "../contents/extent-steps.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import {
  addUsers,
  extentCountIn,
  extentsAmong,
  headOf,
  holeBytesIn,
  isPage,
  type Page,
  type Piece,
  piecesOf,
  putPage,
  rowKeysOf,
} from "../objects/layout-rows.ts";
import { layoutKey } from "../objects/object-keys.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { cutExtents, type StoredContent } from "../objects/stored-content.ts";

export type StoredBlobs = Extract<StoredContent, { readonly type: "blobs" }>;

interface Range {
  readonly from: number;
  readonly to: number;
}

/** Capacity of the page cache, in entries. */
const CACHED_PIECES_MAX = 100_000;

/** The top of the tree. The height of its first page is unknown, and is never needed. */
export const rootOf = ({ layout, extents, byteCount }: StoredBlobs): readonly Piece[] =>
  layout === undefined ? extents : [{ ...layout, byteCount: byteCount - bytesIn(extents), height: 1 }, ...extents];

export class LayoutPages {
  readonly #parts: Pick<StoreParts, "versions" | "newId" | "blobBytes" | "clock">;
  readonly #cached = new Map<string, readonly Piece[]>();
  #cachedPieces = 0;

  constructor(parts: Pick<StoreParts, "versions" | "newId" | "blobBytes" | "clock">) {
    this.#parts = parts;
  }

  /** layout-page/moves-references */
  pack(rows: TransactionRows, pieces: readonly Piece[]): Page {
    const id = this.#parts.newId();
    putPage(rows, id, pieces);
    const holeBytes = holeBytesIn(pieces);
    const byteCount = pieces.reduce((sum, piece) => sum + piece.byteCount, 0);
    const height = 1 + Math.max(0, ...pieces.filter(isPage).map((page) => page.height));
    return {
      id,
      rowCount: 1,
      extentCount: extentCountIn(pieces),
      byteCount,
      height,
      ...(holeBytes > 0 && { holeBytes }),
    };
  }

  /** layout-page/moves-references. Replaces the chosen pages of a list with their entries. */
  async unpack(rows: TransactionRows, list: readonly Piece[], chosen: ReadonlySet<Page>): Promise<readonly Piece[]> {
    await rows.load([...chosen].flatMap((page) => [layoutKey(page.id), ...rowKeysOf(page)]));
    const unpacked: (readonly Piece[])[] = [];
    const shared: (readonly Piece[])[] = [];
    for (const piece of list) {
      if (!isPage(piece) || !chosen.has(piece)) {
        unpacked.push([piece]);
        continue;
      }
      const pieces = await piecesOf(rows, piece);
      unpacked.push(pieces);
      if ((await headOf(rows, piece)).users > 1) {
        await addUsers(rows, [piece], -1);
        shared.push(pieces);
      } else for (const key of [layoutKey(piece.id), ...rowKeysOf(piece)]) rows.delete(key);
    }
    const entries = shared.flat();
    await addUsers(rows, entries.filter(isPage), 1);
    await this.#parts.versions.layouts.blobs.share(rows, extentsAmong(entries));
    return unpacked.flat();
  }

  /**
   * The extents of a range. It reads only the pages on the way, with one call for each level. With a `limit` it returns
   * only the first ones, and reads about that many.
   */
  async extentsIn(
    rows: TransactionRows,
    content: StoredBlobs,
    { from, to }: Range,
    limit: number = Number.POSITIVE_INFINITY,
  ): Promise<readonly Extent[]> {
    let list = rootOf(content);
    let start = 0;
    for (;;) {
      let [at, count] = [start, 0];
      list = list.filter((piece) => {
        const begin = at;
        at += piece.byteCount;
        if (at <= from) start = at;
        if (at <= from || begin >= to || count >= limit) return false;
        count += begin < from ? 1 : extentCountIn([piece]);
        return true;
      });
      const pages = list.filter(isPage);
      if (pages.length === 0) break;
      await rows.load(pages.filter((page) => !this.#cached.has(nameOf(page))).flatMap(rowKeysOf));
      const next: (readonly Piece[])[] = [];
      for (const piece of list) next.push(isPage(piece) ? await this.#read(rows, piece) : [piece]);
      list = next.flat();
    }
    return cutExtents(extentsAmong(list), { from: from - start, to: to - start }, this.#parts.blobBytes);
  }

  /** As `extentsIn`, for a range with any number of extents (extent-steps/bounded-step). */
  async allExtentsIn(rows: TransactionRows, content: StoredBlobs, { from, to }: Range): Promise<readonly Extent[]> {
    const all: Extent[] = [];
    for (let at = from; at < to;) {
      if (at > from) await nextIteration(this.#parts.clock);
      for (const extent of await this.extentsIn(rows, content, { from: at, to }, STEP_EXTENTS)) {
        all.push(extent);
        at += extent.byteCount;
      }
    }
    return all;
  }

  /** The first ranges without holes from an offset on. It reads only pages that have both data and holes. */
  async dataRanges(
    rows: TransactionRows,
    content: StoredBlobs,
    from: number,
    limit: number,
  ): Promise<readonly Range[]> {
    const ranges: { from: number; to: number }[] = [];
    const pending = rootOf(content).toReversed();
    let at = 0;
    for (let piece = pending.pop(); piece !== undefined && ranges.length <= limit; piece = pending.pop()) {
      const [to, holeBytes] = [at + piece.byteCount, holeBytesIn([piece])];
      const hasData = to > from && holeBytes < piece.byteCount;
      if (hasData && holeBytes > 0 && isPage(piece)) {
        for (const entry of (await this.#read(rows, piece)).toReversed()) pending.push(entry);
        continue;
      }
      const last = ranges.at(-1);
      if (hasData && last?.to === at) last.to = to;
      else if (hasData) ranges.push({ from: Math.max(from, at), to });
      at = to;
    }
    return ranges.slice(0, limit);
  }

  async #read(rows: TransactionRows, page: Page): Promise<readonly Piece[]> {
    const name = nameOf(page);
    const pieces = this.#cached.get(name) ?? (await piecesOf(rows, page));
    // An append adds rows to a layout, and its transaction may still abort.
    if (this.#cached.has(name) || (page.rowCount > 1 && rows.isWritable)) return pieces;
    this.#cached.set(name, pieces);
    this.#cachedPieces += pieces.length;
    for (const [oldest, { length }] of this.#cached) {
      if (this.#cachedPieces <= CACHED_PIECES_MAX) break;
      this.#cached.delete(oldest);
      this.#cachedPieces -= length;
    }
    return pieces;
  }
}

const nameOf = ({ id, rowCount }: Page): string => `${id} ${rowCount}`;
