/** What a node tells the console about its user's permissions, in `main` and in a branch. */
import { afterAll, beforeAll, expect, test } from "vitest";
import type { AccessCheck } from "../../api/console-access.ts";
import { type Account, permissionsOf, SecuredNode } from "../../server/testing/secured-node.ts";

let node: SecuredNode;
let anna: Account;

const send = async (token: string, path: string, body?: object): Promise<Record<string, unknown>> => {
  const init = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
  const response = await node.fetch({ name: "", token }, path, init);
  return { status: response.status, ...((await response.json()) as object) };
};

beforeAll(async () => {
  node = await SecuredNode.open();
  const granted = ["read etcd:/app/*", "write bucket:aaa/in/", "signal saga:order", "connect branch:pr"];
  anna = await node.addUser("anna", ...granted);
  await node.administer("files/create-bucket", { bucket: "aaa" });
  for (const name of ["pr", "other"]) await node.administer(`branches/${name}/create`, {});
});
afterAll(() => node.close());

test("each check is answered as the request itself would be", async () => {
  const cases: readonly (readonly [AccessCheck, boolean])[] = [
    [{ action: "read", type: "etcd", name: "/app/a" }, true],
    [{ action: "read", type: "etcd", name: "/b" }, false],
    [{ action: "read", type: "etcd" }, true],
    [{ action: "write", type: "etcd" }, false],
    [{ action: "write", type: "bucket", name: "aaa/in/" }, true],
    [{ action: "write", type: "bucket", name: "aaa/" }, false],
    [{ action: "write", type: "bucket", name: "missing/in/" }, false],
    [{ action: "write", type: "bucket", name: "" }, false],
    [{ action: "signal", type: "saga", name: "default/order" }, true],
    [{ action: "signal", type: "saga", name: "shop/order" }, false],
    [{ action: "connect", type: "database", name: "althing" }, false],
  ];
  const response = await send(anna.token, "console/allowed", { checks: cases.map(([check]) => check) });
  expect(response).toEqual({ status: 200, allowed: cases.map(([, isAllowed]) => isAllowed) });
});

test("a narrowed token lists only the permissions that it can use", async () => {
  const permissions = permissionsOf(["read,write etcd:/app/a/*", "read database:*"]);
  const { token } = await send(anna.token, "tokens/narrow", { ttlMs: 60_000, permissions });
  const listed = await send(String(token), "console/permissions");
  expect(listed["permissions"]).toEqual([{ actions: ["read"], resource: "etcd:/app/a/*" }]);
});

test("a listing of keys has only those that the user may read, and counts no deleted ones", async () => {
  const etcd = (path: string, body: object): Promise<Response> =>
    fetch(`${node.endpoint}/v3/kv/${path}`, {
      ...{ method: "POST", headers: { authorization: node.root.token } },
      body: JSON.stringify(body),
    });
  const keys = ["/app/a", "/app/b", "/apple", "/b/c", "/b/d", "k", "l", "m", "n", "z/1"];
  for (const key of [...keys, "/app/b"]) await etcd("put", { key: btoa(key) });
  await etcd("deleterange", { key: btoa("/app/b") });
  const { token } = await node.addUser(
    "ben",
    "read etcd:/app/*",
    "read etcd:/app/a*",
    "read etcd:/b/c",
    "read etcd:l..n",
    "write etcd:z/*",
  );
  const namesIn = async (prefix: string): Promise<unknown> => {
    const { rows, status } = await send(token, `console/keys?prefix=${prefix}`);
    return (rows as { readonly name: string }[] | undefined)?.map(({ name }) => name) ?? status;
  };
  expect(await Promise.all(["", "/", "/app/", "/b/", "z/"].map(namesIn))).toEqual([
    ["/", "l", "m"],
    ["/app/", "/b/"],
    ["/app/a"],
    ["/b/c"],
    403,
  ]);
  expect(await send(token, "console/keys?limit=2")).toMatchObject({ next: "m", total: null });
  expect(await send(node.root.token, "console/keys")).toMatchObject({ total: keys.length - 1 });
});

test("the console's token enters the branches that its user may connect to", async () => {
  const token = String((await send(anna.token, "console/token", {}))["token"]);
  expect(await send(`${token}~pr`, "whoami")).toMatchObject({ status: 200, user: "anna" });
  expect(await send(`${token}~other`, "whoami")).toMatchObject({ status: 403, error: { reason: "no-entry" } });
});

test("the token of a link to a file of main enters no branch", async () => {
  await node.fetch(node.root, "files/aaa/file", { method: "PUT", body: "main" });
  const { token } = await node.administer("files/link", { path: "aaa/file", ttlMs: 60_000 });
  expect(await send(`${String(token)}~pr`, "whoami")).toMatchObject({ status: 401 });
});
