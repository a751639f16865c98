/**
 * Finds the parts that may have a key, for point reads. The bounds of all parts divide the keys into intervals, and the
 * keys of an interval have the same parts. So one search in contiguous bytes replaces a search of each layer.
 */
import { compareBytes, concatBytes } from "../../base/bytes.ts";

export class PartIndex<Part extends { readonly from: Uint8Array; readonly to: Uint8Array }> {
  /** The bounds in ascending order. Bound i is `bytes[ends[i], ends[i + 1])`. */
  readonly #bytes: Uint8Array;
  readonly #ends: Int32Array;
  /** By the number of bounds that are not above the key. Filled on first use. */
  readonly #parts: (readonly Part[] | undefined)[];
  readonly #search: (key: Uint8Array) => readonly Part[];

  /** `search` finds the parts of a key without this index. */
  constructor(layers: readonly (readonly Part[])[], search: (key: Uint8Array) => readonly Part[]) {
    const bounds: Uint8Array[] = [];
    for (const layer of layers) for (const { from, to } of layer) bounds.push(from, to);
    bounds.sort(compareBytes);
    const ends = new Int32Array(bounds.length + 1);
    bounds.forEach((bound, i) => void (ends[i + 1] = (ends[i] as number) + bound.length)); // set before
    this.#bytes = concatBytes(bounds);
    this.#ends = ends;
    this.#parts = new Array<undefined>(ends.length).fill(undefined);
    this.#search = search;
  }

  partsAt(key: Uint8Array): readonly Part[] {
    const bytes = this.#bytes;
    const ends = this.#ends;
    let low = 0;
    for (let high = ends.length - 1; low < high;) {
      const middle = (low + high) >>> 1;
      const end = ends[middle + 1] as number; // `middle` is a bound; also below
      let at = ends[middle] as number;
      let i = 0;
      while (at < end && i < key.length && bytes[at] === key[i]) {
        at++;
        i++;
      }
      if (at === end || (i < key.length && (bytes[at] as number) < (key[i] as number))) low = middle + 1;
      else high = middle;
    }
    return (this.#parts[low] ??= this.#search(key));
  }
}
