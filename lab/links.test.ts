/** Every link that a page writes opens the same state (lab/state-from-run), and links that once showed a wrong one. */
// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../src/base/prng.ts";
import { nodeHost } from "../src/sim.ts";
import { formatPermalink, nextSeed, parsePermalink } from "./page/permalink.ts";
import { Player } from "./page/player.ts";
import { hashing } from "./systems/hashing.ts";
import { type System, speeds } from "./systems/system.ts";
import { systems } from "./systems/systems.ts";
import { PlayerUser } from "./testing/player-user.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
/** Simulating complete nodes for many seconds is slow on a busy machine. */
const BUSY = { timeout: 600_000 };
const isCheap = (id: string): boolean => ["raft", "paxos", "hashing"].includes(id);

/** Uses any control of the page. */
async function actAtRandom(user: PlayerUser, random: Prng, mayRewind: boolean): Promise<void> {
  const { player } = user;
  const { exhibit, system } = player;
  const nodes = exhibit.nodeViews().length;
  const action = random.between(1, mayRewind ? 12 : 10);
  if (action <= 2) await user.press(random.pick(system.requests).label);
  else if (action <= 4) {
    const a = random.between(1, nodes - 1);
    const isLink = system.hasNetwork && random.between(1, 3) === 1;
    user.selection = isLink ? { type: "link", a, b: a + 1 } : { type: "node", node: random.between(1, nodes) };
    await user.press(random.pick(user.choices).label);
  } else if (action === 5) {
    const packets = exhibit.run.packets();
    if (packets.length > 0) player.submit({ type: "lose", packet: random.pick(packets).number });
  } else if (action === 6) player.step();
  else if (action <= 10) {
    player.isPlaying = true;
    player.speed = random.pick(speeds);
    for (let frames = random.between(1, 8); frames > 0; frames--) await user.wait(random.unit() * 100);
  } else if (action === 11) player.back();
  else if (exhibit.journal.log.length > 0) player.seek(random.pick(exhibit.journal.log).atMs);
  await user.settled();
}

describe("the link of a page", () => {
  const runs = systems.flatMap(({ id }) =>
    Array.from({ length: (isCheap(id) ? 3 : 1) * (isLong ? 5 : 1) }, (_, i) => [id, i + 1] as const),
  );

  it.each(runs)("opens the same state after random actions: %s, seed %d", BUSY, async (id, seed) => {
    const random = new Prng(seed * 100 + id.length);
    const [{ sizes }] = systems.filter((system) => system.id === id) as [System];
    const size = isCheap(id) || isLong ? random.pick(sizes) : 3;
    const user = await PlayerUser.open(`#${id}?nodes=${size}&seed=${seed}`);
    const actions = isCheap(id) ? 40 : 16;
    for (let i = 1; i <= actions; i++) {
      await actAtRandom(user, random, isCheap(id) || isLong);
      const { state, link } = user; // this page is drawn after each action, and the other only once
      if (i % (isCheap(id) ? 5 : actions) === 0) expect((await PlayerUser.open(link)).state, link).toEqual(state);
    }
  });

  it("has no limit on time, commands or new runs", BUSY, async () => {
    const user = await PlayerUser.open("#hashing?at=599990");
    await user.select(1);
    for (let i = 0; i < 300; i++) for (const button of ["Crash", "Restart"]) await user.press(button);
    user.player.seek(86_400_000.000_4);
    await user.settled();
    expect((await PlayerUser.open(user.link)).state).toEqual(user.state);
    expect(parsePermalink(`#raft?seed=${nextSeed(2 ** 32 - 1)}`, systems)?.seed).toBe(1);
  });

  it("names the destination during a seek, and the time reached once that is stopped", async () => {
    const user = await PlayerUser.open("#raft");
    user.player.seek(3_600_000);
    await expect.poll(() => user.player.exhibit.run.nowMs).toBeGreaterThan(1_000);
    expect(user.link).toContain("at=3600000");
    user.player.toggle();
    await user.settled();
    expect(user.player.exhibit.run.nowMs).toBeLessThan(3_600_000);
    expect((await PlayerUser.open(user.link)).state).toEqual(user.state);
  });

  it("has the command at which a run failed", async () => {
    const failing: System = {
      ...hashing,
      open(options) {
        const exhibit = hashing.open(options);
        Object.freeze(exhibit.journal.log);
        return exhibit;
      },
    };
    const links: string[] = [];
    const address = { system: "hashing", size: 5, seed: 1, atMs: 7, commands: [] };
    const failed = (): void => void links.push(formatPermalink(player.address));
    const player: Player = new Player(failing, address, { host: nodeHost, failed });
    player.submit({ type: "stop", node: 2 });
    await player.settled();
    expect(links).toEqual(["#hashing?nodes=5&seed=1&at=8&commands=8-stop-2"]);
  });
});

describe("a page", () => {
  const told = async (link: string): Promise<string> =>
    (await (await PlayerUser.open(link)).look()).events.map(({ text }) => text).join("\n");

  it("shows a crashed node as it was, although it was never drawn before", BUSY, async () => {
    const commands = "6099-request-transfer,6749-request-transfer,7071-stop-1";
    const { player } = await PlayerUser.open(`#two-phase-commit?at=7071&commands=${commands}`);
    const [crashed] = player.exhibit.tables()[0]?.rows ?? [];
    expect(crashed?.cells.map(({ text }) => text)).toEqual(["alice 90", "bob 110", "carol 100"]);
  });

  it.each([
    [
      "gives each of two overlapping jobs its own result",
      "#mapreduce?at=30226&commands=5601-request-count,25401-request-count",
      /Job 1 is done: 14 distinct words/,
    ],
    [
      "reads the stored files, and not an interrupted upload",
      "#files?at=15500&commands=5221-request-store,5300-stop-1,7000-start-1,10000-request-store,14000-request-read",
      /file 1 was not acknowledged.*reads the stored file, 120 kB\. No data is missing/s,
    ],
    [
      "gives overlapping inserts different cities",
      "#sharding?at=10000&commands=5100-request-insert,5150-request-insert,9000-request-read",
      /reads 21 cities.*None is missing/,
    ],
    [
      "adds a sixth node to the ring",
      "#hashing?at=9&commands=5-request-add,6-stop-6",
      /^Node 6 joins, and takes (\d+) keys.*\nNode 6 leaves, and its \1 keys/,
    ],
    [
      "restarts the last node of an empty ring",
      "#hashing?at=9&commands=2-stop-1,3-stop-2,4-stop-3,5-stop-4,6-stop-5,7-start-5",
      /No node is left to own the keys\.\nNode 5 joins the empty ring, and takes all 48 keys\.$/,
    ],
    [
      "explains a write that is chosen twice",
      "#paxos?at=3000&commands=600-request-write,1142-request-write,1306-stop-1",
      /“x = 2” is chosen.*“x = 2” is chosen\.\nThe write in slot \d+ is a retry/s,
    ],
  ])("%s", BUSY, async (_, link, expected) => {
    expect(await told(link)).toMatch(expected);
  });
});
