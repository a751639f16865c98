/**
 * Small rows that all processes share in the journal's database: locks, queues, timers and schedules.
 * Source  Papadimitriou 1979 (The Serializability of Concurrent Database Updates): serializability.
 */
import { isId } from "./stored-data.ts";

export interface SharedRows {
  /** Sees the transaction's own writes. For `scan` that is unspecified. */
  get(key: string): Promise<string | undefined>;
  /**
   * Locks rows that the transactions of applications write too. Resolves with those that one of them keeps locked, and
   * that this transaction must leave alone. Absent: the journal's rows are in no such transaction.
   */
  tryLock?(keys: readonly string[]): Promise<ReadonlySet<string>>;
  put(key: string, value: string): void;
  delete(key: string): void;
  /** Rows whose keys begin with `prefix`, which ends in `/`, in UTF-8 order. It starts after `prefix + after`. */
  scan(prefix: string, limit: number, after?: string): Promise<readonly (readonly [key: string, value: string])[]>;
}

/** The keys below the prefix, without it. */
export async function scanKeys(rows: SharedRows, prefix: string, limit: number): Promise<readonly string[]> {
  return (await rows.scan(prefix, limit)).map(([key]) => key.slice(prefix.length));
}

/** A serializable transaction. `work` may be retried, and throwing rolls it back. */
export type Share = <T>(work: (rows: SharedRows) => Promise<T>) => Promise<T>;

/**
 * A FIFO queue of waiting runs:
 *
 *     <queue>/next               the last ticket number issued
 *     <queue>/waiter/<number>    a run
 *     <queue>/ticket/<run>       its ticket number
 */
export async function enqueue(rows: SharedRows, queue: string, run: string): Promise<string> {
  const ticket = await rows.get(`${queue}/ticket/${run}`);
  if (ticket !== undefined) return ticket; // a retry after a crash
  const next = String((await lastNumberOf(rows, queue)) + 1).padStart(16, "0");
  rows.put(`${queue}/next`, next);
  rows.put(`${queue}/waiter/${next}`, run);
  rows.put(`${queue}/ticket/${run}`, next);
  return next;
}

/** Waiters that are read to rebuild a corrupt counter. */
const WAITERS_MAX = 100_000;

async function lastNumberOf(rows: SharedRows, queue: string): Promise<number> {
  const stored = (await rows.get(`${queue}/next`)) ?? "0".repeat(16);
  if (/^0\d{15}$/.test(stored)) return Number(stored);
  const [key = ""] = (await rows.scan(`${queue}/waiter/`, WAITERS_MAX)).at(-1) ?? [];
  return Number(/\/(0\d{15})$/.exec(key)?.[1] ?? 0);
}

/** A value that becomes a part of a key. A corrupt one becomes an id that no run, queue or ticket has. */
export const idIn = (value: string): string => (isId(value) ? value : "#");

export async function dequeue(rows: SharedRows, queue: string, run: string): Promise<void> {
  const ticket = await rows.get(`${queue}/ticket/${run}`);
  const head = await rows.scan(`${queue}/waiter/`, 2);
  // Match by value too: a waiter whose `ticket` row is missing or corrupt would block the queue forever.
  const own = head.filter(([, other]) => idIn(other) === run).map(([key]) => key);
  for (const key of own) rows.delete(key);
  if (ticket !== undefined) {
    if (own.length === 0) rows.delete(`${queue}/waiter/${idIn(ticket)}`);
    rows.delete(`${queue}/ticket/${run}`);
  } else if (own.length === 0) return;
  if (own.length === head.length && own.length < 2) rows.delete(`${queue}/next`); // no row stays behind
}

export async function headOf(rows: SharedRows, queue: string, count: number): Promise<readonly string[]> {
  return (await rows.scan(`${queue}/waiter/`, count)).map(([, run]) => idIn(run));
}
