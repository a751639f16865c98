/**
 * The views of table statistics, and the estimates in `pg_class`.
 *
 * statistics-rows/no-hidden-counts. The numbers of rows that scans have read are NULL for a role that may not read the
 *     whole table. They would reveal whether a hidden row has a given value (explain/no-hidden-counts).
 */
import type { Catalog } from "../catalog/catalog.ts";
import { ancestorsOf } from "../catalog/partitions.ts";
import type { ColumnStatistics, Oid, Table } from "../catalog/relation.ts";
import { DatabaseCounters } from "../catalog/relation-counters.ts";
import { queryCluster } from "../execution/cluster-activity.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import type { AnalyzeHistory, TableActivity } from "../statistics/statistics-store.ts";
import { type Cell, type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";
import { objectsOf, tablesOf } from "./type-rows.ts";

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

const namesOf = (catalog: Catalog, { oid, schema, name }: Pick<Table, "oid" | "schema" | "name">): SystemRow => ({
  relid: oid,
  schemaname: catalog.schemaOf(schema)?.name,
  relname: name,
});

export const zeros = (names: string): SystemRow => Object.fromEntries(names.split(" ").map((name) => [name, 0]));

const timeOf = (history: AnalyzeHistory | undefined): bigint | undefined =>
  history && BigInt(Math.round(history.lastAtMs - EPOCH_MS)) * 1_000n;

/** The sums over all nodes. */
async function clusterCounters({ owner }: SessionExecution): Promise<DatabaseCounters> {
  const sums = new DatabaseCounters();
  sums.add(await queryCluster(owner, { type: "relations", database: owner.database.oid }));
  return sums;
}

/** statistics-rows/no-hidden-counts */
function shownRows({ catalog, execution }: SystemCall, table: Table, rows: number): number | undefined {
  const { authority } = execution.owner.roles;
  if (authority.inherited.has("pg_read_all_stats")) return rows;
  const isHidden = [table, ...ancestorsOf(catalog, table)].some((it) => authority.isSubjectToPolicies(it));
  return isHidden || !authority.has(table, "r") ? undefined : rows;
}

/** There are no dead rows, and no vacuum. */
async function tableRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const { catalog, execution } = call;
  const [all, counters] = [await activitiesOf(execution), await clusterCounters(execution)];
  const uncounted = zeros(
    "n_tup_hot_upd n_tup_newpage_upd n_dead_tup n_ins_since_vacuum vacuum_count autovacuum_count",
  );
  return tablesOf(catalog).map((table) => {
    const { analyzed, changed = 0, grown = 0, manual, automatic } = all.get(table.rows.storage) ?? {};
    const { scans, rows, inserted, updated, deleted } = counters.of(table.oid);
    const ofIndexes = (field: "scans" | "rows"): number =>
      table.indexes.reduce((sum, { oid }) => sum + counters.of(oid)[field], 0);
    return {
      ...namesOf(catalog, table),
      ...uncounted,
      seq_scan: scans,
      seq_tup_read: shownRows(call, table, rows),
      ...(table.indexes.length === 0
        ? {}
        : { idx_scan: ofIndexes("scans"), idx_tup_fetch: shownRows(call, table, ofIndexes("rows")) }),
      n_tup_ins: inserted,
      n_tup_upd: updated,
      n_tup_del: deleted,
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
  tablesOf(catalog).map((table) => ({
    ...namesOf(catalog, table),
    ...zeros("heap_blks_read heap_blks_hit"),
    ...(table.indexes.length > 0 && zeros("idx_blks_read idx_blks_hit")),
  }));

const sequenceBlockRows = (catalog: Catalog): readonly SystemRow[] =>
  objectsOf(catalog).flatMap((it) =>
    it.kind === "sequence" ? [{ ...namesOf(catalog, it), ...zeros("blks_read blks_hit") }] : [],
  );

const indexBlockRows = (catalog: Catalog): readonly SystemRow[] =>
  tablesOf(catalog).flatMap((table) =>
    table.indexes.map(({ oid, name }) => ({
      ...namesOf(catalog, table),
      ...zeros("idx_blks_read idx_blks_hit"),
      indexrelid: oid,
      indexrelname: name,
    })),
  );

async function indexRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const counters = await clusterCounters(call.execution);
  return tablesOf(call.catalog).flatMap((table) =>
    table.indexes.map(({ oid, name }) => {
      const { scans, rows } = counters.of(oid);
      const shown = shownRows(call, table, rows);
      const names = { ...namesOf(call.catalog, table), indexrelid: oid, indexrelname: name };
      return { ...names, idx_scan: scans, idx_tup_read: shown, idx_tup_fetch: shown };
    }),
  );
}

/** Resets the counters of the session's database on all nodes. */
async function reset({ execution: { owner } }: SystemCall, name: string, relation?: Oid): Promise<string> {
  const denied = `permission denied for function ${name}`;
  owner.roles.authority.requireAdministrator(denied);
  if (!owner.roles.mayAdminister) throw new SqlError("42501", denied);
  await queryCluster(owner, { type: "reset-relations", database: owner.database.oid, relation });
  return "";
}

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
    pg_statio_all_sequences: sequenceBlockRows,
    pg_statio_user_sequences: sequenceBlockRows,
    pg_statio_all_indexes: indexBlockRows,
    pg_statio_user_indexes: indexBlockRows,
  },
  liveRows: {
    pg_stat_all_tables: tableRows,
    pg_stat_user_tables: tableRows,
    pg_stat_all_indexes: indexRows,
    pg_stat_user_indexes: indexRows,
    pg_stats: columnRows,
  },
  functions: [
    systemFunction("pg_stat_reset() void", (call) => reset(call, "pg_stat_reset")),
    systemFunction("pg_stat_reset_single_table_counters(oid) void", (call, oid: Oid) =>
      reset(call, "pg_stat_reset_single_table_counters", oid),
    ),
  ],
};
