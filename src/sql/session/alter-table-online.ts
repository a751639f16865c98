/**
 * An ALTER TABLE that only adds checks, and is alone in its transaction: others write the table while its rows are checked (ADR 43).
 * Source  the states of a changing schema: Rae et al. 2013, section 3.
 *
 * 1. The checks are announced, in a transaction of its own under the lock of the table: from then on each writer keeps them.
 * 2. The session's transaction checks the rows of a later snapshot, without that lock, and publishes the checks.
 *
 * O2. When a check is published, each row keeps it: a row was written after step 1, or step 2 has seen it.
 */
import type { AlterTableStmt } from "@pgsql/types";
import { tryWithdrawing } from "../catalog/announced-checks.ts";
import { alterTable, publishChecks } from "../ddl/alter-table.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import { as } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { PORTION_ROWS } from "./create-index-online.ts";
import type { StatementRun } from "./portal.ts";
import type { SessionContext } from "./session-context.ts";

/** What a statement of DDL does. `announced`: the id of the checks that it has announced before. */
export interface Definition {
  readonly work: (ddl: DdlContext) => Promise<string>;
  readonly announced?: number;
}

/** A reference with CASCADE or SET is none: it would change rows, although its statement may still fail. */
export function addsOnlyChecks({ cmds = [] }: AlterTableStmt): boolean {
  return cmds.every((node) => {
    const { subtype, def } = as(node, "AlterTableCmd") ?? {};
    if (subtype !== "AT_AddConstraint") return subtype === "AT_SetNotNull";
    const {
      contype,
      skip_validation: isNotValid,
      fk_upd_action = "a",
      fk_del_action = "a",
    } = as(def, "Constraint") ?? {};
    const changesRows = [fk_upd_action, fk_del_action].some((action) => action !== "a" && action !== "r");
    return isNotValid !== true && (contype === "CONSTR_CHECK" || (contype === "CONSTR_FOREIGN" && !changesRows));
  });
}

/** `define` runs and commits the session's transaction. */
export async function alterTableOnline(
  session: SessionContext,
  statement: ParsedStatement,
  node: AlterTableStmt,
  define: (definition: Definition) => Promise<StatementRun>,
): Promise<StatementRun> {
  const { runner, parts, database } = session;
  const { indexPortionRows: fewRows = PORTION_ROWS } = parts;
  try {
    const { tag, announced } = await runner.defineApart(statement, (ddl) => alterTable(ddl, node, fewRows));
    if (announced === undefined) return { type: "done", tag };
    // If another statement of DDL has come between, and has withdrawn them, it is done in one step after all.
    const work = async (ddl: DdlContext): Promise<string> =>
      (await publishChecks(ddl, announced)) ? tag : (await alterTable(ddl, node)).tag;
    return await define({ work, announced });
  } catch (error) {
    session.rollBack(); // it has the lock of the catalog
    await tryWithdrawing(parts.transactions, parts.store, database.oid);
    throw error;
  }
}
