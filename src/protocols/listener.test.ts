/** The listener over real sockets: every first byte, slow and silent clients, rejections, limits. */
// @slow

import { connect, type Socket } from "node:net";
import { afterEach, describe, expect, it } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { Ledger, userAccount } from "../base/ledger.ts";
import { NodeClock } from "../host/node-clock.ts";
import type { ObservedEvent } from "../ports/observer.ts";
import { chargeConnection } from "./client-connections.ts";
import { Listener, type ListenerOptions } from "./listener.ts";
import { usedBytes } from "./testing/used-bytes.ts";

const observed: ObservedEvent[] = [];
const taken: { readonly protocol: string; readonly socket: Socket }[] = [];
const clients: Socket[] = [];
let listener: Listener;

async function open(options: Partial<ListenerOptions> = {}): Promise<void> {
  observed.length = 0;
  taken.length = 0;
  listener = await Listener.open({
    address: "127.0.0.1:0",
    connectionsMax: 1_000,
    ledger: new Ledger(new NodeClock()),
    observer: { observe: (event) => observed.push(event) },
    detectionMs: 60_000,
    http1: (socket) => taken.push({ protocol: "http1", socket }),
    http2: (socket) => taken.push({ protocol: "http2", socket }),
    ...options,
  });
}

interface Conversation {
  readonly received: Buffer;
  readonly ms: number;
}

function dial(): Socket {
  const socket = connect(Number(listener.address.split(":")[1]), "127.0.0.1");
  socket.on("error", () => undefined);
  clients.push(socket);
  return socket;
}

/** Sends the pieces one after the other, and waits until the server closes the connection. */
async function converse(...pieces: readonly Uint8Array[]): Promise<Conversation> {
  const socket = dial();
  const started = performance.now();
  const chunks: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => chunks.push(chunk));
  const closed = new Promise<void>((resolve) => socket.once("close", () => resolve()));
  for (const piece of pieces) {
    socket.write(piece);
    await new Promise((resolve) => setTimeout(resolve, 3));
  }
  await closed;
  return { received: Buffer.concat(chunks), ms: performance.now() - started };
}

afterEach(async () => {
  for (const client of clients.splice(0)) client.destroy();
  await listener.close();
});

const startup = (): Buffer => {
  const body = Buffer.from("\0\0\0\0\0\x03\0\0user\0me\0\0", "latin1");
  body.writeUInt32BE(body.length, 0);
  return body;
};
const request = (code: number): Buffer => {
  const body = Buffer.alloc(8);
  body.writeUInt32BE(8, 0);
  body.writeUInt32BE(code, 4);
  return body;
};

describe("Listener", () => {
  it("listener/input-first: serves the connections that were established before the port closes", async () => {
    await open({ detectionMs: 60_000 });
    for (let i = 0; i < 20; i++) dial();
    await new Promise((resolve) => process.nextTick(resolve)); // they connect, and the event loop has not polled
    await listener.stopListening();
    expect(listener.connections).toBe(20);
    await listener.closeQuiet();
    await listener.closeQuiet();
    for (const client of clients) client.write("GET / HTTP/1.1\r\n");
    await expect.poll(() => taken.length).toBe(20);
  });

  it("listener/input-first: a connection with unread data is not quiet", async () => {
    let closed = 0;
    await open({ detectionMs: 60_000, http1: (socket) => socket.resume(), closeIfIdle: () => ++closed > 0 });
    const client = dial().setNoDelay();
    client.write("GET / HTTP/1.1\r\n");
    await expect.poll(() => listener.bytes.received).toBeGreaterThan(0);
    await listener.closeQuiet();
    client.write("host: a\r\n");
    await listener.closeQuiet();
    expect(closed).toBe(0);
    await listener.closeQuiet();
    expect(closed).toBe(1);
  });

  it("listener/detection-timeout: handles every possible first byte in time", async () => {
    await open({ detectionMs: 2_000 });
    const bytes = Array.from({ length: 256 }, (_, byte) => byte);
    const results = await Promise.all(bytes.map((byte) => converse(Uint8Array.of(byte))));
    for (const [byte, { received, ms }] of results.entries()) {
      expect(ms, `first byte ${byte}`).toBeLessThan(30_000);
      if (byte === 0x16) expect([...received]).toEqual([0x15, 3, 3, 0, 2, 2, 40]);
      else expect(received.length, `first byte ${byte}`).toBe(0);
    }
    expect(taken).toEqual([]);
    await expect.poll(() => listener.connections).toBe(0);
  });

  it("hands a connection to its server with all bytes that were read for detection", async () => {
    await open();
    const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    for (const [text, protocol] of [
      ["POST /v3/kv/put HTTP/1.1\r\n", "http1"],
      [preface, "http2"],
    ] as const) {
      const socket = dial();
      for (const piece of [text.slice(0, 2), text.slice(2, 4), `${text.slice(4)}rest`]) {
        socket.write(piece);
        await new Promise((resolve) => setTimeout(resolve, 5));
      }
      await expect.poll(() => taken.some((one) => one.protocol === protocol)).toBe(true);
      const server = taken.find((one) => one.protocol === protocol)?.socket as Socket;
      let got = "";
      server.on("data", (chunk: Buffer) => (got += chunk.toString("latin1")));
      await expect.poll(() => got.length >= text.length + 4).toBe(true);
      socket.write("!");
      await expect.poll(() => got.endsWith("!")).toBe(true);
      expect(got).toBe(`${text}rest!`);
    }
  });

  it("does not close a connection after its server has it", async () => {
    await open({ detectionMs: 1_000 });
    const socket = dial();
    socket.write("GET / ");
    await expect.poll(() => taken.length).toBe(1);
    await converse(); // a later connection has timed out
    expect(socket.destroyed).toBe(false);
  });

  it("listener/detection-timeout: closes connections that send nothing, or stop in the middle", async () => {
    await open({ detectionMs: 60 });
    for (const pieces of [[], ["P"], ["PRI * HTTP/2.0\r\n"], ["GE", "T"]]) {
      const { ms, received } = await converse(...pieces.map((one) => Buffer.from(one)));
      expect(ms).toBeGreaterThan(50);
      expect(ms).toBeLessThan(30_000);
      expect(received.length).toBe(0);
    }
    expect(observed.filter((one) => one.type === "client-protocol-unknown")).toHaveLength(4);
  });

  it("rejects PostgreSQL clients in their protocol, also if they request encryption first", async () => {
    await open();
    const plain = await converse(startup());
    expect(plain.received[0]).toBe(0x45);
    expect(plain.received.readUInt32BE(1)).toBe(plain.received.length - 1);
    expect(plain.received.toString("latin1")).toContain("SFATAL\0VFATAL\0C0A000\0M");

    const polite = await converse(request(80_877_104), request(80_877_103), startup());
    expect(polite.received.toString("latin1").slice(0, 3)).toBe("NNE");

    const cut = startup();
    const slow = await converse(cut.subarray(0, 3), cut.subarray(3, 9), cut.subarray(9));
    expect(slow.received.equals(plain.received)).toBe(true);
  });

  it("closes a PostgreSQL connection that cancels, has a wrong length, or requests encryption repeatedly", async () => {
    await open();
    expect((await converse(Buffer.concat([request(80_877_102), Buffer.alloc(8)]))).received.length).toBe(0);
    expect((await converse(Buffer.from([0, 255, 255, 255, 0, 3, 0, 0]))).received.length).toBe(0);
    const many = await converse(Buffer.concat(Array.from({ length: 1_000 }, () => request(80_877_103))));
    expect(many.received.length).toBeLessThanOrEqual(3);
  });

  it("closes a connection over the limit immediately if users keep all others busy, and accepts again below it", async () => {
    await open({ connectionsMax: 2 });
    const held = [dial(), dial()];
    for (const socket of held) socket.write("GET / ");
    await expect.poll(() => taken.length).toBe(2);
    for (const { socket } of taken) chargeConnection(socket, userAccount("ada"));
    expect((await converse()).received.length).toBe(0);
    expect(observed).toMatchObject([{ type: "client-connection-rejected", limit: "connectionsMax" }]);
    expect(held.map((socket) => socket.destroyed)).toEqual([false, false]);
    taken[0]?.socket.destroy();
    await expect.poll(() => listener.connections).toBe(1);
    dial().write("GET / ");
    await expect.poll(() => taken.length).toBe(3);
  });

  it("listener/cheap-until-detected: keeps no memory of a thousand rejected connections", async () => {
    await open({ detectionMs: 100 });
    const round = async (): Promise<void> => {
      await Promise.all(Array.from({ length: 100 }, (_, i) => converse(Buffer.alloc(1_000, (i % 200) + 40))));
    };
    await round();
    const before = await usedBytes();
    for (let i = 0; i < 10; i++) await round();
    await expect.poll(() => listener.connections).toBe(0);
    expect((await usedBytes()) - before).toBeLessThan(10_000_000);
  });

  it("leaves no listener on a connection that outlasts a drain", async () => {
    const { promise, resolve } = Promise.withResolvers<Socket>();
    await open({ http1: resolve });
    dial().write("GET / HTTP/1.1\r\n");
    const socket = await promise;
    const before = socket.listenerCount("close");
    await listener.drain(0);
    expect(socket.listenerCount("close")).toBe(before);
  });

  it("names the cause and the next step when the port is taken", async () => {
    await open();
    const again = Listener.open({
      address: listener.address,
      connectionsMax: 1,
      ledger: new Ledger(new NodeClock()),
      observer: { observe: () => undefined },
      http1: () => undefined,
      http2: () => undefined,
    });
    await expect(again).rejects.toMatchObject({
      code: "ADDRESS_IN_USE",
      message: `Cannot listen on ${listener.address}: another program uses the port; stop it or choose another port`,
    });
  });

  it("rejects text that is not an address", async () => {
    await open();
    for (const address of ["7400", "localhost", ":7400", "::1:7400", "127.0.0.1:70000", "a b:1x"]) {
      await expect(
        Listener.open({
          address,
          connectionsMax: 1,
          ledger: new Ledger(new NodeClock()),
          observer: { observe: () => undefined },
          http1: () => undefined,
          http2: () => undefined,
        }),
      ).rejects.toThrow(AlthingError);
    }
  });
});
