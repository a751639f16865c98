/**
 * Who may do what: signatures in headers, presigned URLs and forms; permissions, policies and ACLs; pages of other origins.
 */
// @slow
import { createHmac, hash } from "node:crypto";
import { connect } from "node:net";
import * as s3 from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import type { AccessKey } from "../../access/users.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { ALGORITHM, SignatureVerifier, scopeOf } from "../../wire/aws/signature.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig, withV2Urls } from "../testing/s3-rig.ts";

let rig: S3Rig;
let client: s3.S3Client;
let reader: AccessKey;
const Bucket = "photos";

beforeAll(async () => {
  rig = await S3Rig.open({ s3Settings: withV2Urls });
  client = rig.client();
  await client.send(new s3.CreateBucketCommand({ Bucket }));
  await client.send(new s3.PutObjectCommand({ Bucket, Key: "open/a", Body: "hello" }));
  await client.send(new s3.PutObjectCommand({ Bucket, Key: "b", Body: "secret" }));
  const permissions = [{ actions: ["read"], resource: { type: "bucket", name: Bucket, prefix: "open/" } }] as const;
  reader = await rig.addUser({ name: "bo", isAdmin: false, permissions });
});

afterAll(() => rig.close());

const call = (one: RawCall): Promise<RawResponse> => rawCall(rig.endpoint, one);
const codeOf = async (one: RawCall): Promise<string | number> => {
  const { code, status } = await call(one);
  return code ?? status;
};

describe("a signature", () => {
  const put = (more: Partial<RawCall> = {}): Promise<string | number> =>
    codeOf({
      method: "PUT",
      path: "/photos/signed?x-amz-meta-b=1",
      body: "hello",
      headers: { "x-amz-meta-a": "1" },
      key: rig.admin,
      ...more,
    });

  test("is valid or rejected: one change in each signed part is found", async () => {
    expect(await put()).toBe(200);
    const changes: Readonly<Record<string, RawCall["tamper"]>> = {
      path: (request) => (request.path = "/photos/signee?x-amz-meta-b=1"),
      query: (request) => (request.path = "/photos/signed?x-amz-meta-b=2"),
      header: ({ headers }) => (headers["x-amz-meta-a"] = "2"),
      date: ({ headers }) =>
        (headers["x-amz-date"] = (headers["x-amz-date"] ?? "").replace(/\dZ$/, (last) =>
          last === "0Z" ? "1Z" : "0Z",
        )),
      signature: ({ headers }) =>
        (headers["authorization"] = (headers["authorization"] ?? "").replace(/.$/, (last) =>
          last === "0" ? "1" : "0",
        )),
    };
    for (const [part, spoil] of Object.entries(changes)) {
      expect([part, await put(spoil === undefined ? {} : { tamper: spoil })]).toEqual([part, "SignatureDoesNotMatch"]);
    }
    expect(await put({ tamper: (request) => (request.body = "hellp") })).toBe("XAmzContentSHA256Mismatch");
    expect(await put({ tamper: ({ headers }) => (headers["x-amz-acl"] = "public-read") })).toBe("AccessDenied");
  });

  test("distinguishes a plus from a space in the query", async () => {
    const sentAs = (signed: string, sent: string): Promise<string | number> =>
      put({
        path: `/photos/signed?x-amz-meta-b=${signed}`,
        tamper: (request) => (request.path = `/photos/signed?x-amz-meta-b=${sent}`),
      });
    expect(await sentAs("x%20y", "x+y")).toBe(200);
    expect(await sentAs("x%2By", "x+y")).toBe("SignatureDoesNotMatch");
  });

  test("covers the body, however its digest is written", async () => {
    const digest = hash("sha256", "hello").toUpperCase();
    const headers = { "x-amz-content-sha256": digest };
    expect(await put({ headers })).toBe(200);
    expect(await put({ headers, tamper: (request) => (request.body = "hellp") })).toBe("XAmzContentSHA256Mismatch");
    expect(await put({ headers: { "x-amz-content-sha256": digest.slice(1) } })).toBe("InvalidArgument");
    expect(await put({ headers: { "x-amz-content-sha256": "constructor" } })).toBe("InvalidArgument");
  });

  test("of an unknown key, a removed user, another day or a wrong clock is rejected", async () => {
    expect(await put({ key: { ...rig.admin, id: "AKIAUNKNOWN" } })).toBe("InvalidAccessKeyId");
    expect(await put({ key: { ...rig.admin, secret: "x" } })).toBe("SignatureDoesNotMatch");
    expect(await put({ atMs: Date.now() - 16 * 60_000 })).toBe("RequestTimeTooSkewed");
    expect(await put({ atMs: Date.now() + 16 * 60_000 })).toBe("RequestTimeTooSkewed");
    const eve = await rig.addUser({ name: "eve", isAdmin: true, permissions: [] });
    expect(await put({ key: eve })).toBe(200);
    await rig.users.remove("eve");
    expect(await put({ key: eve })).toBe("InvalidAccessKeyId");
  });

  test("s3/unknown-after-catch-up: of a key that this node has not seen yet is accepted when it has caught up", async () => {
    const key = { ...rig.admin, id: "AKIALATE" };
    const late = vi.spyOn(rig.users, "refresh");
    late.mockImplementationOnce(async () => {
      await rig.users.createKey(key.user, key);
    });
    expect(await put({ key })).toBe(200);
    late.mockRestore();
  });

  test("s3/unknown-after-catch-up: of a key that was removed while this node was down is rejected", async () => {
    const key = await rig.addUser({ name: "gone", isAdmin: true, permissions: [] });
    const behind = vi.spyOn(rig.users, "isCurrent", "get").mockReturnValueOnce(false);
    const late = vi.spyOn(rig.users, "refresh").mockImplementationOnce(() => rig.users.remove("gone"));
    expect(await put({ key })).toBe("InvalidAccessKeyId");
    for (const spy of [behind, late]) spy.mockRestore();
  });
});

test("s3/authorize-before-body: an anonymous client's list of keys to delete is not read if the bucket is closed", async () => {
  expect(await codeOf({ method: "POST", path: "/photos?delete", body: "no XML" })).toBe("AccessDenied");
});

test("anonymous clients share a budget for their lists of keys to delete", async () => {
  const Statement = [{ Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::site/*" }];
  const Policy = JSON.stringify({ Version: "2012-10-17", Statement });
  await client.send(new s3.CreateBucketCommand({ Bucket: "site" }));
  await client.send(new s3.PutBucketPolicyCommand({ Bucket: "site", Policy }));
  const [host = "", port] = rig.server.address.split(":");
  const body = "x".repeat(6_000_000);
  let received = "";
  const sockets = Array.from({ length: 5 }, () => connect({ host, port: Number(port) }));
  for (const socket of sockets) {
    socket.on("error", () => undefined).on("data", (bytes) => (received += bytes.toString()));
    socket.write(`POST /site?delete HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${body.length + 1}\r\n\r\n${body}`);
  }
  await expect.poll(() => received, { timeout: 20_000 }).toContain("SlowDown");
  const list = { method: "POST", path: "/site?delete", body };
  expect(await codeOf({ ...list, key: reader })).toBe("MalformedXML");
  for (const socket of sockets) socket.destroy();
  await expect.poll(() => codeOf(list), { timeout: 20_000 }).toBe("MalformedXML");
  await client.send(new s3.DeleteBucketCommand({ Bucket: "site" }));
}, 60_000);

describe("a presigned URL", () => {
  const command = new s3.GetObjectCommand({ Bucket, Key: "b", ResponseContentType: "text/x" });

  test("reads and writes without a key, until it expires", async () => {
    const url = await getSignedUrl(client, command, { expiresIn: 60 });
    const answer = await fetch(url);
    expect([answer.status, answer.headers.get("content-type"), await answer.text()]).toEqual([200, "text/x", "secret"]);
    const [changed, ranged] = [
      await fetch(url.replace("/b?", "/c?")),
      await fetch(url, { headers: { range: "bytes=1-2" } }),
    ];
    expect([changed.status, await ranged.text()]).toEqual([403, "ec"]);
    const old = await getSignedUrl(client, command, { expiresIn: 60, signingDate: new Date(Date.now() - 61_000) });
    expect(await (await fetch(old)).text()).toContain("<Message>Request has expired</Message>");

    const Metadata = { color: "red" };
    const upload = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: "sent", Metadata }), {
      expiresIn: 60,
    });
    expect((await fetch(upload, { method: "PUT", body: "by curl" })).status).toBe(200);
    expect(await client.send(new s3.HeadObjectCommand({ Bucket, Key: "sent" }))).toMatchObject({
      Metadata,
      ContentLength: 7,
    });
  });
});

test("a presigned URL that names the digest of the body takes no other body", async () => {
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  const payload = hash("sha256", "hello");
  const claim = {
    accessKeyId: rig.admin.id,
    day: time.slice(0, 8),
    region: "us-east-1",
    time,
    signedHeaders: ["host"],
    payload,
  };
  const query = new URLSearchParams({
    "X-Amz-Algorithm": ALGORITHM,
    "X-Amz-Content-Sha256": payload,
    "X-Amz-Credential": `${claim.accessKeyId}/${scopeOf(claim)}`,
    "X-Amz-Date": time,
    "X-Amz-Expires": "60",
    "X-Amz-SignedHeaders": "host",
  }).toString();
  const request = { method: "PUT", path: "/photos/bound", query, headers: { host: new URL(rig.endpoint).host } };
  const signature = new SignatureVerifier(nodeKernels).signatureOf(request, claim, rig.admin.secret);
  const path = `${request.path}?${query}&X-Amz-Signature=${signature}`;
  expect(await codeOf({ method: "PUT", path, body: "hello" })).toBe(200);
  expect(await codeOf({ method: "PUT", path, body: "other" })).toBe("XAmzContentSHA256Mismatch");
});

describe("a URL or form signed with version 2, as boto3 makes them", () => {
  const sign = (text: string): string => createHmac("sha1", rig.admin.secret).update(text).digest("base64");
  const urlOf = (
    method: string,
    resource: string,
    more: Readonly<Record<string, string>> = {},
    seconds = 60,
  ): string => {
    const Expires = String(Math.floor(Date.now() / 1_000) + seconds);
    const amz = Object.entries(more).map(([name, value]) => `${name}:${value}\n`);
    const Signature = sign(`${method}\n\n\n${Expires}\n${amz.join("")}${resource}`);
    const query = new URLSearchParams({ AWSAccessKeyId: rig.admin.id, Signature, Expires, ...more });
    return `${resource}${resource.includes("?") ? "&" : "?"}${query.toString()}`;
  };

  test("sigv2/off-by-default: a URL is rejected with the remedy", async () => {
    const other = await S3Rig.open();
    const { status, text } = await rawCall(other.endpoint, { path: urlOf("GET", "/photos/b") });
    await other.close();
    expect([status, text]).toEqual([400, expect.stringMatching(/InvalidRequest.*s3v4.*s3\.presigned_urls_v2/s)]);
  });

  test("is valid or rejected", async () => {
    expect(await call({ path: urlOf("GET", "/photos/b") })).toMatchObject({ status: 200, text: "secret" });
    expect((await call({ path: urlOf("GET", "/photos/b?tagging") })).text).toContain("<TagSet>");
    expect(await codeOf({ method: "PUT", path: urlOf("PUT", "/photos/old", { "x-amz-meta-a": "1" }), body: "x" })).toBe(
      200,
    );
    const url = urlOf("GET", "/photos/b");
    for (const wrong of [url.replace("/b?", "/c?"), `${url}&acl`, url.replace(/Expires=\d/, "Expires=9")]) {
      expect(await codeOf({ path: wrong })).toBe("SignatureDoesNotMatch");
    }
    expect(await codeOf({ method: "DELETE", path: url })).toBe("SignatureDoesNotMatch");
    expect(await codeOf({ path: url, headers: { "x-amz-acl": "private" } })).toBe("SignatureDoesNotMatch");
    expect(await codeOf({ path: urlOf("GET", "/photos/b", {}, -1) })).toBe("AccessDenied");
    expect(await codeOf({ path: urlOf("GET", "/photos/b", {}, Infinity) })).toBe("AccessDenied");
  });

  test("may sign a bucket with a final slash, and need not sign `attributes`", async () => {
    const listing = urlOf("GET", "/photos/").replace("/?", "?list-type=2&");
    expect((await call({ path: listing })).text).toContain("<Key>b</Key>");
    for (const object of ["/photos/b/", "/photos%2Fb/"])
      expect(await codeOf({ path: urlOf("GET", object).replace("/?", "?") })).not.toBe(200);
    const attributes = `${urlOf("GET", "/photos/b", { "x-amz-object-attributes": "ObjectSize" })}&attributes`;
    expect((await call({ path: attributes })).text).toContain("<ObjectSize>6<");
    expect(await codeOf({ path: `${urlOf("GET", "/photos/b")}&attributes` })).toBe("InvalidArgument");
  });

  test("must sign the operations that boto3 does not sign, and the error names version 4", async () => {
    for (const path of [`${urlOf("GET", "/photos/b")}&retention`, `${urlOf("GET", "/photos/")}&policyStatus`]) {
      const { code, text } = await call({ path });
      expect(code).toBe("SignatureDoesNotMatch");
      expect(text).toContain("s3v4");
    }
  });

  test("takes no further header in its query, however that is spelled", async () => {
    const url = urlOf("PUT", "/photos/stolen", { "x-amz-acl": "private" });
    for (const more of ["x-amz-copy-source=photos/b", "X-Amz-Copy-Source=photos/b", "X-AMZ-ACL=public-read"]) {
      expect(await codeOf({ method: "PUT", path: `${url}&${more}`, body: "" }), more).toBe("SignatureDoesNotMatch");
    }
  });

  test("sigv2/unambiguous: a signed parameter or header cannot be hidden in the previous one", async () => {
    const read = urlOf("GET", "/photos/b?response-expires=0&versionId=null");
    const write = urlOf("PUT", "/photos/tagged", { "x-amz-meta-a": "1", "x-amz-tagging": "new" });
    expect(await codeOf({ path: read })).toBe(200);
    expect(await codeOf({ method: "PUT", path: write, body: "" })).toBe(200);
    for (const [method, path] of [
      ["GET", read.replace("=0&versionId=", "=0%26versionId%3D")],
      ["GET", read.replace("=0&versionId=", "%3D0%26versionId=")],
      ["PUT", write.replace("=1&x-amz-tagging=", "=1%0Ax-amz-tagging:")],
      ["PUT", write.replace("=1&x-amz-tagging=", ":1%0Ax-amz-tagging=")],
      ["GET", `${urlOf("GET", "/photos")}&policyStatus`],
    ] as const) {
      expect(await codeOf({ method, path }), path).toBe("SignatureDoesNotMatch");
    }
    const named = urlOf("GET", "/photos/b?response-content-disposition=Q&A.pdf");
    expect(await codeOf({ path: named.replace("Q&A", "Q%26A") })).toBe(200);
  });

  test("uploads a file", async () => {
    const conditions = [{ bucket: Bucket }, ["starts-with", "$key", "old-"]];
    const policy = Buffer.from(
      JSON.stringify({ expiration: new Date(Date.now() + 60_000).toISOString(), conditions }),
    ).toString("base64");
    const send = async (signature: string): Promise<number> => {
      const form = new FormData();
      const fields = { key: "old-form", AWSAccessKeyId: rig.admin.id, policy, signature };
      for (const [name, value] of Object.entries(fields)) form.append(name, value);
      form.append("file", new Blob(["x"]));
      return (await fetch(`${rig.endpoint}/photos`, { method: "POST", body: form })).status;
    };
    expect([await send(sign(policy)), await send(sign(`${policy}x`))]).toEqual([204, 403]);
  });
});

describe("permissions", () => {
  const getBy = (key: AccessKey | undefined, path: string): Promise<string | number> =>
    codeOf({ path, ...(key === undefined ? {} : { key }) });

  test("of a user are by bucket, prefix and action", async () => {
    expect(await getBy(reader, "/photos/open/a")).toBe(200);
    expect(await getBy(reader, "/photos/b")).toBe("AccessDenied");
    expect(await getBy(reader, "/photos")).toBe("AccessDenied");
    expect(await codeOf({ method: "DELETE", path: "/photos/open/a", key: reader })).toBe("AccessDenied");
    expect(await getBy(reader, "/photos/open/none"), "who may not list learns nothing of names").toBe("AccessDenied");
    expect(await getBy(rig.admin, "/photos/open/none")).toBe("NoSuchKey");
    const lister = await rig.addUser({
      name: "lisa",
      isAdmin: false,
      permissions: [{ actions: ["read", "list"], resource: { type: "bucket", name: Bucket, prefix: "open/" } }],
    });
    const answers: Readonly<Record<string, string | number>> = {
      "/photos?list-type=2&prefix=open%2F": 200,
      "/photos?prefix=open%2Fa": 200,
      "/photos?prefix=open%2F&versions=": 200,
      "/photos?prefix=open%2F&uploads=": 200,
      "/photos?list-type=2": "AccessDenied",
      "/photos?list-type=2&prefix=open": "AccessDenied", // would also show "opener"
      "/photos?list-type=2&prefix=b": "AccessDenied",
      "/photos/open/none": "NoSuchKey", // a listing says the same
      "/photos/none": "AccessDenied",
      "/photos/b?prefix=open%2F": "AccessDenied",
    };
    for (const [path, answer] of Object.entries(answers))
      expect([path, await getBy(lister, path)]).toEqual([path, answer]);
    const copy = { method: "PUT", path: "/photos/copy", headers: { "x-amz-copy-source": "/photos/b" } };
    const writer = await rig.addUser({
      name: "wilma",
      isAdmin: false,
      permissions: [{ actions: ["write"], resource: { type: "bucket", name: Bucket, prefix: "" } }],
    });
    expect(await codeOf({ ...copy, key: writer }), "a copy reads its source").toBe("AccessDenied");
  });

  test("of anonymous clients are none, until a policy or an ACL gives some", async () => {
    expect(await getBy(undefined, "/photos/open/a")).toBe("AccessDenied");
    expect(await getBy(undefined, "/")).toBe("AccessDenied");
    expect(await getBy(undefined, "/nowhere/a")).toBe("NoSuchBucket");
    const arn = (path: string): string => `arn:aws:s3:::photos${path}`;
    const policy = (Statement: readonly object[]): Promise<unknown> =>
      client.send(
        new s3.PutBucketPolicyCommand({ Bucket, Policy: JSON.stringify({ Version: "2012-10-17", Statement }) }),
      );
    await policy([
      { Effect: "Allow", Principal: "*", Action: ["s3:GetObject"], Resource: arn("/open/*") },
      {
        Effect: "Allow",
        Principal: { AWS: "arn:aws:iam::1:user/bo" },
        Action: "s3:ListBucket",
        Resource: arn(""),
        Condition: { StringEquals: { "s3:prefix": "open/" } },
      },
      { Effect: "Deny", Principal: { AWS: ["bo"] }, Action: "s3:*", Resource: arn("/open/a") },
    ]);
    expect(await getBy(undefined, "/photos/open/a")).toBe(200);
    expect(await getBy(undefined, "/photos/b")).toBe("AccessDenied");
    expect(await getBy(reader, "/photos?prefix=open/")).toBe(200);
    expect(await getBy(reader, "/photos?prefix=")).toBe("AccessDenied");
    expect(await getBy(reader, "/photos/open/a"), "a Deny is stronger than a right").toBe("AccessDenied");
    expect(await getBy(rig.admin, "/photos/open/a"), "and administrators can repair it").toBe(200);
    await client.send(new s3.DeleteBucketPolicyCommand({ Bucket }));
    expect(await getBy(undefined, "/photos/open/a")).toBe("AccessDenied");
    await client.send(new s3.PutBucketAclCommand({ Bucket, ACL: "public-read" }));
    expect(await getBy(undefined, "/photos")).toBe(200);
    await client.send(new s3.PutBucketAclCommand({ Bucket, ACL: "private" }));
  });
});

describe("web pages of other origins", () => {
  const origin = "https://app.example.com";
  const preflight = {
    method: "OPTIONS",
    path: "/photos/b",
    headers: {
      origin,
      "access-control-request-method": "PUT",
      "access-control-request-headers": "content-type, x-amz-date",
    },
  };

  test("are rejected, except where a CORS rule allows them", async () => {
    expect(await codeOf(preflight)).toBe("AccessForbidden");
    for (const headers of [{ origin }, { host: "evil.example" }]) {
      expect(await codeOf({ method: "PUT", path: "/photos/open/a", headers })).toBe("AccessForbidden");
      expect(await codeOf({ path: "/photos/open/a", headers }), "a read gets what is public").toBe("AccessDenied");
    }
    const CORSRules = [
      {
        AllowedOrigins: ["https://*.example.com"],
        AllowedMethods: ["PUT", "GET"],
        AllowedHeaders: ["*"],
        ExposeHeaders: ["ETag"],
      },
    ];
    await client.send(new s3.PutBucketCorsCommand({ Bucket, CORSConfiguration: { CORSRules } }));
    const allowed = await call(preflight);
    expect(allowed).toMatchObject({
      status: 200,
      headers: { "access-control-allow-origin": origin, "access-control-allow-methods": "PUT, GET" },
    });
    const read = await call({ path: "/photos/b", headers: { origin }, key: rig.admin });
    expect(read).toMatchObject({
      text: "secret",
      headers: { "access-control-allow-origin": origin, "access-control-expose-headers": "ETag" },
    });
    // The page can also read why something failed.
    expect(await call({ path: "/photos/b", headers: { origin } })).toMatchObject({
      code: "AccessDenied",
      headers: { "access-control-allow-origin": origin },
    });
    expect(await codeOf({ ...preflight, headers: { ...preflight.headers, origin: "https://evil.org" } })).toBe(
      "AccessForbidden",
    );
    await client.send(new s3.DeleteBucketCorsCommand({ Bucket }));
  });
});

describe("a form", () => {
  const day = new Date().toISOString().slice(0, 10).replaceAll("-", "");
  const send = async (
    conditions: readonly unknown[],
    more: Readonly<Record<string, string>> = {},
    ageMs = 0,
  ): Promise<Response> => {
    const { id, secret } = rig.admin;
    const expiration = new Date(Date.now() + 60_000 - ageMs).toISOString();
    const signed = {
      "x-amz-algorithm": "AWS4-HMAC-SHA256",
      "x-amz-credential": `${id}/${day}/us-east-1/s3/aws4_request`,
      "x-amz-date": `${day}T000000Z`,
    };
    const all = [
      { bucket: Bucket },
      ...Object.entries(signed).map(([name, value]) => ({ [name]: value })),
      ...conditions,
    ];
    const policy = Buffer.from(JSON.stringify({ expiration, conditions: all })).toString("base64");
    const key = [day, "us-east-1", "s3", "aws4_request"].reduce<string | Buffer>(
      (from, part) => createHmac("sha256", from).update(part).digest(),
      `AWS4${secret}`,
    );
    const form = new FormData();
    const fields = {
      key: "forms/${filename}",
      ...signed,
      policy,
      "x-amz-signature": createHmac("sha256", key).update(policy).digest("hex"),
      ...more,
    };
    for (const [name, value] of Object.entries(fields)) form.append(name, value);
    form.append("file", new Blob(["x".repeat(100_000)]), "photo.jpg");
    return await fetch(`${rig.endpoint}/photos`, {
      method: "POST",
      body: form,
      redirect: "manual",
      headers: { origin: "https://app.example.com" },
    });
  };
  const key = ["starts-with", "$key", "forms/"];

  test("s3/unknown-after-catch-up: with a key that this node has not seen yet is accepted when it has caught up", async () => {
    const late = vi.spyOn(rig.users, "accessKey").mockReturnValueOnce(undefined);
    const refresh = vi.spyOn(rig.users, "refresh");
    expect((await send([key])).status).toBe(204);
    expect(refresh).toHaveBeenCalledOnce();
    for (const spy of [late, refresh]) spy.mockRestore();
  });

  test("uploads a file if its policy allows it", async () => {
    expect((await send([key])).status).toBe(204);
    expect(await client.send(new s3.HeadObjectCommand({ Bucket, Key: "forms/photo.jpg" }))).toMatchObject({
      ContentLength: 100_000,
    });
    const created = await send([key, { success_action_status: "201" }], { success_action_status: "201" });
    expect([created.status, await created.text()]).toEqual([
      201,
      expect.stringContaining("<Key>forms/photo.jpg</Key>"),
    ]);
    const url = "https://app.example.com/done";
    const redirected = await send([key, { success_action_redirect: url }], { success_action_redirect: url });
    expect([redirected.status, redirected.headers.get("location")]).toEqual([
      303,
      expect.stringContaining(`${url}?bucket=photos&key=`),
    ]);
  });

  test("is rejected if a condition is not true, a field is not covered, or it is too old, too large or too small", async () => {
    const refusals: readonly (readonly [Promise<Response>, string])[] = [
      [send([["starts-with", "$key", "other/"]]), "Policy Condition failed"],
      [send([key], { acl: "public-read" }), "Extra input fields: acl"],
      [send([key], {}, 120_000), "Policy expired"],
      [send([key], { "x-amz-signature": "0".repeat(64) }), "<Code>SignatureDoesNotMatch</Code>"],
      [send([key, ["content-length-range", 0, 99_999]]), "<Code>EntityTooLarge</Code>"],
      [send([key, ["content-length-range", 100_001, 200_000]]), "<Code>EntityTooSmall</Code>"],
    ];
    for (const [answer, text] of refusals) expect(await (await answer).text()).toContain(text);
  });
});

describe("a cluster without users", () => {
  test("serves all local clients, whatever they sign with", async () => {
    const fresh = await S3Rig.open({ hasUsers: false });
    const anyone = fresh.client({ id: "any", secret: "thing", user: "" });
    await anyone.send(new s3.CreateBucketCommand({ Bucket }));
    await anyone.send(new s3.PutObjectCommand({ Bucket, Key: "a", Body: "hello" }));
    expect(await rawCall(fresh.endpoint, { path: "/photos/a" })).toMatchObject({ status: 200, text: "hello" });
    expect(await rawCall(fresh.endpoint, { path: "/photos/a", headers: { origin: "https://evil.org" } })).toMatchObject(
      { code: "AccessForbidden" },
    );
    await fresh.close();
  });
});

test("users/name-confers-nothing: a policy or an ACL does not apply to a later user of the name", async () => {
  const Bucket = "heirs";
  await client.send(new s3.CreateBucketCommand({ Bucket, ObjectOwnership: "ObjectWriter" }));
  const addHeir = () => rig.addUser({ name: "heir", isAdmin: false, permissions: [] });
  const grant = async () => {
    const allow = { Effect: "Allow", Principal: { AWS: "heir" }, Action: "s3:GetObject" };
    const Policy = JSON.stringify({
      Version: "2012-10-17",
      Statement: [{ ...allow, Resource: "arn:aws:s3:::heirs/policy" }],
    });
    await client.send(new s3.PutBucketPolicyCommand({ Bucket, Policy }));
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "policy", Body: "a" }));
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "acl", Body: "a", GrantRead: "id=heir" }));
  };
  let key = await addHeir();
  const reads = () =>
    Promise.all(["policy", "acl"].map((name) => codeOf({ method: "GET", path: `/heirs/${name}`, key })));
  for (let holder = 0; holder < 2; holder++) {
    await grant();
    expect(await reads()).toEqual([200, 200]);
    await rig.users.remove("heir");
    key = await addHeir();
    expect(await reads()).toEqual(["AccessDenied", "AccessDenied"]);
  }
});
