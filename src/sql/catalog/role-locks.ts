/**
 * The locks that keep a role from being dropped or renamed while a transaction gives it an object or a privilege.
 * Source  PostgreSQL 15, `shdepLockAndCheckObject` in src/backend/catalog/pg_shdepend.c.
 *
 *     60 00000000 · fffffff4 · OID of the role       the serial of a role that is about to be removed
 *
 * role-locks/shared-by-users. A transaction that adds a name to a catalog or to the row of a database, or gives a role
 *     a member, takes a shared lock on it, and then checks that the role still exists. DROP ROLE and a rename take the
 *     exclusive lock before they look for uses.
 * role-locks/unused-when-removed. A role is removed after the commit, which has released that lock
 *     (session-roles/removal-last). So the commit stores the role's serial under the key, and no later holder of the
 *     lock gives anything to that role. A node before cluster version 3 ignores the serial, so in such a cluster the
 *     removal takes the lock again, and looks for uses again.
 *
 * Without them: T1 gives a SECURITY DEFINER function to a role. T2, in another database, finds no use of the role and
 * drops it. T1 commits, and its function has an owner that does not exist.
 */
import { oidOfRole } from "../../access/role-oids.ts";
import type { SqlRole } from "../../access/sql-roles.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { type CatalogStore, decodeCatalogValue, objectKey } from "./catalog-store.ts";
import { ignoreSqlError } from "./lease-rows.ts";
import { namedRoles } from "./named-roles.ts";

const ROLE_LOCKS = 0xffff_fff4;
/** A client cannot cancel the removal, and the holder of a shared lock may be a prepared transaction. */
const REMOVAL_WAIT_MS = 5_000;

export const roleKey = (name: string): Uint8Array => objectKey(ROLE_LOCKS, oidOfRole(name));

/** The value of `roleKey`. */
export const droppedSerial = (bytes: Uint8Array | undefined): number | undefined =>
  bytes && decodeCatalogValue<number>(bytes);

/** role-locks/unused-when-removed. False if a catalog names one of the roles; else the result of `remove`. */
export async function removeIfUnused(
  { transactions: service, store }: { readonly transactions: TransactionService; readonly store: CatalogStore },
  roles: readonly Pick<SqlRole, "name" | "serial">[],
  remove: () => Promise<boolean>,
): Promise<boolean> {
  const names = roles.map(({ name }) => name);
  if (!(await (store.isUpgraded ? remove() : removeUnderLock(service, names, remove)))) return false;
  // No later role has these serials, so one that stays does no harm.
  await store
    .transaction(async (transaction) => {
      const statement = transaction.statement();
      const values = await statement.getLockedIfFree(names.map(roleKey), "update");
      for (const [i, { name, serial }] of roles.entries())
        if (droppedSerial(values?.[i]) === serial) statement.remove(roleKey(name));
      await statement.finish();
    })
    .catch(ignoreSqlError);
  return true;
}

async function removeUnderLock(
  service: TransactionService,
  names: readonly string[],
  remove: () => Promise<boolean>,
): Promise<boolean> {
  const transaction = new SqlTransaction(service, { level: "read-committed", lockTimeoutMs: REMOVAL_WAIT_MS });
  try {
    await transaction.statement().getLocked(names.map(roleKey), "update");
    const named = await namedRoles(service);
    return !names.some((name) => named.has(name)) && (await remove());
  } finally {
    transaction.rollBack();
  }
}
