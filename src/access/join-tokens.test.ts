import { expect, test } from "vitest";
import { nodeKernels } from "../host/node-kernels.ts";
import { MapDirectory } from "../node/placement/testing/map-directory.ts";
import { fakeRandom } from "../sim/testing/fake-ports.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { JoinTokens } from "./join-tokens.ts";

/** As in a cluster, an update takes effect later, so two nodes can read the same entry first. */
class SlowDirectory extends MapDirectory {
  override async update(...args: Parameters<MapDirectory["update"]>): Promise<boolean> {
    await Promise.resolve();
    return await super.update(...args);
  }
}

function cluster() {
  const [directory, clock] = [new SlowDirectory(), new ManualClock()];
  const ports = { clock, kernels: nodeKernels, random: fakeRandom() };
  const members = new Set([5, 26]);
  const isMember = (id: number): boolean => members.has(id);
  const administrators = new Set(["anna#1"]);
  const mayAddMembers = (creator: string): boolean => administrators.has(creator);
  const node = (secret = 1): JoinTokens =>
    new JoinTokens({ directory, ports, isMember, mayAddMembers, clusterSecret: () => new Uint8Array(32).fill(secret) });
  return { directory, clock, node, members, administrators };
}

const deposit = { node: 26, content: "certificate and key" };

test("of two nodes that are asked concurrently, one hands out the deposit (join/one-time)", async () => {
  const { node } = cluster();
  await node().deposit("claim", deposit, 1_000);
  const results = await Promise.allSettled([node().claim("claim"), node().claim("claim")]);
  const message = expect.stringMatching(/: it was already used; .*`althing member token 26`$/);
  const used = { code: "ACCESS_DENIED", message };
  expect(results).toMatchObject([{ value: deposit }, { reason: used }]);
  await expect(node().claim("claim")).rejects.toMatchObject(used);
  await expect(node().deposit("claim", deposit, 1_000)).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
});

test("an unknown, expired or replaced token is rejected, and the next deposit removes obsolete ones", async () => {
  const { node, clock, directory } = cluster();
  await node().deposit("short", { ...deposit, node: 5 }, 1_000);
  await node().deposit("replaced", deposit, 9_000);
  await clock.advance(1_000);
  await expect(node().claim("short")).rejects.toThrow(": it has expired;");
  await node().deposit("new", deposit, 1_000);
  for (const claim of ["other", "replaced"]) await expect(node().claim(claim)).rejects.toThrow("it is unknown");
  expect(directory.list("")).toHaveLength(1);
  expect(await node().claim("new")).toEqual(deposit);
});

test("the directory reveals neither the claim nor the deposit (join/useless-afterwards)", async () => {
  const { node, directory } = cluster();
  await node().deposit("claim", deposit, 1_000);
  const stored = directory.list("").map(({ name, bytes }) => name + Buffer.from(bytes).toString());
  expect(stored.join()).not.toMatch(/claim|certificate/);
  await expect(node(2).claim("claim")).rejects.toThrow("it belongs to an earlier cluster");
});

test("removing a member revokes its token (join/one-time)", async () => {
  const { node, members } = cluster();
  await node().deposit("claim", deposit, 1_000);
  members.delete(deposit.node);
  await expect(node().claim("claim")).rejects.toThrow("its member was removed");
});

test("a token ends with the permission of its creator (join/ends-with-creator)", async () => {
  const { node, directory, administrators } = cluster();
  await node().deposit("first", deposit, 1_000, "anna#1");
  expect(await node().claim("first")).toEqual(deposit);
  await node().deposit("second", deposit, 1_000, "anna#1");
  expect(directory.list("")).toHaveLength(2);
  administrators.clear();
  await expect(node().claim("second")).rejects.toThrow("may no longer add members");
});
