/** The result of `file-changes.ts`. Types only, because the public API includes it. */

/** The files of a bucket that differ. */
export interface BucketDiff {
  readonly bucket: string;
  /** Whether only the second branch has the bucket, only the first, or both. */
  readonly change: "created" | "dropped" | "changed";
  readonly added: number;
  readonly changed: number;
  readonly removed: number;
}
