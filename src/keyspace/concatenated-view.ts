/**
 * Reads a tablet that consists of several pieces. Each piece has a view of its own: a point read goes to the piece that
 * holds the key, and a range read visits the pieces in order. Records and rejections belong to the whole tablet and are
 * stored with the first piece.
 * Source  a tablet as a list of files, some of them shared with other tablets: Chang et al. 2006 (Bigtable), section
 *         5.3.
 */
import { assert } from "../base/assert.ts";
import { compareBytes } from "../base/bytes.ts";
import type { Timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "./key-range.ts";
import type { RowSpace, Version, VersionScanOptions } from "./tablet-state.ts";
import type { ContentView, VersionRow } from "./tablet-view.ts";

export class ConcatenatedView implements ContentView {
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  readonly #first: ContentView;
  /** In key order, without gaps. */
  readonly #views: readonly ContentView[];

  constructor(views: readonly ContentView[]) {
    const [first, last] = [views[0], views.at(-1)];
    assert(first !== undefined && last !== undefined, "a tablet has at least one piece");
    this.range = { from: first.range.from, to: last.range.to };
    this.horizon = first.horizon;
    this.#first = first;
    this.#views = views;
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    return this.#of(key).get(key, at);
  }

  latest(key: Uint8Array, from?: Timestamp): Version | undefined {
    return this.#of(key).latest(key, from);
  }

  *scan(
    range: KeyRange,
    { reverse = false, limit = Number.POSITIVE_INFINITY, ...options }: VersionScanOptions,
  ): Generator<readonly [key: Uint8Array, version: Version], void, undefined> {
    let left = limit;
    for (const view of reverse ? this.#views.toReversed() : this.#views) {
      for (const row of view.scan(range, { ...options, reverse, limit: left })) {
        left--;
        yield row;
      }
      if (left <= 0) return;
    }
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp, keysMax?: number): Uint8Array | undefined {
    for (const view of this.#views) {
      const key = view.changed(range, after, upTo, keysMax);
      if (key !== undefined) return key;
    }
    return undefined;
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    return (space === "intent" ? this.#of(key) : this.#first).row(space, key);
  }

  *rows(space: RowSpace, range?: KeyRange): Generator<readonly [key: Uint8Array, bytes: Uint8Array], void, undefined> {
    for (const view of space === "intent" ? this.#views : [this.#first]) yield* view.rows(space, range);
  }

  *versions(range: KeyRange): Generator<VersionRow | undefined, void, undefined> {
    for (const view of this.#views) yield* view.versions(range);
  }

  /** For a key outside the tablet it returns some piece, which rejects it (tablet-state/within-range). */
  #of(key: Uint8Array): ContentView {
    return this.#views.findLast(({ range }) => compareBytes(range.from, key) <= 0) ?? this.#first;
  }
}
