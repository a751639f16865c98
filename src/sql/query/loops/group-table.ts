/**
 * Hash aggregation over typed batches, in a tablet or on the gateway. Groups are numbered in the order of their first
 * rows.
 *
 * group-table/whole-groups. A table that is full creates no more groups, and returns the rows of other groups to its
 *     caller. So it has all rows of a group or none, and each of its groups began before the first returned row.
 */
import { assert } from "../../../base/assert.ts";
import { BYTE_WORK } from "../../budget/budget.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import { mergeStates } from "../programs/partial-states.ts";
import { compile } from "../run/compile-expression.ts";
import type { Compute } from "../run/compute.ts";
import type { Runtime } from "../run/runtime.ts";
import {
  type Accumulator,
  accumulate,
  accumulatorOf,
  type Call,
  extremeOf,
  isFloatSum,
  isStringExtreme,
  putFloatState,
  SLOTS,
  takeState,
} from "./accumulators.ts";
import { ColumnStore, type ColumnWriter } from "./column-writer.ts";
import { hashKeys, KeyIndex, KeyLayout, NO_ENTRY, NO_SLOT } from "./key-index.ts";
import { type LoopInput, LoopRun, RowLoop } from "./row-loop.ts";
import { columnAt, NO_INTEGERS, RowSelector, type TypedBatch, withCapacity } from "./typed-batch.ts";

/** The approximate memory of an ordinary aggregate state. */
const STATE_BYTES = 64;

interface CompiledCall {
  readonly aggregate: Call["aggregate"];
  readonly accumulator: Accumulator | undefined;
  readonly argument: Compute | undefined;
  readonly filter: Compute | undefined;
}

export class GroupLoop {
  readonly layout: KeyLayout;
  readonly calls: readonly CompiledCall[];
  readonly loop: RowLoop;
  readonly statesAt: number;
  readonly hasStringExtremes: boolean;

  /**
   * The aggregates can merge states, and have at most one argument. `states`: the column with the partial states from a
   * tablet (pushdown/partial-group-row).
   */
  constructor(keys: readonly Expression[], calls: readonly Call[], input: LoopInput, states?: Variable) {
    const statesAt = input.variables.findIndex(({ id }) => id === states?.id);
    this.statesAt = statesAt;
    this.hasStringExtremes = calls.some(({ aggregate }) => isStringExtreme(aggregate));
    this.layout = new KeyLayout(keys, input);
    this.calls = calls.map(({ aggregate, args: [argument], filter }) => ({
      aggregate,
      accumulator: accumulatorOf(aggregate),
      argument: argument && compile(argument, input.layout),
      filter: filter && compile(filter, input.layout),
    }));
    const expressions = calls.flatMap(({ args, filter }) => (filter === undefined ? args : [...args, filter]));
    if (states !== undefined) expressions.push(variableOf(states));
    this.loop = new RowLoop(input, expressions, (source, code) => {
      source.before("const { groups, sums, extremes } = target;");
      if (statesAt >= 0) source.bailIf(`!${source.span(statesAt).isNull}`);
      source.line(`const at = ${keys.length === 0 ? 0 : `groups[i] * ${SLOTS * calls.length}`};`);
      if (calls.length > CALLS_MAX) source.bail("integer");
      else accumulate(source, code, calls);
      return "";
    });
  }
}

/** Bounds the length of the generated code. */
const CALLS_MAX = 64;

export class GroupTable {
  /** The first row of each group. */
  readonly firstRows: ColumnStore;
  /** group-table/whole-groups. The caller may lower it at any time. */
  groupsMax: number;
  /** The approximate memory of the ordinary states. */
  statesBytes = 0;
  readonly #spec: GroupLoop;
  readonly #runtime: Runtime;
  readonly #run: LoopRun;
  readonly #index = new KeyIndex(0);
  /** `groups`: the group of each row of the current batch. */
  readonly #target = {
    work: 0,
    groups: NO_INTEGERS,
    sums: new Float64Array(0),
    extremes: [] as (Uint8Array | undefined)[],
  };
  /** Only for groups of which closures have added a row. */
  readonly #states: (unknown[] | undefined)[] = [];
  #hashes = NO_INTEGERS;
  #rejected = NO_INTEGERS;
  readonly #selectors = [new RowSelector(), new RowSelector()] as const;

  /** `kept`: the columns of `firstRows`, in addition to the keys. */
  constructor(spec: GroupLoop, kept: readonly number[], groupsMax: number, runtime: Runtime) {
    const { keys, width } = spec.layout;
    this.firstRows = new ColumnStore(width, [...kept, ...keys.map(({ position }) => position)]);
    this.groupsMax = groupsMax;
    this.#spec = spec;
    this.#runtime = runtime;
    const hasKeys = keys.length > 0;
    this.#run = new LoopRun(
      spec.loop,
      this.#target,
      (row, _, i) => this.#addRow(hasKeys ? (this.#target.groups[i] as number) : 0, row),
      runtime,
    );
  }

  get count(): number {
    return this.firstRows.count;
  }

  get allocatedBytes(): number {
    const { sums } = this.#target;
    return (
      this.firstRows.allocatedBytes +
      this.#index.allocatedBytes +
      sums.byteLength +
      8 * this.#states.length +
      this.statesBytes
    );
  }

  /** `batch` is not empty, and has the columns of the `KeyLayout`. Returns the rows that it has not added, if any. */
  add(batch: TypedBatch): MaybePromise<TypedBatch | undefined> {
    let rejected = 0;
    if (this.#spec.layout.keys.length > 0) rejected = this.#assignGroups(batch);
    else if (this.count === 0) this.firstRows.add(batch, 0, 1);
    const target = this.#target;
    const slots = this.count * SLOTS * this.#spec.calls.length;
    if (slots > target.sums.length) {
      const sums = new Float64Array(Math.max(slots, 2 * target.sums.length));
      sums.set(target.sums);
      target.sums = sums;
    }
    const [accepted, others] = this.#selectors;
    const rows = rejected === 0 ? batch : accepted.select(batch, this.#hashes, batch.length - rejected);
    return andThen(this.#run.process(rows), () => {
      this.#run.throwIfFailed();
      return rejected === 0 ? undefined : others.select(batch, this.#rejected, rejected);
    });
  }

  /** Returns the number of rejected rows. Overwrites the hashes with the numbers of the others. */
  #assignGroups(batch: TypedBatch): number {
    const { length } = batch;
    const { firstRows } = this;
    const { keys } = this.#spec.layout;
    const index = this.#index;
    const hashes = (this.#hashes = withCapacity(this.#hashes, length));
    const groups = (this.#target.groups = withCapacity(this.#target.groups, length));
    const rejected = (this.#rejected = withCapacity(this.#rejected, length));
    this.#runtime.budget.spendOnKey(hashKeys(batch, keys, hashes) * BYTE_WORK);
    const pairs = keys.map(({ position, isPadded }) => ({
      stored: firstRows.writers[position] as ColumnWriter, // keys are kept
      column: columnAt(batch, position),
      isPadded,
    }));
    let count = 0;
    for (let i = 0; i < length; i++) {
      const hash = hashes[i] as number; // in bounds
      const slot = index.slotOf(pairs, i, hash);
      let group = index.entryAt(slot);
      if (group === NO_ENTRY) {
        if (slot === NO_SLOT) this.groupsMax = 0; // typed-keys/bounded-probes
        if (firstRows.count >= this.groupsMax) {
          rejected[i - count] = i;
          continue;
        }
        group = firstRows.count;
        firstRows.add(batch, i, i + 1);
        index.set(slot, hash, group);
      }
      hashes[count] = i;
      groups[count++] = group;
    }
    return length - count;
  }

  /** Empties the accumulators of a group, and returns the ordinary states of its aggregates. */
  takeStates(group: number): unknown[] {
    const { calls } = this.#spec;
    const { sums } = this.#target;
    const known = group < this.#states.length ? this.#states[group] : undefined;
    const states = known ?? new Array<unknown>(calls.length);
    for (let i = 0; i < calls.length; i++) {
      const { aggregate, accumulator } = calls[i] as CompiledCall; // in bounds
      const at = SLOTS * (group * calls.length + i);
      if (accumulator === undefined || sums[at] === 0) {
        if (known === undefined) states[i] = aggregate.start();
        continue;
      }
      assert(aggregate.merge !== undefined, "accumulators/fold-in-order: the aggregate merges states");
      const state = takeState(accumulator, sums, at);
      states[i] = known === undefined ? state : aggregate.merge(states[i], state);
    }
    return states;
  }

  /** accumulators/fold-in-order */
  #addRow(group: number, row: SqlRow): true {
    const { calls, statesAt } = this.#spec;
    const runtime = this.#runtime;
    const all = this.#states;
    while (all.length <= group) all.push(undefined);
    const states = this.takeStates(group);
    if (all[group] !== undefined) this.statesBytes -= bytesOfStates(calls, states);
    all[group] = states;
    const partial = statesAt < 0 ? null : row[statesAt];
    if (partial instanceof Uint8Array)
      mergeStates(
        calls.map(({ aggregate }) => aggregate),
        states,
        partial,
      );
    else {
      for (let i = 0; i < calls.length; i++) {
        const { aggregate, accumulator, argument, filter } = calls[i] as CompiledCall; // in bounds
        if (filter === undefined || filter(row, runtime) === true) {
          const value = argument === undefined ? null : argument(row, runtime);
          if (value !== null || !aggregate.isStrict) states[i] = aggregate.add(states[i], runtime.environment, value);
        }
        if (accumulator === undefined || !isFloatSum(accumulator)) continue;
        putFloatState(states[i], this.#target.sums, SLOTS * (group * calls.length + i));
        states[i] = aggregate.start();
      }
    }
    this.statesBytes += bytesOfStates(calls, states);
    if (this.#spec.hasStringExtremes) this.#setExtremes(group, states);
    return true;
  }

  #setExtremes(group: number, states: readonly unknown[]): void {
    const { calls } = this.#spec;
    const { extremes } = this.#target;
    while (extremes.length < (group + 1) * calls.length) extremes.push(undefined);
    for (const [i, { aggregate }] of calls.entries())
      extremes[group * calls.length + i] = extremeOf(states[i], aggregate);
  }
}

/** The best string is also kept as bytes. */
function bytesOfStates(calls: readonly CompiledCall[], states: readonly unknown[]): number {
  let bytes = 0;
  for (let i = 0; i < calls.length; i++) {
    const copies = typeof states[i] === "string" ? 3 : 1;
    bytes += copies * (STATE_BYTES + ((calls[i] as CompiledCall).aggregate.bytesOf?.(states[i]) ?? 0)); // in bounds
  }
  return bytes;
}
