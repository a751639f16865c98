/**
 * Copies many short slices between the same two arrays. `set` needs a view of each slice, which costs more than copying
 * a row, and a loop over bytes is several times slower than one over words.
 */
import { EMPTY_BYTES } from "./bytes.ts";

const WORD_BYTES = 4;
/** Longer slices are copied by `set`: the first limit applies to words, the second to bytes. */
const BY_WORDS_MAX = 256;
const BY_BYTES_MAX = 48;

export const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

export class SliceCopier {
  #source: Uint8Array = EMPTY_BYTES;
  #target: Uint8Array = EMPTY_BYTES;
  /** Created once the arrays have been the same a few times, because a view costs as much as two copies. */
  #sourceView: DataView | undefined;
  #targetView: DataView | undefined;
  #repeats = 0;

  /** Copies `source[from, to)`. The slice and its copy are within their arrays, and do not overlap. */
  copy(source: Uint8Array, from: number, to: number, target: Uint8Array, at: number): void {
    const length = to - from;
    if (length < 2 * WORD_BYTES || length > BY_WORDS_MAX || !this.#hasViews(source, target)) {
      if (length > BY_BYTES_MAX) target.set(source.subarray(from, to), at);
      else for (let i = from, j = at; i < to; i++, j++) target[j] = source[i] as number; // below `to`
      return;
    }
    const input = this.#sourceView as DataView; // `#hasViews` has set both
    const output = this.#targetView as DataView;
    // The last word may overlap the one before it.
    const last = length - WORD_BYTES;
    for (let i = 0; i < last; i += WORD_BYTES) output.setInt32(at + i, input.getInt32(from + i, true), true);
    output.setInt32(at + last, input.getInt32(from + last, true), true);
  }

  #hasViews(source: Uint8Array, target: Uint8Array): boolean {
    if (source !== this.#source || target !== this.#target) {
      if (target !== this.#target) this.#targetView = undefined;
      this.#source = source;
      this.#target = target;
      this.#sourceView = undefined;
      this.#repeats = 0;
    }
    if (this.#sourceView !== undefined) return true;
    if (++this.#repeats < 3) return false;
    this.#sourceView = viewOf(source);
    this.#targetView ??= viewOf(target);
    return true;
  }
}
