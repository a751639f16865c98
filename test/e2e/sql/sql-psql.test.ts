/** psql and pg_dump, of Debian's postgresql-client, on one node. */
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type EmbeddedNode, start } from "../../../src/althing.ts";
import { postgresBinDirectory, sharedPostgres } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";

const dir = mkdtempSync(join(tmpdir(), "althing-sql-"));
let node: EmbeddedNode;
let url = "";

beforeAll(async () => {
  node = await start({ dir });
  url = `postgres://althing@${node.address}/althing`;
});

afterAll(async () => {
  await node.close();
  rmSync(dir, { recursive: true });
});

const hasPsql = (process.env["PATH"] ?? "").split(":").some((folder) => existsSync(join(folder, "psql")));

whenInstalled(hasPsql, "psql, of Debian's postgresql-client", () => {
  test("psql: COPY in and out, and an error with its position", async () => {
    const [host = "", port = ""] = node.address.split(":");
    const args = ["-h", host, "-p", port, "-U", "althing", "-X", "-q", "-A", "-t", "althing"];
    const run = promisify(execFile);
    await node.sql`create table lines (a int, b text)`;
    await node.sql`insert into lines values (1, ${"tab\there"}), (2, null)`;
    const copied = await run("psql", [...args, "-c", "copy lines to stdout"]);
    expect(copied.stdout).toBe("1\ttab\\there\n2\t\\N\n");
    await expect(run("psql", [...args, "-c", "select 1 +"])).rejects.toMatchObject({
      stderr: expect.stringContaining("syntax error at end of input"),
    });
  });

  const tool = async (name: string, database: string, ...args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(name, [...args, "-d", url.replace(/althing$/, database)])).stdout;
  const psql = (database: string, ...commands: readonly string[]): Promise<string> =>
    tool("psql", database, "-XqAt", "-v", "ON_ERROR_STOP=1", ...commands.flatMap((command) => ["-c", command]));

  test("psql describes a database, and what pg_dump writes of it restores the same one", async () => {
    await psql("althing", "create database shop", "create database copy");
    await psql(
      "shop",
      `create type state as enum ('new', 'paid');
       create table customers (id int generated always as identity primary key, name text not null unique);
       create table orders (id serial primary key, customer int references customers, state state default 'new');
       create index open_orders on orders (customer desc) where state = 'new';
       comment on table orders is 'all of them';
       alter table orders add constraint few check (id < 100) not valid, add unique (customer) deferrable;
       create view names as select name from customers;
       insert into customers (name) values ('Ann'), ('Bob');
       insert into orders (customer) values (2)`,
    );
    for (const [command, line] of [
      ["\\d", "public|orders_id_seq|sequence|althing"],
      ["\\d orders", "state|state|||'new'::state"],
      ["\\sv names", "CREATE OR REPLACE VIEW public.names AS"],
      ["\\dt+", "|all of them"],
      ["\\di", "public|open_orders|index|althing|orders"],
      ["\\df pg_catalog.md5", "pg_catalog|md5|text|text|func"],
      ["\\l", "copy|althing|UTF8"],
      ["\\du", "althing|Superuser, Create role"],
      ["\\dn", "public|pg_database_owner"],
      [
        "select 'in ' || table_catalog from information_schema.tables where table_catalog = current_database()",
        "in shop",
      ],
    ] as const) {
      expect(await psql("shop", command), command).toContain(line);
    }
    await psql("shop", "create table big as select n, repeat('x', 1000) from generate_series(1, 2000) n");
    await psql("shop?user=ann", "create index on big (n); alter table big owner to ann; analyze big");
    expect(await psql("shop", "\\dt+ big")).toMatch(/\|ann\|.*\|20\d\d kB\|/);
    expect(await psql("shop", "\\du")).toMatch(/^althing\|Superuser.*\nann\|Cannot login\n$/); // ann is a guest
    const facts = `select reltuples, pg_indexes_size(oid) / 20000, pg_total_relation_size(oid) - pg_indexes_size(oid) = pg_relation_size('big'),
      pg_database_size('shop') > pg_total_relation_size(oid) from pg_class where relname = 'big'`;
    expect(await psql("shop", facts)).toBe("2000|2|t|t\n");
    await psql("shop", "delete from big where n > 3");
    const activity = `select analyze_count, last_analyze > now() - interval '1 hour', n_live_tup
      from pg_stat_user_tables where relname = 'big'`;
    expect(await psql("shop", activity)).toBe("1|t|3\n");
    expect(await psql("shop", "select count(*) from pg_locks where not granted")).toBe("0\n");

    const dumpOf = async (database: string): Promise<string> =>
      (await tool("pg_dump", database)).replaceAll(/^\\(un)?restrict .*$/gm, ""); // a random key
    const dump = await dumpOf("shop");
    expect(dump).not.toMatch(/SET STATISTICS|ALTER COLUMN \w+ SET \(/);
    expect(dump).toContain("CHECK ((id < 100)) NOT VALID");
    writeFileSync(join(dir, "shop.sql"), dump);
    await tool("psql", "copy?user=ann", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", join(dir, "shop.sql"));
    expect(await dumpOf("copy")).toBe(dump);
    expect(await psql("althing", "\\du")).not.toContain("ann");
    expect(await psql("copy", "insert into customers (name) values ('Cy') returning id")).toBe("3\n");
  });

  test("the workers of pg_dump --jobs read the snapshot that its first connection has exported", async () => {
    await psql("althing", "create database busy", "create database parallel");
    await psql("busy", "create table a (n int); create table b (n int); insert into a values (1)");
    const exporter = new pg.Client(url.replace(/althing$/, "busy"));
    await exporter.connect();
    try {
      await exporter.query("begin isolation level repeatable read; table a");
      await psql("busy", "insert into a values (2); insert into b values (2)");
      const { rows } = await exporter.query<{ name: string }>("select pg_export_snapshot() as name");
      const counts = "select (select count(*) from a), (select count(*) from b)";
      for (const [flags, expected] of [
        [[`--snapshot=${rows[0]?.name}`], "1|0\n"],
        [[], "2|1\n"],
      ] as const) {
        const folder = join(dir, `dump-${flags.length}`);
        await tool("pg_dump", "busy", "-Fd", "--jobs=2", "-f", folder, ...flags);
        await tool("pg_restore", "parallel", "--clean", "--if-exists", "--jobs=2", folder);
        expect(await psql("parallel", counts)).toBe(expected);
      }
    } finally {
      await exporter.end();
    }
  });

  test("a catalog query reveals nothing about the tables of a database that was queried before", async () => {
    await psql("althing", "create database tenant");
    await psql("tenant", "create table canary (n int)", "insert into canary values (1)", "analyze canary");
    const [oid = ""] = (await psql("tenant", "select oid, reltuples from pg_class where relname = 'canary'")).split(
      "|",
    );
    const traces = `select relname::text from pg_class where oid = ${oid} union all select tablename from pg_stats
      union all select relname from pg_stat_user_tables union all select table_name from information_schema.columns`;
    expect((await psql("tenant", traces)).match(/canary/g)).toHaveLength(4);
    expect(await psql("althing", traces)).not.toContain("canary");
    for (const call of [
      "pg_read_binary_file(pg_relation_filepath('pg_class'))",
      "pg_read_file('PG_VERSION')",
      "query_to_xml('select pg_read_file(''PG_VERSION'')', true, true, '')",
    ])
      await expect(psql("althing", `select ${call} from pg_database`), call).rejects.toThrow("is not supported");
  });

  whenInstalled(postgresBinDirectory !== undefined, "postgresql", () => {
    test("psql's \\d commands and pg_dump print what they print for PostgreSQL", async () => {
      const script = join(import.meta.dirname, "../../sql/describe.psql");
      const outputOf = async (server: string): Promise<string> => {
        const run = async (name: string, database: string, ...args: readonly string[]): Promise<string> =>
          (await promisify(execFile)(name, [...args, "-d", server.replace(/\w+$/, database)])).stdout;
        await run("psql", "postgres", "-Xqc", "create database described");
        const described = await run("psql", "described", "-XqaA", "-v", "ON_ERROR_STOP=1", "-f", script);
        return described + (await run("pg_dump", "described")).replaceAll(/^(\\(un)?restrict|-- Dumped) .*$/gm, "");
      };
      expect(await outputOf(url)).toBe(await outputOf((await sharedPostgres()).url));
    });
  });
});
