/**
 * Creates, lists and removes subscriptions. Any node does so. The caller checks permissions.
 * Leaves  writing events to `fs/objects/object-events.ts` and to SQL, and their delivery to `event-dispatcher.ts`.
 *
 * subscription/from-now-on. Once `subscribe` or `setNotifications` has resolved, every change that commits is reported.
 * subscription/stable-log. Declaring a subscription again keeps its log, so a deployment loses no event. An older
 *     version of the saga does not revert what a newer one has declared.
 * subscription/no-retry. A change of notifications or of a webhook is not retried if its outcome is unknown. It may
 *     have committed, and the retry would undo a change that another caller has made since.
 */

import { AlthingError, hasCode } from "../../base/errors.ts";
import { isWithinShare } from "../../base/ledger.ts";
import { shellWord } from "../../base/shell-word.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { ChangeLogs, LogStatus } from "../../database/changes/change-logs.ts";
import type { Database } from "../../database/database.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { changeSubscribers, subscribersOf } from "../../fs/objects/object-events.ts";
import type { BucketSubscriber } from "../../fs/objects/subscribers.ts";
import {
  hasFlowControl,
  type ResolvedSource,
  type Subscribed,
  type SubscribeRequest,
} from "../../saga/event-source.ts";
import {
  bucketOf,
  type Notification,
  rowsBelow,
  type SagaSubscription,
  type StoredWebhook,
  SUBSCRIPTIONS,
  type Subscription,
  subscriptionKey,
  subscriptionRows,
  WEBHOOKS,
  type Webhook,
  type WebhookSubscription,
  webhookKey,
  webhookRows,
} from "./subscription-rows.ts";
import type { WebhookTokens } from "./webhook-tokens.ts";

/** Attaches logs to tables. Fails with AlthingError; `attach` with NOT_FOUND, ACCESS_DENIED or REQUEST_INVALID. */
export interface TableLogs {
  /** `column`: the table must have it. */
  attach(database: string, table: string, log: string, column?: string): Promise<void>;
  detach(database: string, log: string): Promise<void>;
}

export interface SubscriptionsOptions {
  readonly database: Database;
  readonly logs: ChangeLogs;
  readonly directory: Pick<Directory, "update">;
  /** With all permissions. */
  readonly tables: TableLogs;
  /** Default: all are active. */
  readonly features?: FeatureGates;
  /** Absent: tokens are stored as they are. */
  readonly tokens?: WebhookTokens;
  /** The size limit of a new subscription's backlog. Default: that of change logs. */
  readonly backlogBytesMax?: number | undefined;
}

export interface SubscriptionStatus {
  readonly subscription: Subscription;
  readonly state: "active" | "failing" | "overflowed";
  /** As of a few seconds ago. */
  readonly backlogBytes: number;
}

/** An entry of the directory. Its changes wake the dispatcher, which also looks for subscriptions once a minute. */
export const CHANGED_ENTRY = "events/changed";
/** Each has a long poll, and a change of a bucket writes an event for each of its subscribers. */
/** One user gets 1,000 of them. */
const SUBSCRIPTIONS_MAX = 1_125;
const OF_BUCKET_MAX = 100;
const WEBHOOKS_MAX = 1_000;

type Owner = Pick<SagaSubscription, "user" | "client">;
type Transaction = DatabaseTransaction<Subscription | undefined>;

export class Subscriptions {
  readonly #options: SubscriptionsOptions;
  readonly #db: Database<Subscription | undefined>;
  #hasSealed = false;

  constructor(options: SubscriptionsOptions) {
    this.#options = options;
    this.#db = options.database.withValues(subscriptionRows, "reserved");
  }

  all(): Promise<readonly Subscription[]> {
    return rowsBelow(this.#db, SUBSCRIPTIONS);
  }

  get(name: string): Promise<Subscription | undefined> {
    return this.#db.get(subscriptionKey(name));
  }

  async status(subscription: Subscription): Promise<SubscriptionStatus> {
    const log = await this.#options.logs.status(subscription.log);
    const state = log?.isInvalid === true ? "overflowed" : subscription.failure === undefined ? "active" : "failing";
    return { subscription, state, backlogBytes: log?.bytes ?? 0 };
  }

  /** Whether committed events are waiting for their delivery. */
  async hasBacklog({ log }: Subscription): Promise<boolean> {
    try {
      return (await this.#options.logs.read(log, { entriesMax: 1 })).entries.length > 0;
    } catch (error) {
      if (isEnded(error)) return false;
      throw error;
    }
  }

  /** The logs of the replication slots of all databases. Their owners are named DATABASE/SLOT. */
  async slots(): Promise<readonly LogStatus[]> {
    return await this.#options.logs.statuses("slot");
  }

  /** Idempotent. `tables` has the caller's permissions. Fails with NOT_FOUND, CONFLICT, and as `tables` does. */
  async subscribe(
    request: SubscribeRequest,
    owner: Owner = { user: "" },
    tables: TableLogs = this.#options.tables,
  ): Promise<Subscribed> {
    const { source } = request;
    if (hasFlowControl(source) && this.#options.features?.isActive("safe-defaults") === false) {
      const why = "on.queue, on.key and on.debounceMs need cluster version 3; finalize the upgrade first";
      throw new AlthingError("REQUEST_INVALID", `Cannot subscribe the saga ${request.saga}: ${why}`);
    }
    let row = await this.#change((tx) => this.#declare(tx, request, owner));
    if ("table" in source) {
      const { name, log } = row;
      await tables.attach(source.database, source.table, log, source.key?.column).catch(async (error: unknown) => {
        // Another caller may have succeeded meanwhile.
        const isFinal = error instanceof AlthingError && error.retry === "never";
        const isUnused = (now: Subscription): boolean => now.log === log && now.type === "saga" && !now.isAttached;
        if (isFinal) await this.#change((tx) => this.#dropIf(tx, name, isUnused));
        throw error;
      });
      row = await this.#change((tx) => this.#declare(tx, request, owner, log)).catch(async (error: unknown) => {
        if (hasCode(error, "CONFLICT")) await this.#options.tables.detach(source.database, log); // it was removed
        throw error;
      });
    }
    return { hasOverflowed: (await this.status(row)).state === "overflowed" };
  }

  /** subscription/stable-log. A table's declaration takes effect once the caller has `attached` its log. */
  async #declare(tx: Transaction, request: SubscribeRequest, { user, client }: Owner, attached?: string) {
    const { namespace, saga, version, source } = request;
    const name = `${namespace}/${saga}`;
    const found = await tx.get(subscriptionKey(name));
    const old = found?.type === "saga" ? found : undefined;
    const conflict = (why: string): AlthingError =>
      new AlthingError("CONFLICT", `Cannot subscribe the saga ${saga} to ${describe(source)}: ${why}`);
    if (old !== undefined && describe(old.source) !== describe(source)) {
      const command = `althing events delete ${shellWord(name)}`;
      const next = `nothing was changed; run \`${command}\`, or give the saga another name`;
      throw conflict(`it is subscribed to ${describe(old.source)}; ${next}`);
    }
    if (attached !== undefined && old?.log !== attached) throw conflict("it was removed meanwhile; try again");
    const isAttached = "bucket" in source || attached !== undefined;
    if (old !== undefined && (!isAttached || (old.isAttached && old.version > version))) return old;
    const log = old?.log ?? (await this.#newLog(tx, name, user));
    const row: SagaSubscription = { name, log, ...old, user, client, type: "saga", ...request, isAttached };
    if (JSON.stringify(row) === JSON.stringify(old)) return row;
    tx.put(subscriptionKey(name), row);
    if ("table" in source) return row;
    const { bucket, prefix, suffix, events: types } = source;
    await this.#setSubscribers(tx, bucket, (all) => [
      ...all.filter((other) => other.log !== log),
      { log, prefix, suffix, types, saga: name },
    ]);
    return row;
  }

  /** Discards the events that were not delivered yet. */
  async remove(subscription: Subscription): Promise<void> {
    const { name, log } = subscription;
    const detach = async (): Promise<void> => {
      if (subscription.type === "saga" && "table" in subscription.source)
        await this.#options.tables.detach(subscription.source.database, log);
    };
    await detach();
    await this.#change((tx) => this.#dropIf(tx, name, (now) => now.log === log));
    await detach(); // an engine that has opened meanwhile has attached the log again
  }

  /** Removes a notification whose bucket was deleted. The caller has delivered its events. */
  async removeOrphan({ name, log, bucket }: WebhookSubscription): Promise<void> {
    await this.#change(async (tx) => {
      if (!(await isInBucket(tx, bucket, log))) await this.#dropIf(tx, name, (now) => now.log === log);
    });
  }

  isOrphan({ bucket, log }: WebhookSubscription): Promise<boolean> {
    return this.#db.transaction(async (tx) => !(await isInBucket(tx, bucket, log)));
  }

  async setFailure({ name, log }: Subscription, failure: string | undefined): Promise<void> {
    await this.#db.transaction(async (tx) => {
      const now = await tx.get(subscriptionKey(name));
      if (now?.log === log && now.failure !== failure) tx.put(subscriptionKey(name), { ...now, failure });
    });
  }

  notifications(bucket: string): Promise<readonly Notification[]> {
    return this.#db.transaction(async (tx) => {
      const rows = await notificationsOf(tx, bucket);
      const subscribers = await subscribersOf(tx, bucket);
      return subscribers.flatMap(({ log }) => rows.find((row) => row.log === log)?.notification ?? []);
    });
  }

  /** Replaces all notifications of a bucket. One with the same id keeps its backlog, unless that has overflowed. */
  async setNotifications(
    bucket: string,
    notifications: readonly (Notification & Pick<BucketSubscriber, "types">)[],
    user: string,
    bucketId?: string,
  ): Promise<void> {
    const { logs } = this.#options;
    await this.#changeOnce(async (tx) => {
      if (bucketId !== undefined) await subscribersOf(tx, bucket, bucketId); // pinned-bucket/same-bucket
      const kept = new Map<string, WebhookSubscription>();
      for (const row of await notificationsOf(tx, bucket)) {
        // The events of a deleted bucket with this name must not go to another webhook.
        const isCurrent = await isInBucket(tx, bucket, row.log);
        const isWanted = notifications.some(
          ({ id, webhook }) => id === row.notification.id && (isCurrent || webhook === row.notification.webhook),
        );
        if (isWanted && (await logs.status(row.log))?.isInvalid === false) kept.set(row.name, row);
        else await this.#dropIf(tx, row.name, () => true);
      }
      const subscribers: BucketSubscriber[] = [];
      for (const { types, ...notification } of notifications) {
        const { id, webhook, prefix, suffix } = notification;
        if ((await tx.withValues(webhookRows).get(webhookKey(webhook))) === undefined) {
          const next = `an administrator can run \`althing events webhook set ${webhook} URL\``;
          const why = `there is no webhook ${webhook}; nothing was changed; ${next}`;
          throw new AlthingError("REQUEST_INVALID", `Cannot set the notifications of ${bucket}: ${why}`);
        }
        const name = `s3:${bucket}/${id}`;
        const log = kept.get(name)?.log ?? (await this.#newLog(tx, name, user));
        tx.put(subscriptionKey(name), { ...kept.get(name), type: "webhook", name, log, user, bucket, notification });
        subscribers.push({ log, prefix, suffix, types });
      }
      await this.#setSubscribers(tx, bucket, (all) => [
        ...all.filter(({ saga }) => saga !== undefined),
        ...subscribers,
      ]);
    });
  }

  webhooks(): Promise<readonly StoredWebhook[]> {
    return rowsBelow(this.#db.withValues(webhookRows), WEBHOOKS);
  }

  /** With its token. Fails as `WebhookTokens.open`. */
  async webhook(name: string): Promise<Webhook | undefined> {
    const stored = await this.#storedWebhook(name);
    return stored && (this.#options.tokens?.open(stored) ?? stored);
  }

  #storedWebhook(name: string): Promise<StoredWebhook | undefined> {
    return this.#db.withValues(webhookRows).get(webhookKey(name));
  }

  /** Encrypts the tokens that were set before the cluster could do so. */
  async sealTokens(): Promise<void> {
    const { tokens } = this.#options;
    if (this.#hasSealed || tokens?.canSeal !== true) return;
    await this.#db.withValues(webhookRows).transaction(async (tx) => {
      for (const webhook of await rowsBelow<StoredWebhook>(tx, WEBHOOKS))
        if (webhook.token !== undefined) tx.put(webhookKey(webhook.name), tokens.seal(webhook));
    });
    this.#hasSealed = true;
  }

  /** Events that are waiting go to the new URL. */
  async setWebhook(webhook: Webhook): Promise<void> {
    await this.#changeOnce(async (open) => {
      const tx = open.withValues(webhookRows);
      const others = (await rowsBelow<Webhook>(tx, WEBHOOKS)).filter(({ name }) => name !== webhook.name);
      if (others.length >= WEBHOOKS_MAX) throw tooMany(`add the webhook ${webhook.name}`, "the cluster", WEBHOOKS_MAX);
      tx.put(webhookKey(webhook.name), this.#options.tokens?.seal(webhook) ?? webhook);
    });
  }

  /** Fails with NOT_FOUND, and with CONFLICT while a notification names it. */
  async removeWebhook(name: string): Promise<void> {
    const action = `Cannot remove the webhook ${name}`;
    if ((await this.#storedWebhook(name)) === undefined)
      throw new AlthingError("NOT_FOUND", `${action}: it does not exist`);
    await this.#changeOnce(async (tx) => {
      const all = await rowsBelow<Subscription>(tx, SUBSCRIPTIONS);
      const user = all.find((row) => row.type === "webhook" && row.notification.webhook === name)?.name;
      if (user !== undefined)
        throw new AlthingError(
          "CONFLICT",
          `${action}: it is in use; run \`althing events delete ${shellWord(user)}\` first`,
        );
      tx.delete(webhookKey(name));
    });
  }

  async #newLog(tx: Transaction, name: string, user: string): Promise<string> {
    const all = await rowsBelow<Subscription>(tx, SUBSCRIPTIONS);
    const own = all.filter((row) => row.user === user).length;
    if (!isWithinShare(own + 1, all.length + 1, SUBSCRIPTIONS_MAX))
      throw tooMany(`create the subscription ${name}`, `this user, of the cluster's ${SUBSCRIPTIONS_MAX},`, own);
    return this.#options.logs.create(tx, { kind: "subscription", name }, this.#options.backlogBytesMax);
  }

  async #dropIf(tx: Transaction, name: string, isMeant: (now: Subscription) => boolean): Promise<void> {
    const row = await tx.get(subscriptionKey(name));
    if (row === undefined || !isMeant(row)) return;
    tx.delete(subscriptionKey(name));
    this.#options.logs.drop(tx, row.log);
    const bucket = bucketOf(row);
    if (bucket !== undefined && (await isInBucket(tx, bucket, row.log)))
      await changeSubscribers(tx, bucket, (all) => all.filter(({ log }) => log !== row.log));
  }

  #setSubscribers(...[tx, bucket, change]: Parameters<typeof changeSubscribers>): Promise<void> {
    return changeSubscribers(tx, bucket, (old) => {
      const all = change(old);
      if (all.length > OF_BUCKET_MAX) throw tooMany(`subscribe to ${bucket}`, "a bucket", OF_BUCKET_MAX);
      return all;
    });
  }

  #change<R>(work: (tx: Transaction) => Promise<R>): Promise<R> {
    return retryIdempotent(() => this.#changeOnce(work));
  }

  /** subscription/no-retry */
  async #changeOnce<R>(work: (tx: Transaction) => Promise<R>): Promise<R> {
    const result = await this.#db.transaction(work).catch(async (error: unknown) => {
      if (hasCode(error, "OUTCOME_UNKNOWN")) await this.#announceChange();
      throw error;
    });
    await this.#announceChange();
    return result;
  }

  async #announceChange(): Promise<void> {
    const changes = [{ name: CHANGED_ENTRY, bytes: Uint8Array.of(1) }];
    await this.#options.directory.update({ expect: [], changes }).catch((error: unknown) => {
      if (!(error instanceof AlthingError)) throw error; // the entry is only a hint
    });
  }
}

/** The log was dropped, or has exceeded its limit. */
export const isEnded = (error: unknown): boolean => hasCode(error, "NOT_FOUND") || hasCode(error, "QUOTA_EXCEEDED");

const describe = (source: ResolvedSource): string =>
  "table" in source ? `the table ${source.table} of the database ${source.database}` : `the bucket ${source.bucket}`;

async function notificationsOf(tx: Transaction, bucket: string): Promise<readonly WebhookSubscription[]> {
  const rows: WebhookSubscription[] = [];
  // "0" follows "/"
  for await (const [, row] of tx.scan({ from: subscriptionKey(`s3:${bucket}/`), to: subscriptionKey(`s3:${bucket}0`) }))
    if (row?.type === "webhook") rows.push(row);
  return rows;
}

async function isInBucket(tx: Transaction, bucket: string, log: string): Promise<boolean> {
  try {
    return (await subscribersOf(tx, bucket)).some((subscriber) => subscriber.log === log);
  } catch (error) {
    if (hasCode(error, "NOT_FOUND")) return false;
    throw error;
  }
}

const tooMany = (action: string, owner: string, limit: number): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${owner} can have ${limit}; nothing was changed; remove one`);
