/** Serves the calls of one caller: the application's thread, or an attached process. */
import type { Coordination } from "../coordination/coordination.ts";
import type { Observer } from "../ports/observer.ts";
import type { Server } from "../server/server.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { type ServedCalls, serveBranches } from "./branch-calls.ts";
import { dataHandler } from "./call-bodies.ts";
import { encodeData } from "./error-wire.ts";
import { etcdHandlers } from "./etcd-calls.ts";
import { type FileCallNames, fileHandlers, fileItems } from "./file-calls.ts";
import { type InodeCallNames, inodeHandlers, inodeItems } from "./inode-calls.ts";
import { callAdmin, type KeyspaceCall } from "./keyspace-services.ts";
import { branchData, dataOf, type LocalData, mainData, TransactionCalls } from "./local-data.ts";
import { localSqlSessions } from "./local-sql.ts";
import type { NodeCallName } from "./node-calls.ts";
import type { Ticket } from "../client/owner-file.ts";
import { type PgCallName, pgHandlers } from "./pg-calls.ts";
import { PgPipes } from "./pg-pipes.ts";
import { type SqlCallName, sqlHandlers } from "./sql-calls.ts";
import { type StreamCallName, streamHandlers } from "./stream-calls.ts";
import { watchHandlers } from "./watch-calls.ts";

/** The response to `open`. */
export interface OpenedNode {
  readonly address: string;
  readonly guestPassword?: string | undefined;
  readonly limits: TransactionService["limits"];
  /** Undefined: no process can attach. */
  readonly ticket?: Ticket | undefined;
}

export type NodeHandlers = ServedCalls<Exclude<NodeCallName, "open" | "events" | "failed" | "image" | "close">>;

export function openedNodeOf(server: Server): OpenedNode {
  const { address, guestPassword } = server;
  return { address, guestPassword, limits: dataOf(server).keyspace.service.limits };
}

export function serveCalls(server: Server, observer: Observer): NodeHandlers {
  const { node } = server;
  const { keyspace, branchAdmin } = dataOf(server);
  const main = serveData(node.coordination, mainData(server), observer);
  const branches = serveBranches(branchAdmin, (branch) =>
    serveData(node.coordination, branchData(server, branch), observer),
  );
  const abandoned = new AbortController();
  const handlers: NodeHandlers["handlers"] = {
    ...main.handlers,
    ...branches.handlers,
    ...etcdHandlers(node.coordination),
    ...watchHandlers(node.coordination.watches, abandoned.signal),
    keyspace: dataHandler((call: KeyspaceCall) => callAdmin(keyspace.admin, call)),
    status: (_, call) => call.respond(encodeData(node.status())),
  };
  const end = async (): Promise<void> => {
    await Promise.all([main.end(), branches.end()]);
  };
  const abandon = async (): Promise<void> => {
    abandoned.abort();
    await Promise.all([main.abandon(), branches.abandon()]);
  };
  return { handlers, end, abandon };
}

type DataCallName = FileCallNames | InodeCallNames | PgCallName | SqlCallName | StreamCallName;

/** The calls that a branch has too. */
function serveData(
  coordination: Coordination,
  data: LocalData,
  observer: Observer,
): ServedCalls<DataCallName | "transaction" | "subscribe"> {
  const { files, inodes, sql } = data;
  const transactions = new TransactionCalls(data);
  const sqlSessions = localSqlSessions(sql);
  const pg = new PgPipes(sql, observer);
  const abandoned = new AbortController();
  const handlers: ReturnType<typeof serveData>["handlers"] = {
    ...fileHandlers(files),
    ...inodeHandlers(inodes),
    ...pgHandlers(pg),
    ...sqlHandlers(sqlSessions),
    ...streamHandlers(
      coordination,
      {
        readFile: (request, options) => fileItems(files, request, options),
        readInode: (request, options) => inodeItems(inodes, request, options),
      },
      abandoned.signal,
    ),
    transaction: (body, call) => void transactions.respond(body).then(call.respond, call.fail),
    subscribe: dataHandler(data.subscribe),
  };
  const end = async (): Promise<void> => {
    transactions.close();
    await Promise.all([sqlSessions.end(), pg.closeAll()]);
  };
  const abandon = async (): Promise<void> => {
    abandoned.abort();
    pg.disconnectAll();
    await Promise.all([sqlSessions.abandon(), end()]);
  };
  return { handlers, end, abandon };
}
