/**
 * Holds back the notices of a statement that changes or locks rows, until it can no longer be retried.
 *
 * routines/notices-once. The client receives the notices of the last attempt of such a statement, and no others. Only
 *     if they exceed `HELD_BYTES_MAX` are they sent earlier.
 *
 * A trigger reports `OLD.n` of row 1, and then its UPDATE finds that row 2 was changed concurrently. Without this, the
 * client would receive the notice for row 1 twice.
 */
import type { Node } from "@pgsql/types";
import type { SqlListener } from "../contract/sql-session.ts";
import { isChange } from "../dml/plan-change.ts";
import type { SqlNotice } from "../values/sql-row.ts";

const HELD_BYTES_MAX = 1024 * 1024;
/** The approximate memory of a notice without its strings. */
const NOTICE_BYTES = 150;

const bytesOf = ({ message, detail = "", hint = "", where = "" }: SqlNotice): number =>
  NOTICE_BYTES + message.length + detail.length + hint.length + where.length;

/** Other statements send their notices immediately, so that a long function or DO can report its progress. */
const mayChangeOrLock = (node: Node): boolean =>
  "SelectStmt" in node ? (node.SelectStmt.lockingClause ?? node.SelectStmt.withClause) !== undefined : isChange(node);

export class HeldNotices {
  readonly #session: { readonly listener: SqlListener };
  readonly #held: SqlNotice[] = [];
  #bytes = 0;
  /** The number of held notices that have been sent. Marks count from the first of them. */
  #sent = 0;
  #holders = 0;

  constructor(session: { readonly listener: SqlListener }) {
    this.#session = session;
  }

  /** Call before the first attempt of a statement, and `release` after the last. undefined: it holds nothing. */
  hold(statement: Node): number | undefined {
    return this.#holders === 0 && !mayChangeOrLock(statement) ? undefined : this.holdFromNow();
  }

  /** Like `hold`, for any statement. */
  holdFromNow(): number {
    this.#holders++;
    return this.#sent + this.#held.length;
  }

  /** routines/notices-once. Call before another attempt. */
  discard(mark: number | undefined): void {
    if (mark === undefined) return;
    for (const notice of this.#held.splice(Math.max(0, mark - this.#sent))) this.#bytes -= bytesOf(notice);
  }

  release(mark: number | undefined): void {
    if (mark !== undefined && --this.#holders === 0 && this.#held.length > 0) this.#sendAll();
  }

  send(notice: SqlNotice): void {
    this.#held.push(notice);
    this.#bytes += bytesOf(notice);
    if (this.#holders === 0 || this.#bytes > HELD_BYTES_MAX) this.#sendAll();
  }

  #sendAll(): void {
    this.#sent += this.#held.length;
    this.#bytes = 0;
    for (const notice of this.#held.splice(0)) this.#session.listener.notice(notice);
  }
}
