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

/** Sends the headers, and waits until the node asks for the body. The result sends it, and returns the response. */
async function begin({ method, path, headers, body = "" }: RawCall): Promise<() => Promise<string>> {
  const all = { ...headers, expect: "100-continue", "content-length": body.length };
  const request = httpRequest(`${rig.endpoint}${path}`, { method, headers: all, agent: false });
  const response = new Promise<string>((resolve, reject) => {
    request.on("error", reject).on("response", (one) => resolve(text(one).then((it) => `${one.statusCode} ${it}`)));
  });
  await Promise.race([new Promise((resolve) => request.on("continue", resolve)), response]);
  return () => {
    request.end(body);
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
    path: `/_althing/v1/files/${bucket}/a?append=${count++}`,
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

  const finish = await begin(callOf(bucket));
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
