/**
 * Scans through row programs give what plain scans give. `differential.test.ts` runs random queries through programs
 * too, `test/sim/sql.test.ts` has them under faults, and `tablet-reader-thread.test.ts` in a real thread.
 */
import { beforeAll, describe, expect, test } from "vitest";
import type { ProgramRun } from "../../../txn/tablet/row-programs.ts";
import { MemoryServer, type TestSession } from "../../session/testing/memory-server.ts";
import { isPacked, packedRowCount } from "../loops/packed-page.ts";

const ROWS = 300;

/** `pushing` asks for programs after the first row, with at most three rows in a response. `plain` never does. */
class Rig {
  readonly server = new MemoryServer();
  /** Rows that came out of programs. */
  answered = 0;
  runs = 0;

  async open(): Promise<{ readonly pushing: TestSession; readonly plain: TestSession }> {
    const { server } = this;
    const { link } = server.cluster;
    const open = link.programs;
    link.programs = (program, limit): ProgramRun => {
      const run = open?.(program, limit) as ProgramRun; // the server has set it
      const finish = run.finish.bind(run);
      run.finish = () => {
        const rows = finish();
        for (const row of rows) this.answered += isPacked(row) ? packedRowCount(row[1]) : 1;
        this.runs++;
        return rows;
      };
      return run;
    };
    const transactions = server.cluster.newGateway({ transaction: { pageRowsMax: 3 } });
    const pushing = await server.connect(server.newServer(2, { transactions, plainRows: 1 }));
    const plain = await server.connect(server.newServer(3, { plainRows: 1e9 }));
    await plain.run(`
      create type mood as enum ('sad', 'glad');
      create table t (id int primary key, n int8, price numeric, x float8, city text, made timestamptz, tags text[], doc jsonb, m mood, span interval);
      insert into t select i, nullif(i % 7, 3) * 1000000000000000000, i * 0.25, i / 7.0, (array['Oslo', 'Bern', null])[1 + i % 3],
        timestamptz '2020-01-01 00:00+00' + i * interval '1 day', array['a' || i % 5], jsonb_build_object('k', i % 4),
        (array['sad', 'glad'])[1 + i % 2]::mood, i * interval '1 minute' from generate_series(1, ${ROWS}) i;
      alter table t add column late int default 5;
      update t set late = null where id % 50 = 0;
      delete from t where id between 100 and 220`);
    return { pushing, plain };
  }
}

describe("pushdown/packed-pages, pushdown/partial-group-row, pushdown/send-constants: few rows are sent", () => {
  const rig = new Rig();
  let sessions: Awaited<ReturnType<Rig["open"]>>;
  beforeAll(async () => {
    sessions = await rig.open();
  });

  test.each([
    "select count(*), count(n), sum(n), avg(n), sum(price), avg(price), min(x), max(city), sum(span), avg(span) from t",
    "select city, sum(id), avg(id), sum(late), min(tags), bool_or(id > 290), bit_xor(id), max(made) from t group by city",
    "select id % 2, count(*) filter (where city = 'Oslo'), sum(-0.0 * id), min(-0.0::float8) from t where id > 10 group by 1",
    "select city, count(*) from t group by rollup (city)",
    "select count(*), sum(n), avg(n) from t where n is null",
    "select count(*) from t where made < now() - interval '1 day' and doc ->> 'k' = '1' and 'a1' = any (tags)",
    "select id, city from t where city like 'O%' and id::text ~ '7$' and md5(city) <> ''",
    "select * from t where coalesce(n, 0) between 1 and 1e18 and case when id % 10 = 0 then true end",
    "select id, m from t where m = 'glad' and id % 20 = 1",
    "select k, (select count(*) from t where id % 100 = k) from generate_series(1, 2) k",
    "select id from t where id + 0 in (5, 250, 299) for update",
  ])("%s", async (query) => {
    const { answered, runs } = rig;
    const rows = await sessions.pushing.rows(query);
    expect(rows).toBeInstanceOf(Array);
    expect(rows).toEqual(await sessions.plain.rows(query));
    expect(rig.runs).toBeGreaterThan(runs);
    // A response is full with three groups, so there three rows of a group are joined at most.
    if (!query.includes("city")) expect(rig.answered - answered).toBeLessThan(ROWS / 10);
  });

  test.each([
    "select sum(x), avg(x), stddev(id), count(distinct city), string_agg(city, '' order by id) from t",
    "select m, count(*) from t group by m",
    "select x::text, made::date from t where x::text like '1.1%' and made::date > '2020-01-05'",
    "select id from t where made + make_interval(days => id) > '2021-06-01'",
    "select id from t where age(made, '2019-12-31 20:00+00') > '9 mons'",
    "select sum(1 / (id - 250)) from t",
    "select id from t where 1 / (id - 250) = 0 limit 150",
    "select count(*) from t where case when id < 0 then 1 / (extract(year from now())::int * 0) = 1 end",
  ])("row-program/optional, pushdown/portable-expressions: the gateway evaluates the rest: %s", async (query) => {
    expect(await sessions.pushing.rows(query)).toEqual(await sessions.plain.rows(query));
  });

  test("EXPLAIN shows the steps that run in tablets", async () => {
    const [plan] = await sessions.plain.run("explain select city, sum(n) from t where late > 1 group by city");
    expect(plan).toContain("In Tablets: filter, aggregate");
  });
});

test("a transaction sees its own writes", async () => {
  const { pushing } = await new Rig().open();
  const results = await pushing.run(
    "begin; update t set late = 1000 where id = 250; insert into t (id, late) values (150, 1000); select count(*) from t where late = 1000",
  );
  expect(results.at(-1)).toBe("2");
});

test("SERIALIZABLE validates rows that a program has left out", async () => {
  const { pushing, plain } = await new Rig().open();
  await pushing.run("begin isolation level serializable; select count(*) from t where late = 6");
  await plain.run("update t set late = 6 where id = 290");
  expect((await pushing.run("insert into t (id) values (-1); commit")).at(-1)).toMatch(/^40001/);
});

test("tablet-leader/read-waits: a program waits for an earlier write in flight; later writes commit above it", async () => {
  const rig = new Rig();
  const { pushing, plain } = await rig.open();
  const { link } = rig.server.cluster;
  const send = link.send.bind(link);
  let late: (() => void) | undefined;
  link.commitsLocally = false;
  link.send = (key, request, timeoutMs, done) => {
    if (request.type !== "one-phase-commit" || late !== undefined) return send(key, request, timeoutMs, done);
    late = () => void send(key, request, timeoutMs, done);
    return () => undefined;
  };
  const update = plain.start("update t set late = 6 where id = 290");
  await rig.server.cluster.pass(10);
  const count = "select count(*) from t where late = 6";
  expect(await pushing.run(`begin isolation level repeatable read; ${count}`)).toEqual(["BEGIN", "0"]);
  late?.();
  expect(await rig.server.until(update)).toEqual(["UPDATE 1"]);
  expect(await pushing.run(`${count}; commit; ${count}`)).toEqual(["0", "COMMIT", "1"]);
});

test("sql-txn/raw-rows-first: a scan backs off from sending programs to a tablet that runs none", async () => {
  const rig = new Rig();
  const { pushing } = await rig.open();
  const { link } = rig.server.cluster;
  link.programs = undefined;
  expect(await pushing.run("select count(*) from t")).toEqual([String(ROWS - 121)]);
  expect(link.sent.filter(({ type }) => type === "compute").length).toBeLessThan(10);
});
