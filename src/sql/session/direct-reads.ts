/**
 * Prepared queries that read rows by their keys and find them on this node. They are answered in one synchronous step, without a transaction, a portal or a
 * promise: most statements of most applications are of this kind, and what surrounds a statement costs several times as much as the read.
 * Leaves  everything else to `statement-runner.ts`, which begins from the start.
 *
 * E1. The rows and the version of the catalog come from one snapshot. If the plan is not for this version, nobody sees its rows.
 */
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { QueryPlan } from "../query/query-plan.ts";
import type { StatementReads, StoredValues } from "../storage/statement-reads.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { CatalogHeaderRow } from "../execution/checked-statement.ts";

/** Thrown again and again, so it has no trace of its own. */
const notHere = new Error("The rows have to be asked for");

/** A run checks when it has worked for a whole turn, and here it could not pause. */
function leave(): never {
  throw notHere;
}

export class DirectReads implements StatementReads {
  readonly #service: TransactionService;
  readonly #header: CatalogHeaderRow;
  #version = 0;

  constructor(service: TransactionService, header: CatalogHeaderRow) {
    this.#service = service;
    this.#header = header;
  }

  /** undefined: not in this way. Fails as the query does, for example with a division by zero; the usual way fails too then, and reports it. */
  rows(
    plan: QueryPlan,
    catalog: CatalogVersion,
    environment: SqlEnvironment,
    parameters: readonly SqlValue[],
  ): readonly SqlRow[] | undefined {
    this.#version = catalog.version;
    try {
      const rows = plan.run({ environment, parameters, reads: this, memoryBytesMax: 0, check: leave }).next();
      // A batch ends early when the budget is due, so it may not be the whole result.
      return rows instanceof Promise || environment.budget.isDue ? undefined : (rows ?? []);
    } catch (error) {
      if (error === notHere) return undefined;
      throw error;
    }
  }

  /** E1 */
  get(keys: readonly Uint8Array[]): StoredValues {
    const answer = this.#service.readNow?.({ type: "read", keys: [...keys, this.#header.key] });
    if (answer?.type !== "values") throw notHere;
    const header = answer.values[keys.length];
    if (header === undefined || this.#header.versionIn(header) !== this.#version) throw notHere;
    return answer.values.slice(0, keys.length);
  }

  /** Direct plans do not scan. */
  scan(): never {
    throw notHere;
  }
}
