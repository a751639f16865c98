/**
 * COPY in binary format: a header, then for each row the number of fields and each field with its length, then −1.
 * Source  PostgreSQL 15, the section "Binary Format" of the page on COPY.
 */
import { concatBytes, equalBytes, fromUtf8 } from "../../base/bytes.ts";
import { checkLength, checkRowLength } from "../budget/size-limits.ts";
import { LONG_VALUE_LENGTH, PIECE_LENGTH, runSteps } from "../budget/steps.ts";
import type { CopyInResult, CopyOutResult } from "../contract/sql-session.ts";
import type { TableLoader } from "../dml/table-loader.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { SqlError } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import { convertBinary } from "../values/binary-text.ts";
import { type ClientEncoding, clientEncoding } from "../values/client-encodings.ts";
import { readSteps } from "../values/long-input.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { PendingInput } from "./pending-input.ts";

const SIGNATURE = Uint8Array.from("PGCOPY\n\xff\r\n\0", (character) => character.charCodeAt(0));
/** Without flags and without an extension. */
const HEADER = concatBytes([SIGNATURE, new Uint8Array(8)]);
const TRAILER = Uint8Array.of(0xff, 0xff);
/** The node runs other work between chunks, however much the client sends in one message. */
const CHUNK_BYTES = 16 * 1024;

const invalid = (message: string): SqlError => new SqlError("22P04", message);

/** As in PostgreSQL, text in binary values has the client's encoding, whatever the option ENCODING says. */
const encodingOf = (session: SessionContext): ClientEncoding | undefined =>
  clientEncoding(session.settings.get("client_encoding"));

function integerOf(bytes: Uint8Array): number {
  let value = ((bytes[0] ?? 0) << 24) >> 24;
  for (let i = 1; i < bytes.length; i++) value = (value << 8) | (bytes[i] ?? 0);
  return value;
}

type Fields = readonly (Uint8Array | null)[];

/** Splits the input into the fields of rows. */
class BinaryParser {
  /** The size of the incomplete row. */
  pendingBytes = 0;
  /** The error for the end of the input at this point. undefined: it may end here. */
  truncated: string | undefined = "COPY file signature not recognized";
  #rows: Fields[] = [];
  #parts: Uint8Array[] = [];
  /** Each step yields how many bytes it needs, and receives them. */
  readonly #steps: Generator<number, never, Uint8Array>;
  #missing: number;

  constructor(columnCount: number) {
    this.#steps = this.#parse(columnCount);
    this.#missing = this.#steps.next().value;
  }

  /** Fails with 22P04 or 54000. `takeRows` still returns the rows before the error. */
  push(bytes: Uint8Array): void {
    this.pendingBytes += bytes.length;
    for (let at = 0; at < bytes.length || this.#missing === 0;) {
      const part = bytes.subarray(at, at + this.#missing);
      at += part.length;
      this.#missing -= part.length;
      if (this.#missing === 0) {
        const whole = this.#parts.length === 0 ? part : concatBytes([...this.#parts.splice(0), part]);
        this.#missing = this.#steps.next(whole).value;
      } else {
        this.#parts.push(part);
        this.truncated ??= "unexpected EOF in COPY data";
      }
    }
  }

  takeRows(): readonly Fields[] {
    return this.#rows.splice(0);
  }

  *#parse(columnCount: number): Generator<number, never, Uint8Array> {
    if (!equalBytes(yield SIGNATURE.length, SIGNATURE)) throw invalid("COPY file signature not recognized");
    this.truncated = "invalid COPY file header (missing flags)";
    const flags = integerOf(yield 4) >>> 16;
    if ((flags & 1) !== 0) throw invalid("invalid COPY file header (WITH OIDS)");
    if (flags !== 0) throw invalid("unrecognized critical flags in COPY file header");
    this.truncated = "invalid COPY file header (missing length)";
    const extension = integerOf(yield 4);
    if (extension < 0) throw invalid(this.truncated);
    this.truncated = "invalid COPY file header (wrong length)";
    for (let rest = extension; rest > 0; rest -= CHUNK_BYTES) yield Math.min(rest, CHUNK_BYTES);
    for (;;) {
      [this.truncated, this.pendingBytes] = [undefined, 0];
      const count = integerOf(yield 2);
      if (count === -1) break;
      if (count !== columnCount) throw invalid(`row field count is ${count}, expected ${columnCount}`);
      this.truncated = "unexpected EOF in COPY data";
      const fields: (Uint8Array | null)[] = [];
      while (fields.length < count) {
        const length = integerOf(yield 4);
        if (length < -1) throw invalid("invalid field size");
        checkLength(length);
        fields.push(length === -1 ? null : yield length);
      }
      this.#rows.push(fields);
    }
    this.truncated = undefined;
    yield 1;
    throw invalid("received copy data after EOF marker");
  }
}

export function binaryCopyIn(session: SessionContext, loader: TableLoader): CopyInResult {
  const { columns, types, table } = loader;
  const parser = new BinaryParser(columns.length);
  const encoding = encodingOf(session);
  let line = 0;
  const pending = new PendingInput(session.budget);
  const whereOf = (row: number): string => `COPY ${table.name}, line ${row + 1}`;
  const located = (error: unknown, where: string): unknown =>
    error instanceof SqlError ? error.with({ where }) : error;
  const add = async (bytes: Uint8Array): Promise<void> => {
    const { environment } = session;
    const context = { environment, check: () => session.check() };
    try {
      parser.push(bytes);
    } catch (error) {
      throw located(error, whereOf(line + parser.takeRows().length));
    }
    const rows: SqlValue[][] = [];
    for (const fields of parser.takeRows()) {
      const row: SqlValue[] = [];
      try {
        for (const [i, type] of types.entries()) {
          const [sent = null, typmod = -1] = [fields[i], columns[i]?.typmod];
          const field = sent && encoding ? convertBinary(sent, type, environment.types, encoding.toUtf8) : sent;
          if (field === null || field.length <= LONG_VALUE_LENGTH) {
            row.push(field && type.readBinary(field, typmod, environment));
            continue;
          }
          const value = await runSteps(readSteps(field, { type, isBinary: true }, environment, PIECE_LENGTH), context);
          row.push(type.coerce(value, typmod, false));
        }
      } catch (error) {
        throw located(error, `${whereOf(line + rows.length)}, column ${columns[row.length]?.name ?? ""}`);
      }
      rows.push(row);
    }
    const first = line;
    line += rows.length;
    await loader.add(rows, (row) => whereOf(first + row));
    pending.charge(parser.pendingBytes);
  };
  return {
    type: "copy-in",
    isBinary: true,
    columnCount: columns.length,
    write: async (bytes) =>
      session.guarded(async () => {
        for (let at = 0; at < bytes.length; at += CHUNK_BYTES) await add(bytes.subarray(at, at + CHUNK_BYTES));
      }),
    finish: async () =>
      session.guarded(async () => {
        pending.charge(0);
        if (parser.truncated !== undefined) throw located(invalid(parser.truncated), whereOf(line));
        const count = await loader.finish();
        session.block?.countChanges(table.rows.storage, count, count);
        return `COPY ${count}`;
      }),
    fail: async (message) => {
      pending.charge(0);
      return await session.guarded(() => Promise.reject(new SqlError("57014", `COPY from stdin failed: ${message}`)));
    },
  };
}

/** `prefix`: the header, which clients expect in the message of the first row. */
function encodeRow(
  row: SqlRow,
  columns: readonly ResultColumn[],
  environment: SqlEnvironment,
  prefix: Uint8Array,
  encoding: ClientEncoding | undefined,
): Uint8Array {
  const fields = columns.map(({ type }, i) => {
    const value = row[i] ?? null;
    if (value === null) return null;
    const field = type.binaryOf(value, environment);
    return encoding ? convertBinary(field, type, environment.types, (text) => encoding.encode(fromUtf8(text))) : field;
  });
  const length = fields.reduce((sum, field) => sum + 4 + (field?.length ?? 0), prefix.length + 2);
  checkRowLength(length);
  environment.budget.created(length);
  const bytes = new Uint8Array(length);
  const view = new DataView(bytes.buffer);
  bytes.set(prefix);
  view.setInt16(prefix.length, fields.length);
  let at = prefix.length + 2;
  for (const field of fields) {
    view.setInt32(at, field?.length ?? -1);
    if (field !== null) bytes.set(field, at + 4);
    at += 4 + (field?.length ?? 0);
  }
  return bytes;
}

export function binaryCopyOut(
  session: SessionContext,
  { columns, rows }: Extract<StatementRun, { readonly type: "rows" }>,
): CopyOutResult & { close(): Promise<void> } {
  const encoding = encodingOf(session);
  let count = 0;
  let isDone = false;
  /** Rows of a batch that did not fit into one step. */
  let rest: readonly SqlRow[] | undefined;
  const prefix = (): Uint8Array => HEADER.subarray(0, count === 0 ? undefined : 0);
  const next = async (): Promise<readonly Uint8Array[] | undefined> => {
    if (isDone) return undefined;
    const batch = rest ?? (await rows.next());
    isDone = batch === undefined;
    if (batch === undefined) return [concatBytes([prefix(), TRAILER])];
    const { environment } = session;
    const messages: Uint8Array[] = [];
    for (const row of batch) {
      messages.push(encodeRow(row, columns, environment, prefix(), encoding));
      count++;
      if (environment.budget.isDue) break;
    }
    rest = messages.length < batch.length ? batch.slice(messages.length) : undefined;
    return messages;
  };
  return {
    type: "copy-out",
    isBinary: true,
    columnCount: columns.length,
    next: async () => session.guarded(next),
    close: async () => {
      await rows.close();
    },
    get tag() {
      return `COPY ${count}`;
    },
  };
}
