/**
 * The history that clients of a transactional store observed: one entry per transaction, with its reads and writes in
 * program order.
 *
 * There are two workloads. In both, each value is written to a key at most once, so every value identifies its writer
 * (Kingsbury & Alvaro 2020, sections 3 and 5):
 * - list-append: each key holds a list. A write appends a value; a read returns the whole list, and so its history.
 * - rw-register: each key holds one value. A write replaces it.
 */
import { assert } from "../../base/assert.ts";

/** A number or a short string. Equal values must be `===`. */
export type TxnValue = number | string;

export type AppendOp =
  | { readonly type: "append"; readonly key: string; readonly value: TxnValue }
  | { readonly type: "read"; readonly key: string; readonly list: readonly TxnValue[] };

export type RegisterOp =
  | { readonly type: "write"; readonly key: string; readonly value: TxnValue }
  /** undefined: the key does not exist. */
  | { readonly type: "read"; readonly key: string; readonly value: TxnValue | undefined };

export interface Transaction<Op> {
  /** The client, as a session: it begins a transaction only after the one before has ended. */
  readonly process: number;
  /** In program order. Reads count only if the transaction committed. */
  readonly operations: readonly Op[];
  readonly outcome: "committed" | "aborted" | "unknown";
  /** Increases over all beginnings and ends of a history. */
  readonly begin: number;
  /** Infinity if the outcome is unknown, because the transaction may still take effect. */
  readonly end: number;
}

/** Records transactions while clients run. With all clients in one thread, the order of events is exact. */
export class TransactionHistory<Op> {
  #order = 0;
  readonly #open = new Map<number, number>();
  readonly #done: Transaction<Op>[] = [];

  /** Records the beginning of a transaction. Returns its id. */
  begin(process: number): number {
    const id = this.#order++;
    this.#open.set(id, process);
    return id;
  }

  /** Records a transaction's end or unknown outcome. `operations`: all of them, with the results of reads. */
  end(id: number, outcome: Transaction<Op>["outcome"], operations: readonly Op[]): void {
    const process = this.#open.get(id);
    assert(process !== undefined, "a transaction can end only once", { id });
    this.#open.delete(id);
    const end = outcome === "unknown" ? Number.POSITIVE_INFINITY : this.#order++;
    this.#done.push({ process, operations, outcome, begin: id, end });
  }

  /** All ended transactions, in the order of their beginnings. Those still open must be ended as unknown first. */
  transactions(): readonly Transaction<Op>[] {
    assert(this.#open.size === 0, "every transaction must have ended, even if only as unknown", {
      open: this.#open.size,
    });
    return this.#done.toSorted((a, b) => a.begin - b.begin);
  }
}

const outcomes: readonly unknown[] = ["committed", "aborted", "unknown"] satisfies Transaction<never>["outcome"][];

/** Throws `RangeError` for an outcome or an operation that a checker would skip, and so accept. */
export function checkTransactions(
  transactions: readonly Transaction<AppendOp | RegisterOp>[],
  writeType: "append" | "write",
): void {
  for (const [i, { outcome, operations }] of transactions.entries()) {
    const invalid = (why: string): RangeError => new RangeError(`Cannot check the history: T${i} ${why}`);
    if (!outcomes.includes(outcome)) throw invalid(`has the outcome ${outcome}, and not one of ${outcomes.join(", ")}`);
    const other = operations.find(({ type }) => type !== "read" && type !== writeType);
    if (other !== undefined) throw invalid(`has an operation of type ${other.type}, and not read or ${writeType}`);
  }
}

/** One operation as text: `append x 3`, `write x 3`, `read x [1, 2]`, `read x nothing`. */
function operationText(operation: AppendOp | RegisterOp): string {
  if (operation.type !== "read") return `${operation.type} ${operation.key} ${operation.value}`;
  if ("list" in operation) return `read ${operation.key} [${operation.list.join(", ")}]`;
  return `read ${operation.key} ${operation.value ?? "nothing"}`;
}

/** One transaction on one line: `client 3, 17–22, committed: read x [1], append y 4`. */
export function transactionText({
  process,
  begin,
  end,
  outcome,
  operations,
}: Transaction<AppendOp | RegisterOp>): string {
  const until = end === Number.POSITIVE_INFINITY ? "" : end;
  return `client ${process}, ${begin}–${until}, ${outcome}: ${operations.map(operationText).join(", ")}`;
}
