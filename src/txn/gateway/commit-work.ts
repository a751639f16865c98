/**
 * A transaction's writes, locks and reads, partitioned by tablet for the commit.
 * Source  Bernstein & Goodman 1981, section 2 (the transaction manager sends each data manager its part).
 */
import { assert } from "../../base/assert.ts";
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { containsKey, intersectRanges, isEmptyRange, type KeyRange } from "../../keyspace/key-range.ts";
import type { Routing, TabletLocation } from "../tablet-link.ts";
import type { TabletWork, TransactionId, Write } from "../tablet-protocol.ts";
import type { Lease } from "../transaction-service.ts";

export interface CommitWork extends TabletWork {
  readonly transaction: TransactionId;
  /** A written key, usually the first: its tablet decides. undefined: nothing was written. */
  readonly anchor: Uint8Array | undefined;
  /** Whether a key of `absent` was written with `ifAbsent`. */
  readonly isInsert?: (key: Uint8Array) => boolean;
  /** commit/within-lease */
  readonly lease?: Lease | undefined;
}

export interface WorkPart {
  /** A key of this part, used to route requests to its tablet. */
  readonly key: Uint8Array;
  readonly isAnchor: boolean;
  readonly work: TabletWork;
}

interface OpenPart {
  readonly range: KeyRange;
  readonly writes: Write[];
  readonly locks: TabletWork["locks"][number][];
  readonly absent: Uint8Array[];
  readonly reads: KeyRange[];
}

/** One part for each tablet that the work touches, in the order of keys. Every key and range is in exactly one part. */
export function splitWork(work: CommitWork, routing: Routing): readonly WorkPart[] {
  const parts = new Map<string, OpenPart>();
  const partAt = ({ tablet, range }: TabletLocation): OpenPart => {
    let part = parts.get(tablet);
    if (part === undefined) {
      part = { range, writes: [], locks: [], absent: [], reads: [] };
      parts.set(tablet, part);
    }
    return part;
  };
  let last: OpenPart | undefined; // adjacent keys are usually in the same tablet
  for (const write of work.writes) {
    if (last === undefined || !containsKey(last.range, write.key)) last = partAt(routing.at(write.key));
    last.writes.push(write);
  }
  for (const lock of work.locks) partAt(routing.at(lock.key)).locks.push(lock);
  for (const key of work.absent) partAt(routing.at(key)).absent.push(key);
  for (const read of work.reads) {
    for (const { location, range } of splitRange(read, routing)) partAt(location).reads.push(range);
  }
  const { anchor, snapshot } = work;
  return [...parts.values()]
    .sort((a, b) => compareBytes(a.range.from, b.range.from))
    .map(({ range, writes, locks, absent, reads }) => ({
      key: writes[0]?.key ?? locks[0]?.key ?? absent[0] ?? reads[0]?.from ?? range.from,
      isAnchor: anchor !== undefined && writes.some(({ key }) => equalBytes(key, anchor)),
      work: { writes, locks, absent, reads, snapshot },
    }));
}

/** Divides a range by tablets, in the order of keys. */
export function splitRange(
  range: KeyRange,
  routing: Routing,
): readonly { readonly location: TabletLocation; readonly range: KeyRange }[] {
  const pieces: { readonly location: TabletLocation; readonly range: KeyRange }[] = [];
  let rest = range;
  while (!isEmptyRange(rest)) {
    const location = routing.at(rest.from);
    assert(containsKey(location.range, rest.from), "the map names the tablet that holds the key");
    const piece = intersectRanges(rest, location.range);
    assert(piece !== undefined, "both ranges contain the key");
    pieces.push({ location, range: piece });
    if (location.range.to === undefined) break;
    rest = { from: location.range.to, to: rest.to };
  }
  return pieces;
}
