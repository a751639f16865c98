/**
 * Charges the output that a client has not read to its user: results, and queued notifications.
 *
 * pg-unread/results. While a client does not read, its buffered bytes and the rows behind them count as memory of its
 *     user's statements. What exceeds the user's share is not charged, so that other users keep theirs. Such a client
 *     is disconnected unless it reads on within `STALL_MS`.
 * pg-unread/notifications. A listener is disconnected if its queue exceeds `QUEUE_BYTES_MAX` or its user's share. So it
 *     knows that it has missed notifications.
 */
import { Holding, type Resource } from "../../base/ledger.ts";
import type { Budget } from "../../sql/budget/budget.ts";
import { bytesOf } from "../../sql/query/run/runtime.ts";
import type { SqlRow } from "../../sql/values/sql-row.ts";

const STALL_MS = 5_000;
const QUEUE_BYTES_MAX = 8 * 1024 * 1024;
/** A listener that keeps up is never disconnected for the queues of others. */
const FREE_QUEUE_BYTES = 64 * 1024;

const NO_ROWS: readonly SqlRow[] = [];

export class UnreadOutput {
  readonly #results: Holding;
  readonly #queue: Holding;
  readonly #disconnect: () => void;
  #rows = NO_ROWS;
  /** The size of `#rows`. Most are sent without waiting, and never measured. */
  #rowBytes: number | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(budget: Pick<Budget, "account" | "pool">, queues: Resource, disconnect: () => void) {
    this.#results = new Holding(budget.pool.statements, budget.account);
    this.#queue = new Holding(queues, budget.account);
    this.#disconnect = disconnect;
  }

  /** Sets the rows that stay in memory until they are sent. */
  retain(rows: readonly SqlRow[] = NO_ROWS): void {
    if (rows !== this.#rows) this.#rowBytes = undefined;
    this.#rows = rows;
  }

  /** pg-unread/results. Called when the socket accepts no more. `resume` must follow. */
  stall(bufferedBytes: number): void {
    this.#rowBytes ??= this.#rows.reduce((sum, row) => sum + bytesOf(row), 0);
    this.#results.close();
    if (!this.#results.tryAcquire(Math.ceil(bufferedBytes + this.#rowBytes)))
      this.#timer ??= setTimeout(this.#disconnect, STALL_MS).unref();
  }

  /** Called when the client has read everything, or has disconnected. */
  resume(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#results.close();
  }

  /** pg-unread/notifications. Sets the size of the queue. */
  queue(bytes: number): void {
    this.#queue.close();
    if (bytes > QUEUE_BYTES_MAX || (bytes > FREE_QUEUE_BYTES && !this.#queue.tryAcquire(bytes))) this.#disconnect();
  }
}
