/**
 * The scrub and the repair of single replicas (scrub/same-position, scrub/resumes, scrub/covers-all-keys,
 * replicas/damage-is-local, shared-engine/damage-has-owners). The scenario checks the clients' results, and at its end
 * that all replicas are equal.
 */
import { describe, expect, test, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { Deferred } from "../../src/base/deferred.ts";
import { AlthingError } from "../../src/base/errors.ts";
import { nodeId } from "../../src/base/ids.ts";
import { replicationAdvice } from "../../src/client/health/replication-advice.ts";
import type { ConsensusEngine } from "../../src/config/node-config.ts";
import { isJoint, isVoter } from "../../src/consensus/contract/configuration.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { ignoreOperatingError } from "../../src/group/ignore-operating-error.ts";
import { containsKey } from "../../src/keyspace/key-range.ts";
import { nodeKeyNumber, segmentKey, segmentListSpan } from "../../src/keyspace/stored-keys.ts";
import { HostedLog } from "../../src/node/hosted-log.ts";
import type { ScrubStatus, TabletScrub } from "../../src/node/scrub/tablet-scrub.ts";
import type { TabletGroup, TabletReplica } from "../../src/node/tablets/tablet-replicas.ts";
import type { Ports } from "../../src/ports/ports.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation, type Scenario } from "../../src/sim/simulate.ts";
import type { Engine, EngineOpener, EngineReader } from "../../src/storage/engine/engine.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import { BULK_WRITES } from "../../src/txn/tablet/validation.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { lead } from "./lib/tablet-stories.ts";

type Client = SimClient<KeyspaceNode>;
/** `checksum`: reading the segment fails. `silent`: a row has another value, with a valid checksum. */
type Damage = "checksum" | "silent";

/** The tablet engines of all nodes, in which segments can be damaged until they are deleted. */
class DamagedDisks {
  readonly #engines = new Map<number, Engine>();
  /** What reads get instead of a segment. */
  readonly #damaged = new Map<string, Uint8Array>();
  /** For each row with silent damage: whether it still has it, and how to undo it. */
  readonly #diverged: { readonly remains: () => boolean; readonly undo: () => void }[] = [];
  readonly nodes = new Map<number, KeyspaceNode>();
  /** The nodes on which every write to the engine fails. */
  readonly full = new Set<number>();

  readonly engines = (ports: Ports, node: number): EngineOpener => {
    const opener = memoryEngineOpener(ports);
    const open = async (directory: string): Promise<Engine> => {
      const engine = await opener.open(directory);
      if (!directory.startsWith("tablets")) return engine;
      this.#engines.set(node, engine);
      return {
        ...this.#reader(node, engine),
        write: async (writes) => {
          if (this.full.has(node)) throw new AlthingError("DISK_FULL", "Cannot write: the disk is full");
          await engine.write(writes);
        },
        snapshot: () => {
          const snapshot = engine.snapshot();
          return { ...this.#reader(node, snapshot), close: () => snapshot.close() };
        },
        cacheBytes: 0,
        size: () => engine.size(),
        reusableBytes: () => engine.reusableBytes(),
        close: () => engine.close(),
      };
    };
    return { ...opener, open };
  };

  /** Damages the segments on the disk of `node` that have the row `name`, or else one that `name` picks. */
  damage(node: number, how: Damage, name: string | ((count: number) => number)): boolean {
    if (how === "silent" && typeof name === "string") return this.#diverge(node, keyOf(name));
    const all = this.#segments(node);
    const text = typeof name === "string" ? `row ${name}` : "";
    const picked =
      typeof name === "string" ? all.filter(([, bytes]) => indexIn(bytes, text) >= 0) : all.splice(name(all.length), 1);
    for (const [key, bytes] of picked) {
      const at = indexIn(bytes, text);
      this.#damaged.set(nameOf(node, key), bytes.with(at, (bytes[at] ?? 0) ^ 1));
    }
    return picked.length > 0;
  }

  #diverge(node: number, key: Uint8Array): boolean {
    const replicas = [...(this.nodes.get(node)?.keyspace.replicas ?? [])];
    const store = replicas.find((replica) => containsKey(replica.store.range, key))?.store;
    const intact = store?.latest(key);
    if (store === undefined || intact?.value === undefined) return false;
    const value = intact.value.with(-1, node);
    store.putVersion(key, { ...intact, value });
    const remains = (): boolean => store.isReady && store.latest(key)?.value?.at(-1) === node;
    this.#diverged.push({ remains, undo: () => store.putVersion(key, intact) });
    return true;
  }

  heal(): void {
    this.#damaged.clear();
    for (const { undo } of this.#diverged.splice(0)) undo();
  }

  /** The damaged segments and rows that are still stored. */
  get remaining(): number {
    const names = [...this.#engines.keys()].flatMap((node) => this.#segments(node).map(([key]) => nameOf(node, key)));
    return (
      names.filter((name) => this.#damaged.has(name)).length + this.#diverged.filter(({ remains }) => remains()).length
    );
  }

  #segments(node: number): (readonly [key: Uint8Array, bytes: Uint8Array])[] {
    const engine = this.#engines.get(node);
    const keys = [...(engine?.range(segmentListSpan) ?? [])].map(([key]) => segmentKey(nodeKeyNumber(key)));
    return keys.map((key) => [key, engine?.get(key) ?? expect.unreachable()]);
  }

  #reader(node: number, reader: EngineReader): EngineReader {
    return {
      get: (key) => reader.get(key),
      range: (range) => reader.range(range),
      readPart: (key, offset, length, buffer) =>
        this.#damaged.get(nameOf(node, key))?.slice(offset, offset + length) ??
        reader.readPart(key, offset, length, buffer),
    };
  }
}

const indexIn = (bytes: Uint8Array, text: string): number => Buffer.from(bytes).indexOf(text);

const nameOf = (node: number, key: Uint8Array): string => `${node} ${(key).toHex()}`;
const keyOf = (name: string): Uint8Array => encodeKey("split", name, 1_000);

async function call<T>(client: Client, node: number, work: (at: KeyspaceNode) => Promise<T>): Promise<T> {
  const answer = await client.call(node, work, { timeoutMs: 20_000 });
  assert(answer.type === "response", "the node answers", answer);
  return answer.value;
}

const checkpoint = (client: Client, node: number): Promise<unknown> =>
  call(client, node, ({ keyspace }) => Promise.all([...keyspace.replicas].map(({ group }) => group.checkpoint())));

/** The leader reads a stored row only to validate many writes, and its followers do not read it. */
const overwrite = (client: Client, name: string): Promise<void> =>
  call(client, 2, ({ database }) =>
    database.transaction(async (tx) => {
      tx.put(name, `row ${name}`);
      for (let i = 0; i < BULK_WRITES; i++) tx.put(`${name}/${i}`, "");
    }),
  );

const scrubOf = ({ node }: KeyspaceNode): TabletScrub => node.scrub ?? expect.unreachable();

/** Runs a pass to its end. `meanwhile` runs once, after the first tablet. */
async function scrub(client: Client, meanwhile?: () => Promise<void>): Promise<ScrubStatus["last"]> {
  await call(client, 1, (at) => scrubOf(at).start());
  for (let pending = meanwhile; ; await client.sleep(50)) {
    const { running, last } = await call(client, 1, (at) => scrubOf(at).status());
    if (running === null) return last;
    if (running.tablets === 0) continue;
    await pending?.();
    pending = undefined;
  }
}

async function rebuilt(client: Client): Promise<readonly unknown[]> {
  const counts = [];
  for (const node of [1, 2, 3])
    counts.push(await call(client, node, async (at) => ({ ...at.keyspace.rebuiltReplicas })));
  return counts.map((count) =>
    Object.entries(count)
      .filter(([, value]) => value > 0)
      .join(" "),
  );
}

/** Three nodes with three tablets, which have the rows `x`, `y` and `z` on disk. */
async function play(
  consensus: ConsensusEngine,
  story: (client: Client, disks: DamagedDisks) => Promise<void>,
  { nodes = 3, ...more }: Partial<Scenario<KeyspaceNode>> = {},
) {
  const disks = new DamagedDisks();
  let isTold = false;
  const operations = async (client: Client): Promise<void> => {
    await call(client, 1, async ({ database, keyspace: { admin } }) => {
      await database.transaction((tx) => tx.get("x")); // creates the first tablet
      for (const name of ["y", "z"]) {
        const { tablet } = (await admin.tablets()).at(-1) ?? expect.unreachable();
        await admin.split(tablet, keyOf(name));
      }
      // After the splits, so that each tablet has a segment of its own.
      for (const name of ["x", "y", "z"]) await database.transaction((tx) => tx.put(name, `row ${name}`));
    });
    await client.sleep(1_000);
    for (const node of [1, 2, 3]) {
      await checkpoint(client, node);
      await call(client, node, async (at) => void disks.nodes.set(node, at));
    }
    await story(client, disks);
    isTold = true;
  };
  const options = { consensus, nodes, loads: [], durationMs: 40_000, engines: disks.engines, operations };
  await runSimulation({ ...keyspaceScenario(1, options), ...more });
  expect(isTold).toBe(true);
}

const clean = { tablets: 3, incomplete: 0, rebuilt: 0, inconsistent: [] };

test.for(["raft", "paxos"] as const)("%s: a scrub rebuilds exactly the damaged replicas", (consensus) =>
  play(consensus, async (client, disks) => {
    const tablets = await call(client, 1, ({ keyspace }) => keyspace.admin.tablets());
    await lead(client, tablets[1]?.tablet, 2); // a leader is outvoted like any replica
    expect([disks.damage(2, "silent", "y"), disks.damage(3, "checksum", "z")]).toEqual([true, true]);
    expect(await scrub(client)).toMatchObject({ ...clean, rebuilt: 2 });
    await client.sleep(3_000);
    expect(await scrub(client)).toMatchObject(clean);
    expect(await rebuilt(client)).toEqual(["", "mismatch,1", "checksum,1"]);
  }),
);

test.for(["read", "write"])("a %s of a corrupt row succeeds, and costs only that replica", (action) =>
  play("raft", async (client, disks) => {
    const tablets = await call(client, 1, ({ keyspace }) => keyspace.admin.tablets());
    await lead(client, tablets[1]?.tablet, 2);
    expect(disks.damage(2, "checksum", "y")).toBe(true);
    if (action === "write") await overwrite(client, "y");
    expect(await call(client, 2, ({ database }) => database.transaction((tx) => tx.get("y")))).toBe("row y");
    await client.sleep(3_000);
    expect(await rebuilt(client)).toEqual(["", "checksum,1", ""]);
    expect(await scrub(client)).toMatchObject(clean);
  }),
);

test.for([2, 3])("a tablet with two voters survives a corrupt row on node 2 while node %i leads", (leader) =>
  play("raft", async (client, disks) => {
    await call(client, 1, ({ keyspace }) => keyspace.admin.drain(nodeId(1), true, { force: true }));
    await client.sleep(5_000);
    const { tablet, replicas } =
      (await call(client, 1, ({ keyspace }) => keyspace.admin.tablets()))[1] ?? expect.unreachable();
    expect(replicas).toHaveLength(2);
    await lead(client, tablet, leader);
    expect(disks.damage(2, "checksum", "y")).toBe(true);
    await overwrite(client, "y");
    expect(await call(client, 2, ({ database }) => database.transaction((tx) => tx.get("y")))).toBe("row y");
    await lead(client, tablet, 2); // a follower has not read the row so far
    await call(client, 2, ({ database }) =>
      database.transaction(async (tx) => {
        for await (const _ of tx.scan({ from: "y" }));
      }),
    );
    await client.sleep(3_000);
    expect(await rebuilt(client)).toEqual(["", "checksum,1", ""]);
  }),
);

test.for(["raft", "paxos"] as const)("%s, replicas/other-verified: two damaged replicas are both kept", (consensus) =>
  play(
    consensus,
    async (client, disks) => {
      const { tablet } = (await call(client, 1, ({ keyspace }) => keyspace.admin.tablets()))[1] ?? expect.unreachable();
      await call(client, 1, ({ keyspace }) => keyspace.admin.move(tablet, [2, 3].map(nodeId)));
      await client.sleep(3_000);
      await lead(client, tablet, 2);
      expect([disks.damage(2, "checksum", "y"), disks.damage(3, "checksum", "y")]).toEqual([true, true]);
      await call(client, 3, async ({ keyspace }) => {
        [...keyspace.replicas].find((one) => one.tablet === tablet)?.contains(badChecksum);
      });
      await client.sleep(15_000 - client.nowMs);
      expect([disks.remaining, await rebuilt(client)]).toEqual([2, ["", "checksum,1", "checksum,1"]]);
      expect(await call(client, 2, ({ database }) => database.transaction((tx) => tx.get("x")))).toBe("row x");
      disks.heal();
      await client.sleep(28_000 - client.nowMs);
      expect(await call(client, 1, ({ database }) => database.transaction((tx) => tx.get("y")))).toBe("row y");
    },
    { faults: [2, 3].map((node) => ({ type: "crash", atMs: 20_000, node, mode: "power", downMs: 300 })) },
  ),
);

test("verify-replica/before-removal: a corrupt replica is rebuilt before it becomes the only one", () =>
  play("raft", async (client, disks) => {
    const tabletOf = async () =>
      (await call(client, 1, ({ keyspace }) => keyspace.admin.tablets()))[1] ?? expect.unreachable();
    const { tablet } = await tabletOf();
    await lead(client, tablet, 2);
    expect(disks.damage(2, "checksum", "y")).toBe(true);
    await call(client, 1, ({ keyspace }) => keyspace.admin.move(tablet, [nodeId(2)]));
    await client.sleep(10_000);
    expect((await tabletOf()).replicas).toEqual([2]);
    expect(await rebuilt(client)).toEqual(["", "checksum,1", ""]);
    expect(await call(client, 2, ({ database }) => database.transaction((tx) => tx.get("y")))).toBe("row y");
  }));

test("a node starts on a full disk with the rows of a destroyed replica, and rebuilds it when there is space", () => {
  const story = async (client: Client, disks: DamagedDisks): Promise<void> => {
    const open = (): Promise<number> => call(client, 3, async ({ keyspace }) => [...keyspace.replicas].length);
    disks.full.add(3);
    await call(client, 3, async ({ keyspace }) => [...keyspace.replicas][1]?.contains(badChecksum));
    await client.sleep(12_000 - client.nowMs);
    expect(await open()).toBe(2);
    disks.full.clear();
    await client.sleep(3_000);
    expect([await open(), await scrub(client)]).toMatchObject([3, clean]);
  };
  return play("raft", story, { faults: [{ type: "crash", atMs: 6_000, node: 3, mode: "power", downMs: 300 }] });
});

type OnReplica = (node: number, work: (replica: TabletReplica) => unknown) => Promise<void>;

const badChecksum = new AlthingError("DATA_CORRUPT", "Cannot read: bad checksum");

/** The tablet of `y` has the voters 2 and 3, and node 2 leads. The row must survive the story, and one rebuild. */
function playWithTwoVoters(consensus: ConsensusEngine, story: (on: OnReplica, client: Client) => Promise<void>) {
  return play(consensus, async (client) => {
    const { tablet } = (await call(client, 1, ({ keyspace }) => keyspace.admin.tablets()))[1] ?? expect.unreachable();
    await call(client, 1, ({ keyspace }) => keyspace.admin.move(tablet, [2, 3].map(nodeId)));
    await client.sleep(3_000);
    await lead(client, tablet, 2);
    const on: OnReplica = (node, work) =>
      call(client, node, async ({ keyspace }) => {
        await work([...keyspace.replicas].find((one) => one.tablet === tablet) ?? expect.unreachable());
      });
    await story(on, client);
    await client.sleep(8_000);
    const { leading } = (await call(client, 1, ({ keyspace }) => keyspace.admin.tablets()))[1] ?? expect.unreachable();
    expect(leading?.members.map(({ role }) => role)).toEqual(["voter", "voter"]);
    expect(await call(client, 1, ({ database }) => database.transaction((tx) => tx.get("y")))).toBe("row y");
    expect((await rebuilt(client)).join("")).toBe("checksum,1");
  });
}

describe.for(["raft", "paxos"] as const)("%s, replicas/demoted-first: a tablet with two voters", (consensus) => {
  test.for([2, 3].flatMap((node) => [0, 1].map((step) => [node, step] as const)))(
    "survives damage that node %i finds at step %i of a leadership transfer",
    ([node, step]) =>
      playWithTwoVoters(consensus, async (on) => {
        let steps = 0;
        await on(node, ({ group, contains }) => group.onChange(() => steps++ === step && contains(badChecksum)));
        await on(2, ({ group }) => group.transferOwnLeadership(nodeId(3)).catch(ignoreOperatingError));
      }),
  );

  test.for([2, 3].flatMap((node) => [false, true].map((isWalDamaged) => [node, isWalDamaged] as const)))(
    "survives a rebuild on node %i that takes longer than an election timeout (other groups' records damaged: %s)",
    ([node, isWalDamaged]) =>
      playWithTwoVoters(consensus, async (on, client) => {
        using _ = vi.spyOn(HostedLog.prototype, "isDamaged", "get").mockReturnValue(isWalDamaged);
        const deleted = new Deferred<void>();
        await on(node, ({ store, contains }) => {
          const destroy = store.destroy.bind(store);
          store.destroy = () => deleted.promise.then(destroy);
          contains(badChecksum);
        });
        await client.sleep(5_000);
        await on(node, () => deleted.resolve());
      }),
  );

  test("keeps the damaged replica until its demotion is committed", () =>
    playWithTwoVoters(consensus, async (on, client) => {
      const uncommitted: number[] = [];
      await on(3, ({ group, contains }) => {
        const [changeMembers, close] = [group.changeMembers.bind(group), group.close.bind(group)];
        const timedOut = new Deferred<never>();
        group.changeMembers = (...request) => Promise.race([changeMembers(...request), timedOut.promise]);
        group.onChange(() => {
          const { configuration } = group.status();
          if (!isJoint(configuration) && !isVoter(configuration, nodeId(3)))
            timedOut.reject(new AlthingError("OUTCOME_UNKNOWN", "Cannot change the members: no response"));
        });
        group.close = (options) => {
          const { configurationIndex, commit } = group.status();
          uncommitted.push(Math.max(0, configurationIndex - commit));
          return close(options);
        };
        contains(badChecksum);
      });
      await client.sleep(5_000);
      expect(new Set(uncommitted)).toEqual(new Set([0]));
    }));
});

/** Shrinks the tablet of `y` from nodes 2 and 3 to node 2. `arrange` decides when node 2 finds its replica corrupt. */
async function shrinkToDamaged(client: Client, arrange: (group: TabletGroup, damage: () => void) => void) {
  const { tablet } = (await call(client, 1, ({ keyspace }) => keyspace.admin.tablets()))[1] ?? expect.unreachable();
  await call(client, 1, ({ keyspace }) => keyspace.admin.move(tablet, [2, 3].map(nodeId)));
  await client.sleep(3_000);
  await lead(client, tablet, 2);
  await call(client, 2, async ({ keyspace }) => {
    const replica = [...keyspace.replicas].find((one) => one.tablet === tablet) ?? expect.unreachable();
    arrange(replica.group, () => replica.contains(badChecksum));
  });
  await call(client, 1, ({ keyspace }) => keyspace.admin.move(tablet, [nodeId(2)]));
  await client.sleep(10_000);
  expect(await call(client, 1, ({ database }) => database.transaction((tx) => tx.get("y")))).toBe("row y");
}

test.for(["raft", "paxos"] as const)(
  "%s: a replica that is to be rebuilt does not remove the other voter",
  (consensus) =>
    play(consensus, async (client) => {
      await shrinkToDamaged(client, (group, damage) => {
        const whenReadable = group.whenReadable.bind(group);
        group.whenReadable = (...args) => {
          whenReadable(...args); // the controller confirms its leadership before the removal
          damage();
        };
      });
      expect(await rebuilt(client)).toEqual(["", "checksum,1", ""]);
    }),
);

test("a replica that becomes the only voter before its rebuild is not destroyed", () =>
  play(
    "paxos",
    (client) =>
      shrinkToDamaged(client, (group, damage) => {
        const changeMembers = group.changeMembers.bind(group);
        group.changeMembers = (...args) => {
          const changed = changeMembers(...args); // in Paxos the members change only when the entry is chosen
          damage();
          return changed;
        };
      }),
    { tolerates: (event) => String(event["why"]).includes("has become the only copy") },
  ));

test("scrub/findings-stay: without a majority that agrees, a tablet is reported, and nothing is changed", () => {
  const story = async (client: Client, disks: DamagedDisks): Promise<void> => {
    const problems = async (): Promise<string> => {
      const report = await call(client, 1, ({ node }) => node.replication?.report() ?? expect.unreachable());
      return JSON.stringify(replicationAdvice(report, String));
    };
    expect([disks.damage(3, "checksum", "y"), disks.damage(2, "silent", "y")]).toEqual([true, true]);
    const last = await scrub(client);
    expect([last?.inconsistent.length, await rebuilt(client), disks.remaining]).toEqual([1, ["", "", ""], 2]);
    expect(await problems()).toContain("no majority agrees");
    disks.heal();
    await client.sleep(13_000 - client.nowMs);
    expect(await scrub(client)).toMatchObject({ incomplete: 3, inconsistent: last?.inconsistent });
    await client.sleep(28_000 - client.nowMs);
    expect([await scrub(client), await problems()]).toMatchObject([clean, "[]"]);
  };
  return play("raft", story, {
    faults: [{ type: "crash", atMs: 8_000, node: 3, mode: "power", downMs: 15_000 }],
    tolerates: ({ type }) => type === "tablet-inconsistent",
  });
});

test("a voter that a move has not replaced yet takes part in the majority", () => {
  const story = async (client: Client, disks: DamagedDisks): Promise<void> => {
    const moveTo = (nodes: readonly number[]): Promise<void> =>
      call(client, 1, async ({ keyspace: { admin, map } }) => {
        void admin.move(map.at(keyOf("y")).descriptor.tablet, nodes.map(nodeId)).catch(ignoreOperatingError);
      });
    await moveTo([1, 2, 3]);
    await client.sleep(5_000);
    await checkpoint(client, 2);
    await client.sleep(12_000 - client.nowMs);
    await moveTo([1, 2, 4]); // node 4 is down
    await client.sleep(500);
    expect(disks.damage(2, "checksum", "y")).toBe(true);
    expect(await scrub(client)).toMatchObject({ rebuilt: 1, inconsistent: [] });
  };
  return play("raft", story, {
    nodes: 4,
    faults: [{ type: "crash", atMs: 10_000, node: 4, mode: "power", downMs: 25_000 }],
  });
});

test("a tablet with one corrupt replica is checked again if an intact one gives no result", () =>
  play("raft", async (client, disks) => {
    expect(disks.damage(3, "checksum", "y")).toBe(true);
    await call(client, 2, async ({ keyspace }) => {
      const { tablet } = keyspace.map.at(keyOf("y")).descriptor;
      const { store } = [...keyspace.replicas].find((one) => one.tablet === tablet) ?? expect.unreachable();
      vi.spyOn(store, "freezeState").mockImplementationOnce(() => {
        throw new AlthingError("GROUP_OVERLOADED", "Cannot freeze the state");
      });
    });
    expect(await scrub(client)).toMatchObject({ ...clean, rebuilt: 1 });
  }));

test.for(["merge", "split"])("scrub/findings-stay: a finding outlasts a %s of its tablet", (change) => {
  const story = async (client: Client, disks: DamagedDisks): Promise<void> => {
    expect([disks.damage(3, "checksum", "y"), disks.damage(2, "silent", "y")]).toEqual([true, true]);
    const inconsistent = (await scrub(client))?.inconsistent;
    expect(inconsistent).toHaveLength(1);
    disks.heal();
    await call(client, 1, async ({ keyspace: { admin, map } }) => {
      const tabletOf = (name: string) => map.at(keyOf(name)).descriptor.tablet;
      await (change === "merge" ? admin.merge(tabletOf("x")) : admin.split(tabletOf("y"), keyOf("yy")));
    });
    await client.sleep(1_000);
    // Node 3 gives no result for the tablet that has the end of the inconsistent range now.
    const restore = await call(client, 3, async ({ keyspace }) => {
      const { tablet } = keyspace.map.at(keyOf("yy")).descriptor;
      const { store } = [...keyspace.replicas].find((one) => one.tablet === tablet) ?? expect.unreachable();
      const spy = vi.spyOn(store, "freezeState").mockImplementation(() => {
        throw new AlthingError("GROUP_OVERLOADED", "Cannot freeze the state");
      });
      return () => spy.mockRestore();
    });
    expect(await scrub(client)).toMatchObject({ incomplete: 1, inconsistent });
    restore();
    expect(await scrub(client)).toMatchObject({ incomplete: 0, inconsistent: [] });
  };
  return play("raft", story, { tolerates: ({ type }) => type === "tablet-inconsistent" });
});

test("a pass continues under the next leader, and covers a tablet that is split meanwhile", () =>
  play("raft", async (client, disks) => {
    await lead(client, undefined, 1);
    expect(disks.damage(3, "silent", "z")).toBe(true);
    const last = await scrub(client, async () => {
      await lead(client, undefined, 2);
      await call(client, 1, async ({ keyspace: { admin } }) => {
        const { tablet } = (await admin.tablets())[0] ?? expect.unreachable();
        await admin.split(tablet, keyOf("x")); // behind the cursor: a pass that began again would count four
      });
    });
    expect(last).toMatchObject({ ...clean, rebuilt: 1 });
  }));

testSeeds(
  "corrupt rows and scrubs during transactions, splits, merges, moves and GC",
  { usual: [1, 34], long: 200 }, // 34: a corrupt segment is shared with a child that is not open yet
  async (seed) => {
    const disks = new DamagedDisks();
    const reasons: unknown[] = [];
    const victim = 1 + (seed % 3); // one node, so that a majority of each tablet stays intact
    const options: KeyspaceRunOptions = {
      consensus: seed % 2 === 1 ? "raft" : "paxos",
      nodes: 4, // so that a drain leaves three replicas
      clients: 1,
      durationMs: 8_000,
      writeBufferRowsMax: seed % 4 < 2 ? 2 : 1_000,
      tuning: { controller: { historyMs: 1_000 } },
      engines: disks.engines,
      observe: (_, event) => {
        if (event.type === "replica-damaged") reasons.push(event["reason"]);
      },
    };
    const scenario = keyspaceScenario(seed, options);
    const { clients = 0, client: others } = scenario;
    const saboteur = async (client: Client): Promise<void> => {
      while (!client.stopping) {
        await client.sleep(client.random.between(200, 900));
        await client.call(client.anyNode(), (at) => scrubOf(at).start());
        await client.call(victim, ({ keyspace }) =>
          Promise.all([...keyspace.replicas].map(({ group }) => group.checkpoint())),
        );
        if (client.nowMs < 5_000) disks.damage(victim, "checksum", (count) => client.random.below(count + 1));
      }
    };
    await runSimulation({
      ...scenario,
      clients: clients + 1,
      client: async (c) => await (c.number > clients ? saboteur(c) : others?.(c)),
    });
    expect(reasons).not.toContain("mismatch");
    return [reasons.length, scenario.tally.committed];
  },
  (counts) => expect(counts.slice(0, 2).flat()).not.toContain(0),
);
