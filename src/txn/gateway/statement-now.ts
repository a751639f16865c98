/**
 * Fast path for READ COMMITTED statements that complete synchronously: writes that are only buffered, and reads that
 * this process can serve (`read-now.ts`, `locked-read.ts`). They need neither requests nor a timeout.
 * Leaves  all others to `statement-machine.ts`, which would give the same results for these.
 * Source  PostgreSQL's documentation, section 13.2.1 (each statement has a new snapshot, and sees the writes of its own
 *         transaction).
 */

import type { LockedReadRequest, TabletResponse } from "../tablet-protocol.ts";
import type { PlainRead, ReadResponse, Statement, StatementResult } from "../transaction-service.ts";
import { type LockedRead, planLockedRead, takeLockedValues } from "./locked-read.ts";
import type { TransactionState } from "./transaction-state.ts";

type ReadNow = (read: PlainRead) => ReadResponse | undefined;

export interface LocalAccess {
  /** Reads a few keys from any tablets. */
  readonly readNow: ReadNow;
  /** undefined: the leader is on another node, or busy. */
  readonly lockNow: (key: Uint8Array, request: LockedReadRequest) => TabletResponse | undefined;
}

const WRITTEN: StatementResult = { type: "written" };

/** Undefined: the fast path does not apply, and has done nothing that the general path would not also do. */
export function statementNow(
  statement: Statement,
  state: TransactionState,
  { readNow: read, lockNow }: LocalAccess,
): StatementResult | undefined {
  if (state.options.level !== "read-committed") return undefined;
  if (statement.type === "locked-read") return lockedNow(statement, state, read, lockNow);
  if (statement.type === "read" && state.runs !== undefined) return undefined; // its own rows are at the tablets
  if (statement.type === "read")
    return statement.lock === undefined && !state.isUnproved ? valuesNow(statement, state, read) : undefined;
  if (statement.type !== "write") return undefined;
  for (const { locks, ifAbsent } of statement.writes) if (locks === true || ifAbsent === true) return undefined;
  state.write(statement.writes);
  return WRITTEN;
}

/** A read that must wait for a lock or a proof is retried in `statement-machine.ts`, and keeps the locks acquired here. */
function lockedNow(
  statement: LockedRead,
  state: TransactionState,
  read: ReadNow,
  lock: LocalAccess["lockNow"],
): StatementResult | undefined {
  const plan = planLockedRead(statement, state);
  if (plan === undefined) return undefined;
  const { key, request, needsTimestamp } = plan;
  const at = needsTimestamp ? read({ type: "read", keys: [] })?.at : undefined;
  if (needsTimestamp && at === undefined) return undefined;
  const response = request && lock(key, request);
  if (response !== undefined && response.type !== "locked-values") return undefined;
  if (request !== undefined && response === undefined) return undefined;
  const end = takeLockedValues(statement, state, request, response);
  if (end.type !== "values" || end.needsProof) return undefined;
  return at === undefined ? { type: "values", values: end.values } : { type: "values", values: end.values, at };
}

/** isolation/one-timestamp */
function valuesNow(
  { keys, at: requested, written: before }: Extract<Statement, { readonly type: "read" }>,
  state: TransactionState,
  read: ReadNow,
): StatementResult | undefined {
  if (requested !== undefined && requested > state.newestSnapshot) return undefined;
  const { buffer } = state;
  const written = before ?? buffer.position;
  const own = keys.map((key) => buffer.get(key, written));
  const others = keys.filter((_, i) => own[i] === undefined);
  const response = read(
    requested === undefined ? { type: "read", keys: others } : { type: "read", keys: others, at: requested },
  );
  if (response?.type !== "values") return undefined;
  const { at } = response;
  state.snapshot = at;
  if (requested === undefined) state.newestSnapshot = at;
  let next = 0;
  const values = own.map((write) => (write === undefined ? response.values[next++] : write.value));
  return written === 0 ? { type: "values", values, at } : { type: "values", values, at, written };
}
