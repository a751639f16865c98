/** A backup's summary, as text and as JSON. */

import type { ContentSummary } from "../../backup/restore/chain-content.ts";
import type { StoppedSubscribers } from "../../backup/restored-subscribers.ts";
import { hint } from "../invocation.ts";
import { plural, showBytes } from "../show.ts";
import { printable } from "../text-width.ts";

export function summaryText({ revision, keys, changes, leases, bytes, keyspace, blobs }: ContentSummary): string {
  const contents = blobs === undefined || blobs.blobs === 0 ? "" : `, with ${showBytes(blobs.bytes)} of files`;
  const etcd = `${plural(keys, "key")}, ${plural(changes, "change")}, ${plural(leases, "lease")}`;
  if (keyspace === undefined || keyspace.keys === 0) return `revision ${revision} (${etcd}, ${showBytes(bytes)})`;
  return `revision ${revision} (${etcd}) and ${plural(keyspace.keys, "key")} of the keyspace${contents} (${showBytes(bytes)} in total)`;
}

export function summaryJson(summary: ContentSummary): Readonly<Record<string, unknown>> {
  const { revision, compactRevision, keys, changes, leases, bytes, digest, keyspace, blobs } = summary;
  return {
    revision,
    compactRevision: compactRevision < 0 ? undefined : compactRevision,
    keys,
    changes,
    leases,
    bytes,
    keyspace: keyspace === undefined ? undefined : { keys: keyspace.keys, bytes: keyspace.bytes },
    files: blobs === undefined ? undefined : { blobs: blobs.blobs, bytes: blobs.bytes },
    sha256: Buffer.from(digest).toString("hex"),
  };
}

/** What the operator has to do before events and changes are delivered again. */
export function subscriberNotes({ webhooks, slots }: StoppedSubscribers): readonly string[] {
  const list = (names: readonly string[]): string => printable(names.join(", "));
  const set = hint("events webhook set NAME URL");
  return [
    ...(webhooks.length === 0 ? [] : [`These webhooks are not called until you run ${set}: ${list(webhooks)}`]),
    ...(slots.length === 0
      ? []
      : [`These replication slots are invalid; create them again, and copy their tables again: ${list(slots)}`]),
  ];
}

/** Follows a printed start command. A backup or a data directory does not record these options. */
export const OTHER_OPTIONS_NOTE = "Add --zone, --master-key-file and other options if the old nodes had them";
