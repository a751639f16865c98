/**
 * Continuously reads all blobs on this disk at a limited rate, so that damage is found while other nodes still have
 * intact replicas. The store verifies the checksum of each block and records damaged blobs; `upkeep.ts` replaces them.
 * Source  Schwarz et al. 2004, *Disk scrubbing in large archival storage systems*.
 */
import { AlthingError } from "../../base/errors.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { INDEX_PARTS } from "../../storage/blobs/blob-index.ts";
import type { StoredBlobs } from "../../storage/blobs/blob-store.ts";

export interface ScrubberOptions {
  readonly ports: TaskPorts;
  readonly store: () => Promise<StoredBlobs | undefined>;
  readonly bytesPerSecond: number;
  /** Stores the part of the index that the pass has reached, across restarts. 0: the pass has ended. */
  readonly cursor: { begin(): Promise<number>; advance(part: number): Promise<void> };
}

type BlobRange = readonly [part: number, id: BlobId, from: number];

const READ_BYTES = 1024 * 1024;
/** The pause between two passes over all blobs. */
const INTERVAL_MS = 60_000;

/** Starts the task. Each step reads one range of one blob. */
export function scrubBlobs({ ports, store, bytesPerSecond, cursor }: ScrubberOptions): BackgroundTask {
  let pass: Iterator<BlobRange, undefined> | undefined;
  let readBytes = 0;
  const step = async (): Promise<StepResult> => {
    const opened = await store();
    if (opened === undefined) return "idle";
    pass ??= rangesOf(opened, await cursor.begin());
    const { value } = pass.next();
    await cursor.advance(value?.[0] ?? 0);
    if (value === undefined) {
      pass = undefined;
      return "idle";
    }
    const [, id, from] = value;
    try {
      readBytes = (await opened.read(id, from, from + READ_BYTES)).length;
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      readBytes = 0; // the blob was deleted meanwhile, or the store has recorded its damage
    }
    return "busy";
  };
  const busyDelayMs = (): number => (readBytes / bytesPerSecond) * 1_000;
  return new BackgroundTask(ports, { name: "blob-scrub", step, intervalMs: INTERVAL_MS, busyDelayMs });
}

function* rangesOf(store: StoredBlobs, first: number): Generator<BlobRange, undefined> {
  for (let part = first; part < INDEX_PARTS; part++) {
    for (const { id, bodyBytes } of store.blobsOf(part)) {
      for (let from = 0; from < bodyBytes && store.isIntact(id); from += READ_BYTES) yield [part, id, from];
    }
  }
}
