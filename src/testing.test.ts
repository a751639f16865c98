/** The fixtures in vitest itself. `test/e2e/package/installed-testing.test.ts` runs the global seed. */
// @slow
import { test as base, expect, vi } from "vitest";
import type { EmbeddedNode } from "./althing.ts";
import { globalSeed, type NodeFixtures, nodeFixtures } from "./testing.ts";

const seed = vi.fn((node: EmbeddedNode) => node.kv.put("seeded", "yes"));
const test = base.extend<NodeFixtures>(nodeFixtures({ seed }));

test.for([1, 2])("test %i has the seeded data, and not the changes of another test", async (_, { node }) => {
  expect(await node.kv.get("seeded")).toBe("yes");
  await node.kv.put("seeded", "changed");
});

base("a seed runs once, its error fails each test, and a node is closed after its test", async () => {
  const failing = vi.fn(() => Promise.reject(new Error("migration 7 has failed")));
  const { node } = nodeFixtures({ seed: failing });
  const used: EmbeddedNode[] = [];
  const use = (one: EmbeddedNode): Promise<void> => Promise.resolve(void used.push(one));
  for (const _ of [1, 2]) await expect(node({ althingImage: undefined }, use)).rejects.toThrow("migration 7");
  expect([failing.mock.calls.length, used]).toEqual([1, []]);
  await nodeFixtures().node({ althingImage: undefined }, use);
  await expect(used[0]?.status()).rejects.toMatchObject({ code: "CLOSED" });
});

base("the global seed runs again before a rerun, and then its error fails the tests", async () => {
  let [runs, rerun] = [0, (): Promise<void> => Promise.resolve()];
  let althingImage: NodeFixtures["althingImage"];
  const setUp = globalSeed(async ({ kv }) => {
    if (++runs === 3) throw new Error("the migration is wrong");
    await kv.put("run", String(runs));
  });
  await setUp({
    provide: (_: string, value: typeof althingImage) => (althingImage = structuredClone(value)),
    onTestsRerun: (listener: typeof rerun) => (rerun = listener),
  });
  const expectRun = (run: string): Promise<void> =>
    nodeFixtures().node({ althingImage }, async ({ kv }) => expect(await kv.get("run")).toBe(run));
  await expectRun("1");
  await rerun();
  await expectRun("2");
  await rerun();
  await expect(expectRun("3")).rejects.toThrow("the migration is wrong");
});

base("wrong options are rejected at once", () => {
  expect(() => globalSeed("schema.sql" as never)).toThrow("seed must be a function");
  expect(() => nodeFixtures({ seed: null as never })).toThrow("seed must be a function");
  expect(() => nodeFixtures({ node: { from: new Uint8Array(1) } as never })).toThrow("node.from is set by the fixture");
});
