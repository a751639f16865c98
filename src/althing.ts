/**
 * `althing`: opens a database in memory, in a directory or on a cluster.
 *
 * ```ts
 * import { open } from "althing";
 * await using app = await open("file:data");
 * await app.kv.put("greeting", "hello");
 * console.log(await app.kv.get("greeting"));
 * ```
 *
 * `start` gives full control of an embedded node.
 * It is the same node that `althing node` runs, with the same data directory. The guide is `docs/guide/embed.md`.
 */

import { readdir } from "node:fs/promises";
import { resolve, sep } from "node:path";
import { AlthingError } from "./base/errors.ts";
import { checkKnownOptions } from "./base/known-options.ts";
import type { Client } from "./client/client-api.ts";
import { clock } from "./client/clock.ts";
import { ownerFilesByEndpoints } from "./client/credentials.ts";
import { parseOpenUrl } from "./client/open-url.ts";
import { subscribersByNode } from "./client/sagas/subscribe-sagas.ts";
import type { ConnectOptions } from "./client.ts";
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
import type { EmbeddedNode } from "./embedded/embedded-node.ts";
import { loadLocalNode } from "./embedded/load-local-node.ts";
import { startNodeWorker } from "./embedded/node-worker.ts";
import { requireUnbundled, withDeploymentAdvice } from "./embedded/package-files.ts";
import type { ThreadOptions } from "./embedded/served-node.ts";
import type { NodeServices } from "./embedded/services.ts";
import { closeWriteGate } from "./host/lmdb/write-gate.ts";
import { Deadline, type WaitOptions } from "./ports/deadline.ts";
import { isolated, noopObserver, type Observer } from "./ports/observer.ts";
import { clientUrlOf } from "./wire/address.ts";

export type { BranchDiff, BranchInfo, DiffProgress } from "./api/branch-admin.ts";
export { AlthingError, type ErrorCode, errors } from "./base/errors.ts";
export type { Branch, BranchCredentials, Branches, BranchOptions, Client } from "./client/client-api.ts";
export type { KeyValue, KvEntry, KvEvent, KvPutOptions, KvWatchOptions } from "./client/etcd/key-value.ts";
export type { AccessKey } from "./client/request-signer.ts";
export type { PgConfig } from "./client/sql/failover-socket.ts";
export type { SqlLogin } from "./client/sql/remote-sql.ts";
export type { ConnectOptions } from "./client.ts";
export { EtcdError } from "./coordination/etcd-error.ts";
export type { Change, ChangeFeed, ChangeFeedOptions } from "./database/change-feed-api.ts";
export type { Database, DatabaseTransaction, SnapshotOptions } from "./database/database-api.ts";
export type { Key } from "./database/database-key.ts";
export type { LockOptions, Reader, ScanOptions } from "./database/database-transaction.ts";
export type { KeyChange, KeyWatch } from "./database/key-watch.ts";
export type {
  ChannelListener,
  CopySource,
  ListenOptions,
  Sql,
  SqlOptions,
  SqlParameter,
  SqlRows,
  SqlTransactionOptions,
} from "./database/sql-api.ts";
export type { TransactionOptions } from "./database/transaction-runner.ts";
export { byteValues, jsonOf, textValues, type ValueCodec } from "./database/value-codec.ts";
export type { EmbeddedNode } from "./embedded/embedded-node.ts";
export type { KeyspaceServices } from "./embedded/keyspace-services.ts";
export type { CoordinationServices } from "./embedded/services.ts";
export type { ErasureLayout } from "./fs/erasure/shard-layout.ts";
export type { CorsRule } from "./fs/files/browser-access.ts";
export type { FileData } from "./fs/files/file-data.ts";
export type { FileHandle, FileStats } from "./fs/files/file-handle.ts";
export type { OpenFlags } from "./fs/files/file-opener.ts";
export type { BlockLocation, BucketEntry, FileInfo, Quota, Usage } from "./fs/files/file-service.ts";
export type {
  AppendOptions,
  BucketOptions,
  FileApi as Files,
  FileEntry,
  ListOptions,
  PresignOptions,
  ReadOptions,
  WriteOptions,
} from "./fs/files/files.ts";
export type { FileSplit } from "./fs/files/splits.ts";
export { float64 } from "./keyspace/tuple.ts";
export type { WaitOptions } from "./ports/deadline.ts";
export type { ObservedEvent, Observer } from "./ports/observer.ts";
export { SqlError, type SqlErrorFields } from "./sql/sql-error.ts";

/** The package's version; a test compares it with package.json. */
export const version = "0.2.0";

/** Either `dir` or `memory`. */
export type StartOptions = NodeOptions &
  (
    | {
        /** The data directory, which is created if it is missing. Only one node may use it at a time. */
        readonly dir: string;
        readonly memory?: false;
        readonly from?: undefined;
      }
    | {
        /**
         * For tests: the node keeps all data in memory and runs in the caller's thread. `close` discards the data.
         */
        readonly memory: true;
        readonly dir?: undefined;
        /** The result of `node.image()`. The node begins with a copy of that data. Default: it is empty. */
        readonly from?: Uint8Array | undefined;
      }
  );

/** `signal` and `timeoutMs` apply to the `start` call only. */
export interface NodeOptions extends WaitOptions {
  /** Further directories for the contents of files, each on a disk of its own. They must exist. Default: none. */
  readonly blobDirs?: readonly string[];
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
   * The quorum system of a new Paxos cluster, the same on each member: a string such as `sizes:4,3`, or an object.
   * Default: majorities. An existing cluster uses its stored configuration.
   */
  readonly quorums?: string | QuorumSpec;
  /**
   * A directory with `ca.crt`, `tls.crt` and `tls.key`, as `althing init` writes it. Addresses beyond loopback require
   * it. Default: nodes authenticate each other with the local CA of this user, and clients do not need TLS.
   */
  readonly certsDir?: string;
  /** Another certificate for the public port, in PEM. Default: the node's own. */
  readonly publicCertFile?: string;
  /** The private key of `publicCertFile`. */
  readonly publicKeyFile?: string;
  /** The CAs whose client certificates identify users. Default: `ca.crt`. */
  readonly clientCaFile?: string;
  /** The master keys of server-side encryption: the same on every node, and outside `dir`. Default: none. */
  readonly masterKeyFile?: string;
  /** Accepts clients without TLS from other machines too. Default false. */
  readonly insecure?: boolean;
  /**
   * Domains under which S3 clients may put the bucket into the host name, as in `photos.s3.example.com`. Default: none.
   */
  readonly domains?: readonly string[];
  /**
   * Addresses or CIDR networks of reverse proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` are trusted.
   * Default: none.
   */
  readonly trustedProxies?: readonly string[];
  /**
   * The permissions of clients without credentials: `none`, `data` or `all`, for every user of this machine. Default:
   * `data` for the node's own operating system user only. On an address beyond loopback, only `none` is valid.
   */
  readonly guestAccess?: "none" | "data" | "all";
  /**
   * The number of MapReduce tasks that the node runs concurrently, in child processes. Every client that may submit
   * jobs can then run code on this machine. Default 0.
   */
  readonly jobSlots?: number;
  readonly limits?: Partial<Limits>;
  readonly timings?: Partial<Timings>;
  readonly autoCompaction?: AutoCompaction;
  /** Receives all events of the node, in the caller's thread. Default: none. */
  readonly observer?: Observer;
  /**
   * Runs the node in a worker thread, so that it sends heartbeats while the application blocks its event loop. Default
   * true, and false with `memory`. With false, calls have lower latency, but a blocked event loop stalls the node.
   */
  readonly thread?: boolean;
}

/** `signal` and `timeoutMs` apply to the `open` call only. */
export interface OpenOptions extends WaitOptions {
  /** For `memory:` and `file:`, whenever this process starts the node. An owner that runs already keeps its own. */
  readonly node?: Omit<NodeOptions, "cluster" | "listen" | keyof WaitOptions> & { readonly listen?: string };
  /** For a cluster. Default: from the environment, as for `connect`. */
  readonly client?: Omit<ConnectOptions, keyof WaitOptions>;
}

/**
 * Opens `memory:`, which is a new database each time, `file:DIRECTORY`, or a cluster's endpoints, separated by commas.
 * The last two may end in `?branch=NAME`.
 * Any number of processes of one user can open a directory. The first one runs the node, the others attach to it, and
 * one of them takes over when it exits. Fails as `start` or `connect` does.
 */
export async function open(url: string, options: OpenOptions = {}): Promise<Client> {
  const target = parseOpenUrl(url, process.cwd());
  checkOpenOptions(options);
  const { node = {}, client, ...wait } = options;
  const { branch = client?.branch } = target;
  if ((client?.branch ?? branch) !== branch || (branch !== undefined && target.type === "memory"))
    throw new AlthingError("CONFIG_INVALID", "Cannot open: the URL does not have the branch that client.branch names");
  if (target.type === "cluster") {
    const settings = { ...client, ...wait, ...(branch !== undefined && { branch }) };
    return await (await import("./client.ts")).connect(target.endpoints, settings);
  }
  if (target.type === "memory") return clientOf(await start({ ...node, ...wait, memory: true }));
  const { dir } = target;
  checkStartOptions({ ...node, dir }); // also if this process only attaches
  const paths = absolutePaths({ ...node, dir }); // a takeover may come after a change of the working directory
  const startOwner = (real: string, previous: string | undefined): Promise<EmbeddedNode> => {
    const listen = node.listen ?? (previous?.startsWith("127.0.0.1:") === true ? previous : undefined);
    const given = Object.entries({ ...paths, listen }).filter(([, value]) => value !== undefined);
    return start({ ...node, ...Object.fromEntries(given), dir: real });
  };
  const deadline = new Deadline(clock, "open the directory", wait);
  try {
    const [{ openDirectory }] = await Promise.all([import("./embedded/attached-client.ts"), checkDirectory(paths)]);
    const opened = await openDirectory(dir, { version, start: startOwner }, deadline.signal);
    try {
      deadline.signal.throwIfAborted();
      return branch === undefined ? opened : await branchOf(opened, branch, deadline.signal);
    } catch (error) {
      await opened.close();
      throw error;
    }
  } finally {
    deadline.close();
  }
}

/** Closing the result closes `main`, and with it the branch. */
async function branchOf(main: Client, name: string, signal: AbortSignal): Promise<Client> {
  const branch = await main.branches.open(name, { signal });
  return clientOf({ ...branch, close: () => main.close() }, branch);
}

function checkOpenOptions(options: OpenOptions): void {
  checkKnownOptions("open", options, ["node", "client", "signal", "timeoutMs"]);
  const node = Object(options.node) as Readonly<Record<string, unknown>>; // `start` checks the values
  const field = ["dir", "memory", "from", "cluster", "signal", "timeoutMs"].find((name) => node[name] !== undefined);
  if (field === undefined && node["listen"] !== false) return;
  const message = `Cannot open: node.${field ?? "listen: false"} is an option of start() only`;
  throw new AlthingError("CONFIG_INVALID", message, { details: { field: field ?? "listen" } });
}

/** Hides the members that a cluster lacks, so that code which passes its tests in memory also runs there. */
function clientOf(node: Client, original: Client = node): Client {
  const { kv, db, sql, files, branches, endpoints } = node;
  const close = (): Promise<void> => node.close();
  const client: Client = {
    kv,
    db,
    sql,
    files,
    branches,
    endpoints,
    pgConfig: (none) => node.pgConfig(none),
    close,
    [Symbol.asyncDispose]: close,
  };
  const subscribe = subscribersByNode.get(original);
  if (subscribe !== undefined) subscribersByNode.set(client, subscribe);
  return client;
}

/**
 * Starts a node in this process. It never ends the process and installs no signal handlers.
 * Fails with AlthingError: CONFIG_INVALID (its message and `details.field` name the option), ADDRESS_IN_USE,
 * ADDRESS_UNSAFE, DATA_LOCKED, DATA_FOREIGN, DATA_OLDER, DATA_NEWER, DATA_CORRUPT, GROUP_DAMAGED, DISK_FULL,
 * DISK_FAILED, ABORTED, TIMEOUT.
 *
 * A cancelled start does not interrupt the recovery of the data directory. It closes the node afterwards and fails only
 * then, so nothing is left running and the directory is unlocked.
 */
export async function start(options: StartOptions): Promise<EmbeddedNode> {
  checkStartOptions(options);
  if ((options.jobSlots ?? 0) > 0 && process.platform === "win32") {
    const message = "Cannot start the node: on Windows it cannot run jobs, which need Unix sockets; remove jobSlots";
    throw new AlthingError("CONFIG_INVALID", message, { details: { field: "jobSlots" } });
  }
  if (options.dir !== undefined || options.thread === true) requireUnbundled();
  const { cluster } = options;
  const from =
    options.from && (await import("./embedded/image/image-format.ts")).decodeImage(options.from, version, options);
  const quorums = typeof options.quorums === "string" ? parseQuorums(options.quorums) : options.quorums;
  const { insecure = false } = options;
  const paths = absolutePaths(options);
  const id = cluster?.id ?? 1;
  const peerListen = cluster?.peerListen ?? "127.0.0.1:0";
  const name = cluster?.name ?? `node-${id}`;
  const alone: InitialMember = { id, name, address: peerListen, clientUrls: [] };
  const node: NodeConfig = {
    ...nodeDefaults,
    id,
    name,
    peerListen,
    consensus: options.consensus ?? from?.consensus ?? nodeDefaults.consensus,
    ...(quorums === undefined ? {} : { quorums }),
    clientUrls: typeof options.listen === "string" ? [clientUrlOf(options.listen, { insecure })] : [],
    initialMembers: cluster === undefined ? [alone] : cluster.members,
    limits: { ...defaultLimits, ...options.limits },
    timings: { ...defaultTimings, ...options.timings },
    autoCompaction: options.autoCompaction ?? nodeDefaults.autoCompaction,
  };
  checkNodeConfig(node); // before a directory is created
  const server = {
    node,
    ...paths,
    from,
    listen: options.listen ?? "127.0.0.1:0",
    listensForPeers: options.listen !== false || cluster !== undefined,
    insecure,
    domains: options.domains,
    trustedProxies: options.trustedProxies,
    guestAccess: options.guestAccess,
    jobSlots: options.jobSlots ?? 0,
    version,
    processMetrics: false,
    loadsOnDemand: options.listen === undefined,
    expectsRows: true,
    localTls: paths.dir !== undefined, // for the command line (credentials/only-to-their-cluster)
  };
  const deadline = new Deadline(clock, "start the node", options);
  const opened = await checkDirectory(paths)
    .then(() => openNode(server, options))
    .catch((error: unknown) => Promise.reject(withDeploymentAdvice(error)))
    .finally(() => deadline.close());
  const { dir, certsDir, publicCertFile } = paths;
  if (dir !== undefined) {
    const caFile = certsDir === undefined || publicCertFile !== undefined ? undefined : resolve(certsDir, "ca.crt");
    ownerFilesByEndpoints.set(opened.endpoints, { tokenFile: resolve(dir, "admin.token"), caFile });
  }
  if (!deadline.signal.aborted) return opened;
  await opened.close();
  throw deadline.signal.reason;
}

/** A node opens some files much later, when the application may have changed its working directory. */
function absolutePaths(options: StartOptions) {
  const absolute = (path: string | undefined): string | undefined => (path === undefined ? undefined : resolve(path));
  return {
    dir: absolute(options.dir),
    blobDirs: options.blobDirs?.map((path) => resolve(path)),
    certsDir: absolute(options.certsDir),
    publicCertFile: absolute(options.publicCertFile),
    publicKeyFile: absolute(options.publicKeyFile),
    clientCaFile: absolute(options.clientCaFile),
    masterKeyFile: absolute(options.masterKeyFile),
  };
}

/** An operator creates `drain` before the first start to keep all blobs off this disk. */
const HARMLESS_NAMES: ReadonlySet<string> = new Set(["lost+found", "drain"]);

/** A node must not mix its files, which include a token, with those of a project or of another database. */
async function checkDirectory(paths: ReturnType<typeof absolutePaths>): Promise<void> {
  const { dir, certsDir, masterKeyFile, publicCertFile, publicKeyFile, clientCaFile, blobDirs = [] } = paths;
  if (dir === undefined) return;
  const names = await readdir(dir).catch((): string[] => []); // the node creates it, or reports the error
  if (names.includes("identity") || names.includes("lock")) return; // the lock is the first file of a node
  const given = [certsDir, masterKeyFile, publicCertFile, publicKeyFile, clientCaFile, ...blobDirs];
  const own = given.flatMap((path) => (path === undefined ? [] : [path + sep]));
  if (own.includes(dir + sep)) return;
  const isExpected = (name: string): boolean =>
    name.startsWith(".") || HARMLESS_NAMES.has(name) || own.some((path) => path.startsWith(resolve(dir, name) + sep));
  const foreign = names.find((name) => !isExpected(name));
  if (foreign === undefined) return;
  const why = `it contains ${foreign}, and no data of a node; nothing was changed; choose a new or empty directory`;
  throw new AlthingError("DATA_FOREIGN", `Cannot use the data directory ${dir}: ${why}`);
}

async function openNode(server: ThreadOptions["server"], options: StartOptions): Promise<EmbeddedNode> {
  const { memory = false, thread = !memory } = options;
  const observer = options.observer && isolated(options.observer);
  const opening = thread
    ? openInThread(server, observer)
    : loadLocalNode().then((openLocalNode) => openLocalNode({ ...server, observer: observer ?? noopObserver }));
  // The application's side loads while the node starts.
  const [services, { OpenNode }] = await Promise.all([opening, import("./embedded/embedded-node.ts")]);
  return new OpenNode(services, server.insecure);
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
