/** Serves the calls of one caller: the application's thread, or an attached process. */
import { assert } from "../base/assert.ts";
import { TIMER_MS_MAX } from "../base/timer-limit.ts";
import { decodeCall, encodeCallResponse } from "../database/remote/call-wire.ts";
import { OpenTransactions } from "../database/remote/open-transactions.ts";
import { TransactionSessions } from "../database/remote/transaction-sessions.ts";
import { NodeClock } from "../host/node-clock.ts";
import type { Keyspace } from "../node/tablets/keyspace.ts";
import type { Observer } from "../ports/observer.ts";
import type { Server } from "../server/server.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { dataHandler } from "./call-bodies.ts";
import type { CallHandlers } from "./call-port.ts";
import { encodeData } from "./error-wire.ts";
import { etcdHandlers } from "./etcd-calls.ts";
import { fileHandlers, fileItems } from "./file-calls.ts";
import { inodeHandlers, inodeItems } from "./inode-calls.ts";
import { callAdmin, type KeyspaceCall } from "./keyspace-services.ts";
import { localSqlSessions } from "./local-sql.ts";
import type { NodeCallName } from "./node-calls.ts";
import type { Ticket } from "../client/owner-file.ts";
import { pgHandlers } from "./pg-calls.ts";
import { PgPipes } from "./pg-pipes.ts";
import { sqlHandlers } from "./sql-calls.ts";
import { streamHandlers } from "./stream-calls.ts";
import { watchHandlers } from "./watch-calls.ts";

/** The response to `open`. */
export interface OpenedNode {
  readonly address: string;
  readonly guestPassword?: string | undefined;
  readonly limits: TransactionService["limits"];
  /** Undefined: no process can attach. */
  readonly ticket?: Ticket | undefined;
}

export interface NodeHandlers {
  readonly handlers: CallHandlers<Exclude<NodeCallName, "open" | "events" | "failed" | "image" | "close">>;
  /** Before the node closes. Running statements finish. */
  end(): Promise<void>;
  /** The caller is gone, and the node continues. */
  abandon(): Promise<void>;
}

/**
 * Clients of the public port may vanish unnoticed, so their idle transactions time out. These callers cannot, so a
 * transaction waits for them even if they block their event loop for a long time.
 */
const IDLE_MS = TIMER_MS_MAX;

export function openedNodeOf(server: Server): OpenedNode {
  return { address: server.address, guestPassword: server.guestPassword, limits: keyspaceOf(server).service.limits };
}

function keyspaceOf({ node }: Server): Keyspace {
  assert(node.keyspace !== undefined, "a node that is embedded holds the state");
  return node.keyspace;
}

export function serveCalls(server: Server, observer: Observer): NodeHandlers {
  const { node, files, sql } = server;
  const inodes = node.files?.inodes;
  assert(
    files !== undefined && inodes !== undefined && sql !== undefined,
    "a node that is embedded holds files and tables",
  );
  const { admin, service } = keyspaceOf(server);
  const transactions = new OpenTransactions({
    clock: new NodeClock(),
    openMax: Number.POSITIVE_INFINITY,
    idleMs: IDLE_MS,
  });
  const sessions = new TransactionSessions(service, transactions);
  const sqlSessions = localSqlSessions(sql);
  const pg = new PgPipes(sql, observer);
  const abandoned = new AbortController();
  const handlers: NodeHandlers["handlers"] = {
    ...etcdHandlers(node.coordination),
    ...fileHandlers(files),
    ...inodeHandlers(inodes),
    ...pgHandlers(pg),
    ...sqlHandlers(sqlSessions),
    ...streamHandlers(
      node.coordination,
      {
        readFile: (request, options) => fileItems(files, request, options),
        readInode: (request, options) => inodeItems(inodes, request, options),
      },
      abandoned.signal,
    ),
    ...watchHandlers(node.coordination.watches, abandoned.signal),
    transaction: (body, call) => {
      const respond = async (): Promise<Uint8Array> => encodeCallResponse(await sessions.respond(decodeCall(body)));
      respond().then(call.respond, call.fail);
    },
    keyspace: dataHandler((call: KeyspaceCall) => callAdmin(admin, call)),
    subscribe: dataHandler((request: Parameters<Server["subscribe"]>[0]) => server.subscribe(request)),
    status: (_, call) => call.respond(encodeData(node.status())),
  };
  const end = async (): Promise<void> => {
    transactions.close();
    sessions.close();
    await Promise.all([sqlSessions.end(), pg.closeAll()]);
  };
  const abandon = async (): Promise<void> => {
    abandoned.abort();
    pg.disconnectAll();
    await Promise.all([sqlSessions.abandon(), end()]);
  };
  return { handlers, end, abandon };
}
