/** CREATE TABLE … AS, and SELECT … INTO. */
import type { CreateTableAsStmt, Node, TypeName } from "@pgsql/types";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { innerStatement, type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import type { GivenParameters, SessionContext } from "./session-context.ts";
import type { ResultColumn } from "./sql-session.ts";

export async function createTableAs(
  session: SessionContext,
  node: CreateTableAsStmt,
  whole: ParsedStatement,
  given: GivenParameters,
): Promise<string> {
  const { into, query, objtype, if_not_exists: isOptional } = node;
  if (objtype === "OBJECT_MATVIEW") throw notSupported("a materialized view");
  const { rel } = into ?? {};
  if (rel === undefined || query === undefined) throw notSupported("CREATE TABLE AS without a query");
  if (!("SelectStmt" in query)) throw notSupported("CREATE TABLE AS EXECUTE");
  const run = async (statement: Node): Promise<string> => {
    const parsed = innerStatement(statement, whole);
    const result = await session.runner.run(parsed, { place: 0, ...given, mayCommit: false });
    return result.type === "done" ? result.tag : "";
  };
  const { columns = [] } = await session.runner.describe(innerStatement(query, whole), given.parameterTypes);
  const names = namesOf(into?.colNames);
  if (names.length > columns.length) throw new SqlError("42601", "too many column names were specified");
  const table: Node = {
    CreateStmt: {
      relation: rel,
      tableElts: columns.map((column, i) => ({
        ColumnDef: {
          colname: names[i] ?? column.name,
          typeName: typeNameOf(column),
          is_local: true,
        },
      })),
      oncommit: into?.onCommit ?? "ONCOMMIT_NOOP",
      options: into?.options ?? [],
      tablespacename: into?.tableSpaceName ?? "pg_default",
      accessMethod: into?.accessMethod ?? "heap",
      ...(isOptional === true ? { if_not_exists: true } : {}),
    },
  };
  // IF NOT EXISTS may have found a table that another node has made a moment ago: no row goes there.
  const wasThere = session.runner.hasMade(rel);
  await run(table);
  if (wasThere || !session.runner.hasMade(rel) || into?.skipData === true) return "CREATE TABLE AS";
  const tag = await run({ InsertStmt: { relation: rel, selectStmt: query, override: "OVERRIDING_NOT_SET" } });
  return `SELECT ${tag.split(" ").at(-1) ?? "0"}`;
}

function typeNameOf({ type, typmod }: ResultColumn): TypeName {
  if (typmod >= 0) {
    const select = as(parseStatements(`SELECT NULL::${type.nameWith(typmod)}`)[0]?.node, "SelectStmt");
    const name = as(as(select?.targetList?.[0], "ResTarget")?.val, "TypeCast")?.typeName;
    if (name !== undefined) return name;
  }
  const names = [type.schema, type.name === "unknown" ? "text" : type.name];
  return { names: names.map((sval) => ({ String: { sval } })), typemod: -1 };
}
