/** Users and access keys over HTTP, on the real store of users over a directory in memory. */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { CLUSTER } from "../../access/principal.ts";
import { memoryAccess, TEST_ADMIN_TOKEN } from "../../access/testing/memory-access.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { callApi, type JsonResponse } from "../testing/json-client.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";

const { users, authenticator } = memoryAccess({ guestAccess: "data" });
let keyspace: MemoryKeyspace;
let server: ProtocolServer;

/** An empty token sends no credentials. */
const call = (method: string, path: string, body: unknown, token: string): Promise<JsonResponse> => {
  const headers = token === "" ? {} : { authorization: `Bearer ${token}` };
  return callApi(server.address, method, path, body === undefined ? undefined : JSON.stringify(body), { headers });
};
const get = (path: string, token = TEST_ADMIN_TOKEN): Promise<JsonResponse> => call("GET", path, undefined, token);
const post = (path: string, body: unknown = {}, token = TEST_ADMIN_TOKEN): Promise<JsonResponse> =>
  call("POST", path, body, token);
const tokenIn = ({ json }: JsonResponse): string => (json as { readonly token: string }).token;

beforeAll(async () => {
  keyspace = memoryKeyspace();
  server = await openTestServer({ coordination: memoryEtcd(), keyspace, authenticator });
});

afterAll(async () => {
  users.close();
  await server.close({ graceMs: 0 });
  await keyspace.close();
});

test.each([
  ["users", { name: "successor", admin: true }],
  ["users/demoted/grant", { admin: true }],
  ["users/stays/password", { password: "secret" }],
])("access/current-before-changing: a demotion that the node has not seen yet prevents POST %s", async (path, body) => {
  for (const name of ["stays", "demoted"]) await post("users", { name, admin: true });
  const token = tokenIn(await post("users/demoted/tokens"));
  vi.spyOn(users, "refresh").mockImplementationOnce(async () => {
    await post("users/demoted/revoke", { admin: true });
  });
  expect((await post(path, body, token)).status).toBe(403);
  for (const name of ["demoted", "stays"]) await users.remove(name);
});

test("the life of a user: created, given permissions and keys, shown, removed", async () => {
  const photos = { actions: ["read", "list"], resource: "bucket:photos" };
  expect(await post("users", { name: "anna@home", password: "secret" })).toEqual({
    status: 200,
    json: { name: "anna@home" },
  });
  expect((await post("users", { name: "anna@home" })).status).toBe(412);
  expect((await post("users/anna%40home/grant", { permissions: [photos] })).json).toEqual({
    name: "anna@home",
    admin: false,
    roles: [],
    tokens: [],
    permissions: [photos],
    password: true,
    accessKeys: [],
  });
  const key = (await post("users/anna@home/access-keys")).json as { readonly id: string; readonly secret: string };
  expect(users.accessKey(key.id)).toEqual({ ...key, user: "anna@home" });
  await post("users/anna@home/access-keys", { id: "mine", secret: "chosen-secret" });
  const shown = await get("users/anna@home");
  expect(shown.json).toEqual({
    name: "anna@home",
    admin: false,
    roles: [],
    tokens: [],
    permissions: [photos],
    password: true,
    accessKeys: [
      { id: key.id, usable: true },
      { id: "mine", usable: true },
    ],
  });
  expect(JSON.stringify(shown.json)).not.toMatch(/secret|SCRAM/); // user-api/secret-shown-once
  expect((await post("access-keys/mine/remove")).status).toBe(200);
  expect((await post("users/anna@home/revoke", { permissions: [{ ...photos, resource: "bucket:*" }] })).status).toBe(
    404,
  );
  expect((await post("users/anna@home/revoke", { permissions: [photos] })).json).toMatchObject({ permissions: [] });
  expect((await post("users/anna@home/grant", { admin: true })).json).toMatchObject({ admin: true });
  expect((await post("users/anna@home/revoke", { admin: true })).json).toMatchObject({ admin: false });
  const before = users.passwordVerifier("anna@home");
  expect((await post("users/anna@home/password", { password: "another" })).status).toBe(200);
  expect(users.passwordVerifier("anna@home")).not.toBe(before);
  expect((await post("users/anna@home/remove")).status).toBe(200);
  expect((await get("users/anna@home")).status).toBe(404);
  expect(users.accessKey(key.id)).toBeUndefined();
});

test("permissions for one resource are merged, and a revocation reaches all that are stored", async () => {
  const [backup, operate] = ["backup", "operate"].map((action) => ({ actions: [action], resource: "cluster" }));
  const merged = { permissions: [{ actions: expect.arrayContaining(["backup", "operate"]), resource: "cluster" }] };
  for (const kind of ["users", "roles"]) {
    await post(kind, { name: "twice", permissions: [backup, operate] });
    expect((await get(`${kind}/twice`)).json).toMatchObject(merged);
    expect((await post(`${kind}/twice/revoke`, { permissions: [operate] })).json).toMatchObject({
      permissions: [backup],
    });
    await post(`${kind}/twice/remove`);
  }
  const stored = (["backup", "operate", "operate"] as const).map((one) => ({ actions: [one], resource: CLUSTER }));
  await users.create({ name: "stored", isAdmin: false, permissions: stored });
  expect((await post("users/stored/revoke", { permissions: [operate] })).json).toMatchObject({ permissions: [backup] });
  await users.remove("stored");
});

test("lists the users page by page", async () => {
  for (const name of ["a", "b", "c"]) await post("users", { name });
  const user = (name: string): unknown => ({
    name,
    admin: false,
    permissions: [],
    roles: [],
    password: false,
    accessKeys: [],
    tokens: [],
  });
  expect((await get("users?limit=2")).json).toEqual({ users: [user("a"), user("b")], more: true });
  expect((await get("users?limit=2&after=b")).json).toEqual({ users: [user("c")], more: false });
});

test.each([
  ["users", { name: "x", admn: true }],
  ["users", { name: "x", permissions: [{ actions: ["fly"], resource: "bucket:bbb" }] }],
  ["users", { name: "x", permissions: [{ actions: ["read"], resource: "table:t" }] }],
  ["users", { name: "x", permissions: [{ actions: ["read"], resource: "etcd:b..a" }] }],
  ["roles", { name: "a/b" }],
  ["users/a/grant", {}],
  ["users/a/access-keys", { id: "only-an-id" }],
  ["users/%zz/remove", {}],
])("rejects POST %s with %j", async (path, body) => {
  expect((await post(path, body)).json).toMatchObject({ error: { code: "REQUEST_INVALID" } });
});

test("http-access/rule-first: a guest may use data, but may not even see the users", async () => {
  const responses = [await get("users", ""), await post("users", { name: "mallory", admin: true }, "")];
  expect(responses.map(({ status }) => status)).toEqual([403, 403]);
  expect(users.user("mallory")).toBeUndefined();
  expect((await get("tablets", "")).status).toBe(200);
  expect((await get("tablets", "alt_wrong")).status).toBe(401); // authenticate/no-fallback
  expect((await post("tokens/narrow", { ttlMs: 1_000, permissions: [] }, "")).status).toBe(403);
});

test("a role gives its permissions to its users until it is revoked or removed", async () => {
  await post("roles", { name: "watchers", permissions: [{ actions: ["monitor"], resource: "cluster" }] });
  await post("users", { name: "olga", roles: ["watchers"] });
  const token = tokenIn(await post("users/olga/tokens"));
  const status = async (): Promise<number> => (await get("tablets", token)).status;
  expect([await status(), (await get("roles/watchers", token)).status]).toEqual([200, 200]);
  await post("users/olga/revoke", { roles: ["watchers"] });
  expect([await status(), (await post("users/olga/revoke", { roles: ["watchers"] })).status]).toEqual([403, 404]);
  await post("users/olga/grant", { roles: ["watchers"] });
  expect(await status()).toBe(200);
  await post("roles/watchers/remove");
  expect([await status(), (await post("users/olga/grant", { roles: ["watchers"] })).status]).toEqual([403, 404]);
});

test("user-api/self-service: a login manages its user's own credentials, and a token cannot", async () => {
  await post("users", { name: "sam", password: "pässword" });
  const wrong = await post("login", { name: "sam", password: "password" }, "");
  expect(wrong.status).toBe(401);
  expect(await post("login", { name: "nobody", password: "password" }, "")).toEqual(wrong);
  const login = tokenIn(await post("login", { name: "sam", password: "pässword" }, ""));
  expect((await get("whoami", login)).json).toMatchObject({ user: "sam", credential: "password", admin: false });
  const proof = { currentPassword: "pässword" };
  const created = await post("users/sam/tokens", { description: "CI", ...proof }, login);
  const narrowed = tokenIn(await post("tokens/narrow", { ttlMs: 60_000, permissions: [] }, login));
  for (const path of ["tokens", "access-keys", "password"]) {
    const body = path === "password" ? { password: "mine" } : {};
    // user-api/current-password
    expect((await post(`users/sam/${path}`, body, login)).json, path).toMatchObject({
      error: { code: "ACCESS_DENIED", reason: "password-required" },
    });
    expect((await post(`users/sam/${path}`, { ...body, currentPassword: "password" }, login)).status, path).toBe(401);
    for (const token of [tokenIn(created), narrowed])
      expect((await post(`users/sam/${path}`, { ...body, ...proof }, token)).status, path).toBe(403);
    expect((await post(`users/a/${path}`, { ...body, ...proof }, login)).status, path).toBe(403);
  }
  expect(JSON.stringify((await get("users/sam", login)).json)).not.toContain(tokenIn(created));
  expect((await get("users/sam")).json).toMatchObject({ accessKeys: [], tokens: [{ description: "CI" }] });
  expect((await post("users/sam/password", { password: "another", ...proof }, login)).status).toBe(200);
  const statuses = [login, narrowed, tokenIn(created)].map(async (token) => (await get("whoami", token)).status);
  expect(await Promise.all(statuses)).toEqual([401, 401, 200]);
});

test("a login that is revoked while its password is checked creates no token", async () => {
  await post("users", { name: "ute", password: "secret" });
  const login = tokenIn(await post("login", { name: "ute", password: "secret" }, ""));
  const logIn = authenticator.logIn.bind(authenticator);
  using _spy = vi.spyOn(authenticator, "logIn").mockImplementation(async (...args) => {
    const principal = await logIn(...args);
    await users.rotateTokenKey();
    return principal;
  });
  expect((await post("users/ute/tokens", { currentPassword: "secret" }, login)).status).toBe(401);
  expect(users.tokens("ute")).toEqual([]);
});

test("a narrowed token reads neither its user's entry nor that user's roles", async () => {
  await post("roles", { name: "staff" });
  await post("users", { name: "tia", roles: ["staff"] });
  const whole = tokenIn(await post("users/tia/tokens"));
  const narrowed = tokenIn(await post("users/tia/tokens", { permissions: [] }));
  const statusesOf = async (token: string): Promise<readonly number[]> => {
    const etcd = (path: string, body: object): Promise<Response> => {
      const init = { method: "POST", headers: { authorization: token }, body: JSON.stringify(body) };
      return fetch(`http://${server.address}/v3/auth/${path}`, init);
    };
    const requests = [get("users/tia", token), get("roles/staff", token)];
    const all = [...requests, etcd("user/get", { name: "tia" }), etcd("role/get", { role: "staff" })];
    return (await Promise.all(all)).map(({ status }) => status);
  };
  expect(await statusesOf(whole)).toEqual([200, 200, 200, 200]);
  expect(await statusesOf(narrowed)).toEqual([403, 403, 403, 403]);
});
