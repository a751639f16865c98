/**
 * Reads the history as it lies in the engine, in the order of its revisions. The node's own thread and reader threads use
 * the same functions, so that both find the same rows and the same damage.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { EngineReader } from "../../storage/engine/engine.ts";
import { recordKey, revisionOfKey } from "./record.ts";

/** A record as it is in the engine. */
export interface StoredRecord {
  readonly main: number;
  readonly sub: number;
  readonly bytes: Uint8Array;
}

/**
 * The records with from ≤ main < to. Some up to the revision `compacted` may be missing; a gap above it is damage (H4 of
 * `history.ts`). The revision `from` begins with its change `fromSub`.
 */
export function* storedRows(
  reader: EngineReader,
  from: number,
  to: number,
  compacted: number,
  fromSub = 0,
): Generator<StoredRecord, void, undefined> {
  let main = Math.max(fromSub === 0 ? from - 1 : from, compacted);
  let sub = fromSub - 1;
  let last = from;
  try {
    for (const [key, bytes] of reader.range({ from: recordKey(from, fromSub), to: recordKey(to, 0) })) {
      const record = revisionOfKey(key);
      last = record.main;
      if (last > compacted) {
        const isNext = last === main ? record.sub === sub + 1 : last === main + 1 && record.sub === 0;
        if (!isNext) throw gap(main);
        main = last;
        sub = record.sub;
      }
      yield { ...record, bytes };
    }
    if (main + 1 < to) throw gap(main);
  } catch (error) {
    throw readError(error, `a revision from ${last} on`);
  }
}

/** A whole history: the rows of an engine, and what is only in memory. */
export interface WholeHistory {
  /** The first revision that is read from `memory`. The engine may have it too, if it is newer than the caller knows. */
  readonly end: number;
  readonly compacted: number;
  readonly isDropped: (main: number, sub: number) => boolean;
  readonly memory: Iterable<StoredRecord>;
  /** How many records there must be, if that is known (H4). */
  readonly count: number | undefined;
}

export function* historyRows(
  reader: EngineReader,
  { end, compacted, isDropped, memory, count }: WholeHistory,
): Generator<StoredRecord, void, undefined> {
  let found = 0;
  for (const rows of [storedRows(reader, 0, end, compacted), memory]) {
    for (const row of rows) {
      if (isDropped(row.main, row.sub)) continue;
      found++;
      yield row;
    }
  }
  if (count === undefined || found === count) return;
  const left = count - found;
  const missing = `Cannot read the history: ${left} records are missing`;
  throw readError(new AlthingError("DATA_CORRUPT", missing, { details: { left } }), "all revisions");
}

/** True for the pairs (main, sub) that follow each other in `pairs`. */
export function pairSet(pairs: ArrayLike<number>): (main: number, sub: number) => boolean {
  const subsByMain = new Map<number, Set<number>>();
  for (let i = 0; i < pairs.length; i += 2) {
    const main = pairs[i] ?? 0;
    const subs = subsByMain.get(main);
    if (subs === undefined) subsByMain.set(main, new Set([pairs[i + 1] ?? 0]));
    else subs.add(pairs[i + 1] ?? 0);
  }
  return (main, sub) => subsByMain.get(main)?.has(sub) === true;
}

/** The error with which a read fails: damage gets the name of what could not be read. */
export function readError(error: unknown, what: string): unknown {
  if (!hasCode(error, "DATA_CORRUPT")) return error;
  return new AlthingError("DATA_CORRUPT", `Cannot read ${what} of the store: ${reason(error)}`, {
    details: { ...error.details, what },
    cause: error,
  });
}

function gap(main: number): AlthingError {
  return new AlthingError("DATA_CORRUPT", `Cannot read the history: the changes after revision ${main} are missing`);
}

/** The reason in a message of the form `Cannot <do what>: <why>`. */
function reason({ message }: AlthingError): string {
  const at = message.indexOf(": ");
  return at < 0 ? message : message.slice(at + 2);
}
