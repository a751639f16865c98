/** Two nodes over real sockets, with a connection that is much slower than the data that is sent over it. */
// @slow
import { connect, createServer, type Server, type Socket } from "node:net";
import { afterEach, expect, test } from "vitest";
import { groupId, incarnation, nodeId } from "../../base/ids.ts";
import { STREAM_WINDOW_BYTES } from "../../config/limits.ts";
import type { PeerFrame } from "../../group/peers/frames.ts";
import { Peers } from "../../group/peers/peers.ts";
import { StreamKind } from "../../group/streams/peer-streams.ts";
import { enrolled } from "../../group/testing/test-enrolment.ts";
import { FakeObserver, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { NodeClock } from "../node-clock.ts";
import { nodeKernels } from "../node-kernels.ts";
import { parseAddress } from "./address.ts";
import { NodeNetwork } from "./node-network.ts";

const GROUP = groupId(1);
const STEP_MS = 5;

const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close();
});

/** Forwards data at a limited speed. */
function passSlowly(from: Socket, to: Socket, bytesPerMs: number): void {
  from.on("data", (chunk: Buffer) => {
    from.pause();
    let at = 0;
    const step = (): void => {
      const end = Math.min(chunk.length, at + bytesPerMs * STEP_MS);
      to.write(chunk.subarray(at, end));
      at = end;
      if (at < chunk.length) setTimeout(step, STEP_MS);
      else setTimeout(() => from.resume(), STEP_MS);
    };
    step();
  });
  from.on("close", () => to.destroy());
  from.on("error", () => to.destroy());
}

async function slowLine(target: string, bytesPerMs: number): Promise<string> {
  const { host, port } = parseAddress(target);
  const server: Server = createServer((near) => {
    const far = connect({ host, port });
    passSlowly(near, far, bytesPerMs);
    passSlowly(far, near, bytesPerMs);
  });
  await new Promise<void>((resolve) => server.listen({ host: "127.0.0.1", port: 0 }, resolve));
  closing.push(async () => void server.close());
  const bound = server.address();
  if (bound === null || typeof bound === "string") throw new Error("no port");
  return `127.0.0.1:${bound.port}`;
}

class Pair {
  readonly received: number[] = [];
  readonly lost: string[] = [];

  async start(id: number): Promise<Peers> {
    const clock = new NodeClock();
    const peers = new Peers(
      { clock, network: new NodeNetwork(), observer: new FakeObserver(), kernels: nodeKernels, random: fakeRandom(id) },
      {
        clusterId: 1,
        nodeId: nodeId(id),
        incarnation: incarnation(id * 100),
        consensus: "raft",
        enrolment: enrolled,
        heartbeats: { everyMs: 20, failAfterMs: 400 },
      },
    );
    peers.register(GROUP, {
      frame: (_, frame: PeerFrame) => {
        if (frame.type === "consensus") this.received.push(frame.frame.length);
      },
      connected: () => undefined,
      disconnected: (peer) => void this.lost.push(`${id} lost ${peer}`),
      foreign: () => undefined,
    });
    await peers.listen("127.0.0.1:0");
    closing.push(() => peers.close());
    return peers;
  }

  /** Node 1 reaches node 2 over the slow link. */
  async connect(bytesPerMs: number): Promise<readonly [Peers, Peers]> {
    const [one, two] = [await this.start(1), await this.start(2)];
    const address = await slowLine(two.address ?? "", bytesPerMs);
    one.setPeers([{ id: nodeId(2), address, incarnation: 0 }], GROUP);
    await until(() => one.isConnected(nodeId(2)));
    return [one, two];
  }
}

async function until(isTrue: () => boolean): Promise<void> {
  const untilMs = Date.now() + 30_000;
  while (!isTrue() && Date.now() < untilMs) await new Promise((resolve) => setTimeout(resolve, 5));
}

test("a frame that takes longer than the heartbeat timeout arrives, because its bytes show that the peer is alive", async () => {
  const pair = new Pair();
  const [one] = await pair.connect(1_000);
  one.send(nodeId(2), GROUP, { type: "consensus", frame: new Uint8Array(1_000_000) });
  await until(() => pair.received.length > 0 || pair.lost.length > 0);
  expect([pair.lost, pair.received]).toEqual([[], [1_000_000]]);
});

test("a stream with a slow reader arrives whole, and messages of a group pass it", async () => {
  const pair = new Pair();
  const [one, two] = await pair.connect(10_000);
  const bytes = 3 * STREAM_WINDOW_BYTES;
  const part = Uint8Array.from({ length: bytes / 8 }, (_, i) => i % 251);
  let [read, wrong, passed] = [0, 0, 0];
  const ends: string[] = [];
  two.onStream(GROUP, StreamKind.snapshots, (_, reader) => {
    reader.onEnd = ({ type }) => void ends.push(type);
    reader.onBytes = (arrived) => {
      for (let i = 0; i < arrived.length; i++) if (arrived[i] !== ((read + i) % part.length) % 251) wrong++;
      read += arrived.length;
      setTimeout(() => reader.used(arrived.length), 10);
    };
  });
  const writer = one.openStream(nodeId(2), GROUP, StreamKind.snapshots, new Uint8Array(0));
  if (writer === undefined) throw new Error("no stream was opened");
  writer.onEnd = ({ type }) => void ends.push(type);
  for (let i = 0; i < 8; i++) {
    if (!writer.write(part)) await new Promise<void>((resolve) => (writer.onDrain = resolve));
    one.send(nodeId(2), GROUP, { type: "consensus", frame: new Uint8Array(10) });
    await until(() => pair.received.length > i);
    if (read < bytes) passed++;
  }
  writer.end();
  await until(() => ends.length === 2);
  expect([pair.lost, read, wrong, ends, passed]).toEqual([[], bytes, 0, ["complete", "complete"], 8]);
});
