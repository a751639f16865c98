/** Decisions on a node that has not applied the latest changes of users yet. */
import { expect, onTestFinished, test } from "vitest";
import { ALL_ETCD_KEYS } from "../../access/principal.ts";
import { type MemoryAccess, memoryAccess } from "../../access/testing/memory-access.ts";
import { WatchResponse } from "../../coordination/messages.ts";
import { MapDirectory } from "../../node/placement/testing/map-directory.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";

async function statusOfPut({ authenticator }: MemoryAccess, token?: string): Promise<number> {
  const server = await openTestServer({ coordination: memoryEtcd(), authenticator });
  onTestFinished(() => server.close({ graceMs: 0 }));
  const headers = token === undefined ? {} : { authorization: token };
  const body = JSON.stringify({ key: btoa("a") });
  return (await fetch(`http://${server.address}/v3/kv/put`, { method: "POST", headers, body })).status;
}

/** Returns the first line of the stream's response. */
async function firstLine({ authenticator }: MemoryAccess, token: string, path: string, body: object): Promise<string> {
  const coordination = memoryEtcd();
  const open: typeof coordination.watches.open = (listener) => {
    const stream = coordination.watches.open(listener);
    const isAllowed = (): boolean => listener.mayWatch?.({ type: "one", name: "a" }) === true;
    const deny = (): void => listener.onResponse(WatchResponse.make({ canceled: true }));
    return { ...stream, request: (request) => (isAllowed() ? stream.request(request) : deny()) };
  };
  const server = await openTestServer({ coordination: { ...coordination, watches: { open } }, authenticator });
  onTestFinished(() => server.close({ graceMs: 0 }));
  const init = { method: "POST", headers: { authorization: token }, body: JSON.stringify(body) };
  const reader = (await fetch(`http://${server.address}/v3/${path}`, init)).body?.getReader();
  return Buffer.from((await reader?.read())?.value ?? []).toString();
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

test.each([
  ["watch", { create_request: { key: btoa("a") } }, '"canceled":true', '"created":true'],
  ["election/observe", { name: btoa("a") }, "permission denied", '"result"'],
])("access/current-before-deciding: nor is it denied to the stream %s", async (path, body, denied, allowed) => {
  const directory = new MapDirectory();
  const node = memoryAccess({ directory });
  const { token } = await node.addUser("anna");
  expect(await firstLine(node, token, path, body)).toContain(denied);
  directory.refresh = async () => {
    directory.refresh = () => Promise.resolve();
    await node.users.change("anna", () => ({ permissions: [{ actions: ["read"], resource: ALL_ETCD_KEYS }] }));
  };
  expect(await firstLine(node, token, path, body)).toContain(allowed);
});

test("access/current-before-deciding: a stream accepts a token that another node has just created", async () => {
  const [ahead, directory] = [new MapDirectory(), new MapDirectory()];
  const { token } = await memoryAccess({ directory: ahead }).addUser("anna", {
    actions: ["read"],
    resource: ALL_ETCD_KEYS,
  });
  const node = memoryAccess({ directory, guestAccess: "none" });
  await node.users.refresh();
  directory.refresh = async () => {
    await directory.update({ expect: [], changes: ahead.list("") });
  };
  expect(await firstLine(node, token, "watch", { create_request: { key: btoa("a") } })).toContain('"created":true');
});
