/**
 * The file API over HTTP: routes, streams and headers of a node, and what the client does when nodes fail. Over real
 * sockets.
 */
// @slow
import {
  createServer,
  request as httpRequest,
  type IncomingHttpHeaders,
  type Server,
  type ServerResponse,
} from "node:http";
import type { AddressInfo } from "node:net";
import { connect as connectSocket } from "node:net";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { Files } from "../fs/files/files.ts";
import { FileWorld, type PacedContents } from "../fs/testing/file-world.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { memoryEtcd } from "../protocols/testing/memory-etcd.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../protocols/testing/memory-keyspace.ts";
import type { ProtocolServer } from "../server/protocol-server.ts";
import { openTestServer } from "../server/testing/test-server.ts";
import { HttpFiles } from "./http-files.ts";

const PIECE_BYTES = 2 * 1024 * 1024;
let keyspace: MemoryKeyspace;
let world: FileWorld;
let contents: PacedContents;
/** Two nodes of one cluster. */
let nodes: readonly ProtocolServer[];
let files: Files;
const others: Server[] = [];

const filesAt = (addresses: readonly string[], idleTimeoutMs = 30_000, retryForMs = 2_000): Files => {
  const urls = addresses.map((address) => `http://${address}`);
  const service = new HttpFiles({ urls, clock: new NodeClock(), retryForMs, idleTimeoutMs });
  return new Files(service, { clock: new NodeClock(), kernels: nodeKernels, random: new NodeRandom() });
};

const open = (): Promise<ProtocolServer> =>
  openTestServer({
    coordination: memoryEtcd(),
    keyspace,
    objects: world.objects,
  });

beforeEach(async () => {
  keyspace = memoryKeyspace();
  world = new FileWorld({ pieceBytes: PIECE_BYTES });
  ({ contents } = world);
  nodes = await Promise.all([open(), open()]);
  files = filesAt(nodes.map(({ address }) => address));
  await files.createBucket("box");
});

afterEach(async () => {
  files.close();
  for (const server of others.splice(0)) {
    server.closeAllConnections();
    server.close();
  }
  await Promise.all(nodes.map((node) => node.close({ graceMs: 0 })));
  await keyspace.close();
  world.close();
});

/** A node that takes connections and behaves as `listener` says. */
async function strangeNode(listener: Parameters<typeof createServer>[1]): Promise<string> {
  const server = createServer(listener as never).listen(0, "127.0.0.1"); // the overloads of `createServer`
  others.push(server);
  await new Promise((resolve) => server.once("listening", resolve));
  return `127.0.0.1:${(server.address() as AddressInfo).port}`; // not on a path
}

interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

const call = (method: string, path: string, headers: Record<string, string> = {}, body?: string): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const [host, port] = (nodes[0]?.address ?? "").split(":");
    const request = httpRequest(
      { host, port, method, path: `/_althing/v1/files/${path}`, headers, agent: false },
      (response) => {
        let text = "";
        response.on("data", (chunk: Buffer) => (text += chunk.toString()));
        response.on("end", () => resolve({ status: response.statusCode ?? 0, headers: response.headers, text }));
      },
    );
    request.on("error", reject);
    request.end(body);
  });

describe("the routes of files", () => {
  it("write, read, describe and remove a file, as curl does it", async () => {
    const put = await call("PUT", "box/2024/%C3%BC%20.txt", { "content-type": "text/plain" }, "hello");
    expect(put).toMatchObject({ status: 200, text: '{"etag":"5d41402abc4b2a76b9719d911017c592"}\n' });
    const got = await call("GET", "box/2024/%C3%BC%20.txt");
    expect(got).toMatchObject({ status: 200, text: "hello" });
    expect(got.headers).toMatchObject({
      "content-length": "5",
      "content-type": "text/plain",
      "content-security-policy": "sandbox",
    });
    expect(await call("HEAD", "box/2024/%C3%BC%20.txt")).toMatchObject({ status: 200, text: "" });
    expect(await call("POST", "stat", {}, '{"path":"box/2024/ü .txt"}')).toMatchObject({ status: 200 });
    expect(await call("DELETE", "box/2024/%C3%BC%20.txt")).toMatchObject({ status: 200 });
    expect(await call("GET", "box/2024/%C3%BC%20.txt")).toMatchObject({ status: 404 });
    expect(await call("HEAD", "box/2024/%C3%BC%20.txt")).toMatchObject({ status: 404, text: "" });
  });

  it("serve ranges and conditions as RFC 9110 says", async () => {
    await files.write("box/a", "0123456789");
    const range = async (header: string): Promise<string> => {
      const { status, headers, text } = await call("GET", "box/a", { range: header });
      return `${status} ${headers["content-range"] ?? ""} ${text}`;
    };
    expect(await range("bytes=2-4")).toBe("206 bytes 2-4/10 234");
    expect(await range("bytes=8-")).toBe("206 bytes 8-9/10 89");
    expect(await range("bytes=-3")).toBe("206 bytes 7-9/10 789");
    expect(await range("bytes=8-20")).toBe("206 bytes 8-9/10 89");
    expect(await range("bytes=10-")).toBe("416 bytes */10 ");
    expect(await range("bytes=4-2")).toBe("200  0123456789");
    expect(await range("bytes=0-1,4-5")).toBe("200  0123456789");
    const { etag } = await files.stat("box/a");
    expect(await call("GET", "box/a", { "if-none-match": `"${etag}"` })).toMatchObject({ status: 304 });
    expect(await call("GET", "box/a", { "if-match": '"other"' })).toMatchObject({ status: 412 });
    expect(await call("PUT", "box/a", { "if-none-match": "*" }, "x")).toMatchObject({ status: 412 });
  });

  it("check ifMatch for an empty range, and if it is not ASCII", async () => {
    const { etag } = await files.write("box/a", "x");
    const failed = { code: "CHECK_FAILED" };
    for (const from of [0, 5]) {
      expect(await files.text("box/a", { from, to: from, ifMatch: etag })).toBe("");
      await expect(files.text("box/a", { from, to: from, ifMatch: "other" })).rejects.toMatchObject(failed);
    }
    await expect(files.text("box/a", { ifMatch: "日本\n" })).rejects.toMatchObject(failed);
    await expect(files.write("box/a", "y", { ifMatch: "日本\n" })).rejects.toMatchObject(failed);
  });

  it("write nothing when the digest is wrong, the body breaks off, or the request makes no sense", async () => {
    const md5 = Buffer.alloc(16).toString("base64");
    expect(await call("PUT", "box/a", { "content-md5": md5 }, "x")).toMatchObject({ status: 400 });
    expect(await call("PUT", "box/a", { "content-md5": "x" }, "x")).toMatchObject({ status: 400 });
    expect(await call("PUT", "box/a?part=1&uplaod=x", {}, "x")).toMatchObject({ status: 400 });
    expect(await call("PUT", "box/a?upload=x&part=0", {}, "x")).toMatchObject({ status: 400 });
    expect(await call("PUT", "box/%ff", {}, "x")).toMatchObject({ status: 400 });
    expect(await call("PUT", "box", {}, "x")).toMatchObject({ status: 400 });
    expect(await call("POST", "stat", {}, '{"pth":"box/a"}')).toMatchObject({ status: 400 });
    const [host = "", port] = (nodes[0]?.address ?? "").split(":");
    const socket = connectSocket(Number(port), host);
    socket.write("PUT /_althing/v1/files/box/a HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 100\r\n\r\nhalf");
    await expect.poll(() => contents.open, { timeout: 20_000 }).toBe(1);
    socket.destroy();
    await expect.poll(() => contents.open, { timeout: 20_000 }).toBe(0);
    expect(await files.exists("box/a")).toBe(false);
  });
});

describe("HttpFiles", () => {
  it("rejects metadata that does not fit into a header with the error of a node", async () => {
    const written = files.write("box/a", "a", { metadata: { name: "三".repeat(3_000) } });
    await expect(written).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
  });

  it.each([1, 9_000_000])("keeps metadata keys that JavaScript objects inherit, with %i bytes", async (size) => {
    const entries = ["__proto__", "constructor", "prototype"].map((key) => [key, "x"]);
    await files.write("box/a", new Uint8Array(size), { metadata: Object.fromEntries(entries) });
    expect(Object.entries((await files.stat("box/a")).metadata)).toEqual(entries);
  });

  it("carries text, streams and strange names, and the errors of the node", async () => {
    for (const name of ["..", "a/../b", "//", "ü?#%2F&", "a b\n"]) {
      await files.write(`box/${name}`, name, { metadata: { name } });
      expect(await files.text(`box/${name}`)).toBe(name);
      expect((await files.stat(`box/${name}`)).metadata).toEqual({ name });
    }
    expect(await files.text("box/a/../b", { from: 5, to: Number.MAX_SAFE_INTEGER })).toBe("b");
    await files.write("box/empty", "");
    expect(await files.text("box/empty")).toBe("");
    expect(await files.text("box/empty", { from: 5, to: 6 })).toBe("");
    expect(await files.text("box/..", { from: 1, to: 1 })).toBe("");
    await expect(files.text("box/none")).rejects.toMatchObject({
      code: "NOT_FOUND",
      details: { reason: "no-such-object" },
    });
    await expect(files.createBucket("box")).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
    await expect(files.createBucket("box", { ifNotExists: true })).resolves.toBeUndefined();
    await expect(files.createBucket("no name", { ifNotExists: true })).rejects.toMatchObject({
      code: "REQUEST_INVALID",
    });
  });

  it("streams a file that is larger than what the reader has taken", async () => {
    await files.write("box/big", new Uint8Array(24 * 1024 * 1024));
    let given = 0;
    contents.pace = (piece) => {
      given += piece.length;
      return Promise.resolve();
    };
    const reader = (files.stream("box/big") as unknown as ReadableStream<Uint8Array>).getReader();
    await reader.read();
    const before = await new Promise<number>((resolve) => setTimeout(() => resolve(given), 100));
    expect(before).toBeLessThan(16 * 1024 * 1024);
    await reader.cancel();
  });

  it("does not take a download for complete that the node cannot finish", async () => {
    await files.write("box/a", new Uint8Array(3 * 1024 * 1024));
    const damage = new AlthingError("DATA_CORRUPT", "Cannot read the file: no copy is intact");
    contents.pace = (piece) => (piece.length < PIECE_BYTES ? Promise.reject(damage) : Promise.resolve());
    await expect(files.bytes("box/a").then(({ length }) => length)).rejects.toMatchObject({ code: "DATA_CORRUPT" });
    expect(await files.bytes("box/a", { to: PIECE_BYTES })).toHaveLength(PIECE_BYTES);
  });

  it("http-files/download-failover: resumes at another node where a download broke off", async () => {
    await files.write("box/a", "0123456789");
    let requests = 0;
    const dying = await strangeNode((_, response) => {
      requests++;
      response.writeHead(200, { "content-length": 10, etag: `"781e5e245d69b566979b86e28d23f2c7"` });
      response.write("01234", () => setTimeout(() => response.destroy(), 20));
    });
    const client = filesAt([dying, nodes[1]?.address ?? ""]);
    expect(await client.text("box/a")).toBe("0123456789");
    expect(requests).toBe(1);
    const another = filesAt([dying, nodes[1]?.address ?? ""]);
    await files.write("box/a", "abcdefghij");
    await expect(another.text("box/a")).rejects.toMatchObject({ code: "CHECK_FAILED" });
  });

  it("http-files/download-failover: concurrent downloads do not return to the node that broke them off", async () => {
    await files.write("box/a", "0123456789");
    const responses: ServerResponse[] = [];
    const dying = await strangeNode((_, response) => {
      response.writeHead(200, { "content-length": 10, etag: `"781e5e245d69b566979b86e28d23f2c7"` });
      response.write("01234");
      if (responses.push(response) >= 2) setTimeout(() => responses.forEach((one) => void one.destroy()), 20);
    });
    const client = filesAt([dying, nodes[1]?.address ?? ""]);
    expect(await Promise.all([client.text("box/a"), client.text("box/a")])).toEqual(["0123456789", "0123456789"]);
    expect(responses).toHaveLength(2);
  });

  it.each([
    ["ignores the start of a range", { from: 5 }, { "content-length": 10 }],
    ["ignores the end of a range", { to: 5 }, { "content-length": 10 }],
    ["omits the length", {}, {}],
  ])("rejects the response of a proxy that %s", async (_, range, headers) => {
    let requests = 0;
    const proxy = await strangeNode((__, response) => {
      response.writeHead(requests++ < 3 ? 200 : 404, { ...headers, etag: '"e"' }).end("0123456789");
    });
    await expect(filesAt([proxy]).bytes("box/a", range)).rejects.toThrow("a proxy must forward");
    expect(requests).toBe(1);
  });

  it("http-files/idempotent-retries: sends a write again when no response came, and does not repeat a rename", async () => {
    const seen: string[] = [];
    const losing = await strangeNode((request, response) => {
      seen.push(request.method ?? "");
      request.resume().on("end", () => response.destroy());
    });
    const addresses = [losing, nodes[1]?.address ?? ""];
    await filesAt(addresses).write("box/a", "x");
    expect(await files.text("box/a")).toBe("x");
    await expect(filesAt(addresses).write("box/a", "x", { createNew: true })).rejects.toMatchObject({
      code: "OUTCOME_UNKNOWN",
    });
    await expect(filesAt(addresses).rename("box/a", "box/c")).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
    await filesAt(addresses).append("box/log", "once");
    expect(await files.text("box/log")).toBe("once");
    expect(seen).toEqual(["PUT", "PUT", "POST", "PUT"]);
  });

  /** A node that fails after it has received a request. `received` gets a function that executes the request. */
  const failingNode = (received: (execute: () => Promise<unknown>) => Promise<unknown>): Promise<string> =>
    strangeNode((request, response) => {
      const { method = "", url = "", headers } = request;
      const { host: _, ...forwarded } = headers as Record<string, string>;
      void text(request).then(async (body) => {
        const execute = () => call(method, url.replace("/_althing/v1/files/", ""), forwarded, body);
        await received(execute);
        response.destroy();
      });
    });

  const changes = [
    ["write", (own: Files) => own.write("box/d/b", "first".repeat(2_000))],
    ["removal", (own: Files) => own.remove("box/d/b")],
  ] as const;

  it.each(changes)("file-receipt/exactly-once: the retry of a %s keeps a later write", async (_, change) => {
    await files.write("box/d/b", "old");
    const failing = await failingNode((execute) => execute().then(() => files.write("box/d/b", "later")));
    await change(filesAt([failing, nodes[1]?.address ?? ""]));
    expect(await files.text("box/d/b")).toBe("later");
  });

  it.each(changes)("file-receipt/exactly-once: a delayed attempt of a %s keeps later writes", async (_, change) => {
    const delayed: (() => Promise<unknown>)[] = [];
    const own = filesAt([
      await failingNode((execute) => Promise.resolve(delayed.push(execute))),
      nodes[1]?.address ?? "",
    ]);
    await change(own);
    await own.write("box/d/b", "later");
    expect(await delayed[0]?.()).toMatchObject({ status: 200 });
    expect(await files.text("box/d/b")).toBe("later");
  });

  it("http-files/idempotent-retries: repeats the query of a setting, but not its change", async () => {
    const addresses = [await failingNode((execute) => execute()), nodes[1]?.address ?? ""];
    await expect(filesAt(addresses).setTrashDays("box", 3)).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
    expect(await filesAt(addresses).trashDays("box")).toBe(3);
  });

  it("removes a file although full disks reject its receipt", async () => {
    const full = await strangeNode((request, response) => {
      request.resume();
      if (request.headers["althing-token"] === undefined) response.end("{}");
      else response.writeHead(507).end(JSON.stringify({ error: { code: "DISK_FULL", message: "Cannot write" } }));
    });
    expect(await filesAt([full]).remove("box/a")).toBe(1);
  });

  it.each([{ createNew: true }, { ifMatch: "781e5e245d69b566979b86e28d23f2c7" }])(
    "http-files/idempotent-retries: does not repeat a write with the condition %j",
    async (condition) => {
      let requests = 0;
      const losingFirst = await strangeNode((request, response) => {
        const isFirst = ++requests === 1;
        request.resume().on("end", () => (isFirst ? response.destroy() : response.end('{"etag":"repeated"}')));
      });
      const write = filesAt([losingFirst, losingFirst]).write("box/a", "x", condition);
      await expect(write).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
      expect(requests).toBe(1);
    },
  );

  it.each([{ code: "GROUP_NO_LEADER", missing: [2, 3] }, { code: "DISK_FULL" }, { code: "QUOTA_EXCEEDED" }])(
    "failover/unknown-stays-unknown: $code after a lost response does not hide a write",
    async (error) => {
      const losing = await strangeNode(
        (request, response) => void request.resume().on("end", () => response.destroy()),
      );
      const rejecting = await strangeNode((request, response) => {
        request.resume();
        response
          .writeHead(503)
          .end(JSON.stringify({ error: { ...error, message: "Cannot write: nothing was changed" } }));
      });
      const { code } = error;
      const append = filesAt([losing, rejecting], 30_000, 0).append("box/log", "once");
      await expect(append).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN", cause: { code } });
      await expect(filesAt([losing, rejecting], 30_000, 0).stat("box/log")).rejects.toMatchObject({ code });
      await expect(filesAt(["127.0.0.1:1", rejecting]).append("box/log", "once")).rejects.toMatchObject({ code });
    },
  );

  it("failover/fail-fast: fails immediately when no node can be reached, and gives up one that is silent", async () => {
    await expect(filesAt(["127.0.0.1:1", "127.0.0.1:2"]).text("box/a")).rejects.toMatchObject({ code: "UNREACHABLE" });
    const silent = await strangeNode((request) => void request.resume());
    await files.write("box/a", "x");
    expect(await filesAt([silent, nodes[1]?.address ?? ""], 100).text("box/a")).toBe("x");
  });

  it("leaves a silent node after a call to it was cancelled", async () => {
    const stop = new AbortController();
    const silent = await strangeNode(() => queueMicrotask(() => stop.abort())); // as an async function would
    const client = filesAt([silent, nodes[1]?.address ?? ""]);
    const cancelled = client.buckets({ signal: stop.signal });
    const next = cancelled.catch(() => client.buckets({ timeoutMs: 20_000 }));
    await expect(cancelled).rejects.toMatchObject({ code: "ABORTED" });
    expect(await next).toHaveLength(1);
  });

  it("rejects a path or a content type that HTTP cannot carry", async () => {
    const invalid = { code: "REQUEST_INVALID" };
    await expect(files.write("box/\ud800", "x")).rejects.toMatchObject(invalid);
    await expect(files.write("box/a", "x", { contentType: "text/plain\n" })).rejects.toMatchObject(invalid);
  });

  it("finishes a running call after close()", async () => {
    const slow = await strangeNode((request, response) => {
      closed.close();
      request.resume().on("end", () => response.end("{}"));
    });
    const closed = filesAt([slow]);
    await expect(closed.rename("box/a", "box/b")).resolves.toBeUndefined();
  });

  it("ends a call whose signal is aborted", async () => {
    const stop = new AbortController();
    const silent = await strangeNode((request) => {
      request.resume();
      stop.abort();
    });
    await expect(filesAt([silent]).text("box/a", { signal: stop.signal })).rejects.toMatchObject({ code: "ABORTED" });
  });
});
