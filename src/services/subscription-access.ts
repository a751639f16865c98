/**
 * The permissions of a saga's subscription.
 * Leaves  the privileges on a table to SQL (`sql/feed/subscribers.ts`).
 *
 * event-access/subscribe. A subscription copies data into the runs of a namespace. So it needs `work` there, and the
 *     permissions to read what it reports.
 * event-access/current-owner. Events are delivered only while the user who has last declared the subscription has these
 *     permissions. The user's credentials do not matter, so replacing a token interrupts nothing.
 * event-access/withheld-backlog. A new declaration keeps the backlog, so it also needs the permissions for the old
 *     source. The events of a dropped table need `ddl`, because its privileges are no longer known.
 */
import type { Authorizer } from "../access/authorizer.ts";
import { nameInLabel } from "../access/former-users.ts";
import { GUEST, isUser, type Principal } from "../access/principal.ts";
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { shellWord } from "../base/shell-word.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import type { SagaSubscription } from "../node/events/subscription-rows.ts";
import { authorizeTableLog, type TableClient } from "../node/events/table-logs.ts";
import type { SubscribeRequest } from "../saga/event-source.ts";
import type { SqlServer } from "../sql/contract/sql-session.ts";
import type { WrittenTable } from "../sql/contract/table-changes.ts";
import type { HttpClient } from "../wire/trusted-proxies.ts";
import { fileDenial } from "./files/file-denial.ts";
import { SessionPermissions } from "./sql-permissions.ts";

export interface SubscriptionAccess {
  readonly access: Authorizer;
  readonly objects: Pick<ObjectStore, "bucket" | "get">;
  readonly sql: Pick<SqlServer, "open">;
}

export const sqlClientOf = (access: Authorizer, principal: Principal): TableClient => ({
  user: isUser(principal) ? principal.user : "althing",
  permissionsOf: (database) => new SessionPermissions(access, principal, database),
});

/** event-access/subscribe, except for the table. `client`: for the conditions of a bucket's policy. */
export async function checkSubscriber(
  { access, objects }: SubscriptionAccess,
  principal: Principal,
  client: HttpClient,
  { namespace, saga, source }: SubscribeRequest,
): Promise<void> {
  const sagas = { type: "saga", name: `${namespace}/*` } as const;
  await access.whenCurrent(principal, access.allow(principal, "work", sagas));
  access.require(principal, "work", sagas, `subscribe the saga ${saga}`);
  if (!("bucket" in source)) return;
  const path = `${source.bucket}/${source.prefix}`;
  const deny = await fileDenial(access, objects, principal, () => ({ ...client, headers: {} }), [
    ["s3:ListBucket", path],
    ["s3:GetObject", path, { isPrefix: true }],
  ]);
  if (deny !== undefined) throw deny();
}

interface Backlog {
  /** The tables of the entries that are about to be delivered. */
  readonly written: readonly WrittenTable[];
  /** Called once the table is known to be dropped, so no further event can commit. */
  hasEvents(): boolean | Promise<boolean>;
}

/** event-access/withheld-backlog. Fails with ACCESS_DENIED, and with the errors of reads. */
async function checkBacklog(
  parts: SubscriptionAccess,
  principal: Principal,
  client: HttpClient,
  subscription: SagaSubscription,
  backlog: Backlog,
): Promise<void> {
  const { access, sql } = parts;
  const { source, log } = subscription;
  await checkSubscriber(parts, principal, client, subscription);
  if (!("table" in source)) return;
  const hasTable = await authorizeTableLog(sql, sqlClientOf(access, principal), source.database, log, backlog.written);
  if (!hasTable && (await backlog.hasEvents()))
    access.require(principal, "ddl", { type: "database", name: source.database }, "read the events of a dropped table");
}

/** event-access/withheld-backlog. `old`: the subscription that the principal declares again. */
export async function checkSuccessor(
  parts: SubscriptionAccess,
  principal: Principal,
  client: HttpClient,
  old: SagaSubscription,
  hasEvents: Backlog["hasEvents"],
): Promise<void> {
  if (parts.access.isAdministrator(principal) || !old.isAttached) return;
  await checkBacklog(parts, principal, client, old, { written: [], hasEvents }).catch((error: unknown) => {
    if (!hasCode(error, "ACCESS_DENIED")) throw error;
    const why = `the caller may not read its earlier events (${messageOf(error)})`;
    const next = `nothing was changed; \`althing events delete ${shellWord(old.name)}\` discards them`;
    throw new AlthingError("ACCESS_DENIED", `Cannot subscribe the saga ${old.saga}: ${why}; ${next}`, { cause: error });
  });
}

/** event-access/current-owner. Fails with ACCESS_DENIED, and with the errors of reads. */
export async function checkOwner(
  parts: SubscriptionAccess,
  subscription: SagaSubscription,
  written: readonly WrittenTable[],
): Promise<void> {
  const { access } = parts;
  const { user, client = { address: "", isSecure: false } } = subscription;
  if (user === "") return;
  const name = nameInLabel(user);
  const owner = access.labelOf(name) === user ? access.principalOf(name) : GUEST; // users/name-confers-nothing
  if (access.isAdministrator(owner)) return;
  const denial = (why: string, cause?: unknown): AlthingError => {
    const next = "they are retained; restore the permissions, or open the engine as another user";
    return new AlthingError("ACCESS_DENIED", `Cannot deliver the events: the user ${user} ${why}; ${next}`, { cause });
  };
  if (!isUser(owner)) throw denial("was deleted");
  try {
    await checkBacklog(parts, owner, client, subscription, { written, hasEvents: () => written.length > 0 });
  } catch (error) {
    throw hasCode(error, "ACCESS_DENIED") ? denial(`has lost a permission (${messageOf(error)})`, error) : error;
  }
}
