import { expect, test } from "vitest";
import { ANONYMOUS } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import { firstSettings } from "../../fs/objects/bucket-table.ts";
import { ObjectWorld } from "../../fs/testing/object-world.ts";
import { isAllowed, isAllowedInTurn, s3CallerOf } from "../../services/files/permission.ts";
import { NodeSqlFiles } from "../../services/sql-files.ts";
import { rawCall, S3Rig } from "../testing/s3-rig.ts";
import { SAMPLE_PATH, sampleBucket } from "../testing/s3-samples.ts";
import { corsHeaders } from "./cors.ts";
import { headerBytes } from "./s3-request.ts";

test("s3-access/deny-in-snapshots: a file that a policy denies is denied in every snapshot", async () => {
  const permissions = [
    { actions: ["read"] as const, resource: { type: "bucket" as const, name: "photos", prefix: "" } },
  ];
  const deny = { Effect: "Deny", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/a/secret/*" };
  const policy = JSON.stringify({ Version: "2012-10-17", Statement: [deny] });
  const { access, addUser } = memoryAccess();
  const { principal } = await addUser("ada", ...permissions);
  const mayRead = (key: string): boolean | Promise<boolean> =>
    isAllowed(
      new ObjectWorld().store,
      {
        caller: s3CallerOf(access, principal),
        ...{ address: "", isSecure: false, headers: {}, nowMs: 0 },
      },
      { action: "s3:GetObject", bucket: "photos", key },
      { ...firstSettings, documents: { policy } },
      new Map(),
    );
  const paths = ["a/secret/b", ".snapshot/x/a/secret/b", "a/.snapshot/x/secret/b", "a/secret/.snapshot/x/b"];
  for (const path of [...paths, ".snapshot/.snapshot/a/secret/b"]) expect(await mayRead(path), path).toBe(false);
  for (const path of ["a/b", ".snapshot/x/a/b", "a/.snapshot/secret/b"]) expect(await mayRead(path), path).toBe(true);
});

test("a file that SQL writes is checked with the client's address, not with that of a proxy", async () => {
  const { access, addUser } = memoryAccess();
  const resource = { type: "bucket", name: "photos", prefix: "" } as const;
  const { principal } = await addUser("ada", { actions: ["write"], resource });
  const Condition = { NotIpAddress: { "aws:SourceIp": "10.0.0.0/8" } };
  const Statement = { Effect: "Deny", Principal: "*", Action: "s3:*", Resource: "arn:aws:s3:::photos/*", Condition };
  const { store } = new ObjectWorld();
  await store.createBucket("photos", { owner: "", settings: { documents: { policy: JSON.stringify({ Statement }) } } });
  const write = (address: string, connection: { readonly address?: string }): Promise<void> =>
    new NodeSqlFiles(store, access).authorize(
      { principal: { ...principal, address }, role: undefined, connection },
      "write",
      "photos/a",
    );
  await expect(write("192.0.2.1", { address: "10.0.0.1" })).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  await write("10.0.0.2", {}); // the session of a job has no connection
});

test("s3-access/used-values-only: a condition sees the values that the action uses, however the request spells them", async () => {
  const rig = await S3Rig.open();
  const { bucket } = await sampleBucket(rig.store);
  const path = `/${bucket}/${SAMPLE_PATH}`;
  const key = await rig.addUser({
    name: "bo",
    isAdmin: false,
    permissions: [{ actions: ["read", "write"], resource: { type: "bucket", name: bucket, prefix: "" } }],
  });
  const rule = (Effect: string, Action: string, Condition: object): object => ({
    Effect,
    Principal: "*",
    Action,
    Resource: `arn:aws:s3:::${bucket}/*`,
    Condition,
  });
  const Statement = [
    rule("Allow", "s3:GetObject", { StringEquals: { "s3:prefix": "open" } }),
    rule("Deny", "s3:PutObject", { StringLike: { "s3:x-amz-copy-source": decodeURIComponent(path.slice(1)) } }),
  ];
  await rig.store.changeBucket(bucket, (settings) => ({
    ...settings,
    documents: { policy: JSON.stringify({ Statement }) },
  }));
  expect((await rawCall(rig.endpoint, { path: `${path}?prefix=open` })).status).toBe(403);
  const hoisted = `/${bucket}/copy?x-amz-copy-source=${encodeURIComponent(`${path}?versionId=null&\nx`)}`;
  expect((await rawCall(rig.endpoint, { method: "PUT", path: hoisted, key })).status).toBe(403);
  for (const source of [path, path.slice(1), path.replace("dir/", "%64ir%2f"), `${path}?versionId=null`]) {
    const copy = { method: "PUT", path: `/${bucket}/copy`, key, headers: { "x-amz-copy-source": source } };
    expect((await rawCall(rig.endpoint, copy)).status, source).toBe(403);
  }
  expect((await rawCall(rig.endpoint, { method: "PUT", path: `/${bucket}/copy`, key })).status).toBe(200);
  await rig.close();
});

test.each([
  ["s3:prefix", "StringLike", "dir/猫*", "?prefix=dir/%E7%8C%AB", "?prefix=dir/x"],
  ["s3:prefix", "StringLike", "dir/猫*", "?prefix=.snapshot/s/dir/%E7%8C%AB", "?prefix=.snapshot/s/dir/x"],
  ["s3:prefix", "StringLike", "dir/猫*", "?versions&prefix=dir/.snapshot/s/%E7%8C%AB", "?versions&prefix=dir/x"],
  ["s3:max-keys", "Null", "true", "?max-keys=", "?max-keys=0"],
  ["s3:max-keys", "StringEquals", "1000", "?max-keys=01000", "?max-keys=0100"],
])(
  "s3-access/deny-in-snapshots, s3-access/used-values-only: a Deny with %s %s %s applies to %s",
  async (name, operator, value, denied, allowed) => {
    const rig = await S3Rig.open();
    const { bucket } = await sampleBucket(rig.store);
    const all = { Principal: "*", Action: "s3:ListBucket*", Resource: `arn:aws:s3:::${bucket}` };
    const Statement = [
      { ...all, Effect: "Allow" },
      { ...all, Effect: "Deny", Condition: { [operator]: { [name]: value } } },
    ];
    const documents = { policy: JSON.stringify({ Statement }) };
    await rig.store.changeBucket(bucket, (settings) => ({ ...settings, documents }));
    const statusOf = async (query: string): Promise<number> =>
      (await rawCall(rig.endpoint, { path: `/${bucket}${query}` })).status;
    expect([await statusOf(denied), await statusOf(allowed)]).toEqual([403, 200]);
    await rig.close();
  },
);

test.each([
  ["s3:x-amz-copy-source", "x-amz-copy-source", "photos/a/猫*", "/photos/.snapshot/s/a/%E7%8C%AB"],
  ["aws:Referer", "referer", "*/猫", headerBytes("http://example.test/猫")],
  ["aws:UserAgent", "user-agent", "caf?", headerBytes("café")],
])(
  "s3-access/deny-in-snapshots, s3-access/used-values-only: a Deny with %s matches text that is not ASCII",
  async (name, header, pattern, value) => {
    const all = { Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::photos/*" };
    const Statement = [
      { ...all, Effect: "Allow" },
      { ...all, Effect: "Deny", Condition: { StringLike: { [name]: pattern } } },
    ];
    const mayPut = (sent: string): boolean | Promise<boolean> =>
      isAllowed(
        new ObjectWorld().store,
        {
          caller: s3CallerOf(memoryAccess().access, ANONYMOUS),
          address: "",
          isSecure: false,
          headers: { [header]: sent },
          nowMs: 0,
        },
        { action: "s3:PutObject", bucket: "photos", key: "b" },
        { ...firstSettings, documents: { policy: JSON.stringify({ Statement }) } },
        new Map(),
      );
    expect([await mayPut(value), await mayPut("photos/other")]).toEqual([false, true]);
  },
);

test("s3-access/bounded-work, wildcards/bounded-work: costly decisions are denials, and many of them yield", async () => {
  const costly = `*${"a".repeat(4_000)}b`;
  const all = { Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*" };
  const Statement = [
    { ...all, Effect: "Allow" },
    { ...all, Effect: "Deny", Condition: { StringLike: { "aws:Referer": costly } } },
  ];
  const { store } = new ObjectWorld();
  const caller = s3CallerOf(memoryAccess().access, ANONYMOUS);
  const request = (key: string, referer = ""): Parameters<typeof isAllowed> => [
    store,
    { caller, address: "", isSecure: false, headers: { referer }, nowMs: 0 },
    { action: "s3:GetObject", bucket: "photos", key },
    { ...firstSettings, documents: { policy: JSON.stringify({ Statement }) } },
    new Map(),
  ];
  expect([4, 5, 100_000].map((n) => isAllowed(...request(".snapshot/a/".repeat(n))))).toEqual([true, false, false]);
  expect([100, 16_000].map((n) => isAllowed(...request("a", "a".repeat(n))))).toEqual([true, false]);

  const rule = { id: "", origins: [costly, "*"], methods: ["GET"], headers: [], exposed: [], maxAgeSeconds: 0 };
  const isOpenTo = (origin: string): boolean => corsHeaders([rule], { origin, method: "GET" }) !== undefined;
  expect([isOpenTo("a"), isOpenTo("a".repeat(16_000))]).toEqual([true, false]);

  // Without a yield this loop would never end.
  await isAllowedInTurn(...request("a"));
  const iteration = { hasPassed: false };
  setImmediate(() => (iteration.hasPassed = true));
  while (!iteration.hasPassed) expect(await isAllowedInTurn(...request("a"))).toBe(true);
});
