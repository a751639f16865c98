/** A node in the thread of its application, for `thread: false`. */
import { assert } from "../base/assert.ts";
import { openDatabase } from "../database/database.ts";
import { Files } from "../fs/files/files.ts";
import { attemptScope } from "../host/attempt-scope.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { savepointScope } from "../host/savepoint-scope.ts";
import { type EmbeddedOptions, openEmbeddedServer } from "./embedded-server.ts";
import { embeddedHandles } from "./inode-calls.ts";
import { callAdmin } from "./keyspace-services.ts";
import { localSqlSessions } from "./local-sql.ts";
import { PgPipes } from "./pg-pipes.ts";
import type { NodeServices } from "./services.ts";
import { StartGate } from "./start-gate.ts";

/** Fails as `openServer` does. */
export async function openLocalNode(options: EmbeddedOptions): Promise<NodeServices> {
  const { server, image, ticket, close } = await openEmbeddedServer(options);
  const { files, node } = server;
  const { coordination, keyspace } = node;
  assert(
    keyspace !== undefined && files !== undefined && server.sql !== undefined,
    "a node that is embedded holds the state",
  );
  const gate = new StartGate(options.node);
  const handles = node.files && embeddedHandles(gate.inodes(node.files.inodes));
  const { admin, service } = keyspace;
  const ports = { clock: new NodeClock(), random: new NodeRandom() };
  const sql = localSqlSessions(server.sql);
  const pg = new PgPipes(server.sql, options.observer);
  return gate.services({
    address: server.address,
    guestPassword: server.guestPassword,
    ticket,
    failed: server.failed,
    coordination,
    db: openDatabase(service, { ...ports, savepointScope, whenStarted: gate.opened }),
    files: new Files(gate.files(files), { ...ports, kernels: nodeKernels, handles, currentRun: attemptScope.current }),
    sql,
    pg,
    keyspace: (call) => callAdmin(admin, call),
    subscribe: (request) => server.subscribe(request),
    image,
    status: async () => server.node.status(),
    close: () => Promise.all([sql.end(), pg.closeAll()]).then(close),
  });
}
