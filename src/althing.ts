/**
 * `althing`: a node inside your own program.
 *
 * ```ts
 * import { start } from "althing";
 * await using node = await start({ dir: "data" });
 * await node.kv.put("greeting", "hello");
 * console.log(await node.kv.get("greeting"));
 * ```
 *
 * It is the same node as that of `althing node`, with the same files. etcd clients can connect to `node.address`.
 */
import { fromUtf8, utf8 } from "./base/bytes.ts";
import { AlthingError } from "./base/errors.ts";
import { checkNoOptions } from "./base/known-options.ts";
import { defaultLimits, defaultTimings, type Limits, type Timings } from "./config/limits.ts";
import {
  type AutoCompaction,
  type ConsensusEngine,
  checkNodeConfig,
  type InitialMember,
  type NodeConfig,
  nodeDefaults,
} from "./config/node-config.ts";
import { checkStartOptions } from "./config/node-options.ts";
import type { QuorumSpec } from "./consensus/quorum/quorum-spec.ts";
import { parseQuorums } from "./consensus/quorum/spec-text.ts";
import { DeleteRangeRequest, PutRequest, RangeRequest } from "./coordination/messages.ts";
import type { Database } from "./database/database.ts";
import { startNodeWorker } from "./embedded/node-worker.ts";
import { type PgConfig, PgSocket } from "./embedded/pg-socket.ts";
import type { ThreadOptions } from "./embedded/served-node.ts";
import {
  type CoordinationServices,
  checkedCoordination,
  type KeyspaceServices,
  type NodeServices,
} from "./embedded/services.ts";
import { type Sql, sqlOf } from "./client/sql/sql.ts";
import type { Files } from "./fs/files/files.ts";
import { closeWriteGate } from "./host/lmdb/write-gate.ts";
import type { AlthingNodeStatus } from "./node/node.ts";
import { type Observer, silentObserver } from "./ports/observer.ts";

export { AlthingError, type ErrorCode, errors } from "./base/errors.ts";
export { EtcdError } from "./coordination/etcd-error.ts";
export type { Database } from "./database/database.ts";
export type { Key } from "./database/database-key.ts";
export type { DatabaseTransaction } from "./database/database-transaction.ts";
export type { KeyChange, KeyWatch } from "./database/key-watch.ts";
export { byteValues, jsonOf, textValues, type ValueCodec } from "./database/value-codec.ts";
export type { PgConfig } from "./embedded/pg-socket.ts";
export type { CoordinationServices, KeyspaceServices } from "./embedded/services.ts";
export type { Sql, SqlRows, SqlTransactionOptions } from "./client/sql/sql.ts";
export type { SqlParameter } from "./client/sql/sql-values.ts";
export type { FileEntry, Files } from "./fs/files/files.ts";
export { float64 } from "./keyspace/tuple.ts";
export type { ObservedEvent, Observer } from "./ports/observer.ts";
export { SqlError, type SqlErrorFields } from "./sql/sql-error.ts";

/** The package's version; a test compares it with package.json. */
export const version = "0.1.0";

/** Either `dir` or `memory`. */
export type StartOptions = NodeOptions &
  (
    | {
        /** The node's data folder. It is made if it is missing. One process at a time may use it. */
        readonly dir: string;
        readonly memory?: false;
      }
    | {
        /**
         * For tests of your program: the same node with all its data in memory, in the caller's thread. Nothing is durable: `close` forgets everything.
         */
        readonly memory: true;
        readonly dir?: undefined;
      }
  );

export interface NodeOptions {
  /**
   * `host:port` of the public port. Default `127.0.0.1:0`, a free port. With `false` the node has no public port, and
   * without `cluster` it then opens no TCP port at all.
   */
  readonly listen?: string | false;
  /** Default: the cluster has this node only. */
  readonly cluster?: {
    /** This node's id among the members. */
    readonly id: number;
    readonly peerListen: string;
    /** The same list on every node of a new cluster; undefined: wait until a member adds this node. */
    readonly members: readonly InitialMember[] | undefined;
    readonly name?: string;
  };
  /** The consensus engine: the same on every node, for the life of the data. Default `raft`. */
  readonly consensus?: ConsensusEngine;
  /**
   * For a new cluster with Paxos: which sets of its members are enough. The same on each member. Either a text such as
   * `sizes:4,3`, or an object. Default: majorities. Afterwards the cluster's own configuration counts.
   */
  readonly quorums?: string | QuorumSpec;
  /** Allows addresses beyond loopback without encryption and credentials. Default false. */
  readonly insecure?: boolean;
  /**
   * Domains under which S3 clients may put the bucket into the host name, as in `photos.s3.example.com`. Default: none.
   */
  readonly domains?: readonly string[];
  /**
   * Addresses or CIDR networks of reverse proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed.
   * Default: none.
   */
  readonly trustedProxies?: readonly string[];
  readonly limits?: Partial<Limits>;
  readonly timings?: Partial<Timings>;
  readonly autoCompaction?: AutoCompaction;
  /** Gets all events of the node, in the caller's thread. Default: nobody does. */
  readonly observer?: Observer;
  /**
   * Runs the node in a thread of its own, so that it sends its heartbeats even while the application computes for a
   * second. Default true, and false with `memory`. With false a single call is faster, but the node stands still whenever the application does.
   */
  readonly thread?: boolean;
}

/**
 * Keys and values as text. For bytes, transactions, watches and leases use `coordination` or any etcd client. A call
 * with something that is not a string fails with AlthingError REQUEST_INVALID before anything is sent.
 */
export class KeyValue {
  readonly #coordination: Pick<CoordinationServices, "kv">;

  constructor(coordination: Pick<CoordinationServices, "kv">) {
    this.#coordination = coordination;
  }

  /** Resolves with the revision when the write is durable on a majority. */
  async put(key: string, value: string, options?: never): Promise<number> {
    checkNoOptions("put", options);
    demandText("put", "key", key);
    demandText("put", "value", value);
    const request = PutRequest.make({ key: utf8(key), value: utf8(value) });
    return (await this.#coordination.kv.put(request)).header?.revision ?? 0;
  }

  /** Linearizable: sees every write that was acknowledged before the call. */
  async get(key: string, options?: never): Promise<string | undefined> {
    checkNoOptions("get", options);
    demandText("get", "key", key);
    const response = await this.#coordination.kv.range(RangeRequest.make({ key: utf8(key) }));
    const [found] = response.kvs;
    return found === undefined ? undefined : fromUtf8(found.value);
  }

  /** Returns whether there was something to delete. */
  async delete(key: string, options?: never): Promise<boolean> {
    checkNoOptions("delete", options);
    demandText("delete", "key", key);
    const response = await this.#coordination.kv.deleteRange(DeleteRangeRequest.make({ key: utf8(key) }));
    return response.deleted > 0;
  }
}

/** TypeScript checks this too. In JavaScript a number would become some text, or an empty value. */
function demandText(doing: string, name: string, value: unknown): void {
  if (typeof value === "string") return;
  throw new AlthingError("REQUEST_INVALID", `Cannot ${doing}: the ${name} must be a string, not ${kindOf(value)}`);
}

function kindOf(value: unknown): string {
  if (value === undefined || value === null) return String(value);
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}

export class EmbeddedNode {
  readonly kv: KeyValue;
  /** Everything that etcd clients can do, as methods. */
  readonly coordination: CoordinationServices;
  /** Transactions over keys and values of your own types. Their number is limited by the disks of the cluster only. */
  readonly db: Database;
  /** Buckets and files of any size, for all nodes of the cluster and for S3 clients too. */
  readonly files: Files;
  /** Tables, for this program and for every client of PostgreSQL: ``await node.sql`select * from users where id = ${7}` ``. */
  readonly sql: Sql;
  /** Where the tablets of `db` are, and what transactions wait for. */
  readonly keyspace: KeyspaceServices;
  readonly #node: NodeServices;
  #closing: Promise<void> | undefined;
  #pgConnections = 0;

  constructor(node: NodeServices) {
    this.#node = node;
    this.coordination = checkedCoordination(node.coordination);
    this.db = node.db;
    this.files = node.files;
    this.sql = sqlOf(node.sql);
    this.keyspace = node.keyspace;
    this.kv = new KeyValue(node.coordination);
  }

  /** `host:port` of the public port. Throws AlthingError CONFIG_INVALID with `listen: false`. */
  get address(): string {
    if (this.#node.address !== "") return this.#node.address;
    const why = "it was started with listen: false; remove that option, or use node.pgConfig() for SQL";
    throw new AlthingError("CONFIG_INVALID", `Cannot get the address of the node: ${why}`);
  }

  /** The URL of the public port, as a list for `connect()`. Empty with `listen: false`. */
  get endpoints(): readonly string[] {
    return this.#node.address === "" ? [] : [`http://${this.#node.address}`];
  }

  /** The URL for PostgreSQL clients that use TCP: `postgres://althing@127.0.0.1:7400/althing`. Throws as `address` does. */
  get connectionString(): string {
    return `postgres://althing@${this.address}/althing`;
  }

  /** Options for `new pg.Pool()` whose connections reach this node without TCP and without a password. */
  pgConfig(options?: never): PgConfig {
    checkNoOptions("create the pg configuration", options);
    const stream = (): PgSocket => new PgSocket(this.#node.pg, ++this.#pgConnections);
    return { user: "althing", database: "althing", ssl: false, allowExitOnIdle: true, stream };
  }

  /** Resolves with the reason if the node cannot go on, for example after a disk error. Close the node then. */
  get failed(): Promise<unknown> {
    return this.#node.failed;
  }

  /** Fails with AlthingError CLOSED once `close` was called. */
  async status(): Promise<AlthingNodeStatus> {
    if (this.#closing !== undefined) throw new AlthingError("CLOSED", "Cannot tell the status: the node was closed");
    return await this.#node.status();
  }

  /** Transfers the leadership, answers open requests and writes a checkpoint. A second call waits for the first. */
  close(): Promise<void> {
    this.#closing ??= this.#node.close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/**
 * Starts a node in this process. It never ends the process and installs no signal handlers.
 * Fails with AlthingError: CONFIG_INVALID (its message and `details.field` name the option), ADDRESS_IN_USE,
 * ADDRESS_UNSAFE, DATA_LOCKED, DATA_FOREIGN, DATA_OLDER, DATA_NEWER, DATA_CORRUPT, GROUP_DAMAGED, DISK_FULL, DISK_FAILED.
 */
export async function start(options: StartOptions): Promise<EmbeddedNode> {
  checkStartOptions(options);
  const { cluster } = options;
  const quorums = typeof options.quorums === "string" ? parseQuorums(options.quorums) : options.quorums;
  const id = cluster?.id ?? 1;
  const peerListen = cluster?.peerListen ?? "127.0.0.1:0";
  const name = cluster?.name ?? `node-${id}`;
  const alone: InitialMember = { id, name, address: peerListen, clientUrls: [] };
  const node: NodeConfig = {
    ...nodeDefaults,
    id,
    name,
    peerListen,
    consensus: options.consensus ?? nodeDefaults.consensus,
    ...(quorums === undefined ? {} : { quorums }),
    clientUrls: typeof options.listen === "string" ? [`http://${options.listen}`] : [],
    initialMembers: cluster === undefined ? [alone] : cluster.members,
    limits: { ...defaultLimits, ...options.limits },
    timings: { ...defaultTimings, ...options.timings },
    autoCompaction: options.autoCompaction ?? nodeDefaults.autoCompaction,
  };
  checkNodeConfig(node); // before a folder is made
  const server = {
    node,
    dir: options.dir,
    listen: options.listen ?? "127.0.0.1:0",
    listensForPeers: options.listen !== false || cluster !== undefined,
    insecure: options.insecure ?? false,
    domains: options.domains,
    trustedProxies: options.trustedProxies,
    version,
    processMetrics: false,
    loadsOnDemand: options.listen === undefined,
    expectsRows: true,
  };
  const { observer, memory = false, thread = !memory } = options;
  if (thread) return new EmbeddedNode(await openInThread(server, observer));
  const { openLocalNode } = await localNodeModule(); // with a thread, only that loads the whole node
  return new EmbeddedNode(await openLocalNode({ ...server, observer: observer ?? silentObserver }));
}

async function openInThread(server: ThreadOptions["server"], observer: Observer | undefined): Promise<NodeServices> {
  const started = startNodeWorker(server, observer !== undefined);
  const { openNodeThread } = await import("./embedded/node-thread.ts").catch(async (error: unknown) => {
    await closeWriteGate(started.options.writes);
    await started.worker.terminate();
    throw error;
  });
  return await openNodeThread(started, observer);
}

/** The built package has the node's 600 modules in one file too, which loads several times as fast (`scripts/lib/bundle.ts`). */
function localNodeModule(): Promise<typeof import("./embedded/local-node.ts")> {
  if (import.meta.url.endsWith(".ts")) return import("./embedded/local-node.ts");
  return import(new URL("./bundle/local-node.js", import.meta.url).href);
}
