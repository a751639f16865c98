/**
 * Events for the subscribers of a bucket. They are rows of the transaction that changes the object
 * (design/sagas.md#events).
 * Leaves  the order and the delivery to the change logs (`database/changes/`) and to `node/events/`.
 *
 * object-event/with-change. An event commits or is undone with its change. Subscribers are in the bucket's row, which
 *     every change reads, so a change that commits after a subscription is reported to it.
 * object-event/every-path. `object-versions.ts` reports each version that it adds, rewrites or removes. The only other
 *     way to change a name is to rename a folder, which reports each file in it, or is rejected.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { EntryIds, entryRows } from "../../database/changes/log-rows.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import type { RunPorts } from "../../database/transaction-runner.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { listTree } from "../namespace/tree-list.ts";
import { type BucketRow, bucketIn, encodeBucket } from "./bucket-table.ts";
import type { QueuedChange } from "./change-queue.ts";
import { bucketKey } from "./object-keys.ts";
import { decodeObjectValue, type ObjectRow } from "./object-row.ts";
import { ObjectStoreError } from "./object-store.ts";
import { byteCountOf } from "./stored-content.ts";
import type { BucketSubscriber, EventCause, ObjectEventType } from "./subscribers.ts";

/** An entry of a subscriber's log. */
export interface ObjectEvent {
  readonly type: ObjectEventType;
  readonly cause: EventCause;
  readonly key: string;
  readonly size: number;
  /** Sealed, if the object is encrypted. */
  readonly etag: string;
  readonly contentType?: string | undefined;
  /** Absent: the bucket never had versioning. */
  readonly versionId?: string | null | undefined;
  readonly isDeleteMarker: boolean;
  /** The run whose step has made the change. */
  readonly origin?: string | undefined;
}

/** object-event/every-path. One transaction writes their events, so the subscribers share this number. */
const RENAMED_FILES_MAX = 10_000;

/** Throws SyntaxError. */
export const decodeObjectEvent = (bytes: Uint8Array): ObjectEvent => JSON.parse(fromUtf8(bytes)) as ObjectEvent;

type AnyTransaction = Pick<DatabaseTransaction<unknown>, "withValues">;

/** Fails with NOT_FOUND. `bucketId`: as in `ObjectName`. */
export async function subscribersOf(
  tx: AnyTransaction,
  bucket: string,
  bucketId?: string,
): Promise<readonly BucketSubscriber[]> {
  return (await bucketIn(tx.withValues(storedRows, "reserved"), bucket, bucketId)).subscribers ?? [];
}

/** Fails with NOT_FOUND. */
export async function changeSubscribers(
  open: AnyTransaction,
  bucket: string,
  change: (subscribers: readonly BucketSubscriber[]) => readonly BucketSubscriber[],
): Promise<void> {
  const tx = open.withValues(storedRows, "reserved");
  const row = await bucketIn(tx, bucket);
  const subscribers = change(row.subscribers ?? []);
  tx.put(bucketKey(bucket), encodeBucket({ ...row, subscribers: subscribers.length === 0 ? undefined : subscribers }));
}

export class ObjectEvents {
  readonly #ports: RunPorts;
  readonly #renamedMax: number;
  #ids: EntryIds | undefined;

  constructor(ports: RunPorts, renamedMax: number = RENAMED_FILES_MAX) {
    this.#ports = ports;
    this.#renamedMax = renamedMax;
  }

  /** object-event/with-change. Folders have no events. */
  report(
    work: QueuedChange,
    { bucket, key }: { readonly bucket: BucketRow; readonly key: string },
    type: ObjectEventType,
    row: ObjectRow,
    cause: EventCause = work.cause,
  ): void {
    if (bucket.subscribers === undefined || key.endsWith("/")) return;
    if (work.unreported !== undefined && key.startsWith(work.unreported)) return;
    const { etag, isDeleteMarker, content, attributes } = row;
    const event: ObjectEvent = {
      ...{ type, cause, key, size: byteCountOf(content), etag, isDeleteMarker, origin: work.origin },
      contentType: attributes.headers["content-type"],
      versionId: bucket.settings.versioning === "never" ? undefined : row.versionId,
    };
    for (const { log } of bucket.subscribers.filter((subscriber) => matches(subscriber, event))) {
      this.#ids ??= new EntryIds(this.#ports);
      for (const [at, value] of entryRows(log, this.#ids.next(), utf8(JSON.stringify(event)))) {
        work.rows.noteAbsent(at);
        work.rows.put(at, value);
      }
    }
  }

  /** Reports the version that `row` is, after it was added in place of `old`. */
  reportWrite(
    work: QueuedChange,
    target: Parameters<ObjectEvents["report"]>[1],
    row: ObjectRow,
    old: ObjectRow | undefined,
  ): void {
    // A file that is open for writing is complete only when it is closed.
    const isOpen = work.cause === "write" && row.posix?.type === undefined;
    const isModified = isOpen || (work.cause === "append" && old?.isDeleteMarker === false);
    this.report(work, target, row.isDeleteMarker ? "deleted" : isModified ? "modified" : "created", row);
  }

  /** object-event/every-path. Call after the folder has moved. */
  async reportFolder(
    work: QueuedChange,
    names: NameTree,
    bucket: BucketRow,
    { from, to }: { readonly from: string; readonly to: string },
  ): Promise<void> {
    const overlaps = ({ prefix }: BucketSubscriber): boolean =>
      [from, to].some((folder) => folder.startsWith(prefix) || prefix.startsWith(folder));
    const subscriberCount = bucket.subscribers?.filter(overlaps).length ?? 0;
    if (from === to || subscriberCount === 0) return;
    const filesMax = Math.floor(this.#renamedMax / subscriberCount);
    const { files } = await listTree(names, work.rows, bucket.id, { prefix: to, limit: filesMax + 1 });
    if (files.length > filesMax) {
      const why = `the bucket has subscribers, and one rename can report ${filesMax} files to them`;
      const next = "nothing was changed; move its subfolders or files separately";
      throw new ObjectStoreError("precondition-failed", `Cannot rename ${from} to ${to}: ${why}; ${next}`);
    }
    for (const { path, value } of files) {
      const row = decodeObjectValue(value);
      this.report(work, { bucket, key: from + path.slice(to.length) }, "deleted", row, "rename");
      this.report(work, { bucket, key: path }, "created", row, "rename");
    }
  }
}

function matches({ prefix, suffix, types }: BucketSubscriber, { key, type }: ObjectEvent): boolean {
  return key.startsWith(prefix) && key.endsWith(suffix) && types.includes(type);
}
