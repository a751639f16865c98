/**
 * Messages that are too long to be decoded or encoded in one step. A message begins with its length, so the pieces of a
 * row are produced twice: to measure them, and to send them. That needs no memory for the message.
 *
 * pg-wire/whole-message. An error cannot be reported within a message. So only the first pass has a budget, and the
 *     second pass computes the same pieces and cannot fail.
 */
import { freeMemory, isExclusive } from "../../base/exclusive-memory.ts";
import { Budget } from "../../sql/budget/budget.ts";
import { checkLongRowLength, VALUE_BYTES_MAX } from "../../sql/budget/size-limits.ts";
import { PIECE_LENGTH, runSteps, type Steps } from "../../sql/budget/steps.ts";
import type { LongLine } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { binaryPieces, type Piece, textPieces } from "../../sql/values/long-output.ts";
import type { SqlEnvironment } from "../../sql/values/sql-environment.ts";
import type { ResultColumn, SqlRow } from "../../sql/values/sql-row.ts";
import { characterBoundary, textOfBytes } from "../../sql/values/text-types.ts";
import type { ClientStream } from "./client-stream.ts";
import type { PgLoad } from "./pg-load.ts";
import { formatOf } from "./server-messages.ts";

type Pieces = (environment: SqlEnvironment) => Iterable<Piece>;

/** The work of a piece in addition to its bytes, so that short and empty ones lead to a pause too. */
const PIECE_COST = 64;

/** The largest value as a literal, and the rest of its statement. */
const TEXT_BYTES_MAX = VALUE_BYTES_MAX + 16 * 1024 * 1024;

/** Decodes the text of Query or Parse, and frees its bytes. Fails with 22021 or 54000. */
export async function readLongText(bytes: Uint8Array, load: PgLoad): Promise<string> {
  try {
    if (bytes.length > TEXT_BYTES_MAX) throw new SqlError("54000", `statement is longer than ${TEXT_BYTES_MAX} bytes`);
    let text = "";
    for (let at = 0, end = 0; at < bytes.length; at = end) {
      end = characterBoundary(bytes, at + 4 * PIECE_LENGTH);
      text += textOfBytes(bytes.subarray(at, end));
      await load.yieldIfDue();
    }
    return text;
  } finally {
    if (isExclusive(bytes)) freeMemory(bytes);
  }
}

function* measure(pieces: Iterable<Piece>, before: number): Steps<number> {
  let [length, work] = [0, 0];
  for (const piece of pieces) {
    length += typeof piece === "string" ? Buffer.byteLength(piece) : piece.length;
    work += piece.length === 0 ? PIECE_LENGTH : piece.length + PIECE_COST;
    if (work < PIECE_LENGTH) continue;
    checkLongRowLength(before + length);
    work = 0;
    yield 0;
  }
  return length;
}

const int32 = (value: number): Uint8Array => Uint8Array.of(value >> 24, value >> 16, value >> 8, value);

/** pg-wire/whole-message */
const withoutBudget = (environment: SqlEnvironment): SqlEnvironment =>
  Object.create(environment, {
    budget: { value: new Budget({ strings: environment.budget.strings }) },
  }) as SqlEnvironment; // it inherits the rest

/** Fails with 54000, 53200 or 57014 before it sends anything. */
export async function sendLongRow(
  stream: ClientStream,
  row: SqlRow,
  columns: readonly ResultColumn[],
  formats: readonly number[],
  environment: SqlEnvironment,
): Promise<void> {
  const fields: { readonly length: number; readonly pieces: Pieces | undefined }[] = [];
  let total = 2;
  for (const [i, value] of row.entries()) {
    const type = columns[i]?.type;
    const piecesOf = formatOf(formats, i) === 0 ? textPieces : binaryPieces;
    const pieces: Pieces | undefined =
      value === null || type === undefined ? undefined : (given) => piecesOf(value, type, given, PIECE_LENGTH);
    const length = pieces === undefined ? -1 : await runSteps(measure(pieces(environment), total), { environment });
    fields.push({ length, pieces });
    total += 4 + Math.max(0, length);
  }
  function* message(): Iterable<Piece> {
    yield Uint8Array.of(0x44, ...int32(4 + total), row.length >> 8, row.length);
    for (const { length, pieces } of fields) {
      yield int32(length);
      yield* pieces?.(withoutBudget(environment)) ?? [];
    }
  }
  await stream.sendInPieces(message());
}

/** A row of COPY. Fails as `sendLongRow` does. */
export async function sendLongLine(stream: ClientStream, line: LongLine, environment: SqlEnvironment): Promise<void> {
  const length = await runSteps(measure(line(environment), 0), { environment });
  function* message(): Iterable<Piece> {
    yield Uint8Array.of(0x64, ...int32(4 + length));
    yield* line(withoutBudget(environment));
  }
  await stream.sendInPieces(message());
}
