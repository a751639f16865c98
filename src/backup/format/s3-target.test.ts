/** Conditional writes and retries, against servers that differ. `test/e2e/cli` uses real servers. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { S3Target } from "./s3-target.ts";

test.each([
  [200, ["*"]],
  [409, ["*"]],
  [412, ["*"]],
  [400, ["*", undefined]],
  [501, ["*", undefined]],
])("S3Target.putIfAbsent() omits the condition only if it is not supported: status %i", async (status, expected) => {
  const conditions: unknown[] = [];
  const server = createServer(({ headers }, response) => {
    conditions.push(headers["if-none-match"]);
    response.writeHead("if-none-match" in headers ? status : 200).end();
  }).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`; // a TCP address
  await new S3Target({ url: "s3://bucket/prefix", s3: { endpoint } }).putIfAbsent("a", Uint8Array.of(1));
  expect(conditions).toEqual(expected);
});

test("S3Target.get() retries a download that breaks off", async () => {
  let requests = 0;
  const server = createServer((_, response) => {
    response.writeHead(200, { "content-length": 2 });
    if (++requests === 1) response.write("a", () => response.destroy());
    else response.end("ab");
  }).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`; // a TCP address
  const bytes = await new S3Target({ url: "s3://bucket/prefix", s3: { endpoint } }).get("a");
  expect([...(bytes ?? [])]).toEqual([0x61, 0x62]);
});

test("s3-target/bounded-time: a response that trickles times out", async () => {
  const server = createServer((_, response) => {
    const timer = setInterval(() => response.write("a"), 5);
    response.on("close", () => clearInterval(timer));
  }).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`; // a TCP address
  const target = new S3Target({ url: "s3://bucket/prefix", s3: { endpoint } }, new AbortController().signal, 50);
  await expect(target.get("a")).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect(target.list("").next()).rejects.toMatchObject({ code: "TIMEOUT" });
});
