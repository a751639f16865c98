/** Host names, proxies and browsers: which requests are for S3, who is behind them, and what foreign pages get. */
// @slow
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";
import {
  FORM_HEADERS,
  formBody,
  SAMPLE_PATH,
  sampleBucket,
  sampleRequests,
  stateOf,
  withHeaders,
} from "../testing/s3-samples.ts";

let keyspace: MemoryKeyspace;
/** With default settings; with domains and proxies; without users. */
let plain: S3Rig;
let named: S3Rig;
let fresh: S3Rig;

const send = (rig: S3Rig, call: RawCall): Promise<RawResponse> => rawCall(rig.endpoint, call);
const signed = (rig: S3Rig, call: RawCall): Promise<RawResponse> => send(rig, { ...call, key: rig.admin });
const FILE = "/_althing/v1/files/photos/a";
const RUN = "/_althing/v1/runs/1/job?ranges=a/b/0/1";

async function allowWhen(rig: S3Rig, Condition?: object): Promise<void> {
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:*", Resource: "arn:aws:s3:::photos/*", Condition };
  const answer = await signed(rig, { method: "PUT", path: "/photos?policy", body: JSON.stringify({ Statement }) });
  expect(answer.status).toBe(204);
}

beforeAll(async () => {
  keyspace = memoryKeyspace();
  const domains = ["example.test", "S3.example.test"];
  plain = await S3Rig.open({ keyspace, runs: { read: () => expect.unreachable() } });
  named = await S3Rig.open({ keyspace, domains, trustedProxies: ["127.0.0.1", "10.9.0.0/16"] });
  fresh = await S3Rig.open({ keyspace, domains, hasUsers: false });
  for (const rig of [plain, named, fresh]) {
    await rig.store.createBucket("photos", { owner: "ada" });
    await send(rig, { method: "PUT", path: FILE, body: "hello" });
  }
});
afterAll(async () => {
  for (const rig of [plain, named, fresh]) await rig.close();
  await keyspace.close();
});

describe("a host name", () => {
  test("that is not under a domain does not make its bucket look empty", async () => {
    const answer = await signed(plain, { path: "/?list-type=2", headers: { host: "photos.localhost" } });
    expect([answer.status, answer.text]).toEqual([405, expect.stringContaining("--domains")]);
  });

  test.each(["store.s3.svc.cluster.local:7400", "storage.localhost", "photos.s3.example.test", "[::1]:7400"])(
    "names no bucket without a domain: %s",
    async (host) => {
      expect((await signed(plain, { path: "/photos/a", headers: { host } })).text).toBe("hello");
    },
  );

  test.each([
    ["photos.s3.example.test:7400", "/a"],
    ["PHOTOS.example.test", "/a"],
    ["s3.example.test", "/photos/a"],
    ["example.test:80", "/photos/a"],
    ["photos.notexample.test", "/photos/a"],
  ])("names a bucket only under a domain: %s%s", async (host, path) => {
    expect((await signed(named, { path, headers: { host } })).text).toBe("hello");
  });

  test("under a domain is named as the cause when a path-style client finds no bucket", async () => {
    const answer = await signed(named, { path: "/photos/a", headers: { host: "storage.example.test" } });
    expect([answer.code, answer.text]).toEqual(["NoSuchBucket", expect.stringContaining("selects the bucket storage")]);
    expect((await signed(named, { path: "/missing/a" })).text).not.toContain("host name");
  });

  test("of a bucket has no paths of the node", async () => {
    await allowWhen(named);
    const headers = { host: "photos.example.test" };
    for (const path of ["/health", "/_next/app.js", "/_althing/v1/users", "/v3/kv/range"]) {
      expect((await send(named, { method: "PUT", path, headers, body: "mine" })).status).toBe(200);
      expect((await send(named, { path, headers })).text).toBe("mine");
    }
  });

  test("that is not configured gets a hint when a client creates a bucket in it", async () => {
    const answer = await signed(plain, { method: "PUT", path: "/", headers: { host: "new.localhost" } });
    expect([answer.status, answer.text]).toEqual([405, expect.stringContaining("--domains")]);
  });

  test("does not matter for reading public objects, but for anonymous writes", async () => {
    await allowWhen(plain);
    for (const headers of [{ host: "media.example.test" }, { origin: "https://blog.test" }]) {
      const answer = await send(plain, { path: "/photos/a", headers });
      expect([answer.text, answer.headers["access-control-allow-origin"]]).toEqual(["hello", undefined]);
      expect((await send(plain, { method: "PUT", path: "/photos/b", headers })).code).toBe("AccessForbidden");
    }
  });

  test("that is public opens neither the API nor a cluster without users", async () => {
    const headers = { host: "example.test" };
    expect((await send(named, { path: FILE, headers })).status).toBe(403);
    expect((await send(fresh, { path: "/photos/a", headers })).status).toBe(403);
  });
});

test.each(["metrics", "health", "version", "livez", "readyz", "healthz"])(
  "a bucket may be named %s",
  async (bucket) => {
    const probe = await send(plain, { path: `/${bucket}?verbose` });
    const created = await signed(plain, {
      method: "PUT",
      path: `/${bucket}`,
      headers: { "x-amz-acl": "public-read-write" },
    });
    expect(created.status).toBe(200);
    const form = { method: "POST", path: `/${bucket}`, headers: FORM_HEADERS, body: formBody({ key: "form" }) };
    expect((await send(plain, form)).status).toBe(204);
    await signed(plain, { method: "PUT", path: `/${bucket}/a`, body: "1", headers: { "x-amz-acl": "public-read" } });
    expect((await send(plain, { path: `/${bucket}/a` })).text).toBe("1");
    for (const path of [`/${bucket}/`, `/${bucket}?list-type=2`])
      expect((await send(plain, { path })).text).toContain("<Key>a<");
    expect((await signed(plain, { path: `/${bucket}` })).text).toContain("<Key>form<");
    if (bucket === "healthz") return; // not a path of the node
    expect(await send(plain, { path: `/${bucket}?verbose` })).toMatchObject({ status: 200, text: probe.text });
  },
);

describe("a proxy", () => {
  /** The status of a user without permissions, which must be the same through S3 and the file API. */
  async function statusOf(rig: S3Rig, headers: Readonly<Record<string, string>>): Promise<number> {
    const key = await rig.addUser({ name: `user${rig.users.list().length}`, isAdmin: false, permissions: [] });
    const { status } = await send(rig, { path: "/photos/a", headers, key });
    expect((await send(rig, { path: FILE, headers, key })).status).toBe(status);
    return status;
  }

  test.each([
    ["192.0.2.7", 200],
    ["192.0.2.7:4711", 200],
    ["::ffff:192.0.2.7", 200],
    ["[2001:db8::1]:4711", 200],
    ["198.51.100.1, 192.0.2.7, 10.9.3.4", 200],
    ["192.0.2.7, 198.51.100.1", 403],
    ["192.0.2.7, unknown", 403],
    ["2001:db9::1", 403],
  ])("proxy/trusted-hops: that is trusted names the client: %s", async (forwarded, status) => {
    for (const rig of [plain, named])
      await allowWhen(rig, { IpAddress: { "aws:SourceIp": ["192.0.2.0/24", "2001:db8::/32"] } });
    expect(await statusOf(named, { "x-forwarded-for": forwarded })).toBe(status);
    expect(await statusOf(plain, { "x-forwarded-for": forwarded })).toBe(403);
  });

  test("proxy/trusted-hops: that is trusted says whether the client used TLS", async () => {
    for (const rig of [plain, named]) await allowWhen(rig, { Bool: { "aws:SecureTransport": "true" } });
    expect(await statusOf(named, { "x-forwarded-proto": "https" })).toBe(200);
    for (const scheme of ["http", "https, http"])
      expect(await statusOf(named, { "x-forwarded-proto": scheme })).toBe(403);
    expect([await statusOf(named, {}), await statusOf(plain, { "x-forwarded-proto": "https" })]).toEqual([403, 403]);
  });

  test.each(["x-forwarded-for", "x-forwarded-proto", "forwarded", "x-real-ip"])(
    "proxy/never-guest: is not a guest: %s",
    async (name) => {
      for (const path of ["/photos/a", FILE, "/_althing/v1/users"]) {
        expect((await send(fresh, { path })).status).toBe(200);
        expect((await send(fresh, { path, headers: { [name]: "127.0.0.1" } })).status).toBe(
          path === "/photos/a" ? 403 : 401,
        );
      }
    },
  );
});

describe("a foreign page", () => {
  const from = (site: string, dest: string): Readonly<Record<string, string>> => ({
    "sec-fetch-site": site,
    "sec-fetch-dest": dest,
  });

  test("can use no operation of a cluster without users, whatever content type it claims", async () => {
    const sample = await sampleBucket(fresh.store);
    const before = await stateOf(fresh.store, sample.bucket);
    const pages = [
      { origin: "https://evil.test" },
      { origin: "null" },
      { host: "evil.test" },
      from("cross-site", "image"),
      from("same-site", "iframe"),
    ];
    for (const [name, call] of Object.entries(sampleRequests(sample))) {
      for (const page of pages) {
        const { status } = await send(fresh, withHeaders(call, { ...page, ...FORM_HEADERS }));
        expect([name, page, status]).toEqual([name, page, 403]);
      }
    }
    expect(await stateOf(fresh.store, sample.bucket)).toBe(before);
    const link = await send(fresh, {
      path: `/${sample.bucket}/${SAMPLE_PATH}`,
      headers: from("cross-site", "document"),
    });
    expect(link).toMatchObject({ text: "precious", headers: { "cross-origin-resource-policy": "same-origin" } });
  });

  test.each([FILE, RUN, "/_althing/v1/tablets"])("cannot request %s", async (path) => {
    for (const site of ["cross-site", "same-site"]) {
      for (const dest of ["script", "image", "empty", "document"]) {
        const answer = await send(plain, { path, headers: from(site, dest) });
        expect(answer).toMatchObject({ status: 403, headers: { "cross-origin-resource-policy": "same-origin" } });
      }
    }
  });

  test("cannot use the CORS rule of one bucket to copy from another", async () => {
    const allow = (bucket: string, method: string): Promise<RawResponse> => {
      const rule = `<AllowedOrigin>https://app.test</AllowedOrigin><AllowedMethod>${method}</AllowedMethod>`;
      const body = `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>`;
      return send(fresh, { method: "PUT", path: `/${bucket}?cors`, body });
    };
    for (const bucket of ["open", "closed"]) await fresh.store.createBucket(bucket, { owner: "" });
    await send(fresh, { method: "PUT", path: "/closed/a", body: "secret" });
    await allow("open", "PUT");
    const started = await send(fresh, { method: "POST", path: "/open/a?uploads" });
    const uploadId = /<UploadId>(.*)<\/UploadId>/.exec(started.text)?.[1] ?? "";
    const origin = "https://app.test";
    const calls = [
      { path: "/open/a", headers: { origin, "x-amz-copy-source": "closed/a" } },
      { path: "/open/a?x-amz-copy-source=closed/a", headers: { origin } },
      { path: `/open/a?partNumber=1&uploadId=${uploadId}`, headers: { origin, "x-amz-copy-source": "closed/a" } },
    ];
    for (const [method, status] of [
      ["PUT", 403],
      ["GET", 200],
    ] as const) {
      await allow("closed", method);
      for (const call of calls) expect((await send(fresh, { method: "PUT", ...call })).status).toBe(status);
    }
  });

  test("cannot start a copy where its browser sends no Fetch Metadata", async () => {
    const answer = await send(plain, { path: RUN, headers: { "user-agent": "Mozilla/5.0" } });
    expect([answer.status, answer.text]).toEqual([403, expect.stringContaining("not served to browsers")]);
  });

  test("can embed what is public or signed", async () => {
    await allowWhen(plain);
    const call = { path: "/photos/a", headers: from("cross-site", "image") };
    for (const { text, headers } of [await send(plain, call), await signed(plain, call)]) {
      expect([text, headers["cross-origin-resource-policy"]]).toEqual(["hello", undefined]);
    }
  });

  test.each(["png", "unknown/unknown", "*/*", "text/xsl", "text/html", "image/png"])(
    "that is stored as %s is sandboxed",
    async (type) => {
      await signed(plain, { method: "PUT", path: "/photos/page", headers: { "content-type": type }, body: "<script>" });
      const calls = [
        { path: "/photos/page" },
        { path: "/photos/page", method: "HEAD" },
        { path: "/photos/page", headers: { range: "bytes=1-" } },
        { path: "/photos/page?response-content-type=text%2Fhtml" },
        { path: "/_althing/v1/files/photos/page" },
      ];
      for (const call of calls) {
        const { headers } = await signed(plain, call);
        expect(headers["x-content-type-options"]).toBe("nosniff");
        expect(headers["content-security-policy"]).toMatch(/^sandbox(?!.*allow-same-origin)/);
      }
    },
  );

  test("that is an error, which repeats the request's path, is not sniffed", async () => {
    const { status, headers } = await send(plain, { path: "/photos/%3Cscript%3E" });
    expect([status, headers["x-content-type-options"]]).toEqual([403, "nosniff"]);
  });

  test.each(["script", "worker", "sharedworker", "serviceworker"])(
    "that is stored is no %s of the node's origin",
    async (dest) => {
      for (const path of ["/photos/a", FILE]) {
        expect((await signed(plain, { path, headers: from("same-origin", dest) })).status).toBe(403);
        expect((await signed(plain, { path, headers: from("same-origin", "image") })).status).toBe(200);
      }
    },
  );
});
