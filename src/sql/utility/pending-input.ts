/** Charges the incomplete row of a COPY FROM, which stays in memory until the client sends more. */
import type { Budget } from "../budget/budget.ts";

export class PendingInput {
  readonly #budget: Budget;
  #bytes = 0;

  constructor(budget: Budget) {
    this.#budget = budget;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Replaces the previous charge. Fails with 53200, and then holds nothing. */
  charge(bytes: number): void {
    this.#budget.release(this.#bytes);
    this.#bytes = 0;
    this.#budget.hold(bytes);
    this.#bytes = bytes;
  }
}
