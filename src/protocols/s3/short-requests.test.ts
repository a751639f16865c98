// @slow
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { Duplex } from "node:stream";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { S3Rig } from "../testing/s3-rig.ts";
import { readShortRequest, SHORT_REQUEST_BYTES_MAX } from "./short-request.ts";
import { ShortRequests } from "./short-requests.ts";

const request = (...lines: readonly string[]): Buffer => Buffer.from(`${lines.join("\r\n")}\r\n\r\n`, "latin1");
const GET = "GET /photos/a?x=1 HTTP/1.1";
const HOST = "Host: localhost";

describe("readShortRequest()", () => {
  test("takes one request, and leaves what is behind it", () => {
    const first = Buffer.concat([
      request("PUT /photos/a HTTP/1.1", HOST, "Content-Length: 3", "X-Odd:  a b\t "),
      Buffer.from("abc"),
    ]);
    const read = readShortRequest(Buffer.concat([first, request(GET, HOST)]));
    expect(read).toMatchObject({ method: "PUT", url: "/photos/a", byteCount: first.length });
    if (typeof read === "string") throw new Error(read);
    expect(read.headers).toEqual({ host: "localhost", "content-length": "3", "x-odd": "a b" });
    expect(String(read.body)).toBe("abc");
  });

  test("waits for all bytes, wherever the request is cut", () => {
    const whole = Buffer.concat([request("PUT /photos/a HTTP/1.1", HOST, "Content-Length: 3"), Buffer.from("abc")]);
    for (let length = 0; length < whole.length; length++)
      expect(readShortRequest(whole.subarray(0, length))).toBe("incomplete");
    expect(readShortRequest(Buffer.alloc(SHORT_REQUEST_BYTES_MAX, "a"))).toBe("other");
  });

  test("reads much white space in one pass", () => {
    const spaces = " ".repeat(16_000);
    for (let i = 0; i < 50; i++) {
      // with a step back for each space these take minutes
      expect(readShortRequest(request(GET, HOST, `X-Odd: a${spaces}b `))).toMatchObject({
        headers: { "x-odd": `a${spaces}b` },
      });
      expect(readShortRequest(request(GET, HOST, `X-Odd:${spaces}\0`))).toBe("other");
    }
    expect(readShortRequest(request(GET, HOST, `X-Odd:${spaces}`))).toMatchObject({ headers: { "x-odd": "" } });
  });

  test("short-request/unambiguous: leaves to `node:http` what another parser could read differently", () => {
    const odd: readonly (readonly string[])[] = [
      [GET],
      [GET, HOST, HOST],
      [GET, HOST, "Content-Length: 3", "Content-Length: 3"],
      [GET, HOST, "Content-Length: 3", "content-length: 4"],
      [GET, HOST, "Content-Length: +3"],
      [GET, HOST, "Content-Length: 3, 3"],
      [GET, HOST, "Content-Length: 0x3"],
      [GET, HOST, "Content-Length:"],
      [GET, HOST, "Content-Length: 16385"],
      [GET, HOST, "Transfer-Encoding: chunked"],
      [GET, HOST, "Content-Length: 3", "Transfer-Encoding: identity"],
      [GET, HOST, "Content-Length : 3"],
      [GET, HOST, " Content-Length: 3"],
      [GET, HOST, "X-Folded: a", " b"],
      [GET, HOST, "X-Nul: a\0b"],
      [GET, HOST, "X-Line: a\nContent-Length: 3"],
      [GET, HOST, "X-Return: a\rContent-Length: 3"],
      [GET, HOST, "no colon"],
      [GET, HOST, "constructor: a"],
      [GET, HOST, "Expect: 100-continue"],
      [GET, HOST, "Connection: close"],
      [GET, HOST, "Connection: Upgrade", "Upgrade: websocket"],
      ["GET /photos/a HTTP/1.0", HOST],
      ["GET  /photos/a HTTP/1.1", HOST],
      ["GET http://localhost/photos/a HTTP/1.1", HOST],
      ["get /photos/a HTTP/1.1", HOST],
      ["OPTIONS /photos/a HTTP/1.1", HOST],
      ["", GET, HOST],
    ];
    for (const lines of odd) expect([lines, readShortRequest(request(...lines))]).toEqual([lines, "other"]);
  });
});

describe("connections of short requests", () => {
  let rig: S3Rig;
  beforeAll(async () => {
    rig = await S3Rig.open({ hasUsers: false });
    await rig.store.createBucket("photos", { owner: "" });
  });
  afterAll(async () => await rig.close());

  /** Everything that comes until the server closes, or until `isWhole` is content. */
  async function talk(
    say: (socket: Socket) => Promise<void> | void,
    isWhole: (text: string) => boolean = () => false,
  ): Promise<string> {
    const [host = "", port] = rig.server.address.split(":");
    const socket = connect({ host, port: Number(port), allowHalfOpen: true });
    let text = "";
    const ended = new Promise<void>((resolve, reject) => {
      socket.on("data", (bytes: Buffer) => {
        text += bytes.toString("latin1");
        if (isWhole(text)) resolve();
      });
      socket.once("end", resolve).once("error", reject);
    });
    await say(socket);
    await ended;
    socket.destroy();
    return text;
  }
  const put = (key: string, body: string): Buffer =>
    Buffer.concat([request(`PUT /photos/${key} HTTP/1.1`, HOST, `Content-Length: ${body.length}`), Buffer.from(body)]);
  const get = (key: string, ...more: readonly string[]): Buffer =>
    request(`GET /photos/${key} HTTP/1.1`, HOST, ...more);
  const statuses = (text: string): readonly string[] =>
    [...text.matchAll(/HTTP\/1\.1 (\d+)/g)].map(([, status = ""]) => status);

  test("short-request/in-order: responds to pipelined requests in their order, also after the client has ended its side", async () => {
    const text = await talk((socket) => {
      socket.end(Buffer.concat([put("a", "first"), get("a"), put("a", "second"), get("a"), get("none")]));
    });
    expect(statuses(text)).toEqual(["200", "200", "200", "200", "404"]);
    expect(text.indexOf("first")).toBeGreaterThan(0);
    expect(text.indexOf("second")).toBeGreaterThan(text.indexOf("first"));
  });

  test("short-request/clean-handover: `node:http` gets the connection with everything that was not served", async () => {
    const upload = "x".repeat(20_000);
    const chunked = Buffer.from(
      `PUT /photos/d HTTP/1.1\r\n${HOST}\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n`,
    );
    const text = await talk((socket) => {
      const livez = request("GET /livez HTTP/1.1", HOST);
      socket.write(Buffer.concat([put("b", "small"), put("c", upload), chunked, livez, get("b", "Connection: close")]));
    });
    expect(statuses(text)).toEqual(["200", "200", "200", "200", "200"]);
    expect(text.endsWith("\r\n\r\nsmall")).toBe(true);
  });

  test("short-request/clean-handover: also a request that takes long to arrive", async () => {
    const whole = put("slow", "abc");
    const text = await talk(
      async (socket) => {
        socket.write(Buffer.concat([get("none"), whole.subarray(0, 20)]));
        await new Promise((resolve) => setTimeout(resolve, 700));
        socket.write(whole.subarray(20));
      },
      (text) => statuses(text).length === 2,
    );
    expect(statuses(text)).toEqual(["404", "200"]);
  });

  test("short-request/bounded-input: reads on when a client sends more than may wait", async () => {
    const count = 300;
    const body = "y".repeat(1_000);
    const text = await talk(
      (socket) => {
        for (let i = 0; i < count; i++) socket.write(put(`many/${i % 7}`, body));
      },
      (text) => statuses(text).length === count,
    );
    expect(new Set(statuses(text))).toEqual(new Set(["200"]));
  });

  test("a response without a body has none, and says how long the object is", async () => {
    const text = await talk((socket) => {
      const head = request("HEAD /photos/h HTTP/1.1", HOST);
      socket.end(Buffer.concat([put("h", "12345"), head, request("DELETE /photos/h HTTP/1.1", HOST), head]));
    });
    expect(statuses(text)).toEqual(["200", "200", "204", "404"]);
    expect(text).toContain("content-length: 5\r\n");
    expect(text).not.toContain("12345");
    expect(text.slice(text.indexOf("204"), text.indexOf("404"))).not.toContain("content-length");
  });
});

test("short-request/backpressure: serves no further requests of a client that does not read", async () => {
  let answers = 0;
  const body = "z".repeat(200_000);
  const requests = new ShortRequests({
    observer: { observe: () => undefined },
    accepts: () => true,
    handle: () => {
      answers++;
      return Promise.resolve({ status: 200, body, id: "1", isTimedOut: false });
    },
    handOff: (socket) => socket.destroy(),
    idleMs: 60_000,
  });
  const server = createServer((socket) => requests.take(socket)).listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1"); // it listens on a port
  const count = 200;
  client.pause().write(Buffer.concat(Array.from({ length: count }, () => request(GET, HOST))));
  await expect.poll(() => answers).toBeGreaterThan(0);
  let before = -1;
  while (answers !== before) {
    before = answers;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  expect(answers).toBeLessThan(count); // the rest waits: 40 MB are more than the system keeps for a connection
  let bytes = 0;
  client.on("data", (part: Buffer) => {
    bytes += part.length;
  });
  client.resume();
  await expect.poll(() => bytes, { timeout: 20_000 }).toBeGreaterThan(count * body.length);
  expect(answers).toBe(count);
  client.destroy();
  server.close();
});

test("a connection is not idle while a request arrives, or while the client still reads a response", async () => {
  const requests = new ShortRequests({
    observer: { observe: () => undefined },
    accepts: () => true,
    handle: () => Promise.resolve({ status: 200, body: "short", id: "1", isTimedOut: false }),
    handOff: () => undefined,
    idleMs: 60_000,
  });
  let onWritten: (() => void) | undefined;
  const open = (): Duplex => {
    const socket = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => void (onWritten = done) });
    requests.take(Object.assign(socket, { setTimeout: () => undefined }) as unknown as Socket);
    return socket;
  };
  const closeIfIdle = (socket: Duplex): boolean => requests.closeIfIdle(socket as Socket);
  const arriving = open();
  arriving.push(request(GET, HOST).subarray(0, 20));
  await new Promise((resolve) => setImmediate(resolve));
  expect(closeIfIdle(arriving)).toBe(false);

  const slow = open();
  slow.push(request(GET, HOST));
  await expect.poll(() => onWritten).toBeDefined();
  await new Promise((resolve) => setImmediate(resolve));
  expect(closeIfIdle(slow)).toBe(false); // the response has left us, and waits in the socket
  onWritten?.();
  await expect.poll(() => closeIfIdle(slow)).toBe(true);
  arriving.destroy();
});

test("short-request/free-after-write: a small response that waits in its socket is not overwritten by the next one", async () => {
  const requests = new ShortRequests({
    observer: { observe: () => undefined },
    accepts: () => true,
    handle: ({ url }) => Promise.resolve({ status: 200, body: url, id: "1", isTimedOut: false }),
    handOff: () => undefined,
    idleMs: 60_000,
  });
  const waiting: Buffer[] = [];
  for (const path of ["/a", "/b", "/c"]) {
    const socket = new Duplex({ read: () => undefined, write: (bytes: Buffer) => void waiting.push(bytes) });
    requests.take(Object.assign(socket, { setTimeout: () => undefined }) as unknown as Socket);
    socket.push(request(`GET ${path} HTTP/1.1`, HOST));
  }
  await expect.poll(() => waiting.map((bytes) => bytes.toString().slice(-2))).toEqual(["/a", "/b", "/c"]);
});

test("short-request/free-after-write: releases the memory of a long response when the socket has taken it, and not before", async () => {
  const partBytes = 1_000_000;
  const count = 20;
  let reused = 0;
  const requests = new ShortRequests({
    observer: { observe: () => undefined },
    accepts: () => true,
    handle: () => {
      const free: Uint8Array[] = [];
      const parts = async function* (): AsyncGenerator<Uint8Array> {
        for (let i = 0; i < count; i++) {
          const old = free.pop();
          if (old !== undefined) reused++;
          yield (old ?? new Uint8Array(partBytes)).fill(i + 1);
        }
      };
      const sent = (part: Uint8Array): void => void free.push(part.fill(0));
      return Promise.resolve({
        status: 200,
        body: { byteCount: count * partBytes, parts: parts(), sent },
        id: "1",
        isTimedOut: false,
      });
    },
    handOff: (socket) => socket.destroy(),
    idleMs: 60_000,
  });
  const server = createServer((socket) => requests.take(socket)).listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1"); // it listens on a port
  client.pause().write(request(GET, HOST));
  await new Promise((resolve) => setTimeout(resolve, 100)); // the socket is full, and has a part of some piece
  const received: Buffer[] = [];
  let bytes = 0;
  client.on("data", (part: Buffer) => {
    received.push(part);
    bytes += part.length;
  });
  client.resume();
  await expect.poll(() => bytes, { timeout: 20_000 }).toBeGreaterThan(count * partBytes);
  const body = Buffer.concat(received).subarray(-count * partBytes);
  for (let i = 0; i < count; i++) {
    const part = body.subarray(i * partBytes, (i + 1) * partBytes);
    expect([i, part.equals(Buffer.alloc(partBytes, i + 1))]).toEqual([i, true]);
  }
  expect(reused).toBeGreaterThan(count / 2);
  client.destroy();
  server.close();
});
