/**
 * Converts SQL results and errors for the console.
 *
 * console/sql-result-limit. A result has at most `ROWS_MAX` rows, and a response `RESPONSE_ROWS_MAX` rows and about
 *     `RESPONSE_BYTES_MAX` bytes. Each result gets at most half of what is left, so it does not hide the next one.
 */

import type { SqlFailure, SqlTable } from "../../api/console-pages.ts";
import type { RowsResult, SqlResult, SqlSession } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { SqlValue } from "../../sql/values/sql-value.ts";

const ROWS_MAX = 1_000;
const RESPONSE_ROWS_MAX = 10_000;
const RESPONSE_BYTES_MAX = 8 * 1024 * 1024;
/** The maximum length of one value. Longer values are truncated and marked. */
const VALUE_MAX = 100_000;
/** The maximum length of the remaining values in the row that exceeds its result's bytes. */
const LATE_VALUE_MAX = 100;
/** Characters of a notice, and of each part of an error. */
export const MESSAGE_MAX = 10_000;
/** `textRows` ends a batch after this many characters. */
const BATCH_CHARACTERS = 256 * 1024;

/** Reads the results of one response. */
export class ResultReader {
  readonly #session: SqlSession;
  #rowsLeft = RESPONSE_ROWS_MAX;
  #bytesLeft = RESPONSE_BYTES_MAX;

  constructor(session: SqlSession) {
    this.#session = session;
  }

  /** `canStopEarly`: the rows beyond the limit need not be read. */
  async read(result: SqlResult, canStopEarly: boolean): Promise<SqlTable> {
    switch (result.type) {
      case "empty":
        return { columns: [], rows: [], isTruncated: false, tag: "nothing to run" };
      case "done":
        return { columns: [], rows: [], isTruncated: false, tag: result.tag };
      case "copy-in":
        return await result.fail("COPY requires a PostgreSQL client such as psql");
      case "copy-out":
        throw new SqlError("0A000", "COPY TO STDOUT requires a PostgreSQL client such as psql");
      case "rows":
        return await this.#readRows(result, canStopEarly);
    }
  }

  /** console/sql-result-limit */
  async #readRows(result: RowsResult, canStopEarly: boolean): Promise<SqlTable> {
    const { environment } = this.#session;
    const rowsMax = Math.min(ROWS_MAX, Math.ceil(this.#rowsLeft / 2));
    const reserve = Math.max(0, this.#bytesLeft / 2);
    const rows: (readonly (string | null)[])[] = [];
    const clipped: (readonly [number, number])[] = [];
    let isTruncated = false;
    for (let batch = await result.next(); batch !== undefined; batch = await result.next()) {
      for (const row of batch) {
        isTruncated = rows.length === rowsMax || this.#bytesLeft <= reserve;
        if (isTruncated) break;
        if (environment.budget.isDue) await environment.budget.pause();
        const listed = row.map((value, i) => {
          const text = textOf(result, i, value, this.#session);
          const short = text === null ? null : truncate(text, this.#bytesLeft > reserve ? VALUE_MAX : LATE_VALUE_MAX);
          if (short !== text) clipped.push([rows.length, i]);
          this.#bytesLeft -= 4 + (short?.length ?? 0);
          return short;
        });
        rows.push(listed);
      }
      if (isTruncated && canStopEarly) break;
    }
    this.#rowsLeft -= rows.length;
    const tag = result.end?.type === "done" ? result.end.tag : "";
    return { columns: columnsOf(result), rows, isTruncated, tag, ...(clipped.length > 0 && { clipped }) };
  }
}

export const columnsOf = ({ columns }: RowsResult): SqlTable["columns"] =>
  columns.map(({ name, type, typmod }) => ({ name, type: type.nameWith(typmod) }));

const textOf = ({ columns }: RowsResult, i: number, value: SqlValue, { environment }: SqlSession): string | null =>
  value === null ? null : (columns[i]?.type.textOf(value, environment) ?? "");

/** All rows with their whole values, in batches. */
export async function* textRows(result: RowsResult, session: SqlSession): AsyncGenerator<SqlTable["rows"]> {
  const { budget } = session.environment;
  let rows: (readonly (string | null)[])[] = [];
  let characters = 0;
  for (let batch = await result.next(); batch !== undefined; batch = await result.next()) {
    for (const row of batch) {
      if (budget.isDue) await budget.pause();
      const texts = row.map((value, i) => textOf(result, i, value, session));
      rows.push(texts);
      characters += texts.reduce((sum, text) => sum + 4 + (text?.length ?? 0), 4);
      if (characters < BATCH_CHARACTERS) continue;
      yield rows;
      [rows, characters] = [[], 0];
    }
  }
  if (rows.length > 0) yield rows;
}

/** Throws what is no `SqlError`. */
export function failureOf(error: unknown): SqlFailure {
  if (!(error instanceof SqlError)) throw error;
  const { message, sqlState, fields } = error;
  const [detail, hint, where] = [fields.detail, fields.hint, fields.where].map((it) =>
    it === undefined ? it : truncate(it, MESSAGE_MAX),
  );
  return { sqlState, message: truncate(message, MESSAGE_MAX), detail, hint, where, position: fields.position };
}

export const truncate = (value: string, lengthMax: number): string =>
  value.length <= lengthMax ? value : `${value.slice(0, lengthMax)} … (${value.length} characters)`;

/** For the preview of a file. */
export const sampleText = (text: string | null): string | null => (text === null ? null : truncate(text, 200));
