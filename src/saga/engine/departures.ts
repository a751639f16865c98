/**
 * What a run leaves behind when it ends or is suspended: free slots, and entries for the runs that wait for it. They
 * commit with its status (saga-queue/slot-with-status, saga-due/with-cause).
 *
 * A parent in this worker's memory needs no entry: it learns of its child's end directly. It is kept in memory until
 * then, and if the worker dies, the parent's replay finds that the child has ended. That holds only if the worker owns
 * the parent until the child's end is durable: not for a duplicate start, nor for a parent that is being suspended.
 */
import type { Clock } from "../../ports/clock.ts";
import { COMMON, dueRow, soonTime } from "../admission/due-list.ts";
import { hasEnded, isSuspended } from "../journals/journal-rules.ts";
import type { LiveRun, RunChange } from "../run/live-run.ts";
import { leavingWrites } from "./queue-slots.ts";
import type { Queues } from "./queues.ts";

interface Departure {
  readonly queue: string | undefined;
  /** Its parent, if that is kept in memory. */
  readonly parent: LiveRun | undefined;
  readonly hasEntries: boolean;
}

/** Returns the run if it is in memory, and its start is durable. */
type OwnedRun = (id: string) => LiveRun | undefined;

export class Departures {
  readonly #clock: Clock;
  readonly #ownedRun: OwnedRun;
  readonly #queues: Pick<Queues, "changed" | "expect">;
  /** Runs whose last write is not acknowledged yet. */
  readonly #leaving = new Map<string, Departure>();

  constructor(clock: Clock, ownedRun: OwnedRun, queues: Pick<Queues, "changed" | "expect">) {
    this.#clock = clock;
    this.#ownedRun = ownedRun;
    this.#queues = queues;
  }

  withWrites(run: LiveRun, change: RunChange): RunChange {
    const { placement, hasLocks } = run;
    const status = change.status?.status;
    if (status === undefined || (placement === undefined && !hasLocks)) return change;
    if (!hasEnded(status) && !isSuspended(status)) return change;
    const found = placement?.parent === undefined ? undefined : this.#ownedRun(placement.parent);
    const parent = found?.status === undefined ? undefined : found;
    if (parent !== undefined) parent.activity.holds++;
    const atMs = soonTime(this.#clock.wallMs());
    const place = placement && (parent === undefined ? placement : { ...placement, parent: undefined });
    const writes = place === undefined ? [] : [...leavingWrites(place, status, run.recorded, atMs)];
    // The locks of a child belong to the run that started it, whose id has no slash.
    if (hasLocks && hasEnded(status) && !run.run.includes("/"))
      writes.push({ key: dueRow(COMMON, atMs, "locks", run.run), value: "" });
    const hasEntries = writes.some(({ key }) => key.startsWith(`due/${COMMON}/`));
    this.#leaving.set(run.run, { queue: placement?.queue, parent, hasEntries });
    return writes.length === 0 ? change : { ...change, writes };
  }

  /** The last write of the run is durable, or was rejected. */
  left(run: string): void {
    const departure = this.#leaving.get(run);
    if (departure === undefined) return;
    this.#leaving.delete(run);
    const { queue, parent, hasEntries } = departure;
    if (queue !== undefined) this.#queues.changed(queue);
    if (hasEntries) this.#queues.expect(0);
    if (parent === undefined) return;
    parent.activity.holds--;
    parent.activity.note(this.#clock.wallMs()); // saga-evict/no-lost-wake-up
  }
}
