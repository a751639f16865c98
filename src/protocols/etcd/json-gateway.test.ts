import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test, vi } from "vitest";
import { markExclusive } from "../../base/exclusive-memory.ts";
import { userAccount } from "../../base/ledger.ts";
import { EtcdError } from "../../coordination/etcd-error.ts";
import { RangeRequest, RangeResponse, WatchRequest, WatchResponse } from "../../coordination/messages.ts";
import { BackgroundLane } from "../../ports/background-lane.ts";
import { noopObserver } from "../../ports/observer.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { ReaderLane } from "../../storage/engine/reader-lane.ts";
import type { StreamCall, StreamHandler } from "../grpc/method.ts";
import { OK } from "../grpc/status.ts";
import { testBudget } from "../testing/test-budget.ts";
import { statusOf } from "./etcd-status.ts";
import { JsonGateway, type JsonGatewayRoute } from "./json-gateway.ts";

test("a large response counts as unread while it waits to be converted", async () => {
  const row = { key: Uint8Array.of(1), createRevision: 1, modRevision: 1, version: 1, lease: 0n };
  const kvs = Array.from({ length: 20 }, () => ({ ...row, value: new Uint8Array(100_000) }));
  const answer = RangeResponse.encode({ kvs, more: false, count: kvs.length }).slice();
  const turns: (() => void)[] = [];
  const clock = new ManualClock();
  clock.afterIteration = (callback) => void turns.push(callback);
  clock.laterIteration = clock.afterIteration;
  const charges = testBudget({ unreadBytesMax: answer.length });
  const { unread } = charges.budget;
  const handled = Promise.withResolvers<void>();
  const handle = (_: Uint8Array, call: { reply(message: Uint8Array): void }): void => {
    call.reply(answer);
    handled.resolve();
  };
  const route = { method: { type: "unary", handle }, request: RangeRequest, response: RangeResponse };
  const gateway = new JsonGateway({
    routes: new Map([["/kv/range", route as unknown as JsonGatewayRoute]]),
    bodyBytesMax: 1_000,
    ...charges,
    observer: noopObserver,
    lane: new BackgroundLane(clock),
  });
  const server = createServer((request, response) => gateway.serve(request.url ?? "", request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    const { port } = server.address() as AddressInfo;
    const response = fetch(`http://127.0.0.1:${port}/v3/kv/range`, { method: "POST", body: "{}" });
    await handled.promise;
    expect([unread.used, unread.isExhausted(userAccount("user"))]).toEqual([answer.length, true]);
    while (turns.length > 0) turns.shift()?.();
    expect(await (await response).json()).toMatchObject({ count: "20" });
    await expect.poll(() => unread.used, { timeout: 20_000 }).toBe(0);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

test.each([
  [false, { count: "20" }],
  [true, { code: statusOf(new EtcdError("READER_LOST")).code }],
])("a range is converted without the reader thread, unless that has taken its bytes: %s", async (isTaken, expected) => {
  const kvs = Array.from({ length: 20 }, () => ({ key: Uint8Array.of(1), value: new Uint8Array(100_000) }));
  const answer = new Uint8Array(RangeResponse.encode({ kvs, count: kvs.length }));
  markExclusive(answer);
  const read = vi.fn<ReaderLane["read"]>(() => {
    if (isTaken) structuredClone(answer, { transfer: [answer.buffer] });
    return Promise.resolve({ type: "fallback" });
  });
  const handle = (_: Uint8Array, call: { reply(message: Uint8Array): void }): void => call.reply(answer);
  const route = { method: { type: "unary", handle }, request: RangeRequest, response: RangeResponse };
  const charges = testBudget({ unreadBytesMax: 10_000_000 });
  const { unread } = charges.budget;
  const gateway = new JsonGateway({
    routes: new Map([["/kv/range", route as unknown as JsonGatewayRoute]]),
    bodyBytesMax: 1_000,
    ...charges,
    observer: noopObserver,
    lane: new BackgroundLane(new ManualClock()),
    readers: { read } as unknown as ReaderLane, // nothing else is used
  });
  const server = createServer((request, response) => gateway.serve(request.url ?? "", request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    const { port } = server.address() as AddressInfo;
    const response = await fetch(`http://127.0.0.1:${port}/v3/kv/range`, { method: "POST", body: "{}" });
    expect(await response.json()).toMatchObject(expected);
    expect(read).toHaveBeenCalledOnce();
    await expect.poll(() => unread.used, { timeout: 20_000 }).toBe(0);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

test("large messages of a stream are converted in slices, in their order, and count as unread until they are taken", async () => {
  const event = { kv: { key: Uint8Array.of(1), value: new Uint8Array(100_000) } };
  const messages = [20, 0, 1].map((length) => WatchResponse.encode({ events: Array.from({ length }, () => event) }));
  const charges = testBudget({ unreadBytesMax: 1_000_000 });
  const { unread } = charges.budget;
  const seen: unknown[] = [];
  const open = (call: StreamCall): StreamHandler => ({
    message: () => {
      seen.push(
        messages.map((message) => call.send(message)),
        call.hasSpace("large"),
        call.hasSpace("small"),
      );
    },
    drain: () => {
      call.send(WatchResponse.encode({ events: [event, event] }));
      call.end(OK);
    },
    halfClose: () => undefined,
    cancel: () => undefined,
  });
  const route = { method: { type: "bidi", open }, request: WatchRequest, response: WatchResponse };
  const gateway = new JsonGateway({
    routes: new Map([["/watch", route as unknown as JsonGatewayRoute]]),
    bodyBytesMax: 1_000,
    ...charges,
    observer: noopObserver,
    lane: new BackgroundLane(new ManualClock()),
  });
  const server = createServer((request, response) => gateway.serve(request.url ?? "", request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    const { port } = server.address() as AddressInfo;
    const text = await (await fetch(`http://127.0.0.1:${port}/v3/watch`, { method: "POST", body: "{}" })).text();
    const lines = text.trimEnd().split("\n");
    const results = lines.map((line) => (JSON.parse(line) as { result: { events?: unknown[] } }).result);
    expect(results.map(({ events = [] }) => events.length)).toEqual([20, 0, 1, 2]);
    expect(seen).toEqual([[false, false, false], false, true]);
    await expect.poll(() => unread.used, { timeout: 20_000 }).toBe(0);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

test.each([
  ["the JSON is nested deeper than 500", "[".repeat(501)],
  ["the JSON has more than 10000 items", `[${"0,".repeat(10_001)}0]`],
])("a stream serves the requests that share a chunk with a later one over a limit: %s", async (message, rejected) => {
  const open = (call: StreamCall): StreamHandler => ({
    message: () => void call.send(WatchResponse.encode({ created: true })),
    drain: () => undefined,
    halfClose: () => undefined,
    cancel: () => undefined,
  });
  const route = { method: { type: "bidi", open }, request: WatchRequest, response: WatchResponse };
  const gateway = new JsonGateway({
    routes: new Map([["/watch", route as unknown as JsonGatewayRoute]]),
    bodyBytesMax: 1_000,
    ...testBudget(),
    observer: noopObserver,
    lane: new BackgroundLane(new ManualClock()),
  });
  const server = createServer((request, response) => gateway.serve(request.url ?? "", request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    const { port } = server.address() as AddressInfo;
    const response = await fetch(`http://127.0.0.1:${port}/v3/watch`, { method: "POST", body: `{}{}${rejected}{}` });
    const lines = (await response.text()).trimEnd().split("\n");
    const served = { result: { created: true } };
    expect(lines.map((line) => JSON.parse(line) as unknown)).toMatchObject([served, served, { error: { message } }]);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});
