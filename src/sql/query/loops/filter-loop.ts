/** A condition on typed batches. */
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { Measure } from "../query-plan.ts";
import { compile } from "../run/compile-expression.ts";
import type { Compute } from "../run/compute.ts";
import type { Runtime } from "../run/runtime.ts";
import { type LoopInput, LoopRun, RowLoop } from "./row-loop.ts";
import { NO_INTEGERS, RowSelector, type TypedBatch, withCapacity } from "./typed-batch.ts";

export class FilterLoop {
  readonly loop: RowLoop;
  readonly test: Compute;

  /** The condition is synchronous. */
  constructor(condition: Expression, input: LoopInput) {
    this.test = compile(condition, input.layout);
    this.loop = new RowLoop(input, [condition], (source, code) => {
      source.before("const { rows: selection } = target; let { count } = target;");
      code.require(condition);
      source.line("selection[count++] = i;");
      return "target.count = count;";
    });
  }
}

/** The numbers of the first `count` rows that satisfy a condition, ascending. */
export interface Selection {
  work: number;
  rows: Int32Array;
  count: number;
}

export class FilterRun {
  readonly run: LoopRun;
  readonly selection: Selection = { work: 0, rows: NO_INTEGERS, count: 0 };
  readonly #selector = new RowSelector();
  readonly #measure: Measure | undefined;

  /** `measure`: for EXPLAIN ANALYZE, it counts the rejected rows. */
  constructor({ loop, test }: FilterLoop, runtime: Runtime, measure?: Measure) {
    const { selection } = this;
    this.#measure = measure;
    this.run = new LoopRun(
      loop,
      selection,
      (row, _, i) => {
        if (test(row, runtime) === true) selection.rows[selection.count++] = i;
        return true;
      },
      runtime,
    );
  }

  /** Fills `selection`, and returns the number of tested rows. That is all of them, unless `run` has failed. */
  test(batch: TypedBatch): MaybePromise<number> {
    this.selection.rows = withCapacity(this.selection.rows, batch.length);
    this.selection.count = 0;
    const [tested, measure] = [this.run.process(batch), this.#measure];
    if (measure === undefined) return tested;
    return andThen(tested, (count) => {
      measure.filtered += count - this.selection.count;
      return count;
    });
  }

  /** The rows that satisfy the condition, up to the one at which `run` has failed. */
  apply(batch: TypedBatch): MaybePromise<TypedBatch> {
    return andThen(this.test(batch), () => {
      const { rows, count } = this.selection;
      return count === batch.length ? batch : this.#selector.select(batch, rows, count);
    });
  }
}
