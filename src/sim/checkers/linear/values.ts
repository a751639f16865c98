/** Counts the remaining writers and readers of each value, for linear/keep-needed-value. */
import { getOrAdd } from "../../../base/maps.ts";

/** For each value: how many remaining operations write it, and how many remaining completed ones saw it. */
export class Values {
  readonly #left = new Map<string, { writers: number; witnesses: number }>();

  addWriter(value: string, change: number): void {
    this.#of(value).writers += change;
  }

  addWitness(value: string, change: number): void {
    this.#of(value).witnesses += change;
  }

  canBeWritten(value: string): boolean {
    return (this.#left.get(value)?.writers ?? 0) > 0;
  }

  witnessesLeft(value: string): number {
    return this.#left.get(value)?.witnesses ?? 0;
  }

  #of(value: string): { writers: number; witnesses: number } {
    return getOrAdd(this.#left, value, () => ({ writers: 0, witnesses: 0 }));
  }
}
