/** The settings of the open transaction: its isolation level and access mode. */
import { SqlError } from "../sql-error.ts";
import { isolationLevel } from "../state/settings.ts";
import type { SessionContext } from "./session-context.ts";

const ofTransaction = /^transaction_(isolation|read_only|deferrable)$/i;

/** Returns the value as SHOW and `current_setting` format it. Fails with 42704 for an unknown name. */
export function formatSetting({ block, settings }: SessionContext, name: string): string {
  switch (name.toLowerCase()) {
    case "transaction_isolation":
      if (block?.isUncommitted === true) return "read uncommitted";
      return block?.level.replace("-", " ") ?? settings.show("default_transaction_isolation");
    case "transaction_read_only":
      return block === undefined ? settings.show("default_transaction_read_only") : block.isReadOnly ? "on" : "off";
    case "transaction_deferrable":
      return (block?.isDeferrable ?? settings.isOn("default_transaction_deferrable")) ? "on" : "off";
    default:
      return settings.show(name);
  }
}

/** Returns undefined for an unknown name. */
export function knownSetting(session: SessionContext, name: string): string | undefined {
  try {
    return formatSetting(session, name);
  } catch (error) {
    if (error instanceof SqlError) return undefined;
    throw error;
  }
}

export const pastIsReadOnly = (): SqlError =>
  new SqlError("25006", "cannot write or lock in a transaction with AS OF SYSTEM TIME");

/** SET and `set_config`. Outside a transaction a local setting has no effect, but its value is validated. */
export function changeSetting(session: SessionContext, name: string, value: string, isLocal: boolean): void {
  const key = name.toLowerCase();
  const isOfTransaction = ofTransaction.test(key);
  const settings = session.settings.set(name, value, isLocal || isOfTransaction);
  const { block } = session;
  if (block === undefined && (isLocal || isOfTransaction)) return;
  if (block !== undefined && key === "transaction_isolation") {
    const level = isolationLevel(settings.get(key));
    if (formatSetting(session, key) === settings.get(key)) return;
    if (block.isUsed) throw new SqlError("25001", "SET TRANSACTION ISOLATION LEVEL must be called before any query");
    if (block.hasSavepoints)
      throw new SqlError("25001", "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction");
    if (block.past !== undefined)
      throw new SqlError("25001", "a transaction with AS OF SYSTEM TIME is always REPEATABLE READ");
    if (block.state.explicitLocks !== undefined) {
      throw new SqlError("25001", "SET TRANSACTION ISOLATION LEVEL must be called before LOCK TABLE", {
        detail: "Changing the level would release the locks.",
      });
    }
    session.restartBlock(level);
    session.begin().isUncommitted = settings.get(key) === "read uncommitted";
  } else if (block !== undefined && key === "transaction_read_only") {
    const isReadOnly = settings.isOn(key);
    if (block.past !== undefined && !isReadOnly) throw pastIsReadOnly();
    if (block.isReadOnly && !isReadOnly && block.hasSavepoints)
      throw new SqlError("25001", "cannot set transaction read-write mode inside a read-only transaction");
    if (block.isReadOnly && !isReadOnly && block.isUsed)
      throw new SqlError("25001", "transaction read-write mode must be set before any query");
    block.isReadOnly = isReadOnly;
  } else if (block !== undefined && key === "transaction_deferrable") {
    const when = block.hasSavepoints ? "cannot be called within a subtransaction" : "must be called before any query";
    if (block.isUsed || block.hasSavepoints) throw new SqlError("25001", `SET TRANSACTION [NOT] DEFERRABLE ${when}`);
    block.isDeferrable = settings.isOn(key);
  } else session.settings = settings;
}

/** RESET, SET … TO DEFAULT, and `set_config` with null. */
export function resetSetting(session: SessionContext, name: string, isLocal: boolean): void {
  const settings = session.settings.reset(name, isLocal);
  if (ofTransaction.test(name)) changeSetting(session, name, settings.get(name), true);
  else if (!isLocal || session.block !== undefined) session.settings = settings;
}

/** 25001 for a statement that a rollback cannot undo, unless it is the first of its transaction. */
export function checkOutsideBlock({ isInBlock, block, runner }: SessionContext, what: string): void {
  if (runner.routines.isRunning && block?.isExplicit !== true)
    throw new SqlError("25001", `${what} cannot be executed from a function`);
  if (isInBlock) throw new SqlError("25001", `${what} cannot run inside a transaction block`);
  if (block?.isUntouched === false) throw new SqlError("25001", `${what} cannot be executed within a pipeline`);
}
