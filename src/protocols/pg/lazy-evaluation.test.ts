/**
 * Expressions run for the same rows as in PostgreSQL 17. A probe that counts its calls, or fails for one row, is put
 * into each place of a query, and the consumer stops in each way just before, at and after that row. Guarding
 * conditions are combined with each way to nest a query. `ALTHING_LONG=1` runs more seeds.
 */
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { bind, execute, parse, query, sync } from "./testing/raw-client.ts";
import { ServerPair } from "./testing/server-pair.ts";

const seeds = Array.from({ length: process.env["ALTHING_LONG"] === "1" ? 20 : 1 }, (_, i) => i + 1);

/** PostgreSQL then reads tables in key order and joins row by row, so the rows that it evaluates are defined. */
const rowByRow = Object.fromEntries(
  ["seqscan", "bitmapscan", "hashjoin", "mergejoin", "material", "memoize", "sort"].map((step) => [
    `enable_${step}`,
    "off",
  ]),
);

const tables = `
  CREATE SEQUENCE calls;
  CREATE TABLE t (id int PRIMARY KEY);
  CREATE TABLE u (id int PRIMARY KEY, twin int, name text);
  INSERT INTO t SELECT generate_series(1, 520);
  INSERT INTO u SELECT id, id, 'é' || id FROM t`;

/** `?` is a positive integer computed from `t.id`. Each query returns its rows in the order of `t.id`. */
const places = [
  "SELECT ? FROM t ORDER BY id",
  "SELECT id FROM t WHERE ? > 0 ORDER BY id",
  "SELECT id FROM t WHERE id <> 2 AND ? > 0 ORDER BY id",
  "SELECT id FROM t WHERE id < 3 OR ? > 0 ORDER BY id",
  "SELECT CASE WHEN id % 3 > 0 THEN ? END FROM t ORDER BY id",
  "SELECT coalesce(nullif(id % 2, 0), ?) FROM t ORDER BY id",
  "SELECT nullif(?, 2) FROM t ORDER BY id",
  "SELECT (SELECT ? FROM u WHERE u.id = t.id) FROM t ORDER BY id",
  "SELECT id FROM t WHERE EXISTS (SELECT FROM u WHERE u.id = t.id AND ? > 0 OFFSET 0) ORDER BY id",
  "SELECT ? FROM t JOIN u USING (id) ORDER BY t.id",
  "SELECT ? FROM t LEFT JOIN u ON u.twin = t.id ORDER BY t.id",
  "SELECT name FROM t LEFT JOIN u ON u.id = t.id AND ? + u.twin > 0 ORDER BY t.id",
  "SELECT s.* FROM t, LATERAL (SELECT ? + t.id OFFSET 0) s ORDER BY t.id",
  "SELECT s.*, name FROM (SELECT id, ? FROM t ORDER BY id OFFSET 0) s LEFT JOIN u USING (id)",
  "SELECT s.*, name FROM (SELECT id, ? FROM t ORDER BY id OFFSET 0) s LEFT JOIN u ON u.twin = s.id",
  "SELECT s.*, name FROM (SELECT id, ? FROM t ORDER BY id OFFSET 0) s LEFT JOIN u ON u.id < 3 AND u.id <= s.id",
  "SELECT * FROM (SELECT id, ? FROM t ORDER BY id OFFSET 0) s WHERE id % 3 > 0",
  "SELECT unnest(ARRAY[id, ?]) FROM (SELECT id FROM t ORDER BY id) t",
  "SELECT ? FROM generate_series(1, 520) t(id)",
  "SELECT id FROM generate_series(1, 520) t(id) WHERE ? > 0",
  "SELECT 0 UNION ALL (SELECT ? FROM t ORDER BY id)",
  "SELECT * FROM (WITH c AS MATERIALIZED (SELECT ? FROM t ORDER BY id) SELECT * FROM c) s",
  "SELECT * FROM (WITH RECURSIVE t(id, n) AS (SELECT 1, 0::int8 UNION ALL SELECT id + 1, ? FROM t WHERE id < 520) TABLE t) s",
];

const consumers: readonly ((sql: string, rows: number) => readonly Uint8Array[])[] = [
  (sql, rows) => [query(`${sql} LIMIT ${rows}`)],
  (sql, rows) => [query(`${sql} LIMIT ${Math.min(rows, 1)} OFFSET ${Math.max(0, rows - 1)}`)],
  (sql, rows) => [query(`SELECT * FROM (${sql} LIMIT (SELECT ${rows})) s`)],
  (sql, rows) => [
    query(`SELECT EXISTS (${sql} OFFSET ${Math.max(0, rows - 1)} ROWS FETCH FIRST 9 ROWS ONLY) WHERE ${rows} > 1`),
  ],
  (sql, rows) => [query(`BEGIN; DECLARE c NO SCROLL CURSOR FOR ${sql}; ${rows === 0 ? "" : `FETCH ${rows} c`}`)],
  (sql, rows) => [parse(sql), bind(), execute("", 1), ...(rows > 1 ? [execute("", rows - 1)] : []), sync],
];

/** Each has the columns `id` and `n`, and computes `n` without an error only because of its guard. */
const guarded = [
  "SELECT id, val::int AS n FROM raw WHERE kind = 'número'",
  "SELECT id, val::int AS n FROM raw WHERE val ~ '^[0-9]+$'",
  "SELECT id, val::int AS n FROM raw WHERE kind = current_setting('app.kind')",
  "SELECT id, 60 / d AS n FROM raw WHERE d <> 0",
  "SELECT id, 60 / d AS n FROM raw WHERE abs(d) > 0",
  "SELECT id, 60 / d AS n FROM (SELECT * FROM raw WHERE d <> 0) r WHERE 6 / d > 0",
  "SELECT raw.id, 60 / (d + pad) AS n FROM raw JOIN valid ON raw.id >= valid.id AND d + pad <> 0",
  "SELECT id, 60 / d AS n FROM (SELECT id, d FROM raw EXCEPT SELECT id, 0 FROM raw) r",
  "SELECT id, 60 / max(d) AS n FROM raw GROUP BY id HAVING max(d) <> 0",
  "SELECT d AS id, sum((SELECT 60 / d)) FILTER (WHERE d <> 0) AS n FROM raw GROUP BY d",
];
const readers = [
  "SELECT id, n FROM ? s WHERE n > 2",
  "SELECT id, n FROM ? s WHERE n > 2 AND id > 1",
  "SELECT id, n FROM (SELECT * FROM ? s WHERE n < 70) o WHERE n IN (3, 12, 30)",
  "SELECT s.id, n FROM valid JOIN ? s ON s.n > valid.pad + 2 AND s.id = valid.id",
  "SELECT valid.id, n FROM valid LEFT JOIN ? s ON s.n > 2 AND s.id = valid.id",
  "SELECT id, pad FROM valid WHERE EXISTS (SELECT FROM ? s WHERE n > 2 AND s.id = valid.id)",
  "SELECT id, n FROM (SELECT * FROM ? s UNION ALL SELECT 0, 0) o WHERE n > 2",
  "SELECT n, count(*) FROM ? s GROUP BY n HAVING n > 2",
];
/** Here the outer query has the guard. */
const unguarded = "SELECT id, kind, val::int AS n FROM raw";
const guardingReaders = [
  "SELECT id, n FROM ? s WHERE kind = 'número' AND n > 2",
  "SELECT id, n FROM ? s WHERE n > 2 AND kind = 'número'",
  "SELECT id, n FROM (SELECT * FROM ? s WHERE n > 2) o WHERE kind = 'número'",
  "SELECT id, CASE WHEN kind = 'número' THEN n END FROM ? s",
  "SELECT id, n FROM ? s JOIN valid USING (id)",
  "SELECT id, n FROM valid LEFT JOIN ? s USING (id)",
  "SELECT s.id, n FROM valid FULL JOIN ? s ON s.id = valid.pad + 1 WHERE pad = 0 OR kind = 'número'",
  "SELECT id, n FROM ? s WHERE id IN (SELECT id + pad FROM valid)",
  "SELECT id, sum(n) OVER (ORDER BY id) FROM ? s JOIN valid USING (id)",
  "SELECT count(*), sum(n) FILTER (WHERE kind = 'número') FROM ? s",
];

whenInstalled(postgresBinDirectory !== undefined, "side effects and guards (PostgreSQL 17)", () => {
  test.each(seeds)("a consumer that stops early causes no further side effect or error, seed %i", async (seed) => {
    const random = new Prng(seed);
    await using pair = await ServerPair.open({ ...rowByRow, jit: "off" });
    await pair.prepare(tables);
    const seen = { errors: 0, results: 0 };
    for (const place of places) {
      for (const [number, consumer] of consumers.entries()) {
        // Pages of a scan end after 8 and 128 rows, and batches after 500.
        const row = random.chance(0.85) ? random.between(2, 10) : random.pick([128, 129, 500, 501]);
        const failing = `abs(1000 / (t.id - ${row}))`;
        const counting = "nextval('calls')";
        const cases = [
          [counting, random.pick([0, 1, row])],
          [failing, row - 1],
          [failing, row],
        ] as const;
        for (const [probe, rows] of cases) {
          const sql = place.replace("?", probe);
          const what = `consumer ${number} takes ${rows} rows of ${sql}`;
          const { althing, postgres } = await pair.send(...consumer(sql, rows));
          expect.soft(althing, what).toBe(postgres);
          seen[postgres.startsWith("ERROR") ? "errors" : "results"]++;
          const calls = await pair.send(query("ROLLBACK; SELECT nextval('calls'); SELECT setval('calls', 1, false)"));
          expect.soft(calls.althing, `calls when ${what}`).toBe(calls.postgres);
        }
      }
    }
    expect(Math.min(seen.errors, seen.results)).toBeGreaterThan(places.length);
  });

  test("EXISTS evaluates a select list, ORDER BY and GROUP BY only where PostgreSQL does", async () => {
    await using pair = await ServerPair.open({ ...rowByRow, jit: "off" });
    await pair.prepare(tables);
    const from = "FROM u WHERE u.id = t.id";
    const endings = ["", "LIMIT 1", "LIMIT 0", "LIMIT -1", "LIMIT NULL", "LIMIT (SELECT 1)", "OFFSET 0", "FOR UPDATE"];
    const queries = [
      ...[...endings, "ORDER BY 1", "GROUP BY 1", "GROUP BY (), ()", "HAVING true"].map((end) => `? ${from} ${end}`),
      ...["DISTINCT ?", "max(?)", "?, rank() OVER ()", "generate_series(1, 0)"].map((list) => `${list} ${from}`),
      "?",
      "? WHERE t.id > 1",
      `1 ${from} ORDER BY ?`,
      `?, misspelt ${from}`,
      `? FROM (SELECT ${from} LIMIT 0) s`,
    ];
    for (const inner of queries) {
      const exists = `EXISTS (SELECT ${inner.replace("?", "nextval('calls')")})`;
      for (const sql of [`SELECT ${exists} FROM t WHERE id = 2`, `SELECT id FROM t WHERE id = 2 AND NOT ${exists}`]) {
        for (const text of [sql, "SELECT nextval('calls'); SELECT setval('calls', 1, false)"]) {
          const { althing, postgres } = await pair.send(query(text));
          expect.soft(althing, sql).toBe(postgres);
        }
      }
    }
  });

  test("a change evaluates its source, its defaults and RETURNING for one row before the next", async () => {
    await using pair = await ServerPair.open({ ...rowByRow, jit: "off" });
    await pair.prepare(`
      CREATE SEQUENCE s; SELECT nextval('s');
      CREATE TABLE plain (a int8, id int8 DEFAULT nextval('s') PRIMARY KEY, b int8);
      CREATE TABLE reading (a int8 DEFAULT lastval(), id int8 DEFAULT nextval('s') PRIMARY KEY, b int8 DEFAULT currval('s'));
      CREATE FUNCTION latest() RETURNS int8 LANGUAGE plpgsql AS 'BEGIN RETURN lastval(); END';
      CREATE TABLE calling (a int8, id int8 DEFAULT nextval('s') PRIMARY KEY, b int8 DEFAULT latest());
      CREATE TABLE firing (LIKE plain INCLUDING ALL);
      CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.b := lastval(); RETURN NEW; END';
      CREATE TRIGGER fill BEFORE INSERT ON firing FOR EACH ROW EXECUTE FUNCTION fill();
      CREATE FUNCTION total(name text) RETURNS int8 LANGUAGE plpgsql
        AS 'DECLARE n int8; BEGIN EXECUTE ''SELECT sum(id) FROM '' || name INTO n; RETURN n; END';
      CREATE VIEW small AS SELECT * FROM plain WHERE total('plain') < 20 WITH CHECK OPTION`);
    const inserts = [
      "(a) VALUES (1), (2), (3)",
      "(id) VALUES (nextval('s')), (nextval('s')), (DEFAULT)",
      "(id) SELECT nextval('s') FROM generate_series(1, 3)",
      "(a) SELECT currval('s') FROM generate_series(1, 3)",
      "(b) SELECT (SELECT lastval() + i) FROM generate_series(1, 3) i",
      "(b) VALUES (lastval()), (lastval())",
      "(b) VALUES (DEFAULT)",
      "(b, a) VALUES (currval('s'), currval('s'))",
      "(b, id) VALUES (lastval(), nextval('s'))",
      "VALUES (lastval(), DEFAULT, (SELECT max(i) FROM generate_series(1, 2) i) + lastval())",
      "(b) VALUES (latest())",
    ];
    const changes = [
      ...inserts.flatMap((it) => [`INSERT INTO ? ${it}`, `INSERT INTO ? ${it} ON CONFLICT (id) DO UPDATE SET a = 0`]),
      "INSERT INTO ? (id) VALUES (-1), (-2), (-3); UPDATE ? SET a = nextval('s') WHERE id < 0",
    ];
    const statements = ["plain", "reading", "calling", "firing"].flatMap((table) =>
      changes.flatMap((change) =>
        ["", "RETURNING id, lastval()", "RETURNING latest()", "RETURNING total('?')"].map((returning) =>
          `${change} ${returning}; SELECT * FROM ? ORDER BY id`.replaceAll("?", table),
        ),
      ),
    );
    const others = [
      "INSERT INTO small (id) VALUES (30), (-20)",
      `INSERT INTO plain (id) VALUES (-3), (-2), (-1); WITH c AS (SELECT i, nextval('s') n FROM generate_series(-3, -1) i)
        UPDATE plain SET a = n FROM c WHERE i = id RETURNING a, currval('s')`,
      "WITH z AS (SELECT 1) INSERT INTO plain (b) VALUES (currval('s')) RETURNING *",
      `INSERT INTO plain (a) VALUES (1), (2); ALTER TABLE plain ADD n serial, ADD m int DEFAULT nextval('plain_n_seq');
        TABLE plain ORDER BY id`,
      // A rename must still resolve stored literals by their old names.
      `INSERT INTO plain (a) VALUES (1);
        CREATE VIEW shadow AS WITH plain AS (TABLE plain) SELECT a, pg_table_size('plain') >= 0 AS r FROM plain;
        ALTER TABLE plain RENAME TO renamed; CREATE TABLE plain (a int8); TABLE shadow`,
      `WITH x AS MATERIALIZED (SELECT 7 n), i AS (INSERT INTO plain (b) VALUES (latest() + (TABLE x)) RETURNING *)
        SELECT * FROM i, x`,
      `WITH p AS (INSERT INTO plain (a) VALUES (1) RETURNING id),
        c AS (INSERT INTO plain (a, b) VALUES ((TABLE p), lastval()) RETURNING *) SELECT * FROM p, c`,
      "WITH x AS MATERIALIZED (SELECT 1), i AS (INSERT INTO plain (b) VALUES ((TABLE x) + lastval())) SELECT; TABLE plain",
      "CREATE TABLE own (id serial, no text DEFAULT 'n' || currval('own_id_seq')); INSERT INTO own DEFAULT VALUES RETURNING *",
      `ALTER TABLE plain ADD n int GENERATED ALWAYS AS IDENTITY, ADD m int DEFAULT nextval('plain_n_seq');
        INSERT INTO plain (n, b) OVERRIDING USER VALUE VALUES (lastval(), lastval()) RETURNING *`,
    ];
    for (const sql of [...statements, ...others]) {
      const { althing, postgres } = await pair.send(query(`SELECT setval('s', 1); BEGIN; ${sql}`));
      await pair.prepare("ROLLBACK");
      expect.soft(postgres.includes("ERROR"), `${sql}: ${postgres}`).toBe(sql.includes("small"));
      expect.soft(althing, sql).toBe(postgres);
    }
  });

  test("a guarding condition protects the expressions of views, sub-queries and CTEs", async () => {
    await using pair = await ServerPair.open();
    await pair.prepare(`
    SET app.kind = 'número';
    CREATE TABLE raw (id int PRIMARY KEY, kind text, val text, d int);
    CREATE TABLE valid (id int PRIMARY KEY, pad int);
    INSERT INTO raw VALUES (1, 'número', '12', 2), (2, 'word', 'zwölf', 0), (3, 'número', '3', 5), (4, NULL, '', 0);
    INSERT INTO valid VALUES (1, 0), (3, 0), (5, 0)`);
    const cases = [...guarded.map((inner) => [inner, readers] as const), [unguarded, guardingReaders] as const];
    for (const [number, [inner, outers]] of cases.entries()) {
      await pair.prepare(`CREATE VIEW v${number} AS ${inner}`);
      for (const outer of outers) {
        const forms = [outer.replace("?", `v${number}`), outer.replace("?", () => `(${inner})`)];
        for (const sql of [...forms, `WITH c AS (${inner}) ${outer.replace("?", "c")}`]) {
          const { althing, postgres } = await pair.send(query(`${sql} ORDER BY 1, 2`));
          expect.soft(postgres, `${sql}, over ${inner}`).not.toMatch(/^ERROR/);
          expect.soft(althing, `${sql}, over ${inner}`).toBe(postgres);
        }
      }
    }
  });
});
