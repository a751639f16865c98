/**
 * A typed batch has its values in their stored encoding (`values/stored-value.ts`), by column. No value is an object,
 * and a filter or a join only makes new lists of row numbers.
 *
 *     bytes  07 61 62      spans  [0, 1) [−1, −1) [1, 3)      rows  2 2 1      the values  'ab' 'ab' NULL
 *
 * typed-batch/borrowed. A batch is valid until its consumer asks for the next one, because the producer reuses its
 *     buffers. A consumer copies what it keeps.
 * typed-batch/bounded. A copy of a batch has at most a few megabytes, or one row for which the budget has space. So a
 *     shared value counts each time it occurs: the default of an added column, a repeated column, a joined row.
 */
import { EMPTY_BYTES } from "../../../base/bytes.ts";

/** The maximum length of a batch. A loop over it takes well under a millisecond. */
export const TYPED_ROWS_MAX = 1024;
/** A batch ends early when its values have about this size. */
export const TYPED_BYTES_MAX: number = 1024 * 1024;

/** Encoded values by number. */
export interface Values {
  readonly bytes: Uint8Array;
  /** The start and the end of each value in `bytes`. Both are −1 for NULL. */
  readonly spans: Int32Array;
  /** No value has more bytes. */
  readonly longest: number;
}

export interface Column extends Values {
  /** For each row of the batch, the number of its value. */
  readonly rows: Int32Array;
}

export interface TypedBatch {
  readonly length: number;
  /** In the order of the operator's variables. A column that nothing reads may be `nullColumn`. */
  readonly columns: readonly Column[];
}

export interface KeyColumn {
  readonly position: number;
  /** Trailing spaces do not count, as in `char(n)`. */
  readonly isPadded: boolean;
}

/** A Bloom filter of the keys that a join can match (`key-filter.ts`). */
export interface KeyFilter extends KeyColumn {
  /** Their number is a power of two, and at least 2. */
  readonly words: Int32Array;
}

/** The row numbers of a column whose values are in row order. */
export const SEQUENCE: Int32Array = Int32Array.from({ length: TYPED_ROWS_MAX }, (_, i) => i);

/** All columns are created here, so that loops see one hidden class. */
export const columnOf = ({ bytes, spans, longest }: Values, rows: Int32Array = SEQUENCE): Column => ({
  bytes,
  spans,
  longest,
  rows,
});

export const nullColumn: Column = columnOf(
  { bytes: EMPTY_BYTES, spans: Int32Array.of(-1, -1), longest: 0 },
  new Int32Array(TYPED_ROWS_MAX),
);

/** `columns` has the position: batches have the layout that their consumers were planned for. */
export const columnAt = ({ columns }: TypedBatch, position: number): Column => columns[position] as Column;

export function sliceOf(batch: TypedBatch, from: number, to: number = batch.length): TypedBatch {
  if (from === 0) return to === batch.length ? batch : { length: to, columns: batch.columns };
  const columns = batch.columns.map((one) => (one === nullColumn ? one : columnOf(one, one.rows.subarray(from, to))));
  return { length: to - from, columns };
}

/** Returns `array` if it has capacity for `length` items, and otherwise a longer one without its content. */
export const withCapacity = (array: Int32Array, length: number): Int32Array =>
  array.length >= length ? array : new Int32Array(Math.max(length, 2 * array.length));

export const NO_INTEGERS: Int32Array = new Int32Array(0);

/** Selects rows of batches, into buffers that it reuses (typed-batch/borrowed). */
export class RowSelector {
  readonly #buffers: Int32Array[] = [];

  /** Row `i` of the result is row `selection[i]` of `batch`. */
  select(batch: TypedBatch, selection: Int32Array, length: number): TypedBatch {
    // The columns of one table share their row numbers.
    const sources = [SEQUENCE];
    const results = [selection];
    const columns = batch.columns.map((column) => {
      if (column === nullColumn) return column;
      let at = sources.indexOf(column.rows);
      if (at < 0) {
        at = sources.push(column.rows) - 1;
        const rows = withCapacity(this.#buffers[at - 1] ?? NO_INTEGERS, length);
        this.#buffers[at - 1] = rows;
        gather(column.rows, selection, length, rows);
        results.push(rows);
      }
      return columnOf(column, results[at]);
    });
    return { length, columns };
  }
}

function gather(source: Int32Array, selection: Int32Array, length: number, target: Int32Array): void {
  for (let i = 0; i < length; i++) target[i] = source[selection[i] as number] as number; // both are in bounds
}

/** How many rows of these columns a batch may have. A join can repeat one long value in each of them. */
export function rowsThatFit(columns: readonly (Values | undefined)[], rowsMax: number): number {
  const rowBytes = columns.reduce((sum, column) => sum + (column?.longest ?? 0), 1);
  return Math.max(1, Math.min(rowsMax, Math.floor(TYPED_BYTES_MAX / rowBytes)));
}
