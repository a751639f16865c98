/**
 * MERGE. Like UPDATE, it locks the rows that it changes, and is retried if one has changed since its snapshot. So its
 * join and its WHEN conditions always see the version of a row that it replaces.
 * Source  PostgreSQL 17, the page on MERGE.
 */

import type { MergeStmt } from "@pgsql/types";
import { keyName } from "../../txn/key-name.ts";
import type { ChangeBinding } from "../query/change-rows.ts";
import { type MergeClause, type MergeRows, OPERATIONS, planMergeRows } from "../query/merge-rows.ts";
import { withPolicyCheck } from "../query/policy-checks.ts";
import { type PlanContext, rowChanged } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { type ChangeExecution, changing } from "./change-execution.ts";
import { ColumnDefaults } from "./column-defaults.ts";
import { spillWrites } from "./large-writes.ts";
import { checkNotNested } from "./nested-changes.ts";
import { rowCompletion } from "./plan-insert.ts";
import { assignedKeys, assignedNames, assignments, defaultsOf } from "./plan-update.ts";
import type { ChangeRun, PlannedChange } from "./planned-change.ts";
import { withStatementTriggers } from "./relation-triggers.ts";
import { TableWriter } from "./table-writer.ts";
import { keyOfTarget, storedOfTarget } from "./target-change.ts";

/** The approximate memory of a changed row's key, besides its bytes. */
const KEY_BYTES = 60;

interface PlannedClause extends Pick<MergeClause, "match" | "condition" | "operation" | "checkWritten"> {
  /** The lock that the target row needs. */
  readonly strength?: "update" | "no-key-update";
  /** Returns the row that it has written or deleted, unless a trigger has skipped it. Absent for DO NOTHING. */
  readonly apply?: (row: SqlRow, execution: ChangeExecution) => Promise<SqlRow | undefined>;
}

export function planMerge(statement: MergeStmt, change: ChangeBinding, context: PlanContext): PlannedChange {
  const source = planMergeRows(statement, change);
  const { table } = source;
  const assigned = source.clauses.flatMap((it) => (it.operation === "UPDATE" ? it.targetList : []));
  const writer = new TableWriter(context, table, assignedNames(change, table, assigned));
  const clauses = source.clauses.map((clause) => ({ ...clause, ...planAction(clause, writer, context) }));
  const operations = OPERATIONS.filter((operation) => source.clauses.some((clause) => clause.operation === operation));
  return {
    table,
    columns: source.returning?.columns,
    description: { title: `Merge on ${table.name}`, source: source.operator },
    run: withStatementTriggers(writer.triggers, operations, (execution, emit) =>
      new Merge(writer, clauses, source, changing(execution)).run(emit),
    ),
  };
}

function planAction(
  clause: MergeClause,
  writer: TableWriter,
  context: PlanContext,
): Pick<PlannedClause, "strength" | "apply"> {
  const oldRow = (row: SqlRow): SqlRow => row.slice(2, 2 + writer.table.columns.length);
  switch (clause.operation) {
    case "NOTHING":
      return {};
    case "INSERT": {
      const complete = withPolicyCheck(
        clause.checkNew,
        rowCompletion(writer, clause.columns, clause.override, context, {
          defaults: new ColumnDefaults(context, clause.withDefaults),
        }),
      );
      return {
        async apply(row, execution) {
          const values = await complete((await clause.evaluate(row, execution)) ?? [], execution);
          if (values !== undefined) await writer.insert(values, execution);
          return values;
        },
      };
    }
    case "UPDATE": {
      const defaults = defaultsOf({ table: clause.withDefaults }, clause.assigned, context);
      const assign = withPolicyCheck(clause.checkNew, assignments(writer, clause.assigned, context, { defaults }));
      return {
        strength: assignedKeys(writer, clause.assigned).length > 0 ? "update" : "no-key-update",
        async apply(row, execution) {
          const before = oldRow(row);
          await clause.checkStored?.(before, execution);
          const after = await assign(
            keyOfTarget(row),
            before,
            (await clause.evaluate(row, execution)) ?? [],
            execution,
          );
          if (after === undefined) return undefined;
          await checkNotNested(keyOfTarget(row), storedOfTarget(row), "updated or deleted", execution);
          await writer.update(keyOfTarget(row), storedOfTarget(row), before, after, execution);
          return after;
        },
      };
    }
    case "DELETE":
      return {
        strength: "update",
        async apply(row, execution) {
          await clause.checkStored?.(oldRow(row), execution);
          if ((await writer.beforeDelete(keyOfTarget(row), oldRow(row), execution)) === undefined) return undefined;
          await checkNotNested(keyOfTarget(row), storedOfTarget(row), "updated or deleted", execution);
          await writer.remove(keyOfTarget(row), storedOfTarget(row), oldRow(row), execution);
          return oldRow(row);
        },
      };
  }
}

class Merge {
  readonly #writer: TableWriter;
  readonly #clauses: readonly PlannedClause[];
  readonly #source: MergeRows;
  readonly #execution: ChangeExecution;
  /** The keys of the rows that it has updated or deleted. */
  readonly #changed = new Set<string>();
  #changedBytes = 0;
  #count = 0;

  constructor(writer: TableWriter, clauses: readonly PlannedClause[], source: MergeRows, execution: ChangeExecution) {
    this.#source = source;
    this.#writer = writer;
    this.#clauses = clauses;
    this.#execution = execution;
  }

  /** After a changed row it only locks the remaining ones, so that none of them can cause another retry. */
  async run(emit: Parameters<ChangeRun>[1]): Promise<number> {
    const [source, execution] = [this.#source, this.#execution];
    await execution.session.lockForWrites(source.table);
    const input = source.run(execution);
    let isOutdated = false;
    try {
      for (let rows = await input.next(); rows !== undefined; rows = await input.next()) {
        const chosen: (PlannedClause | undefined)[] = [];
        for (const row of rows) chosen.push(await this.#choose(row));
        for (const strength of ["update", "no-key-update"] as const) {
          const keys = rows.filter((_, i) => chosen[i]?.strength === strength).map(keyOfTarget);
          const states = await execution.session.lockRows(source.table, distinct(keys), strength);
          isOutdated ||= states.includes("changed");
        }
        for (const [i, row] of isOutdated ? [] : rows.entries()) {
          const result = await this.#apply(chosen[i], row);
          if (result !== undefined) await emit([result]);
        }
        execution.check?.();
        await execution.session.spend(rows.length);
      }
    } finally {
      await input.close();
    }
    if (isOutdated) throw rowChanged;
    return this.#count;
  }

  async #choose(row: SqlRow): Promise<PlannedClause | undefined> {
    const match = this.#source.matchOf(row);
    for (const clause of this.#clauses) {
      if (clause.match !== match) continue;
      if (clause.condition === undefined || (await clause.condition.evaluate(row, this.#execution)) === true)
        return clause;
    }
    return undefined;
  }

  /** Returns the row of RETURNING. */
  async #apply(clause: PlannedClause | undefined, row: SqlRow): Promise<SqlRow | undefined> {
    if (clause?.apply === undefined) return undefined;
    const execution = this.#execution;
    const name = clause.operation === "INSERT" ? undefined : keyName(keyOfTarget(row));
    if (
      name !== undefined &&
      (this.#changed.has(name) || (await execution.work.changedRows?.has(keyOfTarget(row))) === true)
    ) {
      throw new SqlError("21000", "MERGE command cannot affect row a second time", {
        hint: "Ensure that not more than one source row matches any one target row.",
      });
    }
    const values = await clause.apply(row, execution);
    if (values === undefined) return undefined;
    await clause.checkWritten?.(values, execution);
    const identity = clause.operation === "DELETE" ? row.slice(0, 2) : [execution.work.lastKey, execution.work.lastRow];
    this.#count++;
    if (name !== undefined) {
      this.#changed.add(name);
      execution.environment.budget.checkCapacity((this.#changedBytes += KEY_BYTES + name.length));
    }
    await spillWrites(this.#writer, execution);
    return await this.#source.returning?.evaluate(
      [...identity, ...values, ...row.slice(2 + values.length), clause.operation],
      execution,
    );
  }
}

const distinct = (keys: readonly Uint8Array[]): readonly Uint8Array[] => [
  ...new Map(keys.map((key) => [keyName(key), key])).values(),
];
