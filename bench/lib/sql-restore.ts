/**
 * `npm run bench sql -- --only restore`: restores dumps of a database with foreign keys, with the default options of
 * PostgreSQL's tools, and migrates its largest table.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { figure, type PartContext, rowCountOf } from "./sql-report.ts";
import { type Address, execute, runProgram, type System, timed } from "./sql-system.ts";

const TABLES = ["customers", "orders", "items"];
const MIGRATION = `BEGIN; ALTER TABLE items ADD COLUMN total numeric(12, 2); UPDATE items SET total = quantity * price;
  ALTER TABLE items ALTER total SET NOT NULL; COMMIT`;

/** A tenth of the rows are customers, three tenths orders, and the rest items. */
export function sourceOf(rows: number): string {
  const [customers, orders] = [Math.ceil(rows / 10), 3 * Math.ceil(rows / 10)];
  return `
    CREATE TABLE customers (id serial, email text NOT NULL, name text, since date);
    CREATE TABLE orders (id bigserial, customer int NOT NULL, placed timestamptz, note text);
    CREATE TABLE items (order_id bigint, line int, quantity int CHECK (quantity > 0), price numeric(9, 2));
    INSERT INTO customers (email, name, since)
      SELECT md5(i::text) || '@example.com', 'Zoë ' || i, date '2020-01-01' + i % 999 FROM generate_series(1, ${customers}) i;
    INSERT INTO orders (customer, placed, note)
      SELECT 1 + i::int8 * 7919 % ${customers}, to_timestamp(1.6e9 + i), CASE WHEN i % 5 = 0 THEN E'a\\tnote ' || i END
      FROM generate_series(1, ${orders}) i;
    INSERT INTO items SELECT 1 + i / 2, i % 2, 1 + i % 7, i % 9973 / 7.0 FROM generate_series(0, ${2 * orders - 1}) i;
    ALTER TABLE customers ADD PRIMARY KEY (id), ADD UNIQUE (email);
    ALTER TABLE orders ADD PRIMARY KEY (id), ADD FOREIGN KEY (customer) REFERENCES customers;
    ALTER TABLE items ADD PRIMARY KEY (order_id, line), ADD FOREIGN KEY (order_id) REFERENCES orders ON DELETE CASCADE;
    CREATE INDEX ON orders (customer, placed DESC)`;
}

const urlOf = ({ port }: Address, database: string): string => `postgres://althing@127.0.0.1:${port}/${database}`;
const shell = (command: string): Promise<string> => runProgram("bash", ["-o", "pipefail", "-c", command]);
const psql = (system: Address, database: string): string => `psql -Xq -v ON_ERROR_STOP=1 ${urlOf(system, database)}`;

/** A checksum of all rows, of a range of each secondary index, and of the list of constraints. */
async function checksumOf(system: Address, database: string): Promise<string> {
  const queries = [
    ...TABLES.map((table) => `SELECT * FROM ${table} ORDER BY 1, 2`),
    "SELECT id FROM customers WHERE email >= 'c' ORDER BY email LIMIT 1000",
    "SELECT id FROM orders WHERE customer < 300 ORDER BY customer, placed DESC",
    "SELECT conname, convalidated FROM pg_constraint WHERE conrelid >= 16384 ORDER BY 1",
  ];
  const copies = queries.map((sql) => `-c "COPY (${sql}) TO STDOUT"`).join(" ");
  return await shell(`PGTZ=UTC ${psql(system, database)} ${copies} | sha256sum`);
}

export async function restorePart(context: PartContext): Promise<void> {
  const { own, report } = context;
  const peer = await context.startPeer();
  const rows = rowCountOf(context, 10_000_000);
  const directory = mkdtempSync(join(tmpdir(), "althing-bench-dump-"));
  const compare = async (work: string, action: (system: System) => Promise<unknown>): Promise<void> => {
    const [ours, theirs] = [await timed(own, () => action(own)), await timed(peer, () => action(peer))];
    report.compare({ work, unit: "ms", own: ours.ms, peer: theirs.ms, cpu: [ours.cpuMs, theirs.cpuMs] });
  };
  const create = async (database: string): Promise<void> => {
    for (const system of [own, peer]) await execute(system, `CREATE DATABASE ${database}`);
  };
  const verify = async (database: string, expected: string): Promise<void> => {
    for (const system of [own, peer])
      if ((await checksumOf(system, database)) !== expected) throw new Error(`${system.name}: ${database} differs`);
  };
  try {
    await execute(peer, sourceOf(rows));
    const expected = await checksumOf(peer, peer.database);

    await create("piped");
    await compare(`\`pg_dump\` of ${figure(rows)} rows in PostgreSQL, piped to \`psql\``, (system) =>
      shell(`pg_dump ${urlOf(peer, peer.database)} | ${psql(system, "piped")}`),
    );
    await verify("piped", expected);

    const dumpOf = ({ port }: Address): string => join(directory, String(port));
    await compare("`pg_dump -Fc` of the result", (system) =>
      shell(`pg_dump -Fc -f ${dumpOf(system)} ${urlOf(system, "piped")}`),
    );
    for (const [source, database] of [
      [peer, "from_postgres"],
      [own, "from_althing"],
    ] as const) {
      await create(database);
      await compare(`\`pg_restore -j 2\` of the dump of ${source.name}`, (system) =>
        shell(`pg_restore -j 2 -d ${urlOf(system, database)} ${dumpOf(source)}`),
      );
      await verify(database, expected);
    }

    await compare("ADD COLUMN, UPDATE and SET NOT NULL in one transaction", (system) =>
      execute({ ...system, database: "piped" }, MIGRATION),
    );
    await verify("piped", await checksumOf(peer, "piped"));
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
