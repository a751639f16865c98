/**
 * The estimated size of a tablet's entries, without its segments. Writes add to it and GC subtracts from it. A split
 * halves it wherever the keys are, and that error remains when the keys are deleted, so an empty tablet might never be
 * merged. GC therefore checks whether a tablet has become small, until one measurement has covered all its entries.
 */

/** Up to this size, an error of the estimate decides whether a tablet is merged. */
const SMALL_BYTES = 1024 * 1024;

export class SizeEstimate {
  #bytes: number;
  /** A check is due when the estimate is below this. 0: the tablet was measured since it was opened or split. */
  #checkBelowBytes = Number.POSITIVE_INFINITY;
  #measurements = 0;

  constructor(bytes: number) {
    this.#bytes = bytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** `bytes` may be negative. */
  add(bytes: number): void {
    this.#bytes = Math.max(0, this.#bytes + bytes);
  }

  /** Keeps one half, and returns the other. */
  split(): number {
    const other = Math.ceil(this.#bytes / 2);
    this.#bytes -= other;
    this.#checkBelowBytes = Number.POSITIVE_INFINITY;
    return other;
  }

  /** If a check is due, returns the number of bytes after which its measurement may stop. */
  beginCheck(): number | undefined {
    if (this.#bytes >= this.#checkBelowBytes) return undefined;
    this.#checkBelowBytes = this.#bytes; // a measurement that fails is not repeated in every round
    return this.#bytes > SMALL_BYTES ? SMALL_BYTES : Number.POSITIVE_INFINITY;
  }

  /**
   * Call it when the measured state is frozen. The returned function takes the result, and keeps the changes made in
   * the meantime. Of overlapping measurements, only the last corrects the estimate.
   */
  beginMeasurement(bytesMax: number): (measuredBytes: number) => void {
    const [before, measurement] = [this.#bytes, ++this.#measurements];
    return (measuredBytes) => {
      if (measurement !== this.#measurements) return;
      const isComplete = measuredBytes <= bytesMax;
      if (isComplete) this.add(measuredBytes - before);
      this.#checkBelowBytes = isComplete ? 0 : before;
    };
  }
}
