/**
 * Batches object reads into shared snapshots, each of which fetches all its rows in few calls. A batch has the reads
 * that arrive in one event-loop iteration, or while other batches run. So a busy node has larger snapshots instead of
 * more of them.
 *
 * fs-read/fresh-snapshot. A snapshot starts after its reads have arrived, so they see everything that was acknowledged
 *     before.
 * fs-read/bounded-wait. No read waits longer than `WAIT_MS` for others, because they may be blocked on a tablet without
 *     a leader.
 * fs-read/bisect-failure. If the snapshot fails because of one of its reads, each half is retried separately
 *     (like fs-write/bisect-failure). So a client cannot make other clients' reads fail, for example with an upload id
 *     that is too long for a key.
 * fs-read/folder-lanes. The rows of a snapshot arrive together, so a read may be blocked by the rows of others. After
 *     `LATE_MS` the reads of each folder continue in their own lane, and so do later reads of that folder, until the
 *     lane is empty.
 * fs-read/divided-folder. A folder can span tablets. If the rows of a snapshot in its lane have not arrived after
 *     `STALL_MS`, each half of the reads continues in its own snapshot. This also applies, in any lane, to the rows
 *     that reads fetch afterwards.
 * fs-read/shared-snapshots. A snapshot starts concurrently with another only if at least as many reads wait for it as
 *     for the running one. So a few clients never wait for each other, and many clients share large snapshots: each
 *     costs messages to the timestamp oracle, to tablets, and to confirm their leadership.
 * fs-read/gather. After a snapshot with `GATHER_READS_MIN` reads or more, the next one waits until as many new ones
 *     have arrived (`batch-delay.ts`): for half of the snapshot's duration, and at most `GATHER_MS_MAX`.
 *
 * Example: the tablet with the folder `a/` has lost its leader, and elects a new one after a second.
 *     0 ms       a/1 and b/1 are read in one snapshot, which hangs
 *     50 ms      both are retried separately. b/1 completes at 52 ms, and the lane of b/ is removed
 *     60 ms      a/2 joins the lane of a/. b/2 uses the shared lane, and completes without delay
 */
import type { Database } from "../../database/database.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { EncryptionError } from "../encryption/encryption-error.ts";
import { nameOf, TransactionRows } from "../namespace/transaction-rows.ts";
import { BatchDelay } from "./batch-delay.ts";
import { hasChecks, isRequestError, type Needs, type Verify } from "./change-queue.ts";
import { type ObjectName, ObjectStoreError } from "./object-store.ts";

/** The rows of objects that were found while loading. One that is missing here may still exist. */
export type LoadedObjects = ReadonlyMap<ObjectName, Uint8Array | undefined>;

export interface Read<R> extends Needs {
  /** It usually needs no scan. */
  readonly isPoint?: boolean;
  run(rows: TransactionRows, loaded: LoadedObjects | undefined): R | Promise<R>;
}

export interface ReadQueueOptions {
  readonly database: Database<Uint8Array>;
  /** The same database for batches of `isPoint` reads (`database/point-snapshots.ts`). */
  readonly points?: Pick<Database<Uint8Array>, "snapshot">;
  readonly clock: Clock;
  readonly load: (rows: TransactionRows, needs: readonly Needs[]) => Promise<LoadedObjects | undefined>;
  readonly verify: Verify;
}

/** Maximum number of reads per snapshot, because they share their fate. */
const BATCH_MAX = 256;
/** While this many snapshots run, further reads always queue. */
const RUNNING_MAX = 2;
/** fs-read/bounded-wait. A typical snapshot takes 1 to 3 ms. */
const WAIT_MS = 10;
/** fs-read/folder-lanes */
const LATE_MS = 50;
/** fs-read/divided-folder */
const STALL_MS = 1_000;
/** fs-read/gather */
const GATHER_READS_MIN = 4;
const GATHER_MS_MAX = 2;
/** Timers have millisecond resolution, so after a faster snapshot the delay would cost more than another snapshot. */
const SLOW_MS = 1;
/** Maximum number of folder lanes. If the whole cluster is slow, more snapshots would make it slower. */
const LANES_MAX = 64;

interface Waiting {
  readonly read: Read<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
  isSettled: boolean;
}

export class ReadQueue {
  readonly #options: ReadQueueOptions;
  readonly #shared: Lane;
  /** fs-read/folder-lanes, by folder. */
  readonly #folderLanes = new Map<string, Lane>();

  constructor(options: ReadQueueOptions) {
    this.#options = options;
    this.#shared = new Lane(options, { onLate: (late) => this.#separate(late) });
  }

  /** Fails with `ObjectStoreError`, and the errors of the database. */
  submit<R>(read: Read<R>): Promise<R> {
    return new Promise((resolve, reject) => {
      const lane = this.#folderLanes.size === 0 ? undefined : this.#folderLanes.get(folderOf(read));
      // receives this read's result
      (lane ?? this.#shared).add({ read, resolve: resolve as (result: unknown) => void, reject, isSettled: false });
    });
  }

  /** fs-read/folder-lanes */
  #separate(late: readonly Waiting[]): void {
    for (const waiting of late) {
      const folder = folderOf(waiting.read);
      let lane = this.#folderLanes.get(folder);
      if (lane === undefined) {
        if (this.#folderLanes.size >= LANES_MAX) continue; // it stays in its first snapshot
        lane = new Lane(this.#options, { onEmpty: () => void this.#folderLanes.delete(folder) });
        this.#folderLanes.set(folder, lane);
      }
      lane.add(waiting);
    }
  }
}

/** Rows of one folder are adjacent, so they are usually delayed together. */
function folderOf({ objects, keys = [] }: Needs): string {
  const [object] = objects;
  if (object !== undefined) return `${object.bucket}/${object.key.slice(0, object.key.lastIndexOf("/") + 1)}`;
  const [key = []] = keys;
  return nameOf(key.slice(0, -1));
}

function unsettledIn(batch: readonly Waiting[]): number {
  let count = 0;
  for (const { isSettled } of batch) count += isSettled ? 0 : 1;
  return count;
}

interface LaneEvents {
  /** The rows of these reads have not arrived after `LATE_MS`. The lane still waits for them. */
  readonly onLate?: (late: readonly Waiting[]) => void;
  /** No reads are queued or running. */
  readonly onEmpty?: () => void;
}

class Lane {
  readonly #options: ReadQueueOptions;
  readonly #events: LaneEvents;
  #waiting: Waiting[] = [];
  #isScheduled = false;
  /** The reads of each running snapshot. */
  readonly #running = new Set<readonly Waiting[]>();
  /** fs-read/bounded-wait: runs while reads are queued. */
  #timer: Timer | undefined;
  /** fs-read/gather */
  readonly #batchDelay: BatchDelay;

  constructor(options: ReadQueueOptions, events: LaneEvents) {
    this.#options = options;
    this.#events = events;
    this.#batchDelay = new BatchDelay(options.clock, () => this.#schedule());
  }

  add(waiting: Waiting): void {
    this.#waiting.push(waiting);
    this.#batchDelay.arrived();
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#options.clock.afterIteration(() => {
      this.#isScheduled = false;
      this.#beginIfFree();
    });
  }

  #beginIfFree(): void {
    if (this.#waiting.length === 0) return;
    const isFree = !this.#batchDelay.isOn && this.#running.size < RUNNING_MAX;
    if (isFree && this.#waiting.length >= this.#unsettled()) this.#begin();
    else this.#timer ??= this.#options.clock.timer(WAIT_MS, () => this.#begin());
  }

  /** fs-read/shared-snapshots. Counts the reads that are still fetching rows, and not those that have completed. */
  #unsettled(): number {
    let count = 0;
    for (const batch of this.#running) count += unsettledIn(batch);
    return count;
  }

  #begin(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (let i = 0; i < waiting.length; i += BATCH_MAX) void this.#run(waiting.slice(i, i + BATCH_MAX));
  }

  async #run(batch: readonly Waiting[]): Promise<void> {
    this.#running.add(batch);
    await this.#read(batch);
    this.#running.delete(batch);
    this.#beginIfFree();
    if (this.#running.size === 0 && this.#waiting.length === 0) this.#events.onEmpty?.();
  }

  async #read(all: readonly Waiting[]): Promise<void> {
    // fs-read/folder-lanes: another snapshot may have been faster
    const batch = all.filter(({ isSettled }) => !isSettled);
    if (batch.length === 0) return;
    const { points, clock, load } = this.#options;
    const database = (batch.every(({ read }) => read.isPoint === true) ? points : undefined) ?? this.#options.database;
    const { onLate } = this.#events;
    const beganMs = clock.monotonicMs();
    let halves: Promise<void> | undefined;
    const divideIfStalled = (): Timer | undefined =>
      halves !== undefined || unsettledIn(batch) < 2
        ? undefined
        : clock.timer(STALL_MS, () => {
            const unsettled = batch.filter(({ isSettled }) => !isSettled);
            if (unsettled.length > 1) halves = this.#bisect(unsettled);
          });
    let late = onLate === undefined ? divideIfStalled() : clock.timer(LATE_MS, () => onLate(batch));
    try {
      await database.snapshot(async (snapshot) => {
        const rows = new TransactionRows(snapshot);
        const loaded = await load(
          rows,
          batch.map(({ read }) => read),
        );
        late?.cancel();
        const tookMs = clock.monotonicMs() - beganMs;
        const count = unsettledIn(batch);
        if (count >= GATHER_READS_MIN && tookMs >= SLOW_MS)
          this.#batchDelay.begin(count, Math.min(GATHER_MS_MAX, tookMs / 2)); // fs-read/gather
        let left = count;
        const settle = async (waiting: Waiting): Promise<void> => {
          if (waiting.isSettled) return;
          try {
            if (hasChecks(waiting.read)) await this.#options.verify(rows, waiting.read.objects);
            const result = waiting.read.run(rows, loaded);
            waiting.resolve(result instanceof Promise ? await result : result);
          } catch (error) {
            if (!(error instanceof ObjectStoreError || error instanceof EncryptionError)) throw error;
            waiting.reject(error);
          }
          waiting.isSettled = true;
          if (--left < 2) late?.cancel();
        };
        const settled = batch.map(settle);
        this.#schedule(); // fs-read/shared-snapshots: most of them have their result by then
        late = divideIfStalled(); // some fetch further rows, and a snapshot runs one call at a time
        await Promise.all(settled);
      });
    } catch (error) {
      late?.cancel();
      if (halves !== undefined) return await halves; // fs-read/divided-folder
      // Reads that have already completed are unaffected by the following.
      if (batch.length === 1 || !isRequestError(error)) {
        for (const waiting of batch) {
          waiting.reject(error);
          waiting.isSettled = true;
        }
        return;
      }
      await this.#bisect(batch); // fs-read/bisect-failure
    }
  }

  async #bisect(batch: readonly Waiting[]): Promise<void> {
    const half = batch.length >>> 1;
    await Promise.all([this.#read(batch.slice(0, half)), this.#read(batch.slice(half))]);
  }
}
