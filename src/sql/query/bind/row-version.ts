/**
 * The system column `xmin`, for optimistic locking. Rows do not store their writer, so it is a checksum of their bytes.
 *
 * row-version/every-update. A stored row counts its updates, so `xmin` changes even if the values stay or return.
 * row-version/only-equality. A statement that takes `xmin` for the id of a transaction fails, because it would
 *     silently select the wrong rows.
 */
import { checkNewerBuiltins } from "../../catalog/newer-builtins.ts";
import { meteredCall } from "../../functions/metered-calls.ts";
import type { Evaluate, ResolvedCall } from "../../functions/resolved-call.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { some, variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import type { ScopeTable } from "./scope.ts";

/** Lower values are reserved. */
const FIRST_XID = 3;

const notAnId = (use: string): SqlError =>
  new SqlError("0A000", `${use} is not supported`, {
    detail: "xmin identifies a version of a row, and not the transaction that has written it.",
    hint: "Compare it with an earlier xmin of the same row, or store pg_current_xact_id() in a column.",
  });

const checksumOf: Evaluate = ({ kernels }, stored: Uint8Array) => Math.max(FIRST_XID, kernels.crc32(stored) >>> 0);

/** It depends on every column, and so needs the privileges for all. */
export function rowVersion(binding: Binding, table: ScopeTable, stored: Variable): Expression {
  checkNewerBuiltins({ hasNewerBuiltins: binding.context.hasNewerBuiltins !== false }, "xmin");
  for (const { name, expression } of table.columns) if (name !== "") binding.checkGuards(expression);
  const info = { name: "xmin", argumentTypes: [stored.type], resultType: binding.type("xid") };
  const call: ResolvedCall = {
    ...info,
    casts: [undefined],
    isStrict: true,
    volatility: "immutable",
    evaluate: meteredCall({ ...info, isLinear: true }, checksumOf),
  };
  return { type: "call", call, args: [variableOf(stored)], dataType: call.resultType, typmod: -1 };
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
