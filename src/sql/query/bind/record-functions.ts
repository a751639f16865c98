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
import type { CompositeField } from "../../values/record-type.ts";
import type { Jsonb, SqlArray } from "../../values/sql-value.ts";
import type { Computed, Expression, QueryNode, SetFunction, Variable } from "../bound/bound-tree.ts";
import { passThrough, variableOf } from "../bound/expression.ts";
import { variablesOf } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import { coerce, recordOf } from "./coercion.ts";
import { checkedInput, isPopulating } from "./domain-checks.ts";
import { routineSet } from "./routine-calls.ts";
import type { ResolvedRoutine } from "./routine-resolution.ts";
import { fieldsOfType } from "./routine-variables.ts";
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
  const fields = definedFields(binding, definitions);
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

const definedFields = (binding: Binding, definitions: readonly Node[]): readonly CompositeField[] =>
  definitions.map((node) => {
    const definition = as(node, "ColumnDef");
    return { name: definition?.colname ?? "", ...typeOf(binding, definition?.typeName) };
  });

/** A user-defined function in FROM. It has a column definition list exactly if its result is an unknown record. */
export function routineInFrom(
  binding: Binding,
  resolved: ResolvedRoutine,
  definitions: readonly Node[] | undefined,
  location: number | undefined,
): SetFunction {
  const { routine, resultType } = resolved.call;
  if (routine.routineKind === "aggregate")
    throw binding.error("42803", "aggregate functions are not allowed in functions in FROM", location);
  const isOpen = resultType.name === "record" && fieldsOfType(resultType) === undefined;
  if (definitions === undefined) {
    if (!isOpen) return routineSet(binding, resolved, location);
    throw binding.error("42601", 'a column definition list is required for functions returning "record"', location);
  }
  if (!isOpen) {
    const redundant = resultType.name === "record" ? "with OUT parameters" : "returning a named composite type";
    const problem =
      resultType.representation === "record"
        ? `redundant for a function ${redundant}`
        : 'only allowed for functions returning "record"';
    throw binding.error("42601", `a column definition list is ${problem}`, as(definitions[0], "ColumnDef")?.location);
  }
  const call = { ...resolved.call, resultType: recordOf(binding, definedFields(binding, definitions)) };
  return routineSet(binding, { ...resolved, call }, location);
}

/** The rows of a transition table, which is an array. */
export function transitionRows(binding: Binding, name: string, array: Expression): QueryNode {
  const { dataType } = array;
  const row = binding.variable(name, dataType.element ?? dataType);
  const columns = [{ name, type: row.type }];
  const signature = { name, casts: [undefined], argumentTypes: [dataType], resultType: row.type, columns };
  const call: ResolvedSetCall = {
    ...signature,
    isStrict: true,
    volatility: "stable",
    rows: (_, rows: SqlArray) => rows.items,
  };
  const functions = [{ call, args: [array], variables: [row], columns }];
  return withFields(binding, { type: "functions", functions, ordinality: undefined, alias: name }, [row]);
}

/** Expands each of `results` that has a composite type into one column per field. */
export function withFields(binding: Binding, input: QueryNode, results: readonly Variable[]): QueryNode {
  if (results.every(({ type }) => fieldsOfType(type) === undefined)) return input;
  const inputs = input.type === "functions" ? input.functions.filter(({ call }) => isPopulating(call.name)) : [];
  const outputs = variablesOf(input).flatMap((variable) => {
    const fields = fieldsOfType(variable.type);
    if (!results.includes(variable) || fields === undefined) return passThrough(variable);
    const isInput = inputs.some(({ variables }) => variables.includes(variable));
    return fieldColumns(binding, variable, fields, isInput);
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
