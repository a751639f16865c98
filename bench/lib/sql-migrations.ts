/** `npm run bench sql -- --only migrations`: schema migrations as an ORM runs them, and catalog queries after DDL. */
import { type PartContext, rowCountOf } from "./sql-report.ts";
import { connectTo, execute, requireSameResults, type System, type Timing, timed } from "./sql-system.ts";
import { median } from "./stats.ts";

const TABLES = 100;
const SAMPLES = 15;
const QUERY_TARGET_MS = 20;

/** What ORMs ask about a table before or after they change it. */
const catalogQueries: Readonly<Record<string, (table: string) => string>> = {
  "columns of a table": (table) => `
    SELECT a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid), a.attnotnull
    FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
    WHERE a.attrelid = '${table}'::regclass AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`,
  "indexes of a table": (table) => `
    SELECT i.relname, x.indisunique, pg_get_indexdef(x.indexrelid)
    FROM pg_class t JOIN pg_index x ON x.indrelid = t.oid JOIN pg_class i ON i.oid = x.indexrelid
    WHERE t.relname = '${table}' ORDER BY 1`,
  "list of tables": () => `
    SELECT c.relname FROM pg_class c LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = ANY (current_schemas(false)) AND c.relkind IN ('r', 'p') ORDER BY 1`,
  "information_schema.columns of a table": (table) => `
    SELECT column_name, data_type, is_nullable, column_default FROM information_schema.columns
    WHERE table_schema = 'public' AND table_name = '${table}' ORDER BY ordinal_position`,
  "information_schema keys of a table": (table) => `
    SELECT c.constraint_name, c.constraint_type, k.column_name FROM information_schema.table_constraints c
    JOIN information_schema.key_column_usage k USING (constraint_schema, constraint_name)
    WHERE c.table_name = '${table}' ORDER BY 1, 3`,
};

/** Two migrations per table. Each is a transaction that also reads the catalog and records its version. */
function migrationsOf(number: number): readonly (readonly string[])[] {
  const table = `t${number}`;
  const [columns = "", indexes = ""] = Object.values(catalogQueries).map((query) => query(table));
  return [
    [
      `CREATE TABLE ${table} (id bigserial PRIMARY KEY, name varchar(100) NOT NULL DEFAULT '', body text, data jsonb,
         parent bigint, old int, is_active boolean NOT NULL DEFAULT true, created timestamp NOT NULL DEFAULT now())`,
      `CREATE UNIQUE INDEX ON ${table} (name)`,
    ],
    [
      columns,
      `ALTER TABLE ${table} ADD position int NOT NULL DEFAULT 1`,
      `ALTER TABLE ${table} DROP old`,
      `ALTER TABLE ${table} ADD FOREIGN KEY (parent) REFERENCES t${number >> 1}`,
      indexes,
      `CREATE INDEX ON ${table} (parent)`,
    ],
  ].map((statements, i) => ["BEGIN", ...statements, `INSERT INTO versions VALUES (${2 * number + i})`, "COMMIT"]);
}

async function migrate(system: System, tables: number): Promise<Timing> {
  await execute(system, "CREATE TABLE versions (version int PRIMARY KEY)");
  return await timed(system, async () => {
    await using client = await connectTo(system);
    for (let number = 0; number < tables; number++)
      for (const statement of migrationsOf(number).flat()) await client.query(statement);
  });
}

/** The median latency of the first query after a change of the table. */
async function afterDdl(system: System, tables: number, query: (table: string) => string): Promise<number> {
  await using client = await connectTo(system);
  const samples: number[] = [];
  for (let i = 0; i < SAMPLES; i++) {
    const table = `t${i % tables}`;
    await client.query(`ALTER TABLE ${table} ALTER position SET DEFAULT ${i}`);
    const fromMs = performance.now();
    await client.query(query(table));
    samples.push(performance.now() - fromMs);
  }
  return median(samples);
}

export async function migrationsPart(context: PartContext): Promise<void> {
  const { own, report } = context;
  const peer = await context.startPeer();
  const tables = rowCountOf(context, TABLES);
  const [ours, theirs] = [await migrate(own, tables), await migrate(peer, tables)];
  const work = `${2 * tables} migrations on a new server`;
  report.compare({ work, unit: "ms", own: ours.ms, peer: theirs.ms, target: 0.33, cpu: [ours.cpuMs, theirs.cpuMs] });
  for (const [name, query] of Object.entries(catalogQueries)) {
    const [ownMs, peerMs] = [await afterDdl(own, tables, query), await afterDdl(peer, tables, query)];
    await requireSameResults(own, peer, [query("t0")]);
    report.compare({ work: `${name}, after DDL`, unit: "ms", own: ownMs, peer: peerMs });
  }
  report.detail(`\nThe schema has ${tables} tables. The target for a catalog query is ${QUERY_TARGET_MS} ms.\n`);
}
