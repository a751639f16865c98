/** `althingResource`: a branch in a session of `node.sql` or `connect().sql`. */
import type { Sql } from "../../database/sql-api.ts";
import type { Resource } from "../../tm/resource.ts";
import { type SqlInternals, sqlInternals } from "../sql/sql.ts";
import type { SqlRequest, SqlResponse } from "../sql/sql-service.ts";
import type { BranchGuard } from "./branch-guard.ts";
import { type Connection, invalidArgument, type Result, type SqlResourceOptions, settingsOf } from "./dialect.ts";
import { PostgresDialect } from "./postgres-dialect.ts";
import { SqlResource } from "./sql-resource.ts";

/**
 * The SQL database of an embedded node or of a client: `althingResource(node.sql)`. `tx.use` returns a `Sql` like that
 * of `sql.transaction`. For a `pg` pool that is connected to Althing, use `postgresResource`.
 */
export function althingResource(sql: Sql, options?: SqlResourceOptions): Resource<Sql> {
  const settings = settingsOf(options);
  const internals = sqlInternals.get(sql);
  if (internals === undefined)
    throw invalidArgument("althingResource needs the sql of a node or client, outside a transaction");
  const connect = async (isUrgent: boolean): Promise<Connection<Sql>> =>
    new AlthingConnection(internals, await internals.service.open({ isUrgent }));
  return new SqlResource("althing", connect, new PostgresDialect(settings), settings);
}

class AlthingConnection implements Connection<Sql> {
  /** Closing a session cancels its statement. */
  readonly serverId = undefined;
  cleanup: readonly string[] = [];
  readonly #internals: SqlInternals;
  readonly #session: number;

  constructor(internals: SqlInternals, session: number) {
    this.#internals = internals;
    this.#session = session;
  }

  /** A script has no result, so the last statement is a request of its own. */
  async run(...statements: readonly string[]): Promise<Result> {
    const { service } = this.#internals;
    const request = { session: this.#session, spansTransactions: true };
    const script = statements.slice(0, -1).join("; ");
    if (script !== "") await service.run({ ...request, text: script, parameters: undefined });
    const { tag, rows } = await service.run({ ...request, text: statements.at(-1) ?? "", parameters: [] });
    return { command: commandOf(tag), rows };
  }

  guarded(guard: BranchGuard): Sql {
    const { service, inSession } = this.#internals;
    const run = async (request: SqlRequest, signal?: AbortSignal): Promise<SqlResponse> => {
      const rejection = guard.rejection(request.text);
      if (rejection !== undefined) throw rejection;
      guard.running++;
      try {
        const response = await service.run(request, signal);
        guard.observe(commandOf(response.tag), Number(/ (\d+)$/.exec(response.tag)?.[1] ?? 0));
        return response;
      } finally {
        guard.running--;
      }
    };
    return inSession(this.#session, guard, run);
  }

  release(): void {
    this.#internals.service.close(this.#session).catch(() => undefined); // the node or client has been closed
  }

  /** The pool rolls the session back before it uses it again. */
  destroy(): void {
    this.release();
  }
}

const commandOf = (tag: string): string => tag.split(" ", 1)[0] ?? "";
