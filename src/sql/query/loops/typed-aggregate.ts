/** GROUP BY over typed batches. Groups that do not fit in memory are left to the row operator, which spills. */

import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { AggregateCall, Expression, Variable } from "../bound/bound-tree.ts";
import { variablesInAll } from "../bound/expression.ts";
import { isBuiltIn } from "../programs/expression-codec.ts";
import { hasPartialStates } from "../programs/partial-states.ts";
import { type AggregateSpec, aggregate } from "../run/aggregate.ts";
import type { Compute } from "../run/compute.ts";
import { type Batch, batchesOf, batchRows, type Operator, operatorOver, type TypedBatches } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { accumulatorOf } from "./accumulators.ts";
import { GroupLoop, GroupTable } from "./group-table.ts";
import { passedDown } from "./key-filter.ts";
import { positionsIn, RowDecoder } from "./row-loop.ts";
import type { KeyFilter } from "./typed-batch.ts";
import { isPure } from "./typed-operators.ts";
import { decoded, encoded, lazily, projected, spendOn, typedBatchesOf, withTyped } from "./typed-source.ts";

/** Growing the arrays of a larger table would block the event loop for too long. */
export const TABLE_BYTES_MAX: number = 128 * 1024 * 1024;

const isSupported = ({ aggregate, args, filter, isDistinct, order }: AggregateCall): boolean =>
  !isDistinct &&
  order.length === 0 &&
  (accumulatorOf(aggregate) !== undefined ||
    (hasPartialStates(aggregate) && aggregate.argumentTypes.every(isBuiltIn))) &&
  [...args, filter].every(isPure);

/** `keys`: the expressions of `spec.keys`. `layout`: that of the input. */
export function typedAggregate(spec: AggregateSpec, keys: readonly Expression[], layout: RowLayout): Operator {
  const { input, sets, hasSetNumber, statesAt, variables } = spec;
  const calls = spec.aggregates.map(({ call }) => call);
  const isPlain = sets.length === 1 && !hasSetNumber && keys.every((_, i) => sets[0]?.includes(i) === true);
  if (input.typed === undefined || !isPlain || !keys.every(isPure) || !calls.every(isSupported)) return aggregate(spec);
  const states: Variable | undefined = input.variables[statesAt];
  const prepared = lazily(() => ({
    loop: new GroupLoop(keys, calls, { variables: input.variables, layout }, states),
    keyColumns: positionsIn(input.variables, variablesInAll(keys)),
  }));

  async function* run(runtime: Runtime, filters: readonly KeyFilter[]): AsyncGenerator<Batch, void> {
    const { loop, keyColumns } = prepared();
    const table = new GroupTable(loop, keyColumns, Number.POSITIVE_INFINITY, runtime);
    // key-filter/only-unmatched: a filter on a key drops whole groups.
    const inputFilters = passedDown(filters, (at) => {
      const position = loop.layout.keys[at]?.position;
      return position !== undefined && position < input.variables.length ? position : undefined;
    });
    let reserved = 0;
    /** Fills the table, and yields the rows that it rejects. */
    async function* fill(): TypedBatches {
      for await (const batch of projected(
        typedBatchesOf(input, [], inputFilters, runtime),
        loop.layout.projection,
        runtime,
      )) {
        const rejected = await table.add(batch);
        const grown = table.allocatedBytes - reserved;
        if (grown > 0) {
          // The other half of the memory is for the row operator.
          if (!runtime.tryReserve(grown, reserved, 0.5)) {
            runtime.forceReserve(grown); // already allocated
            table.groupsMax = 0;
          }
          reserved += grown;
          if (reserved > TABLE_BYTES_MAX) table.groupsMax = 0;
        }
        const pause = spendOn(batch.length, runtime);
        if (pause !== undefined) await pause;
        if (rejected !== undefined) yield rejected;
      }
    }
    const rejected = decoded(fill(), input.variables, [...input.variables.keys()], runtime);
    const others = batchesOf(
      aggregate({ ...spec, input: operatorOver(input, rejected), info: { ...spec.info } }),
      runtime,
    );
    try {
      // This reads the whole input. Without keys it returns the result for no rows.
      const first = await others.next();
      yield* groupRows(table, new RowDecoder(input.variables, keyColumns, runtime.environment.types), runtime);
      if (first.done === true || (keys.length === 0 && table.count > 0)) return;
      yield first.value;
      yield* others;
    } finally {
      runtime.release(reserved);
      await others.return();
    }
  }

  async function* groupRows(table: GroupTable, decoder: RowDecoder, runtime: Runtime): AsyncGenerator<Batch, void> {
    for (let from = 0; from < table.count;) {
      const rows = finishGroups(table, from, decoder, runtime);
      from += rows.length;
      const pause = runtime.spend(rows.length);
      if (pause !== undefined) await pause;
      yield rows;
    }
  }

  function finishGroups(table: GroupTable, from: number, decoder: RowDecoder, runtime: Runtime): SqlRow[] {
    const firstRows = table.firstRows.slice(from, Math.min(table.count, from + batchRows));
    const rows: SqlRow[] = [];
    for (let i = 0; i < firstRows.length; i++) {
      const first = decoder.row(firstRows, i, runtime);
      const groupStates = table.takeStates(from + i);
      const row = new Array<SqlValue>(variables.length);
      for (let at = 0; at < keys.length; at++) row[at] = (spec.keys[at] as Compute)(first, runtime); // in bounds
      for (let at = 0; at < calls.length; at++)
        row[keys.length + at] = (calls[at] as AggregateCall).aggregate.finish(groupStates[at], runtime.environment);
      rows.push(row);
      if (runtime.budget.isDue) break;
    }
    return rows;
  }

  const open = (runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches =>
    encoded(run(runtime, filters), variables, [...variables.keys()], runtime);
  return withTyped(aggregate(spec), { scannedRows: input.typed.scannedRows, open }, (runtime) => run(runtime, []));
}
