/**
 * The data of `main` or of one branch, in the node's thread.
 *
 * local-data/by-name. Each call and each new session looks the branch up by its name and generation. So the
 *     application's object stays usable after a reset, and fails with NOT_FOUND after a deletion.
 */
import type { BranchIdentity } from "../access/branch-name.ts";
import { assert } from "../base/assert.ts";
import { TIMER_MS_MAX } from "../base/timer-limit.ts";
import type { Subscribe } from "../client/sagas/subscribe-sagas.ts";
import { decodeCall, encodeCallResponse } from "../database/remote/call-wire.ts";
import { OpenTransactions } from "../database/remote/open-transactions.ts";
import { TransactionSessions } from "../database/remote/transaction-sessions.ts";
import type { FileService } from "../fs/files/file-service.ts";
import type { InodeService } from "../fs/inodes/inode-service.ts";
import { NodeClock } from "../host/node-clock.ts";
import type { DataServices } from "../server/data-services.ts";
import type { Server } from "../server/server.ts";
import type { SqlServer } from "../sql/contract/sql-session.ts";
import type { TransactionService } from "../txn/transaction-service.ts";

export interface LocalData {
  readonly sql: Pick<SqlServer, "open" | "cancel">;
  readonly files: FileService;
  readonly inodes: InodeService;
  readonly subscribe: Subscribe;
  transactions(): TransactionService | Promise<TransactionService>;
}

export function dataOf({ data }: Server): DataServices {
  assert(data !== undefined, "a node that is embedded holds the state");
  return data;
}

export function mainData(server: Server): LocalData {
  const { sql, files, inodes, events, keyspace } = dataOf(server);
  const subscribe: Subscribe = (request) => events.subscriptions.subscribe(request);
  return { sql, files, inodes, subscribe, transactions: () => keyspace.service };
}

/** local-data/by-name */
export function branchData(server: Server, { name, generation }: BranchIdentity): LocalData {
  const { branches, sql } = dataOf(server);
  const open = async () => await branches.open(name, generation);
  return {
    sql: {
      open: async (options) => (await open()).sql.open(options),
      cancel: (processId, key) => sql.cancel(processId, key),
    },
    files: {
      call: async (...request) => (await open()).files.call(...request),
      write: async (...request) => (await open()).files.write(...request),
      open: async (request) => (await open()).files.open(request),
    },
    inodes: {
      call: async (...request) => (await open()).inodes.call(...request),
      write: async (...request) => (await open()).inodes.write(...request),
      read: async (...request) => (await open()).inodes.read(...request),
    },
    subscribe: async (request) => (await open()).events.subscriptions.subscribe(request),
    transactions: async () => (await open()).keyspace.service,
  };
}

/**
 * Clients of the public port may vanish unnoticed, so their idle transactions time out. These callers cannot, so a
 * transaction waits for them even if they block their event loop for a long time.
 */
const IDLE_MS = TIMER_MS_MAX;

/** The transactions of one caller. Those from before a reset are unknown afterwards, so their functions run again. */
export class TransactionCalls {
  readonly #data: LocalData;
  #table: { service: TransactionService; open: OpenTransactions; sessions: TransactionSessions } | undefined;
  #isClosed = false;

  constructor(data: LocalData) {
    this.#data = data;
  }

  /** In the format of `database/remote/call-wire.ts`. */
  async respond(body: Uint8Array): Promise<Uint8Array> {
    const call = decodeCall(body);
    const found = this.#data.transactions();
    const sessions = this.#sessionsOf(found instanceof Promise ? await found : found);
    return encodeCallResponse(await sessions.respond(call));
  }

  #sessionsOf(service: TransactionService): TransactionSessions {
    if (this.#table?.service === service) return this.#table.sessions;
    this.#closeTable();
    const open = new OpenTransactions({ clock: new NodeClock(), openMax: Number.POSITIVE_INFINITY, idleMs: IDLE_MS });
    this.#table = { service, open, sessions: new TransactionSessions(service, open) };
    if (this.#isClosed) this.#closeTable();
    return this.#table.sessions;
  }

  close(): void {
    this.#isClosed = true;
    this.#closeTable();
  }

  #closeTable(): void {
    this.#table?.open.close();
    this.#table?.sessions.close();
  }
}
