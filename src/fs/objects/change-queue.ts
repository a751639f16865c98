/**
 * Group commit of metadata: all changes that arrive in one event-loop iteration, or while the previous transaction
 * runs, share one transaction.
 * Source  group commit: DeWitt et al. 1984, section 5.2.
 *
 * fs-write/own-result. Each change has its own result. A rejected change rolls back its own writes, and the others
 *     continue.
 * fs-write/ack-after-commit. Nothing is acknowledged, and no blob released, before the transaction has committed.
 * fs-write/arrival-order. Changes run in arrival order, so the changes of one object stay ordered. During a stall, a
 *     change overtakes only changes of other objects.
 * fs-write/bisect-failure. If the transaction fails because of one of its changes, each half is retried separately. So
 *     a change that can never succeed, or that conflicts repeatedly, fails alone.
 * fs-write/gather. After a transaction with several changes, the next one waits until as many new ones have arrived
 *     (`batch-delay.ts`): for a quarter of the last transaction's duration, and at most `GATHER_MS_MAX`. Half as many
 *     transactions then do the same work. A single client never waits.
 * fs-write/guessed-reads. A transaction with only `isPredictable` changes guesses its reads, as long as they concern
 *     new objects, or those of the previous one, in the same folders (`database/speculative-reads.ts`).
 * fs-write/stall. The queue waits at most `LATE_MS` for a transaction, which may need a tablet without a quorum. If it
 *     is still prefetching, it is abandoned, and its changes return to the queue. Otherwise it may commit, so it keeps
 *     its changes and continues in the background. Until the stall ends, a change joins a batch only after a probe: a
 *     read of its own rows. If the probe fails, the change fails alone.
 *
 * Example: 3 puts arrive, one of them with `If-None-Match: *` for an object that exists.
 *     one transaction reads all folders and objects in one call, and writes two objects
 *     it commits; then two callers get their results, and the third one PreconditionFailed
 *
 * Example for fs-write/stall: the tablet with the object a has no quorum.
 *     0 s      puts of a and b share a transaction, whose prefetch hangs
 *     4.5 s    it is abandoned, and both are probed. The probe of b returns, and b is committed
 *     6 s      puts of a and c arrive, and are probed. c is committed
 *     35 s     the first put of a fails with TXN_TIMEOUT
 */
import { AlthingError, type ErrorCode, hasCode, isCoreError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import type { SpeculativeReads } from "../../database/speculative-reads.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { Clock } from "../../ports/clock.ts";
import { isHole } from "../contents/content-blobs.ts";
import type { Content, ContentStore, ReleasedContent } from "../contents/content-store.ts";
import { EncryptionError } from "../encryption/encryption-error.ts";
import type { NameTree, RetainingLocation } from "../namespace/name-tree.ts";
import { TransactionRows } from "../namespace/transaction-rows.ts";
import { BatchDelay } from "./batch-delay.ts";
import { type ObjectName, ObjectStoreError, type Origin } from "./object-store.ts";
import { isInBlobs, mayHaveCommitted } from "./owned-content.ts";
import type { PendingSpace } from "./pending-space.ts";
import type { EventCause } from "./subscribers.ts";

/** A transaction's rows and its side effects. */
export class QueuedChange {
  readonly rows: TransactionRows;
  /** Locations of removed files, whose folders may be empty now. */
  readonly emptied: RetainingLocation[] = [];
  /** Contents that no row references after the commit. */
  readonly released: ReleasedContent[] = [];
  /** The name of the bucket that the running change writes to. Its quota counts what the change releases. */
  bucket: string | undefined;
  /** The transaction adds an entry for `garbage.ts`. */
  hasGarbage = false;
  /** For the events of the running change. */
  cause: EventCause = "put";
  origin: string | undefined;
  /** A path that exists only during the running change, so it has no events. */
  unreported: string | undefined;

  constructor(rows: TransactionRows) {
    this.rows = rows;
  }

  release(content: Content): void {
    this.released.push({ ...content, bucket: this.bucket });
  }

  /** Returns a function that rolls back the later writes, with their side effects. */
  savepoint(): () => void {
    const { rows, emptied, released } = this;
    const [mark, locations, contents] = [rows.mark, emptied.length, released.length];
    return () => {
      rows.undoTo(mark);
      emptied.length = locations;
      released.length = contents;
    };
  }
}

export interface Change<R> extends Needs, Origin {
  /** New blobs that the change references. */
  readonly contents?: readonly Content[];
  /** The bucket that it writes to. Default: the bucket of the last of `objects`. */
  readonly bucket?: string;
  /** For events. Default `put`. */
  readonly cause?: EventCause;
  /** fs-write/guessed-reads: its object usually does not exist yet, or has just been written. */
  readonly isPredictable?: boolean;
  /** It must not see the folders that earlier changes of its batch have emptied. */
  readonly needsPruning?: boolean;
  run(work: QueuedChange): Promise<R>;
}

/** The rows that a request will read. They are prefetched together with those of other requests. */
export interface Needs {
  readonly objects: readonly ObjectName[];
  readonly keys?: readonly Tuple[];
}

/** Runs the `checks` of these objects. */
export type Verify = (rows: TransactionRows, objects: readonly ObjectName[]) => Promise<void>;

export const hasChecks = ({ objects }: Needs): boolean => objects.some(({ checks }) => checks !== undefined);

export interface ChangeQueueOptions {
  readonly database: Database<Uint8Array>;
  readonly clock: Clock;
  readonly names: NameTree;
  /** Prefetches the rows that the changes need, in few calls. */
  readonly load: (rows: TransactionRows, needs: readonly Needs[]) => Promise<void>;
  readonly verify: Verify;
  /** Fails if one of these sessions has ended, and prevents them from ending before the commit. */
  readonly requireSessions: (tx: DatabaseTransaction<Uint8Array>, sessions: readonly number[]) => Promise<void>;
  readonly contents: Pick<ContentStore, "release" | "requestAudit" | "erasure">;
  readonly pending: Pick<PendingSpace, "check" | "watch">;
  readonly removeGarbage: () => void;
  readonly batchMax?: number;
}

const BATCH_MAX = 512;
/** Limits the inline contents of a batch, which are written in the transaction. */
const BATCH_BYTES_MAX = 4 * 1024 * 1024;
const WAITING_MAX = 20_000;
/** fs-write/gather */
const GATHER_MS_MAX = 5;
const GATHER_SHARE = 1 / 4;
/** fs-write/stall. Allows for two lost requests, each sent again after 2 s, which is cheaper than starting over. */
const LATE_MS = 4_500;
/** Limits the cost of a total outage. Further changes wait for a probe to end. */
const PROBES_MAX = 1_024;
/** If every prefetch is slow, a change must still get its turn. */
const ABANDONED_MAX = 2;

interface Waiting {
  readonly change: Change<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
  /** fs-write/stall: the number of its transactions that were abandoned. */
  abandoned?: number;
  probe?: Probe | undefined;
}

interface Probe {
  readonly beganMs: number;
  hasPassed: boolean;
}

/** fs-write/stall. While a transaction prefetches, no change is running, and it has certainly not committed. */
interface Progress {
  phase: "prefetching" | "running" | "abandoned";
}

type Outcome =
  | { readonly type: "done"; readonly result: unknown }
  | { readonly type: "rejected"; readonly error: ObjectStoreError | EncryptionError };

export class ChangeQueue {
  readonly #options: ChangeQueueOptions;
  readonly #batchMax: number;
  readonly #speculative: SpeculativeReads<Uint8Array>;
  readonly #batchDelay: BatchDelay;
  #waiting: Waiting[] = [];
  #isRunning = false;
  /** fs-write/stall */
  #isStalled = false;
  #probes = 0;
  readonly #background = new Set<readonly Waiting[]>();

  constructor(options: ChangeQueueOptions) {
    this.#options = options;
    this.#speculative = options.database.speculative();
    this.#batchDelay = new BatchDelay(options.clock, () => options.clock.afterIteration(() => void this.#run()));
    this.#batchMax = options.batchMax ?? BATCH_MAX;
  }

  /** Fails with `ObjectStoreError`, GROUP_OVERLOADED, and the errors of the database. */
  submit<R>(change: Change<R>): Promise<R> {
    if (this.#waiting.length >= WAITING_MAX) {
      const why = `${WAITING_MAX} object changes are already queued; nothing was changed`;
      return Promise.reject(new AlthingError("GROUP_OVERLOADED", `Cannot change the object: ${why}`));
    }
    return new Promise((resolve, reject) => {
      // Receives this change's result
      this.#waiting.push({ change, resolve: resolve as (result: unknown) => void, reject });
      this.#batchDelay.arrived();
      this.#wake();
    });
  }

  /** Runs a slow change in its own transaction, so that other changes do not wait for it. */
  alone<R>(change: Change<R>): Promise<R> {
    return new Promise((resolve, reject) => {
      // Receives this change's result
      const waiting = { change, resolve: resolve as (result: unknown) => void, reject };
      void this.#commit([waiting]);
    });
  }

  #wake(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#options.clock.afterIteration(() => void this.#run());
  }

  async #run(): Promise<void> {
    const { clock } = this.#options;
    while (this.#waiting.length > 0) {
      const batch = this.#take();
      if (batch.length === 0) break; // the end of a probe or of a background transaction wakes the queue
      const beganMs = clock.monotonicMs();
      await this.#commitUntilLate(batch);
      if (batch.length === 1 || this.#waiting.length >= this.#batchMax) continue;
      // fs-write/gather
      this.#batchDelay.begin(batch.length, Math.min(GATHER_MS_MAX, (clock.monotonicMs() - beganMs) * GATHER_SHARE));
      return; // the loop resumes when the pause ends
    }
    this.#isRunning = false;
  }

  #take(): readonly Waiting[] {
    this.#isStalled &&= this.#background.size > 0 || this.#waiting.some((waiting) => this.#isSuspect(waiting));
    const ready = this.#isStalled ? this.#ready() : this.#waiting;
    let bytes = 0;
    let count = 0;
    for (const { change } of ready) {
      for (const content of change.contents ?? []) bytes += content.type === "inline" ? content.bytes.length : 0;
      if (count > 0 && (count >= this.#batchMax || bytes > BATCH_BYTES_MAX)) break;
      count++;
    }
    if (!this.#isStalled) return this.#waiting.splice(0, count);
    const batch = new Set(ready.slice(0, count));
    this.#waiting = this.#waiting.filter((waiting) => !batch.has(waiting));
    return [...batch];
  }

  /** fs-write/stall: it may have caused the stall, or its probe is late. */
  #isSuspect({ abandoned, probe }: Waiting): boolean {
    if (probe?.hasPassed === true) return false;
    if (abandoned !== undefined) return true;
    return probe !== undefined && this.#options.clock.monotonicMs() - probe.beganMs >= LATE_MS;
  }

  /** fs-write/stall, fs-write/arrival-order. Starts the missing probes, and returns the changes that may run. */
  #ready(): readonly Waiting[] {
    const blocked = new Set([...this.#background].flat().flatMap(namesOf));
    return this.#waiting.filter((waiting) => {
      if (waiting.probe === undefined && this.#probes < PROBES_MAX) void this.#probe(waiting);
      const names = namesOf(waiting);
      if (waiting.probe?.hasPassed === true && !names.some((name) => blocked.has(name))) return true;
      for (const name of names) blocked.add(name);
      return false;
    });
  }

  async #probe(waiting: Waiting): Promise<void> {
    const { clock, database } = this.#options;
    const probe: Probe = { beganMs: clock.monotonicMs(), hasPassed: false };
    waiting.probe = probe;
    this.#probes++;
    try {
      await database.transaction((tx) => this.#prefetch(tx, new TransactionRows(tx, tx), [waiting.change]));
      probe.hasPassed = true;
    } catch (error) {
      // If the stall has ended, the change may be in a transaction, which alone knows its outcome.
      const index = this.#waiting.indexOf(waiting);
      if (index >= 0) this.#waiting.splice(index, 1)[0]?.reject(error);
    }
    this.#probes--;
    this.#wake();
  }

  /** fs-write/stall */
  #commitUntilLate(batch: readonly Waiting[]): Promise<void> {
    const progress: Progress = { phase: "prefetching" };
    return new Promise((resolve) => {
      const late = this.#options.clock.timer(LATE_MS, () => {
        this.#stall(batch, progress);
        resolve();
      });
      void this.#commit(batch, progress).then(() => {
        late.cancel();
        resolve();
        if (this.#background.delete(batch)) this.#wake();
      });
    });
  }

  #stall(batch: readonly Waiting[], progress: Progress): void {
    this.#isStalled = true;
    if (progress.phase === "running" || batch.some(({ abandoned }) => abandoned === ABANDONED_MAX)) {
      this.#background.add(batch);
      return;
    }
    progress.phase = "abandoned";
    for (const waiting of batch) {
      waiting.abandoned = (waiting.abandoned ?? 0) + 1;
      waiting.probe = undefined;
    }
    this.#waiting.unshift(...batch);
  }

  async #commit(batch: readonly Waiting[], progress: Progress = { phase: "running" }): Promise<void> {
    const changes = batch.map(({ change }) => change);
    const guesses = changes.every(({ isPredictable }) => isPredictable === true); // fs-write/guessed-reads
    if (!guesses) this.#speculative.forget();
    const { contents, pending, removeGarbage } = this.#options;
    let work: QueuedChange | undefined;
    try {
      const runner = guesses ? this.#speculative : this.#options.database;
      const outcomes = await runner.transaction(async (tx) => {
        work = new QueuedChange(new TransactionRows(tx, tx));
        enter(progress, "prefetching");
        await this.#prefetch(tx, work.rows, changes);
        enter(progress, "running");
        return await this.#runAll(work, changes);
      });
      batch.forEach(({ resolve, reject }, i) => {
        const outcome = outcomes[i];
        if (outcome?.type === "done") resolve(outcome.result);
        else reject(outcome?.error);
      });
      if (work !== undefined && work.released.length > 0) {
        contents.release(work.released); // fs-write/ack-after-commit
        pending.watch();
      }
      if (work?.hasGarbage === true) removeGarbage();
      for (const { bucket, objects } of changes) {
        if (bucket !== undefined) contents.erasure?.bucketChanged(bucket);
        for (const object of objects) contents.erasure?.bucketChanged(object.bucket);
      }
    } catch (error) {
      if (progress.phase === "abandoned") return;
      progress.phase = "running"; // the halves may commit
      if (work !== undefined && work.released.length > 0 && mayHaveCommitted(error)) contents.requestAudit();
      // A full disk rejects a whole transaction, but admits its deletions.
      const isDivisible = isRequestError(error) || hasCode(error, "DISK_FULL");
      // fs-write/stall: after a timeout, each half with the cause would take as long again.
      if (batch.length === 1 || !isDivisible || hasCode(error, "TXN_TIMEOUT")) {
        for (const { reject } of batch) reject(error);
        return;
      }
      const half = batch.length >>> 1;
      await this.#commit(batch.slice(0, half)); // fs-write/bisect-failure
      await this.#commit(batch.slice(half));
    }
  }

  async #prefetch(
    tx: DatabaseTransaction<Uint8Array>,
    rows: TransactionRows,
    changes: readonly Change<unknown>[],
  ): Promise<void> {
    const { load, requireSessions } = this.#options;
    await load(rows, changes); // fs-write/guessed-reads: the first read may guess the most
    const sessions = sessionsOf(changes);
    if (sessions.length > 0) await requireSessions(tx, sessions);
  }

  async #runAll(work: QueuedChange, changes: readonly Change<unknown>[]): Promise<readonly Outcome[]> {
    const { names } = this.#options;
    const outcomes: Outcome[] = [];
    for (const change of changes) {
      if (change.needsPruning === true && work.emptied.length > 0) await names.prune(work.rows, work.emptied.splice(0));
      outcomes.push(await attempt(work, change, this.#options));
    }
    if (work.emptied.length > 0) await names.prune(work.rows, work.emptied);
    work.rows.flush();
    return outcomes;
  }
}

/** fs-write/stall: an abandoned transaction runs no change, and so writes nothing. */
function enter(progress: Progress, phase: "prefetching" | "running"): void {
  if (progress.phase === "abandoned")
    throw new AlthingError("ABORTED", "Cannot continue the transaction: its changes have returned to the queue");
  progress.phase = phase;
}

const namesOf = ({ change }: Waiting): readonly string[] => change.objects.map(({ bucket, key }) => `${bucket}/${key}`);

/** fs-write/own-result */
async function attempt(
  work: QueuedChange,
  change: Change<unknown>,
  { pending, verify }: ChangeQueueOptions,
): Promise<Outcome> {
  const rollBack = work.savepoint();
  const bucket = change.bucket ?? change.objects.at(-1)?.bucket;
  work.bucket = bucket;
  work.cause = change.cause ?? "put";
  work.origin = change.origin;
  work.unreported = undefined;
  try {
    if (hasChecks(change)) await verify(work.rows, change.objects);
    const result = await change.run(work); // first, because its errors are final and a retry would not help
    if (bucket !== undefined && change.contents?.some(isInBlobs) === true)
      await pending.check(work.rows, bucket, change.contents);
    return { type: "done", result };
  } catch (error) {
    // Otherwise the transaction has failed, or there is a bug.
    if (!(error instanceof ObjectStoreError || error instanceof EncryptionError)) throw error;
    rollBack();
    return { type: "rejected", error };
  }
}

export function sessionsOf(changes: readonly Change<unknown>[]): readonly number[] {
  const sessions = new Set<number>();
  for (const { contents = [] } of changes) {
    for (const content of contents) {
      if (content.type !== "blobs") continue;
      for (const extent of content.extents) if (!isHole(extent)) sessions.add(extent.session);
    }
  }
  return [...sessions];
}

/** Errors that no single change causes: the next transaction would fail in the same way. */
const systemErrors: ReadonlySet<ErrorCode> = new Set([
  "GROUP_NO_LEADER",
  "GROUP_OVERLOADED",
  "OUTCOME_UNKNOWN",
  "TIMEOUT",
  "ABORTED",
  "CLOSED",
  "DISK_FULL",
  "UNREACHABLE",
]);

/** fs-write/bisect-failure */
export const isRequestError = (error: unknown): boolean => !isCoreError(error) || !systemErrors.has(error.code);
