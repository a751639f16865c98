/**
 * A lookup join that switches to a hash join for the remaining left rows once the lookups have cost more than one scan
 * of the right table. Without statistics the planner assumes that every index is selective; if `status` has two values,
 * each lookup reads half of the table.
 *
 * The table size is unknown too. So the join counts its rows, up to a limit proportional to the work so far, and counts
 * again after four times as much work.
 * Source  the ski rental problem: Karlin et al. 1988, "Competitive Snoopy Caching"
 */
import { assert } from "../../../base/assert.ts";
import type { KeyRange } from "../../../keyspace/key-range.ts";
import { type Batch, type BatchCursor, batchesOf, fromGenerator, type Operator, open } from "./operator.ts";
import type { Runtime } from "./runtime.ts";

/** In the units of `Runtime.spend`. Most joins finish earlier. */
const FIRST_COUNT_WORK = 5_000;
/** The lookups of this many rows share a request, so they are not interrupted. */
const FIRST_ROWS = 32;

/** The left input of one execution, which both joins consume. */
class LeftRows implements BatchCursor {
  isLookingUp = true;
  readonly #source: BatchCursor;
  readonly #table: KeyRange;
  readonly #runtime: Runtime;
  #rows: Batch = [];
  #at = 0;
  #fed = 0;
  #work = 0;
  #countAt = FIRST_COUNT_WORK;
  /** `Runtime.spent` when the last rows were returned. */
  #spentAtLastRow: number | undefined;

  constructor(source: BatchCursor, table: KeyRange, runtime: Runtime) {
    this.#source = source;
    this.#table = table;
    this.#runtime = runtime;
  }

  /**
   * Feeds the lookup join about as many rows as fit before the next count, and ends its input once the hash join is
   * cheaper.
   */
  async next(): Promise<Batch | undefined> {
    this.#work += this.#runtime.spent - (this.#spentAtLastRow ?? this.#runtime.spent);
    if (this.#at === this.#rows.length) [this.#rows, this.#at] = [(await this.#source.next()) ?? [], 0];
    if (this.#rows.length === 0) return undefined;
    if (!this.isLookingUp) {
      const rest = this.#rows.slice(this.#at);
      this.#at = this.#rows.length;
      return rest;
    }
    if (this.#work >= this.#countAt && (await this.#isTableSmall())) {
      this.isLookingUp = false;
      return undefined;
    }
    const affordable = ((this.#countAt - this.#work) * this.#fed) / Math.max(1, this.#work);
    const count = Math.max(FIRST_ROWS, Math.ceil(Math.min(affordable, 8 * this.#fed)));
    const rows = this.#rows.slice(this.#at, this.#at + count);
    this.#at += rows.length;
    this.#fed += rows.length;
    this.#spentAtLastRow = this.#runtime.spent;
    return rows;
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

/** `table`: the right table's key range. `joins` builds both joins, with equal variables, over their left inputs. */
export function adaptiveJoin(
  left: Operator,
  table: KeyRange,
  joins: (first: Operator, rest: Operator) => readonly [lookups: Operator, hashed: Operator],
): Operator {
  const owner = {};
  const current = (runtime: Runtime): { rows?: LeftRows } => runtime.stateOf(owner, () => ({}));
  const openLeft = (runtime: Runtime): BatchCursor => {
    const { rows } = current(runtime);
    assert(rows !== undefined, "a join is opened before its left side");
    return rows;
  };
  // separate EXPLAIN ANALYZE entries, so that no row is counted twice
  const { variables, info } = left;
  const rest = { title: "Remaining Outer Rows", details: [], inputs: [], rows: info.rows, cost: info.cost };
  const [lookups, hashed] = joins(
    { variables, info: { ...info, delegates: [left] }, open: openLeft, point: left.point },
    { variables, info: rest, open: openLeft },
  );
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const source = open(left, runtime);
    const rows = new LeftRows(source, table, runtime);
    current(runtime).rows = rows;
    try {
      yield* batchesOf(lookups, runtime);
      if (!rows.isLookingUp) yield* batchesOf(hashed, runtime);
    } finally {
      await source.close();
    }
  }
  return {
    variables: lookups.variables,
    info: { ...lookups.info, delegates: [lookups, hashed] },
    point: lookups.point,
    open: (runtime) => fromGenerator(run(runtime)),
  };
}
