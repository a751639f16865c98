/**
 * Joins batches of the left input with a `JoinTable`. A joined row is a pair of row numbers. Rows are returned in the
 * order of the row operator: by left row, then by right row.
 */

import type { JoinKind } from "../bound/bound-tree.ts";
import type { TypedBatches } from "../run/operator.ts";
import type { Runtime } from "../run/runtime.ts";
import type { FilterRun } from "./filter-loop.ts";
import type { JoinTable } from "./join-table.ts";
import { NO_ENTRY } from "./key-index.ts";
import type { KeyColumn } from "./typed-batch.ts";
import {
  NO_INTEGERS,
  nullColumn,
  RowSelector,
  rowsThatFit,
  sliceOf,
  type TypedBatch,
  withCapacity,
} from "./typed-batch.ts";
import { spendOn } from "./typed-source.ts";

export interface ProbeSpec {
  readonly kind: JoinKind;
  readonly leftKeys: readonly KeyColumn[];
  /** For each column of the left input, whether the condition or the consumer reads it. */
  readonly isLeftRead: readonly boolean[];
  /** The number of columns of the right input, without computed keys. */
  readonly rightWidth: number;
}

/** Row `i` joins `left[i]` and `right[i]`. */
class Pairs {
  left = NO_INTEGERS;
  right = NO_INTEGERS;
  count = 0;

  reset(capacity: number): void {
    this.left = withCapacity(this.left, capacity);
    this.right = withCapacity(this.right, capacity);
    this.count = 0;
  }

  add(left: number, right: number): void {
    this.left[this.count] = left;
    this.right[this.count++] = right;
  }
}

export class JoinProbe {
  readonly #spec: ProbeSpec;
  readonly #table: JoinTable;
  readonly #condition: FilterRun | undefined;
  readonly #runtime: Runtime;
  /** The right row that has only NULLs, for left rows without a match. */
  readonly #nullRow: number;
  /** For right and full joins: 1 for each right row that has had a match. */
  readonly #matched: Uint8Array | undefined;
  readonly #candidates = new Pairs();
  readonly #output = new Pairs();
  readonly #selector = new RowSelector();

  constructor(spec: ProbeSpec, table: JoinTable, condition: FilterRun | undefined, runtime: Runtime) {
    this.#spec = spec;
    this.#table = table;
    this.#condition = condition;
    this.#runtime = runtime;
    this.#nullRow = table.rows.count;
    this.#matched = spec.kind === "right" || spec.kind === "full" ? new Uint8Array(table.rows.count) : undefined;
    if (spec.kind === "left" || spec.kind === "full") table.rows.addNulls();
  }

  async *join(lefts: AsyncIterable<TypedBatch>): TypedBatches {
    const { kind, leftKeys, isLeftRead } = this.#spec;
    for await (const batch of lefts) {
      const matches = this.#table.lookUp(batch, leftKeys);
      const columns = isLeftRead.map((isRead, at) => (isRead ? (batch.columns[at] ?? nullColumn) : nullColumn));
      const left = { length: batch.length, columns };
      if (kind !== "semi" && kind !== "anti") yield* this.#pairs(left, matches);
      else {
        const rows = await this.#withOrWithoutMatch(left, matches);
        if (rows.length > 0) yield rows;
        this.#condition?.run.throwIfFailed();
      }
      const pause = spendOn(batch.length, this.#runtime);
      if (pause !== undefined) await pause;
    }
    if (this.#matched !== undefined) yield* this.#unmatchedRights(this.#matched);
  }

  async *#unmatchedRights(matched: Uint8Array): TypedBatches {
    const output = this.#output;
    const left = { length: 1, columns: this.#spec.isLeftRead.map(() => nullColumn) };
    for (let from = 0, size = this.#batchRows(left); from < matched.length; from += size) {
      output.reset(size);
      for (let row = from; row < Math.min(matched.length, from + size); row++)
        if (matched[row] === 0) output.add(0, row);
      if (output.count > 0) yield this.#joined(left, output);
      await spendOn(size, this.#runtime);
    }
  }

  /** Inner and outer joins. */
  async *#pairs(left: TypedBatch, matches: Int32Array): TypedBatches {
    const [candidates, output, condition] = [this.#candidates, this.#output, this.#condition];
    const size = this.#batchRows(left);
    const isOuter = this.#spec.kind === "left" || this.#spec.kind === "full";
    /** The left rows before this one have been returned, with a match or without. */
    let returned = 0;
    for (let row = 0; row < left.length;) {
      candidates.reset(size);
      row = collect(matches, this.#table.next, row, left.length, candidates, size);
      let pairs = candidates;
      if (condition !== undefined || isOuter) {
        const tested = (await condition?.test(this.#joined(left, candidates))) ?? candidates.count;
        const finished = tested < candidates.count ? (candidates.left[tested] as number) : row;
        pairs = output;
        output.reset(size + left.length);
        returned = this.#keepPassed(isOuter ? returned : left.length, finished);
      }
      if (this.#matched !== undefined) mark(this.#matched, pairs);
      for (let from = 0; from < pairs.count; from += size)
        yield sliceOf(this.#joined(left, pairs), from, Math.min(pairs.count, from + size));
      condition?.run.throwIfFailed();
      const pause = spendOn(candidates.count, this.#runtime);
      if (pause !== undefined) await pause;
    }
  }

  /**
   * Outputs the candidates that satisfy the condition, and the left rows from `returned` to before `finished` that have
   * none. Returns the new value of `returned`.
   */
  #keepPassed(returned: number, finished: number): number {
    const { left, right, count } = this.#candidates;
    const output = this.#output;
    const nullRow = this.#nullRow;
    const selection = this.#condition?.selection;
    let next = returned;
    for (let n = 0, passed = selection?.count ?? count; n < passed; n++) {
      const i = selection === undefined ? n : (selection.rows[n] as number); // in bounds, here and below
      const row = left[i] as number;
      for (; next <= row; next++) if (next < row) output.add(next, nullRow);
      output.add(row, right[i] as number);
    }
    for (; next < finished; next++) output.add(next, nullRow);
    return next;
  }

  /**
   * Semi-joins and anti-joins. Each round tests the next candidate of every left row that has no match yet, so no pair
   * is tested after the first match of its row.
   */
  async #withOrWithoutMatch(left: TypedBatch, matches: Int32Array): Promise<TypedBatch> {
    const [candidates, condition] = [this.#candidates, this.#condition];
    let { length } = left;
    for (let from = 0, size = this.#batchRows(left); condition !== undefined && from < length; from += size) {
      candidates.reset(size);
      for (let row = from; row < Math.min(length, from + size); row++)
        if (matches[row] !== NO_ENTRY) candidates.add(row, matches[row] as number); // in bounds, here and below
      while (candidates.count > 0) {
        const tested = await condition.test(this.#joined(left, candidates));
        // operator/rows-before-error. An earlier row may still fail, and then replaces the failure.
        if (tested < candidates.count) length = candidates.left[tested] as number;
        this.#advance(condition, tested, matches);
        const pause = this.#runtime.spend(1) ?? spendOn(tested, this.#runtime);
        if (pause !== undefined) await pause;
      }
    }
    const output = this.#output;
    output.reset(length);
    const isSemi = this.#spec.kind === "semi";
    for (let row = 0; row < length; row++) if ((matches[row] !== NO_ENTRY) === isSemi) output.add(row, 0);
    return this.#selector.select(left, output.left, output.count);
  }

  /** Replaces each rejected candidate with the next one of its row. Clears the match of a row that has no more. */
  #advance({ selection }: FilterRun, tested: number, matches: Int32Array): void {
    const candidates = this.#candidates;
    const { left, right } = candidates;
    const { next } = this.#table;
    candidates.count = 0;
    for (let i = 0, passed = 0; i < tested; i++) {
      if (passed < selection.count && selection.rows[passed] === i) {
        passed++;
        continue;
      }
      const row = left[i] as number; // in bounds, here and below
      const following = next[right[i] as number] as number;
      if (following === NO_ENTRY) matches[row] = NO_ENTRY;
      else candidates.add(row, following);
    }
  }

  #joined(left: TypedBatch, pairs: Pairs): TypedBatch {
    const { columns, length } = this.#selector.select(left, pairs.left, pairs.count);
    return { length, columns: [...columns, ...this.#table.rows.columns(pairs.right).slice(0, this.#spec.rightWidth)] };
  }

  #batchRows({ columns }: TypedBatch): number {
    return rowsThatFit([...columns, ...this.#table.rows.writers], this.#runtime.loops.batchRows);
  }
}

function mark(matched: Uint8Array, { right, count }: Pairs): void {
  // `right` has `count` elements.
  for (let i = 0; i < count; i++) if ((right[i] as number) < matched.length) matched[right[i] as number] = 1;
}

/**
 * Adds the pairs of the left rows from `row` on, up to `capacity`, and removes them from `matches`. Returns the first
 * left row that has further pairs, or `length`.
 */
function collect(
  matches: Int32Array,
  next: Int32Array,
  row: number,
  length: number,
  pairs: Pairs,
  capacity: number,
): number {
  const { left, right } = pairs;
  let count = 0;
  for (; row < length; row++) {
    let match = matches[row] as number; // in bounds, here and below
    for (; match !== NO_ENTRY && count < capacity; match = next[match] as number) {
      left[count] = row;
      right[count++] = match;
    }
    if (match === NO_ENTRY) continue;
    matches[row] = match;
    break;
  }
  pairs.count = count;
  return row;
}
