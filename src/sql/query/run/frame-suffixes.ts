/**
 * The states of an aggregate over the suffixes of a window frame, so that its start can advance cheaply.
 * Source  the "two-stacks" algorithm: Tangwongsan, Hirzel & Schneider 2017, "Low-latency sliding-window aggregation".
 *
 * Example: the frame 1 2 3 has the suffixes 6 5 3. The next frame, 2 3 4, merges the 5 with the state of the new row.
 */
import type { Budget } from "../../budget/budget.ts";
import { Average } from "../../functions/aggregates.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { ELEMENT_BYTES, sizeOf } from "../../values/value-size.ts";
import type { Runtime } from "./runtime.ts";

type Merge = (left: unknown, right: unknown) => unknown;

/** A frame that loses more than this part of its rows in one step is recomputed, which needs no memory. */
const RECOMPUTED_PART = 1 / 16;

/** The states of an aggregate with `isAssociative` are values, or averages. */
const bytesOf = (state: unknown): number => sizeOf((state instanceof Average ? state.sum : state) as SqlValue);

export const isSliding = (lostRows: number, frameRows: number): boolean => lostRows < frameRows * RECOMPUTED_PART;

export class FrameSuffixes {
  readonly #merge: Merge;
  readonly #budget: Budget;
  #states: unknown[] = [];
  #heldBytes = 0;
  /** The position after the last row. */
  end = 0;

  constructor(merge: Merge, budget: Budget) {
    this.#merge = merge;
    this.#budget = budget;
  }

  /** Adds the state of the next row alone. Fails with 53200. */
  push(state: unknown): void {
    this.#hold(ELEMENT_BYTES + bytesOf(state));
    this.#states.push(state);
  }

  /** Turns the states of the rows before `end` into those of the suffixes. Fails with 53200. */
  async complete(end: number, runtime: Runtime): Promise<void> {
    const states = this.#states;
    for (let i = states.length - 2; i >= 0; i--) {
      const [own, rest] = [states[i], states[i + 1]];
      const merged = (states[i] = this.#merge(own, rest));
      const bytes = bytesOf(merged);
      if (merged !== rest) this.#hold(Math.max(0, bytes - bytesOf(own)));
      this.#budget.spend(bytes);
      const pause = runtime.spend(1);
      if (pause !== undefined) await pause;
    }
    this.end = end;
  }

  /** The state of the rows from `from` on, given the state of those from `end` on. */
  stateFrom(from: number, rest: unknown): unknown {
    if (from >= this.end) return rest;
    const state = this.#merge(this.#states.at(from - this.end), rest);
    this.#budget.spend(bytesOf(state));
    return state;
  }

  clear(): void {
    if (this.#heldBytes === 0) return;
    this.#budget.release(this.#heldBytes);
    [this.#states, this.#heldBytes, this.end] = [[], 0, 0];
  }

  #hold(bytes: number): void {
    this.#budget.hold(bytes);
    this.#heldBytes += bytes;
  }
}
