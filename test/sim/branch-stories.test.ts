/** The life of branches on whole nodes, one story for each rule. `branches.test.ts` has the random runs. */
import { expect, test } from "vitest";
import { concatBytes } from "../../src/base/bytes.ts";
import { AlthingError } from "../../src/base/errors.ts";
import { nodeId } from "../../src/base/ids.ts";
import { consensusEngines } from "../../src/config/node-config.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { newSnapshot, renewHold, rowsAt } from "../../src/database/held-snapshot.ts";
import { branchOf, firstTabletOf } from "../../src/keyspace/branch-ids.ts";
import { EVERY_KEY } from "../../src/keyspace/key-range.ts";
import { FIRST_TABLET } from "../../src/keyspace/tablet-map.ts";
import { beginFork } from "../../src/keyspace/tablet-maps.ts";
import { encodeTuple } from "../../src/keyspace/tuple.ts";
import { inheritance, type ReservedPrefix, rangeOfPrefix } from "../../src/node/branches/inheritance.ts";
import { forkCalls } from "../../src/node/tablets/fork-calls.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import type { TabletLink } from "../../src/txn/tablet-link.ts";
import { compareReplicas } from "./lib/branch-load.ts";
import { at, type BranchNode, type Client, remainsOf, rowsOf } from "./lib/branch-stories.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";
import { slowWrites } from "./lib/tablet-stories.ts";

const shapes = consensusEngines.flatMap((consensus) => [1, 3].map((nodes) => ({ consensus, nodes })));

async function expectNoRemains(client: Client): Promise<void> {
  await client.sleep(3_000);
  for (let node = 1; node <= client.nodes; node++)
    expect(await at(client, node, async (running) => remainsOf(running.node))).toEqual([]);
}

test.each(shapes)("branches/needs-no-parent: on $nodes nodes with $consensus", async (shape) => {
  await story({ ...shape, network: { datagram: undefined } }, async (client) => {
    await at(client, 1, async ({ database, branches, open }) => {
      await database.put("a", 1);
      await database.put("b", 1);
      const beganMs = client.nowMs;
      await branches.create("one");
      const one = await open("one");
      expect(await one.get("a")).toBe(1);
      expect(client.nowMs - beganMs, "no election timeout").toBeLessThan(250);
      await one.put("a", 2);
      await one.delete("b");
      await database.put("c", 1);
      await branches.create("two", { from: "one" });
      await one.put("d", 2);
      await (await open("two")).put("e", 3);
      expect(await rowsOf(one)).toEqual({ a: 2, d: 2 });
      await branches.reset("one");
      await expect(one.get("a")).rejects.toMatchObject({ code: "NOT_FOUND" });
    });
    await at(client, client.nodes, async ({ database, branches, open }) => {
      expect(await rowsOf(database)).toEqual({ a: 1, b: 1, c: 1 });
      expect(await rowsOf(await open("one"))).toEqual({ a: 1, b: 1, c: 1 });
      await branches.delete("one");
      await client.sleep(1_000);
      expect(await rowsOf(await open("two"))).toEqual({ a: 2, e: 3 });
      await branches.delete("two");
    });
    await expectNoRemains(client);
  });
});

const failureOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "no error",
    (error: unknown) => (error instanceof AlthingError ? `${error.code} ${error.message}` : String(error)),
  );

const replicaOf = ({ keyspace }: BranchNode, branch: number) =>
  [...keyspace.replicas].find(({ tablet }) => branchOf(tablet) === branch);

test("branches/whole-or-absent: bad input gets a clear error, and changes nothing", async () => {
  await story({ nodes: 1, tuning: { branches: { branchesMax: 3, tabletsPerNodeMax: 5 } } }, async (client) => {
    await at(client, 1, async ({ database, branches, keyspace, open }) => {
      await database.put("a", 1);
      await branches.create("one");
      await branches.create("orphan", { from: (await branches.create("gone")).name });
      await branches.delete("gone");
      await (await open("one")).put("b", 1);
      const before = branches.list();
      const cases: readonly (readonly [() => Promise<unknown>, RegExp])[] = [
        [() => branches.create("one"), /^ALREADY_EXISTS Cannot create branch "one": .*; nothing was changed$/],
        [() => branches.create("main"), /^REQUEST_INVALID .*the cluster's own data/],
        ...["", "A", "a~b", "a/b", "x".repeat(49)].map(
          (name) => [() => branches.create(name), /^REQUEST_INVALID .*a name has/] as const,
        ),
        [() => branches.create("new", { from: "gone" }), /^NOT_FOUND .*its parent "gone" does not exist/],
        ...["7", "0", "-1d", "soon"].map(
          (ttl) => [() => branches.create("new", { ttl }), /^REQUEST_INVALID .*ttl must/] as const,
        ),
        ...["5m", "-", "yesterday", "2026-03-01T09:30", "2026-13-01T09:30Z"].map(
          (time) => [() => branches.create("new", { at: time }), /^REQUEST_INVALID .*at must/] as const,
        ),
        [
          () => branches.create("new", { at: "2200-01-01 00:00:00+01" }),
          /^REQUEST_INVALID Cannot create .*in the future/,
        ],
        [() => branches.create("new", { at: "-11m" }), /^SNAPSHOT_TOO_OLD .*older than the history.*earliest possible/],
        [
          () => branches.create("new", { from: "one", at: "-1m" }),
          /^SNAPSHOT_TOO_OLD .*did not exist at that time; the earliest/,
        ],
        [() => branches.reset("one", { at: "-1h" }), /^SNAPSHOT_TOO_OLD Cannot reset branch "one"/],
        [() => branches.reset("orphan"), /^NOT_FOUND .*its parent "gone" was deleted/],
        [() => branches.reset("none"), /^NOT_FOUND Cannot reset branch "none": it does not exist/],
        [() => branches.delete("none"), /^NOT_FOUND Cannot delete branch "none"/],
        [() => branches.delete("main"), /^REQUEST_INVALID Cannot delete branch "main"/],
        [() => branches.find("gone"), /^NOT_FOUND Cannot open branch "gone"/],
      ];
      for (const [work, expected] of cases) expect(await failureOf(work())).toMatch(expected);
      expect(branches.list()).toEqual(before);
      const racing = await Promise.all(["p", "q"].map((name) => failureOf(branches.create(name))));
      expect(racing).toEqual(["no error", expect.stringMatching(/^QUOTA_EXCEEDED .*has 3 branches/)]);
      await branches.delete("p");
      await keyspace.admin.split(FIRST_TABLET, encodeKey("split", "m", 1_000));
      expect(await failureOf(branches.create("new"))).toMatch(/^QUOTA_EXCEEDED .*more than 5 tablets/);
      await branches.delete("orphan");
      const twice = await Promise.all([1, 2].map(() => failureOf(branches.delete("one"))));
      expect(twice).toEqual(["no error", expect.stringMatching(/^NOT_FOUND/)]);
    });
    await expectNoRemains(client);
  });
});

test("of two creations of one name, one succeeds, and the other leaves nothing", async () => {
  await story({}, async (client) => {
    const ends = await Promise.all(
      [1, 2].map((node) => at(client, node, ({ branches }) => failureOf(branches.create("one")))),
    );
    expect(ends.sort()).toEqual([expect.stringMatching(/^ALREADY_EXISTS/), "no error"]);
    await at(client, 3, ({ branches }) => branches.delete("one"));
    await expectNoRemains(client);
  });
});

test("a full disk rejects a creation and a reset, and allows a deletion", async () => {
  const faults: Fault[] = [{ type: "full-disk", atMs: 1_000, node: 1, freeBytes: 200 * 1024, forMs: 6_000 }];
  await story({ nodes: 1, faults }, async (client, until) => {
    await at(client, 1, async ({ branches, open }) => (await open((await branches.create("one")).name)).put("a", 1));
    await until(4_000);
    await at(client, 1, async ({ branches, open }) => {
      expect(await failureOf(branches.create("two"))).toMatch(/^DISK_FULL Cannot create .*nothing was changed/);
      expect(await failureOf(branches.reset("one"))).toMatch(/^DISK_FULL Cannot reset/);
      expect(await rowsOf(await open("one"))).toEqual({ a: 1 });
      await branches.delete("one");
    });
    await expectNoRemains(client);
  });
});

test("fork/same-past: a past time is the snapshot of then, until garbage collection has passed it", async () => {
  await story({ nodes: 1, tuning: { controller: { historyMs: 1_000 } } }, async (client) => {
    await at(client, 1, async ({ database, keyspace, branches, open }) => {
      await database.put("a", 1);
      const past = await newSnapshot(keyspace.service);
      await database.put("a", 2);
      await database.put("b", 2);
      expect(await branches.create("past", { at: past })).toMatchObject({ at: past, parent: "main" });
      await client.sleep(3_000);
      expect(await rowsOf(await open("past"))).toEqual({ a: 1 });
      expect(await failureOf(branches.create("late", { at: past }))).toMatch(/^SNAPSHOT_TOO_OLD/);
      await branches.delete("past");
    });
    await expectNoRemains(client);
  });
});

/** While `isHeld`, the requests that turn the intents of a commit into versions are lost. */
function holdCleanups(link: TabletLink, isHeld: () => boolean): TabletLink {
  const send = link.send.bind(link);
  link.send = (key, request, timeoutMs, done) => {
    if (!isHeld() || (request.type !== "decide" && request.type !== "resolve"))
      return send(key, request, timeoutMs, done);
    const { transaction, decision } = request;
    return send(key, { type: "resolve", transaction, decision, keys: [] }, timeoutMs, () => done({ type: "unknown" }));
  };
  return link;
}

test("fork/settled-first: a commit whose intents are not resolved is in the branch", async () => {
  let isHeld = false;
  const watchedLink = (link: TabletLink): TabletLink => holdCleanups(link, () => isHeld);
  await story({ tuning: { watchedLink } }, async (client) => {
    await splitAndGather(client, ["m"], 1);
    await at(client, 2, async ({ database, branches, keyspace, open }) => {
      isHeld = true;
      await database.transaction(async (tx) => {
        for (const key of ["a", "z"]) tx.put(key, 1);
      });
      const created = branches.create("one");
      await client.sleep(500);
      expect((await keyspace.admin.tablets()).map(({ leading }) => leading?.intents)).toEqual([1, 1]);
      isHeld = false;
      await created;
      expect(await rowsOf(await open("one"))).toEqual({ a: 1, first: 1, z: 1 });
      await branches.delete("one");
    });
  });
});

test.each(consensusEngines)("fork/caught-up: a lagging replica forks the same rows, on %s", async (consensus) => {
  const faults: Fault[] = [{ type: "clog", atMs: 3_000, from: 1, to: 3, forMs: 300 }];
  const installed: unknown[] = [];
  const observe = (_: number, { type }: { type: string }): void => {
    if (type === "snapshot-installed") installed.push(type);
  };
  await story({ consensus, faults, observe, network: { datagram: undefined } }, async (client, until) => {
    await splitAndGather(client, [], 1);
    await until(3_010);
    await at(client, 2, async ({ database, branches, open }) => {
      await database.put("a", 1);
      await branches.create("one");
      await (await open("one")).put("b", 1);
    });
    await client.sleep(1_500);
    await compareReplicas(client);
    expect(await at(client, 3, async (node) => (await replicaOf(node, 1)?.store.digest())?.rows)).toBe(3);
    expect(installed, "no copy").toEqual([]);
    await at(client, 1, ({ branches }) => branches.delete("one"));
  });
});

test("fork/same-past, fork/first-state-only: a replica refuses a fork that could differ from the others", async () => {
  await story({ nodes: 1 }, async (client) => {
    await at(client, 1, async ({ node, database, keyspace }) => {
      await database.put("a", 1);
      const { branch, update } = beginFork(node.coordination.directory);
      await node.coordination.directory.update(update);
      const [self, server] = [nodeId(1), keyspace.services[0]?.server];
      const configuration = { members: node.group.members, outgoing: [] };
      const settle = async (time: Awaited<ReturnType<typeof newSnapshot>>) => {
        const snapshot = { tablet: FIRST_TABLET, range: EVERY_KEY, at: time };
        const settled = await forkCalls.call(keyspace.calls, self, { type: "settle", ...snapshot });
        const index = settled.type === "settled" ? settled.index : 0;
        const request = {
          type: "fork",
          ...snapshot,
          index,
          child: firstTabletOf(branch),
          configuration,
          cuts: [],
        } as const;
        return () => forkCalls.call(keyspace.calls, self, request);
      };
      const first = await settle(await newSnapshot(keyspace.service));
      const horizon = await newSnapshot(keyspace.service);
      await server?.propose({ type: "collect", horizon, forget: horizon });
      expect(await first()).toBe("too-old");
      const second = await settle(horizon);
      await server?.propose({ type: "clear-range", range: EVERY_KEY, horizon });
      expect(await second()).toBe("later");
      const third = await settle(horizon);
      expect([await third(), await third()]).toEqual(["forked", "later"]);
      await node.coordination.directory.update({
        expect: [],
        changes: [{ name: `forking/${branch}`, bytes: undefined }],
      });
    });
    await expectNoRemains(client);
  });
});

test("fork-driver/majority-first: no branch is published while only a minority has its tablet", async () => {
  let isSlow = false;
  await story(
    { engines: slowWrites((node) => (isSlow && node !== 1 ? 3_000 : 0)), durationMs: 12_000 },
    async (client) => {
      await splitAndGather(client, [], 1);
      isSlow = true;
      await at(client, 1, ({ branches }) => branches.create("one"));
      const heads = [1, 2, 3].map((node) =>
        at(client, node, async ({ keyspace }) => keyspace.sharedEngine?.head(firstTabletOf(1))),
      );
      expect((await Promise.all(heads)).filter((head) => head !== undefined).length).toBeGreaterThanOrEqual(2);
      isSlow = false;
      await at(client, 1, ({ branches }) => branches.delete("one"));
    },
  );
});

test.each(consensusEngines)(
  "a node that misses a fork gets a copy, and branches survive a power loss, on %s",
  async (consensus) => {
    const faults: Fault[] = [
      { type: "crash", atMs: 2_000, node: 3, mode: "power", downMs: 2_000 },
      ...[1, 2, 3].map(
        (node): Fault => ({ type: "crash", atMs: 8_000, node, mode: "power", downMs: node === 1 ? 6_000 : 100 }),
      ),
    ];
    await story({ consensus, faults, durationMs: 15_000 }, async (client, until) => {
      await splitAndGather(client, ["m"], 1);
      await until(2_100);
      await at(client, 1, async ({ branches, open }) => (await open((await branches.create("one")).name)).put("z", 1));
      await until(11_000);
      await at(client, 3, async ({ branches, open }) => {
        expect(await rowsOf(await open("one"))).toEqual({ first: 1, z: 1 });
        await branches.delete("one");
      });
      await until(14_500);
      await expectNoRemains(client);
    });
  },
);

test.each(consensusEngines)("a node that has lost its disk gets the branch again, on %s", async (consensus) => {
  const faults: Fault[] = [
    { type: "wipe", atMs: 2_000, node: 3, downMs: 100 },
    { type: "crash", atMs: 8_000, node: 1, mode: "power", downMs: 4_000 },
  ];
  await story({ consensus, faults, durationMs: 13_000 }, async (client, until) => {
    await splitAndGather(client, ["m"], 1);
    await at(client, 1, async ({ branches, open }) => (await open((await branches.create("one")).name)).put("z", 1));
    await until(7_000);
    await compareReplicas(client);
    await until(9_500);
    await at(client, 3, async ({ branches, open }) => {
      const one = await open("one");
      await one.put("a", 1);
      expect(await rowsOf(one)).toEqual({ a: 1, first: 1, z: 1 });
      await branches.delete("one");
    });
  });
});

test("branch-runtime/own-tablets: a branch recovers the transaction of a gateway that has died", async () => {
  const faults: Fault[] = [{ type: "crash", atMs: 3_000, node: 2, mode: "process", downMs: 500 }];
  await story({ faults, durationMs: 15_000 }, async (client, until) => {
    await splitAndGather(client, ["m"], 1);
    await at(client, 1, ({ branches }) => branches.create("one"));
    await until(2_500);
    await at(client, 2, async ({ keyspace, open }) => {
      const one = await open("one");
      holdCleanups(keyspace.runtimeOf(1).link, () => true);
      await one.transaction(async (tx) => {
        for (const key of ["a", "z"]) tx.put(key, 1);
      });
    });
    await until(3_100);
    await at(client, 3, async ({ database, keyspace, branches, open }) => {
      expect(await keyspace.admin.transactions()).toMatchObject([{ branch: 1, state: "staging" }]);
      expect(await rowsOf(await open("one"))).toEqual({ a: 1, first: 1, z: 1 });
      expect(await rowsOf(database)).toEqual({ first: 1 });
      await branches.delete("one");
    });
  });
});

test("the fork of a node that has died is removed, and its name stays free", async () => {
  const faults: Fault[] = [{ type: "crash", atMs: 3_000, node: 2, mode: "process", downMs: 500 }];
  let isSlow = false;
  const engines = slowWrites(() => (isSlow ? 1_000 : 0));
  await story({ faults, engines, tuning: { branches: { abandonedMs: 4_000 } } }, async (client, until) => {
    await splitAndGather(client, [], 1);
    await until(2_800);
    isSlow = true;
    await expect(at(client, 2, ({ branches }) => branches.create("one"))).rejects.toThrow("the node responds");
    await until(6_000);
    isSlow = false;
    expect(await at(client, 1, async ({ node }) => remainsOf(node))).toContain(`tablet ${firstTabletOf(1)}`);
    expect(await at(client, 3, ({ branches }) => failureOf(branches.find("one")))).toMatch(/^NOT_FOUND/);
    await expectNoRemains(client);
  });
});

test("branch-sweeper/majority-clock: a branch expires in time, and not by the clock of the leader alone", async () => {
  const faults: Fault[] = [{ type: "clock-jump", atMs: 3_000, node: 1, byMs: 2 * 86_400_000 }];
  await story({ faults }, async (client, until) => {
    await splitAndGather(client, [], 1);
    await at(client, 2, async ({ branches }) => {
      await branches.create("day", { ttl: "1d" });
      const { id, createdMs, expiresMs } = await branches.create("short", { ttl: "4s" });
      expect(expiresMs).toBe(createdMs + 4_000);
      const { ended } = branches.keyspaceOf(id);
      await until(3_500);
      await branches.delete((await branches.create("wakes-the-sweeper")).name);
      expect(ended.aborted).toBe(false);
      await until(7_000);
      expect(ended.reason).toMatchObject({ code: "NOT_FOUND" });
      expect(branches.list().map(({ name }) => name)).toEqual(["day"]);
      await branches.delete("day");
    });
  });
});

test("a branch's tablets keep their node from being removed, move off a drained node, and are scrubbed", async () => {
  await story({ nodes: 4, durationMs: 20_000 }, async (client) => {
    await splitAndGather(client, [], 1);
    await at(client, 1, async ({ node, keyspace, branches, open }) => {
      const { id } = await branches.create("one");
      await keyspace.admin.move(FIRST_TABLET, [1, 2, 4].map(nodeId));
      await client.sleep(3_000);
      expect(await failureOf(keyspace.checkRemovable(nodeId(3)))).toMatch(`for example ${firstTabletOf(id)}`);
      await keyspace.admin.drain(nodeId(3), true);
      await client.sleep(5_000);
      await keyspace.checkRemovable(nodeId(3));
      expect(await rowsOf(await open("one"))).toEqual({ first: 1 });
      await node.scrub?.start();
      await client.sleep(3_000);
      expect(node.scrub?.known.last).toMatchObject({ tablets: 2, incomplete: 0, rebuilt: 0, inconsistent: [] });
      expect(await node.replication?.report()).toMatchObject({ tablets: { total: 2, unavailable: 0 } });
      await branches.delete("one");
    });
  });
});

test("each branch has its own history, and only its own writes count as its space", async () => {
  await story({ nodes: 1, tuning: { controller: { historyMs: 1_000 } } }, async (client) => {
    await at(client, 1, async (node) => {
      const { database, branches, clock } = node;
      await database.put("a", "x".repeat(3_000));
      const [held, free] = [await branches.create("held"), await branches.create("free")];
      const keyspace = branches.keyspaceOf(free.id);
      await keyspace.database.put("b", "x".repeat(1_000));
      const bytes = await branches.exclusiveBytes();
      expect(bytes.get(held.id)).toBe(0);
      expect(node.keyspace.rowBytes, "shared rows count once").toBeLessThan(6_000);
      expect(bytes.get(free.id)).toBeGreaterThan(1_000);
      expect(bytes.get(free.id)).toBeLessThan(2_000);
      const time = await newSnapshot(keyspace.service);
      const ports = { clock, random: { bytes: (length: number) => new Uint8Array(length) } };
      const hold = renewHold(branches.keyspaceOf(held.id).database, ports as Parameters<typeof renewHold>[1], {
        at: time,
      });
      await client.sleep(4_000);
      const isPassed = [0, held.id, free.id].map((id) => (replicaOf(node, id)?.store.horizon ?? 0) > time);
      expect(isPassed).toEqual([true, false, true]);
      await hold.end();
      for (const { name } of [held, free]) await branches.delete(name);
    });
  });
});

const PROBE = encodeTuple(["probe"]);
const keyBelow = (prefix: ReservedPrefix): Uint8Array =>
  concatBytes([
    typeof prefix === "number"
      ? rangeOfPrefix(prefix).from
      : encodeTuple(prefix.map((part) => part.replace(/ $/, " space"))),
    PROBE,
  ]);

test("inheritance/nothing-of-processes: a branch has the rows of inherited prefixes only", async () => {
  await story({ nodes: 1 }, async (client) => {
    await at(client, 1, async ({ keyspace, branches }) => {
      const [inherited, cut] = [inheritance.inherited, inheritance.cut].map((prefixes) =>
        prefixes.map((prefix) => keyBelow(prefix).toHex()),
      ) as [string[], string[]];
      const write = (value: Uint8Array | undefined) =>
        keyspace.service
          .begin({ level: "serializable" })
          .commit([...inherited, ...cut].sort().map((hex) => ({ key: Uint8Array.fromHex(hex), value })));
      await write(Uint8Array.of(1));
      const time = await newSnapshot(keyspace.service);
      await write(undefined);
      for (const files of [true, false]) {
        const { id } = await branches.create("one", { at: time, files });
        const rows = (await Array.fromAsync(rowsAt(branches.keyspaceOf(id).service, EVERY_KEY, time))).flat();
        const expected = inherited.filter((hex) => files || !hex.includes(Buffer.from("fs").toHex()));
        expect(rows.map(([key]) => key.toHex()).filter((hex) => hex.endsWith(PROBE.toHex()))).toEqual(expected.sort());
        await branches.delete("one");
      }
    });
  });
});
