/**
 * Replaces ranges of a file by splicing its extents. No bytes move (design/files.md#extents).
 *
 *     blob 40 has the file, 8 MiB             40[0, 8M)
 *     write 4 KiB at 1 MiB, as blob 41        40[0, 1M)  41[0, 4K)  40[1M + 4K, 8M)       40 has two references
 *     truncate to 1 TiB                       the same, and a hole
 *
 * slices/references. Each extent holds one reference to each of its blobs. The pieces of a cut extent get theirs before
 *     it drops its own, so a blob is released with its last visible byte.
 * slices/bounded-write. A row or page has at most `pageExtents` entries, and a write unpacks only the pages that
 *     contain one of its boundaries. So its cost grows with the logarithm of the number of extents.
 */
import { assert } from "../../base/assert.ts";
import { bytesIn, holeOf, isHole } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import type { QueuedChange } from "../objects/change-queue.ts";
import { dropUser, extentsAmong, isPage, type Page, type Piece } from "../objects/layout-rows.ts";
import { layoutKey } from "../objects/object-keys.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { cutExtents } from "../objects/stored-content.ts";
import { type LayoutPages, rootOf, type StoredBlobs } from "./layout-pages.ts";

/** A range of the file that gets the bytes of the new content from `source` on. Undefined: it becomes a hole. */
export interface Edit {
  readonly offset: number;
  readonly byteCount: number;
  readonly source: number | undefined;
}

export interface Splice {
  /** Sorted and disjoint, as `disjoint` returns them, and within `size`. */
  readonly edits: readonly Edit[];
  /** The new content. The splice takes over its references. */
  readonly added: readonly Extent[];
  readonly size: number;
}

export interface Spliced {
  readonly content: StoredBlobs;
  readonly isShared: boolean;
  /** The extents that were cut or removed. */
  readonly removed: readonly Extent[];
}

/** Sorts edits by offset. Where they overlap the later one wins, and those that continue each other are joined. */
export function disjoint(edits: readonly Edit[]): readonly Edit[] {
  const sorted: Edit[] = [];
  for (const edit of edits.filter(({ byteCount }) => byteCount > 0)) {
    const end = endOf(edit);
    const first = sorted.findLastIndex((one) => endOf(one) <= edit.offset) + 1;
    const after = sorted.findLastIndex(({ offset }) => offset < end) + 1;
    const [left, right] = after > first ? [sorted[first], sorted[after - 1]] : [];
    const pieces = [left && partOf(left, 0, edit.offset), edit, right && partOf(right, end, endOf(right))];
    sorted.splice(first, after - first, ...pieces.filter((piece) => piece !== undefined));
  }
  const joined: Edit[] = [];
  for (const edit of sorted) {
    const last = joined.at(-1);
    if (last?.source !== undefined && endOf(last) === edit.offset && last.source + last.byteCount === edit.source) {
      joined[joined.length - 1] = { ...last, byteCount: last.byteCount + edit.byteCount };
    } else joined.push(edit);
  }
  return joined;
}

export const endOf = ({ offset, byteCount }: Pick<Edit, "offset" | "byteCount">): number => offset + byteCount;

function partOf(edit: Edit, from: number, to: number): Edit | undefined {
  const offset = Math.max(edit.offset, from);
  const byteCount = Math.min(endOf(edit), to) - offset;
  const source = edit.source === undefined ? undefined : edit.source + offset - edit.offset;
  return byteCount > 0 ? { offset, byteCount, source } : undefined;
}

export class Slices {
  readonly #parts: Pick<StoreParts, "versions" | "blobBytes">;
  readonly #pages: LayoutPages;
  readonly #pageExtents: number;

  constructor(parts: Pick<StoreParts, "versions" | "blobBytes">, pages: LayoutPages, pageExtents: number) {
    this.#parts = parts;
    this.#pages = pages;
    this.#pageExtents = pageExtents;
  }

  /** Takes over the references of `old`. */
  async splice(work: QueuedChange, old: Omit<Spliced, "removed">, splice: Splice): Promise<Spliced> {
    const { rows } = work;
    const { blobs } = this.#parts.versions.layouts;
    const root = rootOf(old.content);
    const boundaries = [...splice.edits.flatMap((edit) => [edit.offset, endOf(edit)]), splice.size];
    const before = await this.#opened(rows, root, boundaries);
    const after = this.#edited([...before, holeOf(Math.max(0, splice.size - old.content.byteCount))], splice);
    const [owned, kept] = [new Set([...before, ...splice.added]), new Set(after)];
    const cut = extentsAmong(after).filter((extent) => !owned.has(extent) && !isHole(extent));
    const dropped = [...owned].filter((piece) => !kept.has(piece));
    // The extents of a page may be shared without a flag.
    const isShared = old.isShared || cut.length > 0 || before !== root;
    await blobs.share(rows, cut); // slices/references
    await blobs.drop(work, extentsAmong(dropped), isShared);
    await rows.load(dropped.filter(isPage).map(({ id }) => layoutKey(id)));
    for (const page of dropped.filter(isPage)) await dropUser(work, page);
    const content = await this.#packed(rows, joinHoles(after), root[0]);
    assert(content.byteCount === splice.size, "slices/references: the extents cover the file", { size: splice.size });
    return { content, isShared, removed: extentsAmong(dropped) };
  }

  /** slices/bounded-write. Unpacks pages until no boundary is inside one. */
  async #opened(rows: TransactionRows, root: readonly Piece[], sorted: readonly number[]): Promise<readonly Piece[]> {
    for (let list = root; ;) {
      const chosen = new Set<Page>();
      let [at, next] = [0, 0];
      for (const piece of list) {
        while ((sorted[next] ?? Number.POSITIVE_INFINITY) <= at) next++;
        at += piece.byteCount;
        if (isPage(piece) && (sorted[next] ?? at) < at) chosen.add(piece);
      }
      if (chosen.size === 0) return list;
      list = await this.#pages.unpack(rows, list, chosen);
    }
  }

  /** Pieces that are not cut keep their identity. */
  #edited(list: readonly Piece[], { edits, added, size }: Splice): readonly Piece[] {
    const edited: Piece[] = [];
    let [index, start] = [0, 0];
    const keep = (from: number, to: number): void => {
      for (let piece = list[index]; piece !== undefined && start < to; piece = list[++index]) {
        edited.push(...this.#cut([piece], from - start, to - start));
        if (start + piece.byteCount > to) return;
        start += piece.byteCount;
      }
    };
    let at = 0;
    for (const { offset, byteCount, source } of edits) {
      keep(at, offset);
      edited.push(...(source === undefined ? [holeOf(byteCount)] : this.#cut(added, source, source + byteCount)));
      at = offset + byteCount;
    }
    keep(at, size);
    return edited;
  }

  #cut(pieces: readonly Piece[], from: number, to: number): readonly Piece[] {
    let at = 0;
    return pieces.flatMap((piece): readonly Piece[] => {
      const range = { from: Math.max(0, from - at), to: Math.min(piece.byteCount, to - at) };
      at += piece.byteCount;
      if (range.from >= range.to) return [];
      if (range.to - range.from === piece.byteCount) return [piece];
      assert(!isPage(piece), "slices/bounded-write: a page with a boundary is unpacked");
      return cutExtents([piece], range, this.#parts.blobBytes);
    });
  }

  /** slices/bounded-write. Extents at the end stay in the row while they fit, so most appends touch no page. */
  async #packed(rows: TransactionRows, pieces: readonly Piece[], oldTop: Piece | undefined): Promise<StoredBlobs> {
    const [first, ...rest] = pieces;
    const top = first !== undefined && isPage(first) ? first : undefined;
    const tail = top === undefined ? pieces : rest;
    if (tail.length <= this.#pageExtents && !tail.some(isPage)) return contentOf(top, extentsAmong(tail));
    let list = top !== undefined && top === oldTop ? await this.#pages.unpack(rows, pieces, new Set([top])) : pieces;
    for (let height = 0; list.length > this.#pageExtents; height++) list = this.#packRuns(rows, list, height);
    const [only] = list;
    return contentOf(list.length === 1 && only !== undefined && isPage(only) ? only : this.#pages.pack(rows, list), []);
  }

  /** Packs each run of pieces up to a height into pages of equal size. */
  #packRuns(rows: TransactionRows, list: readonly Piece[], height: number): readonly Piece[] {
    const packed: Piece[] = [];
    let run: Piece[] = [];
    const flush = (): void => {
      const count = Math.ceil(run.length / this.#pageExtents);
      for (let i = 0; i < count; i++) {
        const some = run.slice(Math.floor((i * run.length) / count), Math.floor(((i + 1) * run.length) / count));
        packed.push(...(some.length === 1 ? some : [this.#pages.pack(rows, some)]));
      }
      run = [];
    };
    for (const piece of list) {
      if (isPage(piece) && piece.height > height) {
        flush();
        packed.push(piece);
      } else run.push(piece);
    }
    flush();
    return packed;
  }
}

function contentOf(top: Page | undefined, extents: readonly Extent[]): StoredBlobs {
  if (top === undefined) return { type: "blobs", byteCount: bytesIn(extents), extents };
  const { byteCount, height: _, ...layout } = top;
  return { type: "blobs", byteCount: byteCount + bytesIn(extents), layout, extents };
}

function joinHoles(pieces: readonly Piece[]): readonly Piece[] {
  const isHolePiece = (piece: Piece): boolean => !isPage(piece) && isHole(piece);
  const joined: Piece[] = [];
  for (const piece of pieces) {
    const last = joined.at(-1);
    if (last !== undefined && isHolePiece(last) && isHolePiece(piece)) {
      joined[joined.length - 1] = holeOf(last.byteCount + piece.byteCount);
    } else joined.push(piece);
  }
  return joined;
}
