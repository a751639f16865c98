/**
 * Row changes concurrent with schema changes: loads of private tables, foreign keys that are added while rows are
 * deleted, catalogs that change between two steps.
 */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { SqlError } from "../sql-error.ts";

async function setUp(...statements: readonly string[]) {
  const server = new MemoryServer();
  const a = await server.connect();
  const b = await server.connect(server.newServer(2));
  for (const text of statements) expect(await a.run(text)).not.toContainEqual(expect.stringMatching(/^\w{5} /));
  const starts = async (session: TestSession, text: string) => {
    const state = { isDone: false };
    const result = session.start(text).finally(() => {
      state.isDone = true;
    });
    await server.cluster.pass(1_000);
    return { state, result };
  };
  /** COPY … FROM STDIN with these lines: its tag, or the error. */
  const copy = async ({ session }: TestSession, table: string, ...lines: readonly string[]): Promise<string> =>
    await server.until(
      (async () => {
        let tag = "";
        try {
          for await (const result of session.query(`copy ${table} from stdin`)) {
            if (result.type !== "copy-in") continue;
            await result.write(utf8(lines.map((line) => `${line}\n`).join("")));
            tag = await result.finish();
          }
        } catch (error) {
          if (!(error instanceof SqlError)) throw error;
          return `${error.sqlState} ${error.message}`;
        }
        return tag;
      })(),
    );
  return { server, a, b, starts, copy };
}

test("COPY fails with 40001 if a partition that it has not reached yet is changed", async () => {
  const { server, a, b } = await setUp(
    "create table t (id int, n int) partition by list (id)",
    "create table t1 partition of t for values in (1)",
    "create table t2 partition of t for values in (2)",
  );
  const changed = Promise.withResolvers<void>();
  const load = async (): Promise<void> => {
    for await (const result of a.session.query("copy t from stdin")) {
      if (result.type !== "copy-in") continue;
      await result.write(utf8("1\t1\n"));
      await changed.promise;
      await result.write(utf8("2\t2\n"));
      await result.finish();
    }
  };
  const failure = load().catch((error: unknown) => error);
  await server.cluster.pass(100);
  expect(await b.run("create index concurrently on t2 (n)")).toEqual(["CREATE INDEX"]);
  changed.resolve();
  expect(await server.until(failure)).toMatchObject({ sqlState: "40001" });
  expect(await a.run("select count(*) from t")).toEqual(["0"]);
});

describe("COPY into a table of the same transaction", () => {
  test("may come twice", async () => {
    const { a, copy } = await setUp();
    await a.run("begin");
    await a.run("create table t (id int primary key, v int)");
    expect(await copy(a, "t", "1\t1", "2\t2")).toBe("COPY 2");
    expect(await copy(a, "t", "3\t3")).toBe("COPY 1");
    expect(await a.run("alter table t alter column v type text")).toEqual(["ALTER TABLE"]);
    expect(await copy(a, "t", "4\tx")).toBe("COPY 1");
    await a.run("commit");
    expect(await a.run("select * from t order by id")).toEqual(["1|1\n2|2\n3|3\n4|x"]);
  });

  test("meets rows that the transaction has written before", async () => {
    const { a, copy } = await setUp();
    await a.run("begin");
    await a.run("create table t (id int primary key, v int)");
    await a.run("insert into t values (1, 1), (2, 2)");
    await a.run("delete from t where id = 2");
    expect(await copy(a, "t", "2\t5", "3\t5")).toBe("COPY 2");
    await a.run("commit");
    expect(await a.run("select * from t order by id")).toEqual(["1|1\n2|5\n3|5"]);
    await a.run("begin");
    await a.run("truncate t");
    await a.run("insert into t values (1, 1)");
    expect(await copy(a, "t", "1\t5")).toMatch(/^23505/);
    await a.run("rollback");
    expect(await a.run("select count(*) from t")).toEqual(["3"]);
  });

  test("is gone after a rollback", async () => {
    const { a, copy } = await setUp("create table t (id int primary key)", "insert into t values (1)");
    await a.run("begin");
    await a.run("truncate t");
    expect(await copy(a, "t", "5")).toBe("COPY 1");
    await a.run("rollback");
    expect(await a.run("select * from t")).toEqual(["1"]);
    await a.run("begin");
    await a.run("savepoint s");
    await a.run("truncate t");
    expect(await copy(a, "t", "5")).toBe("COPY 1");
    await a.run("rollback to s");
    expect(await copy(a, "t", "6")).toBe("COPY 1");
    await a.run("commit");
    expect(await a.run("select * from t order by id")).toEqual(["1\n6"]);
  });
});

test("adding a foreign key waits for a concurrent delete of its parent (foreign-key/parent-exists)", async () => {
  const { server, a, b, starts } = await setUp(
    "create table p (id int primary key)",
    "create table c (p int)",
    "insert into p values (1), (2)",
    "insert into c values (1)",
  );
  await b.run("begin");
  await b.run("delete from p where id = 2");
  const adding = await starts(a, "alter table c add foreign key (p) references p");
  expect(adding.state.isDone).toBe(false);
  await b.run("delete from p where id = 1");
  await b.run("commit");
  expect((await server.until(adding.result))[0]).toMatch(/^23503/);
});

test("a statement with foreign keys happens once, whatever the catalog does meanwhile (sql-session/safe-retry)", async () => {
  const { server, a, b, starts } = await setUp(
    "create table p (id int primary key, n int)",
    "create table c (id int primary key, p int references p on update cascade)",
    "insert into p values (1, 0)",
    "insert into c values (1, 1)",
  );
  await b.run("begin");
  await b.run("select * from c where id = 1 for update");
  const updating = await starts(a, "update p set id = id + 10, n = n + 1");
  expect(updating.state.isDone).toBe(false);
  await b.run("create table other (a int)");
  await b.run("update c set id = 2");
  await b.run("commit");
  expect(await server.until(updating.result)).toEqual(["UPDATE 1"]);
  expect(await a.run("select * from p")).toEqual(["11|1"]);
  expect(await a.run("select * from c")).toEqual(["2|11"]);
});

test("a deferred foreign key survives changes of its tables", async () => {
  const { a, b } = await setUp(
    "create table p (id int primary key)",
    "create table c (p int references p deferrable initially deferred)",
  );
  await a.run("begin");
  await a.run("insert into c values (1)");
  await b.run("create table other (a int)");
  await a.run("insert into p values (1)");
  expect(await a.run("commit")).toEqual(["COMMIT"]);
  await a.run("begin");
  await a.run("insert into c values (2)");
  await b.run("create table other2 (a int)");
  expect((await a.run("commit"))[0]).toMatch(/^23503/);
  await a.run("begin");
  await a.run("insert into c values (2)");
  expect(await a.run("alter table c rename to d")).toEqual([
    '55006 cannot ALTER TABLE "c" because it has pending trigger events',
  ]);
  expect(await a.run("commit")).toEqual(["ROLLBACK"]);
  expect(await b.run("select * from c")).toEqual(["1"]);
});

test("blocks that were reserved before ALTER SEQUENCE repeat no value (sequence/unique-values)", async () => {
  const { a, b } = await setUp("create sequence s cache 2");
  expect(await a.run("select nextval('s')")).toEqual(["1"]);
  expect(await b.run("select nextval('s')")).toEqual(["33"]);
  await a.run("alter sequence s increment 2");
  const values = ["1", "33"];
  for (const session of [b, a, b, a])
    values.push(...(await session.run("select nextval('s') from generate_series(1, 40)")).join().split("\n"));
  expect(values[2]).toBe("35");
  expect(new Set(values).size).toBe(162);
});

test("a sequence that another node has restarted gives no value of before (sequence/unique-values)", async () => {
  const { a, b } = await setUp("create sequence s");
  expect(await b.run("select nextval('s')")).toEqual(["1"]);
  await a.run("alter sequence s restart with 1000");
  expect(await b.run("select nextval('s')")).toEqual(["1000"]);
  await a.run("alter sequence s restart with 5");
  expect(await b.run("select setval('s', 70)")).toEqual(["70"]);
  expect(await b.run("select nextval('s')")).toEqual(["71"]);
});
