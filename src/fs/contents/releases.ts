/**
 * Deletes the blobs of contents that no metadata reference any more.
 * Owns    waiting for readers, and notifying all nodes.
 * Leaves  what it cannot finish to an audit (`fs/upkeep/`): after a restart, for dead nodes, beyond `RELEASES_MAX`,
 *         and while a branch exists.
 *
 * blob-release/after-commit. A blob is deleted only after the transaction that removed its last reference has
 *     committed. The caller ensures this.
 * blob-release/readers-finish. A client that was reading the content can read to the end, unless that takes longer than
 *     `READERS_MS`.
 * blob-release/not-while-held. No blob that had a reference is deleted while a backup holds the blobs
 *     (`upkeep/holds.ts`), or while that is unknown.
 * blob-release/missed-deletion. A deletion that a node has missed triggers an audit as soon as that node reconnects.
 * blob-release/overflow. Contents beyond `RELEASES_MAX` stay pending until no backup holds the blobs, because no audit
 *     deletes them earlier. Contents that were never referenced have a separate limit, so a backup does not retain
 *     them.
 *
 * Example: node 1 deletes a film that a client of node 3 has half received.
 *     1. Node 1 waits briefly: a read may have fetched the film's extents before the deletion, and start only now.
 *     2. It checks all nodes for readers of the film. Node 3 has one, so it checks again later.
 *     3. The client is done. Now every node is asked to delete the blobs, whether or not it owns them.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { isBranchHold } from "../upkeep/holds.ts";
import { BLOBS_PER_REQUEST, type BlobNodes, type BlobPlacement, type BlobRun } from "./blob-nodes.ts";
import { blobRun, bytesIn } from "./content-blobs.ts";
import type { Extent } from "./content-store.ts";

interface Release {
  readonly runs: readonly BlobRun[];
  readonly bytes: number;
  readonly bucket: string | undefined;
  readonly sinceMs: number;
  atMs: number;
  readonly wasReferenced: boolean;
  /** blob-hold/earlier-holds-only. Absent until the holds were read. */
  heldBy?: readonly string[];
}

export interface SharedWithBranches {
  /** Current after `holdsBeforeDeletion`. */
  readonly hasBranches: boolean;
  /** Reads the holds, for blobs that had no reference before this monotonic time. */
  holdsBeforeDeletion(unreferencedMs: number): Promise<readonly string[]>;
}

export interface ReleasesOptions extends TaskPorts {
  readonly nodes: BlobNodes;
  readonly placement: Pick<BlobPlacement, "allNodes">;
  readonly blobBytes: number;
  /** blob-release/not-while-held. */
  readonly holds: () => Promise<readonly string[]>;
  /** Replaces `holds`. Default: the store has only one keyspace. */
  readonly branches?: SharedWithBranches | undefined;
}

export const RELEASES_MAX = 100_000;
const FIRST_MS = 1_000;
const RETRY_MS = 10_000;
const READERS_MS: number = 60 * 60 * 1_000;

export class Releases {
  readonly #options: ReleasesOptions;
  #waiting: Release[] = [];
  /** Waiting, or being deleted. */
  readonly #pending = new Set<Release>();
  /** blob-release/overflow: bytes by bucket. */
  readonly #overflow = new Map<string | undefined, number>();
  #referencedCount = 0;
  /** blob-release/missed-deletion */
  readonly #missed = new Set<NodeId>();
  readonly #task: BackgroundTask;

  constructor(options: ReleasesOptions) {
    this.#options = options;
    this.#task = new BackgroundTask(options, {
      name: "blob-deletion",
      step: () => this.#deleteDue(),
      intervalMs: () => {
        const nextMs = this.#waiting.reduce((least, { atMs }) => Math.min(least, atMs), Number.POSITIVE_INFINITY);
        return Math.max(0, Math.ceil(nextMs - options.clock.monotonicMs()));
      },
      backlog: () => this.#pending.size,
    });
  }

  /** The size of the contents whose blobs are not deleted yet. */
  get bytes(): number {
    let sum = 0;
    for (const { bytes } of this.#pending) sum += bytes;
    for (const bytes of this.#overflow.values()) sum += bytes;
    return sum;
  }

  pendingBytes(ageMs: number): ReadonlyMap<string, number> {
    const latestMs = this.#options.clock.monotonicMs() - ageMs;
    const sums = new Map<string, number>();
    for (const [bucket, bytes] of this.#overflow) if (bucket !== undefined) sums.set(bucket, bytes);
    for (const { bucket, bytes, sinceMs } of this.#pending) {
      if (bucket !== undefined && sinceMs <= latestMs) sums.set(bucket, (sums.get(bucket) ?? 0) + bytes);
    }
    return sums;
  }

  /** blob-release/missed-deletion. Returns whether an audit is needed now, once for each missed deletion. */
  takeMissed(isConnected: (node: NodeId) => boolean): boolean {
    const reconnected = [...this.#missed].filter((node) => node === this.#options.nodes.self || isConnected(node));
    for (const node of reconnected) this.#missed.delete(node);
    return reconnected.length > 0;
  }

  /** `wasReferenced: false`: no metadata ever referenced them, so they have no readers. */
  add(
    extents: readonly Extent[],
    { wasReferenced = true, bucket }: { readonly wasReferenced?: boolean; readonly bucket?: string | undefined } = {},
  ): void {
    if (extents.length === 0 || this.#task.signal.aborted) return;
    const { clock, observer, blobBytes } = this.#options;
    const bytes = bytesIn(extents);
    if ((wasReferenced ? this.#referencedCount : this.#pending.size - this.#referencedCount) >= RELEASES_MAX) {
      observer.observe({ type: "releases-full", level: "info" });
      this.#missed.add(this.#options.nodes.self);
      if (wasReferenced) this.#overflow.set(bucket, (this.#overflow.get(bucket) ?? 0) + bytes); // blob-release/overflow
      return;
    }
    const sinceMs = clock.monotonicMs();
    const runs = extents.map((extent) => blobRun(extent, blobBytes));
    const release = { runs, bytes, bucket, sinceMs, atMs: wasReferenced ? sinceMs + FIRST_MS : sinceMs, wasReferenced };
    this.#waiting.push(release);
    this.#pending.add(release);
    if (wasReferenced) this.#referencedCount++;
    this.#task.wake(wasReferenced ? FIRST_MS : 0);
  }

  /** Does not wait for other nodes. The next audit finds the blobs that were not deleted. */
  close(): void {
    this.#task.stop();
  }

  async #deleteDue(): Promise<StepResult> {
    const nowMs = this.#options.clock.monotonicMs();
    const due = this.#waiting.filter(({ atMs }) => atMs <= nowMs).slice(0, BLOBS_PER_REQUEST);
    const taken = new Set(due);
    this.#waiting = this.#waiting.filter((release) => !taken.has(release));
    const referenced = due.filter(({ wasReferenced }) => wasReferenced);
    const { branches, nodes } = this.#options;
    const checked = branches?.hasBranches === true ? referenced : [...(await this.#held(referenced))];
    // branch-blob/audit-only
    const audited = new Set(branches?.hasBranches === true ? referenced : []);
    if (audited.size > 0) this.#missed.add(nodes.self);
    const held = new Set(checked).difference(audited);
    const free = due.filter((release) => !held.has(release) && !audited.has(release));
    const busy = await this.#withReaders(free, nowMs);
    for (const release of [...held, ...busy]) {
      release.atMs = nowMs + RETRY_MS; // blob-release/readers-finish, blob-release/not-while-held
      this.#waiting.push(release);
    }
    const unused = free.filter((release) => !busy.has(release));
    await this.#delete(unused.flatMap(({ runs }) => runs));
    for (const release of [...unused, ...audited]) {
      this.#pending.delete(release);
      if (release.wasReferenced) this.#referencedCount--;
    }
    if (held.size < referenced.length) this.#overflow.clear(); // blob-release/overflow
    return due.length === BLOBS_PER_REQUEST ? "busy" : "idle";
  }

  async #held(releases: readonly Release[]): Promise<ReadonlySet<Release>> {
    try {
      if (releases.length === 0) return new Set();
      const latestMs = releases.reduce((latest, { sinceMs }) => Math.max(latest, sinceMs), Number.NEGATIVE_INFINITY);
      const holds = await (this.#options.branches?.holdsBeforeDeletion(latestMs) ?? this.#options.holds());
      for (const release of releases) release.heldBy ??= holds;
      if (holds.some(isBranchHold)) return new Set(releases); // blob-hold/new-branch
      return new Set(releases.filter(({ heldBy = [] }) => heldBy.some((id) => holds.includes(id))));
    } catch (error) {
      this.#task.reportError(error);
      return new Set(releases); // blob-release/not-while-held
    }
  }

  async #withReaders(releases: readonly Release[], nowMs: number): Promise<ReadonlySet<Release>> {
    const checked = releases.filter(({ wasReferenced, sinceMs }) => wasReferenced && nowMs - sinceMs < READERS_MS);
    const runs = checked.flatMap((release) => release.runs.map((run) => ({ release, run })));
    const busy = new Set<Release>();
    for (let from = 0; from < runs.length; from += BLOBS_PER_REQUEST) {
      const some = runs.slice(from, from + BLOBS_PER_REQUEST);
      const ids = some.map(({ run }) => ({ session: run.session, counter: run.first }));
      await this.#callAll(async (node) => {
        for (const index of await this.#options.nodes.beingRead(node, ids)) {
          const one = some[index];
          if (one !== undefined) busy.add(one.release);
        }
      });
    }
    return busy;
  }

  async #delete(runs: readonly BlobRun[]): Promise<void> {
    for (let from = 0; from < runs.length; from += BLOBS_PER_REQUEST) {
      const some = runs.slice(from, from + BLOBS_PER_REQUEST);
      for (const node of await this.#callAll((to) => this.#options.nodes.delete(to, some))) this.#missed.add(node);
    }
  }

  /** Returns the nodes that did not respond. */
  async #callAll(call: (node: NodeId) => Promise<void>): Promise<readonly NodeId[]> {
    const unresponsive: NodeId[] = [];
    const calls = this.#options.placement.allNodes.map((node) =>
      call(node).catch((error: unknown) => {
        if (!(error instanceof AlthingError)) throw error;
        unresponsive.push(node);
      }),
    );
    await Promise.all(calls);
    return unresponsive;
  }
}
