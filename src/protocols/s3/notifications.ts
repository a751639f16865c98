/**
 * The notification configuration of a bucket. A destination is the ARN of a webhook that an administrator has
 * registered, such as `arn:althing:sqs::audit:webhook`. So a bucket's manager cannot choose the URLs that nodes call.
 * Source  "PutBucketNotificationConfiguration" of the Amazon S3 API reference; the form of the ARN is MinIO's.
 */
import { hash } from "node:crypto";
import type { ObjectEventType } from "../../fs/objects/subscribers.ts";
import type { Notification } from "../../node/events/subscription-rows.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import {
  childOf,
  childrenOf,
  onlyChildren,
  readXml,
  requiredText,
  textOf,
  type XmlElement,
} from "../../wire/aws/xml-reader.ts";
import { element, field, xmlDocument } from "../../wire/aws/xml-writer.ts";
import { receiveText } from "./body.ts";
import { eventNames } from "./event-messages.ts";
import { nameOf, type S3Context, type S3Request, type S3Response, xmlResponse } from "./s3-request.ts";

const destinations: Readonly<Record<string, string>> = {
  QueueConfiguration: "Queue",
  TopicConfiguration: "Topic",
  CloudFunctionConfiguration: "CloudFunction",
};
const ARN = /^arn:(?:althing|minio):(?:sqs|sns|lambda):[\w-]{0,32}:([\w-]{1,63}):webhook$/;
const NOTIFICATIONS_MAX = 100;
const XML_BYTES_MAX = 64 * 1024;

function serviceOf({ subscriptions }: S3Context): NonNullable<S3Context["subscriptions"]> {
  if (subscriptions === undefined) throw new S3Error("NotImplemented", "This server has no notifications");
  return subscriptions;
}

export async function getBucketNotification(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const all = await serviceOf(context).notifications(bucket);
  return xmlResponse(xmlDocument("NotificationConfiguration", all.map(xmlOf)));
}

export async function putBucketNotification(context: S3Context, request: S3Request): Promise<S3Response> {
  const root = await readXml(await receiveText(context.kernels, request, XML_BYTES_MAX), "NotificationConfiguration");
  if (childOf(root, "EventBridgeConfiguration") !== undefined)
    throw new S3Error("NotImplemented", "EventBridge is not supported: notifications go to webhooks");
  onlyChildren(root, Object.keys(destinations));
  if (root.children.length > NOTIFICATIONS_MAX)
    throw new S3Error("InvalidArgument", `A bucket has at most ${NOTIFICATIONS_MAX} notifications`);
  const taken = new Set(root.children.map((child) => textOf(child, "Id")));
  // A backlog belongs to an id. With ids by position, removing a notification would pass its events to the next one.
  const newId = (seed: string): string => {
    const id = hash("sha256", seed).slice(0, 16);
    return taken.has(id) ? newId(id) : id;
  };
  const all = root.children.map((child) => {
    const notification = notificationOf(child);
    const { webhook, prefix, suffix } = notification;
    const id = notification.id === "" ? newId(JSON.stringify([webhook, prefix, suffix])) : notification.id;
    taken.add(id);
    return { ...notification, id };
  });
  if (new Set(all.map(({ id }) => id)).size < all.length) throw new S3Error("InvalidArgument", "Ids must be unique");
  const typed = all.map((notification) => ({ ...notification, types: typesOf(notification) }));
  await serviceOf(context).setNotifications(request.bucket, typed, nameOf(request.caller));
  return { status: 200 };
}

/** The id is empty if there is none. */
function notificationOf(xml: XmlElement): Notification {
  const id = textOf(xml, "Id") ?? "";
  const destination = destinations[xml.name] ?? "";
  onlyChildren(xml, ["Id", destination, "Event", "Filter"]);
  if (!/^\P{C}{0,255}$/u.test(id)) throw new S3Error("InvalidArgument", "An Id has 1 to 255 printable characters");
  const arn = requiredText(xml, destination);
  const webhook = ARN.exec(arn)?.[1];
  if (webhook === undefined) {
    const next = "an administrator registers it with `althing events webhook set NAME URL`";
    throw new S3Error("InvalidArgument", `A destination must be arn:althing:sqs::NAME:webhook; ${next}`);
  }
  const events = [...new Set(childrenOf(xml, "Event").map(({ text }) => text.trim()))];
  const unknown = events.find((name) => !eventNames.includes(name));
  if (events.length === 0 || unknown !== undefined) {
    const what =
      unknown === undefined ? "A notification needs an Event" : `The event ${unknown.slice(0, 64)} is not supported`;
    throw new S3Error("InvalidArgument", `${what}; use ${eventNames.join(", ")}`);
  }
  return { id, element: xml.name, arn, webhook, events, ...filterOf(xml) };
}

function filterOf(xml: XmlElement): Pick<Notification, "prefix" | "suffix"> {
  const filter = childOf(xml, "Filter");
  const key = childOf(filter, "S3Key");
  onlyChildren(filter, ["S3Key"]);
  onlyChildren(key, ["FilterRule"]);
  const rules = new Map<string, string>();
  for (const rule of key?.children ?? []) {
    const [name, value] = [requiredText(rule, "Name").toLowerCase(), childOf(rule, "Value")?.text ?? ""];
    if ((name !== "prefix" && name !== "suffix") || rules.has(name) || value.length > 1_024)
      throw new S3Error("InvalidArgument", "A filter has at most one prefix and one suffix, of up to 1024 characters");
    rules.set(name, value);
  }
  return { prefix: rules.get("prefix") ?? "", suffix: rules.get("suffix") ?? "" };
}

/** The events that the bucket has to write. `eventMessage` selects among them. */
function typesOf({ events }: Notification): readonly ObjectEventType[] {
  const isCreation = (name: string): boolean => name.startsWith("s3:ObjectCreated:");
  return [
    ...(events.some(isCreation) ? (["created", "modified"] as const) : []),
    ...(events.every(isCreation) ? [] : (["deleted", "version-deleted"] as const)),
  ];
}

function xmlOf({ id, element: name, arn, events, prefix, suffix }: Notification): ReturnType<typeof element> {
  const rules = Object.entries({ prefix, suffix })
    .filter(([, value]) => value !== "")
    .map(([rule, value]) => element("FilterRule", field("Name", rule), field("Value", value)));
  return element(
    name,
    field("Id", id),
    field(destinations[name] ?? "Queue", arn),
    events.map((event) => field("Event", event)),
    rules.length === 0 ? [] : [element("Filter", element("S3Key", rules))],
  );
}
