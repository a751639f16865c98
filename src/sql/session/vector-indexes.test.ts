/** Searches through vector indexes, compared with exact ones (vector-scan/complete, vector-index/superset). */
// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { eagerLeases, eightTablets, MemoryServer, type TestSession } from "./testing/memory-server.ts";

const DIMENSIONS = 12;
const ROWS = 3_000;

/** Clusters around points that are not centered on the origin, with norms that differ. */
function vectors(seed: number): () => string {
  const random = new Prng(seed);
  const centers = Array.from({ length: 40 }, () => Array.from({ length: DIMENSIONS }, () => random.between(-60, 100)));
  return () =>
    `[${random
      .pick(centers)
      .map((item) => item + random.between(-25, 25))
      .join()}]`;
}

const insert = (next: () => string, from: number, count: number): string =>
  `insert into t values ${Array.from({ length: count }, (_, i) => `(${from + i}, ${(from + i) % 100}, '${next()}')`).join()}`;

async function one(session: TestSession, sql: string): Promise<string> {
  const results = await session.run(sql);
  for (const result of results) expect(result).not.toMatch(/^(?!\d{5}\b\s*$)[0-9A-Z]{5} [a-z]/);
  return results.at(-1) ?? "";
}

async function loaded({
  type = "vector",
  rows = ROWS,
  options = {} as Partial<SqlServerOptions>,
  splits = [] as readonly string[],
} = {}) {
  const server = new MemoryServer(splits, options);
  const [session, next] = [await server.connect(), vectors(1)];
  await one(
    session,
    `create extension vector; create table t (id int primary key, tenant int, e ${type}(${DIMENSIONS}))`,
  );
  if (rows > 0) await one(session, insert(next, 0, rows));
  return { server, session, next };
}

const INDEX = "create index t_e on t using hnsw (e vector_l2_ops)";

/** `+ 0` hides the distance from the index and from the tablets. */
const exactly = (sql: string): string => sql.replace(/order by (.*?)(, id)? limit/, "order by ($1) + 0$2 limit");

/** The share of the exact results that the index finds. It has to find as many rows, in order. */
async function recall(session: TestSession, queries: readonly string[]): Promise<number> {
  let [hits, total] = [0, 0];
  for (const sql of queries) {
    const [found, exact] = [(await one(session, sql)).split("\n"), (await one(session, exactly(sql))).split("\n")];
    expect(new Set(found).size).toBe(exact.length);
    const distances = found.map((line) => Number(line.split("|")[1] ?? 0));
    expect(distances).toEqual(distances.toSorted((a, b) => a - b));
    hits += found.filter((line) => exact.includes(line)).length;
    total += exact.length;
  }
  return hits / total;
}

const nearest = (query: string, rest = "", operator = "<->", limit = 10): string =>
  `select t.id, e ${operator} '${query}' from t ${rest} order by e ${operator} '${query}' limit ${limit}`;

const times = (count: number, sql: () => string): readonly string[] => Array.from({ length: count }, sql);

/** Whether the search has run without a scan of the table. */
async function usesIndex(session: TestSession, sql: string): Promise<boolean> {
  const plan = await one(session, `explain (analyze, costs off, timing off) ${sql}`);
  return /Order By/.test(plan) && !/Seq Scan on t\w* \(actual/.test(plan);
}

describe("a vector index", () => {
  it.each([
    ["vector", "hnsw", "l2", "<->"],
    ["vector", "ivfflat", "cosine", "<=>"],
    ["halfvec", "hnsw", "ip", "<#>"],
  ])("finds the nearest rows: %s, %s, %s", async (type, method, name, operator) => {
    const { session, next } = await loaded({ type, splits: eightTablets });
    await one(session, `create index concurrently on t using ${method} (e ${type}_${name}_ops)`);
    expect(session.received.notices).toEqual([]);
    await one(session, insert(next, ROWS, 500));
    expect(await usesIndex(session, nearest(next(), "", operator))).toBe(true);
    expect(await usesIndex(session, nearest(next(), "", "<+>"))).toBe(false);
    expect(
      await recall(
        session,
        times(15, () => nearest(next(), "", operator)),
      ),
    ).toBeGreaterThan(0.95);
  });

  it("fills the limit under any filter or join, and returns every row in the end", async () => {
    const { session, next } = await loaded();
    await one(session, `insert into t values (-1, 0, null), (-2, 0, array_fill(0, array[${DIMENSIONS}]))`);
    await one(session, "create table tenants as select g as id, g % 2 = 0 as is_active from generate_series(0, 99) g");
    await one(session, `alter table tenants add primary key (id); ${INDEX}; analyze`);
    const served = [
      "where tenant < 50",
      "join tenants n on n.id = tenant where is_active",
      "where tenant in (select id from tenants where is_active)",
    ];
    for (const rest of served) expect(await usesIndex(session, nearest(next(), rest)), rest).toBe(true);
    for (const rest of [...served, "where tenant = 7", "where id % 1000 = 1", "where id in (4, 5)", "where id < -2"])
      expect(
        await recall(
          session,
          times(3, () => nearest(next(), rest)),
        ),
        rest,
      ).toBeGreaterThanOrEqual(0.9);
    const other = "(select e from t where id = 5)";
    expect(await usesIndex(session, `select id from t order by e <-> ${other}, id limit 1`)).toBe(true);
    expect(await one(session, `select id from t order by e <-> ${other}, id limit 1`)).toBe("5");
    const lateral =
      "select count(*) from t a, lateral (select id from t order by e <-> a.e limit 1) b where a.id = b.id and a.id between 0 and 19";
    expect(await one(session, lateral)).toBe("20");
    for (const limit of [90, 5_000]) {
      const all = `select count(distinct id) from (${nearest(next(), "left join tenants n on n.id = tenant and random() < 2", "<->", limit)}) s`;
      expect(await one(session, all)).toBe(String(Math.min(limit, ROWS + 2)));
    }
    expect(
      await one(session, "select count(*) from (select from t order by e <-> (select null::vector) limit 3) s"),
    ).toBe("3");
    expect(await session.rows(nearest("[1]"))).toBe(`22000 different vector dimensions ${DIMENSIONS} and 1`);
  });

  it("shows each transaction the rows of its snapshot, and its own writes", async () => {
    const { server, session, next } = await loaded();
    await one(session, INDEX);
    const [reader, query, far] = [await server.connect(server.newServer(2)), next(), next()];
    const first = async (of: TestSession): Promise<string> =>
      (await one(of, nearest(query, "", "<->", 1))).split("|")[0] ?? "";
    await one(reader, "begin isolation level repeatable read");
    const before = await first(reader);
    await one(session, `begin; insert into t values (-1, 0, '${query}')`);
    expect([await first(session), await first(reader)]).toEqual(["-1", before]);
    await one(session, `savepoint s; update t set e = '${far}' where id = -1`);
    expect(await first(session)).toBe(before);
    await one(session, `rollback to s; update t set id = -2 where id = -1; delete from t where id = ${before}; commit`);
    expect([await first(session), await first(reader)]).toEqual(["-2", before]);
    await one(reader, `commit; update t set e = null where id = -2`);
    await one(reader, `update t set e = '${query}' where id = 77`);
    expect(await first(session)).toBe("77");
    await one(session, "update t set e = e + e where id % 3 = 0; delete from t where id % 3 = 1");
    expect(
      await recall(
        reader,
        times(8, () => nearest(next())),
      ),
    ).toBeGreaterThan(0.95);
    await one(session, `truncate t; insert into t values (1, 1, '${far}')`);
    expect(await first(reader)).toBe("1");
  });

  it("is maintained by every kind of write, on a node that has not read it yet", async () => {
    const { server, session, next } = await loaded();
    await one(session, INDEX);
    const writes = [
      "insert into t values (-1, 0, $1)",
      "insert into t select -g, 0, case g when 10 then $1::vector end from generate_series(10, 2500) g",
      "update t set e = $1 where id = 2",
      "update t set e = case id when 3 then $1::vector else e + e end where id > 2",
      "insert into t values (1, 0, $1) on conflict (id) do update set e = excluded.e",
      "merge into t using (select 0 as id) s on s.id = t.id when matched then update set e = $1",
    ];
    for (const [i, sql] of writes.entries()) {
      const [writer, query] = [await server.connect(server.newServer(2 + i)), next()];
      await one(writer, `prepare w (vector) as ${sql}; execute w ('${query}')`);
      expect(await one(session, nearest(query, "", "<->", 1)), sql).toBe(`${[-1, -10, 2, 3, 1, 0][i]}|0`);
    }
    // The second call of a statement runs as a point program.
    const [writer, query] = [await server.connect(server.newServer(9, eagerLeases)), next()];
    await writer.lease();
    await writer.prepare("u", "update t set e = $2::text::vector where id = $1", [-5_000, query]);
    expect(await server.until(writer.call("u", [5, query]))).toBe("UPDATE 1");
    expect(await one(session, nearest(query, "", "<->", 1))).toBe("5|0");
  });

  it("is searched in a query thread, and through projections", async () => {
    const { server, session, next } = await loaded();
    await one(session, INDEX);
    const threaded = await server.connect(server.newServer(2, {}, "threads"));
    expect(
      await recall(
        threaded,
        times(3, () => nearest(next())),
      ),
    ).toBeGreaterThan(0.9);
    for (const other of ["(select e from t where id = 7)", "(select e from t where id = 7 and random() < 2)"]) {
      const sql = `select id from (select id, e, ${other} as q, random() from t) s order by e <-> q limit 1`;
      expect(await one(session, sql)).toBe("7");
    }
  });

  it("applies policies, and evaluates nothing that can fail for a hidden row (vector-scan/never-fails)", async () => {
    const { session, next } = await loaded();
    await one(session, `alter table t alter e type vector; insert into t values (-1, 1, '[1]'); ${INDEX}`);
    await one(
      session,
      `create role app; create table mine as select 2 * g as tenant from generate_series(0, 49) g;
      grant select on t, mine to app; alter table t enable row level security`,
    );
    for (const policy of [
      "tenant % 2 = 0",
      "tenant in (select tenant from mine)",
      "(select count(*) from mine m where m.tenant = t.tenant) > 0",
    ]) {
      await one(
        session,
        `reset role; drop policy if exists p on t; create policy p on t using (${policy}); set role app`,
      );
      for (const rest of ["", "where 1 / (tenant % 2 - 1) < 0"]) {
        expect(await usesIndex(session, nearest(next(), rest)), policy + rest).toBe(true);
        expect(
          await recall(
            session,
            times(2, () => nearest(next(), rest)),
          ),
        ).toBeGreaterThanOrEqual(0.9);
      }
      const all = `select count(*), max(id % 2) from (${nearest(next(), "", "<->", 2_000)}) s`;
      expect(await one(session, all)).toBe(`${ROWS / 2}|0`);
    }
  });

  it("may be partial, on an expression, or on partitions", async () => {
    const { session, next } = await loaded();
    const half = `e::halfvec(${DIMENSIONS})`;
    await one(session, `create index on t using hnsw ((${half}) halfvec_l2_ops) where tenant < 90`);
    const cast = (rest: string): string => `select id from t ${rest} order by ${half} <-> '${next()}' limit 10`;
    expect([await usesIndex(session, cast("where tenant < 90")), await usesIndex(session, cast(""))]).toEqual([
      true,
      false,
    ]);
    await one(session, "update t set tenant = 95 where tenant < 20");
    expect(
      await recall(
        session,
        times(4, () => cast("where tenant < 90")),
      ),
    ).toBeGreaterThan(0.9);
    await one(
      session,
      `alter table t rename to old; create table t (like old) partition by range (id);
      create table t1 partition of t for values from (0) to (2500); create table small partition of t default;
      insert into t select * from old; ${INDEX}`,
    );
    expect(await usesIndex(session, nearest(next()))).toBe(true);
    expect(
      await recall(
        session,
        times(4, () => nearest(next())),
      ),
    ).toBeGreaterThan(0.9);
  });

  it("includes the rows that are written during its build", async () => {
    const { server, session: writer, next } = await loaded();
    const pause = (): Promise<void> => new Promise((resolve) => server.cluster.link.clock.timer(1, resolve));
    const session = await server.connect(server.newServer(2, { pause }));
    const written: string[] = [];
    const state = { isBuilt: false };
    const built = session.start(INDEX).finally(() => (state.isBuilt = true));
    while (!state.isBuilt) {
      written.push(next());
      await one(writer, `update t set e = '${written.at(-1)}' where id = ${written.length - 1}`);
      await server.cluster.pass(10);
    }
    expect(await built).toEqual(["CREATE INDEX"]);
    expect(written.length).toBeGreaterThan(1);
    expect(await usesIndex(writer, nearest(next()))).toBe(true);
    for (const [id, query] of written.entries())
      expect(await one(writer, nearest(query, "", "<->", 1))).toBe(`${id}|0`);
  });

  it("stays empty, like a GiST index, until the cluster is upgraded", async () => {
    const cluster = { isUpgraded: false };
    const { session, next } = await loaded({ options: { features: { isActive: () => cluster.isUpgraded } } });
    await one(session, `${INDEX}; create index r on t using gist (int4range(id, id + 1))`);
    expect(session.received.notices.map(({ message }) => message)).toEqual([
      `index "t_e" is recorded, but queries do not use it until the cluster's upgrade is finalized`,
      `index "r" is recorded, but queries do not use it until the cluster's upgrade is finalized and REINDEX has run`,
    ]);
    for (const sql of ["create table h (e halfvec)", "create view h as select vector_dims(e::halfvec) from t"])
      expect(await session.rows(sql)).toMatch(/^55000 the type halfvec/);
    const byRange = "explain select from t where int4range(id, id + 1) @> 5";
    expect([await usesIndex(session, nearest(next())), (await one(session, byRange)).includes("using r")]).toEqual([
      false,
      false,
    ]);
    cluster.isUpgraded = true;
    await one(session, "reindex table t");
    expect([await usesIndex(session, nearest(next())), (await one(session, byRange)).includes("using r")]).toEqual([
      true,
      true,
    ]);
  });
});

describe("the automatic rebuild", () => {
  const storageOf = async (server: MemoryServer): Promise<string> => {
    await server.cluster.pass(30_000);
    const session = await server.connect();
    return await one(session, "select relfilenode from pg_class where relname = 't_e'");
  };

  it("follows growth, skew, shrinking and rewrites, and otherwise rests (index-upkeep/after-analysis)", async () => {
    const { server, session, next } = await loaded({ rows: 0, options: { analyzeMs: 1_000 } });
    await one(session, INDEX);
    expect(session.received.notices[0]?.message).toBe(
      'index "t_e" is recorded, but queries do not use it until the table has 2000 vectors',
    );
    let storage = await storageOf(server);
    const isRebuiltAfter = async (sql: string): Promise<boolean> => {
      await one(session, sql);
      return storage !== (storage = await storageOf(server));
    };
    const same = next();
    expect(await isRebuiltAfter(insert(next, 0, 1_500))).toBe(false);
    expect(await isRebuiltAfter(insert(next, 1_500, 1_500))).toBe(true);
    expect(await usesIndex(session, nearest(next()))).toBe(true);
    expect(await isRebuiltAfter(insert(next, 3_000, 400))).toBe(false);
    expect(await isRebuiltAfter(insert(next, 3_400, 1_000))).toBe(true);
    expect(await isRebuiltAfter(insert(() => same, 5_000, 600))).toBe(true);
    expect(await isRebuiltAfter("update t set tenant = 0 where id < 1000")).toBe(false);
    expect(await isRebuiltAfter("delete from t where id >= 2200")).toBe(true);
    await isRebuiltAfter("alter table t add r float8 default random()");
    await storageOf(server);
    expect(await usesIndex(session, nearest(next()))).toBe(true);
  });

  /** Returns in the middle of a rebuild, which is slow until `state` says otherwise. */
  async function duringRebuild(): Promise<Awaited<ReturnType<typeof loaded>> & { state: { isSlow: boolean } }> {
    const state = { isSlow: false };
    const { server, session, next } = await loaded({
      rows: 0,
      options: {
        analyzeMs: 1_000,
        pause: () =>
          state.isSlow ? new Promise((resolve) => server.cluster.link.clock.timer(200, resolve)) : Promise.resolve(),
      },
    });
    await one(session, `${INDEX}; ${insert(next, 0, ROWS)}`);
    const running = "select count(*) from pg_stat_activity where query like 'REINDEX%'";
    state.isSlow = true;
    while ((await one(session, running)) === "0") await server.cluster.pass(200);
    await server.cluster.pass(1_000);
    return { server, session, next, state };
  }

  it("does not prevent DROP DATABASE", async () => {
    const { server, session } = await duringRebuild();
    await server.until(session.session.close());
    const other = await server.connect(server.server, "postgres");
    expect(await other.run("drop database althing")).toEqual(["DROP DATABASE"]);
  });

  it("gives way to other DDL, and then starts again (index-upkeep/yields)", async () => {
    const { server, session, next, state } = await duringRebuild();
    await one(session, "set lock_timeout = '3s'");
    expect(await session.run("alter table t add x int")).toEqual(["ALTER TABLE"]);
    state.isSlow = false;
    expect(await usesIndex(session, nearest(next()))).toBe(false);
    await server.cluster.pass(60_000);
    expect(await usesIndex(session, nearest(next()))).toBe(true);
  });
});

describe("an exact search", () => {
  it.each(["vector", "halfvec"])(
    "keeps only the nearest rows of %s in the tablets (pushdown/nearest-rows)",
    async (type) => {
      const { session, next } = await loaded({ type, rows: 600, options: { plainRows: 1 } });
      await one(
        session,
        `update t set e = null where id % 7 = 0; update t set e = array_fill(id % 2, array[${DIMENSIONS}]) where id % 5 = 0`,
      );
      const ones = `[${Array.from({ length: DIMENSIONS }, () => 1).join()}]`;
      expect(await one(session, `explain ${nearest(ones)}`)).toContain("In Tablets: nearest");
      for (const operator of ["<->", "<=>", "<#>", "<+>"])
        for (const [query, rest, limit] of [
          [next(), "", 5],
          [ones, "where tenant > 10", 20],
          [next(), "", 550],
        ] as const) {
          const sql = nearest(query, rest, operator, limit).replace(" limit", ", id limit");
          expect(await one(session, sql)).toBe(await one(session, exactly(sql)));
        }
      await one(
        session,
        `create table p (e ${type}(${DIMENSIONS}), f ${type}(${DIMENSIONS}), id int) partition by list (id);
      create table p1 (f ${type}(${DIMENSIONS}), e ${type}(${DIMENSIONS}), id int); alter table p attach partition p1 default;
      insert into p select e, '${ones}'::${type} - e, id from t`,
      );
      const inPartition = `select id from p order by e <-> '${next()}', id limit 5`;
      expect(await one(session, inPartition)).toBe(await one(session, exactly(inPartition)));
      await one(session, `alter table t alter e type ${type}; insert into t values (9999, 0, '[1]')`);
      expect(await session.rows(nearest(ones))).toBe(`22000 different ${type} dimensions 1 and ${DIMENSIONS}`);
    },
  );
});
