/** The position of an episode and its current input, in shared memory, so that they outlive the episode's thread. */

const INPUT_BYTES_MAX = 3_000;
const [INPUTS, ACCEPTED, LENGTH] = [0, 1, 2];
const HEAD_BYTES = 12;

export class Progress {
  readonly memory: SharedArrayBuffer;
  readonly #counts: Int32Array;
  readonly #input: Buffer;

  constructor(memory = new SharedArrayBuffer(HEAD_BYTES + INPUT_BYTES_MAX)) {
    this.memory = memory;
    this.#counts = new Int32Array(memory, 0, 3);
    this.#input = Buffer.from(memory, HEAD_BYTES);
  }

  /** Including the one that is running. */
  get inputs(): number {
    return Atomics.load(this.#counts, INPUTS);
  }

  get accepted(): number {
    return Atomics.load(this.#counts, ACCEPTED);
  }

  /** The beginning of the current input. Bytes that are not printable ASCII appear as `\xNN`. */
  get input(): string {
    return this.#input
      .toString("latin1", 0, Atomics.load(this.#counts, LENGTH))
      .replaceAll(/[^ -~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);
  }

  reset(): void {
    this.#counts.fill(0);
  }

  count(what: "input" | "accepted"): void {
    Atomics.add(this.#counts, what === "input" ? INPUTS : ACCEPTED, 1);
  }

  record(input: string | Uint8Array): void {
    const bytes = typeof input === "string" ? Buffer.from(input.slice(0, INPUT_BYTES_MAX)) : input;
    this.#input.set(bytes.subarray(0, INPUT_BYTES_MAX));
    Atomics.store(this.#counts, LENGTH, Math.min(bytes.length, INPUT_BYTES_MAX));
  }
}
