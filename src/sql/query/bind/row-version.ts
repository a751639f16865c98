/**
 * The system column `xmin`, for optimistic locking. Rows do not store their writer, so it is a hash of their values.
 *
 * row-version/only-equality. A statement that takes `xmin` for the id of a transaction fails, because it would
 *     silently select the wrong rows.
 */
import { ByteWriter } from "../../../base/bytes.ts";
import { meteredCall } from "../../functions/metered-calls.ts";
import type { Evaluate, ResolvedCall } from "../../functions/resolved-call.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { writePart } from "../../values/stored-value.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { some, variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import type { ScopeTable } from "./scope.ts";

/** Lower values are reserved. */
const FIRST_XID = 3;

const notAnId = (use: string): SqlError =>
  new SqlError("0A000", `${use} is not supported`, {
    detail: "xmin identifies the values of a row, and not the transaction that has written it.",
    hint: "Compare it with an earlier xmin of the same row, or store pg_current_xact_id() in a column.",
  });

/** Null columns do not count, so that adding one changes no version. */
const hashOf =
  (columnTypes: readonly SqlType[]): Evaluate =>
  ({ kernels, types }, key: SqlValue, ...values: readonly SqlValue[]) => {
    if (key === null) return null; // an outer join has found no row
    const out = new ByteWriter();
    for (const [i, type] of columnTypes.entries()) {
      const value = values[i] ?? null;
      if (value !== null) writePart(out.varint(i), value, type, types);
    }
    return Math.max(FIRST_XID, kernels.crc32(out.finish()) >>> 0);
  };

/** It reads every column, and so needs the privileges for all. */
export function rowVersion(binding: Binding, table: ScopeTable, key: Variable): Expression {
  const columns = table.columns.flatMap(({ name, expression }) => (name === "" ? [] : expression));
  for (const column of columns) binding.checkGuards(column);
  const columnTypes = columns.map(({ dataType }) => dataType);
  const info = { name: "xmin", argumentTypes: [key.type, ...columnTypes], resultType: binding.type("xid") };
  const call: ResolvedCall = {
    ...info,
    casts: info.argumentTypes.map(() => undefined),
    isStrict: false,
    volatility: "immutable",
    evaluate: meteredCall({ ...info, isLinear: true }, hashOf(columnTypes)),
  };
  return { type: "call", call, args: [variableOf(key), ...columns], dataType: call.resultType, typmod: -1 };
}

const isRowVersion = (e: Expression): boolean =>
  e.type === "cast" || e.type === "relabel" ? isRowVersion(e.argument) : e.type === "call" && e.call.name === "xmin";

/** row-version/only-equality: rejects `xmin::text::bigint`. */
export function checkVersionCast(e: Expression, to: SqlType): void {
  if ((to.category === "N" || to.name === "xid8") && isRowVersion(e)) throw notAnId("converting xmin to a number");
}

const isTransactionId = (e: Expression): boolean =>
  e.type === "session-call" && /^(txid_current|pg_current_(xact_id|snapshot))/.test(e.call.name);

/** row-version/only-equality: rejects `xmin::text = txid_current()::text`. */
export function checkVersionOperands(left: Expression, right: Expression): void {
  if ((isRowVersion(left) && some(right, isTransactionId)) || (isRowVersion(right) && some(left, isTransactionId)))
    throw notAnId("comparing xmin with the id of a transaction");
}
