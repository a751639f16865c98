/**
 * The fast path for prepared queries that read rows by key from this node. They run in one synchronous step, without a
 * transaction, portal or promise. Most statements of most applications are such point reads, and the regular
 * per-statement overhead is several times the cost of the read.
 * Leaves  everything else to `statement-runner.ts`, which starts over.
 *
 * direct-read/one-snapshot. The rows and the catalog version come from one snapshot. If the plan is for another
 *     version, its rows are discarded.
 */
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { CatalogHeaderRow } from "../execution/checked-statement.ts";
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

export class DirectReads implements StatementReads {
  readonly #service: TransactionService;
  readonly #header: CatalogHeaderRow;
  #version = 0;

  constructor(service: TransactionService, header: CatalogHeaderRow) {
    this.#service = service;
    this.#header = header;
  }

  /**
   * Returns undefined if the fast path does not apply. Throws the query's own errors, such as division by zero; the
   * regular path then fails too and reports the error.
   */
  rows(
    plan: QueryPlan,
    catalog: CatalogVersion,
    environment: SqlEnvironment,
    parameters: readonly SqlValue[],
  ): readonly SqlRow[] | undefined {
    this.#version = catalog.version;
    try {
      const rows = plan.run({ environment, parameters, reads: this, memoryBytesMax: 0, check: bailOut }).next();
      // A batch ends early when the budget is due, so it may not be the whole result.
      return rows instanceof Promise || environment.budget.isDue ? undefined : (rows ?? []);
    } catch (error) {
      if (error === notApplicable) return undefined;
      throw error;
    }
  }

  /** direct-read/one-snapshot */
  get(keys: readonly Uint8Array[]): StoredValues {
    const result = this.#service.readNow?.({ type: "read", keys: [...keys, this.#header.key] });
    if (result?.type !== "values") throw notApplicable;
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
