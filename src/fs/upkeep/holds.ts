/**
 * Prevents all nodes from deleting blobs while a backup copies the contents of all files, which can take hours.
 * Leaves  heartbeats and expiry to `database/liveness.ts`: a hold is a liveness session, which
 *         `backup/jobs/history-holds.ts` begins and ends.
 *
 * blob-hold/retains-blobs. A blob that a snapshot references is retained while a hold that began before the snapshot is
 *     alive. A node checks for holds after it has removed the last reference to a blob. So either the reference was
 *     removed before the snapshot, or the node finds the hold.
 * blob-hold/earlier-holds-only. A blob waits only for the holds that existed when it had no reference any more. The
 *     holds of a backup schedule overlap without end, and would otherwise retain every blob forever.
 * blob-hold/new-branch. The hold of a branch that is being created retains every blob, also those without a reference
 *     before it began: the branch may be of a past snapshot (`file-history.ts`).
 * blob-hold/expires. The hold of a dead process expires after `HOLD_TTL_MS` and a grace period. So does any hold while
 *     a disk is full, which rejects its heartbeats. If that disk rejects deletions too, the hold stays until it can be
 *     ended.
 *
 * Example for blob-hold/retains-blobs: a backup begins a hold and takes a snapshot that references film.mp4. A client
 * deletes the film. Its node finds the hold and retains the blobs. An hour later the backup saves the film and ends the
 * hold. Only then are the blobs deleted.
 */
import { hasCode } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { HOLD_GRACE_MS } from "../../database/held-snapshot.ts";
import { Liveness, type LivenessPorts } from "../../database/liveness.ts";
import { SessionRows } from "../../database/session-rows.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";

/** The contents of all files, for a backup. */
export interface BlobExport {
  /** A whole blob, in parts of at most 1 MiB. Fails as `ContentStore.read` does. */
  readBlob(id: BlobId): AsyncIterable<Uint8Array>;
}

export const HOLD_TTL_MS: number = 5 * 60_000;
export const HEARTBEAT_MS = 20_000;
export const BLOB_HOLDS = ["fs", "h"] as const;

/** blob-hold/new-branch: the ids of such holds begin with this. */
export const BRANCH_HOLD = "branch-";
export const isBranchHold = (id: string): boolean => id.startsWith(BRANCH_HOLD);

/** A hold has no data, so any value is valid. */
export const blobHoldRows = (db: Pick<Database, "withValues">): SessionRows<object> =>
  new SessionRows(db, BLOB_HOLDS, () => ({}));

export class Holds {
  readonly #rows: SessionRows<object>;
  readonly #sessions: Liveness<object>;

  constructor(db: Database, ports: LivenessPorts) {
    this.#rows = blobHoldRows(db);
    this.#sessions = new Liveness(this.#rows, ports, { ttlMs: HOLD_TTL_MS, heartbeatMs: HEARTBEAT_MS });
  }

  /** blob-hold/retains-blobs. Call it after the last reference to a blob is removed. Fails as transactions do. */
  async ids(): Promise<readonly string[]> {
    // After an outage, the holder needs time to renew its hold, as in held-snapshot/survives-outage.
    const holds = await this.#sessions.list(HOLD_GRACE_MS).catch(async (error: unknown) => {
      if (!hasCode(error, "DISK_FULL")) throw error;
      return (await this.#rows.scan()).sessions; // blob-hold/expires. An error would stop audits, and so all repair.
    });
    return holds.map(({ id }) => id);
  }
}
