/**
 * Sagas in programs with an embedded node, on whole nodes: each node leads the tablet of its entries (`src/saga/journals/home.ts`), and runs survive
 * their nodes.
 */
import { expect, it } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { nodeId } from "../../src/base/ids.ts";
import { textValues } from "../../src/database/value-codec.ts";
import { equalRanges } from "../../src/keyspace/key-range.ts";
import { AlthingNode } from "../../src/node/node.ts";
import type { Keyspace } from "../../src/node/tablets/keyspace.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { Ports } from "../../src/ports/ports.ts";
import { RETENTION_MS } from "../../src/saga/engine/engine-options.ts";
import { SagaEngine } from "../../src/saga/engine/saga-engine.ts";
import { DatabaseJournal } from "../../src/saga/journals/database-journal.ts";
import { homeRange, NodeHome } from "../../src/saga/journals/home.ts";
import { homePart, key, scanned } from "../../src/saga/journals/journal-rows.ts";
import { saga } from "../../src/saga/saga.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import type { Scenario } from "../../src/sim/simulate.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import { configOf } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const STEPS = 6;

interface Program {
  readonly node: AlthingNode;
  readonly keyspace: Keyspace;
  readonly engine: SagaEngine;
  start(id: string): Promise<unknown>;
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

type Client = SimClient<Program>;
/** By run: the steps that a service has seen, in the order of their first attempts. */
type Effects = Map<string, Set<number>>;

async function startProgram(ports: Ports, number: number, nodes: number, effects: Effects): Promise<Program> {
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), configOf(number, nodes, { consensus: "raft" }));
  const { keyspace } = node;
  assert(keyspace !== undefined, "a node with a keyspace");
  const { admin } = keyspace;
  const { clock, random } = ports;
  const count = saga("count", async (ctx) => {
    let sum = 0;
    for (let step = 0; step < STEPS; step++) {
      sum += await ctx.step("step", async () => {
        effects.set(ctx.run, (effects.get(ctx.run) ?? new Set<number>()).add(step));
        await sleep(clock, 200);
        return 1;
      });
    }
    return sum;
  });
  const services = {
    nodes: () => Promise.resolve(admin.nodes()),
    tablets: admin.tablets.bind(admin),
    split: admin.split.bind(admin),
    move: admin.move.bind(admin),
  };
  const home = new NodeHome(nodeId(number), services, clock, () => undefined);
  const engine = new SagaEngine(
    { journal: new DatabaseJournal(keyspace.database, home), clock, random },
    { sagas: [count], maxRuns: 100, retentionMs: RETENTION_MS, onEvent: () => undefined },
  );
  const opened = engine.open();
  opened.catch(() => undefined); // starting a run reports it
  const start = (id: string): Promise<unknown> => opened.then(() => engine.start(count, undefined, { id }));
  const close = async (): Promise<void> => {
    home.close();
    engine.kill();
    await node.close();
  };
  return { node, keyspace, engine, start, stopped: node.failed, close };
}

async function simulate(
  given: Required<Pick<Scenario<Program>, "seed" | "nodes" | "durationMs" | "faults">>,
  client: (client: Client) => Promise<void>,
): Promise<Effects> {
  const effects: Effects = new Map();
  let isDone = false;
  await runSeeded<Program>({
    ...given,
    clients: 1,
    client: async (own) => {
      await client(own);
      isDone = true;
    },
    host: nodeSimHost,
    factory: { start: (ports, number) => startProgram(ports, number, given.nodes, effects) },
    isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
    healWithinMs: 60_000,
  });
  expect(isDone).toBe(true);
  return effects;
}

/** Asks until there is a response other than undefined. */
async function ask<T>(client: Client, node: number, work: (program: Program) => Promise<T | undefined>): Promise<T> {
  for (const endMs = client.nowMs + 60_000; ; await client.sleep(100)) {
    const call = await client.call(node, work, { timeoutMs: 10_000 });
    if (call.type === "response" && call.value !== undefined) return call.value;
    assert(client.nowMs < endMs, "there is an answer some day", { node, call });
  }
}

const resultOf = (client: Client, node: number, id: string): Promise<unknown> =>
  ask(client, node, ({ engine }) => engine.run(id).result());

const homeOf = async ({ keyspace }: Program, node: number) =>
  (await keyspace.admin.tablets()).find(({ range }) => equalRanges(range, homeRange(node)));

const rowsAtHome = (client: Client, node: number, id: string): Promise<number> =>
  ask(client, node, async ({ keyspace }) => {
    return (await scanned(keyspace.database.withValues(textValues, "reserved"), { prefix: key(homePart(node), id) }))
      .length;
  });

/** Executes runs there until the node leads its home, and then one more. Resolves with how many rows that one has in the home. */
async function settle(client: Client, node: number, name: string): Promise<number> {
  for (let round = 0; round < 30; round++) {
    const leads = await ask(client, node, async (program) => (await homeOf(program, node))?.leading?.node === node);
    const id = `${name}-${node}-${round}`;
    await ask(client, node, (program) => program.start(id));
    expect(await resultOf(client, node, id)).toBe(STEPS);
    if (leads && round > 1) return await rowsAtHome(client, node, id);
  }
  return 0;
}

it("each of four nodes leads the entries of its runs, also after its death, in which another one continues within 5 s", async () => {
  const diesMs = 25_000;
  const faults = [{ type: "crash", node: 2, mode: "power", atMs: diesMs, downMs: 7_000 }] as const;
  await simulate({ seed: 1, nodes: 4, durationMs: 35_000, faults }, async (client) => {
    const beganMs = client.nowMs;
    const rows = await Promise.all([1, 2, 3, 4].map((node) => settle(client, node, "first")));
    expect(rows).toEqual([1, 2, 3, 4].map(() => STEPS - 1)); // all but the first and the last write
    await client.sleep(beganMs + diesMs - 700 - client.nowMs);
    await ask(client, 2, (program) => program.start("half"));
    expect(await resultOf(client, 1, "half")).toBe(STEPS);
    expect(client.nowMs - beganMs - diesMs).toBeLessThan(5_000 + 200 * 3);
    const places = await Promise.all([1, 2, 3, 4].map((node) => rowsAtHome(client, node, "half")));
    expect(
      places.filter((count) => count > 0),
      "with its first owner and with its second",
    ).toHaveLength(2);
    const timeline = await ask(client, 3, ({ engine }) => engine.run("half").timeline());
    expect(timeline).toHaveLength(STEPS);
    expect(await settle(client, 2, "again")).toBe(STEPS - 1);
  });
});

testSeeds("no run is lost in faults while the homes are made, and later", { usual: 2, long: 200 }, async (seed) => {
  const kinds = ["crash", "pause", "partition", "reset", "kill-at-write"] as const;
  const faults = { kinds, meanGapMs: 1_200, electionMs: 1_000, folders: ["wal", "meta", "tablets", "groups.d"] };
  const ids: string[] = [];
  const effects = await simulate({ seed, nodes: 3, durationMs: 10_000, faults }, async (client) => {
    for (let number = 0; !client.stopping; number++) {
      const id = `r${number}`;
      const call = await client.call(client.anyNode(), (program) => program.start(id), { timeoutMs: 300 });
      if (call.type === "response") ids.push(id);
      await client.sleep(client.random.below(300));
    }
    for (const id of ids) {
      expect(await resultOf(client, client.anyNode(), id), id).toBe(STEPS);
      const entries = await ask(client, client.anyNode(), ({ engine }) => engine.run(id).entries());
      const types = Array.from({ length: STEPS }, () => ["step", "done"]).flat();
      expect(
        entries.map(({ type }) => type),
        id,
      ).toEqual([...types, "ended"]);
    }
  });
  for (const id of ids)
    expect([...(effects.get(id) ?? [])], id).toEqual(Array.from({ length: STEPS }, (_, step) => step));
});
