/** The system columns `ctid` and `tableoid`, which derive from the key of the row, and `xmin`. */
import { tableOfStorage } from "../../catalog/catalog-indexes.ts";
import { spansTables } from "../../catalog/inheritance.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { storageOfKey } from "../../storage/row-keys.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { rowVersion } from "./row-version.ts";
import type { ScopeColumn, ScopeTable } from "./scope.ts";

/** Whether a part of a parse tree may name one. */
export const mayNameSystemColumn = (tree: unknown): boolean =>
  /"sval":"(ctid|tableoid|xmin)"/.test(JSON.stringify(tree));

/** Returns the column, if the name is that of a system column and the item is a table. */
export function systemColumnsNamed(binding: Binding, table: ScopeTable, name: string): readonly ScopeColumn[] {
  const { relation, presence: key, stored } = table;
  if (relation === undefined || key === undefined) return [];
  if (name === "xmin") return stored === undefined ? [] : [{ name, expression: rowVersion(binding, table, stored) }];
  if (name !== "ctid" && name !== "tableoid") return [];
  const { catalog } = binding;
  const resultType = binding.type(name === "ctid" ? "tid" : "oid");
  const oidOf = (bytes: Uint8Array): number =>
    ((spansTables(relation) ? tableOfStorage(catalog, storageOfKey(bytes)) : undefined) ?? relation).oid;
  const call: ResolvedCall = {
    name,
    casts: [undefined],
    argumentTypes: [key.type],
    resultType,
    isStrict: true,
    volatility: "immutable",
    evaluate: (_, bytes: Uint8Array) => (name === "ctid" ? bytes : oidOf(bytes)),
  };
  const expression: Expression = { type: "call", call, args: [variableOf(key)], dataType: resultType, typmod: -1 };
  return [{ name, expression }];
}
