/** EXPLAIN of statements that have a query inside: EXECUTE, DECLARE, CREATE TABLE … AS. */
import type { ExplainStmt } from "@pgsql/types";
import { notSupported } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { makeTable, tableAsOf } from "./create-table-as.ts";
import { explainOptions, explainQuery } from "./explain-statement.ts";
import { innerQuery } from "./prepared-statements.ts";
import type { GivenParameters, SessionContext } from "../execution/session-context.ts";

/** The lines of any EXPLAIN. With ANALYZE the table of CREATE TABLE … AS is made and filled. */
export async function explainStatement(
  session: SessionContext,
  { query, options = [] }: ExplainStmt,
  whole: ParsedStatement,
  outer: GivenParameters,
): Promise<readonly string[]> {
  if (query === undefined) throw notSupported("EXPLAIN of this statement");
  const tableAs = tableAsOf(query);
  const inner =
    tableAs !== undefined && explainOptions(options).isAnalyzed
      ? await makeTable(session, tableAs, whole, outer)
      : await innerQuery(session, (tableAs ?? as(query, "DeclareCursorStmt"))?.query ?? query, whole, outer);
  if (inner === undefined) return [];
  const { node, text } = inner.statement;
  return await explainQuery(session, { node: { ExplainStmt: { query: node, options } }, text }, inner.given);
}
