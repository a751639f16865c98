/**
 * Hash aggregation: an in-memory table with one state per aggregate and group. Each grouping set has its own table, and
 * all are filled in one pass. Groups are returned in the order of their first input rows.
 */
import { BATCH_BYTES } from "../../budget/budget.ts";
import { isVariableSize } from "../../functions/metered-calls.ts";
import { stopProgram } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { AggregateCall, Variable } from "../bound/bound-tree.ts";
import { mergeStates } from "../programs/partial-states.ts";
import { BufferedArguments } from "./buffered-arguments.ts";
import type { Compute } from "./compute.ts";
import { nulls } from "./join.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  fromGenerator,
  type Operator,
  type OperatorInfo,
  type PointRows,
} from "./operator.ts";
import { canPartition, Partitions, rowFormat } from "./row-file.ts";
import { keyEncoder, RowMap } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import type { CompiledSortKey } from "./sort.ts";

export interface CompiledAggregate {
  readonly call: AggregateCall;
  readonly args: readonly Compute[];
  readonly directArgs: readonly Compute[];
  readonly filter: Compute | undefined;
  readonly order: readonly CompiledSortKey[];
}

interface Group {
  /** The group's index in its table. */
  readonly number: number;
  readonly keys: readonly SqlValue[];
  /** Aggregates with ORDER BY or DISTINCT buffer their input in `BufferedArguments`. */
  readonly states: unknown[];
  /** For direct arguments, which may only read columns that the group shares. */
  readonly first: SqlRow;
}

/** The groups of one grouping set. */
interface GroupTable {
  readonly set: number;
  /** Indexed by group number. */
  readonly groups: Group[];
  readonly byKey: RowMap<Group>;
  /** One for each aggregate. */
  readonly buffers: readonly (BufferedArguments | undefined)[];
  /** The spilled rows of groups that did not fit in memory. */
  files: Partitions | undefined;
}

export interface AggregateSpec {
  readonly input: Operator;
  readonly keys: readonly Compute[];
  readonly keyTypes: readonly SqlType[];
  readonly sets: readonly (readonly number[])[];
  readonly aggregates: readonly CompiledAggregate[];
  /** The column with the partial states from a tablet (pushdown/partial-group-row), or −1. */
  readonly statesAt: number;
  readonly hasSetNumber: boolean;
  readonly variables: readonly Variable[];
  readonly info: OperatorInfo;
}

type KeyEncoder = ReturnType<typeof keyEncoder>;

export function aggregate(spec: AggregateSpec): Operator {
  const { input, sets, variables, info } = spec;
  const aggregator = new HashAggregate(spec);
  return {
    variables,
    info,
    point: aggregator.pointForm(),
    open: (runtime) => fromGenerator(aggregator.group(batchesOf(input, runtime), [...sets.keys()], 0, runtime)),
  };
}

/** Holds no execution state, because sessions share plans. */
class HashAggregate {
  readonly #spec: AggregateSpec;
  readonly #functions: readonly AggregateCall["aggregate"][];
  readonly #hasLongKeys: boolean;
  /** One for each grouping set. */
  readonly #keyEncoders: readonly KeyEncoder[];
  /** For each grouping set, whether it has all keys in their order. */
  readonly #hasAllKeys: readonly boolean[];

  constructor(spec: AggregateSpec) {
    const { keys, keyTypes, sets, aggregates } = spec;
    this.#spec = spec;
    this.#functions = aggregates.map(({ call }) => call.aggregate);
    this.#hasLongKeys = keyTypes.some(isVariableSize);
    this.#keyEncoders = sets.map((set) => keyEncoder(set.map((number) => keyTypes[number] as SqlType)));
    this.#hasAllKeys = sets.map((set) => set.length === keys.length && set.every((number, i) => number === i));
  }

  /** Not for grouping sets. */
  pointForm(): PointRows | undefined {
    const spec = this.#spec;
    const { input, keys, sets, aggregates, hasSetNumber } = spec;
    const [{ point }, [keyOf]] = [input, this.#keyEncoders];
    if (point === undefined || keyOf === undefined || sets.length > 1 || hasSetNumber) return undefined;
    if (this.#hasAllKeys[0] !== true) return undefined;
    return (runtime, take) => {
      const table = this.#newTable(0, runtime);
      const { groups, byKey, buffers } = table;
      point(runtime, (row) => {
        let group = keys.length === 0 ? groups[0] : undefined;
        if (group === undefined) {
          const values = keys.map((compute) => compute(row, runtime));
          if (this.#hasLongKeys) runtime.chargeKey(values);
          const key = keyOf(values);
          group = byKey.get(key);
          if (group === undefined) {
            groups.push((group = this.#newGroup(groups.length, values, row)));
            byKey.set(key, group);
          }
        }
        runtime.budget.created(Math.max(0, addRow(spec, this.#functions, table, group, row, runtime)));
        return true;
      });
      this.#addEmptyGroup(table);
      for (const group of groups) {
        if (runtime.budget.isDue) stopProgram();
        const results = aggregates.map((one, i) => {
          const [buffer, state] = [buffers[i], group.states[i]];
          return resultOf(one, group, buffer === undefined ? state : buffer.stateAtOnce(group.number, state), runtime);
        });
        if (!take([...group.keys, ...results])) return;
      }
    };
  }

  /** `SELECT count(*)` over an empty input returns one row. */
  #addEmptyGroup({ groups, set }: GroupTable): void {
    const { input, sets } = this.#spec;
    if (groups.length === 0 && sets[set]?.length === 0)
      groups.push(this.#newGroup(0, [], nulls(input.variables.length)));
  }

  /** Called for the groups of a table in the order of their numbers. */
  async #finish({ buffers }: GroupTable, group: Group, runtime: Runtime): Promise<readonly SqlValue[]> {
    const { aggregates } = this.#spec;
    const results: SqlValue[] = [];
    for (const [i, one] of aggregates.entries()) {
      if (runtime.budget.isDue) await runtime.spend(0);
      const buffer = buffers[i];
      const state = buffer === undefined ? group.states[i] : await buffer.stateOf(group.number, group.states[i]);
      results.push(resultOf(one, group, state, runtime));
    }
    return results;
  }

  async *#groupRows(table: GroupTable, runtime: Runtime): AsyncGenerator<Batch, void> {
    const { keys, sets, hasSetNumber } = this.#spec;
    const set = sets[table.set] as readonly number[];
    this.#addEmptyGroup(table);
    let out: SqlRow[] = [];
    for (const one of table.groups) {
      const row: SqlValue[] = keys.map(() => null);
      for (const [i, number] of set.entries()) row[number] = one.keys[i] as SqlValue;
      row.push(...(await this.#finish(table, one, runtime)));
      if (hasSetNumber) row.push(table.set);
      out.push(row);
      if (out.length < batchRows && !runtime.budget.isDue) continue;
      const pause = runtime.spend(out.length);
      if (pause !== undefined) await pause;
      yield out;
      out = [];
    }
    yield out;
    table.groups.length = 0;
    table.byKey.clear();
    for (const buffer of table.buffers) await buffer?.close();
  }

  /**
   * When memory is full, the buffered arguments spill. If the groups alone fill half of it, the rows of new groups
   * spill too, partitioned by key, and each file is aggregated separately afterwards. Groups that are in memory
   * continue to grow there.
   */
  async *group(
    source: AsyncIterable<Batch>,
    setNumbers: readonly number[],
    level: number,
    runtime: Runtime,
  ): AsyncGenerator<Batch, void> {
    // Locals, because private members are slow in a generator that V8 has not optimized yet.
    const [spec, functions, hasLongKeys] = [this.#spec, this.#functions, this.#hasLongKeys];
    const [hasAllKeys, keyEncoders] = [this.#hasAllKeys, this.#keyEncoders];
    const { input, keys, aggregates } = spec;
    const tables = setNumbers.map((set) => this.#newTable(set, runtime));
    const allBuffers = tables.flatMap(({ buffers }) => buffers.filter((one) => one !== undefined));
    let isFull = false;
    let reserved = 0;
    const account = async (bytes: number): Promise<void> => {
      const fits = runtime.tryReserve(bytes, reserved);
      if (!fits) runtime.forceReserve(bytes); // already allocated, and small
      reserved += bytes;
      if (fits) return;
      let freed = 0;
      for (const buffer of allBuffers) freed += await buffer.write();
      runtime.release(freed);
      reserved -= freed;
      // After the last level all keys have the same hash, so there are few of them.
      if (reserved > freed && canPartition(level)) isFull = true;
    };
    try {
      const values = new Array<SqlValue>(keys.length);
      for await (const batch of source) {
        const pause = runtime.spend(batch.length);
        if (pause !== undefined) await pause;
        let bytes = 0;
        for (const row of batch) {
          if (runtime.budget.isDue) await runtime.spend(0);
          if (bytes >= BATCH_BYTES) {
            await account(bytes);
            bytes = 0;
          }
          for (let i = 0; i < keys.length; i++) values[i] = (keys[i] as Compute)(row, runtime);
          if (hasLongKeys) runtime.chargeKey(values);
          for (const table of tables) {
            const groupValues = hasAllKeys[table.set] === true ? values : this.#keysOfSet(values, table.set);
            const key = (keyEncoders[table.set] as KeyEncoder)(groupValues);
            let found = table.byKey.get(key);
            if (found === undefined) {
              if (isFull) {
                table.files ??= new Partitions(runtime, rowFormat(input, runtime), level);
                const written = table.files.add(key, row);
                if (written !== undefined) await written;
                continue;
              }
              found = this.#newGroup(table.groups.length, [...groupValues], row);
              table.groups.push(found);
              table.byKey.set(key, found);
              bytes += 200 + bytesOf(groupValues) + bytesOf(row) + 64 * aggregates.length;
            }
            bytes += addRow(spec, functions, table, found, row, runtime);
          }
        }
        if (bytes > 0) await account(bytes);
      }
      for (const table of tables) yield* this.#groupRows(table, runtime);
      runtime.release(reserved);
      reserved = 0;
      for (const { set, files } of tables) {
        for (const file of files?.files ?? [])
          if (file.count > 0) yield* this.group(file.rows(), [set], level + 1, runtime);
      }
    } finally {
      runtime.release(reserved);
      for (const buffer of allBuffers) await buffer.close();
      for (const { files } of tables) await files?.remove();
    }
  }

  /** Not a closure in `group`, which would move that generator's per-row variables to the heap. */
  #keysOfSet(values: readonly SqlValue[], set: number): readonly SqlValue[] {
    return (this.#spec.sets[set] as readonly number[]).map((number) => values[number] as SqlValue);
  }

  #newGroup(number: number, values: readonly SqlValue[], first: SqlRow): Group {
    return { number, keys: values, first, states: this.#functions.map((one) => one.start()) };
  }

  #newTable(set: number, runtime: Runtime): GroupTable {
    const { aggregates } = this.#spec;
    const buffers = aggregates.map(({ call, order }) =>
      order.length > 0 || call.isDistinct ? new BufferedArguments(call, order, runtime) : undefined,
    );
    return { set, groups: [], byKey: new RowMap(), buffers, files: undefined };
  }
}

function resultOf({ call, directArgs }: CompiledAggregate, group: Group, state: unknown, runtime: Runtime): SqlValue {
  return call.aggregate.finish(state, runtime.environment, ...directArgs.map((arg) => arg(group.first, runtime)));
}

/** Returns how many bytes the group has grown by. */
function addRow(
  { aggregates, statesAt }: AggregateSpec,
  functions: readonly AggregateCall["aggregate"][],
  { buffers: allBuffers }: Pick<GroupTable, "buffers">,
  group: Group,
  row: SqlRow,
  runtime: Runtime,
): number {
  const partial = statesAt < 0 ? null : row[statesAt];
  if (partial instanceof Uint8Array) {
    mergeStates(functions, group.states, partial);
    return 0;
  }
  let grown = 0;
  for (let i = 0; i < aggregates.length; i++) {
    const { call, args, filter } = aggregates[i] as CompiledAggregate;
    if (filter !== undefined && filter(row, runtime) !== true) continue;
    const { aggregate: one } = call;
    const [first] = args;
    const buffer = allBuffers[i];
    if (buffer === undefined && args.length <= 1) {
      if (first === undefined) {
        group.states[i] = one.add(group.states[i], runtime.environment);
        continue;
      }
      const value = first(row, runtime);
      if (value === null && one.isStrict) continue;
      grown -= one.bytesOf?.(group.states[i]) ?? 0;
      group.states[i] = one.add(group.states[i], runtime.environment, value);
      grown += one.bytesOf?.(group.states[i]) ?? 0;
      continue;
    }
    const values = args.map((arg) => arg(row, runtime));
    if (one.isStrict && values.includes(null)) continue;
    if (buffer !== undefined) {
      grown += buffer.add(group.number, values, row);
      continue;
    }
    grown -= one.bytesOf?.(group.states[i]) ?? 0;
    group.states[i] = one.add(group.states[i], runtime.environment, ...values);
    grown += one.bytesOf?.(group.states[i]) ?? 0;
  }
  return grown;
}
