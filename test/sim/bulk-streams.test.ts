/**
 * Streams between whole nodes, in the simulator: drawn delays, resets, cuts, crashes, pauses, slow readers, ends given
 * up by both sides. `groupScenario` checks meanwhile that the group of the same nodes loses nothing and makes progress.
 */
import { expect, test } from "vitest";
import { groupId, nodeId } from "../../src/base/ids.ts";
import { Prng } from "../../src/base/prng.ts";
import { STREAM_WINDOW_BYTES } from "../../src/config/limits.ts";
import { StreamKind } from "../../src/group/streams/peer-streams.ts";
import type { StreamReader } from "../../src/group/streams/stream-reader.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import type { GroupNode } from "../../src/sim/testing/group-scenario.ts";
import { runGroup } from "./lib/group-run.ts";

/** A group that has nothing but these streams. */
const GROUP = groupId(120);
const PATTERN_BYTES = 250;
const pattern = Uint8Array.from({ length: PATTERN_BYTES + 512 * 1024 }, (_, i) => i % PATTERN_BYTES);

interface Followed {
  written: number;
  read: number;
  used: number;
  writerEnd: string | undefined;
  readerEnd: string | undefined;
}

interface Load {
  readonly bytesMax: number;
  /** The longest time that a reader needs for a part. */
  readonly storeMsMax: number;
  readonly abortChance: number;
  readonly pauseMs: number;
  /** The streams go over bulk connections, as those of files do. */
  readonly isBulk: boolean;
}

/** Opens streams between random nodes, and checks what arrives. */
class StreamLoad {
  readonly streams: Followed[] = [];
  readonly #load: Load;
  readonly #ready = new WeakSet<GroupNode>();

  constructor(load: Load) {
    this.#load = load;
  }

  readonly run = async (c: SimClient<GroupNode>): Promise<void> => {
    while (!c.stopping) {
      const from = c.anyNode();
      const to = (from % c.nodes) + 1;
      const number = this.streams.length;
      const random = new Prng(c.random.below(0x1_0000_0000));
      await c.call(to, async (node) => this.#accept(node, random));
      await c.call(from, async (node) => this.#write(node, to, number, random));
      await c.sleep(c.random.below(this.#load.pauseMs));
    }
  };

  count(end: string): number {
    return this.streams.filter(({ writerEnd, readerEnd }) => writerEnd === end || readerEnd === end).length;
  }

  async #accept(node: GroupNode, random: Prng): Promise<void> {
    if (this.#ready.has(node)) return;
    this.#ready.add(node);
    node.runtime.peers.onStream(GROUP, StreamKind.snapshots, (_, reader) => this.#read(node, reader, random));
  }

  #read(node: GroupNode, reader: StreamReader, random: Prng): void {
    const [low = 0, high = 0] = reader.header;
    const stream = this.streams[low + 256 * high];
    if (stream === undefined) throw new Error("a stream that was never opened");
    const { storeMsMax, abortChance } = this.#load;
    reader.onEnd = ({ type }) => void (stream.readerEnd = type);
    reader.onBytes = (bytes) => {
      if (stream.readerEnd !== undefined) throw new Error("peer-stream/ends-once: bytes after the end");
      for (const at of [0, bytes.length - 1]) {
        if (bytes[at] !== (stream.read + at) % PATTERN_BYTES)
          throw new Error("peer-stream/ordered-prefix: a wrong byte");
      }
      stream.read += bytes.length;
      if (stream.read - stream.used > STREAM_WINDOW_BYTES)
        throw new Error("peer-stream/backpressure: too much waits at the reader");
      if (random.chance(abortChance / 20)) {
        stream.readerEnd = "gave up";
        return reader.abort("the reader has enough");
      }
      node.runtime.ports.clock.timer(random.below(storeMsMax), () => {
        stream.used += bytes.length;
        reader.used(bytes.length);
      });
    };
  }

  #write(node: GroupNode, to: number, number: number, random: Prng): void {
    const { bytesMax, abortChance } = this.#load;
    const header = Uint8Array.of(number & 255, number >> 8);
    const { peers } = node.runtime;
    const bulk = this.#load.isBulk ? peers.bulk.to(nodeId(to)) : undefined;
    const writer =
      bulk === undefined
        ? peers.openStream(nodeId(to), GROUP, StreamKind.snapshots, header)
        : bulk.streams?.open(GROUP, StreamKind.snapshots, header);
    const stream: Followed = { written: 0, read: 0, used: 0, writerEnd: undefined, readerEnd: undefined };
    this.streams.push(stream);
    if (writer === undefined) {
      stream.writerEnd = "not opened";
      return;
    }
    const bytes = random.below(bytesMax);
    const isAborted = random.chance(abortChance);
    const goOn = (): void => {
      while (stream.written < bytes) {
        const at = stream.written % PATTERN_BYTES;
        const length = Math.min(bytes - stream.written, 1 + random.below(300_000));
        stream.written += length;
        if (!writer.write(pattern.subarray(at, at + length))) return;
      }
      if (!isAborted) return writer.end();
      stream.writerEnd = "gave up";
      writer.abort("the writer has nothing more");
    };
    writer.onDrain = goOn;
    writer.onEnd = ({ type }) => void (stream.writerEnd = type);
    goOn();
  }

  /** peer-stream/ordered-prefix. */
  check(): void {
    for (const { written, read, used, writerEnd, readerEnd } of this.streams) {
      if (read > written) throw new Error("more bytes were read than written");
      if ((writerEnd === "complete" || readerEnd === "complete") && used !== written) {
        throw new Error(`complete, and ${used} of ${written} bytes were used`);
      }
    }
  }
}

test.each(isLong ? [1, 2, 3, 4, 5, 6, 7, 8] : [1, 2])(
  "streams are whole or end with a reason, whatever fails, seed %i",
  async (seed) => {
    const isBulk = seed % 2 === 0;
    const load = new StreamLoad({ bytesMax: 5_000_000, storeMsMax: 30, abortChance: 0.3, pauseMs: 200, isBulk });
    const run = await runGroup(seed, {
      durationMs: 8_000,
      clients: 2,
      faults: {
        kinds: ["reset", "partition", "crash", "pause"],
        swarm: false,
        meanGapMs: 700,
        electionMs: 1_000,
      },
      network: {},
      operator: load.run,
      check: () => load.check(),
    });
    expect(run.result.trace.counts.get("peer-frame-bad") ?? 0).toBe(0);
    expect(run.result.trace.counts.has("bulk-connected")).toBe(isBulk);
    for (const end of ["complete", "aborted", "broken"]) expect([end, load.count(end)]).not.toEqual([end, 0]);
  },
);

test.each([false, true])(
  "as many streams as are allowed, with more than the links can carry, cost no leader its office; bulk: %s",
  async (isBulk) => {
    const load = new StreamLoad({ bytesMax: 20_000_000, storeMsMax: 5, abortChance: 0, pauseMs: 20, isBulk });
    const link = { delayMinMs: 1, delayMeanMs: 0.5, bytesPerMs: 2_000, lossChance: 0, retransmitMs: 200 };
    const run = await runGroup(1, {
      durationMs: 3_000,
      clients: 2,
      faults: [],
      network: { datagram: undefined, resetChance: 0, corruptChance: 0, link },
      operator: load.run,
      check: () => load.check(),
    });
    const elected = run.events.filter(({ event }) => event.type === "role" && event["role"] === "leader");
    const lost = run.events.filter(
      ({ event }) => /^(peer|bulk)-lost$/.test(event.type) && event["reason"] !== "closed by peer",
    );
    expect([elected.length, lost]).toEqual([1, []]);
    expect(load.streams.length).toBeGreaterThan(60);
  },
);
