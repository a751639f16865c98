/** One stream with a fake connection: windows, queue, pauses, and the bytes that are released at the end. */
import { beforeEach, describe, expect, it, vi } from "vitest";
import { freeMemory, markExclusive } from "../../base/exclusive-memory.ts";
import { ErrorCode } from "./frame.ts";
import { Http2Stream, type StreamListener, type StreamTransport } from "./stream.ts";

class Carrier implements StreamTransport {
  sendableBytes = 1_000_000;
  readonly sent: string[] = [];
  queuedBytes = 0;
  consumedBytes = 0;
  waits = 0;
  forgotten = 0;

  sendHeaders(_stream: Http2Stream, fields: readonly unknown[], isLast: boolean): void {
    this.sent.push(`headers ${fields.length}${isLast ? " last" : ""}`);
  }

  sendData(_stream: Http2Stream, bytes: Uint8Array, isLast: boolean): void {
    this.sendableBytes -= bytes.length;
    this.sent.push(`data ${bytes.length}${isLast ? " last" : ""}`);
  }

  sendReset(_stream: Http2Stream, code: ErrorCode): void {
    this.sent.push(`reset ${code}`);
  }

  wait(): void {
    this.waits++;
  }

  consumed(_stream: Http2Stream, bytes: number): void {
    this.consumedBytes += bytes;
  }

  queued(bytes: number): void {
    this.queuedBytes += bytes;
  }

  remove(): void {
    this.forgotten++;
  }

  free(bytes: Uint8Array): void {
    freeMemory(bytes);
  }
}

const WINDOW_MAX = 0x7fff_ffff;
let transport: Carrier;
let events: string[];

beforeEach(() => {
  transport = new Carrier();
  events = [];
});

function open(
  options: { readonly send?: number; readonly receive?: number; readonly body?: number } = {},
  listener: Partial<StreamListener> = {},
): Http2Stream {
  const windows = { send: options.send ?? 65_535, receive: options.receive ?? 100 };
  const stream = new Http2Stream(1, transport, windows, options.body, 0);
  stream.listen({
    data: (bytes) => {
      events.push(Buffer.from(bytes).toString());
      listener.data?.(bytes);
    },
    end: () => {
      events.push("END");
      listener.end?.();
    },
    drain: () => {
      events.push("DRAIN");
      listener.drain?.();
    },
    close: () => {
      events.push("CLOSE");
      listener.close?.();
    },
  });
  return stream;
}

const text = (words: string): Buffer => Buffer.from(words);

describe("sending", () => {
  it("is immediate within the windows, and ends with trailers or an empty frame", () => {
    const first = open();
    first.endRequest();
    first.respond([]);
    expect(first.write(text("abc"))).toBe(true);
    first.end([]);
    expect(transport.sent).toEqual(["headers 0", "data 3", "headers 0 last"]);
    const second = open();
    second.endRequest();
    second.respond([]);
    second.end();
    expect(transport.sent.slice(3)).toEqual(["headers 0", "data 0 last"]);
    expect([transport.forgotten, transport.queuedBytes]).toEqual([2, 0]);
  });

  it("stops at the stream's window, without waiting in the connection's queue", () => {
    const stream = open({ send: 5 });
    stream.endRequest();
    stream.respond([]);
    stream.write(text("12345678"));
    stream.write(text("9"));
    stream.end([]);
    expect(transport.sent).toEqual(["headers 0", "data 5"]);
    expect([transport.queuedBytes, transport.waits]).toEqual([4, 0]);
    stream.increaseWindow(3, WINDOW_MAX);
    stream.increaseWindow(1, WINDOW_MAX);
    expect(transport.sent.slice(2)).toEqual(["data 3", "data 1", "headers 0 last"]);
    expect(transport.queuedBytes).toBe(0);
  });

  it("does not retain the slab of a short response that has to wait", () => {
    const stream = open({ send: 0 });
    const sendData = vi.spyOn(transport, "sendData");
    stream.respond([]);
    stream.write(new Uint8Array(32_768).subarray(0, 7));
    stream.increaseWindow(7, WINDOW_MAX);
    expect(sendData.mock.calls.map(([, bytes]) => bytes.buffer.byteLength)).toEqual([7]);
  });

  it("counts memory that is freed as a whole until all of it was sent", () => {
    const stream = open({ send: 5 });
    stream.respond([]);
    const answer = new Uint8Array(8);
    markExclusive(answer);
    stream.write(answer);
    expect(transport.queuedBytes).toBe(8);
    stream.increaseWindow(2, WINDOW_MAX);
    expect([transport.queuedBytes, answer.length]).toEqual([8, 8]);
    stream.increaseWindow(1, WINDOW_MAX);
    expect([transport.queuedBytes, answer.length]).toEqual([0, 0]);
  });

  it("waits in the connection's queue for its window, and continues with sendQueued()", () => {
    transport.sendableBytes = 2;
    const stream = open();
    stream.respond([]);
    stream.write(text("abcde"));
    expect([transport.waits, transport.queuedBytes]).toEqual([1, 3]);
    transport.sendableBytes = 1;
    stream.sendQueued();
    expect([transport.waits, transport.queuedBytes]).toEqual([2, 2]);
    transport.sendableBytes = 10;
    stream.sendQueued();
    expect(transport.sent.slice(1)).toEqual(["data 2", "data 1", "data 2"]);
  });

  it("pauses while the window is negative", () => {
    const stream = open({ send: 10 });
    stream.respond([]);
    stream.write(Buffer.alloc(10));
    expect(stream.increaseWindow(-8, WINDOW_MAX)).toBe(true);
    stream.write(Buffer.alloc(0));
    stream.write(Buffer.alloc(3));
    stream.increaseWindow(8, WINDOW_MAX);
    expect(transport.sent).toEqual(["headers 0", "data 10"]);
    stream.increaseWindow(1, WINDOW_MAX);
    expect(transport.sent.slice(2)).toEqual(["data 0", "data 1"]);
  });

  it("reports an overflow of the window", () => {
    expect(open({ send: 10 }).increaseWindow(WINDOW_MAX - 10, WINDOW_MAX)).toBe(true);
    expect(open({ send: 10 }).increaseWindow(WINDOW_MAX - 9, WINDOW_MAX)).toBe(false);
  });

  it("returns false when the queue is full, and calls drain once when it has space", () => {
    const stream = open({ send: 0 });
    stream.respond([]);
    expect(stream.write(Buffer.alloc(16_383))).toBe(true);
    expect(stream.write(Buffer.alloc(1))).toBe(false);
    expect(stream.write(Buffer.alloc(1))).toBe(false);
    stream.increaseWindow(16_384, WINDOW_MAX);
    expect(events).toEqual([]);
    stream.increaseWindow(1, WINDOW_MAX);
    stream.increaseWindow(1, WINDOW_MAX);
    expect(events).toEqual(["DRAIN"]);
  });

  it("may continue inside drain", () => {
    let left = 5;
    const stream: Http2Stream = open(
      { send: 0 },
      {
        drain: () => {
          while (left-- > 0 && stream.write(Buffer.alloc(20_000)));
        },
      },
    );
    stream.respond([]);
    stream.write(Buffer.alloc(20_000));
    for (let i = 0; i < 6; i++) stream.increaseWindow(20_000, WINDOW_MAX);
    expect(transport.sent.filter((one) => one === "data 20000")).toHaveLength(6);
    expect(transport.queuedBytes).toBe(0);
  });

  it("http2/silent-after-end: ends after a reset of either side, and releases the queued bytes", () => {
    for (const give of [
      (stream: Http2Stream) => stream.abandon(),
      (stream: Http2Stream) => stream.reset(ErrorCode.cancel),
    ]) {
      transport = new Carrier();
      const stream = open({ send: 1 });
      stream.respond([]);
      stream.write(Buffer.alloc(100));
      give(stream);
      const before = [...transport.sent];
      expect(stream.write(Buffer.alloc(5))).toBe(false);
      stream.end([]);
      stream.respond([]);
      stream.reset(ErrorCode.cancel);
      stream.increaseWindow(100, WINDOW_MAX);
      stream.sendQueued();
      stream.abandon();
      expect(transport.sent).toEqual(before);
      expect([transport.queuedBytes, transport.forgotten]).toEqual([0, 1]);
    }
    expect(events).toEqual(["CLOSE", "CLOSE"]);
  });

  it("http2/silent-after-end: ends with one reset without an error, if the response is complete before the request", () => {
    const stream = open();
    stream.respond([], true);
    expect(transport.sent).toEqual(["headers 0 last", "reset 0"]);
    expect(events).toEqual(["CLOSE"]);
  });
});

describe("receiving", () => {
  it("passes on the data, and then the end", () => {
    const stream = open();
    expect(stream.receive(text("ab"), 2, false)).toBe(ErrorCode.none);
    expect(stream.receive(text("c"), 5, true)).toBe(ErrorCode.none);
    expect(events).toEqual(["ab", "c", "END"]);
    expect(transport.consumedBytes).toBe(7);
    expect(stream.receive(text("d"), 1, false)).toBe(ErrorCode.streamClosed);
    expect(stream.endRequest()).toBe(ErrorCode.streamClosed);
  });

  it("accepts no more than the window, padding included", () => {
    const stream = open({ receive: 10 });
    expect(stream.receive(text("ab"), 10, false)).toBe(ErrorCode.none);
    expect(stream.receive(text("c"), 1, false)).toBe(ErrorCode.flowControl);
  });

  it("accepts exactly as many bytes as content-length says", () => {
    expect(open({ body: 2 }).receive(text("abc"), 3, false)).toBe(ErrorCode.protocol);
    expect(open({ body: 2 }).receive(text("a"), 1, true)).toBe(ErrorCode.protocol);
    expect(open({ body: 2 }).receive(text("ab"), 9, true)).toBe(ErrorCode.none);
    expect(open({ body: 1 }).endRequest()).toBe(ErrorCode.protocol);
    expect(open({ body: 0 }).endRequest()).toBe(ErrorCode.none);
  });

  it("http2/credit-on-delivery: widens the window for data that was passed on, when it is worth a frame", () => {
    const stream = open({ receive: 100 });
    stream.receive(Buffer.alloc(40), 40, false);
    expect(stream.takeCredit(50)).toBe(0);
    stream.receive(Buffer.alloc(20), 20, false);
    expect(stream.takeCredit(50)).toBe(60);
    expect(stream.takeCredit(1)).toBe(0);
    expect(stream.receive(Buffer.alloc(100), 100, false)).toBe(ErrorCode.none);
  });

  it("http2/credit-on-delivery: buffers data while it is paused, and does not widen the window for it", () => {
    const stream = open();
    stream.pause();
    for (const letter of "abc") stream.receive(text(letter), 1, false);
    stream.receive(text("d"), 1, true);
    expect([events.length, transport.consumedBytes]).toEqual([0, 0]);
    stream.resume();
    expect(events.join("")).toBe("abcdEND");
    expect(transport.consumedBytes).toBe(4);
  });

  it("passes each byte on once, whatever the listener does meanwhile", () => {
    const big = Buffer.alloc(40_000, "x");
    let turns = 0;
    let depth = 0;
    const stream: Http2Stream = open(
      { receive: 1_000_000 },
      {
        data: () => {
          expect(depth++).toBe(0); // `data` is never called inside `data`
          stream.pause();
          if (turns++ % 2 === 0) stream.resume(); // otherwise the test resumes later
          depth--;
        },
        end: () => expect(depth).toBe(0),
      },
    );
    stream.pause();
    for (let i = 0; i < 5; i++) stream.receive(big, big.length, i === 4);
    for (let i = 0; i < 20; i++) stream.resume();
    expect(events.filter((one) => one !== "END").join("").length).toBe(200_000);
    expect(events.at(-1)).toBe("END");
    expect(events.filter((one) => one === "END")).toHaveLength(1);
    expect(transport.consumedBytes).toBe(200_000);
  });

  it("keeps the order when more data arrives while some is buffered", () => {
    const stream: Http2Stream = open({}, { data: () => stream.pause() });
    stream.pause();
    stream.receive(text("ab"), 2, false);
    stream.resume();
    stream.receive(text("cd"), 2, false);
    stream.receive(text("ef"), 2, true);
    for (let i = 0; i < 5; i++) stream.resume();
    expect(events.join("")).toBe("abcdefEND");
  });

  it("widens the connection's window for buffered data when the stream ends", () => {
    const stream = open();
    stream.pause();
    stream.receive(Buffer.alloc(30), 35, false);
    expect(transport.consumedBytes).toBe(5);
    stream.abandon();
    expect(transport.consumedBytes).toBe(35);
    expect(events).toEqual(["CLOSE"]);
    stream.resume();
    expect(events).toEqual(["CLOSE"]);
  });

  it("lets a listener respond, reset or end inside data", () => {
    const answering: Http2Stream = open(
      {},
      {
        data: () => {
          answering.respond([]);
          answering.end([]);
        },
      },
    );
    expect(answering.receive(text("a"), 1, true)).toBe(ErrorCode.none);
    expect(transport.sent).toEqual(["headers 0", "headers 0 last"]); // no reset, because the request was complete
    expect(events).toEqual(["a", "CLOSE"]);
    const resetting: Http2Stream = open({}, { data: () => resetting.reset(ErrorCode.cancel) });
    expect(resetting.receive(text("a"), 1, true)).toBe(ErrorCode.none);
    expect(transport.sent.at(-1)).toBe(`reset ${ErrorCode.cancel}`);
  });
});
