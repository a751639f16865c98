/** Subscriptions, replication slots and webhooks. Their names are in the body, because they contain slashes. */

import * as v from "valibot";
import { MANAGE_USERS } from "../access/access-rule.ts";
import type { SubscriptionStatus } from "../node/events/subscriptions.ts";
import type { EventSource, ResolvedSource, Subscribed } from "../saga/event-source.ts";
import {
  fields,
  flag,
  integer,
  list,
  matching,
  nullable,
  number,
  optional,
  record,
  text,
  textUpTo,
  typed,
  unchecked,
} from "./fields.ts";
import { route } from "./route.ts";

const subscription = record({
  ...{ name: text, user: text, source: text, events: list(text), target: text },
  ...{ state: unchecked<SubscriptionStatus["state"]>(), backlogBytes: number, failure: nullable(text) },
});
export type ListedSubscription = v.InferOutput<typeof subscription>;

const name = matching(/^[\w-]{1,63}$/, "must have 1 to 63 letters, digits, _ or -");
const isHttp = (url: string): boolean => /^https?:$/.test(URL.parse(url)?.protocol ?? "");

export const eventRoutes = {
  subscriptions: route("GET events/subscriptions", "handler", "list the subscriptions", {
    response: record({ subscriptions: list(subscription) }),
  }),
  /** Subscribes a saga. `source` is its option `on`. */
  subscribe: route("POST events/subscribe", "handler", "subscribe", {
    ...{ effect: "idempotent", actsLater: true },
    request: fields({
      namespace: text,
      saga: text,
      version: integer(1),
      source: unchecked<EventSource | ResolvedSource>(),
    }),
    response: typed<Subscribed>({ hasOverflowed: flag }),
  }),
  unsubscribe: route("POST events/unsubscribe", "handler", "remove the subscription", {
    request: fields({ name: textUpTo(400, "is too long") }),
  }),
  // event-access/webhooks. With the permission `users`, a user can obtain every other one.
  webhooks: route("GET events/webhooks", MANAGE_USERS, "list the webhooks", {
    response: record({ webhooks: list(record({ name: text, url: text, hasToken: flag })) }),
  }),
  /** Adds or replaces it. */
  setWebhook: route("POST events/set-webhook", MANAGE_USERS, "set the webhook", {
    request: fields({
      name,
      url: v.pipe(textUpTo(2_048, "is too long"), v.check(isHttp, "must be an http:// or https:// URL")),
      token: optional(matching(/^[!-~]{1,4096}$/, "must be printable ASCII without spaces")),
    }),
  }),
  removeWebhook: route("POST events/remove-webhook", MANAGE_USERS, "remove the webhook", { request: fields({ name }) }),
};
