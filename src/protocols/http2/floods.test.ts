/**
 * Clients that attack the server with little effort: each one is disconnected, or uses only limited memory, and others
 * are served meanwhile.
 * Source  CVE-2019-9511 to -9518, CVE-2023-44487, CVE-2024-27316, CVE-2025-8671; RFC 9113 section 10.5.
 */
// @slow
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { blockBytes, frameBytes, Http2Peer, settingsBytes, uint32Bytes } from "../testing/http2-peer.ts";
import { Http2Rig } from "../testing/http2-rig.ts";
import { usedBytes } from "../testing/used-bytes.ts";
import { ErrorCode, Flag, FrameType, Setting } from "./frame.ts";

const T = FrameType;
const HEAD = Flag.endHeaders;
const LAST = Flag.endHeaders | Flag.endStream;
const HUGE = 0x7fff_ffff;
const MIB = 1024 * 1024;

function head(path: string): Buffer {
  return blockBytes([
    [":method", "POST"],
    [":scheme", "http"],
    [":path", path],
  ]);
}

const headers = (id: number, path: string, flags: number): Buffer => frameBytes(T.headers, flags, id, head(path));
const reset = (id: number): Buffer => frameBytes(T.reset, 0, id, uint32Bytes(ErrorCode.cancel));
const increaseWindow = (id: number, bytes: number): Buffer => frameBytes(T.windowUpdate, 0, id, uint32Bytes(bytes));

let rig: Http2Rig;
let peers: Http2Peer[];
let bystander: Http2Peer;
let bystanderId: number;

beforeEach(async () => {
  peers = [];
  rig = await Http2Rig.open();
  bystander = await open();
  bystanderId = -1;
});

afterEach(async () => {
  for (const peer of peers) peer.destroy();
  await rig.close();
});

async function open(settings: readonly (readonly [number, number])[] = []): Promise<Http2Peer> {
  const peer = await Http2Peer.open(rig.port, settings);
  peers.push(peer);
  return peer;
}

/** Another client's call still gets its response. */
async function othersAreServed(): Promise<void> {
  bystanderId += 2;
  const id = bystanderId;
  bystander.send(headers(id, "/whole", HEAD), frameBytes(T.data, Flag.endStream, id, Buffer.from("hello")));
  await bystander.until(() => bystander.of(id, T.headers).length === 2, "the response to another client");
  expect(bystander.body(id).toString()).toBe("hello");
}

async function endsCalmly(peer: Http2Peer): Promise<void> {
  expect(await peer.goaway()).toBe(ErrorCode.enhanceYourCalm);
  await othersAreServed();
  expect(rig.openStreams).toBe(0);
}

describe("a client that floods", () => {
  it.each([
    ["pings", frameBytes(T.ping, 0, 0, new Uint8Array(8))],
    ["settings", settingsBytes([])],
    ["priorities", frameBytes(T.priority, 0, 1, [0, 0, 0, 0, 1])],
    ["unknown frames", frameBytes(0xcc, 0, 0, [1])],
    ["GOAWAY frames", frameBytes(T.goaway, 0, 0, new Uint8Array(8))],
  ])("with %s is disconnected", async (_, bytes) => {
    const peer = await open();
    for (let i = 0; i < 20; i++) peer.send(...Array.from({ length: 50 }, () => bytes));
    await endsCalmly(peer);
  });

  it("with empty DATA frames is disconnected", async () => {
    const peer = await open();
    peer.send(headers(1, "/hold", HEAD), ...Array.from({ length: 200 }, () => frameBytes(T.data, 0, 1)));
    await endsCalmly(peer);
  });

  it("with CONTINUATION frames is disconnected: empty ones, small ones, full ones", async () => {
    for (const [count, bytes] of [
      [200, 0],
      [70_000, 1],
      [10, 16_000],
    ] as const) {
      const peer = await open();
      const piece = frameBytes(T.continuation, 0, 1, new Uint8Array(bytes));
      peer.send(frameBytes(T.headers, 0, 1, head("/hold")), ...Array.from({ length: count }, () => piece));
      await endsCalmly(peer);
    }
  });

  it("with streams that it resets immediately is disconnected (rapid reset)", async () => {
    const peer = await open();
    const frames = Array.from({ length: 1_200 }, (_, i) => [headers(i * 2 + 1, "/hold", HEAD), reset(i * 2 + 1)]);
    peer.send(...frames.flat());
    await endsCalmly(peer);
    expect(rig.served.filter((one) => one.head.path === "/hold").length).toBeLessThanOrEqual(1_001);
    for (const one of rig.served) expect(one.closes).toBe(1);
  });

  it("but one that gives up after a while, because the server does not respond, keeps its connection", async () => {
    const peer = await open();
    let id = -1;
    for (let round = 0; round < 15; round++) {
      const ids = Array.from({ length: 99 }, () => (id += 2));
      peer.send(...ids.map((one) => headers(one, "/hold", HEAD)));
      await peer.barrier();
      await new Promise((resolve) => setTimeout(resolve, 110)); // longer than the guard calls impatient
      peer.send(...ids.map(reset));
    }
    await peer.barrier(); // 1,485 resets in two seconds
    await othersAreServed();
    expect(rig.closedConnections).toBe(0);
  });

  it.each([
    ["windows that overflow", (id: number): Uint8Array[] => [headers(id, "/hold", HEAD), increaseWindow(id, HUGE)]],
    ["window updates of 0 bytes", (id: number): Uint8Array[] => [headers(id, "/hold", HEAD), increaseWindow(id, 0)]],
    ["data after the end", (id: number): Uint8Array[] => [headers(id, "/hold", LAST), frameBytes(T.data, 0, id, [1])]],
    ["trailers without an end", (id: number): Uint8Array[] => [headers(id, "/hold", HEAD), headers(id, "/hold", HEAD)]],
    ["malformed heads", (id: number): Uint8Array[] => [frameBytes(T.headers, LAST, id, blockBytes([["x", "1"]]))]],
    [
      "data on closed streams",
      (id: number): Uint8Array[] => [headers(id, "/whole", LAST), frameBytes(T.data, 0, id, [1])],
    ],
  ])("with errors that make the server reset streams is disconnected (made you reset): %s", async (_, make) => {
    const peer = await open();
    peer.send(...Array.from({ length: 1_200 }, (__, i) => make(i * 2 + 1)).flat());
    await endsCalmly(peer);
  });

  it("with streams over the limit is disconnected", async () => {
    const peer = await open();
    peer.send(...Array.from({ length: 1_300 }, (_, i) => headers(i * 2 + 1, "/hold", HEAD)));
    await endsCalmly(peer);
    expect(rig.served.filter((one) => one.head.path === "/hold")).toHaveLength(100);
  });

  it("with many window sizes in one SETTINGS frame changes each window only once", async () => {
    const peer = await open();
    peer.send(...Array.from({ length: 100 }, (_, i) => headers(i * 2 + 1, "/hold", HEAD)));
    const many = Array.from({ length: 2_700 }, (_, i) => [Setting.initialWindowSize, 60_000 + (i % 2)] as const);
    const frame = settingsBytes(many);
    const before = performance.now();
    for (let i = 0; i < 60; i++) peer.send(frame);
    await peer.barrier();
    expect(performance.now() - before).toBeLessThan(20_000); // otherwise there would be 16 million changes
    await othersAreServed();
  });
});

describe("a client that does not read", () => {
  it("is not read from either, and uses no more memory than its responses", async () => {
    const peer = await open([[Setting.initialWindowSize, HUGE]]);
    peer.send(increaseWindow(0, HUGE - 65_535));
    await peer.barrier();
    peer.socket.pause();
    const before = await usedBytes();
    for (let i = 0; i < 60; i++) peer.send(headers(i * 2 + 1, "/bytes/1000000", LAST));
    for (let i = 0; i < 5; i++) await othersAreServed();
    // The client requests 60 MB. Each response waits in the queue of its stream, where the gRPC server counts it.
    const unsent = rig.sockets[1]?.writableLength ?? 0;
    expect(unsent).toBeLessThan(3 * MIB);
    expect(rig.queuedBytes).toBeGreaterThan(0);
    expect((await usedBytes()) - before).toBeLessThan(200 * MIB);
    peer.destroy();
    await expect.poll(() => rig.queuedBytes).toBe(0);
    expect(rig.openStreams).toBe(0);
  });

  it("and opens more streams is rejected, and then disconnected", async () => {
    const peer = await open([[Setting.initialWindowSize, HUGE]]);
    peer.send(increaseWindow(0, HUGE - 65_535));
    await peer.barrier();
    peer.socket.pause();
    const before = await usedBytes();
    for (let round = 0; round < 100; round++) {
      peer.send(...Array.from({ length: 100 }, (_, i) => headers(round * 200 + i * 2 + 1, "/bytes/40000", LAST)));
      if (round % 20 === 0) await othersAreServed();
    }
    await expect.poll(() => rig.closedConnections).toBe(1);
    expect((await usedBytes()) - before).toBeLessThan(100 * MIB);
    expect(rig.queuedBytes).toBe(0);
    await expect.poll(() => rig.sockets[1]?.destroyed).toBe(true);
    await othersAreServed();
  });

  it("http2/backpressure: and requests large headers, which flow control does not limit, is not read from until it reads", async () => {
    const peer = await open();
    await peer.barrier();
    peer.socket.pause();
    const before = await usedBytes();
    const requests = 4_000; // 32 MB of responses
    for (let i = 0; i < requests; i++) {
      peer.send(headers(i * 2 + 1, "/fat", LAST));
      if (i % 500 === 0) await othersAreServed();
    }
    await expect.poll(() => rig.sockets[1]?.isPaused()).toBe(true);
    expect(rig.served.filter((one) => one.head.path === "/fat").length).toBeLessThan(requests);
    expect(rig.sockets[1]?.writableLength ?? 0).toBeLessThan(10 * MIB); // 1 MiB, and the responses to one more chunk
    expect((await usedBytes()) - before).toBeLessThan(100 * MIB);
    peer.socket.resume();
    await peer.until(() => peer.of(requests * 2 - 1, T.headers).length === 1, "the last response");
    await othersAreServed();
  });

  it("and widens its windows byte by byte gets single bytes, and delays no other client", async () => {
    const peer = await open([[Setting.initialWindowSize, 0]]);
    peer.send(...Array.from({ length: 50 }, (_, i) => headers(i * 2 + 1, "/bytes/100000", LAST)));
    for (let round = 0; round < 100; round++) {
      peer.send(...Array.from({ length: 50 }, (_, i) => increaseWindow(i * 2 + 1, 1)));
    }
    await peer.barrier();
    for (let i = 0; i < 50; i++) expect(peer.body(i * 2 + 1)).toHaveLength(100);
    await othersAreServed();
  });
});

describe("a client whose stream is paused", () => {
  it("uses as much memory as its window, however small its frames are", async () => {
    const peer = await open();
    // The connection's window is 1 MiB. In frames of one byte this is 10 MB on the wire.
    const tiny = frameBytes(T.data, 0, 1, [7]);
    const frames = 150_000;
    await othersAreServed();
    const before = await usedBytes();
    peer.send(headers(1, "/paused", HEAD));
    const batch = Buffer.concat(Array.from({ length: 10_000 }, () => tiny));
    for (let i = 0; i < frames / 10_000; i++) {
      peer.send(batch);
      await peer.barrier();
    }
    await othersAreServed();
    // With an object for each frame this would be 20 MiB and more, and with views of the socket's memory even more.
    expect((await usedBytes()) - before).toBeLessThan(3 * MIB);
    const served = rig.served.find((one) => one.head.path === "/paused");
    served?.stream.resume();
    expect(served?.bodyBytes).toBe(frames);
  });

  it("uses no memory after it has left", async () => {
    for (let round = 0; round < 3; round++) {
      const peer = await open();
      for (let i = 0; i < 4; i++) {
        peer.send(headers(i * 2 + 1, "/paused", HEAD));
        for (let j = 0; j < 15; j++) peer.send(frameBytes(T.data, 0, i * 2 + 1, new Uint8Array(16_384)));
      }
      await peer.barrier();
      peer.destroy();
    }
    await expect.poll(() => rig.closedConnections).toBe(3);
    expect(rig.openStreams).toBe(0);
    await othersAreServed();
  });
});

describe("idle clients", () => {
  it("use the memory of their cached requests, but not the socket's memory around them", async () => {
    const head = headers(1, "/hold", LAST);
    const around = Array.from({ length: 3 }, () => frameBytes(T.data, 0, 1, new Uint8Array(16_000)));
    const idle = await Promise.all(Array.from({ length: 60 }, () => open()));
    await Promise.all(idle.map((peer) => peer.barrier()));
    const before = await usedBytes();
    for (const peer of idle) {
      // A request between 48 kB of other frames: its head is cached. A second header block begins and stays incomplete.
      peer.send(
        headers(1, "/hold", HEAD),
        ...around,
        headers(3, "/hold", LAST),
        frameBytes(T.headers, 0, 5, head.subarray(9)),
      );
    }
    await expect.poll(() => rig.served.length).toBe(120);
    await othersAreServed();
    expect((await usedBytes()) - before).toBeLessThan(60 * 20_000);
  });
});
