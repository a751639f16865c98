/**
 * Binds the constructors and the predicate of SQL/JSON, and the FORMAT and RETURNING clauses.
 * Source  PostgreSQL 17, transformJsonValueExpr() and those after it in src/backend/parser/parse_expr.c, for the rules
 *         and the messages.
 */
import type {
  JsonArrayAgg,
  JsonArrayQueryConstructor,
  JsonFormat,
  JsonIsPredicate,
  JsonObjectAgg,
  JsonOutput,
  JsonValueExpr,
  Node,
} from "@pgsql/types";
import { meteredCall } from "../../functions/metered-calls.ts";
import type { Evaluate, ResolvedCall } from "../../functions/resolved-call.ts";
import { arrayConstructor, jsonPredicate, objectConstructor, withUniqueKeys } from "../../functions/sql-json.ts";
import { toJsonText } from "../../functions/to-json.ts";
import { as, nodesOf } from "../../syntax/node-tag.ts";
import { baseTypeOf, builtinNameOf, type SqlType } from "../../values/sql-type.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { constantOf, startOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { bindRoutine, namedCall } from "./calls.ts";
import { coerce, resolveUnknown } from "./coercion.ts";
import type { NameScope } from "./scope.ts";
import { typeOf } from "./type-names.ts";

export interface JsonCall extends Pick<ResolvedCall, "name" | "resultType" | "isStrict" | "evaluate"> {
  /** All that `evaluate` depends on besides its arguments. It tells two calls apart. */
  readonly options: unknown;
  readonly isStable?: boolean;
  readonly location?: number | undefined;
}

/** Whether a setting such as TimeZone may change the text of a value, or the meaning of a string. */
export const dependsOnSettings = (type: SqlType): boolean =>
  type.element === undefined
    ? /[CDPRT]/.test(type.category) || /^(money|reg)/.test(type.name)
    : dependsOnSettings(type.element);

/** A call that has no name in `pg_proc`, so it is not sent to tablets. */
export function jsonCall({ options, isStable, location, ...given }: JsonCall, args: readonly Expression[]): Expression {
  const argumentTypes = args.map(({ dataType }) => dataType);
  const call: ResolvedCall = {
    ...given,
    casts: args.map(() => undefined),
    argumentTypes,
    volatility: isStable === true || argumentTypes.some(dependsOnSettings) ? "stable" : "immutable",
    passing: JSON.stringify(options),
    evaluate: meteredCall({ ...given, argumentTypes }, given.evaluate),
  };
  return { type: "call", call, args, dataType: call.resultType, typmod: -1, location };
}

export const hasFormat = (format: JsonFormat | undefined): boolean => format?.format_type === "JS_FORMAT_JSON";
export const hasEncoding = (format: JsonFormat | undefined): boolean => /UTF/.test(format?.encoding ?? "");

const nameOfType = ({ dataType }: Pick<Expression, "dataType">): string => builtinNameOf(baseTypeOf(dataType)) ?? "";
const isJson = (e: Expression): boolean => /^jsonb?$/.test(nameOfType(e));

function checkEncoding(binding: Binding, format: JsonFormat | undefined): void {
  if (!hasEncoding(format) || format?.encoding === "JS_ENC_UTF8") return;
  const hint = "Only UTF8 JSON encoding is supported.";
  throw binding.error("0A000", "unsupported JSON encoding", format?.location, { hint });
}

export function castTo(binding: Binding, e: Expression, to: SqlType, location?: number, typmod = -1): Expression {
  // An explicit cast would truncate a string.
  const cast = coerce(binding, e, to, { typmod, context: to.category === "S" ? "assignment" : "explicit" });
  if (cast !== undefined) return cast;
  throw binding.error("42846", `cannot cast type ${e.dataType.sqlName} to ${to.sqlName}`, location ?? startOf(e));
}

/** Converts from or to bytea. */
const recoded = (binding: Binding, scope: NameScope, name: string, e: Expression): Expression =>
  namedCall(binding, scope, name, [e, constantOf("UTF8", binding.type("name"))], e.location);

export const bindOperand = (binding: Binding, scope: NameScope, node: Node | undefined): Expression =>
  resolveUnknown(binding, binding.binders.expression(binding, scope, node as Node)); // the grammar requires it

/** A value with its FORMAT clause. `implied`: it is JSON text even without the clause, and is cast to this type. */
export function bindValue(
  binding: Binding,
  scope: NameScope,
  { raw_expr: node, format }: JsonValueExpr = {},
  implied?: "json" | "jsonb",
): Expression {
  let e = bindOperand(binding, scope, node);
  const [isBytes, location] = [nameOfType(e) === "bytea", startOf(e)];
  if (hasEncoding(format) && !isBytes)
    throw binding.error("42804", "JSON ENCODING clause is only allowed for bytea input type", format?.location);
  checkEncoding(binding, format);
  if (implied === undefined && (!hasFormat(format) || isJson(e))) return e;
  if (implied === undefined && !isBytes && e.dataType.category !== "S")
    throw binding.error("42804", "cannot use non-string types with explicit FORMAT JSON clause", format?.location);
  if (isBytes && (hasFormat(format) || implied === "json")) e = recoded(binding, scope, "convert_from", e);
  return castTo(binding, e, binding.type(implied ?? "json"), location);
}

/** Undefined: there is no RETURNING. */
export function outputOf(binding: Binding, output: JsonOutput | undefined): ReturnType<typeof typeOf> | undefined {
  if (output?.typeName === undefined) return undefined;
  const found = typeOf(binding, output.typeName);
  const format = output.returning?.format;
  if (output.typeName.setof === true || found.type.kind === "pseudo") {
    const what = output.typeName.setof === true ? "SETOF types" : "pseudo-types";
    throw binding.error("0A000", `returning ${what} is not supported in SQL/JSON functions`);
  }
  if (hasEncoding(format) && builtinNameOf(found.type) !== "bytea")
    throw binding.error("0A000", "cannot set JSON encoding for non-bytea output types", format?.location);
  checkEncoding(binding, format);
  return found;
}

/** Builds a json or jsonb value, as RETURNING or else `args` require, and converts it. */
function returning(
  binding: Binding,
  scope: NameScope,
  output: JsonOutput | undefined,
  args: readonly Expression[],
  build: (isBinary: boolean) => Expression,
): Expression {
  const wanted = outputOf(binding, output);
  if (wanted === undefined) return build(args.some((e) => nameOfType(e) === "jsonb"));
  const { type, typmod } = wanted;
  const e = build(builtinNameOf(type) === "jsonb");
  if (builtinNameOf(type) !== "bytea") return castTo(binding, e, type, -1, typmod);
  return recoded(binding, scope, "convert_to", castTo(binding, e, binding.type("text")));
}

/** Undefined: it is another kind of expression. */
export function bindJsonConstructor(binding: Binding, scope: NameScope, node: Node): Expression | undefined {
  const json = binding.type("json");
  if ("JsonIsPredicate" in node) return bindPredicate(binding, scope, node.JsonIsPredicate);
  if ("JsonObjectAgg" in node) return bindAggregate(binding, scope, node.JsonObjectAgg, undefined);
  if ("JsonArrayAgg" in node) return bindAggregate(binding, scope, undefined, node.JsonArrayAgg);
  if ("JsonArrayQueryConstructor" in node) return bindArrayQuery(binding, scope, node.JsonArrayQueryConstructor);
  if ("JsonScalarExpr" in node) {
    const e = bindOperand(binding, scope, node.JsonScalarExpr.expr);
    const evaluate: Evaluate = (environment, value) => toJsonText(value, e.dataType, environment);
    return jsonCall({ name: "json_scalar", options: [], resultType: json, isStrict: true, evaluate }, [e]);
  }
  if ("JsonParseExpr" in node) {
    const { expr, unique_keys: isUnique, location } = node.JsonParseExpr;
    const e = bindValue(binding, scope, expr, "json");
    const call = { name: "json", options: [], resultType: json, isStrict: true, evaluate: withUniqueKeys, location };
    return isUnique === true ? jsonCall(call, [e]) : e;
  }
  if ("JsonSerializeExpr" in node) {
    const { expr, output = TEXT_OUTPUT } = node.JsonSerializeExpr;
    const e = bindValue(binding, scope, expr, "json");
    const type = outputOf(binding, output)?.type;
    if (type !== undefined && type.category !== "S" && builtinNameOf(type) !== "bytea") {
      const message = `cannot use type ${type.sqlName} in RETURNING clause of JSON_SERIALIZE()`;
      throw binding.error("42804", message, undefined, { hint: "Try returning a string type or bytea." });
    }
    return returning(binding, scope, output, [], () => e);
  }
  const object = as(node, "JsonObjectConstructor");
  const fields = object ?? as(node, "JsonArrayConstructor");
  if (fields === undefined) return undefined;
  const args = [
    ...nodesOf(fields.exprs, "JsonValueExpr").map((value) => bindValue(binding, scope, value)),
    ...nodesOf(fields.exprs, "JsonKeyValue").flatMap(({ key, value }) => [
      bindOperand(binding, scope, key),
      bindValue(binding, scope, value),
    ]),
  ];
  return returning(binding, scope, fields.output, args, (isBinary) => {
    const options = { isBinary, skipsNulls: fields.absent_on_null === true, isUnique: object?.unique === true };
    const types = args.map(({ dataType }) => dataType);
    const evaluate = (object === undefined ? arrayConstructor : objectConstructor)(types, options);
    const [name, resultType] = [object ? "json_object" : "json_array", isBinary ? binding.type("jsonb") : json];
    return jsonCall({ name, options, resultType, isStrict: false, evaluate, location: fields.location }, args);
  });
}

const names = (...parts: readonly string[]): Node[] => parts.map((sval) => ({ String: { sval } }));
const TEXT_OUTPUT: JsonOutput = { typeName: { names: names("pg_catalog", "text"), typemod: -1 } };

function bindPredicate(binding: Binding, scope: NameScope, predicate: JsonIsPredicate): Expression {
  const { expr, item_type: item = "JS_TYPE_ANY", unique_keys: isUnique = false, location } = predicate;
  let e = bindOperand(binding, scope, expr);
  if (nameOfType(e) === "bytea") e = recoded(binding, scope, "convert_from", e);
  else if (e.dataType.category === "S") e = castTo(binding, e, binding.type("text"));
  else if (!isJson(e)) throw binding.error("42804", `cannot use type ${e.dataType.sqlName} in IS JSON predicate`);
  const options = [item.slice("JS_TYPE_".length).toLowerCase(), isUnique] as const;
  const [resultType, evaluate] = [binding.type("bool"), jsonPredicate(...options)];
  return jsonCall({ name: "is_json", options, resultType, isStrict: true, evaluate, location }, [e]);
}

/** A call of an aggregate such as `jsonb_object_agg_unique_strict`. */
function bindAggregate(
  binding: Binding,
  scope: NameScope,
  object: JsonObjectAgg | undefined,
  array: JsonArrayAgg | undefined,
): Expression {
  const { constructor: { output, ...clauses } = {}, absent_on_null: skipsNulls } = (object ?? array) as JsonArrayAgg;
  const keys = object === undefined ? [] : [bindOperand(binding, scope, object.arg?.key)];
  const args = [...keys, bindValue(binding, scope, object?.arg?.value ?? array?.arg)];
  const suffix = `${object ? "_object" : ""}_agg${object?.unique ? "_unique" : ""}${skipsNulls ? "_strict" : ""}`;
  return returning(binding, scope, output, args, (isBinary) => {
    const funcname = names("pg_catalog", (isBinary ? "jsonb" : "json") + suffix);
    return bindRoutine(binding, scope, { ...clauses, funcname, args: [] }, args, []);
  });
}

/** `JSON_ARRAY(query)` is `(SELECT JSON_ARRAYAGG(a) FROM (query) q (a))`. */
function bindArrayQuery(binding: Binding, scope: NameScope, fields: JsonArrayQueryConstructor): Expression {
  const { query, format, output, location = -1 } = fields;
  const arg = { raw_expr: { ColumnRef: { fields: names("q", "a"), location } }, ...(format && { format }) };
  const val = { JsonArrayAgg: { arg, absent_on_null: true, constructor: { ...(output && { output }), location } } };
  const item = { RangeSubselect: { subquery: query as Node, alias: { aliasname: "q", colnames: names("a") } } };
  const subselect: Node = {
    SelectStmt: { op: "SETOP_NONE", targetList: [{ ResTarget: { val } }], fromClause: [item] },
  };
  const e = binding.binders.expression(binding, scope, {
    SubLink: { subLinkType: "EXPR_SUBLINK", subselect, location },
  });
  if (binding.derivedWidths.get(query) === 1) return e;
  throw binding.error("42601", "subquery must return only one column", location);
}
