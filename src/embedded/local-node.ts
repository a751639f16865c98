/** A node in the thread of its application, for `thread: false`. */
import type { BranchIdentity } from "../access/branch-name.ts";
import { openDatabase } from "../database/database.ts";
import { Files } from "../fs/files/files.ts";
import { attemptScope } from "../host/attempt-scope.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { savepointScope } from "../host/savepoint-scope.ts";
import { callBranchAdmin } from "./branch-calls.ts";
import { databaseOver } from "./called-database.ts";
import { type EmbeddedOptions, openEmbeddedServer } from "./embedded-server.ts";
import { embeddedHandles } from "./inode-calls.ts";
import { callAdmin } from "./keyspace-services.ts";
import { branchData, dataOf, type LocalData, mainData, TransactionCalls } from "./local-data.ts";
import { localSqlSessions } from "./local-sql.ts";
import { PgPipes } from "./pg-pipes.ts";
import type { EmbeddedData, NodeServices } from "./services.ts";
import { StartGate } from "./start-gate.ts";

/** Fails as `openServer` does. */
export async function openLocalNode(options: EmbeddedOptions): Promise<NodeServices> {
  const { server, image, ticket, close } = await openEmbeddedServer(options);
  const { keyspace, branchAdmin } = dataOf(server);
  const { admin, service } = keyspace;
  const gate = new StartGate(options.node);
  const ports = { clock: new NodeClock(), random: new NodeRandom() };
  const open = ({ files, inodes, sql, subscribe }: LocalData, name?: string) => ({
    files: new Files(gate.files(files), {
      ...{ ...ports, kernels: nodeKernels, currentRun: attemptScope.current, branch: name },
      handles: embeddedHandles(gate.inodes(inodes)),
    }),
    sql: localSqlSessions(sql),
    pg: new PgPipes(sql, options.observer),
    subscribe,
  });
  const branch = (identity: BranchIdentity): EmbeddedData => {
    const data = branchData(server, identity);
    const [opened, transactions] = [open(data, identity.name), new TransactionCalls(data)];
    const db = databaseOver({ nodes: 1, send: (_, call) => transactions.respond(call) }, service.limits, {
      branch: identity.name,
    });
    const closeBranch = async (): Promise<void> => {
      transactions.close();
      opened.pg.disconnectAll();
      await Promise.all([opened.sql.abandon(), opened.pg.closeAll()]);
    };
    return { ...opened, db, close: closeBranch };
  };
  const main = open(mainData(server));
  const { sql, pg } = main;
  return gate.services({
    ...{ ...main, ticket, branch },
    address: server.address,
    guestPassword: server.guestPassword,
    failed: server.failed,
    coordination: server.node.coordination,
    db: openDatabase(service, { ...ports, savepointScope, whenStarted: gate.opened }),
    keyspace: (call) => callAdmin(admin, call),
    branchAdmin: (call) => callBranchAdmin(branchAdmin, call),
    image,
    status: async () => server.node.status(),
    close: () => Promise.all([sql.end(), pg.closeAll()]).then(close),
  });
}
