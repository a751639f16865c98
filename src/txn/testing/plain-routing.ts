/** A tablet map that is built from the first keys of the tablets. */
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import type { Routing, TabletPlace } from "../tablet-link.ts";

export class PlainRouting implements Routing {
  #places: readonly TabletPlace[] = [];

  constructor(splits: readonly string[]) {
    this.become(splits);
  }

  /** Replaces the map, as if tablets had been split or merged. */
  become(splits: readonly string[]): void {
    const ends = [...new Set(splits)].filter((end) => end !== "").sort();
    this.#places = ["", ...ends].map((from, i): TabletPlace => {
      const end = ends[i];
      const range: KeyRange = { from: utf8(from), to: end === undefined ? undefined : utf8(end) };
      return { tablet: `from ${from} to ${end}`, range };
    });
  }

  at(key: Uint8Array): TabletPlace {
    return found(this.#places.find(({ range }) => containsKey(range, key)));
  }

  below(end: Uint8Array | undefined): TabletPlace {
    if (end === undefined) return found(this.#places.at(-1));
    const name = keyName(end);
    return found(this.#places.find(({ range }) => range.to === undefined || keyName(range.to) >= name));
  }
}

function found(place: TabletPlace | undefined): TabletPlace {
  assert(place !== undefined, "every key is in a tablet");
  return place;
}
