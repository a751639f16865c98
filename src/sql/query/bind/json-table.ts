/**
 * Binds JSON_TABLE: a set function yields the items of its paths, and each column is a query function on one of them.
 * Source  PostgreSQL 17, src/backend/parser/parse_jsontable.c, for the rules and the messages.
 */
import type { JsonFuncExpr, JsonTable, JsonTableColumn, JsonTablePathSpec, Node } from "@pgsql/types";
import { type RowPath, tableRows, variablesOf } from "../../functions/json-queries.ts";
import { meteredRows } from "../../functions/metered-calls.ts";
import type { ResolvedSetCall } from "../../functions/resolved-call.ts";
import { nodesOf } from "../../syntax/node-tag.ts";
import { jsonString } from "../../values/jsonb-text.ts";
import type { JsonPath } from "../../values/jsonpath-tree.ts";
import type { CompositeField } from "../../values/record-type.ts";
import { baseTypeOf, builtinNameOf, type SqlType } from "../../values/sql-type.ts";
import { type Jsonb, SqlRecord } from "../../values/sql-value.ts";
import type { Computed, Expression, QueryNode } from "../bound/bound-tree.ts";
import { constantOf, nullTest, variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { recordOf } from "./coercion.ts";
import { bindValue } from "./json-constructors.ts";
import { behaviorOf, bindPassing, bindPath, queryOf } from "./json-queries.ts";
import { setCall } from "./record-functions.ts";
import type { NameScope } from "./scope.ts";
import { typeOf } from "./type-names.ts";

/** The function that computes a column of this type. */
export function operationOf({ coltype, wrapper, quotes }: JsonTableColumn, type: SqlType): JsonFuncExpr["op"] & string {
  if (coltype === "JTC_EXISTS") return "JSON_EXISTS_OP";
  const base = baseTypeOf(type);
  const isStructured = /^(array|record)$/.test(base.representation) || /^jsonb?$/.test(builtinNameOf(base) ?? "");
  const hasClause = [wrapper, quotes].some((it) => it !== undefined && !it.endsWith("_UNSPEC"));
  return coltype === "JTC_FORMATTED" || isStructured || hasClause ? "JSON_QUERY_OP" : "JSON_VALUE_OP";
}

export const defaultPathOf = ({ name = "" }: JsonTableColumn): string => `$.${jsonString(name)}`;

export function bindJsonTable(binding: Binding, scope: NameScope, table: JsonTable): QueryNode {
  binding.recordNewer("JSON_TABLE");
  const onError = behaviorOf(table.on_error) ?? "EMPTY ARRAY";
  if (onError !== "ERROR" && onError !== "EMPTY ARRAY") {
    const detail = "Only EMPTY [ ARRAY ] or ERROR is allowed in the top-level ON ERROR clause.";
    throw binding.error("42601", "invalid ON ERROR behavior", table.on_error?.location, { detail });
  }
  const document = bindValue(binding, scope, table.context_item, "jsonb");
  const { passed, values } = bindPassing(binding, scope, table.passing);
  // A row begins with the values of PASSING, which are evaluated once.
  const fields: CompositeField[] = passed.map((it) => ({ ...it, typmod: -1 }));
  const columns: (readonly [JsonTableColumn, at: number])[] = [];
  const names = new Set<string>();
  const declare = (name: string | undefined, location: number | undefined): void => {
    if (name === undefined) return;
    if (names.has(name)) throw binding.error("42712", `duplicate JSON_TABLE column or path name: ${name}`, location);
    names.add(name);
  };
  const rowPathOf = (spec: JsonTablePathSpec = {}, list: readonly Node[] = []): RowPath => {
    declare(spec.name, spec.name_location);
    const path = bindPath(binding, scope, spec.string) as Expression & { readonly type: "constant" }; // by the grammar
    const at = fields.length;
    fields.push(...["jsonb", "int4"].map((name) => ({ name, type: binding.type(name), typmod: -1 })));
    const all = nodesOf(list, "JsonTableColumn");
    const [, second] = all.filter(({ coltype }) => coltype === "JTC_FOR_ORDINALITY");
    if (second !== undefined)
      throw binding.error("42601", "only one FOR ORDINALITY column is allowed", second.location);
    for (const column of all.filter(({ coltype }) => coltype !== "JTC_NESTED")) {
      declare(column.name, column.location);
      columns.push([column, at]);
    }
    const inner = all.filter(({ coltype }) => coltype === "JTC_NESTED");
    const nested = inner.map((it) => binding.nested(() => rowPathOf(it.pathspec, it.columns)));
    return { path: path.value as JsonPath, at, nested };
  };
  const root = rowPathOf(table.pathspec, table.columns);

  const record = binding.variable("json_table", recordOf(binding, fields));
  const oids = fields.map(({ type }) => type.oid);
  const rows: ResolvedSetCall["rows"] = function* (environment, value: Jsonb | null, ...given) {
    if (value === null) return;
    const scan = { variables: variablesOf(passed, given, environment), environment, raises: onError === "ERROR" };
    const start = fields.map((_, i) => given[i] ?? null);
    for (const row of tableRows(root, value.root, start, scan)) yield new SqlRecord(row, oids);
  };
  const args = [document, ...values];
  const plain = setCall("json_table", args, record.type, rows);
  const call = { ...plain, rows: meteredRows({ ...plain, isLinear: true }, rows) };
  const functions = [{ call, args, variables: [record], columns: call.columns }];
  const tableName = table.alias?.aliasname ?? "json_table";

  const field = (index: number): Expression => {
    const dataType = (fields[index] as CompositeField).type; // added above
    return { type: "field", argument: variableOf(record), index, dataType, typmod: -1 };
  };
  const passing = { passed, values: passed.map((_, i) => field(i)) };
  const valueOf = (column: JsonTableColumn, at: number): Expression => {
    const { coltype, name = "", typeName = {}, pathspec, format = {}, location = -1, ...clauses } = column;
    if (coltype === "JTC_FOR_ORDINALITY") return field(at + 1);
    const op = operationOf(column, typeOf(binding, typeName).type);
    const literal = pathspec?.string ?? { A_Const: { sval: { sval: defaultPathOf(column) }, location: -1 } };
    const node = { ...clauses, op, column_name: name, output: { typeName, returning: { format } }, location };
    const e = queryOf(binding, scope, node, [field(at), bindPath(binding, scope, literal)], passing);
    if (e.type === "call") return e;
    // A nested path without a match leaves its columns null, whatever their domains allow.
    const missing = {
      when: nullTest(field(at + 1), false, binding.type("bool")),
      result: constantOf(null, e.dataType),
    };
    return { type: "case", branches: [missing], otherwise: e, dataType: e.dataType, typmod: e.typmod };
  };
  const outputs = columns.map(([column, at]): Computed => {
    const expression = valueOf(column, at);
    const variable = binding.variable(column.name ?? "", expression.dataType, expression.typmod, { tableName });
    return { variable, expression };
  });
  return { type: "project", input: { type: "functions", functions, ordinality: undefined, alias: tableName }, outputs };
}
