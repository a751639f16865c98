/**
 * ANALYZE: collects table statistics for the planner. VACUUM has nothing else to do here, because old versions are
 * garbage-collected continuously.
 * Source  compute_scalar_stats() in src/backend/commands/analyze.c of PostgreSQL 15: most common values, a histogram of
 *         the rest, and the Haas and Stokes estimator for the number of distinct values.
 */
import type { RangeVar, VacuumStmt } from "@pgsql/types";
import { withdrawChecks } from "../catalog/announced-checks.ts";
import { CatalogChange } from "../catalog/catalog-change.ts";
import type { ColumnStatistics, Table, TableStatistics } from "../catalog/relation.ts";
import { TableWriter } from "../dml/table-writer.ts";
import type { SessionContext, SessionExecution } from "../execution/session-context.ts";
import { missingRelation } from "../execution/statement-setup.ts";
import { checkOutsideBlock } from "../execution/transaction-settings.ts";
import { findRelation } from "../query/bind/from.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import { as, namesOf, optionNamed } from "../syntax/node-tag.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** A third of PostgreSQL's sample size, because sorting a column's values blocks the event loop. */
const SAMPLE_ROWS = 10_000;
const SAMPLE_BYTES_MAX = 32 * 1024 * 1024;
const STATISTICS_TARGET = 100;
/** Longer values are omitted, as in PostgreSQL (WIDTH_THRESHOLD). */
const VALUE_LENGTH_MAX = 1_024;
/** Limits what the statistics add to the table's catalog row, which is at most 1 MiB. */
const STATISTICS_LENGTH_MAX = 400_000;

const vacuumOptions =
  /^(analyze|verbose|skip_locked|full|freeze|disable_page_skipping|index_cleanup|process_toast|truncate|parallel)$/;

export async function analyzeTables(
  session: SessionContext,
  { rels = [], is_vacuumcmd: isVacuum, options = [] }: VacuumStmt,
  text: string,
): Promise<string> {
  const isAnalyze = isVacuum !== true || optionNamed(options, "analyze") !== undefined;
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
  }
  if (!isAnalyze) return tag;
  const ranges = rels.map((node) => as(node, "VacuumRelation")?.relation);
  await updateStatistics(session, ranges);
  return tag;
}

/** Without names, analyzes all tables. The statistics are written to the catalog in the open transaction. */
async function updateStatistics(session: SessionContext, ranges: readonly (RangeVar | undefined)[]): Promise<void> {
  const { services, database } = session;
  const { setup } = session.runner;
  const block = session.begin();
  const found = await setup.withCurrent(block, async (catalog) => {
    const requested = ranges.map((range) => {
      const relation = setup.relation(catalog, range);
      if (relation === undefined) throw missingRelation(range);
      return relation;
    });
    const tables = (ranges.length === 0 ? [...catalog.objects()] : requested).filter(
      (object): object is Table => object.kind === "table",
    );
    const statistics = new Map<number, TableStatistics>();
    const context = setup.context(block, catalog, []);
    for (const table of tables)
      statistics.set(table.oid, await statisticsOf(table, setup.execution(block, catalog, []), context));
    return statistics;
  });
  const plain = block.transaction.statement();
  const change = await CatalogChange.begin(database.oid, services.store, plain, block.state.draft);
  withdrawChecks(change);
  for (const [oid, statistics] of found) {
    const table = change.catalog.tableOf(oid);
    if (table !== undefined) change.put({ ...table, statistics }); // it may have been dropped meanwhile
  }
  await change.finish();
  await plain.finish();
  block.state = { ...block.state, draft: change.draft };
}

/** A uniform reservoir sample of the rows (Vitter 1985, algorithm R). */
export class TableSample {
  readonly #table: Table;
  readonly #types: readonly SqlType[];
  readonly #below: (bound: number) => number;
  readonly #rows: { readonly values: readonly SqlValue[]; readonly bytes: number }[] = [];
  /** The sample's capacity in rows. Shrinks if the rows are large. */
  #rowsMax = SAMPLE_ROWS;
  #sampleBytes = 0;
  #count = 0;
  #bytes = 0;

  constructor(table: Table, types: readonly SqlType[], below: (bound: number) => number) {
    this.#table = table;
    this.#types = types;
    this.#below = below;
  }

  add(row: () => readonly SqlValue[], bytes: number): void {
    this.#count++;
    this.#bytes += bytes;
    const at = this.#rows.length < this.#rowsMax ? this.#rows.length : this.#below(this.#count);
    if (at >= this.#rowsMax) return;
    this.#sampleBytes += bytes - (this.#rows[at]?.bytes ?? 0);
    this.#rows[at] = { values: row(), bytes };
    if (this.#sampleBytes > SAMPLE_BYTES_MAX) this.#halve();
  }

  /** Drops a random half, so that the sample stays uniform. */
  #halve(): void {
    this.#rowsMax = Math.max(1, this.#rows.length >> 1);
    while (this.#rows.length > this.#rowsMax) {
      const at = this.#below(this.#rows.length);
      this.#sampleBytes -= this.#rows[at]?.bytes ?? 0;
      const last = this.#rows.pop();
      if (last !== undefined && at < this.#rows.length) this.#rows[at] = last;
    }
  }

  /** `pause`: as in `Execution`. */
  async statistics(environment: SqlEnvironment, pause?: () => Promise<void> | undefined): Promise<TableStatistics> {
    let columns: ColumnStatistics[] = [];
    for (const [i, { number }] of this.#table.columns.entries()) {
      columns.push(this.#column(number, i, environment));
      await pause?.();
    }
    while (JSON.stringify(columns).length > STATISTICS_LENGTH_MAX && columns.some(hasDetails))
      columns = columns.map(thinned);
    return { rowCount: this.#count, bytes: this.#bytes, columns };
  }

  #column(number: number, i: number, environment: SqlEnvironment): ColumnStatistics {
    const type = this.#types[i];
    const values = this.#rows.flatMap(({ values: row }) => (row[i] === null || row[i] === undefined ? [] : [row[i]]));
    const size = Math.max(1, this.#rows.length);
    const nullShare = 1 - values.length / size;
    const widthBytes = Math.max(1, Math.round(this.#bytes / Math.max(1, this.#count) / this.#table.columns.length));
    const none = { number, nullShare, distinct: 0, widthBytes, frequent: [], histogram: [] };
    if (type === undefined || !type.isComparable || values.length === 0) return none;
    values.sort((a, b) => type.compare(a, b));
    const runs: { readonly value: SqlValue; count: number }[] = [];
    for (const value of values) {
      const last = runs.at(-1);
      if (last !== undefined && type.equals(last.value, value)) last.count++;
      else runs.push({ value, count: 1 });
    }
    const once = runs.filter(({ count }) => count === 1).length;
    const n = values.length;
    const total = Math.max(n, this.#count * (1 - nullShare));
    // Haas and Stokes: n·d / (n − f1 + f1·n/N)
    const estimate = once === n ? total : (n * runs.length) / (n - once + (once * n) / total);
    const distinct =
      estimate > total * 0.1 ? -Math.min(1, estimate / total) : Math.round(Math.max(estimate, runs.length));
    // If the sample has all values of the column, each gets its own frequency.
    const isComplete = runs.length <= STATISTICS_TARGET && (once === 0 || this.#rows.length === this.#count);
    const frequent = runs
      .filter(({ count }) => isComplete || (count > 1 && count > (1.25 * n) / runs.length))
      .sort((a, b) => b.count - a.count)
      .slice(0, STATISTICS_TARGET);
    const others = runs.flatMap((run) =>
      frequent.includes(run) ? [] : new Array<SqlValue>(run.count).fill(run.value),
    );
    const buckets = Math.min(STATISTICS_TARGET, others.length - 1);
    const histogram =
      buckets < 1
        ? []
        : Array.from(
            { length: buckets + 1 },
            (_, p) => others[Math.round((p * (others.length - 1)) / buckets)] ?? null,
          );
    const text = (value: SqlValue): string => type.textOf(value, environment);
    return {
      number,
      nullShare,
      distinct,
      widthBytes,
      frequent: frequent
        .map(({ value, count }) => ({ value: text(value), share: count / size }))
        .filter(({ value }) => value.length <= VALUE_LENGTH_MAX),
      histogram: histogram.map(text).filter((bound) => bound.length <= VALUE_LENGTH_MAX),
    };
  }
}

const hasDetails = ({ frequent, histogram }: ColumnStatistics): boolean => frequent.length + histogram.length > 0;

/** Halves the most common values and the histogram. */
function thinned(column: ColumnStatistics): ColumnStatistics {
  const { frequent, histogram } = column;
  const last = histogram.length - 1;
  return {
    ...column,
    frequent: frequent.slice(0, frequent.length >> 1),
    histogram: last < 2 ? [] : histogram.filter((_, i) => i % 2 === 0 || i === last),
  };
}

/** Reads all rows. */
export async function statisticsOf(
  table: Table,
  execution: SessionExecution,
  context: PlanContext,
): Promise<TableStatistics> {
  const { random } = execution.owner.services;
  const writer = new TableWriter(context, table);
  const reader = writer.reader();
  const sample = new TableSample(table, writer.columnTypes, (bound) => random.below(bound));
  for await (const page of execution.reads.scan(tableRange(table.rows.storage))) {
    for (const [key, stored] of page) sample.add(() => reader.open(stored).values(), key.length + stored.length);
    execution.check?.();
    await execution.pause?.();
  }
  return await sample.statistics(execution.environment, execution.pause);
}
