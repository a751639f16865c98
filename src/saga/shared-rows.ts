/**
 * Small rows that the processes of a cluster share: the lines of locks and queues. Each journal keeps them in its own database.
 * Source  Papadimitriou 1979 (The Serializability of Concurrent Database Updates): transactions have the effect of some order, one after the other.
 */
import { isId } from "./stored-data.ts";

export interface SharedRows {
  /** Whether reads see what the transaction itself has written is not said. */
  get(key: string): Promise<string | undefined>;
  put(key: string, value: string): void;
  delete(key: string): void;
  /** Rows whose keys begin with `prefix`, which ends in `/`, in the order of their UTF-8 bytes. */
  scan(prefix: string, limit: number): Promise<readonly (readonly [key: string, value: string])[]>;
}

/** A serializable transaction. `work` may run several times, and what it throws rolls it back. */
export type Share = <T>(work: (rows: SharedRows) => Promise<T>) => Promise<T>;

/**
 * A line of waiting runs, in order of arrival:
 *
 *     <line>/next              the last number that was given out
 *     <line>/turn/<number>     a run
 *     <line>/place/<run>       its number
 */
export async function enterLine(rows: SharedRows, line: string, run: string): Promise<string> {
  const place = await rows.get(`${line}/place/${run}`);
  if (place !== undefined) return place; // asked again, after a crash
  const next = String((await lastNumberOf(rows, line)) + 1).padStart(16, "0");
  rows.put(`${line}/next`, next);
  rows.put(`${line}/turn/${next}`, run);
  rows.put(`${line}/place/${run}`, next);
  return next;
}

/** Turns that are read to rebuild a corrupt counter. */
const TURNS_MAX = 100_000;

async function lastNumberOf(rows: SharedRows, line: string): Promise<number> {
  const stored = (await rows.get(`${line}/next`)) ?? "0".repeat(16);
  if (/^0\d{15}$/.test(stored)) return Number(stored);
  const [key = ""] = (await rows.scan(`${line}/turn/`, TURNS_MAX)).at(-1) ?? [];
  return Number(/\/(0\d{15})$/.exec(key)?.[1] ?? 0);
}

/** A value that becomes a part of a key. A corrupt one becomes an id that no run, queue or turn has. */
export const idIn = (value: string): string => (isId(value) ? value : "#");

/** Before all that came by `enterLine`, whose numbers begin with 1. */
export async function enterLineFirst(rows: SharedRows, line: string, run: string): Promise<void> {
  await leaveLine(rows, line, run);
  const first = `${"0".repeat(16)}-${run}`;
  rows.put(`${line}/turn/${first}`, run);
  rows.put(`${line}/place/${run}`, first);
}

export async function leaveLine(rows: SharedRows, line: string, run: string): Promise<void> {
  const place = await rows.get(`${line}/place/${run}`);
  const head = await rows.scan(`${line}/turn/`, 2);
  // By their values too: a turn whose place is missing or corrupt would block the line for ever.
  const own = head.filter(([, other]) => idIn(other) === run).map(([key]) => key);
  for (const key of own) rows.delete(key);
  if (place !== undefined) {
    if (own.length === 0) rows.delete(`${line}/turn/${idIn(place)}`);
    rows.delete(`${line}/place/${run}`);
  } else if (own.length === 0) return;
  if (own.length === head.length && own.length < 2) rows.delete(`${line}/next`); // no row stays behind
}

/** The first runs of the line. */
export async function headOf(rows: SharedRows, line: string, count: number): Promise<readonly string[]> {
  return (await rows.scan(`${line}/turn/`, count)).map(([, run]) => idIn(run));
}
