/** The console's tokens, on nodes that share their users and their secret. */
import { afterEach, expect, test } from "vitest";
import { memoryAccess, TEST_ADMIN_TOKEN } from "../../access/testing/memory-access.ts";
import { Member, StatusResponse } from "../../coordination/messages.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { Traffic } from "../request-metrics.ts";
import { callApi } from "../testing/json-client.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";
import { memoryKeyspace } from "../testing/memory-keyspace.ts";
import { RecentEvents } from "./recent-events.ts";

const originOf = (id: number): string => `http://127.0.0.1:74${id}0`;
const members = [1, 2, 3].map((id) => Member.make({ id: BigInt(id), clientUrls: [originOf(id)] }));
const servers: ProtocolServer[] = [];
afterEach(() => Promise.all(servers.splice(0).map((server) => server.close({ graceMs: 0 }))));

async function start(id: number) {
  const { authenticator } = memoryAccess({ guestAccess: "data" });
  const report = {
    ...{ id, name: "", cluster: "", version: "", invocation: "", traffic: new Traffic(), events: new RecentEvents(id) },
    ...{ status: async () => StatusResponse.make({}), members: async () => members },
    ...{ keys: () => 0, rowBytes: () => 0, fileBytes: async () => 0 },
  };
  const server = await openTestServer({
    coordination: memoryEtcd(),
    keyspace: memoryKeyspace(),
    authenticator,
    report,
  });
  servers.push(server);
  const call = async (path: string, token: string, body?: object) => {
    const headers = token === "" ? {} : { authorization: `Bearer ${token}` };
    const method = body === undefined ? "GET" : "POST";
    const { status, json } = await callApi(server.address, method, path, body && JSON.stringify(body), { headers });
    return { status, ...(json as { token: string; instance: string; admin: boolean; error: object }) };
  };
  return { server, authenticator, call, instance: (await call("node/instance", "")).instance };
}

test("authenticate/audience: a token is accepted by one process of one node, and only while it listens", async () => {
  const [one, two] = [await start(1), await start(2)];
  const { token } = await one.call("console/token", TEST_ADMIN_TOKEN, {});
  expect(await one.call("whoami", token)).toMatchObject({ status: 200, admin: true });
  const rejected = { status: 401, error: { reason: "other-instance" } };
  expect(await two.call("whoami", token)).toMatchObject(rejected);
  await one.server.close({ graceMs: 0 });
  const client = { address: "127.0.0.1", token, certificate: undefined, isForwarded: false };
  expect(() => one.authenticator.identifyNow(client, "http")).toThrow("has ended with a restart");
  expect(await (await start(1)).call("whoami", token)).toMatchObject(rejected);
});

test("console/token-ends-with-node: the holder of one node's port gets no token for another node", async () => {
  const [one, two] = [await start(1), await start(2)];
  const tokenAt = (origin: string) =>
    one.call("console/token", TEST_ADMIN_TOKEN, { node: { origin, instance: two.instance } });
  const { token } = await tokenAt(originOf(2));
  expect([(await two.call("whoami", token)).status, (await one.call("whoami", token)).status]).toEqual([200, 401]);
  expect([(await tokenAt(originOf(3))).status, (await tokenAt(originOf(4))).status]).toEqual([404, 404]);
});

test("a guest gets no token, and a narrowed token stays narrow", async () => {
  const { call } = await start(1);
  expect((await call("console/token", "", {})).status).toBe(403);
  const narrowed = await call("tokens/narrow", TEST_ADMIN_TOKEN, { ttlMs: 60_000, permissions: [] });
  const { token } = await call("console/token", narrowed.token, {});
  expect(await call("whoami", token)).toMatchObject({ status: 200, admin: false, cluster: [] });
});
