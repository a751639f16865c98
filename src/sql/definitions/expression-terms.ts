/**
 * The text of each kind of expression.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, get_rule_expr(), for the forms and for the places that show
 *         implicit casts.
 */

import type { A_Expr, CaseExpr, ColumnRef, Node, SubLink } from "@pgsql/types";
import { findCast } from "../functions/casts.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { collationNamed } from "../query/bind/collations.ts";
import { fieldsOfType } from "../query/bind/routine-variables.ts";
import { typeOf } from "../query/bind/type-names.ts";
import type { Expression } from "../query/bound/bound-tree.ts";
import { textOfNode } from "../syntax/deparse.ts";
import { as, type NodeOf, type NodeTag, nameOf, namesOf, nodesOf, tagOf, visit } from "../syntax/node-tag.ts";
import { isUnknownType, type SqlType } from "../values/sql-type.ts";
import { callTerm } from "./call-terms.ts";
import { jsonTerm } from "./json-terms.ts";
import type { Printer } from "./printer.ts";
import { collationName, qualifiedName, stringLiteral, typeName } from "./sql-names.ts";
import type { Parent, Term } from "./term.ts";

export function termOf(p: Printer, node: Node, showsCast: boolean): Term {
  const coerced = p.coerced(node);
  if (isUntyped(node)) {
    const e = p.trace.expressions.get(node);
    const domain = showsCast && e !== undefined ? p.trace.domains.get(e) : undefined;
    const constant = literal(p, node, coerced?.dataType);
    return domain === undefined ? constant : cast(p, constant, coerced?.dataType, domain, -1);
  }
  const term = plainTerm(p, node);
  if (coerced === undefined || "RowExpr" in node) return term;
  if (!showsCast) return atom(() => p.operand(term, { shape: "relabel" }));
  return cast(p, term, p.trace.expressions.get(node)?.dataType, coerced.dataType, -1);
}

const atom = (write: () => void): Term => ({ shape: "atom", write });

const word = (p: Printer, text: string): Term => atom(() => p.write(text));

const call = (p: Printer, name: string, args: readonly Node[] | undefined): Term =>
  atom(() => {
    p.write(name);
    p.parenthesized(() => p.expressions(args));
  });

const terms: { readonly [T in NodeTag]?: (p: Printer, fields: NodeOf<T>, node: Node) => Term } = {
  A_Const: (p, _, node) => literal(p, node, p.trace.expressions.get(node)?.dataType),
  ColumnRef: column,
  MergeSupportFunc: (p) => word(p, "MERGE_ACTION()"),
  SetToDefault: (p) => word(p, "DEFAULT"),
  ParamRef: (p, { number = 0 }) => word(p, `$${number}`),
  TypeCast: (p, { arg, typeName: name }) => explicitCast(p, arg as Node, typeOf(p.binding, name)),
  A_Expr: operation,
  FuncCall: callTerm,
  SubLink: subquery,
  CaseExpr: (p, fields) => atom(() => writeCase(p, fields)),
  CoalesceExpr: (p, { args }) => call(p, "COALESCE", args),
  MinMaxExpr: (p, { op, args }) => call(p, op === "IS_LEAST" ? "LEAST" : "GREATEST", args),
  GroupingFunc: (p, { args }) => call(p, "GROUPING", args),
  RowExpr: (p, { args }) => atom(() => writeRow(p, "ROW", args)),
  A_ArrayExpr: (p, { elements }) => array(p, elements ?? []),
  BoolExpr: (p, { boolop, args = [] }) => {
    const operands = args.map((arg) => p.term(arg, false));
    return boolop === "NOT_EXPR" ? not(p, operands[0] as Term) : junction(p, boolop === "OR_EXPR", operands);
  },
  NullTest: (p, { arg, nulltesttype = "IS_NULL" }) => test(p, p.term(arg), nulltesttype.replaceAll("_", " ")),
  BooleanTest: (p, { arg, booltesttype = "IS_TRUE" }) => test(p, p.term(arg, false), booltesttype.replaceAll("_", " ")),
  CollateClause: (p, { arg, collname }) => {
    const id = collationNamed(p.binding, namesOf(collname)) ?? "default";
    return { ...test(p, p.term(arg), `COLLATE ${collationName(p.plan, id)}`), shape: "other" };
  },
  SQLValueFunction: (p, { op = "SVFOP_CURRENT_DATE", typmod = 0 }) => {
    const name = op.slice("SVFOP_".length);
    return word(p, name.endsWith("_N") ? `${name.slice(0, -2)}(${typmod})` : name);
  },
  NamedArgExpr: (p, { name = "", arg }) =>
    atom(() => {
      p.write(`${quoteIdentifier(name)} => `);
      p.expression(arg);
    }),
  A_Indirection: (p, { arg, indirection = [] }) => atom(() => writeIndirection(p, arg as Node, indirection)),
};

function plainTerm(p: Printer, node: Node): Term {
  const tag = tagOf(node);
  // The entry of a tag takes the fields of that tag.
  const build = terms[tag] as ((p: Printer, fields: unknown, node: Node) => Term) | undefined;
  return build?.(p, as(node, tag), node) ?? jsonTerm(p, node) ?? word(p, textOfNode(node));
}

// Literals and casts

function isUntyped(node: Node): boolean {
  const constant = as(node, "A_Const");
  return constant !== undefined && (constant.isnull === true || constant.sval !== undefined);
}

/** A constant, labeled with its type unless the parser would infer that. */
function literal(p: Printer, node: Node, type: SqlType | undefined, typmod = -1): Term {
  let e = (isUntyped(node) ? p.coerced(node) : undefined) ?? p.trace.expressions.get(node);
  if (e?.type === "apply-typmod") e = e.argument;
  const source = as(node, "A_Const");
  const label = type === undefined || isUnknownType(type) ? "" : `::${typeName(p.plan, type, typmod)}`;
  if (source?.isnull === true) return word(p, `NULL${label}`);
  // A domain has no constants, and the binder does not visit the literals of some syntax.
  if (e?.type !== "constant" || e.value === null)
    return word(p, source?.sval === undefined ? textOfNode(node) : stringLiteral(source.sval.sval ?? "") + label);
  const { oid, name, schema } = e.dataType;
  const text = e.dataType.textOf(e.value, p.plan.environment);
  if (schema === "pg_catalog" && oid === type?.oid) {
    if (name === "bool") return word(p, String(e.value === true));
    if (name === "int4" && !text.startsWith("-")) return word(p, text);
    if (name === "numeric" && /^\d+\./.test(text)) return word(p, typmod < 0 ? text : text + label);
  }
  return word(p, stringLiteral(text) + label);
}

function cast(p: Printer, inner: Term, from: SqlType | undefined, to: SqlType, typmod: number): Term {
  const isRelabel = typmod < 0 && from !== undefined && callsNoFunction(from, to);
  const write = (): void => {
    p.parenthesized(() => p.operand(inner, { shape: "relabel" }), !p.isPretty);
    p.write(`::${typeName(p.plan, to, typmod)}`);
  };
  return isRelabel ? { shape: "relabel", inner, write } : atom(write);
}

/** Whether PostgreSQL implements the cast by relabeling, through text, or for each element. */
function callsNoFunction(from: SqlType, to: SqlType): boolean {
  if (from.category === "N" && to.category === "N") return false;
  if (to.element !== undefined || findCast(from, to, "explicit")?.isRelabel === true) return true;
  return (from.category === "S") !== (to.category === "S") && from.name !== "bool";
}

/** Appends a type to a term that has its own delimiters. */
const labeled = (p: Printer, term: Term, type: SqlType, typmod: number): Term =>
  atom(() => {
    term.write();
    p.write(`::${typeName(p.plan, type, typmod)}`);
  });

function explicitCast(p: Printer, node: Node, { type, typmod }: ReturnType<typeof typeOf>): Term {
  if (isUntyped(node) && type.base !== undefined) return cast(p, literal(p, node, type.base), type.base, type, -1);
  if (isUntyped(node)) return literal(p, node, type, typmod);
  if ("A_ArrayExpr" in node && type.kind === "array") return castArray(p, node.A_ArrayExpr.elements, type, typmod);
  const inner = plainTerm(p, node);
  if ("RowExpr" in node && type.kind === "composite") return labeled(p, inner, type, typmod);
  const from = p.trace.expressions.get(node);
  if (from?.dataType.oid !== type.oid) return cast(p, inner, from?.dataType, type, typmod);
  if (typmod === from.typmod) return inner;
  return "A_Const" in node ? literal(p, node, type, typmod) : cast(p, inner, type, type, typmod);
}

/** The cast of `ARRAY[…]` is shown on each of its items. */
function castArray(p: Printer, elements: readonly Node[] | undefined, type: SqlType, typmod: number): Term {
  if (elements === undefined) return labeled(p, array(p, []), type, typmod);
  const inner = array(p, elements, (item) => {
    if ("A_ArrayExpr" in item) return castArray(p, item.A_ArrayExpr.elements, type, -1);
    return "RowExpr" in item ? explicitCast(p, item, { type: type.element ?? type, typmod: -1 }) : p.term(item);
  });
  return typmod < 0 ? inner : cast(p, inner, type, type, typmod);
}

// Columns

function column(p: Printer, { fields = [] }: ColumnRef, node: Node): Term {
  const e = p.trace.expressions.get(node);
  const name = p.columnOf(node);
  if (name !== undefined) {
    const prefix = p.qualifiesColumns && name.table !== undefined ? `${quoteIdentifier(name.table)}.` : "";
    return word(p, prefix + name.text);
  }
  if (e?.type === "session-call" && e.call.name === "system_user") return word(p, "SYSTEM_USER");
  const parts = fields.map((field) => ("A_Star" in field ? "*" : quoteIdentifier(nameOf(field))));
  const table = p.trace.tables.get(fields);
  if (table?.name === undefined || table.value !== undefined)
    return word(p, parameterText(p, fields, e) ?? parts.join("."));
  if (!p.qualifiesColumns && parts.length > 1 && parts.at(-1) === "xmin") return word(p, "xmin");
  return word(
    p,
    `${quoteIdentifier(p.tables.get(table.columns) ?? table.name)}.${parts.length > 1 ? parts.at(-1) : "*"}`,
  );
}

/** A parameter or its field. It is written as `$1` if its name would find a column, or has an old qualifier. */
function parameterText(p: Printer, fields: readonly Node[], e: Expression | undefined): string | undefined {
  const parameter = e?.type === "field" ? e.argument : e;
  if (p.routine === undefined || parameter?.type !== "parameter" || fields.some((it) => "A_Star" in it))
    return undefined;
  const field = e?.type === "field" ? fieldsOfType(parameter.dataType)?.[e.index]?.name : undefined;
  const names = namesOf(field === undefined ? fields : fields.slice(0, -1));
  const [first = "", second] = names;
  const isTaken =
    fields.length === 1
      ? [...p.columns.values()].some(({ text }) => text === quoteIdentifier(first))
      : p.tableNames.includes(first) || (second === undefined ? first === p.routine : first !== p.routine);
  const text = isTaken ? `$${parameter.index + 1}` : qualifiedName(names);
  return field === undefined ? text : `${isTaken ? `(${text})` : text}.${quoteIdentifier(field)}`;
}

/** Whether the node is `*`, `t.*` or `(row).*`. Only a view stores them expanded. */
export function isStar(node: Node | undefined): boolean {
  const last = (as(node, "ColumnRef")?.fields ?? as(node, "A_Indirection")?.indirection)?.at(-1);
  return last !== undefined && "A_Star" in last;
}

/** Writes an item of a list in which the parser would expand `t.*`. A whole row gets a cast, and the result is true. */
export function writeUnexpanded(p: Printer, node: Node, showsCast = true): boolean {
  p.expression(node, showsCast);
  // A cast to the row's own type is not printed.
  let operand = node;
  while ("TypeCast" in operand && operand.TypeCast.arg !== undefined) operand = operand.TypeCast.arg;
  const fields = as(operand, "ColumnRef")?.fields;
  if (fields === undefined || !p.text.endsWith(".*")) return false;
  const e = p.trace.expressions.get(operand);
  if (e === undefined || isStar(node)) return false;
  p.write(`::${typeName(p.plan, e.dataType)}`);
  return true;
}

function writeRow(p: Printer, keyword: string, fields: readonly Node[] = []): void {
  p.write(keyword);
  p.parenthesized(() => p.list(fields, (field) => writeUnexpanded(p, field)));
}

/** −1 if the expression is no plain column. */
export const variableIdOf = (e: Expression): number => (e.type === "variable" ? e.variable.id : -1);

function writeIndirection(p: Printer, base: Node, parts: readonly Node[]): void {
  const last = parts.at(-1);
  if (last === undefined) return p.expression(base);
  const isBare = parts.length > 1 || ("ColumnRef" in base && "A_Indices" in last);
  p.parenthesized(() => writeIndirection(p, base, parts.slice(0, -1)), !isBare);
  writeStep(p, last);
}

/** A field or a subscript. */
export function writeStep(p: Printer, step: Node): void {
  const [indices, field] = [as(step, "A_Indices"), p.trace.fields.get(step) ?? nameOf(step)];
  if (typeof field !== "string")
    return p.write(`.${p.columns.get(variableIdOf(field))?.text ?? quoteIdentifier(nameOf(step))}`);
  if (indices === undefined) return p.write("A_Star" in step ? ".*" : `.${quoteIdentifier(field)}`);
  p.write("[");
  if (indices.lidx !== undefined) p.expression(indices.lidx, false);
  if (indices.is_slice === true) p.write(":");
  if (indices.uidx !== undefined) p.expression(indices.uidx, false);
  p.write("]");
}

// Operators

function junction(p: Printer, isOr: boolean, operands: readonly Term[]): Term {
  if (operands.length === 1) return operands[0] as Term;
  const parent: Parent = { shape: isOr ? "or" : "and" };
  return p.operation(parent, () => p.list(operands, (term) => p.operand(term, parent), isOr ? " OR " : " AND "));
}

const not = (p: Printer, term: Term): Term =>
  p.operation({ shape: "not" }, () => {
    p.write("NOT ");
    p.operand(term, { shape: "not" });
  });

const test = (p: Printer, term: Term, suffix: string): Term =>
  p.operation({ shape: "test" }, () => {
    p.operand(term, { shape: "test" });
    p.write(` ${suffix}`);
  });

function binary(p: Printer, left: Node | undefined, operator: string, right: Node | undefined): Term {
  const shape = operator === "IS DISTINCT FROM" ? "test" : "operator";
  const parent: Parent = { shape, operator: left === undefined ? undefined : operator };
  return p.operation(parent, () => {
    if (left !== undefined) p.operand(p.term(left), { ...parent, isLeft: true });
    p.write(left === undefined ? `${operator} ` : ` ${operator} `);
    p.operand(p.term(right), parent);
  });
}

const quantified = (p: Printer, left: Node | undefined, operator: string, isAll: boolean, items: Term): Term =>
  p.operation({ shape: "other" }, () => {
    p.operand(p.term(left), { shape: "other" });
    p.write(` ${operator} ${isAll ? "ALL" : "ANY"} `);
    p.parenthesized(() => p.operand(items, { shape: "other" }));
  });

/** The right side of ANY or ALL. Without a cast, a scalar subquery there would be parsed as a set of rows. */
function arrayOperand(p: Printer, node: Node): Term {
  const [term, e] = [p.term(node), p.trace.expressions.get(node)];
  return term.isSubquery === true && e !== undefined ? labeled(p, term, e.dataType, e.typmod) : term;
}

const array = (p: Printer, elements: readonly Node[], itemTerm = (item: Node): Term => p.term(item)): Term =>
  atom(() => {
    p.write("ARRAY[");
    p.list(elements, (item) => itemTerm(item).write());
    p.write("]");
  });

/** A comparison, of two rows too. */
function comparison(p: Printer, left: Node | undefined, operator: string, right: Node | undefined): Term {
  const [lefts, rights] = [as(left, "RowExpr")?.args, as(right, "RowExpr")?.args];
  if (
    lefts === undefined ||
    rights === undefined ||
    lefts.length !== rights.length ||
    [...lefts, ...rights].some(isStar)
  )
    return binary(p, left, operator, right);
  const bare = operator.replace(/^OPERATOR\(.*\.|\)$/g, "");
  if (!["=", "<>", "IS DISTINCT FROM"].includes(bare)) {
    const write = (): void => p.list([left, right], (row) => p.expression(row), ` ${bare} `);
    return { shape: "other", write: () => p.parenthesized(write) };
  }
  // Each pair has its own operator, and that of built-in types is built in.
  const isBuiltin = (item: Node): boolean =>
    (p.coerced(item) ?? p.trace.expressions.get(item))?.dataType.schema === "pg_catalog";
  const pairs = lefts.map((item, i) => binary(p, item, isBuiltin(item) ? bare : operator, rights[i]));
  return junction(p, bare !== "=", pairs);
}

function operation(p: Printer, { kind, name, lexpr, rexpr }: A_Expr, node: Node): Term {
  const operator = p.operatorName(node, nameOf(name?.at(-1)));
  const items = as(rexpr, "List")?.items ?? [];
  switch (kind) {
    case "AEXPR_OP_ANY":
    case "AEXPR_OP_ALL":
      return quantified(p, lexpr, operator, kind === "AEXPR_OP_ALL", arrayOperand(p, rexpr as Node));
    case "AEXPR_NULLIF":
      return call(p, "NULLIF", [lexpr as Node, rexpr as Node]);
    case "AEXPR_DISTINCT":
    case "AEXPR_NOT_DISTINCT": {
      const isNegated = kind === "AEXPR_NOT_DISTINCT";
      if (p.trace.expressions.get(node)?.type === "is-null")
        return test(p, p.term(as(rexpr, "A_Const")?.isnull ? lexpr : rexpr), isNegated ? "IS NULL" : "IS NOT NULL");
      const distinct = comparison(p, lexpr, "IS DISTINCT FROM", rexpr);
      return isNegated ? not(p, distinct) : distinct;
    }
    case "AEXPR_IN":
      return inList(p, lexpr, operator, items, p.trace.expressions.get(node));
    case "AEXPR_BETWEEN":
    case "AEXPR_BETWEEN_SYM":
    case "AEXPR_NOT_BETWEEN":
    case "AEXPR_NOT_BETWEEN_SYM": {
      const isNegated = kind.includes("NOT");
      // The binder has resolved `>=`, also for NOT BETWEEN.
      const named = (own: string): string => p.operatorName(node, ">=").replace(/>=(?=\)?$)/, own);
      const range = ([low, high]: readonly Node[]): Term =>
        junction(p, isNegated, [
          comparison(p, lexpr, named(isNegated ? "<" : ">="), low),
          comparison(p, lexpr, named(isNegated ? ">" : "<="), high),
        ]);
      return kind.endsWith("SYM") ? junction(p, !isNegated, [range(items), range(items.toReversed())]) : range(items);
    }
    default:
      return comparison(p, lexpr, operator, rexpr);
  }
}

export function hasColumns(node: Node): boolean {
  let isFound = false;
  visit(node, (inner) => (isFound ||= "ColumnRef" in inner));
  return isFound;
}

/** `x IN (1, 2)` is `x = ANY (ARRAY[1, 2])`. Items that read columns are compared one by one. */
function inList(p: Printer, left: Node | undefined, operator: string, items: readonly Node[], e?: Expression): Term {
  const isNegated = operator.includes("<>");
  const [first] = items;
  const bound = first && (p.coerced(first) ?? p.trace.expressions.get(first));
  const from = bound && p.plan.catalog.types.byOid(bound.dataType.arrayOid);
  if (e?.type === "quantified" && !items.some(hasColumns)) {
    const to = e.array.dataType;
    const list = from?.oid === to.oid ? array(p, items) : cast(p, array(p, items), from, to, -1);
    return quantified(p, left, operator, isNegated, list);
  }
  return items
    .map((item) => comparison(p, left, operator, item))
    .reduce((before, term) => junction(p, !isNegated, [before, term]));
}

function writeCase(p: Printer, { arg, args, defresult }: CaseExpr): void {
  p.line("CASE", 0, 4);
  if (arg !== undefined) {
    p.write(" ");
    p.expression(arg);
  }
  let type: SqlType | undefined;
  for (const { expr, result } of nodesOf(args, "CaseWhen")) {
    p.line("WHEN ");
    p.expression(expr, false);
    p.write(" THEN ");
    p.expression(result);
    type = (p.coerced(result as Node) ?? p.trace.expressions.get(result as Node))?.dataType;
  }
  p.line("ELSE ");
  if (defresult === undefined) p.write(type === undefined ? "NULL" : `NULL::${typeName(p.plan, type)}`);
  else p.expression(defresult);
  p.line("END", -4);
}

function subquery(p: Printer, { subLinkType, testexpr, operName, subselect }: SubLink, node: Node): Term {
  const query = (): void => p.parenthesized(() => p.subquery(as(subselect, "SelectStmt") ?? {}));
  if (subLinkType === "EXPR_SUBLINK") return { shape: "test", isSubquery: true, write: query };
  const write = (): void => {
    const row = as(testexpr, "RowExpr");
    if (row !== undefined) writeRow(p, row.args?.some(isStar) === true ? "ROW" : "", row.args);
    else if (testexpr !== undefined) p.expression(testexpr);
    const operator = p.operatorName(node, operName === undefined ? "=" : nameOf(operName.at(-1)));
    if (subLinkType === "EXISTS_SUBLINK") p.write("EXISTS ");
    else if (subLinkType === "ARRAY_SUBLINK") p.write("ARRAY");
    else if (subLinkType === "ALL_SUBLINK") p.write(` ${operator} ALL `);
    else p.write(operator === "=" ? " IN " : ` ${operator} ANY `);
    query();
  };
  return { shape: "test", write: () => p.parenthesized(write, subLinkType !== "ARRAY_SUBLINK") };
}
