/** The client against real HTTP/2 servers on loopback that respond correctly, wrongly, late or not at all. */
// @slow
import http2 from "node:http2";
import { type AddressInfo, createServer, type Server } from "node:net";
import { afterEach, describe, expect, test, vi } from "vitest";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { NodeNetwork } from "../../host/network/node-network.ts";
import { PEER_PORT_TEXT } from "../../host/network/wrong-port.ts";
import { frameMessage, REMOVED_TEXT } from "../../wire/grpc.ts";
import { GrpcClient } from "./client.ts";
import type { GrpcMethod } from "./connection.ts";
import { GrpcError } from "./status.ts";

const text = {
  encode: (value: string): Uint8Array => new TextEncoder().encode(value),
  decode: (bytes: Uint8Array): string => new TextDecoder().decode(bytes),
};
const read: GrpcMethod<string, string> = {
  path: "/test.Echo/Read",
  request: text,
  response: text,
  idempotent: true,
  reads: true,
};
const write: GrpcMethod<string, string> = { ...read, path: "/test.Echo/Write", idempotent: false, reads: false };

type Handler = (stream: http2.ServerHttp2Stream, headers: http2.IncomingHttpHeaders) => void;

const closers: (() => void)[] = [];
afterEach(() => {
  for (const close of closers.splice(0)) close();
});

async function listen(server: Server | http2.Http2Server): Promise<string> {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  closers.push(() => server.close());
  const { port } = server.address() as AddressInfo; // a TCP server's address is never a pipe's name
  return `http://127.0.0.1:${port}`;
}

async function serve(handler: Handler): Promise<string> {
  const server = http2.createServer();
  server.on("session", (session) => closers.push(() => session.destroy()));
  server.on("stream", (stream: http2.ServerHttp2Stream, headers) => {
    stream.on("error", () => undefined);
    handler(stream, headers);
  });
  return await listen(server);
}

const answer =
  (messages: readonly string[], status = "0", message = ""): Handler =>
  (stream) => {
    stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": status, "grpc-message": message }));
    for (const one of messages) stream.write(frameMessage(text.encode(one)));
    stream.end();
  };

const refuse =
  (status: number, message: string, more: Readonly<Record<string, string>> = {}): Handler =>
  (stream) => {
    const headers = {
      ...more,
      ":status": 200,
      "content-type": "application/grpc",
      "grpc-status": String(status),
      "grpc-message": message,
    };
    stream.respond(headers, { endStream: true });
  };

function connect(...endpoints: readonly string[]): GrpcClient {
  const client = new GrpcClient(endpoints, { timeoutMs: 9_000 });
  closers.push(() => client.close());
  return client;
}

async function failureOf(call: Promise<unknown>): Promise<GrpcError> {
  try {
    await call;
  } catch (error) {
    if (error instanceof GrpcError) return error;
    throw error;
  }
  throw new Error("the call succeeded");
}

const DEAD = "http://127.0.0.1:1";

test("a call moves on from a node that stops during the handshake", async () => {
  const settingsAndGoaway = Buffer.from("000000040000000000" + "000008070000000000" + "0000000000000000", "hex");
  const stopping = await listen(createServer((socket) => socket.on("error", () => undefined).write(settingsAndGoaway)));
  expect(await connect(stopping, await serve(answer(["hello"]))).unary(write, "x")).toBe("hello");
});

describe("one endpoint", () => {
  test("completes a unary call", async () => {
    const endpoint = await serve(answer(["hello"]));
    expect(await connect(endpoint).unary(read, "x")).toBe("hello");
  });

  test("replaces a connection before its stream ids run out, and fails no call", async () => {
    const client = connect(await serve(answer(["hello"])));
    const connects = vi.spyOn(http2, "connect");
    closers.push(() => connects.mockRestore());
    await client.unary(write, "x");
    const session = connects.mock.results[0]?.value as { setNextStreamID(id: number): void }; // not in Node's types
    session.setNextStreamID(2 ** 31 - 1_101);
    for (let round = 0; round < 30; round++) {
      const calls = Array.from({ length: 20 }, () => client.unary(write, "x"));
      expect(new Set(await Promise.all(calls))).toEqual(new Set(["hello"]));
    }
    expect(connects).toHaveBeenCalledTimes(2);
  });

  test("ends a call whose server falls silent after a GOAWAY", async () => {
    const client = connect(await serve((stream) => stream.session?.goaway(0, stream.id)));
    const connects = vi.spyOn(http2, "connect");
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"], shouldAdvanceTime: true });
    closers.push(() => connects.mockRestore(), vi.useRealTimers);
    const failure = client.unary(write, "x", { timeoutMs: 3_600_000 }).catch((error: unknown) => error);
    await vi.waitUntil(() => (connects.mock.results[0]?.value as http2.Http2Session | undefined)?.closed, 10_000);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(await failure).toMatchObject({ progress: "lost" });
  });

  test("sends the deadline with the call", async () => {
    let timeout: unknown;
    const endpoint = await serve((stream, headers) => {
      timeout = headers["grpc-timeout"];
      answer(["ok"])(stream, headers);
    });
    await connect(endpoint).unary(read, "x");
    expect(timeout).toMatch(/^\d{1,4}m$/);
  });

  test("a status is an error with its decoded message", async () => {
    const endpoint = await serve(refuse(5, "not%20found"));
    const failure = await failureOf(connect(endpoint).unary(read, "x"));
    expect([failure.code, failure.message, failure.progress]).toEqual([5, "not found", "rejected"]);
  });

  test("a closed port is not-sent", async () => {
    const failure = await failureOf(connect(DEAD).unary(write, "x"));
    expect([failure.code, failure.progress, failure.message]).toEqual([14, "not-sent", "connection refused"]);
  });

  test("a port that accepts but never responds is not-sent, within the deadline", async () => {
    const mute = createServer((socket) => void closers.push(() => socket.destroy()));
    const failure = await failureOf(connect(await listen(mute)).unary(write, "x", { timeoutMs: 150 }));
    expect([failure.code, failure.progress]).toEqual([14, "not-sent"]);
  });

  test("a port that speaks HTTP/1.1 is not-sent", async () => {
    const old = createServer((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"));
    const failure = await failureOf(connect(await listen(old)).unary(write, "x"));
    expect(failure.progress).toBe("not-sent");
  });

  test("the port for other nodes says that it is not for clients", async () => {
    const listener = await new NodeNetwork().listen("127.0.0.1:0", (connection) => connection.close(), {
      as: { cluster: "althing", nodeId: 1 },
    });
    closers.push(() => void listener.close());
    const failure = await failureOf(connect(`http://${listener.address}`).unary(read, "x", { timeoutMs: 20_000 }));
    expect([failure.progress, failure.message]).toEqual(["not-sent", PEER_PORT_TEXT]);
  });

  test("silence ends with DEADLINE_EXCEEDED", async () => {
    let calls = 0;
    const client = connect(await serve((stream, headers) => calls++ === 0 && answer(["ok"])(stream, headers)));
    await client.unary(read, "x"); // a deadline that passes while connecting would be not-sent
    const failure = await failureOf(client.unary(write, "x", { timeoutMs: 100 }));
    expect([failure.code, failure.progress]).toEqual([grpcCode.deadlineExceeded, "lost"]);
  });

  test("an HTTP error and a foreign content type count as rejected", async () => {
    const missing = await serve((stream) => stream.respond({ ":status": 404 }, { endStream: true }));
    expect((await failureOf(connect(missing).unary(read, "x"))).code).toBe(grpcCode.unimplemented);
    const page = await serve((stream) => {
      stream.respond({ ":status": 200, "content-type": "text/html" });
      stream.end("<p>");
    });
    expect((await failureOf(connect(page).unary(read, "x"))).message).toContain("does not speak gRPC");
  });

  test("a response that breaks off inside a message or before its status is lost", async () => {
    const cut = await serve((stream) => {
      stream.respond({ ":status": 200, "content-type": "application/grpc" });
      stream.write(Buffer.from([0, 0, 0, 0, 9, 1]));
      setTimeout(() => stream.close(http2.constants.NGHTTP2_INTERNAL_ERROR), 10);
    });
    expect((await failureOf(connect(cut).unary(write, "x"))).progress).toBe("lost");
    const noStatus = await serve((stream) => {
      stream.respond({ ":status": 200, "content-type": "application/grpc" });
      stream.end(frameMessage(text.encode("x")));
    });
    expect((await failureOf(connect(noStatus).stream(write).then(collect))).progress).toBe("lost");
  });

  test("a rejected stream is not-sent", async () => {
    const endpoint = await serve((stream) => stream.close(http2.constants.NGHTTP2_REFUSED_STREAM));
    expect((await failureOf(connect(endpoint).unary(write, "x"))).progress).toBe("not-sent");
  });

  test("status 0 without a message is an error", async () => {
    const endpoint = await serve(answer([]));
    expect((await failureOf(connect(endpoint).unary(read, "x"))).code).toBe(grpcCode.internal);
  });
});

describe("a stream", () => {
  test("delivers every message before its end, even to a slow consumer", async () => {
    const sent = Array.from({ length: 500 }, (_, i) => `message ${i}`);
    const endpoint = await serve(answer(sent));
    const stream = await connect(endpoint).stream(read);
    const found: string[] = [];
    for await (const message of stream) {
      if (found.length % 100 === 0) await new Promise((resolve) => setTimeout(resolve, 5));
      found.push(message);
    }
    expect(found).toEqual(sent);
  });

  test("the status comes after the messages before it", async () => {
    const endpoint = await serve(answer(["a", "b"], "9", "enough"));
    const found: string[] = [];
    const failure = await failureOf(
      connect(endpoint)
        .stream(read)
        .then(async (stream) => {
          for await (const message of stream) found.push(message);
        }),
    );
    expect(found).toEqual(["a", "b"]);
    expect([failure.code, failure.message]).toEqual([9, "enough"]);
  });

  test("leaving the loop and aborting both end the call at the server", async () => {
    let closed = 0;
    const endpoint = await serve((stream) => {
      stream.on("close", () => closed++);
      stream.respond({ ":status": 200, "content-type": "application/grpc" });
      stream.write(frameMessage(text.encode("first")));
    });
    for await (const message of await connect(endpoint).stream(read)) {
      expect(message).toBe("first");
      break;
    }
    const stop = new AbortController();
    const stream = await connect(endpoint).stream(read, { signal: stop.signal });
    const messages = [];
    for await (const message of stream) {
      messages.push(message);
      setImmediate(() => stop.abort()); // while the loop waits for the next one
    }
    expect(messages).toEqual(["first"]);
    await expect.poll(() => closed).toBe(2);
  });
});

describe("several endpoints", () => {
  test("a dead endpoint is skipped, and the one that responded stays the first choice", async () => {
    let calls = 0;
    const endpoint = await serve((stream, headers) => {
      calls++;
      answer(["ok"])(stream, headers);
    });
    const client = connect(DEAD, endpoint);
    await client.unary(write, "x");
    await client.unary(write, "y");
    expect(calls).toBe(2);
    expect(client.endpoint).toBe(endpoint);
  });

  test("grpc-client/no-unsafe-retry: a write that may have happened is not sent again, a read is", async () => {
    let writes = 0;
    const breaks = await serve((stream) => {
      writes++;
      stream.respond({ ":status": 200, "content-type": "application/grpc" });
      setTimeout(() => stream.close(http2.constants.NGHTTP2_INTERNAL_ERROR), 5);
    });
    let answered = 0;
    const good = await serve((stream, headers) => {
      answered++;
      answer(["ok"])(stream, headers);
    });
    const failure = await failureOf(connect(breaks, good).unary(write, "x"));
    expect([failure.progress, writes, answered]).toEqual(["lost", 1, 0]);
    expect(await connect(breaks, good).unary(read, "x")).toBe("ok");
    expect([writes, answered]).toEqual([2, 1]);
  });

  test("grpc-client/no-unsafe-retry: after a rejection a write is sent to another endpoint only if the rejection says that nothing was done", async () => {
    const leaderless = await serve(refuse(14, "etcdserver: no leader"));
    const timedOut = await serve(refuse(14, "etcdserver: request timed out"));
    const good = await serve(answer(["ok"]));
    expect(await connect(leaderless, good).unary(write, "x")).toBe("ok");
    const client = connect(timedOut, good);
    expect((await failureOf(client.unary(write, "x"))).message).toBe("etcdserver: request timed out");
    expect(await client.unary(write, "x"), "the next call uses another endpoint").toBe("ok");
  });

  test("grpc-client/unknown-stays-unknown: a retry that was not executed does not hide an earlier attempt", async () => {
    const idempotent = { ...write, idempotent: true };
    const thenRemoved = (first: Handler): Promise<string> => {
      const handlers = [first];
      return serve((...call) => (handlers.pop() ?? refuse(14, REMOVED_TEXT))(...call));
    };
    const breaks: Handler = (stream) => stream.close(http2.constants.NGHTTP2_INTERNAL_ERROR);
    for (const first of [breaks, refuse(14, "etcdserver: request timed out")]) {
      const endpoint = await thenRemoved(first);
      const failure = await failureOf(connect(endpoint, DEAD).unary(idempotent, "x"));
      expect(failure).toMatchObject({ progress: "lost", endpoint, message: expect.stringContaining("a retry at") });
    }
    const leaderless = await thenRemoved(refuse(14, "etcdserver: no leader"));
    expect((await failureOf(connect(leaderless).unary(idempotent, "x"))).message).toBe(REMOVED_TEXT);
  });

  test("a removed node is called once, then the others", async () => {
    let asked = 0;
    const removed = await serve((stream, headers) => {
      asked++;
      refuse(14, REMOVED_TEXT)(stream, headers);
    });
    expect((await failureOf(connect(removed).unary(write, "x"))).message).toBe(REMOVED_TEXT);
    expect(asked).toBe(1);
    expect(await connect(removed, await serve(answer(["ok"]))).unary(write, "x")).toBe("ok");
  });

  test("a failure says whether the call was only a read", async () => {
    const client = connect(await serve(refuse(14, "etcdserver: request timed out")));
    expect((await failureOf(client.unary(read, "x"))).ofRead).toBe(true);
    expect((await failureOf(client.unary(write, "x"))).ofRead).toBe(false);
  });

  test("grpc-client/one-deadline: a cluster without a leader is called until the deadline, then its own error is reported", async () => {
    let asked = 0;
    const leaderless = await serve((stream, headers) => {
      asked++;
      refuse(14, "etcdserver: no leader")(stream, headers);
    });
    const now = performance.now.bind(performance);
    using _ = vi.spyOn(performance, "now").mockImplementation(() => now() + asked * 20_000); // each call takes 20 s
    const failure = await failureOf(connect(DEAD, leaderless).unary(write, "x", { timeoutMs: 60_000 }));
    expect([failure.message, asked]).toEqual(["etcdserver: no leader", 3]);
  });

  test("a read that times out after a rejection reports the rejection, and a write reports the timeout", async () => {
    const leaderless = await serve(refuse(14, "etcdserver: no leader"));
    const late = await serve(refuse(4, "deadline exceeded"));
    const call = (method: typeof read) =>
      failureOf(connect(leaderless, late).unary(method, "x", { timeoutMs: 60_000 }));
    expect((await call(read)).message).toBe("etcdserver: no leader");
    expect((await call(write)).code).toBe(grpcCode.deadlineExceeded);
  });

  test("a node that names the cause is called once, and its words are reported, not those of dead endpoints", async () => {
    let asked = 0;
    const alone = await serve((stream, headers) => {
      asked++;
      refuse(14, "etcdserver: no leader", { "althing-detail": "no majority: node 2 is unreachable" })(stream, headers);
    });
    const failure = await failureOf(connect(alone, DEAD).unary(write, "x", { timeoutMs: 60_000 }));
    expect(failure).toMatchObject({ message: "etcdserver: no leader", detail: "no majority: node 2 is unreachable" });
    expect(asked).toBe(1);
  });
});

async function collect(stream: AsyncIterable<string>): Promise<readonly string[]> {
  const found: string[] = [];
  for await (const message of stream) found.push(message);
  return found;
}

test("concurrent first calls share one connection, so close() closes all of them", async () => {
  const sessions = new Set<unknown>();
  const client = connect(
    await serve((stream, headers) => {
      sessions.add(stream.session);
      answer(["ok"])(stream, headers);
    }),
  );
  await Promise.all([1, 2, 3].map(() => client.unary(read, "x", { timeoutMs: 10_000 })));
  expect(sessions.size).toBe(1);
});

test("receives a response while more than 10 MB of requests wait to be sent", async () => {
  const arrived = Promise.withResolvers<void>();
  const endpoint = await serve((stream, headers) =>
    headers[":path"] === write.path ? arrived.resolve() : answer(["hello"])(stream, headers),
  );
  const client = connect(endpoint);
  const options = { timeoutMs: Number.POSITIVE_INFINITY };
  client.unary(write, "x".repeat(12_000_000), options).catch(() => undefined); // the server never reads it
  await arrived.promise;
  expect(await client.unary(read, "", options)).toBe("hello");
});

test("a call tries every endpoint, although a concurrent call has changed the preferred one", async () => {
  const held = Promise.withResolvers<() => void>();
  let calls = 0;
  const isolated = await serve((stream, headers) => {
    const reject = (): void => refuse(14, "etcdserver: no leader", { "althing-detail": "isolated" })(stream, headers);
    if (++calls === 1) held.resolve(reject);
    else reject();
  });
  const client = connect(isolated, await serve(answer(["ok"])));
  const slow = client.unary(write, "x");
  const reject = await held.promise;
  expect(await client.unary(read, "x")).toBe("ok");
  reject();
  expect(await slow).toBe("ok");
});

test("a call that waits for the connection attempt of another call keeps its own deadline and signal", async () => {
  const client = connect(await listen(createServer((socket) => void closers.push(() => socket.destroy()))));
  const patient = failureOf(client.unary(read, "x")).then(() => "the first call has failed earlier");
  const stop = new AbortController();
  const waiting = [{ timeoutMs: 20 }, { signal: stop.signal }].map((options) =>
    failureOf(client.unary(write, "x", options)),
  );
  stop.abort();
  expect(await Promise.race([Promise.all(waiting), patient])).toMatchObject([
    { progress: "not-sent", message: expect.stringContaining("no response within") },
    { progress: "not-sent", message: "cancelled" },
  ]);
});
