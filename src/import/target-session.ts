/** A SQL session in the database that is being filled. Triggers, foreign keys and policies do not apply in it. */
import { AlthingError } from "../base/errors.ts";
import type { ImportSession } from "../sql/contract/import-session.ts";
import type { Receipt } from "../sql/contract/job-session.ts";
import type { SqlResult, SqlSessionOptions, StatementDescription } from "../sql/contract/sql-session.ts";
import { quotedName } from "../sql/functions/quote.ts";
import type { SqlRow } from "../sql/values/sql-row.ts";
import type { SqlValue } from "../sql/values/sql-value.ts";
import { TEXT_SETTINGS, type TextRow } from "./source-link.ts";

export interface ImportSql {
  databases(): Promise<readonly string[]>;
  openForImport(options: SqlSessionOptions): Promise<ImportSession>;
}

interface TargetOptions {
  /** Default: a superuser. */
  readonly owner?: string | undefined;
  readonly trustsKeys?: boolean;
}

const SETTINGS = new Map(
  Object.entries({
    ...TEXT_SETTINGS,
    ...{ application_name: "althing import", session_replication_role: "replica", check_function_bodies: "off" },
    ...{ default_transaction_isolation: "read committed", idle_session_timeout: "0" },
  }),
);
const PREPARED_MAX = 500;
const ignore = (): void => undefined;

export const columnList = (columns: readonly string[]): string =>
  columns.length === 0 ? "" : `(${columns.map(quotedName).join(", ")})`;

export const superseded = (): AlthingError => new AlthingError("ABORTED", "Another attempt has taken over the import");

/** Methods fail with `SqlError`. */
export class TargetSession implements AsyncDisposable {
  readonly #opened: ImportSession;
  readonly #signal: AbortSignal;
  readonly #prepared = new Map<string, { readonly name: string; readonly description: StatementDescription }>();
  readonly #close = (): void => void this.#opened.session.close();

  private constructor(opened: ImportSession, signal: AbortSignal) {
    [this.#opened, this.#signal] = [opened, signal];
    signal.addEventListener("abort", this.#close);
    if (signal.aborted) this.#close();
  }

  /** `signal` closes the session. */
  static async open(
    sql: ImportSql,
    database: string,
    signal: AbortSignal,
    { owner, trustsKeys = false }: TargetOptions = {},
  ): Promise<TargetSession> {
    const listener = { notice: ignore, notification: ignore, setting: ignore };
    const user = { user: owner ?? "althing", requiresRole: owner !== undefined, trustsForeignKeys: trustsKeys };
    return new TargetSession(await sql.openForImport({ ...user, database, settings: SETTINGS, listener }), signal);
  }

  /** Runs statements, and returns their rows. */
  async run(text: string): Promise<readonly SqlRow[]> {
    const rows: SqlRow[] = [];
    for await (const result of this.#opened.session.query(text)) await drain(result, rows);
    return rows;
  }

  /** Runs a prepared statement with parameters in their text form. Returns the number of rows that it has changed. */
  async change(text: string, texts: TextRow): Promise<number> {
    const { session } = this.#opened;
    const { name, description } = this.#prepared.get(text) ?? (await this.#prepare(text));
    const read = ({ parameterTypes }: StatementDescription): SqlValue[] =>
      parameterTypes.map((type, i) =>
        typeof texts[i] === "string" ? type.parse(texts[i], -1, session.environment) : null,
      );
    let result = await session.call({ name, parse: undefined, read, formats: [], limits: undefined });
    if (result === undefined) {
      await session.bind("", name, read(description));
      result = await session.execute("", 0, true);
    }
    await session.sync();
    return result.type === "done" ? Number(result.tag.slice(result.tag.lastIndexOf(" "))) : 0;
  }

  async #prepare(text: string): Promise<{ readonly name: string; readonly description: StatementDescription }> {
    const { session } = this.#opened;
    if (this.#prepared.size >= PREPARED_MAX) {
      await this.run("DEALLOCATE ALL");
      this.#prepared.clear();
    }
    const name = `s${this.#prepared.size}`;
    const prepared = { name, description: await session.prepare(name, text, []) };
    await session.sync();
    this.#prepared.set(text, prepared);
    return prepared;
  }

  /** Loads lines in COPY's text format. */
  async copy(
    table: string,
    columns: readonly string[],
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<void> {
    for await (const result of this.#opened.session.query(`COPY ${table} ${columnList(columns)} FROM STDIN`)) {
      if (result.type !== "copy-in") continue;
      for await (const chunk of chunks) await result.write(chunk);
      await result.finish();
    }
  }

  /** import/once. Fails with ABORTED if another attempt has taken over. */
  async commit(fence: Receipt, rows: readonly Receipt[]): Promise<void> {
    if (!(await this.#opened.commit(fence, rows))) throw superseded();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#signal.removeEventListener("abort", this.#close);
    await this.#opened.session.close();
  }
}

async function drain(result: SqlResult, rows: SqlRow[]): Promise<void> {
  if (result.type !== "rows") return;
  for (let batch = await result.next(); batch !== undefined; batch = await result.next()) rows.push(...batch);
}
