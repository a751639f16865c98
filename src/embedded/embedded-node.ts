/** The object that `start()` returns, on top of the services of a node in either thread. */

import { AlthingError } from "../base/errors.ts";
import { checkNoOptions } from "../base/known-options.ts";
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
import { type KeyspaceServices, keyspaceServices } from "./keyspace-services.ts";
import { localKv } from "./local-kv.ts";
import { PgSocket } from "./pg-socket.ts";
import type { CoordinationServices, NodeServices } from "./services.ts";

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
  readonly coordination: CoordinationServices;
  readonly keyspace: KeyspaceServices;
  readonly endpoints: readonly string[];
  readonly failed: Promise<unknown>;
  readonly #node: NodeServices;
  readonly #closing = new AbortController();
  #closed: Promise<void> | undefined;
  #pgConnections = 0;

  constructor(node: NodeServices, insecure: boolean) {
    this.#node = node;
    this.kv = new KvClient(localKv(node.coordination, this.#closing.signal), clock);
    this.db = node.db;
    this.sql = openSql(node.sql, { clock, random: new NodeRandom() });
    this.files = node.files;
    this.coordination = checkedCoordination(node.coordination);
    this.keyspace = keyspaceServices(node.keyspace, clock);
    this.endpoints = node.address === "" ? [] : [clientUrlOf(node.address, { insecure })];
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
    checkNoOptions("create the pg configuration", options);
    const stream = (): PgSocket => new PgSocket(this.#node.pg, ++this.#pgConnections);
    return { user: "althing", database: "althing", ssl: false, allowExitOnIdle: true, stream };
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
    this.#node.files.rejectNewCalls();
    this.#node.files.close();
    return (this.#closed ??= this.#node.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
