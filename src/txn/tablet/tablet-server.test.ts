/**
 * A tablet's server on real groups of three nodes: each of its duties, and leaders that change in the middle. Random
 * faults are in `test/sim/txn/tablet-faults.test.ts`, the leader's decisions in `tablet-leader.test.ts`.
 */
// @slow
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { groupId, type NodeId, nodeId, term } from "../../base/ids.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { consensusEngines } from "../../config/node-config.ts";
import { encodeBootstrapMeta } from "../../group/replica.ts";
import type { Fault } from "../../sim/faults/faults.ts";
import type { SimClient } from "../../sim/sim-client.ts";
import { runSimulation, type SimulationResult } from "../../sim/simulate.ts";
import { upperLayerEngines } from "../../sim/testing/engines.ts";
import type { DeadlockMessage } from "../deadlock.ts";
import { IngestWriter, rowRule } from "../ingest-writer.ts";
import type { ReadRequest, TabletRequest, TabletResponse, TabletWork, TransactionId } from "../tablet-protocol.ts";
import { TabletCluster, type TabletClusterNode, type TabletClusterOptions } from "../testing/tablet-cluster.ts";
import { transactionId } from "../transaction-id.ts";
import { decodeCommand, encodeCommand } from "./tablet-command-codec.ts";
import type { TabletServer } from "./tablet-server.ts";

const calm = { datagram: undefined, resetChance: 0, corruptChance: 0 } as const;
const NO_WORK: TabletWork = { writes: [], locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };
const TABLET = groupId(1_000);
const PROCESS = 77;

const writing = (key: string, value: string): TabletWork => {
  return { ...NO_WORK, writes: [{ key: utf8(key), value: utf8(value), strength: "update" }] };
};

/** The simulation's only client: it plays the gateways. */
class Teller {
  readonly cluster: TabletCluster;
  readonly client: SimClient<TabletClusterNode>;
  readonly #startMs: number;
  #begun = 0;

  constructor(cluster: TabletCluster, client: SimClient<TabletClusterNode>) {
    this.cluster = cluster;
    this.client = client;
    this.#startMs = client.nowMs;
  }

  /** Time since the start, as the faults count it. */
  async until(ms: number): Promise<void> {
    const leftMs = this.#startMs + ms - this.client.nowMs;
    expect(leftMs, "the story is in time").toBeGreaterThan(0);
    await this.client.sleep(leftMs);
  }

  /** Sends a request from a node that responds. */
  async on<T>(node: number, run: (node: TabletClusterNode) => Promise<T> | T, timeoutMs = 8_000): Promise<T> {
    const call = await this.client.call(node, async (instance) => await run(instance), { timeoutMs });
    if (call.type === "response") return call.value;
    throw new Error(`node ${node}: ${call.type}`, { cause: call });
  }

  begin(process = PROCESS): TransactionId {
    const start = this.cluster.nextTimestamp();
    return transactionId({ start, process, counter: ++this.#begun });
  }

  now(): Timestamp {
    return this.cluster.nextTimestamp();
  }

  call(node: number, key: string, request: TabletRequest, timeoutMs?: number): Promise<TabletResponse> {
    return this.on(node, (there) => there.call(key, request, timeoutMs));
  }

  async put(key: string, value: string, node = 1): Promise<Timestamp> {
    for (;;) {
      const at = this.now();
      const request = { type: "one-phase-commit", transaction: this.begin(), at, work: writing(key, value) } as const;
      const response = await this.call(node, key, request);
      if (response.type === "yes") return at;
      expect(["write-too-old", "unavailable", "unknown"]).toContain(response.type); // repeating it does no harm
      await this.client.sleep(20);
    }
  }

  readOf(key: string): TabletRequest {
    return { type: "read", at: this.now(), keys: [utf8(key)], transaction: undefined };
  }

  async get(key: string, node = 1): Promise<string | undefined> {
    for (;;) {
      const response = await this.call(node, key, this.readOf(key));
      if (response.type === "values") return textOf(response);
      expect(["unavailable", "unknown"]).toContain(response.type);
      await this.client.sleep(20);
    }
  }

  /** Makes a node the leader of the first tablet. */
  async lead(node: NodeId | number): Promise<void> {
    for (;;) {
      const leader = this.cluster.leaderOf(TABLET)?.group;
      if (leader?.nodeId === node) return;
      if (leader !== undefined) {
        const to = leader.members.find(({ id }) => id === node)?.id;
        if (to !== undefined) await this.on(leader.nodeId, () => leader.transferLeader(to).catch(() => undefined));
      }
      await this.client.sleep(50);
    }
  }

  /** Leaves an intent on `key`, of a gateway that is silent from then on. */
  async prepare(key: string, value: string): Promise<Extract<TabletRequest, { readonly type: "prepare" }>> {
    await this.put(key, "before");
    const [transaction, at, anchor] = [this.begin(), this.now(), utf8(key)];
    const request = { type: "prepare", transaction, attempt: 1, at, anchor, work: writing(key, value) } as const;
    expect(await this.call(1, key, request)).toEqual({ type: "yes" });
    return request;
  }
}

function textOf(response: TabletResponse): string | undefined {
  const [found] = response.type === "values" ? response.values : [];
  return found === undefined ? undefined : fromUtf8(found.value);
}

interface StoryOptions extends TabletClusterOptions {
  readonly faults?: readonly Fault[];
  readonly durationMs?: number;
  readonly seed?: number;
}

async function story(
  run: (teller: Teller) => Promise<void>,
  { faults, durationMs = 4_000, seed = 1, ...options }: StoryOptions = {},
): Promise<SimulationResult> {
  const cluster = new TabletCluster(options);
  let isNotified = false;
  const result = await runSimulation(
    cluster.scenario(seed, {
      faults: faults ?? "none",
      network: calm,
      durationMs,
      clients: 1,
      client: async (client) => {
        await run(new Teller(cluster, client));
        isNotified = true;
      },
    }),
  );
  expect(isNotified).toBe(true);
  return result;
}

describe.each(upperLayerEngines)("TabletServer on %s", (consensus) => {
  test("serves at the tablet's leader; the other replicas say who leads", async () => {
    await story(
      async (teller) => {
        await teller.put("a", "1", 2);
        expect(await teller.get("a", 3)).toBe("1");
        const leader = teller.cluster.leaderOf(TABLET);
        const other = [1, 2, 3].find((node) => node !== leader?.group.nodeId) ?? 0;
        const response = await teller.on(other, (node) => {
          const { server } = node.replica("a");
          expect(server.leader).toBe(leader?.group.nodeId);
          return new Promise<TabletResponse>((resolve) => void server.handle(teller.readOf("a"), 1_000, resolve));
        });
        expect(response).toEqual({ type: "unavailable", why: "this node does not lead the tablet" });
      },
      { consensus },
    );
  });

  test("tablet-server/paced-flushes: a flush waits for a lagging checkpoint, but never until it times out", async () => {
    await story(
      async (teller) => {
        await teller.put("a", "1");
        await teller.lead(1);
        const elapsedMs = async (name: string, lagMs: number): Promise<number> => {
          const [startMs, key, writer] = [teller.client.nowMs, utf8(name), new IngestWriter()];
          const isBehind = (): boolean => teller.client.nowMs < startMs + lagMs;
          Object.defineProperty(teller.cluster.leaderOf(TABLET)?.machine.state, "isBehind", {
            get: isBehind,
            configurable: true,
          });
          writer.put(key, 0, key.length, key, 0, key.length, rowRule({ strength: "update" }));
          const rules = { attempt: 1, anchor: key, firstSequence: 0, since: TIMESTAMP_ZERO, reportsChanged: false };
          const flush = { type: "flush", transaction: teller.begin(), ...writer.finish(), ...rules } as const;
          expect(await teller.call(1, name, flush, 1_600)).toMatchObject({ type: "flushed" });
          return teller.client.nowMs - startMs;
        };
        const times = [await elapsedMs("b", 0), await elapsedMs("c", 400), await elapsedMs("d", 60_000)];
        expect(times.map((ms) => Math.floor(ms / 400))).toEqual([0, 1, 2]);
      },
      { consensus },
    );
  });

  test("takes large work in turns: a newer read does not overtake it, and work that is cancelled meanwhile is dropped", async () => {
    const large = (prefix: string): TabletWork => ({
      ...NO_WORK,
      writes: Array.from({ length: 20 }, (_, i) => writing(`${prefix}${10 + i}`, prefix).writes).flat(),
    });
    await story(
      async (teller) => {
        await teller.lead(1);
        await teller.put("a", "1");
        const responses = await teller.on(1, async (node) => {
          const told: string[] = [];
          const commit = (name: string, work: TabletWork): (() => void) => {
            const request = { type: "one-phase-commit", transaction: teller.begin(), at: teller.now(), work } as const;
            return node.replica("a").server.handle(request, 1_000, ({ type }) => void told.push(`${name}: ${type}`));
          };
          await new Promise<void>((resolve) => {
            commit("cancelled", large("b"))();
            commit("large", large("c"));
            const read = teller.readOf("c29");
            node
              .replica("a")
              .server.handle(read, 1_000, (response) => resolve(void told.push(`read: ${textOf(response)}`)));
          });
          return told;
        });
        expect(await teller.get("b10")).toBeUndefined();
        expect(responses.toSorted()).toEqual(["large: yes", "read: c"]);
      },
      { consensus },
    );
  });

  test("tablet-server/proof-then-read, trap 4: a leader that was suspended during an election does not serve stale reads", async () => {
    await story(
      async (teller) => {
        await teller.lead(1);
        await teller.put("a", "old");
        await teller.until(2_600);
        let late: TabletResponse | undefined;
        let ledBy: NodeId | undefined;
        const asked = teller.on(
          1,
          (node) => {
            const { server } = node.replica("a");
            ledBy = server.leader;
            return new Promise<void>((resolve) => {
              server.handle(teller.readOf("a"), 1_000, (response) => {
                late = response;
                resolve();
              });
            });
          },
          20_000,
        );
        await teller.put("a", "new", 2);
        expect(await teller.get("a", 3)).toBe("new");
        expect(late).toBeUndefined();
        await asked;
        expect(ledBy).toBe(1);
        expect(late?.type).toBe("unavailable");
      },
      { consensus, durationMs: 14_000, faults: [{ type: "pause", atMs: 2_500, node: 1, forMs: 6_000 }] },
    );
  });
});

describe("TabletServer: reads without a round, at a leader that is cut off", () => {
  const cuts = [2, 3, 4, 5].flatMap((other) => [[1, other] as const, [other, 1] as const]);

  /** Node 1 has served `before`. Then `check` runs on it, while it still leads but no round can succeed. */
  async function cutOff(
    nodes: number,
    check: (parts: { server: TabletServer; term: number; before: ReadRequest; teller: Teller }) => Promise<void>,
  ): Promise<void> {
    const faults: Fault[] = [
      { type: "partition", shape: "isolate", atMs: 2_500, cuts: cuts.slice(0, 2 * nodes - 2), forMs: 2_000 },
    ];
    await story(
      async (teller) => {
        await teller.lead(1);
        await teller.put("a", "1");
        await teller.until(2_400);
        const before = { type: "read", at: teller.now(), keys: [utf8("a")], transaction: undefined } as const;
        await teller.call(1, "a", before);
        await teller.until(2_510);
        await teller.on(1, async (node) => {
          const { server, group } = node.replica("a");
          await check({ server, term: group.term, before, teller });
        });
      },
      { nodes, faults },
    );
  }

  const confirmed = (server: TabletServer, request: TabletRequest, term: number): Promise<string> =>
    new Promise((resolve) => void server.handle(request, 100, ({ type }) => resolve(type), { from: nodeId(2), term }));

  test("tablet-server/proved-timestamp: a proof covers its timestamp, but no later one and no validation", async () => {
    await cutOff(3, async ({ server, before, teller }) => {
      expect(server.readNow(before)?.type).toBe("values");
      expect(await confirmed(server, before, 0)).toBe("values");
      expect(server.readNow({ ...before, at: teller.now() })).toBeUndefined();
      const validate = { type: "validate", transaction: teller.begin(), at: before.at, work: NO_WORK } as const;
      expect(await confirmed(server, validate, 0)).toBe("unavailable");
    });
  });

  test("tablet-server/proved-timestamp: a proof does not cover a read of the transaction's own run", async () => {
    await cutOff(3, async ({ server, before, teller }) => {
      const own = { ...before, transaction: teller.begin(), sequence: 1 };
      expect([server.readNow(own), await confirmed(server, own, 0)]).toEqual([undefined, "unavailable"]);
    });
  });

  test.each([
    { nodes: 3, ahead: 0, response: "values" },
    { nodes: 3, ahead: 1, response: "unavailable" },
    { nodes: 5, ahead: 0, response: "unavailable" },
  ])(
    "tablet-server/follower-confirms: of $nodes nodes, a follower that is $ahead terms ahead gets $response",
    async ({ nodes, ahead, response }) => {
      await cutOff(nodes, async ({ server, term, teller }) => {
        expect(await confirmed(server, teller.readOf("a"), term + ahead)).toBe(response);
      });
    },
  );
});

describe("TabletServer: watches", () => {
  const watchOf = (watcher: number, key: string, after: Timestamp): TabletRequest => {
    return { type: "watch", watcher, keys: [{ key: utf8(key), after }] };
  };

  test.each([
    { nodes: 1, leaseMs: 0, responses: true },
    { nodes: 3, leaseMs: 0, responses: false },
    { nodes: 3, leaseMs: 400, responses: true },
  ])(
    "tablet-server/read-then-proof: $nodes nodes with a lease of $leaseMs ms answer a read at once: $answers",
    async ({ nodes, leaseMs, responses }) => {
      const told = async (teller: Teller): Promise<void> => {
        await teller.put("a", "1");
        let text: string | undefined;
        for (let i = 0; i < 20 && text === undefined; i++) {
          await teller.client.sleep(20);
          const leader = teller.cluster.leaderOf(TABLET)?.group.nodeId ?? 1;
          const response = await teller.on(leader, (node) => {
            const request = teller.readOf("a");
            return request.type === "read" ? node.replica("a").server.readNow(request) : undefined;
          });
          if (response !== undefined) text = textOf(response);
        }
        expect(text).toBe(responses ? "1" : undefined);
      };
      await story(told, { nodes, settings: { timings: { leaseMs } } });
    },
  );

  test("tablet-watch/no-missed-commit: a commit is reported immediately, also one that came before the watch, and a new leader is no loss", async () => {
    await story(async (teller) => {
      await teller.lead(1);
      const before = teller.now();
      await teller.put("a", "1");
      expect(await teller.call(2, "a", watchOf(7, "a", before))).toEqual({ type: "changed", keys: [utf8("a")] });
      await teller.prepare("c", "undecided");
      expect(await teller.call(2, "c", watchOf(7, "c", teller.now()))).toEqual({ type: "changed", keys: [utf8("c")] });
      const waiting = teller.call(2, "a", watchOf(7, "a", teller.now()), 7_000);
      await teller.client.sleep(300);
      const fromMs = teller.client.nowMs;
      await teller.put("b", "1");
      await teller.put("a", "2", 3);
      expect(await waiting).toEqual({ type: "changed", keys: [utf8("a")] });
      expect(teller.client.nowMs - fromMs).toBeLessThan(200);
      const lost = teller.call(3, "a", watchOf(7, "a", teller.now()), 7_000);
      await teller.client.sleep(20);
      await teller.lead(2);
      expect((await lost).type).toBe("unavailable");
    });
  });

  test("tablet-watch/one-wait: ends after its time, and when the watcher waits in another request", async () => {
    await story(
      async (teller) => {
        await teller.put("a", "1");
        const first = teller.call(1, "a", watchOf(7, "a", teller.now()), 7_000);
        await teller.client.sleep(50);
        const second = teller.call(1, "a", watchOf(7, "a", teller.now()), 7_000);
        expect(await first).toEqual({ type: "changed", keys: [] });
        expect(await second).toEqual({ type: "changed", keys: [] });
      },
      { durationMs: 8_000 },
    );
  });
});

describe("TabletServer: locks", () => {
  const lockOf = (transaction: TransactionId, key: string, waitMs = 2_000): TabletRequest => {
    return { type: "lock", transaction, key: utf8(key), strength: "update", waitMs };
  };

  test("a waiting transaction's gateway learns for whom it waits, again and again, until the wait ends", async () => {
    await story(async (teller) => {
      const told: DeadlockMessage[] = [];
      teller.cluster.gateways.set(PROCESS, (message) => void told.push(message));
      const [holder, waiter] = [teller.begin(), teller.begin()];
      expect((await teller.call(1, "a", lockOf(holder, "a"))).type).toBe("locked");
      const waiting = teller.call(1, "a", lockOf(waiter, "a"));
      await teller.client.sleep(500);
      expect(told.length).toBeGreaterThanOrEqual(3);
      expect(told[0]).toEqual({ type: "blocked", transaction: waiter, key: utf8("a"), holders: [holder] });
      await teller.call(1, "a", { type: "unlock", transaction: holder, keys: [utf8("a")] });
      expect((await waiting).type).toBe("locked");
      const { length } = told;
      await teller.client.sleep(500);
      expect(told.length).toBe(length);
    });
  });

  test("a wait ends at its timeout, when its caller cancels, or when the holder unlocks", async () => {
    await story(async (teller) => {
      const [holder, waiter] = [teller.begin(), teller.begin(PROCESS + 1)];
      await teller.call(1, "a", lockOf(holder, "a"));
      const late = await teller.call(1, "a", lockOf(waiter, "a", 60));
      expect(late).toEqual({ type: "lock-rejected", why: "timeout", holders: [holder] });
      const leader = teller.cluster.leaderOf(TABLET);
      if (leader === undefined) throw new Error("there is no leader");
      const { server, group } = leader;
      await teller.on(group.nodeId, async ({ ports }) => {
        let responses = 0;
        const cancel = server.handle(lockOf(waiter, "a"), 1_000, () => {
          responses++;
        });
        expect(server.status()).toMatchObject({ locks: 1, waiting: 1 });
        cancel();
        expect(server.status()).toMatchObject({ locks: 1, waiting: 0 });
        const granted = new Promise<TabletResponse>(
          (resolve) => void server.handle(lockOf(waiter, "a"), 1_000, resolve),
        );
        expect(server.status()).toMatchObject({ locks: 1, waiting: 1 });
        server.handle({ type: "unlock", transaction: holder, keys: [utf8("a")] }, 1_000, () => undefined);
        expect((await granted).type).toBe("locked");
        expect(server.status()).toMatchObject({ locks: 1, waiting: 0 });
        await new Promise<void>((resolve) => void ports.clock.timer(50, resolve));
        expect(responses).toBe(0);
      });
    });
  });
});

describe("TabletServer: abandoned transactions", () => {
  test("a reader that waits for an unresponsive gateway's intent continues after a second or two", async () => {
    await story(async (teller) => {
      await teller.prepare("a", "never");
      const leader = teller.cluster.leaderOf(TABLET);
      expect(leader?.server.status()).toMatchObject({ intents: 1, staging: 0, oldest: { state: "prepared" } });
      const fromMs = teller.client.nowMs;
      expect(textOf(await teller.call(1, "a", teller.readOf("a"), 5_000))).toBe("before");
      expect(teller.client.nowMs - fromMs).toBeGreaterThan(1_000);
      expect(teller.client.nowMs - fromMs).toBeLessThan(2_500);
      expect(leader?.server.status().intents).toBe(0);
    });
  });

  test("a request that waits past its timeout is handled `unknown`, and is forgotten", async () => {
    await story(async (teller) => {
      await teller.prepare("a", "1");
      const leader = teller.cluster.leaderOf(TABLET);
      if (leader === undefined) throw new Error("there is no leader");
      const response = await teller.on(
        leader.group.nodeId,
        () => new Promise((resolve) => void leader.server.handle(teller.readOf("a"), 300, resolve)),
      );
      expect(response).toEqual({ type: "unknown" });
      expect(leader.server.status().waiting).toBe(0);
    });
  });

  test("an old intent that no request waits for is found, also by a later leader", async () => {
    await story(
      async (teller) => {
        await teller.lead(1);
        await teller.prepare("b", "never");
        await teller.lead(2);
        const leader = teller.cluster.leaderOf(TABLET);
        await teller.client.sleep(9_000);
        expect(leader?.server.status().intents).toBe(1);
        await teller.client.sleep(6_000);
        expect(leader?.server.status().intents).toBe(0);
      },
      { durationMs: 20_000 },
    );
  });

  test("settle() does not wait until the intent is old, and returns the decision", async () => {
    await story(async (teller) => {
      const { transaction, anchor, at } = await teller.prepare("a", "1");
      const decision = { type: "committed", attempt: 1, at } as const;
      await teller.call(1, "a", { type: "decide", transaction, anchor, decision, ifAttempt: undefined });
      const settled = await teller.on(3, (node) => node.replica("a").server.settle(transaction, anchor, [utf8("a")]));
      expect(settled).toEqual(decision);
      expect(await teller.get("a")).toBe("1");
    });
  });

  test("a lost write of unknown outcome does not block readers forever", async () => {
    // The session table holds one session, so a new session ends the leader's, with its proposals.
    const settings = { sessionsMax: 1 };
    const seen: string[] = [];
    await story(
      async (teller) => {
        await teller.lead(1);
        await teller.put("a", "before");
        for (let i = 0; i < 20 && !seen.includes("unknown"); i++) {
          const collect = { type: "collect", horizon: TIMESTAMP_ZERO, forget: TIMESTAMP_ZERO } as const;
          const other = teller.on(2, (node) => node.replica("a").group.propose(encodeCommand(collect)));
          const request = { type: "one-phase-commit", transaction: teller.begin(), at: teller.now() } as const;
          seen.push((await teller.call(1, "a", { ...request, work: writing("a", "lost") })).type);
          expect(["before", "lost"]).toContain(await teller.get("a"));
          await other;
        }
        expect(teller.cluster.leaderOf(TABLET)?.server.status().inFlight).toBe(0);
      },
      { settings, durationMs: 10_000 },
    );
    expect(seen).toContain("unknown");
  });
});

describe("TabletServer: leaders that come and go", () => {
  test.each(consensusEngines)(
    "on %s the same node continues when the members change, if necessary in another term",
    async (consensus) => {
      const terms: number[] = [];
      await story(
        async (teller) => {
          await teller.lead(1);
          await teller.put("a", "0");
          const { group } = teller.cluster.leaderOf(TABLET) ?? {};
          if (group === undefined) throw new Error("there is no leader");
          terms.push(group.term);
          const changed = teller.on(1, () => group.changeMembers((members) => members.filter(({ id }) => id !== 3)));
          for (let i = 1; i <= 30; i++) {
            await teller.put("a", `${i}`);
            expect(await teller.get("a")).toBe(`${i}`);
          }
          await changed;
          expect(group.isReadyLeader).toBe(true);
          terms.push(group.term);
        },
        { consensus },
      );
      // An era of Paxos ends with a change of members. The leader continues under another ballot.
      expect(terms[1] === terms[0]).toBe(consensus === "raft");
    },
  );

  test("an idle leader that was stopped is replaced with the next request", async () => {
    await story(
      async (teller) => {
        await teller.put("a", "1");
        const idle = transactionId({ start: teller.now(), process: PROCESS, counter: 0 });
        const at = teller.now();
        await teller.client.sleep(40_000);
        expect(await teller.get("a")).toBe("1");
        // The new leader does not know the reads of the old one, so every key counts as read up to now.
        const commit = { type: "one-phase-commit", transaction: idle, at, work: writing("b", "2") } as const;
        expect(await teller.call(1, "b", commit)).toMatchObject({ type: "write-too-old" });
        await teller.put("b", "2");
      },
      { durationMs: 45_000 },
    );
  });

  test("a write below a new leader's low-water mark is handled `write-too-old` (trap 5)", async () => {
    await story(async (teller) => {
      await teller.lead(1);
      await teller.put("a", "1");
      const [transaction, at] = [teller.begin(), teller.now()];
      await teller.lead(2); // it cannot know what node 1 has read at or above `at`
      await teller.put("b", "1");
      const commit = { type: "one-phase-commit", transaction, at, work: writing("a", "2") } as const;
      expect(await teller.call(2, "a", commit)).toMatchObject({ type: "write-too-old" });
      expect(await teller.call(2, "a", { ...commit, at: teller.now() })).toEqual({ type: "yes" });
    });
  });

  test("tablet-server/own-proposals: the result of an entry that another leader evaluated does not end an entry of this leader", async () => {
    await story(async (teller) => {
      await teller.put("a", "before");
      const leader = teller.cluster.leaderOf(TABLET);
      if (leader === undefined) throw new Error("there is no leader");
      const { server, machine, group } = leader;
      await teller.on(group.nodeId, async () => {
        const [transaction, at, anchor] = [teller.begin(), teller.now(), utf8("a")];
        const prepare = { type: "prepare", transaction, attempt: 1, at, anchor, work: writing("a", "1") } as const;
        const prepared = new Promise<TabletResponse>((resolve) => void server.handle(prepare, 1_000, resolve));
        expect(server.status().inFlight).toBe(1);
        // A second delivery of the request, which reached the log through the leader before this one.
        const copy = decodeCommand(encodeCommand({ ...prepare, term: term(group.term - 1), staged: undefined }));
        machine.listener?.(copy, { type: "stale-term" });
        expect(server.status().inFlight).toBe(1);
        expect(await prepared).toEqual({ type: "yes" });
        expect(server.status().inFlight).toBe(0);
      });
    });
  });

  test("close() serves all waiting requests, and accepts no more", async () => {
    await story(async (teller) => {
      await teller.prepare("a", "1");
      const leader = teller.cluster.leaderOf(TABLET);
      if (leader === undefined) throw new Error("there is no leader");
      const { server, group } = leader;
      const responses = await teller.on(group.nodeId, async ({ ports }) => {
        const ask = (request: TabletRequest): Promise<TabletResponse> =>
          new Promise((resolve) => void server.handle(request, 1_000, resolve));
        const transaction = teller.begin();
        const lock = { type: "lock", transaction, key: utf8("a"), strength: "update", waitMs: 900 } as const;
        const commit = { type: "one-phase-commit", transaction, at: teller.now(), work: writing("b", "1") } as const;
        const asked = [ask(teller.readOf("a")), ask(lock), ask(commit)];
        await new Promise<void>((resolve) => void ports.clock.timer(1, resolve));
        asked.push(ask(teller.readOf("a")));
        server.close();
        asked.push(ask(teller.readOf("a")));
        return await Promise.all(asked);
      });
      expect(responses.map(({ type }) => type)).toEqual([
        ...["unavailable", "unavailable", "yes", "unavailable", "unavailable"],
      ]);
    });
  });
});

describe("TabletServer.propose()", () => {
  test("splits a tablet at its leader; both halves serve", async () => {
    await story(
      async (teller) => {
        await teller.put("a", "1");
        await teller.put("x", "2");
        const leader = teller.cluster.leaderOf(TABLET);
        if (leader === undefined) throw new Error("there is no leader");
        const { server, group } = leader;
        const meta = encodeBootstrapMeta(group.status().configuration);
        const split = { type: "split", at: utf8("m"), child: groupId(1_001), epoch: 2, meta } as const;
        const outcomes = await teller.on(group.nodeId, async () => [
          await server.propose(split),
          await server.propose(split),
        ]);
        expect(outcomes).toMatchObject([{ result: { type: "done" } }, { result: { type: "wrong-tablet", epoch: 2 } }]);
        const elsewhere = await teller.on(
          group.nodeId,
          () => new Promise((resolve) => void server.handle(teller.readOf("x"), 1_000, resolve)),
        );
        expect(elsewhere).toEqual({ type: "wrong-tablet", range: { from: utf8(""), to: utf8("m") }, epoch: 2 });
        for (const node of [1, 2, 3]) await teller.on(node, (there) => there.replica("a").group.checkpoint());
        await teller.client.sleep(2_000);
        expect(await teller.get("x")).toBe("2");
        await teller.put("x", "3");
        expect([await teller.get("a"), await teller.get("x")]).toEqual(["1", "3"]);
      },
      { durationMs: 8_000 },
    );
  });

  test("is rejected on a node that does not lead the tablet", async () => {
    await story(async (teller) => {
      await teller.lead(1);
      const collect = { type: "collect", horizon: TIMESTAMP_ZERO, forget: TIMESTAMP_ZERO } as const;
      const outcome = await teller.on(2, (node) => node.replica("a").server.propose(collect));
      expect(outcome).toEqual({ type: "rejected", reason: "no-leader", leader: 1 });
    });
  });
});

describe("TabletServer: idle", () => {
  /** Events in the last 20 of 60 seconds, after each tablet was written once. */
  async function eventsAtRest(tablets: number): Promise<number> {
    const keys = Array.from({ length: tablets }, (_, i) => `k${String(i).padStart(3, "0")}`);
    const events: number[] = [];
    for (const durationMs of [45_000, 65_000]) {
      const write = async (teller: Teller): Promise<void> => {
        for (const key of keys) await teller.put(key, "1");
        expect(teller.client.nowMs).toBeLessThan(10_000);
      };
      events.push((await story(write, { splits: keys.slice(1), durationMs })).events);
    }
    return (events[1] ?? 0) - (events[0] ?? 0);
  }

  test("tablet-server/quiescent: many idle tablets cost no more than one", async () => {
    const [one, many] = [await eventsAtRest(1), await eventsAtRest(12)];
    expect(one).toBeGreaterThan(50); // nodes keep their connections alive
    expect(many).toBeLessThan(one * 1.1);
  });
});
