/**
 * Object lock: versions that cannot be removed or changed until a date, or while they have a legal hold.
 * Source  "Locking objects with Object Lock" of the Amazon S3 User Guide.
 * Owns    the rules. `object-versions.ts` applies them in the transaction that removes or changes a version, with the
 *         bucket's row of that transaction. So no protocol, user or cache decides.
 *
 * object-lock/write-once. A locked version keeps its key, bytes and metadata. Only governance retention can be
 *     bypassed.
 * object-lock/only-longer. Until it ends, a retention can be extended, but not shortened, removed or given another
 *     mode.
 * object-lock/permanent. A bucket with object lock keeps it, and keeps versioning enabled.
 * object-lock/majority-time. A retention ends when the clocks of a majority of the voters have passed its date. A
 *     default retention counts from the latest time that a majority considers possible.
 *
 * Example: a version is retained until June. It is May, and the clock of node 3 says July. A delete or a lifecycle rule
 * on node 3 gets the times May, May and July from the voters, and is rejected.
 */
import type { Clock } from "../../ports/clock.ts";
import { DAY_MS } from "./lifecycle-rules.ts";
import { type BucketSettings, ObjectStoreError } from "./object-store.ts";
import type { DefaultRetention, Retention, VersionLock } from "./retention.ts";

/** The time of day is in this interval. */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** A key in a bucket, and whether the request may bypass governance retention. */
export interface LockTarget {
  readonly bucket: { readonly settings: BucketSettings };
  readonly key: string;
  readonly bypassGovernance?: boolean | undefined;
}

/** S3's limit of 100 years. */
const RETENTION_MAX: Readonly<Record<DefaultRetention["unit"], number>> = { days: 36_500, years: 100 };

/** After this time the voters are asked again in the background, so that writes do not wait for a slow one. */
const REFRESH_MS = 10_000;
const STALE_MS = 60_000;

export class ObjectLocks {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #queryVoters: () => Promise<TimeBounds | undefined>;
  #last: (TimeBounds & { readonly monotonicMs: number }) | undefined;
  #asking: Promise<void> | undefined;

  /** `queryVoters` never rejects. Undefined: no majority has responded. */
  constructor(clock: Pick<Clock, "monotonicMs">, queryVoters: () => Promise<TimeBounds | undefined>) {
    this.#clock = clock;
    this.#queryVoters = queryVoters;
  }

  /** object-lock/write-once. Fails with `locked`. A restore's staging bucket has locks that do not apply yet. */
  async checkUnlocked(target: LockTarget, lock: VersionLock, verb: "remove" | "change"): Promise<void> {
    if (target.bucket.settings.objectLock === undefined) return;
    const action = `${verb} this version of ${target.key}`;
    if (lock.legalHold === true) throw locked(action, "it has a legal hold", "remove the hold first");
    if (lock.retention !== undefined) await this.#checkEnded(target, lock.retention, action);
  }

  /** Whether `checkUnlocked` would fail without a bypass. */
  async isLocked({ bucket }: LockTarget, lock: VersionLock | undefined): Promise<boolean> {
    if (lock === undefined || bucket.settings.objectLock === undefined) return false;
    return lock.legalHold === true || (lock.retention !== undefined && !(await this.#hasEnded(lock.retention)));
  }

  /** object-lock/only-longer. Fails with `locked`. */
  async checkReplacement(target: LockTarget, old: Retention | undefined, next: Retention | undefined): Promise<void> {
    if (old === undefined || (next?.mode === old.mode && next.untilMs >= old.untilMs)) return;
    await this.#checkEnded(target, old, `shorten the retention of ${target.key}, or change its mode`);
  }

  /** Adds the bucket's default retention, from now on. */
  async withDefault(rule: DefaultRetention, lock: VersionLock | undefined): Promise<VersionLock> {
    const { latestMs } = await this.#now(); // object-lock/majority-time
    // A year with its share of leap days, rounded up: never shorter than the calendar's.
    const days = rule.unit === "days" ? rule.count : Math.ceil(rule.count * 365.25);
    return { ...lock, retention: { mode: rule.mode, untilMs: Math.ceil(latestMs) + days * DAY_MS } };
  }

  async #checkEnded({ bypassGovernance }: LockTarget, { mode, untilMs }: Retention, action: string): Promise<void> {
    if (mode === "governance" && bypassGovernance === true) return;
    if (await this.#hasEnded({ mode, untilMs })) return;
    const next = mode === "governance" ? "wait, or bypass the retention through S3" : "wait until then";
    // oxlint-disable-next-line no-restricted-globals -- formats a given time
    const until = new Date(untilMs).toISOString();
    throw locked(action, `it is retained in ${mode} mode until ${until}`, next);
  }

  /** object-lock/majority-time */
  async #hasEnded({ untilMs }: Retention): Promise<boolean> {
    return (await this.#now()).earliestMs >= untilMs;
  }

  /** Advances the last response with the monotonic clock, which cannot be set. Fails with `time-unknown`. */
  async #now(): Promise<TimeBounds> {
    const ageMs = (): number => this.#clock.monotonicMs() - (this.#last?.monotonicMs ?? Number.NEGATIVE_INFINITY);
    if (ageMs() >= REFRESH_MS) this.#asking ??= this.#ask();
    if (ageMs() >= STALE_MS) await this.#asking;
    const [last, elapsedMs] = [this.#last, ageMs()];
    if (last !== undefined && elapsedMs < STALE_MS) {
      return { earliestMs: last.earliestMs + elapsedMs, latestMs: last.latestMs + elapsedMs };
    }
    const why = "no majority of the voters has reported its time; nothing was changed";
    throw new ObjectStoreError("time-unknown", `Cannot apply object lock: ${why}`);
  }

  async #ask(): Promise<void> {
    const bounds = await this.#queryVoters();
    if (bounds !== undefined) this.#last = { ...bounds, monotonicMs: this.#clock.monotonicMs() };
    this.#asking = undefined;
  }
}

export const locked = (action: string, why: string, next: string): ObjectStoreError =>
  new ObjectStoreError("locked", `Cannot ${action}: ${why}; nothing was changed; ${next}`, { errno: "EPERM" });

/** Fails with `no-object-lock`. */
export function requireObjectLock({ objectLock }: BucketSettings, key: string): void {
  if (objectLock !== undefined) return;
  const why = "its bucket does not have object lock; nothing was changed; enable it first";
  throw new ObjectStoreError("no-object-lock", `Cannot use the retention or legal hold of ${key}: ${why}`);
}

/** object-lock/permanent. Fails with `invalid-bucket-state` and `invalid-retention`. */
export function checkLockSettings(
  bucket: string,
  old: BucketSettings,
  { objectLock, versioning }: BucketSettings,
): void {
  if (objectLock === undefined && old.objectLock === undefined) return;
  const invalid = (action: string, why: string): ObjectStoreError =>
    new ObjectStoreError("invalid-bucket-state", `Cannot ${action} for ${bucket}: ${why}; nothing was changed`);
  if (objectLock === undefined) throw invalid("disable object lock", "it is permanent");
  if (versioning !== "enabled") {
    throw old.objectLock === undefined
      ? invalid("enable object lock", "versioning must be enabled first")
      : invalid("suspend versioning", "the bucket has object lock");
  }
  const why = objectLock.defaultRetention === undefined ? undefined : problemOf(objectLock.defaultRetention);
  if (why === undefined) return;
  const message = `Cannot set the default retention of ${bucket}: ${why}; nothing was changed`;
  throw new ObjectStoreError("invalid-retention", message);
}

/** An embedded caller's rule has passed no decoder, and a retention cannot be shortened later. */
function problemOf({ mode, count, unit }: DefaultRetention): string | undefined {
  if (!["governance", "compliance"].includes(mode)) return 'its mode must be "governance" or "compliance"';
  if (!Object.hasOwn(RETENTION_MAX, unit)) return 'its unit must be "days" or "years"';
  if (Number.isInteger(count) && count >= 1 && count <= RETENTION_MAX[unit]) return undefined;
  return `it must be from 1 to ${RETENTION_MAX[unit]} ${unit}`;
}
