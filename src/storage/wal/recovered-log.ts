/**
 * Assembles the log from a scan of its segments, and classifies every unreadable record. Pure: it does no file I/O. The
 * invariants are in `wal.ts`.
 *
 * The scan offers all intact headers, in file order. Let D be the highest watermark in any of them, notes included.
 * Everything up to D was durable before the last crash.
 *
 * wal/damage-below-watermark. An unreadable record at or below D was durable, and possibly acknowledged. This is
 *     damage: it is reported, and no other record is dropped because of it.
 * wal/torn-tail. An unreadable record above D belongs to the last batch. If a later batch had been written, its headers
 *     would have a watermark at or above this record (wal/one-batch-in-flight), and D would be higher. Nothing shows
 *     that the last batch was ever durable, so the log ends before the unreadable record: a torn tail. Later records of
 *     the same batch are dropped too, because a disk writes sectors in any order.
 * wal/undecidable-tail. One case is undecidable: the last batch was synced and acknowledged, and became unreadable
 *     before the next batch or a note (50 ms later) could record that it was durable. It is treated as a torn tail.
 * wal/gap-is-unreadable. A missing LSN counts as an unreadable record, because LSNs have no gaps
 *     (wal/consecutive-lsns).
 * wal/stale-batch-ignored. Records left behind by a write that failed on a full disk are ignored. They have a lower
 *     batch number than the batch that reused their LSNs, or an LSN that is not above the previous one.
 * wal/truncated-file. At the true end of the log, the position of the next header is within the file and holds no
 *     header. If the file is shorter than when it was created (wal/length-in-head) and ends before that position, or if
 *     the file is missing, an unknown number of records were truncated. This is damage. Truncating only unused space is
 *     not. Before the end of the log, the LSNs show what is missing (wal/gap-is-unreadable).
 *
 * Example: three batches with the LSNs 1–3, 4–6 and 7–8. The headers of the last one say "durable up to 6", so D is 6.
 *   Record 5 is unreadable: 5 is not above D. That is damage. Record 5 is reported, and 6, 7 and 8 are kept.
 *   Record 7 is unreadable: 7 is above D. That is a torn tail. The log ends at 6, and 8 is dropped.
 * Without the watermark both cases look the same. A log that ends at the first bad checksum would drop the acknowledged
 * records 5 and 6.
 *
 * What a record replaces depends on its kind (`record.ts`): an entry replaces its index and all above it, a slot only
 * itself, and a sticky record the previous one. Damage to a record that was later replaced is harmless.
 */
import { assert } from "../../base/assert.ts";
import { type GroupId, groupId } from "../../base/ids.ts";
import { isEntry, isSlot, isSticky, type LogRecord, RecordKind } from "../../consensus/contract/record.ts";
import {
  FLAG_BATCH_END,
  FLAG_CARRIED,
  HEADER_BYTES,
  KIND_HEAD,
  KIND_NOTE,
  type RecordHeader,
} from "./record-header.ts";
import { RecoveredRecord, type SegmentBodies } from "./recovered-record.ts";
import { Segment } from "./segment.ts";
import { segmentName } from "./segment-files.ts";
import { StickyTable } from "./sticky-table.ts";
import { type FileEnd, findTruncation, type LogEnd } from "./truncated-file.ts";
import type { WalDamage } from "./write-ahead-log.ts";

export interface ScannedSegment {
  readonly number: number;
  /** Valid only during the scan, because the memory is reused. */
  readonly bytes: Uint8Array;
  readonly bodies: SegmentBodies;
}

/** The position of a record. */
export interface RecordLocation {
  readonly segment: ScannedSegment;
  readonly offset: number;
  readonly end: number;
}

/** `rotten`: the header is intact and the body is not. */
interface Read extends RecordLocation {
  readonly type: "record" | "rotten";
  readonly lsn: number;
  readonly group: GroupId;
  readonly isCarried: boolean;
  readonly record: LogRecord;
}

/** The LSNs from `first` to `lsn` are missing. */
interface Hole {
  readonly type: "hole";
  readonly first: number;
  readonly lsn: number;
  readonly segment: number;
  readonly offset: number;
  readonly why: string;
  /** wal/truncated-file. */
  readonly isTruncated: boolean;
}

type Item = Read | Hole;

interface Found {
  readonly lsn: number;
  readonly segment: number;
  readonly damage: WalDamage;
  /** For a hole: the highest index that each group can have had in it, if its records were entries. */
  readonly upTo: ReadonlyMap<GroupId, number> | undefined;
}

interface GroupRecords {
  /** Copies of sticky records whose original segments were removed. They are older than all other records. */
  readonly front: LogRecord[];
  /** Undefined: a sticky record that cannot be read. A copy of it may be found later. */
  readonly rest: (LogRecord | undefined)[];
  /** The highest entry index or slot so far. */
  highest: number;
  hasSlots: boolean;
}

export interface AssembledLog {
  readonly groups: ReadonlyMap<GroupId, readonly LogRecord[]>;
  readonly damage: readonly WalDamage[];
  /** Segments with records or damage, ascending. `bytes` of the last one is where the log ends. */
  readonly segments: readonly Segment[];
  readonly sticky: StickyTable;
  /** The LSN of the next record, and the highest batch number in any header. */
  readonly nextLsn: number;
  readonly lastBatch: number;
  /** Records that are kept although nothing proves that they were durable. They must be rewritten and synced. */
  readonly undecided: readonly RecordLocation[];
  /** Records of the torn tail. They must be overwritten. */
  readonly torn: readonly RecordLocation[];
  /** Numbers of segments with damage. Nothing more is written to them. */
  readonly damagedSegments: ReadonlySet<number>;
  /** A durable record is unreadable, even if a later record has made that harmless. */
  readonly hasUnreadable: boolean;
}

export class RecoveredLog {
  readonly #oldest: number;
  readonly #segmentBytes: number;
  readonly #groups = new Map<GroupId, GroupRecords>();
  readonly #segments = new Map<number, Segment>();
  readonly #files: FileEnd[] = [];
  readonly #sticky = new StickyTable();
  /** For an unreadable newest sticky record: the position of its placeholder in the `rest` of its group. */
  readonly #placeholders = new Map<string, number>();
  #found: Found[] = [];
  /** Items above D, in the order of their LSNs: a batch or two. */
  #open: Item[] = [];
  #durable = 0;
  #lastLsn = 0;
  #lastBatch = 0;
  #highestBatch = 0;
  #batchEnded = true;
  /** The file ends in the middle of the last record's body. */
  #isClipped = false;
  #end: { readonly segment: number; readonly offset: number };
  #hasRecords = false;
  #hasUnreadable = false;

  /** `oldest`: the lowest segment number in the directory; `segmentBytes`: the usual length of a segment. */
  constructor(oldest: number, segmentBytes: number) {
    this.#oldest = oldest;
    this.#segmentBytes = segmentBytes;
    this.#end = { segment: oldest, offset: 0 };
  }

  /** The next headers come from this segment. Segments come in the order of their numbers. */
  beginSegment({ number, bytes }: ScannedSegment): void {
    this.#files.push({ number, length: bytes.length, fileBytes: undefined });
  }

  /**
   * Takes an intact header at `offset`; its record ends at `end`, or with the file. `isIntact`: the body is readable.
   * Returns false if this is not the log's next record: the scan then continues as if nothing were there.
   */
  offer(header: RecordHeader, segment: ScannedSegment, offset: number, end: number, isIntact: boolean): boolean {
    if (header.batch > this.#highestBatch) this.#highestBatch = header.batch;
    if (header.kind === KIND_NOTE || header.kind === KIND_HEAD) {
      const file = this.#files.at(-1);
      assert(file !== undefined && file.number === segment.number, "a segment is begun before its headers are offered");
      if (header.kind === KIND_HEAD) file.fileBytes = header.index;
      this.#raise(header.durable);
      return false; // not a record: the next batch may overwrite a note
    }
    const { lsn } = header;
    // wal/one-batch-in-flight: records of an earlier batch above the watermark are remains of a failed write.
    if (header.batch > this.#lastBatch && lsn <= this.#lastLsn && lsn > header.durable)
      this.#dropAttempt(header.durable);
    if (lsn <= this.#lastLsn || header.batch < this.#lastBatch) return false; // wal/stale-batch-ignored
    if (this.#batchEnded && header.batch === this.#lastBatch) return false; // wal/stale-batch-ignored
    const isFirst = offset <= HEADER_BYTES;
    if (!this.#hasRecords && this.#oldest > 1) this.#begin(lsn, segment.number, isFirst);
    if (lsn > this.#lastLsn + 1) this.#hole(this.#lastLsn + 1, lsn - 1, segment.number, isFirst);
    this.#hasRecords = true;
    this.#lastLsn = lsn;
    this.#lastBatch = header.batch;
    this.#batchEnded = (header.flags & FLAG_BATCH_END) !== 0;
    this.#isClipped = offset + HEADER_BYTES + header.bodyLength > segment.bytes.length;
    if (end > segment.bytes.length) end = segment.bytes.length;
    this.#end = { segment: segment.number, offset: end };
    const type = isIntact ? "record" : "rotten";
    const isCarried = (header.flags & FLAG_CARRIED) !== 0;
    const from = offset + HEADER_BYTES;
    // Sticky records are few and short, and the log itself needs their bodies.
    const body = isSticky(header.kind) ? segment.bytes.slice(from, from + header.bodyLength) : segment.bodies;
    const record = new RecoveredRecord(header, body, from);
    this.#open.push({ type, lsn, group: groupId(header.group), isCarried, record, segment, offset, end });
    this.#raise(header.durable);
    return true;
  }

  /** Called after all segments: decides what the log contains. */
  finish(): AssembledLog {
    const truncation = findTruncation(this.#files, this.#logEnd(), this.#segmentBytes);
    // A first segment is removed only when the next one is durable.
    const isFirstUnreadable = !this.#hasRecords && this.#oldest > 1;
    if (truncation !== undefined) {
      const lsn = Math.max(this.#lastLsn + truncation.records, this.#durable);
      this.#open.push({ ...truncation, type: "hole", first: this.#lastLsn + 1, lsn, isTruncated: true });
      this.#durable = lsn; // new records get LSNs after these, so the next start finds the same number missing
    } else if (this.#durable > this.#lastLsn || isFirstUnreadable) {
      this.#hole(this.#lastLsn + 1, Math.max(this.#durable, this.#lastLsn + 1));
      this.#durable = Math.max(this.#durable, this.#lastLsn + 1);
    }
    this.#settle();
    const cutLsn = this.#cutLsn();
    const undecided: RecordLocation[] = [];
    const torn: RecordLocation[] = [];
    for (const item of this.#open) {
      if (item.type === "hole") {
        if (item.first <= this.#durable) this.#damageHole({ ...item, lsn: this.#durable });
        continue;
      }
      if (item.lsn >= cutLsn) {
        torn.push(item);
        continue;
      }
      assert(
        item.type === "record",
        "wal/torn-tail: everything above the watermark and below the cut can be read",
        item.lsn,
      );
      this.#keep(item);
      undecided.push(item);
    }
    this.#pinHoles();
    for (const { number, fileBytes, length } of this.#files) {
      const segment = this.#segments.get(number);
      if (segment !== undefined) segment.fileBytes = fileBytes ?? length;
    }
    return {
      groups: new Map([...this.#groups].map(([group, records]) => [group, this.#inOrder(group, records)])),
      damage: this.#found.map((f) => f.damage),
      segments: [...this.#segments.values()].sort((a, b) => a.number - b.number),
      sticky: this.#sticky,
      nextLsn: Math.min(Math.max(this.#lastLsn, this.#durable) + 1, cutLsn),
      lastBatch: this.#highestBatch,
      undecided,
      torn,
      damagedSegments: new Set(this.#found.map((f) => f.segment)),
      hasUnreadable: this.#hasUnreadable,
    };
  }

  #logEnd(): LogEnd {
    return {
      ...this.#end,
      hasRecords: this.#hasRecords,
      batchEnded: this.#batchEnded,
      isClipped: this.#isClipped,
    };
  }

  #dropAttempt(durable: number): void {
    while ((this.#open.at(-1)?.lsn ?? 0) > durable) this.#open.pop();
    this.#lastLsn = durable;
  }

  /** For the first record after released segments. If it starts the oldest one left, nothing is missing. */
  #begin(lsn: number, segment: number, isFirst: boolean): void {
    this.#lastLsn = lsn - 1;
    if (segment === this.#oldest && isFirst) return;
    this.#hole(lsn - 1, lsn - 1, segment, isFirst);
    this.#raise(lsn - 1);
  }

  /** LSNs `first` to `lsn` are missing: before a record in `nextSegment` (`isFirst`: its first), or at the end. */
  #hole(first: number, lsn: number, nextSegment: number = this.#end.segment, isFirst: boolean = true): void {
    const elsewhere = nextSegment > this.#end.segment;
    const { segment, offset } = elsewhere && !isFirst ? { segment: nextSegment, offset: 0 } : this.#end;
    const why =
      nextSegment > this.#end.segment + 1
        ? `a segment is missing before ${segmentName(nextSegment)}`
        : first === lsn
          ? `record ${lsn} cannot be read`
          : `records ${first} to ${lsn} cannot be read`;
    const file = this.#files.find(({ number }) => number === segment);
    // wal/truncated-file found this at an earlier start.
    const isTruncated = file?.fileBytes !== undefined && file.length < file.fileBytes;
    this.#open.push({ type: "hole", first, lsn, segment, offset, why, isTruncated });
  }

  #raise(durable: number): void {
    if (durable <= this.#durable) return;
    this.#durable = durable;
    this.#settle();
  }

  /** Moves records that are proven durable out of `#open`. */
  #settle(): void {
    let count = 0;
    for (const item of this.#open) {
      if (item.lsn > this.#durable) break;
      count++;
      switch (item.type) {
        case "record":
          this.#keep(item);
          break;
        case "rotten":
          this.#damageRecord(item);
          break;
        case "hole":
          this.#damageHole(item);
      }
    }
    if (count > 0) this.#open = count === this.#open.length ? [] : this.#open.slice(count);
  }

  /** wal/torn-tail: the first LSN of the torn tail. */
  #cutLsn(): number {
    for (const item of this.#open) {
      if (item.type === "hole") return Math.max(item.first, this.#durable + 1);
      if (item.type === "rotten") return item.lsn;
    }
    return Number.POSITIVE_INFINITY;
  }

  #segment(number: number, end: number): Segment {
    let segment = this.#segments.get(number);
    if (segment === undefined) {
      segment = new Segment(number, 0); // `finish` sets the length
      this.#segments.set(number, segment);
    }
    if (end > segment.bytes) segment.bytes = end;
    return segment;
  }

  #keep({ group, record, isCarried, segment, end }: Read): void {
    const { kind, index } = record;
    this.#segment(segment.number, end).addRecord(group, kind, index);
    const records = this.#recordsOf(group);
    if (!isSticky(kind)) {
      records.rest.push(record);
      if (index > records.highest) records.highest = index;
      if (isSlot(kind)) records.hasSlots = true;
      if (this.#found.length > 0) this.#dropSuperseded(group, record);
      return;
    }
    if (isCarried) this.#keepCarried(group, record, records);
    else records.rest.push(record);
    this.#sticky.keep(group, record);
    this.#placeholders.delete(keyOf(group, kind));
    this.#dropSuperseded(group, record);
  }

  /** Puts a copy at its original's position: a group may depend on the order of sticky records and entries. */
  #keepCarried(group: GroupId, record: LogRecord, records: GroupRecords): void {
    const newest = this.#sticky.newest(group, record.kind);
    if (newest === undefined) {
      records.front.push(record);
      return;
    }
    if (newest.type === "intact") {
      if (!isCopy(newest.record, record)) records.rest.push(record); // the original is in a hole
      return;
    }
    const at = this.#placeholders.get(keyOf(group, record.kind));
    assert(at !== undefined, "an unreadable sticky record has a placeholder");
    records.rest[at] = record;
  }

  #damageRecord({ lsn, group, record, isCarried, segment, offset, end }: Read): void {
    this.#hasUnreadable = true;
    const { kind, index } = record;
    this.#segment(segment.number, end).addRecord(group, kind, index);
    const records = this.#recordsOf(group);
    if (isSticky(kind)) {
      const known = this.#sticky.newest(group, kind);
      if (isCarried && known?.type === "intact" && isNamed(known.record, record)) return;
      this.#placeholders.set(keyOf(group, kind), records.rest.length);
      records.rest.push(undefined);
      this.#sticky.markDamaged(group, kind, segment.number);
    } else {
      if (index > records.highest) records.highest = index;
      if (isSlot(kind)) {
        records.hasSlots = true;
        this.#dropSuperseded(group, record); // one report per slot: the one about its newest record
      }
    }
    this.#found.push({
      lsn,
      segment: segment.number,
      damage: {
        segment: segmentName(segment.number),
        offset,
        why: "the body fails its checksum",
        records: 1,
        record: { group, kind, index, term: record.term },
      },
      upTo: undefined,
    });
  }

  #damageHole(hole: Hole): void {
    this.#hasUnreadable = true;
    this.#segment(hole.segment, hole.offset);
    const records = hole.lsn - hole.first + 1;
    const { lsn, segment, offset, why, isTruncated } = hole;
    const damage = { segment: segmentName(segment), offset, why, records, record: undefined };
    this.#found.push({
      lsn,
      segment,
      damage: isTruncated ? { ...damage, isAtMost: true } : damage,
      upTo: new Map([...this.#groups].map(([group, { highest }]) => [group, highest + records])),
    });
  }

  /** Removes damage reports that a later record has made harmless. */
  #dropSuperseded(group: GroupId, later: LogRecord): void {
    if (this.#found.length === 0) return;
    this.#found = this.#found.filter(({ damage: { record } }) => {
      return record === undefined || record.group !== group || !isReplaced(record, later);
    });
  }

  /**
   * It is unknown which records were in a hole. So its segment is retained until every group has trimmed everything
   * that was recovered, and everything that could have been in the hole: then a newer checkpoint covers it. For groups
   * with slots no trim suffices, because the lost slot can have any number.
   */
  #pinHoles(): void {
    for (const { segment: number, upTo, damage } of this.#found) {
      if (upTo === undefined) continue;
      const segment = this.#segment(number, 0);
      segment.lost += damage.records;
      for (const [group, { highest, hasSlots }] of this.#groups) {
        const pinned = Math.max(highest, upTo.get(group) ?? 0);
        if (pinned > 0) segment.addRecord(group, RecordKind.command, pinned);
        if (hasSlots) segment.unrepaired.add(group);
      }
    }
  }

  #inOrder(group: GroupId, { front, rest, hasSlots }: GroupRecords): readonly LogRecord[] {
    let intact: readonly LogRecord[] = rest.every(isRead) ? rest : rest.filter(isRead);
    if (hasSlots) intact = this.#newestSlots(group, intact);
    return front.length === 0 ? intact : front.concat(intact);
  }

  /** Keeps only the newest record of each slot, and none if that one is damaged. */
  #newestSlots(group: GroupId, records: readonly LogRecord[]): readonly LogRecord[] {
    const later = new Set<number>();
    for (const { damage } of this.#found) {
      if (damage.record?.group === group && isSlot(damage.record.kind)) later.add(damage.record.index);
    }
    const newestFirst: LogRecord[] = [];
    for (let i = records.length - 1; i >= 0; i--) {
      const record = records[i];
      assert(record !== undefined, "a position within the list");
      if (isSlot(record.kind)) {
        if (later.has(record.index)) continue;
        later.add(record.index);
      }
      newestFirst.push(record);
    }
    return newestFirst.reverse();
  }

  #recordsOf(group: GroupId): GroupRecords {
    return this.#groups.getOrInsertComputed(group, () => ({ front: [], rest: [], highest: 0, hasSlots: false }));
  }
}

const keyOf = (group: GroupId, kind: number): string => `${group}/${kind}`;

const isNamed = (record: LogRecord, header: LogRecord): boolean =>
  record.index === header.index && record.term === header.term && record.bodyCrc === header.bodyCrc;

const isCopy = (a: LogRecord, b: LogRecord): boolean => isNamed(a, b) && a.body.length === b.body.length;

const isRead = (record: LogRecord | undefined): record is LogRecord => record !== undefined;

/** True if `later` replaces `earlier`. */
function isReplaced(earlier: { readonly kind: number; readonly index: number }, later: LogRecord): boolean {
  if (isSticky(later.kind)) return earlier.kind === later.kind;
  if (isSlot(later.kind)) return isSlot(earlier.kind) && earlier.index === later.index;
  return isEntry(earlier.kind) && earlier.index >= later.index;
}
