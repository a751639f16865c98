/**
 * Prevents all nodes from deleting blobs while a backup copies the contents of all files, which can take hours.
 * Leaves  heartbeats and expiry to `database/liveness.ts`: a hold is a liveness session.
 *
 * blob-hold/retains-blobs. A blob that a snapshot references is retained while a hold that began before the snapshot is
 *     alive. A node checks for holds after it has removed the last reference to a blob. So either the reference was
 *     removed before the snapshot, or the node finds the hold.
 * blob-hold/earlier-holds-only. A blob waits only for the holds that existed when it had no reference any more. The
 *     holds of a backup schedule overlap without end, and would otherwise retain every blob forever.
 * blob-hold/expires. The hold of a dead process expires after `HOLD_TTL_MS`. So does the hold that a restored backup
 *     contains.
 * blob-hold/notifies-holder. A holder is notified when its hold has expired. A blob may be missing by then, in which
 *     case the backup fails.
 *
 * Example for blob-hold/retains-blobs: a backup begins a hold and takes a snapshot that references film.mp4. A client
 * deletes the film. Its node finds the hold and retains the blobs. An hour later the backup saves the film and ends the
 * hold. Only then are the blobs deleted.
 */
import type { Database } from "../../database/database.ts";
import { Liveness, type LivenessPorts, type LivenessSession } from "../../database/liveness.ts";
import { SessionRows } from "../../database/session-rows.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";

export type Hold = Pick<LivenessSession, "lost" | "end">;

/** The contents of all files, for a backup. */
export interface BlobExport {
  /** Fails with NOT_FOUND if no file has blobs, and as transactions do. */
  hold(): Promise<Hold>;
  /** A whole blob, in parts of at most 1 MiB. Fails as `ContentStore.read` does. */
  readBlob(id: BlobId): AsyncIterable<Uint8Array>;
}

export const HOLD_TTL_MS: number = 5 * 60_000;
const HEARTBEAT_MS = 20_000;

/** A hold has no data, so any value is valid. */
export const blobHoldRows = (db: Pick<Database, "withValues">): SessionRows<object> =>
  new SessionRows(db, ["fs", "h"], () => ({}));

export class Holds {
  readonly #sessions: Liveness<object>;
  readonly #closing = new AbortController();

  constructor(db: Database, ports: LivenessPorts) {
    this.#sessions = new Liveness(blobHoldRows(db), ports, { ttlMs: HOLD_TTL_MS, heartbeatMs: HEARTBEAT_MS });
  }

  /** blob-hold/retains-blobs. Call it after the last reference to a blob is removed. Fails as transactions do. */
  async ids(): Promise<readonly string[]> {
    return (await this.#sessions.list()).map(({ id }) => id);
  }

  /** Fails as transactions do. */
  begin(): Promise<Hold> {
    return this.#sessions.open({}, this.#closing.signal);
  }

  /** Abandons the open holds without a write, because there may be no leader. They expire (blob-hold/expires). */
  close(): void {
    this.#closing.abort();
  }
}
