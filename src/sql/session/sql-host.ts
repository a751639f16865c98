/**
 * What the SQL servers of one node share. There is one for `main`, and one for each open branch.
 *
 * sql-host/nothing-by-oid. Branches have equal OIDs and catalog versions, so each server has its own catalogs, plans,
 *     statistics and sequences. A query thread compares catalogs by identity (`threads/query-thread.ts`).
 */
import { lazy } from "../../base/lazy.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { TemporaryFiles } from "../query/run/temporary-files.ts";
import { QueryThreads } from "../threads/query-threads.ts";
import type { Session } from "./session.ts";
import { COUNTER_MAX, sessionId } from "./session-id.ts";

export class SqlHost {
  /** Those of all servers, so that a cancel request needs no branch. */
  readonly sessions: Map<number, Session> = new Map();
  readonly threads: QueryThreads | undefined;
  readonly temporaryFiles: () => Promise<TemporaryFiles | undefined>;
  readonly #node: number;
  #counter = 0;

  constructor(options: SqlServerOptions) {
    const { node, queryThreads, disk, diskReserveBytes, ledger } = options;
    this.#node = node;
    this.threads = queryThreads && new QueryThreads(queryThreads, options);
    this.temporaryFiles = lazy(
      async () => disk && (await TemporaryFiles.open(disk, "sql-temporary", diskReserveBytes, ledger)),
    );
  }

  newId(): number {
    do this.#counter = (this.#counter + 1) % COUNTER_MAX;
    while (this.sessions.has(sessionId(this.#node, this.#counter)));
    return sessionId(this.#node, this.#counter);
  }
}
