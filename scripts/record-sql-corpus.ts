/**
 * Records PostgreSQL's results in the files of `test/sql/`. Add new queries without results, run `node
 * scripts/record-sql-corpus.ts [name …]`, and review the result. The file `pg15-…` is left as it is.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { sharedPostgres } from "../src/host/postgres/testing/postgres-server.ts";
import { formatRow, parseLogicTest } from "../src/sql/query/testing/logic-test.ts";

const folder = join(import.meta.dirname, "../test/sql");

async function record(client: pg.Client, text: string): Promise<string> {
  await client.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public");
  const comments = text.split("\n").filter((line) => line.startsWith("#"));
  const parts: string[] = comments.length === 0 ? [] : [comments.join("\n")];
  for (const { type, sql, ...rest } of parseLogicTest(text)) {
    const isSorted = "isSorted" in rest && rest.isSorted;
    try {
      const { rows, fields } = await client.query<(string | null)[]>({ text: sql, rowMode: "array" });
      const lines = rows.map(formatRow);
      if (isSorted) lines.sort();
      const shape = fields.map(({ dataTypeID }) =>
        [20, 21, 23].includes(dataTypeID) ? "I" : [700, 701, 1700].includes(dataTypeID) ? "R" : "T",
      );
      parts.push(
        type === "statement" && fields.length === 0
          ? `statement ok\n${sql}`
          : [`query ${shape.join("")} ${isSorted ? "rowsort" : "nosort"}`, sql, "----", ...lines].join("\n"),
      );
    } catch (error) {
      if (!(error instanceof pg.DatabaseError)) throw error;
      const position = error.position === undefined ? "" : ` @${error.position}`;
      parts.push(`statement error ${error.code ?? ""} ${error.message}${position}\n${sql}`);
    }
  }
  return `${parts.join("\n\n")}\n`;
}

if (import.meta.main) {
  const wanted = process.argv.slice(2);
  const { url } = await sharedPostgres();
  const client = new pg.Client({ connectionString: url, types: { getTypeParser: () => (value: string) => value } });
  await client.connect();
  await client.query("SET timezone = 'UTC'");
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter(
    (file) => file.endsWith(".slt") && !file.includes("pg15-"),
  );
  for (const name of files.filter((file) => wanted.length === 0 || wanted.some((part) => file.includes(part)))) {
    const path = join(folder, name);
    writeFileSync(path, await record(client, readFileSync(path, "utf8")));
  }
  await client.end();
  process.exit(0); // the server exits with this process
}
