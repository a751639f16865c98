/**
 * The rows of subscriptions and webhooks. Only nodes and administrators can access them.
 *
 *     ["althing events", "subscription", name]     NAMESPACE/SAGA, or s3:BUCKET/ID for a bucket's notification
 *     ["althing events", "webhook", name]          a URL that notifications may name
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Reader } from "../../database/database-transaction.ts";
import { jsonFields, type ValueCodec } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { ResolvedSource } from "../../saga/event-source.ts";

interface Common {
  readonly name: string;
  /** Its change log. A subscription that is removed and created again has another one. */
  readonly log: string;
  /** Who has last declared it. Empty: an embedded node's application, the administrator's token, or a guest. */
  readonly user: string;
  /** Why its events are not delivered at the moment. */
  readonly failure?: string | undefined;
}

export interface SagaSubscription extends Common {
  readonly type: "saga";
  readonly namespace: string;
  readonly saga: string;
  /** The version of the saga that has declared `source`. */
  readonly version: number;
  readonly source: ResolvedSource;
  /** The connection from which `user` has declared it, for the conditions of a bucket's policy. */
  readonly client?: { readonly address: string; readonly isSecure: boolean } | undefined;
  /** False while a table's subscription is being created. */
  readonly isAttached: boolean;
}

/** One entry of a bucket's notification configuration. */
export interface Notification {
  readonly id: string;
  /** The XML element and the ARN, as the client wrote them. */
  readonly element: string;
  readonly arn: string;
  readonly webhook: string;
  /** Such as `s3:ObjectCreated:*`. */
  readonly events: readonly string[];
  readonly prefix: string;
  readonly suffix: string;
}

export interface WebhookSubscription extends Common {
  readonly type: "webhook";
  readonly bucket: string;
  readonly notification: Notification;
}

export type Subscription = SagaSubscription | WebhookSubscription;

export interface Webhook {
  readonly name: string;
  readonly url: string;
  /** Sent as `Authorization: Bearer TOKEN`. */
  readonly token?: string | undefined;
}

/** `token` is set only if it could not be encrypted (`webhook-tokens.ts`). */
export interface StoredWebhook extends Webhook {
  readonly sealedToken?: string | undefined;
}

const SPACE = "althing events";
export const SUBSCRIPTIONS: Tuple = [SPACE, "subscription"];
export const WEBHOOKS: Tuple = [SPACE, "webhook"];

export const subscriptionKey = (name: string): Tuple => [...SUBSCRIPTIONS, name];
export const webhookKey = (name: string): Tuple => [...WEBHOOKS, name];

const isObject = (value: unknown): boolean => typeof value === "object" && value !== null;

/** An administrator can write these rows. One that lacks its essential fields is read as undefined. */
function checked<T>(isValid: (fields: Readonly<Record<string, unknown>>) => boolean): ValueCodec<T | undefined> {
  return {
    encode: (row) => utf8(JSON.stringify(row)),
    decode: (bytes) => {
      const fields = jsonFields(bytes);
      return isValid(fields) ? (fields as T) : undefined; // written by `encode`
    },
  };
}

export const subscriptionRows: ValueCodec<Subscription | undefined> = checked(
  ({ name, log, type, source, notification }) =>
    typeof name === "string" && typeof log === "string" && isObject(type === "saga" ? source : notification),
);
export const webhookRows: ValueCodec<StoredWebhook | undefined> = checked(
  ({ name, url }) => typeof name === "string" && typeof url === "string",
);

export async function rowsBelow<T>(reader: Reader<T | undefined>, prefix: Tuple): Promise<readonly T[]> {
  const rows: T[] = [];
  for await (const [, row] of reader.scan({ prefix })) if (row !== undefined) rows.push(row);
  return rows;
}

export const bucketOf = (subscription: Subscription): string | undefined =>
  subscription.type === "webhook"
    ? subscription.bucket
    : "bucket" in subscription.source
      ? subscription.source.bucket
      : undefined;

export const unknownSubscription = (name: string): AlthingError =>
  new AlthingError("NOT_FOUND", `Cannot find the subscription ${name}; \`althing events list\` shows all of them`);
