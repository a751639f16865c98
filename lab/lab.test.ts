/** The laboratory's permalink format and links to code, and that the browser bundle runs exactly like Node.js. */
// @slow
import { fileURLToPath } from "node:url";
import { compileFunction } from "node:vm";
import { build } from "vite";
import { describe, expect, it } from "vitest";
import type { Packet } from "../src/sim/network/sim-connection.ts";
import { nodeHost } from "../src/sim.ts";
import { excerptOf, excerpts } from "./build.ts";
import { formatPermalink, InvalidPermalink, type Permalink, parsePermalink } from "./page/permalink.ts";
import { type Exhibit, packetView, type System } from "./systems/system.ts";
import { systems } from "./systems/systems.ts";

const raft = systems.filter(({ id }) => id === "raft");

describe("a permalink", () => {
  it("round-trips a run with all its commands", () => {
    const address: Permalink = {
      system: "raft",
      size: 5,
      seed: 77,
      atMs: 4_200.125,
      commands: [
        { atMs: 900, command: { type: "request", what: "write" } },
        { atMs: 900, command: { type: "stop", node: 5 } },
        { atMs: 1_000, command: { type: "cut", a: 1, b: 2 } },
        { atMs: 1_001, command: { type: "hold", a: 1, b: 3, forMs: 400 } },
        { atMs: 1_002, command: { type: "lose", packet: 311 } },
        { atMs: 4_000, command: { type: "start", node: 5 } },
      ],
    };
    expect(parsePermalink(formatPermalink(address), systems)).toEqual(address);
    expect(parsePermalink("#raft", systems)).toMatchObject({ size: 3, seed: 1, commands: [] });
    expect(parsePermalink("", systems)).toBeUndefined();
  });

  it.each([
    ["#paxoss", /Unknown system/],
    ["#raft?nodes=99", /does not support 99 nodes/],
    ["#raft?seed=x", /“seed” must be a number/],
    ["#raft?at=1e9", /“at” must be a number/],
    ["#raft?at=99999999999", /“at” must be a number/],
    ["#raft?commands=5-explode-1", /invalid command: “5-explode-1”/],
    ["#raft?commands=5-stop-4", /invalid command/],
    ["#raft?commands=5-cut-1-1", /invalid command/],
    ["#raft?commands=5-request-<b>", /invalid command/],
    ["#raft?commands=9-stop-1,5-start-1", /not in chronological order/],
  ])("that is invalid is rejected with a reason: %.40s", (fragment, message) => {
    expect(() => parsePermalink(fragment, raft)).toThrow(InvalidPermalink);
    expect(() => parsePermalink(fragment, raft)).toThrow(message);
  });
});

/** Simulating complete nodes for several seconds is slow on a busy machine. */
const BUSY_MS = 600_000;

describe("a message above consensus", () => {
  it.each([
    ["two-phase-commit", 5, "prepare", /^The transfer is acknowledged/],
    ["sagas", 5, "journal", /is fully booked/],
    ["files", 5, "blob", /^File 1 is stored/],
    ["mapreduce", 3, "task", /starts map/],
    ["sharding", 4, "write", /^All 10 are stored/],
  ])(
    "can be dropped on the page of %s, and the operation still completes",
    { timeout: BUSY_MS },
    async (id, size, label, end) => {
      const [{ open, requests, beginsAtMs }] = systems.filter((system) => system.id === id) as [System];
      const packetIn = (exhibit: Exhibit): Packet | undefined =>
        exhibit.run.packets().find((packet) => packetView(packet, exhibit)?.label === label);
      // If the client's node leads the tablet, the request is no network message. The next seed is tried then.
      const started = async (seed: number): Promise<Exhibit> => {
        const exhibit = open({ seed, size, commands: [], host: nodeHost });
        await exhibit.run.advance(beginsAtMs);
        exhibit.run.submit({ type: "request", what: requests[0]?.what ?? "" });
        await exhibit.run.advance(exhibit.run.nowMs + 5_000, () => packetIn(exhibit) !== undefined);
        return packetIn(exhibit) === undefined && seed < 5 ? await started(seed + 1) : exhibit;
      };
      const exhibit = await started(1);
      const { run } = exhibit;
      const { log } = exhibit.journal;
      const find = (): Packet | undefined => packetIn(exhibit);
      const logged = (pattern: RegExp): boolean => log.some(({ text }) => pattern.test(text));
      const packet = find()?.number ?? 0;
      await run.advance(run.submit({ type: "lose", packet }).atMs);
      expect(log.findLast(({ rule }) => rule === "no-reply")?.text).toMatch(/^You dropped a message from node/);
      expect(find()?.number).not.toBe(packet);
      await run.advance(run.nowMs + 30_000, () => logged(end));
      expect(logged(end)).toBe(true);
      const entries = exhibit
        .tables()
        .flatMap(({ title, rows }) => (title === "Logs" ? rows.flatMap(({ cells }) => cells) : []));
      expect(entries.map(({ text }) => text).join()).toMatch(/write|prepare/);
    },
  );
});

describe("a link to code", () => {
  it("finds every rule", () => {
    for (const [name, place] of Object.entries(excerpts())) {
      expect(place.line, name).toBeGreaterThan(1);
      expect(place.code.join("\n").trim(), name).not.toBe("");
    }
  });
  it("fails if the text is missing or ambiguous", () => {
    const rule = { summary: "", file: "a.ts", find: "b(", lines: 2 };
    expect(excerptOf(rule, () => "a\nb(1)\nc\nd")).toEqual({ path: "a.ts", line: 2, code: ["b(1)", "c"] });
    expect(() => excerptOf(rule, () => "a\nc")).toThrow(/exactly one line/);
    expect(() => excerptOf(rule, () => "b(1)\nb(2)")).toThrow(/exactly one line/);
  });
});

/** Runs a short scenario. It stops before `beginsAtMs`, because setup is slow and a divergence would show earlier. */
async function playThrough({ sizes, requests, open }: System): Promise<Exhibit> {
  const exhibit = open({ seed: 5, size: sizes[0] ?? 3, commands: [], host: nodeHost });
  const { run } = exhibit;
  for (let atMs = 200; atMs <= 1_400; atMs += 400) {
    await run.advance(atMs);
    draw(exhibit);
  }
  for (const { what } of requests) run.submit({ type: "request", what });
  await run.advance(run.nowMs + 60);
  run.submit({ type: "stop", node: 1 });
  await run.advance(run.nowMs + 400);
  draw(exhibit);
  return exhibit;
}

/** Makes the calls that a page makes for each frame. */
function draw(exhibit: Exhibit): void {
  expect(exhibit.nodeViews().length).toBeGreaterThan(2);
  expect(exhibit.tables().length).toBeGreaterThan(0);
  for (const { frames } of exhibit.run.packets()) for (const frame of frames) exhibit.packet(frame);
}

describe("a browser", () => {
  it(
    "runs a seed exactly as Node.js does",
    async () => {
      const entry = fileURLToPath(new URL("./systems/systems.ts", import.meta.url));
      const built = await build({
        configFile: false,
        logLevel: "silent",
        build: { write: false, minify: false, lib: { entry, formats: ["iife"], name: "lab" } },
      });
      const [output] = Array.isArray(built) ? built : [built];
      if (output === undefined || !("output" in output)) throw new Error("Cannot bundle: the build is in watch mode");
      const code = output.output.map((chunk) => (chunk.type === "chunk" ? chunk.code : "")).join("\n");
      expect(code).not.toMatch(/["']node:|\bimport\b *\(/);
      // Run in this realm, because `instanceof Uint8Array` fails across realms, but hide the Node.js globals.
      const hidden = ["process", "Buffer", "global", "setImmediate", "setTimeout", "performance", "crypto"];
      const evaluate = compileFunction(`${code}\nreturn lab.systems;`, hidden) as () => typeof systems;
      const bundled = evaluate();
      for (const [i, system] of systems.entries()) {
        const here = await playThrough(system);
        const there = await playThrough(bundled[i] ?? system);
        expect(bundled[i]).not.toBe(system);
        expect([there.run.hash, there.run.events, there.journal.log.length], system.id).toEqual([
          here.run.hash,
          here.run.events,
          here.journal.log.length,
        ]);
        expect(here.journal.log.length).toBeGreaterThan(0);
      }
    },
    BUSY_MS,
  );
});
