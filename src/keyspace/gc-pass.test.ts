/** What garbage collection reads. What it removes, and what may still be read afterwards: `tablet-store.test.ts`. */
import { expect, test } from "vitest";
import { compareBytes, utf8 } from "../base/bytes.ts";
import { groupId } from "../base/ids.ts";
import { Slab } from "../base/slab.ts";
import { timestamp } from "../base/timestamp.ts";
import type { EngineReader } from "../storage/engine/engine.ts";
import { GcPass } from "./gc-pass.ts";
import { EVERY_KEY } from "./key-range.ts";
import { TabletKeys } from "./stored-keys.ts";
import { storeVersion, withoutTimestamp } from "./stored-version.ts";

const UPDATES = 100_000;

/** Three counters with a version at each timestamp from 1 to `UPDATES`. */
class Counters implements Pick<EngineReader, "get" | "range"> {
  readonly keys = new TabletKeys(1, groupId(1_000));
  readonly #rows: (readonly [Uint8Array, Uint8Array])[] = [];
  readonly #newest = new Map<string, Uint8Array>();
  read = 0;

  constructor() {
    const slab = new Slab();
    for (const name of ["a", "b", "c"]) {
      const key = utf8(name);
      for (let at = UPDATES; at > 0; at--) {
        const stored = storeVersion({ timestamp: timestamp(at), value: key }, slab);
        if (at === UPDATES) this.#newest.set(this.keys.newest(key).join(), stored);
        else this.#rows.push([this.keys.older(key, timestamp(at)), withoutTimestamp(stored)]);
      }
    }
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.read++;
    return this.#newest.get(key.join());
  }

  *range({
    from,
    to,
  }: {
    readonly from: Uint8Array;
    readonly to: Uint8Array;
  }): Generator<readonly [Uint8Array, Uint8Array]> {
    let [low, high] = [0, this.#rows.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compareBytes(this.#rows[middle]?.[0] ?? from, from) < 0) low = middle + 1;
      else high = middle;
    }
    for (let row = this.#rows[low]; row !== undefined && compareBytes(row[0], to) < 0; row = this.#rows[++low]) {
      this.read++;
      yield row;
    }
  }
}

test("GcPass reads in proportion to what it removes, not to what is there (gc-pass/bounded-reads)", () => {
  const engine = new Counters();
  const port = { engine, keys: engine.keys, range: EVERY_KEY, isBeingWritten: () => false, isInSegments: () => false };
  for (const horizon of [1, 100, 5_000]) {
    const pass = new GcPass(timestamp(horizon));
    engine.read = 0;
    let removed = 0;
    for (let step = pass.step(port); step !== undefined; step = pass.step(port)) {
      expect(step.writes.length).toBeLessThanOrEqual(512);
      removed += step.writes.length;
    }
    expect(removed).toBe(3 * (horizon - 1)); // the version at the horizon stays
    expect(engine.read).toBeLessThan(removed * 1.1 + 100);
  }
});
