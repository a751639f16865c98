/** Decisions about principals, over a directory in memory. `server/access-matrix.test.ts` covers the protocols. */
import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { compareBytes, utf8 } from "../base/bytes.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { MapDirectory } from "../node/placement/testing/map-directory.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import type { Audit, AuditEvent } from "./audit/audit-log.ts";
import type { Client } from "./authenticator.ts";
import { Grants } from "./grants.ts";
import { ANONYMOUS, actionsOn, CLUSTER, GUEST, NODE, type Permission, type Resource } from "./principal.ts";
import { scramVerifier } from "./scram-verifier.ts";
import { memoryAccess, TEST_ADMIN_TOKEN } from "./testing/memory-access.ts";

const shop: Resource = { type: "database", name: "shop" };
const readShop: Permission = { actions: ["read"], resource: shop };
const useShop: Permission = { actions: ["read", "write"], resource: shop };
const origin = { protocol: "http", address: "192.0.2.1" } as const;
const clientWith = (more: Partial<Client>): Client => ({
  ...{ address: "127.0.0.1", token: undefined, certificate: undefined, isForwarded: false },
  ...more,
});
const UNAUTHENTICATED = expect.objectContaining({ code: "UNAUTHENTICATED" }) as Error;

describe("Grants.covers()", () => {
  test("grants/whole-resource: agrees with a check of each single key", async () => {
    const keys = [0, 1, 2, 3, 255].flatMap((a) => [[a], [a, 0], [a, 0, 0], [a, 1]]).map((one) => Uint8Array.from(one));
    const bound = fc.constantFrom(...keys.filter(({ length }) => length === 1));
    const range = fc
      .record({ from: bound, to: fc.option(bound, { nil: undefined }) })
      .filter(({ from, to }) => to === undefined || compareBytes(from, to) < 0);
    type Keys = { readonly key: Uint8Array } | { readonly from: Uint8Array; readonly to: Uint8Array | undefined };
    const has = (some: Keys, key: Uint8Array): boolean =>
      "key" in some
        ? compareBytes(some.key, key) === 0
        : compareBytes(some.from, key) <= 0 && (some.to === undefined || compareBytes(key, some.to) < 0);
    const some = fc.oneof(range, fc.record({ key: bound }));
    await fc.assert(
      fc.property(fc.array(some, { maxLength: 5 }), some, (granted, wanted) => {
        const grants = new Grants(granted.map((one) => ({ actions: ["read"], resource: { type: "etcd", ...one } })));
        const expected = keys.every((key) => !has(wanted, key) || granted.some((one) => has(one, key)));
        expect(grants.covers("read", { type: "etcd", ...wanted })).toBe(expected);
        expect(grants.covers("write", { type: "etcd", ...wanted })).toBe(false);
        expect(grants.covers("read", { type: "keyspace", ...wanted })).toBe(false);
      }),
      { seed: 1, numRuns: process.env["ALTHING_LONG"] === "1" ? 100_000 : 300 },
    );
  });

  test("finds the range of a key among many with common prefixes", async () => {
    const bytes = fc
      .array(fc.constantFrom(0, 1, 255), { minLength: 1, maxLength: 5 })
      .map((one) => Uint8Array.from(one));
    await fc.assert(
      fc.property(fc.array(bytes, { minLength: 10, maxLength: 40 }), bytes, (granted, key) => {
        const grants = new Grants(granted.map((one) => ({ actions: ["read"], resource: { type: "etcd", key: one } })));
        for (const one of [key, ...granted]) {
          const expected = granted.some((other) => compareBytes(other, one) === 0);
          expect(grants.covers("read", { type: "etcd", key: one })).toBe(expected);
        }
      }),
      { seed: 1, numRuns: process.env["ALTHING_LONG"] === "1" ? 100_000 : 100 },
    );
  });

  test("compares the name and the prefix, and a name does not cover all names", () => {
    const bucket = (name: string, prefix: string): Resource => ({ type: "bucket", name, prefix });
    const grants = new Grants([{ actions: ["read"], resource: bucket("photos", "ä/") }, readShop]);
    const wanted = [bucket("photos", "ä/a"), bucket("photos", ""), bucket("letters", "ä/"), bucket("*", "ä/"), shop];
    expect(wanted.map((one) => grants.covers("read", one))).toEqual([true, false, false, false, true]);
    expect(grants.covers("read", { type: "database", name: "*" })).toBe(false);
    expect(grants.covers("read", { type: "saga", name: "shop" })).toBe(false);
    expect(new Grants([{ actions: ["read"], resource: bucket("*", "") }]).covers("read", bucket("b", "c"))).toBe(true);
  });
});

describe("Authorizer", () => {
  test("access/default-deny: a new user and an anonymous client may do nothing, and a guest only use data", async () => {
    const { access, addUser } = memoryAccess();
    const { principal } = await addUser("anna");
    for (const who of [principal, ANONYMOUS]) expect(access.allow(who, "read", shop)).toBe(false);
    expect(actionsOn.cluster.filter((action) => access.allow(GUEST, action, CLUSTER))).toEqual(["monitor"]);
    expect(access.allow(GUEST, "submit", { type: "queue", name: "default" })).toBe(false);
    expect([GUEST, principal, NODE].map((who) => access.isAdministrator(who))).toEqual([false, false, true]);
    expect(() => access.require(ANONYMOUS, "read", shop, "read")).toThrow(UNAUTHENTICATED);
    expect(() => access.require(principal, "read", shop, "read")).toThrow(
      "anna lacks the permission read on the database shop",
    );
  });

  test("access/current-permissions, roles/removal-is-final: a later role or user of the same name inherits nothing", async () => {
    const { access, users, addUser } = memoryAccess();
    const { principal } = await addUser("anna");
    const mayRead = (): boolean => access.allow(principal, "read", shop);
    await users.roles.create({ name: "readers", permissions: [] });
    await users.change("anna", () => ({ roles: ["readers"] }));
    expect(mayRead()).toBe(false);
    await users.roles.change("readers", () => [readShop]);
    expect(mayRead()).toBe(true);
    await users.roles.remove("readers");
    await users.roles.create({ name: "readers", permissions: [readShop] });
    expect([mayRead(), users.user("anna")?.roles]).toEqual([false, []]);
    const owner = access.ownerOf(principal);
    await users.remove("anna");
    const later = await addUser("anna", readShop);
    expect([mayRead(), access.isAuthenticated(principal)]).toEqual([false, false]);
    expect(access.ownerOf(later.principal)).not.toBe(owner);
  });

  test("access/tokens-only-narrow: a derived token has the intersection, and ends with its issuer", async () => {
    const clock = new ManualClock();
    const { access, authenticator, users, addUser } = memoryAccess({ clock });
    const anna = await addUser("anna", useShop);
    const derive = (from: typeof NODE, ttlMs: number, ...permissions: Permission[]): typeof NODE =>
      authenticator.identifyNow(clientWith({ token: access.issueToken(from, { ttlMs, permissions }) }), "http");
    const reader = derive(anna.principal, 1_000, readShop, { actions: ["users"], resource: CLUSTER });
    const widened = derive(reader, 60_000, useShop);
    expect([access.allow(widened, "read", shop), access.allow(widened, "write", shop)]).toEqual([true, false]);
    expect(access.allow(reader, "users", CLUSTER)).toBe(false);
    expect(access.sessionOwnerOf(reader)).not.toBe(access.sessionOwnerOf(anna.principal));
    const job = access.resume(access.delegate(widened));
    await clock.advance(1_000);
    expect([access.allow(widened, "read", shop), access.allow(job, "read", shop)]).toEqual([false, true]);
    expect(access.allow(job, "write", shop)).toBe(false);
    await users.removeToken("anna", users.tokens("anna")[0]?.id ?? "");
    expect(access.allow(job, "read", shop)).toBe(false);
    expect(access.resume(utf8("garbage"))).toBe(ANONYMOUS);
  });

  test("access/revocation-notifies: once, when a used permission is lost or the token expires", async () => {
    const clock = new ManualClock();
    const { access, users, addUser } = memoryAccess({ clock });
    const { principal } = await addUser("anna", useShop);
    const ended: string[] = [];
    const watch = (name: string, action: "read" | "write", who = principal): (() => void) =>
      access.watch(
        who,
        () => access.allow(who, action, shop),
        () => ended.push(name),
      );
    watch("reader", "read");
    watch("writer", "write");
    watch("closed", "write")();
    watch("expiring", "read", { ...principal, expiresAtMs: clock.wallMs() + 5_000 });
    access.watchAll(principal, () => ended.push("transaction"));
    await users.change("anna", () => ({ permissions: [useShop, { actions: ["monitor"], resource: CLUSTER }] }));
    expect(ended).toEqual([]);
    await users.change("anna", () => ({ permissions: [readShop] }));
    expect(ended).toEqual(["writer", "transaction"]);
    await clock.advance(5_000);
    await users.remove("anna");
    expect(ended).toEqual(["writer", "transaction", "expiring", "reader"]);
  });
});

describe("Authenticator", () => {
  test("token/signed: rejects a token with any changed character, and one of another cluster", async () => {
    const { authenticator, addUser } = memoryAccess();
    const { token } = await addUser("anna", readShop);
    for (let i = 0; i < token.length - 1; i++) {
      const forged = token.slice(0, i) + (token[i] === "A" ? "B" : "A") + token.slice(i + 1);
      expect(authenticator.isToken(forged), `character ${i}`).toBe(false);
    }
    const other = memoryAccess({ clusterSecret: () => new Uint8Array(32).fill(1) });
    expect([authenticator.isToken(token), other.authenticator.isToken(token)]).toEqual([true, false]);
  });

  test("a restored cluster with another secret lists the old tokens as unusable", async () => {
    const directory = new MapDirectory();
    await memoryAccess({ directory }).addUser("anna");
    const restored = memoryAccess({ directory, clusterSecret: () => new Uint8Array(32).fill(1) });
    expect(restored.users.tokens("anna")).toMatchObject([{ isUsable: false }]);
  });

  test("authenticate/no-address, authenticate/no-fallback: only the setting makes a guest", async () => {
    const userOf = (node: ReturnType<typeof memoryAccess>, more: Partial<Client> = {}): string =>
      node.authenticator.identifyNow(clientWith(more), "http").user;
    expect(userOf(memoryAccess({ guestAccess: "none" }))).toBe("(anonymous)");
    const node = memoryAccess({ guestAccess: "data" });
    const clients = [{}, { isForwarded: true }, { address: "" }, { token: TEST_ADMIN_TOKEN }];
    expect(clients.map((one) => userOf(node, one))).toEqual(["(guest)", "(anonymous)", "(anonymous)", "(node)"]);
    expect(() => userOf(node, { token: `${TEST_ADMIN_TOKEN}x` })).toThrow(UNAUTHENTICATED);
    await node.users.setAuthEnabled(true);
    expect([userOf(node), node.access.allow(GUEST, "read", shop)]).toEqual(["(anonymous)", false]);
  });

  test("users/name-confers-nothing: a deleted user's certificate is not that of a later user", async () => {
    const { users, authenticator } = memoryAccess();
    const create = () => users.create({ name: "heir", isAdmin: false, permissions: [] });
    const identify = (issuedAtMs: number) => () =>
      authenticator.identifyNow(
        clientWith({ certificate: { commonName: "heir", expiresAtMs: 2 ** 50, issuedAtMs } }),
        "etcd",
      );
    const before = Date.now() - 1_000;
    await create();
    expect(identify(before)().user).toBe("heir");
    await users.remove("heir");
    await create();
    expect(identify(before)).toThrow("that of a deleted user");
    expect(identify(Date.now() + 1_000)().user).toBe("heir");
  });

  test("job-grants/end-with-job: a job's token ends with the job, and so do its streams", () => {
    const { access, authenticator } = memoryAccess();
    const token = access.issueToken(NODE, { ttlMs: 600_000, audience: access.openJob("j"), isLocal: true });
    const identify = () => authenticator.identifyNow(clientWith({ token }), "http");
    let isRevoked = false;
    access.watchAll(identify(), () => (isRevoked = true));
    expect(() => access.issueToken(identify(), { ttlMs: 1_000 })).toThrow("outlive the job");
    access.closeJob("j");
    expect(isRevoked).toBe(true);
    expect(identify).toThrow("has expired or was revoked");
  });

  test("a client certificate is its common name's user until it expires", async () => {
    const { authenticator, addUser } = memoryAccess();
    await addUser("anna");
    const userOf = (commonName: string, expiresAtMs = Date.now() + 3_600_000): string =>
      authenticator.identifyNow(clientWith({ certificate: { commonName, expiresAtMs } }), "etcd").user;
    expect(userOf("anna")).toBe("anna");
    for (const name of ["bo", "(node)", "(guest)", ""]) expect(() => userOf(name), name).toThrow(UNAUTHENTICATED);
    expect(() => userOf("anna", 1)).toThrow(UNAUTHENTICATED);
  });

  test("authenticate/unknown-user: the same error and the same work as a wrong password, on every node", async () => {
    const failures: string[] = [];
    const logins = { check: vi.fn(), succeeded: vi.fn(), failed: (_: unknown, why: string) => void failures.push(why) };
    const { authenticator, users, addUser } = memoryAccess({ audit: { record: vi.fn(), logins } });
    await users.create({ name: "anna", isAdmin: false, permissions: [], password: "right" });
    await addUser("bo");
    const derive = vi.spyOn(nodeKernels, "pbkdf2Sha256");
    const errors: string[] = [];
    for (const name of ["anna", "bo", "nobody"])
      errors.push(String(await authenticator.logIn(name, "wrong", origin).catch((error: unknown) => error)));
    const work = derive.mock.calls.map(([, salt, rounds]) => [salt.length, rounds]);
    derive.mockRestore();
    expect([new Set(errors).size, work]).toEqual([1, Array.from({ length: 3 }, () => [16, 4_096])]);
    expect(failures).toEqual(["wrong password", "the user has no password", "unknown user"]);
    const mockOf = (node: typeof authenticator, name: string): string => node.beginLogin(name, origin).verifier;
    expect(mockOf(memoryAccess().authenticator, "nobody")).toBe(mockOf(authenticator, "nobody"));
    expect(mockOf(authenticator, "unknown")).not.toBe(mockOf(authenticator, "nobody"));
    expect(() => authenticator.beginLogin("nobody", origin).finish(true)).toThrow(UNAUTHENTICATED);
  });

  test("stores a verifier as it is, and does not accept it as the password", async () => {
    const { authenticator, users } = memoryAccess();
    const password = await scramVerifier("right", { kernels: nodeKernels, salt: new Uint8Array(16) });
    await users.create({ name: "anna", isAdmin: false, permissions: [], password });
    expect((await authenticator.logIn("anna", "right", origin)).user).toBe("anna");
    await expect(authenticator.logIn("anna", password, origin)).rejects.toThrow(UNAUTHENTICATED);
  });

  test("records denials and the outcome of changes with the user and the address", async () => {
    const events: AuditEvent[] = [];
    const audit: Audit = {
      record: (event) => void events.push(event),
      logins: { check: vi.fn(), succeeded: vi.fn(), failed: vi.fn() },
    };
    const { access, users, addUser } = memoryAccess({ audit });
    const { principal } = await addUser("anna");
    access.denial(principal, "read", ["read", shop]);
    const event = { category: "permission", action: "user.remove", target: "bo" } as const;
    await expect(access.audited(principal, event, () => users.remove("bo"))).rejects.toThrow("no user bo");
    expect(events).toMatchObject([
      { action: "database.read", outcome: "denied", user: "anna", address: "192.0.2.1" },
      { ...event, outcome: "failure", user: "anna", details: { code: "NOT_FOUND" } },
    ]);
  });
});

describe("token/current-key", () => {
  test("a rotation ends all earlier tokens and their sessions, except those of this process", async () => {
    const { users, access, authenticator, addUser } = memoryAccess();
    const identify = (token: string) => authenticator.identifyNow(clientWith({ token }), "http");
    const anna = await addUser("anna", readShop);
    const [signed, local] = [false, true].map((isLocal) => access.issueToken(NODE, { ttlMs: 60_000, isLocal }));
    const unused = access.issueToken(anna.principal, { ttlMs: 60_000 });
    const revoked = vi.fn<() => void>();
    access.watch(identify(signed ?? ""), () => true, revoked);
    const job = access.resume(access.delegate(anna.principal));
    const { verifier } = authenticator.beginLogin("nobody", origin);
    await users.rotateTokenKey();
    expect(revoked).toHaveBeenCalledOnce();
    for (const token of [anna.token, unused, signed ?? ""]) expect(() => identify(token)).toThrow(UNAUTHENTICATED);
    for (const token of [local ?? "", TEST_ADMIN_TOKEN]) expect(identify(token).user).toBe("(node)");
    expect([access.allow(anna.principal, "read", shop), access.allow(job, "read", shop)]).toEqual([false, true]);
    expect(users.tokens("anna")).toMatchObject([{ isUsable: false }]);
    expect(authenticator.beginLogin("nobody", origin).verifier, "authenticate/unknown-user").toBe(verifier);
    expect((await addUser("bert")).principal.user).toBe("bert");
  });

  test("a request that was authenticated before a rotation gets no token of the new key", async () => {
    const { users, access, addUser } = memoryAccess();
    const { principal } = await addUser("anna", readShop);
    await users.rotateTokenKey();
    expect(() => access.issueToken(principal, { ttlMs: 60_000 })).toThrow(UNAUTHENTICATED);
  });

  test("the cluster secret and the version of the key do not suffice to sign a token", async () => {
    const [cluster, thief] = [memoryAccess(), memoryAccess()];
    const identify = (isLocal: boolean) => () => {
      const token = thief.access.issueToken(NODE, { ttlMs: 60_000, isLocal });
      return cluster.authenticator.identifyNow(clientWith({ token }), "http");
    };
    expect(identify(false)).not.toThrow();
    cluster.access.issueToken(NODE, { ttlMs: 1, isLocal: true });
    expect(identify(true)).toThrow(UNAUTHENTICATED);
    for (const { users } of [cluster, thief]) await users.rotateTokenKey();
    expect(identify(false)).toThrow(UNAUTHENTICATED);
  });

  test("a node that is behind catches up before it decides about a token of another key", async () => {
    const [ahead, behind] = [new MapDirectory(), new MapDirectory()];
    const [issuer, node] = [memoryAccess({ directory: ahead }), memoryAccess({ directory: behind })];
    await issuer.users.rotateTokenKey();
    await node.users.refresh();
    behind.refresh = async () => {
      await behind.update({ expect: [], changes: ahead.list("") });
    };
    const token = issuer.access.issueToken(NODE, { ttlMs: 60_000 });
    expect(node.authenticator.mayBeToken(token)).toBe(true);
    expect((await node.authenticator.identify(clientWith({ token }), "http")).user).toBe("(node)");
  });
});

test("join/ends-with-creator: an owner has neither a revoked permission, nor those of a later user of its name", async () => {
  const { access, users } = memoryAccess();
  const create = (name: string): Promise<void> => users.create({ name, isAdmin: false, permissions: [readShop] });
  await create("anna");
  const owner = access.ownerOf(access.principalOf("anna"));
  expect([access.allowOwner(owner, "read", shop), access.allowOwner(owner, "write", shop)]).toEqual([true, false]);
  await users.remove("anna");
  expect(access.allowOwner(owner, "read", shop)).toBe(false);
  await create("anna");
  expect(access.allowOwner(owner, "read", shop)).toBe(false);
});
