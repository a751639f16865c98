/**
 * The text of function calls, sort keys and windows.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, for the forms.
 */
import type { FuncCall, Node, WindowDef } from "@pgsql/types";
import { quoteIdentifier } from "../functions/quote.ts";
import { excludeBits, frameBits } from "../query/bind/windows.ts";
import { keyOf } from "../query/bound/expression.ts";
import { as, nameOf, namesOf, nodesOf } from "../syntax/node-tag.ts";
import type { Printer } from "./printer.ts";
import { stringLiteral, typeName } from "./sql-names.ts";
import type { Term } from "./term.ts";

/** Calls that SQL writes with keywords, by function name and argument count. `$n`: an argument; `%n`: an operand. */
const keywordForms: Readonly<Record<string, string>> = {
  "timezone/1": "(%1 AT LOCAL)",
  "timezone/2": "(%2 AT TIME ZONE %1)",
  "overlaps/4": "(($1, $2) OVERLAPS ($3, $4))",
  "position/2": "POSITION(($2) IN ($1))",
  "substring/2": "SUBSTRING($1 FROM $2)",
  "substring/3": "SUBSTRING($1 FROM $2 FOR $3)",
  "overlay/3": "OVERLAY($1 PLACING $2 FROM $3)",
  "overlay/4": "OVERLAY($1 PLACING $2 FROM $3 FOR $4)",
  "normalize/1": "NORMALIZE($1)",
  "btrim/1": "TRIM(BOTH FROM $1)",
  "btrim/2": "TRIM(BOTH $2 FROM $1)",
  "ltrim/1": "TRIM(LEADING FROM $1)",
  "ltrim/2": "TRIM(LEADING $2 FROM $1)",
  "rtrim/1": "TRIM(TRAILING FROM $1)",
  "rtrim/2": "TRIM(TRAILING $2 FROM $1)",
};

function keywordFormOf({ funcformat, funcname, args = [] }: FuncCall): string | undefined {
  if (funcformat !== "COERCE_SQL_SYNTAX") return undefined;
  const name = namesOf(funcname).at(-1) ?? "";
  const field = name === "extract" ? as(args[0], "A_Const")?.sval?.sval : undefined;
  if (field !== undefined && /^\w+$/.test(field)) return `EXTRACT(${field} FROM $2)`;
  const form = name === "normalize" ? as(args[1], "A_Const")?.sval?.sval : undefined;
  if (form !== undefined) return `NORMALIZE($1, ${form})`;
  return keywordForms[`${name}/${args.length}`];
}

/** `node`: the node that was bound, which is the FROM item for a function in FROM. */
export function callTerm(p: Printer, call: FuncCall, node: Node): Term {
  const { args = [] } = call;
  const form = keywordFormOf(call);
  const write = (): void => {
    if (form === undefined) return writeCall(p, call, node);
    for (const part of form.split(/([$%]\d)/)) {
      const argument = /^[$%]\d$/.test(part) ? args[Number(part[1]) - 1] : undefined;
      if (argument === undefined) p.write(part);
      else if (part.startsWith("$")) p.expression(argument, false);
      else p.operand(p.term(argument, false), { shape: "other" });
    }
  };
  return { shape: "atom", write };
}

function writeCall(p: Printer, call: FuncCall, node: Node): void {
  const { args = [], agg_order: order } = call;
  const e = p.trace.expressions.get(node);
  const own = e?.type === "session-call" && e.call.parameters !== undefined ? e.call.name : undefined;
  p.write(`${own ?? p.functionName(node, namesOf(call.funcname))}(`);
  if (call.agg_star === true) p.write("*");
  if (call.agg_distinct === true) p.write("DISTINCT ");
  p.list(args, (arg, i) => {
    if (call.func_variadic === true && i === args.length - 1) p.write("VARIADIC ");
    // A parameter of the type "any" leaves a literal untyped.
    const text = e?.type === "call" && e.call.takesAny?.[i] === true ? as(arg, "A_Const")?.sval : undefined;
    if (text === undefined) p.expression(arg);
    else p.write(stringLiteral(text.sval ?? ""));
  });
  if (order !== undefined) {
    p.write(call.agg_within_group === true ? ") WITHIN GROUP (ORDER BY " : " ORDER BY ");
    writeOrder(p, order, (key) => writeKey(p, call.agg_distinct === true ? argumentFor(p, key, args) : key));
  }
  p.write(")");
  writeAggregateClauses(p, call);
}

export function writeAggregateClauses(p: Printer, clauses: Pick<FuncCall, "agg_filter" | "over">): void {
  const { agg_filter: filter, over } = clauses;
  if (filter !== undefined) {
    p.write(" FILTER (WHERE ");
    p.expression(filter, false);
    p.write(")");
  }
  if (over === undefined) return;
  p.write(" OVER ");
  if (over.name === undefined) writeWindow(p, over);
  else p.write(quoteIdentifier(over.name));
}

/** With DISTINCT, a sort key must be written as its argument is, including an implicit cast. */
function argumentFor(p: Printer, key: Node, args: readonly Node[]): Node {
  const [own, ...others] = [key, ...args].map((node) => p.trace.expressions.get(node)).map((e) => e && keyOf(e));
  return args[others.indexOf(own)] ?? key;
}

/** A key of ORDER BY, GROUP BY or PARTITION BY. A bare constant there would be a position in the select list. */
export function writeKey(p: Printer, node: Node): void {
  const e = p.trace.expressions.get(node);
  const isCast = "TypeCast" in node || p.coerced(node) !== undefined;
  const isPlain =
    ("ColumnRef" in node && !isCast) || "A_Const" in node || ("TypeCast" in node && e?.type === "constant");
  const term = p.term(node);
  const isCall = "FuncCall" in node || (isCast && term.shape === "atom");
  const start = p.text.length;
  p.parenthesized(term.write, !isPlain && (p.isPretty || isCall));
  if (e !== undefined && /^(?:[\d.]+|true|false)$/.test(p.text.slice(start)))
    p.write(`::${typeName(p.plan, e.dataType)}`);
}

export function writeOrder(p: Printer, order: readonly Node[], key = (node: Node): void => writeKey(p, node)): void {
  p.list(nodesOf(order, "SortBy"), ({ node, sortby_dir: direction, sortby_nulls: nulls, useOp }) => {
    key(node as Node);
    const operator = useOp === undefined ? "<" : nameOf(useOp.at(-1));
    const isDescending = direction === "SORTBY_DESC" || operator === ">";
    if (isDescending) p.write(" DESC");
    else if (operator !== "<") p.write(` USING ${operator}`);
    if (nulls === "SORTBY_NULLS_FIRST" && !isDescending) p.write(" NULLS FIRST");
    if (nulls === "SORTBY_NULLS_LAST" && isDescending) p.write(" NULLS LAST");
  });
}

export function writeWindow(p: Printer, window: WindowDef): void {
  const { refname, partitionClause, orderClause, frameOptions = 0 } = window;
  const parts: (() => void)[] = [];
  if (refname !== undefined) parts.push(() => p.write(quoteIdentifier(refname)));
  if (partitionClause !== undefined) {
    parts.push(() => {
      p.write("PARTITION BY ");
      p.list(partitionClause, (node) => writeKey(p, node));
    });
  }
  if (orderClause !== undefined) {
    parts.push(() => {
      p.write("ORDER BY ");
      writeOrder(p, orderClause);
    });
  }
  if ((frameOptions & frameBits.nonDefault) !== 0) parts.push(() => writeFrame(p, window));
  p.parenthesized(() => p.list(parts, (write) => write(), " "));
}

function writeFrame(p: Printer, { frameOptions = 0, startOffset, endOffset }: WindowDef): void {
  const has = (bit: number): boolean => (frameOptions & bit) !== 0;
  const bound = (offset: Node | undefined, isCurrent: boolean, isPreceding: boolean): void => {
    if (isCurrent) return p.write("CURRENT ROW");
    if (offset === undefined) p.write("UNBOUNDED");
    else p.expression(offset, false);
    p.write(isPreceding ? " PRECEDING" : " FOLLOWING");
  };
  p.write(has(frameBits.rows) ? "ROWS " : has(frameBits.groups) ? "GROUPS " : "RANGE ");
  if (has(frameBits.between)) p.write("BETWEEN ");
  bound(startOffset, has(frameBits.startCurrent), !has(frameBits.startFollowing));
  if (has(frameBits.between)) {
    p.write(" AND ");
    bound(endOffset, has(frameBits.endCurrent), has(frameBits.endPreceding));
  }
  if (has(excludeBits.current)) p.write(" EXCLUDE CURRENT ROW");
  if (has(excludeBits.group)) p.write(" EXCLUDE GROUP");
  if (has(excludeBits.ties)) p.write(" EXCLUDE TIES");
}
