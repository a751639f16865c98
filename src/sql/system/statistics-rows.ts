/** The views of table statistics, and the estimates in `pg_class`. */
import type { Catalog } from "../catalog/catalog.ts";
import type { ColumnStatistics, Table } from "../catalog/relation.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { AnalyzeHistory, TableActivity } from "../statistics/statistics-store.ts";
import type { Cell, SystemCall, SystemPart, SystemRow } from "./system-part.ts";
import { tablesOf } from "./type-rows.ts";

const PAGE_BYTES = 8_192;
/** From 1970 to 2000. */
const EPOCH_MS = 946_684_800_000;

type Activities = ReadonlyMap<number, TableActivity>;

const activities = new WeakMap<SessionExecution, MaybePromise<Activities>>();

/** Reads the stored statistics once for each statement, because another node may have analyzed a table. */
function activitiesOf(execution: SessionExecution): MaybePromise<Activities> {
  let found = activities.get(execution);
  if (found !== undefined) return found;
  const { services, database } = execution.owner;
  found = services.analyzer.activity(database.oid, true).then((all) => {
    activities.set(execution, all);
    return all;
  });
  activities.set(execution, found);
  return found;
}

/** `reltuples`: as of the last ANALYZE. */
export const tuplesOf =
  ({ rows }: Table, unknown = -1): Cell =>
  (execution) =>
    andThen(activitiesOf(execution), (all) => Math.fround(all.get(rows.storage)?.analyzed?.rowCount ?? unknown));

export const pagesOf =
  ({ rows }: Table): Cell =>
  ({ owner: { services, database } }) =>
    Math.ceil((services.analyzer.statistics(database.oid).tables.get(rows.storage)?.bytes ?? 0) / PAGE_BYTES);

const namesOf = (catalog: Catalog, { oid, schema, name }: Table): SystemRow => ({
  relid: oid,
  schemaname: catalog.schemaOf(schema)?.name,
  relname: name,
});

const zeros = (names: string): SystemRow => Object.fromEntries(names.split(" ").map((name) => [name, 0]));

const timeOf = (history: AnalyzeHistory | undefined): bigint | undefined =>
  history && BigInt(Math.round(history.lastAtMs - EPOCH_MS)) * 1_000n;

/** Scans, changed rows and blocks are not counted. */
async function tableRows({ catalog, execution }: SystemCall): Promise<readonly SystemRow[]> {
  const all = await activitiesOf(execution);
  const uncounted = zeros(
    "seq_scan seq_tup_read n_tup_ins n_tup_upd n_tup_del n_tup_hot_upd n_dead_tup n_ins_since_vacuum vacuum_count autovacuum_count",
  );
  return tablesOf(catalog).map((table) => {
    const { analyzed, changed = 0, grown = 0, manual, automatic } = all.get(table.rows.storage) ?? {};
    return {
      ...namesOf(catalog, table),
      ...uncounted,
      ...(table.indexes.length === 0 ? {} : { idx_scan: 0, idx_tup_fetch: 0 }),
      n_live_tup: Math.max(0, (analyzed?.rowCount ?? 0) + grown),
      n_mod_since_analyze: changed,
      last_analyze: timeOf(manual),
      last_autoanalyze: timeOf(automatic),
      analyze_count: manual?.count ?? 0,
      autoanalyze_count: automatic?.count ?? 0,
    };
  });
}

const tableBlockRows = (catalog: Catalog): readonly SystemRow[] =>
  tablesOf(catalog).map((table) => ({ ...namesOf(catalog, table), ...zeros("heap_blks_read heap_blks_hit") }));

const indexRows = (catalog: Catalog): readonly SystemRow[] =>
  tablesOf(catalog).flatMap((table) =>
    table.indexes.map(({ oid, name }) => ({
      ...namesOf(catalog, table),
      ...zeros("idx_scan idx_tup_read idx_tup_fetch idx_blks_read idx_blks_hit"),
      indexrelid: oid,
      indexrelname: name,
    })),
  );

const listOf = <T>(items: readonly T[]): readonly T[] | undefined => (items.length === 0 ? undefined : items);

const columnRow = ({ nullShare, widthBytes, distinct, frequent, histogram }: ColumnStatistics): SystemRow => ({
  inherited: false,
  null_frac: Math.fround(nullShare),
  avg_width: Math.round(widthBytes),
  n_distinct: Math.fround(distinct),
  most_common_vals: listOf(frequent.map(({ value }) => value)),
  most_common_freqs: listOf(frequent.map(({ share }) => Math.fround(share))),
  histogram_bounds: listOf(histogram),
});

/** `relid` and `attnum` are for filters. */
async function columnRows({ catalog, execution }: SystemCall): Promise<readonly SystemRow[]> {
  await activitiesOf(execution);
  const { services, database } = execution.owner;
  const { tables } = services.analyzer.statistics(database.oid);
  return tablesOf(catalog).flatMap((table) =>
    (tables.get(table.rows.storage)?.columns ?? []).flatMap((statistics) => {
      const column = table.columns.find(({ number }) => number === statistics.number);
      if (column === undefined) return [];
      const names = { ...namesOf(catalog, table), tablename: table.name, attname: column.name, attnum: column.number };
      return { ...names, ...columnRow(statistics) };
    }),
  );
}

export const statisticsPart: SystemPart = {
  rows: {
    pg_statio_all_tables: tableBlockRows,
    pg_statio_user_tables: tableBlockRows,
    pg_stat_all_indexes: indexRows,
    pg_stat_user_indexes: indexRows,
    pg_statio_all_indexes: indexRows,
    pg_statio_user_indexes: indexRows,
  },
  liveRows: { pg_stat_all_tables: tableRows, pg_stat_user_tables: tableRows, pg_stats: columnRows },
};
