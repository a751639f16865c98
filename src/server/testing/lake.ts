/** A real node with the bucket `lake`, the SQL session of an administrator, and DuckDB as the peer. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type DuckDBConnection, DuckDBInstance } from "@duckdb/node-api";
import type pg from "pg";
import { expect } from "vitest";
import { defaultLimits } from "../../config/limits.ts";
import { SecuredNode } from "./secured-node.ts";

/** The helpers are bound, so that a test can destructure them. */
export class Lake {
  readonly node: SecuredNode;
  readonly sql: pg.Client;
  readonly duck: DuckDBConnection;
  /** A temporary directory for the files of DuckDB. */
  readonly directory: string;

  private constructor(node: SecuredNode, sql: pg.Client, duck: DuckDBConnection, directory: string) {
    this.node = node;
    this.sql = sql;
    this.duck = duck;
    this.directory = directory;
  }

  static async open(): Promise<Lake> {
    const node = await SecuredNode.open({}, { ...defaultLimits, sqlStatementBytesMax: 24 * 1024 * 1024 });
    await node.administer("files/create-bucket", { bucket: "lake" });
    const sql = await node.connectSql(await node.addUser("anna", "admin"));
    const duck = await (await DuckDBInstance.create(":memory:", { threads: "1" })).connect();
    return new Lake(node, sql, duck, await mkdtemp(join(tmpdir(), "althing-sql-buckets-")));
  }

  async close(): Promise<void> {
    this.duck.closeSync();
    await this.node.close();
    await rm(this.directory, { recursive: true });
  }

  readonly put = async (key: string, body: string | Uint8Array): Promise<void> => {
    const sent = typeof body === "string" ? body : Buffer.from(body);
    const response = await this.node.fetch(this.node.root, `files/lake/${key}`, { method: "PUT", body: sent });
    expect(response.status).toBe(200);
  };

  readonly get = async (key: string): Promise<Buffer | undefined> => {
    const response = await this.node.fetch(this.node.root, `files/lake/${key}`);
    const bytes = Buffer.from(await response.arrayBuffer());
    return response.ok ? bytes : undefined;
  };

  readonly rowsOf = async (query: string, client = this.sql): Promise<readonly string[]> =>
    (await client.query<{ q: string }>(`select q::text from (${query}) q`)).rows.map(({ q }) => q);

  /** The names and types of the columns of a FROM item, such as `id bigint, name text`. */
  readonly columnsOf = async (from: string): Promise<string> => {
    await this.sql.query(`create temp table inferred as select * from ${from}`);
    const query = `select attname || ' ' || format_type(atttypid, atttypmod) as column
      from pg_attribute where attrelid = 'inferred'::regclass and attnum > 0 order by attnum`;
    const { rows } = await this.sql.query<{ column: string }>(query);
    await this.sql.query("drop table inferred");
    return rows.map(({ column }) => column).join(", ");
  };

  readonly failure = (text: string, client = this.sql): Promise<pg.DatabaseError> =>
    client.query(text).then(
      () => expect.unreachable(text),
      (error: unknown) => error as pg.DatabaseError,
    );
}
