/**
 * The thread of a node: opens the node, and serves the calls of the application's thread.
 * Leaves  the other side to `node-thread.ts`, and the node itself to `server/server.ts`.
 */
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { TIMER_MS_MAX } from "../base/timer-limit.ts";
import { decodeCall, encodeCallResponse } from "../database/remote/call-wire.ts";
import { OpenTransactions } from "../database/remote/open-transactions.ts";
import { TransactionSessions } from "../database/remote/transaction-sessions.ts";
import { useWriteGate, type WriteGate } from "../host/lmdb/write-gate.ts";
import { NodeClock } from "../host/node-clock.ts";
import type { Keyspace } from "../node/tablets/keyspace.ts";
import { noopObserver, type Observer } from "../ports/observer.ts";
import type { Server, ServerOptions } from "../server/server.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { type CallHandler, type CallHandlers, CallServer } from "./call-port.ts";
import { type EmbeddedServer, openEmbeddedServer } from "./embedded-server.ts";
import { decodeData, encodeData } from "./error-wire.ts";
import { etcdHandlers } from "./etcd-calls.ts";
import { EventQueue } from "./event-calls.ts";
import { fileHandlers, fileItems } from "./file-calls.ts";
import { inodeHandlers, inodeItems } from "./inode-calls.ts";
import { callAdmin, type KeyspaceCall } from "./keyspace-services.ts";
import { localSqlSessions } from "./local-sql.ts";
import { type NodeCallName, nodeCallNames } from "./node-calls.ts";
import { pgHandlers } from "./pg-calls.ts";
import { PgPipes } from "./pg-pipes.ts";
import { sqlHandlers } from "./sql-calls.ts";
import { streamHandlers } from "./stream-calls.ts";
import { watchHandlers } from "./watch-calls.ts";

export interface ThreadOptions {
  readonly server: Omit<ServerOptions, "observer">;
  readonly isObserved: boolean;
  readonly writes: WriteGate;
}

/** The response to `open`. */
export interface OpenedNode {
  readonly address: string;
  readonly guestPassword?: string | undefined;
  readonly limits: TransactionService["limits"];
}

/**
 * Clients in other processes may vanish, so their idle transactions time out. The application in this process cannot,
 * so a transaction waits for it even if it blocks its event loop for a long time.
 */
const IDLE_MS = TIMER_MS_MAX;

export function serveNode(): void {
  const port = parentPort;
  assert(port !== null, "this file runs as a worker thread");
  const { server: options, isObserved, writes } = workerData as ThreadOptions; // set by `node-thread.ts`
  useWriteGate(writes);
  const events = new EventQueue();
  const observer = isObserved ? events : noopObserver;
  const opening = openEmbeddedServer({ ...options, observer });
  opening.catch(() => events.close()); // `open` reports the error
  const handlers: Partial<Record<NodeCallName, CallHandler>> = {
    open: (_, call) => {
      opening.then((opened) => {
        const { server } = opened;
        Object.assign(handlers, handlersOf(opened, events, observer)); // the application calls them after this response
        const { limits } = keyspaceOf(server).service;
        call.respond(
          encodeData({ address: server.address, guestPassword: server.guestPassword, limits } satisfies OpenedNode),
        );
      }, call.fail);
    },
    events: (_, call) => events.take(call),
  };
  new CallServer(port, nodeCallNames, handlers);
}

function keyspaceOf({ node }: Server): Keyspace {
  assert(node.keyspace !== undefined, "a node that is embedded holds the state");
  return node.keyspace;
}

function handlersOf(
  { server, close }: EmbeddedServer,
  events: EventQueue,
  observer: Observer,
): CallHandlers<Exclude<NodeCallName, "open" | "events">> {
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
  return {
    ...etcdHandlers(node.coordination),
    ...fileHandlers(files),
    ...inodeHandlers(inodes),
    ...pgHandlers(pg),
    ...sqlHandlers(sqlSessions),
    ...streamHandlers(node.coordination, {
      readFile: (request, options) => fileItems(files, request, options),
      readInode: (request, options) => inodeItems(inodes, request, options),
    }),
    ...watchHandlers(node.coordination.watches),
    transaction: (body, call) => {
      const respond = async (): Promise<Uint8Array> => encodeCallResponse(await sessions.respond(decodeCall(body)));
      respond().then(call.respond, call.fail);
    },
    keyspace: (body, call) => {
      callAdmin(admin, decodeData<KeyspaceCall>(body)).then(encodeData).then(call.respond, call.fail);
    },
    subscribe: (body, call) => {
      server.subscribe(decodeData(body)).then(encodeData).then(call.respond, call.fail);
    },
    status: (_, call) => call.respond(encodeData(node.status())),
    failed: (_, call) => void server.failed.then(call.fail),
    close: (_, call) => {
      transactions.close();
      sessions.close();
      Promise.all([sqlSessions.end(), pg.closeAll()])
        .then(close)
        .finally(() => events.close())
        .then(() => call.respond(EMPTY_BYTES), call.fail);
    },
  };
}
