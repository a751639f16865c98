/**
 * Work that grows with data, cut into slices, so that a node can do something else in between.
 *
 * Such work is a generator that yields whenever its slice is used up:
 *
 *     for (const row of rows) {
 *       handle(row);
 *       if (meter.spend(ROW_UNITS + row.length)) yield;
 *     }
 *
 * A slice is measured in rows and bytes, not in milliseconds, because time stands still within a turn of the simulator:
 * a limit in milliseconds would never cut there, and the cuts would never be tested.
 */

/** Work in slices, and its result. */
export type Steps<T> = Generator<void, T, void>;

/** About two milliseconds of reading, decoding and encoding rows. */
export const SLICE_UNITS: number = 512 * 1024;
/** What a row costs besides its bytes, if it is read from the engine: as much as copying about so many bytes. */
export const ROW_UNITS = 1_024;
/** The same for a row that is only looked at in memory. */
export const GLANCE_UNITS = 64;

/** Counts the work of the present slice. */
export class SliceMeter {
  /** Of one slice. */
  readonly units: number;
  #left: number;
  /** All work that was ever noted. */
  total = 0;

  constructor(units: number = SLICE_UNITS) {
    this.units = units;
    this.#left = units;
  }

  /** Notes some work. A unit is about a byte that is copied. True: the slice is used up. */
  spend(units: number): boolean {
    this.#left -= units;
    this.total += units;
    return this.#left <= 0;
  }

  get isSpent(): boolean {
    return this.#left <= 0;
  }

  /** True if something was noted since `refill`. */
  get isTouched(): boolean {
    return this.#left < this.units;
  }

  /** Begins the next slice. */
  refill(): void {
    this.#left = this.units;
  }
}

/** For work that may not be interrupted, or need not be. */
export const unlimited: SliceMeter = new SliceMeter(Number.POSITIVE_INFINITY);

/** Does all the work at once. */
export function runToEnd<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** The result of `briefly` for work that takes longer. */
export const TOO_LONG: unique symbol = Symbol("too long");

/** Does the work if it takes about `units` at most. Otherwise gives it up half done. */
export function* briefly<T>(steps: Steps<T>, units: number, meter: SliceMeter): Steps<T | typeof TOO_LONG> {
  let left = units;
  try {
    while (left > 0) {
      const before = meter.total;
      const step = steps.next();
      if (step.done === true) return step.value;
      left -= meter.total - before; // without what others do between the slices
      if (left > 0) yield;
    }
    return TOO_LONG;
  } finally {
    steps.return(undefined as T); // releases what it holds, if it has not ended
  }
}

/** Runs of so many entries are sorted at once. */
const RUN = 1_024;

/** `entries.sort(compare)` in slices: sorts short runs and merges them. Equal entries keep their order, as with `sort`. */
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

/** One entry in a run or a merge. */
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
