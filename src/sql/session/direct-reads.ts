/**
 * The fast path for prepared queries that read rows by key. They run without a transaction or portal: in one
 * synchronous step if this node can serve the read alone, and otherwise with one round trip. Most statements of most
 * applications are such point reads, and the regular per-statement overhead is several times the cost of the read.
 * Leaves  everything else to `statement-runner.ts`, which starts over.
 *
 * direct-read/one-snapshot. The rows and the catalog version come from one snapshot. If the plan is for another
 *     version, its rows are discarded.
 */
import { isCoreError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { ReadResponse, TransactionService } from "../../txn/transaction-service.ts";
import type { CatalogLease } from "../catalog/catalog-lease.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { CatalogHeaderRow } from "../execution/catalog-header.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import type { QueryPlan } from "../query/query-plan.ts";
import type { StatementReads, StoredValues } from "../storage/statement-reads.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** Preallocated, to avoid capturing a stack trace on each throw. */
const notApplicable = new Error("The fast path does not apply");

/** Called when a run has used up its time slice. The fast path cannot yield, so it bails out. */
function bailOut(): never {
  throw notApplicable;
}

/** A batch ends early when the budget is due, so it may not be the whole result. */
function wholeResult(batch: readonly SqlRow[] | undefined, { budget }: SqlEnvironment): readonly SqlRow[] | undefined {
  return budget.isDue ? undefined : (batch ?? []);
}

/** The oracle has been retried for a whole call timeout, so its error is final. */
function leaveToRegularPath(error: unknown): undefined {
  if (isCoreError(error)) throw error;
}

export class DirectReads implements StatementReads {
  readonly #service: TransactionService;
  readonly #header: CatalogHeaderRow;
  #version = 0;
  /** The snapshot of a follower read. Undefined: the query takes a new one. */
  #staleAt: Timestamp | undefined;
  /** The running query has sent its read to another node, or waits for a proof of leadership. */
  #isWaiting = false;
  /** sql-session/verified-plan: only a read verifies the catalog version. */
  #isUnverified = false;

  constructor(service: TransactionService, header: CatalogHeaderRow) {
    this.#service = service;
    this.#header = header;
  }

  /**
   * Returns undefined if the fast path does not apply. Throws the query's own errors, such as division by zero; the
   * regular path then fails too and reports the error. A promise fails only if there is no timestamp.
   */
  rows(
    plan: QueryPlan,
    catalog: CatalogVersion,
    environment: SqlEnvironment,
    parameters: readonly SqlValue[],
    staleAt: Timestamp | undefined,
  ): MaybePromise<readonly SqlRow[] | undefined> {
    this.#version = catalog.version;
    this.#staleAt = staleAt;
    this.#isWaiting = false;
    this.#isUnverified = plan.usesCatalog;
    try {
      const rows = plan.run({ environment, parameters, reads: this, memoryBytesMax: 0, check: bailOut }).next();
      if (!(rows instanceof Promise)) return this.#isUnverified ? undefined : wholeResult(rows, environment);
      if (this.#isWaiting) return rows.then((batch) => wholeResult(batch, environment), leaveToRegularPath);
      rows.catch(() => undefined); // its time slice has ended, and the regular path reports any error
      return undefined;
    } catch (error) {
      if (error === notApplicable) return undefined;
      throw error;
    }
  }

  /** direct-read/one-snapshot */
  get(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    const service = this.#service;
    this.#isUnverified = false;
    const [at, held] = [this.#staleAt, this.#header.lease(this.#version)];
    const lease = at === undefined || held?.covers(at) === true ? held : undefined; // it may be newer than the snapshot
    const all = lease === undefined ? [...keys, this.#header.key] : keys;
    const result = service.readNow?.({ type: "read", keys: all, at });
    if (result !== undefined || service.readOnce === undefined) return this.#valuesOf(keys, result, lease);
    this.#isWaiting = true;
    return service.readOnce(all, at).then((later) => this.#valuesOf(keys, later, lease));
  }

  #valuesOf(
    keys: readonly Uint8Array[],
    result: ReadResponse | undefined,
    lease: CatalogLease | undefined,
  ): StoredValues {
    if (result?.type !== "values") throw notApplicable;
    if (lease !== undefined) {
      if (!lease.covers(result.at)) throw notApplicable;
      return result.values;
    }
    const header = result.values[keys.length];
    if (header === undefined || this.#header.versionIn(header) !== this.#version) throw notApplicable;
    return result.values.slice(0, keys.length);
  }

  /** Direct plans do not scan. */
  scan(): never {
    throw notApplicable;
  }

  firstPages(): never {
    throw notApplicable;
  }
}
