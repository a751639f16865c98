/** Generates the values of `txid_current()`. */
import type { Clock } from "../../ports/clock.ts";

/** 2026-01-01. The numbers are safe integers for almost 14 years from then, for clients that read them as `number`. */
const EPOCH_MS = 1_767_225_600_000;
const TICKS_PER_MS = 10;
const NODE_MODULUS = 2_048n;

/**
 * Issues increasing numbers: a tick of the clock, and the low bits of the node id. After a restart they differ
 * from the earlier ones if the clock has passed those.
 */
export class TransactionNumbers {
  readonly #clock: Clock;
  readonly #nodeBits: bigint;
  #tick = 0;

  constructor(clock: Clock, node: number) {
    this.#clock = clock;
    this.#nodeBits = BigInt(node) % NODE_MODULUS;
  }

  next(): bigint {
    this.#tick = Math.max(this.#tick + 1, Math.floor((this.#clock.wallMs() - EPOCH_MS) * TICKS_PER_MS));
    return BigInt(this.#tick) * NODE_MODULUS + this.#nodeBits;
  }
}
