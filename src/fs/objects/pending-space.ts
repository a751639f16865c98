/**
 * Deleted bytes that are still on the disks, and their effect on the quota of a bucket (design/files.md#blobs).
 *
 * Blobs are normally deleted a second after their last reference. A backup or a slow download delays this for hours.
 * Each node reports such bytes in one row for each bucket, which writers read if the bucket has a quota.
 *
 *     quota 100, a backup runs     put 60, delete it      0 used
 *     2 to 4 seconds later         the node reports 60    a put of 50 is rejected with `space-pending`; 40 fit
 *     the backup ends              the row is removed     the put succeeds
 *
 * pending-space/delayed-report. Bytes count only after they have waited for `REPORT_MS`, so an ordinary deletion writes
 *     no report and delays no write.
 * pending-space/only-new-blobs. Only requests that store new blobs are rejected. Deletions, renames and copies need no
 *     space.
 * pending-space/report-expires. A report expires unless its node renews it, so a stopped node does not block a bucket.
 */
import type { Database } from "../../database/database.ts";
import { jsonFields, jsonValues } from "../../database/value-codec.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { Content, ContentStore } from "../contents/content-store.ts";
import type { RowReader } from "../namespace/transaction-rows.ts";
import { countedIn } from "./bucket-counts.ts";
import { decodeBucket } from "./bucket-table.ts";
import { bucketKey, pendingSpaceKey } from "./object-keys.ts";
import { ObjectStoreError } from "./object-store.ts";

/** pending-space/delayed-report. Also the interval between reports. */
export const REPORT_MS = 2_000;
/** pending-space/report-expires */
export const EXPIRY_MS = 60_000;

interface Report {
  readonly node: string;
  readonly bytes: number;
  /** The bucket's usage at that time. Writers that summed the counters themselves would conflict with each other. */
  readonly usedBytes: number;
  readonly untilMs: number;
}

export interface PendingSpaceOptions extends TaskPorts {
  readonly database: Database<Uint8Array>;
  readonly contents: Pick<ContentStore, "pendingBytes">;
  readonly node: string;
}

export class PendingSpace {
  readonly #options: PendingSpaceOptions;
  readonly #task: BackgroundTask;
  /** The buckets that may have a report of this node. */
  readonly #reported = new Set<string>();

  constructor(options: PendingSpaceOptions) {
    this.#options = options;
    this.#task = new BackgroundTask(options, {
      name: "pending-space",
      step: () => this.#reportAll(),
      busyDelayMs: REPORT_MS,
      backlog: () => this.#reported.size,
    });
  }

  /** Call after contents were released. Reports until all of them are deleted. */
  watch(): void {
    this.#task.wake(REPORT_MS);
  }

  close(): void {
    this.#task.stop();
  }

  /** Returns the total that all nodes have reported for a bucket. */
  async bytesOf(reader: RowReader, bucket: string): Promise<number> {
    return bytesIn(await this.#reports(reader, bucket));
  }

  /** pending-space/only-new-blobs. Fails with `space-pending` if the contents fit only after bytes are freed. */
  async check(reader: RowReader, bucket: string, contents: readonly Content[]): Promise<void> {
    const stored = await reader.get(bucketKey(bucket));
    const limit = stored === undefined ? undefined : decodeBucket(stored).settings.quota?.bytes;
    if (limit === undefined) return;
    const reports = await this.#reports(reader, bucket);
    const newest = reports.at(-1);
    const pendingBytes = bytesIn(reports);
    const added = contents.reduce((sum, content) => sum + (content.type === "blobs" ? content.byteCount : 0), 0);
    if (newest === undefined || newest.usedBytes + pendingBytes + added <= limit) return;
    const why =
      `the quota of the bucket is ${limit} bytes, and ${pendingBytes} bytes of deleted files are still being freed, ` +
      "usually after a running backup or download; nothing was changed, retry later";
    throw new ObjectStoreError("space-pending", `Cannot store the object: ${why}`, { limit, pendingBytes });
  }

  async #reportAll(): Promise<StepResult> {
    const { contents } = this.#options;
    const pending = contents.pendingBytes(REPORT_MS);
    for (const bucket of pending.keys()) this.#reported.add(bucket);
    for (const bucket of this.#reported) {
      try {
        await this.#report(bucket, pending.get(bucket) ?? 0);
        if (!pending.has(bucket)) this.#reported.delete(bucket);
      } catch (error) {
        this.#task.reportError(error);
      }
    }
    return this.#reported.size > 0 || contents.pendingBytes(0).size > 0 ? "busy" : "idle";
  }

  async #report(bucket: string, bytes: number): Promise<void> {
    const { database, clock, node } = this.#options;
    const usedBytes = await database.snapshot(async (snapshot) => {
      const stored = await snapshot.get(bucketKey(bucket));
      return stored === undefined ? 0 : (await countedIn(snapshot, decodeBucket(stored).id)).bytes;
    });
    await database.transaction(async (tx) => {
      const reports = (await this.#reports(tx, bucket)).filter((report) => report.node !== node);
      if (bytes > 0) reports.push({ node, bytes, usedBytes, untilMs: clock.wallMs() + EXPIRY_MS });
      if (reports.length === 0) tx.delete(pendingSpaceKey(bucket));
      else tx.put(pendingSpaceKey(bucket), jsonValues.encode({ reports }));
    });
  }

  /** The newest is last. Expired and malformed reports are left out (pending-space/report-expires). */
  async #reports(reader: RowReader, bucket: string): Promise<readonly Report[]> {
    const stored = await reader.get(pendingSpaceKey(bucket));
    const reports = stored === undefined ? undefined : jsonFields(stored)["reports"];
    const nowMs = this.#options.clock.wallMs();
    return Array.isArray(reports) ? reports.filter(isReport).filter(({ untilMs }) => untilMs > nowMs) : [];
  }
}

const bytesIn = (reports: readonly Report[]): number => reports.reduce((sum, { bytes }) => sum + bytes, 0);

function isReport(value: unknown): value is Report {
  const { bytes, usedBytes, untilMs }: Partial<Record<keyof Report, unknown>> = value ?? {};
  return [bytes, usedBytes, untilMs].every(Number.isFinite);
}
