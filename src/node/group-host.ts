/**
 * Creates, opens and destroys group replicas, which are those of tablets, while the node runs.
 * Owns    the directory and the log of each such replica, and the handling of messages for groups that are not open
 *         here.
 * Leaves  which groups the cluster has to the layers above; the list of replicas on this node to `group-registry.ts`;
 *         the group itself to `group/`.
 *
 * group-host/registry-first. A replica is registered before any of it is written to the log or to its directory, and
 *     marked as destroyed in the registry before any of that is deleted. So after a crash at any point the replica
 *     either exists or does not, and the next startup deletes orphaned files.
 * group-host/bootstrap-once. A bootstrap configuration lists each initial member with the id of its data directory. If
 *     it lists this node with another data directory, the node had a replica and has lost it. Then it does not
 *     bootstrap the group again, but waits for the state from the other members.
 * group-host/explicit-recreate. A destroyed replica is recreated only on an explicit request. A message from another
 *     node is not one: that node may not know yet that this one was removed.
 * group-host/opened-once. A replica is opened once per process, because its log is read when the node starts.
 *
 * Example: a replica is destroyed and recreated.
 *   1. Node 3 has acknowledged entry 100 of group 20, in term 7. The group removes node 3, and node 3 destroys its
 *      replica. The registry retains its promises: index 100, term 7.
 *   2. Node 2 does not know of the removal and sends node 3 a message for group 20. Node 3 creates nothing
 *      (group-host/explicit-recreate).
 *   3. The group adds node 3 again, and `open` is called with `recreate`. The new replica is empty and has the old
 *      promises.
 *   4. It does not vote before it has received the log up to entry 100 again (group-registry/promises-outlive).
 * Without step 4: entry 100 may be on nodes 1 and 3 only. The empty replica could help to elect node 2, which does not
 * have entry 100, and a committed entry would be lost.
 */
import { assert } from "../base/assert.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { type GroupId, type LogIndex, logIndex, type NodeId, term } from "../base/ids.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import { type LogRecord, RecordKind } from "../consensus/contract/record.ts";
import type { AwakeGroups } from "../group/awake-groups.ts";
import { BatchRounds } from "../group/batch-rounds.ts";
import { Group } from "../group/group.ts";
import type { RecoveryOptions } from "../group/group-options.ts";
import type { Peers } from "../group/peers/peers.ts";
import type { StateMachine } from "../group/state-machine.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { Ports } from "../ports/ports.ts";
import type { NodeLog, WalDamage } from "../storage/wal/write-ahead-log.ts";
import {
  FIRST_HOSTED_LOG,
  type GroupRegistry,
  NO_PROMISES,
  type PastPromises,
  type ReplicaRecord,
} from "./group-registry.ts";
import { HostedLog } from "./hosted-log.ts";
import { UnknownGroups } from "./unknown-groups.ts";

const DIRECTORY = "groups.d";
const CLEAR_EVERY_MS = 200;

export interface HostOptions<Result, Query, QueryResult> {
  readonly machine: StateMachine<Result, Query, QueryResult>;
  /**
   * The first members of a new group, each with the id of its data directory (group-host/bootstrap-once). Equal on all
   * of them, as is the state of the machine at that time, which may be empty. The log begins after index 1. It is
   * passed again after a restart:
   * it completes a bootstrap that a crash interrupted, and is ignored if the replica has anything. Undefined: an empty
   * replica, which waits until a leader sends it the state.
   */
  readonly bootstrap?: Configuration;
  /** group-host/explicit-recreate: this node has destroyed its replica of the group, and is a member again. */
  readonly recreate?: boolean;
  /** As in `GroupSettings`. */
  readonly holders?: () => readonly NodeId[];
  readonly retainsLog?: () => boolean;
  readonly mayPostponeWake?: boolean;
  /** Gets the errors that would stop the node. Returns true if the caller destroys this replica instead. */
  readonly contains?: (error: unknown) => boolean;
  /** Called as soon as the group is open, including for groups that the host opens automatically (`onUnknownGroup`). */
  opened?(group: Group<Result, Query, QueryResult>): void;
}

export interface HostPort {
  readonly ports: Ports;
  readonly wal: NodeLog;
  readonly peers: Peers;
  readonly registry: GroupRegistry;
  readonly awake: AwakeGroups;
  /** The options of a group that are the same for all callers. */
  settings(group: GroupId, directory: string): RecoveryOptions;
  /** Returns the log records that a replica had at startup, and releases them. */
  records(log: GroupId): readonly LogRecord[];
  damage(log: GroupId): readonly WalDamage[];
  /** The ids of all logs that had records in the WAL at startup. */
  readonly foundLogs: readonly GroupId[];
  /** The node has lost its log, so states on disk are older than what it acknowledged. */
  readonly hasLostLog: boolean;
  /** Called when a replica has applied a committed entry. */
  joined(): void;
  fail(error: unknown): void;
}

type AnyGroup = Group<unknown, never, unknown>;

interface Open {
  readonly group: AnyGroup;
  readonly log: HostedLog;
  readonly directory: string;
  /** The replica's promises before it was opened, according to its log. */
  readonly before: PastPromises;
}

export class GroupHost {
  readonly #port: HostPort;
  readonly #rounds: BatchRounds;
  readonly #open = new Map<GroupId, Open>();
  /** Being opened, closed or destroyed. */
  readonly #busy = new Set<GroupId>();
  /** The groups whose log records were consumed already (group-host/opened-once). */
  readonly #wasOpen = new Set<GroupId>();
  /** The promises of replicas that are no longer open. */
  readonly #promises = new Map<GroupId, PastPromises>();
  /** Groups that `onUnknownGroup` accepted but a full disk kept from opening. It is called again for them. */
  readonly #awaitingSpace = new Set<GroupId>();
  readonly #unknown: UnknownGroups;
  readonly #repairTask: BackgroundTask;
  #hasDirectory = false;
  #closed = false;
  /** Called periodically for a group that gets messages and is not open. Opens an empty replica, unless undefined. */
  onUnknownGroup:
    | ((group: GroupId, from: NodeId) => Promise<HostOptions<unknown, never, unknown> | undefined>)
    | undefined;

  constructor(port: HostPort) {
    this.#port = port;
    this.#rounds = new BatchRounds(port.ports.clock);
    this.#repairTask = new BackgroundTask(port.ports, {
      name: "log-repair",
      step: () => this.#clearRepaired(),
      busyDelayMs: CLEAR_EVERY_MS,
    });
    this.#unknown = new UnknownGroups(port.ports.clock, (group, from) => this.#openUnknown(group, from));
  }

  /** Deletes what a crash has left of destroyed replicas. Called once, before any group is opened. */
  async removeLeftovers(): Promise<void> {
    const { foundLogs, ports, registry, wal } = this.#port;
    const names = new Set<string>();
    const logs = new Set<number>();
    for (const replica of registry.replicas.values()) {
      if (replica.type !== "hosted") continue;
      names.add(nameOf(replica.log));
      logs.add(replica.log);
    }
    for (const log of foundLogs) {
      if (log < FIRST_HOSTED_LOG || logs.has(log)) continue;
      new HostedLog(wal, log).end();
      this.#port.records(log); // frees the memory: they will never be read
    }
    const left = (await ports.disk.list(DIRECTORY)).filter((name) => !names.has(name));
    for (const name of left) await this.#removeDirectory(`${DIRECTORY}/${name}`);
  }

  /** The groups of which this node has a replica. Those that are not open must be opened with `open`. */
  get groups(): readonly GroupId[] {
    return [...this.#port.registry.replicas.keys()].filter((group) => this.has(group));
  }

  has(group: GroupId): boolean {
    return this.#port.registry.replica(group)?.type === "hosted";
  }

  /** Whether this node had a replica of the group in this data directory, and destroyed it. */
  hasDestroyed(group: GroupId): boolean {
    return this.#port.registry.replica(group)?.type === "destroyed";
  }

  /** As `GroupRegistry.forgetDestroyed`. */
  forgetDestroyed(hasEnded: (group: GroupId) => boolean): void {
    this.#port.registry.forgetDestroyed((group) => !this.#busy.has(group) && hasEnded(group));
  }

  isOpen(group: GroupId): boolean {
    return this.#open.has(group);
  }

  /** Undefined: the group is not open. The caller knows the type of its machine. */
  opened(group: GroupId): Group<unknown, never, unknown> | undefined {
    return this.#open.get(group)?.group;
  }

  /**
   * Opens a group. If this node has no replica of it, one is created. Fails with MEMBERSHIP_REJECTED
   * (group-host/explicit-recreate), REQUEST_INVALID (it is open, or group-host/opened-once), CLOSED, and as
   * `Group.open` does.
   */
  async open<Result, Query, QueryResult>(
    group: GroupId,
    options: HostOptions<Result, Query, QueryResult>,
  ): Promise<Group<Result, Query, QueryResult>> {
    const { registry } = this.#port;
    this.#requireIdle(group, "open");
    if (this.#open.has(group)) throw invalid(`Cannot open group ${group}: it is open already`);
    const before = registry.replica(group);
    if (before?.type === "hosted" && this.#wasOpen.has(group)) {
      throw invalid(
        `Cannot open group ${group} again: it was closed, and its log is read only when the node starts; restart the node`,
      );
    }
    if (before?.type === "destroyed" && options.recreate !== true) {
      const why = "this node has destroyed its replica and was not instructed to create another one";
      throw new AlthingError("MEMBERSHIP_REJECTED", `Cannot open group ${group}: ${why}`);
    }
    return await this.#whileBusy(group, async () => {
      const replica = before?.type === "hosted" ? before : await registry.create(group); // group-host/registry-first
      return await this.#openReplica(group, replica, options);
    });
  }

  async #openReplica<Result, Query, QueryResult>(
    group: GroupId,
    replica: Extract<ReplicaRecord, { type: "hosted" }>,
    options: HostOptions<Result, Query, QueryResult>,
  ): Promise<Group<Result, Query, QueryResult>> {
    const { ports, wal } = this.#port;
    const { machine, bootstrap: initial, holders, mayPostponeWake = false } = options;
    const directory = `${DIRECTORY}/${nameOf(replica.log)}`;
    if (!this.#hasDirectory) {
      await ports.disk.makeDirectory(DIRECTORY);
      await ports.disk.syncDirectory("");
      this.#hasDirectory = true;
    }
    if (this.#port.hasLostLog) await ports.disk.remove(`${directory}/checkpoint`);
    const base = this.#port.settings(group, directory);
    const bootstrap = initial !== undefined && isInitialMember(initial, base) ? initial : undefined;
    const log = new HostedLog(wal, replica.log);
    const records = this.#port.records(replica.log);
    const damage = this.#port.damage(replica.log);
    const before = promisesIn(records, damage);
    if (records.length > 0) {
      this.#wasOpen.add(group); // even if it fails: the records have been consumed (group-host/opened-once)
      this.#promises.set(group, before);
    }
    const opened = await Group.open(ports, {
      ...base,
      fatal: (error) => {
        if (options.contains?.(error) !== true) base.fatal(error);
      },
      wal: log,
      records,
      damage: [...damage, ...asDamage(group, replica.promises)],
      bootstrap,
      inherits: true,
      awake: this.#port.awake,
      lazyMs: 10,
      rounds: this.#rounds,
      mayPostponeWake,
      retainsLog: options.retainsLog,
      ...(holders === undefined ? {} : { holders }),
      machine,
    });
    this.#open.set(group, { group: opened, log, directory, before });
    this.#wasOpen.add(group);
    const stop = opened.onChange(() => {
      if (opened.applied === 0) return;
      stop();
      this.#port.joined();
    });
    if (replica.promises !== NO_PROMISES) this.#repairTask.wake(CLEAR_EVERY_MS);
    ports.observer.observe({ type: "group-opened", group, isNew: bootstrap !== undefined });
    options.opened?.(opened);
    return opened;
  }

  /** Closes a group. It can be opened again after the node was restarted (group-host/opened-once). */
  async close(group: GroupId): Promise<void> {
    this.#requireIdle(group, "close");
    const open = this.#open.get(group);
    if (open === undefined) return;
    await this.#whileBusy(group, () => this.#stop(group, open));
  }

  /**
   * Destroys this node's replica of a group: closes it and deletes its log and files. The caller deletes the state of a
   * machine that stores its state itself (`DurableState`). Does nothing if there is no replica. Fails with DISK_FULL:
   * then the replica is closed, still exists, and `destroy` may be called again.
   */
  async destroy(group: GroupId): Promise<void> {
    const { ports, registry } = this.#port;
    this.#requireIdle(group, "destroy");
    const replica = registry.replica(group);
    if (replica?.type !== "hosted") return;
    const open = this.#open.get(group);
    await this.#whileBusy(group, async () => {
      if (open !== undefined) await this.#stop(group, open);
      let promises = this.#promises.get(group);
      if (promises === undefined) {
        promises = promisesIn(this.#port.records(replica.log), this.#port.damage(replica.log));
        this.#promises.set(group, promises);
        this.#wasOpen.add(group); // its records are consumed now: a failure is retried, possibly after a restart
      }
      await registry.destroy(group, promises); // group-registry/durable-destroy
      this.#promises.delete(group);
      this.#wasOpen.delete(group);
      (open?.log ?? new HostedLog(this.#port.wal, replica.log)).end();
      ports.observer.observe({ type: "replica-destroyed", group, index: promises.index });
      await this.#removeDirectory(`${DIRECTORY}/${nameOf(replica.log)}`);
    });
  }

  /** Called for each message to a group that is not open here. */
  unknownFrame(group: GroupId, from: NodeId): void {
    if (this.#closed || this.onUnknownGroup === undefined || this.#busy.has(group)) return;
    if (!this.#isNew(group)) return;
    this.#unknown.onMessage(group, from);
  }

  async closeAll(): Promise<void> {
    this.#closed = true;
    this.#repairTask.stop();
    this.#unknown.close();
    await Promise.all([...this.#open].map(([group, open]) => this.#stop(group, open)));
    await this.#unknown.idle();
    await Promise.all([...this.#open].map(([group, open]) => this.#stop(group, open))); // opened meanwhile
    await this.#port.registry.idle();
  }

  /** node/failure-ends-waits. `closeAll` must follow. */
  halt(): void {
    this.#closed = true;
    for (const { group } of this.#open.values()) group.halt();
  }

  async #stop(group: GroupId, open: Open): Promise<void> {
    await open.group.close({ isNodeClosing: this.#closed });
    if (this.#open.get(group) !== open) return;
    this.#open.delete(group);
    this.#port.peers.unregister(group);
    const { last, term: reached, damaged } = open.group.status();
    // group-registry/promises-outlive: acknowledged entries that the group has not sent again yet
    const lost = damaged ? open.before : NO_PROMISES;
    this.#promises.set(group, {
      index: logIndex(Math.max(last, lost.index)),
      term: term(Math.max(reached, lost.term)),
    });
  }

  async #openUnknown(group: GroupId, from: NodeId): Promise<void> {
    try {
      const options = await this.onUnknownGroup?.(group, from);
      if (options === undefined || this.#closed || this.#busy.has(group)) return;
      if (!this.#isNew(group)) return;
      await this.open(group, options);
      this.#awaitingSpace.delete(group);
    } catch (error) {
      if (this.#closed) return;
      if (hasCode(error, "DISK_FULL")) this.#awaitingSpace.add(group);
      else this.#port.fail(error); // also for a failed disk that `open` has reported: it may have failed before
    }
  }

  /** group-host/explicit-recreate: a replica that exists already is opened by the layer that knows its machine. */
  #isNew(group: GroupId): boolean {
    if (this.#port.registry.replica(group) === undefined) return true;
    return this.#awaitingSpace.has(group) && !this.#open.has(group) && !this.hasDestroyed(group);
  }

  /** Clears the promises of a repaired replica once a checkpoint has the entries again. A restart needs them before. */
  async #clearRepaired(): Promise<StepResult> {
    const { registry } = this.#port;
    let result: StepResult = "idle";
    try {
      for (const [group, { group: opened }] of [...this.#open]) {
        const replica = registry.replica(group);
        if (replica?.type !== "hosted" || replica.promises === NO_PROMISES) continue;
        const { damaged, checkpoint } = opened.status();
        if (damaged || checkpoint < replica.promises.index) result = "busy";
        else await registry.clearPromises(group);
      }
      return result;
    } catch (error) {
      if (hasCode(error, "DISK_FULL")) throw error;
      this.#port.fail(error);
      return "done";
    }
  }

  /** A failed disk stops the node, regardless of the caller (group/disk-failure-stops). */
  async #whileBusy<T>(group: GroupId, work: () => Promise<T>): Promise<T> {
    this.#busy.add(group);
    try {
      return await work();
    } catch (error) {
      if (hasCode(error, "DISK_FAILED")) this.#port.fail(error);
      throw error;
    } finally {
      this.#busy.delete(group);
    }
  }

  #requireIdle(group: GroupId, what: string): void {
    if (this.#closed) throw new AlthingError("CLOSED", `Cannot ${what} group ${group}: the node is closing`);
    if (this.#busy.has(group)) throw invalid(`Cannot ${what} group ${group}: it is being opened or closed`);
  }

  /** Deletes orphaned files. If the disk is too full to delete them, the next startup does it. */
  async #removeDirectory(directory: string): Promise<void> {
    const { disk } = this.#port.ports;
    // A machine that stores its state itself may never have created a directory.
    if (!(await disk.list(DIRECTORY)).includes(directory.slice(DIRECTORY.length + 1))) return;
    for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
    await disk.syncDirectory(directory); // the directory must be durably empty before it is removed
    await disk.remove(directory);
    await disk.syncDirectory(DIRECTORY);
  }
}

/** group-host/bootstrap-once */
function isInitialMember({ members }: Configuration, { nodeId, incarnation }: RecoveryOptions): boolean {
  return members.some((m) => m.id === nodeId && m.incarnation === incarnation);
}

/** group-registry/promises-outlive: the promises of past replicas, as records that this log has lost. */
function asDamage(group: GroupId, { index, term: voted }: PastPromises): readonly WalDamage[] {
  const lost = (kind: number, at: LogIndex): WalDamage => ({
    segment: "a former replica of the group on this node",
    offset: 0,
    why: "it was destroyed",
    records: 1,
    isAborted: true,
    record: { group, kind, index: at, term: voted },
  });
  if (index === 0 && voted === 0) return [];
  const vote = lost(RecordKind.vote, logIndex(0)); // even if there was no vote: Paxos would wait for it forever
  return index > 0 ? [lost(RecordKind.command, index), vote] : [vote];
}

/** Returns a replica's promises according to its log. */
function promisesIn(records: readonly LogRecord[], damage: readonly WalDamage[]): PastPromises {
  let index = 0;
  let reached = 0;
  const note = (record: { readonly index: number; readonly term: number }): void => {
    index = Math.max(index, record.index);
    reached = Math.max(reached, record.term);
  };
  for (const record of records) note(record);
  for (const { record } of damage) if (record !== undefined) note(record);
  return { index: logIndex(index), term: term(reached) };
}

function nameOf(log: GroupId): string {
  assert(log >= FIRST_HOSTED_LOG, "a log of a hosted group", { log });
  return String(log - FIRST_HOSTED_LOG + 1);
}

function invalid(why: string): AlthingError {
  return new AlthingError("REQUEST_INVALID", why);
}
