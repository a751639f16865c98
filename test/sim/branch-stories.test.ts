/** The life of branches on whole nodes, one story for each rule. `branches.test.ts` has the random runs. */
import { expect, test } from "vitest";
import { consensusEngines } from "../../src/config/node-config.ts";
import { at, type Client, remainsOf, rowsOf } from "./lib/branch-stories.ts";
import { story } from "./lib/read-stories.ts";

const shapes = consensusEngines.flatMap((consensus) => [1, 3].map((nodes) => ({ consensus, nodes })));

async function expectNoRemains(client: Client): Promise<void> {
  await client.sleep(3_000);
  for (let node = 1; node <= client.nodes; node++)
    expect(await at(client, node, async (running) => remainsOf(running.node))).toEqual([]);
}

test.each(shapes)("branches/needs-no-parent: on $nodes nodes with $consensus", async (shape) => {
  await story({ ...shape, network: { datagram: undefined } }, async (client) => {
    await at(client, 1, async ({ database, branches, open }) => {
      await database.put("a", 1);
      await database.put("b", 1);
      const beganMs = client.nowMs;
      await branches.create("one");
      const one = await open("one");
      expect(await one.get("a")).toBe(1);
      expect(client.nowMs - beganMs, "no election timeout").toBeLessThan(250);
      await one.put("a", 2);
      await one.delete("b");
      await database.put("c", 1);
      await branches.create("two", { from: "one" });
      await one.put("d", 2);
      await (await open("two")).put("e", 3);
      expect(await rowsOf(one)).toEqual({ a: 2, d: 2 });
      await branches.reset("one");
      await expect(one.get("a")).rejects.toMatchObject({ code: "NOT_FOUND" });
    });
    await at(client, client.nodes, async ({ database, branches, open }) => {
      expect(await rowsOf(database)).toEqual({ a: 1, b: 1, c: 1 });
      expect(await rowsOf(await open("one"))).toEqual({ a: 1, b: 1, c: 1 });
      await branches.delete("one");
      await client.sleep(1_000);
      expect(await rowsOf(await open("two"))).toEqual({ a: 2, e: 3 });
      await branches.delete("two");
    });
    await expectNoRemains(client);
  });
});
