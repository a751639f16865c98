/**
 * The sequence values that a point program has taken for the running statement.
 *
 * point/values-once. A further run of the statement, by the program or by the general executor, uses these values
 *     before it takes others. So a restart leaves no gap in a sequence.
 */
export class DrawnValues {
  #values: { readonly storage: number; readonly value: bigint; isUsed: boolean }[] = [];
  #unused = 0;

  /** The first unused value of the sequence with this storage. */
  take(storage: number): bigint | undefined {
    const found = this.#unused === 0 ? undefined : this.#values.find((it) => !it.isUsed && it.storage === storage);
    if (found === undefined) return undefined;
    found.isUsed = true;
    this.#unused--;
    return found.value;
  }

  add(storage: number, value: bigint): bigint {
    this.#values.push({ storage, value, isUsed: true });
    return value;
  }

  /** Called after a run that has had no effect. */
  rewind(): void {
    for (const drawn of this.#values) drawn.isUsed = false;
    this.#unused = this.#values.length;
  }

  /** Called when the statement has ended. */
  clear(): void {
    if (this.#values.length > 0) this.#values = [];
    this.#unused = 0;
  }
}
