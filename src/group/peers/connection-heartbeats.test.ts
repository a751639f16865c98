/** When silence ends a connection, and when it does not. The simulator tests cut cables under load. */
import { describe, expect, test } from "vitest";
import { groupId, incarnation, nodeId } from "../../base/ids.ts";
import { FakeNetwork, FakeObserver, fakeKernels, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { PausableClock } from "../../sim/testing/pausable-clock.ts";
import { enrolled } from "../testing/test-enrolment.ts";
import { ConnectionActivity, ConnectionHeartbeats } from "./connection-heartbeats.ts";
import { Peers } from "./peers.ts";

const timing = { everyMs: 100, failAfterMs: 1_000 };

class Lines {
  readonly clock = new ManualClock();
  readonly asked: number[] = [];
  readonly givenUp: { readonly channel: number; readonly atMs: number }[] = [];
  readonly pulses: ConnectionActivity[];
  readonly watch: ConnectionHeartbeats;
  #up: readonly number[];

  constructor(lines: number) {
    this.pulses = Array.from({ length: lines }, () => new ConnectionActivity(this.clock.monotonicMs()));
    this.#up = this.pulses.map((_, i) => i);
    this.watch = new ConnectionHeartbeats(this.clock, timing, {
      self: nodeId(1),
      announce: () => undefined,
      connections: () =>
        this.#up.flatMap((channel) => {
          const activity = this.pulses[channel];
          if (activity === undefined) return [];
          return {
            peer: nodeId(channel + 2),
            activity,
            isSending: true,
            ping: () => void this.asked.push(channel),
            close: () => {
              this.#up = this.#up.filter((up) => up !== channel);
              this.givenUp.push({ channel, atMs: this.clock.monotonicMs() });
            },
          };
        }),
    });
    this.watch.begin();
  }

  receive(channel: number): void {
    const activity = this.pulses[channel];
    if (activity !== undefined) activity.hasReceived = true;
  }
}

describe("ConnectionHeartbeats", () => {
  test("closes the silent connection, and only that one (keepalive/close-when-silent)", async () => {
    const lines = new Lines(2);
    for (let ms = 0; ms < 3_000; ms += 100) {
      lines.receive(0);
      await lines.clock.advance(100);
    }
    expect(lines.givenUp.map(({ channel }) => channel)).toEqual([1]);
    const idleMs = (lines.givenUp[0]?.atMs ?? 0) - 1_000;
    expect(idleMs).toBeGreaterThan(timing.failAfterMs);
    expect(idleMs).toBeLessThanOrEqual(timing.failAfterMs + 3 * timing.everyMs);
    expect(lines.asked.length).toBeGreaterThan(7);
    expect(lines.asked, "a connection that works is not asked").not.toContain(0);
  });

  test("waits longer if more bytes were sent (keepalive/time-for-bytes)", async () => {
    const lines = new Lines(1);
    await lines.clock.advance(150);
    const [activity] = lines.pulses;
    if (activity !== undefined) activity.sentBytes += 2_000_000; // two seconds over a slow link
    await lines.clock.advance(2_500);
    expect(lines.givenUp).toEqual([]);
    await lines.clock.advance(1_000);
    expect(lines.givenUp).toHaveLength(1);
  });

  test("closes nothing after a pause of its own process (keepalive/pause-is-not-silence)", async () => {
    const held = new PausableClock();
    const activity = new ConnectionActivity(held.monotonicMs());
    let given = 0;
    const watch = new ConnectionHeartbeats(held, timing, {
      self: nodeId(1),
      announce: () => undefined,
      connections: () => [
        {
          peer: nodeId(2),
          activity,
          isSending: true,
          ping: () => undefined,
          close: () => {
            given++;
          },
        },
      ],
    });
    watch.begin();
    await held.advance(900);
    held.pause(60_000); // paused for a minute between two heartbeats
    await held.advance(900);
    expect(given).toBe(0);
    await held.advance(400);
    expect(given).toBeGreaterThan(0);
    watch.close();
    expect(held.timerCount).toBe(0);
  });

  test("has no timer while nothing is connected, and after closing", async () => {
    const lines = new Lines(1);
    await lines.clock.advance(3_000);
    expect(lines.givenUp).toHaveLength(1);
    expect(lines.clock.timerCount).toBe(0);
    lines.watch.close();
    lines.watch.begin();
    expect(lines.clock.timerCount).toBe(0);
  });
});

test("Peers close a connection whose cable was cut, and dial again", async () => {
  const clock = new ManualClock();
  const network = new FakeNetwork();
  const told: string[] = [];
  const start = async (node: number): Promise<Peers> => {
    const peers = new Peers(
      { clock, network, observer: new FakeObserver(), kernels: fakeKernels, random: fakeRandom(node) },
      {
        clusterId: 9,
        nodeId: nodeId(node),
        incarnation: incarnation(node * 100),
        consensus: "raft",
        enrolment: enrolled,
        heartbeats: timing,
      },
    );
    peers.register(groupId(1), {
      frame: () => undefined,
      connected: (peer) => void told.push(`${node} met ${peer}`),
      disconnected: (peer) => void told.push(`${node} lost ${peer}`),
      foreign: () => undefined,
    });
    await peers.listen(`n${node}`);
    return peers;
  };
  const members = [1, 2].map((id) => ({ id: nodeId(id), address: `n${id}`, incarnation: 0 }));
  const one = await start(1);
  const two = await start(2);
  one.setPeers(members);
  two.setPeers(members);
  await clock.advance(5_000);
  // Idle connections stay open, because heartbeats are handled.
  expect(told.filter((text) => text.includes("lost"))).toEqual([]);
  told.length = 0;
  for (const { connection } of network.dialled) {
    connection.isHeld = true;
    if (connection.other !== undefined) connection.other.isHeld = true;
  }
  await clock.advance(timing.failAfterMs + 3 * timing.everyMs);
  expect(told).toEqual(expect.arrayContaining(["1 lost 2", "2 lost 1"]));
  await clock.advance(1_500);
  expect([one.isConnected(nodeId(2)), two.isConnected(nodeId(1))]).toEqual([true, true]);
  await one.close();
  await two.close();
  await clock.advance(5_000);
  expect(clock.timerCount).toBe(0);
});
