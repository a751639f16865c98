/**
 * Subscriptions, replication slots and webhooks in the JSON API.
 * Leaves  the permissions for subscribing to `services/subscription-access.ts`.
 *
 * event-access/webhooks. Only an administrator chooses, or sees, a URL that nodes call.
 */

import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import { isUser } from "../../access/principal.ts";
import type { eventRoutes } from "../../api/events.ts";
import { type ListedSubscription } from "../../api/events.ts";
import { hasCode } from "../../base/errors.ts";
import type { LogStatus } from "../../database/changes/change-logs.ts";
import { bucketOf, type Subscription, unknownSubscription } from "../../node/events/subscription-rows.ts";
import type { SubscriptionStatus, Subscriptions } from "../../node/events/subscriptions.ts";
import { dropSlot, tableLogs } from "../../node/events/table-logs.ts";
import { type EventSource, resolvedSource, type Subscribed } from "../../saga/event-source.ts";
import { checkNamespace } from "../../saga/namespace.ts";
import { checkName } from "../../saga/saga.ts";
import { allowsNamespace } from "../../services/saga-access.ts";
import { checkSubscriber, checkSuccessor, sqlClientOf } from "../../services/subscription-access.ts";
import type { SqlServer } from "../../sql/contract/sql-session.ts";
import type { HttpAccess } from "../http/http-access.ts";
import type { FileGuard } from "./file-guard.ts";
import type { ApiCall, CallOf, Handlers } from "./route.ts";

export interface EventRoutesOptions {
  readonly subscriptions: Subscriptions;
  readonly sql: SqlServer;
  readonly guard: FileGuard;
  readonly access: HttpAccess["access"];
}

/** The name of a replication slot among the subscriptions. A namespace has no colon, and a slot's name no slash. */
const SLOT_NAME = /^slot:(.+)\/([^/]+)$/s;

export function eventHandlers(options: EventRoutesOptions): Handlers<typeof eventRoutes> {
  const { subscriptions, access } = options;
  const record = ({ principal }: ApiCall, action: string, target: string): void =>
    access.record(principal, { category: "admin", action, target, outcome: "success" });
  return {
    subscribe: (call) => subscribe(options, call),
    subscriptions: async (call) => ({ subscriptions: await list(options, call) }),
    unsubscribe: async (call) => {
      await remove(options, call, call.input.name);
      record(call, "subscription.remove", call.input.name);
    },
    webhooks: async () => {
      const all = await subscriptions.webhooks();
      const webhooks = all.map(({ name, url, token, sealedToken }) => ({
        name,
        url,
        hasToken: (token ?? sealedToken) !== undefined,
      }));
      return { webhooks };
    },
    setWebhook: async (call) => {
      await subscriptions.setWebhook(call.input);
      record(call, "webhook.set", call.input.name);
    },
    removeWebhook: async (call) => {
      await subscriptions.removeWebhook(call.input.name);
      record(call, "webhook.remove", call.input.name);
    },
  };
}

/** event-access/subscribe */
async function subscribe(
  { subscriptions, access, guard, sql }: EventRoutesOptions,
  call: CallOf<typeof eventRoutes.subscribe>,
): Promise<Subscribed> {
  const { principal, input: request } = call;
  const { namespace, saga } = request;
  checkNamespace(namespace);
  checkName("subscribe", saga, "the name of its saga");
  const source = resolvedSource(`subscribe the saga ${saga}`, request.source as EventSource); // which validates it
  const client = guard.clientOf(call.request);
  const parts = { access, objects: guard.objects, sql };
  await checkSubscriber(parts, principal, client, { ...request, source });
  const old = await subscriptions.get(`${namespace}/${saga}`);
  if (old?.type === "saga") await checkSuccessor(parts, principal, client, old, () => subscriptions.hasBacklog(old));
  const owner = isUser(principal) ? { user: access.labelOf(principal.user), client } : undefined;
  return await subscriptions.subscribe({ ...request, source }, owner, tableLogs(sql, sqlClientOf(access, principal)));
}

/** Whether the caller has the permission on the subscription's namespace, or manages its bucket. */
async function isOwn(
  { access, guard }: EventRoutesOptions,
  { principal, request }: ApiCall,
  subscription: Subscription,
  action: "read" | "work",
): Promise<boolean> {
  if (subscription.type === "saga" && allowsNamespace(access, principal, action, subscription.namespace)) return true;
  const bucket = bucketOf(subscription);
  if (bucket === undefined) return false;
  const needed = action === "read" ? "s3:GetBucketNotification" : "s3:PutBucketNotification";
  return await guard.allows(request, principal, [[needed, bucket]]).catch((error: unknown) => {
    if (hasCode(error, "NOT_FOUND")) return false;
    throw error;
  });
}

/** Omits the subscriptions that the caller may not see. */
async function list(options: EventRoutesOptions, call: ApiCall): Promise<readonly ListedSubscription[]> {
  const { subscriptions, access } = options;
  const seesAll = access.allow(call.principal, ...MONITOR);
  const visible: ListedSubscription[] = [];
  for (const subscription of await subscriptions.all()) {
    if (seesAll || (await isOwn(options, call, subscription, "read")))
      visible.push(jsonOf(await subscriptions.status(subscription)));
  }
  if (seesAll) visible.push(...(await subscriptions.slots()).map(jsonOfSlot));
  return visible;
}

async function remove(options: EventRoutesOptions, call: ApiCall, name: string): Promise<void> {
  const { subscriptions, access } = options;
  const { principal } = call;
  const [, database, slot] = SLOT_NAME.exec(name) ?? [];
  if (database !== undefined && slot !== undefined) {
    await dropSlot(options.sql, sqlClientOf(access, principal), database, slot); // feed/replication-role
    return;
  }
  const found = await subscriptions.get(name);
  const isAllowed =
    access.allow(principal, ...OPERATE) ||
    (found === undefined
      ? allowsNamespace(access, principal, "work", name.split("/")[0] ?? "")
      : await isOwn(options, call, found, "work"));
  const missing = "the caller needs work on its namespace, manage on its bucket, or operate on the cluster";
  if (!isAllowed) throw access.denial(principal, `remove the subscription ${name}`, missing);
  if (found === undefined) throw unknownSubscription(name);
  await subscriptions.remove(found);
}

function jsonOf({ subscription, state, backlogBytes }: SubscriptionStatus): ListedSubscription {
  const { name, user, failure = null } = subscription;
  const common = { name, user, state, backlogBytes, failure };
  if (subscription.type === "webhook") {
    const { webhook, prefix, suffix, events } = subscription.notification;
    return { ...common, source: filesOf(subscription.bucket, prefix, suffix), events, target: `webhook ${webhook}` };
  }
  const { source: of, saga } = subscription;
  const source = "table" in of ? `table ${of.table} in ${of.database}` : filesOf(of.bucket, of.prefix, of.suffix);
  return { ...common, source, events: of.events, target: `saga ${saga}` };
}

function jsonOfSlot({ owner, bytes, isInvalid }: LogStatus): ListedSubscription {
  const name = `slot:${owner.name}`;
  const [, database, slot] = SLOT_NAME.exec(name) ?? [];
  return {
    ...{ name, user: "", source: `publications in ${database}`, events: [], target: `replication slot ${slot}` },
    ...{ state: isInvalid ? "overflowed" : "active", backlogBytes: bytes, failure: null },
  };
}

const filesOf = (bucket: string, prefix: string, suffix: string): string => `files ${bucket}/${prefix}*${suffix}`;
