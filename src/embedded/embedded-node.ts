/** The object that `start()` returns, on top of the services of a node in either thread. */

import { AlthingError } from "../base/errors.ts";
import { checkNoOptions } from "../base/known-options.ts";
import type { ClientBranches, Connections } from "../client/branches.ts";
import type { Branches } from "../client/client-api.ts";
import { clock } from "../client/clock.ts";
import { type KeyValue, KvClient } from "../client/etcd/key-value.ts";
import type { Ticket } from "../client/owner-file.ts";
import { subscribersByNode } from "../client/sagas/subscribe-sagas.ts";
import type { PgConfig } from "../client/sql/failover-socket.ts";
import { openSql } from "../client/sql/sql.ts";
import type { Database } from "../database/database-api.ts";
import type { Sql } from "../database/sql-api.ts";
import type { FileApi } from "../fs/files/files.ts";
import { NodeRandom } from "../host/node-random.ts";
import type { AlthingNodeStatus } from "../node/node.ts";
import { clientUrlOf } from "../wire/address.ts";
import { checkedCoordination } from "./checked-coordination.ts";
import { embeddedBranches } from "./embedded-branches.ts";
import { type KeyspaceServices, keyspaceServices } from "./keyspace-services.ts";
import { localKv } from "./local-kv.ts";
import { PgSocket } from "./pg-socket.ts";
import type { CoordinationServices, EmbeddedData, NodeServices } from "./services.ts";

/** A node inside the application. After `close()`, calls fail with the code CLOSED. */
export interface EmbeddedNode extends AsyncDisposable {
  /** Small string values with revisions, watches and expiry. etcd clients see the same keys. */
  readonly kv: KeyValue;
  /** ACID transactions over structured keys and values, limited only by the cluster's disks. */
  readonly db: Database;
  /** PostgreSQL-compatible SQL: ``await node.sql`select * from users where id = ${7}` ``. */
  readonly sql: Sql;
  /** Buckets and files of any size. S3 clients see the same objects. */
  readonly files: FileApi;
  /** Writable copies of all rows, files and sagas. */
  readonly branches: Branches;
  /** The complete etcd API: binary keys, transactions, leases, locks, elections and membership. */
  readonly coordination: CoordinationServices;
  /** Administration of tablets and open transactions. */
  readonly keyspace: KeyspaceServices;
  /** `host:port` of the public port. Throws AlthingError CONFIG_INVALID with `listen: false`. */
  readonly address: string;
  /** The URL of the public port, as a list for `connect()`. Empty with `listen: false`. */
  readonly endpoints: readonly string[];
  /** The URL for PostgreSQL clients. It contains a password, so do not log it. Throws as `address` does. */
  readonly connectionString: string;
  /** Resolves with the reason if the node cannot continue, for example after a disk error. Close the node then. */
  readonly failed: Promise<unknown>;
  /** Options for `new pg.Pool()` whose connections reach this node without TCP and without a password. */
  pgConfig(options?: never): PgConfig;
  /** This node's role, log positions, members and sizes. It does not wait for other nodes. */
  status(): Promise<AlthingNodeStatus>;
  /**
   * All committed data of a node in memory, for `start({ memory: true, from })` of the same build, in any process. The
   * node continues. Fails with REQUEST_INVALID if it has a directory, and with QUOTA_EXCEEDED above 2 GiB.
   */
  image(options?: never): Promise<Uint8Array>;
  /**
   * Transfers leadership, finishes open requests and writes a checkpoint. Like `pool.end()` of `pg`, it cannot be
   * cancelled. A second call waits for the first.
   */
  close(): Promise<void>;
}

/** It is not a property of the node, because applications log such objects. */
export const ticketsByNode: WeakMap<EmbeddedNode, Ticket | undefined> = new WeakMap();

export class OpenNode implements EmbeddedNode {
  readonly kv: KeyValue;
  readonly db: Database;
  readonly sql: Sql;
  readonly files: FileApi;
  readonly branches: Branches;
  readonly coordination: CoordinationServices;
  readonly keyspace: KeyspaceServices;
  readonly endpoints: readonly string[];
  readonly failed: Promise<unknown>;
  readonly #node: NodeServices;
  readonly #closing = new AbortController();
  #closed: Promise<void> | undefined;
  readonly #main: Omit<Connections, "endpoints">;
  readonly #branches: ClientBranches;

  constructor(node: NodeServices, insecure: boolean) {
    this.#node = node;
    this.kv = new KvClient(localKv(node.coordination, this.#closing.signal), clock);
    this.db = node.db;
    this.#main = connectionsOf(node);
    this.sql = this.#main.sql;
    this.files = node.files;
    this.coordination = checkedCoordination(node.coordination);
    this.keyspace = keyspaceServices(node.keyspace, clock);
    this.endpoints = node.address === "" ? [] : [clientUrlOf(node.address, { insecure })];
    this.#branches = embeddedBranches(node.branchAdmin, this.endpoints, (branch) => connectionsOf(node.branch(branch)));
    this.branches = this.#branches.of();
    this.failed = node.failed;
    subscribersByNode.set(this, node.subscribe);
    ticketsByNode.set(this, node.ticket);
  }

  get address(): string {
    if (this.#node.address !== "") return this.#node.address;
    const reason = "it was started with listen: false; remove that option, or use node.pgConfig() for SQL";
    throw new AlthingError("CONFIG_INVALID", `Cannot get the address of the node: ${reason}`);
  }

  get connectionString(): string {
    const { guestPassword } = this.#node;
    return `postgres://althing${guestPassword === undefined ? "" : `:${guestPassword}`}@${this.address}/althing`;
  }

  pgConfig(options?: never): PgConfig {
    return this.#main.pgConfig(options);
  }

  async status(): Promise<AlthingNodeStatus> {
    if (this.#closed !== undefined) throw new AlthingError("CLOSED", "Cannot get the status: the node is closed");
    return await this.#node.status();
  }

  async image(options?: never): Promise<Uint8Array> {
    checkNoOptions("take an image", options);
    if (this.#closed !== undefined) throw new AlthingError("CLOSED", "Cannot take an image: the node is closed");
    return await this.#node.image();
  }

  close(): Promise<void> {
    this.#closing.abort();
    return (this.#closed ??= Promise.all([this.#branches.close(), this.#main.close()]).then(() => undefined));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function connectionsOf(data: EmbeddedData): Omit<Connections, "endpoints"> {
  const { db, files, subscribe } = data;
  let connections = 0;
  return {
    ...{ db, files, subscribe },
    sql: openSql(data.sql, { clock, random: new NodeRandom() }),
    pgConfig: (none) => {
      checkNoOptions("create the pg configuration", none);
      const stream = (): PgSocket => new PgSocket(data.pg, ++connections);
      return { user: "althing", database: "althing", ssl: false, allowExitOnIdle: true, stream };
    },
    close: () => {
      files.rejectNewCalls();
      files.close();
      return data.close();
    },
  };
}
