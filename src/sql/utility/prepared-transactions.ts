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
 */
import { equalBytes, utf8 } from "../../base/bytes.ts";
import { intersectRanges } from "../../keyspace/key-range.ts";
import type { SqlDatabase } from "../catalog/catalog-store.ts";
import { isTemporary, type Table } from "../catalog/relation.ts";
import { cancellable, ownerOfPrepared, preparedTransactions } from "../execution/prepared-lookup.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkOutsideBlock } from "../execution/transaction-settings.ts";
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

/** The deferred constraints have been checked. If it fails, the caller rolls back. */
export async function prepareTransaction(session: SessionContext, block: TransactionBlock, gid: string): Promise<void> {
  const { services, database, roles, user } = session;
  const { transaction } = block;
  roles.requireClass("write", database.name);
  const read = transaction.hasWritten ? await tablesRead(session, block) : [];
  const reason = unsupportedIn(session, block, read);
  if (reason !== undefined) {
    throw new SqlError("0A000", `cannot PREPARE a transaction that ${reason}`, {
      hint: "The transaction was rolled back. Do that in a separate transaction.",
    });
  }
  if (utf8(gid).length > GID_BYTES_MAX)
    throw new SqlError("22023", `transaction identifier "${gid.slice(0, 1_000)}" is too long`);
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
async function tablesRead({ runner }: SessionContext, block: TransactionBlock): Promise<readonly Table[]> {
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
  const tables = (runner.setup.knownCatalog(block) ?? (await runner.setup.current(block))).tables();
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
    if (holders.length >= limit) {
      const hint = `Finish some of those in pg_prepared_xacts, or raise the setting sql.max_prepared_transactions (currently ${limit}).`;
      throw new SqlError("53200", "maximum number of prepared transactions reached", { hint });
    }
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
