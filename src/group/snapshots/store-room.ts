/**
 * Whether this replica takes new data, or keeps what is left of the disk for the commands that make room again.
 * Sources  etcd's alarm NOSPACE; the ballast files of CockroachDB.
 * Owns     the decision.
 * Leaves   measuring the disk to `storage/wal/free-space-monitor.ts`; which commands are urgent to the layers above;
 *          stopping writes on the other nodes to `coordination/member-alarms.ts`.
 *
 * U1. New data is refused while the disk still has its reserve. What was accepted and is not written yet counts as
 *     written, and so does what it takes to delete all data: a deletion is a new record, and the old ones stay until it
 *     is in a checkpoint. Deletions, compactions, votes, checkpoints and the next segment of the log use the reserve.
 * U2. Room inside the store's own file counts as free space, because such a file does not shrink when data is deleted.
 *     It counts only for the store that has it.
 * U3. When a checkpoint finds no space, nothing new is accepted until one is written. Otherwise the log, which keeps
 *     everything that no checkpoint has, would fill the disk, and then it could not even take a deletion.
 * U4. A disk that has room for small writes is not full, but a larger write may be refused for ever. So after such a
 *     refusal, room is made as fast as on a full disk. Nothing else is refused because of it.
 *
 * Example: a disk of 220 MB with a reserve of 64 MB.
 *   1. The store's file has 110 MB, the log 48 MB, and 62 MB are free: puts are refused (U1).
 *   2. A client deletes all keys and compacts. The next checkpoint deletes the rows. The file still has 110 MB, but 105
 *      MB of its pages are free. The disk still has 62 MB.
 *   3. Puts are accepted again (U2). They fill the free pages, and the disk stays as it is.
 */
import type { WriteAheadLog } from "../../storage/wal/write-ahead-log.ts";
import type { DurableState } from "../state-machine.ts";

type RoomyLog = Pick<WriteAheadLog, "hasRoomFor" | "noteRefusal" | "isRoomWanted">;

/** New data is written to the log, and later to the store. */
const COPIES = 2;

export class StoreRoom {
  readonly #wal: RoomyLog;
  readonly #durable: Pick<DurableState, "reusableBytes" | "deletionBytes">;
  /** U3. */
  #hasNoCheckpoint = false;

  constructor(wal: RoomyLog, durable: Pick<DurableState, "reusableBytes" | "deletionBytes">) {
    this.#wal = wal;
    this.#durable = durable;
  }

  get isFull(): boolean {
    return !this.hasRoomFor(0);
  }

  /** What was deleted should become room soon (U4). */
  get isWanted(): boolean {
    return this.#wal.isRoomWanted || this.isFull;
  }

  /** As `hasRoomFor`, for a write that is refused otherwise (U4). */
  admits(acceptedBytes: number): boolean {
    if (this.hasRoomFor(acceptedBytes)) return true;
    if (!this.isFull) this.#wal.noteRefusal();
    return false;
  }

  /** `acceptedBytes`: new data, together with what waits to be written. */
  hasRoomFor(acceptedBytes: number): boolean {
    if (this.#hasNoCheckpoint) return false;
    const newBytes = COPIES * acceptedBytes + (this.#durable.deletionBytes?.() ?? 0);
    return this.#wal.hasRoomFor(newBytes, 0) || this.#wal.hasRoomFor(newBytes, this.#durable.reusableBytes?.() ?? 0); // U2
  }

  /** A checkpoint was written, or found no space. */
  checkpointEnded(isWritten: boolean): void {
    this.#hasNoCheckpoint = !isWritten;
  }
}
