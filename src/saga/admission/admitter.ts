/**
 * One round of work on a due list, and on the queue that it belongs to. Any number of processes may do this at the same
 * time: they find candidates in a read of their own, which conflicts with no start, and confirm them in the
 * transaction.
 * Leaves  when a round runs to `engine/queues.ts`, and the rows of a key to `keys.ts`.
 *
 * saga-queue/concurrency. At most `concurrency` runs of a queue are active. A parked or paused run releases its slot,
 *     and waits for one when it is resumed. Only a run that is cancelled while suspended continues without a slot.
 * saga-queue/lent-slot. A resumed run also uses the slot of a run that waits for one of its locks, directly or through
 *     others. Otherwise the queue would deadlock when all its slots wait for that lock.
 * saga-queue/rate. At most `rate.count` runs start in any period of `rate.perMs`.
 * saga-delay/not-early. A delayed run is admitted no earlier than its start time, by the admitting worker's clock.
 * saga-due/postponed. The rows of a run may be in a tablet without a quorum. So entries that are not handled after
 *     `LATE_MS` are tried again separately, and those that are late again move `POSTPONE_MS` down the list. Their work
 *     is idempotent, so the earlier attempts may still succeed.
 * saga-due/passed-over. The time in the key of a `start` or `schedule` entry orders runs or names an occurrence, so it
 *     cannot move. A late attempt continues in the background, and until it ends the rounds pass over that schedule, or
 *     over all delayed starts of the list, since one of them may have the same key.
 */
import { allFinished } from "../../base/all-finished.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type EnginePorts, type Limits, type QueueOptions, type SagaEvent, sizesOf } from "../engine/engine-options.ts";
import { waitersFor } from "../engine/locks.ts";
import { enterAfterDelay, FIRST, NO_KEY, slotsOf, waiterRow, waitersOf } from "../engine/queue-slots.ts";
import { idIn, type SharedRows, scanKeys } from "../shared-rows.ts";
import {
  COMMON,
  type DueEntry,
  type DueType,
  dueEntries,
  dueRow,
  firstAndRest,
  positionAt,
  SOON_END_MS,
  soonTime,
} from "./due-list.ts";
import { keyDueRow, keyIdOf, lockKeys, serveKey } from "./keys.ts";
import { RateWindow } from "./rate-window.ts";

/** The work on the list `COMMON` that belongs to other modules. Each is idempotent. */
export interface DueHandlers {
  releaseLocks(run: string): Promise<void>;
  /** Deletes the entry when it is done. */
  fireSchedule(id: string, row: string): Promise<void>;
}

export interface AdmitterOptions {
  /** Undefined: the list `COMMON`. */
  readonly queue: string | undefined;
  readonly limits: QueueOptions;
  readonly handlers: DueHandlers;
  emit(event: SagaEvent): void;
  /** Runs have become claimable, or have messages. */
  onWork(): void;
  /** saga-due/passed-over: a late attempt has ended, and entries that the rounds have passed over may be due. */
  readonly onLaneFree?: () => void;
}

const ONE_AT_A_TIME: Limits = { concurrency: 1 };
/** saga-due/postponed. Longer than the 2 s after which a lost request is sent again. */
const LATE_MS = 3_000;
const POSTPONE_MS = 10_000;
/** saga-key/skip-locked */
const LOCKED_RETRY_MS = 1_000;
/** saga-due/passed-over. Limits the scan of a round. */
const PASSED_MAX = 10_000;
/** saga-queue/lent-slot: the runs that one search visits. */
const SEARCH_MAX = 100;
const POSTPONABLE: readonly DueType[] = ["timer", "wake", "locks", "key"];

export class Admitter {
  readonly #ports: EnginePorts;
  readonly #options: AdmitterOptions;
  readonly #page: number;
  /** saga-due/postponed: the new rows. A late attempt deletes them too, or slow work would be repeated forever. */
  readonly #moved = new WeakMap<DueEntry, string>();
  /** saga-due/passed-over: the lanes (`laneOf`) with a late attempt, and their entries in the last scan. */
  readonly #lateLanes = new Set<string>();
  #passed = 0;
  #isClosed = false;

  constructor(ports: EnginePorts, options: AdmitterOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#page = sizesOf(ports).page;
  }

  /**
   * Resolves with the wall time of the next round that has work: 0 for now, infinity if none is known.
   * `isExpected`: something is probably due. Otherwise only one entry is read at first.
   */
  async round(isExpected: boolean): Promise<number> {
    const { clock } = this.#ports;
    const { queue } = this.#options;
    const limit = isExpected ? this.#page : 1;
    const entries = await this.#firstEntries(limit);
    const nowMs = clock.wallMs();
    const due = entries.filter(({ atMs }) => atMs <= nowMs); // saga-delay/not-early
    if (due.length > 0 && limit < this.#page) return await this.round(true);
    const page = await this.#withTimedEntries(due, nowMs);
    const parts = [...Map.groupBy(page, ({ type }) => type)].map(([type, some]) => this.#serve(type, some, nowMs));
    await Promise.allSettled(parts);
    const hasAdmitted = queue !== undefined && (await this.#admitWaiters(queue));
    await Promise.all(parts);
    if (due.length > 0 || hasAdmitted) this.#options.onWork();
    return due.length > 0 || hasAdmitted ? 0 : (entries[0]?.atMs ?? Number.POSITIVE_INFINITY);
  }

  /** A running round starts no further attempts. */
  close(): void {
    this.#isClosed = true;
  }

  /** saga-due/passed-over */
  async #firstEntries(limit: number, after?: string): Promise<readonly DueEntry[]> {
    const list = this.#options.queue ?? COMMON;
    for (;;) {
      const count = limit + (this.#lateLanes.size === 0 ? 0 : this.#passed);
      const all = await this.#ports.journal.share((rows) => dueEntries(rows, list, count, after));
      if (this.#lateLanes.size === 0) return all;
      const ready = all.filter((entry) => !this.#lateLanes.has(laneOf(entry)));
      const nowMs = this.#ports.clock.wallMs();
      const isComplete = ready.length >= limit || all.length < count || all.some(({ atMs }) => atMs > nowMs);
      if (isComplete || this.#passed === PASSED_MAX) return ready.slice(0, limit);
      this.#passed = Math.min(PASSED_MAX, 2 * count);
    }
  }

  /** saga-due/soon. A backlog that fills every page must not starve timers, delayed starts and schedules. */
  async #withTimedEntries(due: readonly DueEntry[], nowMs: number): Promise<readonly DueEntry[]> {
    const half = Math.ceil(this.#page / 2);
    const soon = due.filter(({ atMs }) => atMs < SOON_END_MS);
    if (due.length < this.#page || due.length - soon.length >= half) return due;
    const entries = await this.#firstEntries(half, positionAt(SOON_END_MS));
    const timed = entries.filter(({ atMs }) => atMs >= SOON_END_MS && atMs <= nowMs);
    return [...soon.slice(0, this.#page - timed.length), ...timed];
  }

  /** saga-due/postponed */
  async #serve(typeName: string, entries: readonly DueEntry[], nowMs: number): Promise<void> {
    const type = POSTPONABLE.find((one) => one === typeName);
    if (type === undefined) {
      const lanes = [...Map.groupBy(entries, laneOf)];
      return await allFinished(lanes.map(([lane, some]) => this.#untilLate(lane, this.#handle(typeName, some, nowMs))));
    }
    let late = await this.#lateEntries(type, [entries], nowMs);
    const singles = late.map((entry) => [entry]);
    if (singles.length > 1) late = await this.#lateEntries(type, singles, nowMs);
    if (late.length > 0) await this.#postpone(type, late);
  }

  /** saga-due/passed-over */
  async #untilLate(lane: string, work: Promise<void>): Promise<void> {
    const options = this.#options;
    const late = new Deferred<true>();
    const timer = this.#ports.clock.timer(LATE_MS, () => late.resolve(true));
    if ((await Promise.race([work, late.promise]).finally(() => timer.cancel())) !== true) return;
    this.#lateLanes.add(lane);
    const report = (error: unknown): void => {
      if (!this.#isClosed)
        options.emit({ type: "journal-failed", operation: "start delayed and scheduled runs", error });
    };
    void work.catch(report).then(() => {
      this.#lateLanes.delete(lane);
      if (this.#isClosed) return;
      options.onWork();
      options.onLaneFree?.();
    });
  }

  /** Handles the groups concurrently. Resolves with the entries that are not done after `LATE_MS`. */
  async #lateEntries(
    type: DueType,
    groups: readonly (readonly DueEntry[])[],
    nowMs: number,
  ): Promise<readonly DueEntry[]> {
    const pending = new Set(groups);
    const late = new Deferred<void>();
    const timer = this.#ports.clock.timer(LATE_MS, () => late.resolve());
    const work = groups.map((group) => this.#handle(type, group, nowMs).then(() => void pending.delete(group)));
    await Promise.race([allFinished(work), late.promise]).finally(() => timer.cancel());
    return this.#isClosed ? [] : [...pending].flat();
  }

  async #postpone(type: DueType, entries: readonly DueEntry[]): Promise<void> {
    const { journal, clock } = this.#ports;
    const atMs = clock.wallMs() + POSTPONE_MS;
    const why = `the journal has not responded in ${LATE_MS} ms; they are tried again in ${POSTPONE_MS} ms`;
    const error = new AlthingError("TIMEOUT", `Cannot handle ${entries.length} of the due ${type} entries: ${why}`);
    this.#options.emit({ type: "journal-failed", operation: "serve timers and keys", error });
    const movedRow = (name: string): string => dueRow(this.#options.queue ?? COMMON, atMs, type, name);
    for (const entry of entries) this.#moved.set(entry, movedRow(entry.name));
    await journal.share((rows) => {
      const move = async ({ row, name }: DueEntry): Promise<void> => {
        if ((await rows.get(row)) === undefined) return; // it is done, or another process has moved it
        rows.delete(row);
        rows.put(movedRow(name), ""); // saga-due/with-cause
      };
      return allFinished(entries.map(move));
    });
  }

  async #handle(type: string, entries: readonly DueEntry[], nowMs: number): Promise<void> {
    const { journal } = this.#ports;
    const { handlers } = this.#options;
    if (type === "start") return await this.#startDelayed(entries);
    if (type === "key") return await this.#serveKeys(entries);
    if (type === "schedule")
      return await allFinished(entries.map(({ name, row }) => handlers.fireSchedule(idIn(name), row)));
    // saga-due/with-cause: the entries are deleted afterwards
    if (type === "wake")
      await allFinished(entries.map(({ name }) => wakeRun(this.#ports, idIn(firstAndRest(name)[1]))));
    else if (type === "locks") await allFinished(entries.map(({ name }) => handlers.releaseLocks(idIn(name))));
    else if (type !== "timer") this.#reportCorrupt("an entry of a due list; it is deleted");
    await journal.admit((rows) => {
      for (const entry of entries) {
        rows.delete(entry.row);
        const moved = this.#moved.get(entry);
        if (moved !== undefined) rows.delete(moved);
      }
      return Promise.resolve({ woken: type === "timer" ? entries.map(({ name }) => idIn(name)) : [], nowMs });
    });
  }

  async #startDelayed(entries: readonly DueEntry[]): Promise<void> {
    const { journal } = this.#ports;
    const ids = entries.map(({ name }) => idIn(firstAndRest(name)[1]));
    const views = await journal.views(ids, true);
    const runs = entries.map(({ row }, index) => ({ row, view: views[index] }));
    const groups = [...Map.groupBy(runs, ({ row, view }) => (view && keyIdOf(view)) ?? row).values()];
    await journal.admit(async (rows) => {
      const begun: string[] = [];
      // The entries of a locked key stay, because their times are their order.
      const locked = await lockKeys(
        rows,
        views.flatMap((view) => (view && keyIdOf(view)) ?? []),
      );
      // Sequentially within a key, whose tickets follow the order of the entries
      const enterAll = async (group: typeof runs): Promise<void> => {
        for (const { row, view } of group) {
          if (view !== undefined && locked.has(keyIdOf(view) ?? "")) return;
          if ((await rows.get(row)) === undefined) continue; // it was cancelled, or another process was faster
          rows.delete(row);
          if (view?.status === "queued" && (await enterAfterDelay(rows, view))) begun.push(view.id);
        }
      };
      await allFinished(groups.map(enterAll));
      return { begun };
    });
  }

  /** If the queue has limits of its own, a key only lists its next run there. */
  async #serveKeys(entries: readonly DueEntry[]): Promise<void> {
    const { concurrency, rate } = this.#options.limits;
    const count = concurrency === undefined && rate === undefined ? this.#page : 0;
    const keyIds = [...new Set(entries.map(({ name }) => firstAndRest(name)[0]))];
    await this.#ports.journal.admit(async (rows) => {
      for (const { row } of entries) rows.delete(row);
      const begun: string[] = [];
      const locked = await this.#lockOrPostpone(rows, keyIds);
      const serve = async (keyId: string): Promise<void> =>
        void begun.push(...(await this.#serveKey(rows, keyId, count)));
      await allFinished(keyIds.filter((keyId) => !locked.has(keyId)).map(serve));
      return this.#withSlots(rows, begun);
    });
  }

  /** saga-key/skip-locked. The time is rounded up, so that each key has at most two such entries. */
  async #lockOrPostpone(rows: SharedRows, keyIds: readonly string[]): Promise<ReadonlySet<string>> {
    const locked = await lockKeys(rows, keyIds);
    const atMs = (Math.floor(this.#ports.clock.wallMs() / LOCKED_RETRY_MS) + 1) * LOCKED_RETRY_MS;
    for (const keyId of locked) rows.put(keyDueRow(this.#options.queue, keyId, "locked", atMs), "");
    return locked;
  }

  async #serveKey(rows: SharedRows, keyId: string, count: number): Promise<readonly string[]> {
    const { queue, limits } = this.#options;
    const nowMs = this.#ports.clock.wallMs();
    const onCorrupt = (what: string): void => this.#reportCorrupt(`${what}; its period starts again`);
    const service = { queue, limits: limits.perKey ?? ONE_AT_A_TIME, nowMs, count, onCorrupt };
    const { admitted, next } = await serveKey(rows, keyId, service);
    if (next === undefined) return admitted;
    if (queue !== undefined && (limits.concurrency ?? limits.rate) !== undefined)
      rows.put(waiterRow(queue, next.rank, keyId, next.run), "");
    else rows.put(keyDueRow(queue, keyId, "more", soonTime(nowMs)), "");
    return admitted;
  }

  /** Resolves with whether a waiter has left the list. */
  async #admitWaiters(queue: string): Promise<boolean> {
    const { journal, clock } = this.#ports;
    const { concurrency, rate } = this.#options.limits;
    const waiters = await journal.share((rows) => scanKeys(rows, waitersOf(queue), this.#page));
    if (waiters.length === 0) return false;
    let hasChanged = false;
    await journal.admit(async (rows) => {
      const onCorrupt = (): void => this.#reportCorrupt(`the rate of the queue ${queue}; its period starts again`);
      const window = rate && (await RateWindow.read(rows, `rate/${queue}`, rate, clock.wallMs(), onCorrupt));
      const limit = Math.floor(concurrency ?? Number.POSITIVE_INFINITY);
      const active = Number.isFinite(limit) ? (await scanKeys(rows, slotsOf(queue), limit)).length : 0;
      const slotted = active < limit ? waiters.slice(0, limit - active) : await withLentSlot(rows, queue, waiters);
      const next = slotted.slice(0, window?.left);
      hasChanged = next.length > 0;
      const begun: string[] = [];
      const keyIds = new Set<string>();
      const keyed = next.map((waiter) => firstAndRest(firstAndRest(waiter)[1])[0]).filter((keyId) => keyId !== NO_KEY);
      const locked = await this.#lockOrPostpone(rows, keyed);
      const admit = async (waiter: string): Promise<void> => {
        const [keyId, run] = firstAndRest(firstAndRest(waiter)[1]);
        if (keyId !== NO_KEY && keyIds.has(keyId)) return;
        keyIds.add(keyId);
        // It may have been cancelled or admitted since the list was read
        if ((await rows.get(waitersOf(queue) + waiter)) === undefined) return;
        rows.delete(waitersOf(queue) + waiter);
        if (locked.has(keyId)) return; // its entry lists it again
        begun.push(...(keyId === NO_KEY ? [run] : await this.#serveKey(rows, keyId, 1)));
      };
      await allFinished(next.map(admit));
      window?.add(rows, `rate/${queue}`, begun.length);
      return this.#withSlots(rows, begun);
    });
    return hasChanged;
  }

  /** saga-queue/slot-with-status */
  #withSlots(rows: SharedRows, runs: readonly string[]): { readonly begun: readonly string[] } {
    const { queue } = this.#options;
    const begun = runs.filter((run) => idIn(run) === run);
    if (queue !== undefined) for (const run of begun) rows.put(slotsOf(queue) + run, "");
    return { begun };
  }

  #reportCorrupt(message: string): void {
    this.#options.emit({ type: "journal-corrupt", message });
  }
}

/** saga-due/passed-over. The entries that must wait for each other. */
const laneOf = ({ type, name }: DueEntry): string => (type === "schedule" ? `${type}/${name}` : type);

/** saga-queue/lent-slot. Returns at most one of the waiters. Resumed runs come first. */
async function withLentSlot(rows: SharedRows, queue: string, waiters: readonly string[]): Promise<readonly string[]> {
  for (const waiter of waiters) {
    const [rank, rest] = firstAndRest(waiter);
    if (rank !== FIRST) break;
    const blocked = new Set([firstAndRest(rest)[1]]);
    let visited = 0;
    for (const run of blocked) {
      if (visited++ === SEARCH_MAX) break;
      const others = await waitersFor(rows, run);
      const slots = await Promise.all(others.map((other) => rows.get(slotsOf(queue) + other)));
      if (slots.some((slot) => slot !== undefined)) return [waiter];
      for (const other of others) blocked.add(other);
    }
  }
  return [];
}

/** A message, and not a timer: the run may be in memory, and about to be evicted. */
export async function wakeRun({ journal, clock, random }: EnginePorts, run: string): Promise<void> {
  const id = random.bytes(12).toHex();
  try {
    await journal.send(run, { id, type: "wake", name: "", data: undefined, sentMs: clock.wallMs() });
  } catch (error) {
    if (!hasCode(error, "NOT_FOUND") && !hasCode(error, "CONFLICT")) throw error; // it has ended
  }
}
