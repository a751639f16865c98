/**
 * PREPARE TRANSACTION, COMMIT PREPARED and ROLLBACK PREPARED.
 * Leaves  keeping writes and locks to `txn/runs/prepared-runs.ts`, and the names to `storage/prepared-names.ts`.
 * Source  PostgreSQL's documentation of these statements; src/backend/access/transam/twophase.c, for the errors.
 *
 * sql-prepared/self-contained. A transaction is prepared only if all its effects are rows and locks in tablets. One
 *     whose commit would need its session or its node is rolled back with 0A000.
 * sql-prepared/read-tables-stay. A serializable transaction that has written locks the tables that it has read in
 *     ACCESS SHARE mode. So it need not lock the catalog, and DDL on other tables continues.
 * sql-prepared/own-database. Only reads of those tables stay locked. A large read set also covers the keys between its
 *     reads, which may belong to sequences or to other databases.
 * sql-prepared/needs-permission. A prepared transaction outlives its session and its role. So only a role that may
 *     change all data of the database, or a member of `PREPARING_ROLE`, can prepare one.
 * sql-prepared/no-reader-locks. A transaction is not prepared if it would keep a lock on a table that its role may
 *     only read. Serializability needs those locks, so they cannot be dropped instead.
 */
import { DATABASE_OWNER } from "../../access/role-oids.ts";
import { equalBytes, utf8 } from "../../base/bytes.ts";
import { isWithinShare } from "../../base/ledger.ts";
import { intersectRanges } from "../../keyspace/key-range.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { SqlDatabase } from "../catalog/catalog-store.ts";
import { ancestorsOf } from "../catalog/partitions.ts";
import { isTemporary, type Table } from "../catalog/relation.ts";
import { cancellable, ownerOfPrepared, preparedTransactions } from "../execution/prepared-lookup.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkOutsideBlock } from "../execution/transaction-settings.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { hasState, SqlError } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import {
  described,
  describeHolders,
  encodeDescription,
  PREPARED_NAMES,
  preparedName,
} from "../storage/prepared-names.ts";
import { ALL_STORAGES, storageOfKey, storagePrefix, storageRange } from "../storage/row-keys.ts";

/** PostgreSQL's limit. */
const GID_BYTES_MAX = 199;
/** Recovery frees the name of a transaction whose node died during PREPARE within this time. */
const NAME_LOCK_MS = 15_000;

/** An ordinary role, which an administrator creates. */
const PREPARING_ROLE = "althing_prepare";
const WRITE_PRIVILEGES = ["a", "w", "d", "D"] as const;

/** The deferred constraints have been checked. If it fails, the caller rolls back. */
export async function prepareTransaction(session: SessionContext, block: TransactionBlock, gid: string): Promise<void> {
  const { services, database, roles, user } = session;
  const { transaction } = block;
  roles.requireClass("write", database.name);
  requirePermission(session);
  const read = transaction.hasWritten ? await tablesRead(session, block) : [];
  const reason = unsupportedIn(session, block, read);
  if (reason !== undefined) {
    throw new SqlError("0A000", `cannot PREPARE a transaction that ${reason}`, {
      hint: "The transaction was rolled back. Do that in a separate transaction.",
    });
  }
  if (utf8(gid).length > GID_BYTES_MAX)
    throw new SqlError("22023", `transaction identifier "${gid.slice(0, 1_000)}" is too long`);
  await checkLockedTables(session, block, read);
  await lockName(session, block, gid);
  // sql-prepared/read-tables-stay
  for (const { rows } of read) await transaction.statement().lockKey(storagePrefix(rows.storage), "access-share");
  await session.advisoryLocks.verify();
  const description = encodeDescription({
    gid,
    database: database.oid,
    databaseName: database.name,
    owner: user,
    ownerSerial: roles.catalog.role(user)?.serial,
    preparedAtMs: services.clock.wallMs(),
  });
  // sql-prepared/own-database
  const storages = read.flatMap(({ rows, indexes }) => [rows, ...indexes].map(({ storage }) => storage));
  const protects = [...new Set(storages)].sort((a, b) => a - b).map(storageRange);
  try {
    await transaction.prepare({ description, protects });
  } catch (error) {
    throw hasState(error, "40003")
      ? outcomeUnknown(
          "prepared",
          "Run COMMIT PREPARED or ROLLBACK PREPARED. Error 42704 means that it was rolled back.",
        )
      : error;
  }
  // The counts only schedule ANALYZE, and the node that commits does not have them.
  if (block.changedRows !== undefined) services.analyzer.committed(database.oid, block.changedRows);
}

/** sql-prepared/needs-permission */
function requirePermission({ roles, database, user }: SessionContext): void {
  const { authority, catalog } = roles;
  if (authority.ownsAll || catalog.holds(user, "write", database.name)) return;
  if ([DATABASE_OWNER, "pg_write_all_data", PREPARING_ROLE].some((role) => authority.inherited.has(role))) return;
  const create = catalog.role(PREPARING_ROLE) === undefined ? `CREATE ROLE ${PREPARING_ROLE}; ` : "";
  throw new SqlError("42501", "permission denied to prepare a transaction", {
    hint: `The transaction was rolled back. An administrator can run: ${create}GRANT ${PREPARING_ROLE} TO ${quoteIdentifier(user)}`,
  });
}

const catalogOf = async ({ runner }: SessionContext, block: TransactionBlock): Promise<Catalog> =>
  runner.setup.knownCatalog(block) ?? (await runner.setup.current(block));

/** sql-prepared/no-reader-locks */
async function checkLockedTables(
  session: SessionContext,
  block: TransactionBlock,
  read: readonly Table[],
): Promise<void> {
  const { authority } = session.roles;
  const { lockedTables: written, explicitLocks = [] } = block.state;
  if (authority.ownsAll || read.length + explicitLocks.length === 0) return;
  const catalog = await catalogOf(session, block);
  const mayWrite = (table: Table): boolean =>
    WRITE_PRIVILEGES.some((privilege) => authority.has(table, privilege)) ||
    table.columns.some(
      (column) => authority.hasOnColumn(table, column, "a") || authority.hasOnColumn(table, column, "w"),
    );
  // A table that it has written through a view, a trigger or a function counts as its own.
  const foreign = [...read, ...explicitLocks.flatMap(({ table }) => catalog.tableOf(table) ?? [])].find(
    (table) => !written.has(table.rows.storage) && ![table, ...ancestorsOf(catalog, table)].some(mayWrite),
  );
  if (foreign === undefined) return;
  throw new SqlError("42501", `permission denied to prepare a transaction that locks table ${foreign.name}`, {
    detail: `Role "${session.user}" may not write the table. The locks of SERIALIZABLE and of LOCK TABLE would block those who may.`,
    hint: "The transaction was rolled back. Use REPEATABLE READ without LOCK TABLE, or grant the role UPDATE on the table.",
  });
}

/** sql-prepared/self-contained */
function unsupportedIn(session: SessionContext, block: TransactionBlock, read: readonly Table[]): string | undefined {
  const { notifications, channels, temporary, lockedTables, sagaWrites, roles, advisoryPins = 0 } = block.state;
  const hasWrittenTemporary = [...temporary.objects.values()].some(
    (object) => object.kind === "table" && lockedTables.has(object.rows.storage),
  );
  if ([...session.portals.values()].some(({ isHeld, number }) => isHeld && number > block.portals))
    return "has created a cursor WITH HOLD";
  if (block.hasChangedTemporary || hasWrittenTemporary || read.some(isTemporary))
    return "has operated on temporary objects";
  if (notifications.length > 0 || channels !== undefined) return "has executed LISTEN, UNLISTEN, or NOTIFY";
  if (advisoryPins > 0) return "holds a transaction-level advisory lock";
  if (sagaWrites !== undefined) return "has started a saga or sent a message to one";
  if (block.transaction.hasListener) return "has put or deleted files";
  if (roles !== undefined) return "has changed roles";
  return block.past === undefined ? undefined : "reads a snapshot of the past";
}

/** The tables with a row or an index entry in the read set, which only SERIALIZABLE has. */
async function tablesRead(session: SessionContext, block: TransactionBlock): Promise<readonly Table[]> {
  const lastOfFirst = new Map<number, number>();
  for (const range of block.transaction.readRanges) {
    const { from, to } = intersectRanges(range, ALL_STORAGES) ?? {};
    if (from === undefined || to === undefined) continue;
    const isBoundary = equalBytes(to, storagePrefix(storageOfKey(to)).subarray(0, to.length));
    lastOfFirst.set(storageOfKey(from), storageOfKey(to) - Number(isBoundary));
  }
  if (lastOfFirst.size === 0) return [];
  const intervals = [...lastOfFirst];
  const isRead = ({ storage }: Table["rows"]): boolean =>
    intervals.some(([first, last]) => first <= storage && storage <= last);
  const tables = (await catalogOf(session, block)).tables();
  return tables.filter(({ rows, indexes }) => isRead(rows) || indexes.some(isRead));
}

async function lockName(session: SessionContext, { transaction }: TransactionBlock, gid: string): Promise<void> {
  const { transactions } = session.services;
  const limit = Number(session.settings.get("max_prepared_transactions"));
  if (limit === 0 || transactions.prepared === undefined) {
    const hint = "Enable them with `althing setting set sql.max_prepared_transactions 100`.";
    throw new SqlError("55000", "prepared transactions are disabled", { hint });
  }
  const name = preparedName(gid);
  const inUse = (): SqlError => new SqlError("42710", `transaction identifier "${gid}" is already in use`);
  await cancellable(session, async (signal) => {
    const holders = (await transactions.prepared?.holders(PREPARED_NAMES, signal)) ?? [];
    const same = holders.filter(({ key }) => equalBytes(key, name));
    if ((await describeHolders(transactions, same, signal)).length > 0) throw inUse();
    const used = holders.length + 1;
    if (isWithinShare(used, used, limit)) return; // even if this role holds all
    const all = used > limit ? [] : await describeHolders(transactions, holders, signal);
    // A user must not get another share from SET ROLE.
    const { memberships } = session.roles.authorityOf(session.roles.login);
    const held = all.filter(({ owner }) => owner === session.user || memberships.has(owner)).length;
    if (isWithinShare(held + 1, used, limit)) return;
    throw new SqlError("53200", "maximum number of prepared transactions reached", {
      detail: used > limit ? undefined : `Role "${session.user}" has ${held}, and the rest is kept for other roles.`,
      hint: `Finish some of those in pg_prepared_xacts, or raise the setting sql.max_prepared_transactions (currently ${limit}).`,
    });
  });
  try {
    await transaction.statement().lockKey(name, "update", NAME_LOCK_MS);
  } catch (error) {
    throw hasState(error, "55P03") ? inUse() : error;
  }
}

/** Returns the tag. */
export async function finishPrepared(session: SessionContext, gid: string, isCommit: boolean): Promise<string> {
  const tag = isCommit ? "COMMIT PREPARED" : "ROLLBACK PREPARED";
  const { services, roles, database } = session;
  checkOutsideBlock(session, tag);
  roles.requireClass("write", database.name);
  const isValid = utf8(gid).length <= GID_BYTES_MAX;
  const found = await cancellable(session, async (signal) =>
    isValid ? await services.transactions.prepared?.find(preparedName(gid), signal) : undefined,
  );
  const prepared = found && described(found);
  const missing = `prepared transaction with identifier "${gid.slice(0, 1_000)}" does not exist`;
  if (prepared === undefined) throw new SqlError("42704", missing);
  // A token without `ddl` gains nothing from being a superuser, or from SET ROLE.
  const owner = ownerOfPrepared(session, prepared);
  const isOwner =
    owner === session.user && (roles.mayAdminister || roles.authorityOf(roles.login).memberships.has(owner));
  if (!isOwner && !(roles.authority.isSuperuser && roles.mayAdminister)) {
    const hint = "Must be superuser or the user that prepared the transaction.";
    throw new SqlError("42501", "permission denied to finish prepared transaction", { hint });
  }
  // DROP DATABASE can miss a session that has just connected, or whose node is unreachable.
  const isDropped = async (): Promise<boolean> =>
    !(await services.store.databases()).some(({ oid }) => oid === prepared.database);
  if (prepared.database !== database.oid && (isCommit || !(await isDropped()))) {
    const hint =
      "Connect to the database where the transaction was prepared to finish it. If that was dropped, roll it back.";
    throw new SqlError("0A000", "prepared transaction belongs to another database", { hint });
  }
  const decision = await session.abortable(
    async (signal) => await services.transactions.prepared?.finish(prepared, isCommit ? "commit" : "abort", signal),
  );
  session.runner.catchUp();
  if (decision === undefined)
    throw outcomeUnknown(
      isCommit ? "committed" : "rolled back",
      `Run ${tag} again. Error 42704 means that it has ended.`,
    );
  if ((decision.type === "committed") === isCommit) return tag;
  throw new SqlError("42704", missing, {
    detail: `Another session has ${isCommit ? "rolled it back" : "committed it"}.`,
  });
}

const outcomeUnknown = (what: string, hint: string): SqlError =>
  new SqlError("40003", "statement completion unknown", {
    detail: `The transaction may have been ${what}. A tablet did not respond in time.`,
    hint,
  });

/** For DROP DATABASE. Fails with 55006. */
export async function checkNotPrepared(session: SessionContext, { oid, name }: SqlDatabase): Promise<void> {
  const { length } = (await preparedTransactions(session)).filter(({ database }) => database === oid);
  if (length === 0) return;
  const count = length === 1 ? "is 1 prepared transaction" : `are ${length} prepared transactions`;
  throw new SqlError("55006", `database "${name}" is being accessed by other users`, {
    detail: `There ${count} using the database.`,
  });
}
