/**
 * Binds functions in FROM that return records. A column definition list or a composite type defines the columns:
 *
 *     FROM jsonb_to_recordset('[{"a": 1, "b": "x"}]') AS t(a int, b text)
 *     FROM jsonb_populate_recordset(NULL::users, $1)
 */

import type { Node } from "@pgsql/types";
import { recordOfJson, recordsOfJson } from "../../functions/json-records.ts";
import type { ResolvedSetCall } from "../../functions/resolved-call.ts";
import { notSupported } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import { type CompositeField, isComposite } from "../../values/record-type.ts";
import { baseTypeOf } from "../../values/sql-type.ts";
import type { Jsonb } from "../../values/sql-value.ts";
import type { Computed, Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import { passThrough, variableOf } from "../bound/expression.ts";
import { variablesOf } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import { coerce } from "./coercion.ts";
import { checkedInput, isPopulating } from "./domain-checks.ts";
import { typeOf } from "./type-names.ts";

export function bindRecords(
  binding: Binding,
  name: string,
  args: readonly Expression[],
  definitions: readonly Node[],
  location: number | undefined,
): QueryNode {
  const [json] = args;
  const [, typeName, set] = /^(jsonb?)_to_record(set)?$/.exec(name) ?? [];
  if (typeName === undefined || json === undefined || args.length !== 1) {
    throw notSupported(`a column definition list for the function ${name}`);
  }
  const value = coerce(binding, json, binding.type(typeName));
  if (value === undefined)
    throw binding.error("42883", `function ${name}(${json.dataType.sqlName}) does not exist`, location);
  const fields = definitions.map((node): CompositeField => {
    const definition = as(node, "ColumnDef");
    return { name: definition?.colname ?? "", ...typeOf(binding, definition?.typeName) };
  });
  const record = binding.variable(name, binding.type("record"));
  const columns = [{ name, type: record.type }];
  const call: ResolvedSetCall = {
    name,
    casts: [undefined],
    argumentTypes: [value.dataType],
    resultType: record.type,
    isStrict: false,
    volatility: "stable",
    columns,
    rows: (environment, argument: string | Jsonb | null) => {
      if (set === undefined) return [argument === null ? null : recordOfJson(argument, fields, environment)];
      return argument === null ? [] : recordsOfJson(name, argument, fields, environment);
    },
  };
  const functions = [{ call, args: [value], variables: [record], columns }];
  const input: QueryNode = { type: "functions", functions, ordinality: undefined, alias: name };
  return { type: "project", input, outputs: fieldColumns(binding, record, fields, true) };
}

/** Expands each of `results` that has a composite type into one column per field. */
export function withFields(binding: Binding, input: QueryNode, results: readonly Variable[]): QueryNode {
  if (!results.some(({ type }) => isComposite(baseTypeOf(type)))) return input;
  const inputs = input.type === "functions" ? input.functions.filter(({ call }) => isPopulating(call.name)) : [];
  const outputs = variablesOf(input).flatMap((variable) => {
    const type = baseTypeOf(variable.type);
    if (!results.includes(variable) || !isComposite(type)) return passThrough(variable);
    const isInput = inputs.some(({ variables }) => variables.includes(variable));
    return fieldColumns(binding, variable, type.fields, isInput);
  });
  return { type: "project", input, outputs };
}

/** `isInput`: the record was built from text (domain/checked-on-entry). */
function fieldColumns(
  binding: Binding,
  record: Variable,
  fields: readonly CompositeField[],
  isInput = false,
): readonly Computed[] {
  const argument =
    isInput && record.type.base !== undefined ? checkedInput(binding, variableOf(record)) : variableOf(record);
  return fields.map(({ name, type, typmod }, index) => {
    const field: Expression = { type: "field", argument, index, dataType: type, typmod };
    return {
      variable: binding.variable(name, type, typmod),
      expression: isInput ? checkedInput(binding, field) : field,
    };
  });
}
