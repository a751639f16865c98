/**
 * Encodes the versions of a range between two timestamps as a segment, one page at a time. Backups consist of these
 * pages. The work runs in a reader thread, on a range from `exported-range.ts`.
 * Source  incremental backups by timestamp: Taft et al. 2020 (CockroachDB); design/storage.md#the-backup-format.
 *
 * version-export/complete. The pages of a range have every version in (after, at], deletions included. With `withBase`
 *     they also have the value that each key has at `after`.
 * version-export/bounded. A page ends after a bounded amount of work, even between two versions of one key.
 * version-export/skips-unchanged. Without `withBase`, neither segments nor entries are read if they have no version
 *     after `after`.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES, equalBytes } from "../base/bytes.ts";
import { markExclusive } from "../base/exclusive-memory.ts";
import { INSPECT_UNITS, ROW_UNITS, type SliceMeter } from "../base/slices.ts";
import { TIMESTAMP_MAX, type Timestamp, timestamp } from "../base/timestamp.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { EngineReader } from "../storage/engine/engine.ts";
import type { ReaderWork, ReaderWorks } from "../storage/engine/reader-work.ts";
import { type OpenedRange, openExportedRange } from "./exported-range.ts";
import { rangesOverlap } from "./key-range.ts";
import { RowKind } from "./runs/block.ts";
import type { CursorRow } from "./runs/provisional-run.ts";
import { RowMerge } from "./runs/row-merge.ts";
import { SegmentWriter } from "./runs/segment-writer.ts";
import { clearedUpTo } from "./runs/version-merge.ts";
import type { Version } from "./tablet-state.ts";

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
  const opened = openExportedRange(new ByteReader(exported), withCopies(context.rows), kernels);
  const { segment, rows, more } = yield* new PageWriter(opened, limits, kernels).write(meter);
  const out = new ByteWriter().varint(rows);
  yield (more === undefined ? out.u8(0) : out.u8(1).bytes(more.key).u53(more.upTo)).finish();
  if (rows > 0) markExclusive(segment);
  yield segment;
};

/** A view caches the results of `get`, and a reader thread overwrites them with its next read. */
const withCopies = (engine: EngineReader): EngineReader => ({
  get: (key) => {
    const value = engine.get(key);
    return value && new Uint8Array(value);
  },
  range: (range) => engine.range(range),
  readPart: (...part) => engine.readPart(...part),
});

export const versionExportWorks: ReaderWorks = { [VERSION_EXPORT]: exportVersions };

type Entry = readonly [key: Uint8Array, newest: Version];

class PageWriter {
  readonly #source: OpenedRange;
  readonly #limits: PageLimits;
  readonly #after: Timestamp;
  readonly #withBase: boolean;
  readonly #hasCleared: boolean;
  readonly #stored: RowMerge;
  readonly #out: SegmentWriter;
  #units = 0;

  constructor(source: OpenedRange, limits: PageLimits, kernels: Pick<Kernels, "crc32">) {
    const { range, manifest, history, at } = source;
    this.#source = source;
    this.#limits = limits;
    this.#after = history?.after ?? at;
    this.#withBase = history?.withBase ?? true;
    this.#hasCleared = manifest.cleared.some((cleared) => rangesOverlap(cleared, range));
    this.#stored = new RowMerge(manifest.committed.layersIn(range), range, { isTransient: true });
    this.#out = new SegmentWriter({ kernels, capacity: limits.pageBytes + (limits.pageBytes >> 3) });
  }

  *write(meter: SliceMeter): Generator<undefined, VersionPage, void> {
    const { range, at, entries, mayHaveEntries } = this.#source;
    const stored = this.#stored;
    const scan = (mayHaveEntries ? entries.scan(range, { at, withDeleted: true }) : [])[Symbol.iterator]();
    let more: VersionPosition | undefined;
    try {
      let next = scan.next();
      for (let isFirst = true; more === undefined && (stored.isValid || next.done !== true); isFirst = false) {
        const order = next.done === true ? -1 : stored.isValid ? stored.compareWith(next.value[0]) : 1;
        const entry = order >= 0 && next.done !== true ? next.value : undefined;
        if (!isFirst && this.#isFull) {
          more = startOfKey(entry?.[0] ?? stored.key());
          break;
        }
        const before = this.#units;
        const isContinued = isFirst && equalBytes(entry?.[0] ?? stored.key(), range.from);
        const upTo = isContinued ? Math.min(at, this.#limits.upTo) : at;
        more = this.#addKey(entry, order <= 0 ? stored.count : 0, upTo);
        if (order <= 0) stored.next();
        if (order >= 0) next = scan.next();
        if (meter.spend(this.#units - before)) yield;
      }
    } finally {
      scan.return?.();
    }
    const { rows } = this.#out;
    return { segment: rows === 0 ? EMPTY_BYTES : this.#out.finish(), rows, more };
  }

  get #isFull(): boolean {
    const { pageBytes } = this.#limits;
    return this.#out.bytes >= pageBytes || this.#units >= UNITS_PER_BYTE * pageBytes;
  }

  /** Adds the versions of one key, from its entries and `count` rows of segments. Returns where a full page ended. */
  #addKey(entry: Entry | undefined, count: number, upTo: number): VersionPosition | undefined {
    const [out, stored, after] = [this.#out, this.#stored, this.#after];
    const key = entry === undefined ? stored.keyBytes : entry[0];
    const length = entry === undefined ? stored.keyLength : key.length;
    let version = entry?.[1];
    this.#units += entry === undefined ? INSPECT_UNITS : ROW_UNITS;
    for (let i = 0, bound = upTo; ; ) {
      while (i < count && (stored.rows[i] as CursorRow).stamp > bound) i++; // below `count`
      if (version !== undefined && version.timestamp > bound) {
        version = this.#source.entries.get(key, timestamp(bound));
        this.#units += ROW_UNITS;
      }
      const candidate = i < count ? stored.rows[i] : undefined;
      // layered-view/newest-wins
      const row = candidate !== undefined && candidate.stamp > (version?.timestamp ?? 0) ? candidate : undefined;
      const stamp = row?.stamp ?? version?.timestamp ?? 0;
      const isPut = row === undefined ? version?.value !== undefined : row.kind === RowKind.put;
      if (stamp <= after && !(this.#withBase && isPut && !this.#isCleared(key, length, stamp))) return undefined;
      if (bound < upTo && this.#isFull) return { key: key.slice(0, length), upTo: timestamp(bound) };
      out.addKey(key, 0, length);
      if (row !== undefined) out.addValue(row.bytes, row.start, row.end);
      else if (version?.value !== undefined) out.addValue(version.value, 0, version.value.length);
      out.endRow(isPut ? RowKind.put : RowKind.delete, stamp);
      if (stamp <= after) return undefined;
      bound = stamp - 1;
    }
  }

  #isCleared(key: Uint8Array, length: number, stamp: number): boolean {
    return this.#hasCleared && stamp <= clearedUpTo(this.#source.manifest, key.subarray(0, length));
  }
}
