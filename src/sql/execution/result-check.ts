/**
 * Converts and measures the rows of a statement that has changed data, before its transaction commits.
 *
 * sql-session/deliverable-result. A statement whose result its client cannot receive fails before the commit. The rows
 *     are converted again when they are sent, and the limits that they have passed here no longer apply then.
 */
import { BYTE_WORK } from "../budget/budget.ts";
import { checkLongRowLength, HELD_OVERHEAD_BYTES } from "../budget/size-limits.ts";
import { PIECE_LENGTH } from "../budget/steps.ts";
import type { ResultLimits } from "../contract/sql-session.ts";
import { awaited, type Coroutine } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import { binaryPieces, isLongRow, type Piece, textPieces } from "../values/long-output.ts";
import { int8Type } from "../values/number-types.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import { baseTypeOf, type SqlType } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { sizeOf } from "../values/value-size.ts";
import type { RunOptions, SessionContext } from "./session-context.ts";

/** An upper bound for the text of a number, a boolean or a time, in addition to `sizeOf`. */
const SCALAR_LENGTH = 48;
/** The work of a piece in addition to its bytes, so that empty ones lead to a pause too. */
const PIECE_WORK = 256;
const SAFE_INTEGER_MAX = BigInt(Number.MAX_SAFE_INTEGER);

type Rows = Extract<StatementRun, { readonly type: "rows" }>;

/** Does nothing unless the rows go to the client. Fails with 22003, 53200, 54000, 54001 and as output functions do. */
export function* checkResult(
  session: SessionContext,
  run: Rows,
  { formats, limits }: Pick<RunOptions, "formats" | "limits">,
): Coroutine<void> {
  if (formats === undefined || run.all?.length === 0) return;
  const release = (): void => {
    if (limits?.reserved === undefined) return;
    session.budget.release(limits.reserved.bytes);
    limits.reserved.bytes = 0;
  };
  release(); // of an earlier attempt
  try {
    yield* checkRows(new ResultCheck(session, run.columns, formats, limits ?? {}), run);
  } finally {
    if (session.block?.isExplicit === true) release(); // a later error still fails the transaction
  }
}

function* checkRows(check: ResultCheck, run: Rows): Coroutine<void> {
  if (run.all !== undefined) return yield* check.add(run.all);
  const batches = run.preview?.();
  if (batches === undefined) return;
  try {
    for (let next = yield* awaited(batches.next()); next.done !== true; next = yield* awaited(batches.next()))
      yield* check.add(next.value);
  } finally {
    yield* awaited(batches.return());
  }
}

class ResultCheck {
  readonly #session: SessionContext;
  readonly #environment: SqlEnvironment;
  readonly #columns: readonly ResultColumn[];
  readonly #formats: readonly number[];
  readonly #limits: ResultLimits;

  constructor(
    session: SessionContext,
    columns: readonly ResultColumn[],
    formats: readonly number[],
    limits: ResultLimits,
  ) {
    this.#session = session;
    this.#environment = session.environment;
    this.#columns = columns;
    this.#formats = formats;
    this.#limits = limits;
  }

  *add(rows: readonly SqlRow[]): Coroutine<void> {
    const { budget } = this.#environment;
    for (const row of rows) {
      if (budget.isDue) yield* this.#pause();
      const isLong = isLongRow(row);
      let bytes = 0;
      for (let i = 0; i < row.length; i++) {
        const [value = null, type] = [row[i], this.#columns[i]?.type];
        if (value === null || type === undefined) continue;
        if (this.#limits.needsSafeIntegers === true) checkSafeIntegers(value, type);
        if (!isLong && hasPlainOutput(value, type))
          bytes += sizeOf(value) + (type.category === "S" ? 0 : SCALAR_LENGTH);
        else bytes = yield* this.#measure(this.#piecesOf(value, type, i, isLong), bytes);
      }
      budget.spend(PIECE_WORK * row.length);
      const { reserved } = this.#limits;
      if (reserved === undefined) continue;
      bytes += HELD_OVERHEAD_BYTES * (row.length + 1);
      budget.hold(bytes);
      reserved.bytes += bytes;
    }
  }

  /** Only the wire protocol converts a value in pieces. */
  #piecesOf(value: SqlValue, type: SqlType, column: number, isLong: boolean): Iterable<Piece> {
    const [environment, formats] = [this.#environment, this.#formats];
    const isBinary = formats[formats.length === 1 ? 0 : column] === 1;
    if (isLong && this.#session.acceptsDataRows)
      return (isBinary ? binaryPieces : textPieces)(value, type, environment, PIECE_LENGTH);
    return [isBinary ? type.binaryOf(value, environment) : type.textOf(value, environment)];
  }

  /** Returns the length of the row with these pieces, in bytes if it is sent over the wire. */
  *#measure(pieces: Iterable<Piece>, before: number): Coroutine<number> {
    const { budget } = this.#environment;
    const countsBytes = this.#session.acceptsDataRows;
    let length = before;
    for (const piece of pieces) {
      length += typeof piece === "string" && countsBytes ? utf8Length(piece) : piece.length;
      if (countsBytes) checkLongRowLength(length + 4 * this.#columns.length + 2);
      budget.spend(PIECE_WORK + BYTE_WORK * piece.length);
      if (budget.isDue) yield* this.#pause();
    }
    return length;
  }

  *#pause(): Coroutine<void> {
    yield* awaited(this.#environment.budget.pause());
    this.#session.check();
  }
}

/** The output functions of these types cannot fail, so they need not run twice. */
const hasPlainOutput = (value: SqlValue, type: SqlType): boolean =>
  "BDST".includes(type.category) ||
  (type.category === "N" && !baseTypeOf(type).name.startsWith("reg")) ||
  (type.representation === "uuid" && typeof value === "string");

const NOT_ASCII = /[^\0-\x7f]/;

function utf8Length(text: string): number {
  let length = text.length;
  for (let i = NOT_ASCII.test(text) ? 0 : length; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit >= 0x80) length += unit < 0x800 || (unit & 0xf800) === 0xd800 ? 1 : 2;
  }
  return length;
}

function checkSafeIntegers(value: SqlValue, type: SqlType): void {
  if (baseTypeOf(type.element ?? type).oid !== int8Type.oid) return;
  for (const item of value instanceof SqlArray ? value.items : [value]) {
    if (typeof item !== "bigint" || (item <= SAFE_INTEGER_MAX && item >= -SAFE_INTEGER_MAX)) continue;
    throw new SqlError("22003", `bigint value ${item} is out of range for a JavaScript number`, {
      detail: "The statement was rolled back.",
      hint: 'Use sql.with({ int8: "bigint" }) or sql.with({ int8: "string" }).',
    });
  }
}
