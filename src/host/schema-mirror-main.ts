/**
 * The process of the schema mirror: PostgreSQL as WebAssembly, with our schema and without rows. `schema-mirror.ts`
 * starts it.
 *
 * Creating PostgreSQL's own catalog takes seconds. So the package ships a copy of it (`scripts/lib/postgres-copy.ts`),
 * with which the process starts five times as fast.
 */
import { readdir, readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { zstdDecompress } from "node:zlib";
import type { PGlite } from "@electric-sql/pglite";
import type { MirrorReply, MirrorRequest } from "./schema-mirror.ts";
import {
  addRoles,
  clearStatistics,
  dropOtherRoles,
  missingSizes,
  prepareMetadata,
  setSizes,
  setStatistics,
} from "./schema-mirror-metadata.ts";

let database: Promise<PGlite> | undefined;

async function open(): Promise<PGlite> {
  const { PGlite: Database } = await import("@electric-sql/pglite").catch(() => {
    throw Object.assign(new Error("the catalog cannot be queried: the package @electric-sql/pglite is not installed"), {
      code: "0A000",
      hint: "Install it in the same project as althing: npm install @electric-sql/pglite@0.5.17",
    });
  });
  const pg = (await loadCopy(Database)) ?? (await createEmpty(Database));
  await pg.exec("ALTER ROLE althing LOGIN CREATEDB CREATEROLE REPLICATION BYPASSRLS");
  await pg.exec("SET SESSION AUTHORIZATION althing");
  await prepareMetadata(pg);
  return pg;
}

async function createEmpty(Database: typeof PGlite): Promise<PGlite> {
  const pg = await Database.create();
  await pg.exec("CREATE ROLE althing SUPERUSER");
  return pg;
}

/** undefined: there is no copy in the package's `dist`, or another version of PostgreSQL created it. */
async function loadCopy(Database: typeof PGlite): Promise<PGlite | undefined> {
  const directory = new URL("../../dist/", import.meta.url); // the same from the sources, the modules and the bundle
  try {
    const name = (await readdir(directory)).find((file) => /^postgres-.*\.tar\.zst$/.test(file));
    if (name === undefined) return undefined;
    const copy = await promisify(zstdDecompress)(await readFile(new URL(name, directory)));
    return await Database.create({ loadDataDir: new Blob([copy]) });
  } catch {
    return undefined;
  }
}

/** Everything that users create is in schemas, so nothing of the previous schema is left. */
const dropAllSchemas = `DO $$ DECLARE name text; BEGIN
  FOR name IN SELECT nspname FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' LOOP
    EXECUTE format('DROP SCHEMA %I CASCADE', name);
  END LOOP;
END $$; CREATE SCHEMA public AUTHORIZATION pg_database_owner; COMMENT ON SCHEMA public IS 'standard public schema'; GRANT USAGE ON SCHEMA public TO PUBLIC;`;

/**
 * The server reports PostgreSQL 15 to clients, and the mirror is a later version. There NOT NULL has rows in
 * `pg_constraint`, and a column without a statistics target has null instead of -1. `pg_dump` would also write out the
 * options of columns, which are the mirror's own.
 */
const asInVersion15 = `
  WITH deleted AS (DELETE FROM pg_catalog.pg_constraint WHERE contype = 'n' AND conrelid >= 16384 RETURNING oid)
  DELETE FROM pg_catalog.pg_depend WHERE classid = 'pg_catalog.pg_constraint'::regclass AND objid IN (SELECT oid FROM deleted);
  UPDATE pg_catalog.pg_attribute SET attstattarget = coalesce(attstattarget, -1), attoptions = NULL WHERE attrelid >= 16384 AND attnum > 0;`;

/** As last given to `nameDatabases`. */
let databaseNames = "";

/** The mirror's one database gets the first name. The others are only rows in `pg_database`, with unused OIDs. */
async function nameDatabases(pg: PGlite, [own, ...others]: readonly string[]): Promise<void> {
  await pg.exec("DELETE FROM pg_catalog.pg_database WHERE oid > 4000000000");
  await pg.query(
    "UPDATE pg_catalog.pg_database SET datname = $1, datdba = 'althing'::regrole WHERE datname = current_database()",
    [own],
  );
  await pg.query(
    `INSERT INTO pg_catalog.pg_database
     SELECT (jsonb_populate_record(d, jsonb_build_object('oid', 4000000000 + n, 'datname', name))).*
     FROM pg_catalog.pg_database d, jsonb_array_elements_text($1::text::jsonb) WITH ORDINALITY AS others (name, n)
     WHERE datname = current_database() AND name NOT IN (SELECT datname FROM pg_catalog.pg_database)`,
    [JSON.stringify(others)],
  );
}

/** Values stay in PostgreSQL's text format. */
const asText = (text: string): string => text;
const allAsText = (known: object): Readonly<Record<string, typeof asText>> =>
  Object.fromEntries(Object.keys(known).map((oid) => [oid, asText]));

/** More would not fit in the node's process alongside everything else. */
const ROWS_MAX = 100_000;
const CHARACTERS_MAX = 32 * 1024 * 1024;

function checkSize(rows: readonly (readonly (string | null)[])[]): void {
  let characters = 0;
  for (const row of rows) for (const value of row) characters += value?.length ?? 0;
  if (rows.length <= ROWS_MAX && characters <= CHARACTERS_MAX) return;
  const message = `a catalog query returns at most ${ROWS_MAX} rows, of ${CHARACTERS_MAX} characters`;
  throw Object.assign(new Error(message), { code: "54000", hint: "Use LIMIT, or fewer columns." });
}

/** Some statements may depend on objects that later ones create: a view was replaced, and reads a newer one. */
async function create(pg: PGlite, statements: readonly string[]): Promise<void> {
  let left = statements;
  while (left.length > 0) {
    const failed: string[] = [];
    let reason: unknown;
    for (const statement of left) {
      await pg.exec(statement).catch((error: unknown) => {
        failed.push(statement);
        reason = error;
      });
    }
    if (failed.length === left.length) throw reason;
    left = failed;
  }
}

/** As last given to `addRoles`. */
let roleNames = "";

async function result(request: MirrorRequest): Promise<unknown> {
  const { statements, databases, roles, sizes, searchPath, text, parameters } = request;
  database ??= open();
  const pg = await database;
  const hasOtherRoles = JSON.stringify(roles) !== roleNames;
  if (hasOtherRoles) {
    roleNames = "";
    await addRoles(pg, roles);
  }
  if (statements !== undefined) {
    await clearStatistics(pg);
    await pg.exec([dropAllSchemas, ...statements.map((statement) => `${statement};`)].join("\n")).catch(async () => {
      await pg.exec(dropAllSchemas);
      await create(pg, statements);
    });
    await pg.exec(asInVersion15);
  }
  if (hasOtherRoles) await dropOtherRoles(pg, roles);
  roleNames = JSON.stringify(roles);
  if (JSON.stringify(databases) !== databaseNames) {
    databaseNames = "";
    await nameDatabases(pg, databases);
    databaseNames = JSON.stringify(databases);
  }
  if (request.statistics !== undefined) await setStatistics(pg, request.statistics);
  await pg.query("SELECT set_config('search_path', $1, false)", [searchPath]);
  if (parameters === undefined) {
    const { queryParams, resultFields } = await pg.describeQuery(text);
    return {
      parameterTypes: queryParams.map(({ dataTypeID }) => dataTypeID),
      columns: resultFields.map(({ name, dataTypeID }) => ({ name, typeOid: dataTypeID })),
    };
  }
  await pg.exec("BEGIN READ ONLY");
  try {
    await setSizes(pg, sizes);
    await new Promise((sent) => void process.send?.({ isStarted: true } satisfies MirrorReply, undefined, {}, sent));
    const { fields, rows } = await pg.query<(string | null)[]>(text, [...parameters], {
      rowMode: "array",
      parsers: allAsText(pg.parsers),
      serializers: allAsText(pg.serializers),
    });
    checkSize(rows);
    const columns = fields.map(({ name, dataTypeID }) => ({ name, typeOid: dataTypeID }));
    return { columns, rows, missingSizes: await missingSizes(pg) };
  } finally {
    await pg.exec("ROLLBACK");
  }
}

process.on("message", (message) => {
  const request = message as MirrorRequest; // from the parent process, which sends one at a time
  const reply = (it: MirrorReply): void => void process.send?.(it);
  result(request).then(
    (found) => reply({ result: found }),
    (error: { readonly code?: string; readonly message: string; readonly detail?: string; readonly hint?: string }) => {
      const { code: sqlState = "XX000", message: text, detail, hint } = error;
      reply({ error: { sqlState, message: text, detail, hint } });
    },
  );
});
process.on("disconnect", () => process.exit(0));
