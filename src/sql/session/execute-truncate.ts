/** TRUNCATE with its triggers. They run other statements, so they fire before and after the change of the catalog. */
import type { Table } from "../catalog/relation.ts";
import { runDdl } from "../ddl/run-ddl.ts";
import { RelationTriggers } from "../dml/relation-triggers.ts";
import { afterWrites } from "../execution/statement-setup.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { type DdlRunner, executeDdl } from "./execute-ddl.ts";

const hasTriggers = ({ triggers = [] }: Table): boolean =>
  triggers.some(({ operations }) => operations.includes("TRUNCATE"));

export async function executeTruncate(
  runner: DdlRunner,
  statement: ParsedStatement,
  block: TransactionBlock,
  isSingleStatement: boolean,
): Promise<string> {
  const { setup, constraints } = runner;
  let tables: readonly Table[] = [];
  const truncate = (isFirst: boolean): Promise<string> =>
    executeDdl(
      runner,
      statement,
      block,
      (ddl) => {
        if (isFirst) ddl.mayTruncate = (all) => (tables = all.filter(hasTriggers)).length === 0;
        else ddl.mute();
        return runDdl(ddl, statement.node);
      },
      isFirst && isSingleStatement,
    );
  const tag = await truncate(true);
  if (tables.length === 0) return tag;
  try {
    const catalog = await setup.current(block);
    const execution = setup.execution(block, catalog, []);
    for (const table of tables)
      await RelationTriggers.of(setup.context(block, catalog, []), table)?.begin(["TRUNCATE"], execution);
    await truncate(false);
    await constraints.afterStatement([], block, execution.work);
    return tag;
  } catch (error) {
    throw afterWrites(error);
  }
}
