/** Users over a directory in memory. `test/sim/users.test.ts` runs them on a cluster with faults. */
import { afterEach, describe, expect, test } from "vitest";
import { fromUtf8 } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { MapDirectory } from "../node/placement/testing/map-directory.ts";
import { fakeRandom } from "../sim/testing/fake-ports.ts";
import { ManualClock, settle } from "../sim/testing/manual-clock.ts";
import { labelOf } from "./former-users.ts";
import { withoutPermission, withPermission } from "./permissions.ts";
import { NODE, type Permission, type Resource } from "./principal.ts";
import { defaultSqlAttributes } from "./sql-roles.ts";
import { StoredUsers, type StoredUsersOptions } from "./stored-users.ts";
import { USER_KEYS_MAX } from "./user-rows.ts";
import type { User } from "./users.ts";

const open: StoredUsers[] = [];
afterEach(() => {
  for (const users of open.splice(0)) users.close();
});

let seed = 1;
function usersOf(directory: MapDirectory, more: Partial<StoredUsersOptions> = {}): StoredUsers {
  const ports = { clock: new ManualClock(), kernels: nodeKernels, random: fakeRandom(seed++) };
  const users = new StoredUsers({ directory, ports, clusterSecret: () => new Uint8Array(32).fill(7), ...more });
  open.push(users);
  return users;
}

/** Updates take effect after a delay, as in a cluster: a caller that plans one meanwhile has read the old entries. */
function slowDirectory(): MapDirectory {
  const directory = new MapDirectory();
  const update = directory.update.bind(directory);
  directory.update = async (change) => {
    await settle();
    return await update(change);
  };
  return directory;
}

const bucketOf = (name: string, prefix = "2024/"): Resource => ({ type: "bucket", name, prefix });
const photos: Permission = { actions: ["read", "list"], resource: bucketOf("photos") };
const anna: User = { name: "anna", isAdmin: false, permissions: [photos], roles: [] };
const ending = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "done",
    (error: unknown) => (error instanceof AlthingError ? error.code : String(error)),
  );

describe("StoredUsers", () => {
  test("users/bounded-memory: no label repeats, however many names are forgotten", async () => {
    const [users, random, labels] = [usersOf(new MapDirectory()), fakeRandom(1), new Map<string, string>()];
    const seen = new Set<string>();
    for (let step = 0; step < 1_500; step++) {
      const name = `user-${random.below(200)}`;
      if (labels.has(name)) expect(labelOf(name, users.former(name))).toBe(labels.get(name));
      if (labels.delete(name)) await users.remove(name);
      else {
        await users.create({ name, isAdmin: false, permissions: [] });
        const label = labelOf(name, users.former(name));
        expect(seen).not.toContain(label);
        seen.add(label);
        labels.set(name, label);
      }
    }
  });

  test("users/last-administrator: of two administrators who remove each other, one stays", async () => {
    const users = usersOf(slowDirectory());
    for (const name of ["a", "b"]) await users.create({ name, isAdmin: true, permissions: [] });
    const by = { ...NODE, user: "a", credential: { type: "password", serial: 1 } } as const;
    expect(await Promise.all(["a", "b"].map((name) => ending(users.remove(name, by))))).toEqual(["done", "CONFLICT"]);
    expect(await ending(users.change("b", () => ({ isAdmin: false }), by))).toBe("CONFLICT");
    expect(await ending(users.remove("b", NODE))).toBe("done");
  });

  test("rejects a name whose OID a SQL role has", async () => {
    const users = usersOf(new MapDirectory());
    await users.create({ ...anna, name: "tenant_3523" });
    for (const name of ["tenant_25284", "pg_read_all_data"])
      await expect(users.create({ ...anna, name })).rejects.toThrow("the same OID");
  });

  test("users/no-inherited-privileges: only the tombstones of names in catalogs accumulate", async () => {
    const directory = new MapDirectory();
    const users = usersOf(directory);
    users.sqlNames = () => Promise.resolve(new Map([["anna", "shop"]]));
    for (const name of ["anna", "u0", ...Array.from({ length: 300 }, (_, i) => `u${i}`)]) {
      await users.create({ ...anna, name });
      await users.remove(name);
    }
    expect(directory.list("").length).toBeLessThan(256);
    await expect(users.create(anna)).rejects.toThrow("privileges in the database shop");
  });

  test("keeps users, their permissions and their passwords; another node sees them", async () => {
    const directory = new MapDirectory();
    const [here, there] = [usersOf(directory), usersOf(directory)];
    await here.create({ ...anna, password: "secret" });
    await here.create({ name: "bo", isAdmin: true, permissions: [] });
    expect(there.list()).toEqual([anna, { name: "bo", isAdmin: true, permissions: [], roles: [] }]);
    expect(there.passwordVerifier("anna")).toMatch(/^SCRAM-SHA-256\$4096:/);
    expect(there.passwordVerifier("bo")).toBeUndefined();
    const before = there.passwordVerifier("anna");
    await there.setPassword("anna", "another");
    expect(here.passwordVerifier("anna")).not.toBe(before);
    await there.change("anna", (user) => ({ isAdmin: true, permissions: user.permissions }));
    expect(here.user("anna")).toEqual({ ...anna, isAdmin: true });
    expect(await ending(here.create(anna))).toBe("ALREADY_EXISTS");
    await here.remove("anna");
    expect([there.user("anna"), await ending(there.remove("anna"))]).toEqual([undefined, "NOT_FOUND"]);
  });

  test("lists page by page", async () => {
    const users = usersOf(new MapDirectory());
    for (const name of ["a", "b", "b.1", "c"]) await users.create({ name, isAdmin: false, permissions: [] });
    const seen: string[] = [];
    for (let after: string | undefined; ; after = seen.at(-1)) {
      const page = users.list({ after, limit: 1 });
      if (page.length === 0) break;
      seen.push(...page.map(({ name }) => name));
    }
    expect(seen).toEqual(["a", "b", "b.1", "c"]);
  });

  test("makes access keys whose secrets are nowhere in the directory", async () => {
    const directory = new MapDirectory();
    const users = usersOf(directory);
    await users.create(anna);
    const key = await users.createKey("anna");
    expect(key).toEqual({
      id: expect.stringMatching(/^AL[A-Z2-7]{18}$/),
      secret: expect.stringMatching(/^\w{40}$/),
      user: "anna",
    });
    const given = await users.createKey("anna", { id: "chosen", secret: "chosen-secret" });
    expect(usersOf(directory).accessKey(key.id)).toEqual(key);
    expect(users.accessKey("chosen")).toEqual(given);
    expect(users.accessKeys("anna")).toEqual([key, given].map(({ id }) => ({ id, user: "anna" })));
    const stored = directory
      .list("")
      .map(({ bytes }) => fromUtf8(bytes))
      .join();
    expect([key.secret, "chosen-secret"].some((secret) => stored.includes(secret))).toBe(false);
    await users.removeKey(key.id);
    expect([users.accessKey(key.id), users.accessKeys("anna").length]).toEqual([undefined, 1]);
    expect(await ending(users.createKey("anna", { id: "chosen", secret: "another-secret" }))).toBe("ALREADY_EXISTS");
    expect(await ending(users.removeKey("none"))).toBe("NOT_FOUND");
  });

  test("secret-box/needs-cluster-secret, secret-box/bound-to-owner: a secret is read only with the cluster's secret, and only for its own key and user", async () => {
    const directory = new MapDirectory();
    const users = usersOf(directory);
    await users.create({ name: "bo", isAdmin: true, permissions: [] });
    await users.create(anna);
    await users.createKey("bo", { id: "of-bo", secret: "secret-of-bo" });
    await users.createKey("anna", { id: "of-anna", secret: "secret-of-anna" });
    expect(usersOf(directory, { clusterSecret: () => new Uint8Array(32) }).accessKey("of-bo")).toBeUndefined();
    // an attacker who can write the directory gives the key of bo the secret of anna's
    const [theirs, own] = ["access-key/of-bo", "access-key/of-anna"].map((name) => directory.get(name)?.bytes);
    const copy = theirs?.slice() ?? new Uint8Array(0);
    const secretOf = (row: Uint8Array | undefined, user: string): Uint8Array => (row ?? copy).subarray(2 + user.length);
    const forged = new Uint8Array([...copy.subarray(0, 4), ...secretOf(own, "anna")]);
    await directory.update({ expect: [], changes: [{ name: "access-key/of-bo", bytes: forged }] });
    expect(users.accessKey("of-bo")).toBeUndefined();
  });

  test("a key that came with another cluster's backup can be made again with the secret that clients have", async () => {
    const directory = new MapDirectory();
    const old = usersOf(directory, { clusterSecret: () => new Uint8Array(32) });
    const given = { id: "of-anna", secret: "secret-of-anna" };
    await old.create(anna);
    await old.create({ ...anna, name: "bo" });
    await old.createKey("anna", given);
    const users = usersOf(directory);
    expect(users.accessKey("of-anna")).toBeUndefined();
    expect(await ending(users.createKey("bo", given))).toBe("ALREADY_EXISTS");
    await users.createKey("anna", given);
    expect(users.accessKey("of-anna")).toEqual({ ...given, user: "anna" });
    expect(users.accessKeys("anna")).toHaveLength(1);
    expect(await ending(users.createKey("anna", given))).toBe("ALREADY_EXISTS");
  });

  test("users/key-has-user: a user who is removed takes every key along, also one that is made meanwhile", async () => {
    const directory = slowDirectory();
    const [here, there] = [usersOf(directory), usersOf(directory)];
    await here.create(anna);
    await here.createKey("anna");
    const outcomes = await Promise.all([ending(here.remove("anna")), ending(there.createKey("anna"))]);
    expect(outcomes).toEqual(["done", "NOT_FOUND"]);
    expect(directory.list("").map(({ name }) => name)).toEqual(["former-user/anna", "removed-user/anna"]);
  });

  test("a user has a bounded number of keys, so that one update can remove them all", async () => {
    const directory = new MapDirectory();
    const users = usersOf(directory);
    await users.create(anna);
    for (let i = 0; i < USER_KEYS_MAX; i++) await users.createKey("anna");
    expect(await ending(users.createKey("anna"))).toBe("REQUEST_TOO_LARGE");
    await users.remove("anna");
    expect(directory.list("").map(({ name }) => name)).toEqual(["former-user/anna", "removed-user/anna"]);
  });

  test("two nodes change one user concurrently, and no change is lost", async () => {
    const directory = slowDirectory();
    const [here, there] = [usersOf(directory), usersOf(directory)];
    await here.create({ ...anna, permissions: [] });
    const give = (users: StoredUsers, bucket: string): Promise<void> =>
      users.change("anna", ({ isAdmin, permissions }) => ({
        isAdmin,
        permissions: withPermission(permissions, { ...photos, resource: bucketOf(bucket) }),
      }));
    await Promise.all([give(here, "one"), give(there, "two"), give(here, "three")]);
    expect(here.user("anna")?.permissions.map(({ resource }) => resource)).toEqual(
      ["one", "three", "two"].map((name) => bucketOf(name)),
    );
  });

  test("users/empty-after-catch-up: a node that is still behind does not say that there are no users", async () => {
    const directory = new MapDirectory();
    const caughtUp = new Deferred<void>();
    directory.refresh = () => caughtUp.promise;
    const users = usersOf(directory);
    await settle();
    expect(users.isEmpty).toBe(false);
    caughtUp.resolve();
    await settle();
    expect(users.isEmpty).toBe(true);
    await users.create(anna);
    expect(users.isEmpty).toBe(false);
    await users.remove("anna");
    expect(users.isEmpty).toBe(true);
  });

  test("retries catching up, when no leader is reachable", async () => {
    const directory = new MapDirectory();
    const clock = new ManualClock();
    let asked = 0;
    directory.refresh = () =>
      asked++ === 0 ? Promise.reject(new AlthingError("GROUP_NO_LEADER", "none")) : Promise.resolve();
    const users = usersOf(directory, { ports: { clock, kernels: nodeKernels, random: fakeRandom(1) } });
    await settle();
    expect([asked, users.isEmpty]).toEqual([1, false]);
    await clock.advance(1_000);
    await settle();
    expect([asked, users.isEmpty]).toEqual([2, true]);
  });

  test("rejects to create keys before the cluster has a secret, and uses it from then on", async () => {
    let secret: Uint8Array | undefined;
    const users = usersOf(new MapDirectory(), { clusterSecret: () => secret });
    await users.create(anna);
    expect(await ending(users.createKey("anna"))).toBe("CONFLICT");
    secret = new Uint8Array(32);
    expect(await ending(users.createKey("anna"))).toBe("done");
  });

  test.each([
    ["a name with a slash", { name: "a/b" }],
    ["no name", { name: "" }],
    ["a long name", { name: "a".repeat(64) }],
    ["an empty password", { password: "" }],
    ["a long password", { password: "a".repeat(257) }],
    ["a bucket that cannot exist", { permissions: [{ ...photos, resource: bucketOf("A B") }] }],
    ["a right to nothing", { permissions: [{ ...photos, actions: [] }] }],
    ["a prefix that no key can have", { permissions: [{ ...photos, resource: bucketOf("photos", "ä".repeat(513)) }] }],
    ["an action of another type of resource", { permissions: [{ ...photos, actions: ["ddl" as const] }] }],
    ["too many permissions", { permissions: Array.from({ length: 101 }, () => photos) }],
  ])("rejects %s, and changes nothing", async (_, wrong) => {
    const directory = new MapDirectory();
    expect(await ending(usersOf(directory).create({ ...anna, ...wrong }))).toBe("REQUEST_INVALID");
    expect(directory.version).toBe(0);
  });
});

describe("permissions", () => {
  test("withPermission() merges permissions of one scope; withoutPermission() revokes only what was granted for exactly it", () => {
    const both = withPermission([photos], { ...photos, actions: ["write"] });
    expect(both).toEqual([{ ...photos, actions: ["read", "write", "list"] }]);
    expect(withPermission(both, { ...photos, resource: bucketOf("photos", "") })).toHaveLength(2);
    expect(withoutPermission(both, { ...photos, actions: ["write", "delete"] })).toEqual([photos]);
    expect(withoutPermission([photos], photos)).toEqual([]);
    expect(withoutPermission([photos], { ...photos, resource: bucketOf("photos", "2024/05/") })).toBeUndefined();
    expect(withoutPermission([photos], { ...photos, actions: ["delete"] })).toBeUndefined();
  });
});

test("sql-roles/bounded: SQL leaves half of the directory free, and can still drop roles", async () => {
  const users = usersOf(new MapDirectory());
  const { sqlRoles } = users;
  const role = { ...defaultSqlAttributes, serial: 1, verifier: undefined, isAdmin: false, connectsTo: "shop" };
  const comment = "x".repeat(60_000);
  const create = (name: string) => sqlRoles.apply([{ name, before: undefined, after: { ...role, name, comment } }]);
  const fill = async (): Promise<void> => {
    for (let i = 0; i < 600; i++) await create(`r${i}`);
  };
  await expect(fill()).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
  await sqlRoles.apply([{ name: "r0", before: sqlRoles.role("r0"), after: undefined }]);
  expect(await create("again")).toBe(true);
  await users.create({ name: "operator", isAdmin: true, permissions: [] });
});
