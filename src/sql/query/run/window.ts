/**
 * Window functions: the rows of a partition are sorted and kept, and each function sees them with the frame of the row at hand.
 *
 * A large partition is partly in a file. Frames and functions read any row without waiting: if it is not in memory they are broken off, and begin again
 * when it is. So they have no effects.
 * Source  PostgreSQL 15, src/backend/executor/nodeWindowAgg.c, for what frames contain.
 */
import type { RangeLimit } from "../../functions/range-limits.ts";
import { follow, type Soon } from "../../soon.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Variable, WindowCall, WindowFrame } from "../bound/bound-tree.ts";
import type { Compute } from "./compute.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  failAfter,
  fromGenerator,
  type Operator,
  type ShownOperator,
} from "./operator.ts";
import { type RowFormat, rowFormat } from "./row-file.ts";
import { RowStore } from "./row-store.ts";
import { type Runtime, workOf } from "./runtime.ts";
import { ascending, type CompiledSortKey, columnKeys, compareKey, numberType, sortedRows } from "./sort.ts";

export interface CompiledWindowCall {
  readonly call: WindowCall;
  readonly args: readonly Compute[];
  readonly filter: Compute | undefined;
}

/** One end of a frame. */
export interface CompiledBound {
  readonly type: "unbounded" | "current" | "offset";
  readonly isFollowing: boolean;
  readonly offset: Compute | undefined;
  readonly limitOf?: RangeLimit | undefined;
}

export interface WindowParts {
  readonly input: Operator;
  readonly partition: readonly Compute[];
  readonly partitionTypes: readonly SqlType[];
  readonly order: readonly CompiledSortKey[];
  readonly frame: Pick<WindowFrame, "mode" | "exclude">;
  readonly start: CompiledBound;
  readonly end: CompiledBound;
  readonly calls: readonly CompiledWindowCall[];
  readonly variables: readonly Variable[];
  readonly shown: ShownOperator;
}

class NotLoaded extends Error {
  override readonly name = "NotLoaded";
  readonly position: number;

  constructor(position: number) {
    super("a row of the partition is in its file");
    this.position = position;
  }
}

/** Rows with more columns: the values of PARTITION BY, those of ORDER BY, and the number of their group of peers. */
class Partition {
  readonly rows: RowStore;
  /** The peers of the row at hand: where they begin, where they end, and their number. */
  peerStart = 0;
  peerEnd = 0;
  peerGroup = -1;

  constructor(rows: RowStore) {
    this.rows = rows;
  }

  /** Only inside of `read`. */
  at(position: number): SqlRow {
    const row = this.rows.loaded(position);
    if (row === undefined) throw new NotLoaded(position);
    return row;
  }

  read<T>(work: () => T): Soon<T> {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof NotLoaded)) throw error;
      return follow(this.rows.from(error.position), () => this.read(work));
    }
  }

  /** The first position from `low` to `high` whose row is not before. */
  search(low: number, high: number, isBefore: (row: SqlRow) => boolean): number {
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isBefore(this.at(middle))) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The next group of peers becomes the present one. Most are small, so the steps begin small. */
  nextPeers(): Soon<void> {
    this.peerGroup++;
    this.peerStart = this.peerEnd++;
    return this.#findEnd(1);
  }

  #findEnd(step: number): Soon<void> {
    const to = Math.min(this.rows.count, this.peerEnd + step);
    const found = this.read(() => this.search(this.peerEnd, to, (row) => groupOf(row) === this.peerGroup));
    return follow(found, (end) => {
      this.peerEnd = end;
      return end < to || to === this.rows.count ? undefined : this.#findEnd(4 * step);
    });
  }
}

const groupOf = (row: SqlRow): number => row[row.length - 1] as number;

export function window(parts: WindowParts): Operator {
  const { input, partition, partitionTypes, order, frame, start, end, calls, variables, shown } = parts;
  const width = input.variables.length;
  const orderAt = width + partition.length;
  // PostgreSQL sorts by the partition's columns too, so rows come out in their order
  const sortKeys = columnKeys([...partitionTypes.map(ascending), ...order], width);

  const offsetOf = (bound: CompiledBound, name: string, row: SqlRow, runtime: Runtime): SqlValue => {
    if (bound.offset === undefined) return null;
    const value = bound.offset(row, runtime);
    if (value === null) throw new SqlError("22004", `frame ${name} offset must not be null`);
    if (frame.mode !== "range" && (value as bigint) < 0n) {
      throw new SqlError("22013", `frame ${name} offset must not be negative`);
    }
    return value;
  };

  /** The first position that is in the frame (`isEnd` false), or the one after the last. */
  function edge(
    rows: Partition,
    row: number,
    bound: CompiledBound,
    offset: SqlValue,
    isEnd: boolean,
    runtime: Runtime,
  ): number {
    const count = rows.rows.count;
    if (bound.type === "unbounded") return isEnd ? count : 0;
    if (bound.type === "current") {
      if (frame.mode === "rows") return isEnd ? row + 1 : row;
      return isEnd ? rows.peerEnd : rows.peerStart;
    }
    const clamp = (at: number): number => Math.max(0, Math.min(count, at));
    if (frame.mode === "rows") {
      const distance = Number(offset);
      return clamp(row + (bound.isFollowing ? distance : -distance) + (isEnd ? 1 : 0));
    }
    if (frame.mode === "groups") {
      const distance = Number(offset);
      const group = rows.peerGroup + (bound.isFollowing ? distance : -distance) + (isEnd ? 1 : 0);
      return rows.search(0, count, (other) => groupOf(other) < group);
    }
    const [key] = order as readonly [CompiledSortKey];
    const value = rows.at(row)[orderAt] as SqlValue;
    // a null has only its peers in reach
    if (value === null) return isEnd ? rows.peerEnd : rows.peerStart;
    const limit = (bound.limitOf as RangeLimit)(value, offset, runtime.environment); // RANGE has one
    return rows.search(0, count, (other) => {
      const distance = compareKey(key, other[orderAt] as SqlValue, limit);
      return isEnd ? distance <= 0 : distance < 0;
    });
  }

  /** Rows of the frame that EXCLUDE takes out. */
  const isExcluded = (rows: Partition, row: number, other: number): boolean => {
    if (frame.exclude === "none") return false;
    if (frame.exclude === "current") return other === row;
    const isInGroup = other >= rows.peerStart && other < rows.peerEnd;
    return isInGroup && (frame.exclude === "group" || other !== row);
  };

  /** As `WindowRows.frameRow`. EXCLUDE leaves at most three ranges: before the gap, the current row, after the gap. */
  function frameRow(rows: Partition, row: number, from: number, to: number, index: number): number | undefined {
    if (frame.exclude === "none") {
      const at = index < 0 ? to + index : from + index;
      return at >= from && at < to ? at : undefined;
    }
    const [gapStart, gapEnd] = frame.exclude === "current" ? [row, row + 1] : [rows.peerStart, rows.peerEnd];
    const ranges = [
      [from, Math.min(to, gapStart)],
      [Math.max(from, row), Math.min(to, frame.exclude === "ties" ? row + 1 : row)],
      [Math.max(from, gapEnd), to],
    ] as const;
    let skipped = index < 0 ? -1 - index : index;
    for (const [low, high] of index < 0 ? ranges.toReversed() : ranges) {
      if (skipped < high - low) return index < 0 ? high - 1 - skipped : low + skipped;
      skipped -= Math.max(0, high - low);
    }
    return undefined;
  }

  /** `batch` holds the finished rows that are not yielded yet. */
  async function* compute(rows: Partition, batch: SqlRow[], runtime: Runtime): AsyncGenerator<Batch, void> {
    const { count } = rows.rows;
    const first = rows.rows.loaded(0) ?? (await rows.read(() => rows.at(0)));
    const startOffset = offsetOf(start, "starting", first, runtime);
    const endOffset = offsetOf(end, "ending", first, runtime);
    const argument = (one: CompiledWindowCall, index: number, row: number): SqlValue =>
      one.args[index]?.(rows.at(row), runtime) ?? null;
    const running = calls.map(() => ({
      state: undefined as unknown,
      from: -1,
      to: 0,
      result: null as SqlValue,
      hasResult: false,
    }));
    for (let row = 0; row < count; row++) {
      const moved = row === rows.peerEnd ? rows.nextPeers() : undefined;
      if (moved !== undefined) await moved;
      const from = rows.read(() => edge(rows, row, start, startOffset, false, runtime));
      const frameStart = from instanceof Promise ? await from : from;
      const to = rows.read(() => edge(rows, row, end, endOffset, true, runtime));
      const frameEnd = Math.max(frameStart, to instanceof Promise ? await to : to);
      const out = (rows.rows.loaded(row) ?? (await rows.read(() => rows.at(row)))).slice(0, width);
      for (const [i, one] of calls.entries()) {
        const { call } = one.call;
        if (call.type === "window") {
          const view = {
            count,
            row,
            peerStart: rows.peerStart,
            peerEnd: rows.peerEnd,
            peerGroup: rows.peerGroup,
            frameRow: (index: number) => frameRow(rows, row, frameStart, frameEnd, index),
            argument: (index: number, other: number) => argument(one, index, other),
          };
          const value = rows.read(() => call.function.evaluate(view, runtime.environment));
          out.push(value instanceof Promise ? await value : value);
          continue;
        }
        const at = running[i] as (typeof running)[number];
        const canContinue = frame.exclude === "none" && at.from === frameStart && at.to <= frameEnd;
        if (canContinue && at.hasResult && at.to === frameEnd) {
          out.push(at.result);
          continue;
        }
        if (!canContinue) {
          at.state = call.function.start();
          at.from = frameStart;
          at.to = frameStart;
        }
        for (let other = at.to; other < frameEnd; other++) {
          const pause = runtime.spend(1);
          if (pause !== undefined) await pause;
          if (isExcluded(rows, row, other)) continue;
          const item = rows.rows.loaded(other) ?? (await rows.read(() => rows.at(other)));
          if (one.filter !== undefined && one.filter(item, runtime) !== true) continue;
          const values = one.args.map((arg) => arg(item, runtime));
          if (call.function.isStrict && values.includes(null)) continue;
          at.state = call.function.add(at.state, runtime.environment, ...values);
        }
        at.to = frameEnd;
        at.result = call.function.finish(at.state, runtime.environment);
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

  async function* withKeys(runtime: Runtime): AsyncGenerator<Batch, void> {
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

  /** The first sort key that tells them apart; −1: none. */
  const difference = (a: SqlRow, b: SqlRow): number =>
    sortKeys.findIndex((key, i) => compareKey(key, a[width + i] as SqlValue, b[width + i] as SqlValue) !== 0);

  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const types = sortKeys.map(({ type }) => type);
    const format = (): RowFormat => rowFormat(input, runtime, [...types, numberType(runtime)]);
    const rows = withKeys(runtime);
    const sorted =
      sortKeys.length === 0 ? rows : sortedRows(rows, () => rowFormat(input, runtime, types), sortKeys, runtime);
    let store = new RowStore(runtime, format);
    let before: SqlRow | undefined;
    let group = 0;
    const finished: SqlRow[] = [];
    try {
      for await (const batch of sorted) {
        for (const row of batch) {
          if (runtime.budget.isDue) await runtime.spend(0);
          for (let i = width; i < row.length; i++) runtime.budget.spend(workOf(row[i] ?? null));
          const differsAt = before === undefined ? -1 : difference(before, row);
          before = row;
          if (differsAt >= partition.length) group++;
          else if (differsAt >= 0) {
            yield* compute(new Partition(store), finished, runtime);
            await store.close();
            [store, group] = [new RowStore(runtime, format), 0];
          }
          const added = store.add([[...row, group]]);
          if (added !== undefined) await added;
        }
        await runtime.spend(batch.length);
      }
      if (store.count > 0) yield* compute(new Partition(store), finished, runtime);
    } catch (error) {
      yield* failAfter(finished, error, runtime);
    } finally {
      await store.close();
    }
  }
  return { variables, shown, open: (runtime) => fromGenerator(run(runtime)) };
}
