/** `althing ring plan`: how it parses lists, whether its numbers match the slot table, and what it prints. */
// @slow
import { describe, expect, test } from "vitest";
import { SlotTable } from "../../ring/slot-table.ts";
import { planAlgorithms } from "../choices.ts";
import { type RingPlanOptions, ringPlan } from "../commands/ring-plan.ts";
import type { CommandContext } from "../context.ts";
import { toFailure } from "../failure.ts";
import { Output } from "../output.ts";
import { parseChanges, parseNodes } from "./node-list.ts";
import { planChange } from "./placement-change.ts";

const nodes = "a@x,b@x,c@y,d@y,e@z,f=2@z";

async function run(
  options: Omit<RingPlanOptions, "algorithm" | "current"> & Partial<RingPlanOptions>,
): Promise<string> {
  let text = "";
  const stdout = { write: (data: string | Uint8Array) => (text += String(data)) };
  const output = new Output({
    json: options.json === true,
    quiet: true,
    env: {},
    stdout,
    stderr: { write: () => undefined },
  });
  const context: CommandContext = {
    output,
    env: {},
    signal: new AbortController().signal,
    client: () => Promise.reject(new Error("a plan makes no calls")),
  };
  await ringPlan(context, { algorithm: "slot-table", current: nodes, ...options });
  return text;
}

describe("parseNodes()", () => {
  test("reads ids with ports, weights and zones", () => {
    expect(parseNodes("--current", "a, 10.0.0.1:7400=2.5@west,c@")).toEqual([
      { id: "a", weight: 1, zone: "" },
      { id: "10.0.0.1:7400", weight: 2.5, zone: "west" },
      { id: "c", weight: 1, zone: "" },
    ]);
  });
  test.each(["", "a,,b", "=2", "a=", "a=x", "a@b@c", "a=1=2"])("rejects %j", (list) => {
    expect(() => parseNodes("--current", list)).toThrow(/^Cannot read --current/);
  });
});

describe("parseChanges()", () => {
  test("removes nodes before it changes weights and adds nodes", () => {
    expect(parseChanges({ add: "n@z", remove: "a,b", reweight: "c=3" })).toEqual([
      { type: "remove", id: "a" },
      { type: "remove", id: "b" },
      { type: "reweight", id: "c", weight: 3 },
      { type: "add", node: { id: "n", weight: 1, zone: "z" } },
    ]);
    expect(() => parseChanges({ reweight: "c" })).toThrow(/^Cannot read --reweight/);
  });
});

describe("planChange()", () => {
  test("counts what the slot table moves", () => {
    const specs = parseNodes("--current", nodes);
    const changes = parseChanges({ add: "g@x", remove: "d" });
    const plan = planChange({ algorithm: "slot-table", nodes: specs, changes, slots: 256 });
    const { moves } = new SlotTable({ nodes: specs, slots: 256 }).next(...changes);
    expect(plan.moves).toHaveLength(moves.length);
    expect(plan.copies).toBe(768);
    for (const { before, after, incoming, outgoing } of plan.nodes) expect(before + incoming - outgoing).toBe(after);
    expect(plan.nodes.find(({ id }) => id === "d")).toMatchObject({ state: "removed", after: 0 });
    expect(plan.nodes.find(({ id }) => id === "g")).toMatchObject({ state: "added", before: 0 });
  });
  test.each(planAlgorithms)("%s: moves everything off a removed node, and little more", (algorithm) => {
    const specs = parseNodes("--current", "a,b,c,d");
    const plan = planChange({ algorithm, nodes: specs, changes: [{ type: "remove", id: "b" }], replicas: 1 });
    expect(plan.moves.length).toBeGreaterThanOrEqual(plan.minimum);
    expect(plan.moves.length / plan.copies).toBeLessThan(0.4);
    expect(plan.moves.filter(({ from }) => from === "b")).toHaveLength(
      plan.nodes.find(({ id }) => id === "b")?.before ?? -1,
    );
  });
});

describe("ringPlan()", () => {
  test("prints a row with a bar for each node, and the total", async () => {
    const text = await run({ add: "g@x", remove: "d", slots: 1_024 });
    expect(text).toMatch(/^\+ g {3}x +1 +341 +341 +▓+$/m);
    expect(text).toMatch(/^- d {3}y +1 +512 +512 +░+$/m);
    expect(text).toMatch(/^e +z +1 +342 +342 +█+$/m);
    expect(text).toContain("853 of 3072 replicas move (27.77 %): the minimum");
  });
  test("prints JSON lines, and every move with --moves", async () => {
    const text = await run({ json: true, remove: "a", slots: 64, moves: true });
    const lines = text
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line) as Record<string, unknown>);
    const moves = lines.filter(({ type }) => type === "move");
    expect(lines.filter(({ type }) => type === "node")).toHaveLength(6);
    expect(moves.every((move) => Number.isInteger(move["slot"]) && move["to"] !== "a")).toBe(true);
    expect(lines.at(-1)).toMatchObject({ type: "plan", algorithm: "slot-table", moved: moves.length, copies: 192 });
  });
  test.each([
    [{ remove: "nobody" }, "Cannot change the node nobody"],
    [{ add: "a" }, "Cannot add the node a"],
    [{ reweight: "a=0" }, "Cannot give the node a the weight 0"],
    [{ zones: 4, replicas: 4 }, "Cannot spread every slot over 4 zones"],
    [{ replicas: 7 }, "Cannot hold 7 copies"],
    [{ slots: 100 }, "Cannot create 100 slots"],
  ])("rejects %j as wrong usage", async (options, message) => {
    const failure = await run(options).then(() => undefined, toFailure);
    expect(failure).toMatchObject({ exit: "usage", message: expect.stringContaining(message) });
  });
});
