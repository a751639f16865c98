/**
 * Reads the versions of an interval from any replica on this node, for a backup (`keyspace/version-export.ts`).
 *
 * version-reader/final. The range is closed at `at` before its first page is read (closed-timestamp/settled,
 *     closed-timestamp/applied). So no version at or below `at` arrives later, and a follower has all of them.
 */
import { concatBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { unlimited } from "../../base/slices.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { ExportedRange, History } from "../../keyspace/exported-range.ts";
import { compareEnds, containsKey, intersectRanges, type KeyRange } from "../../keyspace/key-range.ts";
import {
  decodePage,
  encodeLimits,
  exportVersions,
  startOfKey,
  VERSION_EXPORT,
  type VersionPage,
  type VersionPosition,
} from "../../keyspace/version-export.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { TabletLink } from "../../txn/tablet-link.ts";
import type { TabletResponse } from "../../txn/tablet-protocol.ts";
import type { TabletEngine } from "./tablet-engine.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

export interface VersionRequest {
  readonly range: KeyRange;
  readonly at: Timestamp;
  readonly history: History;
  readonly pageBytes: number;
}

export interface VersionSource {
  /** The part of the requested range that one tablet holds. It begins at the same key. */
  readonly range: KeyRange;
  /** Fails with CONFLICT if the tablet has changed, SNAPSHOT_TOO_OLD if the history is gone, or DATA_CORRUPT. */
  page(from: VersionPosition): Promise<VersionPage>;
}

export interface VersionReaderOptions {
  readonly ports: { readonly clock: Clock; readonly kernels: Kernels };
  readonly link: Pick<TabletLink, "send">;
  readonly engine: TabletEngine;
  readonly replicaAt: (key: Uint8Array) => TabletReplica | undefined;
}

const STEP_MS = 10_000;
const UNFLUSHED_KEYS_MAX = 2_000;
/** Without a reader thread, a page is read in one event-loop iteration. */
const INLINE_PAGE_BYTES = 64 * 1024;

const unavailable = (reason: string): AlthingError =>
  new AlthingError("CONFLICT", `Cannot read a tablet for the backup: ${reason}`);

const historyGone = (): AlthingError =>
  new AlthingError(
    "SNAPSHOT_TOO_OLD",
    "Cannot read a tablet for the backup: garbage collection has removed its history",
    {
      details: { next: "create a full backup" },
    },
  );

/** Fails as `VersionSource.page` does, and as a linearizable read does. */
export async function openVersions(options: VersionReaderOptions, request: VersionRequest): Promise<VersionSource> {
  const { from } = request.range;
  const replica = options.replicaAt(from);
  const held = replica?.store.isReady === true ? intersectRanges(replica.store.range, request.range) : undefined;
  if (replica === undefined || held === undefined || !containsKey(held, from))
    throw unavailable("this node has no replica of it");
  const { at } = request;
  const settle = { type: "compute", at, range: held, limit: 1, program: EMPTY_BYTES, transaction: undefined } as const;
  // version-reader/final
  const settled = await new Promise<TabletResponse>((resolve) => options.link.send(from, settle, STEP_MS, resolve));
  if (settled.type === "no") throw historyGone();
  if (settled.type !== "done")
    throw unavailable(settled.type === "unavailable" ? settled.why : "it is changing, or a commit in it is pending");
  await new Promise<void>((resolve, reject) => {
    const ready = (error: AlthingError | undefined): void => (error === undefined ? resolve() : reject(error));
    replica.group.whenReadable("linearizable", ready, { timeoutMs: STEP_MS });
  });
  return { range: held, page: (position) => readPage(options, replica, { ...request, range: held }, position) };
}

async function readPage(
  { engine, ports }: VersionReaderOptions,
  { store }: TabletReplica,
  { range: { to }, at, history, pageBytes }: VersionRequest,
  { key, upTo }: VersionPosition,
): Promise<VersionPage> {
  const request = { range: { from: key, to }, at, history, unflushedKeysMax: UNFLUSHED_KEYS_MAX };
  for (;;) {
    let exported: ExportedRange | undefined;
    const inputFor = (bytes: number): readonly Uint8Array[] => {
      if (history.after < store.horizon) throw historyGone();
      exported = store.exportRange(request);
      if (exported === undefined) throw unavailable("it was split or moved");
      return [encodeLimits({ upTo, pageBytes: bytes }), exported.bytes];
    };
    const prepare = async () => ({ work: VERSION_EXPORT, input: inputFor(pageBytes), opened: () => undefined });
    // A read fails if its segment is deleted meanwhile (handed-range/revalidated).
    const outcome = await engine.readers
      ?.read(prepare, () => true)
      .catch((error: unknown) => {
        if (exported?.isStillValid() !== false || !(error instanceof AlthingError)) throw error;
        return { type: "done", response: [] } as const;
      });
    let parts = outcome?.type === "done" ? outcome.response : undefined;
    if (parts === undefined) {
      await sleep(ports.clock, 1);
      const input = inputFor(Math.min(pageBytes, INLINE_PAGE_BYTES));
      const rows = engine.readable;
      if (rows === undefined) throw unavailable("the node is shutting down");
      const work = exportVersions(input, { rows, kernels: ports.kernels, meter: unlimited });
      parts = [...work].filter((part) => part !== undefined);
    }
    if (exported?.isStillValid() !== true) continue; // a compaction has rewritten the range
    const page = decodePage(parts.length === 1 && parts[0] !== undefined ? parts[0] : concatBytes(parts));
    const end = exported.range.to;
    const isTruncated = page.more === undefined && end !== undefined && compareEnds(end, to) < 0;
    return isTruncated ? { ...page, more: startOfKey(end.slice()) } : page;
  }
}
