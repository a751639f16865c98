/** Parses the SQL and the type names in a PL/pgSQL body, and relocates the positions of errors. */
import type { Node, TypeName } from "@pgsql/types";
import { SqlError } from "../../sql-error.ts";
import { as, firstTarget } from "../node-tag.ts";
import { type ParsedStatement, type ParseText, parseStatements } from "../parse-statement.ts";
import { positionAt } from "./tokens.ts";
import type { SqlText } from "./tree.ts";

const SELECT = "SELECT ";
const parsed = new WeakMap<SqlText, ParsedStatement>();

/** A type name or the target of an assignment is parsed on the main thread, in the middle of planning. */
const NAME_LENGTH_MAX = 64 * 1024;

/** An expression is parsed as a query, because it may have FROM and further clauses. */
const textOf = ({ form, text }: SqlText): string => (form === "expression" ? SELECT + text : text);

export const parseSql = (sql: SqlText): ParsedStatement =>
  parsed.get(sql) ?? remember(sql, parseStatements(textOf(sql)));

function remember(sql: SqlText, [statement]: readonly ParsedStatement[]): ParsedStatement {
  if (statement === undefined) throw new SqlError("42601", "missing SQL statement");
  parsed.set(sql, statement);
  return statement;
}

/** What must be added to a position in the parsed text to get the one in `sql.text`. */
export const shiftOf = ({ form }: SqlText): number => (form === "expression" ? -SELECT.length : 0);

/** Afterwards `parseSql` has the tree. Fails with 42601 and a position in the body. */
export async function checkSql(source: string, sql: SqlText, parse: ParseText): Promise<void> {
  try {
    if (!parsed.has(sql)) remember(sql, await parse(textOf(sql)));
  } catch (error) {
    throw shifted(error, positionAt(source, sql.offset) - 1 + shiftOf(sql));
  }
}

export function shifted(error: unknown, shift: number): unknown {
  if (!(error instanceof SqlError) || error.position === undefined) return error;
  return new SqlError(error.sqlState, error.message, { ...error.fields, position: error.position + shift });
}

/** Makes the position of an error refer to an internal query, which clients show as QUERY. */
export function inQuery(error: SqlError, internalQuery: string, shift = 0): SqlError {
  const { position, ...fields } = error.fields;
  if (position === undefined) return error;
  return new SqlError(error.sqlState, error.message, { ...fields, internalQuery, internalPosition: position + shift });
}

/** Makes a position in the body refer to the statement that contains it, if the body appears there verbatim. */
export function inStatement(error: unknown, source: string, text: string): unknown {
  if (!(error instanceof SqlError) || error.position === undefined) return error;
  const offset = text.indexOf(source);
  const isUnique = offset >= 0 && !text.includes(source, offset + 1);
  return isUnique ? shifted(error, positionAt(text, offset) - 1) : inQuery(error, source);
}

function checkNameLength(what: string, text: string): void {
  if (text.length > NAME_LENGTH_MAX)
    throw new SqlError("54000", `${what} can have at most ${NAME_LENGTH_MAX} characters`);
}

export const TYPE_PREFIX = "SELECT NULL::";

/** Locations in the result refer to `TYPE_PREFIX + text`. */
export function parseTypeName(text: string): TypeName {
  checkNameLength("a type name", text);
  const cast = as(firstTarget(parseStatements(TYPE_PREFIX + text)[0]?.node), "TypeCast");
  const select = cast && as(parseStatements(`${TYPE_PREFIX}${text} AS t`)[0]?.node, "SelectStmt");
  if (cast?.typeName === undefined || select === undefined || as(cast.arg, "A_Const") === undefined)
    throw new SqlError("42601", `invalid type name "${text}"`);
  return cast.typeName;
}

export const PATH_PREFIX = "UPDATE t SET t";

/** The fields and subscripts of an assignment's target. Locations refer to `PATH_PREFIX + text`. */
export function parsePath(text: string): readonly Node[] {
  checkNameLength("the target of an assignment", text);
  const update = as(parseStatements(`${PATH_PREFIX}${text} = 0`)[0]?.node, "UpdateStmt");
  return as(update?.targetList?.[0], "ResTarget")?.indirection ?? [];
}
