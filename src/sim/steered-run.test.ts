/** Steered runs: what commands do, and that a run depends on nothing but its plan, its seed and its commands. */
import { describe, expect, it } from "vitest";
import { type GroupSimNode, replicatedGroup } from "./replicated-group.ts";
import { frameDescriber } from "./report/describe-frame.ts";
import { type SimCommand, type SteeredPlan, SteeredRun, type TimedCommand } from "./steered-run.ts";
import { type Appended, AppendMachine, appendCommand } from "./testing/append-machine.ts";
import { nodeSimHost } from "./testing/sim-host.ts";

type Node = GroupSimNode<Appended, number, readonly number[]>;
const describeFrame = frameDescriber("raft");

function plan(events: string[] = []): SteeredPlan<Node> {
  return {
    factory: replicatedGroup({ nodes: 3, machine: () => new AppendMachine() }).factory,
    network: { link: { delayMinMs: 5, delayMeanMs: 1, bytesPerMs: 125_000, lossChance: 0, retransmitMs: 200 } },
    mayLose: (frame) => /^(append|stored)/.test(describeFrame(frame) ?? ""),
    observe: (_, event) => void events.push(event.type),
    async request(client, what) {
      const call = await client.call(client.anyNode(), ({ group }) => group.propose(appendCommand(1, Number(what))));
      events.push(call.type === "response" ? call.value.type : call.type);
    },
  };
}

const open = (commands: readonly TimedCommand[] = [], events: string[] = []): SteeredRun<Node> =>
  new SteeredRun(plan(events), { seed: 3, host: nodeSimHost, commands });
const leader = (run: SteeredRun<Node>): number | undefined =>
  run.nodes().find(({ instance }) => instance?.group.isReadyLeader === true)?.node;
const lists = (run: SteeredRun<Node>): readonly unknown[] =>
  run.nodes().map(({ instance }) => instance?.group.query(1));

describe("SteeredRun", () => {
  it("gives the same run in one piece and in many (sim/step-independent)", async () => {
    const pieces = open();
    await pieces.advance(1_000);
    const first = leader(pieces) ?? 0;
    pieces.submit({ type: "request", what: "7" });
    pieces.submit({ type: "stop", node: first });
    for (let atMs = 1_003.5; atMs < 4_000; atMs += 16.7) await pieces.advance(atMs);
    pieces.submit({ type: "start", node: first });
    await pieces.advance(5_000);

    expect(pieces.commands.map(({ command }) => command.type)).toEqual(["request", "stop", "start"]);
    const whole = open(pieces.commands);
    await whole.advance(5_000);
    expect([whole.hash, whole.events]).toEqual([pieces.hash, pieces.events]);
    const other = open(pieces.commands.slice(0, 2));
    await other.advance(5_000);
    expect(other.hash).not.toBe(pieces.hash);
  });

  it("elects another leader when the first one is off, and none when two are off", async () => {
    const run = open();
    await run.advance(1_000);
    const first = leader(run) ?? 0;
    run.submit({ type: "stop", node: first });
    await run.advance(3_000);
    const second = leader(run) ?? 0;
    expect(second).not.toBe(first);
    expect(run.nodes()[first - 1]).toEqual({ node: first, state: "off", instance: undefined });
    run.submit({ type: "stop", node: second });
    await run.advance(6_000);
    expect(leader(run)).toBeUndefined();
    run.submit({ type: "start", node: second });
    await run.advance(9_000);
    expect(leader(run)).toBeDefined();
  });

  it("cuts, heals and delays links, pauses nodes, and says if a command changed nothing", async () => {
    const events: string[] = [];
    const run = open([], events);
    await run.advance(1_000);
    const first = leader(run) ?? 0;
    const [a = 0, b = 0] = [1, 2, 3].filter((node) => node !== first);
    const submit = async (command: SimCommand, forMs: number): Promise<void> => {
      run.submit(command);
      await run.advance(run.nowMs + forMs);
    };
    await submit({ type: "cut", a: first, b: a }, 2);
    await submit({ type: "isolate", node: first }, 2);
    expect([run.isCut(first, a), run.isCut(b, first), run.isCut(a, b)]).toEqual([true, true, false]);
    await submit({ type: "request", what: "1" }, 3_000);
    expect(leader(run)).not.toBe(first);
    await submit({ type: "heal", a: first, b: a }, 2);
    await submit({ type: "rejoin", node: first }, 2);
    expect([run.isCut(first, a), run.isCut(b, first)]).toEqual([false, false]);
    await submit({ type: "pause", node: a }, 10);
    expect(run.nodes()[a - 1]?.state).toBe("paused");
    await submit({ type: "resume", node: a }, 1_000);
    await submit({ type: "hold", a, b, forMs: 100 }, 1_000);
    await submit({ type: "request", what: "2" }, 1_000);
    expect(events).toContain("committed");
    expect(new Set(lists(run).map(String)).size).toBe(1);
  });

  it("loses a packet that is on its way, and only what the plan allows", async () => {
    const run = open();
    await run.advance(1_000);
    run.submit({ type: "request", what: "9" });
    const appends = (): readonly number[] =>
      run
        .packets()
        .flatMap(({ number, frames }) =>
          frames.some((f) => /^append \d/.test(describeFrame(f) ?? "")) ? [number] : [],
        );
    await run.advance(1_100, () => appends().length === 2);
    const [lost = 0, arrives = 0] = appends();
    run.submit({ type: "lose", packet: lost });
    await run.advance(run.nowMs + 2);
    expect(appends()).toEqual([arrives]);
    await run.advance(2_000);
    expect(lists(run)).toEqual([[9], [9], [9]]); // sent again
  });

  it("drops the commands of later times when it gets a new one", async () => {
    const run = open([{ atMs: 900, command: { type: "stop", node: 1 } }]);
    await run.advance(500);
    expect(run.submit({ type: "pause", node: 2 })).toEqual({ atMs: 501, command: { type: "pause", node: 2 } });
    await run.advance(1_000);
    expect(run.nodes().map(({ state }) => state)).toEqual(["running", "paused", "running"]);
  });
});
