/** Chunks of snapshots over a stream. `snapshot-transfer.test.ts` has whole transfers. */
// @slow
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { STREAM_WINDOW_BYTES } from "../../config/limits.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { StreamPair } from "../testing/stream-pair.ts";
import { type Chunk, ChunkChannel, receiveChunks } from "./chunk-channel.ts";

const chunk = (offset: number, length: number, last = false): Chunk => {
  const bytes = new Uint8Array(length).fill(offset + 1);
  return { type: "snapshot-chunk", snapshot: 7, offset, crc: offset * 3, last, bytes };
};

/** A follower that stores a chunk when the test says so. */
class Rig {
  pair = new StreamPair();
  readonly stored: Chunk[] = [];
  readonly frames: Chunk[] = [];
  readonly #waiting: (() => void)[] = [];
  rooms = 0;
  hasStreams = true;
  readonly channel = new ChunkChannel({
    openStream: () => (this.hasStreams ? this.#open() : undefined),
    sendFrame: (one) => void this.frames.push(one),
    onCapacity: () => {
      this.rooms++;
    },
  });

  get waiting(): number {
    return this.#waiting.length;
  }

  #open(): ReturnType<StreamPair["near"]["open"]> {
    this.pair = new StreamPair();
    this.pair.far.onOpened = (reader) =>
      receiveChunks(reader, (one) => {
        this.stored.push(one);
        return new Promise((resolve) => this.#waiting.push(resolve));
      });
    return this.pair.near.open();
  }

  /** The follower's disk has written what it was given. */
  async store(): Promise<void> {
    for (const done of this.#waiting.splice(0)) done();
    await settle();
  }

  /** Everything that can arrive arrives and is stored. */
  async finish(): Promise<void> {
    do {
      this.pair.settle();
      await this.store();
      this.pair.settle();
    } while (this.waiting > 0);
  }
}

test("chunks of any size arrive whole and in order, also if one is larger than the stream's window", async () => {
  // Huge chunks are rare, because each is copied five times. The example has them first, last and side by side.
  const huge = 3 * STREAM_WINDOW_BYTES;
  const usual = fc.oneof(fc.nat(10), fc.integer({ min: 1, max: 300_000 }));
  const size = fc.oneof({ arbitrary: usual, weight: 19 }, { arbitrary: fc.constant(huge), weight: 1 });
  await fc.assert(
    fc.property(fc.array(size, { minLength: 1, maxLength: 30, size: "max" }), async (sizes) => {
      const rig = new Rig();
      const chunks = sizes.map((length, i) => chunk(i, length, i === sizes.length - 1));
      for (const one of chunks) {
        while (rig.channel.isFull) {
          rig.pair.settle();
          await rig.store();
        }
        rig.channel.send(one);
      }
      await rig.finish();
      expect(rig.stored.map(({ bytes, ...rest }) => ({ ...rest, length: bytes.length, fill: bytes.at(-1) }))).toEqual(
        chunks.map(({ bytes, ...rest }) => ({ ...rest, length: bytes.length, fill: bytes.at(-1) })),
      );
      expect(rig.channel.streamedBytes).toBe(0);
    }),
    { numRuns: 20, examples: [[[huge, huge, 0, 300_000, huge]]] },
  );
});

test("a follower with a slow disk gets no more than the window, and the sender learns when there is space", async () => {
  const rig = new Rig();
  let sent = 0;
  for (let i = 0; i < 2; i++) {
    while (!rig.channel.isFull) rig.channel.send(chunk(sent++, 256 * 1024));
    rig.pair.settle();
  }
  expect(rig.waiting).toBe(STREAM_WINDOW_BYTES / (256 * 1024) - 1); // the next one is incomplete
  expect([rig.channel.isFull, rig.rooms]).toEqual([true, 1]);
  rig.channel.send(chunk(sent++, 10)); // one that is sent again
  await rig.store();
  rig.pair.settle();
  expect(rig.rooms).toBe(2);
  await rig.finish();
  expect(rig.stored.map(({ offset }) => offset)).toEqual(Array.from({ length: sent }, (_, i) => i));
});

test("after a break the next chunk opens another stream; without streams it goes as a frame", async () => {
  const rig = new Rig();
  rig.channel.send(chunk(0, 10));
  expect(rig.channel.streamedBytes).toBeGreaterThan(10);
  rig.pair.break();
  expect([rig.channel.streamedBytes, rig.rooms]).toEqual([undefined, 1]);
  rig.channel.send(chunk(1, 10));
  await rig.finish();
  expect(rig.stored.map(({ offset }) => offset)).toEqual([1]);
  rig.pair.break();
  rig.hasStreams = false;
  rig.channel.send(chunk(2, 10));
  expect(rig.frames.map(({ offset }) => offset)).toEqual([2]);
});
