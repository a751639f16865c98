/**
 * Window functions: the rows of a partition are kept and sorted, and each function sees them with the frame of the row at hand.
 * Source  PostgreSQL 15, src/backend/executor/nodeWindowAgg.c, for what frames contain.
 */
import { SqlError } from "../../sql-error.ts";
import type { SqlRow } from "../../session/sql-session.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Variable, WindowCall, WindowFrame } from "../bound/bound-tree.ts";
import type { Compute } from "./compute.ts";
import { type Batch, batchesOf, batchRows, fromGenerator, type Operator, type ShownOperator } from "./operator.ts";
import { canDivide, Partitions, rowFormat } from "./row-file.ts";
import { keyMaker, type RowKey } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import { type CompiledSortKey, compareKey, compareKeys, type Sortable, sortItems } from "./sort.ts";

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
  /** RANGE: the sort value of the current row, moved by the offset. */
  readonly moved: Compute | undefined;
}

export interface WindowParts {
  readonly input: Operator;
  readonly partition: readonly Compute[];
  readonly partitionTypes: readonly SqlType[];
  readonly order: readonly CompiledSortKey[];
  readonly frame: Pick<WindowFrame, "mode" | "exclude">;
  readonly start: CompiledBound;
  readonly end: CompiledBound;
  /** Where `moved` finds the sort value. */
  readonly currentSlot: number;
  readonly calls: readonly CompiledWindowCall[];
  readonly variables: readonly Variable[];
  readonly shown: ShownOperator;
}

class Partition {
  readonly rows: readonly Sortable<SqlRow>[];
  /** For each row: where its peers begin, where they end, and their number. */
  readonly peerStart: Int32Array;
  readonly peerEnd: Int32Array;
  readonly peerGroup: Int32Array;
  readonly groupStarts: number[] = [];

  constructor(rows: readonly Sortable<SqlRow>[], isPeer: (a: Sortable<SqlRow>, b: Sortable<SqlRow>) => boolean) {
    this.rows = rows;
    const count = rows.length;
    this.peerStart = new Int32Array(count);
    this.peerEnd = new Int32Array(count);
    this.peerGroup = new Int32Array(count);
    for (let start = 0; start < count; ) {
      let end = start + 1;
      while (end < count && isPeer(rows[start] as Sortable<SqlRow>, rows[end] as Sortable<SqlRow>)) end++;
      this.peerStart.fill(start, start, end);
      this.peerEnd.fill(end, start, end);
      this.peerGroup.fill(this.groupStarts.length, start, end);
      this.groupStarts.push(start);
      start = end;
    }
  }
}

export function window(parts: WindowParts): Operator {
  const { input, partition, partitionTypes, order, frame, start, end, currentSlot, calls, variables, shown } = parts;
  const partitionKey = keyMaker(partitionTypes);
  const compare = compareKeys(order);
  const isPeer = (a: Sortable<SqlRow>, b: Sortable<SqlRow>): boolean => compare(a.values, b.values) === 0;

  const offsetOf = (bound: CompiledBound, name: string, runtime: Runtime): SqlValue => {
    if (bound.offset === undefined) return null;
    const value = bound.offset([], runtime);
    if (value === null) throw new SqlError("22004", `frame ${name} offset must not be null`);
    if (frame.mode !== "range" && (value as bigint) < 0n) {
      throw new SqlError("22013", `frame ${name} offset must not be negative`);
    }
    if (frame.mode === "range" && isNegative(value)) {
      throw new SqlError("22013", "invalid preceding or following size in window function");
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
    const count = rows.rows.length;
    if (bound.type === "unbounded") return isEnd ? count : 0;
    if (bound.type === "current") {
      if (frame.mode === "rows") return isEnd ? row + 1 : row;
      return (isEnd ? rows.peerEnd[row] : rows.peerStart[row]) as number;
    }
    const clamp = (at: number): number => Math.max(0, Math.min(count, at));
    if (frame.mode === "rows") {
      const distance = Number(offset);
      return clamp(row + (bound.isFollowing ? distance : -distance) + (isEnd ? 1 : 0));
    }
    if (frame.mode === "groups") {
      const distance = Number(offset);
      const group = (rows.peerGroup[row] as number) + (bound.isFollowing ? distance : -distance) + (isEnd ? 1 : 0);
      return group < 0 ? 0 : (rows.groupStarts[group] ?? count);
    }
    const [key] = order as readonly [CompiledSortKey];
    const value = (rows.rows[row] as Sortable<SqlRow>).values[0] as SqlValue;
    // a null has only its peers in reach
    if (value === null) return (isEnd ? rows.peerEnd[row] : rows.peerStart[row]) as number;
    runtime.slots[currentSlot] = value;
    const limit = (bound.moved as Compute)([], runtime);
    let [low, high] = [0, count];
    while (low < high) {
      const middle = (low + high) >> 1;
      const distance = compareKey(key, (rows.rows[middle] as Sortable<SqlRow>).values[0] as SqlValue, limit);
      if (isEnd ? distance <= 0 : distance < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Rows of the frame that EXCLUDE takes out. */
  const isExcluded = (rows: Partition, row: number, other: number): boolean => {
    if (frame.exclude === "none") return false;
    if (frame.exclude === "current") return other === row;
    const isInGroup = other >= (rows.peerStart[row] as number) && other < (rows.peerEnd[row] as number);
    return isInGroup && (frame.exclude === "group" || other !== row);
  };

  async function* compute(rows: Partition, runtime: Runtime): AsyncGenerator<Batch, void> {
    const count = rows.rows.length;
    const [startOffset, endOffset] = [offsetOf(start, "starting", runtime), offsetOf(end, "ending", runtime)];
    const argument = (one: CompiledWindowCall, index: number, row: number): SqlValue =>
      one.args[index]?.((rows.rows[row] as Sortable<SqlRow>).item, runtime) ?? null;
    const running = calls.map(() => ({
      state: undefined as unknown,
      from: -1,
      to: 0,
      result: null as SqlValue,
      hasResult: false,
    }));
    let batch: SqlRow[] = [];
    for (let row = 0; row < count; row++) {
      const frameStart = edge(rows, row, start, startOffset, false, runtime);
      const frameEnd = Math.max(frameStart, edge(rows, row, end, endOffset, true, runtime));
      const out = [...(rows.rows[row] as Sortable<SqlRow>).item];
      let work = 1;
      for (const [i, one] of calls.entries()) {
        const { call } = one.call;
        if (call.type === "window") {
          const view = {
            count,
            row,
            peerStart: rows.peerStart[row] as number,
            peerEnd: rows.peerEnd[row] as number,
            peerGroup: rows.peerGroup[row] as number,
            frameStart,
            frameEnd,
            isExcluded: (other: number) => isExcluded(rows, row, other),
            argument: (index: number, other: number) => argument(one, index, other),
          };
          out.push(call.function.evaluate(view, runtime.environment));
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
          if (isExcluded(rows, row, other)) continue;
          const item = (rows.rows[other] as Sortable<SqlRow>).item;
          if (one.filter !== undefined && one.filter(item, runtime) !== true) continue;
          const values = one.args.map((arg) => arg(item, runtime));
          if (call.function.isStrict && values.includes(null)) continue;
          at.state = call.function.add(at.state, runtime.environment, ...values);
        }
        work += frameEnd - at.to;
        at.to = frameEnd;
        at.result = call.function.finish(at.state, runtime.environment);
        at.hasResult = true;
        out.push(at.result);
      }
      batch.push(out);
      const pause = runtime.spend(work);
      if (pause !== undefined) await pause;
      if (batch.length < batchRows) continue;
      yield batch;
      batch = [];
    }
    yield batch;
  }

  /** If the rows do not fit into memory, they go to files by their partitions, and each file is done by itself. One partition has to fit. */
  async function* run(source: AsyncIterable<Batch>, level: number, runtime: Runtime): AsyncGenerator<Batch, void> {
    const { temporaryFiles } = runtime.execution;
    const keyOf = (row: SqlRow): RowKey => partitionKey(partition.map((read) => read(row, runtime)));
    const partitions = new Map<RowKey, Sortable<SqlRow>[]>();
    let firsts: Sortable<RowKey>[] = [];
    let files: Partitions | undefined;
    let held = 0;
    try {
      for await (const batch of source) {
        const pause = runtime.spend(batch.length);
        if (pause !== undefined) await pause;
        if (files !== undefined) {
          await files.addAll(batch, keyOf);
          continue;
        }
        let bytes = 0;
        for (const row of batch) {
          const values = partition.map((read) => read(row, runtime));
          const key = partitionKey(values);
          let rows = partitions.get(key);
          if (rows === undefined) {
            partitions.set(key, (rows = []));
            firsts.push({ item: key, values });
          }
          rows.push({ item: row, values: order.map((sortKey) => sortKey.compute(row, runtime)) });
          bytes += bytesOf(row) + 48;
        }
        const canSpill = temporaryFiles !== undefined && partitions.size > 1 && canDivide(level);
        if (!canSpill) runtime.hold(bytes);
        if (!canSpill || runtime.holdIfRoom(bytes, held)) {
          held += bytes;
          continue;
        }
        files = await Partitions.create(temporaryFiles, rowFormat(input, runtime), level);
        for (const [key, rows] of partitions) {
          await files.addAll(
            rows.map(({ item }) => item),
            () => key,
          );
        }
        partitions.clear();
        firsts = [];
        runtime.release(held);
        held = 0;
      }
      for (const file of files?.files ?? []) yield* run(file.rows(), level + 1, runtime);
      // PostgreSQL sorts by the partition's columns, so rows come out in their order
      const byPartition = compareKeys(partitionTypes.map((type) => ({ type, isDescending: false, nullsFirst: false })));
      for (const { item } of await sortItems(firsts, byPartition, runtime)) {
        const rows = await sortItems(partitions.get(item) ?? [], compare, runtime);
        yield* compute(new Partition(rows, isPeer), runtime);
      }
    } finally {
      runtime.release(held);
      await files?.remove();
    }
  }
  return { variables, shown, open: (runtime) => fromGenerator(run(batchesOf(input, runtime), 0, runtime)) };
}

function isNegative(value: SqlValue): boolean {
  if (typeof value === "number") return value < 0;
  if (typeof value === "bigint") return value < 0n;
  if (typeof value !== "object" || value === null) return false;
  if ("coefficient" in value) return value.coefficient < 0n;
  return "months" in value && (value.months < 0 || value.days < 0 || value.micros < 0n);
}
