/**
 * Consecutive splits and merges of the same ranges, executed by leaders whose knowledge is stale. All invariants of
 * `keyspace-scenario.ts` apply. The sources of staleness:
 *
 * - One node at a time is paused for longer than an election and a lease. Afterwards one of its links may be clogged.
 * - Tablet leaderships are transferred several times a second.
 * - Some calls between tablets, and some of their replies, take almost as long as their timeout, or longer.
 * - The directory of one node lags, while that node still leads tablets and gets timestamps.
 */
import { assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { META_GROUP, nodeId } from "../../../src/base/ids.ts";
import { Prng } from "../../../src/base/prng.ts";
import { encodeKey } from "../../../src/database/database-key.ts";
import { CALLS_GROUP, CallService } from "../../../src/group/peers/node-calls.ts";
import { containsKey } from "../../../src/keyspace/key-range.ts";
import type { Keyspace } from "../../../src/node/tablets/keyspace.ts";
import type { Fault } from "../../../src/sim/faults/faults.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { type FrameDelays, withDelays } from "./delayed-frames.ts";
import { type Client, type End, type Load, transact } from "./keyspace-loads.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf, type Tally } from "./keyspace-scenario.ts";

type Operator = SimClient<KeyspaceNode>;

const DURATION_MS = 20_000;
const SPLIT_KEYS = ["item/2", "item/4", "item/6", "item/8", "list/k2"].map((key) => encodeKey("split", key, 1_000));

/** Makes one run. The seed selects the engine, the number of nodes and the leases, as in `shapeOf`. */
export function staleLeadersScenario(seed: number): ReturnType<typeof keyspaceScenario> {
  const prng = new Prng(seed);
  const { consensus, nodes = 3, tuning } = shapeOf(seed);
  const delays = new Delays(prng.fork());
  const scenario = keyspaceScenario(seed, {
    ...{ consensus, nodes, durationMs: DURATION_MS, readsNow: seed % 4 === 1 },
    tuning: { ...tuning, controller: { ...tuning?.controller, splitBytes: 2 ** 20 } }, // only the operator splits
    loads: [movingItems(), "append"],
    clients: 1,
    faults: drawPauses(prng, nodes),
    operations: async (client) => {
      await Promise.all([splitAndMerge(client, scenario.tally), transferLeaders(client), delays.run(client)]);
    },
  });
  return {
    ...scenario,
    factory: {
      start: (ports, node, restarts) => scenario.factory.start(withDelays(ports, delays.of(node)), node, restarts),
    },
  };
}

// ── Faults ──

function drawPauses(prng: Prng, nodes: number): readonly Fault[] {
  const faults: Fault[] = [];
  for (let atMs = prng.between(1_000, 4_000); atMs < DURATION_MS; atMs += prng.between(1_000, 6_000)) {
    const node = prng.between(1, nodes);
    const forMs = prng.between(1_200, 4_000);
    faults.push({ type: "pause", atMs, node, forMs });
    const from = ((node + prng.below(nodes - 1)) % nodes) + 1;
    if (prng.chance(0.5)) faults.push({ type: "clog", atMs, from, to: node, forMs: forMs + prng.between(50, 1_500) });
    atMs += forMs;
  }
  return faults;
}

class Delays {
  readonly #prng: Prng;
  /** The node whose directory lags, and by how much. Undefined before and after the load. */
  #lag: { readonly node: number; readonly ms: number } | undefined;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /** The lag grows in small steps, so that the node misses no heartbeat of the meta group's leader. */
  async run(client: Operator): Promise<void> {
    while (!client.stopping) {
      const [node, maxMs] = [client.anyNode(), this.#prng.pick([0, 500, 3_000])];
      for (let step = 0; step < 50 && !client.stopping; step++) {
        this.#lag = { node, ms: Math.min(maxMs, 100 * step) };
        await client.sleep(100);
      }
    }
    this.#lag = undefined;
  }

  of(node: number): FrameDelays {
    const awaited = new Set<number>();
    return {
      sent: (group, frame) => {
        if (group === CALLS_GROUP && frame.type === "call" && isTabletCall(frame.request)) awaited.add(frame.id);
      },
      delayMs: (group, frame) => {
        if (this.#lag === undefined) return 0;
        if (group === META_GROUP) return frame.type === "consensus" && this.#lag.node === node ? this.#lag.ms : 0;
        if (group !== CALLS_GROUP) return 0;
        if (frame.type === "reply" && awaited.delete(frame.id)) return this.#sometimes(0.15, 950);
        return frame.type === "call" && isTabletCall(frame.request) ? this.#sometimes(0.03, 4_000) : 0;
      },
    };
  }

  #sometimes(chance: number, maxMs: number): number {
    return this.#prng.chance(chance) ? this.#prng.between(200, maxMs) : 0;
  }
}

const isTabletCall = (request: Uint8Array): boolean => request[0] === CallService.tabletCalls;

// ── The operator ──

/** The operator does not wait long for a node, which may be paused. The operation then continues without it. */
async function attempt(client: Operator, work: (at: KeyspaceNode) => Promise<unknown>): Promise<void> {
  const call = await client.call(client.anyNode(), work, { timeoutMs: 100 });
  if (call.type === "error" && !(call.error instanceof AlthingError)) throw call.error;
}

/** Declares the next change as soon as the last one has ended. Most changes are of the first tablet. */
async function splitAndMerge(client: Operator, tally: Tally): Promise<void> {
  const { random } = client;
  while (!client.stopping) {
    await client.sleep(random.between(5, 30));
    await attempt(client, async ({ keyspace }) => {
      const { admin, descriptors } = keyspace;
      const descriptor = random.chance(0.95) ? descriptors[0] : descriptors[1];
      if (descriptor === undefined || descriptor.change !== undefined) return;
      const { tablet, range } = descriptor;
      const at = SPLIT_KEYS.findLast((key) => containsKey(range, key) && Buffer.compare(range.from, key) < 0);
      if (client.nodes > 3 && random.chance(0.1)) {
        const all = Array.from({ length: client.nodes }, (_, i) => nodeId(i + 1));
        await admin.move(random.pick(descriptors).tablet, random.shuffle(all).slice(0, 3));
        tally.moves++;
      } else if (at !== undefined && (range.to === undefined || random.chance(descriptors.length < 4 ? 0.7 : 0.3))) {
        await admin.split(tablet, at);
        tally.splits++;
      } else if (range.to !== undefined) {
        await mergeAt(keyspace, range.to);
        tally.merges++;
      }
    });
  }
}

async function mergeAt(keyspace: Keyspace, boundary: Uint8Array): Promise<void> {
  const [left, right] = [keyspace.map.below(boundary).descriptor, keyspace.map.at(boundary).descriptor];
  await keyspace.admin.merge(left.tablet);
  assert(keyspace.map.descriptorOf(right.tablet) === undefined, "a successful merge removes the right tablet", {
    left,
    right,
  });
}

async function transferLeaders(client: Operator): Promise<void> {
  const { random } = client;
  while (!client.stopping) {
    await client.sleep(random.between(20, 200));
    await attempt(client, async ({ keyspace }) => {
      const led = [...keyspace.replicas].filter(({ group }) => group.isReadyLeader && random.chance(0.7));
      await Promise.all(led.map(({ group }) => group.transferLeader(random.pick(group.members).id)));
    });
  }
}

// ── The load ──

const SLOTS = 10;
const ITEMS = 5;

/**
 * Each item is one row. A transaction moves an item to a free slot: it deletes one row and inserts another. So a lost
 * row is a missing item, and a resurrected row is a duplicate.
 */
function movingItems(): Load {
  const all = Array.from({ length: ITEMS }, (_, item) => item);
  let isCreated = false;
  const step = async (client: Client, moves: boolean): Promise<End> => {
    const [from, to] = [client.random.below(ITEMS), client.random.below(SLOTS)];
    const mustExist = isCreated;
    const { end, value } = await transact(client, { level: "serializable" }, async (tx) => {
      const rows = new Map<string, number>();
      for await (const [key, item] of tx.scan<string, number>({ prefix: "item/" })) rows.set(key, item);
      if (rows.size === 0 && !mustExist) {
        for (const item of all) tx.put(`item/${2 * item}`, item);
        return all;
      }
      const row = [...rows][from];
      if (moves && row !== undefined && !rows.has(`item/${to}`)) {
        tx.delete(row[0]);
        tx.put(`item/${to}`, row[1]);
      }
      return [...rows.values()];
    });
    if (value === undefined) return end;
    isCreated = true;
    assert(value.toSorted((a, b) => a - b).join() === all.join(), "each item is in exactly one row", { value });
    return end;
  };
  return {
    step: (client) => step(client, true),
    last: async (client) => (await step(client, false)) === "committed",
    check: () => undefined,
  };
}
