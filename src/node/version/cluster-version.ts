/**
 * The active version of the cluster, its feature gates, and the finalization of an upgrade
 * (design/consensus.md#cluster-versions).
 * Owns    the directory entry `cluster-version`, and the call with which nodes report their build and store a floor.
 * Leaves  the list of features to `config/cluster-version.ts`; keeping older builds out to `version-floor.ts`.
 *
 * Finalization has three steps. Any node may run them, and the leader of the meta group resumes after the first.
 *
 * 1. If every member responds and supports the new version, the entry names it as *pending*.
 * 2. Every member stores it as its floor.
 * 3. The entry names it as active.
 *
 * cluster-version/rollback-until-pending. Before step 1 no floor rises, so each node can return to its previous build.
 * cluster-version/floors-first. A version becomes active only after every member has stored it as its floor. A node
 *     that joins meanwhile needs no check: no member connects to it unless it supports that floor.
 * cluster-version/new-cluster. A cluster without tablets starts at the newest version of its connected members at
 *     once. A founder that is absent and older is rejected before it has seen a tablet.
 *
 * Example for cluster-version/floors-first: node 3 reports version 3 in step 1, and is then restarted on its old build.
 * Without step 2 the other nodes would run DDL concurrently, while node 3 expects that it locks the whole catalog.
 * With it node 3 stops, and version 3 stays pending until node 3 is upgraded or removed.
 */
import { assert } from "../../base/assert.ts";
import * as c from "../../base/codec.ts";
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { type Feature, type FeatureGates, featureVersions, showVersions } from "../../config/cluster-version.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import type { Peers } from "../../group/peers/peers.ts";
import { defineCall } from "../../group/peers/typed-call.ts";
import { NEXT_NAME } from "../../keyspace/tablet-map.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { VersionFloor } from "../version-floor.ts";
import type { Build } from "./build.ts";

export interface ClusterVersionOptions {
  readonly ports: TaskPorts;
  readonly build: Build;
  readonly floor: VersionFloor;
  /** Empty on an acceptor. */
  readonly directory: Directory;
  readonly calls: NodeCalls;
  readonly peers: Pick<Peers, "disconnectOlderThan">;
  readonly meta: {
    readonly isReadyLeader: boolean;
    readonly members: readonly Member[];
    onChange(listener: () => void): () => void;
  };
}

/** The directory entry, as JSON. Every later build must be able to read it, and the call below. */
interface VersionEntry {
  readonly active: number;
  readonly pending?: number;
}

const versionEntry = c.json<VersionEntry>();
const versionsCall = defineCall(CallService.versions, c.json<{ readonly required?: number }>(), c.json<Build>());

export interface MemberBuild {
  readonly id: NodeId;
  readonly name: string;
  /** Undefined: the member does not respond. */
  readonly build: Build | undefined;
}

export interface UpgradeStatus extends VersionEntry {
  /** The version that `finalize` would activate: the pending one, or else the newest that any member supports. */
  readonly target: number;
  readonly members: readonly MemberBuild[];
  /** Why `target` cannot be activated now, for example "node 3 does not respond". */
  readonly blockers: readonly string[];
}

const ENTRY = "cluster-version";
const CALL_MS = 3_000;
/** Step 2 includes an fsync on each member. */
const STORE_MS = 10_000;

export class ClusterVersion implements FeatureGates {
  readonly build: Build;
  readonly #options: ClusterVersionOptions;
  readonly #task: BackgroundTask;
  readonly #unsubscribe: readonly (() => void)[];
  /** `version`: that of the directory's entry; 0: there is none yet. */
  #entry: VersionEntry & { readonly version: number };

  constructor(options: ClusterVersionOptions) {
    const { ports, build, floor, directory, calls, peers, meta } = options;
    this.build = build;
    this.#options = options;
    this.#entry = { version: 0, active: floor.supported.min };
    this.#task = new BackgroundTask(ports, { name: "cluster-version", step: () => this.#step() });
    const onRaised = (): void => {
      peers.disconnectOlderThan(floor.versions.floor); // version-floor/compatible-peers
      this.#task.wake();
    };
    floor.onRaised = onRaised;
    if (!floor.isStored) onRaised();
    versionsCall.handle(calls, async ({ required }) => {
      if (required !== undefined) {
        floor.raise(required);
        await floor.store();
      }
      return build;
    });
    const check = (): void => {
      this.#readEntry();
      if (meta.isReadyLeader && !this.isSettled) this.#task.wake();
    };
    this.#unsubscribe = [directory.onChange(check), meta.onChange(check)];
    check();
  }

  async close(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    this.#options.floor.onRaised = undefined;
    await this.#task.close();
  }

  /** As far as this node knows. Undefined before a new node has learned it, and on an acceptor. */
  get known(): number | undefined {
    return this.#entry.version === 0 ? undefined : this.#entry.active;
  }

  /** The version whose formats this node may write. It only rises. */
  get active(): number {
    return this.#entry.active;
  }

  isActive(feature: Feature): boolean {
    return this.active >= featureVersions[feature];
  }

  /** Asks every member for its build. Works without a leader, and then shows the version that this node last saw. */
  async status(): Promise<UpgradeStatus> {
    const members = await this.#callAll({}, CALL_MS);
    const { active, pending } = this.#entry;
    const target = pending ?? Math.max(active, ...members.map(({ build }) => build?.clusterVersions.max ?? 0));
    const blockers = target === active ? [] : blockersOf(members, target);
    return { active, ...(pending === undefined ? {} : { pending }), target, members, blockers };
  }

  /**
   * Activates the newest version that any member supports, irreversibly. Returns the version before and after; they
   * are equal if there was nothing to do. May be repeated. Fails with CONFLICT, and as `Directory.update` does.
   */
  async finalize(): Promise<{ readonly from: number; readonly to: number }> {
    await this.#options.directory.refresh();
    const from = this.active;
    while (this.#entry.pending === undefined) {
      const { version } = this.#entry;
      const { active, target, blockers } = await this.status();
      if (target === active) return { from, to: active };
      // cluster-version/rollback-until-pending
      if (blockers.length > 0) throw blocked(target, `${blockers.join("; ")}; nothing was changed`);
      await this.#write(version, { active, pending: target });
    }
    await this.#activatePending();
    return { from, to: this.active };
  }

  get isSettled(): boolean {
    return this.#entry.version !== 0 && this.#entry.pending === undefined;
  }

  #readEntry(): void {
    const { directory, floor, ports } = this.#options;
    const stored = directory.get(ENTRY);
    const before = this.#entry;
    // The directory is empty while a snapshot replaces it.
    if (stored === undefined || stored.version <= before.version) return;
    const entry = versionEntry.decode(stored.bytes);
    const isRising = before.version === 0 || entry.active >= before.active;
    assert(isRising, "version-floor/only-rises: the active version never falls", { before, entry });
    this.#entry = { ...entry, version: stored.version };
    floor.raise(entry.pending ?? entry.active);
    if (before.version !== 0 && entry.active > before.active)
      ports.observer.observe({ type: "cluster-version-raised", level: "info", version: entry.active });
  }

  async #step(): Promise<StepResult> {
    const { floor, meta } = this.#options;
    if (meta.isReadyLeader && this.#entry.version === 0) await this.#initialize();
    await floor.store();
    if (meta.isReadyLeader) await this.#activatePending();
    return "idle";
  }

  /** cluster-version/new-cluster. A restored cluster has tablets from its start, so it takes all three steps. */
  async #initialize(): Promise<void> {
    const { newestCommon, supported } = this.#options.floor;
    await this.#write(
      0,
      { active: newestCommon },
      newestCommon > supported.min ? [{ name: NEXT_NAME, version: 0 }] : [],
    );
    if (this.#entry.version === 0) await this.#write(0, { active: supported.min, pending: newestCommon });
  }

  /** Steps 2 and 3. */
  async #activatePending(): Promise<void> {
    const { version, pending } = this.#entry;
    if (pending === undefined) return;
    const blockers = blockersOf(await this.#callAll({ required: pending }, STORE_MS), pending);
    // cluster-version/floors-first
    if (blockers.length === 0) await this.#write(version, { active: pending });
    else if (this.active < pending) {
      const state = "the finalization has begun, cannot be rolled back, and continues in the background";
      throw blocked(pending, `${blockers.join("; ")}; ${state}`);
    }
  }

  /** Changes nothing if the entry no longer has `version`. Either way this node then has the current entry. */
  async #write(version: number, entry: VersionEntry, also: DirectoryUpdate["expect"] = []): Promise<void> {
    const expect = [{ name: ENTRY, version }, ...also];
    const changes = [{ name: ENTRY, bytes: versionEntry.encode(entry) }];
    await this.#options.directory.update({ expect, changes }, { signal: this.#task.signal });
    this.#readEntry();
  }

  async #callAll(request: { readonly required?: number }, timeoutMs: number): Promise<readonly CalledMember[]> {
    const { calls, meta } = this.#options;
    const names = new Map(meta.members.map(({ id, name }) => [id, name]));
    const results = await versionsCall.each(calls, [...names.keys()], request, {
      timeoutMs,
      signal: this.#task.signal,
    });
    return results.map(({ node: id, response: build, error }) => ({
      id,
      name: names.get(id) ?? "",
      build,
      ...(error?.code === "DISK_FULL" && { failure: error.message }),
    }));
  }
}

type CalledMember = MemberBuild & { readonly failure?: string };

function blockersOf(members: readonly CalledMember[], target: number): readonly string[] {
  return members.flatMap(({ id, build, failure }) => {
    if (failure !== undefined) return [`node ${id} cannot store the version (${failure})`];
    if (build === undefined) return [`node ${id} does not respond`];
    const { version, clusterVersions } = build;
    return clusterVersions.max >= target
      ? []
      : [`node ${id} (${version}) supports only ${showVersions(clusterVersions)}`];
  });
}

function blocked(target: number, why: string): AlthingError {
  const next = "start every member with the new release, or remove those that will not return";
  return new AlthingError("CONFLICT", `Cannot finalize cluster version ${target}: ${why}; ${next}`);
}
