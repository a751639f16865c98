/** Synchronous execution, and the caches of parse trees and templates (design/sql.md#execution). */
import { assert, describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import { StatementCache } from "../execution/statement-cache.ts";
import type { SqlError } from "../sql-error.ts";
import { packStatements } from "../syntax/packed-statements.ts";
import { loadParser, parseStatements } from "../syntax/parse-statement.ts";
import type { ExecutionPath } from "./testing/execution-paths.ts";
import { MemoryServer } from "./testing/memory-server.ts";

async function open(schema: string, path?: ExecutionPath) {
  const memory = new MemoryServer();
  const counts = { synchronous: 0, suspended: 0, fromTemplate: 0 };
  const server = memory.newServer(2, { counts }, path);
  const client = await memory.connect(server);
  expect((await client.run(schema)).filter((result) => /^\d\w{4} /.test(result))).toEqual([]);
  return { memory, server, client, counts };
}

const ACCOUNTS = `
  CREATE TABLE accounts (id serial PRIMARY KEY, name text UNIQUE, balance int CHECK (balance >= 0));
  CREATE INDEX ON accounts (balance);
  CREATE TABLE history (id int, delta int);
  INSERT INTO accounts (name, balance) SELECT 'ñ' || n, 100 FROM generate_series(1, 20) n`;

const transfer = (n: number): readonly string[] => [
  `UPDATE accounts SET balance = balance + -${n} WHERE id = ${n}`,
  `SELECT balance FROM accounts WHERE id = ${n}`,
  `INSERT INTO history VALUES (${n}, -${n})`,
  `INSERT INTO accounts (name, balance) VALUES ('東${n}', ${n}) RETURNING name`,
  `DELETE FROM accounts WHERE id = ${n + 10}`,
  `SELECT name FROM accounts WHERE id = ${n + 5} FOR UPDATE`,
  `SELECT id FROM accounts WHERE id BETWEEN ${n + 10} AND 20 ORDER BY id LIMIT 2`,
  `UPDATE accounts SET name = name || '!' WHERE id > ${n + 12} AND id < 18`,
  `SELECT id FROM accounts WHERE name = '東${n}'`,
];

describe("a short statement in a transaction", () => {
  it("has its result without a promise, a parse or a plan", async () => {
    const { client, counts } = await open(ACCOUNTS);
    for (const n of [1, 2]) for (const text of ["BEGIN", ...transfer(n), "COMMIT"]) await client.run(text);
    const before = { ...counts };
    const results = ["BEGIN", ...transfer(3)].map((text) => {
      const result = client.session.queryCached(text);
      if (result === undefined || !("type" in result)) return `not synchronous: ${text}`;
      return result.type === "rows" ? result.all?.[0]?.[0] : result.type === "done" && result.tag;
    });
    expect(results).toEqual(["BEGIN", "UPDATE 1", 97, "INSERT 0 1", "東3", "DELETE 1", "ñ8", 14, "UPDATE 2", 23]);
    const { length } = transfer(3);
    expect(counts).toEqual({
      synchronous: before.synchronous + length,
      suspended: before.suspended,
      fromTemplate: before.fromTemplate + length,
    });
    expect(await client.run("COMMIT; SELECT id FROM accounts WHERE balance IN (3, 97) ORDER BY 1")).toEqual([
      "COMMIT",
      "3\n23",
    ]);
  });

  it("shares a plan after uncommitted DDL, but not with other DDL or another transaction", async () => {
    const { client, counts } = await open(ACCOUNTS);
    const insert = async (n: number) => (await client.run(`INSERT INTO seeds VALUES (${n}) RETURNING *`))[0];
    for (const fixed of [7, 8]) {
      await client.run(`BEGIN; CREATE TABLE seeds (id int, fixed int DEFAULT ${fixed})`);
      await insert(1);
      const before = counts.fromTemplate;
      expect([await insert(fixed + 10), counts.fromTemplate]).toEqual([`${fixed + 10}|${fixed}`, before + 1]);
      await client.run("SAVEPOINT s; ALTER TABLE seeds ALTER fixed SET DEFAULT 9");
      expect(await insert(3)).toBe("3|9");
      await client.run("ROLLBACK TO s; ALTER TABLE seeds ALTER fixed SET DEFAULT 10");
      expect(await insert(3)).toBe("3|10");
      await client.run("ROLLBACK TO s");
      expect(await insert(3)).toBe(`3|${fixed}`);
      await client.run("ROLLBACK");
    }
  });

  it("is always suspended on the general path of tests", async () => {
    const { client, counts } = await open(ACCOUNTS, "general");
    for (const text of ["BEGIN", ...transfer(1), ...transfer(2), "COMMIT"]) await client.run(text);
    expect(counts).toMatchObject({ synchronous: 0, fromTemplate: 0 });
  });

  it("continues where it had to wait, and evaluates nothing twice", async () => {
    const { memory, client } = await open(ACCOUNTS, "short");
    const other = await memory.connect();
    await other.run("BEGIN; INSERT INTO accounts VALUES (0, 'taken', 0)");
    await client.run("BEGIN");
    const waiting = client.start("INSERT INTO accounts (name) VALUES ('taken') RETURNING id");
    await memory.cluster.pass(50);
    await other.run("ROLLBACK");
    expect(await memory.until(waiting)).toEqual(["21"]);
  });

  it("returns the rows before an error", async () => {
    const { memory, client } = await open(ACCOUNTS);
    await memory.until(client.session.prepare("", "SELECT 6 / (3 - id) FROM accounts WHERE id < 5", []));
    await client.session.bind("", "", []);
    const result = await memory.until(client.session.execute("", 0, true));
    assert(result.type === "rows");
    expect(await result.next()).toEqual([[3], [6]]);
    await expect(result.next()).rejects.toMatchObject({ sqlState: "22012" });
  });

  it("fails its transaction with an error", async () => {
    const { client } = await open(ACCOUNTS, "short");
    await client.run("BEGIN");
    expect((await client.run("UPDATE accounts SET balance = -1 WHERE id = 1"))[0]).toMatch(/^23514/);
    expect((await client.run("SELECT name FROM accounts WHERE id = 1"))[0]).toMatch(/^25P02/);
    expect(await client.run("COMMIT")).toEqual(["ROLLBACK"]);
  });
});

describe("the INSERTs of a large script", () => {
  const name = (n: number): string => `ñ東😀; '' ${n}`;
  const rows = Array.from({ length: 400 }, (_, n) => `/* 😀 */ INSERT INTO seeds VALUES (${n}, '${name(n)}', -${n}.5)`);
  const script = (last: string): string =>
    `CREATE TABLE seeds (id int PRIMARY KEY, name text, price numeric); ${rows.join(";\n")}; ${last}`;

  async function run(text: string, path?: ExecutionPath) {
    const memory = new MemoryServer();
    const counts = { synchronous: 0, suspended: 0, fromTemplate: 0 };
    const parser = { parse: async (large: string) => packStatements(large) };
    const client = await memory.connect(memory.newServer(2, { counts, parser }, path));
    const failure = await memory.until(Array.fromAsync(client.session.query(text))).then(
      () => undefined,
      ({ sqlState, message, fields }: SqlError) => ({ sqlState, message, position: fields.position }),
    );
    return { outcome: { failure, rows: await client.run("SELECT * FROM seeds ORDER BY id") }, counts };
  }

  it.each([
    ["INSERT INTO seeds VALUES (400, 'last', -1.5)", undefined],
    ["ALTER TABLE seeds ALTER price TYPE int; INSERT INTO seeds VALUES (400, 'last', -1.5) -- end", undefined],
    ["INSERT INTO seeds VALUES (7, 'twice', -1.5)", "23505"],
    ["ALTER TABLE seeds ALTER name TYPE int USING 1; INSERT INTO seeds VALUES (400, 'text', -1.5)", "22P02"],
    ["DROP TABLE seeds; INSERT INTO seeds VALUES (400, 'gone', -1.5)", "42P01"],
  ])("share a template, with the results and error positions of the general path: %s", async (last, sqlState) => {
    const [short, general] = [await run(script(last)), await run(script(last), "general")];
    expect(short.outcome).toEqual(general.outcome);
    expect(short.outcome.failure?.sqlState).toBe(sqlState);
    expect(short.counts.fromTemplate).toBeGreaterThan(390);
    expect(general.counts.fromTemplate).toBe(0);
  });
});

describe("a cached statement", () => {
  it("has a plan in each session that names it, once one has run it (statement-plan/own-and-shared)", async () => {
    const { memory, server, client } = await open(`${ACCOUNTS}; CREATE SCHEMA b; CREATE TABLE b.accounts (id int)`);
    const [second, third] = [await memory.connect(server), await memory.connect(server)];
    await third.run("SET search_path = b");
    for (const { session } of [client, second, third]) {
      await memory.until(session.prepare("s", "SELECT id FROM accounts WHERE id = $1", []));
      await session.sync();
    }
    const run = async ({ session }: typeof client) => {
      await session.bind("", "s", [7]);
      const result = await memory.until(session.execute("", 0, true));
      return result.type === "rows" && ((await result.next()) ?? []);
    };
    const call = async ({ session }: typeof client) => {
      const result = await session.call({
        name: "s",
        parse: undefined,
        formats: [],
        limits: undefined,
        read: () => [7],
      });
      return result?.type === "rows" ? await result.next() : "no plan";
    };
    expect([await call(second), await run(client), await call(second)]).toEqual(["no plan", [[7]], [[7]]]);
    expect([await call(third), await run(third), await call(second)]).toEqual(["no plan", [], [[7]]]);
  });

  it("resolves names with the search path of each session (statement-plan/same-context)", async () => {
    const { memory, server, client } = await open(`
      CREATE SCHEMA a; CREATE SCHEMA b; CREATE TABLE a.t (v text); CREATE TABLE b.t (v text);
      CREATE SEQUENCE a.s; CREATE SEQUENCE b.s START 50; INSERT INTO a.t VALUES ('a'); INSERT INTO b.t VALUES ('b');
      SET search_path = a`);
    const other = await memory.connect(server);
    await other.run("SET search_path = b");
    const found: string[] = [];
    for (const session of [client, other, client, other])
      found.push(...(await session.run("SELECT v, nextval('s') FROM t")));
    expect(found).toEqual(["a|1", "b|50", "a|2", "b|51"]);
  });

  it("is described with the parameter types that each client has declared", async () => {
    const { memory, client } = await open("SELECT 1");
    const typeWith = async (oids: readonly number[]): Promise<string | undefined> => {
      const { parameterTypes } = await memory.until(client.session.prepare("", "SELECT $1", oids));
      await client.session.bind("", "", [null]);
      await memory.until(client.session.execute("", 0, true));
      await memory.until(client.session.sync());
      return parameterTypes[0]?.name;
    };
    expect([await typeWith([20]), await typeWith([]), await typeWith([20])]).toEqual(["int8", "text", "int8"]);
    expect(await client.rows("SELECT $1")).toBe("42P02 there is no parameter $1 @8");
  });

  it("is evicted unless it is in use", async () => {
    await loadParser();
    const cache = new StatementCache({ textMax: 10, totalTextMax: 16 });
    for (const text of ["SELECT a", "SELECT b", "SELECT c", "SELECT d", "SELECT long"]) {
      for (const statement of parseStatements(text)) cache.add(statement);
      cache.get("SELECT a");
    }
    expect(["a", "b", "c", "d", "long"].filter((name) => cache.get(`SELECT ${name}`))).toEqual(["a", "d"]);
  });
});

describe("a template", () => {
  it("serves only statements with its fixed literals (statement-template/same-meaning)", async () => {
    const { client, counts } = await open(ACCOUNTS);
    const found: string[] = [];
    for (const id of [1, 2, 3])
      for (const factor of [2, 3])
        found.push(...(await client.run(`SELECT id * ${factor} FROM accounts WHERE id = ${id}`)));
    expect(found).toEqual(["2", "3", "4", "6", "6", "9"]);
    expect(counts.fromTemplate).toBe(4);
  });

  it("reads by key outside a transaction without starting one", async () => {
    const { client, counts } = await open(ACCOUNTS);
    const found: unknown[] = [];
    for (const id of ["'1'", "'2'", "'3'", "'4'", "'x'"])
      found.push(await client.rows(`SELECT 12 / (4 - id) FROM accounts WHERE id = ${id}`));
    const invalid = '22P02 invalid input syntax for type integer: "x" @47';
    expect(found).toEqual([[["4"]], [["6"]], [["12"]], "22012 division by zero", invalid]);
    expect(counts.fromTemplate).toBe(3);
  });

  it("leaves errors to the statement (template-plan/own-errors)", async () => {
    const { client } = await open(ACCOUNTS);
    await client.run("INSERT INTO history VALUES ('1', '2')");
    expect(await client.rows("INSERT INTO history VALUES ('100000', 'é')")).toBe(
      '22P02 invalid input syntax for type integer: "é" @39',
    );
    await client.run("DELETE FROM history WHERE id = 1 AND delta = 2");
    await client.run("ALTER TABLE history DROP delta");
    expect(await client.rows("DELETE FROM history WHERE id = 1000 AND delta = 2")).toMatch(/^42703 .* @41$/);
  });

  it("converts its literals again after another node has changed a column's type", async () => {
    const { memory, client } = await open("CREATE TABLE t (v int)", "short");
    await client.run("INSERT INTO t VALUES ('001')");
    await (await memory.connect()).run("ALTER TABLE t ALTER v TYPE text");
    await client.run("BEGIN");
    await client.run("INSERT INTO t VALUES ('007')");
    expect(await client.run("SELECT v FROM t ORDER BY v")).toEqual(["007\n1"]);
  });

  it.each([
    ["SELECT name FROM accounts WHERE id BETWEEN 1 AND 5 ORDER BY id", 1],
    ["SELECT name FROM accounts WHERE balance = 5", 1],
    ["SELECT name FROM accounts WHERE balance > 5", 0],
    ["SELECT name FROM accounts WHERE id > 5 ORDER BY balance LIMIT 1", 0],
    ["SELECT delta FROM history WHERE id = 5", 0],
  ])("%s: template-plan/same-access-path", async (text, hits) => {
    const { client, counts } = await open(`${ACCOUNTS}; CREATE INDEX ON history (delta) WHERE id = 5`, "short");
    await client.run(text);
    expect(counts.fromTemplate).toBe(hits);
  });

  it("gives the results and errors of the general path for searches", async () => {
    const schema = `CREATE TABLE t (a int[], j jsonb, w tsvector, r int4range, s text);
      CREATE INDEX ON t USING gin (a, j, w); INSERT INTO t VALUES ('{1}', '["1"]', '1', '[1,3)', '1')`;
    const [short, general] = [await open(schema, "short"), await open(schema, "general")];
    for (const search of ["a @>", "a <@", "a &&", "j @>", "j ?", "j ?|", "j @@", "w @@", "r @>", "r &&", "s @@"]) {
      for (const operand of ["'{1}'", "'{}'", "'1'", "1", `'["1"]'`, "'[1,2)'"]) {
        const text = `SELECT s FROM t WHERE ${search} ${operand}`;
        expect(await short.client.rows(text), text).toEqual(await general.client.rows(text));
      }
    }
    expect(short.counts.fromTemplate).toBeGreaterThan(20);
  });

  const TYPES = ["smallint", "bigint", "numeric(6,2)", "real", "char(3)", "varchar(4)", "bool", "date", "interval day"];
  const NUMBERS = ["0", "-0", "7", "007", "-7", "32768", "2147483648", "-2147483648", "-9223372036854775807", "1.50"];
  const STRINGS = ["''", "'7'", "' 7 '", "'é''東'", "'abcde'", "'t'", "'2024-02-29'", "'1.005'", "'7'::int", "7 / 0"];

  it.each(process.env["ALTHING_LONG"] === "1" ? [1, 2, 3, 4, 5, 6, 7, 8] : [1])(
    "gives the results and errors of the general path for random literals, seed %i",
    async (seed) => {
      const random = new Prng(seed);
      const schema = TYPES.map((type, i) => `CREATE TABLE t${i} (k ${type} PRIMARY KEY, v ${type})`).join(";");
      const [short, general] = [await open(schema, "short"), await open(schema, "general")];
      const values = [...NUMBERS, ...STRINGS];
      for (let step = 0; step < 120; step++) {
        const [a, b] = [0, 1].map(() => values[random.below(values.length)]);
        const table = `t${random.below(TYPES.length)}`;
        const texts = [
          `INSERT INTO ${table} VALUES (${a}, ${random.below(2) === 0 ? a : b}) RETURNING *`,
          `UPDATE ${table} SET v = ${a} WHERE k >= ${b} RETURNING *`,
          `SELECT * FROM ${table} WHERE k IN (${a}, ${b}) ORDER BY k`,
          `DELETE FROM ${table} WHERE k = ${a} RETURNING *`,
        ];
        const text = texts[random.below(6)] ?? texts[0] ?? "";
        expect(await short.client.rows(text), text).toEqual(await general.client.rows(text));
      }
      expect(short.counts.fromTemplate).toBeGreaterThan(20);
    },
  );
});
