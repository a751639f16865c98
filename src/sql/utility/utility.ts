/**
 * Utility statements (not queries, DML or DDL): transaction control, settings, prepared statements, cursors, COPY, and
 * administrative commands.
 * Source  standard_ProcessUtility() in src/backend/tcop/utility.c of PostgreSQL 15, for tags and messages.
 */

import type { ExplainStmt, Node, TransactionStmt, VariableSetStmt } from "@pgsql/types";
import type { StatementDescription } from "../contract/sql-session.ts";
import { currentParameters, isUserDefined } from "../execution/current-parameters.ts";
import { queueNotification, textColumn, warn } from "../execution/notices.ts";
import { isPlannable } from "../execution/planned-statement.ts";
import type { BoundParameters, RunOptions, SessionContext } from "../execution/session-context.ts";
import { changeSetting, checkOutsideBlock, formatSetting, resetSetting } from "../execution/transaction-settings.ts";
import { slotsOfSession } from "../feed/session-slots.ts";
import { quotedName } from "../functions/quote.ts";
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { inMemoryRows, type StatementRun } from "../state/portal.ts";
import { asOfIn } from "../syntax/as-of-clause.ts";
import { as, tagOf } from "../syntax/node-tag.ts";
import { innerStatement, type ParsedStatement } from "../syntax/parse-statement.ts";
import { subscriptionTag } from "../syntax/subscription-tag.ts";
import { intervalText } from "../values/interval-text.ts";
import { intervalTypmod, parseIntervalAs } from "../values/interval-typmod.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import { textType } from "../values/text-types.ts";
import { defaultValueSettings } from "../values/value-environment.ts";
import { analyzeTables } from "./analyze.ts";
import { describeAsOf, runAsOf, setSnapshot } from "./as-of.ts";
import { copy } from "./copy.ts";
import { createTableAs, type InnerQuery, tableAsOf, withTargetTable } from "./create-table-as.ts";
import { closeCursor, declareCursor, fetchRows } from "./cursor-statements.ts";
import { createDatabase, dropDatabase } from "./databases.ts";
import { explainOptions, explainQuery } from "./explain-statement.ts";
import { lockTables } from "./lock-table.ts";
import { deallocate, execute, innerQuery, prepare } from "./prepared-statements.ts";
import { finishPrepared } from "./prepared-transactions.ts";
import { refreshMaterializedView } from "./refresh.ts";
import { runSubscriptionStatement } from "./subscriptions.ts";

const done = (tag: string): StatementRun => ({ type: "done", tag });

/** Describes any statement, or an empty one, for Parse. */
export async function describe(
  session: SessionContext,
  statement: ParsedStatement | undefined,
  bound: readonly number[],
): Promise<StatementDescription> {
  if (statement !== undefined && isPlannable(statement.node)) return await session.runner.describe(statement, bound);
  const asOf = statement && asOfIn(statement.node);
  if (statement !== undefined && asOf !== undefined && isPlannable(asOf.statement))
    return await describeAsOf(session, asOf, statement, bound);
  if (statement !== undefined && "CallStmt" in statement.node)
    return await session.runner.routines.describe(statement, bound);
  const columns = statement && resultColumnsOf(session, statement.node);
  const query = statement?.text.includes("$") === true ? queryIn(statement.node) : undefined;
  if (statement === undefined || query === undefined) {
    // Parameters that the client has declared are bound even though the statement cannot use them.
    const { types } = session.environment;
    return { parameterTypes: bound.map((oid) => types.byOid(oid) ?? textType), columns };
  }
  const { parameterTypes } = await session.runner.describe(innerStatement(query, statement), bound);
  return { parameterTypes, columns };
}

export function resultColumnsOf(session: SessionContext, node: Node): readonly ResultColumn[] | undefined {
  if ("VariableShowStmt" in node) return showColumns(node.VariableShowStmt.name ?? "");
  if ("ExplainStmt" in node) return [textColumn("QUERY PLAN")];
  if ("ExecuteStmt" in node) return session.prepared.get(node.ExecuteStmt.name ?? "")?.description.columns;
  if (!("FetchStmt" in node) || node.FetchStmt.ismove === true) return undefined;
  return session.cursors.get(node.FetchStmt.portalname ?? "")?.columns;
}

/** Returns the nested query, which may have parameters. */
function queryIn(node: Node): Node | undefined {
  const query = (as(node, "ExplainStmt") ?? as(node, "DeclareCursorStmt") ?? tableAsOf(node))?.query;
  return query === undefined || isPlannable(query) ? query : queryIn(query);
}

export function runUtility(
  session: SessionContext,
  statement: ParsedStatement,
  options: RunOptions,
): MaybePromise<StatementRun> {
  const { node } = statement;
  if ("TransactionStmt" in node) return runCoroutine(controlTransaction(session, node.TransactionStmt));
  if ("DoStmt" in node || "CallStmt" in node) return session.runner.routines.run(statement, options);
  const asOf = asOfIn(node);
  return asOf === undefined ? runOther(session, statement, options) : runAsOf(session, asOf, statement, options);
}

async function runOther(
  session: SessionContext,
  statement: ParsedStatement,
  { mayCommit, parameters, described, formats, limits }: RunOptions,
): Promise<StatementRun> {
  const { node } = statement;
  const bound = { parameters, parameterTypes: described?.parameterTypes.map(({ oid }) => oid) ?? [] };
  if (described?.parameterTypes.some(isUserDefined) === true) {
    const [{ setup }, block] = [session.runner, session.begin()];
    const { environment } = setup.context(block, await setup.current(block), []);
    bound.parameters = currentParameters(parameters, described.parameterTypes, environment);
  }
  if ("VariableSetStmt" in node && isUnknownRole(session, node.VariableSetStmt)) await session.roles.refresh();
  if ("VariableSetStmt" in node && node.VariableSetStmt.name === "TRANSACTION SNAPSHOT")
    return await setSnapshot(session, (node.VariableSetStmt.args ?? []).map(valueOf).join());
  if ("VariableSetStmt" in node) return done(setVariable(session, node.VariableSetStmt));
  if ("VariableShowStmt" in node) return show(session, node.VariableShowStmt.name ?? "");
  if ("DiscardStmt" in node) return done(await discard(session, node.DiscardStmt.target));
  if ("PrepareStmt" in node) return done(await prepare(session, node.PrepareStmt, statement));
  if ("ExecuteStmt" in node) return await execute(session, node.ExecuteStmt, statement, { mayCommit, formats, limits });
  if ("DeallocateStmt" in node) return done(deallocate(session, node.DeallocateStmt));
  if ("DeclareCursorStmt" in node) return done(await declareCursor(session, node.DeclareCursorStmt, statement, bound));
  if ("FetchStmt" in node)
    return await fetchRows(session, node.FetchStmt, formats !== undefined && described === undefined);
  if ("ClosePortalStmt" in node) return done(await closeCursor(session, node.ClosePortalStmt.portalname));
  if ("CopyStmt" in node) return await copy(session, node.CopyStmt, statement);
  if ("ExplainStmt" in node) {
    const lines = await explainStatement(session, node.ExplainStmt, statement, bound);
    const rows = inMemoryRows(lines.map((line) => [line]));
    return { type: "rows", columns: [textColumn("QUERY PLAN")], rows, tag: "EXPLAIN", isCompleteTag: true };
  }
  if ("VacuumStmt" in node) return done(await analyzeTables(session, node.VacuumStmt, statement.text));
  const tableAs = tableAsOf(node);
  if (tableAs !== undefined) return done(await createTableAs(session, tableAs, statement, bound));
  if ("RefreshMatViewStmt" in node)
    return done(await refreshMaterializedView(session, node.RefreshMatViewStmt, statement));
  if ("CreatedbStmt" in node) return done(await createDatabase(session, node.CreatedbStmt));
  if ("DropdbStmt" in node) return done(await dropDatabase(session, node.DropdbStmt));
  if ("ListenStmt" in node) {
    const { conditionname = "" } = node.ListenStmt;
    listen(session, (channels) => channels.add(conditionname));
    return done("LISTEN");
  }
  if ("UnlistenStmt" in node) {
    const { conditionname } = node.UnlistenStmt;
    listen(session, (channels) => (conditionname === undefined ? channels.clear() : channels.delete(conditionname)));
    return done("UNLISTEN");
  }
  if ("NotifyStmt" in node) {
    queueNotification(session, node.NotifyStmt.conditionname ?? "", node.NotifyStmt.payload ?? "");
    return done("NOTIFY");
  }
  if ("ConstraintsSetStmt" in node) return done(await setConstraints(session, node.ConstraintsSetStmt));
  if ("LockStmt" in node) return done(await lockTables(session, node.LockStmt));
  if ("CheckPointStmt" in node) return done("CHECKPOINT");
  const tag = subscriptionTag(node);
  if (tag !== undefined) return done(await runSubscriptionStatement(session, node, tag));
  throw notSupported(nameOfStatement(node));
}

/** Statements whose parse node name differs from their SQL name. */
const statementNames: Readonly<Record<string, string>> = {
  RuleStmt: "CREATE RULE",
};

/** `CreateCastStmt` is CREATE CAST. */
function nameOfStatement(node: Node): string {
  const tag = tagOf(node);
  return (
    statementNames[tag] ??
    tag
      .replace(/Stmt$/, "")
      .replace(/\B[A-Z]/g, " $&")
      .toUpperCase()
  );
}

// Transactions

function* controlTransaction(session: SessionContext, statement: TransactionStmt): Coroutine<StatementRun> {
  const { kind, savepoint_name: name = "", gid = "", chain } = statement;
  if (chain === true) return yield* awaited(endAndChain(session, kind === "TRANS_STMT_COMMIT"));
  switch (kind) {
    case "TRANS_STMT_BEGIN":
    case "TRANS_STMT_START": {
      const tag = kind === "TRANS_STMT_BEGIN" ? "BEGIN" : "START TRANSACTION";
      if (session.block?.isExplicit === true) warn(session, "25001", "there is already a transaction in progress");
      else session.begin(true);
      setModes(session, statement.options ?? []);
      return done(tag);
    }
    case "TRANS_STMT_COMMIT":
      if (session.block?.isExplicit !== true) {
        warn(session, "25P01", "there is no transaction in progress");
        yield* awaited(session.commit());
        return done("COMMIT");
      }
      return done((yield* awaited(session.commit())) === "committed" ? "COMMIT" : "ROLLBACK");
    case "TRANS_STMT_ROLLBACK":
      if (session.block?.isExplicit !== true) warn(session, "25P01", "there is no transaction in progress");
      session.rollBack();
      return done("ROLLBACK");
    case "TRANS_STMT_SAVEPOINT":
      yield* awaited(explicitBlock(session, "SAVEPOINT").savepoint(name));
      return done("SAVEPOINT");
    case "TRANS_STMT_RELEASE":
      yield* awaited(explicitBlock(session, "RELEASE SAVEPOINT").release(name));
      return done("RELEASE");
    case "TRANS_STMT_ROLLBACK_TO": {
      const discarded = session.block?.state.draft;
      session.closePortals(yield* awaited(explicitBlock(session, "ROLLBACK TO SAVEPOINT").rollBackTo(name)));
      session.sequenceValues.rollBack(discarded, session.block?.state.draft);
      session.advisoryLocks.unpin(session.block?.state.advisoryPins ?? 0);
      session.report(); // settings roll back too
      return done("ROLLBACK");
    }
    case "TRANS_STMT_PREPARE":
      if (session.block?.isExplicit !== true) warn(session, "25P01", "there is no transaction in progress");
      if (!session.isInBlock) return done("ROLLBACK");
      session.begin();
      return done((yield* awaited(session.commit(gid))) === "committed" ? "PREPARE TRANSACTION" : "ROLLBACK");
    default:
      return done(yield* awaited(finishPrepared(session, gid, kind === "TRANS_STMT_COMMIT_PREPARED")));
  }
}

function explicitBlock(session: SessionContext, what: string): NonNullable<SessionContext["block"]> {
  const { block } = session;
  if (block?.isExplicit === true) return block;
  throw new SqlError("25P01", `${what} can only be used in transaction blocks`);
}

/** ISOLATION LEVEL, READ ONLY and DEFERRABLE. `prefix`: the name prefix of the corresponding settings. */
function setModes(session: SessionContext, options: readonly Node[], prefix = ""): void {
  for (const option of options) {
    const { defname = "", arg } = as(option, "DefElem") ?? {};
    changeSetting(session, prefix + defname, arg === undefined ? "" : valueOf(arg), false);
  }
}

/** AND CHAIN: the next transaction begins immediately, with the same modes. */
async function endAndChain(session: SessionContext, isCommit: boolean): Promise<StatementRun> {
  const { past } = explicitBlock(session, `${isCommit ? "COMMIT" : "ROLLBACK"} AND CHAIN`);
  if (past !== undefined) throw notSupported("AND CHAIN with AS OF SYSTEM TIME");
  const modes = ["isolation", "read_only", "deferrable"].map((mode) => `transaction_${mode}`);
  const values = modes.map((name) => formatSetting(session, name));
  const isCommitted = isCommit && (await session.commit()) === "committed";
  session.rollBack();
  session.begin(true);
  for (const [i, name] of modes.entries()) changeSetting(session, name, values[i] ?? "", true);
  return done(isCommitted ? "COMMIT" : "ROLLBACK");
}

// Settings

/** Another node may have created the role a moment ago. */
const isUnknownRole = ({ roles }: SessionContext, { name, args: [value] = [] }: VariableSetStmt): boolean =>
  (name === "role" || name === "session_authorization") &&
  value !== undefined &&
  valueOf(value) !== "none" &&
  roles.catalog.role(valueOf(value)) === undefined;

function setVariable(
  session: SessionContext,
  { kind, name = "", args = [], is_local: isLocal = false }: VariableSetStmt,
): string {
  switch (kind) {
    case "VAR_RESET_ALL":
      session.settings = session.settings.resetAll();
      return "RESET";
    case "VAR_RESET":
    case "VAR_SET_DEFAULT":
      resetSetting(session, name, isLocal);
      return kind === "VAR_RESET" ? "RESET" : "SET";
    case "VAR_SET_CURRENT":
      changeSetting(session, name, formatSetting(session, name), isLocal);
      return "SET";
    case "VAR_SET_MULTI":
      if (name !== "TRANSACTION" && name !== "SESSION CHARACTERISTICS") throw notSupported(`SET ${name}`);
      if (name === "TRANSACTION" && !session.isInBlock)
        warn(session, "25P01", "SET TRANSACTION can only be used in transaction blocks");
      setModes(session, args, name === "TRANSACTION" ? "" : "default_");
      return "SET";
    default: {
      if (isLocal && !session.isInBlock) warn(session, "25P01", "SET LOCAL can only be used in transaction blocks");
      changeSetting(session, name, valuesOf(name, args), isLocal);
      return "SET";
    }
  }
}

function valuesOf(name: string, args: readonly Node[]): string {
  if (args.length > 1 && !/^(search_path|datestyle)$/i.test(name))
    throw new SqlError("22023", `SET ${name} takes only one argument`);
  const isList = name.toLowerCase() === "search_path";
  return args.map((node) => (isList ? pathItem(valueOf(node)) : valueOf(node))).join(", ");
}

/** Checks the SET clause of ALTER ROLE or ALTER DATABASE. Returns the name, and no value for RESET. */
export function assignmentOf(
  session: SessionContext,
  { kind, name = "", args = [] }: VariableSetStmt,
): readonly [string, string | undefined] {
  if (kind === "VAR_SET_MULTI") throw notSupported(`SET ${name} here`);
  const key = canonicalName(name.toLowerCase());
  if (kind === "VAR_RESET" || kind === "VAR_SET_DEFAULT") return [key, undefined];
  const value = kind === "VAR_SET_CURRENT" ? formatSetting(session, name) : valuesOf(name, args);
  session.settings.set(name, value, false);
  return [key, value];
}

const pathItem = (name: string): string => (/^[a-z_][a-z0-9_$]*$/.test(name) ? name : quotedName(name));

function valueOf(node: Node): string {
  const constant = as(node, "A_Const");
  if (constant === undefined) {
    // SET TIME ZONE INTERVAL '-05:30' HOUR TO MINUTE
    const { arg, typeName } = as(node, "TypeCast") ?? {};
    const modifiers = (typeName?.typmods ?? []).map(valueOf);
    const typmod = modifiers.length === 0 ? -1 : intervalTypmod(modifiers);
    const interval = parseIntervalAs(arg === undefined ? "" : valueOf(arg), typmod, defaultValueSettings);
    return `INTERVAL '${intervalText(interval)}'`;
  }
  if (constant.sval !== undefined) return constant.sval.sval ?? "";
  if (constant.ival !== undefined) return String(constant.ival.ival ?? 0);
  if (constant.fval !== undefined) return constant.fval.fval ?? "0";
  return constant.boolval?.boolval === true ? "on" : "off";
}

const canonicalName = (name: string): string =>
  ["TimeZone", "DateStyle", "IntervalStyle"].find((it) => it.toLowerCase() === name.toLowerCase()) ?? name;

const showColumns = (name: string): readonly ResultColumn[] =>
  name === "all"
    ? [textColumn("name"), textColumn("setting"), textColumn("description")]
    : [textColumn(canonicalName(name))];

function show(session: SessionContext, name: string): StatementRun {
  const rows =
    name === "all"
      ? session.settings.all().map((it) => [it.name, it.value, it.description])
      : [[formatSetting(session, name)]];
  return { type: "rows", columns: showColumns(name), rows: inMemoryRows(rows), tag: "SHOW", isCompleteTag: true };
}

async function discard(session: SessionContext, target: string | undefined): Promise<string> {
  if (target === "DISCARD_ALL") {
    checkOutsideBlock(session, "DISCARD ALL");
    await slotsOfSession(session).dropTemporary();
    session.settings = session.settings.reset("session_authorization").reset("role").resetAll().withoutCustomNames();
    deallocate(session, { isall: true });
    session.closePortals(0);
    session.sequenceValues.clear();
    session.channels.clear();
    session.services.notifications.forget(session);
    session.advisoryLocks.releaseAll();
    await session.runner.discardTemporary();
    return "DISCARD ALL";
  }
  if (target === "DISCARD_TEMP") await session.runner.discardTemporary();
  if (target === "DISCARD_SEQUENCES") session.sequenceValues.clear();
  return (target ?? "DISCARD_TEMP").replace("_", " ");
}

// Other statements

function listen(session: SessionContext, change: (channels: Set<string>) => unknown): void {
  const block = session.begin();
  const channels = new Set(block.state.channels ?? session.channels);
  change(channels);
  block.state = { ...block.state, channels };
}

async function setConstraints(
  session: SessionContext,
  { constraints, deferred }: { readonly constraints?: Node[]; readonly deferred?: boolean },
): Promise<string> {
  const { block } = session;
  if (!session.isInBlock) warn(session, "25P01", "SET CONSTRAINTS can only be used in transaction blocks");
  if (block === undefined) return "SET CONSTRAINTS";
  const names = constraints?.flatMap((node) => as(node, "RangeVar") ?? []);
  await session.runner.constraints.setMode(block, names, deferred === true ? "deferred" : "immediate");
  return "SET CONSTRAINTS";
}

/** The output lines of any EXPLAIN, also of EXECUTE and DECLARE. With ANALYZE, CREATE TABLE … AS fills its table. */
async function explainStatement(
  session: SessionContext,
  { query, options = [] }: ExplainStmt,
  enclosing: ParsedStatement,
  outer: BoundParameters,
): Promise<readonly string[]> {
  if (query === undefined) throw notSupported("EXPLAIN of this statement");
  const tableAs = tableAsOf(query);
  const explain = ({ statement: { node, text, variables }, given }: InnerQuery): Promise<readonly string[]> =>
    explainQuery(session, { node: { ExplainStmt: { query: node, options } }, text, variables }, given);
  if (tableAs !== undefined && explainOptions(options).isAnalyzed)
    return (await withTargetTable(session, tableAs, enclosing, outer, explain)) ?? [];
  const inner = (tableAs ?? as(query, "DeclareCursorStmt"))?.query ?? query;
  return await explain(await innerQuery(session, inner, enclosing, outer));
}
