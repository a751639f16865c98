/**
 * The page about SQL (`docs/reference/sql.md`) says what is true of Althing, and its examples are those of PostgreSQL.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { expect, test } from "vitest";
import { featureTables, sqlFeatures, testedFeatures } from "../../../test/sql/features.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { MemoryServer } from "./testing/memory-server.ts";

const features = Object.values(sqlFeatures).flat();

test("each feature works, or is rejected by its name", async () => {
  const session = await new MemoryServer().connect();
  await session.run(featureTables);
  const wrong: string[] = [];
  for (const { name, sql, refused } of features) {
    await session.run("begin");
    const answer = (await session.run(sql)).find((one) => /^(\d[0-9A-Z]{4}|XX000) /.test(one));
    const isNamed = refused === undefined || /not (supported|available)/.test(answer ?? "");
    if (answer?.slice(0, 5) !== refused || !isNamed) wrong.push(`${name}: ${answer}`);
    await session.run("rollback");
  }
  expect(wrong).toEqual([]);
});

test.each(testedFeatures)("$name has the test that the page names", ({ file, title }) => {
  const source = readFileSync(join(import.meta.dirname, "../../..", file), "utf8");
  expect(source.replaceAll(/\btestSeeds\(\s*/g, "test(")).toContain(`test("${title}"`);
});

whenInstalled(postgresBinDirectory !== undefined, "examples of SQL (PostgreSQL 17)", () => {
  test("each example works on PostgreSQL", async () => {
    const { url } = await sharedPostgres();
    const client = new pg.Client({ connectionString: url });
    await client.connect();
    try {
      await client.query("begin");
      await client.query(featureTables);
      const wrong: string[] = [];
      for (const { name, sql } of features) {
        await client.query("savepoint before_example");
        await client.query(sql).catch((error: unknown) => wrong.push(`${name}: ${String(error)}`));
        await client.query("rollback to before_example");
      }
      expect(wrong).toEqual([]);
      await client.query("rollback");
    } finally {
      await client.end();
    }
  });
});
