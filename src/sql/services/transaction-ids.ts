/**
 * The ids of `pg_current_xact_id()`, and the snapshots of `pg_current_snapshot()`, by which applications read an outbox
 * without missing a row (design/sql.md#transaction-ids).
 * Owns    a counter row, and a row for each open id.
 * Source  PostgreSQL's documentation, section 9.26.
 *
 * xid/open-before-use. One commit advances the counter and writes the rows of the new ids, before any of them is used.
 * xid/closed-with-writes. A transaction deletes the row of its id in the commit of its writes, and fails if that row is
 *     gone. So a snapshot that has the counter above an id, but not its row, has everything that this id ever writes.
 *
 * The row of a transaction that has rolled back is deleted separately. If its node has died, a reader deletes it when
 * it has expired. Clocks only decide how long that takes.
 */
import { type KeyRange, prefixRange } from "../../keyspace/key-range.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { decodeCatalogValue, encodeCatalogValue, objectKey } from "../catalog/catalog-store.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import { fixedBytes } from "../values/define-type.ts";
import type { XidSnapshot } from "../values/xid-types.ts";

/** A reserved database OID in the catalog's key space. */
const XIDS = 0xff_ff_ff_fc;
/** Above the ids in data that comes from PostgreSQL, and far below the values of `txid_current()`. */
const FIRST_ID = 2 ** 40;
const LIFETIME_MS = 15_000;
const RENEWAL_MS = 3_000;
const RETRY = "Retry the transaction.";

/** The counter row sorts first. */
type StoredXid = { readonly next: number } | { readonly id: number; readonly expiresAtMs: number };

const COUNTER = objectKey(XIDS, 0);
const ROWS: KeyRange = prefixRange(COUNTER);
const keyOf = (id: number): Uint8Array =>
  Uint8Array.of(...COUNTER, ...fixedBytes(8, (view) => view.setBigUint64(0, BigInt(id))));

function nextIn(value: Uint8Array | undefined): number {
  const stored = value && decodeCatalogValue<StoredXid>(value);
  return stored !== undefined && "next" in stored ? stored.next : FIRST_ID;
}

export class TransactionIds {
  readonly #service: TransactionService;
  readonly #clock: Clock;
  /** The ids whose rows this node renews. */
  readonly #open = new Map<SqlTransaction, number>();
  /** The transactions that will share the next commit of the counter. */
  #batch: { readonly transactions: Set<SqlTransaction>; readonly done: Promise<void> } | undefined;
  #lastBatch: Promise<unknown> = Promise.resolve();
  #timer: Timer | undefined;
  #isExpiring = false;

  constructor(service: TransactionService, clock: Clock) {
    this.#service = service;
    this.#clock = clock;
  }

  idOf(transaction: SqlTransaction): number | undefined {
    return this.#open.size === 0 ? undefined : this.#open.get(transaction);
  }

  /** Returns the transaction's id, which its first call assigns. Fails with 40001. */
  async assign(transaction: SqlTransaction): Promise<number> {
    if (!this.#open.has(transaction)) {
      if (this.#batch === undefined) {
        const transactions = new Set<SqlTransaction>();
        const done = this.#lastBatch.then(() => this.#register(transactions));
        this.#batch = { transactions, done };
        this.#lastBatch = done.catch(() => undefined);
      }
      this.#batch.transactions.add(transaction);
      await this.#batch.done;
    }
    const id = this.#open.get(transaction);
    if (id === undefined) throw new SqlError("40001", "could not assign a transaction id", { hint: RETRY });
    return id;
  }

  /** xid/open-before-use */
  async #register(transactions: ReadonlySet<SqlTransaction>): Promise<void> {
    this.#batch = undefined;
    let first = FIRST_ID;
    const isCommitted = await this.#commit(async (statement) => {
      first = nextIn((await statement.getLocked([COUNTER], "update"))[0]);
      const next = first + transactions.size;
      statement.update(COUNTER, encodeCatalogValue({ next } satisfies StoredXid));
      for (let id = first; id < next; id++) statement.add(keyOf(id), this.#rowOf(id));
    });
    if (!isCommitted) return;
    for (const transaction of transactions) this.#open.set(transaction, first++);
    for (const transaction of transactions) if (transaction.hasEnded) this.release(transaction);
    this.#scheduleRenewal();
  }

  #rowOf(id: number): Uint8Array {
    return encodeCatalogValue({ id, expiresAtMs: this.#clock.wallMs() + LIFETIME_MS } satisfies StoredXid);
  }

  /** xid/closed-with-writes: call it last before the transaction commits its writes, or is prepared. */
  async close(transaction: SqlTransaction, id: number): Promise<void> {
    const statement = transaction.statement(true);
    const [row] = await statement.getLocked([keyOf(id)], "update");
    if (row === undefined) {
      const detail = "Its node was unresponsive for several seconds, and snapshots have reported it as ended.";
      throw new SqlError("40001", `the id of transaction ${id} has expired`, { detail, hint: RETRY });
    }
    statement.remove(keyOf(id));
    await statement.finish();
  }

  /** The transaction has ended. `isClosed`: it has committed or was prepared after `close`. */
  release(transaction: SqlTransaction, isClosed = false): void {
    const id = this.idOf(transaction);
    if (id === undefined) return;
    this.#open.delete(transaction);
    if (this.#open.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    if (!isClosed) void this.#rewrite([id], () => undefined);
  }

  #scheduleRenewal(): void {
    if (this.#open.size === 0) return;
    this.#timer ??= this.#clock.timer(RENEWAL_MS, () => {
      this.#timer = undefined;
      for (const transaction of this.#open.keys()) if (transaction.hasEnded) this.release(transaction);
      void this.#rewrite([...this.#open.values()], (id) => this.#rowOf(id)).then(() => this.#scheduleRenewal());
    });
  }

  /** As of the snapshot of `reads`. As in PostgreSQL, the reader's own id counts for `xmin`, but is not listed. */
  async snapshot(reads: StatementReads, reader: SqlTransaction): Promise<XidSnapshot> {
    const open: number[] = [];
    const expired: number[] = [];
    let next = FIRST_ID;
    for await (const rows of reads.scan(ROWS)) {
      for (const [, value] of rows) {
        const stored = decodeCatalogValue<StoredXid>(value);
        if ("next" in stored) next = stored.next;
        else open.push(stored.id);
        if ("id" in stored && this.#hasExpired(value)) expired.push(stored.id);
      }
    }
    if (expired.length > 0 && !this.#isExpiring) {
      this.#isExpiring = true;
      const expiry = this.#rewrite(expired, (_, row) => (this.#hasExpired(row) ? undefined : row));
      void expiry.then(() => (this.#isExpiring = false));
    }
    const others = open.filter((id) => id !== this.idOf(reader));
    return { xmin: BigInt(open[0] ?? next), xmax: BigInt(next), open: others.map(BigInt) };
  }

  #hasExpired(row: Uint8Array): boolean {
    const stored = decodeCatalogValue<StoredXid>(row);
    return "id" in stored && stored.expiresAtMs < this.#clock.wallMs();
  }

  /** Replaces or deletes the rows that still exist. It skips those of committing and prepared transactions. */
  async #rewrite(
    ids: readonly number[],
    change: (id: number, row: Uint8Array) => Uint8Array | undefined,
  ): Promise<void> {
    if (ids.length === 0) return;
    await this.#commit(async (statement) => {
      await statement.get(ids.map(keyOf));
      const states = await statement.lock(ids.map(keyOf), "update", "skip");
      const free = ids.filter((_, i) => states[i] !== "busy");
      const rows = free.length === 0 ? [] : await statement.getLocked(free.map(keyOf), "update");
      for (const [i, id] of free.entries()) {
        const row = rows[i];
        if (row === undefined) continue;
        const changed = change(id, row);
        if (changed === undefined) statement.remove(keyOf(id));
        else statement.update(keyOf(id), changed);
      }
    });
  }

  /** Returns false if the transaction has failed, or its outcome is unknown. */
  async #commit(write: (statement: SqlStatement) => Promise<void>): Promise<boolean> {
    const transaction = new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs: LIFETIME_MS });
    try {
      const statement = transaction.statement();
      await write(statement);
      await statement.finish();
      await transaction.commit();
      return true;
    } catch (error) {
      if (error instanceof SqlError) return false;
      throw error;
    } finally {
      transaction.rollBack();
    }
  }
}
