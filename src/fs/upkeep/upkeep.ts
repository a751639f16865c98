/**
 * Keeps this node's replicas complete, intact and free of garbage, for as long as the node runs.
 * Owns    when an audit runs, and what is done about its result.
 * Leaves  detection to `audit.ts` and `scrubber.ts`; fetching replicas to `contents/copy-fetcher.ts`;
 *         erasure-coded blobs to `erasure/shard-upkeep.ts`; the redundancy of deleted files to `held-repair.ts`.
 *
 * blob-upkeep/audit-triggers. An audit runs after startup, and whenever its result could differ: the slot table has
 *     changed (a node has joined, left, died, was drained, or has another weight), a connection was lost (a node that
 *     restarts forgets which replicas others still need), a writer has started a new session or has requested an audit,
 *     the last audit found more garbage than it could record, a fetch was abandoned or keeps failing, a branch was
 *     deleted, or a day has passed. Audits take at most a twentieth of the time.
 * blob-upkeep/surplus. A surplus replica is deleted only when every owner has the blob, and confirms that under the
 *     same slot table. This node first marks the blob as one that it will not keep. So of all nodes that delete a
 *     replica, the one with the newest table relies on replicas that stay. While a slot has fewer owners than a blob
 *     needs replicas, as in a cluster that has just got its second node, no node deletes one.
 * blob-upkeep/not-while-held. No garbage is deleted while a backup holds the blobs (`holds.ts`). Another audit follows
 *     then.
 * blob-upkeep/held-handover. While a backup holds the blobs, a node that owns no slot treats its unreferenced copies as
 *     surplus. They may be the contents of deleted files, which the next increment needs after the node has left.
 * blob-upkeep/unsettled-handover. A node that owns no slot treats its copies of uncommitted contents as surplus. No
 *     audit tells the new owners about them, and their transaction may commit after the node has left.
 * blob-upkeep/end-old-sessions. A node ends its old sessions even if no client writes through it any more. Otherwise
 *     the blobs that its last process left would stay forever. It does so after all other work, because a full disk
 *     rejects the new session, and shards must still move off that disk.
 * blob-upkeep/second-audit. The first audit under a new slot table is followed by another one, `checkMs` later. A file
 *     whose blobs went to the old owners may be committed just after the first scan. A node that is stalled or
 *     partitioned writes to the old owners for longer. So one more audit follows `checkMs` after all nodes have audited
 *     under the new table.
 * blob-upkeep/disk-change. When one of the node's disks fails or returns, earlier audits no longer count, and neither
 *     does a running one: it would take the returning blobs of other owners for orphans. Two new audits follow, the
 *     second for the files that were being written.
 * blob-upkeep/undecided-session. If a node does not report which blobs of its session are settled, and this disk has
 *     unreferenced ones, the audit is repeated as soon as that node reports.
 * blob-upkeep/failed-fetches. A write that this node has missed since its audit counts as missing once a fetch has
 *     failed. It counts until the blob is here or on no node, or, if the fetch is abandoned, until the next audit.
 * blob-upkeep/partial-repair. An audit that fails, for example at a tablet without a quorum, deletes nothing. The
 *     damaged copies, and the missing ones that it has found, are still fetched.
 * blob-upkeep/every-missing-blob. If more blobs are missing than an audit can record, the next one skips as many as
 *     could not be fetched. So blobs that have no copy left do not keep the others from being repaired.
 * blob-upkeep/lost. A blob is lost if all nodes respond, none can deliver it intact, and the next audit still finds a
 *     reference to it. Audits are repeated meanwhile, so the count falls when the file is deleted or replaced.
 *
 * Example for blob-upkeep/surplus: blob b moves from A, B, C to B, C, D. A finds that b is surplus, and queries B, C
 * and D.
 *     D has no replica yet: A asks D to fetch it, and keeps its own
 *     at A's next audit B, C and D have it: A deletes its replica
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import { sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { StoredBlobs } from "../../storage/blobs/blob-store.ts";
import {
  BLOB_SLOTS,
  BLOBS_PER_REQUEST,
  type BlobNodes,
  type BlobPlacement,
  type SessionProgress,
  slotOfBlob,
} from "../contents/blob-nodes.ts";
import type { Extent } from "../contents/content-store.ts";
import type { CopyFetcher } from "../contents/copy-fetcher.ts";
import type { SharedWithBranches } from "../contents/releases.ts";
import { blobOfPiece, slotOfPiece } from "../erasure/shard-ids.ts";
import type { ShardUpkeep } from "../erasure/shard-upkeep.ts";
import { type AuditResult, audit, LIST_MAX } from "./audit.ts";
import type { HeldRepair } from "./held-repair.ts";
import { isBranchHold } from "./holds.ts";
import type { SlotCopies, UpkeepNodes, UpkeepState } from "./upkeep-nodes.ts";
import { verified } from "./verified-pieces.ts";

export interface AuditedBranches extends Pick<SharedWithBranches, "holdsBeforeDeletion"> {
  /** The number of branches that were deleted or reset. */
  readonly deletions: number;
  /** branch-blob/revival: the number of such branches. Both are current after `holdsBeforeDeletion`. */
  readonly revivals: number;
  /** False: there was a revival after the last scan had listed the branches. */
  readonly isScanCurrent: boolean;
}

export interface UpkeepOptions {
  readonly ports: Pick<Ports, "clock" | "observer" | "random" | "tasks">;
  readonly nodes: Pick<BlobNodes, "self" | "beingRead" | "fetch"> & UpkeepNodes;
  readonly placement: BlobPlacement & { readonly version: number };
  readonly isConnected: (node: NodeId) => boolean;
  /** How often a connection with another node has broken. */
  readonly losses: () => number;
  readonly store: () => Promise<StoredBlobs | undefined>;
  readonly absentDisks?: () => number;
  readonly fetcher: Pick<CopyFetcher, "fetch" | "hasBacklog" | "overdueCount" | "abandonedCount">;
  /** All blobs that metadata reference, at one snapshot of each keyspace. */
  readonly references: () => AsyncIterable<readonly Extent[]>;
  /** The sessions that can still commit, each with its node. */
  readonly liveSessions: () => Promise<ReadonlyMap<number, number>>;
  /** The number of sessions ever created. 0: there are no files with blobs. */
  readonly sessionCount: () => Promise<number>;
  /** blob-upkeep/end-old-sessions. */
  readonly renewSession: () => Promise<void>;
  /** Starts removing rows that a stopped node has left. They hold references to blobs. */
  readonly removeGarbage: () => void;
  /** The size of the contents that this node has released and not yet deleted. */
  readonly releasedBytes: () => number;
  /** blob-upkeep/not-while-held. Call it after the audit. */
  readonly holds: () => Promise<readonly string[]>;
  readonly blobBytes: number;
  /** Default: the store has only one keyspace. */
  readonly branches?: AuditedBranches;
  readonly shards?: ShardUpkeep;
  readonly heldRepair?: HeldRepair;
  readonly tuning?: UpkeepTuning;
}

export interface UpkeepTuning {
  /** How often the node checks for work. Default a minute. */
  readonly checkMs?: number;
  /** The time between two audits, as a multiple of what the last one took. Default 20. */
  readonly restShare?: number;
  /** Blobs that an audit records, of each kind. Default 200,000. */
  readonly listMax?: number;
}

const CHECK_MS = 60_000;
/** blob-upkeep/second-audit: no table precedes this one. */
const FIRST_VERSION = 1;
/** How often the slot table is polled within `checkMs`. Draining a node waits for the audit that follows. */
const POLLS = 12;
/** How often a node checks within `checkMs` while it encodes or hands over blobs. Both take several checks. */
const BUSY_CHECKS = 10;
/** A fraction of `checkMs`: a reader that got its extents just before the deletion has a second to register. */
const READER_SHARE = 1 / 60;
const AUDIT_EVERY_MS: number = 24 * 60 * 60_000;
/** blob-upkeep/audit-triggers. */
const REST_SHARE = 20;
/** Blobs that are still missing after this many checks cause another audit. */
const STUCK_CHECKS = 5;
/** The number of blobs that are fetched concurrently after an audit. */
const FETCHES = 4;

export class Upkeep {
  readonly #options: UpkeepOptions;
  readonly #repairTask: BackgroundTask;
  readonly #metricsTask: BackgroundTask;
  /** blob-upkeep/surplus: replicas that are about to be deleted. */
  readonly #leaving: Set<string>;
  readonly #missing = new Map<string, BlobId>();
  /** blob-upkeep/lost: blobs of which no node had an intact replica. */
  #notFound = new Set<string>();
  #lost = 0;
  /** blob-upkeep/every-missing-blob: the missing blobs that the last audit has skipped and listed, if it found more. */
  #window: { readonly skipped: number; readonly listed: readonly BlobId[] } | undefined;
  #orphanBytes = 0;
  /** Orphans were skipped because of a backup (blob-upkeep/not-while-held) or a client that reads them. */
  #hasLeftOrphans = false;
  /** blob-hold/earlier-holds-only: orphans, and the holds that existed after they were found. */
  #held = { orphans: new Set<string>(), holds: new Set<string>(), revivals: 0 };
  /** The last audit could not record or decide everything that has to be deleted. */
  #hasMore = false;
  /** blob-upkeep/surplus: replicas that other nodes should have instead. The owners are polled until they have them. */
  #surplus: Pick<AuditResult, "surplus" | "version"> = { surplus: [], version: 0 };
  /** blob-upkeep/undecided-session: sessions and their nodes. */
  #undecided: ReadonlyMap<number, number> = new Map();
  /** This node owned no slot at its last audit. */
  #isDrained = false;
  /** blob-upkeep/second-audit. */
  #needsSecondAudit = false;
  /** blob-upkeep/disk-change: how many there have been, and how many the last complete audit has covered. */
  readonly #diskChanges = { count: 0, audited: 0 };
  /** blob-upkeep/second-audit: the newest table under which all nodes have audited, and when this node learned that. */
  #settled = { version: FIRST_VERSION, atMs: Number.NEGATIVE_INFINITY };
  /** The cluster state that the last complete audit covered (blob-upkeep/audit-triggers). */
  #audited:
    | { readonly situation: string; readonly version: number; readonly atMs: number; readonly tookMs: number }
    | undefined;
  /** The fetcher's `abandonedCount` before the last complete audit. */
  #auditedAbandoned = 0;

  constructor(options: UpkeepOptions) {
    this.#options = options;
    const { ports, placement, shards, heldRepair, tuning: { checkMs = CHECK_MS } = {} } = options;
    this.#leaving = shards?.pieces.leaving ?? new Set();
    const jittered = (ms: number): number => ms * (0.5 + ports.random.unit() / 2); // nodes do not audit in lockstep
    let checkedVersion = placement.version;
    this.#repairTask = new BackgroundTask(ports, {
      name: "blob-repair",
      step: async (): Promise<StepResult> => {
        checkedVersion = placement.version;
        const hasFiles = await this.#check().catch(async (error: unknown) => {
          await this.#fetchMissing(checkedVersion); // blob-upkeep/partial-repair
          throw error;
        });
        const isOver = (): boolean => this.#repairTask.signal.aborted || placement.version !== checkedVersion;
        const untilMs = ports.clock.monotonicMs() + checkMs / 2;
        await heldRepair?.repair(isOver, () => ports.clock.monotonicMs() > untilMs);
        const isBusy = await shards?.convert(checkMs / 2, isOver);
        if (hasFiles) await options.renewSession(); // blob-upkeep/end-old-sessions
        return isBusy === true ? "busy" : "idle";
      },
      intervalMs: () => {
        const isLeaving = this.#isDrained && this.#surplus.surplus.length > 0; // its removal waits
        return jittered(
          isLeaving || shards?.isActive === true || this.#converting > 0 ? checkMs / BUSY_CHECKS : checkMs,
        );
      },
      backlog: () => this.#missing.size + this.#surplus.surplus.length + this.#converting,
    });
    this.#metricsTask = new BackgroundTask(ports, {
      name: "blob-metrics",
      step: async (): Promise<StepResult> => {
        if (placement.version !== checkedVersion) this.#repairTask.wake();
        await this.#publish();
        return "idle";
      },
      intervalMs: () => jittered(checkMs / POLLS),
    });
  }

  /** Does not wait for an audit, which may be blocked by the database. Its next request fails and ends it. */
  close(): void {
    this.#repairTask.stop();
    this.#metricsTask.stop();
  }

  /** Checks for work now. */
  wake(): void {
    this.#repairTask.wake();
  }

  /** blob-upkeep/disk-change */
  noteDiskChange(): void {
    this.#diskChanges.count++;
    this.#options.shards?.pieces.noteStoredTags();
    this.#audited = undefined;
    this.#repairTask.wake();
  }

  /** blob-upkeep/surplus: the indexes of the blobs that this node has, owns and will keep under that slot table. */
  async keeps(ids: readonly BlobId[], version: number): Promise<readonly number[]> {
    const { nodes, placement, store } = this.#options;
    const opened = await store();
    if (opened === undefined || placement.version !== version) return [];
    return ids.flatMap((id, index) => {
      const isRetained = opened.isIntact(id) && !this.#leaving.has(blobIdText(id));
      return isRetained && placement.owners(slotOfBlob(id)).includes(nodes.self) ? [index] : [];
    });
  }

  async state(): Promise<UpkeepState> {
    const { clock } = this.#options.ports;
    const stats = (await this.#options.store())?.stats;
    const { shards } = this.#options;
    await shards?.pieces.open();
    // blob-upkeep/safe-removal: a further audit may find more, and the owners of shards may not know a new file yet
    const hasUnlisted = this.#isDrained && (this.#hasMore || shards?.hasSurplusCopy === true);
    return {
      blobs: stats?.blobs ?? 0,
      shards: shards?.pieces.shardCount ?? 0,
      converting: this.#converting,
      bytes: stats?.liveBytes ?? 0,
      damaged: stats?.damaged ?? 0,
      absentDisks: this.#options.absentDisks?.() ?? 0,
      // blob-upkeep/failed-fetches. Not the sum: an audit may have found the same blobs.
      missing:
        Math.max(this.#missing.size, this.#options.fetcher.overdueCount, Number(this.#hasAbandoned)) +
        (this.#options.heldRepair?.missing ?? 0),
      lost: this.#lost,
      // Not the sum: the audit also finds the blobs that this node has released and a backup or a reader retains.
      orphanBytes: Math.max(this.#orphanBytes, this.#options.releasedBytes()),
      garbageBytes: stats === undefined ? 0 : stats.bytes - stats.liveBytes,
      surplus: Math.max(this.#surplus.surplus.length, Number(hasUnlisted)),
      auditedVersion: this.#auditedVersion,
      auditedMsAgo: this.#audited === undefined ? -1 : Math.round(clock.monotonicMs() - this.#audited.atMs),
    };
  }

  async slotCopies(): Promise<SlotCopies> {
    const store = await this.#options.store();
    const slots = new Map([...(store?.slotCounts ?? [])].map(([slot, held]) => [slot, { held, missing: 0 }]));
    const damaged = store?.damagedBlobs ?? [];
    // The others are damaged, or have arrived since the audit
    const absent = [...this.#missing.values()].filter((id) => store?.find(id) === undefined);
    for (const [at, id] of [...damaged, ...absent].entries()) {
      const slot = slotOfPiece(id);
      const count = slots.get(slot) ?? { held: 0, missing: 0 };
      count.missing++;
      if (at < damaged.length) count.held--;
      slots.set(slot, count);
    }
    const hasGaps = this.#options.fetcher.hasBacklog || this.#hasAbandoned; // survey/known-gaps
    const auditedVersion = hasGaps ? 0 : this.#auditedVersion;
    return { slots, auditedVersion, damaged: store?.stats.damaged ?? 0, lost: this.#lost };
  }

  get #hasAbandoned(): boolean {
    return this.#options.fetcher.abandonedCount > this.#auditedAbandoned;
  }

  get #converting(): number {
    return (this.#options.shards?.converting ?? 0) + (this.#options.heldRepair?.backlog ?? 0);
  }

  get #auditedVersion(): number {
    return this.#options.shards?.isAuditCurrent === false ? 0 : (this.#audited?.version ?? 0);
  }

  /** Updates the metrics. It needs no database, so they also follow the disk between audits and without a leader. */
  async #publish(): Promise<void> {
    this.#options.ports.observer.observe({ type: "files-checked", ...(await this.state()) });
  }

  /** Returns false if the cluster has no files with blobs. */
  async #check(): Promise<boolean> {
    const { placement, sessionCount, losses, ports } = this.#options;
    const { version } = placement;
    if (version === 0) return false;
    const policies = (await this.#options.shards?.situation()) ?? "";
    const sessions = await sessionCount();
    if (sessions === 0) return false;
    this.#options.removeGarbage();
    const reported = await this.#progressOf(this.#undecided);
    // blob-upkeep/undecided-session
    if ([...reported.values()].some((progress) => progress !== undefined)) this.#hasMore = true;
    const situation = `${version} ${sessions + (this.#options.branches?.deletions ?? 0)} ${losses()}${policies}`;
    const nowMs = ports.clock.monotonicMs();
    if (this.#isDue(situation, nowMs)) {
      const changes = this.#diskChanges.count;
      const { abandonedCount } = this.#options.fetcher;
      const isTruncated = await this.#audit(situation);
      const tookMs = ports.clock.monotonicMs() - nowMs;
      if (!isTruncated && changes === this.#diskChanges.count) {
        this.#needsSecondAudit = version !== (this.#audited?.version ?? FIRST_VERSION);
        this.#needsSecondAudit ||= changes !== this.#diskChanges.audited;
        this.#diskChanges.audited = changes;
        this.#auditedAbandoned = abandonedCount;
        this.#audited = { situation, version, atMs: nowMs, tookMs };
      }
    }
    await this.#fetchMissing(version);
    await this.#deleteSurplus();
    await this.#publish();
    await this.#noteSettled(version);
    return true;
  }

  /** blob-upkeep/second-audit. */
  async #noteSettled(version: number): Promise<void> {
    const { placement, nodes, isConnected, ports } = this.#options;
    if (this.#settled.version === version) return;
    const others = placement.allNodes.filter((node) => node !== nodes.self);
    if (!others.every(isConnected)) return;
    for (const node of others) {
      const [audited = 0] = await orEmpty(nodes.state(node).then(({ auditedVersion }) => [auditedVersion]));
      if (audited < version) return;
    }
    this.#settled = { version, atMs: ports.clock.monotonicMs() };
  }

  /** blob-upkeep/audit-triggers. */
  #isDue(situation: string, nowMs: number): boolean {
    if (this.#audited === undefined) return true;
    const sinceMs = nowMs - this.#audited.atMs;
    if (sinceMs > AUDIT_EVERY_MS) return true;
    const isUnfinished = this.#notFound.size + this.#lost > 0 || this.#hasLeftOrphans || this.#hasMore;
    const checkMs = this.#options.tuning?.checkMs ?? CHECK_MS;
    const isSecond = this.#needsSecondAudit && sinceMs >= checkMs; // blob-upkeep/second-audit
    const lastMs = this.#settled.atMs + checkMs;
    const isLast = this.#audited.atMs < lastMs && lastMs <= nowMs; // blob-upkeep/second-audit
    // While a node is down, a fetch cannot tell that the file was deleted meanwhile.
    const isStuck = this.#missing.size > 0 && sinceMs >= STUCK_CHECKS * checkMs;
    const isOther =
      this.#audited.situation !== situation || isUnfinished || isSecond || isLast || isStuck || this.#hasAbandoned;
    return isOther && sinceMs >= (this.#options.tuning?.restShare ?? REST_SHARE) * this.#audited.tookMs;
  }

  /** Returns true if it is incomplete, usually because there are more missing blobs than it could record. */
  async #audit(situation: string): Promise<boolean> {
    const { ports, nodes, placement, store, references, liveSessions, blobBytes } = this.#options;
    const slots = Array.from({ length: BLOB_SLOTS }, (_, slot) => placement.owners(slot).includes(nodes.self));
    let live: ReadonlyMap<number, number> = new Map();
    const { signal } = this.#repairTask;
    const changes = this.#diskChanges.count;
    const planned = placement.version;
    const shards = await this.#options.shards?.beginAudit(this.#options.tuning?.listMax ?? LIST_MAX, signal);
    if (placement.version !== planned) return true;
    const opened = await store();
    const { skipped = 0, listed = [] } = this.#window ?? {};
    const skipMissing = skipped + listed.filter((id) => opened?.find(id) === undefined).length;
    const result = await audit({
      clock: ports.clock,
      store: opened,
      skipMissing,
      references,
      liveSessions: async () => {
        live = await liveSessions();
        return await this.#progressOf(live);
      },
      mustHave: (slot) => slots[slot] === true,
      version: () => placement.version,
      seed: ports.random.below(2 ** 32),
      blobBytes,
      listMax: this.#options.tuning?.listMax,
      signal,
      shards,
      onScanFailed: (missing) => {
        const room = (this.#options.tuning?.listMax ?? LIST_MAX) - this.#missing.size;
        for (const id of missing.slice(0, Math.max(room, 0))) this.#missing.set(blobIdText(id), id);
      },
    });
    this.#isDrained = !slots.includes(true);
    // blob-upkeep/unsettled-handover
    const unreferenced = this.#isDrained ? [...result.unsettled, ...(await this.#heldCopies(result.orphans))] : [];
    if (changes !== this.#diskChanges.count) return true; // blob-upkeep/disk-change
    const { missing, damaged, named, orphans, orphanBytes } = result;
    const isTruncated = result.isTruncated || skipMissing > 0;
    this.#window = result.isTruncated ? { skipped: skipMissing, listed: missing } : undefined;
    this.#missing.clear();
    for (const id of missing) this.#missing.set(blobIdText(id), id);
    const isLost = (id: BlobId): boolean => this.#notFound.has(blobIdText(id));
    const lostBefore = this.#lost;
    const lost = new Set([...missing, ...damaged].filter(isLost).map((id) => blobIdText(blobOfPiece(id)))).size;
    // An audit that skips blobs cannot confirm their loss, and does not disprove it.
    const unconfirmed = skipMissing > 0 ? Math.min(skipMissing, this.#notFound.size) : 0;
    this.#lost = isTruncated ? Math.max(lost, unconfirmed, lostBefore) : lost;
    const hasWork = orphans.length > 0 || !missing.every(isLost);
    this.#notFound.clear();
    this.#orphanBytes = orphanBytes;
    const counts = { named, missing: missing.length, lost: this.#lost, orphans: orphans.length, orphanBytes };
    const level = this.#lost > lostBefore ? "warn" : hasWork ? "info" : "debug"; // blob-upkeep/lost repeats audits
    ports.observer.observe({ type: "files-audited", level, ...counts, surplus: result.surplus.length, situation });
    this.#surplus = { surplus: [...result.surplus, ...unreferenced], version: result.version };
    this.#hasMore = result.hasMore;
    this.#undecided = new Map([...live].filter(([session]) => result.undecided.has(session)));
    await this.#deleteOrphans(result);
    // If there are orphans, their deletion has just read the holds
    const isHeld = async (): Promise<boolean> =>
      (orphans.length > 0 ? this.#held.holds.size : (await this.#options.holds()).length) > 0;
    await this.#options.heldRepair?.note(
      [...orphans, ...result.undecidedPieces],
      () => this.#lossEpoch(result.version),
      isHeld,
    );
    return isTruncated;
  }

  /** held-repair/once-per-loss. Changes when the slot table does, when a node restarts, and when a disk fails. */
  async #lossEpoch(version: number): Promise<string> {
    const { nodes, placement, isConnected, losses } = this.#options;
    const reachable = placement.allNodes.filter((node) => node === nodes.self || isConnected(node));
    const disks = reachable.map((node) => orEmpty(nodes.state(node).then(({ absentDisks }) => [absentDisks])));
    return `${version} ${losses()} ${(await Promise.all(disks)).join()}`;
  }

  /** blob-upkeep/held-handover. */
  async #heldCopies(orphans: readonly BlobId[]): Promise<readonly BlobId[]> {
    const copies = orphans.filter((id) => slotOfPiece(id) < BLOB_SLOTS);
    return copies.length > 0 && (await this.#options.holds()).length > 0 ? copies : [];
  }

  /** Fetches the progress of these sessions from their nodes. */
  async #progressOf(sessions: ReadonlyMap<number, number>): Promise<ReadonlyMap<number, SessionProgress | undefined>> {
    const { nodes, placement, isConnected } = this.#options;
    const writers = new Set(sessions.values());
    const queried = placement.allNodes.filter(
      (node) => writers.has(node) && (node === nodes.self || isConnected(node)),
    );
    const reports = (await Promise.all(queried.map((node) => orEmpty(nodes.progress(node))))).flat();
    return new Map([...sessions.keys()].map((id) => [id, reports.find(({ session }) => session === id)]));
  }

  async #fetchMissing(version: number): Promise<void> {
    const { fetcher, placement, store } = this.#options;
    for (const id of (await store())?.damagedBlobs ?? []) this.#missing.set(blobIdText(id), id);
    const ids = [...this.#missing.values()];
    const next = ids.values();
    const work = async (): Promise<void> => {
      for (const id of next) {
        if (this.#repairTask.signal.aborted || placement.version !== version) return;
        const result = await (this.#options.shards?.build(id) ?? fetcher.fetch(id));
        const text = blobIdText(id);
        if (result === "fetched" || result === "not-found") this.#missing.delete(text);
        if (result === "not-found" || result === "damaged") this.#notFound.add(text);
      }
    };
    await Promise.all(Array.from({ length: FETCHES }, work));
  }

  /** A client may still read a file that was deleted: its blobs wait for the next audit, which follows soon. */
  async #deleteOrphans({ orphans: found, version }: AuditResult): Promise<void> {
    const { nodes, placement, store, ports, tuning } = this.#options;
    this.#hasLeftOrphans = found.length > 0; // even if the next call fails
    const orphans = found.length === 0 ? found : await this.#notHeld(found);
    if (orphans.length === 0) return; // blob-upkeep/not-while-held
    await sleep(ports.clock, (tuning?.checkMs ?? CHECK_MS) * READER_SHARE, this.#repairTask.signal);
    const opened = await store();
    let leftBytes = 0;
    for (let from = 0; opened !== undefined && from < orphans.length; from += BLOBS_PER_REQUEST) {
      const some = orphans.slice(from, from + BLOBS_PER_REQUEST);
      const busy = new Set<number>();
      for (const node of placement.allNodes) {
        for (const index of await orEmpty(nodes.beingRead(node, some.map(blobOfPiece)))) busy.add(index);
      }
      if (placement.version !== version) return; // blob-audit/no-partial-sweep
      await opened.delete(some.filter((_, index) => !busy.has(index)));
      for (const id of some) leftBytes += opened.find(id)?.bodyBytes ?? 0;
    }
    if (orphans.length < found.length) return; // the next audit counts what is left
    this.#orphanBytes = leftBytes;
    this.#hasLeftOrphans = leftBytes > 0;
  }

  /** blob-hold/earlier-holds-only. An orphan stays one (blob-audit/orphan), so later holds do not need it. */
  async #notHeld(orphans: readonly BlobId[]): Promise<readonly BlobId[]> {
    const { branches, ports } = this.#options;
    const holds = await (branches?.holdsBeforeDeletion(ports.clock.monotonicMs()) ?? this.#options.holds());
    if (holds.some(isBranchHold) || branches?.isScanCurrent === false) return []; // blob-hold/new-branch
    const before = this.#held;
    if (holds.some((id) => before.holds.has(id))) return [];
    const revivals = branches?.revivals ?? 0;
    const waiting = new Set(holds.length === 0 ? [] : orphans.map(blobIdText));
    this.#held = { orphans: waiting, holds: new Set(holds), revivals };
    if (holds.length === 0) return orphans;
    // branch-blob/revival
    return revivals === before.revivals ? orphans.filter((id) => before.orphans.has(blobIdText(id))) : [];
  }

  /** blob-upkeep/surplus. */
  async #deleteSurplus(): Promise<void> {
    const { placement, store } = this.#options;
    const { surplus, version } = this.#surplus;
    if (placement.version !== version) return;
    const opened = await store();
    const left: BlobId[] = [];
    // The others were released: no owner will ever have them
    const local = surplus.filter((id) => opened?.find(id) !== undefined);
    const bySlot = Map.groupBy(local, slotOfBlob);
    for (const [slot, ids] of bySlot) {
      for (let from = 0; opened !== undefined && from < ids.length; from += BLOBS_PER_REQUEST) {
        const some = ids.slice(from, from + BLOBS_PER_REQUEST);
        for (const id of some) this.#leaving.add(blobIdText(id));
        try {
          const owners = placement.owners(slot);
          const replicated = await this.#intactOnAll(
            owners,
            await this.#replicatedByAll(owners, some, version),
            opened,
          );
          if (placement.version !== version) return;
          await opened.delete(replicated);
          const deleted = new Set(replicated);
          left.push(...some.filter((id) => !deleted.has(id)));
        } finally {
          for (const id of some) this.#leaving.delete(blobIdText(id));
        }
      }
    }
    this.#surplus = { surplus: left, version };
  }

  /** blob-upkeep/verify-before-delete. An owner that finds its copy damaged replaces it. */
  async #intactOnAll(
    owners: readonly NodeId[],
    ids: readonly BlobId[],
    store: StoredBlobs,
  ): Promise<readonly BlobId[]> {
    const copies = ids.flatMap((id) => owners.map((node) => ({ node, id, bytes: store.find(id)?.bodyBytes ?? 0 })));
    const intact = Map.groupBy(await verified(this.#options.nodes, copies), ({ id }) => id);
    return ids.filter((id) => intact.get(id)?.length === owners.length);
  }

  /** Returns the blobs that all owners have. Owners are asked to fetch those that they lack. */
  async #replicatedByAll(
    owners: readonly NodeId[],
    ids: readonly BlobId[],
    version: number,
  ): Promise<readonly BlobId[]> {
    const { nodes, placement } = this.#options;
    let replicated = owners.length < placement.copiesNeeded ? [] : ids;
    for (const owner of owners) {
      const has = new Set(await orEmpty(nodes.keeps(owner, ids, version)));
      const lacking = new Set(ids.filter((_, index) => !has.has(index)));
      if (lacking.size > 0) await orEmpty(nodes.fetch(owner, [...lacking]).then(() => []));
      replicated = replicated.filter((id) => !lacking.has(id));
    }
    return replicated;
  }
}

/** Treats a node that does not respond as an empty response. */
async function orEmpty<T>(response: Promise<readonly T[]>): Promise<readonly T[]> {
  try {
    return await response;
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    return [];
  }
}
