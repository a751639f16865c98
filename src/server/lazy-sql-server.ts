/** Loads SQL for the first client. Otherwise most of a node's startup time would go to modules it may never use. */
import type { ActivityRequest, SessionCounts } from "../sql/contract/activity.ts";
import type { JobSession } from "../sql/contract/job-session.ts";
import type { RelationOutline } from "../sql/contract/outline.ts";
import type { SqlRestorer } from "../sql/contract/sql-restore.ts";
import type { SqlServerOptions } from "../sql/contract/sql-server-options.ts";
import type { SqlServer, SqlSession, SqlSessionOptions } from "../sql/contract/sql-session.ts";
import type { LocalSqlServer } from "../sql/session/sql-server.ts";

interface LazySqlOptions extends SqlServerOptions {
  readonly beforeLoad?: (() => void) | undefined;
}

export class LazySqlServer implements SqlServer {
  readonly #options: LazySqlOptions;
  #server: Promise<LocalSqlServer> | undefined;
  #loaded: LocalSqlServer | undefined;

  constructor(options: LazySqlOptions) {
    this.#options = options;
  }

  #load(): Promise<LocalSqlServer> {
    if (this.#server === undefined) this.#options.beforeLoad?.();
    return (this.#server ??= import("../sql/session/sql-server.ts").then(
      (module) => (this.#loaded = new module.LocalSqlServer(this.#options)),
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

  async openForJob(options: SqlSessionOptions): Promise<JobSession> {
    return await (await this.#load()).openForJob(options);
  }

  async close(): Promise<void> {
    await this.#server?.then(
      (server) => server.close(),
      () => undefined,
    );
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
