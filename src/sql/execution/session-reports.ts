/** Describes a session of this node, with its locks, for the activity views. */
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { LockStatus } from "../../txn/transaction-service.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { tableOfStorage } from "../catalog/catalog-indexes.ts";
import type { KeyName, LockReport, SessionCounts, SessionReport } from "../contract/activity.ts";
import type { AdvisoryLock } from "../services/advisory-locks.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { CATALOG_STORAGE, PREFIX_BYTES, storageOfKey, viewLockId } from "../storage/row-keys.ts";
import { startWithoutPasswords } from "../syntax/statement-text.ts";
import { nameOfKey } from "./key-reports.ts";
import { QUERY_LENGTH_MAX } from "./session-activity.ts";
import type { SessionContext, SharedServices } from "./session-context.ts";
import { wallMsOf } from "./wall-micros.ts";

/** For the lock on a table's key (design/sql.md#table-locks). */
const tableModes: Readonly<Partial<Record<LockStrength, string>>> = {
  "access-share": "AccessShareLock",
  "row-share": "RowShareLock",
  "key-share": "RowExclusiveLock",
  "no-key-update": "ShareUpdateExclusiveLock",
  "table-share": "ShareLock",
  "share-row-exclusive": "ShareRowExclusiveLock",
  exclusive: "ExclusiveLock",
};

const tableLock = (relation: number | undefined, strength: LockStrength, isGranted: boolean): LockReport => ({
  type: "relation",
  relation,
  mode: tableModes[strength] ?? "AccessExclusiveLock",
  isGranted,
});

const advisoryLock = ({ key, isShared }: AdvisoryLock, isGranted: boolean): LockReport => ({
  type: "advisory",
  key,
  mode: isShared ? "ShareLock" : "ExclusiveLock",
  isGranted,
});

/** The table with this storage, the sequence (sequence/current-storage), or the view (catalog/view-lock). */
const tableOf = (database: number, catalog: Catalog | undefined, storage: number): number | undefined =>
  (catalog && tableOfStorage(catalog, storage))?.oid ??
  [...(catalog?.objects() ?? [])].find(
    (it) =>
      (it.kind === "sequence" && it.storage === storage) ||
      (it.kind === "view" && viewLockId(database, it.oid) === storage),
  )?.oid;

function awaitedLock(session: SessionContext, wait: LockStatus["waits"][number] | undefined): LockReport | undefined {
  const { awaited } = session.advisoryLocks;
  if (awaited !== undefined) return advisoryLock(awaited, false);
  if (wait === undefined) return undefined;
  const storage = storageOfKey(wait.key);
  const { oid } = session.database;
  if (wait.key.length === PREFIX_BYTES && storage !== CATALOG_STORAGE)
    return tableLock(tableOf(oid, session.services.store.newest(oid), storage), wait.strength, false);
  return { type: "transactionid", transaction: wait.holders[0] ?? "", mode: "ShareLock", isGranted: false };
}

/** The tables that the transaction has written, locked with LOCK TABLE, or altered. Reading takes no lock. */
function tableLocks({ services, database }: SessionContext, { state }: TransactionBlock): readonly LockReport[] {
  const committed = services.store.newest(database.oid);
  const draft = state.draft?.catalog;
  const changes = state.draft?.catalog.changesSince(state.draft.base) ?? [];
  const altered = changes.flatMap(([old]) => (old?.kind === "table" ? old : []));
  return [
    ...Array.from(state.lockedTables, (storage) =>
      tableLock(tableOf(database.oid, draft ?? committed, storage), "key-share", true),
    ),
    ...(state.explicitLocks ?? []).map(({ table, strength }) => tableLock(table, strength, true)),
    ...altered.map(({ oid }) => tableLock(oid, "update", true)),
  ];
}

function heldLocks(session: SessionContext, transaction: string | undefined): readonly LockReport[] {
  const { block, advisoryLocks } = session;
  const locks = Array.from(advisoryLocks.held, (lock) => advisoryLock(lock, true));
  if (transaction !== undefined)
    locks.push({ type: "transactionid", transaction, mode: "ExclusiveLock", isGranted: true });
  return block === undefined || block.transaction.hasEnded ? locks : [...locks, ...tableLocks(session, block)];
}

function awaitedName({ services }: SessionContext, lock: LockReport, key: Uint8Array | undefined): KeyName {
  if (lock.type === "advisory") return { object: `advisory lock ${lock.key}` };
  return (key && nameOfKey(services, key)) ?? { object: "a row" };
}

function stateOf({ block }: SessionContext, isRunning: boolean): SessionReport["state"] {
  if (isRunning) return "active";
  if (block === undefined) return "idle";
  return block.isFailed ? "idle in transaction (aborted)" : "idle in transaction";
}

export function sessionCounts(services: SharedServices): SessionCounts {
  const states = { active: 0, idle: 0, idle_in_transaction: 0 };
  const nowMs = services.clock.wallMs();
  let [oldestTransactionMs, opened] = [0, services.activity.formerSessions];
  for (const { activity, block } of services.sessions()) {
    states[activity.call().isRunning ? "active" : block === undefined ? "idle" : "idle_in_transaction"]++;
    if (block !== undefined) oldestTransactionMs = Math.max(oldestTransactionMs, nowMs - wallMsOf(block.startedAt));
  }
  for (const { sessions } of services.activity.databases.values()) opened += sessions;
  return { states, oldestTransactionMs, opened, slowStatements: services.activity.slowStatements };
}

export const hasReadOnlyToken = (permissions: SessionContext["permissions"], database: string): boolean =>
  permissions !== undefined &&
  !permissions.isWithinToken("write", database) &&
  !permissions.isWithinToken("ddl", database);

export function reportOf(session: SessionContext, withLocks: boolean): SessionReport {
  const { activity, block, database } = session;
  const { isRunning, other } = activity.call();
  const transaction = block?.transaction.holder?.lockStatus?.()?.id;
  const statuses = [...session.advisoryLocks.holders(), other?.holder].flatMap((it) => it?.lockStatus?.() ?? []);
  const holders: readonly string[] = statuses.map(({ id }) => id);
  // A session's transactions also wait for each other (`storage/session-waits.ts`).
  const waits = statuses
    .flatMap((status) => status.waits)
    .filter((it) => it.holders.some((id) => !holders.includes(id)));
  const awaited = awaitedLock(session, waits[0]);
  const queryAtMs = activity.queryAt === undefined ? undefined : wallMsOf(activity.queryAt);
  return {
    processId: session.processId,
    database: { oid: database.oid, name: database.name },
    user: session.roles.login,
    hasReadOnlyToken: hasReadOnlyToken(session.permissions, database.name),
    application: session.settings.get("application_name").slice(0, 63).toWellFormed(),
    client: activity.client,
    state: stateOf(session, isRunning),
    query: startWithoutPasswords(activity.query, QUERY_LENGTH_MAX).toWellFormed(),
    startedAtMs: activity.startedAtMs,
    transactionAtMs: block && wallMsOf(block.startedAt),
    queryAtMs,
    stateAtMs: Math.max((isRunning ? undefined : activity.idleAtMs) ?? 0, queryAtMs ?? activity.startedAtMs),
    reportedAtMs: session.services.clock.wallMs(),
    transaction,
    holders,
    blockers: waits.flatMap((wait) => wait.holders),
    awaited: awaited && awaitedName(session, awaited, waits[0]?.key),
    locks: [...(withLocks ? heldLocks(session, transaction) : []), ...(awaited === undefined ? [] : [awaited])],
  };
}
