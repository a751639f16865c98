/**
 * The barrier of a saga participant: each effect happens once, despite duplicate, late or reordered requests.
 * Owns    the deduplication rule, based on rows of one table that are written in the service's own transaction.
 * Source  the barrier of the dtm project (sub-transaction barrier, 2021), whose table this is, so barriers in other
 *         languages can share it. Helland 2007 (Life beyond Distributed Transactions), section 5, for storing processed
 *         messages with the data.
 *
 * barrier/action-once. A completed action is not executed again: its first response is returned.
 * barrier/late-action. A compensation without its action has nothing to undo, and inserts the action's row. So the
 *     action is rejected if it arrives later.
 * barrier/never-half. A row is marked as unfinished until its work has returned. So work that commits where no guard
 *     sees it, as in a procedure of MySQL, and then fails, is neither reported as done nor executed again.
 *
 *     charge       inserts (run, charge, action)                       new row: executes
 *     charge       inserts the same                                    exists: returns the first response
 *     undo charge  inserts (run, charge, action) and (…, compensate)   the first exists, the second is new: executes
 *     undo ship    inserts (run, ship, action) and (…, compensate)     both are new: nothing was shipped
 *     ship         inserts (run, ship, action)                         written by the compensation: rejected
 */
import { utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import { type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import type { Branch, BranchOp } from "../http/branch-protocol.ts";

/** The barrier rows of one branch, within an open transaction. */
export interface BarrierRows {
  /** Resolves with whether the row is new, after any transaction that is writing it. `by`: the writing operation. */
  insert(op: BranchOp, by: BranchOp, result: string | null): Promise<boolean>;
  find(op: BranchOp): Promise<{ readonly by: string; readonly result: string | null } | undefined>;
  /** Fails if the row no longer exists, which means that the transaction ended prematurely. */
  save(op: BranchOp, result: string | null): Promise<void>;
}

export type Passed =
  | { readonly type: "done" | "repeated"; readonly value: unknown }
  /** A compensation whose action never happened. */
  | { readonly type: "empty" }
  /** An action that arrives after its compensation. */
  | { readonly type: "late" };

/** Does the work of one branch in a transaction of the service's own database, with its connection. */
export interface Barrier<C> {
  pass(branch: Branch, work: (connection: C) => unknown): Promise<Passed>;
}

/** barrier/never-half. It is not JSON. */
const UNFINISHED = "unfinished";

export async function passBarrier(rows: BarrierRows, op: BranchOp, work: () => unknown): Promise<Passed> {
  const isEmpty = op === "compensate" && (await rows.insert("action", "compensate", null)); // barrier/late-action
  if (!(await rows.insert(op, op, isEmpty ? null : UNFINISHED))) {
    const before = await rows.find(op);
    if (before?.by !== op) return { type: "late" };
    if (before.result === UNFINISHED) {
      const next = "complete it, and set the result of its row in the barrier's table to null";
      throw new Error(`Cannot repeat the ${op}: an earlier attempt has committed a part of its work; ${next}`);
    }
    // barrier/action-once
    return { type: "repeated", value: before.result === null ? undefined : JSON.parse(before.result) };
  }
  if (isEmpty) return { type: "empty" };
  const value: unknown = await work();
  await rows.save(op, value === undefined ? null : jsonText(value as JsonCompatible)); // `jsonText` checks it
  return { type: "done", value };
}

/** Columns of dtm's table have 128 characters. */
const ID_MAX = 128;

/** Strings of this form stay distinct even in a collation that ignores case, accents or trailing spaces. */
const PLAIN = /^(?:[ -@[-~]*[!-@[-~])?$/;

/** `isExact`: the table compares bytewise. Otherwise `Order` and `order` get digests that distinguish them. */
export function barrierId(text: string, isExact: boolean): string {
  if (text.length <= ID_MAX && (isExact || PLAIN.test(text))) return text;
  return `${text.slice(0, ID_MAX - 65).toWellFormed()}#${(sha256(utf8(text))).toHex()}`;
}

/** Table names come from the program, not from users, but only a valid identifier may enter a statement. */
export function checkedTable(table: string): string {
  if (/^[A-Za-z_]\w*(\.[A-Za-z_]\w*)?$/.test(table)) return table;
  throw new TypeError(`Cannot use the table ${table}: its name must have letters, digits and _ only`);
}
