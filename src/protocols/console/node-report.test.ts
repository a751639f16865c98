/** The console in a complete protocol server: static files, the node report, and cross-origin access. */
import { mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import type { IncomingHttpHeaders } from "node:http";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { Member, StatusResponse } from "../../coordination/messages.ts";
import { CALLS_PATH } from "../../database/remote/api-path.ts";
import { encodeCall, HANDLE_BYTES } from "../../database/remote/call-wire.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { Traffic } from "../request-metrics.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";
import { memoryKeyspace } from "../testing/memory-keyspace.ts";
import { originOf } from "./node-report.ts";
import { RecentEvents } from "./recent-events.ts";

interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

let server: ProtocolServer;
let folder: string;
let traffic: Traffic;
const other = "http://127.0.0.1:7410";

function get(path: string, headers: Readonly<Record<string, string>> = {}, method = "GET"): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const port = server.address.split(":")[1];
    const sent = request({ host: "127.0.0.1", port, path, method, headers, agent: false }, (answer) => {
      let text = "";
      answer.setEncoding("latin1").on("data", (part: string) => (text += part));
      answer.on("end", () => resolve({ status: answer.statusCode ?? 0, headers: answer.headers, text }));
    });
    sent.on("error", reject).end();
  });
}

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "althing-console-"));
  traffic = new Traffic();
  server = await openTestServer({
    coordination: memoryEtcd(),
    keyspace: memoryKeyspace(),
    version: {
      etcdServer: "3",
      etcdCluster: "3",
      althing: { build: { version: "0", commit: "5d1c0a7e", clusterVersions: { min: 1, max: 2 } }, known: 1 },
    },
    traffic,
    consoleDirectory: folder,
    report: {
      id: 1,
      name: "<b>one</b>",
      cluster: "c",
      version: "0",
      invocation: "althing",
      traffic,
      events: new RecentEvents(1),
      status: async () => StatusResponse.make({ leader: 2n }),
      members: async () => [Member.make({ id: 2n, clientUrls: [other] })],
      keys: () => 3,
      rowBytes: () => 4,
      fileBytes: () => Promise.resolve(5),
    },
  });
});

afterEach(async () => {
  await server.close({ graceMs: 0 });
  rmSync(folder, { recursive: true });
});

describe("GET /_althing/v1/node", () => {
  test("reports the node's status, with 64-bit integers as strings", async () => {
    const { status, text } = await get("/_althing/v1/node?second=0&event=0");
    expect(status).toBe(200);
    expect(JSON.parse(text)).toMatchObject({
      id: 1,
      name: "<b>one</b>",
      keys: 3,
      fileBytes: 5,
      status: { leader: "2" },
      members: [{ id: "2" }],
      events: [{ type: "node-started" }],
    });
    expect((await get("/_althing/v1/node", {}, "POST")).status).toBe(405);
  });

  test("request metrics count database calls but not watches, which block by design", async () => {
    const counted = async (body: Uint8Array): Promise<number> => {
      await (await fetch(`http://${server.address}${CALLS_PATH}`, { method: "POST", body })).arrayBuffer();
      await get("/_althing/v1/node"); // the previous response has been counted by now
      return traffic.total("database").counts.reduce((sum, count) => sum + count, 0);
    };
    const call = { handle: new Uint8Array(HANDLE_BYTES), number: 1, isRetry: false };
    const action = { type: "watch", watcher: 1, keys: [] } as const;
    expect(await counted(encodeCall({ ...call, options: { level: "repeatable-read" }, action }))).toBe(0);
    expect(await counted(Uint8Array.of(0))).toBe(1);
  });

  test("console/cross-origin-status: other nodes' origins may read only this route, and foreign origins may read nothing", async () => {
    const own = await get("/_althing/v1/node", { origin: other });
    expect([own.status, own.headers["access-control-allow-origin"]]).toEqual([200, other]);
    for (const [path, origin, method] of [
      ["/_althing/v1/node", "http://127.0.0.1:9999", "GET"],
      ["/_althing/v1/node", "null", "GET"],
      ["/_althing/v1/limits", other, "GET"],
      ["/_althing/v1/node", other, "POST"],
      ["/v3/kv/put", other, "POST"],
    ] as const) {
      const answer = await get(path, { origin }, method);
      expect([answer.status, answer.headers["access-control-allow-origin"]], `${method} ${path}`).toEqual([
        403,
        undefined,
      ]);
    }
  });

  test("a page at localhost knows the other nodes by that name", () => {
    expect(originOf(`${other}/x`, "localhost:7400")).toEqual(["http://localhost:7410"]);
    expect(originOf(other, "127.0.0.1:7400")).toEqual([other]);
    expect(originOf("no url", "localhost")).toEqual([]);
  });
});

describe("/_althing/", () => {
  test("explains how to build the console until it is built, and then serves it", async () => {
    const before = await get("/_althing/");
    expect([before.status, before.text]).toEqual([503, expect.stringContaining("npm run console")]);
    writeFileSync(join(folder, "main-abc12345.js.gz"), gzipSync("alert()"));
    writeFileSync(join(folder, "index.html.gz"), gzipSync("<p>"));
    const page = await get("/_althing/");
    expect([page.status, page.text, page.headers["cache-control"]]).toEqual([200, "<p>", "no-cache"]);
    const script = await get("/_althing/main-abc12345.js", { "accept-encoding": "gzip" });
    expect(script.headers).toMatchObject({
      "content-encoding": "gzip",
      "cache-control": expect.stringContaining("immutable"),
    });
    expect((await get("/_althing/main-abc12345.js", { "if-none-match": script.headers.etag ?? "" })).status).toBe(304);
    mkdirSync(join(folder, "lab"));
    writeFileSync(join(folder, "lab", "index.html.gz"), gzipSync("lab"));
    writeFileSync(join(folder, "index.html.gz"), gzipSync("<p>new"));
    utimesSync(join(folder, "index.html.gz"), 1, 1);
    expect((await get("/_althing/")).text).toBe("<p>new"); // rebuilt
    expect((await get("/_althing/lab/")).text).toBe("lab");
    expect((await get("/_althing/../package.json")).status).toBe(404);
  });

  test("serves the laboratory as the first request", async () => {
    mkdirSync(join(folder, "lab"));
    writeFileSync(join(folder, "lab", "index.html.gz"), gzipSync("lab"));
    writeFileSync(join(folder, "index.html.gz"), gzipSync("<p>"));
    expect((await get("/_althing/lab/")).text).toBe("lab");
  });

  test("console/content-security: the policy allows the console's own scripts and requests to the cluster's nodes", async () => {
    writeFileSync(join(folder, "index.html.gz"), gzipSync("<p>"));
    const policy = String((await get("/_althing/")).headers["content-security-policy"]);
    expect(policy).toContain("default-src 'none'; script-src 'self';");
    expect(policy).toContain(`connect-src 'self' ${other};`);
  });

  test("redirects browsers from /, but not other clients", async () => {
    const browser = await get("/", { accept: "text/html,*/*" });
    expect([browser.status, browser.headers.location]).toEqual([302, "/_althing/"]);
    expect((await get("/", { accept: "*/*" })).status).toBe(404); // on a node with files, S3 serves this path
  });
});
