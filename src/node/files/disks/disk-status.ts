/** The state of a disk with blobs, for surveys and operators. The console and the CLI import it too. */

/** `waiting`: the node cannot tell whether the disk belongs to its cluster until it has joined. */
export const diskStates = ["ok", "full", "draining", "drained", "waiting", "failed"] as const;

export interface DiskStatus {
  readonly path: string;
  readonly state: (typeof diskStates)[number];
  /** Why it has failed, otherwise empty. */
  readonly reason: string;
  readonly blobs: number;
  /** The size of its blobs, and of deleted ones that compaction has not freed yet. */
  readonly blobBytes: number;
  readonly garbageBytes: number;
  readonly freeBytes: number;
  /** The path of an earlier disk in the list that is on the same file system, otherwise empty. */
  readonly sharesWith: string;
}
