/** Loads SQL for the first client. Otherwise most of a node's startup time would go to modules it may never use. */
import type { ActivityRequest, SessionCounts } from "../sql/contract/activity.ts";
import type { ImportSession } from "../sql/contract/import-session.ts";
import type { JobSession } from "../sql/contract/job-session.ts";
import type { RelationOutline } from "../sql/contract/outline.ts";
import type { SqlRestorer } from "../sql/contract/sql-restore.ts";
import type { SqlServerOptions } from "../sql/contract/sql-server-options.ts";
import type { SqlServer, SqlSession, SqlSessionOptions } from "../sql/contract/sql-session.ts";
import type { DiffSource } from "../sql/diff/database-diff.ts";
import type { LocalSqlServer } from "../sql/session/sql-server.ts";
import type { SqlError } from "../sql/sql-error.ts";

export interface LazySqlOptions extends SqlServerOptions {
  readonly beforeLoad?: (() => void) | undefined;
  readonly loadBuckets?: () => Promise<NonNullable<SqlServerOptions["buckets"]>>;
}

export class LazySqlServer implements SqlServer {
  readonly #options: LazySqlOptions;
  #server: Promise<LocalSqlServer> | undefined;
  #loaded: LocalSqlServer | undefined;
  readonly #main: LazySqlServer | undefined;
  #end: SqlError | undefined;

  /** `main`: for the server of a branch. */
  constructor(options: LazySqlOptions, main?: LazySqlServer) {
    this.#options = options;
    this.#main = main;
  }

  async #create(): Promise<LocalSqlServer> {
    const buckets = await this.#options.loadBuckets?.();
    const options = { ...this.#options, ...(buckets && { buckets }) };
    if (this.#main !== undefined) return (await this.#main.#load()).forBranch(options);
    options.beforeLoad?.();
    return new (await import("../sql/session/sql-server.ts")).LocalSqlServer(options);
  }

  #load(): Promise<LocalSqlServer> {
    if (this.#end !== undefined) return Promise.reject(this.#end);
    return (this.#server ??= this.#create().then(
      (server) => (this.#loaded = server),
      (error: unknown) => {
        this.#server = undefined; // the import fails while no file descriptor is free
        throw error;
      },
    ));
  }

  async databases(): Promise<readonly string[]> {
    return await (await this.#load()).databases();
  }

  async outline(database: string): Promise<readonly RelationOutline[]> {
    return await (await this.#load()).outline(database);
  }

  async restorer(): Promise<SqlRestorer> {
    return await (await this.#load()).restorer();
  }

  async open(options: SqlSessionOptions): Promise<SqlSession> {
    return await (await this.#load()).open(options);
  }

  async diffSource(): Promise<DiffSource> {
    return await (await this.#load()).diffSource();
  }

  async openForJob(options: SqlSessionOptions): Promise<JobSession> {
    return await (await this.#load()).openForJob(options);
  }

  async openForImport(options: SqlSessionOptions): Promise<ImportSession> {
    return await (await this.#load()).openForImport(options);
  }

  /** `end`: the error for the sessions of a branch that no longer exists. */
  async close(end?: SqlError): Promise<void> {
    this.#end = end;
    const server = this.#loaded ?? (await this.#server?.catch(() => undefined));
    if (end !== undefined) server?.end(end);
    await server?.close();
  }

  /** If the server is not loaded, it has nothing to report. */
  async report(request: ActivityRequest): Promise<readonly unknown[]> {
    if (request.type === "refresh-roles") await this.#options.roles?.refresh();
    return (await (await this.#server)?.report(request)) ?? [];
  }

  sessionCounts(): SessionCounts {
    const states = { active: 0, idle: 0, idle_in_transaction: 0 };
    return this.#loaded?.sessionCounts() ?? { states, oldestTransactionMs: 0, opened: 0, slowStatements: 0 };
  }

  /** If the server is not loaded, there is no session to cancel. */
  cancel(processId: number, key: number): void {
    this.#server?.then(
      (server) => server.cancel(processId, key),
      () => undefined,
    );
  }
}
