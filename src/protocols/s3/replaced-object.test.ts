/** Requests whose object is replaced while they run. */
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { copyFile } from "../../fs/encryption/encrypted-writes.ts";
import { ObjectStoreError } from "../../fs/objects/object-store.ts";
import { pinBucket } from "../../fs/objects/pinned-bucket.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { type RawCall, rawCall, S3Rig } from "../testing/s3-rig.ts";
import { FORM_HEADERS, formBody } from "../testing/s3-samples.ts";

let rig: S3Rig;
/** A user without permissions. The file API treats a request without credentials as that of a guest. */
let asUser: Readonly<Record<string, string>>;
let count = 0;

beforeAll(async () => {
  rig = await S3Rig.open();
  rig.contents.held = []; // like a real node, which keeps replaced blobs for their readers
  await rig.addUser({ name: "bo", isAdmin: false, permissions: [] });
  const { token } = await rig.users.createToken("bo", {
    description: "",
    expiresAtMs: undefined,
    permissions: undefined,
  });
  asUser = { authorization: `Bearer ${token}` };
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => rig.close());

async function asAdmin(method: string, path: string, body = "", headers = {}): Promise<string> {
  const response = await rawCall(rig.endpoint, { key: rig.admin, method, path, body, headers });
  expect(response.status, response.text).toBeLessThan(300);
  return response.text;
}

async function newBucket(): Promise<string> {
  const bucket = `bucket-${count++}`;
  await asAdmin("PUT", `/${bucket}`);
  return bucket;
}

/** Runs `change` after the next read of the key `a`, before the reader continues. */
function afterRead(change: () => Promise<unknown>): void {
  const get = rig.store.get.bind(rig.store);
  const spy = vi.spyOn(rig.store, "get").mockImplementation(async (name, options) => {
    const found = await get(name, options);
    if (name.key !== "a") return found;
    spy.mockRestore();
    await change();
    return found;
  });
}

const TAGS = "<Tagging><TagSet><Tag><Key>open</Key><Value>yes</Value></Tag></TagSet></Tagging>";

type Calls = Readonly<Record<string, (bucket: string) => RawCall | Promise<RawCall>>>;

/** Those that an ACL can allow. */
const aclCalls: Calls = {
  GetObject: (bucket) => ({ method: "GET", path: `/${bucket}/a` }),
  "a conditional GetObject": (bucket) => ({ method: "GET", path: `/${bucket}/a`, headers: { "if-none-match": "*" } }),
  GetObjectAcl: (bucket) => ({ method: "GET", path: `/${bucket}/a?acl` }),
  GetObjectAttributes: (bucket) => ({
    method: "GET",
    path: `/${bucket}/a?attributes`,
    headers: { "x-amz-object-attributes": "ETag" },
  }),
  PutObjectAcl: (bucket) => ({ method: "PUT", path: `/${bucket}/a?acl`, headers: { "x-amz-acl": "public-read" } }),
  CopyObject: (bucket) => ({
    method: "PUT",
    path: `/${bucket}/b`,
    headers: { "x-amz-copy-source": `${bucket}/a`, "x-amz-checksum-algorithm": "SHA256" },
  }),
  UploadPartCopy: async (bucket) => {
    const [, id = ""] = /<UploadId>(.*)<\/UploadId>/.exec(await asAdmin("POST", `/${bucket}/b?uploads`)) ?? [];
    const headers = { "x-amz-copy-source": `${bucket}/a` };
    return { method: "PUT", path: `/${bucket}/b?partNumber=1&uploadId=${id}`, headers };
  },
  "a read of the file API": (bucket) => ({ method: "GET", path: `/_althing/v1/files/${bucket}/a`, headers: asUser }),
};

const tagCalls: Calls = {
  ...aclCalls,
  GetObjectTagging: (bucket) => ({ method: "GET", path: `/${bucket}/a?tagging` }),
  PutObjectTagging: (bucket) => ({ method: "PUT", path: `/${bucket}/a?tagging`, body: TAGS }),
  PutObject: (bucket) => ({ method: "PUT", path: `/${bucket}/a`, body: "new" }),
  PostObject: (bucket) => ({ method: "POST", path: `/${bucket}`, headers: FORM_HEADERS, body: formBody({ key: "a" }) }),
  DeleteObject: (bucket) => ({ method: "DELETE", path: `/${bucket}/a` }),
  DeleteObjects: (bucket) => ({
    method: "POST",
    path: `/${bucket}?delete`,
    body: "<Delete><Object><Key>a</Key></Object></Delete>",
  }),
  "an append of the file API": (bucket) => ({
    method: "PUT",
    path: `/_althing/v1/files/${bucket}/a?append=t${count++}`,
    headers: asUser,
    body: "new",
  }),
  "a removal of the file API": (bucket) => ({
    method: "DELETE",
    path: `/_althing/v1/files/${bucket}/a`,
    headers: asUser,
  }),
};

const ALL_USERS = 'uri="http://acs.amazonaws.com/groups/global/AllUsers"';

describe.each([
  { by: "an ACL", calls: aclCalls, open: { "x-amz-grant-full-control": ALL_USERS } },
  { by: "a tag", calls: tagCalls, open: { "x-amz-tagging": "open=yes" } },
])("pinned-bucket/object-checked: admitted by $by,", ({ by, calls, open }) => {
  test.each(Object.entries(calls))("%s does not use a private successor", async (_, callOf) => {
    const bucket = await newBucket();
    const allow = { Effect: "Allow", Principal: "*", Action: "s3:*" };
    const Condition = { StringEquals: { "s3:ExistingObjectTag/open": "yes" } };
    const Statement = [
      { ...allow, Resource: `arn:aws:s3:::${bucket}/b` },
      ...(by === "a tag" ? [{ ...allow, Resource: `arn:aws:s3:::${bucket}/a`, Condition }] : []),
    ];
    await asAdmin("PUT", `/${bucket}?policy`, JSON.stringify({ Version: "2012-10-17", Statement }));
    const replacedBy = async (body: string, headers: object): Promise<string> => {
      await asAdmin("PUT", `/${bucket}/a`, "old", open);
      const call = await callOf(bucket);
      afterRead(() => asAdmin("PUT", `/${bucket}/a`, body, headers));
      const { status, text } = await rawCall(rig.endpoint, call);
      return `${status} ${text}`;
    };
    const alsoOpen = { ...open, "x-amz-tagging": "open=yes&other=tag" };
    expect(await replacedBy("public", alsoOpen)).toMatch(/^[23]0[04] (?!.*<Error>)/s);
    expect(await replacedBy("private", {})).toMatch(/AccessDenied|ACCESS_DENIED/);
    expect(await asAdmin("GET", `/${bucket}/a`)).toBe("private");
  });
});

test.each(["a", "b"])("pinned-bucket/object-checked: a rename from a to b runs the checks of %s", async (key) => {
  const bucket = await newBucket();
  await asAdmin("PUT", `/${bucket}/a`, "private");
  const verify = (): never => {
    throw new ObjectStoreError("access-denied", "denied");
  };
  const store = pinBucket(rig.store, { ...(await rig.store.bucket(bucket)), checks: new Map([[key, [{ verify }]]]) });
  await expect(store.rename(bucket, "a", "b")).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  expect(await asAdmin("GET", `/${bucket}/a`)).toBe("private");
});

describe("a copy of an object onto itself", () => {
  const encrypt = { "x-amz-server-side-encryption": "AES256" };

  test.each([
    ["encrypts it", {}, encrypt],
    ["decrypts it", encrypt, { "x-amz-metadata-directive": "REPLACE" }],
    ["replaces its metadata", {}, { "x-amz-metadata-directive": "REPLACE" }],
  ])("that %s undoes no concurrent change", async (_, created, headers) => {
    const bucket = await newBucket();
    const path = `/${bucket}/a`;
    const copyDuring = async (change: () => Promise<unknown>): Promise<number | undefined> => {
      await asAdmin("PUT", path, "old", created);
      afterRead(change);
      const all = { ...headers, "x-amz-copy-source": path };
      return (await rawCall(rig.endpoint, { key: rig.admin, method: "PUT", path, headers: all })).status;
    };
    expect(await copyDuring(() => asAdmin("PUT", path, "new", created))).toBe(200);
    expect(await asAdmin("GET", path)).toBe("new");
    expect(await copyDuring(() => asAdmin("PUT", `${path}?tagging`, TAGS))).toBe(200);
    expect(await asAdmin("GET", `${path}?tagging`)).toContain("<Key>open</Key>");
    expect(await copyDuring(() => asAdmin("DELETE", path))).toBe(404);
  });

  test("through the file API starts again instead of undoing a concurrent write", async () => {
    const name = { bucket: await newBucket(), key: "a" };
    const path = `/${name.bucket}/a`;
    await asAdmin("PUT", path, "old");
    await rig.store.changeBucket(name.bucket, (settings) => ({ ...settings, isEncrypted: true }));
    afterRead(() => asAdmin("PUT", path, "new"));
    await copyFile({ store: rig.store, kernels: nodeKernels }, name, name, {});
    expect((await rig.store.get(name)).info.encryption).toBe("managed");
    expect(await asAdmin("GET", path)).toBe("new");
  });
});
