/** How the transport classifies failures, over real sockets. */
// @slow
import { createServer, type RequestListener, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import { fromUtf8 } from "../../base/bytes.ts";
import { HttpTransport } from "./transport.ts";

const servers: Server[] = [];
const post = { method: "POST", path: "/", body: new Uint8Array(1) };

async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  servers.push(server);
  await new Promise((resolve) => server.once("listening", resolve));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`; // a TCP address
}

afterEach(() => {
  for (const server of servers.splice(0)) server.close().closeAllConnections();
});

test("http/unreachable-means-unsent: a rejected connection and a failed TLS handshake are UNREACHABLE", async () => {
  let requests = 0;
  const plain = await serve(() => requests++);
  for (const url of ["http://127.0.0.1:1", plain.replace("http:", "https:")]) {
    await expect(new HttpTransport().send(url, post)).rejects.toMatchObject({ code: "UNREACHABLE" });
  }
  expect(requests).toBe(0);
});

test("http/unreachable-means-unsent: a new or reused connection that breaks leaves the outcome unknown", async () => {
  const sockets = new Set<unknown>();
  const url = await serve((request, response) => {
    sockets.add(request.socket);
    if (request.method === "GET") response.end();
    else request.socket.destroy();
  });
  const transport = new HttpTransport();
  await expect(transport.send(url, post)).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
  await transport.send(url, { method: "GET", path: "/" });
  await delay(0); // the connection returns to the pool
  await expect(transport.send(url, post)).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
  expect(sockets.size).toBe(2);
});

test("a truncated, stalled or oversized body is an error", async () => {
  const url = await serve((request, response) => {
    response
      .writeHead(200, { "content-length": 10 })
      .write("12345", () => request.url === "/cut" && response.destroy());
  });
  const cut = new HttpTransport().send(url, { ...post, path: "/cut" });
  await expect(cut).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
  await expect(new HttpTransport({ idleTimeoutMs: 200 }).send(url, post)).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect(new HttpTransport().send(url, { ...post, timeoutMs: 200 })).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect(new HttpTransport({ maxResponseBytes: 4 }).send(url, post)).rejects.toThrow("larger than 4 bytes");
});

test("http/idle-timeout: a slow consumer does not cause a timeout", async () => {
  let finish = (): void => undefined;
  const url = await serve((_, response) => {
    response.write("a");
    finish = () => void response.end("b");
  });
  const chunks = (await new HttpTransport({ idleTimeoutMs: 700 }).open(url, post)).chunks();
  await chunks.next();
  await delay(800);
  finish();
  expect(await chunks.next()).toEqual({ done: false, value: Buffer.from("b") });
});

test("a connection that breaks before the body is read does not crash the process", async () => {
  const url = await serve((_, response) => response.write("a", () => response.destroy()));
  const response = await new HttpTransport().open(url, post);
  await delay(50);
  await expect(response.bytes()).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
});

test.each([0, 1])("a request fails if its body fails after %i chunks", async (count) => {
  const url = await serve(() => undefined);
  const body = (async function* () {
    for (let i = 0; i < count; i++) yield await delay(20, new Uint8Array(1));
    throw new Error("no such file");
  })();
  await expect(new HttpTransport().send(url, { ...post, body })).rejects.toThrow("Cannot");
});

test.each([200, 403])("a response with the status %i ends a streamed body that is not complete", async (status) => {
  const url = await serve((_, response) => response.writeHead(status).end("early"));
  const ended = Promise.withResolvers<void>();
  const body = (async function* () {
    try {
      for (;;) yield await delay(0, new Uint8Array(1024 * 1024));
    } finally {
      ended.resolve();
    }
  })();
  for (const server of servers) server.keepAliveTimeout = 0; // only the client closes the connection
  const response = await new HttpTransport().open(url, { ...post, body });
  expect(await response.bytes().then(fromUtf8, String)).toContain("early");
  await ended.promise;
});

test("an idle timeout above the range of a timer does not expire at once", async () => {
  const url = await serve((_, response) => response.write("a", () => setTimeout(() => response.end("b"), 20)));
  const transport = new HttpTransport({ idleTimeoutMs: 2 ** 31 });
  expect(await transport.send(url, { method: "GET", path: "/" })).toHaveLength(2);
});

test("a request fails if the server switches to another protocol", async () => {
  const url = await serve((_, response) => response.writeHead(101, { connection: "upgrade", upgrade: "h2c" }).end());
  await expect(new HttpTransport().send(url, post)).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
});
