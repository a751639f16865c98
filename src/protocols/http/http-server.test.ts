/** Pipelined requests. The other behavior of the server is tested through the protocols that it mounts. */
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { HttpServer, type HttpServerOptions, PIPELINED_MAX } from "./http-server.ts";

/** Sends all requests in one write. The test ends the responses. */
async function pipeline(
  count: number,
  stalledMs?: number,
): Promise<{ readonly client: Socket; readonly started: ServerResponse[] }> {
  const started: ServerResponse[] = [];
  const mounts: HttpServerOptions["mounts"] = { "/": (_, __, response) => started.push(response) > 0 };
  const http = new HttpServer({ mounts, trustHosts: true, stalledMs } as HttpServerOptions); // a mount needs no other option
  const listener = createServer((socket) => http.take(socket)).listen(0, "127.0.0.1");
  await once(listener, "listening");
  const client = connect((listener.address() as AddressInfo).port, "127.0.0.1").on("error", () => undefined);
  onTestFinished(() => {
    client.destroy();
    http.close();
    listener.close();
  });
  const request = (i: number): string => `POST /${i} HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\n${i % 10}`;
  client.write(Array.from({ length: count }, (_, i) => request(i)).join(""));
  return { client, started };
}

test("http/one-at-a-time: a pipelined request starts after the previous response, and keeps its body", async () => {
  const { client, started } = await pipeline(PIPELINED_MAX);
  let received = "";
  client.on("data", (bytes) => (received += bytes.toString()));
  for (let i = 0; i < PIPELINED_MAX; i++) {
    const response = await vi.waitUntil(() => started[i], { interval: 1, timeout: 30_000 });
    const body = (await response.req.toArray()).join("");
    expect([started.length, response.req.url, body]).toEqual([i + 1, `/${i}`, String(i % 10)]);
    response.end("done");
  }
  await expect.poll(() => received.match(/done/g)?.length).toBe(PIPELINED_MAX);
});

test("http/one-at-a-time: a connection with too many pipelined requests is closed", async () => {
  const { client, started } = await pipeline(PIPELINED_MAX + 1);
  await new Promise((resolve) => client.resume().once("close", resolve));
  expect(started).toHaveLength(1);
});

test("http/request-limits: a connection is closed if its client does not read the response", async () => {
  const { started } = await pipeline(1, 200);
  const response = await vi.waitUntil(() => started[0], { interval: 1, timeout: 30_000 });
  await once(response.end(new Uint8Array(64 * 1024 * 1024)), "close");
  expect(response.req.socket.destroyed).toBe(true);
});

test("http/request-limits: the timeout of a response that was read does not apply to the next one", async () => {
  const { client, started } = await pipeline(2);
  client.resume();
  const first = await vi.waitUntil(() => started[0], { interval: 1, timeout: 30_000 });
  const { socket } = first.end(new Uint8Array(16 * 1024 * 1024)).req;
  expect(socket.timeout).toBe(60_000);
  await vi.waitUntil(() => started[1], { interval: 1, timeout: 30_000 });
  expect(socket.timeout).toBe(0);
});

test("http/request-limits: over TLS, the timeout of a response allows for its size", async () => {
  const { started } = await pipeline(1);
  const response = await vi.waitUntil(() => started[0], { interval: 1, timeout: 30_000 });
  const socket = Object.assign(response.req.socket, { encrypted: true });
  response.end(new Uint8Array(30_000_000));
  expect(socket.timeout).toBeGreaterThan(3_000_000);
});
