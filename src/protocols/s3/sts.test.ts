/** Temporary credentials over HTTP. The SDK signs the requests, and its S3 client uses the credentials. */
// @slow
import * as s3 from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { Permission } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import type { AccessKey } from "../../access/users.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 });

type Temporary = AccessKey & { readonly token?: string };

let rig: S3Rig;
const Bucket = "photos";
const on = (prefix: string, ...actions: Permission["actions"]): Permission => ({
  actions,
  resource: { type: "bucket", name: Bucket, prefix },
});

beforeAll(async () => {
  rig = await S3Rig.open();
  await rig.client().send(new s3.CreateBucketCommand({ Bucket }));
  for (const Key of ["größe/a", "größe/secret", "b"])
    await rig.client().send(new s3.PutObjectCommand({ Bucket, Key, Body: Key }));
});

afterAll(() => rig.close());

const call = (key: Temporary, request: RawCall): Promise<RawResponse> => {
  const headers = { ...request.headers, ...(key.token !== undefined && { "x-amz-security-token": key.token }) };
  return rawCall(rig.endpoint, { ...request, headers, key });
};

const sts = (key: Temporary, parameters: Readonly<Record<string, string>>, more?: Partial<RawCall>) =>
  call(key, {
    ...{ method: "POST", path: "/", service: "sts", headers: { "content-type": "application/x-www-form-urlencoded" } },
    body: String(new URLSearchParams({ Action: "AssumeRole", Version: "2011-06-15", ...parameters })),
    ...more,
  });

async function assume(key: Temporary, parameters: Readonly<Record<string, string>> = {}): Promise<Required<Temporary>> {
  const { text } = await sts(key, parameters);
  const value = (name: string): string => new RegExp(`<${name}>(.*?)<`).exec(text)?.[1] ?? expect.unreachable(text);
  return { id: value("AccessKeyId"), secret: value("SecretAccessKey"), token: value("SessionToken"), user: key.user };
}

/** The error code of a GET, or `ok`. */
const get = async (key: Temporary, path: string): Promise<string> => (await call(key, { path })).code ?? "ok";
const A = `/${Bucket}/${encodeURI("größe")}/a`;
const B = `/${Bucket}/b`;

test("the SDK uses temporary credentials in headers and in presigned URLs", async () => {
  const key = await assume(rig.admin, { Action: "GetSessionToken" });
  const credentials = { accessKeyId: key.id, secretAccessKey: key.secret, sessionToken: key.token };
  const client = rig.client(key, { credentials });
  await client.send(new s3.PutObjectCommand({ Bucket, Key: "c", Body: "temporary" }));
  const url = await getSignedUrl(client, new s3.GetObjectCommand({ Bucket, Key: "c" }));
  expect(await (await fetch(url)).text()).toBe("temporary");
  expect((await sts(key, { Action: "GetCallerIdentity" })).text).toContain(":user/ada</Arn>");
});

test("temporary-key/token-is-no-credential: id, secret and token are valid only together", async () => {
  const [key, other] = [await assume(rig.admin), await assume(rig.admin)];
  expect(await get({ ...key, secret: other.secret }, B)).toBe("SignatureDoesNotMatch");
  expect(await get({ ...key, id: other.id }, B)).toBe("InvalidToken");
  expect(await get({ ...key, token: "alt_AAAA" }, B)).toBe("InvalidToken");
  expect(await get({ id: key.id, secret: key.secret, user: "" }, B)).toBe("InvalidAccessKeyId");

  const { authenticator, addUser } = memoryAccess();
  const { principal, token: bearer } = await addUser("bob");
  const { id, token } = authenticator.temporaryKeys.issue(principal, { ttlMs: 600_000 });
  const client = { address: "192.0.2.1", token, certificate: undefined, isForwarded: false };
  expect(() => authenticator.identifyNow(client, "http")).toThrow("Cannot authenticate");
  expect(authenticator.temporaryKeys.open(id, bearer, "")).toBeUndefined();
});

test("s3-access/session-policy, sts/no-chaining: a policy restricts even an administrator", async () => {
  const Statement = [
    { Effect: "Allow", Action: "s3:Get*", Resource: "arn:aws:s3:::photos/größe/*" },
    { Effect: "Deny", Action: "s3:GetObject", Resource: "arn:aws:s3:::*/secret" },
    { Effect: "Allow", Action: "s3:ListBucket", Resource: "*", Condition: { StringEquals: { "s3:prefix": "b" } } },
  ];
  const key = await assume(rig.admin, { Policy: JSON.stringify({ Statement }) });
  const secret = A.replace(/a$/, "secret");
  for (const path of [A, `/${Bucket}?prefix=b`]) expect(await get(key, path), path).toBe("ok");
  for (const path of [B, secret, `${secret}?versionId=null`, `/${Bucket}`, "/"])
    expect(await get(key, path), path).toBe("AccessDenied");
  expect((await call(key, { method: "DELETE", path: A })).code).toBe("AccessDenied");
  for (const Action of ["AssumeRole", "GetSessionToken"])
    expect((await sts(key, { Action })).code).toBe("AccessDenied");
});

test.each([
  ["x-amz-acl", "public-read-write", ["s3:PutBucketAcl"]],
  ["x-amz-object-ownership", "ObjectWriter", ["s3:PutBucketOwnershipControls"]],
  ["x-amz-bucket-object-lock-enabled", "true", ["s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning"]],
])("s3-access/session-policy: %s of a new bucket needs its own actions", async (name, value, actions) => {
  const create = async (Action: readonly string[], headers: Readonly<Record<string, string>>): Promise<number> => {
    const Policy = JSON.stringify({ Statement: { Effect: "Allow", Action, Resource: "*" } });
    const path = `/${name}-${Object.keys(headers).length}`;
    return (await call(await assume(rig.admin, { Policy }), { method: "PUT", path, headers })).status;
  };
  expect(await create(["s3:CreateBucket"], {})).toBe(200);
  expect(await create(["s3:CreateBucket", ...actions.slice(1)], { [name]: value })).toBe(403);
  expect(await create(["s3:CreateBucket", ...actions], { [name]: value })).toBe(200);
});

test("sts/own-roles-only: neither a role nor a policy adds a permission", async () => {
  await rig.users.roles.create({ name: "viewer", permissions: [on("größe/", "read")] });
  await rig.users.roles.create({ name: "editor", permissions: [on("", "read", "write")] });
  const bob = await rig.addUser({ name: "bob", isAdmin: false, permissions: [on("b", "read")], roles: ["viewer"] });
  const viewer = await assume(bob, { RoleArn: "arn:aws:iam:::role/viewer", RoleSessionName: "app" });
  expect([await get(viewer, A), await get(viewer, B)]).toEqual(["ok", "AccessDenied"]);
  for (const name of ["role/editor", "role/root", "user/ada"])
    expect((await sts(bob, { RoleArn: `arn:aws:iam:::${name}` })).code).toBe("AccessDenied");
  const Policy = JSON.stringify({ Statement: { Effect: "Allow", Action: "s3:*", Resource: "*" } });
  const whole = await assume(bob, { RoleArn: "arn:aws:iam:::user/bob", Policy });
  expect([await get(whole, B), await get(whole, `/${Bucket}`)]).toEqual(["ok", "AccessDenied"]);
});

test("temporary-key/current-role: what is revoked from a role, or with it, is revoked from its credentials", async () => {
  await rig.users.roles.create({ name: "auditor", permissions: [on("", "read")] });
  const cleo = await rig.addUser({ name: "cleo", isAdmin: false, permissions: [on("", "read")], roles: ["auditor"] });
  const dora = await rig.addUser({ name: "dora", isAdmin: true, permissions: [], roles: [] });
  const RoleArn = "arn:aws:iam:::role/auditor";
  const Policy = JSON.stringify({ Statement: { Effect: "Allow", Action: "s3:GetObject", Resource: "*" } });
  const [member, admin] = [await assume(cleo, { RoleArn, Policy }), await assume(dora, { RoleArn })];
  await rig.users.roles.change("auditor", () => [on("b", "read")]);
  for (const key of [member, admin]) expect([await get(key, A), await get(key, B)]).toEqual(["AccessDenied", "ok"]);
  await rig.users.change("cleo", () => ({ roles: [] }));
  expect([await get(member, B), await get(admin, B)]).toEqual(["ExpiredToken", "ok"]);
  await rig.users.roles.remove("auditor");
  expect(await get(admin, B)).toBe("ExpiredToken");
});

test("invalid requests get no credentials", async () => {
  const policy = (more: object) =>
    JSON.stringify({ Statement: { Effect: "Allow", Action: "*", Resource: "*", ...more } });
  for (const [parameters, code] of [
    [{ Action: "AssumeRoleWithWebIdentity" }, "InvalidAction"],
    [{ DurationSeconds: "899" }, "ValidationError"],
    [{ DurationSeconds: "129601" }, "ValidationError"],
    [{ RoleArn: "arn:xxx:xxx:xxx:xxxx" }, "ValidationError"],
    [{ "PolicyArns.member.1.arn": "a" }, "ValidationError"],
    [{ Policy: "" }, "MalformedPolicyDocument"],
    [{ Policy: policy({ Principal: "*" }) }, "MalformedPolicyDocument"],
    [{ Policy: policy({ Sid: "ä".repeat(1_100) }) }, "MalformedPolicyDocument"],
    [{ Policy: policy({ Condition: { Null: { "s3:ExistingObjectTag/a": true } } }) }, "MalformedPolicyDocument"],
  ] as const)
    expect((await sts(rig.admin, parameters)).code, JSON.stringify(parameters)).toBe(code);
  const tamper: RawCall["tamper"] = (request) => {
    request.body = String(request.body).replace("900", "999");
  };
  expect((await sts(rig.admin, { DurationSeconds: "900" }, { tamper })).code).toBe("SignatureDoesNotMatch");
  expect((await sts(rig.admin, {}, { service: "s3" })).code).toBe("AuthorizationHeaderMalformed");
  expect((await call(rig.admin, { path: B, service: "sts" })).code).toBe("AuthorizationHeaderMalformed");
});

test("temporary-key/ends-with-issuer: a new key with the same id does not revive it", async () => {
  const stolen = await rig.users.createKey("ada");
  const ofStolen = await assume(stolen);
  await rig.users.removeKey(stolen.id);
  const renewed = await rig.users.createKey("ada", { id: stolen.id, secret: "another-secret" });
  expect([await get(ofStolen, B), await get(await assume(renewed), B)]).toEqual(["ExpiredToken", "ok"]);
});

test("temporary-key/ends-with-issuer: by expiry, removal of the key, and rotation", async () => {
  const parent = await rig.users.createKey("ada");
  const [ofParent, rotated] = [await assume(parent), await assume(rig.admin)];
  const expiring = await assume(rig.admin, { DurationSeconds: "900" });
  expect([await get(ofParent, B), await get(expiring, B)]).toEqual(["ok", "ok"]);
  await rig.users.removeKey(parent.id);
  using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 901_000);
  expect([await get(ofParent, B), await get(expiring, B)]).toEqual(["ExpiredToken", "ExpiredToken"]);
  expect(await get(rotated, B)).toBe("ok");
  await rig.users.rotateTokenKey();
  expect(await get(rotated, B)).toBe("ExpiredToken");
});
