/**
 * The text of SQL/JSON expressions and of JSON_TABLE.
 * Source  PostgreSQL 17, src/backend/utils/adt/ruleutils.c, for the forms.
 */
import type {
  JsonFormat,
  JsonFuncExpr,
  JsonKeyValue,
  JsonObjectAgg,
  JsonObjectConstructor,
  JsonOutput,
  JsonTable,
  JsonTableColumn,
  JsonTablePathSpec,
  JsonValueExpr,
  Node,
} from "@pgsql/types";
import { quoteIdentifier } from "../functions/quote.ts";
import { routineCallOf } from "../query/bind/calls.ts";
import { hasEncoding, hasFormat } from "../query/bind/json-constructors.ts";
import { behaviorOf } from "../query/bind/json-queries.ts";
import { defaultPathOf, operationOf } from "../query/bind/json-table.ts";
import { typeOf } from "../query/bind/type-names.ts";
import { as, nodesOf } from "../syntax/node-tag.ts";
import type { JsonPath } from "../values/jsonpath-tree.ts";
import { callTerm, writeAggregateClauses, writeOrder } from "./call-terms.ts";
import type { Printer } from "./printer.ts";
import { stringLiteral, typeName } from "./sql-names.ts";
import type { Term } from "./term.ts";

const formatText = (format: JsonFormat | undefined): string =>
  hasFormat(format) ? ` FORMAT JSON${hasEncoding(format) ? " ENCODING UTF8" : ""}` : "";

function writeValue(p: Printer, { raw_expr: node, format }: JsonValueExpr = {}): void {
  p.expression(node, false);
  p.write(formatText(format));
}

function writeMember(p: Printer, { key, value }: JsonKeyValue = {}): void {
  const literal = as(key, "A_Const")?.sval;
  if (literal === undefined) p.expression(key, false);
  else p.write(stringLiteral(literal.sval ?? ""));
  p.write(" : ");
  writeValue(p, value);
}

function writeReturning(p: Printer, node: Node, output: JsonOutput | undefined): void {
  const e = p.trace.expressions.get(node);
  if (e === undefined) return;
  const { type, typmod } = output === undefined ? { type: e.dataType, typmod: -1 } : typeOf(p.binding, output.typeName);
  p.write(`${p.text.endsWith("(") ? "" : " "}RETURNING ${typeName(p.plan, type, typmod)}`);
  if (!/^jsonb?$/.test(type.name)) p.write(formatText(output?.returning?.format));
}

const objectOptions = ({ absent_on_null: skipsNulls, unique }: JsonObjectConstructor | JsonObjectAgg): string =>
  (skipsNulls === true ? " ABSENT ON NULL" : "") + (unique === true ? " WITH UNIQUE KEYS" : "");

/** Undefined: it is another kind of expression. */
export function jsonTerm(p: Printer, node: Node): Term | undefined {
  const own = routineCallOf(p.binding, node);
  if (own !== undefined) return callTerm(p, own, node);
  const call = (name: string, writeArguments: () => void, writeRest?: () => void): Term => ({
    shape: "atom",
    write: () => {
      p.write(name);
      p.parenthesized(writeArguments);
      writeRest?.();
    },
  });
  if ("JsonIsPredicate" in node) {
    const { expr, item_type: item = "JS_TYPE_ANY", unique_keys: isUnique } = node.JsonIsPredicate;
    return p.operation({ shape: "test" }, () => {
      p.operand(p.term(expr, false), { shape: "test" });
      p.write(` IS JSON${item === "JS_TYPE_ANY" ? "" : item.replace("JS_TYPE_", " ")}`);
      p.write(objectOptions({ unique: isUnique === true }));
    });
  }
  if ("JsonScalarExpr" in node) return call("JSON_SCALAR", () => p.expression(node.JsonScalarExpr.expr, false));
  if ("JsonParseExpr" in node) {
    return call("JSON", () => {
      writeValue(p, node.JsonParseExpr.expr);
      p.write(objectOptions({ unique: node.JsonParseExpr.unique_keys === true }));
    });
  }
  if ("JsonSerializeExpr" in node) {
    return call("JSON_SERIALIZE", () => {
      writeValue(p, node.JsonSerializeExpr.expr);
      writeReturning(p, node, node.JsonSerializeExpr.output);
    });
  }
  if ("JsonObjectConstructor" in node) {
    const { exprs, output } = node.JsonObjectConstructor;
    return call("JSON_OBJECT", () => {
      p.list(nodesOf(exprs, "JsonKeyValue"), (member) => writeMember(p, member));
      p.write(objectOptions(node.JsonObjectConstructor));
      writeReturning(p, node, output);
    });
  }
  if ("JsonArrayConstructor" in node) {
    const { exprs, output, absent_on_null: skipsNulls } = node.JsonArrayConstructor;
    return call("JSON_ARRAY", () => {
      p.list(nodesOf(exprs, "JsonValueExpr"), (value) => writeValue(p, value));
      if (skipsNulls !== true) p.write(" NULL ON NULL");
      writeReturning(p, node, output);
    });
  }
  if ("JsonArrayQueryConstructor" in node) {
    const { query, format, output } = node.JsonArrayQueryConstructor;
    return call("JSON_ARRAY", () => {
      p.subquery(as(query, "SelectStmt") ?? {});
      p.write(formatText(format));
      writeReturning(p, node, output);
    });
  }
  if ("JsonFuncExpr" in node) {
    const { op = "JSON_EXISTS_OP", context_item: item, pathspec, passing, output } = node.JsonFuncExpr;
    return call(op.slice(0, -"_OP".length), () => {
      writeValue(p, item);
      p.write(", ");
      writePath(p, pathspec as Node); // the grammar requires it
      if (passing !== undefined) p.write(" PASSING ");
      p.list(nodesOf(passing, "JsonArgument"), ({ val, name }) => writePassed(p, val, name));
      if (op !== "JSON_EXISTS_OP") writeReturning(p, node, output);
      writeQueryClauses(p, op, node.JsonFuncExpr);
    });
  }
  const [object, array] = [as(node, "JsonObjectAgg"), as(node, "JsonArrayAgg")];
  const clauses = (object ?? array)?.constructor;
  if (clauses === undefined) return undefined;
  const writeArguments = (): void => {
    if (object === undefined) writeValue(p, array?.arg);
    else writeMember(p, object.arg);
    if (clauses.agg_order !== undefined) p.write(" ORDER BY ");
    writeOrder(p, clauses.agg_order ?? []);
    p.write(object === undefined ? (array?.absent_on_null === true ? "" : " NULL ON NULL") : objectOptions(object));
    writeReturning(p, node, clauses.output);
  };
  return call(object ? "JSON_OBJECTAGG" : "JSON_ARRAYAGG", writeArguments, () => writeAggregateClauses(p, clauses));
}

/** A literal has no label. */
function writePath(p: Printer, node: Node): void {
  const e = "A_Const" in node ? p.coerced(node) : undefined;
  if (e?.type !== "constant" || e.value === null) p.expression(node, false);
  else p.write(stringLiteral((e.value as JsonPath).text)); // it has that type
}

function writePassed(p: Printer, value: JsonValueExpr | undefined, name = ""): void {
  writeValue(p, value);
  p.write(` AS ${quoteIdentifier(name)}`);
}

function writeQueryClauses(p: Printer, op: string, clauses: JsonFuncExpr | JsonTableColumn): void {
  if (op === "JSON_QUERY_OP") {
    const kind = /^JSW_((?:UN)?CONDITIONAL)$/.exec(clauses.wrapper ?? "")?.[1];
    p.write(kind === undefined ? " WITHOUT WRAPPER" : ` WITH ${kind} WRAPPER`);
    p.write(clauses.quotes === "JS_QUOTES_OMIT" ? " OMIT QUOTES" : " KEEP QUOTES");
  }
  const usual = op === "JSON_EXISTS_OP" ? "FALSE" : "NULL";
  for (const [event, behavior] of Object.entries({ EMPTY: clauses.on_empty, ERROR: clauses.on_error })) {
    const word = behaviorOf(behavior) ?? usual;
    if (word === usual) continue;
    p.write(` ${word}${behavior?.expr === undefined ? "" : " "}`);
    if (behavior?.expr !== undefined) p.expression(behavior.expr, false);
    p.write(` ON ${event}`);
  }
}

export function writeJsonTable(p: Printer, table: JsonTable): void {
  let unnamed = 0;
  const writeRowPath = ({ string, name }: JsonTablePathSpec = {}): void => {
    writePath(p, string as Node); // the grammar requires it
    p.write(` AS ${quoteIdentifier(name ?? `json_table_path_${unnamed++}`)}`);
  };
  const writeColumn = (column: JsonTableColumn): void => {
    const { coltype, name = "", pathspec } = column;
    if (coltype === "JTC_NESTED") {
      p.line("NESTED PATH ");
      writeRowPath(pathspec);
      return writeColumns(column.columns);
    }
    p.line(`${name === "nested" ? '"nested"' : quoteIdentifier(name)} `);
    if (coltype === "JTC_FOR_ORDINALITY") return p.write("FOR ORDINALITY");
    const { type, typmod } = typeOf(p.binding, column.typeName);
    const op = operationOf(column, type);
    const isFormatted = op === "JSON_QUERY_OP" && (type.category === "S" || hasFormat(column.format));
    p.write(
      `${typeName(p.plan, type, typmod)}${op === "JSON_EXISTS_OP" ? " EXISTS" : isFormatted ? " FORMAT JSON" : ""} PATH `,
    );
    if (pathspec?.string === undefined) p.write(stringLiteral(defaultPathOf(column)));
    else writePath(p, pathspec.string);
    writeQueryClauses(p, op, column);
  };
  const writeColumns = (list: readonly Node[] | undefined): void => {
    const isNested = ({ coltype }: JsonTableColumn): number => Number(coltype === "JTC_NESTED");
    p.line("COLUMNS (", 0, 4);
    p.list(
      nodesOf(list, "JsonTableColumn").toSorted((a, b) => isNested(a) - isNested(b)),
      writeColumn,
    );
    p.line(")", -4);
  };
  p.write("JSON_TABLE(");
  p.line("", 4);
  writeValue(p, table.context_item);
  p.write(", ");
  writeRowPath(table.pathspec);
  if (table.passing !== undefined) p.line("PASSING ");
  p.list(nodesOf(table.passing, "JsonArgument"), ({ val, name }) => {
    p.line("", 0, 0, 4);
    writePassed(p, val, name);
  });
  writeColumns(table.columns);
  if (behaviorOf(table.on_error) === "ERROR") p.write(" ERROR ON ERROR");
  p.line(")", -4);
}
