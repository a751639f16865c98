/** Row locks are taken only for the rows that a query uses, and stored row values stay readable. */
import { expect, test } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

const claim = "SELECT id FROM job ORDER BY id FOR UPDATE SKIP LOCKED";

test.each([
  [`${claim} LIMIT 2`, 2],
  [`${claim} LIMIT 1 OFFSET 2`, 3],
  [`${claim} LIMIT (SELECT 2)`, 2],
  ["SELECT id FROM job ORDER BY id FETCH FIRST 2 ROWS WITH TIES FOR UPDATE", 3], // the third shows that there is no tie
  [`SELECT * FROM (${claim}) s WHERE id % 2 = 0 LIMIT 1`, 1], // the condition applies before the lock
  [`WITH c AS (${claim}) SELECT * FROM c WHERE id % 2 = 0 LIMIT 1`, 2],
  [`SELECT * FROM (${claim}) s LEFT JOIN job other ON other.id = s.id + 1 LIMIT 2`, 2],
  [`WITH c AS (${claim}) SELECT * FROM c LIMIT 2`, 2],
  [`WITH c AS (${claim}) (SELECT * FROM c LIMIT 1) UNION ALL (SELECT * FROM c LIMIT 3)`, 3],
  [`WITH c AS (${claim}) (SELECT * FROM c LIMIT 3) UNION ALL (SELECT * FROM c LIMIT 1)`, 3],
  [`SELECT EXISTS (${claim})`, 1],
  ["SELECT (SELECT id FROM job WHERE id = g FOR UPDATE) FROM generate_series(1, 9) g LIMIT 2", 2],
  ["SELECT * FROM generate_series(1, 9) g, LATERAL (SELECT FROM job WHERE id = g FOR UPDATE) s LIMIT 2", 2],
  [claim, 9],
])("%s locks %i rows", async (sql, count) => {
  const server = new MemoryServer();
  const [worker, other] = [await server.connect(), await server.connect()];
  await worker.run("CREATE TABLE job (id int PRIMARY KEY); INSERT INTO job SELECT generate_series(1, 9)");
  await worker.run(`BEGIN; ${sql}`);
  expect(await other.run(`SELECT 9 - count(*) FROM (${claim}) s`)).toEqual([String(count)]);
});

test.each(["DROP a", "ALTER a TYPE text", "ADD c int DEFAULT 1", "ADD c serial"])(
  "ALTER TABLE … %s fails while another table stores the row type",
  async (change) => {
    const session = await new MemoryServer().connect();
    await session.run(`CREATE TABLE part (a int, b text); CREATE TABLE whole (parts part[]);
      INSERT INTO whole VALUES (ARRAY[ROW(1, 'é')::part])`);
    expect(await session.run(`ALTER TABLE part ${change}`)).toEqual([expect.stringMatching(/^0A000 .*row type/)]);
    expect(await session.run("SELECT to_json(parts) FROM whole")).toEqual(['[{"a":1,"b":"é"}]']);
  },
);
