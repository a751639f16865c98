/**
 * A join that looks up the partners of each left row until that has cost more than reading their table once. A hash join does the other left rows.
 * Without statistics the planner takes every index for a good one; if `status` has two values, each look-up reads half of the table.
 *
 * The size of the table is not known either. So its rows are counted, but only as far as the work so far pays for, and again after four times as much work.
 * Source  the ski rental problem: Karlin et al. 1988, "Competitive Snoopy Caching"
 */
import { assert } from "../../../base/assert.ts";
import type { KeyRange } from "../../../keyspace/key-range.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import { type Batch, batchesOf, type Cursor, fromGenerator, type Operator } from "./operator.ts";
import type { Runtime } from "./runtime.ts";

/** In the units of `Runtime.spend`. Most joins end before. */
const FIRST_COUNT_WORK = 5_000;

/** The left rows of one run, which both joins take from. */
class LeftRows implements Cursor {
  isLookingUp = true;
  readonly #source: Cursor;
  readonly #table: KeyRange;
  readonly #runtime: Runtime;
  #rows: Batch = [];
  #at = 0;
  #work = 0;
  #countAt = FIRST_COUNT_WORK;
  /** What the run had spent when the last row was given. */
  #given: number | undefined;

  constructor(source: Cursor, table: KeyRange, runtime: Runtime) {
    this.#source = source;
    this.#table = table;
    this.#runtime = runtime;
  }

  /** For look-ups one row at a time, and none once the hash join is better. */
  async next(): Promise<Batch | undefined> {
    this.#work += this.#runtime.spent - (this.#given ?? this.#runtime.spent);
    if (this.#at === this.#rows.length) [this.#rows, this.#at] = [(await this.#source.next()) ?? [], 0];
    const row: SqlRow | undefined = this.#rows[this.#at];
    if (row === undefined) return undefined;
    if (!this.isLookingUp) {
      const rest = this.#rows.slice(this.#at);
      this.#at = this.#rows.length;
      return rest;
    }
    if (this.#work >= this.#countAt && (await this.#isTableSmall())) {
      this.isLookingUp = false;
      return undefined;
    }
    this.#at++;
    this.#given = this.#runtime.spent;
    return [row];
  }

  /** The source is closed when both joins are done. */
  close(): undefined {}

  async #isTableSmall(): Promise<boolean> {
    const limit = Math.ceil(this.#work / 2);
    this.#countAt = 4 * this.#work;
    let count = 0;
    for await (const page of this.#runtime.execution.reads.scan(this.#table, { limit })) {
      count += page.length;
      await this.#runtime.spend(page.length);
    }
    return count < limit;
  }
}

/** `table`: the rows of the right side's table. `joins` makes both joins over a left side; they give the same variables. */
export function adaptiveJoin(
  left: Operator,
  table: KeyRange,
  joins: (left: Operator) => readonly [lookups: Operator, hashed: Operator],
): Operator {
  const owner = {};
  const current = (runtime: Runtime): { rows?: LeftRows } => runtime.kept(owner, () => ({}));
  const taken = (runtime: Runtime): Cursor => {
    const { rows } = current(runtime);
    assert(rows !== undefined, "a join is opened before its left side");
    return rows;
  };
  // with lines of their own in EXPLAIN ANALYZE, so that no row counts twice
  const [lookups, hashed] = joins({ variables: left.variables, shown: { ...left.shown }, open: taken });
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const source = left.open(runtime);
    const rows = new LeftRows(source, table, runtime);
    current(runtime).rows = rows;
    try {
      yield* batchesOf(lookups, runtime);
      if (!rows.isLookingUp) yield* batchesOf(hashed, runtime);
    } finally {
      await source.close();
    }
  }
  return { variables: lookups.variables, shown: { ...lookups.shown }, open: (runtime) => fromGenerator(run(runtime)) };
}
