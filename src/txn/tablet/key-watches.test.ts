/** Who is informed of which keys. With tablets, transactions and lost messages: `src/database/key-watch.test.ts`. */
import { expect, test } from "vitest";
import { KeyWatches, WATCH_MS } from "./key-watches.ts";

test("tablet-watch/no-missed-commit: a change is reported to every watcher of the key, with all keys that changed", () => {
  const watches = new KeyWatches();
  watches.add(1, 10, ["a", "b", "c"], 0);
  watches.add(2, 20, ["b"], 0);
  watches.add(3, 30, ["d"], 0);
  expect(watches.changed(["a", "b", "x"])).toEqual(
    new Map([
      [1, ["a", "b"]],
      [2, ["b"]],
    ]),
  );
  expect(watches.changed(["a", "b", "c"]).size, "they wait no more").toBe(0);
  expect(watches.takeAll()).toEqual([3]);
  expect(watches.size).toBe(0);
});

test("tablet-watch/one-wait: the next request of a watcher ends its last one", () => {
  const watches = new KeyWatches();
  expect(watches.add(1, 10, ["a"], 0)).toBeUndefined();
  expect(watches.add(2, 10, ["a", "b"], 0)).toBe(1);
  expect(watches.size).toBe(2);
  expect(watches.changed(["a"])).toEqual(new Map([[2, ["a"]]]));
  expect(watches.add(3, 10, ["a"], 0)).toBeUndefined();
});

test("a wait ends when its time is over, or its caller gives up", () => {
  const watches = new KeyWatches();
  watches.add(1, 10, ["a"], 0);
  watches.add(2, 20, ["a"], 1);
  watches.add(3, 30, ["a"], 2);
  watches.remove(2);
  expect(watches.expired(WATCH_MS - 1)).toEqual([]);
  expect(watches.expired(WATCH_MS + 1)).toEqual([1]);
  expect(watches.changed(["a"])).toEqual(new Map([[3, ["a"]]]));
  expect(watches.size).toBe(0);
});
