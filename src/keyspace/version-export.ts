/**
 * Encodes the versions of a range between two timestamps as a segment, one page at a time. Backups consist of these
 * pages. The work runs in a reader thread, on a range from `exported-range.ts`.
 * Source  incremental backups by timestamp: Taft et al. 2020 (CockroachDB); design/storage.md#the-backup-format.
 *
 * version-export/complete. The pages of a range have every version in (after, at], deletions included. With `withBase`
 *     they also have the value that each key has at `after`.
 * version-export/bounded. A page ends after a bounded amount of work, even between two versions of one key.
 * version-export/skips-unchanged. Without `withBase`, a segment or a memtable is not read if it has no version
 *     after `after`.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES, equalBytes } from "../base/bytes.ts";
import { markExclusive } from "../base/exclusive-memory.ts";
import { INSPECT_UNITS, type SliceMeter } from "../base/slices.ts";
import { TIMESTAMP_MAX, type Timestamp, timestamp } from "../base/timestamp.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { ReaderWork, ReaderWorks } from "../storage/engine/reader-work.ts";
import { type OpenedRange, openExportedRange } from "./exported-range.ts";
import { rangesOverlap } from "./key-range.ts";
import { RowKind } from "./runs/block.ts";
import { clearedUpTo } from "./runs/manifest.ts";
import { SegmentWriter } from "./runs/segment-writer.ts";
import { VersionMerge } from "./runs/version-merge.ts";

/** A place in the order of versions, which is by key and then newest first: before the versions up to `upTo`. */
export interface VersionPosition {
  readonly key: Uint8Array;
  readonly upTo: Timestamp;
}

export const startOfKey = (key: Uint8Array): VersionPosition => ({ key, upTo: TIMESTAMP_MAX });

export interface PageLimits {
  /** The page begins at this version of the range's first key. */
  readonly upTo: Timestamp;
  /** version-export/bounded: a page ends once its segment has this size. At least 1. */
  readonly pageBytes: number;
}

export interface VersionPage {
  /** Empty if there are no rows. Nothing else uses its buffer. */
  readonly segment: Uint8Array;
  readonly rows: number;
  /** Where the next page begins. Undefined: the range is complete. */
  readonly more: VersionPosition | undefined;
}

export const VERSION_EXPORT = "version-export";
/** version-export/bounded: the work of a page, per byte that it may have. */
const UNITS_PER_BYTE = 32;

export const encodeLimits = ({ upTo, pageBytes }: PageLimits): Uint8Array =>
  new ByteWriter(16).u53(upTo).varint(pageBytes).finish();

export function decodePage(bytes: Uint8Array): VersionPage {
  const input = new ByteReader(bytes);
  const rows = input.varint();
  const more = input.u8() === 0 ? undefined : { key: input.bytes().slice(), upTo: timestamp(input.u53()) };
  return { rows, more, segment: input.raw(input.remaining) };
}

/** The input is `encodeLimits` and an exported range with `history`. The output is for `decodePage`. */
export const exportVersions: ReaderWork = function* ([head = EMPTY_BYTES, exported = EMPTY_BYTES], context) {
  const { kernels, meter } = context;
  const input = new ByteReader(head);
  const limits = { upTo: timestamp(input.u53()), pageBytes: input.varint() };
  const opened = openExportedRange(new ByteReader(exported), context.rows, kernels);
  const { segment, rows, more } = yield* new PageWriter(opened, limits, kernels).write(meter);
  const out = new ByteWriter().varint(rows);
  yield (more === undefined ? out.u8(0) : out.u8(1).bytes(more.key).u53(more.upTo)).finish();
  if (rows > 0) markExclusive(segment);
  yield segment;
};

export const versionExportWorks: ReaderWorks = { [VERSION_EXPORT]: exportVersions };

class PageWriter {
  readonly #source: OpenedRange;
  readonly #limits: PageLimits;
  readonly #after: Timestamp;
  readonly #withBase: boolean;
  readonly #hasCleared: boolean;
  readonly #merge: VersionMerge;
  readonly #out: SegmentWriter;
  #units = 0;

  constructor(source: OpenedRange, limits: PageLimits, kernels: Pick<Kernels, "crc32">) {
    const { range, manifest, history, at } = source;
    this.#source = source;
    this.#limits = limits;
    this.#after = history?.after ?? at;
    this.#withBase = history?.withBase ?? true;
    this.#hasCleared = manifest.cleared.some((cleared) => rangesOverlap(cleared, range));
    this.#merge = new VersionMerge([], manifest.committed.layersIn(range), range, { isTransient: true });
    this.#out = new SegmentWriter({ kernels, capacity: limits.pageBytes + (limits.pageBytes >> 3) });
  }

  *write(meter: SliceMeter): Generator<undefined, VersionPage, void> {
    const { range, at } = this.#source;
    const merge = this.#merge;
    let more: VersionPosition | undefined;
    for (let isFirst = true; more === undefined && merge.next(); isFirst = false) {
      const before = this.#units;
      const isContinued = isFirst && equalBytes(merge.key(), range.from);
      if (!isFirst && this.#isFull) more = startOfKey(merge.key());
      else more = this.#addKey(isContinued ? Math.min(at, this.#limits.upTo) : at);
      if (meter.spend(this.#units - before)) yield;
    }
    const { rows } = this.#out;
    return { segment: rows === 0 ? EMPTY_BYTES : this.#out.finish(), rows, more };
  }

  get #isFull(): boolean {
    const { pageBytes } = this.#limits;
    return this.#out.bytes >= pageBytes || this.#units >= UNITS_PER_BYTE * pageBytes;
  }

  /** Adds the versions of the current key. Returns where a full page ended. */
  #addKey(upTo: number): VersionPosition | undefined {
    const [out, merge, after] = [this.#out, this.#merge, this.#after];
    const { keyBytes: key, keyLength: length } = merge;
    for (let bound = upTo; ;) {
      this.#units += INSPECT_UNITS;
      const row = merge.rowAt(bound);
      if (row === undefined) return undefined;
      const { kind, stamp } = row;
      if (stamp <= after && !(this.#withBase && kind === RowKind.put && !this.#isCleared(key, length, stamp)))
        return undefined;
      if (bound < upTo && this.#isFull) return { key: key.slice(0, length), upTo: timestamp(bound) };
      out.addKey(key, 0, length);
      out.addValue(row.bytes, row.start, row.end);
      out.endRow(kind, stamp);
      if (stamp <= after) return undefined;
      bound = stamp - 1;
    }
  }

  #isCleared(key: Uint8Array, length: number, stamp: number): boolean {
    return this.#hasCleared && stamp <= clearedUpTo(this.#source.manifest, key.subarray(0, length));
  }
}
