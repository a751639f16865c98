/**
 * Binds functions in FROM that return records. A column definition list or a composite type defines the columns:
 *
 *     FROM jsonb_to_recordset('[{"a": 1, "b": "x"}]') AS t(a int, b text)
 *     FROM jsonb_populate_recordset(NULL::users, $1)
 */

import type { Node } from "@pgsql/types";
import { recordOfJson, recordsOfJson } from "../../functions/json-records.ts";
import type { ResolvedSetCall } from "../../functions/resolved-call.ts";
import { SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import { collatedType } from "../../values/collation.ts";
import type { CompositeField } from "../../values/record-type.ts";
import { builtinNameOf, type SqlType } from "../../values/sql-type.ts";
import { type Jsonb, type SqlArray, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import type { Computed, Expression, QueryNode, SetFunction, Variable } from "../bound/bound-tree.ts";
import { constantOf, passThrough, variableOf } from "../bound/expression.ts";
import { variablesOf } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import { coerce, recordOf, resolveUnknown } from "./coercion.ts";
import { bindCollate } from "./collations.ts";
import { checkedInput, isPopulating } from "./domain-checks.ts";
import { routineSet } from "./routine-calls.ts";
import type { ResolvedRoutine } from "./routine-resolution.ts";
import { fieldsOfType } from "./routine-variables.ts";
import { typeOf } from "./type-names.ts";

/** A built-in function with a column definition list. `bind` binds it without the list. */
export function definedSet(
  binding: Binding,
  name: string,
  args: readonly Expression[],
  definitions: readonly Node[],
  bind: () => SetFunction,
): SetFunction {
  const fields = definedFields(binding, definitions);
  const type = recordOf(binding, fields);
  const variables = [binding.variable(name, type)];
  const columns = [{ name, type }];
  const [, typeName = "", how, isSet] = /^(jsonb?)_(to|populate)_record(set)?$/.exec(name) ?? [];
  const [first, second] = args;
  const isOpen =
    how === "to"
      ? args.length === 1
      : how !== undefined && first !== undefined && builtinNameOf(first.dataType) === "record";
  const text = how === "to" ? first : second;
  const json = isOpen && text !== undefined ? coerce(binding, text, binding.type(typeName)) : undefined;
  if (json !== undefined && first !== undefined) {
    const given = how === "to" ? [json] : [json, resolveUnknown(binding, first)];
    const rows: ResolvedSetCall["rows"] = (environment, value: string | Jsonb | null, row: SqlValue = null) => {
      const base = matching(row, fields);
      // The members are matched with the names in a given row, not with those in the list.
      const named =
        base instanceof SqlRecord ? fields.map((it, i) => ({ ...it, name: base.names?.[i] ?? `f${i + 1}` })) : fields;
      if (isSet === undefined) return [value === null ? base : recordOfJson(value, named, environment, base)];
      return value === null ? [] : recordsOfJson(name, value, named, environment, base);
    };
    return { call: setCall(name, given, type, rows), args: given, variables, columns };
  }
  const set = bind();
  checkDefinable(binding, set.call.resultType, set.columns.length > 1, definitions);
  const rows: ResolvedSetCall["rows"] = function* (environment, ...values) {
    for (const row of set.call.rows(environment, ...values)) yield matching(row, fields);
  };
  return { ...set, call: { ...set.call, origin: undefined, resultType: type, columns, rows }, variables, columns };
}

/** A function that returns one value, as a set of one row. */
export function scalarSet(binding: Binding, name: string, value: Expression): SetFunction {
  const call = setCall(name, [value], value.dataType, (_, result) => [result ?? null]);
  const variables = [binding.variable(name, value.dataType, value.typmod)];
  return { call, args: [value], variables, columns: call.columns };
}

export const setCall = (
  name: string,
  args: readonly Expression[],
  resultType: SqlType,
  rows: ResolvedSetCall["rows"],
): ResolvedSetCall => ({
  name,
  casts: args.map(() => undefined),
  argumentTypes: args.map(({ dataType }) => dataType),
  resultType,
  isStrict: false,
  volatility: "stable",
  columns: [{ name, type: resultType }],
  rows,
});

/** Fails with 42804 unless the row has exactly the types of the fields. Applies their modifiers. */
function matching(value: SqlValue, fields: readonly CompositeField[]): SqlValue {
  if (!(value instanceof SqlRecord)) return value;
  const { typeOids } = value;
  const at = fields.findIndex(({ type }, i) => type.oid !== typeOids[i]);
  if (at < 0 && typeOids.length === fields.length) {
    if (fields.every(({ typmod }) => typmod < 0)) return value;
    const fitted = fields.map(({ type, typmod }, i) => {
      const field = value.fields[i] ?? null;
      return field === null || typmod < 0 ? field : type.coerce(field, typmod, false);
    });
    return new SqlRecord(fitted, typeOids, value.names);
  }
  throw new SqlError("42804", "function return row and query-specified return row do not match", {
    detail:
      typeOids.length === fields.length
        ? `Returned another type at ordinal position ${at + 1}, but query expects ${fields[at]?.type.sqlName}.`
        : `Returned row contains ${typeOids.length} attributes, but query expects ${fields.length}.`,
  });
}

function checkDefinable(binding: Binding, result: SqlType, hasOutputs: boolean, definitions: readonly Node[]): void {
  if (builtinNameOf(result) === "record" && !hasOutputs) return;
  const redundant = hasOutputs ? "with OUT parameters" : "returning a named composite type";
  const problem =
    result.representation === "record"
      ? `redundant for a function ${redundant}`
      : 'only allowed for functions returning "record"';
  throw binding.error("42601", `a column definition list is ${problem}`, as(definitions[0], "ColumnDef")?.location);
}

export const definedFields = (binding: Binding, definitions: readonly Node[]): readonly CompositeField[] =>
  definitions.map((node) => {
    const definition = as(node, "ColumnDef");
    const { type, typmod } = typeOf(binding, definition?.typeName);
    const collate = definition?.collClause;
    const collated = collate && bindCollate(binding, constantOf(null, type), collate).dataType.collationUse;
    return {
      name: definition?.colname ?? "",
      type: collated ? collatedType(type, { ...collated, strength: "implicit" }) : type,
      typmod,
    };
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
  const isOpen = builtinNameOf(resultType) === "record" && fieldsOfType(resultType) === undefined;
  if (definitions === undefined) {
    if (!isOpen) return routineSet(binding, resolved, location);
    throw binding.error("42601", 'a column definition list is required for functions returning "record"', location);
  }
  checkDefinable(binding, resultType, builtinNameOf(resultType) === "record" && !isOpen, definitions);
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
      variable: binding.onUse(binding.variable(name, type, typmod), () => binding.recordField(record.type, index)),
      expression: isInput ? checkedInput(binding, field) : field,
    };
  });
}
