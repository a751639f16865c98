/**
 * The sorted map compared with a sorted array: many entries, views that stay as they are, cursors in both directions.
 */
import { describe, expect, test } from "vitest";
import { Prng } from "../base/prng.ts";
import { type LayerCursor, SortedLayer } from "./sorted-layer.ts";

interface Entry {
  readonly name: string;
  readonly value: number;
}

const nameOf = (i: number): string => String.fromCharCode(i % 256, Math.floor(i / 256));

function read(cursor: LayerCursor<Entry>): string[] {
  const out: string[] = [];
  for (; cursor.current !== undefined; cursor.advance()) out.push(`${cursor.current.name}=${cursor.current.value}`);
  cursor.advance();
  expect(cursor.current).toBeUndefined();
  return out;
}

function expected(map: ReadonlyMap<string, number>, from: string, to: string | undefined): string[] {
  return [...map]
    .filter(([name]) => name >= from && (to === undefined || name < to))
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, value]) => `${name}=${value}`);
}

function compare(layer: SortedLayer<Entry>, map: ReadonlyMap<string, number>, prng: Prng): void {
  expect(layer.count).toBe(map.size);
  for (let i = 0; i < 20; i++) {
    const from = prng.chance(0.2) ? "" : nameOf(prng.below(3_000));
    const to = prng.chance(0.2) ? undefined : nameOf(prng.below(3_000));
    expect(read(layer.cursor(from, to))).toEqual(expected(map, from, to));
    expect(read(layer.cursor(from, to, true))).toEqual(expected(map, from, to).reverse());
    expect(layer.get(from)?.value).toBe(map.get(from));
  }
}

describe("SortedLayer", () => {
  test.each([
    ["in any order", (prng: Prng) => prng.below(3_000)],
    ["in order", (_: Prng, i: number) => i],
    ["against the order", (_: Prng, i: number) => 2_999 - i],
  ])("is a sorted map, filled and emptied %s, and its views stay as they were", (_, pick) => {
    const prng = new Prng(5);
    const layer = new SortedLayer<Entry>();
    const map = new Map<string, number>();
    compare(layer, map, prng);
    const views: (readonly [SortedLayer<Entry>, ReadonlyMap<string, number>])[] = [];
    for (let i = 0; i < 3_000; i++) {
      const name = nameOf(pick(prng, i));
      expect(layer.get(name)?.value).toBe(map.get(name));
      layer.put({ name, value: i });
      map.set(name, i);
      expect(layer.get(name)?.value).toBe(i); // not what it has found a moment ago
      if (i % 700 === 650) views.push([layer.view(), new Map(map)]);
    }
    compare(layer, map, prng);
    for (let i = 0; i < 9_000; i++) {
      const name = nameOf(i < 3_000 ? pick(prng, i) : i % 3_000);
      expect(layer.get(name)?.value).toBe(map.get(name));
      layer.delete(name);
      map.delete(name);
      expect(layer.get(name)).toBeUndefined();
      if (i < 5_000 && prng.chance(0.05)) {
        layer.put({ name, value: i });
        map.set(name, i);
      }
      if (i % 1_450 === 0) views.push([layer.view(), new Map(map)]);
    }
    compare(layer, map, prng);
    for (const [view, then] of views) compare(view, then, prng);
  });
});
