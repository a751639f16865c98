/**
 * The names and the JSON of S3's event notifications. The envelope around `Records` is that of MinIO's webhooks.
 * Source  "Event notification types and destinations" and "Event message structure" of the Amazon S3 User Guide.
 */
import { utf8 } from "../../base/bytes.ts";
import type { LogPosition } from "../../database/changes/log-rows.ts";
import type { ObjectEvent } from "../../fs/objects/object-events.ts";
import type { WebhookSubscription } from "../../node/events/subscription-rows.ts";

export const eventNames: readonly string[] = [
  ...["*", "Put", "Copy", "CompleteMultipartUpload"].map((name) => `s3:ObjectCreated:${name}`),
  ...["*", "Delete", "DeleteMarkerCreated"].flatMap((name) => [
    `s3:ObjectRemoved:${name}`,
    `s3:LifecycleExpiration:${name}`,
  ]),
];

/** Undefined for a write to an open file, which is reported when the file is closed. */
function nameOf({ type, cause, isDeleteMarker }: ObjectEvent): string | undefined {
  if (type === "deleted" || type === "version-deleted") {
    const family = cause === "lifecycle" ? "LifecycleExpiration" : "ObjectRemoved";
    return `${family}:${type === "deleted" && isDeleteMarker ? "DeleteMarkerCreated" : "Delete"}`;
  }
  if (cause === "write" && type === "modified") return undefined;
  if (cause === "multipart") return "ObjectCreated:CompleteMultipartUpload";
  return `ObjectCreated:${["copy", "rename", "link", "restore"].includes(cause) ? "Copy" : "Put"}`;
}

/** Undefined: the notification does not include the event. */
export function eventMessage(
  { bucket, notification }: WebhookSubscription,
  event: ObjectEvent,
  { at, id }: LogPosition,
): string | undefined {
  const eventName = nameOf(event);
  const names = [`s3:${eventName}`, `s3:${eventName?.split(":")[0]}:*`];
  if (eventName === undefined || !names.some((name) => notification.events.includes(name))) return undefined;
  const { key, size, etag, contentType, versionId } = event;
  const object = {
    key: encodeURIComponent(key).replaceAll("%20", "+").replaceAll("%2F", "/"),
    ...(eventName.startsWith("ObjectCreated") && { size, eTag: etag, contentType }),
    ...(versionId !== undefined && { versionId }),
    sequencer: (at.toString(16).padStart(16, "0") + utf8(id).toHex()).toUpperCase(),
  };
  const record = {
    ...{ eventVersion: "2.1", eventSource: "aws:s3", awsRegion: "us-east-1" },
    ...{ eventTime: new Date(at / 1_000).toISOString(), eventName },
    // Events do not record their request. Parsers require these fields.
    userIdentity: { principalId: "" },
    requestParameters: { sourceIPAddress: "" },
    responseElements: { "x-amz-request-id": "", "x-amz-id-2": "" },
    s3: {
      ...{ s3SchemaVersion: "1.0", configurationId: notification.id },
      bucket: { name: bucket, ownerIdentity: { principalId: "" }, arn: `arn:aws:s3:::${bucket}` },
      object,
    },
  };
  return JSON.stringify({ EventName: `s3:${eventName}`, Key: `${bucket}/${key}`, Records: [record] });
}
