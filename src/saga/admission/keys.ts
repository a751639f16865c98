/**
 * The runs of one key: a FIFO queue with its own limits. Keys share no row, and an idle key has none.
 * Leaves  the limits of the whole queue to `admitter.ts`.
 *
 *     key/<key id>/next                             the last ticket number. It exists while the key has runs
 *     key/<key id>/waiter/<ticket>/<rank>/<run>     the run waits
 *     key/<key id>/active/<run>                     it has started and not ended. Only with a concurrency limit
 *     key/<key id>/rate                             `rate-window.ts`
 *     ticket/<run>                                  its ticket number, while it waits
 *
 * saga-key/in-order. The runs of a key are admitted in the order of their tickets.
 * saga-key/concurrency. At most `concurrency` runs of a key are active. A parked or paused run stays active, because
 *     its successor would otherwise overtake it.
 * saga-key/rate. At most `rate.count` runs of a key are admitted in any period of `rate.perMs`.
 *
 * saga-key/skip-locked. An admission omits the keys that an open transaction has locked with a start, and tries them
 *     again later. Otherwise its commit would wait, and with it every timer and key of its list.
 *
 * An admission locks `next`, and a start reads and writes it. So they serialize even if the start belongs to a SQL
 * transaction that does not validate its scans, and steady starts on one key do not starve the admission.
 */
import { assert } from "../../base/assert.ts";
import type { Limits } from "../engine/engine-options.ts";
import type { RunHeader } from "../journal.ts";
import { type SharedRows, scanKeys } from "../shared-rows.ts";
import { COMMON, digestOf, dueRow } from "./due-list.ts";
import { RateWindow } from "./rate-window.ts";

/** Without a queue, each saga has its own keys. Undefined: the run has no key. */
export const keyIdOf = ({ saga, queue, key }: Pick<RunHeader, "saga" | "queue" | "key">): string | undefined =>
  key === undefined ? undefined : digestOf(`${queue ?? COMMON + saga}/${key}`);

export const keySlotRow = (keyId: string, run: string): string => `key/${keyId}/active/${run}`;

/** An entry of a due list that makes a worker call `serveKey`. */
export const keyDueRow = (queue: string | undefined, keyId: string, cause: string, atMs: number): string =>
  dueRow(queue ?? COMMON, atMs, "key", `${keyId}/${cause}`);

/** saga-key/skip-locked. Call it before `serveKey` or `enterKey`. Resolves with the ids of the keys to omit. */
export async function lockKeys(rows: SharedRows, keyIds: readonly string[]): Promise<ReadonlySet<string>> {
  const rowOf = (keyId: string): string => `key/${keyId}/next`;
  const locked = await rows.tryLock?.([...new Set(keyIds)].sort().map(rowOf));
  return new Set(keyIds.filter((keyId) => locked?.has(rowOf(keyId))));
}

export interface KeyWaiter {
  /** Its position in the list of its queue. */
  readonly rank: string;
  readonly run: string;
}

const ticketOf = (number: number): string => String(number).padStart(16, "0");
const waiterRow = (keyId: string, ticket: string, { rank, run }: KeyWaiter): string =>
  `key/${keyId}/waiter/${ticket}/${rank}/${run}`;

/** Resolves with true if the run is admitted immediately. Only workers know the limits of a declared queue. */
export async function enterKey(rows: SharedRows, keyId: string, header: RunHeader, rank: string): Promise<boolean> {
  const { id: run, queue } = header;
  const last = await rows.get(`key/${keyId}/next`);
  if (last === undefined && queue === undefined) {
    rows.put(`key/${keyId}/next`, ticketOf(0));
    rows.put(keySlotRow(keyId, run), "");
    return true;
  }
  // A corrupt counter is replaced by the time, which is greater.
  const before = /^\d{16}$/.test(last ?? ticketOf(0)) ? Number(last ?? 0) : Math.abs(header.createdMs) * 100;
  const ticket = ticketOf(Math.floor(before) + 1);
  rows.put(`key/${keyId}/next`, ticket);
  rows.put(waiterRow(keyId, ticket, { rank, run }), "");
  rows.put(`ticket/${run}`, ticket);
  if (queue !== undefined) rows.put(keyDueRow(queue, keyId, `entered/${run}`, 0), "");
  return false;
}

/** Removes a run that has not been admitted, if it waits. */
export async function leaveKey(rows: SharedRows, keyId: string, header: RunHeader, rank: string): Promise<void> {
  const { id: run, queue } = header;
  const ticket = await rows.get(`ticket/${run}`);
  if (ticket === undefined) return;
  rows.delete(`ticket/${run}`);
  if (/^\d{16}$/.test(ticket)) rows.delete(waiterRow(keyId, ticket, { rank, run }));
  rows.put(keyDueRow(queue, keyId, `left/${run}`, 0), ""); // its successor may be next in the queue
}

export interface KeyService {
  /** Undefined: the runs have no queue. */
  readonly queue: string | undefined;
  readonly limits: Limits;
  readonly nowMs: number;
  /** The maximum number of runs to admit. */
  readonly count: number;
  onCorrupt(what: string): void;
}

export interface ServedKey {
  readonly admitted: readonly string[];
  /** The next run, if the key's limits would admit it too. */
  readonly next: KeyWaiter | undefined;
}

/** Admits the first runs of a key as far as its limits allow. Call it once for each key in a transaction. */
export async function serveKey(rows: SharedRows, keyId: string, service: KeyService): Promise<ServedKey> {
  const { queue, nowMs, count } = service;
  const { concurrency, rate } = service.limits;
  const prefix = `key/${keyId}/`;
  const limit = Math.floor(concurrency ?? Number.POSITIVE_INFINITY);
  // One read. Slots sort first, then `next` and `rate`, then the waiters.
  const found = await scanKeys(rows, prefix, (concurrency === undefined ? count : limit + Math.min(limit, count)) + 3);
  const active = found.filter((rest) => rest.startsWith("active/"));
  // Slots can remain from a limit that was removed, and take the place of waiters in that read.
  const waiting =
    concurrency === undefined && active.length > 0
      ? (await scanKeys(rows, `${prefix}waiter/`, count + 1)).map((rest) => `waiter/${rest}`)
      : found.filter((rest) => rest.startsWith("waiter/"));
  const onCorrupt = (): void => service.onCorrupt("the rate of a key");
  const window = rate && (await RateWindow.read(rows, `${prefix}rate`, rate, nowMs, onCorrupt));
  const slots = Math.max(0, limit - active.length); // saga-key/concurrency
  const capacity = Math.min(slots, window?.left ?? slots); // saga-key/rate
  const waiters = waiting.map((rest) => {
    const [, , rank = "", run = ""] = rest.split("/");
    return { row: prefix + rest, rank, run };
  });
  const taken = waiters.slice(0, Math.min(capacity, count)); // saga-key/in-order
  for (const { row, run } of taken) {
    rows.delete(row);
    rows.delete(`ticket/${run}`);
    if (concurrency !== undefined) rows.put(keySlotRow(keyId, run), "");
  }
  assert(taken.length <= slots, "saga-key/concurrency: a run is admitted only to a free slot", { keyId });
  window?.add(rows, `${prefix}rate`, taken.length);
  const next = waiters[taken.length];
  const expiry = window?.expiry;
  if (next !== undefined && expiry !== undefined && window?.left === 0) {
    rows.put(keyDueRow(queue, keyId, "rate", expiry.firstMs), "");
  } else if (waiters.length + active.length === 0) {
    rows.delete(`${prefix}next`);
    if (expiry === undefined) rows.delete(`${prefix}rate`);
    else rows.put(keyDueRow(queue, keyId, "rate", expiry.lastMs), "");
  }
  return { admitted: taken.map(({ run }) => run), next: capacity > taken.length ? next : undefined };
}
