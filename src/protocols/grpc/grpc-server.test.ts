/** The gRPC server over a real socket: the response to every kind of call, correct or not. */
// @slow

import { connect, createServer, type Server, type Socket } from "node:net";
import { gzipSync } from "node:zlib";
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { userAccount } from "../../base/ledger.ts";
import type { Limits } from "../../config/limits.ts";
import type { ObservedEvent } from "../../ports/observer.ts";
import { FRAME_HEADROOM } from "../../wire/grpc.ts";
import type { ClientBudget } from "../client-budget.ts";
import { ErrorCode, Flag, FrameType, Setting } from "../http2/frame.ts";
import { frame, GrpcClient } from "../testing/grpc-client.ts";
import { blockBytes, frameBytes, Http2Peer } from "../testing/http2-peer.ts";
import { testBudget } from "../testing/test-budget.ts";
import { GrpcServer, type GrpcServerOptions } from "./grpc-server.ts";
import type { Service, Services, StreamCall, UnaryCall } from "./method.ts";
import { grpcStatus, OK } from "./status.ts";

const LIMIT = 100_000;
const bytes = (...list: number[]): Uint8Array => Uint8Array.from(list);

interface Seen {
  readonly events: string[];
  readonly observed: ObservedEvent[];
  readonly calls: UnaryCall[];
  readonly streams: StreamCall[];
}

function services(seen: Seen): Services {
  return {
    "test.Echo": {
      Echo: { type: "unary", handle: (request, call) => call.reply(request) },
      Framed: {
        type: "unary",
        handle: (request, call) => {
          const framed = new Uint8Array(FRAME_HEADROOM + request.length);
          framed.set(request, FRAME_HEADROOM);
          call.replyFramed(framed);
        },
      },
      Twice: {
        type: "unary",
        handle: (request, call) => {
          call.reply(request);
          call.fail(grpcStatus(13, "late"));
        },
      },
      Fail: { type: "unary", handle: (_, call) => call.fail(grpcStatus(9, "no: 100% ü")) },
      Throw: {
        type: "unary",
        handle: () => {
          throw new TypeError("secret detail");
        },
      },
      Large: { type: "unary", handle: (_, call) => call.reply(new Uint8Array(1_000_000)) },
      Hold: {
        type: "unary",
        handle: (_, call) => {
          seen.calls.push(call);
          call.onCancel(() => seen.events.push("cancelled"));
        },
      },
      Chat: {
        type: "bidi",
        open: (call) => {
          seen.streams.push(call);
          return {
            message: (message) => {
              seen.events.push(`message ${message.length}`);
              call.send(message);
            },
            halfClose: () => {
              seen.events.push("half-close");
              call.end(OK);
            },
            drain: () => seen.events.push("drain"),
            cancel: () => seen.events.push("cancel"),
          };
        },
      },
      Listen: {
        type: "bidi",
        open: (call) => {
          seen.streams.push(call);
          return {
            message: (message) => call.send(message),
            halfClose: () => undefined,
            drain: () => undefined,
            cancel: () => seen.events.push("cancel"),
          };
        },
      },
      Follow: {
        type: "bidi",
        open: () => ({
          message: () => undefined,
          halfClose: () => undefined,
          drain: () => undefined,
          cancel: () => seen.events.push("cancel"),
          leaderless: grpcStatus(14, "try another node"),
        }),
      },
      Count: {
        type: "server-stream",
        open: (request, call) => {
          for (let i = 0; i < (request[0] ?? 0); i++) call.send(bytes(i));
          call.end(request[0] === 9 ? grpcStatus(11, "nine") : OK);
          return { drain: () => undefined, cancel: () => undefined };
        },
      },
    },
  };
}

let seen: Seen;
let listener: Server;
let server: GrpcServer;
let client: GrpcClient;
let address: string;
let budget: ClientBudget;
let lastSocket: Socket | undefined;

async function open(options: Partial<GrpcServerOptions> = {}, limits: Partial<Limits> = {}): Promise<void> {
  const charges = testBudget({ pendingBytesMax: 1_000_000, ...limits });
  ({ budget } = charges);
  server = new GrpcServer({
    services: services(seen),
    observer: { observe: (event) => seen.observed.push(event) },
    messageBytesMax: LIMIT,
    streamsPerConnectionMax: 100,
    ...charges,
    ...options,
  });
  listener = createServer({ noDelay: true }, (socket) => {
    lastSocket = socket;
    server.take(socket);
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  const bound = listener.address();
  address = `127.0.0.1:${typeof bound === "object" && bound !== null ? bound.port : 0}`;
  client = new GrpcClient(address);
}

function http2Frame(type: number, flags: number, stream: number, payload: readonly number[]): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, Buffer.from(payload)]);
}

/** A header field without indexing and without Huffman code. */
function literal(name: string, value: string): readonly number[] {
  return [0x00, name.length, ...Buffer.from(name), value.length, ...Buffer.from(value)];
}

beforeEach(() => {
  seen = { events: [], observed: [], calls: [], streams: [] };
});

afterEach(async () => {
  client.close();
  listener.close();
  await server.close(0);
});

describe("unary calls", () => {
  it("respond with headers, message and trailers", async () => {
    await open();
    for (const method of ["Echo", "Framed", "Twice"]) {
      const answer = await client.call(`/test.Echo/${method}`, { chunks: [frame(bytes(1, 2, 3))] });
      expect(answer).toMatchObject({ httpStatus: 200, contentType: "application/grpc", grpcStatus: 0 });
      expect(answer.trailersOnly).toBe(false);
      expect(answer.messages.map((one) => [...one])).toEqual([[1, 2, 3]]);
    }
  });

  it("respond to an empty message, and one of the largest size in pieces of any size", async () => {
    await open();
    expect((await client.call("/test.Echo/Echo", { chunks: [frame(bytes())] })).messages).toHaveLength(1);
    const large = new Uint8Array(LIMIT).fill(5);
    const body = frame(large);
    const chunks = [body.subarray(0, 2), body.subarray(2, 7), body.subarray(7, 70_000), body.subarray(70_000)];
    const answer = await client.call("/test.Echo/Echo", { chunks });
    expect(answer.grpcStatus).toBe(0);
    expect(Buffer.compare(answer.messages[0] ?? bytes(), large)).toBe(0);
    expect(budget.pending.used).toBe(0);
  });

  it("respond before the client half-closes, as grpc-go does (grpc-unary/runs-once)", async () => {
    await open();
    const answer = await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))], end: false });
    expect(answer).toMatchObject({ grpcStatus: 0, timedOut: false, rstCode: 0 });
  });

  it("inflate gzip", async () => {
    await open();
    const chunks = [frame(gzipSync(bytes(7, 7)), 1)];
    const answer = await client.call("/test.Echo/Echo", { headers: { "grpc-encoding": "gzip" }, chunks });
    expect(answer.messages.map((one) => [...one])).toEqual([[7, 7]]);
  });

  it("grpc/decompress-in-turn: large compressed messages are spread over iterations, and keep their order", async () => {
    const SIZE = 600_000;
    const iterations: number[] = [];
    let iteration = 0;
    let timer = setImmediate(function count() {
      iteration++;
      timer = setImmediate(count);
    });
    onTestFinished(() => clearImmediate(timer));
    const reply = (message: Uint8Array): Uint8Array => {
      if (message.length === SIZE) iterations.push(iteration);
      return message.slice(0, 1);
    };
    const ignored = { drain: () => undefined, cancel: () => undefined };
    const First: Service = {
      One: { type: "unary", handle: (message, call) => call.reply(reply(message)) },
      Each: {
        type: "bidi",
        open: (call) => ({
          ...ignored,
          message: (message) => call.send(reply(message)),
          halfClose: () => call.end(OK),
        }),
      },
    };
    await open({ services: { First }, messageBytesMax: SIZE }, { pendingBytesMax: 2 * SIZE });
    const large = (first: number): Uint8Array => frame(gzipSync(new Uint8Array(SIZE).fill(first)), 1);
    const call = (name: string, ...chunks: Uint8Array[]) =>
      client.call(`/First/${name}`, { headers: { "grpc-encoding": "gzip" }, chunks, timeoutMs: 20_000 });
    const mixed = Buffer.concat([large(1), large(2), frame(bytes(3)), frame(gzipSync(bytes(4)), 1), large(5)]);
    const calls = [...[7, 8, 9].map((first) => call("One", large(first))), call("Each", mixed, frame(bytes(6)))];
    const responses = (await Promise.all(calls)).map((one) => [one.grpcStatus, ...Buffer.concat(one.messages)]);
    expect(responses).toEqual([
      [0, 7],
      [0, 8],
      [0, 9],
      [0, 1, 2, 3, 4, 5, 6],
    ]);
    // The lane's budget is renewed in the middle of an iteration.
    expect(iterations.filter((one, i) => one === iterations[i + 2])).toEqual([]);
    expect(budget.pending.used).toBe(0);
  });

  it("send an error in one HEADERS frame, percent-encoded", async () => {
    await open();
    const answer = await client.call("/test.Echo/Fail", { chunks: [frame(bytes())] });
    expect(answer).toMatchObject({ httpStatus: 200, grpcStatus: 9, grpcMessage: "no: 100% ü", trailersOnly: true });
  });

  it("report an error of a handler to the Observer, and hide its details from the client", async () => {
    await open();
    const answer = await client.call("/test.Echo/Throw", { chunks: [frame(bytes())] });
    expect(answer).toMatchObject({ grpcStatus: 13, grpcMessage: "internal error" });
    expect(seen.observed).toMatchObject([{ type: "request-handler-failed", level: "error", message: "secret detail" }]);
  });

  const refused: readonly (readonly [string, Parameters<GrpcClient["call"]>, number, string])[] = [
    ["an unknown service", ["/x.Y/Z"], 12, "unknown service x.Y"],
    ["an unknown method", ["/test.Echo/Nope"], 12, "unknown method Nope for service test.Echo"],
    ["a path without a method", ["/foo"], 8, 'malformed method name: "/foo"'],
    ["no message", ["/test.Echo/Echo"], 2, "EOF"],
    ["a cut prefix", ["/test.Echo/Echo", { chunks: [bytes(0, 0)] }], 2, "unexpected EOF"],
    ["a cut message", ["/test.Echo/Echo", { chunks: [frame(bytes(1), 0, 9)] }], 2, "unexpected EOF"],
    [
      "a bad flag",
      ["/test.Echo/Echo", { chunks: [frame(bytes(1), 2)] }],
      13,
      "grpc: received unexpected payload format 2",
    ],
    [
      "compression that was not declared",
      ["/test.Echo/Echo", { chunks: [frame(bytes(1), 1)] }],
      13,
      "grpc: compressed flag set with identity or empty encoding",
    ],
    [
      "an unknown compression",
      ["/test.Echo/Echo", { chunks: [frame(bytes(1))], headers: { "grpc-encoding": "snappy" } }],
      12,
      'grpc: Decompressor is not installed for grpc-encoding "snappy"',
    ],
    [
      "a message over the limit",
      ["/test.Echo/Echo", { chunks: [frame(new Uint8Array(LIMIT + 1))] }],
      8,
      `grpc: received message larger than max (${LIMIT + 1} vs. ${LIMIT})`,
    ],
    [
      "a declared length over the limit, at once",
      ["/test.Echo/Echo", { chunks: [frame(bytes(), 0, 0x7fff_ffff)], end: false }],
      8,
      `grpc: received message larger than max (2147483647 vs. ${LIMIT})`,
    ],
    ["no time at all", ["/test.Echo/Hold", { headers: { "grpc-timeout": "0S" } }], 4, "context deadline exceeded"],
    [
      "a malformed timeout",
      ["/test.Echo/Hold", { headers: { "grpc-timeout": "5x" } }],
      13,
      'malformed grpc-timeout: "5x"',
    ],
  ];
  for (const [what, call, code, message] of refused) {
    it(`reject ${what}`, async () => {
      await open();
      const answer = await client.call(...call);
      expect(answer).toMatchObject({ httpStatus: 200, grpcStatus: code, grpcMessage: message, timedOut: false });
      expect(budget.pending.used).toBe(0);
    });
  }

  it("get the HTTP status 415 for another content type, and 405 for another method", async () => {
    await open();
    for (const type of ["application/json", "application/grpcx", "text/plain", undefined]) {
      const answer = await client.call("/test.Echo/Echo", {
        headers: { "content-type": type },
        chunks: [frame(bytes())],
      });
      expect(answer).toMatchObject({ httpStatus: 415, grpcStatus: undefined });
      expect(answer.text).toContain("application/grpc");
    }
    const get = await client.call("/test.Echo/Echo", { headers: { ":method": "GET" } });
    expect(get.httpStatus).toBe(405);
  });

  it("get response headers that fit into one frame, whatever their own headers are", async () => {
    await open();
    const longType = `application/grpc+${"x".repeat(8_190)}`;
    const answer = await client.call("/test.Echo/Echo", {
      headers: { "content-type": longType, "grpc-timeout": "%".repeat(4_000) },
      chunks: [frame(bytes(1))],
    });
    expect(answer.httpStatus).toBe(415);
    const timeout = await client.call("/test.Echo/Echo", { headers: { "grpc-timeout": "%".repeat(15_000) } });
    expect(timeout.grpcStatus).toBe(13);
    expect((await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] })).grpcStatus).toBe(0);
  });

  it("get their content subtype back", async () => {
    await open();
    const call = { headers: { "content-type": "application/grpc+proto" }, chunks: [frame(bytes(1))] };
    expect((await client.call("/test.Echo/Echo", call)).contentType).toBe("application/grpc+proto");
    expect((await client.call("/test.Echo/Fail", call)).contentType).toBe("application/grpc+proto");
  });

  it("end at their deadline, and cancel the handler", async () => {
    await open();
    const answer = await client.call("/test.Echo/Hold", {
      chunks: [frame(bytes())],
      headers: { "grpc-timeout": "30m" },
    });
    expect(answer).toMatchObject({ grpcStatus: 4, grpcMessage: "context deadline exceeded" });
    expect(seen.events).toEqual(["cancelled"]);
    seen.calls[0]?.reply(bytes(1)); // too late, so it is ignored (grpc/one-response)
  });

  it("cancel the handler once when the client resets the stream", async () => {
    await open();
    const stop = new AbortController();
    const held = client.call("/test.Echo/Hold", { chunks: [frame(bytes())], signal: stop.signal });
    await expect.poll(() => seen.calls.length).toBe(1);
    stop.abort();
    await held;
    await expect.poll(() => seen.events.length > 0).toBe(true);
    expect(seen.events).toEqual(["cancelled"]);
    seen.calls[0]?.reply(bytes(1));
    expect((await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] })).grpcStatus).toBe(0);
  });

  it("are ended when their body stops arriving, and others continue", async () => {
    await open({ requestArrivalMs: 1_000 });
    const slow = client.call("/test.Echo/Echo", { chunks: [frame(bytes(1), 0, 50_000)], end: false });
    const silent = client.call("/test.Echo/Echo", { end: false });
    await expect.poll(() => budget.pending.used > 0).toBe(true);
    expect((await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] })).grpcStatus).toBe(0);
    expect(await slow).toMatchObject({ grpcStatus: 4, timedOut: false });
    expect(await silent).toMatchObject({ grpcStatus: 4, timedOut: false });
    expect(await client.call("/test.Echo/Count", { end: false })).toMatchObject({ grpcStatus: 4, timedOut: false });
    expect(budget.pending.used).toBe(0);
  });

  it("are limited for each user over all connections, except the first ones of a connection", async () => {
    await open({}, { streamsMax: 18 });
    const [second, other] = [new GrpcClient(address), new GrpcClient(address)];
    const chunks = [frame(bytes(1))];
    for (let i = 0; i < 12; i++) void client.call("/test.Echo/Listen", { end: false });
    await expect.poll(() => seen.streams.length).toBe(12);
    for (let i = 0; i < 4; i++) void second.call("/test.Echo/Listen", { end: false });
    expect(await second.call("/test.Echo/Echo", { chunks })).toMatchObject({ grpcStatus: 8 });
    expect(await other.call("/test.Echo/Echo", { chunks })).toMatchObject({ grpcStatus: 0 });
    for (const one of [client, second, other]) one.session.destroy();
    await expect.poll(() => budget.streams.used).toBe(0);
  });

  it("of a user who has blocked the thread wait for its turn, in order, while those of others run", async () => {
    await open();
    const chunks = [frame(bytes(1)), frame(bytes(2, 2))];
    const turn = Promise.withResolvers<void>();
    let isOwing = true;
    vi.spyOn(budget.time, "turn").mockImplementation((user) => (isOwing && user === "user" ? turn.promise : undefined));
    const calls = ["Echo", "Chat"].map((name) => client.call(`/test.Echo/${name}`, { chunks }));
    await expect.poll(() => budget.pending.used).toBe(2);
    const other = new GrpcClient(address);
    expect(await other.call("/test.Echo/Echo", { chunks, headers: { token: "ada" } })).toMatchObject({ grpcStatus: 0 });
    other.close();
    expect(seen.events).toEqual([]);
    isOwing = false;
    turn.resolve();
    expect((await Promise.all(calls)).map(({ messages }) => messages.length)).toEqual([1, 2]);
    expect([seen.events, budget.pending.used]).toEqual([["message 1", "message 2", "half-close"], 0]);
  });

  it("share a budget for incomplete messages, and return their part after a reset", async () => {
    await open({}, { pendingBytesMax: 250_000 });
    const part = frame(new Uint8Array(60_000), 0, 100_000);
    const stop = new AbortController();
    const held = [1, 2, 3, 4, 5, 6].map(() =>
      client.call("/test.Echo/Echo", { chunks: [part], end: false, signal: stop.signal }),
    );
    await Promise.race(held);
    stop.abort();
    const answers = await Promise.all(held);
    const refusedCount = answers.filter((one) => one.grpcStatus === 8).length;
    expect(refusedCount).toBeGreaterThan(0);
    expect(refusedCount).toBeLessThan(6);
    await expect.poll(() => budget.pending.used).toBe(0);
  });
});

describe("a client that requires a leader (grpc/require-leader)", () => {
  const headers = { hasleader: "true" };
  const chunks = [frame(bytes(1))];

  it("is served during an election", async () => {
    await open({ hasLeader: () => false, leaderlessMs: 600_000 });
    expect(await client.call("/test.Echo/Echo", { headers, chunks })).toMatchObject({ grpcStatus: 0 });
  });

  it("is rejected when this node has known no leader for leaderlessMs; others are served", async () => {
    await open({ hasLeader: () => false, leaderlessMs: 60 });
    await expect.poll(() => client.call("/test.Echo/Echo", { headers, chunks })).toMatchObject({ grpcStatus: 14 });
    for (const method of ["Echo", "Chat", "Count"]) {
      const answer = await client.call(`/test.Echo/${method}`, { headers, chunks });
      expect(answer).toMatchObject({ grpcStatus: 14, grpcMessage: "etcdserver: no leader" });
      expect(await client.call(`/test.Echo/${method}`, { chunks })).toMatchObject({ grpcStatus: 0 });
    }
  });

  it("loses its streams then; those of other clients continue", async () => {
    let hasLeader = true;
    await open({ hasLeader: () => hasLeader, leaderlessMs: 60 });
    const asking = client.call("/test.Echo/Listen", { headers, chunks, end: false });
    const stop = new AbortController();
    const other = client.call("/test.Echo/Listen", { chunks, end: false, signal: stop.signal });
    await expect.poll(() => seen.streams.length).toBe(2);
    hasLeader = false;
    expect(await asking).toMatchObject({ grpcStatus: 14, grpcMessage: "etcdserver: no leader", timedOut: false });
    expect(seen.events).toEqual(["cancel"]);
    stop.abort();
    expect((await other).timedOut).toBe(true);
  });
});

describe("a stream that is of no use without a leader (grpc/require-leader)", () => {
  it("ends with the status that its method chose; a new one is accepted, and ends a moment later", async () => {
    await open({ hasLeader: () => false, leaderlessMs: 60 });
    for (let i = 0; i < 2; i++) {
      const answer = await client.call("/test.Echo/Follow", { chunks: [frame(bytes(1))], end: false });
      expect(answer).toMatchObject({ grpcStatus: 14, grpcMessage: "try another node", timedOut: false });
    }
    expect(seen.events).toEqual(["cancel", "cancel"]);
  });
});

describe("a client that does not read its responses", () => {
  it("gets no more responses until it reads; other clients are served", async () => {
    await open({ unreadBytesMax: 3_000_000 });
    const lazy = new GrpcClient(address);
    const held = Array.from({ length: 4 }, () => {
      const stream = lazy.session.request({
        ":method": "POST",
        ":path": "/test.Echo/Large",
        "content-type": "application/grpc",
      });
      stream.on("error", () => undefined);
      stream.pause();
      stream.end(frame(bytes()));
      return stream;
    });
    await Promise.all(held.map((stream) => new Promise((resolve) => stream.once("response", resolve))));
    expect(await lazy.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] })).toMatchObject({ grpcStatus: 8 });
    expect(await client.call("/test.Echo/Large", { chunks: [frame(bytes())] })).toMatchObject({ grpcStatus: 0 });
    const read = held.map(
      (stream) =>
        new Promise<void>((resolve) => {
          if (stream.closed)
            resolve(); // the fourth call was rejected, so it has ended
          else stream.once("close", resolve);
        }),
    );
    for (const stream of held) stream.resume();
    await Promise.all(read);
    expect(await lazy.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] })).toMatchObject({ grpcStatus: 0 });
    lazy.close();
  });
});

describe("a client that never reads (grpc/reset-stalled)", () => {
  it("loses its responses when the memory for them is used up, and no more of them than necessary", async () => {
    await open({ unreadMs: 50 }, { unreadBytesMax: 1_500_000 });
    const isExhausted = (): boolean => budget.unread.isExhausted(userAccount("user"));
    const lazy = new GrpcClient(address);
    const held = Array.from({ length: 2 }, () => {
      const headers = { ":method": "POST", ":path": "/test.Echo/Hold", "content-type": "application/grpc" };
      const stream = lazy.session.request(headers);
      stream.on("error", () => undefined);
      stream.pause();
      stream.end(frame(bytes()));
      return stream;
    });
    await expect.poll(() => seen.calls.length, { timeout: 20_000 }).toBe(2);
    seen.calls[0]?.reply(new Uint8Array(1_000_000));
    seen.calls[1]?.reply(new Uint8Array(1_200_000));
    expect(isExhausted()).toBe(true);
    await expect.poll(() => held[1]?.rstCode, { timeout: 20_000 }).toBe(ErrorCode.enhanceYourCalm);
    expect([isExhausted(), held[0]?.closed]).toEqual([false, false]);
    lazy.close();
  });
});

describe("a client that does not read small responses", () => {
  const head = (path: string, ...fields: readonly (readonly [string, string])[]): Buffer =>
    blockBytes([[":method", "POST"], [":scheme", "http"], [":path", path], ...fields]);
  const openPeer = async (): Promise<Http2Peer> => {
    const peer = await Http2Peer.open(Number(address.split(":")[1]), [[Setting.initialWindowSize, 0]]);
    onTestFinished(() => peer.destroy());
    return peer;
  };

  it.each([
    ["Echo", "application/grpc"],
    ["Count", "application/grpc"],
    ["Echo", "text/plain"],
  ])("is charged for the streams of %s with %s", async (method, type) => {
    await open({}, { streamsMax: 4 });
    const peer = await openPeer();
    const ids = [1, 3, 5, 7, 9, 11];
    for (const id of ids) {
      peer.send(
        frameBytes(FrameType.headers, Flag.endHeaders, id, head(`/test.Echo/${method}`, ["content-type", type])),
        frameBytes(FrameType.data, Flag.endStream, id, frame(bytes(1))),
      );
    }
    await peer.barrier();
    expect([budget.streams.used, budget.streams.rejections]).toEqual([4, 2]);
    expect((await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] })).grpcStatus).toBe(0);
  });

  it("http2/bounded-headers: loses its connection if the errors exhaust the budget", async () => {
    await open({ unsentHeaderBytesMax: 200_000 });
    const block = head("/test.Echo/Echo", ["content-type", "application/grpc"], ["grpc-timeout", "x".repeat(8_000)]);
    /** The server's socket writes nothing, as if the buffers of the OS were full. */
    const flood = async (requests: number): Promise<Socket | undefined> => {
      const peer = await openPeer();
      await peer.barrier();
      const socket = lastSocket;
      socket?.cork();
      for (let i = 0; i < requests; i++)
        peer.send(frameBytes(FrameType.headers, Flag.endHeaders | Flag.endStream, 2 * i + 1, block));
      await expect
        .poll(() => socket?.destroyed === true || (socket?.writableLength ?? 0) > 8_000 * requests)
        .toBe(true);
      return socket;
    };
    await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] }); // it has connected
    const first = await flood(20);
    const second = await flood(20);
    expect([first?.destroyed, second?.destroyed]).toEqual([false, true]);
    first?.destroy();
    expect((await flood(20))?.destroyed).toBe(false);
  });

  it("http2/bounded-headers: loses its connection if the replies to its pings exhaust the budget", async () => {
    await open({ unsentHeaderBytesMax: 100_000 });
    await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] }); // it has connected
    const peer = await openPeer();
    await peer.barrier();
    const socket = lastSocket;
    socket?.cork();
    const block = head("/test.Echo/Missing", ["content-type", "application/grpc"]);
    const pings = Array.from({ length: 50 }, () => frameBytes(FrameType.ping, 0, 0, Buffer.alloc(8)));
    for (let i = 0; i < 200; i++)
      peer.send(frameBytes(FrameType.headers, Flag.endHeaders | Flag.endStream, 2 * i + 1, block), ...pings);
    await expect.poll(() => socket?.destroyed === true || (socket?.writableLength ?? 0) >= 170_000).toBe(true);
    expect(socket?.destroyed).toBe(true);
  });
});

describe("UnaryCall.admit()", () => {
  it("rejects calls that arrived before the unread responses were built, and calls whose client has left", async () => {
    await open({ unreadBytesMax: 3_000_000 });
    const lazy = new GrpcClient(address);
    const refused: Promise<unknown>[] = [];
    const callOnce = (): void => {
      const stream = lazy.session.request({
        ":method": "POST",
        ":path": "/test.Echo/Hold",
        "content-type": "application/grpc",
      });
      stream.on("error", () => undefined);
      refused.push(new Promise((resolve) => stream.once("response", (headers) => resolve(headers["grpc-status"]))));
      stream.end(frame(bytes()));
      stream.pause();
    };
    for (let i = 0; i < 10; i++) callOnce();
    await expect.poll(() => seen.calls.length).toBe(10);
    let made = 0;
    for (const call of seen.calls) {
      if (!call.admit("large")) continue;
      made++;
      call.reply(new Uint8Array(1_000_000));
    }
    expect(made).toBeLessThan(6);
    expect(await refused.at(-1)).toBe("8");

    const leaving = client.session.request({
      ":method": "POST",
      ":path": "/test.Echo/Hold",
      "content-type": "application/grpc",
    });
    leaving.on("error", () => undefined);
    leaving.end(frame(bytes()));
    await expect.poll(() => seen.calls.length).toBe(11);
    expect(seen.calls.at(-1)?.admit("small")).toBe(true);
    leaving.close(8);
    await expect.poll(() => seen.events.includes("cancelled")).toBe(true);
    expect(seen.calls.at(-1)?.admit("small")).toBe(false);
    lazy.close();
  });
});

describe("streams", () => {
  it("transfer messages in both directions until the client half-closes", async () => {
    await open();
    const body = Buffer.concat([frame(bytes(1)), frame(bytes(2, 2)), frame(bytes())]);
    const answer = await client.call("/test.Echo/Chat", { chunks: [body.subarray(0, 8), body.subarray(8)] });
    expect(answer).toMatchObject({ grpcStatus: 0, trailersOnly: false });
    expect(answer.messages.map((one) => [...one])).toEqual([[1], [2, 2], []]);
    expect(seen.events).toEqual(["message 1", "message 2", "message 0", "half-close"]);
  });

  it("end without a message in one HEADERS frame", async () => {
    await open();
    expect(await client.call("/test.Echo/Chat")).toMatchObject({ grpcStatus: 0, trailersOnly: true, messages: [] });
  });

  it("of the server accept one request", async () => {
    await open();
    const three = await client.call("/test.Echo/Count", { chunks: [frame(bytes(3))] });
    expect(three.messages.map((one) => [...one])).toEqual([[0], [1], [2]]);
    const nine = await client.call("/test.Echo/Count", { chunks: [frame(bytes(9))] });
    expect(nine).toMatchObject({ grpcStatus: 11, grpcMessage: "nine" });
    expect(nine.messages).toHaveLength(9);
    expect(await client.call("/test.Echo/Count")).toMatchObject({ grpcStatus: 2, grpcMessage: "EOF" });
  });

  it("reject a wrong flag, an incomplete message and one over the limit, after the messages before them", async () => {
    await open();
    const good = frame(bytes(1));
    const flag = await client.call("/test.Echo/Chat", { chunks: [Buffer.concat([good, frame(bytes(1), 3)])] });
    expect(flag).toMatchObject({ grpcStatus: 13, grpcMessage: "grpc: received unexpected payload format 3" });
    expect(flag.messages).toHaveLength(1);
    const cut = await client.call("/test.Echo/Chat", { chunks: [good, bytes(0, 0)] });
    expect(cut).toMatchObject({ grpcStatus: 13, grpcMessage: "unexpected EOF" });
    const large = await client.call("/test.Echo/Chat", { chunks: [good, frame(bytes(), 0, LIMIT + 1)], end: false });
    expect(large).toMatchObject({ grpcStatus: 8 });
    expect(seen.events.filter((one) => one === "cancel")).toHaveLength(3);
  });

  it("cancel the handler once when the client resets them", async () => {
    await open();
    await client.call("/test.Echo/Listen", { chunks: [frame(bytes(1))], end: false, resetAfter: 1 });
    await expect.poll(() => seen.events.includes("cancel")).toBe(true);
    expect(seen.streams[0]?.send(bytes(1))).toBe(false);
    await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] });
    expect(seen.events).toEqual(["cancel"]);
  });

  it("end at their deadline", async () => {
    await open();
    const headers = { "grpc-timeout": "30m" };
    const answer = await client.call("/test.Echo/Chat", { chunks: [frame(bytes(1))], end: false, headers });
    expect(answer).toMatchObject({ grpcStatus: 4, grpcMessage: "context deadline exceeded" });
    expect(seen.events).toEqual(["message 1", "cancel"]);
  });

  it("notify the handler when a slow reader is full and when it reads again", async () => {
    await open();
    const raw = client.session.request({
      ":method": "POST",
      ":path": "/test.Echo/Chat",
      "content-type": "application/grpc",
    });
    raw.on("error", () => undefined);
    raw.pause();
    raw.write(frame(bytes(1)));
    await expect.poll(() => seen.streams.length === 1 && seen.events.length === 1).toBe(true);
    const call = seen.streams[0] as StreamCall;
    let sent = 0;
    while (call.send(new Uint8Array(10_000))) {
      sent++;
      if (sent > 1_000) throw new Error("the stream never said it was full");
      await new Promise((resolve) => setImmediate(resolve));
    }
    expect(sent).toBeLessThan(60); // the stream's window and one buffer, however fast the handler sends
    expect(seen.events).not.toContain("drain");
    raw.resume();
    await expect.poll(() => seen.events.includes("drain")).toBe(true);
    raw.close();
  });

  it("can be paused: the handler gets no messages, and the client's window fills up", async () => {
    await open();
    const raw = client.session.request({
      ":method": "POST",
      ":path": "/test.Echo/Chat",
      "content-type": "application/grpc",
    });
    raw.on("error", () => undefined);
    raw.resume();
    raw.write(frame(bytes(1)));
    await expect.poll(() => seen.streams.length === 1 && seen.events.length === 1).toBe(true);
    const call = seen.streams[0] as StreamCall;
    call.pause();
    const block = frame(new Uint8Array(10_000));
    let accepted = 0;
    for (let i = 0; i < 100; i++) {
      raw.write(block, () => {
        accepted++;
      });
    }
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(seen.events).toEqual(["message 1"]);
    expect(accepted).toBeLessThan(40);
    call.resume();
    await expect.poll(() => seen.events.filter((one) => one.startsWith("message")).length).toBe(101);
    raw.end();
    await expect.poll(() => seen.events.includes("half-close")).toBe(true);
  });
});

describe("connections", () => {
  it("are closed if the client sends no SETTINGS (grpc/keepalive)", async () => {
    await open({ handshakeMs: 50 });
    const raw = connect(Number(address.split(":")[1]), "127.0.0.1");
    raw.on("error", () => undefined);
    raw.resume();
    raw.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    await new Promise<void>((resolve) => raw.once("close", () => resolve()));
    await expect.poll(() => server.connections <= 1).toBe(true);
  });

  it("are closed if the client does not acknowledge a ping (grpc/keepalive)", async () => {
    await open({ keepaliveMs: 40, keepaliveTimeoutMs: 2_000 });
    await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] });
    const socket = lastSocket as Socket;
    const raw = connect(Number(address.split(":")[1]), "127.0.0.1");
    raw.on("error", () => undefined);
    const settings = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
    raw.write(Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), settings]));
    raw.resume(); // reads without responding
    await new Promise<void>((resolve) => raw.once("close", () => resolve()));
    expect(socket.destroyed).toBe(false); // the other client responds to its pings
    expect(seen.observed.map((one) => one.type)).toContain("client-keepalive-timeout");
  });

  it("stay open while a ping waits behind a large response (grpc/keepalive)", async () => {
    await open({ keepaliveMs: 200, keepaliveTimeoutMs: 500 });
    await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] });
    const socket = lastSocket as Socket;
    // The acknowledgement of a ping is not read from now on, and the response seems to be in transit.
    Object.defineProperty(socket, "bytesWritten", { value: socket.bytesWritten + 1_000_000 });
    socket.pause();
    await new Promise((resolve) => setTimeout(resolve, 1_500));
    expect(socket.destroyed).toBe(false);
    socket.resume();
  });

  it("are closed if the client floods pings", async () => {
    await open();
    await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] });
    const closed = new Promise<void>((resolve) => client.session.once("close", () => resolve()));
    for (let i = 0; i < 300; i++) {
      if (client.session.destroyed) break;
      client.session.ping(() => undefined);
      if (i % 8 === 7) await new Promise((resolve) => setImmediate(resolve));
    }
    await closed;
    expect(seen.observed.map((one) => one.type)).toContain("client-ping-flood");
  });

  it("are closed if the client opens and resets streams again and again; other connections continue", async () => {
    await open();
    const attacker = connect(Number(address.split(":")[1]), "127.0.0.1");
    let closed = false;
    attacker.on("error", () => undefined);
    attacker.on("close", () => {
      closed = true;
    });
    attacker.resume();
    attacker.write(Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), http2Frame(4, 0, 0, [])]));
    // POST, http and :authority by the static table, then two literals (RFC 7541, sections 6.1 and 6.2).
    const fields = [...literal(":path", "/test.Echo/Hold"), ...literal("content-type", "application/grpc")];
    const headers = [0x83, 0x86, 0x41, 1, 0x61, ...fields];
    let reset = 0;
    for (let id = 1; !closed && reset < 5_000;) {
      const round = Array.from({ length: 50 }, () => {
        id += 2;
        return id;
      });
      const openings = round.flatMap((one) => [
        http2Frame(1, 4, one, headers),
        http2Frame(0, 0, one, [0, 0, 0, 0, 1, 9]),
      ]);
      attacker.write(Buffer.concat(openings));
      if (reset % 100 === 0) await new Promise((resolve) => setTimeout(resolve, 2)); // half of them reach a handler
      attacker.write(Buffer.concat(round.map((one) => http2Frame(3, 0, one, [0, 0, 0, 8]))));
      await new Promise((resolve) => setTimeout(resolve, 2));
      reset += round.length;
    }
    await expect.poll(() => closed).toBe(true);
    expect(reset).toBeLessThan(2_000);
    expect(seen.calls.length).toBeGreaterThan(0);
    await expect.poll(() => seen.events.length).toBe(seen.calls.length);
    expect((await client.call("/test.Echo/Echo", { chunks: [frame(bytes(1))] })).grpcStatus).toBe(0);
  });

  it("close with the server: streams end with status 14, running unary calls finish", async () => {
    await open();
    const chat = client.call("/test.Echo/Chat", { chunks: [frame(bytes(1))], end: false });
    const held = client.call("/test.Echo/Hold", { chunks: [frame(bytes(1))] });
    await expect.poll(() => seen.streams.length === 1 && seen.calls.length === 1).toBe(true);
    const closed = server.close(1_000);
    expect(await chat).toMatchObject({ grpcStatus: 14, grpcMessage: "etcdserver: server stopped" });
    seen.calls[0]?.reply(bytes(5));
    expect(await held).toMatchObject({ grpcStatus: 0 });
    await closed;
    expect(server.connections).toBe(0);
  });
});

describe("a failed assertion in a handler", () => {
  it("is thrown on, and not sent to the client as a status", async () => {
    const { handlerFailure } = await import("./handler-failure.ts");
    const failure = new AssertionError("broken invariant");
    expect(() => handlerFailure({ observe: () => undefined }, "/x", failure)).toThrow(failure);
    await open();
  });
});
