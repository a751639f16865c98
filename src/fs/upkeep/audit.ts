/**
 * One audit of this node's blobs: compares its disk with the references in all metadata. Every node audits its own
 * disk, so they share the work, and no lists are exchanged.
 * Source  mark and sweep: McCarthy 1960, section 4; garbage collection of a distributed store after an incomplete
 *         listing is how JuiceFS 6479 lost data, so any error ends the audit before it deletes.
 *
 * blob-audit/orphan. A blob is an orphan only if it could no longer get its first reference before the scan began, and
 *     the scan found none. That is so if its session had ended (blob-session/read-by-commit),
 *     or if its writer had settled it (blob-id/open-runs). Such a blob stays an orphan.
 * blob-audit/no-partial-sweep. Nothing is deleted unless the scan has seen every reference, at one snapshot, and the
 *     slot table is still the same. A referenced copy that reaches a node other than its owners during the scan is
 *     listed as an orphan. Under the next table that node may own it, and the old owners may have deleted theirs.
 * blob-audit/new-session. A session that starts during the audit is not touched: only sessions that had blobs here
 *     before the audit listed the live sessions are considered.
 *
 * Example for blob-audit/new-session: the audit lists the live sessions: 5 and 6. Then node 2 starts, creates session
 * 7, and writes a blob here. The audit finds a blob of session 7, which is not in its list and has no reference yet.
 * Without blob-audit/new-session it would delete it just before the file is committed.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { INDEX_PARTS } from "../../storage/blobs/blob-index.ts";
import type { StoredBlobs } from "../../storage/blobs/blob-store.ts";
import { settledIn } from "../contents/blob-ids.ts";
import { BLOB_SLOTS, type SessionProgress, slotOfBlob } from "../contents/blob-nodes.ts";
import { blobCount } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import { blobOfPiece } from "../erasure/shard-ids.ts";
import { ReferenceFilter } from "./reference-filter.ts";

export interface AuditOptions {
  readonly clock: Pick<Clock, "laterIteration">;
  /** Undefined: this node has no blobs. */
  readonly store: StoredBlobs | undefined;
  /** All referenced blobs, at one snapshot that starts after the call. It must fail if it cannot list all. */
  readonly references: () => AsyncIterable<readonly Extent[]>;
  /** The sessions that can still commit, each with what its node reports. Undefined: it reports nothing. */
  readonly liveSessions: () => Promise<ReadonlyMap<number, SessionProgress | undefined>>;
  /** Whether this node should have the blobs of a slot. */
  readonly mustHave: (slot: number) => boolean;
  /** Changes with the slot table. */
  readonly version: () => number;
  readonly seed: number;
  readonly blobBytes: number;
  /** Default `LIST_MAX`. */
  readonly listMax?: number | undefined;
  /** The first so many missing blobs are not listed. */
  readonly skipMissing?: number;
  readonly signal: AbortSignal;
  /** Called if `references` fails, with the missing blobs among those that it has listed. */
  readonly onScanFailed?: (missing: readonly BlobId[]) => void;
  /** Undefined: there are neither erasure coding policies nor shards. */
  readonly shards?: ShardAudit | undefined;
}

/** The part of an audit that `erasure/shard-upkeep.ts` does. */
export interface ShardAudit {
  hasShard(blob: BlobId): boolean;
  /** Whether the blob should have shards instead of copies. */
  isCoded(blob: BlobId): boolean;
  /** Call it for each stored copy or shard of a referenced blob. False: it is an ordinary copy. */
  claims(piece: BlobId): boolean;
  /** Reports the pieces of coded blobs that this node has to repair. `hasMore`: as in `AuditResult`. */
  finish(noteMissing: (piece: BlobId) => void): Promise<{ readonly hasMore: boolean }>;
}

export interface AuditResult {
  readonly version: number;
  /** The number of blobs that metadata reference, on all nodes. */
  readonly named: number;
  /** Blobs that this node should have but lacks. */
  readonly missing: readonly BlobId[];
  /** Referenced copies and shards that are damaged on this node. */
  readonly damaged: readonly BlobId[];
  /** There are more than `LIST_MAX` missing ones: another audit has to follow. */
  readonly isTruncated: boolean;
  readonly orphans: readonly BlobId[];
  readonly orphanBytes: number;
  /** The live sessions that have unreferenced blobs here, and whose nodes have reported nothing. */
  readonly undecided: ReadonlySet<number>;
  /** The unreferenced copies and shards of these sessions. */
  readonly undecidedPieces: readonly BlobId[];
  /** Intact copies that other nodes should have instead, and that may still get their first reference. */
  readonly unsettled: readonly BlobId[];
  /** Referenced blobs that other nodes should have instead. */
  readonly surplus: readonly BlobId[];
  /** There are more orphans, unsettled copies or surplus replicas than fit into their lists. */
  readonly hasMore: boolean;
}

/** Ids that an audit keeps in memory, of each kind. */
export const LIST_MAX = 200_000;
/** Blobs per event-loop iteration: half a millisecond. */
const STEP = 1_000;
/** A part of the index costs this many blobs in addition to its own, because its empty entries are scanned too. */
const PART = 64;
/** 32 KB, so that a node with few blobs has no false positives, each of which would leave an orphan for a day. */
const FILTER_BLOBS_MIN = 25_000;

/** Read-only. Fails with CONFLICT if the slot table changes concurrently, and as `references` does. */
export async function audit(options: AuditOptions): Promise<AuditResult> {
  const { store, references, liveSessions, mustHave, shards, listMax = LIST_MAX, skipMissing = 0 } = options;
  const version = options.version();
  const pace = pacer(options);
  // On a slow disk the last blobs of a dead writer would land after the audit, and stay for a day
  await store?.settled();
  const before = new Set<number>();
  for (let part = 0; store !== undefined && part < INDEX_PARTS; part++) {
    const blobs = store.blobsOf(part);
    for (const { id } of blobs) before.add(id.session);
    await pace(PART + blobs.length);
  }
  const live = await liveSessions(); // blob-audit/new-session: after `before`, and blob-audit/orphan: before the scan
  const settled = new Map([...live].map(([session, progress]) => [session, progress && settledIn(progress)]));
  const undecided = new Set<number>();
  const filter = new ReferenceFilter(Math.max(FILTER_BLOBS_MIN, 2 * (store?.stats.blobs ?? 0)), options.seed);
  const missing: BlobId[] = [];
  let missingCount = 0;
  let named = 0;
  const noteMissing = (id: BlobId): void => {
    if (missingCount++ >= skipMissing && missing.length < listMax) missing.push(id);
  };
  const note = async (extent: Extent): Promise<void> => {
    const count = blobCount(extent, options.blobBytes);
    for (let i = 0; i < count; i++) {
      const id = { session: extent.session, counter: extent.first + i };
      named++;
      const isLocal = store?.find(id) !== undefined;
      const isLacking = !isLocal && mustHave(slotOfBlob(id));
      if (isLocal || isLacking || shards?.hasShard(id) === true) {
        filter.add(id); // even if it is missing: it may arrive during the audit
        assert(filter.has(id), "blob-audit/no-false-negatives: a referenced blob is never classified as an orphan", id);
        if (isLacking && shards?.isCoded(id) !== true) noteMissing(id);
      }
      if (i % STEP === STEP - 1) await pace(STEP);
    }
    await pace(count % STEP);
  };
  try {
    for await (const page of references()) for (const extent of page) await note(extent);
  } catch (error) {
    options.onScanFailed?.(missing);
    throw error;
  }
  const orphans: BlobId[] = [];
  const undecidedPieces: BlobId[] = [];
  const unsettled: BlobId[] = [];
  const surplus: BlobId[] = [];
  let orphanBytes = 0;
  let hasMore = false;
  for (let part = 0; store !== undefined && part < INDEX_PARTS; part++) {
    const blobs = store.blobsOf(part);
    for (const { id: piece, slot, bodyBytes } of blobs) {
      const id = blobOfPiece(piece);
      if (filter.has(id)) {
        if (shards?.claims(piece) === true || mustHave(slot)) continue;
        if (surplus.length < listMax) surplus.push(id);
        else hasMore = true;
      } else if ((before.has(id.session) && !live.has(id.session)) || settled.get(id.session)?.(id.counter) === true) {
        if (orphans.length < listMax) orphans.push(piece);
        else hasMore = true;
        orphanBytes += bodyBytes;
      } else if (live.has(id.session)) {
        const canMove = slot < BLOB_SLOTS && !mustHave(slot) && store.isIntact(piece);
        if (canMove && unsettled.length < listMax) unsettled.push(piece);
        else if (canMove) hasMore = true;
        if (settled.get(id.session) !== undefined) continue;
        undecided.add(id.session);
        if (undecidedPieces.length < listMax) undecidedPieces.push(piece);
      }
    }
    await pace(PART + blobs.length);
  }
  if ((await shards?.finish(noteMissing))?.hasMore === true) hasMore = true;
  if (options.version() !== version) {
    // blob-audit/no-partial-sweep
    throw new AlthingError("CONFLICT", "Cannot finish the audit: the membership changed; it will restart");
  }
  return {
    version,
    named,
    missing,
    damaged: store?.damagedBlobs.filter((piece) => filter.has(blobOfPiece(piece))) ?? [],
    isTruncated: missingCount > skipMissing + listMax,
    orphans,
    orphanBytes,
    undecided,
    undecidedPieces,
    unsettled,
    surplus,
    hasMore,
  };
}

/** Yields to the event loop after every `STEP` blobs. */
export function pacer({ clock, signal }: Pick<AuditOptions, "clock" | "signal">): (blobs: number) => Promise<void> {
  let left = STEP;
  return async (blobs) => {
    left -= blobs;
    if (left > 0) return;
    left = STEP;
    await new Promise<void>((resolve) => clock.laterIteration(resolve));
    if (signal.aborted) throw new AlthingError("CLOSED", "Cannot finish the audit: the node is shutting down");
  };
}
