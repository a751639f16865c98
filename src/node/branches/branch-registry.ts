/**
 * Creates, resets and deletes branches, on any node.
 * Owns    the order of these steps, the limits, and the errors.
 * Leaves  forking to `fork-driver.ts`, and what a failure or a deletion leaves behind to `branch-sweeper.ts`.
 *
 * branches/whole-or-absent. One update of the directory publishes a branch, after all its tablets are on disk. Until
 *     then no name refers to it, so a failure changes nothing, and a reset that fails leaves the old contents.
 * branches/needs-no-parent. A published branch uses nothing of its parent but segments, which each node keeps for it.
 * branches/files-held. Blobs are held from before the timestamp is chosen until the branch is published, or can no
 *     longer be.
 * branches/one-generation. A call acts only on the generation that it was given, or else on the one that it found
 *     first. The update that changes the record expects the version in which the generation was checked.
 */
import { AlthingError, hasCode, isCoreError } from "../../base/errors.ts";
import type { GroupId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { DIRECTORY_CHANGES_MAX } from "../../coordination/store/directory-state.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import { newSessionId } from "../../database/liveness.ts";
import { pastTimestamp, timeText } from "../../database/past-reads.ts";
import { branchOf } from "../../keyspace/branch-ids.ts";
import {
  type BranchId,
  encodeDescriptor,
  MAIN_BRANCH,
  type TabletDescriptor,
} from "../../keyspace/tablet-descriptor.ts";
import { type TabletMap, tabletName } from "../../keyspace/tablet-map.ts";
import { beginFork, branchRemoval, endFork, forkingBranches, phaseOf } from "../../keyspace/tablet-maps.ts";
import { sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { expectNodeRecord, nodeRecord } from "../placement/node-records.ts";
import { forkCalls } from "../tablets/fork-calls.ts";
import type { Keyspace } from "../tablets/keyspace.ts";
import {
  type Branch,
  type Branches,
  type BranchFiles,
  type BranchKeyspace,
  type BranchOptions,
  type BranchState,
  MAIN_NAME,
} from "./branch.ts";
import { checkName, parseTime, parseTtl } from "./branch-arguments.ts";
import { BranchRecords, recordWrite, type StoredBranch } from "./branch-records.ts";
import { BranchSweeper, type BranchSweeperOptions } from "./branch-sweeper.ts";
import { diskFull, ForkDriver, tooOld } from "./fork-driver.ts";
import { cutRanges } from "./inheritance.ts";

export interface BranchLimits {
  readonly branchesMax: number;
  /** No branch is created that would give a node more replicas. */
  readonly tabletsPerNodeMax: number;
  /** A fork that takes longer is ended. A hold on blobs outlives its node for longer, so no fork completes without. */
  readonly abandonedMs: number;
}

export const defaultBranchLimits: BranchLimits = { branchesMax: 200, tabletsPerNodeMax: 10_000, abandonedMs: 180_000 };

export interface BranchRegistryOptions extends Pick<BranchSweeperOptions, "timeBounds"> {
  readonly ports: Ports;
  readonly directory: Directory;
  readonly settings: ClusterSettings;
  readonly features: FeatureGates;
  /** False in the first moments of a new or restored cluster, and during the last step of an upgrade. */
  readonly isVersionSettled: () => boolean;
  readonly timestamps: Timestamps;
  readonly meta: BranchSweeperOptions["meta"] & { readonly members: readonly Member[] };
  readonly keyspace: Keyspace;
  readonly limits?: Partial<BranchLimits> | undefined;
}

/** What a creation and a reset have in common. */
interface Fork {
  /** Undefined: main. */
  readonly parent: StoredBranch | undefined;
  readonly at: BranchOptions["at"];
  readonly hasFiles: boolean;
  /** Throws if the branch may not be published now. Returns the record that it replaces. */
  readonly check: () => StoredBranch | undefined;
  readonly record: Omit<StoredBranch, "id" | "at" | "hasFiles" | "roles">;
}

const USAGE_MS = 2_000;
const VERSION_MS = 5_000;
const VERSION_POLL_MS = 5;
const RETRY_MS = 500;
/** How long a failed creation tries to find out whether it was published, before it reports an unknown outcome. */
const DECIDE_MS = 15_000;

export class BranchRegistry implements Branches {
  readonly #options: BranchRegistryOptions;
  readonly #limits: BranchLimits;
  readonly #records: BranchRecords;
  readonly #sweeper: BranchSweeper;
  readonly #closing = new AbortController();
  #files: BranchFiles | undefined;

  constructor(options: BranchRegistryOptions) {
    this.#options = options;
    this.#limits = { ...defaultBranchLimits, ...options.limits };
    this.#records = new BranchRecords(options.directory);
    this.#sweeper = new BranchSweeper({ ...options, ...this.#limits, records: this.#records });
  }

  async close(): Promise<void> {
    this.#closing.abort(new AlthingError("CLOSED", "this node is shutting down"));
    await this.#sweeper.close();
  }

  useFiles(files: BranchFiles): void {
    this.#files = files;
  }

  list(): readonly Branch[] {
    return this.#records.all;
  }

  get(name: string): Branch | undefined {
    return this.#records.get(name);
  }

  byId(id: BranchId): StoredBranch | undefined {
    return this.#records.all.find((branch) => branch.id === id);
  }

  refresh(): Promise<void> {
    return this.#options.directory.refresh();
  }

  onChange(listener: () => void): () => void {
    let known = this.#records.all;
    return this.#options.directory.onChange(() => {
      if (known === this.#records.all) return;
      known = this.#records.all;
      listener();
    });
  }

  keyspaceOf(id: BranchId): BranchKeyspace {
    const { keyspace } = this.#options;
    if (id === MAIN_BRANCH) return keyspace;
    const branch = this.byId(id);
    if (branch === undefined) throw new AlthingError("NOT_FOUND", "Cannot use the branch: it was deleted or reset");
    const runtime = keyspace.runtimeOf(id);
    runtime.beganAt = branch.at;
    return runtime;
  }

  find(name: string, generation?: string): Promise<Branch> {
    return explained("open", name, () => this.#find(name, generation));
  }

  create(name: string, options: BranchOptions = {}): Promise<Branch> {
    return explained("create", name, async () => {
      const { ports, timeBounds } = this.#options;
      const { from = MAIN_NAME, at, ttl, files = true, owner, resumesRuns = false, resumesSchedules = false } = options;
      checkName(name);
      const ttlMs = ttl === undefined ? undefined : parseTtl(ttl);
      await this.refresh();
      const parent =
        from === MAIN_NAME ? undefined : this.#known(from, options.fromGeneration, `its parent ${quoted(from)}`);
      const check = (): undefined => {
        if (this.#records.get(name) !== undefined)
          throw refusal("ALREADY_EXISTS", "a branch has this name", "choose another name, or reset or delete it");
      };
      const bounds = ttlMs === undefined ? undefined : await timeBounds(); // branch-sweeper/majority-clock
      const createdMs = Math.floor(bounds?.latestMs ?? ports.clock.wallMs());
      const expiresMs = ttlMs === undefined ? undefined : createdMs + ttlMs;
      const record = {
        ...{ name, generation: newSessionId(ports.random), parent: from, parentGeneration: parent?.generation },
        ...{ createdMs, expiresMs, owner, resumesRuns, resumesSchedules },
      };
      return await this.#fork({ parent, at, hasFiles: files && parent?.hasFiles !== false, check, record });
    });
  }

  reset(name: string, { at, generation }: Parameters<Branches["reset"]>[1] = {}): Promise<Branch> {
    return explained("reset", name, async () => {
      const record = await this.#find(name, generation);
      const parent = this.#records.get(record.parent);
      if (parent?.generation !== record.parentGeneration)
        throw refusal("NOT_FOUND", `its parent ${quoted(record.parent)} was deleted`, "create a new branch");
      const check = (): StoredBranch => this.#known(name, record.generation);
      return await this.#fork({ parent, at, hasFiles: record.hasFiles, check, record });
    });
  }

  delete(name: string, generation?: string): Promise<void> {
    return explained("delete", name, async () => {
      const { directory, ports } = this.#options;
      const found = await this.#find(name, generation);
      while (!(await directory.update(this.#records.removal(this.#known(name, found.generation)))))
        await this.refresh();
      ports.observer.observe({ type: "branch-deleted", level: "info", branch: name });
    });
  }

  async update(id: BranchId, change: (branch: Branch) => Partial<BranchState>): Promise<Branch> {
    await this.refresh();
    for (;;) {
      const before = this.byId(id);
      if (before === undefined)
        throw new AlthingError("NOT_FOUND", "Cannot change the branch: it was deleted or reset");
      const after = { ...before, ...change(before) };
      const update = { expect: [this.#records.expect(before.name)], changes: [recordWrite(after)] };
      if (await this.#options.directory.update(update)) return after;
    }
  }

  async exclusiveBytes(): Promise<ReadonlyMap<BranchId, number>> {
    const { keyspace, meta } = this.#options;
    const bytes = new Map(this.list().map(({ id }) => [id, 0]));
    if (bytes.size === 0) return bytes;
    const ask = async ({ id }: Member): Promise<ReadonlyMap<GroupId, number> | undefined> =>
      await forkCalls.call(keyspace.calls, id, { type: "usage" }, { timeoutMs: USAGE_MS }).catch(ignored);
    const usages = await Promise.all(meta.members.filter(({ acceptor }) => acceptor !== true).map(ask));
    for (const { tablet } of keyspace.maps.descriptors) {
      const [branch, copies] = [branchOf(tablet), usages.map((usage) => usage?.get(tablet) ?? 0)];
      const sum = bytes.get(branch);
      if (sum !== undefined) bytes.set(branch, sum + Math.max(0, ...copies));
    }
    return bytes;
  }

  async #find(name: string, generation: string | undefined): Promise<StoredBranch> {
    checkName(name);
    await this.refresh();
    return this.#known(name, generation);
  }

  /** branches/one-generation */
  #known(name: string, generation: string | undefined, subject = "it"): StoredBranch {
    const branch = this.#records.get(name);
    const next = "`althing branch list` shows the branches";
    if (branch === undefined) throw refusal("NOT_FOUND", `${subject} does not exist, or has expired`, next);
    if ((generation ?? branch.generation) !== branch.generation) {
      const details = { next: "`branches.open` returns the new branch", isReplaced: true };
      const reason = `${subject} was deleted or has expired, and a new branch has its name`;
      throw new AlthingError("NOT_FOUND", reason, { details });
    }
    if ((branch.expiresMs ?? Number.POSITIVE_INFINITY) <= this.#options.ports.clock.wallMs())
      throw refusal("NOT_FOUND", `${subject} has expired`, next);
    return branch;
  }

  /** branches/whole-or-absent */
  async #fork(fork: Fork): Promise<Branch> {
    const { ports, directory, keyspace, timestamps, meta } = this.#options;
    const { parent, hasFiles } = fork;
    const micros = fork.at === undefined ? undefined : parseTime(fork.at, ports.clock.wallMs());
    await this.#requireFeature();
    fork.check();
    const from = parent?.id ?? MAIN_BRANCH;
    if (this.keyspaceOf(from).service.isFull?.() === true) throw diskFull();
    if (!keyspace.map.isBootstrapped) await keyspace.bootstrap();
    const past = micros === undefined ? undefined : await this.#pastTimestamp(micros, parent);
    const map = (): TabletMap => {
      if (phaseOf(directory, from) === "live") return keyspace.maps.of(from);
      throw refusal("CONFLICT", "its parent was deleted or reset meanwhile", "try again");
    };
    const id = await this.#allocate(map, fork.check() === undefined);
    let hold: AsyncDisposable | undefined;
    try {
      hold = hasFiles ? await this.#files?.hold(from, past) : undefined; // branches/files-held
      const at = past ?? (await timestamps.next());
      const { calls, tabletCalls } = keyspace;
      const cluster = { clock: ports.clock, calls, tabletCalls, directory, nodes: () => meta.members };
      const driver = new ForkDriver({ ...cluster, map, branch: id, at, cuts: cutRanges(hasFiles) });
      const descriptors = await driver.run(this.#closing.signal);
      // The rows of the snapshot may name any role that the parent has had since.
      const roles = { ...parent?.roles, ...this.byId(from)?.roles };
      const record = { ...fork.record, id, at, hasFiles, roles };
      await this.#publish(record, descriptors, driver.nextTablet, fork.check);
      await hold?.[Symbol.asyncDispose]();
      ports.observer.observe({ type: "branch-forked", level: "info", branch: record.name, parent: record.parent, at });
      return record;
    } catch (error) {
      const ending = this.#abandon(id, hold);
      const timeout = new AbortController();
      await Promise.race([ending, sleep(ports.clock, DECIDE_MS, timeout.signal)]).finally(() => timeout.abort());
      const published = this.byId(id);
      if (published !== undefined) return published;
      // Only the update that publishes the branch can have an effect.
      if (!hasCode(error, "OUTCOME_UNKNOWN") || phaseOf(directory, id) === "forking") throw error;
      throw refusal("GROUP_NO_LEADER", "the cluster has lost its leader meanwhile", "try again");
    }
  }

  async #requireFeature(): Promise<void> {
    const { ports, features, isVersionSettled } = this.#options;
    for (let waitedMs = 0; !isVersionSettled() && waitedMs < VERSION_MS; waitedMs += VERSION_POLL_MS) {
      await sleep(ports.clock, VERSION_POLL_MS, this.#closing.signal);
      this.#closing.signal.throwIfAborted();
    }
    if (!features.isActive("branches"))
      throw refusal("CONFLICT", "the cluster's upgrade is not finalized", "run `althing upgrade finalize`");
  }

  async #pastTimestamp(micros: number, parent: Branch | undefined): Promise<Timestamp> {
    const { ports, settings, keyspace } = this.#options;
    const historyUs = 1_000 * (ports.clock.wallMs() - settings.get("gc.history"));
    // The text has whole milliseconds.
    const earliest = `; the earliest possible time is now ${timeText(Math.max(historyUs, parent?.at ?? 0) + 999)}`;
    if (micros < historyUs) throw tooOld(earliest);
    const at = await pastTimestamp(keyspace.service, ports.clock, micros);
    if (parent === undefined || at >= parent.at) return at;
    throw refusal("SNAPSHOT_TOO_OLD", `its parent did not exist at that time${earliest}`, "choose a later time");
  }

  /** Concurrent creations conflict on the counter, so the limits count all of them. */
  async #allocate(parent: () => TabletMap, isNew: boolean): Promise<BranchId> {
    const { directory, keyspace } = this.#options;
    const { branchesMax, tabletsPerNodeMax } = this.#limits;
    const next = "delete the branches that are no longer needed";
    for (;;) {
      const forking = forkingBranches(directory).length;
      if (isNew && this.list().length + forking >= branchesMax)
        throw refusal("QUOTA_EXCEEDED", `the cluster has ${branchesMax} branches, which is the limit`, next);
      const replicasOf = (all: readonly TabletDescriptor[]) =>
        Map.groupBy(
          all.flatMap(({ replicas }) => replicas),
          (node) => node,
        );
      const present = replicasOf(keyspace.maps.descriptors);
      for (const [node, { length }] of replicasOf(parent().descriptors)) {
        if ((present.get(node)?.length ?? 0) + (forking + 1) * length > tabletsPerNodeMax)
          throw refusal("QUOTA_EXCEEDED", `node ${node} would have more than ${tabletsPerNodeMax} tablets`, next);
      }
      const { branch, update } = beginFork(directory);
      if (await directory.update(update)) return branch;
    }
  }

  async #publish(
    record: StoredBranch,
    descriptors: readonly TabletDescriptor[],
    nextTablet: GroupId,
    check: Fork["check"],
  ): Promise<void> {
    const { directory, meta } = this.#options;
    const writes = descriptors.map((each) => ({ name: tabletName(each.tablet), bytes: encodeDescriptor(each) }));
    const nodes = [...new Set(descriptors.flatMap(({ replicas }) => replicas))];
    // The last update has four other changes.
    while (writes.length > DIRECTORY_CHANGES_MAX - 4)
      await directory.update({ expect: [], changes: writes.splice(0, DIRECTORY_CHANGES_MAX) });
    for (;;) {
      const [replaced, end] = [check(), endFork(directory, record.id, nextTablet)];
      if (end === undefined) throw refusal("GROUP_NO_LEADER", "forking its tablets took too long", "try again later");
      // tablet-admin/removal-fenced
      const leaving = nodes.find((id) => nodeRecord(directory, id).fenced || !meta.members.some((m) => m.id === id));
      if (leaving !== undefined) throw refusal("CONFLICT", `node ${leaving} is being removed`, "try again");
      const expect = [...end.expect, this.#records.expect(record.name)];
      const update: DirectoryUpdate = {
        expect: [...expect, ...nodes.map((id) => expectNodeRecord(directory, id))].slice(0, DIRECTORY_CHANGES_MAX),
        changes: [...writes, ...end.changes, recordWrite(record), ...(replaced ? [branchRemoval(replaced.id)] : [])],
      };
      if (await directory.update(update)) return;
    }
  }

  /** branches/files-held. Resolves when the fork is published or can no longer be, or when this node closes. */
  async #abandon(id: BranchId, hold: AsyncDisposable | undefined): Promise<void> {
    const { directory, ports } = this.#options;
    const { signal } = this.#closing;
    for (let end = endFork(directory, id); end !== undefined; end = endFork(directory, id)) {
      if (signal.aborted) return;
      if ((await directory.update(end, { signal }).catch(ignored)) === undefined)
        await sleep(ports.clock, RETRY_MS, signal);
    }
    await Promise.try(() => hold?.[Symbol.asyncDispose]()).catch(ignored);
  }
}

function ignored(error: unknown): undefined {
  if (!(error instanceof AlthingError)) throw error;
}

const refusal = (code: ConstructorParameters<typeof AlthingError>[0], reason: string, next: string): AlthingError =>
  new AlthingError(code, reason, { details: { next } });

const quoted = (name: unknown): string => JSON.stringify(String(name).slice(0, 64));

/** Names the action and the branch in the message of an operating error. */
async function explained<T>(action: string, name: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (cause) {
    if (!isCoreError(cause)) throw cause;
    const { code, details } = cause;
    const reason = cause.message.replace(/^Cannot .*?: /, "");
    const isSilent = action === "open" || code === "OUTCOME_UNKNOWN" || reason.includes("nothing was changed");
    const message = `Cannot ${action} branch ${quoted(name)}: ${reason}${isSilent ? "" : "; nothing was changed"}`;
    throw new AlthingError(code, message, { details, cause });
  }
}
