/** An idle cluster does little, and handles failures as one that does not rest (design/consensus.md#groups). */
import { expect, test } from "vitest";
import { META_GROUP, nodeId } from "../../src/base/ids.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { at, type LargeClient, type LargeClusterOptions, runLargeCluster } from "./lib/large-cluster.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";

const NODES = 3;
const SECONDS = 10;
/** Timers that are due within this time of the previous one share its wake-up. */
const SHARED_MS = 5;

/** Per second, in the whole cluster. */
async function idleRates(
  options: Partial<LargeClusterOptions>,
): Promise<Record<"frames" | "timers" | "wakeUps", number>> {
  const counts = { timers: 0, wakeUps: 0 };
  const prepare: LargeClusterOptions["prepare"] = async ({ clock }) => {
    const timer = clock.timer.bind(clock);
    let firedMs = 0;
    clock.timer = (delayMs, callback) =>
      timer(delayMs, () => {
        counts.timers++;
        if (clock.monotonicMs() - firedMs > SHARED_MS) counts.wakeUps++;
        firedMs = clock.monotonicMs();
        callback();
      });
  };
  return await runLargeCluster({ nodes: NODES, prepare, ...options }, async (client, meters) => {
    await at(client, 1, async ({ sql }) => {
      const session = await openSession(sql);
      await rowsOf(session, "create table t (id int primary key)");
      await session.close();
    });
    await client.sleep(45_000);
    const sent = (): number => meters.reduce((sum, meter) => sum + meter.sent, 0);
    const before = { ...counts, frames: sent() };
    await client.sleep(1_000 * SECONDS);
    return {
      frames: (sent() - before.frames) / SECONDS,
      timers: (counts.timers - before.timers) / SECONDS,
      wakeUps: (counts.wakeUps - before.wakeUps) / SECONDS,
    };
  });
}

test("three idle nodes send few frames, and their timers share few wake-ups", async () => {
  const { frames, timers, wakeUps } = await idleRates({});
  expect(frames).toBeLessThanOrEqual(42);
  expect(timers).toBeLessThanOrEqual(75);
  expect(wakeUps).toBeLessThanOrEqual(20);
});

test("no node rests before the upgrade is finalized", async () => {
  expect((await idleRates({ clusterVersionMax: 2 })).frames).toBeGreaterThan(130);
});

/** With the odd 23 ms, the faults meet all phases of the heartbeats. */
const EVERY_MS = 6_023;
const FAULTS = 9;

type Cuts = readonly (readonly [number, number])[];
const cut = (cuts: Cuts, forMs: number, atMs: number): Fault => ({
  type: "partition",
  shape: "link",
  cuts,
  forMs,
  atMs,
});
const toLeader: Cuts = [
  [2, 1],
  [3, 1],
];
const bothWays = (cuts: Cuts): Cuts =>
  cuts.flatMap(
    ([a, b]): Cuts => [
      [a, b],
      [b, a],
    ],
  );

interface Delays {
  /** From each fault until the first pre-vote in the meta group, and until the first closed connection. */
  readonly preVotes: readonly number[];
  readonly closings: readonly number[];
  /** Until node 1 no longer leads. */
  readonly resignations: readonly number[];
}

/** Node 1 leads the resting meta group whenever a fault begins. A fault without the event adds no delay. */
async function delaysAfter(fault: (atMs: number) => Fault): Promise<Delays> {
  const times = { preVotes: [] as number[], closings: [] as number[], resignations: [] as number[] };
  const observe: LargeClusterOptions["observe"] = (node, { type, group, role }, timeMs) => {
    if (type === "role" && group === META_GROUP && role === "pre-candidate") times.preVotes.push(timeMs);
    if (type === "role" && group === META_GROUP && node === 1) times.resignations.push(timeMs);
    if (type === "peer-lost") times.closings.push(timeMs);
  };
  const offsets = Array.from({ length: FAULTS }, (_, i) => (i + 1) * EVERY_MS);
  const faults = { plan: offsets.map(fault), durationMs: (FAULTS + 1) * EVERY_MS };
  const story = async (client: LargeClient): Promise<readonly number[]> => {
    const starts = offsets.map((ms) => client.nowMs + ms);
    for (const startMs of starts) {
      await client.sleep(startMs - 2_000 - client.nowMs);
      await at(client, 1, ({ node }) => (node.group.isLeader ? undefined : node.group.transferLeader(nodeId(1))));
    }
    await client.sleep(5_000);
    return starts;
  };
  const starts = await runLargeCluster({ nodes: NODES, faults, observe }, story);
  const first = (all: readonly number[]): readonly number[] =>
    starts.flatMap((startMs) => all.map((ms) => ms - startMs).find((ms) => ms >= 0 && ms < 3_000) ?? []);
  return { preVotes: first(times.preVotes), closings: first(times.closings), resignations: first(times.resignations) };
}

function expectBetween(delays: readonly number[], minMs: number, maxMs: number): void {
  expect(delays).toHaveLength(FAULTS);
  expect(delays.filter((ms) => ms < minMs || ms > maxMs)).toEqual([]);
}

test.each([
  ["paused", (atMs: number): Fault => ({ type: "pause", node: 1, forMs: 2_000, atMs })],
  ["cut off", (atMs: number): Fault => cut(bothWays(toLeader), 2_000, atMs)],
])("a resting leader that is %s is detected within the usual timeouts (rest/same-patience)", async (_, fault) => {
  const { preVotes, closings } = await delaysAfter(fault);
  expectBetween(preVotes, 450, 1_000);
  expectBetween(closings, 800, 1_110);
});

test("a resting leader that hears nobody steps down in time (rest/silent-before-stepping-down)", async () => {
  const { preVotes, resignations } = await delaysAfter((atMs) => cut(toLeader, 2_000, atMs));
  expectBetween(resignations, 450, 710);
  expectBetween(preVotes, 450, 1_110);
});

test("a cut link between resting followers is closed in time (keepalive/one-frame-at-rest)", async () => {
  const { preVotes, closings } = await delaysAfter((atMs) => cut([[2, 3]], 2_000, atMs));
  expectBetween(closings, 800, 1_110);
  expect(preVotes).toEqual([]);
});

test.each([
  ["a pause", (atMs: number): Fault => ({ type: "pause", node: 1, forMs: 430, atMs })],
  ["an outage of the network", (atMs: number): Fault => cut(bothWays(toLeader), 430, atMs)],
])("%s of less than an election timeout does not disturb a resting leader", async (_, fault) => {
  expect(await delaysAfter(fault)).toEqual({ preVotes: [], closings: [], resignations: [] });
});
