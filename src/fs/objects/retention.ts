/** The types of object lock. `object-lock.ts` has its rules. */

/** `governance` can be bypassed with a permission, `compliance` cannot. */
export type RetentionMode = "governance" | "compliance";

export interface Retention {
  readonly mode: RetentionMode;
  /** In milliseconds since 1970. */
  readonly untilMs: number;
}

/** The protection of one version. */
export interface VersionLock {
  readonly retention?: Retention | undefined;
  /** Absent: it was never set. */
  readonly legalHold?: boolean | undefined;
}

/** The retention of new versions that do not specify one. */
export interface DefaultRetention {
  readonly mode: RetentionMode;
  readonly count: number;
  readonly unit: "days" | "years";
}

export interface BucketLock {
  readonly defaultRetention?: DefaultRetention;
}
