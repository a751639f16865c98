/**
 * The catalog changes of a transaction: how they follow the commits of other transactions, and how they are committed.
 *
 * catalog/serialized-commits. A transaction that has changed the catalog locks the catalog's header for its commit, and
 *     applies its changes to the newest version. So the versions of a database have one order.
 * catalog/validated-draft. A draft moves to a newer version only if the changes between the two versions do not
 *     conflict with its locks (`object-locks.ts`). They can only if a leader change has lost a lock, or an older build
 *     that takes none has made them. The transaction then fails with 40001. So locks prevent failures, and safety does
 *     not depend on them.
 *
 * Example: T1 creates table a on version 7. T2 adds an index to table b, and commits version 8. T1's next statement
 * finds version 8 at its snapshot, so its draft gets that index before it writes b. T1 commits version 9, which has
 * both.
 */
import { strengthsConflict } from "../../txn/lock-strength.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { concurrentUpdate } from "../sql-error.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import {
  type CatalogHeader,
  type CatalogStore,
  databaseDropped,
  decodeHeader,
  encodeCatalogValue,
  headerKey,
  isSameObject,
  objectKey,
  versionLogDatabase,
} from "./catalog-store.ts";
import { type CatalogVersion, replaying } from "./catalog-version.ts";
import { ObjectLocks } from "./object-locks.ts";
import { IntegerMap, StringMap } from "./persistent-map.ts";
import type { Oid } from "./relation.ts";
import { versionLogRow } from "./version-log.ts";

/** Immutable, so a savepoint can keep it. */
export interface CatalogDraft {
  /** The committed version that it changes. */
  readonly base: CatalogVersion;
  readonly catalog: CatalogVersion;
  /** By name (`object-locks.ts`). */
  readonly locks: StringMap<LockStrength>;
  /** Above all OIDs that the transaction has allocated. */
  readonly nextOid: Oid;
  /** Set if it has allocated all OIDs from this one on (oid-blocks/or-header). A rollback frees them. */
  readonly firstOid?: Oid | undefined;
  /** Storages that the transaction has created. No other transaction reads them before the commit. */
  readonly storageIds: IntegerMap<true>;
  /** The storages of the indexes that its queries must not scan (catalog/index-after-snapshot). */
  readonly unscannableIndexes?: ReadonlySet<number>;
}

export const emptyDraft = (base: CatalogVersion): CatalogDraft => ({
  base,
  catalog: base,
  locks: new StringMap(),
  nextOid: 0,
  storageIds: new IntegerMap(),
});

type HeldLocks = Pick<StringMap<LockStrength>, "get">;

/** The name of a lock in `held` with which the changes of other transactions conflict. */
export function conflictOf(held: HeldLocks, others: ObjectLocks): string | undefined {
  for (const [name, strength] of others.strengths) {
    const own = held.get(name);
    if (own !== undefined && strengthsConflict(own, strength)) return name;
  }
  return undefined;
}

/** catalog/validated-draft. Fails with 40001. */
export function rebased(draft: CatalogDraft, newest: CatalogVersion): CatalogDraft {
  const { base, catalog, locks } = draft;
  if (newest.version <= base.version) return draft;
  if (conflictOf(locks, ObjectLocks.of(base, newest)) !== undefined) throw concurrentUpdate();
  // An object may only have been decoded again. The draft keeps its own change of that one.
  const changes = newest
    .changesSince(base)
    .filter(([old, now]) => !isSameObject(old, now) || catalog.objectOf(old?.oid ?? 0) === old);
  return { ...draft, base: newest, catalog: catalog.withUncommitted(replaying(changes), newest.version) };
}

/**
 * Call it last before the commit (catalog/serialized-commits), with a statement that reads the newest rows. Returns the
 * version for `CatalogStore.cacheVersion`. Fails with 40001, and with 55P03 behind a prepared transaction.
 */
export async function writeVersion(
  store: CatalogStore,
  database: Oid,
  statement: SqlStatement,
  draft: CatalogDraft,
): Promise<CatalogVersion> {
  const [bytes] = await statement.useLocalSteps().getLocked([headerKey(database)], "update");
  if (bytes === undefined) throw databaseDropped();
  const last = decodeHeader(bytes);
  const { base, catalog } = last.version === draft.base.version ? draft : rebased(draft, await store.current(database));
  if (base.version !== last.version) throw concurrentUpdate(); // the lock of the header was lost
  const header: CatalogHeader = { version: last.version + 1, nextOid: Math.max(last.nextOid, draft.nextOid) };
  statement.update(headerKey(database), encodeCatalogValue(header));
  if (store.isUpgraded) {
    const oids = replaying(catalog.changesSince(base)).map(({ oid }) => oid);
    statement.update(...versionLogRow(objectKey(versionLogDatabase, database), header.version, oids));
  }
  await statement.finish();
  return catalog.with(header.version, []);
}
