/**
 * Due lists: durable work that some worker must do at a time, or as soon as possible. Each declared queue has one, and
 * all workers serve the list `COMMON`. Only the head of a list is read, so waiting entries cost nothing.
 * Source  Varghese & Lauck 1987 (Hashed and Hierarchical Timing Wheels), scheme 2: an ordered list.
 *
 *     due/<list>/<time>/timer/<run>                 an evicted run has a timer
 *     due/<list>/<time>/start/<order>/<run>         a delayed run starts
 *     due/<list>/<time>/key/<key id>/<cause>        a key may admit a run
 *     due/<list>/<time>/wake/<cause>/<run>          something has happened that the run waits for
 *     due/<list>/<time>/locks/<run>                 a run that holds locks may have ended, or be in a deadlock
 *     due/<list>/<time>/schedule/<id>               a schedule has an occurrence
 *
 * saga-due/with-cause. An entry is written in the transaction that causes the work, and deleted with or after that
 *     work. Entries of different causes have different keys, so deleting one never deletes another.
 * saga-due/soon. Work that is due immediately has the time 0, or the last 11 digits of its writer's clock. That is in
 *     the past for every worker even if the writer's clock is ahead, and still orders the entries and tells their
 *     causes apart. A backlog of such entries leaves half of each page to the due entries with a real time.
 */
import { utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import type { SharedRows } from "../shared-rows.ts";
import { TIME_MS_MAX } from "./start-options.ts";

/** No queue has this name. */
export const COMMON = "#";

export type DueType = "timer" | "start" | "key" | "wake" | "locks" | "schedule";

export interface DueEntry {
  readonly row: string;
  readonly atMs: number;
  /** Not a `DueType` if the row is corrupt. */
  readonly type: string;
  /** The rest of the key. */
  readonly name: string;
}

/** A whole number of milliseconds that a key can hold. `TIME_MS_MAX` means never. */
export const storedTime = (ms: number): number => Math.min(Math.max(0, Math.ceil(ms)), TIME_MS_MAX);

/** saga-due/soon. About three years. Smaller times mean as soon as possible. */
export const SOON_END_MS: number = 10 ** 11;

/** saga-due/soon. The time of an entry that is written at `nowMs`, and is due immediately. */
export const soonTime = (nowMs: number): number => Math.floor(nowMs) % SOON_END_MS;

/** Positions in a list compare as strings. This one is before the entries of that time. */
export const positionAt = (ms: number): string => String(storedTime(ms)).padStart(15, "0");

export const positionOf = ({ row }: DueEntry, list: string): string => row.slice(`due/${list}/`.length);

export const dueRow = (list: string, atMs: number, type: DueType, name: string): string =>
  `due/${list}/${positionAt(atMs)}/${type}/${name}`;

export const timerRow = (run: string, wakeMs: number): string => dueRow(COMMON, wakeMs, "timer", run);

export const wakeRow = (run: string, cause: string, atMs: number): string =>
  dueRow(COMMON, atMs, "wake", `${digestOf(cause)}/${run}`);

/** Replaces a string of any length and any characters in a key. */
export const digestOf = (text: string): string =>
  sha256(utf8(JSON.stringify(text)))
    .slice(0, 16)
    .toHex();

/** The first entries in time order, after a position. A corrupt one is due immediately, so that it is deleted. */
export async function dueEntries(
  rows: SharedRows,
  list: string,
  limit: number,
  after?: string,
): Promise<readonly DueEntry[]> {
  const prefix = `due/${list}/`;
  return (await rows.scan(prefix, limit, after)).map(([row]) => {
    const [, time = "0", type = "", name = ""] = /^(\d{15})\/([a-z]+)\/(.+)$/su.exec(row.slice(prefix.length)) ?? [];
    return { row, atMs: Number(time), type, name };
  });
}

/** Splits at the first slash. */
export function firstAndRest(name: string): readonly [first: string, rest: string] {
  const at = name.indexOf("/");
  return at < 0 ? [name, ""] : [name.slice(0, at), name.slice(at + 1)];
}
