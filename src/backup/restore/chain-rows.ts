/**
 * The rows of a chain of backups at its point in time. It reads one segment of each backup at a time.
 *
 * chain-rows/newest-version. A key has its newest version at or below the point in time, from whichever backup has it.
 *     If that version is a deletion, or its storage was dropped by then, the key does not exist.
 */
import { compareBytes } from "../../base/bytes.ts";
import type { RestoreSource, RowVisitor } from "../../database/restore-source.ts";
import {
  compareEnds,
  intersectRanges,
  isEmptyRange,
  type KeyRange,
  rangesOverlap,
  successor,
} from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import { RowMerge, rowAt } from "../../keyspace/runs/row-merge.ts";
import { partsOf } from "../../keyspace/runs/segment-list.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { VALUE_OFFSET } from "../../txn/tablet/stored-value.ts";
import type { Row } from "../../txn/transaction-service.ts";
import type { BackupChain, BackupSegment } from "../format/backup-chain.ts";
import { spanIn } from "../format/data-file.ts";

const STORED = { firstSequence: 0, level: 0, commit: undefined };

export class ChainRows implements RestoreSource {
  readonly #chain: BackupChain;
  readonly #dropped: readonly KeyRange[];

  constructor(chain: BackupChain) {
    this.#chain = chain;
    this.#dropped = chain.dropped().toSorted((a, b) => compareBytes(a.from, b.from));
  }

  readBlob(id: BlobId): Promise<Uint8Array> {
    return this.#chain.readBlob(id);
  }

  async *visit(range: KeyRange, visitor: RowVisitor): AsyncGenerator<number, void, undefined> {
    let rest: KeyRange | undefined = range;
    for (const dropped of this.#dropped) {
      if (rest === undefined || !rangesOverlap(rest, dropped)) continue;
      yield* this.#merge({ from: rest.from, to: dropped.from }, visitor);
      rest = dropped.to && intersectRanges(rest, { from: dropped.to, to: undefined });
    }
    if (rest !== undefined) yield* this.#merge(rest, visitor);
  }

  async *#merge(range: KeyRange, visitor: RowVisitor): AsyncGenerator<number, void, undefined> {
    if (isEmptyRange(range)) return;
    const { at, backups } = this.#chain;
    const readers = backups.map((backup) => backup.segments(range, at));
    try {
      let heads: { readonly reader: (typeof readers)[number]; readonly current: BackupSegment }[] = [];
      let exhausted = readers;
      for (let from: Uint8Array | undefined = range.from; from !== undefined;) {
        let bytes = 0;
        for (const reader of exhausted) {
          const { value: current } = await reader.next();
          if (current === undefined) continue;
          heads.push({ reader, current });
          bytes += current.segment.sizeOf(current.range).bytes;
        }
        if (heads.length === 0) return;
        // Up to the first end of a segment, no backup has other rows than those of its current segment.
        const ends = heads.map(({ current }) => current.range.to);
        const window: KeyRange = { from, to: ends.reduce((a, b) => (compareEnds(a, b) <= 0 ? a : b)) };
        const layers = heads.flatMap(({ current }) => {
          const own = intersectRanges(current.range, window);
          return own === undefined ? [] : [partsOf(current.segment, own, STORED)];
        });
        const merge = new RowMerge(
          layers.filter(({ length }) => length > 0),
          window,
        );
        for (; merge.isValid; merge.next()) {
          const row = rowAt(merge, at); // chain-rows/newest-version
          if (row?.kind === RowKind.put)
            visitor(merge.keyBytes, merge.keyLength, row.bytes, row.start + VALUE_OFFSET, row.end);
        }
        yield bytes;
        const hasEnded = ({ current }: (typeof heads)[number]): boolean =>
          compareEnds(current.range.to, window.to) === 0;
        exhausted = heads.filter(hasEnded).map(({ reader }) => reader);
        heads = heads.filter((head) => !hasEnded(head));
        from = window.to;
      }
    } finally {
      for (const reader of readers) await reader.return();
    }
  }

  async *pages(range: KeyRange): AsyncGenerator<readonly Row[], void, undefined> {
    let page: Row[] = [];
    const add: RowVisitor = (key, keyLength, bytes, start, end) =>
      void page.push([key.slice(0, keyLength), new Uint8Array(bytes.subarray(start, end))]);
    for await (const _ of this.visit(range, add)) {
      if (page.length > 0) yield page;
      page = [];
    }
  }

  /** A file that also has other keys counts by its share of frames, which needs its index. */
  async bytesIn(ranges: readonly KeyRange[]): Promise<number> {
    const { at, backups } = this.#chain;
    let bytes = 0;
    for (const backup of backups) {
      const files = new Map(ranges.flatMap((range) => backup.filesIn(range, at)).map((file) => [file.name, file]));
      for (const file of files.values()) {
        const frames = await backup.reader(file).index();
        const wanted = frames.filter(({ label }) => {
          const { from, to } = spanIn(label);
          return ranges.some((range) => rangesOverlap(range, { from: from.key, to: to && successor(to.key) }));
        });
        bytes += (file.rawBytes * wanted.length) / Math.max(1, frames.length);
      }
    }
    return Math.round(bytes);
  }
}
