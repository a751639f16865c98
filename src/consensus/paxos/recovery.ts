/**
 * Restores the acceptor's promise and slots from the records on its disk.
 * Source  Lamport 2001, section 2.5 (what an acceptor keeps on stable storage); Alagappan et al. 2018 ("PAR": damage is
 *         not a crash).
 * Owns    which record of a slot counts, and which slots are known to be chosen.
 * Leaves  a lost promise and missing slots to `replica.ts` (paxos/damaged-is-mute).
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex } from "../../base/ids.ts";
import type { Recovered } from "../contract/core.ts";
import { isSlot, type LogRecord, RecordKind } from "../contract/record.ts";
import { PaxosLog } from "./log.ts";
import { readAccepted, readPromise } from "./value.ts";

export interface RecoveredSlots {
  /** The highest promise; undefined: there is no record of one. */
  readonly promise: ReturnType<typeof readPromise> | undefined;
  /** Every slot up to here was known to be chosen before the restart. */
  readonly chosen: LogIndex;
}

/** Loads the slots from disk into `log`, which is new. */
export function restoreSlots(log: PaxosLog, { start, records, damagedUpTo }: Recovered): RecoveredSlots {
  let promise: ReturnType<typeof readPromise> | undefined;
  let chosen: LogIndex = start.index;
  const newest = new Map<LogIndex, LogRecord>();
  for (const record of records) {
    if (record.kind === RecordKind.promise) {
      const read = readPromise(record);
      if (promise === undefined || read.promised >= promise.promised) promise = read;
    } else if (record.kind === RecordKind.chosen) {
      if (record.index > chosen) chosen = record.index;
    } else if (isSlot(record.kind)) {
      if (record.index > start.index) newest.set(record.index, record);
    } else {
      const isOurs = record.kind === RecordKind.start; // its checkpoint is here, or the host has reported damage
      assert(isOurs, "the records are those of a Paxos group", { kind: record.kind, index: record.index });
    }
  }
  for (const index of [...newest.keys()].sort((a, b) => a - b)) {
    const record = newest.get(index);
    if (record !== undefined) log.put(index, record.term, readAccepted(record), 0);
  }
  // If records are missing, the newest record of a slot may be among them, and the remaining older one may hold a value
  // that was never chosen. Then no slot counts as chosen because of the watermark alone. The node requests the values
  // again, by digest.
  const trusted = damagedUpTo === undefined ? chosen : start.index;
  while (log.chosen < trusted && log.slot(logIndex(log.chosen + 1)) !== undefined) log.choose();
  return { promise, chosen };
}

/** Extends `log` back to `Recovered.retained`, unless a slot is missing. The checkpoint proves that all are chosen. */
export function restoreRetained(log: PaxosLog, { start, retained, records }: Recovered): void {
  if (retained === undefined) return;
  const earlier = new PaxosLog(retained);
  for (const record of records) {
    if (isSlot(record.kind) && record.index > retained.index && record.index <= start.index)
      earlier.put(record.index, record.term, readAccepted(record), 0);
  }
  while (earlier.slot(logIndex(earlier.chosen + 1)) !== undefined) earlier.choose();
  log.prepend(earlier);
}
