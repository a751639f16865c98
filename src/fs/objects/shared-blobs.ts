/**
 * Reference counts of blobs that several rows share: copies, copied parts, and rows retained for snapshots
 * (design/files.md#blobs).
 *
 * A blob has one reference for each extent that covers it, in the row of a version, a layout or a part. Only the
 * references beyond the first are stored, so an object that is never copied costs no extra row and no extra read.
 *
 *     put a                      blobs 40 and 41         no row
 *     copy blob 41 as a part     41 has 1 extra
 *     delete a                   40 is released          41 has none, and its row is removed
 *     abort the upload           41 is released
 *
 * shared-blob/released-once. A blob is released exactly once, by the transaction that drops its last reference.
 * shared-blob/flagged. Every version or part that references a blob with extra references has `isShared` set. The
 *     others skip the lookup.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { blobCount, bytesIn, FIRST_RUN, isHole } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import type { QueuedChange } from "./change-queue.ts";
import { sharedKey } from "./object-keys.ts";

/**
 * Blobs of a large content whose counts are in one row: 2 GiB. A content of one blob has its own row, so that copies
 * of unrelated objects do not conflict.
 */
export const GROUP_BLOBS = 256;

const groupSize = (counter: number): number => (counter < FIRST_RUN ? 1 : GROUP_BLOBS);
/** The counter of the first blob in the row that counts this blob. */
export const groupStart = (counter: number): number => counter - (counter % groupSize(counter));

/** The blobs of an extent whose counts are in one row. */
interface Group {
  readonly key: Tuple;
  readonly extent: Extent;
  /** The counter of the row's first blob. */
  readonly base: number;
  readonly from: number;
  readonly to: number;
}

export class SharedBlobs {
  readonly #blobBytes: number;

  constructor(blobBytes: number) {
    this.#blobBytes = blobBytes;
  }

  /** Adds a reference to each blob of each extent. The caller is responsible for shared-blob/flagged. */
  async share(rows: TransactionRows, extents: readonly Extent[]): Promise<void> {
    for (const { key, base, from, to } of await this.#load(rows, extents)) {
      const counts = await read(rows, key);
      while (counts.length < to - base) counts.push(0);
      for (let i = from - base; i < to - base; i++) counts[i] = (counts[i] ?? 0) + 1;
      write(rows, key, counts);
    }
  }

  /** shared-blob/released-once. Drops a reference to each blob, and releases the blobs that have none left. */
  async drop(work: QueuedChange, extents: readonly Extent[], isShared: boolean): Promise<void> {
    const unused = isShared ? await this.#dropShared(work.rows, extents) : extents.filter((extent) => !isHole(extent));
    if (unused.length > 0) work.release({ type: "blobs", byteCount: bytesIn(unused), extents: unused });
  }

  async #dropShared(rows: TransactionRows, extents: readonly Extent[]): Promise<readonly Extent[]> {
    const unused: Extent[] = [];
    for (const { key, extent, base, from, to } of await this.#load(rows, extents)) {
      const counts = await read(rows, key);
      let first = from;
      for (let counter = from; counter <= to; counter++) {
        const extra = counts[counter - base] ?? 0;
        if (counter < to && extra === 0) continue;
        if (first < counter) unused.push(this.#blobsOf(extent, first, counter));
        if (counter < to) counts[counter - base] = extra - 1;
        first = counter + 1;
      }
      write(rows, key, counts);
    }
    return unused;
  }

  /** The blobs of an extent with the counters from `from` up to `to`. */
  #blobsOf({ session, first, skip = 0, byteCount }: Extent, from: number, to: number): Extent {
    const endBytes = Math.min(skip + byteCount, (to - first) * this.#blobBytes);
    return { session, first: from, byteCount: endBytes - (from - first) * this.#blobBytes };
  }

  /** Reads the rows of all groups in one call. */
  async #load(rows: TransactionRows, extents: readonly Extent[]): Promise<readonly Group[]> {
    const groups: Group[] = [];
    for (const extent of extents) {
      const end = extent.first + blobCount(extent, this.#blobBytes);
      for (let from = extent.first; from < end;) {
        const base = groupStart(from);
        const to = Math.min(end, base + groupSize(from));
        groups.push({ key: sharedKey(extent.session, base), extent, base, from, to });
        from = to;
      }
    }
    await rows.load(groups.map(({ key }) => key));
    return groups;
  }
}

export const encodeCounts = (counts: readonly number[]): Uint8Array =>
  utf8(JSON.stringify(counts.slice(0, counts.findLastIndex((extra) => extra > 0) + 1)));
export const decodeCounts = (bytes: Uint8Array): number[] => JSON.parse(fromUtf8(bytes)) as number[]; // written above

async function read(rows: TransactionRows, key: Tuple): Promise<number[]> {
  const stored = await rows.get(key);
  return stored === undefined ? [] : decodeCounts(stored);
}

function write(rows: TransactionRows, key: Tuple, counts: readonly number[]): void {
  if (counts.some((extra) => extra > 0)) rows.put(key, encodeCounts(counts));
  else rows.delete(key);
}
