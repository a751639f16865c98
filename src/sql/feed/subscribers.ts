/**
 * Adds subscribers to the catalog and removes them. Each change is a transaction of its own, which a rollback of the
 * session's transaction does not undo.
 *
 * feed/row-security. A feed applies no policies, so a role that is subject to those of a table gets none of its
 *     changes.
 * feed/written-under-policies. A change that was written under row security needs BYPASSRLS, or the ownership of its
 *     table or of an ancestor. So a DROP, a DETACH PARTITION or a DISABLE ROW LEVEL SECURITY does not release it.
 */
import { BOOTSTRAP_ROLE } from "../../access/role-oids.ts";
import { cursorKey, stateKey } from "../../database/changes/log-rows.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import type { Authority } from "../catalog/authority.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { type CatalogChange, changeCatalog } from "../catalog/catalog-change.ts";
import { ancestorsOf, descendantsOf } from "../catalog/partitions.ts";
import type { Subscriber } from "../catalog/publication.ts";
import { subscribersOf } from "../catalog/publications.ts";
import { isTemporary, type Oid, type Table } from "../catalog/relation.ts";
import type { TableName, WrittenTable } from "../contract/table-changes.ts";
import { lockNewlyCaptured } from "../ddl/publications.ts";
import { tableNameOf } from "../execution/captured-changes.ts";
import type { SessionContext, SharedServices } from "../execution/session-context.ts";
import { hasState, SqlError } from "../sql-error.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import { oidOfName } from "../values/name-types.ts";

const ATTEMPTS_MAX = 10;
/** SELECT and TRIGGER. */
const PRIVILEGES = ["r", "t"] as const;

/** feed/no-missed-writer. `work` is called again after a conflict. */
export async function changeSubscribers<T>(
  { store }: SharedServices,
  database: Oid,
  begin: () => SqlTransaction,
  work: (change: CatalogChange) => T,
): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    const transaction = begin();
    try {
      const { result, version } = await changeCatalog(store, database, transaction, async (begun) => {
        const before = begun.catalog;
        const done = work(begun);
        await lockNewlyCaptured(begun, before);
        return done;
      });
      await transaction.commit();
      if (version !== undefined) store.cacheVersion(database, version);
      return result;
    } catch (error) {
      if (!hasState(error, "40001", "40P01") || attempt === ATTEMPTS_MAX) throw error;
    } finally {
      transaction.rollBack();
    }
  }
}

/** As `changeSubscribers`, subject to the session's timeouts and cancel requests. */
export function changeOwnSubscribers<T>(
  session: SessionContext,
  work: (change: CatalogChange) => T,
  database: Oid = session.database.oid,
): Promise<T> {
  const begin = (): SqlTransaction => {
    const transaction = session.runner.setup.transaction("read-committed");
    session.alsoCancel(transaction);
    return transaction;
  };
  return changeSubscribers(session.services, database, begin, work);
}

/** Its owner is the bootstrap role, so that it does not keep its creator from being dropped. */
export function addSubscriber(
  change: CatalogChange,
  fields: Omit<Subscriber, "oid" | "kind" | "schema" | "owner">,
): Subscriber {
  const subscriber = { ...fields, oid: change.newOid(), kind: "subscriber", schema: 0, owner: BOOTSTRAP_ROLE } as const;
  change.put(subscriber);
  return subscriber;
}

/** Also drops the slot's log. */
export function removeSlot(change: CatalogChange, { oid, log }: Subscriber): void {
  if (change.catalog.objectOf(oid) === undefined) return;
  change.drop(oid);
  for (const key of [stateKey(log), cursorKey(log)]) change.statement.remove(encodeTuple(key), true);
}

/** feed/row-security. Fails with 42501. */
export function checkNoPolicies(authority: Authority, catalog: Catalog, table: Table): void {
  const subject = [table, ...ancestorsOf(catalog, table)].find((it) => authority.isSubjectToPolicies(it));
  if (subject !== undefined) throw subjectToPolicies(subject.name);
}

/** feed/row-security and feed/written-under-policies, for an entry of a log. Fails with 42501. */
export function checkEntryPolicies(authority: Authority, catalog: Catalog, written: WrittenTable): void {
  if (authority.isSuperuser || authority.role.bypassesRowSecurity) return;
  const table = catalog.tableOf(written.oid);
  if (table !== undefined) checkNoPolicies(authority, catalog, table);
  if (written.hasRowSecurity !== true) return;
  const isOwner = table !== undefined && [table, ...ancestorsOf(catalog, table)].some((it) => authority.owns(it));
  if (!isOwner) throw subjectToPolicies(written.name, "had");
}

const subjectToPolicies = (table: string, verb: "has" | "had" = "has"): SqlError =>
  new SqlError("42501", `permission denied for the changes of table "${table}", which ${verb} row-level security`, {
    hint: "A change feed applies no policies. Use a role with BYPASSRLS.",
  });

/** Implements `TableSubscriptions.subscribe`. */
export async function subscribeTable(
  session: SessionContext,
  name: string,
  log: string,
  column?: string,
): Promise<TableName> {
  const current = await catalogForSubscriber(session);
  const oid = oidOfName("regclass", name, session.environment);
  const checked = (catalog: Catalog): Table => {
    const table = catalog.relationOf(oid);
    if (table?.kind !== "table" || isTemporary(table) || table.materialized !== undefined)
      throw new SqlError("42809", `${name} is not a permanent table`);
    checkPrivileges(session.roles.authority, catalog, table);
    if (column !== undefined && !table.columns.some((it) => it.name === column))
      throw new SqlError("42703", `column "${column}" of relation "${table.name}" does not exist`);
    return table;
  };
  const isKnown = (catalog: Catalog): boolean =>
    subscribersOf(catalog).some((it) => it.log === log && it.table === oid);
  const table = checked(current);
  if (isKnown(current)) return tableNameOf(current, table);
  return await changeOwnSubscribers(session, (change) => {
    const found = tableNameOf(change.catalog, checked(change.catalog));
    if (isKnown(change.catalog)) return found;
    const { former } = subscribersOf(change.catalog).find((it) => it.log === log) ?? {}; // feed/former-tables
    detach(change, log); // from a table that is later in the search path
    addSubscriber(change, { name: log, log, table: oid, ...(former && { former }) });
    return found;
  });
}

/** Implements `TableSubscriptions.authorize`. */
export async function authorizeSubscriber(
  session: SessionContext,
  log: string,
  written: readonly WrittenTable[],
): Promise<boolean> {
  const catalog = await catalogForSubscriber(session);
  const { authority } = session.roles;
  const { table: oid = 0, former = [] } = subscribersOf(catalog).find((it) => it.log === log) ?? {};
  const table = catalog.tableOf(oid);
  if (table !== undefined) checkPrivileges(authority, catalog, table);
  const isOfTable = (entry: WrittenTable): boolean => {
    const found = catalog.tableOf(entry.oid);
    return found !== undefined && [found, ...ancestorsOf(catalog, found)].some((it) => it.oid === oid);
  };
  // feed/former-tables. An entry of a dropped partition does not say which table it belonged to.
  if (table !== undefined && !written.every(isOfTable)) {
    for (const left of former)
      for (const privilege of PRIVILEGES)
        authority.require(catalog.tableOf(left.oid) ?? { ...left, kind: "table" }, privilege);
  }
  // The permission `ddl` counts as the ownership of a dropped table too.
  const checked = authority.ownsAll ? written.filter((it) => catalog.tableOf(it.oid) !== undefined) : written;
  for (const each of checked) checkEntryPolicies(authority, catalog, each);
  return table !== undefined;
}

async function catalogForSubscriber({ roles, database, services }: SessionContext): Promise<Catalog> {
  roles.requireClass("read", database.name);
  roles.requireClass("ddl", database.name);
  return await services.store.current(database.oid);
}

function checkPrivileges(authority: Authority, catalog: Catalog, table: Table): void {
  authority.requireUsage(catalog, tableNameOf(catalog, table).schema);
  for (const privilege of PRIVILEGES) authority.require(table, privilege);
  for (const each of [table, ...descendantsOf(catalog, table)]) checkNoPolicies(authority, catalog, each);
}

/** Implements `TableSubscriptions.unsubscribe`. */
export async function unsubscribeTables(session: SessionContext, log: string): Promise<void> {
  await changeOwnSubscribers(session, (change) => detach(change, log));
}

function detach(change: CatalogChange, log: string): void {
  const own = subscribersOf(change.catalog).filter((it) => it.log === log && it.table !== undefined);
  change.drop(...own.map(({ oid }) => oid));
}
