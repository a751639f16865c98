/** Watches against HTTP/2 servers on loopback, of which the first one fails. */
import http2 from "node:http2";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { WatchRequest, WatchResponse } from "../../coordination/messages.ts";
import { frameMessage } from "../../wire/grpc.ts";
import { RemoteKv } from "./remote-kv.ts";

type Handler = (stream: http2.ServerHttp2Stream) => void;

const HEADERS = { ":status": 200, "content-type": "application/grpc" };

async function serve(handler: Handler): Promise<string> {
  const server = http2.createServer();
  server.on("stream", (stream: http2.ServerHttp2Stream) => handler(stream.on("error", () => undefined)));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`; // not on a path
}

const healthy: Handler = (stream) => {
  stream.respond(HEADERS);
  stream.write(frameMessage(WatchResponse.encode(WatchResponse.make({ created: true }))));
};

/** True if a node has created the watch, and false if the caller must open it again. */
async function isCreated(kv: RemoteKv): Promise<boolean> {
  for await (const { created } of kv.watch(WatchRequest.make({}), new AbortController().signal)) return created;
  return false;
}

test.each<[string, Handler]>([
  ["has no leader", (stream) => stream.respond({ ...HEADERS, "grpc-status": "14" }, { endStream: true })],
  ["refuses their streams", (stream) => stream.close(http2.constants.NGHTTP2_REFUSED_STREAM)],
])("RemoteKv.watch() moves concurrent watches to the next node when theirs %s", async (_, failing) => {
  const kv = new RemoteKv([await serve(failing), await serve(healthy)]);
  onTestFinished(() => kv.close());
  expect(await Promise.all([isCreated(kv), isCreated(kv)])).toEqual([false, false]);
  expect(await Promise.all([isCreated(kv), isCreated(kv)])).toEqual([true, true]);
});
