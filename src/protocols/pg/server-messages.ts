/**
 * Messages to PostgreSQL clients, appended to one buffer.
 * Source  PostgreSQL's documentation, section 55.7 (message formats) and 55.8 (fields of errors).
 */

import { fromUtf8 } from "../../base/bytes.ts";
import { BYTE_WORK } from "../../sql/budget/budget.ts";
import { checkRowLength } from "../../sql/budget/size-limits.ts";
import type { SqlNotification } from "../../sql/contract/sql-session.ts";
import type { SqlError } from "../../sql/sql-error.ts";
import { checkConvertible, convertBinary } from "../../sql/values/binary-text.ts";
import type { ClientEncoding } from "../../sql/values/client-encodings.ts";
import type { Piece } from "../../sql/values/long-output.ts";
import type { SqlEnvironment } from "../../sql/values/sql-environment.ts";
import { ENCODED_ROW, type ResultColumn, type SqlNotice, type SqlRow } from "../../sql/values/sql-row.ts";

const INITIAL_BYTES = 2_048;
/** One row may exceed this, but no further row is written. */
const FULL_BYTES = 64 * 1024;
const SHORT_TEXT = 24;
/** An error may quote a value of any size. */
const FIELD_LENGTH_MAX = 1024 * 1024;

/** Computing the exact length costs more than overallocating, except for long strings. */
const bytesMaxOf = (text: string): number => (text.length < 4_096 ? text.length * 3 : Buffer.byteLength(text));

const code = (typeCode: string): number => typeCode.charCodeAt(0);

/** Big-endian, without the argument checks of `writeUInt32BE`. */
function put32(buffer: Buffer, at: number, value: number): void {
  buffer[at] = value >>> 24;
  buffer[at + 1] = value >>> 16;
  buffer[at + 2] = value >>> 8;
  buffer[at + 3] = value;
}

/** The encoded fields of RowDescription by their format. All executions of a plan have the same array of columns. */
const descriptions = [0, 1].map(() => new WeakMap<readonly ResultColumn[], Uint8Array>());

export class MessageWriter {
  #buffer = Buffer.allocUnsafe(INITIAL_BYTES);
  /** The bytes before this offset have been taken. */
  #from = 0;
  /** The end of the written bytes. */
  #length = 0;
  /** The offset of the length field of the message in progress. 0: there is none. */
  #start = 0;
  /** The offset of the last BindComplete, if at most its portal's description has followed. */
  #bound: number | undefined;
  /** Undefined: UTF-8. COPY converts its own lines. */
  encoding: ClientEncoding | undefined;

  get length(): number {
    return this.#length - this.#from;
  }

  /** The caller should flush before it writes more. */
  get isFull(): boolean {
    return this.length > FULL_BYTES;
  }

  /** Returns the bytes written since the last call. The writer does not modify them again. */
  take(): Buffer {
    const buffer = this.#buffer;
    const taken = buffer.subarray(this.#from, this.#length);
    // Most responses have a few dozen bytes, so many share a buffer.
    if (buffer.length > INITIAL_BYTES || buffer.length - this.#length < INITIAL_BYTES / 8) {
      this.#buffer = Buffer.allocUnsafe(INITIAL_BYTES);
      this.#length = 0;
    }
    this.#from = this.#length;
    this.#bound = undefined;
    return taken;
  }

  /** Retracts BindComplete if it has not been sent. The error that follows then belongs to Bind. */
  retractBindComplete(): void {
    this.#length = this.#bound ?? this.#length;
  }

  #reserve(bytes: number): void {
    if (this.#length + bytes <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(Math.max(this.#buffer.length * 2, this.#length + bytes));
    this.#buffer.copy(larger, this.#from, this.#from, this.#length);
    this.#buffer = larger;
  }

  /** Discards an unfinished message: one of its values could not be encoded, and the new message is the error. */
  #begin(typeCode: string): this {
    if (this.#start > 0) this.#length = this.#start - 1;
    if (typeCode !== "T" && typeCode !== "n") this.#bound = typeCode === "2" ? this.#length : undefined;
    if (this.#length + 6 > this.#buffer.length) this.#reserve(6); // with the one field of ReadyForQuery
    this.#buffer[this.#length] = typeCode.charCodeAt(0);
    this.#start = this.#length + 1;
    this.#length += 5;
    return this;
  }

  #end(): void {
    put32(this.#buffer, this.#start, this.#length - this.#start);
    this.#start = 0;
  }

  #u8(value: number): this {
    this.#reserve(1);
    this.#buffer[this.#length++] = value;
    return this;
  }

  /** Signed or not: there are up to 65,535 parameters, and types without a length have −1. */
  #i16(value: number): this {
    this.#reserve(2);
    this.#buffer[this.#length++] = value >> 8;
    this.#buffer[this.#length++] = value;
    return this;
  }

  #u32(value: number): this {
    this.#reserve(4);
    put32(this.#buffer, this.#length, value);
    this.#length += 4;
    return this;
  }

  #raw(bytes: Uint8Array): this {
    this.#reserve(bytes.length);
    this.#buffer.set(bytes, this.#length);
    this.#length += bytes.length;
    return this;
  }

  /** Writes into reserved space and returns the byte count. For short text a loop is faster than the encoder. */
  #write(text: string, at: number): number {
    const buffer = this.#buffer;
    if (text.length > SHORT_TEXT) return buffer.write(text, at, "utf8");
    for (let i = 0; i < text.length; i++) {
      const unit = text.charCodeAt(i);
      if (unit >= 0x80) return buffer.write(text, at, "utf8");
      buffer[at + i] = unit;
    }
    return text.length;
  }

  /** Ends with a zero byte. An error or a notification must be sent, even if the client lacks one of its characters. */
  #text(text: string, isLossy = true): this {
    if (this.encoding !== undefined) return this.#raw(this.encoding.encode(text, isLossy)).#u8(0);
    this.#reserve(bytesMaxOf(text) + 1);
    this.#length += this.#write(text, this.#length);
    this.#buffer[this.#length++] = 0;
    return this;
  }

  /** Prefixed with its length. */
  #value(text: string): this {
    if (this.encoding !== undefined) return this.#u32(text.length).#raw(this.encoding.encode(checkConvertible(text)));
    this.#reserve(bytesMaxOf(text) + 4);
    const bytes = this.#write(text, this.#length + 4);
    put32(this.#buffer, this.#length, bytes);
    this.#length += 4 + bytes;
    return this;
  }

  /** Messages without fields. */
  plain(typeCode: "1" | "2" | "3" | "n" | "s" | "I" | "c"): void {
    this.#begin(typeCode).#end();
  }

  /** Declines an encryption request: one byte, and no length. */
  noEncryption(): void {
    this.#u8(code("N"));
  }

  authentication(kind: number, more: Uint8Array = new Uint8Array()): void {
    this.#begin("R").#u32(kind).#raw(more).#end();
  }

  parameterStatus(name: string, value: string): void {
    this.#begin("S").#text(name).#text(value).#end();
  }

  backendKey(processId: number, key: number): void {
    this.#begin("K").#u32(processId).#u32(key).#end();
  }

  /** The newest supported version, with its major number as in the startup message, and the unrecognized options. */
  negotiateVersion(minor: number, options: readonly string[]): void {
    this.#begin("v")
      .#u32((3 << 16) | minor)
      .#u32(options.length);
    for (const option of options) this.#text(option);
    this.#end();
  }

  ready(transaction: "none" | "open" | "failed"): void {
    this.#begin("Z");
    this.#buffer[this.#length++] = (transaction === "none" ? "I" : transaction === "open" ? "T" : "E").charCodeAt(0);
    this.#end();
  }

  parameterDescription(types: readonly { readonly oid: number }[]): void {
    this.#begin("t").#i16(types.length);
    for (const { oid } of types) this.#u32(oid);
    this.#end();
  }

  /** `formats`: as in Bind. Before that, all are 0. */
  rowDescription(columns: readonly ResultColumn[], formats: readonly number[]): void {
    const known = formats.length > 1 || this.encoding !== undefined ? undefined : descriptions[formats[0] ?? 0];
    const fields = known?.get(columns);
    if (fields !== undefined) return this.#begin("T").#raw(fields).#end();
    this.#begin("T").#i16(columns.length);
    for (let i = 0; i < columns.length; i++) {
      const { name, type, typmod, tableOid, columnNumber } = columns[i] as ResultColumn; // in bounds
      this.#text(name, false)
        .#u32(tableOid)
        .#i16(columnNumber)
        .#u32((type.base ?? type).oid)
        .#i16(type.length)
        .#u32(type.baseTypmod ?? typmod)
        .#i16(formatOf(formats, i));
    }
    known?.set(columns, new Uint8Array(this.#buffer.subarray(this.#start + 4, this.#length)));
    this.#end();
  }

  /** A part of a message that `long-messages.ts` has framed. */
  piece(piece: Piece): void {
    this.#bound = undefined;
    if (typeof piece !== "string") return void this.#raw(piece);
    this.#reserve(bytesMaxOf(piece));
    this.#length += this.#write(piece, this.#length);
  }

  dataRow(
    row: SqlRow,
    columns: readonly ResultColumn[],
    formats: readonly number[],
    environment: SqlEnvironment,
  ): void {
    if (row[0] === ENCODED_ROW) {
      this.#bound = undefined;
      this.#raw(row[1] as Uint8Array); // see `ENCODED_ROW`
      return;
    }
    this.#begin("D").#i16(row.length);
    const start = this.#length;
    for (let i = 0; i < row.length; i++) {
      const value = row[i] ?? null;
      const column = columns[i];
      if (value === null || column === undefined) this.#u32(0xffff_ffff);
      else if (formatOf(formats, i) === 0) this.#value(column.type.textOf(value, environment));
      // The binary format of a string type is its UTF-8, which needs no array of its own.
      else if (column.type.category === "S" && typeof value === "string") this.#value(value);
      else {
        const { encoding } = this;
        let bytes = column.type.binaryOf(value, environment);
        if (encoding)
          bytes = convertBinary(bytes, column.type, environment.types, (it) => encoding.encode(fromUtf8(it)));
        this.#u32(bytes.length).#raw(bytes);
      }
      checkRowLength(this.#length - start);
    }
    environment.budget.spend((this.#length - start) * BYTE_WORK);
    this.#end();
  }

  complete(tag: string): void {
    this.#begin("C").#text(tag).#end();
  }

  copyResponse(typeCode: "G" | "H" | "W", isBinary: boolean, columnCount: number): void {
    const format = isBinary ? 1 : 0;
    this.#begin(typeCode).#u8(format).#i16(columnCount);
    for (let i = 0; i < columnCount; i++) this.#i16(format);
    this.#end();
  }

  /** Exactly one row: clients rely on the message boundary. */
  copyData(line: string | Uint8Array): void {
    if (typeof line !== "string") return this.#begin("d").#raw(line).#end();
    this.#begin("d").#reserve(bytesMaxOf(line));
    this.#length += this.#write(line, this.#length);
    this.#end();
  }

  notification({ processId, channel, payload }: SqlNotification): void {
    this.#begin("A").#u32(processId).#text(channel).#text(payload).#end();
  }

  error(error: SqlError, severity: "ERROR" | "FATAL" = "ERROR"): void {
    this.#report("E", severity, error.sqlState, error.message, error.fields);
  }

  notice({ severity, sqlState, message, detail, hint, where }: SqlNotice): void {
    this.#report("N", severity, sqlState, message, { detail, hint, where });
  }

  #report(typeCode: "E" | "N", severity: string, sqlState: string, message: string, fields: SqlError["fields"]): void {
    this.#begin(typeCode);
    const field = (name: string, value: string | number | undefined): void => {
      if (value !== undefined)
        this.#u8(code(name)).#text(String(value).slice(0, FIELD_LENGTH_MAX).replaceAll("\0", ""));
    };
    field("S", severity);
    field("V", severity);
    field("C", sqlState);
    field("M", message);
    field("D", fields.detail);
    field("H", fields.hint);
    field("P", fields.position);
    field("p", fields.internalPosition);
    field("q", fields.internalQuery);
    field("W", fields.where);
    field("s", fields.schema);
    field("t", fields.table);
    field("c", fields.column);
    field("d", fields.dataType);
    field("n", fields.constraint);
    field("R", fields.routine);
    this.#u8(0).#end();
  }
}

/** One for all, one for each, or none: text. */
export const formatOf = (formats: readonly number[], i: number): number =>
  (formats.length === 1 ? formats[0] : formats[i]) ?? 0;
