/** `WHERE CURRENT OF c` compares the `ctid` of the target with that of the cursor's current row. */
import type { CurrentOfExpr } from "@pgsql/types";
import { notSupported, SqlError } from "../../sql-error.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { constantOf } from "../bound/expression.ts";
import type { SessionFunction } from "../query-plan.ts";
import type { Binding } from "./binding.ts";
import { operation } from "./operations.ts";
import type { NameScope } from "./scope.ts";
import { systemColumnsNamed } from "./system-columns.ts";

/** The grammar allows it only in UPDATE and DELETE, whose target is the first table. */
export function bindCurrentOf(
  binding: Binding,
  scope: NameScope,
  { cursor_name: name = "" }: CurrentOfExpr,
): Expression {
  const [target] = scope.tables;
  const [table, ctid] = [target?.relation, target && systemColumnsNamed(binding, target, "ctid")[0]];
  if (table === undefined || ctid === undefined) throw notSupported("WHERE CURRENT OF on a view");
  const variable = binding.variables?.find(binding, [name], true);
  const cursor = variable?.dataType.name === "refcursor" ? variable : constantOf(name, binding.type("text"));
  const dataType = ctid.expression.dataType;
  const call: SessionFunction = {
    name: `current_of_${table.oid}`,
    argumentTypes: [cursor.dataType],
    resultType: dataType,
    isStrict: false,
    evaluate(execution, value) {
      if (typeof value !== "string") throw new SqlError("34000", `cursor variable "${name}" is null`);
      return execution.currentKey?.(value, table) ?? null;
    },
  };
  binding.usesSession = true;
  const key: Expression = { type: "session-call", call, args: [cursor], dataType, typmod: -1 };
  return operation(binding, "pg_catalog.=", ctid.expression, key, undefined);
}
