/** A PostgreSQL server with logical replication, and real nodes that import from it. */
import { join } from "node:path";
import pg from "pg";
import { type ImportView, importRoutes } from "../../../src/api/imports.ts";
import { type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";
import { ApiClient } from "../../../src/client/http/api-client.ts";
import { PostgresServer, postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

export const programOf = (name: string): string => join(postgresBinDirectory ?? "", name);

/** The rows of the last statement as text, or the error. */
export async function query(url: string, text: string): Promise<string> {
  const client = new pg.Client({ connectionString: url, types: { getTypeParser: () => String } });
  client.on("error", () => undefined);
  try {
    await client.connect();
    const rows = [await client.query<unknown[]>({ text, rowMode: "array" })].flat().at(-1)?.rows ?? [];
    return rows.map((row) => row.join("|")).join("\n");
  } catch (error) {
    return `${(error as pg.DatabaseError).code}: ${(error as Error).message}`;
  } finally {
    await client.end();
  }
}

export class ImportRig {
  readonly server: PostgresServer;
  readonly cluster: Cluster;

  private constructor(server: PostgresServer, cluster: Cluster) {
    [this.server, this.cluster] = [server, cluster];
  }

  static async start(nodes: number): Promise<ImportRig> {
    const server = await PostgresServer.start({ settings: { wal_level: "logical" } });
    return new ImportRig(server, await Cluster.start(althingSpec(), { ports: await freePorts(2 * nodes) }));
  }

  source(database: string): string {
    return this.server.url.replace(/postgres$/, database);
  }

  target(database: string): string {
    return `postgres://althing@${this.cluster.endpoints[0]}/${database}`;
  }

  /** Runs statements on the source, and fails with their error. */
  async there(database: string, text: string): Promise<string> {
    const result = await query(this.source(database), text);
    if (/^\w{5}: /.test(result)) throw new Error(result);
    return result;
  }

  here(database: string, text: string): Promise<string> {
    return query(this.target(database), text);
  }

  async create(database: string, schema: string): Promise<void> {
    await this.there("postgres", `create database ${database}`);
    await this.there(database, schema);
  }

  cli(...args: readonly string[]): Promise<CliResult> {
    return runCli(["import", ...args, "--endpoints", this.cluster.endpoints.join()]);
  }

  import(database: string, ...flags: readonly string[]): Promise<CliResult> {
    return this.cli(this.source(database), "--pg-dump", programOf("pg_dump"), ...flags);
  }

  /** Waits until the import, as the HTTP API shows it, passes the test. */
  async reach(database: string, test: (view: ImportView) => boolean): Promise<ImportView> {
    const urls = this.cluster.endpoints.map((endpoint) => `http://${endpoint}`);
    const api = new ApiClient(urls, { timeoutMs: 5_000, signal: new AbortController().signal });
    let view: ImportView | undefined;
    return await until(`the import of ${database}`, 60_000, async () => {
      view = (await api.call(importRoutes.list).catch(() => undefined))?.imports.find((it) => it.database === database);
      return view !== undefined && (test(view) || view.state === "failed") ? view : undefined;
    }).then(
      (found) => (test(found) ? found : Promise.reject(new Error(JSON.stringify(found)))),
      () => Promise.reject(new Error(`The import stays at ${JSON.stringify(view)}`)),
    );
  }

  /** The slots and publications that imports have left in a database of the source. */
  leftovers(database: string): Promise<string> {
    const slots = "select slot_name from pg_replication_slots where database = current_database()";
    return this.there(database, `${slots} union all select pubname from pg_publication where pubname ~ '^althing'`);
  }

  async close(): Promise<void> {
    await this.cluster.close();
    await this.server.close();
  }
}
