/**
 * Transactions on an in-memory database, for application tests: `openDatabase(new MemoryTransactions(), …)`. It behaves
 * like a cluster, including conflicts. It is meant for a few thousand rows, because a scan sorts all of them.
 * Source  Kung & Robinson 1981 (On Optimistic Methods for Concurrency Control), with the whole database as the read
 *         set: a transaction that has read commits only if no other one has committed since.
 */
import { timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import { keyName, keyOfName } from "../txn/key-name.ts";
import type {
  PlainTransaction,
  PlainTransactionOptions,
  PlainWrite,
  Row,
  StatementResult,
  StepResult,
  TransactionOutcome,
  TransactionService,
  TransactionStep,
} from "../txn/transaction-service.ts";
import { defaultTxnLimits } from "../txn/txn-limits.ts";

/** By key name. A commit replaces the map, so a reference to it is a snapshot. */
type Rows = ReadonlyMap<string, Uint8Array>;

interface Committed {
  readonly rows: Rows;
  /** The number of commits so far. */
  readonly at: number;
}

export class MemoryTransactions implements TransactionService {
  readonly limits: TransactionService["limits"] = defaultTxnLimits;
  #last: Committed = { rows: new Map(), at: 1 };

  begin({ readBefore }: Partial<PlainTransactionOptions> = {}): PlainTransaction {
    const store: Store = {
      last: () => this.#last,
      commit: (rows) => {
        this.#last = { rows, at: this.#last.at + 1 };
      },
    };
    return new MemoryTransaction(store, readBefore?.at);
  }
}

interface Store {
  last(): Committed;
  commit(rows: Rows): void;
}

interface Savepoint {
  readonly number: number;
  readonly rows: Rows;
}

class MemoryTransaction implements PlainTransaction {
  readonly #store: Store;
  readonly #readAt: number | undefined;
  /** The snapshot taken by the first step. */
  #snapshot: Committed | undefined;
  #rows = new Map<string, Uint8Array>();
  #savepoints: readonly Savepoint[] = [];
  #isEnded = false;

  /** `readAt`: the transaction counts as having read everything at that timestamp. */
  constructor(store: Store, readAt?: number) {
    this.#store = store;
    this.#readAt = readAt;
  }

  async run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    await Promise.resolve();
    if (this.#isEnded) return { type: "rejected", why: "the transaction has ended" };
    if (this.#snapshot === undefined) {
      this.#snapshot = this.#store.last();
      this.#rows = new Map(this.#snapshot.rows);
    }
    apply(this.#rows, writes);
    return this.#step(step, this.#snapshot.at);
  }

  async commit(writes: readonly PlainWrite[]): Promise<TransactionOutcome> {
    await Promise.resolve();
    if (this.#isEnded) return { type: "aborted", why: { type: "rollback" } };
    this.#isEnded = true;
    const last = this.#store.last();
    if (this.#readAt !== undefined && this.#readAt !== last.at) return { type: "retry", why: "changed" };
    const rows = this.#snapshot === undefined ? new Map(last.rows) : this.#rows;
    apply(rows, writes);
    const seen = this.#snapshot ?? last;
    if (isSame(rows, seen.rows)) return { type: "committed", at: timestamp(seen.at) };
    if (seen.at !== last.at) return { type: "retry", why: "changed" };
    this.#store.commit(rows);
    return { type: "committed", at: timestamp(this.#store.last().at) };
  }

  abort(): void {
    this.#isEnded = true;
  }

  #step(step: TransactionStep, at: number): StepResult {
    switch (step.type) {
      case "savepoint":
        this.#savepoints = [...this.#savepoints, { number: step.number, rows: new Map(this.#rows) }];
        return { type: "done" };
      case "release":
        this.#savepoints = this.#savepoints.filter(({ number }) => number < step.number);
        return { type: "done" };
      case "roll-back-to": {
        this.#savepoints = this.#savepoints.filter(({ number }) => number <= step.number);
        this.#rows = new Map(this.#savepoints.at(-1)?.rows);
        return { type: "done" };
      }
      case "read":
        return { type: "values", values: step.keys.map((key) => this.#rows.get(keyName(key))) };
      case "scan": {
        const found = between(this.#rows, step.range);
        const rows = (step.reverse ? found.reverse() : found).slice(0, step.limit);
        return { type: "rows", rows, at: timestamp(at) };
      }
      case "lease":
      case "locked-read":
        return { type: "declined" };
      case "scan-ranges":
        return { type: "pages", pages: step.scans.map(() => undefined), at: timestamp(at) };
      case "compute":
        return { type: "computed", page: undefined };
      case "lock":
        return { type: "locked" }; // the second transaction to commit gets the conflict
      case "lock-rows":
        return { type: "row-locks", states: step.keys.map(() => "locked") };
      case "ingest":
      case "undo-writes":
        return { type: "rejected", why: "an in-memory database has no provisional runs" };
      case "write":
        return this.#write(step.writes);
    }
  }

  #write(writes: Extract<TransactionStep, { readonly type: "write" }>["writes"]): StatementResult {
    const existing = writes.find(({ key, ifAbsent }) => ifAbsent === true && this.#rows.has(keyName(key)));
    if (existing !== undefined) return { type: "exists", key: existing.key };
    apply(this.#rows, writes);
    return { type: "written" };
  }
}

function apply(rows: Map<string, Uint8Array>, writes: readonly PlainWrite[]): void {
  for (const { key, value } of writes) {
    if (value === undefined) rows.delete(keyName(key));
    else rows.set(keyName(key), value);
  }
}

/** Values are never changed in place, so the same value is the same object. */
function isSame(rows: Rows, before: Rows): boolean {
  return rows.size === before.size && [...rows].every(([name, value]) => before.get(name) === value);
}

function between(rows: Rows, { from, to }: KeyRange): Row[] {
  const first = keyName(from);
  const end = to === undefined ? undefined : keyName(to);
  const names = [...rows.keys()].filter((name) => name >= first && (end === undefined || name < end)).sort();
  return names.map((name) => [keyOfName(name), rows.get(name) ?? new Uint8Array()]);
}
