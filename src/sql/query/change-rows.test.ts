import type { InsertStmt } from "@pgsql/types";
import { beforeAll, describe, expect, it } from "vitest";
import type { Table } from "../catalog/relation.ts";
import type { StatementWrites } from "../storage/statement-reads.ts";
import { as } from "../syntax/node-tag.ts";
import { loadParser, parseStatements } from "../syntax/parse-statement.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { ChangeBinding } from "./change-rows.ts";
import { explain } from "./explain.ts";
import { planQuery } from "./plan-query.ts";
import { DEFAULT_VALUE, type Execution, type PlanContext, type QueryRows, type SessionFunction } from "./query-plan.ts";
import { planStoredExpression } from "./table-expressions.ts";
import { contextOf } from "./testing/run-query.ts";
import { TestDatabase } from "./testing/test-database.ts";

const database = new TestDatabase();
beforeAll(async () => {
  await loadParser();
  await database.run("CREATE TABLE t (id int PRIMARY KEY, name text, n numeric(5,1))");
  await database.run("INSERT INTO t VALUES (1, 'a', 1), (2, 'b', 2), (3, 'c', NULL)");
  await database.run("CREATE TABLE s (id int, x text)");
  await database.run("INSERT INTO s VALUES (1, 'one'), (1, 'uno'), (3, 'three')");
});

const execution = (more: Partial<Execution> = {}): Execution => ({
  environment: testEnvironment(),
  parameters: [],
  reads: database.memory,
  memoryBytesMax: 2 ** 24,
  ...more,
});

async function all(rows: QueryRows): Promise<readonly SqlRow[]> {
  const found: SqlRow[] = [];
  for (let batch = await rows.next(); batch !== undefined; batch = await rows.next()) found.push(...batch);
  await rows.close();
  return found;
}

function bindingOf(text: string, context: Partial<PlanContext> = {}): ChangeBinding {
  return new ChangeBinding({ ...contextOf(database.memory, []), ...context }, text, {});
}

const nodeOf = (text: string) => parseStatements(text)[0]?.node;

describe("ChangeBinding", () => {
  it("update() gives each row once, with key, stored bytes, old values, columns of FROM, and new values", async () => {
    const text =
      "UPDATE t SET n = n + 1, name = DEFAULT FROM s WHERE s.id = t.id RETURNING t.id, name, x AS other, n * 2";
    const update = bindingOf(text).update(as(nodeOf(text), "UpdateStmt") ?? {});
    expect(update.assigned).toEqual([
      { column: 3, isDefault: false },
      { column: 2, isDefault: true },
    ]);
    const rows = await all(update.run(execution()));
    expect(rows).toHaveLength(2);
    const [first = []] = rows;
    const [key, stored] = first as readonly [Uint8Array, Uint8Array];
    expect(await database.memory.get([key])).toEqual([stored]);
    expect(first.slice(2, 4)).toEqual([1, "a"]);
    expect(first[update.assignedAt]).toMatchObject({ coefficient: 20n, scale: 1 });
    expect(update.returning?.columns?.map(({ name }) => name)).toEqual(["id", "name", "other", "?column?"]);
    expect((await update.returning?.evaluate(first, execution()))?.slice(0, 3)).toEqual([1, "a", "one"]);
  });

  it("delete() takes conditions with sub-queries", async () => {
    const text = "DELETE FROM t USING s WHERE s.id = t.id AND t.id > (SELECT min(id) FROM s)";
    const rows = await all(
      bindingOf(text)
        .delete(as(nodeOf(text), "DeleteStmt") ?? {})
        .run(execution()),
    );
    expect(rows.map((row) => row[2])).toEqual([3]);
  });

  it("insert() casts values to the columns' types, and marks defaults", async () => {
    const table = database.memory.catalog.relation("t", ["public"]) as Table;
    const insert = async (text: string, names: readonly string[]): Promise<readonly SqlRow[]> => {
      const columns = names.map(
        (name) => table.columns.find((column) => column.name === name) as Table["columns"][number],
      );
      return all(
        bindingOf(text)
          .insert(as(nodeOf(text), "InsertStmt") as InsertStmt, columns, true)
          .run(execution()),
      );
    };
    const rows = await insert("INSERT INTO t (id, name) VALUES ('7', 8), (9, DEFAULT)", ["id", "name"]);
    expect(rows).toEqual([
      [7, "8"],
      [9, DEFAULT_VALUE],
    ]);
    expect(rows[1]?.[1]).toBe(DEFAULT_VALUE);
    expect(await insert("INSERT INTO t (id, name) SELECT '5', x FROM s WHERE id = 3", ["id", "name"])).toEqual([
      [5, "three"],
    ]);
    await expect(insert("INSERT INTO t (id, name) VALUES (1)", ["id", "name"])).rejects.toMatchObject({
      sqlState: "42601",
      message: "INSERT has more target columns than expressions",
    });
    await expect(insert("INSERT INTO t (id) VALUES (true)", ["id"])).rejects.toMatchObject({
      sqlState: "42804",
      message: 'column "id" is of type integer but expression is of type boolean',
    });
  });

  it("conflict() sees the stored row and the excluded one", async () => {
    const text =
      "INSERT INTO t VALUES (1, 'z', 5) ON CONFLICT (id) DO UPDATE SET name = t.name || excluded.name WHERE t.id < 3";
    const statement = as(nodeOf(text), "InsertStmt") as InsertStmt;
    const table = database.memory.catalog.relation("t", ["public"]) as Table;
    const conflict = bindingOf(text).conflict(statement.onConflictClause ?? {}, statement.relation ?? {}, table);
    expect(await conflict.evaluate([1, "a", null, 1, "z", null], execution())).toEqual(["az"]);
    expect(await conflict.evaluate([3, "a", null, 3, "z", null], execution())).toBeUndefined();
  });

  it("assigns rows, queries and items of arrays", async () => {
    const other = new TestDatabase();
    await other.run("CREATE TABLE r (id int PRIMARY KEY, a int, b text, l int[])");
    await other.run("INSERT INTO r VALUES (1, 1, 'x', '{1,2}')");
    const set = async (sql: string): Promise<unknown> => {
      const text = `UPDATE r SET ${sql}`;
      const change = new ChangeBinding(contextOf(other.memory), text, {});
      const update = change.update(as(nodeOf(text), "UpdateStmt") ?? {});
      const [row = []] = await all(update.run(execution({ reads: other.memory })));
      return row
        .slice(update.assignedAt)
        .map((value) => (value !== null && typeof value === "object" && "items" in value ? value.items : value));
    };
    expect(await set("(a, b) = (a + 1, 'z')")).toEqual([2, "z"]);
    expect(await set("(a, b) = (SELECT count(*), max(o.b) FROM r o WHERE o.id = r.id)")).toEqual([1, "x"]);
    expect(await set("l[2] = 7, l[4] = 8")).toEqual([[1, 7, null, 8]]);
    await expect(set("a = 1, a = 2")).rejects.toMatchObject({ sqlState: "42601" });
    await expect(set("(a, b) = (SELECT 1)")).rejects.toMatchObject({ sqlState: "42601" });
  });

  it("infers the types of parameters for all parts of a statement", () => {
    const text = "UPDATE t SET n = $2 WHERE id = $1 RETURNING $3::text";
    const change = bindingOf(text);
    change.update(as(nodeOf(text), "UpdateStmt") ?? {});
    expect(change.binding.parameters.map((type) => type?.name)).toEqual(["int4", "numeric", "text"]);
  });
});

describe("planStoredExpression()", () => {
  const table = (): Table => database.memory.catalog.relation("t", ["public"]) as Table;
  const context = (): PlanContext => contextOf(database.memory);

  it("computes over the table's columns, and lists them", () => {
    const stored = { sql: "upper(name || '!')", searchPath: ["public"] };
    const expression = planStoredExpression(context(), table(), stored, { clause: "index expressions" });
    expect(expression.columns).toEqual([2]);
    expect(expression.isImmutable).toBe(true);
    expect(expression.evaluate([7, "x", null], execution())).toBe("X!");
  });

  it("lets a default wait for the session", async () => {
    const int8 = testEnvironment().types.byName("int8");
    const text = testEnvironment().types.byName("text");
    if (int8 === undefined || text === undefined) throw new Error("types");
    const nextval: SessionFunction = {
      name: "nextval",
      argumentTypes: [text],
      resultType: int8,
      isStrict: true,
      evaluate: async () => 42n,
    };
    const column = { name: "id", type: testEnvironment().types.byName("int4") ?? int8, typmod: -1 };
    const own = { ...context(), sessionFunctions: new Map([["nextval", [nextval]]]) };
    const expression = planStoredExpression(
      own,
      table(),
      { sql: "nextval('s')", searchPath: [] },
      { clause: "DEFAULT expressions", column },
    );
    expect(await expression.evaluate([], execution())).toBe(42);
    expect(expression.isImmutable).toBe(false);
  });

  it("rejects columns and subqueries in a default", () => {
    const plan = (sql: string, clause: "DEFAULT expressions" | "check constraints"): unknown =>
      planStoredExpression(context(), table(), { sql, searchPath: [] }, { clause });
    expect(() => plan("id", "DEFAULT expressions")).toThrow(
      expect.objectContaining({ sqlState: "0A000", message: "cannot use column reference in DEFAULT expression" }),
    );
    expect(() => plan("(SELECT 1)", "check constraints")).toThrow(
      expect.objectContaining({ sqlState: "0A000", message: "cannot use subquery in check constraint" }),
    );
    expect(() => plan("count(*) > 1", "check constraints")).toThrow(
      expect.objectContaining({
        sqlState: "42803",
        message: "aggregate functions are not allowed in check constraints",
      }),
    );
  });
});

describe("FOR UPDATE", () => {
  const lockedBy = async (
    sql: string,
    states: (key: number) => "locked" | "busy" | "changed",
  ): Promise<readonly [SqlRow[], number]> => {
    let count = 0;
    const writes = {
      lock: async (keys: readonly Uint8Array[]) => keys.map(() => states(++count)),
    } as unknown as StatementWrites; // a query uses nothing else of it
    const plan = planQuery(as(nodeOf(sql), "SelectStmt") ?? {}, sql, contextOf(database.memory));
    expect(plan.isWriting).toBe(true);
    return [[...(await all(plan.run(execution({ writes }))))], count];
  };

  it("locks only the rows that are taken, and leaves out busy ones with SKIP LOCKED", async () => {
    expect(await lockedBy("SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE", () => "locked")).toEqual([[[1]], 1]);
    const skipping = "SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
    expect(await lockedBy(skipping, (number) => (number === 1 ? "busy" : "locked"))).toEqual([[[2]], 2]);
  });

  it("requests a retry when a row has changed since the snapshot", async () => {
    await expect(lockedBy("SELECT id FROM t FOR UPDATE", () => "changed")).rejects.toMatchObject({
      name: "RowChanged",
    });
  });
});

describe("explain()", () => {
  it("shows operators, conditions and actual rows", async () => {
    const sql = "SELECT t.name, count(*) FROM t JOIN s ON s.id = t.id WHERE t.id > 0 GROUP BY t.name";
    const { operator } = planQuery(as(nodeOf(sql), "SelectStmt") ?? {}, sql, contextOf(database.memory));
    const options = { isAnalyzed: true, hasCosts: false, hasTiming: false, format: "text" } as const;
    expect(await explain({ operator }, execution(), options)).toMatchInlineSnapshot(`
      [
        "HashAggregate (actual rows=2 loops=1)",
        "  Group Key: t.name",
        "  ->  Hash Join (actual rows=3 loops=1)",
        "        Hash Cond: (s.id = t.id)",
        "        ->  Seq Scan on s (actual rows=3 loops=1)",
        "        ->  Index Scan using t_pkey on t (actual rows=3 loops=1)",
        "              Index Cond: (t.id > 0)",
      ]
    `);
    const [json = ""] = await explain({ operator }, execution(), { ...options, format: "json" });
    expect(JSON.parse(json)).toMatchObject([{ Plan: { "Node Type": "HashAggregate", "Actual Rows": 2 } }]);
  });
});
