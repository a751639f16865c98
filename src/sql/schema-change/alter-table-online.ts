/**
 * Online ALTER TABLE for a statement that is alone in its transaction and only adds checks. Other transactions can
 * write the table while its rows are validated (design/sql.md#online-schema-changes).
 * Source  the intermediate states of a schema change: Rae et al. 2013, section 3.
 *
 * 1. The checks are announced in a separate transaction, under the table lock. From then on every writer enforces them.
 * 2. The session's transaction validates the rows of a later snapshot, without that lock, and publishes the checks.
 *
 * online-ddl/check-holds. When a check is published, every row satisfies it: the row was either written after step 1 or
 *     validated in step 2.
 */
import type { AlterTableStmt } from "@pgsql/types";
import { tryWithdrawing } from "../catalog/announced-checks.ts";
import { alterTable, publishChecks } from "../ddl/alter-table.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import type { SessionContext } from "../execution/session-context.ts";
import type { StatementRun } from "../state/portal.ts";
import { as } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { BACKFILL_BATCH_ROWS } from "./create-index-online.ts";

/** The work of a DDL statement. `announced`: the id of the checks that it announced earlier. */
export interface Definition {
  readonly work: (ddl: DdlContext) => Promise<string>;
  readonly announced?: number;
}

/** A foreign key with CASCADE or SET does not qualify: it would change rows while its statement can still fail. */
export function addsOnlyChecks({ cmds = [] }: AlterTableStmt): boolean {
  return cmds.every((node) => {
    const { subtype, def } = as(node, "AlterTableCmd") ?? {};
    if (subtype !== "AT_AddConstraint") return subtype === "AT_SetNotNull";
    const { contype, skip_validation, fk_upd_action = "a", fk_del_action = "a" } = as(def, "Constraint") ?? {};
    const changesRows = [fk_upd_action, fk_del_action].some((action) => action !== "a" && action !== "r");
    return skip_validation !== true && (contype === "CONSTR_CHECK" || (contype === "CONSTR_FOREIGN" && !changesRows));
  });
}

/** `define` runs and commits the session's transaction. */
export async function alterTableOnline(
  session: SessionContext,
  statement: ParsedStatement,
  node: AlterTableStmt,
  define: (definition: Definition) => Promise<StatementRun>,
): Promise<StatementRun> {
  const { runner, services, database } = session;
  const { backfillBatchRows: smallTableRows = BACKFILL_BATCH_ROWS } = services;
  await session.roles.refresh(); // access/current-before-changing
  session.check();
  try {
    const { tag, announced } = await runner.runDdlSeparately(statement, (ddl) =>
      alterTable(ddl, node, { smallTableRows }),
    );
    if (announced === undefined) return { type: "done", tag };
    // If another DDL statement has withdrawn the checks meanwhile, fall back to the single-step ALTER TABLE.
    const work = async (ddl: DdlContext): Promise<string> =>
      (await publishChecks(ddl, announced)) ? tag : (await alterTable(ddl, node)).tag;
    return await define({ work, announced });
  } catch (error) {
    session.rollBack(); // it holds the lock of the table's descriptor
    await tryWithdrawing(services.transactions, services.store, database.oid);
    throw error;
  }
}
