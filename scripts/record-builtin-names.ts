/**
 * Writes the names and OIDs of PostgreSQL 17's built-in objects to `src/sql/catalog/builtin-list.ts`.
 * Usage: `node scripts/record-builtin-names.ts`.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { sharedPostgres } from "../src/host/postgres/testing/postgres-server.ts";
import { type BuiltinKind, builtins } from "../src/sql/catalog/builtin-names.ts";
import { oidToList } from "./lib/listed-oids.ts";

/** Each query returns the OID, the name and any further columns. */
const queries: Readonly<Record<BuiltinKind, string>> = {
  functions: `select oid, proname, array_to_string(proargtypes, ' ') from pg_proc where pronamespace = 11`,
  operators: "select oid, oprname, oprleft || ' ' || oprright from pg_operator",
  types: "select oid, typname, format_type(oid, null) from pg_type where typnamespace = 11 and oid < 10000",
  relations: "select oid, relname from pg_class where relnamespace = 11 and relkind in ('r', 'v')",
  schemas: "select oid, nspname from pg_namespace where nspname in ('pg_catalog', 'pg_toast', 'information_schema')",
  configurations: "select oid, cfgname from pg_ts_config",
  dictionaries: "select oid, dictname from pg_ts_dict",
  collations: "select oid, collname from pg_collation where collname in ('default', 'C', 'POSIX', 'ucs_basic')",
  // Settings have no OID. The ones that are listed here are hidden from pg_settings.
  settings: `select row_number() over (order by name), name from (select lower(name) from pg_settings
    union select unnest('{default_with_oids,seed,ssl_renegotiation_limit}'::text[])) as settings (name) where name !~ '\\.'`,
};

const LINE_CHARACTERS = 200;

function withListedOid(kind: BuiltinKind, [oid, name, ...rest]: readonly unknown[]): readonly unknown[] {
  const isOverloaded = kind === "functions" || kind === "operators";
  const listed = builtins(kind)
    .byName.get(String(name))
    ?.find(({ detail }) => !isOverloaded || detail === rest[0]);
  return [kind === "settings" ? oid : oidToList(Number(oid), listed?.oid), name, ...rest];
}

function linesOf(rows: readonly (readonly unknown[])[]): string {
  const lines = [""];
  for (const row of rows) {
    if ((lines.at(-1) ?? "").length > LINE_CHARACTERS) lines.push("");
    lines.push(`${lines.pop() ?? ""}${row.join(",")};`.replaceAll("`", "\\`"));
  }
  return lines.join("\n");
}

if (import.meta.main) {
  const client = new pg.Client({ connectionString: (await sharedPostgres()).url });
  await client.connect();
  const lists: string[] = [];
  for (const [name, query] of Object.entries(queries) as readonly (readonly [BuiltinKind, string])[]) {
    const { rows } = await client.query<unknown[]>({ text: `${query} order by 1`, rowMode: "array" });
    lists.push(`export const ${name}: string = \`\n${linesOf(rows.map((row) => withListedOid(name, row)))}\`;\n`);
  }
  await client.end();
  const header =
    "/** Written by scripts/record-builtin-names.ts from the catalog of PostgreSQL 17. `builtin-names.ts` reads it. */\n";
  writeFileSync(join(import.meta.dirname, "../src/sql/catalog/builtin-list.ts"), header + lists.join("\n"));
  process.exit(0); // the server exits with this process
}
