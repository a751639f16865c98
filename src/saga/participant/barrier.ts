/**
 * The barrier of a service that takes part in sagas: each effect happens once, whatever is repeated, late or out of order.
 * Owns    the rule by which rows of one table decide. The rows are written in the transaction of the service's own work.
 * Source  the barrier of the dtm project (sub-transaction barrier, 2021), whose table this is, so barriers in other languages can share it. Helland 2007
 *         (Life beyond Distributed Transactions), section 5, for remembering messages beside the data.
 *
 * E1. An action that was done is not done again: its first answer is given again.
 * E2. A compensation without its action has nothing to undo, and it leaves the row of the action behind. So the action, when it comes late, is refused.
 *
 *     charge       inserts (run, charge, action)                       the row is new: works
 *     charge       inserts the same                                    it is there: answers as the first time (E1)
 *     undo charge  inserts (run, charge, action) and (…, compensate)   the first is there, the second is new: works
 *     undo ship    inserts (run, ship, action) and (…, compensate)     both are new: nothing was shipped (E2)
 *     ship         inserts (run, ship, action)                         it is there, written by the compensation: refused (E2)
 */
import { utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import { type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import type { Branch, BranchOp } from "../http/branch-protocol.ts";

/** Rows of the barrier table for one branch, in a transaction that is open. */
export interface BarrierRows {
  /** Resolves with whether the row is new. If another transaction writes it, this one waits for its end. `by`: which operation writes it. */
  insert(op: BranchOp, by: BranchOp): Promise<boolean>;
  find(op: BranchOp): Promise<{ readonly by: string; readonly result: string | null } | undefined>;
  /** Fails if the row is not there any more: then the transaction has ended before its end. */
  save(op: BranchOp, result: string | null): Promise<void>;
}

export type Passed =
  | { readonly type: "done" | "repeated"; readonly value: unknown }
  /** A compensation: its action has never happened. */
  | { readonly type: "empty" }
  /** An action that comes after its compensation. */
  | { readonly type: "late" };

/** Does the work of one branch in a transaction of the service's own database, with its connection. */
export interface Barrier<C> {
  pass(branch: Branch, work: (connection: C) => unknown): Promise<Passed>;
}

export async function passBarrier(rows: BarrierRows, op: BranchOp, work: () => unknown): Promise<Passed> {
  const isEmpty = op === "compensate" && (await rows.insert("action", "compensate")); // E2
  if (!(await rows.insert(op, op))) {
    const before = await rows.find(op);
    if (before?.by !== op) return { type: "late" };
    return { type: "repeated", value: before.result === null ? undefined : JSON.parse(before.result) }; // E1
  }
  if (isEmpty) return { type: "empty" };
  const value: unknown = await work();
  await rows.save(op, value === undefined ? null : jsonText(value as JsonCompatible)); // what it is instead, it says
  return { type: "done", value };
}

/** Columns of dtm's table have 128 characters. */
const ID_MAX = 128;

/** Texts that are equal to no other text of this form, also in a table that ignores upper case, accents, or spaces at the end. */
const PLAIN = /^(?:[ -@[-~]*[!-@[-~])?$/;

/** `isExact`: the table compares texts by their bytes. Elsewhere, `Order` and `order` get a digest each that tells them apart. */
export function barrierId(text: string, isExact: boolean): string {
  if (text.length <= ID_MAX && (isExact || PLAIN.test(text))) return text;
  const digest = Array.from(sha256(utf8(text)), (byte) => byte.toString(16).padStart(2, "0"));
  return `${text.slice(0, ID_MAX - 65).toWellFormed()}#${digest.join("")}`;
}

/** Names of tables come from the program, not from users; still, nothing but a name gets into a statement. */
export function checkedTable(table: string): string {
  if (/^[A-Za-z_]\w*(\.[A-Za-z_]\w*)?$/.test(table)) return table;
  throw new TypeError(`Cannot use the table ${table}: its name must have letters, digits and _ only`);
}
