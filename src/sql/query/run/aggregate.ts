/**
 * GROUP BY: one state for each aggregate and group, in a table in memory. Several grouping sets are several tables, filled in one pass.
 * Groups come out in the order in which their first rows came in.
 */
import type { SqlRow } from "../../session/sql-session.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { AggregateCall, Variable } from "../bound/bound-tree.ts";
import { mergeStates } from "../programs/partial-states.ts";
import type { Compute } from "./compute.ts";
import { type Batch, batchesOf, batchRows, fromGenerator, type Operator, type ShownOperator } from "./operator.ts";
import { keyMaker, type RowKey } from "./row-map.ts";
import { canDivide, Partitions, rowFormat } from "./row-file.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import { type CompiledSortKey, compareKeys, sortItems } from "./sort.ts";

export interface CompiledAggregate {
  readonly call: AggregateCall;
  readonly args: readonly Compute[];
  readonly directArgs: readonly Compute[];
  readonly filter: Compute | undefined;
  readonly order: readonly CompiledSortKey[];
}

/** Rows that an aggregate with ORDER BY or DISTINCT keeps until its group is complete. */
interface Kept {
  readonly rows: { readonly values: readonly SqlValue[]; readonly item: readonly SqlValue[] }[];
  readonly seen: Set<RowKey> | undefined;
}

interface Group {
  readonly keys: readonly SqlValue[];
  readonly states: unknown[];
  /** For direct arguments, which may only read columns that the group shares. */
  readonly first: SqlRow;
}

export interface AggregateParts {
  readonly input: Operator;
  readonly keys: readonly Compute[];
  readonly keyTypes: readonly SqlType[];
  readonly sets: readonly (readonly number[])[];
  readonly aggregates: readonly CompiledAggregate[];
  /** Where a row has the states of a group that a tablet has added up (W2 of `programs/row-program.ts`); −1: nowhere. */
  readonly statesAt: number;
  readonly hasSetNumber: boolean;
  readonly variables: readonly Variable[];
  readonly shown: ShownOperator;
}

export function aggregate(parts: AggregateParts): Operator {
  const { input, keys, keyTypes, sets, aggregates, statesAt, hasSetNumber, variables, shown } = parts;
  const functions = aggregates.map(({ call }) => call.aggregate);
  const makers = sets.map((set) => keyMaker(set.map((number) => keyTypes[number] as SqlType)));
  const isKept = aggregates.map(({ call, order }) => order.length > 0 || call.isDistinct);
  const distinctKeys = aggregates.map(({ call }) =>
    call.isDistinct ? keyMaker(call.args.map(({ dataType }) => dataType)) : undefined,
  );

  const newGroup = (values: readonly SqlValue[], first: SqlRow): Group => ({
    keys: values,
    first,
    states: aggregates.map(({ call }, i): unknown =>
      isKept[i] === true
        ? ({ rows: [], seen: call.isDistinct ? new Set() : undefined } satisfies Kept)
        : call.aggregate.start(),
    ),
  });

  /** Returns how many bytes the group has grown by. */
  function add(group: Group, row: SqlRow, runtime: Runtime): number {
    const partial = statesAt < 0 ? null : row[statesAt];
    if (partial instanceof Uint8Array) {
      mergeStates(functions, group.states, partial);
      return 0;
    }
    let grown = 0;
    for (let i = 0; i < aggregates.length; i++) {
      const { call, args, filter, order } = aggregates[i] as CompiledAggregate;
      if (filter !== undefined && filter(row, runtime) !== true) continue;
      const { aggregate: one } = call;
      const [first] = args;
      if (isKept[i] !== true && args.length <= 1) {
        if (first === undefined) {
          group.states[i] = one.add(group.states[i], runtime.environment);
          continue;
        }
        const value = first(row, runtime);
        if (value === null && one.isStrict) continue;
        group.states[i] = one.add(group.states[i], runtime.environment, value);
        continue;
      }
      const values = args.map((arg) => arg(row, runtime));
      if (one.isStrict && values.includes(null)) continue;
      if (isKept[i] !== true) {
        group.states[i] = one.add(group.states[i], runtime.environment, ...values);
        continue;
      }
      const kept = group.states[i] as Kept;
      const key = distinctKeys[i]?.(values);
      if (key !== undefined) {
        if (kept.seen?.has(key) === true) continue;
        kept.seen?.add(key);
      }
      kept.rows.push({ item: values, values: order.map(({ compute }) => compute(row, runtime)) });
      grown += 64 + bytesOf(values);
    }
    return grown;
  }

  async function finish(group: Group, runtime: Runtime): Promise<readonly SqlValue[]> {
    const results: SqlValue[] = [];
    for (const [i, { call, order, directArgs }] of aggregates.entries()) {
      const { aggregate: one } = call;
      let state = group.states[i];
      if (isKept[i] === true) {
        const { rows } = state as Kept;
        // PostgreSQL sorts for DISTINCT too, and so array_agg(DISTINCT x) is in order
        const sorted =
          order.length > 0
            ? await sortItems([...rows], compareKeys(order), runtime)
            : await sortItems(
                rows.map(({ item }) => ({ item, values: item })),
                compareKeys(
                  call.args.map(({ dataType }) => ({ type: dataType, isDescending: false, nullsFirst: false })),
                ),
                runtime,
              );
        state = one.start();
        for (const { item } of sorted) state = one.add(state, runtime.environment, ...item);
      }
      results.push(one.finish(state, runtime.environment, ...directArgs.map((arg) => arg(group.first, runtime))));
    }
    return results;
  }

  /**
   * Groups that are in memory go on growing there. Rows of further groups go to files when there is no more room, and each file is grouped by itself
   * afterwards: equal keys are in one file.
   */
  async function* group(source: AsyncIterable<Batch>, level: number, runtime: Runtime): AsyncGenerator<Batch, void> {
    const tables = sets.map(() => new Map<RowKey, Group>());
    const { temporaryFiles } = runtime.execution;
    const canSpill = temporaryFiles !== undefined && sets.length === 1 && keys.length > 0 && canDivide(level);
    let partitions: Partitions | undefined;
    let held = 0;
    try {
      const values = new Array<SqlValue>(keys.length);
      for await (const batch of source) {
        const pause = runtime.spend(batch.length);
        if (pause !== undefined) await pause;
        let bytes = 0;
        for (const row of batch) {
          for (let i = 0; i < keys.length; i++) values[i] = (keys[i] as Compute)(row, runtime);
          for (let s = 0; s < sets.length; s++) {
            const set = sets[s] as readonly number[];
            const own =
              set.length === keys.length && set.every((number, i) => number === i)
                ? values
                : set.map((number) => values[number] as SqlValue);
            const key = (makers[s] as (typeof makers)[number])(own);
            const table = tables[s] as Map<RowKey, Group>;
            let found = table.get(key);
            if (found === undefined) {
              if (partitions !== undefined) {
                const written = partitions.add(key, row);
                if (written !== undefined) await written;
                continue;
              }
              found = newGroup([...own], row);
              table.set(key, found);
              bytes += 200 + bytesOf(own) + bytesOf(row) + 64 * aggregates.length;
            }
            bytes += add(found, row, runtime);
          }
        }
        if (!canSpill || partitions !== undefined) runtime.hold(bytes);
        else if (!runtime.holdIfRoom(bytes, held)) {
          // what this batch has brought stays: it is small
          runtime.holdAnyway(bytes);
          partitions = await Partitions.create(temporaryFiles, rowFormat(input, runtime), level);
        }
        held += bytes;
      }
      let out: SqlRow[] = [];
      for (const [s, set] of sets.entries()) {
        const table = tables[s] as Map<RowKey, Group>;
        // SELECT count(*) FROM nothing is a row
        const groups =
          table.size === 0 && set.length === 0
            ? [
                newGroup(
                  [],
                  input.variables.map(() => null),
                ),
              ]
            : table.values();
        for (const one of groups) {
          const row: SqlValue[] = keys.map(() => null);
          for (const [i, number] of set.entries()) row[number] = one.keys[i] as SqlValue;
          row.push(...(await finish(one, runtime)));
          if (hasSetNumber) row.push(s);
          out.push(row);
          if (out.length < batchRows) continue;
          const pause = runtime.spend(out.length);
          if (pause !== undefined) await pause;
          yield out;
          out = [];
        }
      }
      yield out;
      for (const table of tables) table.clear();
      runtime.release(held);
      held = 0;
      for (const file of partitions?.files ?? []) if (file.count > 0) yield* group(file.rows(), level + 1, runtime);
    } finally {
      runtime.release(held);
      await partitions?.remove();
    }
  }
  return {
    variables,
    shown,
    open: (runtime) => fromGenerator(group(batchesOf(input, runtime), 0, runtime)),
  };
}
