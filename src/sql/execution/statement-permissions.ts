/**
 * The permission that each class of statement needs on the session's database, before it is analyzed.
 * For a role from CREATE ROLE, and a user whom GRANT has named, privileges decide instead (`session-roles.ts`).
 *
 * sql-access/default-ddl. A statement that is not listed here needs `ddl`.
 * sql-access/nested-writes. A statement that can write without being a change, such as a query with `nextval`, FOR
 *     UPDATE or a data-modifying WITH, needs `write` at the point where a read-only transaction would reject it.
 */
import type { Node } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { isTemporary } from "../catalog/relation.ts";
import type { SqlAction } from "../contract/sql-session.ts";
import type { StatementChange } from "../dml/plan-change.ts";
import { readOnly } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { asOfIn } from "../syntax/as-of-clause.ts";
import { as, tagOf } from "../syntax/node-tag.ts";
import type { SessionContext } from "./session-context.ts";
import { restricted } from "./session-roles.ts";

type Session = Pick<SessionContext, "permissions" | "roles" | "database">;

const classes: Readonly<Record<Exclude<SqlAction, "ddl">, readonly string[]>> = {
  connect: [
    ...["TransactionStmt", "VariableSetStmt", "VariableShowStmt", "DiscardStmt", "DeallocateStmt", "ClosePortalStmt"],
    ...["UnlistenStmt", "ConstraintsSetStmt", "CheckPointStmt"],
  ],
  read: [
    ...["SelectStmt", "PrepareStmt", "ExecuteStmt", "DeclareCursorStmt", "FetchStmt", "CopyStmt", "ExplainStmt"],
    "ListenStmt",
    ...["DoStmt", "CallStmt"], // each of their statements is checked
  ],
  write: ["InsertStmt", "UpdateStmt", "DeleteStmt", "MergeStmt", "NotifyStmt", "VacuumStmt"],
};

const statementActions: ReadonlyMap<string, SqlAction> = new Map(
  // The keys of `classes` are actions.
  Object.entries(classes).flatMap(([action, tags]) => tags.map((tag) => [tag, action as SqlAction] as const)),
);

const ACCESS_SHARE = 1;

/** Fails with 42501. Writes and DDL also need `read`, because their conditions, errors and RETURNING reveal rows. */
export function checkStatement({ permissions, roles, database }: Session, node: Node): void {
  if (roles.isRestricted) checkRestricted(node);
  if (!("TransactionStmt" in node)) roles.catalog.requireCurrentDraft();
  if (permissions === undefined) return;
  if ("CreatedbStmt" in node) return roles.requireClass("ddl", node.CreatedbStmt.dbname ?? "");
  if ("DropdbStmt" in node) return roles.requireClass("ddl", node.DropdbStmt.dbname ?? "");
  const action = actionOf(node);
  // TRUNCATE defines nothing, and a job runs it with a narrowed token.
  if (action === "ddl" && !("TruncateStmt" in node)) roles.requireDdl();
  else roles.requireClass(action, database.name);
  if (action === "write" || action === "ddl") roles.requireClass("read", database.name);
}

/** The statements that change the state of the session beyond its settings. */
const sessionStatements: Readonly<Record<string, string>> = {
  ClosePortalStmt: "CLOSE",
  ConstraintsSetStmt: "SET CONSTRAINTS",
  DeallocateStmt: "DEALLOCATE",
  DiscardStmt: "DISCARD",
  ListenStmt: "LISTEN",
  PrepareStmt: "PREPARE",
  UnlistenStmt: "UNLISTEN",
};
const CURSOR_HOLD = 0x20;

/** session-roles/owners-code */
function checkRestricted(node: Node): void {
  const name = sessionStatements[tagOf(node)];
  if (name !== undefined) throw restricted(`execute ${name}`);
  if (((as(node, "DeclareCursorStmt")?.options ?? 0) & CURSOR_HOLD) !== 0)
    throw restricted("create a cursor WITH HOLD");
}

function actionOf(node: Node): SqlAction {
  if ("SelectStmt" in node || asOfIn(node) !== undefined) return "read";
  if ("LockStmt" in node) return node.LockStmt.mode === ACCESS_SHARE ? "read" : "write"; // pg_dump takes ACCESS SHARE
  return statementActions.get(tagOf(node)) ?? "ddl"; // sql-access/default-ddl
}

/** sql-access/nested-writes. Fails with 42501 or 25006. `what` names the statement or function. */
export function checkWritable({ roles, database }: Session, block: TransactionBlock, what: string): void {
  roles.requireClass("write", database.name);
  if (block.isReadOnly) throw readOnly(what);
}

/** Fails with 25006. A read-only transaction may change temporary tables. */
export function checkReadOnly(block: TransactionBlock, change: StatementChange, catalog: Catalog): void {
  if (!block.isReadOnly) return;
  if (isTemporary(change.table) && change.written.every((oid) => isTemporary(catalog.objectOf(oid) ?? { oid }))) return;
  throw readOnly(change.verb.split(" ")[0] ?? "");
}
