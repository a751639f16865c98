/** What the scanners of CSV and JSON have in common: a kernel finds the values in a block of lines. */
import type { Kernel, KernelPool } from "../kernel-pool.ts";

/** The largest block. */
export const SCANNED_BYTES = 65_536;
/** The address of the text in the memory of a kernel. */
export const TEXT = 64;
/** `find` compares with at most this many values. More would cost as much as encoding the string. */
const FOUND_VALUES_MAX = 4;

/** The scanner whose picked values a map is processing. Copying their bytes is faster than encoding the strings. */
export const picked: { row: Pick<Scanner<unknown>, "find" | "view" | "from" | "to"> | undefined } = { row: undefined };

/**
 * A cursor over the lines. The kernel writes four integers for each: the number of its values, its end, and two others.
 * Four for each value follow: its range in the text, and in memory. So all indexes in `ints` are in range.
 */
export abstract class Scanner<Functions> {
  /** The number of values. Negative: the line needs another parser. */
  count = 0;
  /** The index of the line's newline in the text. */
  end = 0;
  /** The result of `find`: a range of `view`. */
  from = 0;
  to = 0;
  readonly view: DataView;
  protected readonly text: string;
  protected readonly kernel: Kernel<Functions>;
  /** The indexes in `ints` of the line's first value, and of the end of all lines. */
  protected at = 0;
  protected last = 0;
  readonly #pool: KernelPool<Functions>;
  readonly #isUtf8: boolean;
  /** The picked indexes, and their values, of which `find` knows the first `#pickedCount`. */
  #indexes: readonly number[] = [];
  readonly #values: unknown[] = [];
  #pickedCount = 0;

  /** `text` is the decoded `bytes`, which end with a newline. The caller must call `close`. */
  constructor(pool: KernelPool<Functions>, text: string, bytes: Uint8Array, isUtf8: boolean) {
    this.#pool = pool;
    this.#isUtf8 = isUtf8;
    this.text = text;
    this.kernel = pool.acquire();
    this.view = this.kernel.view;
    this.kernel.bytes.set(bytes, TEXT);
  }

  abstract field(index: number): unknown;

  /** Moves to the next line, if there is one. */
  next(): boolean {
    const { ints } = this.kernel;
    const at = this.at + 4 * Math.max(0, this.count);
    this.#pickedCount = 0;
    if (at >= this.last) return false;
    this.count = ints[at] as number;
    this.end = ints[at + 1] as number;
    this.at = at + 4;
    return true;
  }

  /** The values with these indexes, in an array that the next line overwrites. */
  pick(indexes: readonly number[]): readonly unknown[] {
    const values = this.#values;
    for (let i = 0; i < indexes.length; i++) values[i] = this.field(indexes[i] as number);
    if (indexes.length > FOUND_VALUES_MAX || !this.#isUtf8) return values;
    this.#pickedCount = indexes.length;
    if (this.#indexes !== indexes) [this.#indexes, picked.row] = [indexes, this];
    return values;
  }

  /** Whether the text is a picked value. If so, its UTF-8 is in `view`, from `from` to `to`. */
  find(text: string): boolean {
    for (let i = 0; i < this.#pickedCount; i++) {
      if (this.#values[i] !== text) continue;
      const { ints } = this.kernel;
      const at = this.at + 4 * (this.#indexes[i] as number);
      this.from = ints[at + 2] as number;
      this.to = ints[at + 3] as number;
      return this.to !== 0;
    }
    return false;
  }

  close(): void {
    picked.row = undefined;
    this.#pool.release(this.kernel);
  }
}
