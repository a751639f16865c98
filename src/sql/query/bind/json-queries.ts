/**
 * Binds JSON_EXISTS, JSON_QUERY and JSON_VALUE.
 * Source  PostgreSQL 17, transformJsonFuncExpr() in src/backend/parser/parse_expr.c, for the rules and the messages.
 */
import type { JsonBehavior, JsonFuncExpr, Node } from "@pgsql/types";
import {
  convertJson,
  convertTruth,
  errorOf,
  type JsonQuery,
  type Passed,
  runQuery,
  variablesOf,
} from "../../functions/json-queries.ts";
import type { Evaluate } from "../../functions/resolved-call.ts";
import { nodesOf } from "../../syntax/node-tag.ts";
import { involvesDomain } from "../../values/domain-type.ts";
import type { JsonPath } from "../../values/jsonpath-tree.ts";
import { baseTypeOf, builtinNameOf, type SqlType } from "../../values/sql-type.ts";
import { type Jsonb, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { constantOf, some, startOf, variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { coerce } from "./coercion.ts";
import { checkedInput, satisfiesDomains } from "./domain-checks.ts";
import { bindValue, castTo, dependsOnSettings, hasFormat, jsonCall, outputOf } from "./json-constructors.ts";
import type { NameScope } from "./scope.ts";

export interface Passing {
  readonly passed: Passed;
  readonly values: readonly Expression[];
}

export function bindPassing(binding: Binding, scope: NameScope, list: readonly Node[] | undefined): Passing {
  const args = nodesOf(list, "JsonArgument");
  const values = args.map(({ val }) => bindValue(binding, scope, val));
  return { values, passed: values.map(({ dataType: type }, i) => ({ name: args[i]?.name ?? "", type })) };
}

export function bindPath(binding: Binding, scope: NameScope, node: Node | undefined): Expression {
  const e = binding.binders.expression(binding, scope, node as Node); // the grammar requires it
  const path = coerce(binding, e, binding.type("jsonpath"), { context: "explicit" });
  if (path !== undefined) return path;
  const message = `JSON path expression must be of type jsonpath, not of type ${e.dataType.sqlName}`;
  throw binding.error("42804", message, startOf(e));
}

export function bindJsonQuery(binding: Binding, scope: NameScope, node: JsonFuncExpr): Expression {
  const item = bindValue(binding, scope, node.context_item, "jsonb");
  const path = bindPath(binding, scope, node.pathspec);
  return queryOf(binding, scope, node, [item, path], bindPassing(binding, scope, node.passing));
}

/** `EMPTY ARRAY`, `NULL` and so on. */
export const behaviorOf = (behavior: JsonBehavior | undefined): string | undefined =>
  behavior?.btype?.slice("JSON_BEHAVIOR_".length).replace("_", " ");

const BEHAVIORS = {
  JSON_EXISTS: ["ERROR", "TRUE", "FALSE", "UNKNOWN"],
  JSON_QUERY: ["ERROR", "NULL", "EMPTY ARRAY", "EMPTY OBJECT", "DEFAULT"],
  JSON_VALUE: ["ERROR", "NULL", "DEFAULT"],
};
const RESULTS = { JSON_EXISTS: "bool", JSON_QUERY: "jsonb", JSON_VALUE: "text" };

function checkClauses(binding: Binding, node: JsonFuncExpr, { name, column, wrapper, omitsQuotes }: JsonQuery): void {
  const format = node.output?.returning?.format;
  if (name === "JSON_VALUE" && hasFormat(format))
    throw binding.error("42601", "cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()", format?.location);
  if (omitsQuotes && wrapper !== "none")
    throw binding.error(
      "42601",
      "SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used",
      node.location,
    );
  for (const [event, behavior] of Object.entries({ EMPTY: node.on_empty, ERROR: node.on_error })) {
    if (BEHAVIORS[name].includes(behaviorOf(behavior) ?? "ERROR")) continue;
    const message = `invalid ON ${event} behavior${column === undefined ? "" : ` for column "${column}"`}`;
    throw binding.error("42601", message, behavior?.location, { detail: `Use one of ${BEHAVIORS[name].join(", ")}.` });
  }
}

/** `operands`: the jsonb value and the path. */
export function queryOf(
  binding: Binding,
  scope: NameScope,
  node: JsonFuncExpr,
  operands: readonly [Expression, Expression],
  { passed, values }: Passing,
): Expression {
  const name = (node.op ?? "JSON_EXISTS_OP").slice(0, -"_OP".length) as JsonQuery["name"]; // by the grammar
  const { type, typmod } = outputOf(binding, node.output) ?? { type: binding.type(RESULTS[name]), typmod: -1 };
  const query: JsonQuery = {
    name,
    column: node.column_name,
    type: baseTypeOf(type),
    typmod: type.baseTypmod ?? typmod,
    wrapper:
      node.wrapper === "JSW_CONDITIONAL"
        ? "conditional"
        : node.wrapper === "JSW_UNCONDITIONAL"
          ? "unconditional"
          : "none",
    omitsQuotes: node.quotes === "JS_QUOTES_OMIT",
  };
  checkClauses(binding, node, query);
  const behaviors = {
    empty: behaviorOf(node.on_empty) ?? "NULL",
    error: behaviorOf(node.on_error) ?? (name === "JSON_EXISTS" ? "FALSE" : "NULL"),
  };
  const hasDomain = involvesDomain(type);
  // Otherwise the call returns its outcome as a record, because a default is evaluated only if it is needed.
  const isDirect = !hasDomain && !Object.values(behaviors).includes("DEFAULT");
  const evaluate: Evaluate = (environment, item: Jsonb | null, path: JsonPath | null, ...given) => {
    const outcome =
      item === null || path === null
        ? ({ type: "value", value: null } as const)
        : runQuery(query, item, path, variablesOf(passed, given, environment), environment);
    const fixed = (behavior: string): SqlValue => {
      if (behavior === "TRUE" || behavior === "FALSE") return convertTruth(behavior === "TRUE", query, environment);
      if (!behavior.startsWith("EMPTY")) return null;
      return convertJson(behavior === "EMPTY OBJECT" ? new Map() : [], query, environment);
    };
    if (outcome.type !== "value" && behaviors[outcome.type] === "ERROR") throw errorOf(outcome.failure);
    const value = outcome.type === "value" ? outcome.value : fixed(behaviors[outcome.type]);
    if (isDirect) return value;
    const flags = (["empty", "error"] as const).map((event) => outcome.type === event || null);
    return new SqlRecord([value, ...flags], [query.type.oid, bool.oid, bool.oid]);
  };
  const bool = binding.type("bool");
  const [, path] = operands;
  const isStable =
    dependsOnSettings(type) || path.type !== "constant" || /\.(date|time)\w*\(/.test((path.value as JsonPath)?.text);
  const options = [{ ...query, type: type.oid }, behaviors, passed.map((it) => it.name)];
  const resultType = isDirect ? type : binding.type("record");
  const signature = { name: name.toLowerCase(), resultType, isStrict: false, location: node.location };
  const call = jsonCall({ ...signature, options, isStable, evaluate }, [...operands, ...values]);
  if (isDirect) return { ...call, typmod };

  const variable = binding.variable("outcome", resultType);
  const partOf = (index: number, dataType: SqlType): Expression => {
    const own = index === 0 ? typmod : -1;
    return { type: "field", argument: variableOf(variable), index, dataType, typmod: own };
  };
  const [onEmpty, onError] = [node.on_empty, node.on_error].map(
    (behavior) => behavior?.expr && bindDefault(binding, scope, behavior.expr, type, typmod),
  );
  const branches = [onEmpty, onError].flatMap((result, i) => (result ? { when: partOf(i + 1, bool), result } : []));
  const value = partOf(0, type);
  if (hasDomain && behaviors.error !== "ERROR") {
    const result = onError ?? checkedInput(binding, constantOf(null, type));
    const when: Expression = { type: "not", argument: satisfiesDomains(binding, value), dataType: bool, typmod: -1 };
    branches.push({ when, result });
  }
  const otherwise = checkedInput(binding, value);
  const body: Expression =
    branches.length === 0 ? otherwise : { type: "case", branches, otherwise, dataType: type, typmod };
  return { type: "let", variable, value: call, body, dataType: type, typmod, location: node.location };
}

function bindDefault(binding: Binding, scope: NameScope, node: Node, type: SqlType, typmod: number): Expression {
  const e = binding.binders.expression(binding, scope, node);
  // A parameter is a constant to its sender.
  if (e.type === "variable" || some(e, (at) => at.type === "subquery")) {
    const message = "can only specify a constant, non-aggregate function, or operator expression for DEFAULT";
    throw binding.error("42804", message, startOf(e));
  }
  if (some(e, (at) => at.type === "variable" && scope.owns(at.variable.id)))
    throw binding.error("42804", "DEFAULT expression must not contain column references", startOf(e));
  if (builtinNameOf(e.dataType) === "jsonb" && builtinNameOf(type) !== "jsonb")
    return castTo(binding, castTo(binding, e, binding.type("text")), type, startOf(e), typmod);
  const cast = coerce(binding, e, type, { typmod, context: type.category === "S" ? "assignment" : "explicit" });
  if (cast !== undefined) return cast;
  const message = `cannot cast behavior expression of type ${e.dataType.sqlName} to ${type.sqlName}`;
  throw binding.error("42846", message, startOf(e));
}
