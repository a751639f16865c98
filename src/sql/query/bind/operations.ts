/**
 * Binds operators and operator-like syntax: IN, BETWEEN, LIKE, IS DISTINCT FROM, NULLIF, ANY, ALL and row comparisons.
 * Source  PostgreSQL 15, src/backend/parser/parse_expr.c and parse_oper.c.
 */

import type { A_Expr, Node } from "@pgsql/types";
import type { UserOperator } from "../../catalog/relation.ts";
import { commonType } from "../../functions/common-type.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { notSupported } from "../../sql-error.ts";
import { as, nameOf } from "../../syntax/node-tag.ts";
import { folded } from "../../values/folding.ts";
import { baseTypeOf, type SqlType } from "../../values/sql-type.ts";
import { SqlArray } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import {
  constantOf,
  differsPerCall,
  isVolatile,
  nullTest,
  some,
  variableOf,
  variablesIn,
} from "../bound/expression.ts";
import { spend, stepsSpent } from "../bound/planning-steps.ts";
import type { Binding } from "./binding.ts";
import { coerce, isUnknown, resolveUnknown } from "./coercion.ts";
import { collatedCall, mergedCollation, withCollation } from "./collations.ts";
import { findOperator, qualifiedOperator } from "./resolution.ts";
import { checkVersionOperands } from "./row-version.ts";
import type { NameScope } from "./scope.ts";
import { applyOperator, findUserOperator, quantifiedOperator } from "./user-operators.ts";

export function bindOperation(binding: Binding, scope: NameScope, node: A_Expr): Expression {
  const { kind = "AEXPR_OP", lexpr, rexpr, location } = node;
  const name = nameOf(node.name?.at(-1));
  const bind = (child: Node | undefined): Expression => binding.binders.expression(binding, scope, child as Node);
  const bool = binding.type("bool");
  const isRow = (child: Node | undefined): boolean => child !== undefined && "RowExpr" in child;
  switch (kind) {
    case "AEXPR_OP": {
      if (lexpr === undefined)
        return operation(binding, qualifiedOperator(node.name), undefined, bind(rexpr), location);
      const query = as(rexpr, "SubLink");
      if (isRow(lexpr) && query?.subLinkType === "EXPR_SUBLINK") {
        const operName = node.name ?? [];
        return bind({ SubLink: { ...query, subLinkType: "ROWCOMPARE_SUBLINK", testexpr: lexpr as Node, operName } });
      }
      if (isRow(lexpr) && isRow(rexpr)) {
        return compareRows(
          binding,
          qualifiedOperator(node.name),
          rowParts(bind(lexpr)),
          rowParts(bind(rexpr)),
          location,
        );
      }
      return operation(binding, qualifiedOperator(node.name), bind(lexpr), bind(rexpr), location);
    }
    case "AEXPR_OP_ANY":
    case "AEXPR_OP_ALL":
      return quantified(
        binding,
        qualifiedOperator(node.name),
        bind(lexpr),
        bind(rexpr),
        kind === "AEXPR_OP_ALL",
        location,
      );
    case "AEXPR_DISTINCT":
    case "AEXPR_NOT_DISTINCT": {
      const isNegated = kind === "AEXPR_NOT_DISTINCT";
      const [left, right] = [bind(lexpr), bind(rexpr)];
      if (isRow(lexpr) && isRow(rexpr)) {
        const [lefts, rights] = sameLength(binding, rowParts(left), rowParts(right), location);
        const parts = lefts.map((e, i) => distinct(binding, e, rights[i] as Expression, isNegated, location));
        return junction(binding, isNegated ? "and" : "or", parts);
      }
      return distinct(binding, left, right, isNegated, location);
    }
    case "AEXPR_NULLIF":
      return nullIf(binding, bind(lexpr), bind(rexpr), location);
    case "AEXPR_IN": {
      const items = as(rexpr, "List")?.items ?? [];
      return isIn(binding, scope, bind(lexpr), items.map(bind), name === "<>", location);
    }
    case "AEXPR_LIKE":
    case "AEXPR_ILIKE":
    case "AEXPR_SIMILAR":
      return operation(binding, name, bind(lexpr), bind(rexpr), location);
    case "AEXPR_BETWEEN":
    case "AEXPR_NOT_BETWEEN":
    case "AEXPR_BETWEEN_SYM":
    case "AEXPR_NOT_BETWEEN_SYM": {
      const [low, high] = as(rexpr, "List")?.items ?? [];
      // As in PostgreSQL, the value is computed for each comparison. So the work multiplies with each nested BETWEEN.
      // A repetition spends its steps twice, which rejects deep nesting after a small part of that work.
      const seen = new Set<Node | undefined>();
      const operand = (child: Node | undefined): Expression => {
        const before = stepsSpent();
        const e = bind(child);
        if (seen.has(child)) spend(stepsSpent() - before);
        seen.add(child);
        return e;
      };
      const compare = (operator: string, bound: Node | undefined): Expression =>
        isRow(lexpr) && isRow(bound)
          ? compareRows(binding, operator, rowParts(operand(lexpr)), rowParts(operand(bound)), location)
          : operation(binding, operator, operand(lexpr), operand(bound), location);
      const within = (from: Node | undefined, to: Node | undefined): Expression =>
        junction(binding, "and", [compare(">=", from), compare("<=", to)], location);
      const ranges = kind.endsWith("SYM") ? [within(low, high), within(high, low)] : [within(low, high)];
      const inside = junction(binding, "or", ranges, location);
      return kind.includes("NOT") ? { type: "not", argument: inside, dataType: bool, typmod: -1 } : inside;
    }
    default:
      throw notSupported(`the operator ${name}`);
  }
}

/** The result has the type that `=` gives to the first argument: `nullif(7, 0.0)` is numeric. */
function nullIf(binding: Binding, left: Expression, right: Expression, location: number | undefined): Expression {
  const own = withUserEquality(binding, [left, right], location, (a, _, when) => {
    const branches = [{ when, result: constantOf(null, a.dataType) }];
    return { type: "case", branches, otherwise: a, dataType: a.dataType, typmod: a.typmod, location };
  });
  if (own !== undefined) return own;
  const equal = binding.at(location, () => findOperator(binding, "=", left, right));
  const [first, other] = convertArguments(binding, equal, [left, right], location) as [Expression, Expression];
  const value = withCollation(first, mergedCollation(binding, [left, right]));
  const { dataType, typmod } = value;
  const variable =
    isVolatile(value) || differsPerCall(value) ? binding.variable("nullif", dataType, typmod) : undefined;
  const otherwise = variable === undefined ? value : variableOf(variable);
  const branches = [{ when: callOf(binding, equal, [otherwise, other], location), result: constantOf(null, dataType) }];
  const body: Expression = { type: "case", isNullIf: true, branches, otherwise, dataType, typmod, location };
  return variable === undefined ? body : { type: "let", variable, value, body, dataType, typmod, location };
}

/** The AND or OR of the arguments, or the only argument. */
function junction(binding: Binding, type: "and" | "or", args: readonly Expression[], location?: number): Expression {
  return args.length === 1
    ? (args[0] as Expression)
    : { type, args, dataType: binding.type("bool"), typmod: -1, location };
}

const rowParts = (e: Expression): readonly Expression[] => (e.type === "row" ? e.args : [e]);

/** `left name right`, or `name right`. */
export function operation(
  binding: Binding,
  name: string,
  left: Expression | undefined,
  right: Expression,
  location: number | undefined,
): Expression {
  if (left !== undefined) checkVersionOperands(left, right);
  const args = left === undefined ? [right] : [left, right];
  const own = userOperator(binding, name, args, location);
  if (own !== undefined) return { ...applyOperator(binding, own, args), location };
  const call = binding.at(location, () => findOperator(binding, name, left, right));
  return callOf(binding, call, args, location);
}

function userOperator(
  binding: Binding,
  name: string,
  args: readonly Expression[],
  location: number | undefined,
): UserOperator | undefined {
  const types = args.map(({ dataType }) => dataType);
  return binding.at(location, () => findUserOperator(binding, name, types));
}

/** For NULLIF and IS DISTINCT FROM. `use` gets the operands and their comparison. Undefined: `=` is built in. */
function withUserEquality(
  binding: Binding,
  operands: Operands,
  location: number | undefined,
  use: (left: Expression, right: Expression, equal: Expression) => Expression,
): Expression | undefined {
  const own = userOperator(binding, "=", operands, location);
  if (own === undefined) return undefined;
  const converted = (e: Expression, oid: number): Expression => {
    const type = binding.catalog.types.byOid(oid);
    return (type && type.kind !== "pseudo" ? coerce(binding, e, type) : undefined) ?? resolveUnknown(binding, e);
  };
  return evaluatedOnce(binding, converted(operands[0], own.left), (a) =>
    evaluatedOnce(binding, converted(operands[1], own.right), (b) => {
      const equal = applyOperator(binding, own, [a, b]);
      if (equal.dataType.name === "bool") return use(a, b, equal);
      throw binding.error("42804", "NULLIF and IS DISTINCT FROM require = operator to yield boolean", location);
    }),
  );
}

/** Coerces the arguments to the types of the call. Folds immutable calls with constant arguments. */
export function callOf(
  binding: Binding,
  call: ResolvedCall,
  args: readonly Expression[],
  location: number | undefined,
): Expression {
  if (!binding.hasCollations) return foldedCall(binding, call, args, location);
  const e = foldedCall(binding, collatedCall(binding, call, args), args, location);
  return withCollation(e, mergedCollation(binding, args));
}

function foldedCall(
  binding: Binding,
  call: ResolvedCall,
  args: readonly Expression[],
  location: number | undefined,
): Expression {
  const bound = convertArguments(binding, call, args, location);
  const e: Expression = { type: "call", call, args: bound, dataType: call.resultType, typmod: -1, location };
  if (call.volatility !== "immutable" || !bound.every((arg) => arg.type === "constant")) return e;
  if (call.readsSettings === true) return e; // sessions with other settings share the plan
  const values = bound.map((arg) => (arg.type === "constant" ? arg.value : null));
  if (call.isStrict && values.includes(null)) return { ...constantOf(null, call.resultType), location };
  const { environment } = binding.context;
  const value = folded(environment.budget, values, () => call.evaluate(environment, ...values));
  return value === undefined ? e : { ...constantOf(value, call.resultType), location };
}

export function convertArguments(
  binding: Binding,
  call: Pick<ResolvedCall, "name" | "argumentTypes" | "takesAny">,
  args: readonly Expression[],
  location: number | undefined,
): readonly Expression[] {
  return args.map((arg, i) => {
    if (
      arg.type === "parameter" &&
      isUnknown(arg) &&
      call.takesAny?.[i] === true &&
      binding.parameters[arg.index] === undefined
    ) {
      const name = `$${arg.index + 1}`;
      throw binding.error("42P18", `could not determine data type of parameter ${name}`, arg.location, {
        hint: `Add a cast, for example ${name}::text.`,
      });
    }
    const type = call.argumentTypes[i];
    if (type === undefined || type.oid === arg.dataType.oid) return arg;
    const coerced = coerce(binding, arg, type);
    if (coerced !== undefined) return coerced;
    if (type.kind === "pseudo") return resolveUnknown(binding, arg);
    const message = `cannot convert argument ${i + 1} of ${call.name} from ${arg.dataType.sqlName} to ${type.sqlName}`;
    throw binding.error("42846", message, location);
  });
}

/** Unlike IS NULL, it is false for a row whose fields are all null. */
function isNullRow(binding: Binding, row: Expression): Expression & { readonly type: "distinct" } {
  return builtinDistinct(binding, row, constantOf(null, row.dataType), true, undefined);
}

export function distinct(
  binding: Binding,
  left: Expression,
  right: Expression,
  isNegated: boolean,
  location: number | undefined,
): Expression {
  const bool = binding.type("bool");
  const isNull = (e: Expression): boolean => e.type === "constant" && e.value === null && isUnknown(e);
  // IS DISTINCT FROM NULL works for types without an equality
  if (isNull(left) || isNull(right)) {
    const argument = resolveUnknown(binding, isNull(right) ? left : right);
    // IS NULL would also be true for a row whose fields are all null.
    if (argument.dataType.representation === "record") {
      const test = isNullRow(binding, argument);
      return { ...test, isNegated, location };
    }
    return { type: "is-null", argument, isNegated: !isNegated, dataType: bool, typmod: -1, location };
  }
  const own = withUserEquality(binding, [left, right], location, (a, b, equal) => {
    const nulls = [a, b].map((e) =>
      e.dataType.representation === "record" ? isNullRow(binding, e) : nullTest(e, false, bool),
    );
    const branches = [{ when: junction(binding, "or", nulls), result: junction(binding, "and", nulls) }];
    const same: Expression = { type: "case", branches, otherwise: equal, dataType: bool, typmod: -1, location };
    return isNegated ? same : { type: "not", argument: same, dataType: bool, typmod: -1, location };
  });
  return own ?? builtinDistinct(binding, left, right, isNegated, location);
}

function builtinDistinct(
  binding: Binding,
  left: Expression,
  right: Expression,
  isNegated: boolean,
  location: number | undefined,
): Expression & { readonly type: "distinct" } {
  const bool = binding.type("bool");
  const found = binding.at(location, () => findOperator(binding, "=", left, right));
  const [a, b] = convertArguments(binding, found, [left, right], location) as [Expression, Expression];
  const equal = collatedCall(binding, found, [left, right]);
  return { type: "distinct", equal, left: a, right: b, isNegated, dataType: bool, typmod: -1, location };
}

export function quantified(
  binding: Binding,
  name: string,
  left: Expression,
  right: Expression,
  isAll: boolean,
  location: number | undefined,
): Expression {
  const given = isUnknown(right) ? right.dataType : baseTypeOf(right.dataType).element;
  const own = given && binding.at(location, () => findUserOperator(binding, name, [left.dataType, given]));
  if (own !== undefined) return binding.at(location, () => quantifiedOperator(binding, own, [left, right], isAll));
  const arrayType = (): SqlType => {
    const dataType = baseTypeOf(resolveUnknown(binding, left).dataType);
    if (dataType.name === "tsvector" && name.startsWith("@@")) return binding.type("tsquery[]");
    // The operator determines the type of the items: those of `jsonb ? ANY ('{a}')` are text.
    const isComparison = /(^|\.)([<>]=?|=|<>)$/.test(name);
    const item = isComparison
      ? undefined
      : binding.at(location, () => findOperator(binding, name, left, right)).argumentTypes[1];
    const { arrayOid } = item === undefined || item.kind === "pseudo" ? dataType : item;
    return binding.catalog.types.byOid(arrayOid) ?? binding.type("text[]");
  };
  const array = isUnknown(right) ? coerce(binding, right, arrayType()) : right;
  const element = array?.dataType.element;
  if (array === undefined || element === undefined) {
    throw binding.error("42809", "op ANY/ALL (array) requires array on right side", location);
  }
  const call = binding.at(location, () => findOperator(binding, name, left, constantOf(null, element)));
  if (call.resultType.name !== "bool") {
    throw binding.error("42809", "op ANY/ALL (array) requires operator to yield boolean", location);
  }
  const [to, itemTo] = call.argumentTypes as [SqlType, SqlType];
  const items =
    itemTo.oid === element.oid
      ? array
      : coerce(binding, array, binding.catalog.types.byOid(itemTo.arrayOid) ?? array.dataType);
  if (items === undefined) throw notSupported(`this comparison with an array of ${element.sqlName}`);
  const operands = { left: coerce(binding, left, to) ?? left, array: items };
  const collated = collatedCall(binding, call, [left, array]);
  return {
    type: "quantified",
    isAll,
    ...operands,
    call: collated,
    dataType: binding.type("bool"),
    typmod: -1,
    location,
  };
}

/**
 * Whether it reads no column of this query, not even through an aggregate or a window function. The arguments of an
 * inlined function are no columns of its body's scope.
 */
function isFixedIn(scope: NameScope, item: Expression): boolean {
  if (some(item, ({ type }) => type === "row")) return false;
  const calls = [...scope.aggregates, ...scope.windows.flatMap((window) => window.calls)];
  const readsColumn = (e: Expression): boolean =>
    [...variablesIn(e)].some((id) => {
      spend(1 + (calls.length >> 3));
      const call = calls.find(({ variable }) => variable.id === id);
      if (call === undefined) return scope.owns(id) || scope.groupings.some(({ variable }) => variable.id === id);
      const more = "order" in call ? [...call.directArgs, ...call.order.map((key) => key.expression)] : [];
      return [...call.args, ...more, call.filter ?? []].flat().some(readsColumn);
    });
  return !readsColumn(item);
}

/** x IN (a, b, …): one array comparison if all items are constants or parameters, otherwise one comparison per item. */
function isIn(
  binding: Binding,
  scope: NameScope,
  left: Expression,
  items: readonly Expression[],
  isNegated: boolean,
  location: number | undefined,
): Expression {
  const name = isNegated ? "<>" : "=";
  // The items that read no column of this query get a common type. So `r IN (1 / 10.0, 2)` compares a real with reals,
  // and not in double precision.
  const isOther = ({ type }: Expression): boolean => type === "variable" || type === "subquery" || type === "row";
  const others = new Set(items.filter((item) => some(item, isOther)));
  const { constants = [], rest = [] } = Object.groupBy(items, (item) =>
    others.has(item) && !isFixedIn(scope, item) ? "rest" : "constants",
  );
  let converted: ReadonlyMap<Expression, Expression | undefined> | undefined;
  if (left.type !== "row" && constants.length > 1) {
    // without a common type, the individual comparisons report the error
    const type = commonType(
      [left, ...constants].map(({ dataType }) => dataType),
      binding.catalog.types,
    );
    const array =
      type === undefined || type.element !== undefined ? undefined : binding.catalog.types.byOid(type.arrayOid);
    const args = type === undefined || array === undefined ? [] : constants.map((item) => coerce(binding, item, type));
    // As in PostgreSQL, a volatile operand is evaluated once for all the constants.
    if (others.size > 0 && !differsPerCall(left)) converted = new Map(constants.map((item, i) => [item, args[i]]));
    else if (array !== undefined && args.every((arg) => arg !== undefined)) {
      // as a constant, a list of thousands of items is a single node in every tree traversal
      const list: Expression = args.every((arg) => arg.type === "constant")
        ? constantOf(new SqlArray(args.map(({ value }) => value)), array)
        : { type: "array", args, isNested: false, dataType: array, typmod: -1, location };
      const test = quantified(binding, name, left, list, isNegated, location);
      if (rest.length === 0) return test;
      const restTest = isIn(binding, scope, left, rest, isNegated, location);
      return junction(binding, isNegated ? "and" : "or", [test, restTest], location);
    }
  }
  // A whole row or a cast one has names. It is compared as a composite value, in which nulls are equal.
  const isConstructor = (e: Expression): boolean => e.type === "row" && e.names === undefined;
  const typed = (item: Expression): Expression =>
    (left.dataType.kind === "composite" && isUnknown(item) ? coerce(binding, item, left.dataType) : undefined) ?? item;
  const tests = items.map((item) =>
    isConstructor(left) && isConstructor(item)
      ? compareRows(binding, name, rowParts(left), rowParts(item), location)
      : operation(binding, name, withKnownType(binding, left, item), converted?.get(item) ?? typed(item), location),
  );
  return junction(binding, isNegated ? "and" : "or", tests, location);
}

/** An earlier comparison may have determined the type of a parameter. In `$1 IN (price, id)` it must not be rounded. */
function withKnownType(binding: Binding, e: Expression, other: Expression): Expression {
  const known = e.type === "parameter" && isUnknown(e) ? binding.parameters[e.index] : undefined;
  return known?.category === other.dataType.category ? { ...e, dataType: known } : e;
}

function sameLength(
  binding: Binding,
  left: readonly Expression[],
  right: readonly Expression[],
  location: number | undefined,
): readonly [readonly Expression[], readonly Expression[]] {
  if (left.length !== right.length)
    throw binding.error("42601", "unequal number of entries in row expressions", location);
  if (left.length === 0) throw binding.error("0A000", "cannot compare rows of zero length", location);
  return [left, right];
}

/**
 * (a, b) < (c, d) is a < c OR (a = c AND b < d). A null in the deciding pair yields null, as in PostgreSQL.
 * `<>` is the only operator for which any one pair suffices.
 */
export function compareRows(
  binding: Binding,
  qualifiedName: string,
  left: readonly Expression[],
  right: readonly Expression[],
  location: number | undefined,
): Expression {
  const [lefts, rights] = sameLength(binding, left, right, location);
  const name = qualifiedName.slice(qualifiedName.lastIndexOf(".") + 1);
  const fieldsAt = (i: number): Operands => [lefts[i], rights[i]] as Operands; // in bounds
  const pair = (operator: string, operands: Operands): Expression => {
    // A printed definition names one operator for the whole row, although its built-in fields have their own.
    const isBuiltin = lefts.length > 1 && operands.every(({ dataType }) => dataType.schema === "pg_catalog");
    return operation(
      binding,
      (isBuiltin ? "" : qualifiedName.slice(0, -name.length)) + operator,
      ...operands,
      location,
    );
  };
  if (lefts.length === 1) return pair(name, fieldsAt(0));
  const all = (type: "and" | "or", args: readonly Expression[]): Expression => junction(binding, type, args, location);
  if (name === "=" || name === "<>") {
    const pairs = lefts.map((_, i) => pair(name, fieldsAt(i)));
    return all(name === "=" ? "and" : "or", pairs);
  }
  if (!["<", "<=", ">", ">="].includes(name)) {
    throw binding.error("0A000", `could not determine interpretation of row comparison operator ${name}`, location, {
      hint: "Row comparison operators must be associated with btree operator families.",
    });
  }
  const strict = name.slice(0, 1);
  const from = (i: number): Expression => {
    const [a, b] = fieldsAt(i);
    if (i === lefts.length - 1) return pair(name, [a, b]);
    return evaluatedOnce(binding, a, (x) =>
      evaluatedOnce(binding, b, (y) => all("or", [pair(strict, [x, y]), all("and", [pair("=", [x, y]), from(i + 1)])])),
    );
  };
  return from(0);
}

type Operands = readonly [Expression, Expression];

/** `use` may repeat its argument. A stable one stays in place, where it can bound an index scan. */
export function evaluatedOnce(binding: Binding, value: Expression, use: (value: Expression) => Expression): Expression {
  if (!differsPerCall(value)) return use(value);
  const variable = binding.variable("field", value.dataType, value.typmod);
  const body = use(variableOf(variable));
  return { type: "let", variable, value, body, dataType: body.dataType, typmod: body.typmod };
}
