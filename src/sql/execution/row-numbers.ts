/** Generates row keys for tables without a primary key. */
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import { wallMicros } from "./wall-micros.ts";

const BITS = 12;
const NODE_BITS = 7;
/** The clock is read once per this many numbers. It passes the issued numbers faster than a process restarts. */
const BLOCK_SIZE = 256;

/**
 * Issues increasing numbers that are unique within this process: microseconds plus per-process bits, because other
 * processes number rows of the same tables. The bits are the low ones of the node id, and random ones for a restart
 * after the clock was set back. Two processes with the same bits can collide, though rarely. The second commit then
 * fails (`isNew` of `txn/transaction-service.ts`).
 */
export class RowNumbers {
  readonly #clock: Clock;
  readonly #processBits: bigint;
  #last = 0n;
  #remaining = 0;

  constructor(clock: Clock, node: number, random: Random) {
    this.#clock = clock;
    this.#processBits = BigInt((random.below(2 ** (BITS - NODE_BITS)) << NODE_BITS) | (node % 2 ** NODE_BITS));
  }

  next(): bigint {
    if (this.#remaining-- > 0) return (this.#last += 1n << BigInt(BITS));
    this.#remaining = BLOCK_SIZE - 1;
    const now = (wallMicros(this.#clock) << BigInt(BITS)) | this.#processBits;
    this.#last = now > this.#last ? now : this.#last + (1n << BigInt(BITS));
    return this.#last;
  }

  /** Issues `count` numbers, `step` apart. */
  reserve(count: number): { readonly first: bigint; readonly step: number } {
    const first = this.next();
    this.#last += BigInt(count - 1) << BigInt(BITS);
    this.#remaining = 0;
    return { first, step: 2 ** BITS };
  }
}
