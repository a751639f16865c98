import { once } from "node:events";
import { createServer, get, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { describe, expect, it, onTestFinished } from "vitest";
import { sendDownload } from "./api-body.ts";

/** More than a socket accepts at once. */
const PART_BYTES = 8 * 1024 * 1024;

async function download(source: AsyncIterable<Uint8Array>, sent?: (part: Uint8Array) => void) {
  const server = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const request = get({ host: "127.0.0.1", port: (server.address() as AddressInfo).port });
  const [, response] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  const outcome = sendDownload(response, source, 200, {}, sent).catch((error: unknown) => error);
  const [body] = (await once(request, "response")) as [IncomingMessage];
  return { body, outcome, response };
}

describe("sendDownload()", () => {
  it("reports each part as sent only when its memory may be overwritten", async () => {
    const parts = [1, PART_BYTES, 2, 3].map((length) => Buffer.alloc(length, 7));
    const expected = Buffer.concat(parts);
    const { body, outcome } = await download(ReadableStream.from(parts), (part) => void part.fill(0));
    expect((await buffer(body)).equals(expected)).toBe(true);
    expect(await outcome).toBeUndefined();
    expect(parts.map((part) => part[0])).toEqual([0, 0, 0, 0]);
  });

  it.each([
    ["a slow source", 1, false],
    ["a client that does not read", 8 * PART_BYTES, true],
  ])("disconnects only a stalled client at its timeout: %s", async (_, bytes, isDisconnected) => {
    const later = Promise.withResolvers<Uint8Array>();
    async function* parts(): AsyncGenerator<Uint8Array> {
      yield new Uint8Array(bytes);
      yield await later.promise;
    }
    const { body, response } = await download(parts());
    body.on("error", () => undefined);
    response.socket?.emit("timeout");
    expect(response.destroyed).toBe(isDisconnected);
    later.resolve(new Uint8Array(1));
  });

  it("fails and closes its source when the client disconnects", async () => {
    let isClosed = false;
    async function* endless(): AsyncGenerator<Uint8Array> {
      try {
        for (;;) yield await Promise.resolve(new Uint8Array(PART_BYTES));
      } finally {
        isClosed = true;
      }
    }
    const { body, outcome } = await download(endless());
    body.destroy();
    expect(await outcome).toBeInstanceOf(Error);
    expect(isClosed).toBe(true);
  });
});
