/**
 * What broken and hostile clients send. Each has S3's own code, and nothing of it stays. Signatures are in
 * `access.test.ts`.
 */
// @slow
import { connect, type Socket } from "node:net";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";

let rig: S3Rig;
const Bucket = "photos";

beforeAll(async () => {
  rig = await S3Rig.open({ hasUsers: false });
  await rig.client({ id: "a", secret: "b", user: "" }).send(new s3.CreateBucketCommand({ Bucket }));
});

afterAll(() => rig.close());

const codeOf = async (call: RawCall): Promise<string | number> => {
  const { code, status } = await rawCall(rig.endpoint, call);
  return code ?? status;
};
const put = (key: string, headers: Readonly<Record<string, string>>, body = ""): Promise<string | number> =>
  codeOf({ method: "PUT", path: `/photos/${key}`, headers, body });

/** A client that sends bytes as they stand. */
async function open(
  text: string,
  address: string = rig.server.address,
): Promise<{ readonly socket: Socket; readonly closed: Promise<string> }> {
  const [host, port] = address.split(":");
  const socket = connect({ host: host ?? "", port: Number(port) });
  let answer = "";
  const closed = new Promise<string>((resolve) => {
    socket.on("data", (bytes) => (answer += bytes.toString())).on("error", () => undefined);
    socket.on("close", () => resolve(answer));
  });
  socket.write(text);
  return { socket, closed };
}
const head = (headers: string): string => `PUT /photos/raw HTTP/1.1\r\nhost: localhost\r\n${headers}\r\n\r\n`;

describe("lengths", () => {
  test("that are too large, missing or no numbers are rejected before the body", async () => {
    expect(await put("a", { "content-length": String(5 * 1024 ** 3 + 1) })).toBe("EntityTooLarge");
    expect(await put("a", { "content-length": String(6 * 1024 ** 4) })).toBe("EntityTooLarge");
    const streaming = { "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER" };
    expect(await put("a", { ...streaming, "x-amz-decoded-content-length": "9".repeat(15) })).toBe("EntityTooLarge");
    expect(await put("a", { ...streaming, "x-amz-decoded-content-length": "-1" })).toBe("InvalidArgument");
    expect(await (await open(head("connection: close"))).closed).toContain("<Code>MissingContentLength</Code>");
  });

  test("that are not those of the chunks are rejected", async () => {
    const headers = {
      "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
      "x-amz-decoded-content-length": "4",
    };
    expect(await put("a", headers, "5\r\nhello\r\n0\r\n\r\n")).toBe("IncompleteBody");
    expect(await put("a", headers, "3\r\nhel\r\n0\r\n\r\n")).toBe("IncompleteBody");
    expect(await put("a", headers, "4\r\nhell\r\n")).toBe("IncompleteBody");
    expect(await put("a", { "content-encoding": "aws-chunked" }, "4\r\nhell\r\n0\r\n\r\n")).toBe("InvalidRequest");
  });
});

describe("a client that stops", () => {
  const isThere = async (): Promise<boolean> => (await rawCall(rig.endpoint, { path: "/photos/raw" })).status === 200;

  test("in the middle of a body leaves nothing", async () => {
    const blobs = rig.contents.blobs.size;
    const { socket, closed } = await open(`${head("content-length: 100000")}${"x".repeat(50_000)}`);
    setTimeout(() => socket.destroy(), 50);
    await closed;
    expect([await isThere(), rig.contents.blobs.size]).toEqual([false, blobs]);
  });

  test("and keeps its connection is given up", async () => {
    const impatient = await S3Rig.open({ hasUsers: false, timings: { idleMs: 100 } });
    await rawCall(impatient.endpoint, { method: "PUT", path: "/photos" });
    const silent = await open(`${head("content-length: 100")}x`, impatient.server.address);
    expect(await silent.closed).toContain("<Code>RequestTimeout</Code>");
    await impatient.close();
  });
});

describe("Expect: 100-continue", () => {
  test("is sent before the body, or with the error", async () => {
    const good = await open(head("content-length: 5\r\nexpect: 100-continue\r\nconnection: close"));
    await new Promise((resolve) => good.socket.once("data", resolve));
    good.socket.write("hello");
    expect(await good.closed).toMatch(/^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 200 OK/);
    const bad = await open(head("content-length: 5\r\nexpect: 100-continue\r\ncontent-md5: x"));
    expect(await bad.closed).toMatch(/^HTTP\/1\.1 400 Bad Request[^]*<Code>InvalidDigest</);
  });
});

describe("XML", () => {
  const remove = (body: string): Promise<string | number> => codeOf({ method: "POST", path: "/photos?delete", body });

  test.each([
    ["a bomb", `<!DOCTYPE a [<!ENTITY a "${"a".repeat(1_000)}">]><Delete><Object><Key>&a;</Key></Object></Delete>`],
    [
      "an external entity",
      '<!DOCTYPE a [<!ENTITY a SYSTEM "file:///etc/passwd">]><Delete><Object><Key>&a;</Key></Object></Delete>',
    ],
    ["none", "hello"],
    ["no object", "<Delete></Delete>"],
    ["1,001 objects", `<Delete>${"<Object><Key>a</Key></Object>".repeat(1_001)}</Delete>`],
  ])("that is %s is rejected", async (_, body) => {
    expect(await remove(body)).toBe("MalformedXML");
  });

  test("that is too long is rejected before it is read", async () => {
    expect(await codeOf({ method: "PUT", path: "/photos?tagging", headers: { "content-length": "1000000" } })).toBe(
      "MaxMessageLengthExceeded",
    );
  });
});

test.each([
  ["/photos/%ff", "InvalidURI"],
  ["/photos/%", "InvalidURI"],
  ["/photos?max-keys=-1", "InvalidArgument"],
  ["/photos?max-keys=a", "InvalidArgument"],
  ["/photos?list-type=2&encoding-type=x", "InvalidArgument"],
  ["/photos/a?versionId=", "InvalidArgument"],
  ["/photos/a?versionId=a%0D%0Ab", "InvalidArgument"],
  ["/photos/a?partNumber=10001", "InvalidArgument"],
])("GET %s is %s", async (path, code) => {
  await put("a", {}, "x");
  expect(await codeOf({ path })).toBe(code);
});

test.each([
  ["PUT", "/photos/a?uploadId=1", "InvalidArgument"],
  ["PUT", "/photos/a?partNumber=1", "InvalidArgument"],
  ["PUT", "/photos/a?uploads", "MethodNotAllowed"],
  ["DELETE", "/photos/a?acl", "MethodNotAllowed"],
  ["DELETE", "/photos/a?partNumber=1", "InvalidArgument"],
  ["DELETE", "/photos?versioning", "MethodNotAllowed"],
])("%s %s is %s, and is not mistaken for a change of the object or bucket", async (method, path, code) => {
  await put("a", {}, "x");
  expect(await codeOf({ method, path, body: "" })).toBe(code);
  expect((await rawCall(rig.endpoint, { path: "/photos/a" })).text).toBe("x");
});

test("a key of 1,024 slashes is listed like any other", async () => {
  const key = "/".repeat(1_024);
  expect(await put(key, {}, "x")).toBe(200);
  for (const query of ["list-type=2", "versions", `marker=${key.slice(1)}`]) {
    expect((await rawCall(rig.endpoint, { path: `/photos?${query}` })).text).toContain(`<Key>${key}</Key>`);
  }
  expect(await codeOf({ method: "DELETE", path: `/photos/${key}` })).toBe(204);
});

test("the id of an upload that is too long for the database is that of no upload", async () => {
  expect(await codeOf({ path: `/photos/a?uploadId=${"u".repeat(2_000)}` })).toBe("NoSuchUpload");
});

test("paths that belong to the port stay its own", async () => {
  const get = (path: string, headers = {}): Promise<RawResponse> => rawCall(rig.endpoint, { path, headers });
  expect((await get("/livez")).text).toBe("live\n");
  expect((await get("/", { accept: "text/html" })).headers.location).toBe("/_althing/");
  expect((await get("/")).text).toContain("<ListAllMyBucketsResult");
  expect((await get("/livez", { host: "photos.localhost" })).text).toBe("live\n");
  expect((await get("/livez", { authorization: "Bearer any" })).text).toBe("live\n");
  expect((await get("/livez", { authorization: "AWS4-HMAC-SHA256 any" })).text).toContain("<Code>NoSuchBucket</Code>");
});
