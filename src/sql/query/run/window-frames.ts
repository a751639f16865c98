/**
 * The rows of one window partition, and the frame of each row.
 *
 * A large partition is partly in a file. Frames and functions read rows synchronously: if a row is not in memory, they
 * are interrupted, and called again when it has been loaded. They must therefore have no side effects. Loading a row
 * can evict another, so a repeated call gets the values that it has already taken from rows without reading them again.
 * Source  PostgreSQL 15, src/backend/executor/nodeWindowAgg.c, for the contents of frames.
 */
import { partitionPoint } from "../../../base/partition-point.ts";
import type { RangeLimit } from "../../functions/range-limits.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { WindowFrame } from "../bound/bound-tree.ts";
import type { Compute } from "./compute.ts";
import type { RowStore } from "./row-store.ts";
import type { Runtime } from "./runtime.ts";
import { type CompiledSortKey, compareKey } from "./sort.ts";

export interface CompiledBound {
  readonly type: "unbounded" | "current" | "offset";
  readonly isFollowing: boolean;
  readonly offset: Compute | undefined;
  readonly limitOf?: RangeLimit | undefined;
}

export interface FrameSpec {
  readonly order: readonly CompiledSortKey[];
  readonly frame: Pick<WindowFrame, "mode" | "exclude">;
}

class NotLoaded extends Error {
  override readonly name = "NotLoaded";
  readonly position: number;

  constructor(position: number) {
    super("a row of the partition is in its file");
    this.position = position;
  }
}

/** Rows with extra columns: the PARTITION BY values, the ORDER BY values, and the peer group number. */
export class Partition {
  readonly rows: RowStore;
  /** The start, end and number of the current row's peer group. */
  peerStart = 0;
  peerEnd = 0;
  peerGroup = -1;
  /** In a repeated `read`: the results of its calls of `at` so far, and the number of calls in this attempt. */
  #replay: { readonly values: unknown[]; calls: number } | undefined;

  constructor(rows: RowStore) {
    this.rows = rows;
  }

  /** May only be called inside `read`. */
  at<T>(position: number, valueOf: (row: SqlRow) => T): T {
    const replay = this.#replay;
    // Every attempt makes the same calls in the same order.
    if (replay !== undefined && replay.calls++ < replay.values.length) return replay.values[replay.calls - 1] as T;
    const row = this.rows.loaded(position);
    if (row === undefined) throw new NotLoaded(position);
    const value = valueOf(row);
    replay?.values.push(value);
    return value;
  }

  /** `values`: what earlier attempts have taken from rows. */
  read<T>(work: () => T, values?: unknown[]): MaybePromise<T> {
    this.#replay = values && { values, calls: 0 };
    try {
      return work();
    } catch (error) {
      if (!(error instanceof NotLoaded)) throw error;
      return andThen(this.rows.from(error.position), () => this.read(work, values ?? []));
    }
  }

  load(position: number): MaybePromise<SqlRow> {
    return this.read(() => this.at(position, (row) => row));
  }

  /** Binary search for the first position from `low` to `high` at which `isBefore` is false. */
  search(low: number, high: number, isBefore: (row: SqlRow) => boolean): number {
    return partitionPoint(low, high, (position) => this.at(position, isBefore));
  }

  /** Advances to the next peer group. Most groups are small, so the search starts with small steps. */
  nextPeers(): MaybePromise<void> {
    this.peerGroup++;
    this.peerStart = this.peerEnd++;
    return this.#findEnd(1);
  }

  #findEnd(step: number): MaybePromise<void> {
    const to = Math.min(this.rows.count, this.peerEnd + step);
    const found = this.read(() => this.search(this.peerEnd, to, (row) => groupOf(row) === this.peerGroup));
    return andThen(found, (end) => {
      this.peerEnd = end;
      return end < to || to === this.rows.count ? undefined : this.#findEnd(4 * step);
    });
  }
}

const groupOf = (row: SqlRow): number => row[row.length - 1] as number;

export class Frames {
  readonly #spec: FrameSpec;
  readonly #orderAt: number;

  /** `orderAt`: the column of a partition's rows that holds the first ORDER BY value. */
  constructor(spec: FrameSpec, orderAt: number) {
    this.#spec = spec;
    this.#orderAt = orderAt;
  }

  offsetOf(bound: CompiledBound, name: string, row: SqlRow, runtime: Runtime): SqlValue {
    const { frame } = this.#spec;
    if (bound.offset === undefined) return null;
    const value = bound.offset(row, runtime);
    if (value === null) throw new SqlError("22004", `frame ${name} offset must not be null`);
    if (frame.mode !== "range" && (value as bigint) < 0n) {
      throw new SqlError("22013", `frame ${name} offset must not be negative`);
    }
    return value;
  }

  /** The first position that is in the frame (`isEnd` false), or the one after the last. */
  boundary(
    rows: Partition,
    row: number,
    bound: CompiledBound,
    offset: SqlValue,
    isEnd: boolean,
    runtime: Runtime,
  ): number {
    const { frame, order } = this.#spec;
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
    const value = rows.at(row, (current) => current[this.#orderAt] as SqlValue);
    // only the peers of a null are within its range
    if (value === null) return isEnd ? rows.peerEnd : rows.peerStart;
    const limit = (bound.limitOf as RangeLimit)(value, offset, runtime.environment); // RANGE has one
    return rows.search(0, count, (other) => {
      const distance = compareKey(key, other[this.#orderAt] as SqlValue, limit);
      return isEnd ? distance <= 0 : distance < 0;
    });
  }

  /** Whether EXCLUDE removes the row `other` from the frame. */
  isExcluded(rows: Partition, row: number, other: number): boolean {
    const { frame } = this.#spec;
    if (frame.exclude === "none") return false;
    if (frame.exclude === "current") return other === row;
    const isInGroup = other >= rows.peerStart && other < rows.peerEnd;
    return isInGroup && (frame.exclude === "group" || other !== row);
  }

  /** As `WindowRows.frameRow`. EXCLUDE leaves at most three ranges: before the gap, the current row, after the gap. */
  frameRow(rows: Partition, row: number, from: number, to: number, index: number): number | undefined {
    const { frame } = this.#spec;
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
}
