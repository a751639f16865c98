/**
 * The rows of change logs:
 *
 *     ["althing changes", "cursor", log]                    the position that the subscriber has acknowledged
 *     ["althing changes", "inbox", log, id, part]           entries as their writers committed them
 *     ["althing changes", "log", log]                       the owner, the size and the limit
 *     ["althing changes", "ordered", log, at, id, part]     entries by commit timestamp
 *
 * A long entry has several parts. The first byte of a part shows whether another one follows.
 */
import { BytesError, concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { decodeTuple, encodeTuple, type Tuple, tupleRange } from "../../keyspace/tuple.ts";
import type { RunPorts } from "../transaction-runner.ts";

export const CHANGE_ROWS = "althing changes";

/** Positions are ordered by `at`, and then by `id`. Plain JSON. */
export interface LogPosition {
  /** The commit timestamp, which all entries of one transaction share. */
  readonly at: number;
  /** Unique among all entries, and ascending within a transaction. */
  readonly id: string;
}

/** Who reads a log. Shown in metrics and errors. */
export interface LogOwner {
  /** Such as `slot`. A label of the metrics. */
  readonly kind: string;
  readonly name: string;
}

export interface LogState {
  readonly owner: LogOwner;
  readonly bytesMax: number;
  /** The size of the ordered entries. */
  readonly bytes: number;
  /** No entry up to this position is stored. */
  readonly trimmed: LogPosition;
  /** changes/complete-or-invalid: it has exceeded `bytesMax`, and its entries are discarded. */
  readonly isInvalid: boolean;
}

/** Below the value limit of every configuration. */
const PART_BYTES = 128 * 1024;
const [LAST_PART, NOT_LAST_PART] = [Uint8Array.of(0), Uint8Array.of(1)];

export const LOG_START: LogPosition = { at: 0, id: "" };

/** The position after all transactions that have committed at or before `at`. */
export const endOfCommit = (at: number): LogPosition => ({ at, id: "~" });

export const comparePositions = (a: LogPosition, b: LogPosition): number =>
  a.at === b.at ? Number(a.id > b.id) - Number(a.id < b.id) : a.at - b.at;

export const cursorKey = (log: string): Tuple => [CHANGE_ROWS, "cursor", log];
export const stateKey = (log: string): Tuple => [CHANGE_ROWS, "log", log];
export const areaRange = (area: "log" | "inbox" | "ordered", ...log: readonly string[]): KeyRange =>
  tupleRange([CHANGE_ROWS, area, ...log]);

export const orderedKey = (log: string, { at, id }: LogPosition, part: number): Uint8Array =>
  encodeTuple([CHANGE_ROWS, "ordered", log, at, id, part]);

/** The ordered entries after `after`, up to and including `last`. */
export function orderedRange(log: string, after: LogPosition, last: LogPosition): KeyRange {
  return { from: orderedKey(log, after, Number.MAX_SAFE_INTEGER), to: orderedKey(log, last, Number.MAX_SAFE_INTEGER) };
}

/** Fails with DATA_CORRUPT. `at` is 0 for a key of the inbox. */
export function parseEntryKey(key: Uint8Array): LogPosition & { readonly part: number } {
  const [, area, , ...rest] = parsed(() => decodeTuple(key));
  const [at, id, part] = area === "inbox" ? [0, ...rest] : rest;
  if (typeof at !== "number" || typeof id !== "string" || typeof part !== "number") throw damaged();
  // Other positions would not compare as their keys do.
  if (!Number.isSafeInteger(at) || at < 0 || /\P{ASCII}/u.test(id)) throw damaged();
  return { at, id, part };
}

export const isLastPart = (value: Uint8Array): boolean => value[0] === LAST_PART[0];

export const encodeJson = (value: LogState | LogPosition): Uint8Array => utf8(JSON.stringify(value));

/** Fails with DATA_CORRUPT. */
export function decodePosition(bytes: Uint8Array): LogPosition {
  return checkedPosition(parsed(() => JSON.parse(fromUtf8(bytes)) as LogPosition | null));
}

/** Fails with DATA_CORRUPT. */
export function decodeState(bytes: Uint8Array): LogState {
  const state = parsed(() => JSON.parse(fromUtf8(bytes)) as LogState | null);
  if (typeof state?.bytes !== "number" || typeof state.owner?.name !== "string") throw damaged();
  checkedPosition(state.trimmed);
  return state;
}

function checkedPosition(position: LogPosition | null): LogPosition {
  if (position === null || !Number.isSafeInteger(position?.at) || typeof position.id !== "string") throw damaged();
  return position;
}

/** An administrator can write these rows. */
function parsed<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (error instanceof BytesError || error instanceof SyntaxError || error instanceof TypeError) throw damaged();
    throw error;
  }
}

const damaged = (): AlthingError =>
  new AlthingError("DATA_CORRUPT", "Cannot read a change log: one of its rows is invalid; drop its subscription");

/** Generates the ids of entries and logs. Later ids of one generator are greater, and their keys cluster by time. */
export class EntryIds {
  readonly #clock: RunPorts["clock"];
  readonly #process: string;
  #lastMs = 0;
  #count = 0;

  constructor({ clock, random }: RunPorts) {
    this.#clock = clock;
    this.#process = digits(random.below(2 ** 46), 9);
  }

  next(): string {
    const nowMs = Math.floor(this.#clock.wallMs());
    if (nowMs > this.#lastMs) [this.#lastMs, this.#count] = [nowMs, 0];
    return digits(this.#lastMs, 9) + this.#process + digits(this.#count++, 8);
  }
}

const digits = (value: number, length: number): string => value.toString(36).padStart(length, "0");

/** The rows that append an entry to a log. No other transaction writes their keys. */
export function entryRows(log: string, id: string, entry: Uint8Array): readonly (readonly [Tuple, Uint8Array])[] {
  const count = Math.max(1, Math.ceil(entry.length / PART_BYTES));
  return Array.from({ length: count }, (_, part) => [
    [CHANGE_ROWS, "inbox", log, id, part],
    concatBytes([
      part === count - 1 ? LAST_PART : NOT_LAST_PART,
      entry.subarray(part * PART_BYTES, (part + 1) * PART_BYTES),
    ]),
  ]);
}
