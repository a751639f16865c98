/** BEGIN travels with the first statement: on a client of `pg`, and in `sql.transaction` of a client and of a node. */
// @slow
import pg from "pg";
import Cursor from "pg-cursor";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { start } from "../althing.ts";
import { LateBegin } from "../client/resources/late-begin.ts";
import { connect, type Sql } from "../client.ts";
import { LATE_BEGIN, type PipelinedSql, type PipelineOptions, SEND_WITH_NEXT } from "../database/sql-pipeline.ts";

const INSERT = "insert into log values ($1) returning n";
let node: Awaited<ReturnType<typeof start>>;
let client: Awaited<ReturnType<typeof connect>>;

beforeAll(async () => {
  node = await start({ memory: true, listen: "127.0.0.1:0" });
  await node.sql`create table log (n int)`;
  client = await connect(node.address);
}, 60_000);
afterAll(async () => {
  await client.close();
  await node.close();
});

const takeLog = async (): Promise<readonly number[]> =>
  (await node.sql<{ n: number }>`delete from log returning n`).map(({ n }) => n).toSorted((a, b) => a - b);

describe("a client of pg", () => {
  async function lateBegin(...statements: readonly string[]) {
    const driver = new pg.Client(`postgres://althing@${node.address.replace(/^\w+:\/\//, "")}/althing`);
    driver.on("error", () => undefined);
    await driver.connect();
    onTestFinished(() => driver.end());
    return { driver, begin: LateBegin.of(driver, statements, () => undefined) as LateBegin };
  }

  const firstStatements = {
    "with parameters": [INSERT, [1]],
    "without parameters": ["insert into log values (1) returning n"],
    "with a name": [{ name: "insert", text: INSERT, values: [1] }],
  };

  test.each(Object.entries(firstStatements))("a statement %s runs inside, and has its own result", async (_, args) => {
    const { driver, begin } = await lateBegin("BEGIN", "SET LOCAL lock_timeout = 70");
    expect(await begin.query(args)).toMatchObject({ command: "INSERT", rowCount: 1, rows: [{ n: 1 }] });
    expect((await driver.query("show lock_timeout")).rows).toEqual([{ lock_timeout: "70ms" }]);
    await driver.query("rollback");
    expect(await takeLog()).toEqual([]);
  });

  test("the first statement needs one round trip, and its own error leaves the connection open", async () => {
    const { driver, begin } = await lateBegin("BEGIN");
    const ready = vi.fn();
    driver.connection.on("readyForQuery", ready);
    await expect(begin.query([INSERT, ["x"]])).rejects.toMatchObject({ code: "22P02" });
    await driver.query("rollback");
    expect(ready).toHaveBeenCalledTimes(2);
  });

  test.each(Object.entries(firstStatements))(
    "resource/begin-first: no statement %s runs after a failed BEGIN",
    async (_, args) => {
      const { driver, begin } = await lateBegin("BEGIN nonsense");
      const results = await Promise.allSettled([begin.query(args), driver.query(INSERT, [2])]);
      expect(results).toMatchObject([{ reason: { code: "42601" } }, { status: "rejected" }]);
      expect(await takeLog()).toEqual([]);
    },
  );

  test("resource/begin-first: nor does a cursor", async () => {
    const { driver, begin } = await lateBegin("BEGIN nonsense");
    begin.send();
    await expect(driver.query(new Cursor(INSERT, [1])).read(10)).rejects.toThrow();
    expect(await takeLog()).toEqual([]);
  });
});

describe.each(["client", "node"])("sql.transaction of a %s", (kind) => {
  const late = <T>(work: (sql: PipelinedSql) => Promise<T>, given?: PipelineOptions): Promise<T> => {
    const options: PipelineOptions = { ...given, [LATE_BEGIN]: true };
    return (kind === "client" ? client : node).sql.transaction(work, options);
  };
  const undone = (first: (sql: Sql) => Promise<unknown>, options?: PipelineOptions): Promise<never> =>
    late(async (sql) => {
      await first(sql).catch(() => undefined);
      await sql.query(INSERT, [2]).catch(() => undefined);
      await sql.exec("insert into log values (3)").catch(() => undefined);
      throw new Error("undone");
    }, options);

  test.each(
    Object.entries<(sql: Sql) => Promise<unknown>>({
      succeeds: (sql) => sql.query(INSERT, [1]),
      "is a script": (sql) => sql.exec("insert into log values (1)"),
      "is a COPY": (sql) => sql.copyFrom("copy log from stdin", "1\n"),
      "is a savepoint": (sql) => sql.transaction((inner) => inner.query(INSERT, [1])),
      "is not sent": (sql) => sql.query("copy log to stdout"),
      "has a NUL": (sql) => sql.query("select \0"),
      "is cancelled": (sql) => sql.query(INSERT, [1], { signal: AbortSignal.abort() }),
    }),
  )("sql-pool/begin-first: nothing commits on its own if the first statement %s", async (_, first) => {
    await expect(undone(first)).rejects.toThrow("undone");
    expect(await takeLog()).toEqual([]);
  });

  test("sql-pool/begin-first: nor if BEGIN fails", async () => {
    await expect(undone((sql) => sql.query(INSERT, [1]), { asOf: new Date(0) })).rejects.toThrow("undone");
    expect(await takeLog()).toEqual([]);
  });

  test("a statement that travels with COMMIT commits, or fails the transaction", async () => {
    const run = (last: number | string) =>
      late(async (sql) => {
        sql[SEND_WITH_NEXT]?.(INSERT, [1]);
        const rows = await sql.query(INSERT, [2]);
        sql[SEND_WITH_NEXT]?.(INSERT, [last]);
        return rows;
      });
    await expect(run("x")).rejects.toMatchObject({ code: "22P02" });
    expect(await run(3)).toEqual([{ n: 2 }]);
    expect(await takeLog()).toEqual([1, 2, 3]);
  });
});
