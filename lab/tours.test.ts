/** Each tour can be done as it is written, and a task is ticked only when its lesson has happened. */
// @slow
import { describe, expect, it } from "vitest";
import { systems } from "./systems/systems.ts";
import { nodesWith, TourFollower } from "./testing/follow-tour.ts";
import { PlayerUser } from "./testing/player-user.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
/** Simulating complete nodes for many seconds is slow on a busy machine. */
const BUSY = { timeout: 600_000 };

/** What the log says between the start of each task and its tick. */
const lessons: Readonly<Record<string, readonly RegExp[]>> = {
  raft: [
    /“x = 1” is stored/,
    /You crashed.*becomes leader/s,
    /is not stored|gets no response/,
    /You restarted.*becomes leader/s,
    /You isolated(?=.*steps down).*becomes leader/s,
  ],
  paxos: [
    /is chosen\..*Learner \d learns/s,
    /You crashed.*found “x = 2” in slot \d+\. It may have been chosen/s,
    /You isolated node (\d).*Phase 2.*You reconnected.*Node \1 follows/s,
  ],
  "two-phase-commit": [
    /Phase 1.*decision is durable.*is acknowledged/s,
    /votes yes.*You crashed.*gets no response/s,
    /Recovery:.*300 in total/s,
  ],
  sagas: [/car of trip 1 is booked/, /cancels the hotel.*cancels the flight/s, /You crashed.*resumes trip 3/s],
  hashing: [/joins, and takes \d+ keys/, /Node 1 leaves/, /Node 1 joins/],
  files: [
    /File 1 is stored.*File 2 is stored|File 2 is stored.*File 1 is stored/s,
    /You crashed(?=.*File 3 is stored).*No data is missing/s,
    /three replicas on running nodes again/,
    /You restarted node (\d).*Node \1 fetches/s,
  ],
  mapreduce: [/backup attempt.*Job 1 is done: 14 distinct/s, /You crashed.*reruns map.*Job 2 is done: 14 distinct/s],
  sharding: [/is split into/, /You crashed.*new leader of tablet/s, /None is missing/],
};

/** Opens a new run, which plays at once, and does the first `count` tasks. */
async function begin(link: string, count = 0): Promise<{ readonly user: PlayerUser; readonly tour: TourFollower }> {
  const user = await PlayerUser.open(link);
  await user.press("Play");
  const tour = new TourFollower(user);
  const { system, size } = user.player;
  for (const [i, { text }] of system.tasks(size).slice(0, count).entries()) await tour.complete(i, text);
  return { user, tour };
}

describe("a tour, done as it is written", () => {
  const runs = systems.flatMap(({ id, sizes }) =>
    sizes
      .slice(0, isLong || id === "raft" || id === "paxos" ? undefined : 1)
      .flatMap((size) => (isLong ? [1, 2, 3] : [1]).map((seed) => [id, size, seed] as const)),
  );

  it.each(runs)("%s with %d nodes and seed %d", BUSY, async (id, size, seed) => {
    const { user, tour } = await begin(`#${id}?nodes=${size}&seed=${seed}`);
    const tasks = user.player.system.tasks(size);
    // Three nodes have no disk on which to rebuild a replica.
    const expected = lessons[id]?.filter((_, i) => !(id === "files" && size === 3 && i === 2)) ?? [];
    expect(tasks).toHaveLength(expected.length);
    for (const [i, { text }] of tasks.entries()) {
      const { events, tasksDone } = await user.look();
      const from = events.length;
      expect(tasksDone, text).toBe(i);
      await tour.complete(i, text);
      const told = (await user.look()).events.slice(from).map((event) => event.text);
      expect(told.join("\n"), text).toMatch(expected[i] ?? "");
      expect(told.filter((line) => line.startsWith("Recovery:")).length).toBeLessThanOrEqual(1);
      if (isLong || ["raft", "paxos", "hashing"].includes(id))
        expect((await PlayerUser.open(user.link)).state, user.link).toEqual(user.state);
    }
  });
});

describe("a tour, with a long pause before each task", () => {
  const ids = systems.map(({ id }) => id).filter((id) => isLong || id === "raft" || id === "paxos");

  it.each(ids)("%s", BUSY, async (id) => {
    const { user, tour } = await begin(`#${id}`);
    const tasks = user.player.system.tasks(user.player.size);
    for (const [i, { text }] of tasks.entries()) {
      user.player.seek((await user.look()).nowMs + 20_000);
      await user.settled();
      await tour.complete(i, text);
    }
    expect((await user.look()).tasksDone).toBe(tasks.length);
  });
});

describe("a task stays open", () => {
  type Mistake = (user: PlayerUser, tour: TourFollower) => Promise<void>;
  const does =
    (text: string): Mistake =>
    (_, tour) =>
      tour.follow(text);
  const pressOn =
    (label: RegExp, button: string, before = ""): Mistake =>
    async (user, tour) => {
      if (before !== "") await tour.follow(before);
      const [node] = nodesWith(await user.look(), label);
      expect(node, String(label)).toBeDefined();
      await user.select(node ?? 0);
      await user.press(button);
    };
  const inFlight = "Press “Stop”. Press “Write”. Press “Step” until the log says “proposes”.";
  const voted = "Press “Stop”. Press “Transfer”. Press “Step” until a tablet votes yes.";
  const booking = "Press “Stop”. Press “Book a trip”. Press “Step” until a node requests the hotel.";
  const mistakes: readonly (readonly [system: string, task: number, what: string, mistake: Mistake])[] = [
    ["raft", 2, "a follower crashes", pressOn(/^follower/, "Crash")],
    ["raft", 2, "the leader is replaced without a crash", pressOn(/^leader/, "Pause")],
    ["raft", 3, "the write succeeds", does("Press “Write”.")],
    ["raft", 4, "a node is still down", pressOn(/^down/, "Restart")],
    ["raft", 5, "a follower is isolated", pressOn(/^follower/, "Isolate")],
    ["paxos", 2, "an acceptor crashes", pressOn(/^acceptor/, "Crash", inFlight)],
    ["paxos", 2, "the proposer crashes with no open proposal", does("Crash the leading proposer.")],
    ["paxos", 3, "no new proposer had a majority", does("Isolate the leading proposer. Reconnect the isolated node.")],
    ["hashing", 1, "a node only restarts", does("Crash a node. Restart all crashed nodes.")],
    ["two-phase-commit", 2, "another node crashes", pressOn(/^leads carol/, "Crash", voted)],
    ["two-phase-commit", 2, "the coordinator crashes before a vote", does("Press “Transfer”. Crash the coordinator.")],
    ["sagas", 1, "the trip is compensated", does("Press “Book with no car available”.")],
    ["sharding", 2, "a leader is only paused", pressOn(/^leads/, "Pause")],
    ["files", 2, "no node is down", does("Press “Store a file”. Press “Read all”.")],
    ...(isLong
      ? ([
          ["sagas", 3, "another node crashes", pressOn(/^, $/, "Crash", booking)],
          ["sharding", 3, "no node is down", does("Restart all crashed nodes. Press “Read all”.")],
          ["mapreduce", 2, "the node had no map output", does("Crash a node. Press “Count words”.")],
        ] as const)
      : []),
  ];

  it.each(mistakes)("%s, task %d: if %s", BUSY, async (id, task, _, mistake) => {
    const { user, tour } = await begin(`#${id}`, task - 1);
    await mistake(user, tour);
    user.player.seek((await user.look()).nowMs + (id === "mapreduce" ? 40_000 : 4_000));
    await user.settled();
    expect((await user.look()).tasksDone).toBe(task - 1);
  });
});
