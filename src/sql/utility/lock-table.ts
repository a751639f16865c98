/**
 * LOCK TABLE.
 *
 * table-lock/before-snapshot. Before the first query of a transaction, LOCK TABLE takes no snapshot. So above
 *     READ COMMITTED too, later queries see what was committed while it waited.
 */

import type { Node, RangeVar } from "@pgsql/types";
import { assert } from "../../base/assert.ts";
import { strengthsConflict } from "../../txn/lock-strength.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { permissionDenied } from "../catalog/authority.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { heirsOf } from "../catalog/inheritance.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import { isTemporary, type Table } from "../catalog/relation.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { missingRelation } from "../execution/statement-setup.ts";
import { REFRESHED } from "../query/bind/from.ts";
import { hasState, notSupported, SqlError } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { as } from "../syntax/node-tag.ts";

/**
 * The lock on a table's key for each mode of LOCK TABLE. Writers hold `key-share`, and DDL holds `update`
 * (design/sql.md#table-locks).
 */
const tableLockStrengths: readonly LockStrength[] = [
  "access-share",
  "row-share",
  "key-share", // ROW EXCLUSIVE
  "no-key-update", // SHARE UPDATE EXCLUSIVE
  "table-share",
  "share-row-exclusive",
  "exclusive",
  "update", // ACCESS EXCLUSIVE
];

/** A mode needs one of these. */
const SHARE_PRIVILEGES = ["r"] as const;
const EXCLUSIVE_PRIVILEGES = ["w", "d", "D", "m"] as const;
const ROW_EXCLUSIVE_PRIVILEGES = ["a", ...EXCLUSIVE_PRIVILEGES] as const;

export async function lockTables(
  session: SessionContext,
  { relations = [], mode = 8, nowait }: { relations?: Node[]; mode?: number; nowait?: boolean },
): Promise<string> {
  const block = session.block;
  if (block === undefined || !session.isInBlock)
    throw new SqlError("25P01", "LOCK TABLE can only be used in transaction blocks");
  const pace = session.runner.setup.tablePace();
  for (const node of relations) {
    await pace();
    const range = as(node, "RangeVar");
    await lockTable(session, block, range, mode, nowait === true);
  }
  return "LOCK TABLE";
}

/** `mode` is the number in the parse tree. */
export async function lockTable(
  session: SessionContext,
  block: TransactionBlock,
  range: RangeVar | undefined,
  mode: number,
  isNoWait: boolean,
): Promise<void> {
  const { runner, services, database } = session;
  const strength = tableLockStrengths[mode - 1];
  assert(strength !== undefined, "LOCK TABLE has eight modes", { mode });
  const acquire = async (tables: readonly Table[], lock: (statement: SqlStatement) => Promise<void>): Promise<void> => {
    const [table] = tables;
    if (table === undefined) return;
    const statement = block.transaction.statement();
    // catalog-lease/gate. NOWAIT waits here too: a lease does not mean that a transaction uses the table.
    if (strengthsConflict(strength, "key-share")) await services.leases.revoke(database.oid, statement);
    await lock(statement).catch((error: unknown) => {
      if (!isNoWait || !hasState(error, "55P03")) throw error;
      throw new SqlError("55P03", `could not obtain lock on relation "${table.name}"`, error.fields);
    });
    const others = block.state.explicitLocks?.filter((it) => it.table !== table.oid || it.strength !== strength) ?? [];
    block.state = { ...block.state, explicitLocks: [...others, { table: table.oid, strength }] };
  };
  if (block.level !== "read-committed" && (block.isUsed || block.past !== undefined)) {
    const tables = tablesToLock(session, await runner.setup.current(block), range, mode);
    if (block.past !== undefined && strength === "access-share") return; // no DDL can change the past
    // The snapshot is fixed, so the lock fails with 40001 if DDL has changed a table since.
    return await acquire(tables, async (statement) => {
      await statement.get(tables.map(keyOf));
      await statement.lock(tables.map(keyOf), strength, isNoWait ? "nowait" : "wait");
    });
  }
  // During a wait, DDL may give the name another table, or the table another storage or partition.
  for (const locked = new Set<number>(); ;) {
    const catalog =
      block.level === "read-committed"
        ? await runner.setup.current(block)
        : block.state.temporary.over(await services.store.current(database.oid)); // table-lock/before-snapshot
    const tables = tablesToLock(session, catalog, range, mode);
    if (tables.every(({ rows }) => locked.has(rows.storage))) return;
    await acquire(tables, async (statement) => {
      for (const table of tables) await statement.lockKey(keyOf(table), strength, isNoWait ? 0 : statement.lockMs);
    });
    for (const { rows } of tables) locked.add(rows.storage);
  }
}

const keyOf = ({ rows }: Table): Uint8Array => storagePrefix(rows.storage);

/** The named table, and then its partitions. Checks the privileges. */
function tablesToLock(
  { runner: { setup }, roles }: SessionContext,
  catalog: CatalogVersion,
  range: RangeVar | undefined,
  mode: number,
): readonly Table[] {
  const table = setup.relation(catalog, range);
  if (table === undefined) throw missingRelation(range);
  const privileges = mode === 1 ? SHARE_PRIVILEGES : mode === 3 ? ROW_EXCLUSIVE_PRIVILEGES : EXCLUSIVE_PRIVILEGES;
  if (!privileges.some((privilege) => roles.authority.has(table, privilege))) throw permissionDenied(table);
  if (table.kind !== "table") throw notSupported(`LOCK TABLE of a ${table.kind}`);
  if (table.materialized !== undefined && range?.relpersistence !== REFRESHED)
    throw new SqlError("42809", `cannot lock relation "${table.name}"`, {
      detail: "This operation is not supported for materialized views.",
    });
  if (isTemporary(table)) return []; // no other session can use it
  return range?.inh === true ? [table, ...descendantsOf(catalog, table), ...heirsOf(catalog, table)] : [table];
}
