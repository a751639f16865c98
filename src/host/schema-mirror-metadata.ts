/** The schema mirror's metadata other than the schema: the cluster's users, and the sizes and statistics of tables. */
import type { PGlite } from "@electric-sql/pglite";
import type { MirrorStatistics } from "../sql/contract/schema-mirror.ts";

/** Only `pg_toast` hides functions from `\dn`, `\df` and `pg_dump`. Catalog queries redirect their calls there. */
const sizeFunctions = `
  CREATE FUNCTION pg_toast.pg_relation_size(regclass, text DEFAULT 'main') RETURNS int8 STRICT LANGUAGE sql AS $$
    SELECT CASE WHEN c.oid < 16384 THEN pg_catalog.pg_relation_size($1, $2) WHEN $2 <> 'main' OR relkind NOT IN ('r', 'i') THEN 0
      WHEN known ? name THEN (known ->> name)::int8
      ELSE 1 + 0 * length(set_config('althing.missing', current_setting('althing.missing') || ',' || to_json(name)::text, true)) END
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace,
      LATERAL (SELECT jsonb_build_array(nspname, relname)::text, current_setting('althing.sizes')::jsonb) AS it (name, known)
    WHERE c.oid = $1 $$;
  CREATE FUNCTION pg_toast.pg_table_size(regclass) RETURNS int8 STRICT RETURN pg_toast.pg_relation_size($1);
  CREATE FUNCTION pg_toast.pg_indexes_size(regclass) RETURNS int8 STRICT
    RETURN (SELECT coalesce(sum(pg_toast.pg_relation_size(indexrelid)), 0) FROM pg_index WHERE indrelid = $1);
  CREATE FUNCTION pg_toast.pg_total_relation_size(regclass) RETURNS int8 STRICT
    RETURN pg_toast.pg_relation_size($1) + pg_toast.pg_indexes_size($1);
  CREATE FUNCTION pg_toast.pg_database_size(name) RETURNS int8 STRICT
    RETURN CASE WHEN $1 = current_database() THEN (SELECT coalesce(sum(pg_toast.pg_relation_size(oid)), 0) FROM pg_class WHERE oid >= 16384) END;
  CREATE FUNCTION pg_toast.pg_database_size(oid) RETURNS int8 STRICT
    RETURN (SELECT pg_toast.pg_database_size(datname) FROM pg_database WHERE oid = $1);`;

/**
 * The mirror serves all databases, and runs queries as a superuser. Its data files and WAL retain the schemas that it
 * has loaded before, so no query may read files. Rejecting these names would not suffice: `query_to_xml` executes text.
 */
const dropFileFunctions = `DELETE FROM pg_catalog.pg_proc
  WHERE proname ~ '^(pg_read_(binary_)?file(_old)?|lo_import|lo_export)$'`;

/** Call once. PostgreSQL's bootstrap user is not one of ours, and gets a name that user lists omit. */
export async function prepareMetadata(pg: PGlite): Promise<void> {
  await pg.exec(sizeFunctions);
  await pg.exec(dropFileFunctions);
  await pg.exec("UPDATE pg_catalog.pg_authid SET rolname = 'pg_system', rolcanlogin = false WHERE oid = 10");
}

/** The functions that `pg_stat_all_tables` calls, and their replacements over a `MirrorStatistics` named `s`. */
const statisticsColumns = {
  live_tuples: "greatest(0, coalesce((s ->> 'rowCount')::int8, 0) + (s ->> 'grown')::int8)",
  mod_since_analyze: "coalesce((s ->> 'changed')::int8, 0)",
  last_analyze_time: "to_timestamp((s #>> '{manual,lastAtMs}')::float8 / 1000)",
  last_autoanalyze_time: "to_timestamp((s #>> '{automatic,lastAtMs}')::float8 / 1000)",
  analyze_count: "coalesce((s #>> '{manual,count}')::int8, 0)",
  autoanalyze_count: "coalesce((s #>> '{automatic,count}')::int8, 0)",
};

/** Each table has a setting with its statistics, because a system view cannot read a table of ours. */
async function replaceStatisticsView(pg: PGlite): Promise<void> {
  const { rows } = await pg.query<{ readonly text: string }>(
    "SELECT pg_get_viewdef('pg_catalog.pg_stat_all_tables') AS text",
  );
  const source = "(SELECT nullif(current_setting('althing.table_' || c.oid, true), '')::jsonb) AS it (s)";
  const text = Object.entries(statisticsColumns).reduce(
    (view, [name, value]) => view.replace(`pg_stat_get_${name}(c.oid)`, () => `(SELECT ${value} FROM ${source})`),
    rows[0]?.text ?? "",
  );
  await pg.exec(`SET allow_system_table_mods = on; CREATE OR REPLACE VIEW pg_catalog.pg_stat_all_tables AS ${text}
    RESET allow_system_table_mods`);
}

let hasStatisticsView = false;

/** Call before the transaction of a query. `reltuples` is −1 before the first ANALYZE. */
export async function setStatistics(pg: PGlite, statistics: readonly MirrorStatistics[]): Promise<void> {
  if (!hasStatisticsView) await replaceStatisticsView(pg);
  hasStatisticsView = true;
  await pg.query(
    `WITH known AS MATERIALIZED (
       SELECT c.oid, coalesce((s ->> 'rowCount')::float4, -1) AS count, set_config('althing.table_' || c.oid, coalesce(s::text, ''), false)
       FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
         LEFT JOIN jsonb_array_elements($1::text::jsonb) s ON s ->> 'schema' = nspname::text AND s ->> 'table' = relname::text
       WHERE c.oid >= 16384 AND relkind = 'r'),
     updated AS (UPDATE pg_catalog.pg_class c SET reltuples = count FROM known WHERE c.oid = known.oid AND reltuples <> count)
     SELECT count(*) FROM known`,
    [JSON.stringify(statistics)],
  );
}

/** Call before the tables are dropped. Otherwise a query of another database could read their settings. */
export async function clearStatistics(pg: PGlite): Promise<void> {
  if (!hasStatisticsView) return;
  await pg.exec(`SELECT pg_catalog.set_config('althing.table_' || oid, '', false) FROM pg_catalog.pg_class
    WHERE oid >= 16384 AND relkind = 'r'`);
}

/** Call in the transaction of a query. */
export async function setSizes(pg: PGlite, sizes: Readonly<Record<string, number>>): Promise<void> {
  await pg.query("SELECT set_config('althing.sizes', $1, true), set_config('althing.missing', '', true)", [
    JSON.stringify(sizes),
  ]);
}

/** Call after the query. Returns the sizes that it needed and was not given. */
export async function missingSizes(pg: PGlite): Promise<readonly string[]> {
  const { rows } = await pg.query<{ readonly list: string }>("SELECT current_setting('althing.missing') AS list");
  return [...new Set(JSON.parse(`[${rows[0]?.list.slice(1) ?? ""}]`) as readonly string[])];
}

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

async function rolesOf(pg: PGlite): Promise<readonly string[]> {
  const { rows } = await pg.query<{ readonly name: string }>(
    "SELECT rolname AS name FROM pg_catalog.pg_roles WHERE oid >= 16384 AND rolname <> 'althing'",
  );
  return rows.map(({ name }) => name);
}

/** Every client has full permissions, so all roles are superusers. Invalid names such as `public` are omitted. */
export async function addRoles(pg: PGlite, roles: readonly string[]): Promise<void> {
  const known = new Set(["althing", ...(await rolesOf(pg))]);
  for (const name of roles.filter((role) => !known.has(role)))
    await pg.exec(`CREATE ROLE ${quoted(name)} SUPERUSER LOGIN CREATEDB`).catch(() => undefined);
}

/** Call when the roles no longer own anything. */
export async function dropOtherRoles(pg: PGlite, roles: readonly string[]): Promise<void> {
  const required = new Set(roles);
  for (const name of await rolesOf(pg)) {
    if (!required.has(name)) await pg.exec(`DROP ROLE ${quoted(name)}`).catch(() => undefined);
  }
}
