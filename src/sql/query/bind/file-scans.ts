/**
 * Binds `read_csv`, `read_json` and `read_parquet` in FROM. They need a column definition list here, because planning
 * is synchronous. `execution/file-columns.ts` has added one if the statement had none.
 */
import type { FuncCall, Node, RangeFunction } from "@pgsql/types";
import { encodingNamed, encodings } from "../../../formats/text/encoding.ts";
import { datePattern } from "../../../formats/text/value-styles.ts";
import { fileRows, type ReadOptions } from "../../buckets/file-rows.ts";
import { LIST_HINT } from "../../buckets/infer-columns.ts";
import { type FileFormat, fileContext, fileFormats, pathOf } from "../../buckets/sql-buckets.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as, namesOf } from "../../syntax/node-tag.ts";
import { booleanOf } from "../../values/number-types.ts";
import type { QueryNode, SetFunction } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { coerce } from "./coercion.ts";
import { checkedInput } from "./domain-checks.ts";
import { definedFields, setCall } from "./record-functions.ts";
import { visibleRoutines } from "./routine-resolution.ts";
import type { NameScope } from "./scope.ts";

export interface FileCall {
  readonly name: string;
  readonly format: FileFormat;
  readonly node: FuncCall;
}

/** Undefined: it is another function. A user's function of the same name takes precedence, if it is on the path. */
export function fileCallOf(
  { functions = [] }: RangeFunction,
  lookup: Parameters<typeof visibleRoutines>[0] | undefined,
): FileCall | undefined {
  const node = as(as(functions[0], "List")?.items?.[0], "FuncCall");
  const names = namesOf(node?.funcname);
  const name = names.join(".").replace(/^pg_catalog\./, "");
  const format = fileFormats.find((one) => name === `read_${one}`);
  if (node === undefined || format === undefined) return undefined;
  return lookup !== undefined && visibleRoutines(lookup, names).length > 0 ? undefined : { name, format, node };
}

const OWN_OPTIONS: Readonly<Record<FileFormat, readonly string[]>> = {
  csv: [
    ...["header", "by_name", "delim", "skip", "skip_totals", "encoding"],
    ...["decimal_separator", "dateformat", "nullstr", "text_columns", "all_varchar"],
  ],
  json: ["complete", "encoding", "dateformat", "text_columns"],
  parquet: ["complete", "union_by_name"],
};

/** The arguments after the path: `header => true`, or `header = true` as in DuckDB. Fails with 22023. */
export function fileOptionsOf({
  name,
  format,
  node,
}: FileCall): ReadOptions & { readonly isAllText?: boolean | undefined } {
  const known = ["filename", "glob", "exact", ...OWN_OPTIONS[format]];
  const invalid = (problem: string): SqlError =>
    new SqlError("22023", `${name}: ${problem}`, {
      hint: `Its arguments are a path, and optionally ${known.join(", ")}.`,
    });
  const given = new Map<string, string>();
  const lists = new Map<string, readonly string[]>();
  for (const arg of node.args?.slice(1) ?? []) {
    const [option, value] = optionOf(arg);
    const isList = option === "nullstr" || option === "text_columns";
    const items = (isList ? as(value, "A_ArrayExpr")?.elements : undefined) ?? [value];
    const texts = items.flatMap((item) => constantText(item) ?? []);
    const [text] = texts;
    if (option === undefined || text === undefined || texts.length < items.length)
      throw invalid("an option must be written as name => constant");
    if (!known.includes(option)) throw invalid(`there is no option "${option}"`);
    if (given.has(option)) throw invalid(`the option "${option}" is given twice`);
    given.set(option, text);
    lists.set(option, texts);
  }
  const flag = (option: string): boolean | undefined => {
    const text = given.get(option);
    const value = text === undefined ? undefined : booleanOf(text);
    if (text !== undefined && value === undefined) throw invalid(`the option "${option}" must be true or false`);
    return value;
  };
  const delimiter = given.get("delim")?.replace(/^\\t$/, "\t");
  // oxlint-disable-next-line no-control-regex -- Hive separates fields with U+0001
  if (delimiter !== undefined && !/^[\t\x01-\x09 !#-~]$/.test(delimiter))
    throw invalid("the delimiter must be one ASCII character, and not a quote or a line break");
  const isByName = flag("by_name");
  if (isByName === true && flag("header") === false) throw invalid('the option "by_name" needs a header');
  const [skip, decimalSeparator, dateFormat] = ["skip", "decimal_separator", "dateformat"].map((one) => given.get(one));
  if (skip !== undefined && !/^\d{1,9}$/.test(skip)) throw invalid('the option "skip" must be a number of lines');
  if (decimalSeparator !== undefined && decimalSeparator !== "." && decimalSeparator !== ",")
    throw invalid("the decimal separator must be a point or a comma");
  if (dateFormat !== undefined && datePattern(dateFormat) === undefined)
    throw invalid("the date format must have %d, %m or %b, and %Y or %y, as in %d/%m/%Y");
  const encoding = encodingNamed(given.get("encoding") ?? "utf-8");
  if (encoding === undefined) throw invalid(`the encoding must be one of ${encodings.join(", ")}`);
  return {
    format,
    delimiter,
    skip: skip === undefined ? undefined : Number(skip),
    skipTotals: flag("skip_totals"),
    encoding,
    decimalSeparator,
    dateFormat,
    nullTexts: lists.get("nullstr"),
    textColumns: lists.get("text_columns"),
    header: isByName === true ? true : flag("header"),
    isByName,
    hasFilename: flag("filename"),
    isExact: flag("exact"),
    isComplete: flag("complete"),
    isUnion: flag("union_by_name"),
    isGlob: flag("glob"),
    isAllText: flag("all_varchar"),
  };
}

function optionOf(arg: Node): readonly [name: string | undefined, value: Node | undefined] {
  const named = as(arg, "NamedArgExpr");
  const { name: operator, lexpr, rexpr } = as(arg, "A_Expr") ?? {};
  const name = namesOf(operator)[0] === "=" ? namesOf(as(lexpr, "ColumnRef")?.fields).join(".") : named?.name;
  return [name === "sep" ? "delim" : name, named?.arg ?? rexpr];
}

function constantText(node: Node | undefined): string | undefined {
  const { sval, boolval, ival } = as(node, "A_Const") ?? {};
  if (boolval !== undefined) return String(boolval.boolval === true);
  return ival === undefined ? sval && (sval.sval ?? "") : String(ival.ival ?? 0);
}

/** bucket-sql/one-version. They are kept by the running statement, because a plan may run again. */
const statementVersions = new WeakMap<object, Map<string, string>>();

/** Such a statement cannot be reused for another one, which may read newer versions. */
export const hasReadFiles = (statement: object): boolean => statementVersions.has(statement);

function versionsOf(statement: object): Map<string, string> {
  const versions = statementVersions.get(statement) ?? new Map<string, string>();
  statementVersions.set(statement, versions);
  return versions;
}

export function fileScan(binding: Binding, scope: NameScope, range: RangeFunction, call: FileCall): QueryNode {
  const { name, node } = call;
  if (range.is_rowsfrom === true || range.ordinality === true)
    throw notSupported(`${name} with ROWS FROM or WITH ORDINALITY`);
  const options = binding.at(node.location, () => fileOptionsOf(call));
  const [first] = node.args ?? [];
  const path = first && coerce(binding, binding.binders.expression(binding, scope, first), binding.type("text"));
  if (path === undefined) throw binding.error("42883", `${name} needs a path of type text`, node.location);
  const constant = constantText(first);
  if (constant !== undefined) binding.at(node.location, () => pathOf(constant));
  if (range.coldeflist === undefined) {
    const detail = "The columns are inferred only if the path is a string constant, and not inside a function.";
    throw binding.error("42601", `${name} needs a column definition list here`, node.location, {
      detail,
      hint: LIST_HINT,
    });
  }
  const fields = definedFields(binding, range.coldeflist);
  const repeated = fields.find((field, i) => fields.findIndex((other) => other.name === field.name) !== i);
  if (repeated !== undefined) throw new SqlError("42701", `column name "${repeated.name}" specified more than once`);
  const notText = options.textColumns?.find(
    (one) => !fields.some(({ name, type }) => name === one && type.name === "text"),
  );
  if (notText !== undefined)
    throw new SqlError("22023", `${name}: the column definition list has no column "${notText}" of type text`);
  // The files may have other columns next time, and worker threads cannot read them.
  binding.isReusable = false;
  if (binding.context.reuse !== undefined) binding.context.reuse.isPossible = false;
  binding.usesSession = true;
  const variables = fields.map((field) => binding.variable(field.name, field.type, field.typmod));
  const set: SetFunction = {
    call: setCall(name, [path], binding.type("record"), () => []),
    args: [path],
    variables,
    columns: fields,
    async *batches(execution, [url], isNeeded, comparisons) {
      const { buckets, environment, check = () => undefined, statement = execution } = execution;
      if (buckets === undefined) throw notSupported(`${name} outside a session`);
      if (typeof url !== "string") return;
      const context = { ...fileContext(buckets(), environment, check), versions: versionsOf(statement) };
      for await (const { rows } of fileRows(context, url, { ...options, comparisons }, fields, isNeeded)) yield rows;
    },
  };
  const input: QueryNode = {
    type: "functions",
    functions: [set],
    ordinality: undefined,
    alias: range.alias?.aliasname ?? name,
  };
  // domain/checked-on-entry
  const outputs = variables.map((one) => ({
    variable: binding.copy(one),
    expression: checkedInput(binding, variableOf(one)),
  }));
  return { type: "project", input, outputs };
}
