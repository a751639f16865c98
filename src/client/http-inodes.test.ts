/**
 * `InodeService` and file handles over HTTP, and what the client does when nodes fail. The "nodes" are TCP proxies in
 * front of one real node.
 */
// @slow
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { defaultLimits } from "../config/limits.ts";
import { collected } from "../database/testing/memory-database.ts";
import type { Files } from "../fs/files/files.ts";
import { type InodeRef, WRITE_BYTES_MAX } from "../fs/inodes/inode-service.ts";
import { ClientSession } from "../fs/sessions/client-session.ts";
import { SecuredNode } from "../server/testing/secured-node.ts";
import { clock } from "./clock.ts";
import { openHttpFiles } from "./http-files.ts";
import { HttpInodes, type HttpInodesOptions } from "./http-inodes.ts";

const bucket = "box";
let node: SecuredNode;
let files: Files;
const cleanups: (() => unknown)[] = [];

beforeAll(async () => {
  node = await SecuredNode.open({}, { ...defaultLimits, pendingBytesMax: 1.25 * WRITE_BYTES_MAX });
  files = openHttpFiles([node.endpoint], { token: node.root.token });
  await files.createBucket(bucket);
});
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});
afterAll(async () => {
  files.close();
  await node.close();
});

class Proxy {
  /** The connection breaks when a response exceeds this many bytes. */
  responseBytesMax = Number.POSITIVE_INFINITY;
  /** Responses are withheld. */
  hangs = false;
  breaks = 0;
  url = "";
  readonly #sockets = new Set<Socket>();
  readonly #server: Server = createServer((client) => {
    const upstream = connect(Number(new URL(node.endpoint).port), "127.0.0.1");
    let bytes = 0;
    for (const socket of [client, upstream]) this.#sockets.add(socket.on("error", () => undefined));
    client.on("data", () => void (bytes = 0)).pipe(upstream);
    upstream.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (this.hangs) return;
      if (bytes <= this.responseBytesMax) return void client.write(chunk);
      this.breaks++;
      client.end();
      upstream.destroy();
    });
  });

  static async open(): Promise<Proxy> {
    const proxy = new Proxy();
    await proxy.listen(0);
    cleanups.push(() => proxy.stop());
    return proxy;
  }

  async listen(port = Number(new URL(this.url).port)): Promise<void> {
    await new Promise<void>((resolve) => this.#server.listen(port, "127.0.0.1", resolve));
    this.url = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`; // not on a path
  }

  stop(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}

function serviceAt(urls: readonly string[], options: Partial<HttpInodesOptions> = {}): HttpInodes {
  const service = new HttpInodes({ urls, clock, credentials: { token: node.root.token }, ...options });
  cleanups.push(() => service.close());
  return service;
}

async function sessionOf(service: HttpInodes): Promise<ClientSession> {
  const session = await ClientSession.open({ service, bucket, client: "test", clock });
  cleanups.push(() => {
    service.close();
    return session.end();
  });
  return session;
}

async function refOf(path: string, data?: string | Uint8Array): Promise<InodeRef> {
  if (data !== undefined) await files.write(`${bucket}/${path}`, data);
  return { path, inode: (await serviceAt([node.endpoint]).call("resolve", { bucket, path })).attributes.inode };
}

const append = (session: ClientSession, file: InodeRef, text: string): Promise<unknown> =>
  session.write({ file, ranges: [{ offset: "end", byteCount: text.length }] }, utf8(text));
const pattern = (length: number): Buffer => Buffer.alloc(length, "a pattern of 23 bytes, ");

describe("HttpInodes", () => {
  it("http-inodes/retry-everything: a change whose response is lost is applied once", async () => {
    const [first, second] = [await Proxy.open(), await Proxy.open()];
    const session = await sessionOf(serviceAt([first.url, second.url]));
    const [root, file] = [await refOf(""), await refOf("once", "a")];
    first.responseBytesMax = 0;
    await append(session, file, "b");
    [first.responseBytesMax, second.responseBytesMax] = [Number.POSITIVE_INFINITY, 0];
    await session.change("rename", { from: { parent: root, name: "once" }, to: { parent: root, name: "müde" } });
    [first.responseBytesMax, second.responseBytesMax] = [0, Number.POSITIVE_INFINITY];
    const create = session.change("create", { parent: root, name: "müde", type: "file" });
    await expect(create).rejects.toMatchObject({ code: "ALREADY_EXISTS", details: { errno: "EEXIST" } });
    expect(first.breaks + second.breaks).toBeGreaterThanOrEqual(3);
    expect(await files.text("box/müde")).toBe("ab");
  });

  it("http-inodes/retry-everything: it leaves a hung node, and waits while no node is reachable", async () => {
    const [first, second] = [await Proxy.open(), await Proxy.open()];
    const session = await sessionOf(serviceAt([first.url, second.url], { idleTimeoutMs: 1_000 }));
    const file = await refOf("outage", "a");
    first.hangs = true;
    await append(session, file, "b");
    for (const proxy of [first, second]) proxy.stop();
    const appended = append(session, file, "c");
    await new Promise((resolve) => setTimeout(resolve, 200));
    await second.listen();
    await appended;
    expect(await files.text("box/outage")).toBe("abc");
  });

  it("http-inodes/unknown-stays-unknown: at the deadline, a change that may have happened says so", async () => {
    const proxy = await Proxy.open();
    const service = serviceAt([proxy.url], { timeoutMs: 1_500 });
    const { session } = await serviceAt([node.endpoint]).call("open-session", { bucket, client: "test" });
    const file = await refOf("deadline", "a");
    await service.call("getattr", { bucket, file });
    proxy.responseBytesMax = 0;
    const change = service.call("setattr", { bucket, session, slot: 0, sequence: 1, file, mode: 0o600 });
    change.catch(() => undefined);
    await expect.poll(() => proxy.breaks, { interval: 5, timeout: 10_000 }).toBeGreaterThan(0);
    proxy.stop();
    await expect(change).rejects.toMatchObject({ retry: "unsafe" });
    await expect(service.call("getattr", { bucket, file })).rejects.toMatchObject({ code: "UNREACHABLE" });
  });

  it("signs a write with a digest of its request and its bytes", async () => {
    await node.addUser("signer", "admin");
    const { id, secret } = await node.administer("users/signer/access-keys", {});
    const credentials = { accessKey: { id: String(id), secret: String(secret) } };
    await append(await sessionOf(serviceAt([node.endpoint], { credentials })), await refOf("signed", "a"), "b");
    expect(await files.text("box/signed")).toBe("ab");
  });

  it("fails immediately if it has never reached a node", async () => {
    const proxy = await Proxy.open();
    proxy.stop();
    const resolved = serviceAt([proxy.url], { timeoutMs: 3_600_000 }).call("resolve", { bucket, path: "" });
    await expect(resolved).rejects.toMatchObject({ code: "UNREACHABLE" });
  });

  it("http-inodes/read-failover: a read resumes at its offset, but not in another version", async () => {
    const proxy = await Proxy.open();
    const data = pattern(1_000_000);
    const request = { bucket, file: await refOf("large", data), from: 7, to: 2_000_000 };
    proxy.responseBytesMax = 300_000;
    const service = serviceAt([proxy.url]);
    const chunks = await collected((await service.read(request)).bytes);
    expect(Buffer.concat(chunks).equals(data.subarray(7))).toBe(true);
    expect(proxy.breaks).toBeGreaterThan(2);

    const { bytes } = await service.read(request);
    await append(await sessionOf(service), request.file, "!");
    await expect(collected(bytes)).rejects.toMatchObject({ code: "CHECK_FAILED" });
  });
});

describe("file handles", () => {
  it("follow a directory whose old path no longer exists", async () => {
    await using created = await files.open("box/früher/moved/sub/f", "w");
    await using opened = await files.open("box/früher/moved/sub/f", "r");
    await files.rename("box/früher/moved/", "box/später/");
    await files.remove("box/früher/", { recursive: true });
    await created.pwrite("abc", 0);
    expect(await opened.stat()).toMatchObject({ path: "box/später/sub/f", size: 3 });
  });

  it("file-handle/unbuffered: read, write and truncate at any position, and follow a rename", async () => {
    await using file = await files.open("box/neu/größe/a.bin", "w+", 0o600);
    expect(await file.pwrite("ünd", 4)).toEqual({ bytesWritten: 4 });
    await file.pwrite(Uint8Array.of(65), 1);
    expect(await files.text("box/neu/größe/a.bin")).toBe("\0A\0\0ünd");
    await files.rename("box/neu/größe/a.bin", "box/b.bin");
    await file.truncate(6);
    await file.appendFile("!");
    const { bytesRead, buffer } = await file.pread(Buffer.alloc(6, "-"), 4);
    expect([bytesRead, buffer.toString()]).toEqual([3, "ü!---"]);
    expect((await file.pread(new Uint8Array(4), 100)).bytesRead).toBe(0);
    await files.truncate("box/b.bin", 2 ** 32);
    expect(await file.stat()).toMatchObject({ path: "box/b.bin", size: 2 ** 32, mode: 0o600, links: 1 });
    expect((await file.stat()).storedBytes).toBeLessThan(100_000);
    await files.remove("box/b.bin");
    await expect(file.pwrite("x", 0)).rejects.toMatchObject({ code: "NOT_FOUND" });
  });

  it("splits a write that exceeds one request", async () => {
    const data = pattern(WRITE_BYTES_MAX + 5);
    await using file = await files.open("box/split", "w+");
    await file.pwrite(data, 3);
    const { bytesRead, buffer } = await file.pread(Buffer.alloc(20), WRITE_BYTES_MAX - 7);
    expect(buffer.toString("utf8", 0, bytesRead)).toBe(data.subarray(-15).toString());
    await file.pwrite(data.subarray(WRITE_BYTES_MAX / 2), 0); // fits only if the node has released its budget
  });

  it("opens as the flags say, also concurrently", async () => {
    const path = "box/logs/app/today";
    await expect(files.open(path, "r+")).rejects.toMatchObject({ code: "NOT_FOUND", details: { errno: "ENOENT" } });
    const writers = await Promise.all([1, 2, 3].map(() => files.open(path, "a")));
    await Promise.all(writers.map((writer) => writer.appendFile("line\n")));
    expect(await files.text(path)).toBe("line\n".repeat(3));
    await expect(files.open(path, "wx")).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
    await expect(files.open("box/logs", "w")).rejects.toMatchObject({ details: { errno: "EISDIR" } });
    await expect(files.open(`${path}/below`, "w")).rejects.toMatchObject({ details: { errno: "ENOTDIR" } });
    await files.open(path, "w");
    expect(await files.text(path)).toBe("");
  });

  it("rejects what the flags forbid, wrong arguments and unknown options, and changes nothing", async () => {
    await files.write("box/kept", "kept");
    const [reader, appender] = [await files.open("box/kept"), await files.open("box/kept", "a")];
    const calls = [
      () => reader.pwrite("x", 0),
      () => reader.truncate(),
      () => reader.pread(new Uint8Array(1), -1),
      () => reader.stat({ bigint: true } as never),
      () => appender.pread(new Uint8Array(1), 0),
      () => appender.pwrite("x", 0),
      () => appender.appendFile(7 as never),
      () => files.open("box/kept", "rs" as never),
      () => files.open("box/kept", "w", 0o10000),
      () => files.open("box/kept", "w", 0o600, { flush: true } as never),
      () => files.truncate("box/kept", 0.5),
    ];
    for (const call of calls) await expect(call(), String(call)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    await appender.close();
    await expect(appender.appendFile("x")).rejects.toMatchObject({ code: "CLOSED" });
    expect(await files.text("box/kept")).toBe("kept");
  });

  it("file-opener/session-on-demand: reads need no session, and close() ends that of the writes", async () => {
    const { sessions } = node.server.node.files?.inodes ?? expect.unreachable();
    const count = async (): Promise<number> => (await sessions.list()).filter((one) => one.bucket === "own").length;
    const own = openHttpFiles([node.endpoint], { token: node.root.token });
    await own.createBucket("own");
    await own.write("own/a", "a");
    const file = await own.open("own/a", "r+");
    await file.pread(new Uint8Array(1), 0);
    expect(await count()).toBe(0);
    await file.pwrite("b", 0);
    expect(await count()).toBe(1);
    own.close();
    await expect.poll(count, { timeout: 8_000 }).toBe(0);
  });
});
