/** What the credentials of a branch, and those of users in a branch, allow. Every route is tried with them. */
// @slow
import { createHmac } from "node:crypto";
import { connect as connectHttp2 } from "node:http2";
import { GetObjectCommand, PutBucketPolicyCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { BranchSecrets } from "../access/branch-name.ts";
import { connect } from "../client.ts";
import { type AccessKey, RequestSigner } from "../client/request-signer.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import { frameMessage } from "../wire/grpc.ts";
import { type Row, rows } from "./testing/matrix-routes.ts";
import { type Account, PASSWORD, permissionsOf, SecuredNode } from "./testing/secured-node.ts";

let node: SecuredNode;
let admin: Account;
let own: BranchSecrets;

async function createBranch(name: string, on = node): Promise<BranchSecrets> {
  await on.administer(`branches/${name}/create`, {});
  return (await on.administer(`branches/${name}/credentials`, {})) as unknown as BranchSecrets;
}

const s3 = ({ id, secret }: AccessKey, on = node): S3Client =>
  new S3Client({
    ...{ endpoint: on.endpoint, region: "us-east-1", forcePathStyle: true, maxAttempts: 1 },
    credentials: { accessKeyId: id, secretAccessKey: secret },
  });
const FILE = { Bucket: "aaa", Key: "file" };
const readWith = async (key: AccessKey): Promise<string | undefined> =>
  await (await s3(key).send(new GetObjectCommand(FILE))).Body?.transformToString();
const statusWith = async (token: string, path = "whoami"): Promise<number> =>
  (await node.fetch({ name: "", token }, path)).status;
const valuesOf = async (session: pg.Client, text: string): Promise<unknown[]> =>
  (await session.query<unknown[]>({ text, rowMode: "array" })).rows.flat();

beforeAll(async () => {
  const dev = { around: <T>(network: T): T => network, states: {}, request: () => undefined };
  node = await SecuredNode.open({ dev });
  admin = await node.addUser("administrator", "admin");
  await node.administer("files/create-bucket", { bucket: "aaa" });
  await node.fetch(node.root, "files/aaa/file", { method: "PUT", body: "main" });
  await (await node.connectSql(admin)).query("create table t (v text); insert into t values ('main')");
  own = await createBranch("pr");
  await createBranch("other");
  await s3(own.accessKey).send(new PutObjectCommand({ ...FILE, Body: "pr" }));
  await (await node.connectSql(own.user, "althing", own.password)).query("update t set v = 'pr'");
});
afterAll(() => node.close());

describe("every route", () => {
  /** All that a branch has. A route that is not matched here must be denied. */
  const IN_BRANCH =
    /^(?:|limits|whoami|tokens\/narrow|calls|transactions\/(?:run|begin|\{\}\/(?:run|commit|rollback))|files\/(?!health).*|inodes\/.*|sagas\/.*|saga-runs.*|two-phase-commit\/.*|events\/(?:un)?subscri\w+|console\/(?:allowed|permissions|sql.*|parquet|versions|sagas.*|schedules.*))$/;
  /** These ignore credentials, and reveal no data. */
  const isPublic = (route: string, row: Row): boolean =>
    !route.includes(API_PREFIX) && (typeof row === "string" ? row : row[0]) === "anonymous";
  const isInBranch = (route: string): boolean => IN_BRANCH.test(route.split(API_PREFIX)[1] ?? "none");

  function callRpc(path: string, request: Uint8Array, authorization: string): Promise<boolean> {
    const session = connectHttp2(node.endpoint);
    const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", authorization };
    const stream = session.request(headers);
    stream.write(frameMessage(request));
    return new Promise<boolean>((resolve, reject) => {
      const onHeaders = (fields: Readonly<Record<string, unknown>>): void => {
        if (fields["grpc-status"] !== undefined) resolve(!/invalid auth token/.test(JSON.stringify(fields)));
      };
      stream.on("response", onHeaders).on("trailers", onHeaders).on("error", reject);
      stream.on("data", () => resolve(true));
    }).finally(() => session.destroy());
  }

  async function isAllowed(route: string, row: Row, credential: string | AccessKey): Promise<boolean> {
    const [kind = "", template = ""] = route.split(" ");
    const [, body, given = template.replaceAll("{}", "999")] = typeof row === "string" ? [] : row;
    if (kind === "RPC" && typeof credential === "string")
      return await callRpc(given, body instanceof Uint8Array ? body : new Uint8Array(0), credential);
    const path = given.startsWith("/") ? given : API_PREFIX + given;
    const method = route.endsWith("/load") ? "PUT" : kind === "POST" || body !== undefined ? "POST" : "GET";
    const headers =
      typeof credential === "string"
        ? { authorization: `Bearer ${credential}` }
        : new RequestSigner(credential).signed({ method, path, headers: { host: node.server.address } });
    const sent = method === "GET" ? null : body instanceof Uint8Array ? Buffer.from(body) : JSON.stringify(body ?? {});
    const response = await node.fetch(node.root, path, { method, headers, body: sent });
    const text = await response.text();
    expect(text, route).not.toContain('"INTERNAL"');
    return response.status !== 401 && response.status !== 403;
  }

  const credentials: Readonly<Record<string, (secrets: BranchSecrets) => string | AccessKey>> = {
    "the branch's token": ({ token }) => token,
    "the branch's access key": ({ accessKey }) => accessKey,
    "an administrator's token": () => `${admin.token}~routes`,
    "the node's token": () => `${node.root.token}~routes`,
  };

  test.each(Object.entries(credentials))("outside the branch is denied to %s", async (_, credentialOf) => {
    expect(Object.keys(rows).sort()).toEqual([...node.server.routes].sort());
    const credential = credentialOf(await createBranch("routes"));
    // Only S3 and the JSON API know access keys.
    const tried = Object.entries(rows).filter(
      ([route, row]) => !isPublic(route, row) && (typeof credential === "string" || route.includes("/_althing/")),
    );
    const allowed: string[] = [];
    for (const [route, row] of tried) if (await isAllowed(route, row, credential)) allowed.push(route);
    expect(allowed).toEqual(tried.map(([route]) => route).filter(isInBranch));
    await node.administer("branches/routes/delete", {});
    expect(await (await node.fetch(node.root, "files/aaa/file")).text()).toBe("main");
  });
});

describe("the credentials of a branch", () => {
  test("reach it through SQL, S3, a presigned URL and the HTTP API", async () => {
    expect(await valuesOf(await node.connectSql(own.user, own.user, own.password), "select v, user from t")).toEqual([
      "pr",
      "althing",
    ]);
    expect(await valuesOf(await node.connectSql({ name: "any", token: own.token }), "select v from t")).toEqual(["pr"]);
    expect(await readWith(own.accessKey)).toBe("pr");
    expect(await (await fetch(await getSignedUrl(s3(own.accessKey), new GetObjectCommand(FILE)))).text()).toBe("pr");
    expect(await (await node.fetch({ name: "", token: own.token }, "files/aaa/file")).text()).toBe("pr");
    const { json } = await node.post({ name: "", token: own.token }, "files/link", { path: "aaa/file", ttlMs: 60_000 });
    expect(
      await (await fetch(`${node.endpoint}${API_PREFIX}files/aaa/file?access_token=${String(json["token"])}`)).text(),
    ).toBe("pr");
  });

  test.each(["", "~other", "~main"])("do not work with the suffix %j", async (suffix) => {
    const moved = (text: string): string => text.replace("~pr", suffix);
    await expect(node.connectSql(moved(own.user), "althing", own.password)).rejects.toMatchObject({
      code: expect.stringMatching(/^28/),
    });
    await expect(readWith({ ...own.accessKey, id: moved(own.accessKey.id) })).rejects.toMatchObject({
      $metadata: { httpStatusCode: 403 },
    });
    expect(await statusWith(moved(own.token))).toBe(suffix === "~main" ? 404 : 401);
  });

  test("name one branch", async () => {
    await expect(node.connectSql({ name: "althing~other", token: own.token })).rejects.toThrow(/different branches/);
    await expect(connect(node.endpoint, { token: own.token, branch: "other" })).rejects.toMatchObject({
      code: "CONFIG_INVALID",
    });
    await expect(node.connectSql("althing~none")).rejects.toMatchObject({
      code: "28000",
      message: 'branch "none" does not exist',
    });
    await expect(connect(node.endpoint, { token: admin.token, branch: "none" })).rejects.toMatchObject({
      code: "NOT_FOUND",
    });
  });

  test("do not work for a later branch of that name", async () => {
    const first = await createBranch("twice");
    expect(await statusWith(first.token)).toBe(200);
    await node.administer("branches/twice/delete", {});
    await createBranch("twice");
    expect(await statusWith(first.token)).toBe(401);
    await expect(connect(node.endpoint, { token: first.token })).rejects.toThrow("for a deleted branch of this name");
    await expect(node.connectSql(first.user, "althing", first.password)).rejects.toMatchObject({ code: "28P01" });
    await expect(readWith(first.accessKey)).rejects.toMatchObject({ name: "SignatureDoesNotMatch" });
  });

  test("branches/one-generation: a repeated deletion, and a user's old object, leave a later branch alone", async () => {
    const { generation } = await node.administer("branches/again/create", {});
    const accessKey = await node.users.createKey(admin.name);
    await using client = await connect(node.endpoint, { accessKey, sql: { user: admin.name, password: PASSWORD } });
    const old = await client.branches.open("again");
    expect(await old.files.text("aaa/file")).toBe("main");
    await node.administer("branches/again/delete", { generation });
    const { token } = await createBranch("again");
    expect((await node.post(admin, "branches/again/delete", { generation })).status).toBe(404);
    await expect(old.files.remove("aaa/file")).rejects.toThrow("a new branch has its name");
    await expect(old.sql`delete from t`).rejects.toThrow("a new branch has its name");
    expect(await statusWith(token, "files/aaa/file")).toBe(200);
  });

  test("see and cancel only the branch's sessions", async () => {
    const [inMain, inBranch] = [await node.connectSql(admin), await node.connectSql(own.user, "althing", own.password)];
    const [pid] = await valuesOf(inMain, "select pg_backend_pid()");
    expect(await valuesOf(inBranch, "select pid from pg_stat_activity")).not.toContain(pid);
    expect(await valuesOf(inBranch, `select pg_terminate_backend(${Number(pid)})`)).toEqual([false]);
    await using client = await connect(node.endpoint, { token: own.token });
    await expect(client.sql.query("select pg_sleep(600)", [], { timeoutMs: 200 })).rejects.toThrow();
    await expect
      .poll(() => valuesOf(inBranch, "select count(*)::int from pg_stat_activity where state = 'active'"))
      .toEqual([1]);
  });

  test("need operate and backup", async () => {
    const [operator, both] = [
      await node.addUser("operator", "operate cluster"),
      await node.addUser("ci", "operate,backup cluster"),
    ];
    expect((await node.post(operator, "branches/by-operator/create", {})).json).toMatchObject({ owner: "operator" });
    expect((await node.post(operator, "branches/pr/credentials", {})).status).toBe(403);
    expect((await node.post(both, "branches/pr/credentials", {})).json).toEqual(own);
  });
});

describe("a user", () => {
  const grants = ["connect,read database:althing", "read bucket:aaa"];

  test("needs connect on the branch, and then has the same permissions there", async () => {
    const anna = await node.addUser("anna", ...grants);
    const key = await node.users.createKey("anna");
    const derived = {
      id: `${key.id}~pr`,
      secret: createHmac("sha256", key.secret).update("althing branch pr").digest("hex"),
    };
    const advice = /althing user grant anna connect branch:pr/;
    await expect(node.connectSql("anna~pr")).rejects.toThrow(advice);
    await expect(readWith(derived)).rejects.toThrow(advice);
    await expect(connect(node.endpoint, { token: anna.token, branch: "pr" })).rejects.toThrow(advice);

    await node.administer("users/anna/grant", { permissions: permissionsOf(["connect branch:pr"]) });
    const session = await node.connectSql("anna~pr");
    expect(await valuesOf(session, "select v, user from t")).toEqual(["pr", "anna"]);
    await expect(session.query("delete from t")).rejects.toMatchObject({ code: "42501" });
    expect([await readWith(derived), await readWith(key)]).toEqual(["pr", "main"]);
    await expect(s3(derived).send(new PutObjectCommand({ ...FILE, Body: "new" }))).rejects.toMatchObject({
      name: "AccessDenied",
    });
    await expect(readWith({ ...key, id: derived.id })).rejects.toMatchObject({ name: "SignatureDoesNotMatch" });
    const url = await getSignedUrl(s3(derived), new GetObjectCommand(FILE));
    expect((await fetch(url.replace("~pr", ""))).status).toBe(403);
    await expect(node.connectSql("anna~other")).rejects.toMatchObject({ code: "28000" });
    expect(await (await node.fetch(anna, "branches")).json()).toMatchObject({ branches: [{ name: "pr" }] });

    const ended = new Promise((resolve) => session.on("error", resolve));
    await node.revoke(anna, "connect branch:pr");
    expect(await ended).toMatchObject({ code: "57P01" });
  });

  test("with a narrowed token enters only the branches that it includes", async () => {
    const narrow = async (...more: readonly string[]): Promise<string> => {
      const request = { ttlMs: 60_000, permissions: permissionsOf([...grants, ...more]) };
      return String((await node.post(admin, "tokens/narrow", request)).json["token"]);
    };
    const [without, including] = [await narrow(), await narrow("connect branch:pr")];
    const statuses = [`${without}~pr`, `${including}~pr`, `${including}~other`].map((token) => statusWith(token));
    expect(await Promise.all(statuses)).toEqual([401, 200, 401]);
  });

  test("reaches the branch with every service of a client, whichever credential names it", async () => {
    await node.addUser("bert", ...grants, "connect branch:*");
    const accessKey = await node.users.createKey("bert");
    await using client = await connect(node.endpoint, { accessKey, sql: { user: "bert~pr", password: PASSWORD } });
    expect([await client.files.text("aaa/file"), await client.sql`select v from t`]).toEqual(["pr", [{ v: "pr" }]]);
    await using byToken = await connect(node.endpoint, { token: own.token });
    const session = new pg.Client({ ...byToken.pgConfig(), user: "bert", password: PASSWORD });
    await session.connect();
    expect(await valuesOf(session, "select v, user from t").finally(() => session.end())).toEqual(["pr", "bert"]);
  });

  test("without credentials reads nothing of a public bucket in a branch", async () => {
    const Statement = [{ Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::aaa/*" }];
    await s3(own.accessKey).send(
      new PutBucketPolicyCommand({ Bucket: "aaa", Policy: JSON.stringify({ Version: "2012-10-17", Statement }) }),
    );
    for (const query of ["access_token=~pr", "X-Amz-Credential=~pr", "AWSAccessKeyId=~pr"])
      expect((await fetch(`${node.endpoint}/aaa/file?${query}`)).ok, query).toBe(false);
    expect(await statusWith("~pr", "files/aaa/file")).toBe(401);
  });
});

describe("roles", () => {
  test("that are created in a branch exist only there and in its branches, cannot log in, and end with a reset", async () => {
    const { user, password } = await createBranch("roles");
    const session = await node.connectSql(user, "althing", password);
    const warning = new Promise((resolve) => session.on("notice", resolve));
    await session.query(`create role viewer login password '${PASSWORD}'; grant select on t to viewer`);
    expect(await warning).toMatchObject({ message: "a role that is created in a branch cannot log in" });
    await session.query("alter role viewer set work_mem = '8MB'; set role viewer");
    expect(await valuesOf(session, "select v from t")).toEqual(["main"]);
    await expect(session.query("delete from t")).rejects.toMatchObject({ code: "42501" });
    await expect(node.connectSql("viewer~roles")).rejects.toMatchObject({ code: "28P01" });
    await node.administer("branches/child/create", { from: "roles" });
    const canLogIn = async (suffix: string): Promise<unknown[]> =>
      valuesOf(
        await node.connectSql(`administrator${suffix}`),
        "select rolcanlogin from pg_roles where rolname = 'viewer'",
      );
    expect([await canLogIn(""), await canLogIn("~pr"), await canLogIn("~child")]).toEqual([[], [], [false]]);
    await node.administer("branches/roles/reset", {});
    expect(await canLogIn("~roles")).toEqual([]);
    await (await node.connectSql("administrator~child")).query("drop owned by viewer; drop role viewer");
    expect(await canLogIn("~child")).toEqual([]);
  });

  test("of the cluster get privileges in a branch, but do not change, and show no verifier", async () => {
    await node.addUser("carla", "connect database:althing", "connect branch:pr");
    await (await node.connectSql(admin)).query(`create role app login password '${PASSWORD}'`);
    const before = JSON.stringify(node.users.sqlRoles.list());
    const session = await node.connectSql("administrator~pr");
    await session.query("grant select on t to carla, app; create role team");
    expect(await valuesOf(await node.connectSql("carla~pr"), "select v from t")).toEqual(["pr"]);
    await expect((await node.connectSql("carla")).query("select v from t")).rejects.toMatchObject({ code: "42501" });
    const changes = [
      "alter role app password 'new'",
      "alter role carla superuser",
      "grant team to app",
      "drop role administrator",
    ];
    changes.push("alter role app rename to other", "alter role app set work_mem = '8MB'", "comment on role app is 'x'");
    const owner = await node.connectSql(own.user, "althing", own.password);
    for (const text of changes) await expect(owner.query(text), text).rejects.toMatchObject({ code: "42501" });
    expect(await valuesOf(session, "select rolname from pg_authid where rolpassword is not null")).toEqual([]);
    expect(JSON.stringify(node.users.sqlRoles.list())).toBe(before);
  });
});

test("a form lands in the branch that its fields name, also while any key is a guest's in main", async () => {
  const open = await SecuredNode.open({ guestAccess: "data" });
  try {
    await open.administer("files/create-bucket", { bucket: "aaa" });
    const { accessKey, token } = await createBranch("pr", open);
    const conditions = [{ bucket: "aaa" }, { key: "form" }];
    const policy = btoa(JSON.stringify({ expiration: new Date(Date.now() + 60_000), conditions }));
    const post = async (id: string): Promise<number> => {
      const body = new FormData();
      const signature = createHmac("sha1", accessKey.secret).update(policy).digest("base64");
      for (const field of Object.entries({ key: "form", AWSAccessKeyId: id, policy, signature })) body.set(...field);
      body.set("file", new Blob(["é".repeat(100_000)]));
      return (await fetch(`${open.endpoint}/aaa`, { method: "POST", body })).status;
    };
    expect([await post(accessKey.id), await post("AL~gone")]).toEqual([204, 403]);
    expect(await (await open.fetch({ name: "", token }, "files/aaa/form")).text()).toBe("é".repeat(100_000));
    expect((await open.fetch(open.root, "files/aaa/form")).status).toBe(404);
  } finally {
    await open.close();
  }
});

test("the metrics have each branch's age and its own space", async () => {
  const text = await (await node.fetch(node.root, "/metrics")).text();
  expect(text).toMatch(/^althing_branches [1-9]/m);
  expect(text).toMatch(/^althing_branch_age_seconds\{branch="pr"\} [\d.]+$/m);
  expect(text).toMatch(/^althing_branch_exclusive_bytes\{branch="pr"\} [1-9]\d*$/m);
});

test("a rotation of the key that signs tokens replaces a branch's credentials, and ends their sessions", async () => {
  const session = await node.connectSql(own.user, "althing", own.password);
  const ended = new Promise((resolve) => session.on("error", resolve));
  await node.administer("tokens/rotate-key", {});
  expect(await ended).toMatchObject({ code: "57P01" });
  expect(await statusWith(own.token)).toBe(401);
  await expect(connect(node.endpoint, { token: own.token })).rejects.toThrow(/revoked|key was rotated/);
  await expect(readWith(own.accessKey)).rejects.toMatchObject({ name: "SignatureDoesNotMatch" });
  const renewed = (await node.administer("branches/pr/credentials", {})) as unknown as BranchSecrets;
  expect(await readWith(renewed.accessKey)).toBe("pr");
});
