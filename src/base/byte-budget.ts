/**
 * The limit of one connection on bytes in memory. Its usage also counts against its user's share (`ledger.ts`). So one
 * connection reaches its own limit before it can stop the other connections of that user.
 */
import { assert } from "./assert.ts";

type Parent = Pick<ByteBudget, "tryAcquire" | "charge" | "release" | "isExhausted">;

export class ByteBudget {
  readonly #bytesMax: number;
  readonly #parent: Parent | undefined;
  #used = 0;

  constructor(bytesMax: number, parent?: Parent) {
    this.#bytesMax = bytesMax;
    this.#parent = parent;
  }

  get used(): number {
    return this.#used;
  }

  /** Charges `bytes`. False: they do not fit, and nothing was charged. */
  tryAcquire(bytes: number): boolean {
    if (this.#used + bytes > this.#bytesMax) return false;
    if (this.#parent !== undefined && !this.#parent.tryAcquire(bytes)) return false;
    this.#used += bytes;
    return true;
  }

  /** Charges `bytes` that are already in memory, even above the limit. Then `isExhausted` rejects new requests. */
  charge(bytes: number): void {
    this.#parent?.charge(bytes);
    this.#used += bytes;
  }

  get isExhausted(): boolean {
    return this.#used >= this.#bytesMax || (this.#parent?.isExhausted ?? false);
  }

  release(bytes: number): void {
    assert(bytes <= this.#used, "released more than was acquired", { bytes, used: this.#used });
    this.#used -= bytes;
    this.#parent?.release(bytes);
  }
}
