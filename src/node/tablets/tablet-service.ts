/**
 * One open replica of a tablet: it serves requests, and on the leader its controller runs.
 * Owns    starting and closing these parts together.
 * Source  the tablet server of Chang et al. 2006 (Bigtable), section 5.
 */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { NodeId } from "../../base/ids.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { ConsensusEngine } from "../../config/consensus-engine.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import type { TermConfirmation } from "../../group/handle.ts";
import type { ExportedRange, ExportRequest } from "../../keyspace/exported-range.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import type { ReaderPool } from "../../storage/engine/reader-pool.ts";
import type { RecoveryDriver } from "../../txn/recovery/recovery-driver.ts";
import { ClosedTimestamp } from "../../txn/tablet/closed-timestamp.ts";
import { computeOnCore, isCoreProgram } from "../../txn/tablet/core-programs.ts";
import type { LocalProofs } from "../../txn/tablet/local-proofs.ts";
import { computeInThread } from "../../txn/tablet/row-programs.ts";
import { TabletServer } from "../../txn/tablet/tablet-server.ts";
import type { TabletLink } from "../../txn/tablet-link.ts";
import type {
  ComputeRequest,
  DrawRequest,
  LockingRequest,
  ReadRequest,
  TabletRequest,
  TabletResponse,
} from "../../txn/tablet-protocol.ts";
import type { TxnLimits } from "../../txn/txn-limits.ts";
import type { FollowerSnapshots } from "./follower-snapshots.ts";
import type { TabletLeaderInfo } from "./keyspace-admin.ts";
import { HEAVY, type LeaderPlacement, workOf } from "./leader-placement.ts";
import { termUnder } from "./leadership-proofs.ts";
import { LockDrain } from "./lock-drain.ts";
import type { OracleDelegations } from "./oracle-delegations.ts";
import type { TabletCallClient } from "./tablet-call-client.ts";
import { TabletController, type TabletControllerLimits } from "./tablet-controller.ts";
import { TabletLoad } from "./tablet-load.ts";
import { type NodeProofs, TabletProofs } from "./tablet-proofs.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

/** The services that all tablets of a node share. */
export interface SharedTabletServices {
  readonly ports: Ports;
  readonly directory: Directory;
  readonly map: () => TabletMap;
  /** The cluster's nodes, with their data directories and addresses. */
  readonly nodes: () => readonly Member[];
  readonly timestamps: Timestamps;
  readonly link: TabletLink;
  readonly recoveries: RecoveryDriver;
  readonly calls: TabletCallClient;
  readonly placement: LeaderPlacement;
  readonly proofs: NodeProofs;
  readonly delegations: Pick<OracleDelegations, "tabletChanged">;
  readonly isShuttingDown: () => boolean;
  readonly followerSnapshots: FollowerSnapshots;
  readonly readers: () => ReaderPool | undefined;
  readonly txn: TxnLimits;
  readonly features: FeatureGates;
  readonly consensus: ConsensusEngine;
  readonly limits: TabletControllerLimits;
}

type Done = (response: TabletResponse) => void;

const noop = (): void => undefined;

export class TabletService {
  readonly replica: TabletReplica;
  readonly server: TabletServer;
  readonly load: TabletLoad;
  readonly proofs: LocalProofs;
  readonly #shared: SharedTabletServices;
  readonly #controller: TabletController;
  readonly #closedTimestamp: ClosedTimestamp;
  readonly #stopListening: () => void;
  /** The calls of `middleKey` in progress. They read the storage engine, so `close` waits for them. */
  readonly #measuring = new Set<Promise<unknown>>();
  #isClosed = false;

  constructor(replica: TabletReplica, shared: SharedTabletServices) {
    const { ports, timestamps, link, recoveries, txn, features } = shared;
    this.replica = replica;
    this.#shared = shared;
    this.load = new TabletLoad(ports.clock);
    const { tablet, group } = replica;
    this.proofs = new TabletProofs(tablet, group, shared.proofs, (isCommit) => this.#servedLocally(isCommit));
    this.#stopListening = group.onChange(() => shared.delegations.tabletChanged(tablet));
    const services = { timestamps, link, recoveries, features, local: this };
    this.server = new TabletServer({ ...ports, ...replica, ...services, limits: txn });
    this.#closedTimestamp = new ClosedTimestamp({ ...replica, link, kernels: ports.kernels, limits: txn });
    const { load, server } = this;
    this.#controller = new TabletController({ ...shared, replica, server, load });
  }

  get leader(): NodeId | undefined {
    return this.server.leader;
  }

  readNow(request: ReadRequest): TabletResponse | undefined {
    const stale = this.#readClosed(request, false);
    if (stale !== undefined) return stale;
    const response = this.server.readNow(request);
    // A split cannot spread the load of a tablet with one replica.
    if (response !== undefined && this.replica.group.members.length > 1) this.#served(request);
    return response;
  }

  /** As `TabletServer.readInTerm`. `from`: the sender, if it is another node. */
  readInTerm(request: ReadRequest, term: number, from?: NodeId): TabletResponse | undefined {
    const response = this.server.readInTerm(request, term);
    if (response !== undefined) this.#served(request, from);
    return response;
  }

  termUnder(leader: NodeId): number {
    return termUnder(this.replica.group, leader);
  }

  lockNow(request: LockingRequest): TabletResponse | undefined {
    const response = this.server.lockNow(request);
    if (response !== undefined) this.#count(request); // otherwise `handle` counts it
    return response;
  }

  drawNow(request: DrawRequest): TabletResponse | undefined {
    return this.server.drawNow(request);
  }

  handle(
    request: TabletRequest,
    timeoutMs: number,
    done: (response: TabletResponse) => void,
    confirmation?: TermConfirmation,
  ): () => void {
    this.#served(request, confirmation?.from);
    if (request.type !== "compute" || request.program.length === 0)
      return this.server.handle(request, timeoutMs, done, confirmation);
    return this.#compute(request, timeoutMs, done, (settled) =>
      this.server.handle(request, timeoutMs, settled, confirmation),
    );
  }

  /** As `handle` on any replica, for a read at a closed timestamp. Undefined: the request has to go to the leader. */
  handleClosed(request: TabletRequest, timeoutMs: number, done: Done): (() => void) | undefined {
    const { ports } = this.#shared;
    const isProgram = request.type === "compute" && request.program.length > 0;
    if (!isProgram && request.type !== "read" && request.type !== "scan" && request.type !== "scan-ranges")
      return undefined;
    const response = this.#readClosed(request, true);
    if (response === undefined) return undefined;
    const respond = (to: Done): (() => void) => {
      ports.clock.afterIteration(() => to(response)); // a scan must yield between its pages
      return noop;
    };
    return request.type === "compute" ? this.#compute(request, timeoutMs, done, respond) : respond(done);
  }

  #readClosed(request: Parameters<ClosedTimestamp["readNow"]>[0], isLastTry: boolean): TabletResponse | undefined {
    try {
      return this.#shared.followerSnapshots.readNow(this.#closedTimestamp, request, isLastTry);
    } catch (error) {
      if (!this.replica.contains(error)) throw error;
      return undefined;
    }
  }

  abort(): void {
    this.server.abort();
  }

  #served(request: TabletRequest, from?: NodeId): void {
    this.#count(request, from);
    this.#controller.requestArrived();
  }

  /** A transaction that runs at the leader sends no requests. It passes its keys to `sample`. */
  #servedLocally(isCommit: boolean): void {
    const work = isCommit ? HEAVY : 1;
    this.load.work.add(work);
    this.#shared.placement.addOwn(work);
  }

  /** Counts an access to `key` by a transaction that runs at the leader, for splits and the placement of leaders. */
  sample(key: Uint8Array): void {
    if (!this.load.count()) return;
    this.#sample(key.slice());
    this.#controller.requestArrived();
  }

  prepared(): void {
    this.load.prepares.add(1);
  }

  #count(request: TabletRequest, from?: NodeId): void {
    const [{ load }, { placement }, work] = [this, this.#shared, workOf(request)];
    load.work.add(work);
    if (from === undefined) placement.addOwn(work);
    else placement.addRemote(work, from, load.followsOracle ? this.replica.tablet : undefined);
    if (request.type === "try-locks") {
      for (const { key } of request.locks) if (load.count()) this.#sample(key);
    } else if (load.count()) this.#sample(keyOf(request));
  }

  #sample(key: Uint8Array): void {
    this.load.sample(key);
    this.#shared.placement.closeWindow();
  }

  /** handover/no-return, replicas/damage-is-local */
  get mayLead(): boolean {
    return !this.#shared.isShuttingDown() && !this.replica.isDamaged();
  }

  /** As `LeaderPlacement.admit`. */
  admitLeadership(work: number): boolean {
    this.load.followOracle(); // this replica has not seen the requests, and would move the leadership back
    return this.#shared.placement.admit(this.replica.tablet, work);
  }

  /** `settle` responds `done` when the range is final. Then the row program runs, unless it lacks a thread. */
  #compute(
    request: ComputeRequest,
    timeoutMs: number,
    done: (response: TabletResponse) => void,
    settle: (settled: Done) => () => void,
  ): () => void {
    let timer: Timer | undefined;
    let isNeeded = true;
    const end = (response: TabletResponse | undefined): void => {
      timer?.cancel();
      if (isNeeded && response !== undefined) done(response);
      isNeeded = false;
    };
    const onSettled = (settled: TabletResponse): void => {
      const exportRange = (part: ExportRequest): ExportedRange | undefined => this.replica.store.exportRange(part);
      if (settled.type === "done" && isCoreProgram(request.program))
        // A scan must yield between its pages.
        return this.#shared.ports.clock.afterIteration(() =>
          end(isNeeded ? computeOnCore(request, exportRange) : settled),
        );
      const readers = this.#shared.readers();
      if (settled.type !== "done" || readers === undefined) return end(settled);
      timer = this.#shared.ports.clock.timer(timeoutMs / 2, () => {
        readers.reportFallback();
        end(settled);
      });
      void computeInThread(readers, request, exportRange, () => isNeeded).then(end);
    };
    const cancel = settle(onSettled);
    return () => {
      end(undefined);
      cancel();
    };
  }

  /** The leader's report on the tablet, for operators. */
  leaderInfo(node: NodeId): TabletLeaderInfo {
    const { group, store } = this.replica;
    const { locks, waiting, intents } = this.server.status();
    const members = group.members.map(({ id, role }) => ({ id, role }));
    const { sizeBytes } = store;
    return { node, members, sizeBytes, requestsPerSecond: this.load.requestsLastSecond, locks, waiting, intents };
  }

  /** The key that halves the tablet. Empty: it has fewer than two keys. Undefined: the replica is closed. */
  async middleKey(): Promise<Uint8Array | undefined> {
    if (this.#isClosed) return undefined;
    const measure = this.replica.store.measure();
    this.#measuring.add(measure);
    try {
      return (await measure).splitKey ?? EMPTY_BYTES;
    } finally {
      this.#measuring.delete(measure);
    }
  }

  closeLocksIfFree(): boolean {
    return new LockDrain(this.server, this.#shared.ports.clock).closeIfFree();
  }

  oracleMoved(): void {
    this.#controller.oracleMoved();
  }

  directoryChanged(): void {
    this.#controller.scheduleReconcile();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopListening();
    this.#shared.followerSnapshots.forget(this.#closedTimestamp);
    await this.#controller.close();
    this.server.close();
    for (const measure of this.#measuring) await measure.catch(() => undefined); // its caller gets the error
  }
}

/** Returns any key of the request. */
function keyOf(request: TabletRequest): Uint8Array {
  switch (request.type) {
    case "read":
    case "unlock":
    case "resolve":
    case "forbid":
      return request.keys[0] ?? EMPTY_BYTES;
    case "scan":
    case "compute":
    case "clear-range":
    case "discard":
    case "seal-run":
    case "prepare-run":
    case "mark-prepared":
    case "find-prepared":
    case "resolve-run":
      return request.range.from;
    case "scan-ranges":
      return request.scans[0]?.range.from ?? EMPTY_BYTES;
    case "try-locks":
      return request.locks[0]?.key ?? EMPTY_BYTES;
    case "lock":
    case "overtake":
    case "draw":
      return request.key;
    case "locked-read":
      return request.keys[0] ?? request.shared ?? EMPTY_BYTES;
    case "validate":
    case "one-phase-commit":
    case "prepare":
    case "stage":
      return request.work.writes[0]?.key ?? request.work.locks[0]?.key ?? EMPTY_BYTES;
    case "flush":
    case "decide":
    case "inquire":
    case "heartbeat":
      return request.anchor;
    case "watch":
      return request.keys[0]?.key ?? EMPTY_BYTES;
  }
}
