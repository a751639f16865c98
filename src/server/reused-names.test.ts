/** A user does not inherit what a deleted user of the same name has left open. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Account, permissionsOf, SecuredNode } from "./testing/secured-node.ts";

const GRANTS = ["all bucket:box", "connect,read database:althing"];
let node: SecuredNode;

beforeAll(async () => {
  node = await SecuredNode.open();
  await node.administer("files/create-bucket", { bucket: "box" });
});
afterAll(() => node.close());

async function successorOf({ name }: Account): Promise<Account> {
  await node.administer(`users/${name}/remove`, {});
  return await node.addUser(name, ...GRANTS);
}

test("replay/own-session: the session of a mount", async () => {
  const anna = await node.addUser("anna", ...GRANTS);
  const { session } = (await node.post(anna, "inodes/open-session", { bucket: "box", client: "laptop" })).json;
  const request = { bucket: "box", session };
  expect((await node.post(anna, "inodes/heartbeat", { ...request, beat: 1 })).status).toBe(200);
  const successor = await successorOf(anna);
  expect((await node.post(successor, "inodes/heartbeat", { ...request, beat: 2 })).status).toBe(403);
  expect((await node.post(successor, "inodes/end-session", request)).status).toBe(403);
  expect(await (await node.fetch(node.root, "file-sessions")).json()).toMatchObject({ sessions: [{ user: "anna" }] });
});

test("held-snapshot/owned: a held snapshot", async () => {
  const ben = await node.addUser("ben", ...GRANTS);
  const { json } = await node.post(ben, "tokens/narrow", { ttlMs: 60_000, permissions: permissionsOf(GRANTS) });
  const task = { ...ben, token: String(json["token"]) };
  expect((await node.post(task, "snapshots/hold", { id: "one", input: "table:t" })).status).toBe(200);
  expect((await node.post(ben, "snapshots/heartbeat", { id: "one", beat: 1 })).status).toBe(200);
  expect((await node.post(await successorOf(ben), "snapshots/release", { id: "one" })).status).toBe(403);
});
