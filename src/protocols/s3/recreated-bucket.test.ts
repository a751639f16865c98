/**
 * pinned-bucket/same-bucket, s3/authorize-when-read: requests whose body arrives after their public bucket was replaced
 * by a private one, or after the policy that allows them has ended.
 */
import { createHmac } from "node:crypto";
import { request as httpRequest } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { type RawCall, rawCall, S3Rig } from "../testing/s3-rig.ts";
import { FORM_HEADERS, formBody } from "../testing/s3-samples.ts";
import { operations } from "./operations.ts";

let rig: S3Rig;
/** A user without permissions. The file API treats a request without credentials as that of a guest. */
let asUser: Readonly<Record<string, string>>;
let count = 0;

beforeAll(async () => {
  rig = await S3Rig.open();
  await rig.addUser({ name: "bo", isAdmin: false, permissions: [] });
  const { token } = await rig.users.createToken("bo", {
    description: "",
    expiresAtMs: undefined,
    permissions: undefined,
  });
  asUser = { authorization: `Bearer ${token}` };
});
afterAll(() => rig.close());

async function asAdmin(method: string, path: string, body = ""): Promise<string> {
  const response = await rawCall(rig.endpoint, { key: rig.admin, method, path, body });
  expect(response.status, response.text).toBeLessThan(300);
  return response.text;
}

function publicPolicy(bucket: string, Condition?: object): string {
  const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
  return JSON.stringify({
    Version: "2012-10-17",
    Statement: [{ Effect: "Allow", Principal: "*", Action: "s3:*", Resource, Condition }],
  });
}

/** Waits until the node asks for the body, and sends `sent` bytes. The result sends the rest, and has the response. */
async function begin({ method, path, headers, body = "" }: RawCall, sent = 0): Promise<() => Promise<string>> {
  const all = { ...headers, expect: "100-continue", "content-length": body.length };
  const request = httpRequest(`${rig.endpoint}${path}`, { method, headers: all, agent: false });
  const response = new Promise<string>((resolve, reject) => {
    request.on("error", reject).on("response", (one) => resolve(text(one).then((it) => `${one.statusCode} ${it}`)));
  });
  await Promise.race([new Promise((resolve) => request.on("continue", resolve)), response]);
  if (sent > 0) request.write(body.slice(0, sent));
  return () => {
    request.end(body.slice(sent));
    return response;
  };
}

const TAGS = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";

const calls: Readonly<Record<string, (bucket: string) => RawCall>> = {
  PutObject: (bucket) => ({ method: "PUT", path: `/${bucket}/a`, body: "new" }),
  PostObject: (bucket) => ({ method: "POST", path: `/${bucket}`, headers: FORM_HEADERS, body: formBody({ key: "a" }) }),
  DeleteObjects: (bucket) => ({
    method: "POST",
    path: `/${bucket}?delete`,
    body: "<Delete><Object><Key>a</Key></Object></Delete>",
  }),
  PutObjectTagging: (bucket) => ({ method: "PUT", path: `/${bucket}/a?tagging`, body: TAGS }),
  PutBucketTagging: (bucket) => ({ method: "PUT", path: `/${bucket}?tagging`, body: TAGS }),
  PutBucketNotificationConfiguration: (bucket) => ({
    method: "PUT",
    path: `/${bucket}?notification`,
    body: "<NotificationConfiguration/>",
  }),
  "a write of the file API": (bucket) => ({
    method: "PUT",
    path: `/_althing/v1/files/${bucket}/a`,
    headers: asUser,
    body: "new",
  }),
  "an append of the file API": (bucket) => ({
    method: "PUT",
    path: `/_althing/v1/files/${bucket}/a?append=t${count++}`,
    headers: asUser,
    body: "new",
  }),
};

test.each(Object.entries(calls))("%s changes only the bucket that has admitted it", async (_, callOf) => {
  const bucket = `reused-${count++}`;
  await asAdmin("PUT", `/${bucket}`);
  await asAdmin("PUT", `/${bucket}?policy`, publicPolicy(bucket));
  await asAdmin("PUT", `/${bucket}/a`, "old");
  expect(await (await begin(callOf(bucket)))()).toMatch(/^20[04] (?!.*<Error>)/s);

  // A form is admitted when its fields have arrived, because they may name a branch.
  const call = callOf(bucket);
  const finish = await begin(call, call.headers === FORM_HEADERS ? String(call.body).indexOf("new") + 1 : 0);
  await asAdmin("DELETE", `/${bucket}/a`);
  await asAdmin("DELETE", `/${bucket}`);
  await asAdmin("PUT", `/${bucket}`);
  await asAdmin("PUT", `/${bucket}/a`, "private");
  expect(await finish()).toMatch(/NoSuchBucket|NOT_FOUND/);
  expect(await asAdmin("GET", `/${bucket}/a`)).toBe("private");
});

describe("s3/authorize-when-read", () => {
  const inOneMinute = (): string => new Date(Date.now() + 60_000).toISOString();
  function passTwoMinutes(): void {
    const clock = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 120_000);
    onTestFinished(() => clock.mockRestore());
  }

  describe.each(Object.entries(calls).filter(([name]) => /^(PostObject|DeleteObjects)$/.test(name)))("%s", (_, of) => {
    test.each(["deleted", "expired"])("is denied if the bucket policy is %s before the key arrives", async (end) => {
      const bucket = `slow-${count++}`;
      const policy = publicPolicy(bucket, { DateLessThan: { "aws:CurrentTime": inOneMinute() } });
      await asAdmin("PUT", `/${bucket}`);
      await asAdmin("PUT", `/${bucket}?policy`, policy);
      expect(await (await begin(of(bucket)))()).toMatch(/^20[04] (?!.*<Error>)/s);
      await asAdmin("PUT", `/${bucket}/a`, "old");

      const finish = await begin(of(bucket));
      if (end === "deleted") await asAdmin("DELETE", `/${bucket}?policy`);
      else passTwoMinutes();
      expect(await finish()).toContain("AccessDenied");
      expect(await asAdmin("GET", `/${bucket}/a`)).toBe("old");
    });
  });

  const ACL = "<AccessControlPolicy><AccessControlList/></AccessControlPolicy>";
  const inTags = (names: string, text: string): string =>
    names.split("/").reduceRight((inner, name) => `<${name}>${inner}</${name}>`, text);
  /** By the first query parameter of the operation. */
  const documents: Readonly<Record<string, string>> = {
    acl: ACL,
    tagging: TAGS,
    versioning: inTags("VersioningConfiguration/Status", "Enabled"),
    encryption: inTags(
      "ServerSideEncryptionConfiguration/Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm",
      "AES256",
    ),
    cors: inTags("CORSConfiguration/CORSRule", inTags("AllowedOrigin", "*") + inTags("AllowedMethod", "GET")),
    publicAccessBlock: "<PublicAccessBlockConfiguration/>",
    ownershipControls: inTags("OwnershipControls/Rule/ObjectOwnership", "ObjectWriter"),
    "object-lock": inTags("ObjectLockConfiguration/ObjectLockEnabled", "Enabled"),
    lifecycle: inTags(
      "LifecycleConfiguration/Rule",
      "<Filter/><Status>Enabled</Status>" + inTags("Expiration/Days", "1"),
    ),
    notification: "<NotificationConfiguration/>",
    retention: "<Retention/>",
    "legal-hold": inTags("LegalHold/Status", "ON"),
    uploadId: inTags("CompleteMultipartUpload/Part", "<PartNumber>1</PartNumber><ETag>0</ETag>"),
    delete: inTags("Delete/Object/Key", "a"),
  };
  const withDocument = operations.filter(
    ({ method, query: [first = ""] }) => method.startsWith("P") && !["", "partNumber", "uploads"].includes(first),
  );

  describe.each(withDocument)("the document of $name", ({ method, on, query: [parameter = ""] }) => {
    test.each(["deleted", "expired", "deleted, and has tested values"])(
      "is denied if the policy is %s",
      async (end) => {
        const bucket = `slow-${count++}`;
        const tested = end.endsWith("values") && { Null: { "s3:RequestObjectTag/other": "true" } };
        const policy = publicPolicy(bucket, { DateLessThan: { "aws:CurrentTime": inOneMinute() }, ...tested });
        await asAdmin("PUT", `/${bucket}`);
        await asAdmin("PUT", `/${bucket}/a`, "old");
        await asAdmin("PUT", `/${bucket}?policy`, policy);
        const path = `/${bucket}${on === "object" ? "/a" : ""}?${parameter}`;
        const body = parameter === "policy" ? publicPolicy(bucket) : documents[parameter];
        expect(body).toBeDefined();

        const finish = await begin({ method, path, body: body ?? "" });
        if (end === "expired") passTwoMinutes();
        else await asAdmin("DELETE", `/${bucket}?policy`);
        expect(await finish()).toContain("AccessDenied");
      },
    );
  });

  test("tags are denied if a policy begins to test them before they arrive", async () => {
    await asAdmin("PUT", "/tagged");
    await asAdmin("PUT", "/tagged/a", "old");
    await asAdmin("PUT", "/tagged?policy", publicPolicy("tagged"));
    const finish = await begin({ method: "PUT", path: "/tagged/a?tagging", body: TAGS });
    await asAdmin("PUT", "/tagged?policy", publicPolicy("tagged", { Null: { "s3:RequestObjectTag/k": "true" } }));
    expect(await finish()).toContain("AccessDenied");
  });

  const everyone = inTags("URI", "http://acs.amazonaws.com/groups/global/AllUsers");
  const XSI = "http://www.w3.org/2001/XMLSchema-instance";
  const grantee = `<Grantee xmlns:xsi="${XSI}" xsi:type="Group">${everyone}</Grantee>`;
  const publicAcl = inTags("AccessControlPolicy/AccessControlList/Grant", grantee + inTags("Permission", "READ"));

  test.each<[string, RawCall]>([
    ["PutObject", { method: "PUT", path: "/a", headers: { "x-amz-acl": "public-read" }, body: "new" }],
    ["PutObjectAcl", { method: "PUT", path: "/a?acl", body: publicAcl }],
    ["a form", { method: "POST", path: "", headers: FORM_HEADERS, body: formBody({ key: "a", acl: "public-read" }) }],
  ])("the public ACL of %s is rejected if BlockPublicAcls is set before the body ends", async (name, call) => {
    const bucket = `slow-${count++}`;
    await asAdmin("PUT", `/${bucket}`);
    await asAdmin("PUT", `/${bucket}?policy`, publicPolicy(bucket));
    await asAdmin("PUT", `/${bucket}/a`, "old");
    const inBucket = { ...call, path: `/${bucket}${call.path}` };
    expect(await (await begin(inBucket))()).toMatch(/^20[04] /);

    const { store } = rig;
    const write = store.contents.write.bind(store.contents);
    const writing = Promise.withResolvers<void>();
    const spy = vi.spyOn(store.contents, "write").mockImplementation((...all) => (writing.resolve(), write(...all)));
    onTestFinished(() => spy.mockRestore());
    const finish = await begin(inBucket, name === "a form" ? String(call.body).lastIndexOf("\r\n--") : 0);
    if (name === "a form") await writing.promise; // its fields have been judged
    const block = inTags("PublicAccessBlockConfiguration/BlockPublicAcls", "true");
    await asAdmin("PUT", `/${bucket}?publicAccessBlock`, block);
    expect(await finish()).toContain("BlockPublicAcls");
  });

  test("a form is denied if its POST policy expires before its fields arrive", async () => {
    await asAdmin("PUT", "/signed");
    const conditions = [{ bucket: "signed" }, { key: "a" }];
    const policy = btoa(JSON.stringify({ expiration: inOneMinute(), conditions }));
    const signature = createHmac("sha1", rig.admin.secret).update(policy).digest("base64");
    const body = formBody({ key: "a", AWSAccessKeyId: rig.admin.id, policy, signature });
    const call = { method: "POST", path: "/signed", headers: FORM_HEADERS, body };
    expect(await (await begin(call))()).toBe("204 ");

    const finish = await begin(call);
    passTwoMinutes();
    expect(await finish()).toContain("Policy expired");
  });
});
