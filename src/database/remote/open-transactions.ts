/**
 * Transactions that clients in other processes have open on this node: one table for all protocols.
 * Owns    the limit on their number, the idle timeout, handles, and the recent transaction outcomes.
 * Leaves  requests and responses to the protocols: `transaction-sessions.ts` for the binary calls of `althing/client`,
 *         `protocols/api/transaction-routes.ts` for JSON.
 * Source  Gray & Cheriton 1989, "Leases" (a grant expires automatically when its client is unresponsive).
 *
 * open-txn/bounded. At most `openMax` transactions are open, across all protocols, and each user has a share of them.
 * open-txn/charged-memory. What a transaction holds between its requests is charged to its user, unless it is small.
 *     Above the user's share the transaction is rolled back.
 * open-txn/idle-timeout. A transaction whose client sends nothing for the idle timeout is rolled back, so a client that
 *     vanishes leaves no lock behind. `althing/client` sends a heartbeat every 3 s, so its transactions stay open while
 *     the application runs. The timeout is suspended while a request of the transaction executes.
 * open-txn/one-request. A transaction has one request at a time. A concurrent one is rejected and changes nothing.
 * open-txn/outcome-retained. The node retains the outcomes of its latest transactions. A client whose connection broke
 *     can retry its request and learns the outcome.
 * open-txn/one-protocol. A handle is valid only in the protocol that began the transaction.
 * open-txn/owned. A handle is valid only for the client that began the transaction, and the transaction is rolled back
 *     when that client loses a permission. The protocols enforce both through `TransactionOwner`.
 * open-txn/close. After `close` no transaction begins. Idle ones are rolled back immediately, the others when their
 *     request is done.
 */

import { AlthingError } from "../../base/errors.ts";
import { type Account, Holding, Resource, userAccount } from "../../base/ledger.ts";
import type { Clock, Timer } from "../../ports/clock.ts";

export interface OpenTransactionsOptions {
  readonly clock: Clock;
  readonly openMax: number;
  /** The idle timeout of a transaction that does not set its own. Default 10 s. */
  readonly idleMs?: number;
  /** That of another table, which then shares its limit with this one. Default: a new one, of `openMax`. */
  readonly resource?: Resource | undefined;
}

/** More than three client heartbeat intervals, so a late heartbeat ends no transaction. */
const IDLE_MS = 10_000;
/** open-txn/outcome-retained: the number of outcomes retained per protocol. */
const ENDED_MAX = 10_000;
/** open-txn/charged-memory. The limit on open transactions bounds smaller amounts. */
const CHARGED_BYTES_MIN = 64 * 1024;
/** The account of the application that embeds the node. */
const EMBEDDER = userAccount("(node)");

export class OpenTransactions {
  readonly clock: Clock;
  readonly idleMs: number;
  readonly resource: Resource;
  readonly #protocols: { rollBackIdle(): void }[] = [];
  #isDraining = false;
  #isClosed = false;

  constructor({ clock, openMax, idleMs = IDLE_MS, resource }: OpenTransactionsOptions) {
    this.clock = clock;
    this.idleMs = idleMs;
    this.resource =
      resource ??
      new Resource({
        name: "open_transactions",
        unit: "open transactions",
        max: openMax,
        setting: "limits.openTransactionsMax",
        next: "try again when one has ended",
      });
  }

  /** Open transactions of all protocols. */
  get size(): number {
    return this.resource.used;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Creates the part of the table for one protocol, with its own handles (open-txn/one-protocol).
   * `memory`: open-txn/charged-memory. Default: nothing is charged.
   */
  addProtocol<Transaction extends OpenTransaction<Outcome>, Outcome>(
    memory?: Resource,
  ): ProtocolTransactions<Transaction, Outcome> {
    const added = new ProtocolTransactions<Transaction, Outcome>(this, memory);
    this.#protocols.push(added);
    return added;
  }

  /** open-txn/bounded, open-txn/close. Fails with AlthingError GROUP_OVERLOADED, CLOSED. */
  acquire(account: Account): void {
    if (this.#isDraining) throw new AlthingError("CLOSED", "Cannot begin a transaction: the node is shutting down");
    this.resource.acquire(account, 1, "begin a transaction");
  }

  /** Runs a whole transaction within one request, without a handle. Fails as `acquire` and `work` do. */
  async within<R>(work: () => Promise<R>, account: Account = EMBEDDER): Promise<R> {
    this.acquire(account);
    try {
      return await work();
    } finally {
      this.resource.release(account);
    }
  }

  /** Before `close`: no transaction begins any more, and the open ones continue. */
  drain(): void {
    this.#isDraining = true;
  }

  /** open-txn/close */
  close(): void {
    this.drain();
    this.#isClosed = true;
    for (const protocol of this.#protocols) protocol.rollBackIdle();
  }
}

/** open-txn/owned */
export interface TransactionOwner {
  /** Equal for clients that may use each other's transactions. */
  readonly name: string;
  readonly account: Account;
  /** Calls `onRevoked` once if the client loses a permission. Returns a function that unsubscribes. */
  watch(onRevoked: () => void): () => void;
}

/** open-txn/owned: the name of a transaction in the table. */
export const ownedHandle = (owner: TransactionOwner | undefined, handle: string): string =>
  `${owner?.name ?? ""}\n${handle}`;

/** open-txn/charged-memory: an estimate, because a transaction flushes its writes at a quarter of the limit. */
export const bufferedBytes = (writtenBytes: number, limits: { readonly transactionBytesMax: number }): number =>
  Math.min(writtenBytes, limits.transactionBytesMax / 4);

/** A protocol's state for one open transaction. `Outcome` is the outcome that it retains afterwards. */
export interface OpenTransaction<Outcome> {
  /** Rolls the transaction back. `isBusy`: a request is executing, and will fail. */
  rollBack(isBusy: boolean): Outcome;
  /** Called once when the transaction has ended, for any reason. */
  onEnd?: (() => void) | undefined;
}

interface BeginOptions {
  readonly account?: Account | undefined;
  readonly idleMs?: number | undefined;
}

interface Entry<Transaction> {
  readonly account: Account;
  readonly transaction: Transaction;
  readonly idleMs: number;
  isBusy: boolean;
  /** The idle timeout; it does not run while `isBusy`. */
  timer: Timer | undefined;
  /** open-txn/charged-memory */
  held: Holding | undefined;
}

export class ProtocolTransactions<Transaction extends OpenTransaction<Outcome>, Outcome> {
  readonly #all: OpenTransactions;
  readonly #memory: Resource | undefined;
  readonly #open = new Map<string, Entry<Transaction>>();
  /** The oldest first. */
  readonly #ended = new Map<string, Outcome>();
  /** Kept open, because a new iterator would skip thousands of deleted entries first. */
  #oldestEnded: MapIterator<string> | undefined;

  constructor(all: OpenTransactions, memory: Resource | undefined) {
    this.#all = all;
    this.#memory = memory;
  }

  get size(): number {
    return this.#open.size;
  }

  /** Fails with AlthingError as `OpenTransactions.acquire` and `begin` do; no transaction is open then. */
  begin(handle: string, begin: () => Transaction, options: BeginOptions = {}): Transaction {
    const { account = EMBEDDER, idleMs = this.#all.idleMs } = options;
    this.#all.acquire(account);
    let entry: Entry<Transaction>;
    try {
      entry = { account, transaction: begin(), idleMs, isBusy: false, timer: undefined, held: undefined };
    } catch (error) {
      this.#all.resource.release(account);
      throw error;
    }
    this.#open.set(handle, entry);
    this.#startIdleTimeout(handle, entry);
    return entry.transaction;
  }

  get(handle: string): Transaction | undefined {
    return this.#open.get(handle)?.transaction;
  }

  /** open-txn/outcome-retained. Undefined: the transaction is open, or unknown. */
  outcomeOf(handle: string): Outcome | undefined {
    return this.#ended.get(handle);
  }

  /** Executes one request. Throws NOT_FOUND, or CONFLICT (open-txn/one-request), before it calls `work`. */
  use<R>(handle: string, work: (transaction: Transaction) => Promise<R>): Promise<R> {
    const entry = this.#open.get(handle);
    if (entry === undefined) throw this.#notFound(handle);
    if (entry.isBusy) {
      const why = "another of its requests is in progress; wait for that response";
      throw new AlthingError("CONFLICT", `Cannot use the transaction now: ${why}`);
    }
    entry.isBusy = true;
    entry.timer?.cancel();
    return this.#execute(handle, entry, work);
  }

  /** open-txn/charged-memory: after a request, the transaction holds `bytes`. Throws GROUP_OVERLOADED. */
  hold(handle: string, bytes: number): void {
    const entry = this.#open.get(handle);
    if (entry === undefined || this.#memory === undefined) return;
    const grows = bytes > (entry.held?.used ?? 0);
    entry.held?.close();
    if (bytes < CHARGED_BYTES_MIN) return;
    if (grows && !this.#memory.admits(entry.account)) {
      this.end(handle, entry.transaction.rollBack(false));
      const { message, details } = this.#memory.rejection(
        entry.account,
        "continue the transaction, which was rolled back",
      );
      throw new AlthingError("GROUP_OVERLOADED", message, { details: { ...details, transaction: "over" } });
    }
    entry.held ??= new Holding(this.#memory, entry.account);
    entry.held.charge(bytes);
  }

  heartbeat(handle: string): void {
    const entry = this.#open.get(handle);
    if (entry !== undefined && !entry.isBusy) this.#startIdleTimeout(handle, entry);
  }

  /** Records that the transaction has ended on its own, for example by committing. */
  end(handle: string, outcome: Outcome): void {
    const entry = this.#open.get(handle);
    if (entry === undefined) return;
    this.#open.delete(handle);
    this.#all.resource.release(entry.account);
    entry.held?.close();
    entry.transaction.onEnd?.();
    entry.timer?.cancel();
    this.#ended.set(handle, outcome);
    if (this.#ended.size <= ENDED_MAX) return;
    const { value: oldest } = (this.#oldestEnded ??= this.#ended.keys()).next();
    if (oldest !== undefined) this.#ended.delete(oldest);
  }

  /** Does nothing if the transaction has ended. */
  rollBack(handle: string): void {
    const entry = this.#open.get(handle);
    if (entry !== undefined) this.end(handle, entry.transaction.rollBack(entry.isBusy));
  }

  rollBackIdle(): void {
    for (const [handle, { isBusy }] of [...this.#open]) if (!isBusy) this.rollBack(handle);
  }

  async #execute<R>(
    handle: string,
    entry: Entry<Transaction>,
    work: (transaction: Transaction) => Promise<R>,
  ): Promise<R> {
    try {
      return await work(entry.transaction);
    } finally {
      entry.isBusy = false;
      if (this.#all.isClosed) this.rollBack(handle);
      else if (this.#open.get(handle) === entry) this.#startIdleTimeout(handle, entry);
    }
  }

  /** open-txn/idle-timeout */
  #startIdleTimeout(handle: string, entry: Entry<Transaction>): void {
    entry.timer?.cancel();
    entry.timer = this.#all.clock.timer(entry.idleMs, () => this.rollBack(handle));
  }

  #notFound(handle: string): AlthingError {
    const why = this.#ended.has(handle)
      ? "it has ended; a transaction whose client is unresponsive for its idle timeout is rolled back"
      : "no transaction with this handle is open on this node; send all requests to the node where it began";
    return new AlthingError("NOT_FOUND", `Cannot find the transaction: ${why}`);
  }
}
