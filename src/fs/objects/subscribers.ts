/** The subscribers in the row of a bucket, and what they can subscribe to. `object-events.ts` writes their events. */

/**
 * `created`: the key has new, complete contents. `deleted`: it has none any more. `modified`: an append, or a write to
 * an open file. `version-deleted`: a version was removed, and that did not delete the key.
 */
export type ObjectEventType = "created" | "deleted" | "modified" | "version-deleted";

/** `write` and `close` come from mounts and file handles. `restore`: from the trash, or of an older version. */
export type EventCause =
  "put" | "multipart" | "copy" | "append" | "write" | "close" | "rename" | "link" | "restore" | "delete" | "lifecycle";

export interface BucketSubscriber {
  /** The change log that receives its events. */
  readonly log: string;
  readonly prefix: string;
  readonly suffix: string;
  readonly types: readonly ObjectEventType[];
  /** The name of a saga's subscription. The bucket cannot be deleted while it has one. Absent: a webhook. */
  readonly saga?: string | undefined;
}
