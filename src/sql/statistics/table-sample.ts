/**
 * Computes the statistics of a table from a uniform sample of its rows. The tablets count and sample
 * (`txn/tablet/sample-program.ts`), so this node handles only the sample.
 * Source  compute_scalar_stats() in src/backend/commands/analyze.c of PostgreSQL 15: most common values, a histogram of
 *         the rest, and the Haas and Stokes estimator for the number of distinct values.
 */

import { Prng } from "../../base/prng.ts";
import { SliceMeter, sortInSlices } from "../../base/slices.ts";
import { type SampledPage, sampledPage, sampleProgram } from "../../txn/tablet/sample-program.ts";
import { textUnlessTooLong } from "../budget/budget.ts";
import type { ColumnStatistics, Table, TableStatistics } from "../catalog/relation.ts";
import { tableRange } from "../storage/row-keys.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import { inlineRow, isLargeRow, pointersOf } from "../values/large-row.ts";
import { decodeConstant, RowReader, type StoredColumn } from "../values/row-codec.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { sizeOf } from "../values/value-size.ts";

const SAMPLE_BYTES = 16 * 1024 * 1024;
const STATISTICS_TARGET = 100;
/** Longer values count as distinct and are omitted, as in PostgreSQL (WIDTH_THRESHOLD). */
const VALUE_LENGTH_MAX = 1_024;
/** Stands for a long value. One that is stored out of line is not even read. */
const TOO_LONG = new Uint8Array(VALUE_LENGTH_MAX + 1);
/** Every node that uses a database keeps the statistics of all its tables in memory. */
const STATISTICS_LENGTH_MAX = 100_000;
/** The rows and bytes that are decoded between two pauses. */
const DECODED_ROWS = 2_000;
const DECODED_BYTES = 256 * 1024;

export interface SampleSource {
  /** All its reads have one snapshot. */
  readonly reads: StatementReads;
  /** With default settings, so that every session can parse the values. */
  readonly environment: SqlEnvironment;
  /** Called between steps. Yields to the event loop, and throws if the work was cancelled. */
  readonly pause: () => Promise<void> | undefined;
  readonly sampleRows: number;
}

/** Asks the tablets twice: first for a rough size, from which the sampled fraction follows. */
export async function statisticsOf(table: Table, source: SampleSource): Promise<TableStatistics> {
  const { environment } = source;
  const rough = await sampleOf(table, 0, source);
  const fraction = Math.min(1, source.sampleRows / rough.count, SAMPLE_BYTES / rough.bytes);
  const { count: rowCount, bytes, rows } = rough.count === 0 ? rough : await sampleOf(table, fraction, source);
  const widthBytes = Math.max(1, Math.round(bytes / Math.max(1, rowCount) / table.columns.length));
  let columns: ColumnStatistics[] = [];
  for (const { number, type: oid, missing } of table.columns) {
    const type = environment.types.byOid(oid);
    if (type === undefined) continue;
    const stored = {
      id: number,
      type,
      missing: missing === undefined ? null : decodeConstant(missing, type, environment.types),
    };
    const values = await valuesOf(stored, rows, source);
    const sizes = { rowCount, sampleCount: rows.length, valueCount: values.length };
    const sorted = await sortedValues(stored, values, source);
    columns.push({ number, widthBytes, ...distributionOf(stored, sorted, sizes, environment) });
    await source.pause();
  }
  while (JSON.stringify(columns).length > STATISTICS_LENGTH_MAX && columns.some(hasDetails))
    columns = columns.map(thinned);
  return { rowCount, bytes, columns };
}

async function sampleOf(
  table: Table,
  fraction: number,
  { reads, environment, pause }: SampleSource,
): Promise<SampledPage> {
  const seed = environment.random.below(2 ** 31);
  const random = new Prng(seed);
  const rows: StoredRow[] = [];
  let [count, bytes] = [0, 0];
  for await (const page of reads.scan(tableRange(table.rows.storage), {
    program: () => sampleProgram({ fraction, seed }),
  })) {
    const sampled = sampledPage(page, fraction, random);
    count += sampled.count;
    bytes += sampled.bytes;
    for (const row of sampled.rows) rows.push(row);
    await pause();
  }
  return { count, bytes, rows };
}

/** The values of one column that are not null. */
async function valuesOf(
  column: StoredColumn,
  rows: readonly StoredRow[],
  { environment, pause }: SampleSource,
): Promise<readonly SqlValue[]> {
  const reader = new RowReader([column], environment.types);
  const values: SqlValue[] = [];
  let bytes = 0;
  for (const [i, [, stored]] of rows.entries()) {
    const isOutOfLine = isLargeRow(stored) && pointersOf(stored).some((pointer) => pointer.column === column.id);
    const value = isOutOfLine ? TOO_LONG : reader.open(inlineRow(stored)).value(0);
    const size = sizeOf(value);
    // Decoded, a long value can take many times its stored size.
    if (value !== null) values.push(size > VALUE_LENGTH_MAX ? TOO_LONG : value);
    bytes += size;
    if (bytes < DECODED_BYTES && (i + 1) % DECODED_ROWS !== 0) continue;
    bytes = 0;
    await pause();
  }
  return values;
}

/** Omits long values, and those without an order. */
async function sortedValues(
  { type }: StoredColumn,
  values: readonly SqlValue[],
  { pause }: SampleSource,
): Promise<readonly SqlValue[]> {
  const short = type.isComparable ? values.filter((value) => sizeOf(value) <= VALUE_LENGTH_MAX) : [];
  const meter = new SliceMeter();
  for (const steps = sortInSlices(short, (a, b) => type.compare(a, b), meter); ; meter.refill()) {
    const step = steps.next();
    if (step.done === true) return step.value;
    await pause();
  }
}

/** `values`: from `sortedValues`. `valueCount`: all that are not null. */
function distributionOf(
  { type }: StoredColumn,
  values: readonly SqlValue[],
  { rowCount, sampleCount, valueCount: n }: Readonly<Record<"rowCount" | "sampleCount" | "valueCount", number>>,
  environment: SqlEnvironment,
): Omit<ColumnStatistics, "number" | "widthBytes"> {
  const size = Math.max(1, sampleCount);
  const nullShare = sampleCount === 0 ? 0 : 1 - n / size;
  if (!type.isComparable || n === 0) return { nullShare, distinct: 0, frequent: [], histogram: [] };
  const runs: { readonly value: SqlValue; count: number }[] = [];
  for (const value of values) {
    const last = runs.at(-1);
    if (last !== undefined && type.equals(last.value, value)) last.count++;
    else runs.push({ value, count: 1 });
  }
  const seen = runs.length + n - values.length;
  const once = runs.filter(({ count }) => count === 1).length + n - values.length;
  const total = Math.max(n, rowCount * (1 - nullShare));
  // Haas and Stokes: n·d / (n − f1 + f1·n/N)
  const estimate = once === n ? total : (n * seen) / (n - once + (once * n) / total);
  const distinct = estimate > total * 0.1 ? -Math.min(1, estimate / rowCount) : Math.round(Math.max(estimate, seen));
  // If the sample has all values of the column, each gets its own frequency.
  const isComplete = seen <= STATISTICS_TARGET && (once === 0 || sampleCount === rowCount);
  const frequent = new Set(
    runs
      .filter(({ count }) => isComplete || isCommon(count, n / Math.max(seen, estimate)))
      .sort((a, b) => b.count - a.count)
      .slice(0, STATISTICS_TARGET),
  );
  const others = runs.flatMap((run) => (frequent.has(run) ? [] : new Array<SqlValue>(run.count).fill(run.value)));
  const buckets = Math.min(STATISTICS_TARGET, others.length - 1);
  const boundAt = (_: unknown, p: number): SqlValue => others[Math.round((p * (others.length - 1)) / buckets)] ?? null;
  const histogram = buckets < 1 ? [] : Array.from({ length: buckets + 1 }, boundAt);
  const ifShort = (value: SqlValue): readonly string[] => {
    const text = textUnlessTooLong(environment.budget, VALUE_LENGTH_MAX, () => type.textOf(value, environment));
    return text === undefined || text.length > VALUE_LENGTH_MAX ? [] : [text];
  };
  return {
    nullShare,
    distinct,
    frequent: [...frequent].flatMap(({ value, count }) =>
      ifShort(value).map((text) => ({ value: text, share: count / size })),
    ),
    histogram: histogram.flatMap(ifShort),
  };
}

/** Whether a value occurs more often in the sample than chance explains, if all values were equally common. */
const isCommon = (count: number, mean: number): boolean =>
  count > Math.max(1.25 * mean, mean + 3 * Math.sqrt(mean) + 2);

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
