/**
 * Periodic maintenance: applies lifecycle rules, aborts abandoned uploads, and removes expired receipts and the rows
 * that an earlier node left behind.
 *
 * Only one node runs it at a time, to avoid duplicate work. Concurrent runs would be harmless: each step checks again,
 * in its transaction, that the version is still the one that was evaluated.
 *
 * Each node checks once an hour, and an idle cluster sees no requests in between. The node that works owns the row
 * `LIFECYCLE_OWNER` with a liveness session. After a pass it abandons the session instead of ending it, so other nodes
 * skip their passes. It replaces the session at its next pass. If it has died, the session expires and another node
 * takes over.
 *
 * lifecycle/only-if-unchanged. A version that was changed or replaced after its evaluation is not removed. Neither is
 *     an old version that became the newest again because the delete marker above it was removed. Nor is a
 *     delete marker that only looked alone because its folder had another name when the next page was read.
 * lifecycle/noncurrent-since-evaluation. An old version is removed only while the nearest newer one that the pass has
 *     seen and kept is still above it. Otherwise it may have become noncurrent just now, and was judged by the age of a
 *     version that is not its successor. For example, a page ends with the newest version and a client replaces it.
 *     The next page lists that version again, as an old one.
 * lifecycle/keeps-newer. An old version is removed only while it has as many newer noncurrent versions as its rule
 *     keeps. A client may have deleted one of them since the evaluation.
 * lifecycle/current-rules. A pass can take hours. Once the rules of a bucket have changed, it removes no more versions
 *     there, and the next pass applies the new rules. An upload is aborted only under the current rules.
 * lifecycle/buckets-isolated. A bucket whose rules fail, for example because it was deleted concurrently or its
 *     tablet does not respond, does not block other buckets. Neither does a failure to remove garbage.
 * lifecycle/removals-isolated. Within a bucket, the trash, the versions and the uploads fail independently. A version,
 *     an upload or a page of the trash whose removal fails is left to the next pass, and the others are still removed.
 *     This is safe because no step assumes that an earlier one succeeded. Each page may wait for a timeout, so each of
 *     the three is abandoned after `FAILED_PAGES_MAX` pages with failures.
 * lifecycle/keeps-directory-mode. The object that holds the mode of a mounted directory expires only after the
 *     directory's contents. Otherwise a private directory would become readable.
 * lifecycle/majority-time. Data expires when the clocks of a majority of the voters have passed its date. So a node
 *     whose clock is ahead deletes nothing early.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import { Liveness, type LivenessSession } from "../../database/liveness.ts";
import { SessionRows } from "../../database/session-rows.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import type { Random } from "../../ports/random.ts";
import type { TaskRegistry } from "../../ports/task-registry.ts";
import { listTree, type TreeListing, type TreeListOptions } from "../namespace/tree-list.ts";
import { type BucketRow, type BucketTable, bucketIn } from "./bucket-table.ts";
import { isRequestError } from "./change-queue.ts";
import type { Garbage } from "./garbage.ts";
import { type AgingVersion, isUploadDue, type LifecycleAction, verdictOn } from "./lifecycle-rules.ts";
import { LIFECYCLE_OWNER, VERSION } from "./object-keys.ts";
import type { TimeBounds } from "./object-lock.ts";
import { decodeObjectValue, type ObjectRow } from "./object-row.ts";
import { type LifecycleRule, type ObjectName, ObjectStoreError, type TrashStore } from "./object-store.ts";
import { targetIn } from "./object-versions.ts";
import { removeExpiredReceipts } from "./receipts.ts";
import type { StoreParts } from "./store-parts.ts";
import { byteCountOf } from "./stored-content.ts";
import type { Uploads } from "./uploads.ts";

export interface LifecycleOptions {
  readonly parts: StoreParts;
  readonly buckets: BucketTable;
  readonly uploads: Uploads;
  readonly garbage: Garbage;
  readonly trash: TrashStore;
  readonly timeBounds: () => Promise<TimeBounds | undefined>;
  /** restore-hold/until-released */
  readonly isHeld?: (() => boolean) | undefined;
  readonly random: Random;
  readonly observer: Observer;
  readonly tasks?: TaskRegistry | undefined;
  readonly node: string;
  /** How often a node checks for work. Default: an hour. */
  readonly everyMs?: number;
  /** Versions evaluated per page. A pause follows each page. */
  readonly pageRows?: number;
}

const EVERY_MS = 60 * 60 * 1_000;
const PAGE_ROWS = 200;
const PAUSE_MS = 20;
/** lifecycle/removals-isolated. About five minutes of transaction timeouts. */
const FAILED_PAGES_MAX = 8;

/** A version at the time of its evaluation. */
interface Evaluated {
  readonly name: ObjectName;
  readonly row: ObjectRow;
  /** lifecycle/noncurrent-since-evaluation. Undefined: `row` was the newest version. */
  readonly keptAbove: ObjectRow | undefined;
  /** lifecycle/keeps-newer. The smallest `keepNoncurrent` of the rules that remove a noncurrent `row`, or 0. */
  readonly newerMin: number;
  readonly verdict: Exclude<LifecycleAction, "keep">;
}

export class Lifecycle {
  readonly #options: LifecycleOptions;
  readonly #clock: Clock;
  readonly #task: BackgroundTask;
  #hasBegun = false;
  readonly #liveness: Liveness<object>;
  /** The session of this node's current or last pass. */
  #session: LivenessSession | undefined;

  constructor(options: LifecycleOptions) {
    this.#options = options;
    this.#clock = options.parts.clock;
    const { parts, random, everyMs = EVERY_MS } = options;
    const timings = { ttlMs: everyMs / 2, heartbeatMs: everyMs / 8 }; // two checks are always more than a TTL apart
    const rows = new SessionRows(parts.database, LIFECYCLE_OWNER, () => ({}));
    this.#liveness = new Liveness(rows, { clock: parts.clock, random }, timings);
    this.#task = new BackgroundTask(
      { ...options, clock: parts.clock },
      {
        name: "file-lifecycle",
        step: async (): Promise<StepResult> => {
          // A pass can read every object, so a failed one is not retried before the next interval.
          await this.#runIfOwner().catch((error: unknown) => this.#task.reportError(error));
          return "idle";
        },
        intervalMs: () => (this.#hasBegun ? this.#intervalMs() : undefined),
      },
    );
  }

  begin(): void {
    this.#hasBegun = true;
    this.#task.wake(this.#intervalMs());
  }

  /** Resolves when the last step has ended. */
  close(): Promise<void> {
    return this.#task.close();
  }

  #intervalMs(): number {
    const { everyMs = EVERY_MS, random } = this.#options;
    return everyMs * (0.75 + random.unit() / 2);
  }

  async #runIfOwner(): Promise<void> {
    await this.#session?.end();
    this.#session = await this.#liveness.acquire(LIFECYCLE_OWNER, { node: this.#options.node });
    try {
      if (this.#session !== undefined) await this.run();
    } finally {
      this.#session?.abandon();
    }
  }

  async run(): Promise<void> {
    const { garbage, buckets, timeBounds } = this.#options;
    try {
      await garbage.removeAll();
    } catch (error) {
      if (!(await this.#continuesAfter(error))) return;
    }
    if (this.#options.isHeld?.() === true) return;
    const nowMs = (await timeBounds())?.earliestMs; // lifecycle/majority-time
    if (nowMs === undefined)
      throw new AlthingError(
        "TIMEOUT",
        "Cannot apply lifecycle rules: no majority of the voters has reported its time",
      );
    for (const name of await buckets.names()) {
      if (!(await this.#bucket(name, nowMs).catch((error: unknown) => this.#continuesAfter(error)))) return;
    }
    await removeExpiredReceipts(this.#options.parts.database, nowMs);
  }

  /** lifecycle/buckets-isolated. If the whole cluster is unavailable, the pass ends when its session expires. */
  async #continuesAfter(error: unknown): Promise<boolean> {
    this.#task.reportError(error);
    if (isRequestError(error) && !hasCode(error, "TXN_TIMEOUT")) return true;
    return !hasCode(error, "CLOSED") && (await this.#pause());
  }

  /** lifecycle/removals-isolated. Waits for all removals of a page, and reports their errors. */
  async #settle(removals: readonly Promise<void>[]): Promise<"done" | "failed" | "stopped"> {
    const errors = new Set<unknown>(); // the changes of a failed transaction share its error
    await Promise.all(removals.map((removal) => removal.catch((error: unknown) => errors.add(error))));
    for (const error of errors) if (!(await this.#continuesAfter(error))) return "stopped";
    return errors.size === 0 ? "done" : "failed";
  }

  async #bucket(name: string, nowMs: number): Promise<boolean> {
    const continues = (error: unknown): Promise<boolean> => this.#continuesAfter(error); // lifecycle/removals-isolated
    if (!(await this.#trashOf(name, nowMs).catch(continues))) return false;
    const rules = await this.#rulesOf(name);
    if (!rules.some(({ isEnabled }) => isEnabled)) return true;
    return (await this.#objectsOf(name, rules, nowMs).catch(continues)) && (await this.#uploadsOf(name, nowMs));
  }

  async #rulesOf(bucket: string): Promise<readonly LifecycleRule[]> {
    return (await bucketIn(this.#options.parts.database, bucket)).settings.lifecycle;
  }

  /** Returns false if this node is stopping or another node has taken over. */
  async #pause(): Promise<boolean> {
    await sleep(this.#clock, PAUSE_MS, this.#task.signal);
    return !this.#task.signal.aborted && this.#session?.isValid === true;
  }

  async #trashOf(bucket: string, nowMs: number): Promise<boolean> {
    let failedPages = 0;
    for (let next: string | undefined; ;) {
      const errors: unknown[] = []; // lifecycle/removals-isolated
      const onError = (error: unknown): void => void errors.push(error);
      const request = { dueMs: nowMs, onError, ...(next !== undefined && { next }) };
      const page = await this.#options.trash.removeSome(bucket, request);
      for (const error of errors) if (!(await this.#continuesAfter(error))) return false;
      if (errors.length > 0 && ++failedPages === FAILED_PAGES_MAX) return true;
      if (page.next === undefined) return true;
      ({ next } = page);
      if (!(await this.#pause())) return false;
    }
  }

  async #objectsOf(bucket: string, rules: readonly LifecycleRule[], nowMs: number): Promise<boolean> {
    const { parts, pageRows = PAGE_ROWS } = this.#options;
    const evaluator = new RuleEvaluator(bucket, rules, nowMs);
    const hasRules = sameRules(rules);
    let next: TreeListOptions | undefined = { limit: pageRows, everything: {} };
    let failedPages = 0;
    while (next !== undefined) {
      const options: TreeListOptions = next;
      const page: TreeListing | undefined = await parts.database.snapshot(async (snapshot) => {
        const { bucket: row } = await targetIn(snapshot, { bucket, key: "" });
        return hasRules(row) ? await listTree(parts.names, snapshot, row.id, options) : undefined;
      });
      if (page === undefined) return true; // lifecycle/current-rules
      const evaluated = page.files.flatMap(({ path, value, suffix }) =>
        evaluator.next(path, decodeObjectValue(value), suffix.length > 0),
      );
      const last = page.files.at(-1);
      if (page.next === undefined || last === undefined) evaluated.push(...evaluator.end());
      const outcome = await this.#settle(evaluated.map((one) => this.#apply(one, hasRules).catch(ignoreLocked)));
      if (outcome === "stopped") return false;
      if (outcome === "failed" && ++failedPages === FAILED_PAGES_MAX) return true;
      if (page.next === undefined || last === undefined) return true;
      const behind = last.path === page.next ? [VERSION, ...last.suffix.slice(1), null] : [];
      next = { limit: pageRows, from: page.next, everything: { behind } };
      if (!(await this.#pause())) return false;
    }
    return true;
  }

  /**
   * lifecycle/only-if-unchanged, lifecycle/noncurrent-since-evaluation, lifecycle/keeps-newer,
   * lifecycle/current-rules
   */
  async #apply(evaluated: Evaluated, hasRules: (bucket: BucketRow) => boolean): Promise<void> {
    const { name, row, keptAbove, newerMin, verdict } = evaluated;
    const { changes, versions, names } = this.#options.parts;
    await changes.submit({
      objects: [name],
      cause: "lifecycle",
      run: async (work) => {
        const target = await targetIn(work.rows, name);
        if (!hasRules(target.bucket)) return;
        const now = await versions.peek(work.rows, target, row.versionId);
        if (now === undefined || !isSameVersion(now, row)) return;
        if (JSON.stringify(now.attributes.tags) !== JSON.stringify(row.attributes.tags)) return; // rules filter on tags
        const found = await versions.find(work.rows, target);
        if ((found?.newest.number === row.number) !== (keptAbove === undefined)) return;
        if (keptAbove !== undefined) {
          const above = await versions.peek(work.rows, target, keptAbove.versionId);
          if (above === undefined || !isSameVersion(above, keptAbove) || above.number <= row.number) return;
        }
        if (verdict === "remove") {
          if (found?.newest.number === row.number && (await versions.hasOlder(work.rows, found))) return;
          if (found !== undefined && !(await versions.hasNewerNoncurrent(work.rows, found, row, newerMin))) return;
          await versions.deleteVersion(work, target, row.versionId);
          return;
        }
        if (name.key.endsWith("/") && now.posix?.mode !== undefined) {
          const { files } = await listTree(names, work.rows, target.bucket.id, { prefix: name.key, limit: 2 });
          if (files.length > 1) return; // lifecycle/keeps-directory-mode
        }
        await versions.delete(work, target, this.#clock.wallMs());
      },
    });
  }

  async #uploadsOf(bucket: string, nowMs: number): Promise<boolean> {
    const { uploads, pageRows: limit = PAGE_ROWS } = this.#options;
    let after: { readonly key: string; readonly uploadId: string } | undefined;
    let failedPages = 0;
    for (;;) {
      const page = await uploads.list({ bucket, limit, ...(after !== undefined && { after }) });
      const rules = await this.#rulesOf(bucket);
      const due = page.uploads.filter((upload) => isUploadDue(upload, rules, nowMs));
      const abort = (upload: (typeof due)[number]): Promise<void> =>
        uploads.abort({ bucket, ...upload }, ({ settings }) => isUploadDue(upload, settings.lifecycle, nowMs));
      const outcome = await this.#settle(due.map((upload) => abort(upload).catch(ignoreEnded)));
      if (outcome === "stopped") return false;
      if (outcome === "failed" && ++failedPages === FAILED_PAGES_MAX) return true;
      after = page.uploads.at(-1);
      if (!page.isTruncated || after === undefined) return true;
      if (!(await this.#pause())) return false;
    }
  }
}

const isSameVersion = (a: ObjectRow, b: ObjectRow): boolean =>
  a.number === b.number && a.etag === b.etag && a.modifiedMs === b.modifiedMs;

/** Returns a test of whether a bucket still has these rules. */
function sameRules(rules: readonly LifecycleRule[]): (bucket: BucketRow) => boolean {
  const text = JSON.stringify(rules);
  let same = rules; // a decoded row is cached, so its rules are compared once
  return ({ settings: { lifecycle } }) => {
    if (lifecycle !== same && JSON.stringify(lifecycle) === text) same = lifecycle;
    return lifecycle === same;
  };
}

/**
 * No earlier than when a version got its key. A renamed or restored file keeps `modifiedMs`, which may be years before
 * it replaced the previous version. Only its change time records that.
 */
const placedMs = ({ modifiedMs, posix }: ObjectRow): number => Math.max(modifiedMs, (posix?.changed?.[0] ?? 0) * 1_000);

/** A locked version stays until a pass after its lock has ended. */
function ignoreLocked(error: unknown): void {
  if (!(error instanceof ObjectStoreError && error.reason === "locked")) throw error;
}

/** A client may have ended the upload concurrently. */
function ignoreEnded(error: unknown): void {
  if (!(error instanceof ObjectStoreError && error.reason === "no-such-upload")) throw error;
}

/** Consumes the versions of a bucket in order, newest first per object, and evaluates each once the next is known. */
class RuleEvaluator {
  readonly #bucket: string;
  readonly #rules: readonly LifecycleRule[];
  readonly #nowMs: number;
  #last:
    | {
        readonly key: string;
        readonly row: ObjectRow;
        readonly newer: ObjectRow | undefined;
        readonly keptAbove: ObjectRow | undefined;
        readonly olderCount: number;
      }
    | undefined;

  constructor(bucket: string, rules: readonly LifecycleRule[], nowMs: number) {
    this.#bucket = bucket;
    this.#rules = rules;
    this.#nowMs = nowMs;
  }

  next(key: string, row: ObjectRow, isOlder: boolean): readonly Evaluated[] {
    const last = this.#last;
    const evaluated = this.#evaluate(isOlder);
    const newer = isOlder && last?.key === key ? last : undefined;
    const keptAbove = evaluated[0]?.verdict === "remove" ? newer?.keptAbove : newer?.row;
    const olderCount = newer === undefined ? 0 : newer.olderCount + 1;
    this.#last = { key, row, newer: newer?.row, keptAbove, olderCount };
    return evaluated;
  }

  end(): readonly Evaluated[] {
    return this.#evaluate(false);
  }

  #evaluate(hasOlder: boolean): readonly Evaluated[] {
    if (this.#last === undefined) return [];
    const { key, row, newer, keptAbove, olderCount } = this.#last;
    const version: AgingVersion = {
      key,
      tags: row.attributes.tags,
      byteCount: byteCountOf(row.content),
      modifiedMs: row.modifiedMs,
      isDeleteMarker: row.isDeleteMarker,
      ...(newer !== undefined && { noncurrent: { sinceMs: placedMs(newer), newerCount: olderCount - 1 } }),
      isAlone: newer === undefined && !hasOlder,
    };
    const verdict = verdictOn(version, this.#rules, this.#nowMs);
    if (verdict === "keep") return [];
    const due = this.#rules.filter((rule) => verdictOn(version, [rule], this.#nowMs) === verdict);
    const newerMin = newer === undefined ? 0 : Math.min(...due.map(({ keepNoncurrent = 0 }) => keepNoncurrent));
    return [{ name: { bucket: this.#bucket, key }, row, keptAbove, newerMin, verdict }];
  }
}
