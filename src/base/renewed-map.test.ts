import { expect, test } from "vitest";
import { RenewedMap } from "./renewed-map.ts";

test("it behaves as a Map, also while it changes during an iteration", () => {
  const visits = (map: Map<number, number> | RenewedMap<number, number>) => {
    const seen = [];
    for (let key = 0; key < 1_000; key++) {
      map.set(key, -key);
      if (key % 10 !== 0) seen.push(map.delete(key - 3), map.size, map.has(key - 5), map.get(key - 13));
    }
    let next = 1_000;
    for (const [key, value] of map) {
      seen.push(key, value);
      map.delete(key);
      map.delete(key + 10);
      if (next < 1_500) map.set(next++, key);
    }
    return [seen, [...map.keys()], [...map.values()]];
  };
  expect(visits(new RenewedMap())).toEqual(visits(new Map()));
});
