/** The services of an embedded node. `node-thread.ts` implements them across threads, `local-node.ts` directly. */
import type { BranchIdentity } from "../access/branch-name.ts";
import type { Subscribe } from "../client/sagas/subscribe-sagas.ts";
import type { SqlService } from "../client/sql/sql-service.ts";
import type { Coordination } from "../coordination/coordination.ts";
import type { Database } from "../database/database.ts";
import type { Files } from "../fs/files/files.ts";
import type { AlthingNodeStatus } from "../node/node.ts";
import type { SendAdminCall } from "./branch-calls.ts";
import type { SendKeyspaceCall } from "./keyspace-services.ts";
import type { Ticket } from "../client/owner-file.ts";
import type { PgTransport } from "./pg-socket.ts";

/** etcd's services as methods that take and return its messages. They fail with `EtcdError`. */
export interface CoordinationServices {
  readonly kv: Pick<Coordination["kv"], "range" | "put" | "deleteRange" | "txn" | "compact">;
  readonly watches: Pick<Coordination["watches"], "open">;
  readonly leases: Pick<Coordination["leases"], "grant" | "revoke" | "keepAlive" | "timeToLive" | "list">;
  readonly locks: Pick<Coordination["locks"], "lock" | "unlock">;
  readonly elections: Pick<Coordination["elections"], "campaign" | "proclaim" | "leader" | "resign" | "observe">;
  readonly cluster: Pick<Coordination["cluster"], "list" | "add" | "remove" | "update" | "promote">;
  readonly maintenance: Pick<
    Coordination["maintenance"],
    "alarm" | "status" | "defragment" | "hash" | "hashKv" | "moveLeader" | "snapshot"
  >;
}

/** Those of `main`, or of a branch. */
export interface EmbeddedData {
  readonly db: Database;
  readonly files: Files;
  readonly sql: SqlService;
  readonly pg: PgTransport;
  readonly subscribe: Subscribe;
  close(): Promise<void>;
}

export interface NodeServices extends EmbeddedData {
  /** `host:port` of the public port. */
  readonly address: string;
  readonly guestPassword?: string | undefined;
  /** Undefined: no process can attach. */
  readonly ticket?: Ticket | undefined;
  /** Resolves with the reason when the node cannot continue. */
  readonly failed: Promise<unknown>;
  readonly coordination: CoordinationServices;
  readonly keyspace: SendKeyspaceCall;
  readonly branchAdmin: SendAdminCall;
  /** It does not check that the branch exists. */
  branch(identity: BranchIdentity): EmbeddedData;
  image(): Promise<Uint8Array>;
  status(): Promise<AlthingNodeStatus>;
}
