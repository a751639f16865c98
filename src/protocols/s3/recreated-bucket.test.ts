/** pinned-bucket/same-bucket: requests whose body arrives after their public bucket was replaced by a private one. */
import { request as httpRequest } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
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

function publicPolicy(bucket: string): string {
  const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
  return JSON.stringify({
    Version: "2012-10-17",
    Statement: [{ Effect: "Allow", Principal: "*", Action: "s3:*", Resource }],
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
