/** Filters and projections pass typed batches on, if their consumer reads those. */

import type { Expression } from "../bound/bound-tree.ts";
import { isVolatile } from "../bound/expression.ts";
import { isAsync } from "../run/compile-expression.ts";
import type { Operator, TypedBatches } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { FilterLoop, FilterRun } from "./filter-loop.ts";
import { passedDown } from "./key-filter.ts";
import { ProjectionLoop } from "./projection-loop.ts";
import type { KeyFilter } from "./typed-batch.ts";
import { lazily, projected, typedBatchesOf } from "./typed-source.ts";

/** It does not matter how often, or for which rows, the expression is evaluated. */
export const isPure = (e: Expression | undefined): boolean => e === undefined || (!isAsync(e) && !isVolatile(e));

/** `filter`: the row operator that applies `condition` to `input`. */
export function typedFilter(filter: Operator, input: Operator, condition: Expression, layout: RowLayout): Operator {
  if (input.typed === undefined || !isPure(condition)) return filter;
  const loop = lazily(() => new FilterLoop(condition, { variables: input.variables, layout }));
  async function* open(runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches {
    const run = new FilterRun(loop(), runtime);
    for await (const batch of typedBatchesOf(input, [], filters, runtime)) {
      const rows = await run.apply(batch);
      if (rows.length > 0) yield rows;
      run.run.throwIfFailed();
    }
  }
  return { ...filter, typed: { scannedRows: input.typed.scannedRows, open } };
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
