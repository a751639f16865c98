/**
 * Reads of objects share snapshots, each of which reads all its rows in few calls: those that arrive in one turn, or while others run. A busy node so
 * has larger snapshots instead of more of them.
 *
 * R1. A snapshot begins after its reads have arrived, so they see everything that was acknowledged before.
 * R2. No read waits longer than `WAIT_MS` for others, because they may have to wait for a tablet without a leader.
 * R3. If the snapshot fails because of what is read, each half is tried alone, as in G4 of `change-queue.ts`. So nobody can make the reads of others
 *     fail, for example with the id of an upload that is too long for a key.
 * R4. The rows of a snapshot come together, so a read may find itself waiting for the rows of others. After `LATE_MS` the reads of each folder go on in
 *     a lane of their own, and so do later reads of that folder, until the lane is empty.
 * R5. A snapshot begins beside another one only if as many reads wait for it as for the other one. So few clients never wait for each other, and many share
 *     large snapshots: each costs messages to the timestamp oracle, to tablets, and to prove that their leaders still lead.
 * R6. After a snapshot with `GATHER_READS_MIN` reads or more, the next one waits until as many have come again (`gathering.ts`): for half of the time
 *     that the snapshot took, and at most for `GATHER_MS_MAX`.
 *
 * Example: the tablet with the folder `a/` has lost its leader, and gets a new one after a second.
 *     0 ms       a/1 and b/1 are read in one snapshot, which hangs
 *     50 ms      both begin again, apart. b/1 has its answer at 52 ms, and the lane of b/ is gone
 *     60 ms      a/2 joins the lane of a/. b/2 shares snapshots with everybody else, and has its answer at once
 */
import type { Database } from "../../database/database.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { nameOf, TransactionRows } from "../namespace/transaction-rows.ts";
import { isAboutContents, type Needs } from "./change-queue.ts";
import { Gathering } from "./gathering.ts";
import { type ObjectName, Refusal } from "./object-store.ts";

/** The rows of objects that were found while loading. One that is missing here may still exist. */
export type LoadedObjects = ReadonlyMap<ObjectName, Uint8Array | undefined>;

export interface Read<R> extends Needs {
  run(rows: TransactionRows, loaded: LoadedObjects | undefined): R | Promise<R>;
}

export interface ReadQueueOptions {
  readonly database: Database<Uint8Array>;
  readonly clock: Clock;
  readonly load: (rows: TransactionRows, needs: readonly Needs[]) => Promise<LoadedObjects | undefined>;
}

/** Reads in one snapshot at most: they share their fate. */
const BATCH_MAX = 256;
/** While so many snapshots run, further reads gather in any case. */
const RUNNING_MAX = 2;
/** R2. A usual snapshot takes 1 to 3 ms. */
const WAIT_MS = 10;
/** R4 */
const LATE_MS = 50;
/** R6 */
const GATHER_READS_MIN = 4;
const GATHER_MS_MAX = 2;
/** Timers have whole milliseconds, so after a quicker snapshot the pause would cost more than a further one. */
const SLOW_MS = 1;
/** Folders with a lane. On a cluster that is slow everywhere, more snapshots would make it slower. */
const LANES_MAX = 64;

interface Waiting {
  readonly read: Read<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
  isAnswered: boolean;
}

export class ReadQueue {
  readonly #options: ReadQueueOptions;
  readonly #shared: Lane;
  /** R4, by folder. */
  readonly #apart = new Map<string, Lane>();

  constructor(options: ReadQueueOptions) {
    this.#options = options;
    this.#shared = new Lane(options, { onLate: (late) => this.#separate(late) });
  }

  /** Fails with `Refusal`, and the errors of the database. */
  submit<R>(read: Read<R>): Promise<R> {
    return new Promise((resolve, reject) => {
      const lane = this.#apart.size === 0 ? undefined : this.#apart.get(folderOf(read));
      // its own read's result
      (lane ?? this.#shared).add({ read, resolve: resolve as (result: unknown) => void, reject, isAnswered: false });
    });
  }

  /** R4 */
  #separate(late: readonly Waiting[]): void {
    for (const waiting of late) {
      const folder = folderOf(waiting.read);
      let lane = this.#apart.get(folder);
      if (lane === undefined) {
        if (this.#apart.size >= LANES_MAX) continue; // it has its first snapshot
        lane = new Lane(this.#options, { onEmpty: () => void this.#apart.delete(folder) });
        this.#apart.set(folder, lane);
      }
      lane.add(waiting);
    }
  }
}

/** Rows of one folder are neighbours, so they are late together. */
function folderOf({ objects, keys = [] }: Needs): string {
  const [object] = objects;
  if (object !== undefined) return `${object.bucket}/${object.key.slice(0, object.key.lastIndexOf("/") + 1)}`;
  const [key = []] = keys;
  return nameOf(key.slice(0, -1));
}

function unansweredIn(batch: readonly Waiting[]): number {
  let count = 0;
  for (const { isAnswered } of batch) count += isAnswered ? 0 : 1;
  return count;
}

interface LaneEvents {
  /** The rows of these reads have not come after `LATE_MS`. The lane still waits for them. */
  readonly onLate?: (late: readonly Waiting[]) => void;
  /** Nothing waits or runs any more. */
  readonly onEmpty?: () => void;
}

/** Reads that share snapshots. */
class Lane {
  readonly #options: ReadQueueOptions;
  readonly #events: LaneEvents;
  #waiting: Waiting[] = [];
  #isScheduled = false;
  /** The reads of each snapshot that runs. */
  readonly #running = new Set<readonly Waiting[]>();
  /** R2: runs while reads gather. */
  #timer: Timer | undefined;
  /** R6 */
  readonly #gathering: Gathering;

  constructor(options: ReadQueueOptions, events: LaneEvents) {
    this.#options = options;
    this.#events = events;
    this.#gathering = new Gathering(options.clock, () => this.#schedule());
  }

  add(waiting: Waiting): void {
    this.#waiting.push(waiting);
    this.#gathering.arrived();
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#options.clock.afterTurn(() => {
      this.#isScheduled = false;
      this.#beginIfFree();
    });
  }

  #beginIfFree(): void {
    if (this.#waiting.length === 0) return;
    const isFree = !this.#gathering.isOn && this.#running.size < RUNNING_MAX;
    if (isFree && this.#waiting.length >= this.#unanswered()) this.#begin();
    else this.#timer ??= this.#options.clock.timer(WAIT_MS, () => this.#begin());
  }

  /** R5. Reads that still fetch rows of their own count, and those that have their result do not. */
  #unanswered(): number {
    let count = 0;
    for (const batch of this.#running) count += unansweredIn(batch);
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
    const batch = all.filter(({ isAnswered }) => !isAnswered); // R4: another snapshot may have been faster
    if (batch.length === 0) return;
    const { database, clock, load } = this.#options;
    const { onLate } = this.#events;
    const beganMs = clock.monotonicMs();
    const late = onLate === undefined ? undefined : clock.timer(LATE_MS, () => onLate(batch));
    try {
      await database.snapshot(async (snapshot) => {
        const rows = new TransactionRows(snapshot);
        const loaded = await load(
          rows,
          batch.map(({ read }) => read),
        );
        late?.cancel(); // what a read fetches now, others do not wait for
        const tookMs = clock.monotonicMs() - beganMs;
        const count = unansweredIn(batch);
        if (count >= GATHER_READS_MIN && tookMs >= SLOW_MS)
          this.#gathering.begin(count, Math.min(GATHER_MS_MAX, tookMs / 2)); // R6
        const answer = async (waiting: Waiting): Promise<void> => {
          if (waiting.isAnswered) return;
          try {
            const result = waiting.read.run(rows, loaded);
            waiting.resolve(result instanceof Promise ? await result : result);
          } catch (error) {
            if (!(error instanceof Refusal)) throw error;
            waiting.reject(error);
          }
          waiting.isAnswered = true;
        };
        const answered = batch.map(answer);
        this.#schedule(); // R5: most of them have their result by then
        await Promise.all(answered); // R2: some fetch further rows
      });
    } catch (error) {
      late?.cancel();
      // Those that have their result do not notice what comes now.
      if (batch.length === 1 || !isAboutContents(error)) {
        for (const waiting of batch) {
          waiting.reject(error);
          waiting.isAnswered = true;
        }
        return;
      }
      const half = batch.length >>> 1;
      await Promise.all([this.#read(batch.slice(0, half)), this.#read(batch.slice(half))]); // R3
    }
  }
}
