/**
 * Binds the parse tree of an expression.
 * Source  PostgreSQL 15, src/backend/parser/parse_expr.c, for the rules and the messages.
 */

import type {
  A_ArrayExpr,
  A_Const,
  CaseExpr,
  ColumnRef,
  Node,
  SQLValueFunction,
  SubLink,
  TypeCast,
} from "@pgsql/types";
import { isPolymorphic, matchGenerics } from "../../functions/common-type.ts";
import { notSupported } from "../../sql-error.ts";
import { as, nameOf, namesOf, tagOf } from "../../syntax/node-tag.ts";
import { baseTypeOf, builtinNameOf, isUnknownType } from "../../values/sql-type.ts";
import type { Expression, SubqueryExpression, Variable } from "../bound/bound-tree.ts";
import { constantOf, isVolatile, nullTest, some, startOf, variableOf, variablesIn } from "../bound/expression.ts";
import { hasLocks } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import { bindCall, bindGrouping, namedCall, routineCallOf } from "./calls.ts";
import {
  coerce,
  coerceTo,
  commonTypmod,
  recordOf,
  resolveUnknown,
  toBoolean,
  unify,
  withoutTypmod,
} from "./coercion.ts";
import { bindCollate, collatedExtreme, involvesCollation, mergedCollation, withCollation } from "./collations.ts";
import { bindCurrentOf } from "./current-of.ts";
import { checkedInput, isPopulating } from "./domain-checks.ts";
import { bindJsonConstructor } from "./json-constructors.ts";
import { bindJsonQuery } from "./json-queries.ts";
import { findColumn, findQualified, findTable, missingColumn, missingTable } from "./names.ts";
import { bindOperation, compareRows, operation } from "./operations.ts";
import { qualifiedOperator } from "./resolution.ts";
import { columnOrVariable, fieldsOfType } from "./routine-variables.ts";
import { checkVersionCast } from "./row-version.ts";
import { type NameScope, type ScopeTable, UNNAMED_SUBQUERY } from "./scope.ts";
import { bindSubscripted, bindSubscripts, fieldsOf } from "./subscripts.ts";
import { typeOf } from "./type-names.ts";

export function bindExpression(binding: Binding, scope: NameScope, node: Node): Expression {
  const bind = (): Expression => bindNode(binding, scope, node);
  const { trace } = binding;
  const e = trace === undefined ? binding.nested(bind) : trace.expression(node, () => binding.nested(bind));
  if (involvesCollation(e.dataType)) binding.hasCollations = true; // of a field, a domain or an outer column
  return e;
}

function bindNode(binding: Binding, scope: NameScope, node: Node): Expression {
  const bind = (child: Node): Expression => bindExpression(binding, scope, child);
  const bool = binding.type("bool");
  if ("ColumnRef" in node) return bindName(binding, scope, node.ColumnRef);
  if ("A_Const" in node) return bindConstant(binding, node.A_Const);
  if ("A_Expr" in node) return checkedResult(binding, node.A_Expr.name, bindOperation(binding, scope, node.A_Expr));
  if ("FuncCall" in node)
    return checkedResult(binding, node.FuncCall.funcname, bindCall(binding, scope, node.FuncCall));
  if ("TypeCast" in node) return bindCast(binding, scope, node.TypeCast);
  if ("ParamRef" in node) {
    const { number = 0, location } = node.ParamRef;
    const variable = binding.variables?.find(binding, [`$${number}`], false);
    if (variable !== undefined) return { ...variable, location };
    binding.checkParameter(number, location);
    while (binding.parameters.length < number) binding.parameters.push(undefined);
    const dataType = binding.parameters[number - 1] ?? binding.type("unknown");
    const parameter: Expression = { type: "parameter", index: number - 1, dataType, typmod: -1, location };
    return binding.context.hasStoredParameters === true ? parameter : checkedInput(binding, parameter);
  }
  if ("BoolExpr" in node) {
    const { boolop = "AND_EXPR", args = [] } = node.BoolExpr;
    const name = boolop.slice(0, -"_EXPR".length);
    const bound = args.map((arg) => toBoolean(binding, bind(arg), name));
    const [first] = bound as [Expression];
    if (boolop === "NOT_EXPR") return { type: "not", argument: first, dataType: bool, typmod: -1 };
    return { type: boolop === "AND_EXPR" ? "and" : "or", args: bound, dataType: bool, typmod: -1 };
  }
  if ("NullTest" in node) {
    // `$1 IS NULL OR a = $1`: the other occurrence determines the type of $1
    const operand = bind(node.NullTest.arg as Node);
    const argument = operand.type === "parameter" ? operand : resolveUnknown(binding, operand);
    const isNegated = node.NullTest.nulltesttype === "IS_NOT_NULL";
    return nullTest(argument, isNegated, bool);
  }
  if ("BooleanTest" in node) {
    const { arg, booltesttype = "IS_TRUE" } = node.BooleanTest;
    const testName = booltesttype.replaceAll("_", " ");
    const argument = toBoolean(binding, bind(arg as Node), testName);
    const value = testName.endsWith("TRUE") ? true : testName.endsWith("FALSE") ? false : null;
    return { type: "is", argument, value, isNegated: testName.includes("NOT"), dataType: bool, typmod: -1 };
  }
  if ("SubLink" in node) return bindSubquery(binding, scope, node.SubLink);
  if ("CaseExpr" in node) return bindCase(binding, scope, node.CaseExpr);
  if ("CoalesceExpr" in node) {
    const { args: nodes = [], location } = node.CoalesceExpr;
    const bound = conditional(scope, () => nodes.map(bind));
    const args = unify(binding, bound, "COALESCE");
    return { type: "coalesce", args, dataType: typeOfFirst(args), typmod: commonTypmod(args), location };
  }
  if ("MinMaxExpr" in node) {
    const isGreatest = node.MinMaxExpr.op !== "IS_LEAST";
    const args = unify(binding, (node.MinMaxExpr.args ?? []).map(bind), isGreatest ? "GREATEST" : "LEAST");
    return collatedExtreme(binding, {
      type: "min-max",
      isGreatest,
      args,
      dataType: typeOfFirst(args),
      typmod: commonTypmod(args),
    });
  }
  if ("A_ArrayExpr" in node) return bindArray(binding, scope, node.A_ArrayExpr, undefined);
  if ("A_Indirection" in node) {
    const { arg, indirection = [] } = node.A_Indirection;
    return bindSubscripts(binding, scope, bindSubscripted(binding, scope, arg as Node), indirection);
  }
  if ("RowExpr" in node) {
    const args = expandRow(binding, scope, node.RowExpr.args ?? []);
    return { type: "row", args, dataType: binding.type("record"), typmod: -1, location: node.RowExpr.location };
  }
  if ("SQLValueFunction" in node) return bindValueFunction(binding, scope, node.SQLValueFunction);
  if ("CollateClause" in node)
    return bindCollate(binding, resolveUnknown(binding, bind(node.CollateClause.arg as Node)), node.CollateClause);
  if ("GroupingFunc" in node) return bindGrouping(binding, scope, node.GroupingFunc);
  if ("CurrentOfExpr" in node) return bindCurrentOf(binding, scope, node.CurrentOfExpr);
  if ("SetToDefault" in node) {
    throw binding.error("42601", "DEFAULT is not allowed in this context", node.SetToDefault.location);
  }
  if ("MergeSupportFunc" in node) {
    for (let at: NameScope | undefined = scope; at !== undefined; at = at.parent)
      if (at.mergeAction !== undefined) return variableOf(at.mergeAction, node.MergeSupportFunc.location);
    const message = "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command";
    throw binding.error("42601", message, node.MergeSupportFunc.location);
  }
  const call = routineCallOf(binding, node);
  if (call !== undefined) return bindCall(binding, scope, call);
  const json =
    "JsonFuncExpr" in node
      ? bindJsonQuery(binding, scope, node.JsonFuncExpr)
      : bindJsonConstructor(binding, scope, node);
  if (json === undefined) throw notSupported(tagOf(node).startsWith("Xml") ? "XML" : `the expression ${tagOf(node)}`);
  binding.recordNewer("SQL/JSON");
  return json;
}

/** domain/checked-on-entry. `names`: the qualified name of the function or operator. */
const checkedResult = (binding: Binding, names: readonly Node[] | undefined, e: Expression): Expression =>
  e.dataType.representation === "record" && isPopulating(nameOf(names?.at(-1))) ? checkedInput(binding, e) : e;

const typeOfFirst = (args: readonly Expression[]): Expression["dataType"] => (args[0] as Expression).dataType;

/** Set-returning functions are rejected where evaluation is conditional. */
function conditional<T>(scope: NameScope, work: () => T): T {
  const before = scope.isConditional;
  scope.isConditional = true;
  try {
    return work();
  } finally {
    scope.isConditional = before;
  }
}

function bindName(binding: Binding, scope: NameScope, reference: ColumnRef): Expression {
  const { variables } = binding;
  if (variables === undefined || reference.fields?.some((field) => "A_Star" in field) === true)
    return bindColumn(binding, scope, reference);
  const name = { names: namesOf(reference.fields), location: reference.location };
  return columnOrVariable(binding, variables, name, () => bindColumn(binding, scope, reference));
}

function bindColumn(binding: Binding, scope: NameScope, { fields = [], location }: ColumnRef): Expression {
  const rowOf = (table: ScopeTable): Expression => {
    binding.trace?.tables.set(fields, table);
    if (table.columns.length === 0 && table.value === undefined) scope.recordEmptyRow(table);
    return { ...wholeRow(binding, table), location };
  };
  const traced = (column: Expression): Expression => {
    binding.trace?.columns.set(fields, column);
    return column;
  };
  if (fields.some((field) => "A_Star" in field)) {
    // Outside a column list, `t.*` is a whole-row reference.
    const [table] = fields.length > 1 ? tablesOfStar(binding, scope, { fields, location: location ?? -1 }) : [];
    if (table === undefined) throw binding.error("42601", 'row expansion via "*" is not supported here', location);
    return rowOf(table);
  }
  const names = namesOf(fields);
  const [last = ""] = names.slice(-1);
  if (names.length === 1) {
    const column = findColumn(binding, scope, last, location);
    if (column !== undefined) return traced(column);
    const table = findTable(binding, scope, undefined, last, location);
    if (table !== undefined) return rowOf(table);
    // The keyword is parsed as a name (`syntax/newer-keywords.ts`), so that a column can have it.
    if (last === "system_user") return namedCall(binding, scope, last, [], location);
    throw missingColumn(binding, scope, undefined, last, location);
  }
  if (names.length > 4)
    throw binding.error("42601", `improper qualified name (too many dotted names): ${names.join(".")}`, location);
  const name = names.at(-2) as string; // there are two
  const table = findTable(binding, scope, names.at(-3), name, location);
  if (table === undefined) {
    // (column).field requires the parentheses, so the qualifier must be a table
    throw missingTable(binding, scope, name, location);
  }
  const column = findQualified(binding, table, last, location);
  if (column === undefined) throw missingColumn(binding, scope, name, last, location); // it may be a parameter
  binding.trace?.tables.set(fields, table);
  return traced(column);
}

/** A whole-row reference: `SELECT t FROM t`. */
export function wholeRow(binding: Binding, table: ScopeTable): Expression {
  for (const { expression } of table.columns) binding.checkGuards(expression);
  const [only] = table.columns;
  if (table.value !== undefined) return table.value;
  if (table.isScalar === true && only !== undefined) return only.expression;
  // a table has its own row type, with named fields
  const relation = table.relation ?? table.view;
  // The row of a join keeps the columns that it had.
  const columns = table.joined === undefined ? table.columns : table.columns.filter(({ name }) => name !== "");
  const fields = columns.map(({ name, currentName = name, expression }) => ({
    name: currentName,
    type: expression.dataType,
    typmod: expression.typmod,
  }));
  const dataType = (relation && binding.catalog.types.byOid(relation.rowType)) ?? recordOf(binding, fields);
  const row: Expression = {
    type: "row",
    args: columns.map(({ expression }) => expression),
    names: (relation?.columns ?? fields).map(({ name }) => name),
    dataType,
    typmod: -1,
  };
  if (table.isNullable !== true || table.presence === undefined) return row;
  const isMissing = nullTest(variableOf(table.presence), false, binding.type("bool"));
  const none = constantOf(null, dataType);
  return { type: "case", branches: [{ when: isMissing, result: none }], otherwise: row, dataType, typmod: -1 };
}

/** Binds the arguments of ROW or of a VALUES row, expanding `t.*` to its columns. */
export function expandRow(binding: Binding, scope: NameScope, args: readonly Node[]): readonly Expression[] {
  return args.flatMap((arg) => {
    const star = as(arg, "ColumnRef");
    if (star?.fields?.some((field) => "A_Star" in field) !== true) return [bindExpression(binding, scope, arg)];
    return expandStar(binding, scope, star).map(({ expression }) => expression);
  });
}

/** `*` or `t.*`. */
export function expandStar(binding: Binding, scope: NameScope, star: ColumnRef): ScopeTable["columns"] {
  const tables = tablesOfStar(binding, scope, star);
  binding.context.onStar?.(
    star,
    tables
      .flatMap((table) => {
        const isShared = scope.tables.some((it) => it !== table && it.name === table.name);
        return table.columns.map(({ name }) => ({
          table: table.name,
          schema: isShared ? table.schema : undefined,
          name,
        }));
      })
      .filter(({ name }) => name !== ""),
  );
  const all = tables.flatMap((table) => table.columns);
  const columns = binding.bindings === undefined ? all : all.filter(({ name }) => name !== "");
  // Stored text cannot qualify the columns of a subquery without an alias, but the printed one can.
  const isUnnamed = (e: Expression): boolean => e.type === "variable" && e.variable.tableName === UNNAMED_SUBQUERY;
  if (binding.trace !== undefined && all.some((it) => it.currentName !== undefined || isUnnamed(it.expression)))
    binding.trace.stars.set(star, columns);
  for (const { expression } of columns) binding.recordColumn(expression);
  return columns;
}

function tablesOfStar(binding: Binding, scope: NameScope, { fields = [], location }: ColumnRef): readonly ScopeTable[] {
  const names = namesOf(fields.slice(0, -1));
  const name = names.at(-1);
  if (name === undefined) {
    const tables = scope.tables.filter(({ hasPlainColumns }) => hasPlainColumns);
    if (scope.tables.length === 0) {
      throw binding.error("42601", "SELECT * with no tables specified is not valid", location);
    }
    return tables;
  }
  const table = findTable(binding, scope, names.at(-2), name, location);
  if (table !== undefined) {
    binding.trace?.tables.set(fields, table);
    return [table];
  }
  const record = binding.variables?.find(binding, names, false);
  if (record === undefined) throw missingTable(binding, scope, name, location);
  if (builtinNameOf(record.dataType) === "record" && fieldsOfType(record.dataType) === undefined)
    throw binding.error("55000", `record "${name}" is not assigned yet`);
  return [{ name, columns: fieldsOf(binding, record), hasPlainColumns: true, value: record }];
}

function bindConstant(binding: Binding, constant: A_Const): Expression {
  const { location } = constant;
  const of = (value: Parameters<typeof constantOf>[0], type: string): Expression => ({
    ...constantOf(value, binding.type(type)),
    location,
  });
  if (constant.isnull === true) return of(null, "unknown");
  if (constant.sval !== undefined) return of(constant.sval.sval ?? "", "unknown");
  if (constant.boolval !== undefined) return of(constant.boolval.boolval ?? false, "bool");
  if (constant.ival !== undefined) return of(constant.ival.ival ?? 0, "int4");
  if (constant.fval !== undefined) {
    const written = constant.fval.fval ?? "0";
    const text = written.replaceAll("_", "").replace(/0[xob]\w+/i, (digits) => String(BigInt(digits)));
    if (text !== written) binding.recordNewer(`the literal ${written}`);
    if (/^[-+]?\d+$/.test(text)) {
      const value = BigInt(text);
      if (value === BigInt.asIntN(32, value)) return of(Number(value), "int4");
      if (value === BigInt.asIntN(64, value)) return of(value, "int8");
    }
    return of(binding.type("numeric").parse(text, -1, binding.context.environment), "numeric");
  }
  const { environment } = binding.context;
  return of(
    binding.at(location, () => binding.type("bit").parse(constant.bsval?.bsval ?? "", -1, environment)),
    "bit",
  );
}

function bindCast(binding: Binding, scope: NameScope, { arg, typeName, location }: TypeCast): Expression {
  const { type, typmod } = typeOf(binding, typeName);
  const array = type.element !== undefined ? as(arg, "A_ArrayExpr") : undefined;
  let e =
    array === undefined
      ? bindExpression(binding, scope, arg as Node)
      : bindArray(binding, scope, array, baseTypeOf(type));
  // A literal stays one despite COLLATE, so that a definition stores its value and not a cast from text.
  const collated = as(arg, "CollateClause")?.arg;
  if (as(collated, "A_Const")?.sval !== undefined && (baseTypeOf(type).element ?? type).category !== "S")
    e = bindExpression(binding, scope, collated as Node);
  checkVersionCast(e, type);
  // A cast to a polymorphic type only checks the value's own type.
  const isGeneric = type.kind === "pseudo" && isPolymorphic(type.name) && !isUnknownType(e.dataType);
  if (isGeneric && matchGenerics([type.name], [e.dataType], binding.catalog.types) !== undefined) return { ...e };
  // PostgreSQL reports the position of `::` or of the keyword CAST
  const at = location === undefined || location < 0 ? startOf(e) : location;
  const coerced = binding.at(at, () => coerce(binding, e, type, { typmod, context: "explicit" }));
  if (coerced === undefined)
    throw binding.error("42846", `cannot cast type ${e.dataType.sqlName} to ${type.sqlName}`, at);
  // COLLATE directly below a cast overrides the collation of a domain.
  const use = collated && e.dataType.collationUse;
  if (coerced !== e) return withCollation(coerced, use);
  return typmod < 0 && e.typmod >= 0 ? withoutTypmod(e) : { ...e };
}

/** `targetType`: ARRAY[…]::int[] determines the element type. */
function bindArray(
  binding: Binding,
  scope: NameScope,
  { elements = [], location }: A_ArrayExpr,
  targetType: Expression["dataType"] | undefined,
): Expression {
  const bound = elements.map((element) => {
    const inner = as(element, "A_ArrayExpr");
    return inner === undefined ? bindExpression(binding, scope, element) : bindArray(binding, scope, inner, targetType);
  });
  const [first] = bound;
  if (first === undefined) {
    if (targetType !== undefined)
      return { type: "array", args: [], isNested: false, dataType: targetType, typmod: -1, location };
    throw binding.error("42P18", "cannot determine type of empty array", location, {
      hint: "Explicitly cast to the desired type, for example ARRAY[]::integer[].",
    });
  }
  const isNested = bound.some(({ dataType }) => dataType.kind === "array");
  const target = isNested ? targetType : targetType?.element;
  const args =
    target === undefined
      ? unify(binding, bound, "ARRAY")
      : bound.map(
          (e) => coerce(binding, e, target, { context: "explicit" }) ?? coerceTo(binding, e, target, "ARRAY item"),
        );
  const itemType = typeOfFirst(args);
  const dataType = isNested ? itemType : binding.catalog.types.byOid(itemType.arrayOid);
  if (dataType === undefined) {
    throw binding.error("42704", `could not find array type for data type ${itemType.sqlName}`, location);
  }
  return withCollation(
    { type: "array", args, isNested, dataType, typmod: -1, location },
    mergedCollation(binding, args),
  );
}

function bindCase(binding: Binding, scope: NameScope, { arg, args = [], defresult, location }: CaseExpr): Expression {
  return conditional(scope, () => {
    const subject = arg === undefined ? undefined : resolveUnknown(binding, bindExpression(binding, scope, arg));
    const variable = subject && binding.variable("case", subject.dataType, subject.typmod);
    const whens = args.map((branch) => {
      const node = as(branch, "CaseWhen")?.expr as Node;
      const when = bindExpression(binding, scope, node);
      if (variable === undefined) return toBoolean(binding, when, "CASE/WHEN");
      const left: Expression = { type: "variable", variable, dataType: variable.type, typmod: -1, location };
      return toBoolean(binding, operation(binding, "=", left, when, when.location), "CASE/WHEN");
    });
    const results = args.map((branch) => bindExpression(binding, scope, as(branch, "CaseWhen")?.result as Node));
    const otherwise =
      defresult === undefined ? constantOf(null, binding.type("unknown")) : bindExpression(binding, scope, defresult);
    // the ELSE comes first, as in transformCaseExpr()
    const [last, ...thens] = unify(binding, [otherwise, ...results], "CASE") as readonly [Expression, ...Expression[]];
    const branches = whens.map((when, i) => ({ when, result: thens[i] as Expression }));
    const body: Expression = {
      type: "case",
      branches,
      otherwise: last,
      dataType: last.dataType,
      typmod: commonTypmod([last, ...thens]),
      location,
    };
    return subject === undefined || variable === undefined
      ? body
      : { type: "let", variable, value: subject, body, dataType: body.dataType, typmod: body.typmod, location };
  });
}

function bindSubquery(binding: Binding, scope: NameScope, sublink: SubLink): Expression {
  const { subLinkType = "EXPR_SUBLINK", testexpr, operName, location } = sublink;
  const select = as(sublink.subselect, "SelectStmt");
  if (select === undefined) throw notSupported("this subquery");
  const bool = binding.type("bool");
  const subquery = (
    kind: SubqueryExpression["kind"],
    query: SubqueryExpression["query"],
    dataType: Expression["dataType"],
    options: { typmod?: number; test?: Expression } = {},
  ): Expression => ({
    type: "subquery",
    kind,
    query,
    test: options.test,
    dataType,
    typmod: options.typmod ?? -1,
    location,
  });

  const lefts =
    testexpr === undefined
      ? []
      : "RowExpr" in testexpr
        ? expandRow(binding, scope, testexpr.RowExpr.args ?? [])
        : [bindExpression(binding, scope, testexpr)];
  const isExists = subLinkType === "EXISTS_SUBLINK";
  const { node, columns } = binding.binders.query(binding, scope, select, isExists ? { consumer: "exists" } : {});
  if (isExists) {
    if (!hasLocks(node)) return subquery("exists", node, bool);
    const count = constantOf(1n, binding.type("int8")); // only the first row is locked
    return subquery("exists", { type: "limit", input: node, count, offset: undefined, ties: undefined }, bool);
  }
  const [first] = columns;
  if (subLinkType === "EXPR_SUBLINK" || subLinkType === "ARRAY_SUBLINK") {
    if (columns.length !== 1 || first === undefined) {
      throw binding.error("42601", "subquery must return only one column", location);
    }
    binding.subqueryNames.set(sublink, first.name);
    if (subLinkType === "EXPR_SUBLINK") return subquery("scalar", node, first.type, { typmod: first.typmod });
    const array = first.type.kind === "array" ? first.type : binding.catalog.types.byOid(first.type.arrayOid);
    if (array === undefined) {
      throw binding.error("42704", `could not find array type for data type ${first.type.sqlName}`, location);
    }
    return withCollation(subquery("array", node, array), first.type.collationUse);
  }
  if (lefts.length < columns.length) throw binding.error("42601", "subquery has too many columns", location);
  if (lefts.length > columns.length) throw binding.error("42601", "subquery has too few columns", location);
  const right = columns.map((variable) => variableOf(variable));
  const name = operName === undefined ? "=" : qualifiedOperator(operName);
  // the test runs for each row of the subquery, so its left operands are evaluated first
  const computed = lefts.map((e) => (isVolatile(e) || some(e, ({ type }) => type === "subquery") ? e : undefined));
  const variables = lefts.map((e) => binding.variable("left", e.dataType, e.typmod));
  const left = lefts.map((e, i) => (computed[i] === undefined ? e : variableOf(variables[i] as Variable, e.location)));
  const test = toBoolean(binding, compareRows(binding, name, left, right, location), "the comparison");
  const kind = subLinkType === "ROWCOMPARE_SUBLINK" ? "compare" : subLinkType === "ALL_SUBLINK" ? "all" : "any";
  // The call of a user-defined operator may wait, so it is a column of the subquery.
  const ids = new Set(columns.map(({ id }) => id));
  const waits = some(test, (e) => e.type === "session-call" && !variablesIn(e).isDisjointFrom(ids));
  const variable = waits ? binding.variable("test", bool) : undefined;
  const tested =
    variable === undefined
      ? subquery(kind, node, bool, { test })
      : subquery(kind, { type: "project", input: node, outputs: [{ variable, expression: test }] }, bool, {
          test: variableOf(variable),
        });
  return computed.reduce<Expression>(
    (body, value, i) =>
      value === undefined
        ? body
        : { type: "let", variable: variables[i] as Variable, value, body, dataType: bool, typmod: -1 },
    tested,
  );
}

function bindValueFunction(
  binding: Binding,
  scope: NameScope,
  { op = "SVFOP_CURRENT_DATE", typmod: precision = 0, location }: SQLValueFunction,
): Expression {
  const typmod = op.endsWith("_N") ? precision : -1; // the parse tree omits a zero
  const name = op.replace("SVFOP_", "").replace(/_N$/, "").toLowerCase();
  const targets: Readonly<Record<string, string>> = {
    current_date: "date",
    current_time: "timetz",
    localtime: "time",
    current_timestamp: "timestamptz",
    localtimestamp: "timestamp",
  };
  const target = targets[name];
  if (target === undefined) return namedCall(binding, scope, name, [], location);
  const now = namedCall(binding, scope, "now", [], location);
  const type = binding.type(target);
  return coerceTo(binding, coerce(binding, now, type, { typmod, context: "explicit" }) ?? now, type, name);
}
