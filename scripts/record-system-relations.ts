/**
 * Writes the names, OIDs and columns of PostgreSQL 17's system tables and views, and its keywords, to
 * `src/sql/catalog/system-list.ts`.
 * Usage: `node scripts/record-system-relations.ts [URL]`.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { sharedPostgres } from "../src/host/postgres/testing/postgres-server.ts";
import { systemRelation } from "../src/sql/catalog/system-relations.ts";
import { oidToList } from "./lib/listed-oids.ts";

/** A column of a domain has the base type, as in the protocol's row descriptions. */
const query = `
  select c.oid, relname as name, c.relkind::text || ' ' || c.relname || ', ' || string_agg(
      attname || ' ' || regexp_replace(base.typname, '^_(.*)', '\\1[]') || case when attnotnull then '!' else '' end,
      ', ' order by attnum) || ';' as text
  from pg_class c
    join pg_attribute on attrelid = c.oid and attnum > 0
    join pg_type t on t.oid = atttypid
    join pg_type base on base.oid = coalesce(nullif(t.typbasetype, 0), t.oid)
  where relnamespace = $1::regnamespace and relkind in ('r', 'v') and relname !~ '^_'
  group by c.oid, c.relkind, c.relname order by c.oid`;

/** With their categories. The exclamation mark: as a column label, the keyword requires AS. */
const keywords = `select word || ' ' || catcode::text || case when barelabel then ',' else '!,' end as text
  from pg_get_keywords()`;

const wrapped = (text: string): string => text.replace(/(.{180,}?,) /g, "$1\n  ");

if (import.meta.main) {
  const client = new pg.Client({ connectionString: process.argv[2] ?? (await sharedPostgres()).url });
  await client.connect();
  const lists: string[] = [];
  for (const [name, schema] of Object.entries({ pgCatalog: "pg_catalog", informationSchema: "information_schema" })) {
    const { rows } = await client.query<Readonly<{ oid: number; name: string; text: string }>>(query, [schema]);
    const lines = rows.map((it) => wrapped(`${oidToList(it.oid, systemRelation(schema, it.name)?.oid)} ${it.text}`));
    lists.push(`export const ${name}: string = \`\n${lines.join("\n")}\`;\n`);
  }
  const { rows } = await client.query<{ readonly text: string }>(keywords);
  lists.push(`export const keywords: string = \`\n${wrapped(rows.map(({ text }) => text).join(" "))}\`;\n`);
  await client.end();
  const header =
    "/** Written by scripts/record-system-relations.ts from PostgreSQL 17. `system-relations.ts` reads it. */\n";
  writeFileSync(join(import.meta.dirname, "../src/sql/catalog/system-list.ts"), header + lists.join("\n"));
  process.exit(0); // the server exits with this process
}
