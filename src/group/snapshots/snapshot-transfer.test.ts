/**
 * Sender and receiver of snapshots, over a connection that loses, repeats and damages frames. `group-snapshots.test.ts`
 * tests whole nodes.
 */
import { describe, expect, test } from "vitest";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { logIndex, nodeId, term } from "../../base/ids.ts";
import { EMPTY_CONFIGURATION } from "../../consensus/contract/configuration.ts";
import { sleep } from "../../ports/clock.ts";
import { FakeDisk, FakeObserver, fakeKernels } from "../../sim/testing/fake-ports.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import type { PeerFrame } from "../peers/frames.ts";
import type { StreamWriter } from "../streams/stream-writer.ts";
import { StreamPair } from "../testing/stream-pair.ts";
import { receiveChunks } from "./chunk-channel.ts";
import { SnapshotReceiver, SnapshotSender } from "./snapshot-transfer.ts";

const LEADER = nodeId(1);
const start = { index: logIndex(100), term: term(3), chain: 5, configuration: EMPTY_CONFIGURATION };
const meta = utf8("meta");

/** How the chunks travel: as frames if no stream is available. */
const ways = ["streams", "frames"] as const;
type Way = (typeof ways)[number];

/**
 * A receiver and several senders on one connection. `spoil` changes frames to the receiver, or drops them (undefined).
 */
class Rig {
  readonly clock = new ManualClock();
  readonly disk = new FakeDisk();
  readonly observer = new FakeObserver();
  readonly installed: string[] = [];
  readonly progress: string[] = [];
  readonly failures: unknown[] = [];
  spoil: (frame: PeerFrame) => PeerFrame | undefined = (frame) => frame;
  isWanted = true;
  isDeaf = false;
  /** How long the receiver needs to install the state. */
  installMs = 0;
  /** Bytes that still wait for the connection. */
  queuedBytes = 0;
  offersSent = 0;
  chunksSent = 0;
  closed = 0;
  receiver: SnapshotReceiver;
  readonly #senders = new Map<number, SnapshotSender>();
  readonly #chunks: readonly Uint8Array[];
  readonly #way: Way;
  /** The connections of the senders. */
  readonly pairs: StreamPair[] = [];

  constructor(chunks: readonly Uint8Array[], way: Way) {
    this.#chunks = chunks;
    this.#way = way;
    this.receiver = this.#createReceiver();
  }

  /** Restarts the receiving process, which loses its memory. */
  restart(): void {
    this.receiver = this.#createReceiver();
  }

  send(id: number, from = LEADER): { readonly sender: SnapshotSender; readonly done: Promise<boolean> } {
    const chunks = this.#chunks;
    const sender = new SnapshotSender(this.clock, {
      id,
      term: term(3),
      source: {
        start,
        meta,
        async *chunks() {
          yield* chunks;
        },
        close: () => {
          this.closed++;
        },
      },
      bytesPerSecond: 1_000_000,
      crc32: fakeKernels.crc32,
      queuedBytes: () => this.queuedBytes,
      openStream: () => (this.#way === "streams" ? this.#openStream(from) : undefined),
      send: (frame) => {
        if (frame.type === "snapshot-chunk") this.chunksSent++;
        if (frame.type === "snapshot-offer") this.offersSent++;
        const spoilt = this.spoil(frame);
        if (spoilt?.type === "snapshot-offer" || spoilt?.type === "snapshot-chunk") this.receive(spoilt, from);
        return true;
      },
    });
    this.#senders.set(id, sender);
    return { sender, done: sender.run() };
  }

  #openStream(from: typeof LEADER): StreamWriter | undefined {
    const pair = new StreamPair();
    this.pairs.push(pair);
    pair.far.onOpened = (reader) =>
      receiveChunks(reader, async (chunk) => {
        this.chunksSent++;
        const spoilt = this.spoil(chunk);
        if (spoilt?.type !== "snapshot-chunk") return;
        await this.receiver.handle(from, spoilt).catch((error: unknown) => this.failures.push(error));
      });
    pair.deliversItself();
    return pair.near.open();
  }

  receive(frame: Extract<PeerFrame, { type: "snapshot-offer" | "snapshot-chunk" }>, from = LEADER): void {
    this.receiver.handle(from, frame).catch((error: unknown) => this.failures.push(error));
  }

  #createReceiver(): SnapshotReceiver {
    const { clock, disk, observer } = this;
    return new SnapshotReceiver(
      { clock, disk, kernels: fakeKernels, observer },
      {
        directory: "group",
        accepts: () => this.isWanted,
        install: async (snapshot) => {
          const parts: Uint8Array[] = [];
          for await (const chunk of snapshot.chunks()) parts.push(chunk);
          await sleep(clock, this.installMs);
          this.installed.push(
            `${snapshot.start.index}: ${concatBytes(parts).length} bytes, ${snapshot.meta.length} of meta`,
          );
        },
        send: (_, frame) => {
          if (frame.type !== "snapshot-progress") return;
          this.progress.push(`${frame.state} ${frame.offset}`);
          if (!this.isDeaf) queueMicrotask(() => this.#senders.get(frame.snapshot)?.onProgress(frame));
        },
      },
    );
  }
}

const chunksOf = (count: number, length = 100): Uint8Array[] =>
  Array.from({ length: count }, (_, i) => new Uint8Array(length).fill(i + 1));

async function finish(rig: Rig, done: Promise<boolean>, withinMs = 60_000): Promise<boolean> {
  let result: boolean | undefined;
  void done.then((ok) => {
    result = ok;
  });
  for (let ms = 0; ms < withinMs && result === undefined; ms += 50) await rig.clock.advance(50);
  if (result === undefined) throw new Error("the sender did not end");
  return result;
}

describe.each(ways)("a snapshot over %s", (way) => {
  test.each([0, 1, 2, 30])("of %i chunks arrives whole, and leaves no file", async (count) => {
    const rig = new Rig(chunksOf(count), way);
    expect(await finish(rig, rig.send(7).done)).toBe(true);
    expect(rig.installed).toEqual([`100: ${count * 100} bytes, 4 of meta`]);
    expect([rig.closed, rig.clock.timerCount, rig.disk.files.size, rig.disk.opened.size]).toEqual([1, 0, 0, 0]);
    expect(rig.failures).toEqual([]);
  });

  test("continues after lost frames, and sends only the missing chunks again", async () => {
    const rig = new Rig(chunksOf(40), way);
    let count = 0;
    rig.spoil = (frame) => (++count >= 20 && count < 25 ? undefined : frame);
    expect(await finish(rig, rig.send(7).done)).toBe(true);
    expect(rig.installed).toHaveLength(1);
    expect(rig.chunksSent).toBeLessThanOrEqual(40 + 2 * 8);
  });

  test("is not disturbed by frames that are repeated, late, damaged or have another id", async () => {
    const rig = new Rig(chunksOf(20), way);
    const seen: PeerFrame[] = [];
    rig.spoil = (frame) => {
      seen.push(frame);
      if (frame.type !== "snapshot-chunk") return frame;
      rig.receive({ ...frame, bytes: frame.bytes.map((b) => b ^ 1) });
      rig.receive({ ...frame, snapshot: 8 });
      rig.receive(frame, nodeId(2));
      for (const old of seen.slice(-3))
        if (old.type === "snapshot-chunk" || old.type === "snapshot-offer") rig.receive(old);
      return undefined; // the three frames above contained it
    };
    expect(await finish(rig, rig.send(7).done)).toBe(true);
    expect(rig.installed).toEqual(["100: 2000 bytes, 4 of meta"]);
    expect(rig.failures).toEqual([]);
  });

  test("that is not needed is rejected immediately; one that entries have overtaken is rejected at its end", async () => {
    const refused = new Rig(chunksOf(5), way);
    refused.isWanted = false;
    expect(await finish(refused, refused.send(7).done)).toBe(false);
    expect(refused.chunksSent).toBe(0);

    const overtaken = new Rig(chunksOf(5), way);
    overtaken.spoil = (frame) => {
      if (frame.type === "snapshot-chunk" && frame.last) overtaken.isWanted = false;
      return frame;
    };
    expect(await finish(overtaken, overtaken.send(7).done)).toBe(false);
    expect(overtaken.installed).toEqual([]);
    expect([overtaken.disk.files.size, overtaken.disk.opened.size]).toEqual([0, 0]);
  });

  test("is replaced by a newer one from the leader", async () => {
    const rig = new Rig(chunksOf(30), way);
    rig.spoil = (frame) =>
      frame.type === "snapshot-chunk" && frame.snapshot === 7 && frame.offset > 500 ? undefined : frame;
    const old = rig.send(7);
    await rig.clock.advance(200);
    old.sender.stop();
    expect(await finish(rig, old.done)).toBe(false);
    expect(await finish(rig, rig.send(8).done)).toBe(true);
    expect(rig.installed).toHaveLength(1);
    expect(rig.closed).toBe(2);
  });

  test("is not replaced by one from another replica, until its own sender has been silent for a while (transfer/no-preemption)", async () => {
    const rig = new Rig(chunksOf(200, 1_000), way);
    const first = rig.send(7);
    await rig.clock.advance(50);
    expect(await finish(rig, rig.send(8, nodeId(2)).done)).toBe(false);
    expect(rig.progress).toContain("rejected 0");
    first.sender.stop();
    expect(await finish(rig, first.done)).toBe(false);
    expect(await finish(rig, rig.send(9, nodeId(2)).done)).toBe(false);
    await rig.clock.advance(3_000);
    expect(await finish(rig, rig.send(10, nodeId(2)).done)).toBe(true);
    expect(rig.installed).toHaveLength(1);
  });

  test("to a receiver that restarted ends soon, because its first chunks are lost", async () => {
    const rig = new Rig(chunksOf(60), way);
    let restarted = false;
    rig.spoil = (frame) => {
      if (!restarted && frame.type === "snapshot-chunk" && frame.offset === 3_000) {
        restarted = true;
        rig.restart();
      }
      return frame;
    };
    const began = rig.clock.monotonicMs();
    expect(await finish(rig, rig.send(7).done)).toBe(false);
    expect(rig.clock.monotonicMs() - began).toBeLessThan(4_000);
    expect(await finish(rig, rig.send(8).done)).toBe(true);
    expect(rig.installed).toHaveLength(1);
  });

  test("to a silent receiver ends after some attempts", async () => {
    const rig = new Rig(chunksOf(5), way);
    rig.isDeaf = true;
    expect(await finish(rig, rig.send(7).done)).toBe(false);
    expect(rig.clock.timerCount).toBe(0);
  });

  test("may take minutes to install: the sender waits, or the next one would come too late as well (transfer/wait-for-install)", async () => {
    for (const count of [0, 1, 30]) {
      const rig = new Rig(chunksOf(count), way);
      rig.installMs = 180_000;
      expect(await finish(rig, rig.send(7).done, 200_000)).toBe(true);
      expect(rig.installed).toHaveLength(1);
      expect(rig.offersSent).toBe(1);
    }
  });

  test("to a receiver that stops during the installation ends", async () => {
    const rig = new Rig(chunksOf(5), way);
    rig.installMs = 180_000;
    const { done } = rig.send(7);
    await rig.clock.advance(20_000);
    rig.spoil = () => undefined;
    expect(await finish(rig, done, 20_000)).toBe(false);
  });

  test("is not sent again while what was sent still waits for a slow connection", async () => {
    const rig = new Rig(chunksOf(5), way);
    const late: PeerFrame[] = [];
    rig.queuedBytes = 16_000_000;
    rig.spoil = (frame) => {
      if (rig.queuedBytes === 0) return frame;
      late.push(frame);
      return undefined;
    };
    const { done } = rig.send(7);
    await rig.clock.advance(9_000);
    expect(late).toHaveLength(1);
    rig.queuedBytes = 0;
    for (const frame of late) if (frame.type === "snapshot-offer") rig.receive(frame);
    expect(await finish(rig, done)).toBe(true);
  });

  test("whose sender is gone is removed after a while (transfer/no-leftover-file)", async () => {
    const rig = new Rig(chunksOf(50), way);
    const { sender, done } = rig.send(7);
    await rig.clock.advance(2);
    sender.stop();
    expect(await finish(rig, done)).toBe(false);
    await rig.receiver.discardAbandoned();
    expect(rig.disk.files.size).toBe(1); // the transfer may still be resumed
    await rig.clock.advance(20_000);
    await rig.receiver.discardAbandoned();
    expect([rig.disk.files.size, rig.disk.opened.size]).toEqual([0, 0]);
  });

  test("on a full disk is rejected, and its file removed (transfer/full-disk-rejects)", async () => {
    for (const spaceBytes of [0, 3, 250, 1_000, 5_410]) {
      const rig = new Rig(chunksOf(50), way);
      rig.disk.spaceBytes = spaceBytes;
      expect(await finish(rig, rig.send(7).done)).toBe(false);
      expect([rig.disk.files.size, rig.disk.opened.size]).toEqual([0, 0]);
      expect([rig.failures, rig.installed]).toEqual([[], []]);
      rig.disk.spaceBytes = 1_000_000;
      expect(await finish(rig, rig.send(8).done)).toBe(true);
    }
  });

  test("is not installed when the disk fails (transfer/verify-then-install)", async () => {
    const rig = new Rig(chunksOf(5), way);
    rig.disk.failsAt = "snapshot.in";
    const { sender, done } = rig.send(7);
    await rig.clock.advance(500);
    expect(rig.failures).toEqual([expect.objectContaining({ code: "DISK_FAILED" })]);
    expect(rig.installed).toEqual([]);
    sender.stop();
    expect(await finish(rig, done)).toBe(false);
  });

  test("close() waits for what is being written and closes the file", async () => {
    const rig = new Rig(chunksOf(50), way);
    rig.spoil = (frame) => (frame.type === "snapshot-chunk" && frame.offset > 1_000 ? undefined : frame);
    const { sender, done } = rig.send(7);
    await rig.clock.advance(300);
    await rig.receiver.close();
    await settle();
    expect(rig.disk.opened.size).toBe(0);
    sender.stop();
    expect(await finish(rig, done)).toBe(false);
  });
});

test("a snapshot to a node without streams goes one chunk at a time on a busy connection, so that heartbeats get through", async () => {
  const rig = new Rig(chunksOf(30), "frames");
  rig.queuedBytes = 4_000_000;
  rig.spoil = (frame) => {
    if (frame.type === "snapshot-chunk") rig.isDeaf = true;
    return frame;
  };
  const { done } = rig.send(7);
  await rig.clock.advance(900);
  expect(rig.chunksSent).toBe(1);
  rig.spoil = (frame) => frame;
  rig.isDeaf = false;
  expect(await finish(rig, done), "the transfer continues after a lost response").toBe(true);
});

test("a transfer that broke at 90 % continues there, on another stream", async () => {
  const rig = new Rig(chunksOf(100), "streams");
  let isBroken = false;
  rig.spoil = (frame) => {
    if (frame.type !== "snapshot-chunk" || frame.offset < 9_000 || isBroken) return frame;
    isBroken = true;
    rig.pairs[0]?.break();
    return undefined;
  };
  expect(await finish(rig, rig.send(7).done)).toBe(true);
  expect([rig.installed, rig.pairs.length, rig.offersSent]).toEqual([["100: 10000 bytes, 4 of meta"], 2, 2]);
  expect(rig.chunksSent).toBeLessThanOrEqual(100 + 8);
});
