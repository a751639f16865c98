/**
 * ON CONFLICT: the keys of new rows are locked before anything is written, whether they exist or not, so nobody else can insert them meanwhile.
 * Source  PostgreSQL 15, infer_arbiter_indexes() in src/backend/optimizer/util/plancat.c, and its documentation of INSERT.
 */
import type { InferClause, OnConflictClause, RangeVar } from "@pgsql/types";
import { keyName } from "../../txn/key-name.ts";
import type { Index, Table } from "../catalog/relation.ts";
import type { ChangeBinding } from "../query/change-rows.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { SqlRow } from "../session/sql-session.ts";
import { SqlError } from "../sql-error.ts";
import { rowOfEntry } from "../storage/table-entries.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { tableFields } from "./change-work.ts";
import { assignments } from "./plan-update.ts";
import { isKey, type TableWriter } from "./table-writer.ts";

/** Writes the rows, and returns those that were inserted or updated, as they are now. An updated one has its `xmax` behind its columns. */
export type ConflictRun = (rows: readonly SqlRow[], execution: ChangeExecution) => Promise<readonly SqlRow[]>;

export function planConflict(
  clause: OnConflictClause,
  relation: RangeVar,
  change: ChangeBinding,
  writer: TableWriter,
  context: PlanContext,
): ConflictRun {
  const { table } = writer;
  const arbiters = arbitersOf(clause, table, (infer, indexes) => change.inferred(infer, relation, table, indexes));
  if (clause.action !== "ONCONFLICT_UPDATE") {
    return async (rows, execution) => {
      const written: SqlRow[] = [];
      for (const row of rows) {
        if ((await existing(row, arbiters, writer, execution)) !== undefined) continue;
        await writer.insert(row, execution);
        written.push(row);
      }
      return written;
    };
  }
  const update = change.conflict(clause, relation, table);
  const assign = assignments(writer, update.assigned, context);
  const reader = writer.reader();
  return async (rows, execution) => {
    const written: SqlRow[] = [];
    for (const row of rows) {
      const key = await existing(row, arbiters, writer, execution);
      if (key === undefined) {
        execution.work.touched.add(keyName(await writer.insert(row, execution)));
        written.push(row);
        continue;
      }
      if (key === "own" || execution.work.touched.has(keyName(key)) || execution.writes.hasReplaced(key)) {
        throw new SqlError("21000", "ON CONFLICT DO UPDATE command cannot affect row a second time", {
          hint: "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        });
      }
      const [stored] = await execution.writes.getLocked([key], "update");
      if (stored === undefined) throw new SqlError("40001", "could not serialize access due to concurrent delete");
      const before = reader.open(stored).values();
      const values = await update.evaluate([...before, ...row], execution);
      if (values === undefined) continue; // WHERE says no
      const after = await assign(before, values, execution);
      await writer.update(key, before, after, execution);
      execution.work.touched.add(keyName(key));
      written.push([...after, transactionId(execution)]);
    }
    return written;
  };
}

/** The low 31 bits of `txid_current()`, because programs write `xmax::text::int > 0`. Never 0. */
const transactionId = ({ environment }: ChangeExecution): number =>
  Math.max(1, Number(BigInt.asUintN(31, environment.transactionTimestamp)));

/** The key of the row that is in the way. `own`: this statement has just inserted it. */
async function existing(
  row: SqlRow,
  arbiters: readonly Index[],
  writer: TableWriter,
  execution: ChangeExecution,
): Promise<Uint8Array | "own" | undefined> {
  const { table } = writer;
  const deferrable = arbiters.find(({ isDeferrable }) => isDeferrable === true);
  if (deferrable !== undefined) {
    const message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
    throw new SqlError("55000", message, {
      ...tableFields(table, execution.environment.types),
      constraint: deferrable.name,
    });
  }
  const entries = await writer.everything(row, execution);
  const wanted = entries.filter(({ index, isUnique }) => isUnique && arbiters.some(({ oid }) => oid === index.oid));
  if (wanted.some(({ key }) => execution.work.hasInserted(key))) return "own";
  const found = await execution.writes.getLocked(
    wanted.map(({ key }) => key),
    "update",
  );
  for (const [i, { key, index }] of wanted.entries()) {
    const value = found[i];
    if (value === undefined || execution.writes.hasRemoved(key)) continue;
    return index.storage === table.rows.storage ? key : rowOfEntry(table.rows, value);
  }
  return undefined;
}

function arbitersOf(
  { infer, action }: OnConflictClause,
  table: Table,
  inferred: (infer: InferClause, indexes: readonly Index[]) => readonly Index[],
): readonly Index[] {
  const unique = table.indexes.filter((index) => isKey(index) && index.state !== "delete-only");
  if (infer === undefined) {
    if (action !== "ONCONFLICT_UPDATE") return unique;
    throw new SqlError("42601", "ON CONFLICT DO UPDATE requires inference specification or constraint name", {
      hint: "For example, ON CONFLICT (column_name).",
    });
  }
  if (infer.conname !== undefined) {
    const constraint = table.constraints.find(({ name }) => name === infer.conname);
    const index = unique.find(
      ({ oid }) => constraint !== undefined && "index" in constraint && constraint.index === oid,
    );
    if (index !== undefined) return [index];
    if (constraint !== undefined)
      throw new SqlError("42809", "constraint in ON CONFLICT clause has no associated index");
    throw new SqlError("42704", `constraint "${infer.conname}" for table "${table.name}" does not exist`);
  }
  const found = inferred(
    infer,
    unique.filter(({ state }) => state === "public"),
  );
  if (found.length > 0) return found;
  throw new SqlError("42P10", "there is no unique or exclusion constraint matching the ON CONFLICT specification");
}
