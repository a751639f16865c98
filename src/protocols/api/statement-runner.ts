/**
 * Runs the statements of one transaction of the JSON API, and converts their results to JSON.
 * Leaves  beginning and ending a transaction to `api.ts` and `transaction-routes.ts`, everything else to `database/`.
 *
 * txn-api/stop-at-failure. A list stops at the first statement that fails. Earlier statements have been executed, later
 *     ones have not.
 * txn-api/response-limit. A response exceeds `RESPONSE_BYTES_MAX` by at most one row of a scan. Gets beyond the limit
 *     are rejected.
 * txn-api/check-holds. The condition of a check still holds at commit: SERIALIZABLE validates the read, and the lower
 *     levels lock the key.
 */

import { keyToJson, valueToJson } from "../../api/keys-json.ts";
import type { ApiStatement, Locking, ResultJson, RowJson, ScanStatement } from "../../api/transactions.ts";
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { AlthingError, type CoreError, isCoreError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { encodeKey, encodeSpan } from "../../database/database-key.ts";
import { DatabaseTransaction, rangeAfter } from "../../database/database-transaction.ts";
import { partsIn } from "../../database/reserved-rows.ts";
import type { StepSuccess, TransactionCalls } from "../../database/transaction-calls.ts";
import { byteValues } from "../../database/value-codec.ts";
import { compareEnds, type KeyRange } from "../../keyspace/key-range.ts";
import type { IsolationLevel, TransactionStep } from "../../txn/transaction-service.ts";
import type { ApiCall } from "./route.ts";

export const RESPONSE_BYTES_MAX: number = 16 * 1024 * 1024;
/** Keys that are read in one call. */
const KEYS_PER_CALL = 32;
/** Rows of a scan without a limit. */
const SCAN_ROWS = 1_000;
/** Rows of a scan's first page. Later pages are larger, as long as their rows are small. */
const PAGE_ROWS = 64;
const PAGE_ROWS_MAX = 1_024;
const PAGE_BYTES = 512 * 1024;

type Of<Type extends ApiStatement["type"]> = Extract<ApiStatement, { readonly type: Type }>;

/** Runs one list at a time. */
export class StatementRunner {
  readonly #calls: TransactionCalls;
  readonly #transaction: DatabaseTransaction<Uint8Array>;
  readonly #level: IsolationLevel;
  readonly #savepoints: { readonly name: string; readonly number: number }[] = [];
  #savepointCount = 0;
  #responseBytes = 0;
  /** The transaction has failed. It can continue only after a rollback to a savepoint. */
  #failure: AlthingError | undefined;

  constructor(calls: TransactionCalls, level: IsolationLevel) {
    this.#calls = calls;
    this.#transaction = new DatabaseTransaction(calls, byteValues);
    this.#level = level;
  }

  /**
   * Returns one result for each statement. Fails with AlthingError: `details.statement` is the index of the statement
   * that failed (txn-api/stop-at-failure), and `details.transaction` the state of the transaction: `open`, `failed`
   * (until it rolls back to a savepoint) or `over`.
   */
  async run(list: readonly ApiStatement[], memory: ApiCall["memory"]): Promise<readonly ResultJson[]> {
    this.#responseBytes = 0;
    const results: ResultJson[] = [];
    while (results.length < list.length) {
      try {
        const next = await this.#next(list, results.length);
        memory?.reserve(this.#responseBytes);
        results.push(...next);
      } catch (error) {
        throw isCoreError(error) ? this.#failed(error, results.length) : error;
      }
    }
    return results;
  }

  /** txn-api/stop-at-failure */
  #failed(cause: CoreError, statement: number): AlthingError {
    const hasEnded = this.#calls.causeOf(undefined) !== undefined;
    if (hasEnded || this.#calls.causeOf(cause) !== undefined) this.#failure = cause;
    const transaction = hasEnded ? "over" : this.#failure === undefined ? "open" : "failed";
    return new AlthingError(cause.code, cause.message, {
      details: { ...cause.details, statement, transaction },
      cause,
    });
  }

  /** The results of the statement at `from`, and of later ones that can be run in the same call. */
  async #next(list: readonly ApiStatement[], from: number): Promise<readonly ResultJson[]> {
    const current = list[from];
    if (this.#failure !== undefined && current?.type !== "roll-back-to") throw this.#failure;
    switch (current?.type) {
      case undefined:
        return [];
      case "get":
        return await this.#get(getsFrom(list, from));
      case "scan":
        return [await this.#scan(current)];
      case "put":
        this.#transaction.put(current.key, current.value);
        return DONE;
      case "delete":
        this.#transaction.delete(current.key);
        return DONE;
      case "insert":
        await this.#transaction.insert(current.key, current.value);
        return DONE;
      case "check":
        await this.#check(current);
        return DONE;
      case "savepoint": {
        const number = ++this.#savepointCount;
        await this.#step("begin a savepoint", { type: "savepoint", number });
        this.#savepoints.push({ name: current.name, number });
        return DONE;
      }
      case "release":
      case "roll-back-to":
        await this.#endSavepoint(current.type, current.name);
        return DONE;
    }
  }

  async #endSavepoint(type: "release" | "roll-back-to", name: string): Promise<void> {
    const index = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
    const savepoint = this.#savepoints[index];
    if (savepoint === undefined) {
      throw new AlthingError("NOT_FOUND", `Cannot find the savepoint ${name}: it was not begun, or was released`);
    }
    const operation = type === "release" ? "release a savepoint" : "roll back to a savepoint";
    await this.#step(operation, { type, number: savepoint.number });
    this.#failure = undefined;
    this.#savepoints.length = type === "release" ? index : index + 1;
  }

  async #get(gets: readonly Of<"get">[]): Promise<readonly ResultJson[]> {
    const keys = gets.map(({ key }) => key);
    const values = await this.#transaction.getMany(keys, lockOf(gets[0]));
    for (const value of values) this.#responseBytes += value?.length ?? 0;
    if (this.#responseBytes > RESPONSE_BYTES_MAX) {
      throw tooLarge(`return more than ${RESPONSE_BYTES_MAX} bytes of values: read fewer keys in one request`);
    }
    return values.map((value) => ({ value: value === undefined ? null : valueToJson(value) }));
  }

  /** txn-api/response-limit */
  async #scan(scan: ScanStatement): Promise<ResultJson> {
    const { limit = SCAN_ROWS, reverse = false } = scan;
    const rows: RowJson[] = [];
    const fullRange = this.#rangeOf(scan);
    const parts = fullRange === undefined ? [] : [...partsIn("application", fullRange, reverse)];
    let range = parts.shift();
    let pageRows = PAGE_ROWS;
    let snapshot: { readonly at?: Timestamp } = {};
    while (range !== undefined && rows.length < limit && this.#responseBytes < RESPONSE_BYTES_MAX) {
      const rowsMax = Math.min(pageRows, limit - rows.length);
      const bytesMax = RESPONSE_BYTES_MAX - this.#responseBytes;
      const step = { type: "scan", range, reverse, limit: rowsMax, bytesMax, ...snapshot, ...lockOf(scan) } as const;
      const result = await this.#step("scan", step);
      const page = result.type === "rows" ? result.rows : [];
      if (result.type === "rows") snapshot = { at: result.at }; // all pages read one snapshot
      const before = this.#responseBytes;
      for (const [key, value] of page) {
        rows.push({ key: keyToJson(key), value: valueToJson(value) });
        this.#responseBytes += key.length + value.length;
      }
      const last = page.at(-1)?.[0];
      const isLast = page.length < rowsMax && (result.type !== "rows" || result.isTruncated !== true);
      range = last === undefined || isLast ? undefined : this.#after(range, last, reverse);
      range ??= parts.shift();
      if (this.#responseBytes - before < PAGE_BYTES) pageRows = Math.min(2 * pageRows, PAGE_ROWS_MAX);
    }
    return { rows, more: range !== undefined };
  }

  #rangeOf({ prefix, from, to, after, reverse = false }: ScanStatement): KeyRange | undefined {
    const { keyBytesMax } = this.#calls.limits;
    const span = {
      ...(prefix === undefined ? {} : { prefix }),
      ...(from === undefined ? {} : { from }),
      ...(to === undefined ? {} : { to }),
    };
    const range = encodeSpan("scan", span, keyBytesMax);
    return after === undefined ? range : this.#after(range, encodeKey("scan", after, keyBytesMax), reverse);
  }

  /** The rest of a range after `key`, in the direction of the scan. */
  #after({ from, to }: KeyRange, key: Uint8Array, reverse: boolean): KeyRange | undefined {
    if (reverse) return { from, to: compareEnds(key, to) < 0 ? key : to };
    const next = rangeAfter(key, to)?.from;
    return next === undefined ? undefined : { from: compareBytes(next, from) > 0 ? next : from, to };
  }

  async #check({ key, value, exists }: Of<"check">): Promise<void> {
    if ((value === undefined) === (exists === undefined)) {
      throw new AlthingError("REQUEST_INVALID", "Cannot check: specify either value or exists");
    }
    // txn-api/check-holds
    const found = await this.#transaction.get(key, this.#level === "serializable" ? {} : { lock: "update" });
    const doesExist = found !== undefined;
    if (value === undefined ? doesExist === exists : doesExist && equalBytes(found, value)) return;
    const other = value === undefined ? "the key exists" : "the key has another value";
    throw new AlthingError("CHECK_FAILED", `Cannot continue: ${doesExist ? other : "the key does not exist"}`);
  }

  #step(operation: string, step: TransactionStep): Promise<StepSuccess> {
    return this.#calls.call(
      operation,
      () => step,
      (result) => result,
    );
  }
}

const DONE: readonly ResultJson[] = [{}];

/** Consecutive gets with the same lock are run in one call. */
function getsFrom(list: readonly ApiStatement[], from: number): readonly Of<"get">[] {
  const gets: Of<"get">[] = [];
  for (const current of list.slice(from, from + KEYS_PER_CALL)) {
    const [first] = gets;
    const isBatchable =
      current.type === "get" &&
      (first === undefined || (current.lock === first.lock && current.waitMs === first.waitMs));
    if (!isBatchable) break;
    gets.push(current);
  }
  return gets;
}

function lockOf(statement: Locking | undefined): Locking {
  const { lock, waitMs } = statement ?? {};
  return { ...(lock === undefined ? {} : { lock }), ...(waitMs === undefined ? {} : { waitMs }) };
}

const tooLarge = (what: string): AlthingError => new AlthingError("REQUEST_TOO_LARGE", `Cannot ${what}`);
