/** Which forms of ALTER TABLE keep writers waiting, and what is left of checks that were announced. */
// @slow
import { describe, expect, test } from "vitest";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { CatalogStore } from "../catalog/catalog-store.ts";
import { rowKey } from "../catalog/table-entries.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";

const FEW_ROWS = 2;

/** `a` stops at each page of rows that it has read, from `stopsAt` on, until `goOn`. */
async function setUp(isStill = false) {
  const server = new MemoryServer();
  const gate = { stopsAt: Number.POSITIVE_INFINITY, pages: 0, opened: Promise.withResolvers<void>() };
  const pause = (): Promise<void> => (++gate.pages >= gate.stopsAt ? gate.opened.promise : Promise.resolve());
  const clock = new ManualClock();
  const still = isStill ? { clock, transactions: server.cluster.newGateway({ clock }) } : {};
  const a = await server.connect(server.newServer(2, { backfillBatchRows: FEW_ROWS, pause, ...still }));
  const b = await server.connect();
  await b.run(`create table p (id int primary key); insert into p values (1), (2), (3);
    create table t (id int primary key, n int, s varchar(5)); insert into t values (1, 1), (2, 2), (3, 2);
    set lock_timeout = 100`);
  const starts = async (text: string, stopsAt: number) => {
    Object.assign(gate, { stopsAt, pages: 0 });
    const result = a.start(text);
    await server.cluster.pass(100);
    const goOn = async (): Promise<string | undefined> => {
      gate.opened.resolve();
      return (await server.until(result)).at(-1);
    };
    return { hasStopped: gate.pages >= stopsAt, goOn };
  };
  return { server, a, b, starts };
}

/**
 * Locks the row 3 of `t` and not the table, as no statement can. So an announcement passes, and a backfill batch waits.
 */
async function lockRow({ cluster }: MemoryServer): Promise<SqlTransaction> {
  const store = new CatalogStore(cluster.gateway);
  const [database] = await cluster.until(store.databases());
  const catalog = await cluster.until(store.current(database?.oid ?? 0));
  const table = catalog.relation("t", ["public"]);
  if (table?.kind !== "table") return expect.unreachable("the table was made");
  const holder = new SqlTransaction(cluster.gateway, { level: "read-committed", lockTimeoutMs: 0 });
  await cluster.until(holder.statement().getLocked([rowKey(table.rows, [3], catalog.types)], "update"));
  return holder;
}

const checks = [
  ["add check (n < 9)", "insert into t values (9, 9)", "23514"],
  ["alter n set not null", "insert into t values (9, null)", "23502"],
  ["add foreign key (n) references p", "insert into t values (9, 9)", "23503"],
  ["add foreign key (n) references p", "delete from p where id = 2", "23503"],
];

describe.each(checks)("%s, and %s", (command, breaks, sqlState) => {
  const text = `alter table t ${command}`;

  test("online-ddl/check-holds: writers continue while the rows are validated, and enforce the check", async () => {
    const { b, starts } = await setUp();
    const { hasStopped, goOn } = await starts(text, 2);
    expect(hasStopped).toBe(true);
    expect(await b.run("insert into t values (4, 3); delete from t where n = 1; delete from p where id = 1")).toEqual([
      "INSERT 0 1",
      "DELETE 1",
      "DELETE 1",
    ]);
    expect((await b.run(breaks))[0]).toContain(sqlState);
    expect(await goOn()).toBe("ALTER TABLE");
    expect((await b.run(breaks))[0]).toContain(sqlState);
    await b.run("comment on table t is 'withdraws what is only announced'");
    expect((await b.run(breaks))[0]).toContain(sqlState);
  });

  test("online-ddl/check-resolved: nothing is left after a row that breaks it", async () => {
    const { a, b } = await setUp();
    await b.run(breaks);
    expect((await a.run(text))[0]).toContain(sqlState);
    expect(await b.run("insert into t values (10, null), (11, 11)")).toEqual(["INSERT 0 2"]);
  });

  test("online-ddl/check-resolved: nor for a node that has seen the announcement", async () => {
    const { a, b } = await setUp();
    await b.run(breaks);
    await a.run(text);
    expect(await a.run("insert into t values (10, null), (11, 11)")).toEqual(["INSERT 0 2"]);
  });

  test("online-ddl/check-resolved: nothing is left after a cancel", async () => {
    const { a, b, starts } = await setUp();
    const { goOn } = await starts(text, 2);
    a.session.cancel();
    expect(await goOn()).toMatch(/^57014/);
    expect((await b.run(breaks))[0]).not.toContain(sqlState);
  });

  test("online-ddl/check-resolved: nothing is left soon after its node has become unresponsive", async () => {
    const { server, b, starts } = await setUp(true);
    await starts(text, 2);
    expect((await b.run(breaks))[0]).toContain(sqlState);
    await server.cluster.pass(11_000);
    expect((await b.run(breaks))[0]).not.toContain(sqlState);
  });
});

describe("CREATE UNIQUE INDEX CONCURRENTLY", () => {
  const text = "create unique index concurrently k on t (s)";
  const breaks = "insert into t values (8, 8, 'same'), (9, 9, 'same')";

  /** The first batch has its entries, and the second one waits for the row 3, which is locked. */
  async function halfWay() {
    const { server, a, b } = await setUp();
    await b.run("update t set s = id");
    const holder = await lockRow(server);
    const result = a.start(text);
    await server.cluster.pass(200);
    const ends = async (): Promise<string | undefined> => {
      holder.rollBack();
      return (await server.until(result))[0];
    };
    return { server, b, ends };
  }

  test("lets writers continue during the backfill, and they enforce the key", async () => {
    const { server, b, ends } = await halfWay();
    await b.run("select from t; create table other ()");
    await server.cluster.pass(20_000);
    expect(await b.run("insert into t values (4, 4, '4'); update t set s = '5' where id = 1")).toEqual([
      "INSERT 0 1",
      "UPDATE 1",
    ]);
    expect(await b.run("insert into t values (6, 6, '2')")).toEqual([expect.stringMatching(/^23505 .*"k"/)]);
    expect(await ends()).toBe("CREATE INDEX");
    await server.cluster.pass(20_000);
    const all = "insert into t select 10 + i, 0, i from generate_series(1, 5) i";
    expect(await b.run(`${all} on conflict (s) do nothing returning s`)).toEqual(["1"]);
  });

  test("fails for a row that was written meanwhile like one without an entry, and leaves nothing", async () => {
    const { b, ends } = await halfWay();
    expect(await b.run("insert into t values (4, 4, '3')")).toEqual(["INSERT 0 1"]);
    expect(await ends()).toBe('23505 could not create unique index "k"');
    expect(await b.run(breaks)).toEqual(["INSERT 0 2"]);
  });

  test("index/moved-row: has an entry for a row that has moved to where it has been already", async () => {
    const { server, a, b } = await setUp();
    await b.run("update t set s = id; insert into t values (4, 4, '4'), (5, 5, '5'), (6, 6, '1')");
    const holder = await lockRow(server);
    const result = a.start(text);
    await server.cluster.pass(200);
    expect(await b.run("update t set id = -5 where id = 5")).toEqual(["UPDATE 1"]);
    expect(await b.run("update t set id = -6 where id = 6")).toEqual([expect.stringMatching(/^23505 .*"k"/)]);
    await b.run("delete from t where id = 6");
    holder.rollBack();
    expect(await server.until(result)).toEqual(["CREATE INDEX"]);
    expect(await b.run("select id from t where s = '5'")).toEqual(["-5"]);
    expect(await b.run("insert into t values (7, 7, '5')")).toEqual([expect.stringMatching(/^23505 .*"k"/)]);
  });

  test("gives its index to no reference before it is filled", async () => {
    const { b } = await halfWay();
    expect((await b.run("create table u (s text references t (s))"))[0]).toMatch(/^42830/);
  });
});

test("USING INDEX takes an index that was built CONCURRENTLY, but none whose backfill was cancelled", async () => {
  const { server, a, b, starts } = await setUp();
  const holder = await lockRow(server);
  const making = a.start("create unique index concurrently half on t (n)");
  await server.cluster.pass(100);
  a.session.cancel();
  expect((await server.until(making))[0]).toMatch(/^57014/);
  holder.rollBack();
  expect(await b.run("alter table t add unique using index half")).toEqual(['55000 index "half" is not valid']);
  await a.run("create unique index concurrently whole on t (n, id)");
  const { hasStopped, goOn } = await starts("alter table t add constraint k unique using index whole", 1);
  expect([hasStopped, await goOn()]).toEqual([false, "ALTER TABLE"]);
  expect(await b.run("insert into t values (1, 1) on conflict on constraint k do nothing")).toEqual(["INSERT 0 0"]);
});

test("online-ddl/check-resolved: a statement that waits for the catalog withdraws the checks, and they are added in one step", async () => {
  const { server, b, starts } = await setUp();
  const { goOn } = await starts("alter table t add constraint small check (n < 9)", 1);
  const other = b.start("set lock_timeout = 0; alter table t add m int; insert into t values (9, 9)");
  await server.cluster.pass(100);
  expect(await goOn()).toMatch(/^23514/);
  expect((await server.until(other)).at(-1)).toBe("INSERT 0 1");
});

test.each(["check (n < 9)", "foreign key (n) references p"])("VALIDATE of %s lets writers continue", async (what) => {
  const { b, starts } = await setUp();
  await b.run(`alter table t add constraint c ${what} not valid`);
  const { hasStopped, goOn } = await starts("begin; alter table t validate constraint c; commit", 1);
  expect(hasStopped).toBe(true);
  expect(await b.run("delete from t where n = 1; delete from p where id = 1")).toEqual(["DELETE 1", "DELETE 1"]);
  expect(await goOn()).toBe("COMMIT");
});

test.each([
  ["add constraint c check (n < 9)", "drop constraint c", "(9, 9, '')"],
  ["alter n set not null", "alter n drop not null", "(9, null, '')"],
  ["alter s type varchar(5)", "alter s type text", "(9, 9, 'longer now')"],
  ["alter n type int", "alter n type bigint", "(9, 9000000000, '')"],
])("after %s here and %s on another node, %s is taken", async (before, after, row) => {
  const { a, b } = await setUp();
  await a.run(`alter table t ${before}`);
  await b.run(`alter table t ${after}`);
  expect(await a.run(`insert into t values ${row}`)).toEqual(["INSERT 0 1"]);
});

test("Parse reports the types that another node has just given to a column", async () => {
  const { server, a, b } = await setUp();
  await a.run("select n from t");
  await b.run("alter table t alter n type text");
  const { parameterTypes, columns } = await server.until(a.session.prepare("", "select n from t where n = $1", []));
  expect([parameterTypes[0]?.name, columns?.[0]?.type.name]).toEqual(["text", "text"]);
});

// The table in `docs/guide/schema-changes.md`.
test.each([
  "add m int not null default 5",
  "add at timestamptz not null default now()",
  "drop s",
  "alter id type bigint",
  "alter s type varchar(9) using s::varchar(9)",
  "alter s type text",
  "add check (n < 9) not valid",
])("%s reads no row", async (command) => {
  const { starts } = await setUp();
  const { hasStopped, goOn } = await starts(`alter table t ${command}`, 1);
  expect([hasStopped, await goOn()]).toEqual([false, "ALTER TABLE"]);
});

test.each([
  "add m serial; select 1",
  "alter n type text; select 1",
  "add m int default random() * 0 + 1 references p",
  "add unique (id, n); select 1",
  "add foreign key (n) references p on delete cascade",
  "add check (n < 9); select 1",
])("%s keeps writers waiting, and no readers", async (command) => {
  const { b, starts } = await setUp();
  const { hasStopped, goOn } = await starts(`alter table t ${command}`, 1);
  expect(hasStopped || (await goOn())).toBe(true);
  expect(await b.run("select count(*) from t; delete from t")).toEqual(["3", expect.stringMatching(/^55P03/)]);
  expect(await goOn()).toMatch(/^(ALTER TABLE|1)$/);
});
