import * as fc from "fast-check";
import { expect, test } from "vitest";
import { IntegerMap, StringMap } from "./persistent-map.ts";

const key = fc.oneof(fc.nat(40), fc.nat(0xffff_ffff), fc.constantFrom(0x8000_0000, 0xffff_fffe, 0xffff_ffff));
const batches = fc.array(fc.array(fc.tuple(key, fc.option(fc.nat(3), { nil: undefined }))));

test("IntegerMap: each version keeps its entries, and knows how it differs from any other", async () => {
  const property = fc.property(batches, (all) => {
    const versions = [{ map: new IntegerMap<string>(), model: new Map<number, string | undefined>() }];
    for (const changes of all) {
      let { map } = versions.at(-1) ?? expect.unreachable();
      const [model, batch] = [new Map(versions.at(-1)?.model), {}];
      for (const [at, n] of changes) {
        model.set(at, n === undefined ? undefined : `${at}:${n}`);
        map = map.with(at, model.get(at), batch);
      }
      versions.push({ map, model });
    }
    const keys = [...(versions.at(-1)?.model.keys() ?? [])].sort((a, b) => a - b);
    for (const { map, model } of versions) {
      expect(keys.map((at) => map.get(at))).toEqual(keys.map((at) => model.get(at)));
      expect(map.values()).toEqual(keys.flatMap((at) => model.get(at) ?? []));
      expect(map.isEmpty).toBe(map.values().length === 0);
      for (const other of versions) {
        const pairs = keys.map((at) => [other.model.get(at), model.get(at)]);
        expect(map.differencesFrom(other.map)).toEqual(pairs.filter(([a, b]) => a !== b));
      }
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 50 });
});

test("StringMap keeps keys with the same hash apart", () => {
  const both = new StringMap<number>().with("costarring", 1).with("liquid", 2);
  const one = both.with("costarring", undefined);
  expect([both, one].flatMap((map) => [map.get("costarring"), map.get("liquid")])).toEqual([1, 2, undefined, 2]);
});
