/** Keys of rows in tables without a primary key. */
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import { wallMicros } from "./wall-micros.ts";

const BITS = 12;
/** The clock is asked once for so many numbers: a process that starts again needs more time than that to overtake its old ones. */
const NUMBERS_AT_ONCE = 256;

/**
 * Gives each number once in this process, and rising: microseconds, and some bits that the process drew, because others number rows of the same tables. Two
 * processes with the same bits may meet, though hardly ever: then the second commit fails (`isNew` of `txn/transaction-service.ts`).
 */
export class RowNumbers {
  readonly #clock: Clock;
  readonly #own: bigint;
  #last = 0n;
  #left = 0;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#own = BigInt(random.below(2 ** BITS));
  }

  next(): bigint {
    if (this.#left-- > 0) return (this.#last += 1n << BigInt(BITS));
    this.#left = NUMBERS_AT_ONCE - 1;
    const now = (wallMicros(this.#clock) << BigInt(BITS)) | this.#own;
    this.#last = now > this.#last ? now : this.#last + (1n << BigInt(BITS));
    return this.#last;
  }
}
