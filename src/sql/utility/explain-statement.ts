/** EXPLAIN of queries and DML: its options, the plan, and the tablets of the tables. */

import type { Node } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid } from "../catalog/relation.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { changesInWith, isChange, planChange } from "../dml/plan-change.ts";
import { discardExecution } from "../execution/nested-effects.ts";
import type { BoundParameters, SessionContext, SessionExecution } from "../execution/session-context.ts";
import { StatementAttempts } from "../execution/statement-attempts.ts";
import { checkReadOnly, checkWritable } from "../execution/statement-permissions.ts";
import { afterWrites, isRetryable } from "../execution/statement-setup.ts";
import { runCoroutine } from "../maybe-promise.ts";
import { type ExplainOptions, explain, type TablePlacement } from "../query/explain.ts";
import { planQuery } from "../query/plan-query.ts";
import type { Execution } from "../query/query-plan.ts";
import { changeOperator, measureChange } from "../query/run/change-operator.ts";
import type { Subplan } from "../query/run/operator.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import { as } from "../syntax/node-tag.ts";
import { booleanOption, optionText } from "../syntax/option-value.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";

/** EXPLAIN, with its options. ANALYZE also runs the statement. */
export async function explainQuery(
  session: SessionContext,
  { node, text, variables }: ParsedStatement,
  given: BoundParameters,
): Promise<readonly string[]> {
  const { setup } = session.runner;
  const { query, options: requested } = explained(node);
  const block = session.begin();
  block.isUsed = true;
  const { placement } = session.services;
  const attempts = new StatementAttempts(session, query, block);
  try {
    for (;;) {
      let queryExecution: SessionExecution | undefined; // `runner.change` undoes a failed change itself
      let options = requested;
      try {
        const catalog = await setup.current(block);
        const [changes, hasParameters] = [changesInWith(text), given.parameters.length > 0];
        const subplans: Subplan[] = [];
        const context = {
          ...setup.context(block, catalog, given.parameterTypes),
          changes,
          hasParameters,
          variables,
          onHiddenRows: () => void (options = { ...options, hidesRows: true }),
          onSubplan: (subplan: object) => void subplans.push(subplan as Subplan), // from the planner
        };
        const execution = setup.execution(block, catalog, given.parameters);
        if ("SelectStmt" in query) {
          queryExecution = execution;
          const { operator, isWriting, reads, targets } = planQuery(query.SelectStmt, text, context);
          operator.info.subplans = [...(operator.info.subplans ?? []), ...subplans];
          execution.work.reads = reads;
          attempts.willRun({ isWriting });
          if (options.isAnalyzed && isWriting) {
            checkWritable(session, block, "SELECT FOR UPDATE");
            await execution.session.lockTargets(targets);
          }
          const lines = await explain(
            { operator, placements: placementsOf(reads, catalog, placement) },
            execution,
            options,
          );
          if (options.isAnalyzed && isWriting) await session.runner.finish(execution);
          return lines;
        }
        const plan = planChange({ node: query, text }, context);
        execution.work.reads = plan.reads;
        if (options.isAnalyzed) {
          session.roles.requireClass("write", session.database.name); // sql-access/nested-writes
          checkReadOnly(block, plan, catalog);
          await execution.session.lockTargets(plan.targets);
        }
        const operator = changeOperator(plan.description);
        operator.info.subplans = subplans;
        const run = (measured: Execution): Promise<void> =>
          measureChange(operator, measured, () =>
            session.runner.change(
              { plan },
              { ...execution, ...measured, session: execution.session, statement: execution.statement },
            ),
          );
        return await explain(
          { operator, run, placements: placementsOf(plan.reads, catalog, placement) },
          execution,
          options,
        );
      } catch (error) {
        if (!isRetryable(error, block, false)) throw afterWrites(error);
        if (queryExecution !== undefined) await runCoroutine(discardExecution(queryExecution, error));
        attempts.prepareRetry(error, block, setup.knownCatalog(block));
      }
    }
  } finally {
    attempts.end();
  }
}

/** 0A000 for anything but queries, INSERT, UPDATE and DELETE. */
function explained(node: Node): { readonly query: Node; readonly options: ExplainOptions } {
  const { query, options = [] } = "ExplainStmt" in node ? node.ExplainStmt : {};
  if (query === undefined || !("SelectStmt" in query || isChange(query)))
    throw notSupported("EXPLAIN of this statement");
  return { query, options: explainOptions(options) };
}

/** The last five have no effect here: there are no buffers, no per-statement WAL, and no planner settings. */
const knownOptions = ["analyze", "costs", "timing", "format", "verbose", "buffers", "wal", "settings", "summary"];

export function explainOptions(nodes: readonly Node[]): ExplainOptions {
  const given = new Map(nodes.map((node) => [as(node, "DefElem")?.defname ?? "", as(node, "DefElem")?.arg]));
  for (const name of given.keys())
    if (!knownOptions.includes(name)) throw new SqlError("42601", `unrecognized EXPLAIN option "${name}"`);
  const isOn = (name: string, fallback: boolean): boolean =>
    given.has(name) ? booleanOption(name, given.get(name)) : fallback;
  const format = optionText(given.get("format"))?.toLowerCase() ?? "text";
  if (format !== "text" && format !== "json") throw notSupported(`EXPLAIN in the format ${format}`);
  const isAnalyzed = isOn("analyze", false);
  const hasTiming = isOn("timing", isAnalyzed);
  if (hasTiming && !isAnalyzed) throw new SqlError("22023", "EXPLAIN option TIMING requires ANALYZE");
  return { isAnalyzed, hasCosts: isOn("costs", true), hasTiming, format };
}

/** The tablet placement of the tables that a statement reads or writes. */
function placementsOf(
  reads: readonly Oid[],
  catalog: Catalog,
  placement: SqlServerOptions["placement"],
): readonly TablePlacement[] {
  if (placement === undefined) return [];
  return [...new Set(reads)].flatMap((oid) => {
    const table = catalog.relationOf(oid);
    if (table?.kind !== "table") return [];
    const tablets = placement(tableRange(table.rows.storage));
    const nodes = [...new Set(tablets.flatMap((tablet) => tablet.nodes))].sort((a, b) => a - b);
    return [{ table: table.name, tablets: tablets.map(({ tablet }) => tablet), nodes }];
  });
}
