/**
 * Group commit of metadata: all changes that arrive in one event-loop iteration, or while the previous transaction
 * runs, share one transaction.
 * Source  group commit: DeWitt et al. 1984, section 5.2.
 *
 * fs-write/own-result. Each change has its own result. A rejected change rolls back its own writes, and the others
 *     continue.
 * fs-write/ack-after-commit. Nothing is acknowledged, and no blob released, before the transaction has committed.
 * fs-write/arrival-order. Changes run in arrival order, so the changes of one object stay ordered.
 * fs-write/bisect-failure. If the transaction fails because of one of its changes, each half is retried separately. So
 *     a change that can never succeed, or that conflicts repeatedly, fails alone.
 * fs-write/gather. After a transaction with several changes, the next one waits until as many new ones have arrived
 *     (`batch-delay.ts`): for a quarter of the last transaction's duration, and at most `GATHER_MS_MAX`. Half as many
 *     transactions then do the same work. A single client never waits.
 * fs-write/guessed-reads. A transaction with only puts guesses its reads, as long as they add new objects to the same
 *     folders as the previous one (`database/speculative-reads.ts`).
 *
 * Example: 3 puts arrive, one of them with `If-None-Match: *` for an object that exists.
 *     one transaction reads all folders and objects in one call, and writes two objects
 *     it commits; then two callers get their results, and the third one PreconditionFailed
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
  /** fs-write/guessed-reads: it writes an object that usually does not exist yet. */
  readonly isPut?: boolean;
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

interface Waiting {
  readonly change: Change<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

type Outcome =
  | { readonly type: "done"; readonly result: unknown }
  | { readonly type: "rejected"; readonly error: ObjectStoreError | EncryptionError };

export class ChangeQueue {
  readonly #options: ChangeQueueOptions;
  readonly #batchMax: number;
  readonly #puts: SpeculativeReads<Uint8Array>;
  readonly #batchDelay: BatchDelay;
  #waiting: Waiting[] = [];
  #isRunning = false;

  constructor(options: ChangeQueueOptions) {
    this.#options = options;
    this.#puts = options.database.speculative();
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
      if (this.#isRunning) return;
      this.#isRunning = true;
      this.#options.clock.afterIteration(() => void this.#run());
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

  async #run(): Promise<void> {
    const { clock } = this.#options;
    while (this.#waiting.length > 0) {
      const batch = this.#take();
      const beganMs = clock.monotonicMs();
      await this.#commit(batch);
      if (batch.length === 1 || this.#waiting.length >= this.#batchMax) continue;
      // fs-write/gather
      this.#batchDelay.begin(batch.length, Math.min(GATHER_MS_MAX, (clock.monotonicMs() - beganMs) * GATHER_SHARE));
      return; // the loop resumes when the pause ends
    }
    this.#isRunning = false;
  }

  #take(): readonly Waiting[] {
    let bytes = 0;
    let count = 0;
    for (const { change } of this.#waiting) {
      for (const content of change.contents ?? []) bytes += content.type === "inline" ? content.bytes.length : 0;
      if (count > 0 && (count >= this.#batchMax || bytes > BATCH_BYTES_MAX)) break;
      count++;
    }
    return this.#waiting.splice(0, count);
  }

  async #commit(batch: readonly Waiting[]): Promise<void> {
    const changes = batch.map(({ change }) => change);
    const arePuts = changes.every(({ isPut }) => isPut === true); // fs-write/guessed-reads
    if (!arePuts) this.#puts.forget();
    const { contents, pending, removeGarbage } = this.#options;
    let work: QueuedChange | undefined;
    try {
      const runner = arePuts ? this.#puts : this.#options.database;
      const outcomes = await runner.transaction((tx) => {
        work = new QueuedChange(new TransactionRows(tx, tx));
        return this.#runAll(tx, work, changes);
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
      if (work !== undefined && work.released.length > 0 && mayHaveCommitted(error)) contents.requestAudit();
      // A full disk rejects a whole transaction, but admits its deletions.
      if (batch.length === 1 || !(isRequestError(error) || hasCode(error, "DISK_FULL"))) {
        for (const { reject } of batch) reject(error);
        return;
      }
      const half = batch.length >>> 1;
      await this.#commit(batch.slice(0, half)); // fs-write/bisect-failure
      await this.#commit(batch.slice(half));
    }
  }

  async #runAll(
    tx: DatabaseTransaction<Uint8Array>,
    work: QueuedChange,
    changes: readonly Change<unknown>[],
  ): Promise<readonly Outcome[]> {
    const { names, load, requireSessions } = this.#options;
    await load(work.rows, changes); // fs-write/guessed-reads: the first read may guess the most
    const sessions = sessionsOf(changes);
    if (sessions.length > 0) await requireSessions(tx, sessions);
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
