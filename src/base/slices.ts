/**
 * Splits work that grows with the data into slices, so that it does not block the event loop.
 *
 * Such work is a generator that yields whenever its slice is used up:
 *
 *     for (const row of rows) {
 *       handle(row);
 *       if (meter.spend(ROW_UNITS + row.length)) yield;
 *     }
 *
 * A slice is measured in rows and bytes, not in milliseconds, because time does not advance within an event-loop
 * iteration of the simulator: a time limit would never trigger there, so yielding would never be tested.
 */

/** Sliced work and its result. */
export type Steps<T> = Generator<void, T, void>;

/** About two milliseconds of reading, decoding and encoding rows. */
export const SLICE_UNITS: number = 512 * 1024;
/** The fixed cost of a row that is read from the engine, as an equivalent number of copied bytes. */
export const ROW_UNITS = 1_024;
/** The fixed cost of a row that is only inspected in memory. */
export const INSPECT_UNITS = 64;

/** Counts the work of the current slice. */
export class SliceMeter {
  /** The budget of one slice. */
  readonly units: number;
  #remaining: number;
  /** All work recorded so far. */
  total = 0;

  constructor(units: number = SLICE_UNITS) {
    this.units = units;
    this.#remaining = units;
  }

  /** Records work. A unit is about one copied byte. True: the slice is used up. */
  spend(units: number): boolean {
    this.#remaining -= units;
    this.total += units;
    return this.#remaining <= 0;
  }

  get isExhausted(): boolean {
    return this.#remaining <= 0;
  }

  /** True if work was recorded since `refill`. */
  get isTouched(): boolean {
    return this.#remaining < this.units;
  }

  refill(): void {
    this.#remaining = this.units;
  }
}

/** A meter for work that must not or need not yield. */
export const unlimited: SliceMeter = new SliceMeter(Number.POSITIVE_INFINITY);

/** Runs the work to completion synchronously. */
export function runToEnd<T>(steps: Generator<unknown, T, void>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** The result of `runWithin` for work that takes longer. */
export const TOO_LONG: unique symbol = Symbol("too long");

/** Completes the work if it takes at most about `units`. Otherwise abandons it partway. */
export function* runWithin<T>(steps: Steps<T>, units: number, meter: SliceMeter): Steps<T | typeof TOO_LONG> {
  let left = units;
  try {
    while (left > 0) {
      const before = meter.total;
      const step = steps.next();
      if (step.done === true) return step.value;
      left -= meter.total - before; // excludes other jobs' work between the slices
      if (left > 0) yield;
    }
    return TOO_LONG;
  } finally {
    steps.return(undefined as T); // releases its resources if it has not finished
  }
}

/** The length of the runs that are sorted without yielding. */
const RUN = 1_024;

/** `entries.sort(compare)` in slices: sorts short runs and merges them. Stable, like `sort`. */
export function* sortInSlices<T>(
  entries: readonly T[],
  compare: (a: T, b: T) => number,
  meter: SliceMeter,
): Steps<T[]> {
  let runs: T[][] = [];
  for (let i = 0; i < entries.length; i += RUN) {
    runs.push(entries.slice(i, i + RUN).sort(compare));
    if (meter.spend(RUN * SORT_UNITS)) yield;
  }
  while (runs.length > 1) {
    const merged: T[][] = [];
    for (let i = 0; i < runs.length; i += 2) {
      const left = runs[i] ?? []; // in range by the loop's bound
      const right = runs[i + 1];
      merged.push(right === undefined ? left : yield* merge(left, right, compare, meter));
    }
    runs = merged;
  }
  return runs[0] ?? [];
}

/** The cost of one entry in a run or a merge. */
const SORT_UNITS = 128;

function* merge<T>(
  left: readonly T[],
  right: readonly T[],
  compare: (a: T, b: T) => number,
  meter: SliceMeter,
): Steps<T[]> {
  const out: T[] = [];
  let l = 0;
  let r = 0;
  while (l < left.length && r < right.length) {
    const a = left[l] as T; // both are in range by the loop's bound
    const b = right[r] as T;
    if (compare(a, b) <= 0) {
      out.push(a);
      l++;
    } else {
      out.push(b);
      r++;
    }
    if (out.length % RUN === 0 && meter.spend(RUN * SORT_UNITS)) yield;
  }
  for (; l < left.length; l++) out.push(left[l] as T);
  for (; r < right.length; r++) out.push(right[r] as T);
  return out;
}
