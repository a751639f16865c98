/**
 * ANALYZE: collects table statistics for the planner (`statistics/`). VACUUM has nothing else to do here, because old
 * versions are garbage-collected continuously.
 */

import type { RangeVar, VacuumStmt } from "@pgsql/types";
import { leavesOf } from "../catalog/partitions.ts";
import type { Table } from "../catalog/relation.ts";
import { warn } from "../execution/notices.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { missingRelation } from "../execution/statement-setup.ts";
import { checkOutsideBlock } from "../execution/transaction-settings.ts";
import { findRelation } from "../query/bind/from.ts";
import { SqlError } from "../sql-error.ts";
import { as, namesOf, optionNamed } from "../syntax/node-tag.ts";
import { booleanOption } from "../syntax/option-value.ts";

const vacuumOptions =
  /^(analyze|verbose|skip_locked|full|freeze|disable_page_skipping|index_cleanup|process_toast|truncate|parallel)$/;

export async function analyzeTables(
  session: SessionContext,
  { rels = [], is_vacuumcmd: isVacuum, options = [] }: VacuumStmt,
  text: string,
): Promise<string> {
  const analyze = optionNamed(options, "analyze");
  const isAnalyze = isVacuum !== true || (analyze !== undefined && booleanOption("analyze", analyze.arg));
  const tag = isVacuum === true ? "VACUUM" : "ANALYZE";
  if (isVacuum === true) checkOutsideBlock(session, "VACUUM");
  const binding = await session.runner.binding(text);
  for (const node of options) {
    const { defname = "", location } = as(node, "DefElem") ?? {};
    if (!(isVacuum === true ? vacuumOptions : /^(verbose|skip_locked)$/).test(defname))
      throw binding.error("42601", `unrecognized ${tag} option "${defname}"`, location);
  }
  for (const node of rels) {
    const { relation, va_cols: names } = as(node, "VacuumRelation") ?? {};
    const found = findRelation(binding, relation?.schemaname, relation?.relname ?? "", undefined);
    const known = binding.catalog.tableOf(found.oid)?.columns.map(({ name }) => name) ?? [];
    const missing = namesOf(names).find((name) => !known.includes(name));
    if (missing !== undefined)
      throw new SqlError("42703", `column "${missing}" of relation "${found.name}" does not exist`);
    if (!isAnalyze && found.kind === "table" && !mayAnalyze(session, found as Table))
      warn(session, "01000", `skipping "${found.name}" --- only table or database owner can vacuum it`);
  }
  if (!isAnalyze) return tag;
  const ranges = rels.map((node) => as(node, "VacuumRelation")?.relation);
  await updateStatistics(session, ranges);
  return tag;
}

/**
 * Without names, analyzes all tables, as the open transaction sees them. The statistics are not part of that
 * transaction: they are stored immediately, and a rollback keeps them.
 */
async function updateStatistics(session: SessionContext, ranges: readonly (RangeVar | undefined)[]): Promise<void> {
  const { services, database } = session;
  const { setup } = session.runner;
  const block = session.begin();
  const pace = setup.tablePace();
  await setup.withCurrent(block, async (catalog) => {
    const requested = ranges
      .map((range) => {
        const relation = setup.relation(catalog, range);
        if (relation === undefined) throw missingRelation(range);
        return relation;
      })
      .flatMap((it) => (it.kind === "table" ? leavesOf(catalog, it) : []));
    for (const table of ranges.length === 0 ? [...catalog.objects()] : requested) {
      if (table.kind !== "table") continue;
      await pace();
      if (!mayAnalyze(session, table)) {
        warn(session, "01000", `skipping "${table.name}" --- only table or database owner can analyze it`);
        continue;
      }
      const { reads, check, pause } = setup.execution(block, catalog, []);
      const columns = lastingColumns(table, setup.newestCatalog()?.tableOf(table.oid));
      await services.analyzer.analyze(
        database.oid,
        catalog,
        { ...table, columns },
        {
          reads,
          pause: () => {
            check?.();
            return pause?.();
          },
        },
      );
      if (columns.length === table.columns.length) block.changedRows?.delete(table.rows.storage);
    }
  });
}

/**
 * Omits the columns that the transaction has added to a committed storage. After a rollback the next new column has the
 * same number, and `pg_stats` would show their values to the users who may read that column.
 */
function lastingColumns({ rows, columns }: Table, committed: Table | undefined): Table["columns"] {
  if (committed?.rows.storage !== rows.storage) return columns;
  const numbers = new Set(committed.columns.map(({ number }) => number));
  return columns.filter(({ number }) => numbers.has(number));
}

/** Also a user with the permission `write` on the database. */
function mayAnalyze({ roles, database }: SessionContext, table: Table): boolean {
  const { authority } = roles;
  return (
    authority.maintains(table) ||
    authority.owns(database) ||
    roles.catalog.holds(authority.user, "write", database.name)
  );
}
