/** Two ends of a connection that delivers only when the test says so. `slow-link.test.ts` measures real links. */
// @slow

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Connection } from "../../ports/network.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { FrameMultiplexer } from "./frame-multiplexer.ts";

const MB = 1024 * 1024;

class Rig {
  readonly clock = new ManualClock();
  /** What is on its way in each direction. */
  readonly to: Uint8Array[] = [];
  readonly back: Uint8Array[] = [];
  readonly arrived: Uint8Array[] = [];
  readonly sender: FrameMultiplexer;
  readonly receiver: FrameMultiplexer;

  constructor() {
    this.sender = new FrameMultiplexer(connection(this.to), this.clock);
    this.receiver = new FrameMultiplexer(connection(this.back), this.clock);
  }

  /** Delivers the next frame of the connection, and what it causes in the other direction. */
  step(): boolean {
    const bytes = this.to.shift();
    if (bytes === undefined) return false;
    const frame = this.receiver.receive(bytes);
    if (frame !== undefined) this.arrived.push(frame);
    for (const answer of this.back.splice(0)) this.sender.receive(answer);
    return true;
  }

  finish(): void {
    while (this.step());
  }
}

function connection(out: Uint8Array[]): Connection {
  return {
    send: (frame) => void out.push(frame),
    bufferedBytes: 0,
    receivedBytes: 0,
    limitFrames: () => undefined,
    onFrame: () => undefined,
    onClose: () => undefined,
    close: () => undefined,
  };
}

const frame = (length: number, fill: number): Uint8Array => new Uint8Array(length).fill(fill);
const bytesOf = (frames: readonly Uint8Array[]): number => frames.reduce((sum, { length }) => sum + length, 0);

describe("a large frame on its way", () => {
  test("fills only the window, and a small frame without a line overtakes it (multiplexer/small-frames-first)", () => {
    const rig = new Rig();
    rig.sender.send(frame(16 * MB, 1), 4);
    expect(bytesOf(rig.to)).toBeLessThan(128 * 1024);
    rig.sender.send(frame(20, 2));
    rig.finish();
    expect(rig.arrived.map(({ length }) => length)).toEqual([20, 16 * MB]);
  });

  test("does not hold up frames of other lines, and keeps those of its own (multiplexer/order-per-line)", () => {
    const rig = new Rig();
    rig.sender.send(frame(4 * MB, 1), 4);
    rig.sender.send(frame(1_000, 2), 4);
    rig.sender.send(frame(1_000, 3), 8);
    rig.sender.send(frame(2 * MB, 4));
    rig.finish();
    expect(rig.arrived.map(([fill]) => fill)).toEqual([3, 4, 1, 2]);
  });

  test("isSending() is true until the peer has the last frame of the line", () => {
    const rig = new Rig();
    rig.sender.send(frame(MB, 1), 4);
    while (rig.arrived.length === 0) {
      expect(rig.sender.isSending(4)).toBe(true);
      rig.step();
    }
    rig.finish();
    expect([rig.sender.isSending(4), rig.sender.bufferedBytes]).toEqual([false, 0]);
  });
});

test.each([30_000, 90_000])(
  "send-window/probe-empty-link: unsplit frames of %i bytes do not enlarge the window of a slow link",
  async (bytes) => {
    const bytesPerMs = 250;
    const rig = new Rig();
    const initial = rig.sender.pieceBytes;
    for (let round = 0; round < 4; round++) {
      rig.sender.send(frame(bytes, 1), 4);
      rig.sender.send(frame(bytes, 2), 4);
      while (rig.to[0] !== undefined) {
        await rig.clock.advance(rig.to[0].length / bytesPerMs);
        rig.step();
        expect(rig.sender.pieceBytes).toBeLessThanOrEqual(initial);
      }
    }
    expect(rig.arrived).toHaveLength(8);
  },
);

test("multiplexer/bounded-queue: send() rejects a frame when too much is waiting", () => {
  const rig = new Rig();
  const large = frame(60 * MB, 0);
  const taken = Array.from({ length: 6 }, (_, channel) => rig.sender.send(large, channel));
  expect(taken).toEqual([true, true, true, true, false, false]);
  expect(rig.sender.send(frame(10, 0))).toBe(true);
});

test("any frames arrive complete, once, and in the order of their lines", async () => {
  const sizes = fc.oneof(fc.integer({ min: 1, max: 100 }), fc.integer({ min: 1, max: 60_000 }));
  const sent = fc.record({ size: sizes, channel: fc.option(fc.integer({ min: 0, max: 40 })), steps: fc.nat(4) });
  await fc.assert(
    fc.property(fc.array(sent, { maxLength: 60, size: "max" }), (frames) => {
      const rig = new Rig();
      for (const [i, { size, channel, steps }] of frames.entries()) {
        const bytes = frame(size + 1, i % 200);
        bytes[0] = 0; // no kind of the connection
        expect(rig.sender.send(bytes, channel ?? undefined)).toBe(true);
        for (let n = 0; n < steps; n++) rig.step();
      }
      rig.finish();
      const numbers = rig.arrived.map((bytes) => {
        expect(bytes.at(-1)).toBe(bytes[1]);
        return bytes[1] ?? -1;
      });
      expect([...numbers].sort((a, b) => a - b)).toEqual(frames.map((_, i) => i));
      for (const [i, { size }] of frames.entries()) expect(rig.arrived[numbers.indexOf(i)]?.length).toBe(size + 1);
      for (let channel = 0; channel <= 40; channel++) {
        const ofLine = numbers.filter((i) => frames[i]?.channel === channel);
        expect(ofLine).toEqual([...ofLine].sort((a, b) => a - b));
      }
    }),
    { numRuns: 20 },
  );
});
