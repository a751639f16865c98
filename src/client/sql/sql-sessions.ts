/**
 * The connection pool behind `node.sql` and `connect().sql`.
 *
 * A statement outside a transaction takes an idle connection or opens another one, so such statements run concurrently.
 * The statements of one transaction run in the order of their calls, even if the application does not await each one.
 *
 * sql-pool/statements-proceed. Transactions cannot take all connections, because each of them may wait for a statement
 *     outside of it, such as a helper's query.
 * sql-pool/no-shared-state. A caller never sees what an earlier one has left in a session: its settings and role,
 *     advisory locks, temporary tables, prepared statements, cursors or `currval`.
 * sql-pool/begin-first. A statement runs only after the `before` of all requests of its session. So if a BEGIN has
 *     failed or was not sent, the next statement does not commit on its own.
 */
import { AlthingError } from "../../base/errors.ts";
import { abortable } from "../../ports/deadline.ts";
import { cancelledByUser, SqlError } from "../../sql/sql-error.ts";
import { NotificationInbox } from "./notification-inbox.ts";
import { transactionEnded } from "./sql-block.ts";
import {
  type CopyData,
  EMPTY_RESPONSE,
  type OpenOptions,
  SPARE_CONNECTIONS,
  type SqlRequest,
  type SqlResponse,
  type SqlService,
  type SqlStatement,
} from "./sql-service.ts";
import { TransactionSlots } from "./transaction-slots.ts";

/** One session of a SQL server. */
export interface SqlConnection {
  readonly inTransaction: boolean;
  /** The connection must not be used for another caller. */
  readonly isBroken: boolean;
  /** Why the server has ended the session between two statements, such as a timeout. */
  readonly endedBy?: SqlError | undefined;
  /** Outside a transaction: the session has state that DISCARD ALL removes. */
  readonly hasState: boolean;
  /** It sends the `before` of a request that has parameters in the same round trip. Other requests have none. */
  readonly pipelines?: boolean;
  /** One request at a time. It does not start the statement once `signal` is aborted. */
  run(request: SqlRequest, signal?: AbortSignal): Promise<SqlResponse>;
  /** The running statement fails with 57014. Does nothing if there is none. */
  cancel(): void;
  /** Sends the notifications of the session to `inbox`, and fails it when the session is lost. */
  deliverTo(inbox: NotificationInbox): void;
  close(): Promise<void>;
}

/** Further callers wait for a connection. Nested transactions that share a slot do not count. */
export const CONNECTIONS_MAX = 72;
/** sql-pool/statements-proceed */
export const TRANSACTIONS_MAX = 64;

/** The connection of a transaction. */
interface Reserved {
  readonly connection: SqlConnection;
  /** The latest statement. */
  last: Promise<unknown>;
  /** BEGIN has run. The transaction has ended if the connection has no transaction afterwards. */
  hasBegun: boolean;
  /** sql-pool/begin-first: the statements that have yet to run. */
  readonly before: SqlStatement[];
  isBackground?: boolean;
  inbox?: NotificationInbox;
  /** The running COPY. `closing` ends its wait for the application, as the caller's `signal` does. */
  copying?: { readonly closing: AbortController; readonly signal: AbortSignal | undefined } | undefined;
}

type Waiter = (connection: SqlConnection | Promise<SqlConnection>) => void;

export class SqlSessions implements SqlService {
  readonly #connect: (signal?: AbortSignal) => Promise<SqlConnection>;
  readonly #resetMs: number | undefined;
  readonly #idle: SqlConnection[] = [];
  readonly #waiting: Waiter[] = [];
  readonly #urgent: Waiter[] = [];
  readonly #reserved = new Map<number, Reserved>();
  readonly #slots = new TransactionSlots(TRANSACTIONS_MAX);
  #count = 0;
  #lastId = 0;
  #isClosed = false;
  #isAbandoned = false;

  /**
   * The signal of `connect` is aborted if the caller stops waiting. The connection then joins the pool.
   * `resetMs`: the pool's own ROLLBACK or DISCARD ALL is cancelled after this time, because no caller can cancel it.
   */
  constructor(connect: (signal?: AbortSignal) => Promise<SqlConnection>, resetMs?: number) {
    this.#connect = connect;
    this.#resetMs = resetMs;
  }

  async open({ signal, isUrgent = false, enclosing = [] }: OpenOptions = {}): Promise<number> {
    const number = ++this.#lastId;
    const admitted = isUrgent || this.#isClosed ? undefined : this.#slots.enter(number, enclosing);
    if (admitted !== undefined) await admitted;
    try {
      const connection = await this.#acquire(signal, isUrgent);
      this.#reserved.set(number, { connection, last: Promise.resolve(), hasBegun: false, before: [] });
      if (this.#isAbandoned) void this.close(number);
      return number;
    } catch (error) {
      this.#slots.leave(number);
      throw error;
    }
  }

  async close(number: number): Promise<void> {
    const reserved = this.#reserved.get(number);
    if (reserved === undefined) return;
    this.#reserved.delete(number);
    reserved.inbox?.fail(this.#isClosed ? closed() : transactionEnded());
    reserved.copying?.closing.abort(cancelledByUser());
    reserved.connection.cancel(); // a statement that the application did not await
    await inOrder(reserved, () => this.#release(reserved.connection));
    this.#slots.leave(number);
  }

  run(request: SqlRequest, signal?: AbortSignal): Promise<SqlResponse> {
    const { session } = request;
    return session === undefined ? this.#runAutocommit(request, signal) : this.#runIn(session, request, signal);
  }

  async #runIn(session: number, request: SqlRequest, signal: AbortSignal | undefined): Promise<SqlResponse> {
    const reserved = this.#reserved.get(session);
    if (reserved === undefined) throw this.#isClosed && request.isBackground === true ? closed() : transactionEnded();
    if (request.isBackground === true) reserved.isBackground = true;
    if (request.takesNotifications === true) return await takeNotifications(reserved);
    // It would wait for the COPY, which may be waiting for its caller.
    if (reserved.copying !== undefined && reserved.copying.signal?.aborted !== true) throw copyInProgress();
    if (request.copy === undefined) return await this.#runReserved(session, reserved, request, signal);
    const copying = (reserved.copying = { closing: new AbortController(), signal });
    try {
      const copy = untilAborted(request.copy, copying.closing.signal);
      return await this.#runReserved(session, reserved, { ...request, copy }, signal);
    } finally {
      if (reserved.copying === copying) reserved.copying = undefined;
    }
  }

  #runReserved(session: number, reserved: Reserved, request: SqlRequest, signal?: AbortSignal): Promise<SqlResponse> {
    return inOrder(reserved, async () => {
      const { connection, before } = reserved;
      const hasEnded = reserved.hasBegun && !connection.inTransaction && request.spansTransactions !== true;
      if (hasEnded && this.#isClosed) throw closed(); // the node has rolled it back
      if (!this.#reserved.has(session)) throw transactionEnded();
      if (reserved.hasBegun && connection.endedBy !== undefined) throw connection.endedBy;
      if (hasEnded) throw transactionEnded();
      if (request.before !== undefined) before.push(...request.before);
      try {
        return await (before.length === 0 ? runOn(connection, request, signal) : runAfter(reserved, request, signal));
      } finally {
        reserved.hasBegun ||= connection.inTransaction;
      }
    });
  }

  /** New statements and transactions fail with CLOSED. Running ones finish before their connections close. */
  async end(): Promise<void> {
    this.#isClosed = true;
    this.#slots.wakeAll();
    for (const resolve of [...this.#urgent.splice(0), ...this.#waiting.splice(0)]) resolve(this.#acquire());
    for (const [number, { isBackground }] of this.#reserved) if (isBackground === true) void this.close(number);
    await Promise.all(this.#idle.splice(0).map((connection) => connection.close()));
  }

  /** As `end`, for a caller that is gone: rolls back its transactions too. */
  async abandon(): Promise<void> {
    this.#isAbandoned = true;
    await Promise.all([this.end(), ...[...this.#reserved.keys()].map((number) => this.close(number))]);
  }

  get #connectionsMax(): number {
    return CONNECTIONS_MAX + this.#slots.sharing;
  }

  async #runAutocommit(request: SqlRequest, signal: AbortSignal | undefined): Promise<SqlResponse> {
    const connection = this.#takeIdle() ?? (await this.#acquire(signal));
    try {
      const response = await runOn(connection, request, signal);
      if (!connection.inTransaction) return response;
      throw new SqlError("0A000", "a statement cannot begin a transaction for the ones after it", {
        hint: "The transaction was rolled back. Use sql.transaction(async (sql) => …).",
      });
    } finally {
      if (connection.inTransaction || connection.hasState) await this.#release(connection);
      else this.#putBack(connection);
    }
  }

  /** There is none after `end`. */
  #takeIdle(): SqlConnection | undefined {
    for (let idle = this.#idle.pop(); idle !== undefined; idle = this.#idle.pop()) {
      if (!idle.isBroken) return idle;
      this.#discard(idle);
    }
    return undefined;
  }

  async #acquire(signal?: AbortSignal, isUrgent = false): Promise<SqlConnection> {
    if (this.#isClosed) throw closed();
    const idle = this.#takeIdle();
    if (idle !== undefined) return idle;
    if (this.#count >= this.#connectionsMax + (isUrgent ? SPARE_CONNECTIONS : 0))
      return await new Promise((resolve) => (isUrgent ? this.#urgent : this.#waiting).push(resolve));
    this.#count++;
    try {
      return await this.#connect(signal);
    } catch (error) {
      this.#count--;
      this.#refill();
      throw error;
    }
  }

  /** Never fails: a connection that cannot be reset is closed, which rolls back too. */
  async #release(connection: SqlConnection): Promise<void> {
    if (connection.inTransaction && !connection.isBroken) await this.#reset(connection, "ROLLBACK");
    if (connection.hasState && !connection.isBroken) await this.#reset(connection, "DISCARD ALL");
    this.#putBack(connection);
  }

  #putBack(connection: SqlConnection): void {
    const isClean = !connection.inTransaction && !connection.hasState; // sql-pool/no-shared-state
    if (!isClean || connection.isBroken || this.#isClosed || this.#count > this.#connectionsMax) {
      this.#discard(connection);
      return this.#refill();
    }
    const next = this.#urgent.shift() ?? this.#waiting.shift();
    if (next === undefined) this.#idle.push(connection);
    else next(connection);
  }

  #reset(connection: SqlConnection, text: string): Promise<void> {
    const timer = this.#resetMs === undefined ? undefined : setTimeout(() => connection.cancel(), this.#resetMs);
    const stop = (): void => clearTimeout(timer);
    return connection.run({ text, parameters: undefined }).then(stop, stop);
  }

  /** Lets the next caller replace a connection that is gone. */
  #refill(): void {
    if (this.#urgent.length > 0) this.#urgent.shift()?.(this.#acquire(undefined, true));
    else if (this.#count < this.#connectionsMax) this.#waiting.shift()?.(this.#acquire());
  }

  #discard(connection: SqlConnection): void {
    this.#count--;
    void connection.close();
  }
}

const closed = (): AlthingError => new AlthingError("CLOSED", "Cannot run the statement: close() was called");

const copyInProgress = (): SqlError =>
  new SqlError("55000", "a COPY of this transaction is in progress", {
    hint: "Finish it before the next statement, or run that statement outside the transaction.",
  });

async function takeNotifications(reserved: Reserved): Promise<SqlResponse> {
  if (reserved.inbox === undefined) reserved.connection.deliverTo((reserved.inbox = new NotificationInbox()));
  return { ...EMPTY_RESPONSE, notifications: await reserved.inbox.take() };
}

/** A cancelled COPY must not keep its locks while it waits for the application. */
function untilAborted({ read, write }: CopyData, signal: AbortSignal): CopyData {
  return {
    ...(read === undefined ? {} : { read: () => abortable(read(), signal) }),
    ...(write === undefined ? {} : { write: (chunk: Uint8Array) => abortable(write(chunk), signal) }),
  };
}

function inOrder<T>(reserved: Reserved, work: () => Promise<T>): Promise<T> {
  const result = reserved.last.then(work);
  reserved.last = result.catch(() => undefined); // the caller receives the error
  return result;
}

/** sql-pool/begin-first */
async function runAfter(reserved: Reserved, request: SqlRequest, signal?: AbortSignal): Promise<SqlResponse> {
  const { connection, before } = reserved;
  if (connection.pipelines === true && request.parameters !== undefined) {
    try {
      return await runOn(connection, { ...request, before }, signal);
    } finally {
      if (connection.inTransaction) before.length = 0;
    }
  }
  for (let next = before[0]; next !== undefined; next = before[0]) {
    await runOn(connection, next, signal);
    before.shift();
  }
  return await runOn(connection, { ...request, before: undefined }, signal);
}

function runOn(connection: SqlConnection, request: SqlRequest, signal: AbortSignal | undefined): Promise<SqlResponse> {
  if (signal === undefined) return connection.run(request);
  const cancel = (): void => connection.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  const own = request.copy === undefined ? request : { ...request, copy: untilAborted(request.copy, signal) };
  return connection.run(own, signal).finally(() => signal.removeEventListener("abort", cancel));
}

export function throwIfCancelled(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw cancelledByUser();
}
