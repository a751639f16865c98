/** EXPLAIN of statements that contain a query: EXECUTE, DECLARE, CREATE TABLE … AS. */
import type { ExplainStmt } from "@pgsql/types";
import type { BoundParameters, SessionContext } from "../execution/session-context.ts";
import { notSupported } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { type InnerQuery, tableAsOf, withTargetTable } from "./create-table-as.ts";
import { explainOptions, explainQuery } from "./explain-statement.ts";
import { innerQuery } from "./prepared-statements.ts";

/** Returns the output lines of any EXPLAIN. With ANALYZE, CREATE TABLE … AS creates and fills its table. */
export async function explainStatement(
  session: SessionContext,
  { query, options = [] }: ExplainStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<readonly string[]> {
  if (query === undefined) throw notSupported("EXPLAIN of this statement");
  const tableAs = tableAsOf(query);
  const explain = ({ statement: { node, text, variables }, given }: InnerQuery): Promise<readonly string[]> =>
    explainQuery(session, { node: { ExplainStmt: { query: node, options } }, text, variables }, given);
  if (tableAs !== undefined && explainOptions(options).isAnalyzed)
    return (await withTargetTable(session, tableAs, enclosing, outer, explain)) ?? [];
  const inner = (tableAs ?? as(query, "DeclareCursorStmt"))?.query ?? query;
  return await explain(await innerQuery(session, inner, enclosing, outer));
}
