/**
 * Holds old versions and the blobs of deleted files while a backup runs, and until the next increment has copied them.
 * Leaves  the effect of a hold to `database/held-snapshot.ts` and `fs/upkeep/holds.ts`. A hold is a liveness session
 *         in each of them, whose heartbeats the leader of the meta group sends.
 *
 * history-hold/overlapping. A backup's hold begins before its timestamp is taken, and ends only after the next backup
 *     of its chain is complete. So no version and no blob between the two is removed before it is copied.
 * history-hold/bounded. A hold ends at its deadline, unless a job that began before is still running. So a schedule
 *     that keeps failing does not fill the disks. Its next backup is then a full one.
 * history-hold/fenced. Only the current attempt of a job begins or ends holds. A leader that resumes after a pause
 *     would otherwise end the hold of a later backup, and the next increment could not continue the chain. For the
 *     same reason, the transaction that ends an unneeded hold checks again that no job or schedule needs it.
 */
import { hasCode } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { holdRows, newSnapshot } from "../../database/held-snapshot.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import { blobHoldRows } from "../../fs/upkeep/holds.ts";
import type { Clock } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { ClusterTime } from "./cluster-time.ts";
import { type BackupRows, type HoldRow, holdKey, isActive, type JobRow, type ScheduleRow } from "./job-rows.ts";
import type { RunningJob } from "./job-execution.ts";

type Chain = Pick<HoldRow, "target" | "schedule">;
type Attempt = Chain & Pick<RunningJob, "id" | "transaction">;

export const HEARTBEAT_MS = 30_000;

const isOfChain = (a: Chain, b: Chain): boolean => a.target === b.target && a.schedule === b.schedule;

const isUsedBy = (jobs: readonly JobRow[], hold: HoldRow): boolean =>
  jobs.some((job) => isActive(job) && (job.id === hold.id || (isOfChain(job, hold) && job.createdAtMs < hold.untilMs)));

/** Whether an increment that starts now could use the hold. */
const isAwaited = (hold: HoldRow, schedules: readonly ScheduleRow[], nowMs: number): boolean =>
  hold.untilMs > nowMs &&
  (hold.schedule === null || schedules.some((one) => isOfChain({ ...one, schedule: one.name }, hold)));

/** Methods fail as transactions do. */
export class HistoryHolds {
  readonly #rows: BackupRows;
  readonly #service: TransactionService;
  readonly #clock: Clock;
  readonly #time: ClusterTime;
  readonly #versions: ReturnType<typeof holdRows>;
  readonly #blobs: ReturnType<typeof blobHoldRows>;
  #renewedAtMs = Number.NEGATIVE_INFINITY;

  constructor(rows: BackupRows, service: TransactionService, clock: Clock, time: ClusterTime) {
    this.#rows = rows;
    this.#service = service;
    this.#clock = clock;
    this.#time = time;
    this.#versions = holdRows(rows.db);
    this.#blobs = blobHoldRows(rows.db);
  }

  /** history-hold/overlapping. Begins the hold of a backup, and returns a timestamp that it covers. */
  async begin(job: Attempt): Promise<Timestamp> {
    const { id, target, schedule } = job;
    const row: HoldRow = { id, target, schedule, sinceMs: this.#time.nowMs(), untilMs: 0 };
    const at = await newSnapshot(this.#service);
    await job.transaction((tx) => {
      tx.put(holdKey(id), row);
      this.#blobs.createIn(tx, id, {});
      this.#versions.createIn(tx, id, { at });
    });
    return await newSnapshot(this.#service);
  }

  /** The id of the chain's newest backup, if all history since then was held when the job was created. */
  async previous(job: Chain & { readonly createdAtMs: number }): Promise<string | undefined> {
    const hold = (await this.#rows.holds()).find((one) => isOfChain(one, job) && one.untilMs > job.createdAtMs);
    if (hold === undefined) return undefined;
    const isHeld = (await this.#versions.get(hold.id)) !== undefined && (await this.#blobs.get(hold.id)) !== undefined;
    return isHeld ? hold.id : undefined;
  }

  /** Called when a backup is complete. Its hold lasts for `keepMs`, and the earlier ones of its chain end. */
  async advance(job: Attempt, keepMs: number): Promise<void> {
    await job.transaction(async (tx) => {
      for (const hold of await this.#rows.holds(tx)) {
        if (!isOfChain(hold, job)) continue;
        if (hold.id !== job.id || keepMs === 0) this.#endIn(tx, hold.id);
        else tx.put(holdKey(hold.id), { ...hold, untilMs: this.#time.nowMs() + keepMs });
      }
    });
  }

  /** Ends all holds of a chain whose history has a gap, so that its next backup is a full one. */
  release(job: Attempt): Promise<void> {
    return this.advance(job, 0);
  }

  /** history-hold/bounded. Ends the holds that are not needed, renews the others, and returns those. */
  async maintain(
    holds: readonly HoldRow[],
    jobs: readonly JobRow[],
    schedules: readonly ScheduleRow[],
  ): Promise<readonly HoldRow[]> {
    const [nowMs, monotonicMs] = [this.#time.nowMs(), this.#clock.monotonicMs()];
    const isDue = monotonicMs - this.#renewedAtMs >= HEARTBEAT_MS;
    const kept: HoldRow[] = [];
    for (const hold of holds) {
      const isUsed = isUsedBy(jobs, hold);
      if (!isUsed && !isAwaited(hold, schedules, nowMs)) await this.#endUnused(hold.id, nowMs);
      else if (!isDue || (await this.#renew(hold.id, nowMs)) || isUsed) kept.push(hold);
      else await this.#end(hold.id);
    }
    if (isDue) this.#renewedAtMs = monotonicMs;
    return kept;
  }

  /** False: a session has expired, or does not exist yet. */
  async #renew(id: string, beat: number): Promise<boolean> {
    try {
      await this.#versions.heartbeat(id, beat);
      await this.#blobs.heartbeat(id, beat);
      return true;
    } catch (error) {
      if (hasCode(error, "SESSION_EXPIRED")) return false;
      throw error;
    }
  }

  /** history-hold/fenced. The rows that `maintain` was given may be from before a pause. */
  async #endUnused(id: string, nowMs: number): Promise<void> {
    const rows = this.#rows;
    await retryIdempotent(() =>
      rows.db.transaction(async (tx) => {
        const hold = (await rows.holds(tx)).find((one) => one.id === id);
        if (hold === undefined || isUsedBy(await rows.jobs(tx), hold)) return;
        if (!isAwaited(hold, await rows.schedules(tx), nowMs)) this.#endIn(tx, id);
      }),
    );
  }

  async #end(id: string): Promise<void> {
    await retryIdempotent(() => this.#rows.db.transaction((tx) => this.#endIn(tx, id)));
  }

  #endIn(tx: DatabaseTransaction<JsonCompatible>, id: string): void {
    this.#versions.endIn(tx, id);
    this.#blobs.endIn(tx, id);
    tx.delete(holdKey(id));
  }
}
