/**
 * Streams between two nodes, over a connection that delivers when the test says so. `test/sim/bulk-streams.test.ts` has
 * whole nodes, and `host/network/streams.test.ts` real sockets.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { BytesError, concatBytes, utf8 } from "../../base/bytes.ts";
import { groupId } from "../../base/ids.ts";
import { STREAM_WINDOW_BYTES, STREAMS_PER_PEER_MAX } from "../../config/limits.ts";
import { StreamPair } from "../testing/stream-pair.ts";
import { encodeStreamFrame } from "./stream-frames.ts";
import type { StreamReader } from "./stream-reader.ts";
import type { StreamEnd, StreamWriter } from "./stream-writer.ts";

const KB = 1024;

function opened(pair: StreamPair): { readonly writer: StreamWriter; readonly reader: StreamReader } {
  const writer = pair.near.open();
  pair.settle();
  const reader = pair.far.readers.at(-1);
  if (writer === undefined || reader === undefined) throw new Error("no stream was opened");
  return { writer, reader };
}

/** What an end learns about its stream. */
function endsOf(end: { onEnd: (end: StreamEnd) => void }): readonly StreamEnd[] {
  const heard: StreamEnd[] = [];
  end.onEnd = (how) => void heard.push(how);
  return heard;
}

/** Writes until `write` says stop. Returns the number of bytes. */
function fill(writer: StreamWriter, partBytes = 64 * KB): number {
  for (let bytes = partBytes; ; bytes += partBytes) if (!writer.write(new Uint8Array(partBytes))) return bytes;
}

describe("a stream", () => {
  test("has a header, carries its bytes in order, and is complete when the reader has used all of them (peer-stream/ordered-prefix)", () => {
    const pair = new StreamPair();
    const writer = pair.near.open(utf8("a file"));
    pair.settle();
    const [reader] = pair.far.readers;
    if (writer === undefined || reader === undefined) throw new Error("no stream was opened");
    expect([reader.kind, reader.header]).toEqual([1, utf8("a file")]);
    const [written, read] = [endsOf(writer), endsOf(reader)];
    const got: Uint8Array[] = [];
    reader.onBytes = (bytes) => void got.push(bytes);
    for (const text of ["one ", "", "two ", "three"]) writer.write(utf8(text));
    writer.end();
    pair.settle();
    expect([concatBytes(got), written, read]).toEqual([utf8("one two three"), [], []]);
    reader.used(13);
    pair.settle();
    expect([written, read]).toEqual([[{ type: "complete" }], [{ type: "complete" }]]);
  });

  test("without bytes is complete immediately", () => {
    const pair = new StreamPair();
    const writer = pair.near.open();
    if (writer === undefined) throw new Error("no stream was opened");
    const written = endsOf(writer);
    writer.end();
    pair.settle();
    expect(written).toEqual([{ type: "complete" }]);
  });

  test("stops its writer when the reader is slow, and calls onDrain when the queue is half empty (peer-stream/backpressure)", () => {
    const pair = new StreamPair();
    const { writer, reader } = opened(pair);
    let arrived = 0;
    let drains = 0;
    reader.onBytes = (bytes) => void (arrived += bytes.length);
    writer.onDrain = () => {
      drains++;
    };
    const written = fill(writer);
    pair.settle();
    expect([written, arrived, drains]).toEqual([2 * STREAM_WINDOW_BYTES, STREAM_WINDOW_BYTES, 0]);
    expect(() => writer.write(new Uint8Array(1))).toThrow(AssertionError);
    reader.used(STREAM_WINDOW_BYTES / 2 - 1);
    pair.settle();
    expect(drains).toBe(0);
    reader.used(STREAM_WINDOW_BYTES / 2 + 1);
    pair.settle();
    expect([drains, writer.unusedBytes]).toEqual([1, STREAM_WINDOW_BYTES]);
    expect(writer.write(new Uint8Array(1))).toBe(true);
  });

  test("whose reader is slow does not hold up another one", () => {
    const pair = new StreamPair();
    const slow = opened(pair);
    const quick = opened(pair);
    fill(slow.writer);
    const ends = endsOf(quick.writer);
    quick.reader.onBytes = (bytes) => quick.reader.used(bytes.length);
    quick.writer.write(new Uint8Array(100 * KB));
    quick.writer.end();
    pair.settle();
    expect(ends).toEqual([{ type: "complete" }]);
  });

  test("takes turns with the others, and leaves only one frame to wait in the connection (peer-stream/shared-line)", () => {
    const pair = new StreamPair();
    const streams = [opened(pair), opened(pair), opened(pair)];
    pair.near.frameCapacity = 1;
    const order: number[] = [];
    for (const [i, { writer, reader }] of streams.entries()) {
      reader.onBytes = () => void order.push(i);
      writer.write(new Uint8Array(30 * KB));
      expect(pair.far.data).toHaveLength(1);
    }
    pair.settle();
    expect(order).toEqual([0, 0, 1, 2, 0, 1, 2, 0, 1, 2, 1, 2].slice(0, order.length));
  });

  test("can be given up by either end, with a reason, and then nothing more is heard of it (peer-stream/ends-once)", () => {
    for (const side of ["writer", "reader"] as const) {
      const pair = new StreamPair();
      const ends = opened(pair);
      const other = side === "writer" ? ends.reader : ends.writer;
      const [own, others] = [endsOf(ends[side]), endsOf(other)];
      let arrived = 0;
      ends.reader.onBytes = () => {
        arrived++;
      };
      ends.writer.write(new Uint8Array(100 * KB));
      ends[side].abort("no longer needed\n");
      ends.writer.write(new Uint8Array(100));
      ends.reader.used(0);
      const before = arrived;
      pair.settle();
      expect([own, others, arrived]).toEqual([[], [{ type: "aborted", reason: "no longer needed?" }], before]);
      pair.break();
      expect(others).toHaveLength(1);
      expect(ends.writer.isOpen).toBe(false);
    }
  });

  test("ends at both sides when the connection breaks, and no other can be opened on it (peer-stream/ends-once)", () => {
    const pair = new StreamPair();
    const { writer, reader } = opened(pair);
    const heard = [endsOf(writer), endsOf(reader)];
    fill(writer);
    pair.break();
    const broken = [{ type: "broken", reason: "the cable was cut" }];
    expect(heard).toEqual([broken, broken]);
    expect(writer.write(new Uint8Array(1))).toBe(false);
    expect(pair.near.open()).toBeUndefined();
  });

  test("without a handler is rejected", () => {
    const pair = new StreamPair();
    pair.far.acceptsStreams = false;
    const writer = pair.near.open();
    if (writer === undefined) throw new Error("no stream was opened");
    const heard = endsOf(writer);
    pair.settle();
    expect(heard).toEqual([{ type: "aborted", reason: "this stream has no receiver" }]);
  });
});

test("peer-stream/bounded-count: a node opens no more streams than the limit, and rejects more of another node", () => {
  const pair = new StreamPair();
  const writers = Array.from({ length: STREAMS_PER_PEER_MAX }, () => pair.near.open());
  expect(writers.every((writer) => writer !== undefined)).toBe(true);
  expect(pair.near.open()).toBeUndefined();
  pair.settle();
  writers[3]?.abort("enough");
  expect(pair.near.open()).toBeDefined();
  pair.settle();
  expect(pair.far.readers).toHaveLength(STREAMS_PER_PEER_MAX + 1);
  const id = STREAMS_PER_PEER_MAX + 2;
  pair.far.streams.receive(
    encodeStreamFrame({ type: "open", id, group: groupId(1), kind: 1, header: new Uint8Array(0) }),
  );
  expect(pair.near.urgent).toEqual([encodeStreamFrame({ type: "reject", id, reason: "too many streams" })]);
  expect(pair.far.readers).toHaveLength(STREAMS_PER_PEER_MAX + 1);
});

test("a node that breaks the rules is found out before anything of it is stored", () => {
  const data = (id: number, length: number): Uint8Array =>
    encodeStreamFrame({ type: "data", id, bytes: new Uint8Array(length) });
  const open = (id: number): Uint8Array =>
    encodeStreamFrame({ type: "open", id, group: groupId(1), kind: 1, header: new Uint8Array(0) });
  const cases: readonly (readonly Uint8Array[])[] = [
    [data(2, 1)],
    [open(3)],
    [open(1)],
    [data(1, STREAM_WINDOW_BYTES), data(1, 1)],
    [data(1, 1), encodeStreamFrame({ type: "end", id: 1 }), data(1, 1)],
    [encodeStreamFrame({ type: "credit", id: 1, used: 0, credit: 1 })],
    [Uint8Array.of(248, 99, 1)],
  ];
  for (const frames of cases) {
    const pair = new StreamPair();
    opened(pair);
    const last = frames.at(-1) ?? new Uint8Array(0);
    for (const frame of frames.slice(0, -1)) pair.far.streams.receive(frame);
    expect(() => pair.far.streams.receive(last)).toThrow(BytesError);
  }
  const pair = new StreamPair();
  const { writer } = opened(pair);
  writer.write(new Uint8Array(10));
  const bad = { type: "credit", id: 1, used: 11, credit: STREAM_WINDOW_BYTES } as const;
  expect(() => pair.near.streams.receive(encodeStreamFrame(bad))).toThrow(BytesError);
  expect(() => pair.near.streams.receive(encodeStreamFrame({ type: "complete", id: 1 }))).toThrow(BytesError);
});

/**
 * Every stream has these bytes, from another place on. So a byte that is missing, repeated or of another stream shows.
 */
const PERIOD = 65_521;
const PART_BYTES_MAX = STREAM_WINDOW_BYTES * 0.75;
const pattern = Uint8Array.from({ length: PERIOD + PART_BYTES_MAX }, (_, i) => ((i % PERIOD) * 2_654_435_761) >>> 24);
const placeOf = (stream: number, position: number): number => (stream * 311 + position) % PERIOD;

const someStream = fc.oneof({ weight: 4, arbitrary: fc.nat(2) }, { weight: 1, arbitrary: fc.nat(200) });
/** One step of the lists below. Streams are chosen by their number, modulo how many there are. */
const step = fc.oneof(
  {
    weight: 1,
    arbitrary: fc.record({ do: fc.constant("open" as const), from: fc.nat(1), count: fc.integer({ min: 1, max: 12 }) }),
  },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant("write" as const),
      stream: someStream,
      // Parts may be much larger than a frame, and together much larger than the window.
      bytes: fc.oneof(fc.nat(20), fc.integer({ min: 1, max: PART_BYTES_MAX })),
    }),
  },
  { weight: 6, arbitrary: fc.record({ do: fc.constant("use" as const), stream: someStream, share: fc.nat(4) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("end" as const), stream: someStream }) },
  {
    weight: 1,
    arbitrary: fc.record({ do: fc.constantFrom("abort" as const, "reject" as const), stream: someStream }),
  },
  {
    weight: 12,
    arbitrary: fc.record({
      do: fc.constant("deliver" as const),
      to: fc.nat(1),
      kind: fc.constantFrom("urgent" as const, "data" as const),
      count: fc.nat(40),
    }),
  },
);

interface Followed {
  readonly writer: StreamWriter;
  reader: StreamReader | undefined;
  written: number;
  read: number;
  used: number;
  readonly writerEnds: StreamEnd["type"][];
  readonly readerEnds: StreamEnd["type"][];
  isAborted: boolean;
}

test("peer-stream/ordered-prefix, peer-stream/backpressure and peer-stream/ends-once hold for any order of writes, credit, deliveries, ends, aborts and a break", async () => {
  const reached = { full: 0, complete: 0, tooMany: 0, broken: 0 };
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 300, size: "max" }), fc.boolean(), (steps, breaks) => {
      const pair = new StreamPair();
      const nodes = [pair.near, pair.far] as const;
      for (const node of nodes) node.frameCapacity = 3;
      const streams: Followed[] = [];
      const follow = (reader: StreamReader, number: number): void => {
        const stream = streams[number];
        if (stream === undefined) throw new Error("a stream that was never opened");
        stream.reader = reader;
        reader.onBytes = (bytes) => {
          expect(stream.readerEnds).toEqual([]); // peer-stream/ends-once
          for (const at of [0, bytes.length >> 1, bytes.length - 1]) {
            if (bytes[at] !== pattern[placeOf(number, stream.read + at)])
              throw new Error("peer-stream/ordered-prefix: a wrong byte");
          }
          stream.read += bytes.length;
          expect(stream.read - stream.used).toBeLessThanOrEqual(STREAM_WINDOW_BYTES); // peer-stream/backpressure
        };
        reader.onEnd = (end) => void stream.readerEnds.push(end.type);
      };
      const meet = (): void => {
        for (const node of nodes) {
          for (const reader of node.readers.splice(0)) {
            const number = (reader.header[0] ?? 0) + 256 * (reader.header[1] ?? 0);
            follow(reader, number);
          }
        }
      };
      const deliver = (to: number, kind: "urgent" | "data", count: number): void => {
        for (let i = 0; i < count; i++) {
          if (nodes[to]?.step(kind) !== true) return;
          meet();
        }
      };
      const open = (from: number): void => {
        const number = streams.length;
        const writer = nodes[from]?.open(Uint8Array.of(number & 255, number >> 8));
        if (writer === undefined) {
          reached.tooMany++; // peer-stream/bounded-count
          return;
        }
        const nothing = { reader: undefined, written: 0, read: 0, used: 0, isAborted: false };
        const stream: Followed = { ...nothing, writer, writerEnds: [], readerEnds: [] };
        writer.onEnd = (end) => void stream.writerEnds.push(end.type);
        streams.push(stream);
      };
      for (const one of steps) {
        if (one.do === "open") {
          for (let i = 0; i < one.count; i++) open(one.from);
          continue;
        }
        if (one.do === "deliver") {
          deliver(one.to, one.kind, one.count);
          continue;
        }
        const number = one.stream % Math.max(1, streams.length);
        const stream = streams[number];
        if (stream === undefined) continue;
        switch (one.do) {
          case "write": {
            if (!stream.writer.isOpen || stream.writer.isFull) break;
            const place = placeOf(number, stream.written);
            const bytes = pattern.subarray(place, place + one.bytes);
            stream.written += bytes.length;
            if (!stream.writer.write(bytes)) reached.full++;
            // peer-stream/backpressure
            expect(stream.writer.unusedBytes).toBeLessThanOrEqual(2 * STREAM_WINDOW_BYTES + PART_BYTES_MAX);
            break;
          }
          case "use": {
            if (stream.readerEnds.length > 0 || stream.reader === undefined) break;
            const bytes = Math.ceil(((stream.read - stream.used) * one.share) / 4);
            stream.used += bytes;
            stream.reader.used(bytes);
            break;
          }
          case "end":
            stream.writer.end();
            break;
          case "abort":
            stream.writer.abort("enough");
            stream.isAborted = true;
            break;
          case "reject":
            stream.reader?.abort("enough");
            if (stream.reader !== undefined) stream.isAborted = true;
            break;
        }
      }
      if (breaks) pair.break();
      else {
        // Everything is used up, so every stream that is not aborted becomes complete.
        for (const { writer } of streams) writer.end();
        for (let isMoving = true; isMoving;) {
          isMoving = nodes.some((node) => node.step("urgent") || node.step("data"));
          meet();
          for (const stream of streams) {
            if (stream.read === stream.used || stream.readerEnds.length > 0) continue;
            const bytes = stream.read - stream.used;
            stream.used = stream.read;
            stream.reader?.used(bytes);
            isMoving = true;
          }
        }
      }
      for (const { written, read, used, writerEnds, readerEnds, isAborted } of streams) {
        expect(Math.max(writerEnds.length, readerEnds.length)).toBeLessThanOrEqual(1); // peer-stream/ends-once
        if (writerEnds[0] === "complete" || readerEnds[0] === "complete") {
          expect([read, used]).toEqual([written, written]); // peer-stream/ordered-prefix
          reached.complete++;
        } else if (breaks) reached.broken++;
        else expect(isAborted).toBe(true);
      }
    }),
    { numRuns: 60 },
  );
  for (const [what, count] of Object.entries(reached)) expect([what, count]).not.toEqual([what, 0]);
});
