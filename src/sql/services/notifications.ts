/**
 * Cluster-wide LISTEN and NOTIFY. A transaction appends its notifications to its database's queue, as rows that commit
 * with it. Nodes with listening sessions read the queue.
 * Owns    the queue, the delivery positions, and waiting for new entries.
 * Leaves  the timing of delivery to clients (between transactions) to the protocol.
 * Source  PostgreSQL 15, src/backend/commands/async.c.
 *
 * notify/commit-order. A session receives only the notifications of committed transactions, each once, in commit order:
 *     a transaction that appends holds the lock on the queue's head until it ends.
 * notify/no-loss. A session receives everything committed after its LISTEN, even if the sending node has died. A node
 *     that has missed notifications reports this in a warning.
 * notify/no-silence. A node that cannot read the queue for `UNREADABLE_MS`, because it is cut off or was removed,
 *     terminates its listening sessions. An idle client would otherwise never reconnect to another node.
 *
 *     head      { first: 4, last: 6, … }
 *     4, 5, 6   { channel, payload, session }       a node that has read up to 4 delivers 5 and 6
 */
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { decodeCatalogValue, encodeCatalogValue, objectKey, queuesDatabase } from "../catalog/catalog-store.ts";
import type { Oid } from "../catalog/relation.ts";
import type { SqlListener } from "../contract/sql-session.ts";
import { SqlError } from "../sql-error.ts";
import type { Notification } from "../state/pending-notifications.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { binaryView, fixedBytes } from "../values/define-type.ts";

/** The queue's view of a session. */
export interface ListeningSession {
  readonly database: { readonly oid: Oid };
  readonly processId: number;
  readonly channels: ReadonlySet<string>;
  readonly listener: SqlListener;
  terminate(error: SqlError): void;
}

interface Queued extends Notification {
  readonly processId: number;
}

interface Head {
  /** The number of the oldest retained row. */
  readonly first: number;
  /** The number of the newest row, or 0 if none was ever written. */
  readonly last: number;
  /** Rows up to this number are removed `RETENTION_MS` after `oldSinceMs`. */
  readonly old: number;
  readonly oldSinceMs: number;
}

/** This node's read position in one database's queue. */
interface Tail {
  readonly database: Oid;
  /** The last row that was delivered here. */
  position: number;
  /** Serializes the reads. */
  reading: Promise<unknown>;
}

/** The retention period. A node that cannot read for this long may miss notifications. */
const RETENTION_MS = 10 * 60_000;
/** How many more old rows a transaction may remove than it appends. */
const CLEANUP_BATCH_ROWS = 1_000;
const RETRY_MS = 200;
/** Much longer than an election, because a terminated session misses notifications until it listens again. */
const UNREADABLE_MS = 60_000;
const EMPTY_HEAD: Head = { first: 1, last: 0, old: 0, oldSinceMs: 0 };

/** Number 0 is the head. */
function queueKey(database: Oid, number: number): Uint8Array {
  return concatBytes([
    objectKey(queuesDatabase, database),
    fixedBytes(8, (view) => view.setBigUint64(0, BigInt(number))),
  ]);
}

export class Notifications {
  readonly #service: TransactionService;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #sessions: () => Iterable<ListeningSession>;
  readonly #tails = new Map<Oid, Tail>();
  /** The last row before each session's LISTEN. */
  readonly #before = new WeakMap<ListeningSession, number>();
  /** notify/no-loss. While a LISTEN commits: its channels, and the notifications that wait for its outcome. */
  readonly #committing = new WeakMap<ListeningSession, { channels: ReadonlySet<string>; held: Queued[] }>();
  readonly #abort = new AbortController();

  constructor(options: {
    readonly transactions: TransactionService;
    readonly clock: Clock;
    readonly random: Random;
    readonly sessions: () => Iterable<ListeningSession>;
  }) {
    this.#service = options.transactions;
    this.#clock = options.clock;
    this.#random = options.random;
    this.#sessions = options.sessions;
  }

  /** notify/commit-order: the last step before a commit. From here on, other notifying transactions wait. */
  async write(
    { database, processId }: ListeningSession,
    transaction: SqlTransaction,
    notifications: readonly Notification[],
  ): Promise<void> {
    const statement = transaction.statement(true);
    const headKey = queueKey(database.oid, 0);
    const [bytes] = await statement.getLocked([headKey], "update");
    let { first, last, old, oldSinceMs }: Head = bytes === undefined ? EMPTY_HEAD : decodeCatalogValue<Head>(bytes);
    const nowMs = this.#clock.wallMs();
    if (Math.abs(nowMs - oldSinceMs) >= RETENTION_MS) {
      const end = Math.min(old + 1, first + CLEANUP_BATCH_ROWS + notifications.length);
      for (; first < end; first++) statement.remove(queueKey(database.oid, first));
      if (first > old) [old, oldSinceMs] = [last, nowMs];
    }
    for (const { channel, payload } of notifications) {
      const queued: Queued = { channel, payload, processId };
      statement.update(queueKey(database.oid, ++last), encodeCatalogValue(queued));
    }
    statement.update(headKey, encodeCatalogValue({ first, last, old, oldSinceMs } satisfies Head));
    await statement.finish();
  }

  /** notify/no-loss. Called before a LISTEN commits, with the new channels. `settle` must follow. */
  async listen(session: ListeningSession, channels: ReadonlySet<string>): Promise<void> {
    const { oid } = session.database;
    const { head } = await this.#head(oid);
    if (session.channels.size === 0) this.#before.set(session, head.last);
    this.#committing.set(session, { channels, held: [] });
    if (this.#tails.has(oid)) return;
    const tail: Tail = { database: oid, position: head.last, reading: Promise.resolve() };
    this.#tails.set(oid, tail);
    void this.#follow(tail);
  }

  /**
   * Called when a commit with LISTEN or UNLISTEN has succeeded or failed, and `session.channels` is final. The commit
   * may have become visible earlier, so the reader may already have passed later notifications (notify/no-loss).
   */
  settle(session: ListeningSession): void {
    const held = this.#committing.get(session)?.held ?? [];
    this.#committing.delete(session);
    if (session.channels.size === 0) this.forget(session);
    for (const queued of held) if (session.channels.has(queued.channel)) session.listener.notification(queued);
  }

  /** Called after a commit with notifications, so that this node's sessions need not wait for the watch. */
  async deliver({ database }: ListeningSession): Promise<void> {
    const tail = this.#tails.get(database.oid);
    if (tail === undefined) return;
    await this.#read(tail).catch(() => undefined); // `#follow` retries the read
  }

  /** Called when the session has no channels left, or its first LISTEN has failed. */
  forget(session: ListeningSession): void {
    this.#before.delete(session);
  }

  close(): void {
    this.#abort.abort();
  }

  async #head(database: Oid): Promise<{ readonly head: Head; readonly at: Timestamp | undefined }> {
    const transaction = this.#service.begin({ level: "read-committed", isSingleRead: true });
    const result = await transaction.run([], { type: "read", keys: [queueKey(database, 0)] });
    transaction.abort();
    if (result.type !== "values") throw new SqlError("57P03", "the queue of notifications cannot be read now");
    const [bytes] = result.values;
    return { head: bytes === undefined ? EMPTY_HEAD : decodeCatalogValue<Head>(bytes), at: result.at };
  }

  #listeners(database: Oid): readonly ListeningSession[] {
    return [...this.#sessions()].filter((session) => session.database.oid === database && this.#before.has(session));
  }

  /** Returns the timestamp up to which the queue was read. */
  #read(tail: Tail): Promise<Timestamp | undefined> {
    const reading = tail.reading.then(
      () => this.#readNow(tail),
      () => this.#readNow(tail),
    );
    tail.reading = reading;
    return reading;
  }

  async #readNow(tail: Tail): Promise<Timestamp | undefined> {
    const { database } = tail;
    const { head, at } = await this.#head(database);
    // Queued reads may outlive their tail, and a new tail delivers the same notifications (notify/commit-order).
    const isReplaced = (): boolean => this.#tails.get(database) !== tail;
    if (isReplaced()) return at;
    const skipTo = (number: number): void => {
      if (number <= tail.position + 1) return;
      for (const { listener } of this.#listeners(database)) {
        listener.notice({
          severity: "WARNING",
          sqlState: "01000",
          message: "some notifications are missing",
          detail: "This node could not read them for many minutes, and they have expired.",
        });
      }
      tail.position = number - 1;
    };
    skipTo(head.first);
    if (head.last <= tail.position) return at;
    const transaction = new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs: 0 });
    try {
      const range = { from: queueKey(database, tail.position + 1), to: queueKey(database, head.last + 1) };
      for await (const page of transaction.statement().scan(range)) {
        if (isReplaced()) break;
        for (const [key, value] of page) {
          skipTo(Number(binaryView(key.subarray(-8), 8).getBigUint64(0))); // rows may have expired since `at`
          this.#emit(database, ++tail.position, decodeCatalogValue<Queued>(value));
        }
      }
    } finally {
      transaction.rollBack();
    }
    return at;
  }

  #emit(database: Oid, number: number, { channel, payload, processId }: Queued): void {
    for (const session of this.#listeners(database)) {
      const committing = this.#committing.get(session);
      const isListening = session.channels.has(channel) || committing?.channels.has(channel) === true;
      if (number <= (this.#before.get(session) ?? 0) || !isListening) continue;
      if (committing === undefined) session.listener.notification({ processId, channel, payload });
      else committing.held.push({ processId, channel, payload });
    }
  }

  /** notify/no-silence */
  #terminateListeners({ database }: Tail, cause: AlthingError): void {
    const error = new SqlError("57P01", "terminating connection because this node cannot read notifications", {
      detail: cause.message,
      hint: "Connect to another node, and run LISTEN again.",
    });
    for (const session of this.#listeners(database)) session.terminate(error);
  }

  /** Follows the queue while any session listens. */
  async #follow(tail: Tail): Promise<void> {
    const { signal } = this.#abort;
    const watcher = this.#random.below(2 ** 47);
    const key = queueKey(tail.database, 0);
    let failingSinceMs: number | undefined;
    while (!signal.aborted && this.#listeners(tail.database).length > 0) {
      let changed: readonly Uint8Array[] | undefined;
      try {
        const after = await this.#read(tail);
        failingSinceMs = undefined;
        if (after !== undefined) changed = await this.#service.watch?.({ watcher, keys: [{ key, after }] }, signal);
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        failingSinceMs ??= this.#clock.monotonicMs();
        if (this.#clock.monotonicMs() - failingSinceMs >= UNREADABLE_MS) this.#terminateListeners(tail, error);
      }
      if (changed === undefined) await sleep(this.#clock, RETRY_MS);
    }
    this.#tails.delete(tail.database);
  }
}
