/**
 * The replicas of tablets on this node: which ones it should have, opening and destroying them.
 * Owns    turning the descriptors in the directory into open groups, each with a store and a service.
 * Leaves  groups and their logs to `group-host.ts`; what a leader does for its tablet to `tablet-controller.ts`.
 *
 * replicas/when-opened. A tablet is opened on this node in four cases: the node had a replica before; the tablet's
 *     bootstrap configuration lists this data directory; a durable split or fork on this node has created it; its
 *     leader sends this node a message, and the directory lists this node. While a split is not complete, the directory
 *     lists the new tablet only as a part of the old one.
 * replicas/when-destroyed. A replica is destroyed in three cases: its group has removed this node, and the directory
 *     does not list it; it is empty, and no leader will send it a state (an old map had listed this node); the tablet
 *     was merged into its left neighbour, or its branch is gone. Its log is deleted before its rows, so a crash in
 *     between leaves garbage and not a replica that votes with half of its state.
 * replicas/damage-is-local. A replica whose rows are damaged stops serving, and is destroyed and recreated empty; the
 *     leader then sends it a snapshot. It does not vote until it has all that it has acknowledged
 *     (group-registry/promises-outlive). The only voter of a tablet is never destroyed for damage. So a damaged leader
 *     removes no member. If an earlier change still leaves it as the only voter, the node stops and keeps the replica.
 * replicas/demoted-first. Of two voters, neither can be elected without the other's vote. So a damaged one, whose log
 *     is intact, is destroyed only when the other one leads and has made it a learner. Otherwise any loss of the
 *     leadership during the rebuild would be permanent.
 * replicas/other-verified. Of two voters, a damaged one becomes a learner only when the other has read all its rows. If
 *     both are damaged, both are kept, because each may have rows that the other has lost.
 * replicas/one-at-a-time. One replica is created or destroyed at a time; only the children of splits are opened
 *     together. A failure for one tablet is retried later and does not delay the others.
 * replicas/never-empty. A replica that exists from the tablet's beginning is never opened empty. If a majority of them
 *     were empty, they would wait for a leader forever. So a node ignores messages for a tablet while it is to
 *     bootstrap it, has split it off, or still has its keys as a part of the parent.
 * replicas/split-stays-in-log. A tablet's log is not trimmed until its split is complete, not even by a restart. So the
 *     majority that has committed the split catches up from entries, and each of them creates the new tablet. A later
 *     snapshot would lack its keys, and could leave them on the leader's disk alone.
 * replicas/bounded-work. The work after a change does not grow with the number of tablets. A tablet is checked only
 *     from a change of its descriptor or its replica until the two agree.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { GroupId, Incarnation, NodeId } from "../../base/ids.ts";
import { type Configuration, incomingVoters, type Member } from "../../consensus/contract/configuration.ts";
import type { Group } from "../../group/group.ts";
import { ignoreOperatingError } from "../../group/ignore-operating-error.ts";
import { branchOf } from "../../keyspace/branch-ids.ts";
import { containsKey, EVERY_KEY, type KeyRange } from "../../keyspace/key-range.ts";
import type { CompactionLimits } from "../../keyspace/runs/compaction-limits.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import type { TabletMaps } from "../../keyspace/tablet-maps.ts";
import { TabletStore } from "../../keyspace/tablet-store.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import type { TabletResult } from "../../txn/tablet/tablet-command.ts";
import { TabletMachine, type TabletQuery, type TabletReport } from "../../txn/tablet/tablet-machine.ts";
import type { GroupHost, HostOptions } from "../group-host.ts";
import type { TabletEngine } from "./tablet-engine.ts";

export type TabletGroup = Group<TabletResult, TabletQuery, TabletReport>;

export interface TabletReplica {
  readonly tablet: GroupId;
  readonly group: TabletGroup;
  readonly machine: TabletMachine;
  readonly store: TabletStore;
  /** replicas/damage-is-local: true if `error` is corruption, and this replica is being rebuilt because of it. */
  readonly contains: (error: unknown) => boolean;
  /** True from the decision to rebuild this replica. Its group runs until it is destroyed. */
  readonly isDamaged: () => boolean;
}

/** `checksum`: a row or a segment is corrupt. `mismatch`: the replica differs from the majority. */
export type RebuildReason = "checksum" | "mismatch";

export type CopyState = "unverified" | "intact" | "damaged";

export interface ReplicaService {
  /** Called when the directory has changed. Changes of other tablets may be reported late, and coalesced. */
  directoryChanged(): void;
  /** Stops serving immediately. `close` follows. */
  abort(): void;
  close(): Promise<void>;
}

type KnownTablets = Pick<TabletMaps, "descriptors" | "descriptorOf" | "parentOf">;

export interface TabletReplicasOptions<Service extends ReplicaService> {
  readonly ports: Ports;
  readonly nodeId: NodeId;
  /** The id of this data directory. */
  readonly incarnation: Incarnation;
  readonly host: GroupHost;
  readonly engine: TabletEngine;
  readonly compaction: CompactionLimits;
  readonly map: () => KnownTablets;
  /** Whether the tablet was merged away or its branch is gone, according to the directory as this node knows it. */
  readonly isMergedAway: (tablet: GroupId) => boolean;
  readonly isBranchGone: (tablet: GroupId) => boolean;
  readonly serve: (replica: TabletReplica) => Service;
  /** replicas/other-verified. Calls with equal `check` share one reading. Undefined: that node cannot tell. */
  readonly verify: (node: NodeId, tablet: GroupId, check: number) => Promise<CopyState | undefined>;
  readonly fail: (error: unknown) => void;
}

/** The options of a tablet's group that do not depend on why it is opened. */
type Prepared = Required<
  Pick<
    HostOptions<TabletResult, TabletQuery, TabletReport>,
    "machine" | "opened" | "holders" | "contains" | "retainsLog"
  >
>;

const RETRY_MS = 500;
/** The number of services that get `directoryChanged` in one batch. A pause follows each batch. */
const NOTIFY_BATCH = 128;
const NOTIFY_PAUSE_MS = 500;

export class TabletReplicas<Service extends ReplicaService> {
  /** The damaged replicas since the start, for metrics. */
  readonly rebuilt: Record<RebuildReason, number> = { checksum: 0, mismatch: 0 };
  readonly #options: TabletReplicasOptions<Service>;
  readonly #replicas = new Map<GroupId, { readonly replica: TabletReplica; readonly service: Service }>();
  /** Children of durable splits and forks on this node that are not open yet. */
  readonly #children = new Set<GroupId>();
  /** Forks whose heads are being written. */
  readonly #forking = new Set<GroupId>();
  /** Destroyed replicas whose rows were found at startup. On a full disk they cannot be deleted immediately. */
  readonly #leftovers = new Set<GroupId>();
  /** Replicas being destroyed. They are not opened again before they are deleted, whatever the directory says. */
  readonly #destroying = new Set<GroupId>();
  /** Those of them that are to be rebuilt, with the wall time of that decision. */
  readonly #damaged = new Map<GroupId, number>();
  /** replicas/bounded-work */
  readonly #unsettled = new Set<GroupId>();
  /** The tablets that have not been notified of a directory change yet, and whether there was another one since. */
  #unnotified: GroupId[] = [];
  #isChangedAgain = false;
  #notifyTimer: Timer | undefined;
  readonly #task: BackgroundTask;
  #isStarted = false;

  constructor(options: TabletReplicasOptions<Service>) {
    this.#options = options;
    this.#task = new BackgroundTask(options.ports, {
      name: "tablet-replicas",
      step: async (): Promise<StepResult> => {
        await this.#reconcile().catch((error: unknown) => {
          if (!hasCode(error, "CLOSED")) options.fail(error);
        });
        return "idle";
      },
    });
    options.host.onUnknownGroup = (group) => this.#openUnknown(group);
  }

  get(tablet: GroupId): Service | undefined {
    return this.#replicas.get(tablet)?.service;
  }

  get services(): readonly Service[] {
    return [...this.#replicas.values()].map(({ service }) => service);
  }

  get open(): Iterable<TabletReplica> {
    return [...this.#replicas.values()].map(({ replica }) => replica);
  }

  /** False while the replica installs a snapshot, and once it is to be destroyed or closed. */
  isServing(replica: TabletReplica): boolean {
    const isOpen = this.#replicas.get(replica.tablet)?.replica === replica && !this.#task.signal.aborted;
    return isOpen && replica.store.isReady && !this.#destroying.has(replica.tablet);
  }

  /** Calls `write` synchronously, and then opens the tablet. False: it was not called (fork/first-state-only). */
  async addForked(tablet: GroupId, write: () => Promise<void>): Promise<boolean> {
    const { host, map } = this.#options;
    const isHere = host.has(tablet) || host.hasDestroyed(tablet) || this.#children.has(tablet);
    if (isHere || this.#forking.has(tablet) || map().descriptorOf(tablet) !== undefined) return false;
    this.#forking.add(tablet);
    try {
      await write();
    } finally {
      this.#forking.delete(tablet);
    }
    this.#children.add(tablet);
    this.scheduleReconcile();
    return true;
  }

  /** replicas/damage-is-local. False: the replica is not open, or is the only copy. */
  rebuild(tablet: GroupId, reason: RebuildReason, why?: string): boolean {
    const { ports } = this.#options;
    const open = this.#replicas.get(tablet);
    if (open === undefined) return false;
    if (this.#destroying.has(tablet)) return true;
    if (isOnlyVoter(open.replica.group)) return false;
    ports.observer.observe({ type: "replica-damaged", level: "warn", tablet, reason, why });
    this.rebuilt[reason]++;
    this.#damaged.set(tablet, ports.clock.wallMs());
    this.#destroying.add(tablet);
    this.#unsettled.add(tablet);
    this.scheduleReconcile();
    return true;
  }

  /**
   * The same for all tablets that share a corrupt segment. The child of a split may not be open yet: it is rebuilt when
   * it reads the segment itself.
   */
  rebuildOwners(tablets: readonly GroupId[], why: string): boolean {
    const open = tablets.filter((tablet) => this.#replicas.has(tablet));
    return (this.#isStarted && open.length > 0 ? open : tablets).every((id) => this.rebuild(id, "checksum", why));
  }

  /** Opens the replicas that this node had when it stopped. Fails as `GroupHost.open` and `TabletEngine.open` do. */
  async openHeldTablets(): Promise<void> {
    const { host, engine, map } = this.#options;
    if (host.groups.length > 0 || (await engine.exists())) await this.#openHeld();
    for (const { tablet } of map().descriptors) this.#unsettled.add(tablet);
    for (const tablet of host.groups) this.#unsettled.add(tablet);
    this.#isStarted = true;
    this.scheduleReconcile();
  }

  async #openHeld(): Promise<void> {
    const { host, engine } = this.#options;
    const hosted = host.groups;
    const sharedEngine = await engine.open();
    // After a crash between a durable split and the opening of the child, only the child's rows are here.
    const held = new Set(sharedEngine.tablets().map(({ tablet }) => tablet));
    for (const tablet of held) {
      if (host.hasDestroyed(tablet)) this.#leftovers.add(tablet);
      else if (!host.has(tablet)) this.#children.add(tablet);
    }
    await this.#deleteLeftovers();
    // replicas/never-empty: a replica without state waits until the directory says whether to bootstrap it here.
    for (const tablet of hosted) if (held.has(tablet)) await this.#open(tablet, { mayPostponeWake: true });
  }

  async #deleteLeftovers(): Promise<void> {
    for (const tablet of this.#leftovers) {
      try {
        await (await this.#newStore(tablet, EVERY_KEY)).destroy();
        this.#leftovers.delete(tablet);
      } catch (error) {
        if (!hasCode(error, "DISK_FULL")) throw error;
        if (this.#isStarted) this.#task.wake(RETRY_MS);
      }
    }
  }

  /** `changed`: the tablets whose descriptors have changed. */
  directoryChanged(changed: readonly GroupId[]): void {
    for (const tablet of changed) {
      this.#unsettled.add(tablet);
      const open = this.#replicas.get(tablet);
      open?.replica.group.holdersChanged();
      open?.service.directoryChanged();
    }
    this.#isChangedAgain = true;
    if (this.#notifyTimer === undefined) this.#notifyBatch();
    this.scheduleReconcile();
  }

  #notifyBatch(): void {
    this.#notifyTimer = undefined;
    if (this.#task.signal.aborted) return;
    if (this.#unnotified.length === 0) {
      this.#unnotified = [...this.#replicas.keys()];
      this.#isChangedAgain = false;
    }
    for (const tablet of this.#unnotified.splice(0, NOTIFY_BATCH)) this.get(tablet)?.directoryChanged();
    if (this.#unnotified.length === 0 && !this.#isChangedAgain) return;
    this.#notifyTimer = this.#options.ports.clock.timer(NOTIFY_PAUSE_MS, () => this.#notifyBatch());
  }

  /** Compares, in the background, the replicas that this node has with those that it should have. */
  scheduleReconcile(): void {
    if (this.#isStarted) this.#task.wake();
  }

  reconciled(): Promise<void> {
    return this.#task.settled();
  }

  /** Closes services and groups. A group writes a last checkpoint into the engine, which must still be open. */
  async close(): Promise<void> {
    this.#notifyTimer?.cancel();
    await this.#task.close();
    await this.#closeServices();
    await this.#options.host.closeAll();
    await this.#closeServices(); // of a group that was being opened
  }

  async #closeServices(): Promise<void> {
    await Promise.all([...this.#replicas.values()].map(({ service }) => service.close()));
  }

  /** replicas/when-opened, replicas/when-destroyed. */
  async #reconcile(): Promise<void> {
    const { host, isMergedAway, map } = this.#options;
    if (this.#leftovers.size > 0) await this.#deleteLeftovers();
    await this.#openChildren();
    const known = map();
    const unsettled = [...this.#unsettled];
    const isClosed = (tablet: GroupId): boolean => !host.isOpen(tablet) && !this.#replicas.has(tablet);
    const declared = unsettled
      .filter((tablet) => isClosed(tablet) && !this.#leftovers.has(tablet))
      .flatMap((tablet) => known.descriptorOf(tablet) ?? this.#missedChild(tablet) ?? []);
    for (const descriptor of declared.sort((a, b) => compareBytes(a.range.from, b.range.from))) {
      const { tablet } = descriptor;
      if (isClosed(tablet)) await this.#attempt(tablet, () => this.#openDeclared(descriptor));
    }
    for (const tablet of unsettled) {
      const replica = this.#replicas.get(tablet)?.replica;
      if (replica === undefined) {
        // A replica that has lost its state, and whose tablet was merged meanwhile, is never opened. Its records would
        // keep the node's log from being trimmed.
        if (host.has(tablet) && isMergedAway(tablet)) await this.#attempt(tablet, () => host.destroy(tablet));
        // It may be a missed child, once the parent has caught up.
        else if (host.has(tablet) && known.parentOf(tablet) !== undefined) this.#task.wake(RETRY_MS);
      } else if (this.#destroying.has(tablet) || this.#isObsolete(replica, known)) {
        await this.#attempt(tablet, () => this.#destroy(tablet));
      }
      // A split or a merge is waiting for this tablet.
      if ((known.descriptorOf(tablet) ?? known.parentOf(tablet))?.change !== undefined) replica?.group.hurry();
      else if (this.#isSettled(tablet)) this.#unsettled.delete(tablet);
    }
    const { isBranchGone } = this.#options;
    if (unsettled.some(isBranchGone))
      host.forgetDestroyed((tablet) => isBranchGone(tablet) && !this.#leftovers.has(tablet));
  }

  /** replicas/one-at-a-time: together they need one write of the list of groups. */
  async #openChildren(): Promise<void> {
    const open = async (tablet: GroupId): Promise<void> => {
      if (!this.#options.host.isOpen(tablet)) await this.#open(tablet, {});
      this.#children.delete(tablet);
    };
    const attempts = [...this.#children].map((tablet) => this.#attempt(tablet, () => open(tablet)));
    for (const end of await Promise.allSettled(attempts)) if (end.status === "rejected") throw end.reason;
  }

  /** replicas/bounded-work: the node has an open replica and should have one, or has nothing and should not. */
  #isSettled(tablet: GroupId): boolean {
    const { host, map, nodeId } = this.#options;
    const descriptor = map().descriptorOf(tablet);
    const isNamed = descriptor?.replicas.includes(nodeId) === true;
    if (this.#replicas.has(tablet)) return isNamed && !this.#destroying.has(tablet);
    return !isNamed && !host.has(tablet) && descriptor?.bootstrap === undefined;
  }

  /** replicas/one-at-a-time */
  async #attempt(tablet: GroupId, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof AlthingError) || error.code === "DISK_FAILED" || error.code === "CLOSED") throw error;
      this.#task.reportError(error, { tablet });
      this.#task.wake(RETRY_MS);
    }
  }

  async #openDeclared(descriptor: TabletDescriptor): Promise<void> {
    const { host, nodeId } = this.#options;
    const { tablet, range, replicas } = descriptor;
    const bootstrap = this.#localBootstrap(descriptor);
    const isHosted = host.has(tablet);
    if (isHosted || (bootstrap !== undefined && !host.hasDestroyed(tablet))) {
      await this.#open(tablet, bootstrap === undefined ? {} : { bootstrap }, range);
    } else if (host.hasDestroyed(tablet) && replicas.includes(nodeId)) {
      await this.#open(tablet, { recreate: true }, range);
    }
  }

  /** The bootstrap configuration, if it lists this data directory. Otherwise a leader sends the state. */
  #localBootstrap({ bootstrap }: TabletDescriptor): Configuration | undefined {
    const { incarnation, nodeId } = this.#options;
    const self = bootstrap?.members.find(({ id }) => id === nodeId);
    return self?.incarnation === incarnation ? bootstrap : undefined;
  }

  /** replicas/when-destroyed */
  #isObsolete({ tablet, group, store }: TabletReplica, known: KnownTablets): boolean {
    if (store.hasPendingSplits) return false; // `onDurable` calls `scheduleReconcile` again
    const { isMergedAway } = this.#options;
    const declaration = known.descriptorOf(tablet);
    if (declaration === undefined) return isMergedAway(tablet);
    if (declaration.replicas.includes(this.#options.nodeId)) return false;
    const { removedAsOf, configuration } = group.status();
    return removedAsOf !== undefined || configuration.members.length === 0;
  }

  async #openUnknown(tablet: GroupId): Promise<HostOptions<unknown, never, unknown> | undefined> {
    // replicas/never-empty: this node may have the parent, and not have opened it yet
    if (!this.#isStarted) return undefined;
    const { map, nodeId } = this.#options;
    const descriptor = map().descriptorOf(tablet) ?? this.#missedChild(tablet);
    if (descriptor?.replicas.includes(nodeId) !== true || this.#isInitialReplica(descriptor)) return undefined;
    // The host opens groups of any type. `opened` gets this one back with the type that it has here.
    return (await this.#prepare(tablet, descriptor.range)) as unknown as HostOptions<unknown, never, unknown>;
  }

  /**
   * replicas/never-empty: the new half of a split that is not complete in the directory, if this node can no longer
   * create it because it got the old tablet's post-split state in a snapshot. Then the other members have to send it
   * the new half.
   */
  #missedChild(tablet: GroupId): TabletDescriptor | undefined {
    const parent = this.#options.map().parentOf(tablet);
    if (parent?.change?.type !== "split") return undefined;
    const metadata = this.#replicas.get(parent.tablet)?.replica.machine.query({ type: "metadata" });
    if (metadata?.type !== "metadata" || metadata.epoch <= parent.epoch) return undefined; // it will reach the split
    const range = { from: parent.change.at, to: parent.range.to };
    return { ...parent, tablet, range, bootstrap: undefined, change: undefined };
  }

  /** replicas/never-empty */
  #isInitialReplica(descriptor: TabletDescriptor): boolean {
    const { tablet, range } = descriptor;
    if (this.#children.has(tablet) || this.#localBootstrap(descriptor) !== undefined) return true;
    if (this.#forking.has(tablet)) return true;
    const isParent = ({ store }: TabletReplica): boolean =>
      branchOf(store.tablet) === branchOf(tablet) &&
      (store.isPendingChild(tablet) || containsKey(store.range, range.from));
    const parent = this.#options.map().parentOf(tablet);
    const likely = parent === undefined ? undefined : this.#replicas.get(parent.tablet)?.replica;
    return (likely !== undefined && isParent(likely)) || [...this.open].some(isParent);
  }

  async #open(
    tablet: GroupId,
    options: Pick<HostOptions<TabletResult, TabletQuery, TabletReport>, "recreate" | "bootstrap" | "mayPostponeWake">,
    range: KeyRange = EVERY_KEY,
  ): Promise<void> {
    await this.#options.host.open(tablet, { ...options, ...(await this.#prepare(tablet, range)) });
  }

  async #prepare(tablet: GroupId, range: KeyRange): Promise<Prepared> {
    const { host, map, serve } = this.#options;
    const store = await this.#newStore(tablet, range);
    const children = {
      isKnown: (child: GroupId) => host.has(child) || host.hasDestroyed(child),
      onDurable: (child: GroupId) => {
        this.#children.add(child);
        this.scheduleReconcile();
      },
    };
    const { kernels, repeatsChecks } = this.#options.ports;
    const machine = new TabletMachine({ store, children, kernels, repeatsChecks });
    const contains = (error: unknown): boolean => {
      if (!hasCode(error, "DATA_CORRUPT") || this.#options.engine.damage !== undefined) return false;
      const open = this.#replicas.get(tablet);
      if (open?.replica.store !== store) return !store.isReady; // it has been destroyed meanwhile
      if (!this.rebuild(tablet, "checksum", error.message)) return false;
      open.service.abort();
      return true;
    };
    const opened = (group: TabletGroup): void => {
      assert(!this.#replicas.has(tablet), "a tablet is opened once", { tablet });
      const replica: TabletReplica = {
        tablet,
        group,
        machine,
        store,
        contains,
        isDamaged: () => this.#damaged.has(tablet),
      };
      this.#replicas.set(tablet, { replica, service: serve(replica) });
      this.#unsettled.add(tablet);
      group.onChange(() => {
        if (group.status().removedAsOf !== undefined) this.scheduleReconcile();
      });
    };
    // replicas/split-stays-in-log. The map may not have the declaration yet, or after a restart even the tablet.
    const retainsLog = (): boolean => {
      const descriptor = map().descriptorOf(tablet);
      if (descriptor === undefined || !store.isReady) return store.isReady;
      const metadata = machine.query({ type: "metadata" });
      return descriptor.change?.type === "split" || (metadata.type === "metadata" && metadata.epoch > descriptor.epoch);
    };
    return { machine, opened, contains, retainsLog, holders: () => map().descriptorOf(tablet)?.replicas ?? [] };
  }

  async #newStore(tablet: GroupId, range: KeyRange): Promise<TabletStore> {
    const { engine, ports, compaction } = this.#options;
    const sharedEngine = await engine.open();
    return new TabletStore({ tablet, range, sharedEngine, kernels: ports.kernels, clock: ports.clock, compaction });
  }

  /** replicas/when-destroyed: the log first, then the rows. */
  async #destroy(tablet: GroupId): Promise<void> {
    const open = this.#replicas.get(tablet);
    if (open === undefined) return;
    this.#destroying.add(tablet);
    await open.service.close();
    // The other replicas go too. A leader would wait for a successor in vain, and so delay the next split.
    if (this.#options.isMergedAway(tablet)) open.replica.group.halt();
    const damagedMs = this.#damaged.get(tablet);
    if (damagedMs !== undefined) {
      const { group } = open.replica;
      if (isVoteNeeded(group) && !this.#isObsolete(open.replica, this.#options.map())) {
        await this.#becomeLearner(open.replica, damagedMs);
        if (isVoteNeeded(group)) return this.#task.wake(RETRY_MS);
      }
      await group.close(); // replicas/damage-is-local: the members can change until then
      if (isOnlyVoter(group)) return this.#options.fail(onlyCopyError(tablet));
    }
    await this.#options.host.destroy(tablet);
    await open.replica.store.destroy(); // if the disk is full, all of this is retried
    this.#replicas.delete(tablet);
    this.#destroying.delete(tablet);
    this.#damaged.delete(tablet);
    this.#task.wake(); // the directory may list this node again by now
  }

  /** replicas/demoted-first. One attempt. The leader's controller allows the promotion after the rebuild. */
  async #becomeLearner({ tablet, group }: TabletReplica, check: number): Promise<void> {
    const other = group.members.find(({ id, role }) => role === "voter" && id !== group.nodeId);
    const copy = other && (await this.#options.verify(other.id, tablet, check)); // replicas/other-verified
    if (copy === "damaged") return;
    await group.handOver({ wakes: true });
    if (group.isLeader || copy === "unverified") return;
    const demote = (member: Member): Member =>
      member.id === group.nodeId ? { ...member, role: "learner", promote: false } : member;
    await group.changeMembers((members) => members.map(demote), { timeoutMs: RETRY_MS }).catch(ignoreOperatingError);
  }
}

export function isOnlyVoter({ members, nodeId }: TabletGroup): boolean {
  const voters = members.filter(({ role }) => role === "voter");
  return voters.length === 1 && voters[0]?.id === nodeId;
}

/**
 * For replicas/demoted-first. A replica that lacks entries which it has acknowledged does not vote anyway. Until the
 * demotion is committed, the other voter may lose it in a crash.
 */
function isVoteNeeded(group: TabletGroup): boolean {
  if (group.hasLostEntries) return false;
  const { configuration, configurationIndex, commit } = group.status();
  const incoming = incomingVoters(configuration);
  if (configurationIndex > commit && incoming.length === 1 && !incoming.includes(group.nodeId)) return true;
  return [incoming, configuration.outgoing].some((voters) => voters.length === 2 && voters.includes(group.nodeId));
}

function onlyCopyError(tablet: GroupId): AlthingError {
  const why = "its replica is damaged, and has become the only copy; it was not deleted; restore from a backup";
  return new AlthingError("DATA_CORRUPT", `Cannot rebuild tablet ${tablet}: ${why}`);
}
