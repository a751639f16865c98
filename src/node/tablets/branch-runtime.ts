/**
 * What a node has once for main and once for each branch: the routing of its keys, its transaction gateway, the
 * recovery of its transactions, and its garbage collection. None of these has a timer while the branch is idle, except
 * for the rounds of garbage collection.
 * Leaves  replicas, the engine and the oracle, which all branches share, to `keyspace.ts`.
 *
 * branch-runtime/own-tablets. Every request is routed by the map of its own branch, so it reaches no other's tablets.
 */
import type { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { Scope } from "../../base/scope.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { type Database, openDatabase } from "../../database/database.ts";
import { SnapshotHolds } from "../../database/held-snapshot.ts";
import { type BranchId, MAIN_BRANCH, type TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import type { Ports } from "../../ports/ports.ts";
import { Gateway, type GatewayOptions } from "../../txn/gateway/gateway.ts";
import { RecoveryDriver } from "../../txn/recovery/recovery-driver.ts";
import type { TabletLink } from "../../txn/tablet-link.ts";
import type { PlainTransaction, PlainTransactionOptions, TransactionService } from "../../txn/transaction-service.ts";
import type { FollowerSnapshots } from "./follower-snapshots.ts";
import { type FullNodes, rejectingWrites } from "./full-disk.ts";
import { GcController, type GcControllerOptions } from "./gc-controller.ts";

export interface BranchRuntimeOptions {
  readonly branch: BranchId;
  readonly ports: Ports;
  readonly map: () => TabletMap;
  readonly link: TabletLink;
  readonly fullNodes: FullNodes;
  readonly followerSnapshots: FollowerSnapshots;
  readonly gateway: Pick<GatewayOptions, "process" | "transaction">;
  readonly gc: Omit<GcControllerOptions, "ports" | "map" | "held">;
  /** Overrides the size of a page that clients are told. */
  readonly pageRowsMax: number | undefined;
  /** Resolves when the keyspace has tablets. */
  readonly bootstrap: () => Promise<void>;
}

export class BranchRuntime {
  readonly process: number;
  readonly map: () => TabletMap;
  readonly link: TabletLink;
  readonly recoveries: RecoveryDriver;
  readonly gateway: Gateway;
  readonly gc: GcController;
  readonly fullNodes: FullNodes;
  /** Transactions over bytes. */
  readonly service: TransactionService;
  readonly database: Database;
  /** The keyspace has no older snapshot. */
  beganAt: Timestamp = TIMESTAMP_ZERO;
  readonly #options: BranchRuntimeOptions;
  readonly #ending = new AbortController();
  readonly #scope = new Scope();

  constructor(options: BranchRuntimeOptions) {
    const { branch, ports, map, link, fullNodes, gc } = options;
    const [{ clock, observer }, { timestamps }] = [ports, gc];
    this.#options = options;
    this.process = options.gateway.process;
    this.map = map;
    this.link = link;
    this.fullNodes = fullNodes;
    this.recoveries = this.#scope.own(new RecoveryDriver({ link, clock, observer, timestamps }));
    const held = (): Promise<Timestamp | undefined> => holds.oldest();
    // The names of listed tasks are unique, and are labels of metrics.
    const taskPorts = branch === MAIN_BRANCH ? ports : { clock, observer };
    this.gc = this.#scope.own(new GcController({ ...gc, branch, ports: taskPorts, map, held }));
    const isDiskFull = (addsData: boolean, key: Uint8Array): boolean =>
      fullNodes[addsData ? "full" : "exhausted"](key).length > 0;
    this.gateway = this.#scope.own(new Gateway({ ...options.gateway, link, timestamps, clock, isDiskFull }));
    this.service = this.#newService();
    this.database = openDatabase(this.service, ports);
    const holds = new SnapshotHolds(this.database, ports);
  }

  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  /** In key order, as far as this node knows. */
  get descriptors(): readonly TabletDescriptor[] {
    return this.map().descriptors;
  }

  get tabletCount(): number {
    return this.map().count;
  }

  /** The nodes of the tablet that holds `key`. */
  replicasAt(key: Uint8Array): readonly NodeId[] {
    return this.map().at(key).descriptor.replicas;
  }

  async close(reason: AlthingError): Promise<void> {
    this.#ending.abort(reason);
    await this.#scope.close();
  }

  #newService(): TransactionService {
    const { gateway, fullNodes, map } = this;
    const { pageRowsMax, followerSnapshots } = this.#options;
    const pageLimit = pageRowsMax === undefined ? {} : { pageRowsMax };
    return {
      limits: { ...gateway.limits, ...pageLimit },
      checksNewKeys: gateway.checksNewKeys,
      begin: (options, account) => {
        const begun = map().isBootstrapped ? gateway.begin(options, account) : this.#beginAfterBootstrap(options);
        return fullNodes.hasAny ? rejectingWrites(begun, fullNodes) : begun;
      },
      readNow: (read) => gateway.readNow(read),
      readOnce: (keys, at) => (map().isBootstrapped ? gateway.readOnce(keys, at) : Promise.resolve(undefined)),
      staleSnapshots: {
        within: (maxAgeMs, notBefore) => {
          const at = followerSnapshots.within(maxAgeMs, notBefore < this.beganAt ? this.beganAt : notBefore);
          if (at !== undefined) gateway.noteTimestamp(at);
          return at;
        },
        newest: () => gateway.newestTimestamp,
      },
      clearRange: async (range, marker) => map().isBootstrapped && (await gateway.clearRange(range, marker)),
      isFull: (key) => fullNodes.full(key).length > 0,
      takeTimestamps: (count) => gateway.takeTimestamps(count),
      drawTickets: (request) => gateway.drawTickets(request),
      prepared: {
        holders: async (names, signal) => (map().isBootstrapped ? gateway.prepared.holders(names, signal) : []),
        read: (holder, signal) => gateway.prepared.read(holder, signal),
        find: async (name, signal) => (map().isBootstrapped ? gateway.prepared.find(name, signal) : undefined),
        finish: (prepared, action, signal) => gateway.prepared.finish(prepared, action, signal),
      },
      watch: async (call, signal) => (map().isBootstrapped ? await gateway.watch(call, signal) : undefined),
    };
  }

  /** A transaction whose first call waits until the keyspace was created. */
  #beginAfterBootstrap(options: PlainTransactionOptions): PlainTransaction {
    let begun: PlainTransaction | undefined;
    let isAborted = false;
    const bootstrapped = this.#options.bootstrap().then(() => {
      begun = this.gateway.begin(options);
      if (isAborted) begun.abort();
      return begun;
    });
    bootstrapped.catch(() => undefined); // each call gets the error
    return {
      run: async (writes, step) => await (begun ?? (await bootstrapped)).run(writes, step),
      commit: async (writes) => await (begun ?? (await bootstrapped)).commit(writes),
      abort: () => {
        isAborted = true;
        begun?.abort();
      },
      lockPosition: () => begun?.lockPosition?.() ?? 0,
      abandonLocks: (position) => begun?.abandonLocks?.(position),
      releaseSpareLocks: () => begun?.releaseSpareLocks?.(),
    };
  }
}
