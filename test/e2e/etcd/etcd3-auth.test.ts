/**
 * The npm client `etcd3`, unmodified, with users and roles on three nodes. Each step uses another node than the one
 * before it. `test/README.md` describes how to run that package's own authentication tests.
 */
import { once } from "node:events";
import {
  Etcd3,
  EtcdAuthenticationFailedError,
  EtcdPermissionDeniedError,
  EtcdRoleExistsError,
  EtcdRoleNotFoundError,
  EtcdRoleNotGrantedError,
  EtcdUserExistsError,
  EtcdUserNotFoundError,
} from "etcd3";
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

const PASSWORD = "pässword";
let cluster: Cluster;
const clients: Etcd3[] = [];

function open(node: number, username?: string, password = PASSWORD): Etcd3 {
  const auth = username === undefined ? {} : { auth: { username, password } };
  const client = new Etcd3({ hosts: cluster.node(node).endpoint, ...auth });
  clients.push(client);
  return client;
}

beforeAll(async () => {
  cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  const guest = open(1);
  await (await guest.user("root").create(PASSWORD)).addRole("root");
  await guest.auth.authEnable();
});
afterAll(async () => {
  for (const client of clients) client.close();
  await cluster?.close();
});

test("users, roles and permissions are managed, and each error has the client's class", async () => {
  const [one, two, three] = [open(1, "root"), open(2, "root"), open(3, "root")];
  const grant = { permission: "Readwrite", range: one.range({ prefix: "shop/ä" }) } as const;
  await one.role("clerk").create();
  await two.role("clerk").grant(grant);
  expect(await three.role("clerk").permissions()).toEqual([grant]);
  await one.user("anna").create(PASSWORD);
  await expect(two.user("anna").removeRole("clerk")).rejects.toThrow(EtcdRoleNotGrantedError);
  await three.user("anna").addRole("clerk");
  expect((await one.user("anna").roles()).map(({ name }) => name)).toEqual(["clerk"]);
  await expect(two.role("clerk").create()).rejects.toThrow(EtcdRoleExistsError);
  await expect(three.user("anna").create("other")).rejects.toThrow(EtcdUserExistsError);
  await expect(one.user("anna").addRole("none")).rejects.toThrow(EtcdRoleNotFoundError);
  await expect(two.user("none").delete()).rejects.toThrow(EtcdUserNotFoundError);
});

test("a user has only the keys of the role, and the client logs in again when its token has ended", async () => {
  const anna = open(2, "anna");
  await anna.put("shop/ä1").value("1");
  await expect(anna.get("secret").string()).rejects.toThrow(EtcdPermissionDeniedError);
  await expect(anna.watch().key("secret").create()).rejects.toThrow(EtcdPermissionDeniedError);
  await expect(open(3, "anna", "wrong").get("shop/ä1").string()).rejects.toThrow(EtcdAuthenticationFailedError);
  await open(2, "root").user("anna").setPassword(PASSWORD);
  expect(await anna.get("shop/ä1").string()).toBe("1");
});

test("a revocation on one node ends a watcher and a SQL session on the others", async () => {
  const root = open(1, "root");
  const { token } = await root.auth.authenticate({ name: "root", password: PASSWORD });
  const body = JSON.stringify({ permissions: [{ actions: ["connect"], resource: "database:althing" }] });
  const init = { method: "POST", headers: { authorization: token }, body };
  expect((await fetch(`http://${cluster.node(1).endpoint}/_althing/v1/roles/clerk/grant`, init)).status).toBe(200);
  const watcher = await open(2, "anna").watch().key("shop/ä1").create();
  const { host, clientPort: port } = cluster.node(3).plan;
  const session = new pg.Client({ host, port, user: "anna", password: PASSWORD, database: "althing" });
  await session.on("error", () => undefined).connect();
  const ended = Promise.all([once(watcher, "error"), once(session, "error")]);
  await root.user("anna").removeRole("clerk");
  expect(await ended).toMatchObject([[expect.any(EtcdPermissionDeniedError)], [{ code: "57P01" }]]);
});
