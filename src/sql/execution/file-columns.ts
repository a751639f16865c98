/**
 * Gives `read_csv`, `read_json` and `read_parquet` the column definition lists that a statement omits. This happens
 * before planning, so every kind of statement gets them, and a view stores the columns that the files had.
 */
import type { Node, RangeFunction } from "@pgsql/types";
import { inferColumns } from "../buckets/infer-columns.ts";
import { fileContext, SCHEME } from "../buckets/sql-buckets.ts";
import { type FileCall, fileCallOf, fileOptionsOf } from "../query/bind/file-scans.ts";
import { SqlError } from "../sql-error.ts";
import { as, firstTarget, nameOf, namesOf, visit } from "../syntax/node-tag.ts";
import { type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import type { SessionContext } from "./session-context.ts";

/** All statements of a script have its whole text, which is searched only once. */
let last = { text: "", hasCall: false };

/** A cheap test, for every statement. False if it calls none of the functions. */
export function mayReadFiles({ text }: ParsedStatement): boolean {
  if (text.length < 1_000) return CALL.test(text);
  // An equal string replaces the last one too: only the same string is compared in constant time.
  last = { text, hasCall: text === last.text ? last.hasCall : CALL.test(text) };
  return last.hasCall;
}

const CALL = /read_(?:csv|json|parquet)/i;

interface OpenCall {
  readonly range: RangeFunction;
  readonly call: FileCall;
  readonly url: string;
}

function openCallsIn({ runner: { setup }, block, roles }: SessionContext, tree: Node): readonly OpenCall[] {
  const catalog = setup.newestCatalog(block);
  const lookup = catalog && { catalog, searchPath: roles.authority.usablePath(catalog, setup.path) };
  const calls: OpenCall[] = [];
  visit(tree, (node) => {
    const range = as(node, "RangeFunction");
    const call = range && range.coldeflist === undefined ? fileCallOf(range, lookup) : undefined;
    const url = as(call?.node.args?.[0], "A_Const")?.sval?.sval ?? "";
    if (range !== undefined && call !== undefined && url.startsWith(SCHEME)) calls.push({ range, call, url });
  });
  return calls;
}

/** Undefined: the statement needs no list. */
export function withFileColumns(
  session: SessionContext,
  statement: ParsedStatement,
): Promise<ParsedStatement> | undefined {
  if (openCallsIn(session, statement.node).length === 0) return undefined;
  return (async () => {
    const node = JSON.parse(JSON.stringify(statement.node)) as Node; // a copy, because trees are shared
    for (const open of openCallsIn(session, node)) await define(session, open, node);
    return { ...statement, node, shared: undefined };
  })();
}

async function define(session: SessionContext, { range, call, url }: OpenCall, tree: Node): Promise<void> {
  const options = fileOptionsOf(call);
  const context = fileContext(session.buckets(), session.environment, () => session.check());
  const { aliasname = call.name, colnames } = range.alias ?? {};
  const usedNames = namesUsedIn(tree, aliasname);
  // A node of an older release could not read a view that has the options.
  const mayBeStored =
    "ViewStmt" in tree || "CreateSchemaStmt" in tree || as(tree, "CreateTableAsStmt")?.objtype === "OBJECT_MATVIEW";
  const hasOptions = !mayBeStored || session.services.features?.isActive("safe-defaults") !== false;
  const { columns, header, delimiter, isUnion } = await inferColumns(context, url, {
    ...options,
    isUnion: options.isUnion ?? hasOptions,
    usedNames,
  });
  if (colnames !== undefined) {
    const hint = `Give their types too, or rename them in the select list.`;
    throw new SqlError("42601", `the columns of ${call.name} cannot be renamed to ${namesOf(colnames).join(", ")}`, {
      hint,
    });
  }
  const typeNames = new Map([...new Set(columns.values())].map((type) => [type, typeNameOf(type)]));
  range.alias = { aliasname };
  range.coldeflist = [...columns].map(([colname, type]) => ({
    ColumnDef: { colname, typeName: typeNames.get(type) ?? {}, is_local: true },
  }));
  const add = (name: string, sval: string): void =>
    void call.node.args?.push({ NamedArgExpr: { name, arg: { A_Const: { sval: { sval } } }, argnumber: -1 } });
  if (options.header === undefined && header !== undefined) add("header", String(header));
  if (options.isByName === undefined && header === true) add("by_name", "true");
  if (options.delimiter === undefined && delimiter !== undefined) add("delim", delimiter);
  if (options.isExact === undefined) add("exact", "true");
  if (options.isUnion === undefined && isUnion === true) add("union_by_name", "true");
  // bucket-sql/no-lost-column. The files of one `read_csv` must have the same columns anyway.
  if (options.isComplete === undefined && usedNames === undefined && call.format !== "csv" && hasOptions)
    add("complete", "true");
}

/** All names in the statement, which include the columns that it uses. Undefined: it may use whole rows of `alias`. */
function namesUsedIn(tree: Node, alias: string): ReadonlySet<string> | undefined {
  const names = new Set<string>();
  const wholeRows: Node[] = [];
  visit(tree, (node) => {
    if ("String" in node) names.add(nameOf(node));
    const fields = as(node, "ColumnRef")?.fields ?? [];
    const [last, qualifier] = [fields.at(-1), fields.at(-2)];
    const isStar = last !== undefined && "A_Star" in last;
    const isWhole = isStar
      ? qualifier === undefined || nameOf(qualifier) === alias
      : fields.length === 1 && nameOf(last) === alias;
    const join = as(node, "JoinExpr");
    if (isWhole || join?.isNatural === true || join?.alias !== undefined) wholeRows.push(node);
  });
  return wholeRows.length > 0 ? undefined : names;
}

const typeNameOf = (type: string) =>
  as(firstTarget(parseStatements(`SELECT NULL::pg_catalog.${type}`)[0]?.node), "TypeCast")?.typeName;
