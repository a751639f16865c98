/**
 * The part of a row program for `ORDER BY column <-> $1 LIMIT k`. It computes distances on the stored bytes.
 *
 * pushdown/nearest-rows. A row is skipped only if k nearer ones have been sent. So the gateway's sort has the same
 *     result, also for ties, and a node that ignores this part of a program is only slower.
 */
import { Heap } from "../../../base/heap.ts";
import { portableTypes } from "../../extensions/loaded-extension.ts";
import { distances, type Metric } from "../../extensions/vector-distances.ts";
import { halfvecKind, vectorKind } from "../../extensions/vector-type.ts";
import { isLargeRow } from "../../values/large-row.ts";
import { RowReader } from "../../values/row-codec.ts";
import { byteaType } from "../../values/text-types.ts";

export interface NearestSpec {
  /** The id of a column that has no value for rows older than itself. */
  readonly column: number;
  readonly isHalf: boolean;
  readonly metric: Metric;
  /** The floats of the query, in Base64. */
  readonly query: string;
  readonly count: number;
}

export class NearestRows {
  readonly #count: number;
  readonly #reader: RowReader;
  readonly #distance: (a: Float32Array, b: Float32Array) => number;
  readonly #query: Float32Array;
  /** The bytes of the current value, as they are stored, and as floats. */
  readonly #bytes: Uint8Array;
  readonly #stored: Float32Array | Float16Array;
  readonly #items: Float32Array;
  /** The k lowest distances so far, the highest on top. */
  readonly #best = new Heap<number>((a, b) => a > b);

  constructor({ column, isHalf, metric, query, count }: NearestSpec) {
    const kind = isHalf ? halfvecKind : vectorKind;
    this.#count = count;
    this.#reader = new RowReader([{ id: column, type: byteaType, missing: null }], portableTypes);
    this.#distance = distances[metric];
    this.#query = new Float32Array(Uint8Array.fromBase64(query).buffer);
    const buffer = new ArrayBuffer(kind.itemBytes * this.#query.length);
    this.#bytes = new Uint8Array(buffer);
    this.#stored = kind.storedItems(buffer);
    this.#items = this.#stored instanceof Float32Array ? this.#stored : new Float32Array(this.#query.length);
  }

  /** Whether the row at `at` has to be sent. */
  admits(bytes: Uint8Array, at: number): boolean {
    if (isLargeRow(bytes, at)) return true;
    const reader = this.#reader.open(bytes, at);
    let distance = Number.POSITIVE_INFINITY; // NaN and null sort last
    if (reader.locate(0)) {
      if (reader.to - reader.from !== this.#bytes.length) return true; // the gateway raises the error
      this.#bytes.set(bytes.subarray(reader.from, reader.to));
      if (this.#items !== this.#stored) this.#items.set(this.#stored);
      const found = this.#distance(this.#items, this.#query);
      if (!Number.isNaN(found)) distance = found;
    }
    const best = this.#best;
    if (best.size >= this.#count && distance > (best.peek() ?? 0)) return false;
    best.push(distance);
    if (best.size > this.#count) best.pop();
    return true;
  }
}
