/** Bulk connections over a network that delivers immediately. Under faults: `test/sim/bulk-streams.test.ts`. */
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { groupId, incarnation, nodeId } from "../../base/ids.ts";
import { sleep } from "../../ports/clock.ts";
import {
  type FakeConnection,
  FakeNetwork,
  FakeObserver,
  fakeKernels,
  fakeRandom,
} from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { StreamKind } from "../streams/peer-streams.ts";
import { enrolled } from "../testing/test-enrolment.ts";
import { CallService, PeerCalls } from "./node-calls.ts";
import { Peers } from "./peers.ts";

const [ONE, TWO] = [nodeId(1), nodeId(2)];

class World {
  readonly clock = new ManualClock();
  readonly network = new FakeNetwork();
  /** What a group has learned about broken connections. */
  readonly lost: string[] = [];
  /** The request `wait` is handled when this resolves. */
  readonly mayAnswer = new Deferred<void>();
  #seed = 1;

  async start(id: number) {
    const { clock, network } = this;
    const peers = new Peers(
      { clock, network, observer: new FakeObserver(), kernels: fakeKernels, random: fakeRandom(this.#seed++) },
      {
        clusterId: 9,
        nodeId: nodeId(id),
        incarnation: incarnation(100 * id),
        consensus: "raft",
        enrolment: enrolled,
        heartbeats: { everyMs: 100, failAfterMs: 500 },
      },
    );
    const ignore = (): void => undefined;
    const disconnected = (peer: number): void => void this.lost.push(`${id} lost ${peer}`);
    peers.register(groupId(1), { frame: ignore, connected: ignore, foreign: ignore, disconnected });
    await peers.listen(`n${id}`);
    const calls = new PeerCalls({ peers, clock, nodeId: nodeId(id), callTimeoutMs: 5_000 });
    calls.handle(CallService.blobs, async (request) => {
      if (fromUtf8(request) === "wait") await this.mayAnswer.promise;
      return request;
    });
    calls.onStream(StreamKind.blobs, ignore);
    const ask = (text: string, isBulk = true): Promise<string> =>
      calls
        .call(nodeId(3 - id), CallService.blobs, utf8(text), { isBulk })
        .then(fromUtf8, (error: { readonly code: string }) => error.code);
    return { peers, calls, ask };
  }

  /** Node 1 has dialled node 2, and has made a bulk call. */
  async pair() {
    const [one, two] = [await this.start(1), await this.start(2)];
    one.peers.setPeers([ONE, TWO].map((id) => ({ id, address: `n${id}`, incarnation: 0 })));
    await this.clock.advance(50);
    expect(this.network.dialled).toHaveLength(1);
    expect(await one.ask("first")).toBe("first");
    await this.clock.advance(10);
    return [one, two] as const;
  }

  /** 0 is the usual connection. */
  connection(index: number): FakeConnection {
    const found = this.network.dialled[index];
    if (found === undefined) throw new Error(`connection ${index} was not dialled`);
    return found.connection;
  }
}

const carried = ({ sent }: FakeConnection, text: string): boolean => sent.some((one) => fromUtf8(one).includes(text));

test("bulk/optional: bulk data use the usual connection until their own one stands, and other calls stay there", async () => {
  const world = new World();
  const [one] = await world.pair();
  expect([await one.ask("second"), await one.ask("other", false)]).toEqual(["second", "other"]);
  one.calls.openStream(TWO, StreamKind.blobs, utf8("stream"));
  const where = (text: string): readonly boolean[] => [0, 1].map((i) => carried(world.connection(i), text));
  expect(["first", "second", "other", "stream"].map(where)).toEqual([
    [true, false],
    [false, true],
    [true, false],
    [false, true],
  ]);
  await world.clock.advance(5_000); // an idle one stays
  expect([world.network.dialled.length, world.connection(1).isOpen, world.lost]).toEqual([2, true, []]);
});

test("bulk/same-process: a bulk connection ends with the usual one, so a new process gets no reply of the old one", async () => {
  const world = new World();
  const [one] = await world.pair();
  const old = one.ask("wait");
  await world.clock.advance(10);
  const again = await world.start(1); // the first process still has its connections
  again.peers.setPeers([ONE, TWO].map((id) => ({ id, address: `n${id}`, incarnation: 0 })));
  await world.clock.advance(1);
  expect([await old, world.connection(1).isOpen]).toEqual(["OUTCOME_UNKNOWN", false]);
});

test("bulk/same-process: a process without a usual connection gets no bulk connection, although it knows the secret", async () => {
  const world = new World();
  const [one, two] = [await world.start(1), await world.start(2)];
  one.peers.setPeers([ONE, TWO].map((id) => ({ id, address: `n${id}`, incarnation: 0 })));
  await world.clock.advance(50);
  world.connection(0).other?.end("reset"); // only node 2 knows
  void one.ask("first");
  await world.clock.advance(10);
  expect([world.connection(1).isOpen, two.peers.bulk.linksOf(ONE)]).toEqual([false, undefined]);
});

test.each(["breaks", "falls silent"])(
  "bulk/close-together: if it %s, only its own calls and streams end, and it is made again",
  async (fault) => {
    const world = new World();
    const [one] = await world.pair();
    const [bulk, usual] = [one.ask("wait"), one.ask("wait", false)];
    const ends: string[] = [];
    const writer = one.calls.openStream(TWO, StreamKind.blobs, utf8("stream"));
    if (writer !== undefined) writer.onEnd = ({ type }) => void ends.push(type);
    await world.clock.advance(10);
    if (fault === "breaks") world.connection(1).close();
    else world.connection(1).isHeld = true;
    await world.clock.advance(1_000);
    world.mayAnswer.resolve();
    expect([await bulk, await usual, ends, world.lost]).toEqual(["OUTCOME_UNKNOWN", "wait", ["broken"], []]);
    expect(await one.ask("meanwhile")).toBe("meanwhile");
    await world.clock.advance(10);
    expect(await one.ask("later")).toBe("later");
    expect(carried(world.connection(2), "later")).toBe(true);
  },
);

test("keepalive/close-when-silent: it stays while only replies come over it, one after the other", async () => {
  const world = new World();
  const [one, two] = await world.pair();
  const service = CallService.jobRuns;
  two.calls.handle(service, async (request) => {
    await sleep(world.clock, 50 * (request[0] ?? 0)); // a slow disk
    return request;
  });
  const replies = Promise.allSettled(
    Array.from({ length: 40 }, (_, i) => one.calls.call(TWO, service, Uint8Array.of(i), { isBulk: true })),
  );
  for (let i = 0; i < 50; i++) await world.clock.advance(50);
  expect((await replies).filter(({ status }) => status === "rejected")).toEqual([]);
});
