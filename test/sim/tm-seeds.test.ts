/**
 * Transaction managers under a fault at every point of a story, and under random faults from seeds. `ALTHING_LONG=1`
 * tries every type of fault in every story, and 5,000 seeds.
 */
import { describe, expect, it } from "vitest";
import { testSeeds } from "./lib/seeds.ts";
import { type Fault, faultTypes, type Member, TmWorld, type Transfer } from "./lib/tm-world.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const LONG_MS = 3_600_000;
/** After the last fault: the TTL of a session, and two scans. */
const ORPHAN_BOUND_MS = 25_000;
const TAKEOVER_BOUND_MS = 5_000;

const stories = {
  "two phases": { writes: ["a", "b", "plain"] },
  "one phase": { writes: ["b"], reads: ["a"] },
  "a key": { key: "clé 鍵", ack: "decided" },
  "an abort": { writes: ["a", "plain"], workMs: 100, timeoutMs: 50 },
} as const satisfies Record<string, Transfer>;

/** Waits until nothing is in doubt, and checks the invariants. */
async function settle(world: TmWorld, members: readonly Member[]): Promise<void> {
  const isFinal = async (): Promise<boolean> => {
    const member = members.findLast(({ process }) => !process.isDead);
    if (member === undefined || world.clock.monotonicMs() <= world.healedAtMs + 20) return false;
    const outcomes = await Promise.all(world.attempts.map((attempt) => world.ask(member, attempt)));
    const isKnown = outcomes.every((outcome) => outcome === "committed" || outcome === "aborted");
    return isKnown && world.prepared.length === 0 && (await world.log.inDoubt()).length === 0;
  };
  world.inject();
  const leftMs = Math.max(0, world.healedAtMs - world.clock.monotonicMs());
  await world.within(leftMs + ORPHAN_BOUND_MS, "tm/no-orphan: everything is finished", isFinal);
  world.check();
}

/** Returns the labels of the points that it has passed. */
async function runStory(story: Transfer, faults: readonly Fault[], forMs = 300): Promise<readonly string[]> {
  const world = new TmWorld();
  const members = [await world.start(), await world.start()];
  if (faults.length > 1) members.push(await world.start());
  const [coordinator = expect.unreachable(), other = expect.unreachable()] = members;
  world.inject(...faults);
  world.transfer(coordinator, story);
  await world.pass(forMs);
  const points = [...world.points];
  if (faults.length === 1 && faults[0]?.type === "death") {
    const leftMs = world.healedAtMs + TAKEOVER_BOUND_MS - world.clock.monotonicMs();
    const isReleased = (): boolean => Object.values(world.databases).every(({ branches }) => branches.size === 0);
    await world.within(leftMs, "tm/takeover-bound: the locks are released", isReleased);
  }
  if (story.key !== undefined && !other.process.isDead) world.transfer(other, story);
  await world.pass(20);
  await settle(world, members);
  return points;
}

describe.each(Object.entries(stories))("a transaction with %s", (name, story) => {
  const types =
    isLong || name === "two phases" ? faultTypes : (["death", name === "a key" ? "pause" : "delay"] as const);
  it.each(types)(
    "has one outcome after the fault %s at any point",
    async (type) => {
      const points = await runStory(story, []);
      expect(points.length).toBeGreaterThanOrEqual(8);
      for (const [at, label] of points.entries()) {
        const fault = { at, type, forMs: type === "death" || type === "loss" ? 0 : type === "delay" ? 700 : 4_500 };
        await expect(runStory(story, [fault]), `${JSON.stringify(fault)}: ${label}`).resolves.toBeDefined();
      }
    },
    LONG_MS,
  );
});

it.each(["before log decision", "after log decision"])(
  "a manager that dies at any point of the recovery after a death %s is replaced by a third",
  async (at) => {
    const first = { at, type: "death" } as const;
    const points = await runStory({}, [first, { at: -1, type: "death" }], 4_500);
    const from = points.indexOf("before log sealed");
    expect(from).toBeGreaterThan(0);
    for (const [second, label] of points.entries()) {
      if (second < from || (!isLong && /recover|session/.test(label))) continue;
      const run = runStory({}, [first, { at: second, type: "death" }], 4_500);
      await expect(run, `${second}: ${label}`).resolves.toBeDefined();
    }
  },
  LONG_MS,
);

async function runSeed(seed: number): Promise<TmWorld> {
  const world = new TmWorld(seed);
  const { prng, a, b, plain } = world;
  const members = [await world.start(), await world.start(), await world.start({ b, a })];
  await world.start({ a: b, plain }); // recovers only, under another name
  const faults = Array.from({ length: prng.between(2, 12) }, (): Fault => {
    const call = prng.pick([
      "log decision",
      "log ended",
      "prepare a",
      "prepare plain",
      "commit b",
      "commit-one-phase a",
    ]);
    const at = prng.chance(0.5) ? prng.below(500) : `${prng.pick(["before", "after"])} ${call}`;
    return { at, type: prng.pick(faultTypes), forMs: prng.pick([10, 400, 2_900, 3_400, 6_000]) };
  });
  world.inject(...faults);
  for (let step = 0; step < 40; step++) {
    const member = prng.pick(members);
    const names = member === members[2] ? ["a", "b"] : ["a", "b", "plain"];
    const used = prng.shuffle(names).slice(0, prng.between(1, 3));
    const writers = prng.between(prng.chance(0.1) ? 0 : 1, used.length);
    const options: Transfer = prng.chance(0.3)
      ? { key: `schlüssel ${prng.below(4)}` }
      : { writes: used.slice(0, writers), reads: used.slice(writers), workMs: prng.pick([0, 0, 30, 500]) };
    const ack = prng.pick(["decided", "applied"] as const);
    if (!member.process.isDead)
      world.transfer(member, { ...options, ack, timeoutMs: prng.pick([8, 15, 5_000, 5_000]) });
    if (world.attempts.length > 0) world.ask(prng.pick(members), prng.pick(world.attempts)).catch(() => undefined);
    if (prng.chance(0.05)) world.clock.wallOffsetMs += prng.between(-2, 2) * 1e10;
    if (prng.chance(0.03)) world.cluster.link.changeLeaders();
    await world.pass(prng.pick([0, 0, 2, 10, 600]));
  }
  world.inject();
  await world.pass(Math.max(600, world.healedAtMs - world.clock.monotonicMs()));
  await settle(world, [await world.start()]);
  return world;
}

testSeeds(
  "concurrent transactions of managers with different resources survive random faults",
  { usual: 15, long: 5_000 },
  async (seed) => {
    const { events, attempts } = await runSeed(seed);
    const seen = new Set<string>([
      ...events.map(({ type }) => type),
      ...attempts.flatMap(({ reports }) => [...reports]),
    ]);
    expect(seen).not.toContain("orphan-found");
    return [...seen];
  },
  (seen) => {
    const expected = ["committed", "aborted", "pending", "manager-expired", "epoch-lost", "branch-recovered"];
    expect(seen.flat()).toEqual(expect.arrayContaining(expected));
  },
);
