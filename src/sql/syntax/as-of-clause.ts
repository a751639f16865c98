/**
 * AS OF SYSTEM TIME, which PostgreSQL's grammar lacks. When the parser rejects SQL at such a clause, the clause is
 * replaced by text of the same length and the statement is parsed again. So all locations stay valid, the words mean
 * nothing inside a string or a comment, and other statements pay nothing.
 *
 * as-of/own-node. The statement is wrapped in a node of its own. Code that does not know the node rejects it, and
 *     cannot run the statement at the present time by mistake.
 */
import type { Node } from "@pgsql/types";
import { utf8 } from "../../base/bytes.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as } from "./node-tag.ts";

export interface AsOfStmt {
  /** BEGIN, SET TRANSACTION, a query, or COPY TO. */
  readonly statement: Node;
  /** A timestamp, or a negative interval. */
  readonly time: string;
}

export interface RawStatement {
  readonly stmt?: Node;
  /** In bytes. */
  readonly stmt_location?: number;
  /** In bytes. Missing if the statement ends with the text. */
  readonly stmt_len?: number;
}

/** Each clause costs one more parse of the whole text. */
const CLAUSES_MAX = 16;
const CLAUSE = /\bas\s+of\s+system\s+time\b(?:\s*'([^']{0,200})')?/gi;
/** Here the grammar may need a transaction mode in the place of the clause. */
const BEFORE_MODE = /(?:\bbegin|\b(?:set|start)\s+transaction|,)\s*$/i;

/** as-of/own-node */
export const asOfIn = (node: Node): AsOfStmt | undefined => (node as { readonly AsOfStmt?: AsOfStmt }).AsOfStmt;

/** `parse` fails with SqlError. */
export function parseWithAsOf(
  text: string,
  parse: (text: string) => readonly RawStatement[],
  clauses = 0,
): readonly RawStatement[] {
  let clause: RegExpExecArray | undefined;
  try {
    return parse(text);
  } catch (error) {
    clause = error instanceof SqlError ? clauseAt(text, error.fields.position) : undefined;
    if (clause === undefined) throw error;
  }
  const { 0: whole, 1: time, index } = clause;
  if (time === undefined || !/^[\t-~]*$/.test(whole))
    throw new SqlError("42601", "AS OF SYSTEM TIME needs a string constant, such as '-5m' or '2026-03-01 09:30:00+00'");
  if (clauses === CLAUSES_MAX)
    throw new SqlError("54000", `a query string may have at most ${CLAUSES_MAX} AS OF SYSTEM TIME clauses`);
  const before = text.slice(0, index);
  const isMode = BEFORE_MODE.test(before.slice(-100));
  const rest = (isMode ? "READ ONLY" : "").padEnd(whole.length) + text.slice(index + whole.length);
  const statements = parseWithAsOf(before + rest, parse, clauses + 1);
  const location = utf8(before).length;
  const at = statements.findLastIndex(({ stmt_location = 0 }) => stmt_location <= location);
  return statements.map((raw, i) =>
    i === at && raw.stmt !== undefined ? { ...raw, stmt: wrap(raw.stmt, time) } : raw,
  );
}

/** `position` counts characters from 1. */
function clauseAt(text: string, position: number | undefined): RegExpExecArray | undefined {
  if (position === undefined) return undefined;
  let at = 0;
  for (let left = position - 1; left > 0; left--) at += (text.codePointAt(at) ?? 0) > 0xffff ? 2 : 1;
  return [...text.matchAll(CLAUSE)].find(({ 0: whole, index }) => index <= at && at < index + whole.length);
}

function wrap(statement: Node, time: string): Node {
  const inner = asOfIn(statement);
  if (inner?.time === time) return statement;
  if (inner !== undefined) throw notSupported("AS OF SYSTEM TIME with different times in one statement");
  const kind = as(statement, "TransactionStmt")?.kind;
  const copy = as(statement, "CopyStmt");
  const isAllowed =
    "SelectStmt" in statement ||
    (copy !== undefined && copy.is_from !== true) ||
    kind === "TRANS_STMT_BEGIN" ||
    kind === "TRANS_STMT_START" ||
    as(statement, "VariableSetStmt")?.name === "TRANSACTION";
  if (isAllowed) return { AsOfStmt: { statement, time } } as unknown as Node; // as-of/own-node
  throw new SqlError("0A000", "AS OF SYSTEM TIME is supported only in BEGIN, SET TRANSACTION, SELECT and COPY TO", {
    hint: "To bring old rows back, export them with COPY (SELECT … AS OF SYSTEM TIME …) TO, and load them with COPY FROM.",
  });
}
