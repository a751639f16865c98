/** One connection to Althing and one to PostgreSQL, which get the same protocol messages. */
import { connect } from "node:net";
import { sharedPostgres } from "../../../host/postgres/testing/postgres-server.ts";
import { query, RawClient, startup, TestPort } from "./raw-client.ts";

/** The rows and command tags of a response. After an error only its SQLSTATE counts. */
function outcomeOf(messages: readonly string[]): string {
  const error = messages.find((message) => /^(ERROR|FATAL) /.test(message));
  return (
    error?.slice(0, "ERROR 00000".length) ??
    messages.filter((message) => /^(D |(?!WARNING|NOTICE)[A-Z]{2})/.test(message)).join("\n")
  );
}

export class ServerPair {
  readonly #port: TestPort;
  readonly #althing: RawClient;
  readonly #postgres: RawClient;

  private constructor(port: TestPort, althing: RawClient, postgres: RawClient) {
    this.#port = port;
    this.#althing = althing;
    this.#postgres = postgres;
  }

  /** Both start with an empty schema. `settings` apply to PostgreSQL only. The pair closes `own`. */
  static async open(
    settings: Readonly<Record<string, string>> = {},
    own: TestPort = new TestPort(),
  ): Promise<ServerPair> {
    const { hostname: host, port } = new URL((await sharedPostgres()).url);
    const postgres = new RawClient(connect({ host, port: Number(port) }));
    postgres.send(startup({ user: "althing", database: "postgres", search_path: "pair", ...settings }));
    await postgres.ready();
    await postgres.run("DROP SCHEMA IF EXISTS pair CASCADE; CREATE SCHEMA pair");
    return new ServerPair(own, await own.login(), postgres);
  }

  /** The last message must be a Query or a Sync. */
  async send(...messages: readonly Uint8Array[]): Promise<{ readonly althing: string; readonly postgres: string }> {
    this.#postgres.send(...messages);
    this.#althing.send(...messages);
    return { althing: outcomeOf(await this.#althing.ready()), postgres: outcomeOf(await this.#postgres.ready()) };
  }

  /** For statements that must succeed on both. */
  async prepare(sql: string): Promise<void> {
    const { althing, postgres } = await this.send(query(sql));
    if (althing.startsWith("ERROR") || postgres.startsWith("ERROR")) {
      throw new Error(`Cannot run ${sql}: ${althing} on Althing, ${postgres} on PostgreSQL`);
    }
  }

  /** Makes PostgreSQL forget what it has cached about its tables. */
  async invalidatePostgresCaches(): Promise<void> {
    await this.#postgres.run("GRANT SELECT ON ALL TABLES IN SCHEMA pair TO PUBLIC");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#postgres.run("ROLLBACK; DROP SCHEMA pair CASCADE");
    this.#postgres.socket.destroy();
    await this.#port[Symbol.asyncDispose]();
  }
}
