/**
 * A complete node on Node.js: its system ports, the node itself, the protocol server, and metrics. Used by both the
 * command line and embedded nodes. Everything that was opened is closed in reverse order, even if opening fails
 * partway.
 */

import { existsSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { AlthingError } from "../base/errors.ts";
import { Ledger } from "../base/ledger.ts";
import { Scope } from "../base/scope.ts";
import type { GuestAccess, NodeConfig } from "../config/node-config.ts";
import { ETCD_VERSION } from "../coordination/coordination.ts";
import { AlarmType } from "../coordination/messages.ts";
import type { StoredFiles } from "../fs/files/stored-files.ts";
import { blobDirectories, checkBlobDirectories } from "../host/blob-directories.ts";
import { DirectoryUsage } from "../host/directory-usage.ts";
import type { Confinement } from "../host/job-sandbox.ts";
import { prepareWriterThread } from "../host/lmdb/lmdb-writer.ts";
import { memoryBudget } from "../host/memory-budget.ts";
import type { MemoryDisk } from "../host/memory-disk.ts";
import { openMemoryPorts, openNodePorts } from "../host/node-ports.ts";
import { fanOut } from "../host/observers/fan-out.ts";
import { MetricsObserver } from "../host/observers/metrics-observer.ts";
import { rateLimited } from "../host/observers/rate-limited.ts";
import { RecentLog } from "../host/observers/recent-log.ts";
import { affordableConnections, openFileLimit } from "../host/open-file-limit.ts";
import { siblingModule } from "../host/sibling-module.ts";
import type { CertificateFiles, NodeCertificates } from "../host/tls/node-certificates.ts";
import type { NodeEvents } from "../node/events/node-events.ts";
import { AlthingNode } from "../node/node.ts";
import { TABLET_ENGINE_DIRECTORY } from "../node/tablets/tablet-engine.ts";
import type { TaskPorts } from "../ports/background-task.ts";
import type { Observer } from "../ports/observer.ts";
import type { Ports } from "../ports/ports.ts";
import type { DevControl } from "../protocols/console/dev-control.ts";
import type { NodeReportOptions } from "../protocols/console/node-report.ts";
import { RecentEvents } from "../protocols/console/recent-events.ts";
import { CallCounts } from "../protocols/grpc/call-counts.ts";
import { explainedStatus, type KnownProblems, removedNodeStatus } from "../protocols/grpc/status-mapping.ts";
import { Traffic } from "../protocols/request-metrics.ts";
import type { SqlServer } from "../sql/contract/sql-session.ts";
import type { Engine, EngineOpener } from "../storage/engine/engine.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { clientUrlOf } from "../wire/address.ts";
import { certificateMetrics, openCertificates } from "./certificates.ts";
import { ADMIN_TOKEN_FILE, openAdminToken, readAdminToken } from "./config/admin-token.ts";
import { openMasterKeyFile } from "./config/master-key-file.ts";
import { type DataServices, dataServices } from "./data-services.ts";
import { createFirstAdministrator, type FirstAdministrator, firstPassword } from "./first-administrator.ts";
import { requireNoOtherUse } from "./foreign-directory.ts";
import { entranceOf, guestAccessOf } from "./guests.ts";
import { branchMetrics } from "./monitoring/branch-metrics.ts";
import {
  backupMetrics,
  diskMetrics,
  encryptionMetrics,
  eventMetrics,
  ledgerMetrics,
  replicationMetrics,
  scrubMetrics,
  versionMetrics,
} from "./monitoring/service-metrics.ts";
import { workloadReader } from "./monitoring/workload.ts";
import { workloadMetrics } from "./monitoring/workload-metrics.ts";
import {
  accessMetrics,
  catalogLeaseMetrics,
  type EtcdStats,
  etcdMetrics,
  gcMetrics,
  readMetrics,
  requestMetrics,
  runMetrics,
  sqlMetrics,
  taskMetrics,
  transactionMetrics,
} from "./node-metrics.ts";
import { openProtocolServer, type ProtocolServer } from "./protocol-server.ts";
import { engineSizes } from "./sql-budget.ts";
import { withoutListening } from "./without-ports.ts";
import { publishZone } from "./zone-publisher.ts";

export interface ServerOptions extends CertificateFiles {
  readonly node: NodeConfig;
  /**
   * The data directory, created if it is missing. Undefined: all data is in memory, and is lost when the server closes.
   */
  readonly dir: string | undefined;
  /** The files of a node without `dir`. Default: none yet. */
  readonly memoryDisk?: MemoryDisk | undefined;
  /** Further directories for blobs. They need `dir`. */
  readonly blobDirs?: readonly string[] | undefined;
  /** `host:port` of the public port; port 0 picks a free one. `false`: the node has no public port. */
  readonly listen: string | false;
  /** `false`: the node opens no peer port, because it is a cluster of one. Default true. */
  readonly listensForPeers?: boolean;
  /** Accepts clients without TLS from other machines too. */
  readonly insecure: boolean;
  /** The public port offers TLS even without configured certificates, with one from the user's local CA. */
  readonly localTls?: boolean;
  readonly administrator?: FirstAdministrator | undefined;
  /** The node's failure domain. Undefined: its placement record is not changed. */
  readonly zone?: string | undefined;
  /** As in `ProtocolServerOptions`. */
  readonly domains?: readonly string[] | undefined;
  readonly trustedProxies?: readonly string[] | undefined;
  /**
   * The permissions of clients without credentials: `none`, `data` or `all`, for every user of this machine. Default:
   * `data` for the node's own operating system user only. On an address beyond loopback, only `none` is valid.
   */
  readonly guestAccess?: GuestAccess | undefined;
  /** Default: `admin.token` in `dir`, which is created if it is missing. Without `dir` there is no such token. */
  readonly adminTokenFile?: string | undefined;
  /** The master keys of server-side encryption. It must be outside `dir`. Default: none. */
  readonly masterKeyFile?: string | undefined;
  /** Concurrent job tasks alongside this node, which the owner of the server starts. Default: none. */
  readonly jobSlots?: number;
  /** As in `ProtocolServerOptions`. */
  readonly jobConfinement?: (() => Promise<Confinement>) | undefined;
  readonly observer: Observer;
  /** This package's version. */
  readonly version: string;
  /** Export the process's memory, CPU and event-loop metrics. Off if the process belongs to an application. */
  readonly processMetrics: boolean;
  /** As in `ProtocolServerOptions`. Default: only without a data directory. */
  readonly loadsOnDemand?: boolean;
  /** A transaction follows immediately, so a new data directory starts its writer thread together with the node. */
  readonly expectsRows?: boolean;
  /** Called before SQL is loaded for its first client. */
  readonly beforeSql?: () => void;
  /** The command prefix for CLI commands that the console suggests. Default `althing`. */
  readonly invocation?: string;
  /** For the console of `althing dev`. */
  readonly dev?: DevControl;
}

export class Server {
  readonly node: AlthingNode;
  /** Undefined on an acceptor. */
  readonly data: DataServices | undefined;
  /** guests/owner-only */
  readonly guestPassword?: string | undefined;
  readonly #server: ProtocolServer | undefined;
  readonly #scope: Scope;

  constructor(
    { node, data, guestPassword }: Pick<Server, "node" | "data" | "guestPassword">,
    server: ProtocolServer | undefined,
    scope: Scope,
  ) {
    this.node = node;
    this.data = data;
    this.guestPassword = guestPassword;
    this.#server = server;
    this.#scope = scope;
  }

  /** The file API of `main`, for programs. Undefined on an acceptor, as are `sql` and `events`. */
  get files(): StoredFiles | undefined {
    return this.data?.files;
  }

  get sql(): SqlServer | undefined {
    return this.data?.sql;
  }

  get events(): NodeEvents | undefined {
    return this.data?.events;
  }

  /** `host:port` of the public port, or an empty string without one. */
  get address(): string {
    return this.#server?.address ?? "";
  }

  /** See `ProtocolServer.routes`. */
  get routes(): readonly string[] {
    return this.#server?.routes ?? [];
  }

  /** See `ProtocolServer.serveApi`. */
  serveApi(socket: Socket): void {
    if (this.#server === undefined) socket.destroy();
    else this.#server.serveApi(socket);
  }

  get peerAddress(): string {
    return this.node.peerAddress;
  }

  /** Resolves with the reason when the node cannot continue; the owner then closes the server. */
  get failed(): Promise<unknown> {
    return this.node.failed;
  }

  /** The first step of a graceful shutdown: `readyz` fails from now on, and all clients are still served. */
  async beginShutdown(): Promise<void> {
    this.#server?.announceShutdown();
    await this.node.beginShutdown();
  }

  /**
   * The second step, before `close`. Waits up to `graceMs` for this node's clients, and as long again for the row locks
   * that the clients of other nodes hold here.
   */
  async drain(graceMs: number): Promise<void> {
    await this.#server?.drain(graceMs);
    await this.node.keyspace?.handOver(graceMs);
  }

  async close(): Promise<void> {
    await this.#scope.close();
  }
}

/** Fails as `openCertificates`, `AlthingNode.open` and `openProtocolServer` do. */
export async function openServer(given: ServerOptions): Promise<Server> {
  const options = withIndexQuota(withinOpenFileLimit(given));
  guestAccessOf(options); // fails before anything is opened
  const blobDirs = blobDirsOf(options);
  const givenToken = options.adminTokenFile === undefined ? undefined : await readAdminToken(options.adminTokenFile);
  const masterKeys = await openMasterKeyFile(
    options.masterKeyFile,
    options.dir === undefined ? [] : [options.dir, ...blobDirs],
  );
  const isNew = options.dir !== undefined && !existsSync(join(options.dir, TABLET_ENGINE_DIRECTORY));
  if (isNew && options.administrator !== undefined && options.node.initialMembers !== undefined) {
    firstPassword(options.administrator); // fails before a cluster forms that no user could log in to
  }
  await using scope = new Scope();
  const metrics = new MetricsObserver({ processMetrics: options.processMetrics });
  const events = new RecentEvents(options.node.id);
  const log = new RecentLog();
  const observer = fanOut(rateLimited(fanOut(options.observer, log)), metrics, events);
  const { cluster, id: nodeId, peerListen, limits } = options.node;
  const certificates = openCertificates({ cluster, nodeId }, { ...options, peerListen }, observer);
  const { ports: opened, engines } = await openStorage(options, { observer, certificates }, engineSizes(limits));
  if (isNew && options.expectsRows === true) prepareWriterThread();
  const network = options.listensForPeers === false ? withoutListening(opened.network) : opened.network;
  const ports = { ...opened, network: options.dev?.around(network) ?? network };
  const directories = options.dir === undefined ? undefined : await blobDirectories(options.dir, blobDirs);
  const tuning = { packageVersion: options.version, files: { directories }, masterKeys };
  const node = scope.own(await AlthingNode.open(ports, engines, options.node, tuning));
  certificates.onReload = (reason) => {
    const event = { category: "admin", action: "certificates.reload", user: undefined, address: undefined } as const;
    node.audit.record({ ...event, outcome: reason === undefined ? "success" : "failure", details: { reason } });
  };
  scope.defer(metrics.onCollect(() => sample(metrics, node)));
  let endpoint: string | undefined;
  const traffic = new Traffic();
  const calls = new CallCounts();
  scope.defer(recordClusterEvents(node, events));
  const ledger = new Ledger(ports.clock);
  const { node: config, beforeSql } = options;
  const data = dataServices(scope, node, { ports, ledger, config, beforeSql, endpoint: () => endpoint });
  applyConfiguration(scope, node, { ...ports, tasks: node.tasks }, options);
  if (options.listen === false) return new Server({ node, data }, undefined, scope.move());
  const isRemoved = (): boolean => node.group.status().removedAsOf !== undefined;
  const adminToken =
    givenToken ?? (options.dir === undefined ? undefined : await openAdminToken(join(options.dir, ADMIN_TOKEN_FILE)));
  const entrance = entranceOf(options, adminToken);
  const onRejected = (why: string, address: string | undefined): void => {
    observer.observe({ type: "client-certificate-rejected", level: "warn", address, why });
    node.audit.logins.failed({ protocol: "tls", method: "certificate", name: undefined, address: address ?? "" }, why);
  };
  const disk = options.dir === undefined ? undefined : new DirectoryUsage(options.dir);
  const tls = () => ({ insecure: options.insecure, ...certificates.report() });
  const server = scope.own(
    await openProtocolServer(
      {
        address: options.listen,
        insecure: options.insecure,
        tls: certificates.isConfigured || options.localTls === true ? { certificates, onRejected } : undefined,
        domains: options.domains,
        trustedProxies: options.trustedProxies,
        authenticator: node.authenticator(entrance),
        coordination: node.coordination,
        report: reportOf(options, node, { traffic, events, tls, disk }),
        traffic,
        calls,
        servesSql: data !== undefined,
        loadsOnDemand: options.loadsOnDemand === true || options.dir === undefined,
        limits: options.node.limits,
        ledger,
        timings: { unreadMs: options.node.timings.unreadMs, snapshotHoldMs: options.node.timings.snapshotHoldMs },
        jobSlots: options.jobSlots,
        jobConfinement: options.jobConfinement,
        tasks: node.tasks,
        debug: { config: options.node, log },
        join: { tokens: node.joinTokens, ca: () => certificates.ca },
        observer,
        lane: node.store.lane,
        ...(node.store.readers === undefined ? {} : { readers: node.store.readers }),
        metrics: () => metrics.collect(),
        health: { livez: () => [], readyz: () => node.unreadiness(), dataChecks: () => node.readiness?.checks() ?? [] },
        hasLeader: () => node.group.leader !== undefined && !isRemoved(),
        isRemoved,
        mapStatus: explainedStatus(removedNodeStatus(isRemoved), () => problemsOf(node)),
        version: { etcdServer: ETCD_VERSION, etcdCluster: "3.4.0", althing: node.version },
      },
      async () => {
        const { acceptorProtocols, dataNodeProtocols } = await import("./protocols.ts");
        return data === undefined ? acceptorProtocols : (port) => dataNodeProtocols(port, data);
      },
    ),
  );
  endpoint = clientUrlOf(server.address, options);
  metrics.addSource(() => etcdMetrics(etcdStats(node, events, server.bytes), calls));
  metrics.addSource(() => requestMetrics(traffic));
  ledger.add(node.coordination.quota);
  ledger.add(node.coordination.watches.watchers);
  metrics.addSource(() => ledgerMetrics(ledger));
  const sessions = data && (() => data.sql.sessionCounts());
  const connections = (): number => server.connections;
  const workload = workloadReader(scope, { node, ports, disk, sessions, connections, runWaiters: data?.runWaiters });
  metrics.addSource(async () => workloadMetrics(await workload()));
  metrics.addSource(() => certificateMetrics(certificates.report()));
  metrics.addSource(() => versionMetrics(node.version));
  metrics.addSource(() => taskMetrics(node.tasks.list()));
  metrics.addSource(() => accessMetrics(node.audit.counts, node.access.counts));
  if (data !== undefined) {
    const { keyspace, sqlMemory, sqlCounts, catalogLeaseCounts } = data;
    ledger.add(data.runWaiters);
    metrics.addSource(() => data.changeLogs.metrics());
    metrics.addSource(() => transactionMetrics(keyspace.transactionOutcomes, keyspace.openTransactions));
    metrics.addSource(() => replicationMetrics(data.replication.controller));
    metrics.addSource(() => diskMetrics(node.files?.local.disks ?? []));
    metrics.addSource(() => backupMetrics(data.backups.runner, data.backups.env.counts, Date.now()));
    metrics.addSource(() => runMetrics(keyspace.runCounts));
    metrics.addSource(() => gcMetrics(keyspace.gcHorizon));
    metrics.addSource(() => scrubMetrics(data.scrub.known, keyspace.rebuiltReplicas));
    metrics.addSource(() => encryptionMetrics(data.objects.encryption.keyring));
    metrics.addSource(() => eventMetrics(data.events.dispatcher));
    metrics.addSource(() => readMetrics(keyspace.readCounts));
    metrics.addSource(() => sqlMetrics(sqlMemory, sqlCounts));
    metrics.addSource(() => catalogLeaseMetrics(catalogLeaseCounts));
    metrics.addSource(() => branchMetrics(node, node.group.leader === node.group.nodeId));
  }
  const { guestPassword } = entrance;
  return new Server({ node, data, guestPassword }, server, scope.move());
}

/** The default depends on the memory, which the node itself cannot read. */
function withIndexQuota(options: ServerOptions): ServerOptions {
  const { node } = options;
  if (node.limits.etcdIndexBytesMax > 0) return options;
  const etcdIndexBytesMax = Math.floor(memoryBudget(node.limits.memoryBytesMax).heapBytes / 4);
  return { ...options, node: { ...node, limits: { ...node.limits, etcdIndexBytesMax } } };
}

/** open-files/reserved-for-data */
function withinOpenFileLimit(options: ServerOptions): ServerOptions {
  const { node, listen, observer } = options;
  const connectionsMax = affordableConnections("clients", node.limits.connectionsMax);
  if (listen === false || connectionsMax === node.limits.connectionsMax) return options;
  const why = `the limit of open files is ${openFileLimit()}; raise it with ulimit -n, or LimitNOFILE in the unit`;
  observer.observe({ type: "connections-limited", level: "warn", connectionsMax, why });
  return { ...options, node: { ...node, limits: { ...node.limits, connectionsMax } } };
}

/** Starts the tasks that copy options into the replicated state. An acceptor has none. */
function applyConfiguration(scope: Scope, node: AlthingNode, ports: TaskPorts, options: ServerOptions): void {
  const { users, group } = node;
  if (users === undefined) return;
  const { directory } = node.coordination;
  const parts = { id: group.nodeId, users, directory, hasLeader: () => group.leader !== undefined };
  if (options.administrator !== undefined) scope.own(createFirstAdministrator(options.administrator, parts, ports));
  if (options.zone !== undefined) scope.own(publishZone(options.zone, parts, ports));
}

/** Fails with CONFIG_INVALID. */
function blobDirsOf({ dir, blobDirs = [], node }: ServerOptions): readonly string[] {
  if (node.acceptor === true && blobDirs.length > 0)
    throw new AlthingError("CONFIG_INVALID", "Cannot use blobDirs: an acceptor stores no files; remove the option");
  if (dir !== undefined) checkBlobDirectories(dir, blobDirs);
  return blobDirs;
}

async function openStorage(
  { dir, memoryDisk }: ServerOptions,
  shared: { readonly observer: Observer; readonly certificates: NodeCertificates },
  sizes: ReturnType<typeof engineSizes>,
): Promise<{ readonly ports: Ports; readonly engines: EngineOpener }> {
  if (dir === undefined) {
    const ports = openMemoryPorts(shared, memoryDisk);
    return { ports, engines: memoryEngineOpener(ports) };
  }
  requireNoOtherUse(dir);
  const { lmdbOpener } = await import("../host/lmdb/lmdb-engine.ts");
  const ports = await openNodePorts({ directory: dir, ...shared });
  const readerModule = (directory: string): URL =>
    directory === TABLET_ENGINE_DIRECTORY
      ? siblingModule(import.meta.url, "tablet-reader-thread")
      : siblingModule(import.meta.url, "reader-thread");
  const open = (directory: string): Promise<Engine> =>
    lmdbOpener(dir, { readerModule: readerModule(directory), ...sizes }).open(directory);
  return { ports, engines: { ...lmdbOpener(dir), open } };
}

function etcdStats(
  { group, store, config }: AlthingNode,
  { leaderChanges }: RecentEvents,
  { received: receivedBytes, sent: sentBytes }: ProtocolServer["bytes"],
): EtcdStats {
  const { role, commit, applied, pendingCommands } = group.status();
  const holdsState = config.acceptor !== true;
  const { fileBytes, usedBytes } = holdsState ? store.size() : { fileBytes: 0, usedBytes: 0 };
  return {
    hasLeader: group.leader !== undefined,
    isLeader: role === "leader",
    leaderChanges,
    committed: commit,
    applied,
    pending: pendingCommands,
    keys: holdsState ? store.mvcc.liveKeyCount : 0,
    ...{ fileBytes, usedBytes, receivedBytes, sentBytes },
    version: ETCD_VERSION,
  };
}

function problemsOf({ group, store, coordination }: AlthingNode): KnownProblems {
  const { missing, diskFull, nodeId } = group.status();
  const full = new Set(diskFull ? [Number(nodeId)] : []);
  const alarms = store.isComplete ? store.alarms : [];
  for (const { alarm, memberId } of alarms) if (alarm === AlarmType.NOSPACE) full.add(Number(memberId));
  return { missing, full: [...full].sort((a, b) => a - b), isAtQuota: !diskFull && coordination.quota.isRationed };
}

function reportOf(
  { node: { id, name, cluster }, version, invocation = "althing", dev, jobConfinement }: ServerOptions,
  { coordination, store, keyspace, files, version: clusterVersion }: AlthingNode,
  parts: Pick<NodeReportOptions, "traffic" | "events" | "tls" | "disk">,
): NodeReportOptions {
  return {
    ...{ id, name, cluster, version, invocation, dev, jobConfinement, ...parts },
    status: () => coordination.maintenance.status(),
    members: async () => (await coordination.cluster.list({ linearizable: false })).members,
    clusterVersion,
    keys: () => store.mvcc.liveKeyCount,
    // Not the size of the storage engine, which lags until the next checkpoint.
    rowBytes: () => keyspace?.rowBytes ?? 0,
    fileBytes: async () => (await files?.state())?.bytes ?? 0,
  };
}

/** Records cluster events that are not emitted to any Observer. Returns a function that unsubscribes. */
function recordClusterEvents({ group, coordination, keyspace }: AlthingNode, events: RecentEvents): () => void {
  let { leader } = group;
  const stopLeader = group.onChange(() => {
    if (group.leader === leader) return;
    if (group.leader === undefined) events.record("leader-lost", leader ?? 0);
    else events.record("leader-won", group.leader, group.term);
    leader = group.leader;
  });
  let tablets = keyspace?.tabletCount ?? 0;
  const stopTablets = coordination.directory.onChange(() => {
    const now = keyspace?.tabletCount ?? 0;
    if (tablets > 0 && now !== tablets) events.record(now > tablets ? "tablet-split" : "tablet-merged", 0);
    tablets = now;
  });
  return () => {
    stopLeader();
    stopTablets();
  };
}

function sample(metrics: MetricsObserver, node: AlthingNode): void {
  const { group } = node.status();
  const labels = { group: 1 };
  metrics.set("groupLeader", group.role === "leader" ? 1 : 0, labels);
  metrics.set("groupTerm", group.term, labels);
  metrics.set("groupCommitIndex", group.commit, labels);
  metrics.set("groupAppliedIndex", group.applied, labels);
  metrics.set("groupPendingCommands", group.pendingCommands, labels);
  metrics.set("groupSessions", group.sessions, labels);
  const isReady = node.unreadiness().length === 0 && node.readiness?.checks().every(({ isOk }) => isOk) === true;
  metrics.set("peersRelayed", node.relayedPeers.length);
  metrics.set("ready", isReady ? 1 : 0);
  metrics.set("walHasSpace", group.diskFull ? 0 : 1);
}
