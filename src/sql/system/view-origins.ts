/** `pg_rewrite.ev_action` for tools: PostgREST finds the keys of a view by the origins of its columns. */
import type { StoredExpression } from "../catalog/relation.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { NameScope } from "../query/bind/scope.ts";
import { withinChargedSteps } from "../query/bound/planning-steps.ts";
import { as } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import { planContextOf } from "./plan-context.ts";

/** A query tree in PostgreSQL's syntax with only a target list. A computed column has the origin 0. */
export function ruleAction(execution: SessionExecution, query: StoredExpression): string {
  const binding = new Binding({ ...planContextOf(execution), skipsViews: true }, "", binders);
  const { columns } = withinChargedSteps(execution.environment.budget, () =>
    binding.within(query.sql, query, () =>
      binders.query(binding, new NameScope(undefined), as(parseStatements(query.sql)[0]?.node, "SelectStmt") ?? {}),
    ),
  );
  const entries = columns.map(
    ({ tableOid, columnNumber }, i) =>
      `{TARGETENTRY :resno ${i + 1} :resorigtbl ${tableOid} :resorigcol ${columnNumber} :resjunk false}`,
  );
  return `({QUERY :commandType 1 :targetList ${entries.length === 0 ? "<>" : `(${entries.join(" ")})`}})`;
}
