/**
 * Executes one DDL statement in a transaction: changes a draft of the catalog, and then writes it.
 * At READ COMMITTED a statement that has to wait for a lock releases its other locks and starts again
 * (design/sql.md#table-locks).
 */

import type { Node, RangeVar } from "@pgsql/types";
import { newSerial } from "../../access/entry-updates.ts";
import { withdrawChecks } from "../catalog/announced-checks.ts";
import { CatalogChange, CatalogLockNeeded } from "../catalog/catalog-change.ts";
import { headerKey } from "../catalog/catalog-store.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { type DdlLock, withDdlLocks } from "../catalog/ddl-locks.ts";
import { type CatalogObject, isTemporary, type Oid, type Relation, TEMPORARY_SCHEMA } from "../catalog/relation.ts";
import { hasSameContents, TEMPLATE_DATABASE, templateUnchangeable } from "../catalog/template-database.ts";
import { DdlContext } from "../ddl/ddl-context.ts";
import { hasChangedDatabases } from "../ddl/privileges/databases.ts";
import { RoleChanges } from "../ddl/privileges/role-changes.ts";
import { lockingRoles } from "../ddl/privileges/role-uses.ts";
import { hasReindexOption } from "../ddl/reindex.ts";
import { nameOfDdl, preservingReferences } from "../ddl/run-ddl.ts";
import { listDeferred } from "../dml/trigger-events.ts";
import { type ActiveRelations, checkTablesUnchanged } from "../execution/active-tables.ts";
import type { ConstraintChecks } from "../execution/constraint-checks.ts";
import { restoreState } from "../execution/nested-effects.ts";
import { sendNotice } from "../execution/notices.ts";
import type { SessionContext, SessionExecution } from "../execution/session-context.ts";
import { StatementAttempts } from "../execution/statement-attempts.ts";
import type { StatementSetup } from "../execution/statement-setup.ts";
import { forEvaluation, type PlanContext, withoutPrivileges } from "../query/query-plan.ts";
import { StoredRows } from "../schema-change/stored-rows.ts";
import { NewSequences } from "../services/sequence-values.ts";
import { readOnly } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { as, tagOf } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { assignmentOf } from "../utility/utility.ts";
import type { EventTriggers } from "./event-triggers.ts";

export interface DdlRunner {
  readonly session: SessionContext;
  readonly setup: StatementSetup;
  readonly constraints: ConstraintChecks;
  readonly events?: EventTriggers;
  /** Absent at a commit, which closes the cursors. */
  readonly routines?: { activeRelations(): ActiveRelations };
}

interface AttemptOptions {
  readonly announced: number | undefined;
  /** undefined: the attempt may change only temporary objects. */
  readonly lock: DdlLock | undefined;
}

/** A DDL statement before its writes. */
interface DdlAttempt<T> {
  readonly result: T;
  readonly change: CatalogChange;
  readonly sequences: NewSequences;
  readonly execution: SessionExecution;
  readonly roles: RoleChanges;
  readonly changesDatabases: boolean;
}

export async function executeDdl<T>(
  runner: DdlRunner,
  statement: ParsedStatement,
  block: TransactionBlock,
  work: (ddl: DdlContext) => Promise<T>,
  isSingleStatement: boolean,
  announced?: number,
): Promise<T> {
  if (block.isReadOnly) throw readOnly(nameOfDdl(statement.node));
  if (namesRoles(statement.node)) await runner.session.roles.refresh();
  const attempt = (lock: DdlLock | undefined): Promise<DdlAttempt<T>> =>
    attemptDdl(runner, statement, block, work, { announced, lock });
  const attempted = await withRetries(runner, statement.node, block, attempt);
  const { result, change, sequences, execution, roles, changesDatabases } = attempted;
  if (isSingleStatement) sequences.writeWith(change.statement);
  else await sequences.commit();
  await change.finish();
  const duplicate = await change.statement.finish();
  if (duplicate !== undefined) throw execution.work.duplicateOf(duplicate);
  block.state = {
    ...block.state,
    draft: change.draft,
    temporary: change.temporary,
    roles: roles.draft ?? block.state.roles,
    ...(changesDatabases && { changesDatabases }),
  };
  await runner.constraints.afterStatement(execution.work.takeChecks(), block);
  return result;
}

/** routines/effects-once: a default or a check may call a function before the attempt finds that it needs a lock. */
async function withRetries<T>(
  { session, setup }: DdlRunner,
  node: Node,
  block: TransactionBlock,
  attempt: (lock: DdlLock | undefined) => Promise<DdlAttempt<T>>,
): Promise<DdlAttempt<T>> {
  const { services, database } = session;
  const { transaction, state } = block;
  const own = session.block ?? block; // it has the notifications, also if `block` is a separate transaction
  const attempts = new StatementAttempts(session, node, own);
  attempts.willRun({ isWriting: true });
  const prepareRetry = (error: unknown): void => {
    attempts.prepareRetry(error, own, undefined);
    restoreState(session, block, state);
  };
  try {
    if (changesOnlyRoles(node) || mayBeTemporary(setup, block, node)) {
      const savepoint = await transaction.savepoint();
      const unlocked = await attempt(undefined).catch(async (error: unknown) => {
        if (!(error instanceof CatalogLockNeeded)) throw error;
        await transaction.rollBackTo(savepoint);
        prepareRetry(error);
        return undefined;
      });
      await transaction.release(savepoint);
      if (unlocked !== undefined) return unlocked;
    }
    const alwaysWaits = block.level !== "read-committed";
    // Above READ COMMITTED the lock would fail after any DDL since the snapshot.
    if (!alwaysWaits && state.draft === undefined && !tagOf(node).includes("Role"))
      await awaitCommits(block, database.oid);
    // Instances of an application that start together run these, and would deadlock with the one that migrates.
    const keepsLocks = ({ change }: DdlAttempt<T>): boolean =>
      !isConditional(node) || change.draft !== undefined || change.temporary !== state.temporary;
    const revokeLeases = (it: SqlStatement): Promise<void> => services.leases.revoke(database.oid, it);
    const yielding = standaloneName(node)?.endsWith("CONCURRENTLY") === true ? services : undefined;
    return await withDdlLocks(transaction, attempt, { revokeLeases, yielding, alwaysWaits, prepareRetry, keepsLocks });
  } finally {
    attempts.end();
  }
}

/** A prepared transaction keeps the lock of catalog/serialized-commits. Waiting for it later would block writers. */
async function awaitCommits({ transaction }: TransactionBlock, database: Oid): Promise<void> {
  const key = headerKey(database);
  if (transaction.statement().isUnlocked(key)) return;
  const savepoint = await transaction.savepoint();
  await transaction.statement().lockKey(key, "key-share");
  await transaction.rollBackTo(savepoint);
  await transaction.release(savepoint);
}

/** CREATE … IF NOT EXISTS, or DROP … IF EXISTS. */
function isConditional(node: Node): boolean {
  const relation = as(node, "CreateStmt") ?? as(node, "CreateSeqStmt") ?? as(node, "IndexStmt");
  const create = relation ?? as(node, "CreateSchemaStmt") ?? as(node, "CreateExtensionStmt");
  return (create?.if_not_exists ?? as(node, "DropStmt")?.missing_ok) === true;
}

/** Another node may have created a role a moment ago. */
const namesRoles = (node: Node): boolean =>
  /Role|Owne|Grant|DefaultPrivileges|Policy/.test(tagOf(node)) ||
  as(node, "CreateSchemaStmt")?.authrole !== undefined ||
  (as(node, "RenameStmt")?.renameType ?? as(node, "CommentStmt")?.objtype) === "OBJECT_ROLE";

/** Roles are in no catalog, and the commit checks that they are unchanged (role-changes/no-lost-update). */
const changesOnlyRoles = (node: Node): boolean =>
  /^(CreateRole|AlterRole|AlterRoleSet|GrantRole)Stmt$/.test(tagOf(node)) ||
  as(node, "CommentStmt")?.objtype === "OBJECT_ROLE";

/** The name of a statement that a transaction block does not allow. */
export function standaloneName(node: Node): string | undefined {
  if ("ReindexStmt" in node) {
    if (hasReindexOption(node.ReindexStmt, "concurrently")) return "REINDEX CONCURRENTLY";
    if (node.ReindexStmt.relation === undefined) return node.ReindexStmt.kind?.replace("_OBJECT_", " ");
  }
  if (as(node, "IndexStmt")?.concurrent === true) return "CREATE INDEX CONCURRENTLY";
  if (as(node, "DropStmt")?.concurrent === true) return "DROP INDEX CONCURRENTLY";
  const command = as(as(node, "AlterTableStmt")?.cmds?.[0], "AlterTableCmd");
  return as(command?.def, "PartitionCmd")?.concurrent === true ? "ALTER TABLE ... DETACH CONCURRENTLY" : undefined;
}

/** The table that ALTER TABLE or CREATE INDEX names, according to the cached catalog. */
export function alteredRelation(setup: StatementSetup, block: TransactionBlock, node: Node): Relation | undefined {
  const range = (as(node, "AlterTableStmt") ?? as(node, "IndexStmt"))?.relation;
  const catalog = range && setup.knownCatalog(block);
  return catalog && setup.relation(catalog, range);
}

/** The relation whose definition the statement changes. */
function targetOf(node: Node): RangeVar | undefined {
  const altering = as(node, "AlterTableStmt") ?? as(node, "RenameStmt") ?? as(node, "AlterObjectSchemaStmt");
  const { relation } = altering ?? as(node, "IndexStmt") ?? as(node, "CreateTrigStmt") ?? {};
  const { table } = as(node, "CreatePolicyStmt") ?? as(node, "AlterPolicyStmt") ?? {};
  const { view, replace = false } = as(node, "ViewStmt") ?? {};
  return relation ?? table ?? (replace ? view : undefined) ?? as(node, "AlterSeqStmt")?.sequence;
}

/** Whether an attempt without locks is worthwhile (catalog/temporary-unlocked). */
function mayBeTemporary(setup: StatementSetup, block: TransactionBlock, node: Node): boolean {
  if (/Role|Owned|Database|Extension|DefaultPrivileges|CreateSchema|Reindex/.test(tagOf(node))) return false;
  if (block.state.temporary.isEmpty)
    return setup.path.includes(TEMPORARY_SCHEMA) || /"relpersistence":"t"|"pg_temp"/.test(JSON.stringify(node));
  const altered = alteredRelation(setup, block, node);
  return altered === undefined || isTemporary(altered);
}

async function attemptDdl<T>(
  { session, setup, routines, events }: DdlRunner,
  statement: ParsedStatement,
  block: TransactionBlock,
  work: (ddl: DdlContext) => Promise<T>,
  { announced, lock }: AttemptOptions,
): Promise<DdlAttempt<T>> {
  const { services, database, user } = session;
  const { store } = services;
  const temporary = { schema: setup.temporary, objects: block.state.temporary };
  const plain = block.transaction.statement();
  const range = targetOf(statement.node);
  // Any other role gets an error, or changes something else, without making the owner wait.
  const target = (catalog: CatalogVersion): CatalogObject | undefined => {
    const relation = range && setup.uncheckedRelation(catalog, range);
    const right = "ReindexStmt" in statement.node ? "maintains" : "owns";
    return relation !== undefined && session.roles.authority[right](relation) ? relation : undefined;
  };
  let change: CatalogChange;
  if (lock === undefined) {
    const { shared } = await setup.current(block);
    const context = { database: database.oid, store, statement: plain, temporary };
    change = CatalogChange.beginTemporary(context, shared, block.state.draft);
  } else {
    const options = { lock, temporary, target, usesSnapshot: block.level !== "read-committed" };
    change = await CatalogChange.begin(database.oid, store, plain, block.state.draft, options);
    withdrawChecks(change, target(change.catalog)?.oid ?? 0, announced);
  }
  for (const { table } of block.state.deferredChecks) change.markPendingChecks(table);
  for (const { firing } of listDeferred(block.state.deferredEvents).flatMap(({ events }) => events))
    if (firing.relation.kind === "table") change.markPendingChecks(firing.relation);
  const sequences = new NewSequences(services.sequences, (storage) => change.hasCreated(storage));
  const execution: SessionExecution = {
    ...setup.execution(block, change.catalog, [], plain),
    sequences,
    /** A new column may take its values from a sequence that this statement created. */
    get catalog() {
      return change.catalog;
    },
  };
  const context = (): PlanContext => setup.context(block, change.catalog, []);
  const rows = new StoredRows({
    context: () => forEvaluation(context()),
    execution,
    trustsForeignKeys: execution.owner.trustsForeignKeys,
    // Above READ COMMITTED the transaction's snapshot may be older than the table lock.
    newStatement: () => block.transaction.statement(block.level !== "read-committed"),
    hasVectorsAndRanges: store.hasVectorsAndRanges,
    onCopy: (...copy) => services.analyzer.inherit(database.oid, ...copy),
    onFill: (table, index) => {
      if (block.level !== "read-committed") change.markBuiltAfterSnapshot(table, index);
    },
  });
  const { authority } = session.roles;
  const roles = new RoleChanges(authority, {
    client: session.roles,
    settingOf: (set) => assignmentOf(session, set),
    newSerial: () => newSerial(services.random),
  });
  const ddl = new DdlContext({
    change,
    plan: { ...withoutPrivileges(context()), ddlText: statement.text },
    text: statement.text,
    user,
    settings: session.settings,
    authority,
    roles,
    rows,
    sequences,
    execution,
    notice: (notice) => sendNotice(session, notice),
  });
  const before = change.catalog;
  const report = events?.observe(ddl);
  const run = (): Promise<T> => preservingReferences(ddl, statement.node, () => work(ddl));
  const result = await lockingRoles(ddl, run);
  const command = nameOfDdl(statement.node).replace("TRUNCATE TABLE", "TRUNCATE");
  const isTemplate = database.name === TEMPLATE_DATABASE;
  if (isTemplate && ("AlterDefaultPrivilegesStmt" in statement.node || !hasSameContents(before, change.catalog)))
    throw templateUnchangeable(command);
  if (routines !== undefined) checkTablesUnchanged(routines.activeRelations(), before, change.catalog, command);
  await change.lockChanges();
  report?.();
  return { result, change, sequences, execution, roles, changesDatabases: hasChangedDatabases(ddl) };
}
