/**
 * Window functions: sorts the input, stores one partition at a time, and evaluates each function over the frame of each
 * row (`window-frames.ts`). An aggregate continues from the previous row if the frame has only grown at its end.
 * One with `isAssociative` also continues if the start has advanced (`frame-suffixes.ts`).
 */
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Variable, WindowCall } from "../bound/bound-tree.ts";
import type { Compute } from "./compute.ts";
import { FrameSuffixes, isSliding } from "./frame-suffixes.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  failAfter,
  fromGenerator,
  type Operator,
  type OperatorInfo,
} from "./operator.ts";
import { type RowFormat, rowFormat } from "./row-file.ts";
import { RowStore } from "./row-store.ts";
import { type Runtime, workOf } from "./runtime.ts";
import { ascending, type CompiledSortKey, columnKeys, compareKey, sequenceType, sortedRows } from "./sort.ts";
import { type CompiledBound, type FrameSpec, Frames, Partition } from "./window-frames.ts";

export interface CompiledWindowCall {
  readonly call: WindowCall;
  readonly args: readonly Compute[];
  readonly filter: Compute | undefined;
}

export interface WindowSpec extends FrameSpec {
  readonly input: Operator;
  readonly partition: readonly Compute[];
  readonly partitionTypes: readonly SqlType[];
  readonly start: CompiledBound;
  readonly end: CompiledBound;
  readonly calls: readonly CompiledWindowCall[];
  readonly variables: readonly Variable[];
  readonly info: OperatorInfo;
}

export function window(spec: WindowSpec): Operator {
  const aggregator = new WindowAggregate(spec);
  return { variables: spec.variables, info: spec.info, open: (runtime) => fromGenerator(aggregator.run(runtime)) };
}

/** What the partitions of one execution share. */
interface RunState {
  /** For each call, if its frame can slide. */
  readonly suffixes: readonly (FrameSuffixes | undefined)[];
  /** The frame offsets are evaluated only for the first partition, because they may be volatile. */
  startOffset?: SqlValue;
  endOffset?: SqlValue;
}

/** Holds no execution state, because sessions share plans. */
class WindowAggregate {
  readonly #spec: WindowSpec;
  /** The number of input columns. The values of PARTITION BY and ORDER BY are appended to them. */
  readonly #width: number;
  readonly #sortKeys: readonly CompiledSortKey[];
  readonly #frames: Frames;

  constructor(spec: WindowSpec) {
    this.#spec = spec;
    this.#width = spec.input.variables.length;
    // PostgreSQL also sorts by the partition's columns, so rows are returned in that order.
    this.#sortKeys = columnKeys([...spec.partitionTypes.map(ascending), ...spec.order], this.#width);
    this.#frames = new Frames(spec, this.#width + spec.partition.length);
  }

  /** `batch` holds the finished rows that are not yielded yet. */
  async *#compute(rows: Partition, batch: SqlRow[], state: RunState, runtime: Runtime): AsyncGenerator<Batch, void> {
    const { frame, start, end, calls } = this.#spec;
    const { count } = rows.rows;
    const first = rows.rows.loaded(0) ?? (await rows.load(0));
    const { suffixes } = state;
    const startOffset = (state.startOffset ??= this.#frames.offsetOf(start, "starting", first, runtime));
    const endOffset = (state.endOffset ??= this.#frames.offsetOf(end, "ending", first, runtime));
    const argument = (one: CompiledWindowCall, index: number, row: number): SqlValue =>
      rows.at(row, (values) => one.args[index]?.(values, runtime) ?? null);
    for (const one of suffixes) one?.clear();
    const running = calls.map(() => ({
      state: undefined as unknown,
      from: -1,
      to: 0,
      result: null as SqlValue,
      hasResult: false,
    }));
    // As in PostgreSQL, a frame never moves backward. With days or months as the offset of RANGE, its limits can.
    let [frameStart, frameEnd] = [0, 0];
    for (let row = 0; row < count; row++) {
      const moved = row === rows.peerEnd ? rows.nextPeers() : undefined;
      if (moved !== undefined) await moved;
      const from = rows.read(() => this.#frames.boundary(rows, row, start, startOffset, false, runtime));
      frameStart = Math.max(frameStart, from instanceof Promise ? await from : from);
      const to = rows.read(() => this.#frames.boundary(rows, row, end, endOffset, true, runtime));
      frameEnd = Math.max(frameStart, frameEnd, to instanceof Promise ? await to : to);
      const out = (rows.rows.loaded(row) ?? (await rows.load(row))).slice(0, this.#width);
      for (const [i, one] of calls.entries()) {
        const { type, call } = one.call.call;
        if (type === "window") {
          const view = {
            count,
            row,
            peerStart: rows.peerStart,
            peerEnd: rows.peerEnd,
            peerGroup: rows.peerGroup,
            frameRow: (index: number) => this.#frames.frameRow(rows, row, frameStart, frameEnd, index),
            argument: (index: number, other: number) => argument(one, index, other),
          };
          const value = rows.read(() => call.evaluate(view, runtime.environment));
          out.push(value instanceof Promise ? await value : value);
          continue;
        }
        const at = running[i] as (typeof running)[number];
        const canContinue = frame.exclude === "none" && at.from === frameStart && at.to <= frameEnd;
        if (canContinue && at.hasResult && at.to === frameEnd) {
          out.push(at.result);
          continue;
        }
        const own = suffixes[i];
        const hasAdvanced = own !== undefined && at.hasResult && at.from < frameStart && at.to <= frameEnd;
        let rebuilt: FrameSuffixes | undefined;
        if (!canContinue && !(hasAdvanced && frameStart < own.end)) {
          own?.clear();
          if (hasAdvanced && isSliding(frameStart - at.from, frameEnd - frameStart)) rebuilt = own;
          at.state = call.start();
          at.to = frameStart;
        }
        at.from = frameStart;
        for (let other = at.to; other < frameEnd; other++) {
          const pause = runtime.spend(1);
          if (pause !== undefined) await pause;
          if (this.#frames.isExcluded(rows, row, other)) continue;
          const item = rows.rows.loaded(other) ?? (await rows.load(other));
          if (one.filter === undefined || one.filter(item, runtime) === true) {
            const values = one.args.map((arg) => arg(item, runtime));
            if (!call.isStrict || !values.includes(null)) at.state = call.add(at.state, runtime.environment, ...values);
          }
          if (rebuilt === undefined) continue;
          rebuilt.push(at.state);
          at.state = call.start();
        }
        if (rebuilt !== undefined) await rebuilt.complete(frameEnd, runtime);
        at.to = frameEnd;
        at.result = call.finish(
          own === undefined ? at.state : own.stateFrom(frameStart, at.state),
          runtime.environment,
        );
        at.hasResult = true;
        out.push(at.result);
      }
      batch.push(out);
      const { isDue } = runtime.budget;
      const pause = runtime.spend(1);
      if (pause !== undefined) await pause;
      if (batch.length >= batchRows || isDue) yield batch.splice(0);
    }
    yield batch.splice(0);
  }

  async *#withKeys(runtime: Runtime): AsyncGenerator<Batch, void> {
    const { input, partition, order } = this.#spec;
    const computes = [...partition, ...order.map((key) => key.compute)];
    for await (const batch of batchesOf(input, runtime)) {
      await runtime.spend(batch.length);
      let rows: SqlRow[] = [];
      for (const row of batch) {
        rows.push([...row, ...computes.map((read) => read(row, runtime))]);
        if (!runtime.budget.isDue) continue;
        await runtime.spend(0);
        yield rows;
        rows = [];
      }
      yield rows;
    }
  }

  /** The index of the first sort key in which the rows differ, or -1. */
  #difference(a: SqlRow, b: SqlRow): number {
    return this.#sortKeys.findIndex(
      (key, i) => compareKey(key, a[this.#width + i] as SqlValue, b[this.#width + i] as SqlValue) !== 0,
    );
  }

  async *run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const { input, partition, calls, frame } = this.#spec;
    const types = this.#sortKeys.map(({ type }) => type);
    const format = (): RowFormat => rowFormat(input, runtime, [...types, sequenceType(runtime)]);
    const rows = this.#withKeys(runtime);
    const sorted =
      this.#sortKeys.length === 0
        ? rows
        : sortedRows(rows, () => rowFormat(input, runtime, types), this.#sortKeys, runtime);
    let store = new RowStore(runtime, format);
    let before: SqlRow | undefined;
    let group = 0;
    const finished: SqlRow[] = [];
    const suffixes = calls.map(({ call: { call: one } }) =>
      one.type === "aggregate" && one.call.isAssociative === true && one.call.merge && frame.exclude === "none"
        ? new FrameSuffixes(one.call.merge, runtime.budget)
        : undefined,
    );
    const state: RunState = { suffixes };
    try {
      for await (const batch of sorted) {
        for (const row of batch) {
          if (runtime.budget.isDue) await runtime.spend(0);
          for (let i = this.#width; i < row.length; i++) runtime.budget.spend(workOf(row[i] ?? null));
          const differsAt = before === undefined ? -1 : this.#difference(before, row);
          before = row;
          if (differsAt >= partition.length) group++;
          else if (differsAt >= 0) {
            yield* this.#compute(new Partition(store), finished, state, runtime);
            await store.close();
            [store, group] = [new RowStore(runtime, format), 0];
          }
          const added = store.add([[...row, group]]);
          if (added !== undefined) await added;
        }
        await runtime.spend(batch.length);
      }
      if (store.count > 0) yield* this.#compute(new Partition(store), finished, state, runtime);
    } catch (error) {
      yield* failAfter(finished, error, runtime);
    } finally {
      for (const one of suffixes) one?.clear();
      await store.close();
    }
  }
}
