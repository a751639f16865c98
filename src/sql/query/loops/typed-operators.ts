/** Filters and projections pass typed batches on, if their consumer reads those. */

import type { Expression } from "../bound/bound-tree.ts";
import { hasSideEffects, isVolatile } from "../bound/expression.ts";
import { isAsync } from "../run/compile-expression.ts";
import { batchesOf, measureOf, type Operator, operatorOver, type TypedBatches } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { FilterLoop, FilterRun } from "./filter-loop.ts";
import { passedDown } from "./key-filter.ts";
import { ProjectionLoop } from "./projection-loop.ts";
import type { KeyFilter } from "./typed-batch.ts";
import { decoded, encoded, lazily, projected, typedBatchesOf } from "./typed-source.ts";

/** It does not matter how often, or for which rows, the expression is evaluated. */
export const isPure = (e: Expression | undefined): boolean => e === undefined || (!isAsync(e) && !isVolatile(e));

/** `overRows` creates the row operator that applies `condition` to an input. */
export function typedFilter(
  overRows: (input: Operator) => Operator,
  input: Operator,
  condition: Expression,
  layout: RowLayout,
): Operator {
  const filter = overRows(input);
  if (input.typed === undefined || isVolatile(condition) || hasSideEffects(condition)) return filter;
  const { scannedRows } = input.typed;
  if (isAsync(condition)) {
    // Only the row operator evaluates subqueries, but the key filters reduce its input.
    const { variables } = input;
    const open = (runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches => {
      const all = [...variables.keys()];
      const rows = operatorOver(input, decoded(typedBatchesOf(input, all, filters, runtime), variables, all, runtime));
      return encoded(batchesOf({ ...overRows(rows), info: { ...filter.info } }, runtime), variables, all, runtime);
    };
    return { ...filter, typed: { scannedRows, open } };
  }
  const loop = lazily(() => new FilterLoop(condition, { variables: input.variables, layout }));
  async function* open(runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches {
    const run = new FilterRun(loop(), runtime, measureOf(filter.info, runtime));
    for await (const batch of typedBatchesOf(input, [], filters, runtime)) {
      const rows = await run.apply(batch);
      if (rows.length > 0) yield rows;
      run.run.throwIfFailed();
    }
  }
  return { ...filter, typed: { scannedRows, open } };
}

/** `projection`: the row operator that computes `outputs` from `input`. */
export function typedProjection(
  projection: Operator,
  { typed, variables }: Operator,
  outputs: readonly Expression[],
  layout: RowLayout,
): Operator {
  if (typed === undefined || !outputs.every(isPure)) return projection;
  const loop = lazily(() => new ProjectionLoop(outputs, { variables, layout }));
  // The input is not measured, because the projection shares its line in EXPLAIN.
  const open = (runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches =>
    projected(
      typed.open(
        runtime,
        passedDown(filters, (at) => loop().sources[at]),
      ),
      loop(),
      runtime,
    );
  return { ...projection, typed: { scannedRows: typed.scannedRows, open } };
}
