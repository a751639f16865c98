/**
 * A connection to the source. Every value is text, in the formats of `TEXT_SETTINGS`.
 *
 * import/own-credentials. A connection uses only what its caller has given: never the node's `PG…` variables, its
 *     password file, or a Unix socket.
 */
import pg from "pg";
import type { Source } from "../api/imports.ts";
import { SourceError } from "./import-error.ts";
import { sourceUrl } from "./source-address.ts";

/** For both sides, so that a value has one text, which is read back exactly. Roles and databases may set others. */
export const TEXT_SETTINGS: Readonly<Record<string, string>> = {
  ...{ datestyle: "ISO,MDY", intervalstyle: "postgres", timezone: "UTC", extra_float_digits: "3", bytea_output: "hex" },
  ...{ lc_monetary: "C", search_path: "", standard_conforming_strings: "on", row_security: "off" },
  ...{ statement_timeout: "0", lock_timeout: "0", idle_in_transaction_session_timeout: "0" },
  ...{ default_transaction_read_only: "off" },
};
/** Older versions lack the timeouts. Compiling the queries of the catalog takes longer than running them. */
const TURN_OFF = `select set_config(name, '0', false) from pg_settings
  where name in ('transaction_timeout', 'idle_session_timeout', 'jit')`;

/** In place of the driver's error, which reads like a fault of the network. */
const NO_PASSWORD = Object.assign(
  new Error("it requires a password. Put it into the connection string, or for althing import into PGPASSWORD"),
  { severity: "FATAL", code: "28P01" },
);

const CHUNK_BYTES = 256 * 1024;
const CONNECT_MS = 10_000;

export type TextRow = readonly (string | null)[];

function tlsOf({ sslMode, ca, cert, key }: Source): NonNullable<pg.ClientConfig["ssl"]> {
  if (sslMode === "disable") return false;
  const files = { ca, cert, key };
  if (sslMode === "verify-full") return { ...files, rejectUnauthorized: true };
  const rejectUnauthorized = sslMode === "verify-ca" || ca !== undefined;
  return { ...files, rejectUnauthorized, checkServerIdentity: () => undefined };
}

/** import/own-credentials */
function configOf(source: Source): pg.ClientConfig {
  const { host, port, database, user, password = "" } = source;
  return {
    ...{ host, port, database, user, password: () => password, ssl: tlsOf(source), application_name: "althing import" },
    options: Object.entries(TEXT_SETTINGS)
      .map(([name, value]) => `-c ${name}=${value}`)
      .join(" "),
    ...{ connectionTimeoutMillis: CONNECT_MS, keepAlive: true, keepAliveInitialDelayMillis: 10_000 },
    types: { getTypeParser: () => (text: string) => text },
  };
}

/** Methods fail with `SourceError`. */
export class SourceLink implements Disposable {
  /** With the TLS mode that the server has accepted. */
  readonly config: pg.ClientConfig;
  readonly url: string;
  /** As `server_version_num`. */
  version = 0;
  readonly #client: pg.Client;
  readonly #signal: AbortSignal;
  readonly #destroy = (): void => void this.#client.connection.stream.destroy();

  private constructor(config: pg.ClientConfig, url: string, signal: AbortSignal, isReplication: boolean) {
    [this.config, this.url, this.#signal] = [config, url, signal];
    this.#client = new pg.Client({ ...config, ...(isReplication && { replication: "database" }) });
    this.#client.on("error", () => undefined); // the running or the next query fails too
    signal.addEventListener("abort", this.#destroy);
  }

  /** `signal` closes the connection. A replication connection also accepts SQL, but without parameters. */
  static async open(source: Source, signal: AbortSignal, isReplication = false): Promise<SourceLink> {
    return await SourceLink.#open(source, sourceUrl(source), signal, isReplication);
  }

  /** `url` stays as the user has given it, also without TLS. */
  static async #open(source: Source, url: string, signal: AbortSignal, isReplication: boolean): Promise<SourceLink> {
    signal.throwIfAborted();
    const link = new SourceLink(configOf(source), url, signal, isReplication);
    try {
      await link.#client.connect();
    } catch (cause) {
      link[Symbol.dispose]();
      if (source.sslMode === "prefer" && /does not support SSL/.test(String(cause)))
        return await SourceLink.#open({ ...source, sslMode: "disable" }, url, signal, isReplication);
      if (/client password must be/.test(String(cause))) throw new SourceError(url, NO_PASSWORD);
      throw new SourceError(link.url, cause);
    }
    try {
      await link.rows(TURN_OFF);
      link.version = Number(await link.value("show server_version_num"));
      return link;
    } catch (error) {
      link[Symbol.dispose]();
      throw error;
    }
  }

  async rows(text: string, values: readonly unknown[] = []): Promise<readonly TextRow[]> {
    try {
      const result = await this.#client.query<(string | null)[]>({ text, values: [...values], rowMode: "array" });
      return [result].flat().at(-1)?.rows ?? [];
    } catch (cause) {
      throw new SourceError(this.url, cause);
    }
  }

  /** The first column of the first row, or "". */
  async value(text: string, values: readonly unknown[] = []): Promise<string> {
    return (await this.rows(text, values))[0]?.[0] ?? "";
  }

  /** The rows as objects, with JSON's types. The caller vouches for `T`. */
  async objects<T>(query: string, values: readonly unknown[] = []): Promise<T[]> {
    const rows = await this.rows(`select to_json(q) from (${query}) q`, values);
    return rows.map(([json]) => JSON.parse(json ?? "") as T);
  }

  /** The output of COPY TO STDOUT. The socket is not read while chunks are waiting (import/bounded-memory). */
  async *copyOut(text: string): AsyncGenerator<{ readonly bytes: Uint8Array; readonly rows: number }, void, undefined> {
    const { stream } = this.#client.connection;
    const chunks: { bytes: Uint8Array; rows: number }[] = [];
    let [buffer, length, rows] = [Buffer.allocUnsafeSlow(CHUNK_BYTES), 0, 0];
    let end: { readonly cause?: unknown } | undefined;
    let wake = (): void => undefined;
    const seal = (nextBytes: number): void => {
      chunks.push({ bytes: buffer.subarray(0, length), rows });
      [buffer, length, rows] = [Buffer.allocUnsafeSlow(nextBytes), 0, 0];
      wake();
    };
    this.#client.query({
      submit: (connection: pg.Connection & { query(text: string): void }) => connection.query(text),
      handleCopyData: ({ chunk }: { readonly chunk: Buffer }) => {
        if (length + chunk.length > buffer.length) {
          seal(Math.max(CHUNK_BYTES, chunk.length));
          if (chunks.length > 1) stream.pause();
        }
        buffer.set(chunk, length);
        length += chunk.length;
        rows++;
      },
      handleCommandComplete: () => undefined,
      handleReadyForQuery: () => {
        end ??= {};
        seal(0);
      },
      handleError: (cause: unknown) => {
        end ??= { cause };
        wake();
      },
    } as pg.Submittable);
    for (;;) {
      if (end?.cause !== undefined) throw new SourceError(this.url, end.cause);
      const chunk = chunks.shift();
      stream.resume();
      if (chunk !== undefined) yield chunk;
      else if (end !== undefined) return;
      else await new Promise<void>((resolve) => void (wake = resolve));
    }
  }

  [Symbol.dispose](): void {
    this.#signal.removeEventListener("abort", this.#destroy);
    void this.#client.end().catch(() => undefined);
    setTimeout(this.#destroy, 1_000).unref(); // `end` waits for the server
  }
}
