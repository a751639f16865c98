/** What `HttpLink` reports about a call when a server is slow or hangs. Over real sockets. */
// @slow
import { hash } from "node:crypto";
import { createServer, type RequestListener, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, expect, test } from "vitest";
import { NodeClock } from "../host/node-clock.ts";
import type { Credentials } from "./credentials.ts";
import { HttpLink } from "./http-link.ts";

let server: Server | undefined;

async function linkTo(probeTimeoutMs: number, listener: RequestListener, credentials?: Credentials): Promise<HttpLink> {
  const made = createServer(listener).listen(0, "127.0.0.1");
  server = made;
  await new Promise((resolve) => made.once("listening", resolve));
  const { port } = made.address() as AddressInfo; // it listens on an address, not on a path
  return new HttpLink({
    urls: [`http://127.0.0.1:${port}`],
    clock: new NodeClock(),
    probeAfterMs: 20,
    probeTimeoutMs,
    credentials,
  });
}

afterEach(() => {
  server?.closeAllConnections();
  server?.close();
});

test("waits for a slow call as long as the node responds to probes", async () => {
  let probes = 0;
  const probedTwice = Promise.withResolvers<void>();
  const link = await linkTo(10_000, (request, response) => {
    request.resume();
    if (request.method === "GET") {
      if (++probes === 2) probedTwice.resolve();
      response.end("{}");
    } else void probedTwice.promise.then(() => response.end("done"));
  });
  expect(new TextDecoder().decode(await link.send(0, new Uint8Array(3)))).toBe("done");
  expect(probes).toBeGreaterThan(1);
});

test("the signature of a call covers the digest of its body", async () => {
  const echo: RequestListener = (request, response) => {
    request.resume();
    response.end(`${String(request.headers["content-md5"])} ${String(request.headers.authorization)}`);
  };
  const link = await linkTo(10_000, echo, { accessKey: { id: "id", secret: "secret" } });
  const text = new TextDecoder().decode(await link.send(0, new Uint8Array(3)));
  expect(text).toContain(hash("md5", new Uint8Array(3), "base64"));
  expect(text).toContain("SignedHeaders=content-md5;");
});

test("gives up a call when the node hangs: it accepts connections and never responds", async () => {
  const link = await linkTo(200, (request) => void request.resume());
  await expect(link.send(0, new Uint8Array(3))).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect(link.limits(0)).rejects.toMatchObject({ code: "TIMEOUT" });
});

test("responds with plain bytes, in one piece or in several", async () => {
  const link = await linkTo(10_000, (request, response) => {
    request.resume();
    response.write("ab");
    setTimeout(() => response.end(request.headers["content-length"] === "1" ? undefined : "cd"), 20);
  });
  for (const [length, text] of [
    [1, "ab"],
    [2, "abcd"],
  ] as const) {
    const answer = await link.send(0, new Uint8Array(length));
    expect(answer).toStrictEqual(new TextEncoder().encode(text));
    const part = answer.slice(1); // as `decodeKey` does
    answer.fill(0);
    expect(part).toStrictEqual(new TextEncoder().encode(text.slice(1)));
  }
});

test("closes an idle connection before the server does, so that no call meets its end", async () => {
  const ends: Promise<string>[] = [];
  const link = await linkTo(10_000, (request, response) => {
    const { socket } = request.resume();
    ends.push(
      new Promise((resolve) => {
        socket.once("end", () => resolve("by the client"));
        socket.once("close", () => resolve("by the server"));
      }),
    );
    response.end("done");
  });
  if (server !== undefined) server.keepAliveTimeout = 2_000; // the response says so
  await link.send(0, new Uint8Array(3));
  expect(await Promise.all(ends)).toEqual(["by the client"]);
});
