import { createServer, get, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { OutboundRequest } from "../../ports/outbound.ts";
import { NodeOutbound } from "./node-outbound.ts";
import { isPrivate } from "./private-address.ts";

let server: Server;
let port: number;
const seen: string[] = [];

beforeAll(async () => {
  server = createServer((request, response) => {
    seen.push(request.url ?? "");
    if (request.url === "/upgrade") response.writeHead(101, { connection: "upgrade", upgrade: "websocket" }).end();
    else if (request.url?.startsWith("/text/") === true)
      response.writeHead(200, { "content-type": request.url.slice(1) }).end(Uint8Array.of(0x67, 0xf6));
    else if (request.url === "/marked") response.end('\ufeff{"id":7}');
    else if (request.url === "/there") response.writeHead(302, { location: "/here" }).end();
    else response.writeHead(503, { "retry-after": "7" }).end("x".repeat(100));
  });
  await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
  port = (server.address() as AddressInfo).port; // it listens on TCP
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

const { signal } = new AbortController();
const request = (url: string, responseBytesMax = 100): OutboundRequest => ({
  method: "POST",
  url,
  headers: {},
  body: "{}",
  signal,
  responseBytesMax,
});

it.each([
  () => `http://127.0.0.1:${port}/`,
  () => `http://0x7f.1:${port}/`,
  () => `http://[::ffff:127.0.0.1]:${port}/`,
  () => `http://localhost:${port}/`,
])("outbound/resolve-once: rejects a private address, however it is written", async (urlOf) => {
  const refused = new NodeOutbound({ allowPrivate: ["http://127.0.0.1:1"] }).send(request(urlOf()));
  await expect(refused).rejects.toMatchObject({
    code: "ACCESS_DENIED",
    message: expect.stringContaining("allowPrivate"),
  });
  expect(seen).toEqual([]);
});

it("counts the address of a cloud's metadata service as private", () => {
  expect(isPrivate("169.254.169.254")).toBe(true);
});

it("outbound/resolve-once: does not use a connection that other code in this process has opened", async () => {
  const url = `http://localhost:${port}/`;
  await new Promise<void>((resolve, reject) => {
    get(url, (response) => void response.resume().on("end", resolve)).on("error", reject);
  });
  await new Promise((resolve) => setImmediate(resolve)); // its connection is free now
  await expect(new NodeOutbound().send(request(url))).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  expect(seen.splice(0)).toEqual(["/"]);
});

it("outbound/no-redirects: returns the response of an allowed origin, and follows no redirect", async () => {
  const origin = `http://localhost:${port}`;
  const outbound = new NodeOutbound({ allowPrivate: [origin] });
  const answer = await outbound.send(request(`${origin}/`));
  expect(answer).toMatchObject({ status: 503, retryAfterMs: 7_000, body: "x".repeat(100) });
  expect(await outbound.send(request(`${origin}/there`))).toMatchObject({
    status: 302,
    headers: { location: "/here" },
  });
  expect(seen).toEqual(["/", "/there"]);
  await expect(outbound.send(request(`${origin}/`, 99))).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
});

it("knows private addresses from public ones", () => {
  for (const address of [
    "10.1.2.3",
    "172.31.0.1",
    "192.168.1.1",
    "::1",
    "fd00::1",
    "fe80::1",
    "::ffff:10.0.0.1",
    "0.0.0.0",
  ]) {
    expect(isPrivate(address), address).toBe(true);
  }
  for (const address of ["8.8.8.8", "172.32.0.1", "2606:4700::1111", "::ffff:8.8.8.8"]) {
    expect(isPrivate(address), address).toBe(false);
  }
});

it("fails if the server switches to another protocol", async () => {
  const sent = new NodeOutbound({ allowPrivate: true }).send(request(`http://127.0.0.1:${port}/upgrade`));
  await expect(sent).rejects.toThrow("without a final response");
});

it.each([
  ["text/plain;charset=iso-8859-1", { body: "gö" }],
  ["text/plain", { body: "", bytes: Uint8Array.of(0x67, 0xf6) }],
  ["text/plain;charset=unknown", { body: "", bytes: Uint8Array.of(0x67, 0xf6) }],
])("loses no byte of a response that is not UTF-8: %s", async (type, expected) => {
  const outbound = new NodeOutbound({ allowPrivate: [`http://127.0.0.1:${port}`] });
  expect(await outbound.send(request(`http://127.0.0.1:${port}/${type}`))).toMatchObject(expected);
});

it("drops a byte order mark", async () => {
  const outbound = new NodeOutbound({ allowPrivate: [`http://127.0.0.1:${port}`] });
  expect(await outbound.send(request(`http://127.0.0.1:${port}/marked`))).toMatchObject({ body: '{"id":7}' });
});
