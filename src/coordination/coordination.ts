/**
 * etcd's services on one replicated group. Each node has one instance, and any node can serve any call. A call fails
 * with an `EtcdError`, which has etcd's code and message, or with an `AlthingError` where etcd has no such error.
 */

import { BytesError } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { Limits } from "../config/limits.ts";
import type { Caller } from "../group/handle.ts";
import type { BackgroundLane } from "../ports/background-lane.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Ports } from "../ports/ports.ts";
import type { ReaderLane } from "../storage/engine/reader-lane.ts";
import { AutoCompaction, type AutoCompactionMode } from "./auto-compaction.ts";
import { ClusterService, type RemovalGuard } from "./cluster-service.ts";
import { ElectionService } from "./election-service.ts";
import { EtcdError } from "./etcd-error.ts";
import type { IndexQuota } from "./index-quota.ts";
import { KvService } from "./kv-service.ts";
import { decodeLeaderCall, encodeLeaderReply } from "./leader-call.ts";
import { LeaseService } from "./lease-service.ts";
import { Lessor } from "./lessor.ts";
import { LockQueue } from "./lock-queue.ts";
import { LockService } from "./lock-service.ts";
import { MaintenanceService } from "./maintenance-service.ts";
import { MemberAlarms } from "./member-alarms.ts";
import { ReplicatedDirectory } from "./replicated-directory.ts";
import { ReplicatedSettings } from "./replicated-settings.ts";
import { type CoordinationHandle, ReplicatedStore } from "./replicated-store.ts";
import type { Store } from "./store/store.ts";
import { checkClock } from "./timestamps/clock-quorum.ts";
import { TimestampOracle } from "./timestamps/timestamp-oracle.ts";
import { TimestampRequests } from "./timestamps/timestamp-requests.ts";
import { WatchHub } from "./watch/watch-hub.ts";

/**
 * The etcd version whose protocol is implemented and reported. Kubernetes uses its watch cache for consistent lists
 * only from 3.4.31 on, because progress responses of earlier versions could overtake events (watch/safe-progress).
 */
export const ETCD_VERSION = "3.4.31";

/** A call to the leader is retried after this many election timeouts without a response. */
const ATTEMPT_ELECTIONS = 2;

export interface CoordinationOptions {
  readonly handle: CoordinationHandle;
  /** The state machine that `handle` replicates. */
  readonly store: Store;
  readonly ports: Pick<Ports, "clock" | "random" | "observer" | "tasks"> & { readonly kernels: Kernels };
  readonly clusterId: bigint;
  readonly limits: Pick<
    Limits,
    "requestBytesMax" | "txnOperationsMax" | "deletedKeysMax" | "watchQueueBytesMax" | "etcdIndexBytesMax"
  >;
  readonly electionMs: number;
  readonly callTimeoutMs: number;
  /** `lease`: the leader serves reads under its lease. Safe only with suitable timings. Default `linearizable`. */
  readonly readLevel?: "linearizable" | "lease";
  readonly autoCompaction?: AutoCompactionMode;
  /** How often the leader writes the remaining time of long leases to the log. Default 0: never, as in etcd. */
  readonly leaseCheckpointMs?: number;
  /** The interval of progress notifications for idle watchers that requested them. Default ten minutes, as in etcd. */
  readonly watchProgressMs?: number;
  /** The maximum number of watchers on this node. Default 225,000, of which one user gets 200,000. */
  readonly watchersMax?: number;
  /** For tests: see `WatchHubOptions`. */
  readonly smallChangesMax?: number;
  readonly eventsMax?: number;
  readonly removalGuard?: RemovalGuard;
  /** Whether this node has a connection to another one. Default: true. */
  readonly isConnected?: (node: NodeId) => boolean;
  /** Responds to `verifyClaim` of an acceptor. Default: false. */
  readonly vouch?: (claim: Uint8Array) => Promise<boolean>;
}

export class Coordination {
  readonly kv: KvService;
  readonly watches: WatchHub;
  readonly leases: LeaseService;
  readonly locks: LockService;
  readonly elections: ElectionService;
  readonly cluster: ClusterService;
  readonly maintenance: MaintenanceService;
  readonly alarms: MemberAlarms;
  readonly quota: IndexQuota;
  /** Timestamps for transactions. They are not part of etcd's protocol. */
  readonly timestamps: TimestampRequests;
  /** The cluster's own records, such as where the tablets are. They are not part of etcd's protocol either. */
  readonly directory: ReplicatedDirectory;
  readonly settings: ReplicatedSettings;
  readonly #vouch: CoordinationOptions["vouch"];
  readonly #clock: Ports["clock"];
  readonly #lessor: Lessor;
  readonly #autoCompaction: AutoCompaction;
  /** This node's oracle. It issues timestamps only while the node leads. */
  readonly oracle: TimestampOracle;
  readonly #lane: BackgroundLane;
  readonly #readers: ReaderLane | undefined;
  readonly #stopListening: () => void;
  readonly #stopFollowing: () => void;

  constructor(options: CoordinationOptions) {
    const { handle, store, ports, limits, callTimeoutMs, readLevel = "linearizable" } = options;
    const { clock, observer, random, kernels } = ports;
    this.#vouch = options.vouch;
    this.#lane = store.lane;
    this.#readers = store.readers;
    const replicated = new ReplicatedStore({
      handle,
      store,
      clock,
      random,
      observer,
      clusterId: options.clusterId,
      requestBytesMax: limits.requestBytesMax,
      indexBytesMax: limits.etcdIndexBytesMax,
      readLevel,
    });
    this.quota = replicated.quota;
    this.kv = new KvService(replicated, {
      txnOperationsMax: limits.txnOperationsMax,
      deletedKeysMax: limits.deletedKeysMax,
      callTimeoutMs,
      latin1: (bytes) => kernels.latin1(bytes),
    });
    this.#lessor = new Lessor({
      handle,
      table: store.leases,
      clock,
      observer,
      electionMs: options.electionMs,
      checkpointIntervalMs: options.leaseCheckpointMs ?? 0,
    });
    const attemptMs = ATTEMPT_ELECTIONS * options.electionMs;
    this.leases = new LeaseService(replicated, this.#lessor, { callTimeoutMs, attemptMs });
    this.watches = new WatchHub({
      store,
      clock,
      observer,
      header: (revision) => replicated.header(revision),
      progressIntervalMs: options.watchProgressMs ?? 600_000,
      fragmentBytes: limits.requestBytesMax,
      watchersMax: options.watchersMax ?? 225_000,
      smallChangesMax: options.smallChangesMax,
      eventsMax: options.eventsMax,
      queueBytesMax: limits.watchQueueBytesMax,
      rejection: () => (handle.status().removedAsOf === undefined ? undefined : removed()),
    });
    const queue = new LockQueue({ store: replicated, kv: this.kv, leases: this.leases, watches: this.watches });
    this.locks = new LockService(replicated, this.kv, queue);
    this.elections = new ElectionService(replicated, this.kv, queue);
    this.cluster = new ClusterService(replicated, options.removalGuard, options.isConnected);
    this.maintenance = new MaintenanceService(replicated, { version: ETCD_VERSION, kernels });
    this.#autoCompaction = new AutoCompaction(ports, replicated, options.autoCompaction ?? { type: "off" });
    this.#clock = clock;
    this.alarms = new MemberAlarms(ports, replicated);
    this.directory = new ReplicatedDirectory(handle, store);
    this.oracle = new TimestampOracle({
      handle,
      store,
      directory: this.directory,
      clock,
      proof: readLevel,
      attemptMs,
      checkClock: () => checkClock(handle, clock),
    });
    this.timestamps = new TimestampRequests({ handle, oracle: this.oracle, clock, callTimeoutMs, attemptMs });
    this.settings = new ReplicatedSettings(this.directory);
    this.#stopListening = store.listen({
      published: () => undefined,
      replaced: () => this.kv.driveCompaction(),
      compacting: () => this.kv.driveCompaction(),
      damaged: () => this.#lessor.close(), // its lease table no longer changes, so another node must expire the leases
    });
    this.#stopFollowing = handle.onChange(() => this.watches.endIfRejecting());
    handle.onCall((call, from, isForeign = false) => this.#handleCall(call, { from, isForeign }));
  }

  close(): void {
    this.#lane.close(); // before the files of the store are closed
    this.#readers?.close();
    this.#stopListening();
    this.#stopFollowing();
    this.directory.close();
    this.timestamps.close();
    this.oracle.close();
    this.#autoCompaction.close();
    this.alarms.close();
    this.#lessor.close();
    this.watches.close();
  }

  async #handleCall(bytes: Uint8Array, caller: Caller): Promise<Uint8Array> {
    return await encodeLeaderReply(async () => {
      try {
        const call = decodeLeaderCall(bytes);
        switch (call.type) {
          case "timestamps":
            return await this.oracle.take(call.count, { ...caller, term: call.term });
          case "learner-ready":
            return this.cluster.learnerReady(call.member) ? 1 : 0;
          case "clock":
            return Math.floor(this.#clock.wallMs());
          case "vouch":
            return (await this.#vouch?.(call.claim)) === true ? 1 : 0;
          default:
            return await this.leases.handleCall(call);
        }
      } catch (error) {
        if (error instanceof BytesError) throw new EtcdError("REQUEST_MALFORMED", { cause: error });
        throw error;
      }
    });
  }
}

/** A removed node applies no more entries, so a watch would never get an event. Its client must try another node. */
function removed(): AlthingError {
  return new AlthingError("GROUP_NO_LEADER", "Cannot watch: this node was removed from the cluster");
}
