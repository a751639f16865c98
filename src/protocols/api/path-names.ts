/** Decodes the names in the paths of routes. A placeholder, such as `{tablet}`, means the same in every route. */

import { fields, parseRequest } from "../../api/fields.ts";
import { sessionId } from "../../api/inodes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, groupId, type NodeId, nodeId } from "../../base/ids.ts";
import { unknownRunError } from "../../saga/journals/journal-rules.ts";
import { isId } from "../../saga/stored-data.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import { parseTransactionId } from "../../txn/transaction-id.ts";

export const pathNames = {
  tablet: (name: string): GroupId => groupId(idOf(name, "tablet")),
  node: (name: string): NodeId => nodeId(idOf(name, "node")),
  pid: (name: string): number => idOf(name, "session"),
  transaction: (name: string): TransactionId => transactionOf(name),
  session: (id: string, operation: string): string => parseRequest(fields({ id: sessionId }), { id }, operation).id,
  name: (name: string): string => decoded(name),
  branch: (name: string): string => decoded(name),
  database: (name: string): string => decoded(name),
  id: (name: string): string => decoded(name),
  run: (name: string): string => runIdOf(name),
  backup: (name: string): string => backupNameOf(name),
  schedule: (name: string): string => backupNameOf(name),
  job: (name: string): string => name.slice(0, 100),

  // Their handlers validate these.
  handle: (name: string): string => name,
  setting: (name: string): string => name,
  txid: (name: string): string => name,
};

function idOf(name: string, what: string): number {
  const id = /^[1-9]\d{0,15}$/.test(name) ? Number(name) : Number.NaN;
  if (Number.isSafeInteger(id)) return id;
  const reason = "its id is an integer of at least 1";
  throw new AlthingError("REQUEST_INVALID", `Cannot find the ${what} ${name.slice(0, 64)}: ${reason}`);
}

function transactionOf(name: string): TransactionId {
  const id = parseTransactionId(name);
  if (id !== undefined) return id;
  const reason = "its id has 32 hexadecimal digits, as the list shows it";
  throw new AlthingError("REQUEST_INVALID", `Cannot find the transaction ${name.slice(0, 64)}: ${reason}`);
}

function decoded(name: string): string {
  try {
    return decodeURIComponent(name).slice(0, 128);
  } catch (cause) {
    throw new AlthingError("REQUEST_INVALID", "Cannot read the name in the path: invalid percent-encoding", { cause });
  }
}

/**
 * Decodes the id in the path. That of a child run contains `%2F`. A browser would resolve the ids `.` and `..`, so they
 * may have a slash before them; no id begins with one. Fails with NOT_FOUND.
 */
function runIdOf(name: string): string {
  try {
    const id = decodeURIComponent(name).replace(/^\/(?=\.\.?$)/, "");
    if (isId(id)) return id;
  } catch {
    // no run has a malformed id
  }
  throw unknownRunError(name.slice(0, 200));
}

function backupNameOf(name: string): string {
  if (/^[\w-]{0,64}$/.test(name)) return name;
  throw new AlthingError("NOT_FOUND", `Cannot find ${name.slice(0, 64)}: it is not the name of a job or a schedule`);
}
