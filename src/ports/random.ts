/** Random numbers: from the operating system in `host/`, from the seed in `sim/`. */
import type { Prng } from "../base/prng.ts";

export interface Random {
  /** Uniform in [0, 1). */
  unit(): number;
  /** Uniform integer in [0, bound), bound up to 2^48. */
  below(bound: number): number;
  /** `length` random bytes. In `host/` they are suitable for secrets. */
  bytes(length: number): Uint8Array;
}

/** For rehearsals and tests. `below` takes bounds up to 2^32. */
export const seededRandom = (prng: Prng): Random => ({
  unit: () => prng.unit(),
  below: (bound) => prng.below(bound),
  bytes: (length) => Uint8Array.from({ length }, () => prng.below(256)),
});
