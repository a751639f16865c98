/** Contents of files on whole nodes under faults. `lib/files-scenario.ts` says what must hold. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { drawFaults, type Fault, type FaultKind } from "../../src/sim/faults/faults.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { Gateway } from "../../src/txn/gateway/gateway.ts";
import { claimsAlone, type FilesRunOptions, filesScenario } from "./lib/files-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const isLong = process.env["ALTHING_LONG"] === "1";

const kinds: readonly FaultKind[] = [
  "crash",
  "pause",
  "partition",
  "reset-partition",
  "clog",
  "reset",
  "slow-disk",
  "stalled-disk",
  "sync-error",
  "full-disk",
  "rot",
  "wipe",
  "kill-at-write",
];

const plan = { meanGapMs: 1_200, electionMs: 1_000, directories: [], rotPrefix: "blobs/", swarm: true };

/** Every fifth seed has a power cut of all nodes besides its other faults. A quarter has five nodes, and in half of these copies move. */
function optionsOf(seed: number): FilesRunOptions {
  const prng = new Prng(seed);
  const nodes = seed % 8 < 2 ? 5 : 3;
  const durationMs = 2_500;
  const drawn = drawFaults(prng, { ...plan, nodes, durationMs, kinds });
  const atMs = prng.between(300, durationMs - 1);
  const cuts = Array.from(
    { length: seed % 5 === 0 ? nodes : 0 },
    (_, i): Fault => ({ type: "crash", atMs, node: i + 1, mode: "power", downMs: prng.between(10, 500) }),
  );
  const type = prng.pick(["drain", "weight"] as const);
  const move = { type, node: prng.between(1, nodes), atMs: prng.below(1_000), isWatched: false };
  return {
    ...{ consensus: seed % 2 === 1 ? "raft" : "paxos", nodes, durationMs, clients: 3 },
    faults: [...drawn, ...cuts].sort((a, b) => a.atMs - b.atMs),
    move: seed % 16 < 2 ? move : undefined,
  };
}

const steps = ["write", "send"] as const;
/** Most messages are heartbeats, so long runs take only some. */
const sendStride = Number(process.env["ALTHING_FILES_STRIDE"] ?? 40);

interface Sweep {
  readonly what: (typeof steps)[number];
  readonly fromMs: number;
  readonly nodes: readonly number[];
}

/** Long runs go through the steps of each node, until `hasDied` says that it has no more. Others take one step of the first node. */
async function killAtEach({ what, fromMs, nodes }: Sweep, hasDied: (kill: Fault) => Promise<boolean>): Promise<void> {
  const stride = what === "write" ? 1 : sendStride;
  for (const node of isLong ? nodes : nodes.slice(0, 1)) {
    let deaths = 0;
    do {
      const step = (deaths + 1) * stride;
      const kill = { atMs: fromMs, node, mode: deaths % 2 === 0 ? "process" : "power", downMs: 300 } as const;
      const fault: Fault =
        what === "write"
          ? { ...kill, type: "kill-at-write", write: step, when: step % 4 < 2 ? "before" : "after" }
          : { ...kill, type: "kill-at-send", send: step };
      if (!(await hasDied(fault))) break;
      deaths++;
    } while (isLong);
    expect(deaths, `node ${node} died`).toBeGreaterThan(0);
  }
}

/** Counts the commits that check guesses, until the test ends. Only these say of a write whether it `isNew`. */
function countGuesses(): { right: number; refused: number } {
  const guesses = { right: 0, refused: 0 };
  const { begin } = Gateway.prototype;
  const spy = vi.spyOn(Gateway.prototype, "begin").mockImplementation(function (this: Gateway, options) {
    const plain = begin.call(this, options);
    if (options.readBefore === undefined) return plain;
    const commit = plain.commit.bind(plain);
    plain.commit = async (writes) => {
      const outcome = await commit(writes);
      if (writes[0]?.isNew === undefined) return outcome;
      if (outcome.type === "committed") guesses.right++;
      else if (outcome.type === "retry" && outcome.why === "changed") guesses.refused++;
      return outcome;
    };
    return plain;
  });
  onTestFinished(() => spy.mockRestore());
  return guesses;
}

describe("uploads that guess what they read", () => {
  test("are right mostly, and are rejected when another node has taken the name or renamed the folder", async () => {
    const guesses = countGuesses();
    await runSimulation(filesScenario(1, claimsAlone));
    expect(guesses.refused).toBeGreaterThan(2);
    expect(guesses.right).toBeGreaterThan(guesses.refused);
  });

  testSeeds("stay linearizable under faults", { usual: 2, long: 500 }, async (seed) => {
    await runSeeded(filesScenario(seed, { ...claimsAlone, ...optionsOf(seed), clients: 1 }));
  });
});

describe("files under faults", () => {
  testSeeds(
    "no acknowledged byte is lost",
    { usual: 2, long: 500 },
    async (seed) => {
      const scenario = filesScenario(seed, optionsOf(seed));
      await runSeeded(scenario);
      return scenario.tally.stored;
    },
    (counts) => expect(Math.min(...counts)).toBeGreaterThan(0),
  );

  /** One client stores a file of several blobs, appends and renames a folder. The seed is the first one that does all three. */
  test.each(steps)(
    "a node that dies at any %s of a put, an append or a rename leaves each whole or undone",
    async (what) => {
      const options = { consensus: "raft", durationMs: 700, busyMs: 400, clients: 1 } as const;
      let seed = 0;
      for (let isFit = false; !isFit;) {
        const scenario = filesScenario(++seed, options);
        await runSimulation(scenario);
        const { appended, renamed, large } = scenario.tally;
        isFit = appended > 0 && renamed > 0 && large > 0;
        expect(seed).toBeLessThan(100);
      }
      await killAtEach({ what, fromMs: 0, nodes: [1, 2, 3] }, async (kill) => {
        const { trace } = await runSimulation(filesScenario(seed, { ...options, faults: [kill] }));
        return trace.counts.has("killed");
      });
    },
  );

  /**
   * Node 3 is away while files are stored and deleted. Then clients only read, and the nodes release what was deleted, audit their disks, and complete the
   * copies of node 3.
   */
  test.each(steps)(
    "a node that dies at any %s of a release, an audit or a repair leaves neither gaps nor garbage",
    async (what) => {
      await killAtEach({ what, fromMs: 1_000, nodes: [1, 2, 3] }, async (kill) => {
        const faults: readonly Fault[] = [{ type: "crash", atMs: 150, node: 3, mode: "process", downMs: 700 }, kill];
        const scenario = filesScenario(1, { consensus: "raft", durationMs: 4_500, busyMs: 900, clients: 3, faults });
        const { trace } = await runSimulation(scenario);
        expect(scenario.tally.deleted).toBeGreaterThan(0);
        return trace.counts.get("killed") === 2;
      });
    },
  );

  /** Files are stored on four nodes. Then clients only read, and copies leave node 4. */
  test.each(steps.flatMap((what) => (["drain", "weight"] as const).map((type) => [what, type] as const)))(
    "a node that dies at any %s of a move (%s) costs no copy, and the move ends",
    async (what, type) => {
      const move = { type, node: 4, atMs: 1_000, isWatched: true };
      const options = { consensus: "raft", nodes: 4, durationMs: 4_500, busyMs: 500, clients: 2, move } as const;
      await killAtEach({ what, fromMs: move.atMs, nodes: [4, 3, 2, 1] }, async (kill) => {
        const { trace } = await runSimulation(filesScenario(1, { ...options, faults: [kill] }));
        return trace.counts.has("killed");
      });
    },
  );

  test("a power cut of all nodes, at whichever write, loses nothing that was acknowledged", async () => {
    let [stored, names] = [0, 0];
    for (let write = 1; write <= (isLong ? 400 : 60); write += isLong ? 1 : 12) {
      const cuts = [1, 2, 3].map(
        (node): Fault => ({
          type: "kill-at-write",
          atMs: 600,
          node,
          write: write + 3 * node,
          when: write % 2 === 0 ? "after" : "before",
          mode: "power",
          downMs: 100 * node,
        }),
      );
      const scenario = filesScenario(write, { consensus: "raft", durationMs: 1_200, clients: 2, faults: cuts });
      await runSimulation(scenario);
      stored += scenario.tally.stored;
      names += scenario.tally.names;
    }
    expect(stored).toBeGreaterThan(20);
    expect(names).toBeGreaterThan(20);
  });
});
