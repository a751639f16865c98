/**
 * How rows reference contents. A blob list that is too long for an object's row is a *layout*: separate rows, which
 * copies of the object share. So a listing reads little, and a copy of 5 TiB writes two small rows.
 *
 * layout/user-count. A layout exists as long as it has a user: a version, or a layout that extends or contains it.
 *     Its first row counts them. A recovery that lost a tablet restores the count, but not the numbered rows. A request
 *     that needs a missing row fails with DATA_CORRUPT, and the file can still be deleted.
 * layout/one-reference. A layout holds one reference to each of its blobs (`shared-blobs.ts`), however many users it
 *     has. After the last user, `garbage.ts` drops them row by row, because there may be more than one transaction can
 *     hold.
 * layout/copy-on-write. A layout with several users never changes. A version that grows gets a new layout that extends
 *     the old one.
 * layout/bounded-extents. No write or append takes a file beyond `FILE_EXTENTS_MAX`, because an S3 request loads all
 *     its extents. Concurrent readers share one load, and long lists are loaded one at a time, in steps.
 */
import { holeOf, isHole } from "../contents/content-blobs.ts";
import type { Content, Extent } from "../contents/content-store.ts";
import { nextIteration, STEP_EXTENTS, type StepClock } from "../contents/extent-steps.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import type { QueuedChange } from "./change-queue.ts";
import { extentOf, numbersOf } from "./extent-numbers.ts";
import {
  addUsers,
  decodeRow,
  dropUser,
  encode,
  extentsAmong,
  flatRows,
  headOf,
  holeBytesIn,
  type Layout,
  type LayoutRow,
  layoutsIn,
  piecesIn,
  rowKeysOf,
  rowsOf,
} from "./layout-rows.ts";
import { layoutKey } from "./object-keys.ts";
import type { SharedBlobs } from "./shared-blobs.ts";

export type StoredContent =
  | { readonly type: "inline"; readonly bytes: Uint8Array }
  | {
      readonly type: "blobs";
      readonly byteCount: number;
      /** The beginning of the content. */
      readonly layout?: Layout;
      readonly extents: readonly Extent[];
    };

/** With more extents an object's row would exceed 8 KiB. */
const EXTENTS_MAX = 200;
/** layout/bounded-extents. A file of 4 GiB may have one for each block of 4 KiB. */
const FILE_EXTENTS_MAX = 2 ** 20;
/** The checksum of a part takes as much space as this many extents. */
const CHECKSUM_EXTENTS = 2;
/** About 50 KB a row. */
const ROW_EXTENTS = 2_000;
/** Capacity of the layout cache, in extents. A large object is read in many small ranges. */
const CACHED_EXTENTS_MAX = 200_000;

export const byteCountOf = (content: StoredContent): number =>
  content.type === "inline" ? content.bytes.length : content.byteCount;

/** The bytes outside holes, which quotas count. */
export const storedBytesOf = (content: StoredContent): number =>
  content.type === "inline"
    ? content.bytes.length
    : content.byteCount - (content.layout?.holeBytes ?? 0) - holeBytesIn(content.extents);

const extentCountOf = (content: StoredContent): number =>
  content.type === "inline" ? 0 : (content.layout?.extentCount ?? 0) + content.extents.length;

/** A content with the sizes and checksums of its parts, if it was uploaded in parts. */
export interface Assembled<C> {
  readonly content: C;
  readonly partSizes?: readonly number[];
  readonly partChecksums?: readonly string[];
}

export class Layouts {
  readonly blobs: SharedBlobs;
  readonly fileExtentsMax: number;
  readonly #newId: () => string;
  readonly #clock: StepClock;
  readonly #extentsMax: number;
  readonly #rowExtents: number;
  readonly #loading = new Map<string, Promise<Assembled<readonly Extent[]>>>();
  readonly #known = new Map<string, Assembled<readonly Extent[]>>();
  #knownExtents = 0;
  /** layout/bounded-extents. Resolves when the last load of a long list has ended. */
  #longLoads: Promise<unknown> = Promise.resolve();

  constructor(
    { newId, clock }: { readonly newId: () => string; readonly clock: StepClock },
    blobs: SharedBlobs,
    limits: { extentsMax?: number; rowExtents?: number; fileExtentsMax?: number } = {},
  ) {
    this.blobs = blobs;
    this.#rowExtents = limits.rowExtents ?? ROW_EXTENTS;
    this.#newId = newId;
    this.#clock = clock;
    this.#extentsMax = limits.extentsMax ?? EXTENTS_MAX;
    this.fileExtentsMax = limits.fileExtentsMax ?? FILE_EXTENTS_MAX;
  }

  /** layout/bounded-extents. Why a change must be rejected. One that adds no extent never is. */
  excessOf(before: StoredContent, after: StoredContent): string | undefined {
    if (extentCountOf(after) <= Math.max(this.fileExtentsMax, extentCountOf(before))) return undefined;
    const next = "write larger ranges, or rewrite the file from start to end";
    return `it would have more than ${this.fileExtentsMax} extents and holes; nothing was changed; ${next}`;
  }

  /** Returns the content to store in a version's row. A long list moves into its own rows. */
  async store(
    rows: TransactionRows,
    { content, partSizes = [], partChecksums = [] }: Assembled<StoredContent>,
  ): Promise<Assembled<StoredContent>> {
    const partCount = partSizes.length + CHECKSUM_EXTENTS * partChecksums.length;
    if (content.type === "inline" || Math.max(content.extents.length, partCount) <= this.#extentsMax) {
      return { content, ...partsOf({ partSizes, partChecksums }) };
    }
    const layout = await this.#ownLayout(rows, content.layout);
    let { rowCount } = layout;
    const add = (row: LayoutRow): void => {
      const key = layoutKey(layout.id, rowCount++);
      rows.noteAbsent(key);
      rows.put(key, encode(row));
    };
    // It takes over the version's use
    if (content.layout !== undefined && content.layout !== layout) add({ b: content.layout });
    for (const part of slices(content.extents, this.#rowExtents)) add({ x: part.map(numbersOf) });
    for (const part of slices(partSizes, this.#rowExtents)) add({ p: part });
    for (const part of slices(partChecksums, this.#rowExtents)) add({ q: part });
    const holeBytes = content.byteCount - storedBytesOf(content);
    const grown = { id: layout.id, rowCount, extentCount: extentCountOf(content), ...(holeBytes > 0 && { holeBytes }) };
    return { content: { ...content, layout: grown, extents: [] } };
  }

  /** Returns a layout that only this version uses, so that it can grow. */
  async #ownLayout(rows: TransactionRows, layout: Layout | undefined): Promise<Layout> {
    if (layout !== undefined && (await headOf(rows, layout)).users === 1) return layout;
    const own = { id: this.#newId(), rowCount: 0, extentCount: 0 };
    const key = layoutKey(own.id);
    rows.noteAbsent(key);
    rows.put(key, encode({ users: 1 }));
    return own;
  }

  async load(rows: TransactionRows, stored: Assembled<StoredContent>): Promise<Assembled<Content>> {
    const { content } = stored;
    if (content.type === "inline") return { content };
    const { layout, byteCount, extents } = content;
    if (layout === undefined) {
      return { content: { type: "blobs", byteCount, extents }, ...partsOf(stored) };
    }
    const known = await this.#assembled(rows, layout);
    const parts = stored.partSizes === undefined ? known : stored;
    // Less than all, if bytes were appended later
    const inParts = parts.partSizes?.reduce((sum, size) => sum + size, 0);
    return {
      content: {
        type: "blobs",
        byteCount,
        extents: extents.length === 0 ? known.content : known.content.concat(extents),
      },
      ...(inParts === byteCount && partsOf(parts)),
    };
  }

  /** layout/bounded-extents. If the load of another reader fails, the cause may be its snapshot. */
  async #assembled(rows: TransactionRows, layout: Layout): Promise<Assembled<readonly Extent[]>> {
    const name = `${layout.id} ${layout.rowCount}`;
    for (let other = this.#loading.get(name); other !== undefined; other = this.#loading.get(name)) {
      const loaded = await other.catch(() => undefined);
      if (loaded !== undefined) return loaded;
    }
    const known = this.#known.get(name);
    if (known !== undefined) return known;
    const prefetch = (pages: readonly Layout[]): Promise<void> => rows.load(pages.flatMap(rowKeysOf));
    const load = (): Promise<Assembled<readonly Extent[]>> =>
      assembled(flatRows(layout, { read: (one) => rowsOf(rows, one), prefetch }), this.#clock);
    const isLong = layout.extentCount > CACHED_EXTENTS_MAX;
    const loading = (isLong ? this.#longLoads.then(load) : load())
      .then((loaded) => this.#cache(name, loaded))
      .finally(() => this.#loading.delete(name));
    if (isLong) this.#longLoads = loading.then(ignore, ignore);
    this.#loading.set(name, loading);
    return await loading;
  }

  /** layout/user-count: shares the content with another version. True: mark the first one's row as shared. */
  async share(rows: TransactionRows, content: StoredContent): Promise<boolean> {
    if (content.type === "inline") return false;
    if (content.layout !== undefined) await addUsers(rows, [content.layout], 1);
    await this.blobs.share(rows, content.extents);
    return content.extents.length > 0;
  }

  /** layout/user-count: drops the references of a removed version. */
  async drop(work: QueuedChange, content: StoredContent, isShared: boolean): Promise<void> {
    if (content.type === "inline") return;
    await this.blobs.drop(work, content.extents, isShared);
    if (content.layout !== undefined) await dropUser(work, content.layout);
  }

  /** layout/one-reference. Removes one row of a layout without users. Returns false if there was none. */
  async removeRow(work: QueuedChange, id: string): Promise<boolean> {
    const span = { from: layoutKey(id, 0), to: layoutKey(id, 2 ** 40), limit: 1 };
    for await (const [key, stored] of work.rows.scan(span)) {
      const row = decodeRow(stored);
      await this.blobs.drop(work, extentsAmong(piecesIn(row)), true);
      await work.rows.load(layoutsIn(row).map((used) => layoutKey(used.id)));
      for (const used of layoutsIn(row)) await dropUser(work, used);
      work.rows.delete(key);
      return true;
    }
    return false;
  }

  #cache(name: string, layout: Assembled<readonly Extent[]>): Assembled<readonly Extent[]> {
    this.#known.set(name, layout);
    this.#knownExtents += layout.content.length;
    for (const [oldest, { content }] of this.#known) {
      if (this.#knownExtents <= CACHED_EXTENTS_MAX || oldest === name) break;
      this.#known.delete(oldest);
      this.#knownExtents -= content.length;
    }
    return layout;
  }
}

const ignore = (): void => undefined;

async function assembled(stored: AsyncIterable<LayoutRow>, clock: StepClock): Promise<Assembled<readonly Extent[]>> {
  const content: Extent[] = [];
  const partSizes: number[] = [];
  const partChecksums: string[] = [];
  let pausedAt = 0;
  for await (const { x = [], p = [], q = [] } of stored) {
    if (content.length - pausedAt >= STEP_EXTENTS) {
      pausedAt = content.length;
      await nextIteration(clock); // extent-steps/bounded-step
    }
    for (const numbers of x) content.push(extentOf(numbers));
    for (const size of p) partSizes.push(size);
    for (const checksum of q) partChecksums.push(checksum);
  }
  return { content, ...partsOf({ partSizes, partChecksums }) };
}

type Parts = Omit<Assembled<unknown>, "content">;

/** Omits empty lists. */
function partsOf({ partSizes = [], partChecksums = [] }: Parts): Parts {
  return { ...(partSizes.length > 0 && { partSizes }), ...(partChecksums.length > 0 && { partChecksums }) };
}

/**
 * The extents of a layout and of those that it extends, row by row. `numberedRows` returns those of a layout. Missing
 * rows are not detected.
 */
export async function* extentsOfLayout(
  layout: Layout | undefined,
  numberedRows: (id: string) => Promise<readonly Uint8Array[]>,
): AsyncGenerator<readonly Extent[], void, undefined> {
  if (layout === undefined) return;
  for await (const { x = [] } of flatRows(layout, { read: ({ id }) => numberedRows(id) })) yield x.map(extentOf);
}

/** The extents that a layout row references. For the audit. */
export const extentsOfLayoutRow = (bytes: Uint8Array): readonly Extent[] => extentsAmong(piecesIn(decodeRow(bytes)));

function slices<T>(all: readonly T[], size: number): readonly (readonly T[])[] {
  return Array.from({ length: Math.ceil(all.length / size) }, (_, i) => all.slice(i * size, (i + 1) * size));
}

/**
 * The extents of the bytes `from` up to `to` of a content.
 *
 * Example, with blobs of 8 bytes: the bytes 10 to 20 of { first: 40, byteCount: 24 } are { first: 41, skip: 2,
 * byteCount: 10 }.
 */
export function cutExtents(
  extents: readonly Extent[],
  { from, to }: { readonly from: number; readonly to: number },
  blobBytes: number,
): readonly Extent[] {
  const cut: Extent[] = [];
  let at = 0;
  for (const { session, first, skip = 0, byteCount, cipher } of extents) {
    const begin = Math.max(from - at, 0);
    const end = Math.min(to - at, byteCount);
    at += byteCount;
    if (begin >= end) continue;
    if (isHole({ session })) {
      cut.push(holeOf(end - begin));
      continue;
    }
    const inBlobs = skip + begin;
    const before = Math.floor(inBlobs / blobBytes);
    const extent = extentOf([session, first + before, end - begin, inBlobs % blobBytes]);
    cut.push(cipher === undefined ? extent : { ...extent, cipher });
  }
  return cut;
}
