/** Decisions on a node that has not applied the latest changes of users yet. */
import { expect, onTestFinished, test } from "vitest";
import { ALL_ETCD_KEYS } from "../../access/principal.ts";
import { type MemoryAccess, memoryAccess } from "../../access/testing/memory-access.ts";
import { MapDirectory } from "../../node/tablets/testing/map-directory.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";

async function statusOfPut({ authenticator }: MemoryAccess, token?: string): Promise<number> {
  const server = await openTestServer({ coordination: memoryEtcd(), authenticator });
  onTestFinished(() => server.close({ graceMs: 0 }));
  const headers = token === undefined ? {} : { authorization: token };
  const body = JSON.stringify({ key: btoa("a") });
  return (await fetch(`http://${server.address}/v3/kv/put`, { method: "POST", headers, body })).status;
}

test("access/current-before-deciding: a node that starts behind does not admit a guest after `auth enable`", async () => {
  const directory = new MapDirectory();
  directory.refresh = () => new Promise(() => undefined); // the node's own attempt to catch up is still waiting
  const node = memoryAccess({ directory });
  directory.refresh = () => node.users.setAuthEnabled(true);
  expect(await statusOfPut(node)).toBe(400);
});

test("access/current-before-deciding: a permission that another node has just granted is not denied", async () => {
  const directory = new MapDirectory();
  const node = memoryAccess({ directory });
  const { token } = await node.addUser("anna");
  expect(await statusOfPut(node, token)).toBe(403);
  directory.refresh = async () => {
    directory.refresh = () => Promise.resolve();
    await node.users.change("anna", () => ({ permissions: [{ actions: ["write"], resource: ALL_ETCD_KEYS }] }));
  };
  expect(await statusOfPut(node, token)).toBe(200);
});
