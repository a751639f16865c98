/** `files.presign` and CORS rules, used as a browser uses them. */
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import type { Permission } from "../access/principal.ts";
import { start } from "../althing.ts";
import type { Files } from "../fs/files/files.ts";
import { memoryKeyspace } from "../protocols/testing/memory-keyspace.ts";
import { rawCall, S3Rig } from "../protocols/testing/s3-rig.ts";
import { openHttpFiles } from "./http-files.ts";

const PAGE = "http://localhost:3000";
const keyspace = memoryKeyspace();
const rig = await S3Rig.open({ keyspace });
const admin = openHttpFiles([rig.endpoint], { accessKey: rig.admin });
await admin.createBucket("uploads", { cors: [PAGE] });
afterAll(async () => {
  admin.close();
  await rig.close();
  await keyspace.close();
});

/** The status, and the code of an error. */
async function send(url: string, init: RequestInit = {}): Promise<string> {
  const response = await fetch(url, init);
  return [response.status, ...(/<Code>(\w+)/.exec(await response.text())?.slice(1) ?? [])].join(" ");
}

const put = (url: string, body = "x", headers = {}): Promise<string> => send(url, { method: "PUT", body, headers });

async function uploadsAndDownloads(files: Pick<Files, "presign" | "text">): Promise<void> {
  const path = "uploads/7/é ?#%+.txt";
  const url = await files.presign(path, { method: "PUT", maxBytes: 5 });
  const asking = { "access-control-request-method": "PUT", "access-control-request-headers": "content-type" };
  const preflight = await fetch(url, { method: "OPTIONS", headers: { origin: PAGE, ...asking } });
  expect(preflight.headers.get("access-control-allow-origin")).toBe(PAGE);
  expect(await send(url, { method: "OPTIONS", headers: { origin: "http://other.test", ...asking } })).toMatch(/^403/);
  const uploaded = await fetch(url, { method: "PUT", body: "hello", headers: { origin: PAGE } });
  expect([uploaded.status, uploaded.headers.get("access-control-expose-headers")]).toEqual([200, "ETag"]);
  expect(await files.text(path)).toBe("hello");
  const image = await fetch(await files.presign(path), { headers: { "sec-fetch-site": "cross-site" } });
  expect([await image.text(), image.headers.get("cross-origin-resource-policy")]).toEqual(["hello", null]);
}

test("a page uploads and downloads with the URLs of a remote client", () => uploadsAndDownloads(admin));

test("a page uploads and downloads with the URLs of an embedded node, and of its guests", async () => {
  await using node = await start({ memory: true, listen: "127.0.0.1:0" });
  await node.files.createBucket("uploads", { ifNotExists: true, cors: [PAGE] });
  await uploadsAndDownloads(node.files);
  const guest = openHttpFiles(node.endpoints);
  onTestFinished(() => guest.close());
  await uploadsAndDownloads(guest);
});

test("maxBytes and contentType are enforced, also for a body without a length", async () => {
  const url = await admin.presign("uploads/limited", { method: "PUT", maxBytes: 3, contentType: "image/png" });
  const headers = { "content-type": "image/png" };
  expect(await put(url, "abc")).toBe("403 AccessDenied");
  expect(await put(url, "abcd", headers)).toBe("400 EntityTooLarge");
  const body = new Blob(["ab", "cd"]).stream();
  expect(await send(url, { method: "PUT", headers, body, duplex: "half" })).toBe("400 EntityTooLarge");
  expect(await admin.exists("uploads/limited")).toBe(false);
  expect(await put(url, "abc", headers)).toBe("200");
});

test("presigned-url/one-request: a URL allows no other file, method, parameter or S3 header", async () => {
  await admin.write("uploads/one", "1");
  const [reading, writing] = [
    await admin.presign("uploads/one"),
    await admin.presign("uploads/one", { method: "PUT" }),
  ];
  expect(await send(reading, { method: "HEAD" })).toBe("200");
  const results = [
    await put(reading),
    await send(writing),
    await send(writing, { method: "DELETE" }),
    await put(writing.replace("/one?", "/one-more?")),
    await put(`${writing}&tagging`),
    await put(writing, "", { "x-amz-acl": "public-read" }),
    await put(writing, "", { "if-match": `"${(await admin.stat("uploads/one")).etag}"` }),
    await put(writing.slice(0, -8)),
  ];
  expect(new Set(results)).toEqual(new Set(["403 AccessDenied"]));
  const headers = { authorization: `Bearer ${reading.split("=")[1] ?? ""}` };
  expect((await rawCall(rig.endpoint, { path: "/_althing/v1/files/uploads/one", headers })).status).toBe(401);
  expect(await admin.text("uploads/one")).toBe("1");
});

test("presigned-url/within-signer: a URL needs its signer's permission, when signed and when used", async () => {
  const permissions: Permission[] = [
    { actions: ["write"], resource: { type: "bucket", name: "uploads", prefix: "ben/" } },
  ];
  const ben = openHttpFiles([rig.endpoint], {
    accessKey: await rig.addUser({ name: "ben", isAdmin: false, permissions }),
  });
  onTestFinished(() => ben.close());
  await expect(ben.presign("uploads/ann/1", { method: "PUT" })).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  await expect(ben.presign("uploads/ben/1")).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  await expect(ben.setCors("uploads", ["*"])).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  const url = await ben.presign("uploads/ben/1", { method: "PUT" });
  expect(await put(url)).toBe("200");
  await rig.users.change("ben", () => ({ permissions: [] }));
  expect(await put(url)).toBe("403 AccessDenied");
});

test("a URL expires, and can name another endpoint", async () => {
  const url = await admin.presign("uploads/late", { method: "PUT", expiresInMs: 60_000, endpoint: "https://a.test/" });
  expect(url).toMatch(/^https:\/\/a\.test\/uploads\/late\?/);
  const here = url.replace("https://a.test", rig.endpoint);
  expect(await put(here)).toBe("200");
  const now = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 61_000);
  onTestFinished(() => now.mockRestore());
  expect(await put(here)).toBe("403 AccessDenied");
});

test("rules are read back and removed, and mistakes are named", async () => {
  await admin.createBucket("rules");
  const rule = { origins: ["https://*.example.com"], methods: ["GET"], headers: [], exposed: [] };
  await admin.setCors("rules", [rule]);
  await expect(admin.setCors("rules", [`${PAGE}/`])).rejects.toThrow("is no origin");
  await expect(admin.setCors("rules", [{ ...rule, methods: ["PATCH"] }])).rejects.toThrow(
    "Unsupported method is PATCH",
  );
  expect(await admin.cors("rules")).toEqual([rule]);
  await admin.setCors("rules", []);
  expect(await admin.cors("rules")).toEqual([]);
  await expect(admin.presign("rules/a", { maxBytes: 1 })).rejects.toThrow('need method: "PUT"');
  await expect(admin.presign("rules/../a")).rejects.toThrow("segments");
  await expect(admin.presign("none/a")).rejects.toMatchObject({ code: "NOT_FOUND" });
});
