/**
 * Upgrades, rollbacks and finalization with two builds in one cluster (design/consensus.md#cluster-versions). With
 * processes: `upgrade.test.ts`.
 */
import { describe, expect, test, vi } from "vitest";
import { hasCode, messageOf } from "../../src/base/errors.ts";
import { supportedVersions } from "../../src/config/cluster-version.ts";
import { AlarmType } from "../../src/coordination/messages.ts";
import { StoreSpace } from "../../src/group/snapshots/store-space.ts";
import { checkImportVersion } from "../../src/import/node-imports.ts";
import { branchesOf } from "./lib/branch-stories.ts";
import { MixedCluster, OLD_VERSION } from "./lib/mixed-builds.ts";
import { testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";

const NEWEST = supportedVersions.max;

const query = (cluster: MixedCluster, node: number, text: string): Promise<unknown> =>
  cluster.at(node, async ({ sql }) => {
    const session = await openSession(sql);
    const rows = await rowsOf(session, text);
    await session.close();
    return rows[0]?.[0];
  });

const finalize = (cluster: MixedCluster, at: number): Promise<unknown> =>
  cluster.at(at, ({ node }) => node.version.finalize());

const reaches = (cluster: MixedCluster, at: number, version: number): Promise<void> =>
  cluster.until(`node ${at} has version ${version}`, () =>
    cluster.at(at, ({ node }) => node.version.known === version),
  );

const allRespond = (cluster: MixedCluster): Promise<void> =>
  cluster.until("all members respond", async () => {
    return (await cluster.at(1, ({ node }) => node.version.status())).blockers.length === 0;
  });

/** Node 1 inserts rows while node 3 changes the table. Returns how many acknowledged rows `condition` misses. */
async function missingAfter(cluster: MixedCluster, ddl: string, condition: string): Promise<number> {
  await query(cluster, 3, "create table stock (id int primary key, lot int)");
  await query(cluster, 3, "insert into stock select g, g from generate_series(1, 60) g");
  let inserted = 0;
  let isChanged = false;
  const writing = async (): Promise<void> => {
    while (!isChanged) await query(cluster, 1, `insert into stock (id, lot) values (${-++inserted}, -7)`);
  };
  const changing = async (): Promise<void> => {
    await cluster.until("the writer has begun", () => inserted > 2);
    await query(cluster, 3, ddl);
    isChanged = true;
  };
  await Promise.all([writing(), writing(), changing()]);
  return inserted - Number(await query(cluster, 3, `select count(*) from stock where ${condition}`));
}

describe.each([
  ["alter table stock add tag uuid default gen_random_uuid()", "lot + 0 = -7"],
  ["create index on stock (lot)", "lot = -7"],
])("an old node writes while a new one runs %s", (ddl, condition) => {
  test.each([1, OLD_VERSION])("no row is lost at version %i", async (oldVersion) => {
    await MixedCluster.run({ builds: ["old", "old", "new"], oldVersion }, async (cluster) => {
      expect(await missingAfter(cluster, ddl, condition)).toBe(0);
    });
  });
});

test.each([
  { ignoresGates: false, misreaders: [] },
  { ignoresGates: true, misreaders: [1, 2] },
])("only the gate keeps a new format from old nodes: %j", async ({ ignoresGates, misreaders }) => {
  await MixedCluster.run({ builds: ["old", "old", "new"], ignoresGates }, async (cluster) => {
    await reaches(cluster, 3, OLD_VERSION);
    expect(await cluster.writeNewFormat(3)).toBe(ignoresGates);
    await cluster.client.sleep(2_000);
    expect([...cluster.misreaders].sort((a, b) => a - b)).toEqual(misreaders);
  });
});

test("a cluster that was held at version 1 opens with the new build, and is finalized to the newest", async () => {
  await MixedCluster.run({ builds: ["old", "old", "old"], oldVersion: 1 }, async (cluster) => {
    await query(cluster, 1, "create table t as select 7 as n");
    for (const node of [1, 2, 3]) await cluster.restart(node, "new");
    await allRespond(cluster);
    expect(await cluster.writeNewFormat(1)).toBe(false);
    expect(await finalize(cluster, 1)).toEqual({ from: 1, to: NEWEST });
    expect(await cluster.writeNewFormat(1)).toBe(true);
    expect(Number(await query(cluster, 2, "select n from t"))).toBe(7);
  });
});

test("an import needs the finalized upgrade", async () => {
  await MixedCluster.run({ builds: ["old", "old", "new"] }, async (cluster) => {
    const check = () => cluster.at(3, ({ node }) => Promise.try(checkImportVersion, node.version).catch(messageOf));
    expect(await check()).toMatch("it needs cluster version 3; finalize the upgrade");
    for (const node of [1, 2]) await cluster.restart(node, "new");
    await allRespond(cluster);
    await finalize(cluster, 3);
    expect(await check()).toBeUndefined();
  });
});

test("a branch needs the finalized upgrade, and has the rows that the old build wrote", async () => {
  await MixedCluster.run({ builds: ["old", "old", "new"] }, async (cluster) => {
    const create = () =>
      cluster.at(3, async ({ node }) => {
        const branches = branchesOf(node);
        return await branches.create("one").then(({ id }) => branches.keyspaceOf(id).database.get("a"), messageOf);
      });
    await cluster.at(1, async ({ node }) => await node.keyspace?.database.put("a", 7));
    expect(await create()).toMatch("the cluster's upgrade is not finalized; nothing was changed");
    for (const node of [1, 2]) await cluster.restart(node, "new");
    await allRespond(cluster);
    await finalize(cluster, 3);
    expect(await create()).toBe(7);
  });
});

test("a locale needs the finalized upgrade, and an index from before it keeps its bytewise keys", async () => {
  await MixedCluster.run({ builds: ["old", "old", "new"] }, async (cluster) => {
    const outcome = (sql: string): Promise<unknown> => query(cluster, 3, sql).catch(messageOf);
    const gated = [
      "create database shop locale 'en_US.UTF-8'",
      "create collation any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
      'create table named (v text collate "en_US")',
    ];
    for (const sql of gated) expect(await outcome(sql)).toMatch("requires cluster version 3");
    await query(cluster, 3, 'create table t (v text collate "en-x-icu" primary key)');
    await query(cluster, 1, "insert into t values ('B'), ('a')");
    for (const node of [1, 2]) await cluster.restart(node, "new");
    await allRespond(cluster);
    await finalize(cluster, 3);
    for (const sql of gated) expect(await outcome(sql)).toBeUndefined();
    expect(await outcome("select v from t where v < 'C' order by v limit 1")).toBe("a");
    expect(await outcome("insert into t values ('a')")).toMatch("duplicate key");
  });
});

test("halfvec and the entries of a GiST index need the finalized upgrade", async () => {
  await MixedCluster.run({ builds: ["old", "new", "new"] }, async (cluster) => {
    const plan = (): Promise<string> => query(cluster, 2, "explain select from t where r @> 2");
    await query(
      cluster,
      2,
      "create extension vector; create table t (r int4range); create index i on t using gist (r)",
    );
    await query(cluster, 1, "insert into t values ('[1,3)')");
    await expect(query(cluster, 2, "alter table t add h halfvec")).rejects.toThrow("requires cluster version 3");
    expect(await plan()).not.toContain("using i");
    await cluster.restart(1, "new");
    await allRespond(cluster);
    await finalize(cluster, 2);
    await query(cluster, 2, "alter table t add h halfvec; reindex index i");
    expect(await plan()).toContain("using i");
    expect(await query(cluster, 1, "select r::text from t where r @> 2")).toBe("[1,3)");
  });
});

test("sequence/in-order begins with the finalized upgrade, and repeats no value of the nodes' own blocks", async () => {
  await MixedCluster.run({ builds: ["old", "old", "old"] }, async (cluster) => {
    const values = async (): Promise<readonly number[]> => {
      const taken: number[] = [];
      for (const node of [1, 2, 1]) taken.push(Number(await query(cluster, node, "select nextval('s')")));
      return taken;
    };
    await query(cluster, 1, "create sequence s");
    for (const node of [1, 2, 3]) await cluster.restart(node, "new");
    expect(await values()).toEqual([1, 33, 2]);
    await allRespond(cluster);
    await finalize(cluster, 1);
    for (const node of [1, 2]) await reaches(cluster, node, NEWEST);
    expect(await values()).toEqual([65, 66, 67]);
  });
});

test("catalog/object-locks: unrelated DDL waits until the upgrade is finalized, and no change is lost", async () => {
  await MixedCluster.run({ builds: ["old", "new", "new"] }, async (cluster) => {
    /** Returns whether the second table was created while the transaction of the first one was open. */
    const overlaps = async (name: string, first: number, second: number): Promise<boolean> => {
      const open = await cluster.at(first, ({ sql }) => openSession(sql));
      for (const text of ["begin", `create table ${name}1 (n int)`]) await cluster.at(first, () => rowsOf(open, text));
      let isCreated = false;
      const other = query(cluster, second, `create table ${name}2 (n int)`).then(() => (isCreated = true));
      await cluster.client.sleep(2_000);
      const wasCreated = isCreated;
      await cluster.at(first, () => rowsOf(open, "commit").then(() => open.close()));
      await other;
      for (const node of [1, 2, 3])
        expect(Number(await query(cluster, node, `select count(*) from ${name}1, ${name}2`))).toBe(0);
      return wasCreated;
    };
    expect([await overlaps("a", 1, 2), await overlaps("b", 2, 1), await overlaps("c", 2, 3)]).not.toContain(true);
    await cluster.restart(1, "new");
    await allRespond(cluster);
    await finalize(cluster, 1);
    for (const node of [1, 2]) await reaches(cluster, node, NEWEST);
    expect(await overlaps("d", 1, 2)).toBe(true);
  });
});

test("a full disk raises no alarm that an old node does not know", async () => {
  using isFull = vi.spyOn(StoreSpace.prototype, "isFull", "get");
  await MixedCluster.run({ builds: ["old", "new", "new"] }, async (cluster) => {
    const alarms = () => cluster.at(1, ({ node }) => node.store.alarms.map(({ alarm }) => alarm));
    await reaches(cluster, 2, OLD_VERSION);
    isFull.mockReturnValue(true);
    await cluster.until("each node has raised an alarm", async () => (await alarms()).length >= 3);
    expect(await alarms()).toEqual([AlarmType.NOSPACE, AlarmType.NOSPACE, AlarmType.NOSPACE]);
    isFull.mockReturnValue(false);
  });
});

test("cluster-version/new-cluster: a new cluster starts at the newest version", async () => {
  await MixedCluster.run({ builds: ["new", "new", "new"] }, async (cluster) => {
    for (const node of [1, 2, 3]) await reaches(cluster, node, NEWEST);
    expect(await finalize(cluster, 2)).toEqual({ from: NEWEST, to: NEWEST });
  });
});

test.each(["raft", "paxos"] as const)(
  "cluster-version/rollback-until-pending: an upgrade on %s is rolled back, repeated, and then final",
  async (consensus) => {
    const acceptor = consensus === "paxos" ? { acceptor: 3 } : {};
    await MixedCluster.run({ builds: ["old", "old", "old"], consensus, ...acceptor }, async (cluster) => {
      await query(cluster, 1, "create table t (n int)");
      for (const build of ["new", "old"] as const) {
        for (const node of [1, 2, 3]) {
          await cluster.restart(node, build);
          await query(cluster, 1, "insert into t values (1)");
        }
      }
      for (const node of [1, 2]) await cluster.restart(node, "new");
      await expect(finalize(cluster, 1)).rejects.toThrow(
        /node 3 \(unknown\) supports only 1 to \d; nothing was changed/,
      );
      await cluster.restart(3, "new");
      await cluster.install(3, "new");
      await expect(finalize(cluster, 1)).rejects.toThrow(/node 3 does not respond; nothing was changed/);
      await cluster.restart(2, "old");
      await cluster.restart(2, "new");
      await allRespond(cluster);
      expect(cluster.refusals).toEqual([]);
      expect(await finalize(cluster, 1)).toEqual({ from: OLD_VERSION, to: NEWEST });

      await cluster.install(3, "old");
      await cluster.until("the old build refuses", () => cluster.refusals.length > 0);
      expect(cluster.refusals[0]).toMatch(/^3: Cannot use the data directory: it has cluster version \d+, and this/);
      await cluster.restart(3, "new");
      expect(Number(await query(cluster, 2, "select count(*) from t"))).toBe(6);
    });
  },
);

test("version-floor/too-old-stops, version-floor/compatible-peers: an old node cannot join", async () => {
  await MixedCluster.run({ builds: ["new", "new", "new", "old"], founders: 3 }, async (cluster) => {
    await reaches(cluster, 1, NEWEST);
    const member = { peerUrls: ["http://node-4:7401"], isLearner: false, isAcceptor: false, quorums: "" };
    await cluster.at(1, ({ node }) => node.coordination.cluster.add(member));
    await cluster.until("the old node stops", () => cluster.refusals.length > 0);
    expect(cluster.refusals[0]).toMatch(/^4: Cannot run in this cluster: it requires cluster version \d+, and this/);
    const peers = await cluster.at(1, ({ node }) => node.group.members.map(({ incarnation }) => incarnation !== 0));
    expect(peers).toEqual([true, true, true, false]);
    await cluster.restart(4, "new");
    await reaches(cluster, 4, NEWEST);
  });
});

testSeeds(
  "cluster-version/floors-first: a node returns to the old build during the finalization",
  { usual: 12, long: 200 },
  async (seed) => {
    const outcomes: string[] = [];
    await MixedCluster.run({ seed, builds: ["new", "new", "old"] }, async (cluster) => {
      const { client } = cluster;
      await reaches(cluster, 3, OLD_VERSION);
      await cluster.restart(3, "new");
      await client.sleep(1_500);
      const downgrade = client.sleep(1.6 ** (seed % 12) - 1).then(() => cluster.install(3, "old"));
      const outcome = await finalize(cluster, 1).then(
        () => "active",
        (error: unknown) => {
          if (!hasCode(error, "CONFLICT")) throw error;
          return error.message.includes("nothing was changed") ? "unchanged" : "pending";
        },
      );
      await downgrade;
      outcomes.push(outcome);
      if (outcome === "unchanged") return await cluster.restart(3, "old");
      await cluster.until("the old build refuses", () => cluster.refusals.length > 0);
      await cluster.restart(3, "new");
      for (const node of [1, 2, 3]) await reaches(cluster, node, NEWEST); // the leader resumes
    });
    return outcomes;
  },
  (outcomes) => {
    expect([...new Set(outcomes.flat())].sort()).toEqual(["active", "pending", "unchanged"]);
  },
);

test("stored SQL with the additions of PostgreSQL 16 to 18 waits for the finalized upgrade", async () => {
  await MixedCluster.run({ builds: ["old", "old", "new"] }, async (cluster) => {
    const statements = [
      "create table events (id uuid default uuidv7())",
      "create view ones as select * from (select 1 as n)",
      "create view items as select * from json_table('[2]', '$[*]' columns (n int path '$'))",
    ];
    for (const text of statements) await expect(query(cluster, 3, text)).rejects.toThrow("requires cluster version 3");
    for (const node of [1, 2]) await cluster.restart(node, "new");
    await allRespond(cluster);
    await finalize(cluster, 3);
    for (const text of statements) await query(cluster, 3, text);
    expect(await query(cluster, 1, "select ones.n + items.n from ones, items")).toBe(3);
  });
});

test("xid8 and the extensions of version 3 wait for the finalized upgrade", async () => {
  await MixedCluster.run({ builds: ["old", "old", "new"] }, async (cluster) => {
    const statements = ["create extension ltree", "create table outbox (tx xid8)", "select pg_current_xact_id()"];
    statements.push("create table signatures (s gtrgm)", "create view near as select similarity_op('a', 'b')");
    statements.push("select xmin from counted", "update counted set n = n where xmin <> '0'");
    statements.push("select '$.a.integer()'::jsonpath::text", "select interval 'infinity'");
    statements.push("select timestamp 'infinity' - timestamp '2024-01-01'");
    statements.push("grant maintain on counted to clerk", "grant pg_monitor to clerk with set false");
    await query(cluster, 3, "create extension pg_trgm");
    await query(cluster, 3, "create table counted as select 1 as n");
    for (const text of ["create role clerk", "grant all on counted to clerk", "revoke delete on counted from clerk"])
      await query(cluster, 3, text);
    expect(await query(cluster, 3, "select has_table_privilege('clerk', 'counted', 'maintain')")).toBe(false);
    await query(cluster, 3, "update counted set n = 2");
    expect(await query(cluster, 1, "select n from counted")).toBe(2);
    for (const text of statements) await expect(query(cluster, 3, text)).rejects.toThrow("requires cluster version 3");
    for (const node of [1, 2]) await cluster.restart(node, "new");
    await allRespond(cluster);
    await finalize(cluster, 3);
    for (const text of statements) await query(cluster, 3, text);
    expect(await query(cluster, 1, "select nlevel('a.b') + count(tx) from outbox")).toBe(2n);
  });
});

test("the newer kinds of SQL objects need the finalized upgrade", async () => {
  await MixedCluster.run({ builds: ["old", "old", "new"] }, async (cluster) => {
    const outcome = (sql: string): Promise<unknown> => query(cluster, 3, sql).catch(messageOf);
    const gated = [
      "create function noted() returns event_trigger language plpgsql as 'begin end'",
      "create event trigger noted on sql_drop execute function noted()",
      "create operator === (leftarg = int, rightarg = int, function = int4eq)",
      "create table parent (); create table heir () inherits (parent)",
    ];
    for (const sql of gated) expect(await outcome(sql)).toMatch("requires cluster version 3");
    for (const node of [1, 2]) await cluster.restart(node, "new");
    await allRespond(cluster);
    await finalize(cluster, 3);
    for (const sql of gated) expect(await outcome(sql)).toBeUndefined();
  });
});
