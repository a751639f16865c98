import { expect, test } from "vitest";
import { Resource, userAccount } from "../../base/ledger.ts";
import { ChargedCache } from "./charged-cache.ts";

test("charged-cache/largest-holder-pays: a newcomer evicts the oldest values of the largest holder", () => {
  const resource = new Resource({ name: "cached_bytes", unit: "bytes", max: 100, next: "" });
  const cache = new ChargedCache(resource);
  const evicted: string[] = [];
  const add = (user: string, value: string, bytes: number) =>
    cache.add(userAccount(user), value, bytes, () => evicted.push(value));
  const slots = [add("ann", "small", 10), add("eve", "first", 40), add("eve", "second", 40), add("bo", "new", 30)];
  expect(slots.map(({ value }) => value)).toEqual(["small", undefined, "second", "new"]);
  expect([evicted, resource.used]).toEqual([["first"], 80]);
});
