/** `pg_statistic_ext`, and the functions that print its rows. */

import { oidOfRole } from "../../access/role-oids.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { type ExtendedStatistics, namesOfColumns, type Oid } from "../catalog/relation.ts";
import { fullName, relationName } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { descriptionRows } from "./description-rows.ts";
import { planContextOf } from "./plan-context.ts";
import { type SystemCall, type SystemPart, systemFunction } from "./system-part.ts";

const CODES: Readonly<Record<string, string>> = { ndistinct: "d", dependencies: "f", mcv: "m" };

const statisticsOf = (catalog: Catalog): readonly ExtendedStatistics[] =>
  catalog.tables().flatMap(({ extendedStatistics = [] }) => extendedStatistics);

export function statisticsDefinition({ catalog, execution }: SystemCall, oid: Oid, isWhole: boolean): string | null {
  const statistics = statisticsOf(catalog).find((it) => it.oid === oid);
  const table = catalog.tableOf(statistics?.table ?? 0);
  if (statistics === undefined || table === undefined) return null;
  const columns = namesOfColumns(table, statistics.columns).map(quoteIdentifier).join(", ");
  if (!isWhole) return columns;
  const context = planContextOf(execution);
  const kinds = statistics.kinds.length === Object.keys(CODES).length ? "" : ` (${statistics.kinds.join(", ")})`;
  return `CREATE STATISTICS ${fullName(context, statistics)}${kinds} ON ${columns} FROM ${relationName(context, table)}`;
}

export const extendedStatisticsPart: SystemPart = {
  rows: {
    pg_statistic_ext: (catalog) =>
      statisticsOf(catalog).map(({ oid, table, name, schema, owner, target = -1, columns, kinds }) => ({
        oid,
        stxrelid: table,
        stxname: name,
        stxnamespace: schema,
        stxowner: oidOfRole(owner),
        stxstattarget: target === -1 ? undefined : target,
        stxkeys: columns,
        stxkind: kinds.map((kind) => CODES[kind] ?? ""),
      })),
    pg_description: (catalog) => statisticsOf(catalog).flatMap((it) => descriptionRows("pg_statistic_ext", it)),
  },
  functions: [
    systemFunction("pg_get_statisticsobjdef(oid) text", (call, oid: Oid) => statisticsDefinition(call, oid, true)),
    systemFunction("pg_get_statisticsobjdef_expressions(oid) text[]", () => null), // they have only columns
    systemFunction("pg_get_statisticsobjdef_columns(oid) text", (call, oid: Oid) =>
      statisticsDefinition(call, oid, false),
    ),
  ],
};
