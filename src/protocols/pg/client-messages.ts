/**
 * Parses the messages of PostgreSQL clients from the byte stream of a connection.
 * Source  PostgreSQL's documentation, section 55.7 (message formats).
 *
 * Limits are checked against the length prefix of each message, before memory is allocated for it.
 */

import { freeChunk, markExclusive } from "../../base/exclusive-memory.ts";
import { VALUE_BYTES_MAX } from "../../sql/budget/size-limits.ts";
import { LONG_VALUE_LENGTH } from "../../sql/budget/steps.ts";
import type { ResultLimits } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { checkConvertible } from "../../sql/values/binary-text.ts";
import type { ClientEncoding } from "../../sql/values/client-encodings.ts";
import { textOfBytes } from "../../sql/values/text-types.ts";
import { SAFE_INTEGER_ROWS } from "../../wire/pg-startup.ts";
import { formatOf } from "./server-messages.ts";

/** Bounds one step of `appendCopyData`, because messages may be empty. */
const APPENDED_MESSAGES_MAX = 2_000;

export type ClientMessage =
  | TextMessage
  | BindMessage
  | CallMessage
  | { readonly type: "describe" | "close"; readonly kind: "statement" | "portal"; readonly name: string }
  | ExecuteMessage
  | { readonly type: "sync" | "flush" | "terminate" | "copy-done" }
  | { readonly type: "copy-data"; readonly bytes: Uint8Array }
  | { readonly type: "copy-fail"; readonly message: string }
  /** A response to an authentication request. */
  | { readonly type: "password"; readonly bytes: Uint8Array }
  /** Query or Parse whose SQL string is still in `bytes`. Decoding it may free them. */
  | { readonly type: "long-text"; readonly message: TextMessage; readonly bytes: Uint8Array }
  | InvalidMessage;

type TextMessage = { readonly type: "query"; readonly text: string } | ParseMessage;

interface ParseMessage {
  readonly type: "parse";
  readonly name: string;
  readonly text: string;
  readonly parameterTypes: readonly number[];
}

interface BindMessage {
  readonly type: "bind";
  readonly portal: string;
  readonly statement: string;
  /** 0 text, 1 binary: one for all, one for each, or none for text. */
  readonly parameterFormats: readonly number[];
  /** A short ASCII value in text format is a string. */
  readonly parameters: readonly (Uint8Array | string | null)[];
  readonly resultFormats: readonly number[];
  /** That of the text in `parameters`. Undefined: UTF-8. */
  readonly encoding?: ClientEncoding | undefined;
}

interface ExecuteMessage {
  readonly type: "execute";
  readonly portal: string;
  readonly rowsMax: number;
  readonly limits?: ResultLimits;
}

/**
 * All messages between two ReadyForQuery, if they execute one statement through the unnamed portal and have arrived
 * together: maybe Parse of the unnamed statement, Bind, maybe Describe, Execute for all rows, and Sync.
 */
interface CallMessage {
  readonly type: "call";
  readonly parse: ParseMessage | undefined;
  readonly bind: BindMessage;
  readonly isDescribed: boolean;
  readonly execute: ExecuteMessage;
}

/** The messages of a call, for a session that serves them one by one. */
export const messagesOf = ({ parse, bind, isDescribed, execute }: CallMessage): readonly ClientMessage[] => [
  ...(parse === undefined ? [] : [parse]),
  bind,
  ...(isDescribed ? [DESCRIBE] : []),
  execute,
  SYNC,
];

export interface InvalidMessage {
  readonly type: "invalid";
  readonly typeCode: string;
  readonly error: SqlError;
  /** The start of the next message is unknown, so the connection is unusable. */
  readonly isLast: boolean;
}

/** Enough for the largest bytea in hexadecimal. PostgreSQL allows 1 GB, but a message is held in memory. */
export const MESSAGE_BYTES_MAX: number = 2 * VALUE_BYTES_MAX + 1024 * 1024;
/** A huge message gets its buffer when this share of it has arrived, so a header alone allocates nothing. */
const ALLOCATED_SHARE = 1 / 16;
/** As in PostgreSQL, only messages that carry SQL text or user values may be longer. */
const SHORT_BYTES_MAX = 10_000;
/** Before authentication, more chunks than this are joined. A message in one-byte chunks would hold megabytes. */
const UNTRUSTED_CHUNKS_MAX = 32;
/** The text of a message this long is freed once it is decoded. The garbage collector would let ten accumulate. */
const HUGE_BYTES = 1024 * 1024;
/** Up to this length a loop is faster than a view of the bytes and a decoder. */
const SHORT_TEXT_BYTES = 40;
/** For each of these lengths, the characters of the text that is being decoded. */
const shortCodes = Array.from({ length: SHORT_TEXT_BYTES + 1 }, (_, length) => new Array<number>(length).fill(0));
const longTypeCodes = "QPBdF";
const typeCodes = `${longTypeCodes}DCESHXcfp`;
const NO_NUMBERS: readonly number[] = [];
const ALL_TEXT: readonly number[] = [0];
export const SYNC: ClientMessage = { type: "sync" };
const DESCRIBE: ClientMessage = { type: "describe", kind: "portal", name: "" };
const EXECUTE: ExecuteMessage = { type: "execute", portal: "", rowsMax: 0 };
const EXECUTE_SAFELY: ExecuteMessage = { ...EXECUTE, limits: { needsSafeIntegers: true } };
const DESCRIBE_BYTES = Buffer.from("D\0\0\0\x06P\0", "latin1");
/** The row limit follows. */
const EXECUTE_BYTES = Buffer.from("E\0\0\0\x09\0", "latin1");
const SYNC_BYTES = Buffer.from("S\0\0\0\x04", "latin1");
/** A call has no value that has to be decoded in steps. */
const CALL_BYTES_MAX = Math.min(HUGE_BYTES, LONG_VALUE_LENGTH);

const protocolError = (message: string): SqlError => new SqlError("08P01", message);

const COPY_DATA = 0x64;
const [PARSE, BIND] = [0x50, 0x42];

/** Buffers bytes and returns complete messages. Never fails. */
export class MessageReader {
  #chunks: Buffer[] = [];
  /** The consumed bytes of the first chunk. */
  #from = 0;
  #length = 0;
  /** The size of the next message, once its header has arrived. */
  #messageBytes = 5;
  /** The buffer of a huge message, which is filled as it arrives. Joining its chunks would block the event loop. */
  #huge: Buffer | undefined;
  /** Long messages are accepted only after authentication. */
  isTrusted = false;
  /** Undefined: UTF-8. */
  encoding: ClientEncoding | undefined;
  /** The server sends ReadyForQuery after the last message, so a call may follow. */
  #isAfterReady = true;
  /** The offset after the last call that was found. */
  #callEnd = 0;

  /** May free the chunk. */
  push(chunk: Buffer): void {
    const size = this.#messageBytes;
    if (size >= HUGE_BYTES && this.#length < size && this.#length + chunk.length >= size * ALLOCATED_SHARE) {
      const copied = chunk.copy((this.#huge ??= this.#allocate()), this.#length);
      this.#length += chunk.length;
      if (copied < chunk.length) this.#chunks.push(Buffer.from(chunk.subarray(copied)));
      freeChunk(chunk);
      return;
    }
    this.#chunks.push(chunk);
    this.#length += chunk.length;
    if (!this.isTrusted && this.#chunks.length > UNTRUSTED_CHUNKS_MAX) this.#joined();
  }

  /** Takes over the chunks, and frees all but the first: earlier messages may still use it. */
  #allocate(): Buffer {
    const huge = Buffer.allocUnsafeSlow(this.#messageBytes);
    markExclusive(huge);
    let at = 0;
    for (const [i, chunk] of this.#chunks.splice(0).entries()) {
      at += chunk.copy(huge, at, i === 0 ? this.#from : 0);
      if (i > 0) freeChunk(chunk);
    }
    this.#from = 0;
    return huge;
  }

  get pendingBytes(): number {
    return this.#length;
  }

  get isAtSync(): boolean {
    return this.#length > 0 && (this.#huge ?? this.#chunks[0])?.[this.#from] === SYNC_BYTES[0];
  }

  /** All buffered bytes, for the startup message, which has no type byte. */
  get head(): Buffer {
    return this.#joined().subarray(this.#from);
  }

  skip(bytes: number): void {
    this.#from += bytes;
    this.#length -= bytes;
    if (this.#length > 0) return;
    while (this.#chunks.length > 0) this.#chunks.pop(); // keeps the capacity
    this.#from = 0;
    this.#huge = undefined;
  }

  /** Undefined: more bytes are needed. An invalid message is returned in order, after the earlier ones. */
  next(): ClientMessage | undefined {
    if (this.#length < this.#messageBytes) return undefined;
    const huge = this.#huge;
    const all = huge ?? this.#joined();
    const from = this.#from;
    const mayBeCall = this.#isAfterReady && this.isTrusted && huge === undefined;
    const call = mayBeCall ? this.#callAt(all, from, from + Math.min(this.#length, CALL_BYTES_MAX)) : undefined;
    if (call !== undefined) {
      this.skip(this.#callEnd - from);
      this.#messageBytes = 5;
      return call;
    }
    const typeCode = String.fromCharCode(all[from] as number); // five bytes are available
    const length = all.readUInt32BE(from + 1) + 1;
    const headerError = this.#checkHeader(typeCode, length);
    if (headerError !== undefined) return { type: "invalid", typeCode, error: headerError, isLast: true };
    this.#messageBytes = length;
    if (this.#length < length) return undefined;
    this.skip(length);
    this.#messageBytes = 5;
    this.#isAfterReady = typeCode === "S" || typeCode === "Q" || typeCode === "p";
    if (huge !== undefined) [this.#huge, this.#from] = [undefined, 0]; // the chunks are what follows it
    try {
      return decode(typeCode, new Fields(all, from + 5, from + length, this.encoding));
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      return { type: "invalid", typeCode, error, isLast: false };
    }
  }

  /** In place of `push` and `next`, if nothing is buffered and the chunk is exactly one call. */
  wholeCall(chunk: Buffer): ClientMessage | undefined {
    const { length } = chunk;
    if (this.#length > 0 || !this.#isAfterReady || length > CALL_BYTES_MAX) return undefined;
    const call = this.#callAt(chunk, 0, length);
    return this.#callEnd === length ? call : undefined;
  }

  /** Finds the messages of a call by their headers, and then decodes them in place. */
  #callAt(bytes: Buffer, from: number, end: number): CallMessage | undefined {
    const bindAt = bytes[from] === PARSE ? endOfUnnamed(bytes, from, end) : from;
    const bindEnd = bytes[bindAt] === BIND ? endOfUnnamed(bytes, bindAt, end) : end;
    const isDescribed = hasAt(bytes, bindEnd, end, DESCRIBE_BYTES);
    const executeAt = isDescribed ? bindEnd + DESCRIBE_BYTES.length : bindEnd;
    const syncAt = executeAt + EXECUTE_BYTES.length + 4;
    if (!hasAt(bytes, executeAt, end, EXECUTE_BYTES) || !hasAt(bytes, syncAt, end, SYNC_BYTES)) return undefined;
    const rowsMax = i32At(bytes, syncAt - 4);
    if (rowsMax !== 0 && rowsMax !== SAFE_INTEGER_ROWS) return undefined;
    let parse: ParseMessage | undefined;
    let bind: BindMessage;
    try {
      // It is too short to be a "long-text".
      if (bindAt > from) parse = decode("P", new Fields(bytes, from + 5, bindAt, this.encoding)) as ParseMessage;
      const fields = new Fields(bytes, bindAt + 5, bindEnd, this.encoding);
      bind = decodeBind(fields);
      fields.end();
    } catch (error) {
      if (error instanceof SqlError) return undefined; // it is reported for its own message
      throw error;
    }
    if (parse !== undefined && bind.statement !== "") return undefined;
    this.#callEnd = syncAt + SYNC_BYTES.length;
    return { type: "call", parse, bind, isDescribed, execute: rowsMax === 0 ? EXECUTE : EXECUTE_SAFELY };
  }

  /**
   * Appends the data of the CopyData messages that come next to `out[0, at)`, as far as they have arrived and fit.
   * Returns the new length. This creates no object per message, because many clients send each line as one.
   */
  appendCopyData(out: Uint8Array, at: number): number {
    if (this.#length < this.#messageBytes || this.#huge !== undefined) return at;
    const all = this.#joined();
    const end = this.#from + this.#length;
    let from = this.#from;
    let length = at;
    for (let left = APPENDED_MESSAGES_MAX; left > 0 && from + 5 <= end && all[from] === COPY_DATA; left--) {
      const next = from + 1 + all.readUInt32BE(from + 1);
      if (next < from + 5 || next > end || length + next - from - 5 > out.length) break;
      for (from += 5; from < next;) out[length++] = all[from++] as number; // below `end`
    }
    if (from > this.#from) this.#messageBytes = 5;
    this.skip(from - this.#from);
    return length;
  }

  #checkHeader(typeCode: string, length: number): SqlError | undefined {
    if (!typeCodes.includes(typeCode) || (this.isTrusted && typeCode === "p"))
      return protocolError(`invalid frontend message type ${typeCode.charCodeAt(0)}`);
    const bytesMax = this.isTrusted && longTypeCodes.includes(typeCode) ? MESSAGE_BYTES_MAX : SHORT_BYTES_MAX;
    if (length >= 5 && length <= bytesMax) return undefined;
    return protocolError(`invalid message length: ${length - 1}`);
  }

  #joined(): Buffer {
    const first = this.#chunks[0];
    if (first !== undefined && this.#chunks.length === 1) return first;
    if (first !== undefined) this.#chunks[0] = first.subarray(this.#from);
    const all = Buffer.concat(this.#chunks, this.#length);
    this.#chunks = [all];
    this.#from = 0;
    return all;
  }
}

/** Big-endian, without the argument checks of `readUInt16BE`. The caller has checked the length. */
const u16At = (bytes: Buffer, at: number): number => ((bytes[at] as number) << 8) | (bytes[at + 1] as number);
const i32At = (bytes: Buffer, at: number): number => (u16At(bytes, at) << 16) | u16At(bytes, at + 2);

/** The end of a message whose first field is the empty name. Returns `end` for any other, and for an incomplete one. */
function endOfUnnamed(bytes: Buffer, at: number, end: number): number {
  if (at + 6 > end || bytes[at + 5] !== 0) return end;
  const length = i32At(bytes, at + 1) >>> 0;
  return length < 5 ? end : Math.min(end, at + 1 + length);
}

function hasAt(bytes: Buffer, at: number, end: number, expected: Buffer): boolean {
  if (at + expected.length > end) return false;
  for (let i = 0; i < expected.length; i++) if (bytes[at + i] !== expected[i]) return false;
  return true;
}

/** The body of one message, as a range of `bytes`: creating a view would cost more than parsing most messages. */
class Fields {
  readonly #bytes: Buffer;
  readonly #end: number;
  #at: number;
  readonly encoding: ClientEncoding | undefined;

  constructor(bytes: Buffer, from: number, end: number, encoding: ClientEncoding | undefined) {
    this.encoding = encoding;
    this.#bytes = bytes;
    this.#at = from;
    this.#end = end;
  }

  text(): string {
    const from = this.#at;
    const bytes = this.#bytes;
    let end = from;
    while (end - from <= SHORT_TEXT_BYTES && end < this.#end && bytes[end] !== 0) end++;
    if (bytes[end] !== 0) end = bytes.indexOf(0, end);
    if (end < 0 || end >= this.#end) throw protocolError("invalid string in message");
    // A longer statement goes through `longText`. Decoding such a name would block the event loop.
    if (end - from > HUGE_BYTES) throw new SqlError("42622", `a name in a message is longer than ${HUGE_BYTES} bytes`);
    this.#at = end + 1;
    return this.#shortText(from, end) ?? textOfBytes(this.#asUtf8(bytes.subarray(from, end)));
  }

  #asUtf8(bytes: Uint8Array): Uint8Array {
    return this.encoding?.toUtf8(checkConvertible(bytes)) ?? bytes;
  }

  /** The bytes of the next string, unless it is short enough for `text`. */
  longText(): Uint8Array | undefined {
    if (this.#end - this.#at <= HUGE_BYTES) return undefined;
    const end = this.#bytes.indexOf(0, this.#at);
    if (end < 0 || end >= this.#end) throw protocolError("invalid string in message");
    return this.#asUtf8(this.raw(end + 1 - this.#at).subarray(0, -1));
  }

  /** Returns undefined unless the bytes are few, and are ASCII characters other than NUL. */
  #shortText(from: number, end: number): string | undefined {
    if (end - from > SHORT_TEXT_BYTES) return undefined;
    if (end === from) return "";
    const bytes = this.#bytes;
    const codes = shortCodes[end - from] as number[]; // in bounds
    for (let at = from; at < end; at++) {
      const byte = bytes[at] as number; // the caller has checked the length
      if (byte === 0 || byte >= 0x80) return undefined;
      codes[at - from] = byte;
    }
    return String.fromCharCode(...codes);
  }

  /** A parameter of Bind. Other text is validated when the statement is bound. */
  value(length: number, isText: boolean): Uint8Array | string {
    const from = this.#at;
    const text = isText && length >= 0 && from + length <= this.#end ? this.#shortText(from, from + length) : undefined;
    if (text === undefined) return this.raw(length);
    this.#at += length;
    return text;
  }

  u8(): number {
    const at = this.#skip(1);
    return this.#bytes[at] as number; // `#skip` has checked the length
  }

  u16(): number {
    const at = this.#skip(2);
    return u16At(this.#bytes, at);
  }

  i32(): number {
    const at = this.#skip(4);
    return i32At(this.#bytes, at);
  }

  #skip(length: number): number {
    const at = this.#at;
    if (at + length > this.#end) throw protocolError("insufficient data left in message");
    this.#at = at + length;
    return at;
  }

  raw(length: number): Buffer {
    if (length < 0 || this.#at + length > this.#end) throw protocolError("insufficient data left in message");
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  rest(): Buffer {
    return this.raw(this.#end - this.#at);
  }

  numbers(): readonly number[] {
    const count = this.u16();
    if (count === 0) return NO_NUMBERS;
    const first = this.u16();
    if (count === 1 && first === 0) return ALL_TEXT;
    const numbers = [first];
    for (let i = 1; i < count; i++) numbers.push(this.u16());
    return numbers;
  }

  end(): void {
    if (this.#at !== this.#end) throw protocolError("invalid message format");
  }
}

function decode(typeCode: string, fields: Fields): ClientMessage {
  const message = decodeFields(typeCode, fields);
  fields.end();
  return message;
}

function decodeFields(code: string, fields: Fields): ClientMessage {
  switch (code) {
    case "Q": {
      const bytes = fields.longText();
      if (bytes === undefined) return { type: "query", text: fields.text() };
      return { type: "long-text", message: { type: "query", text: "" }, bytes };
    }
    case "P": {
      const name = fields.text();
      const bytes = fields.longText();
      const text = bytes === undefined ? fields.text() : "";
      const parameterTypes: number[] = [];
      for (let count = fields.u16(); count > 0; count--) parameterTypes.push(fields.i32() >>> 0);
      const message = { type: "parse", name, text, parameterTypes } as const;
      return bytes === undefined ? message : { type: "long-text", message, bytes };
    }
    case "B":
      return decodeBind(fields);
    case "D":
    case "C": {
      const kind = fields.u8();
      if (kind !== 0x53 && kind !== 0x50)
        throw protocolError(`invalid ${code === "D" ? "DESCRIBE" : "CLOSE"} message subtype ${kind}`);
      return {
        type: code === "D" ? "describe" : "close",
        kind: kind === 0x53 ? "statement" : "portal",
        name: fields.text(),
      };
    }
    case "E": {
      const [portal, rowsMax] = [fields.text(), fields.i32()];
      if (rowsMax !== SAFE_INTEGER_ROWS) return { type: "execute", portal, rowsMax: Math.max(0, rowsMax) };
      return { type: "execute", portal, rowsMax: 0, limits: { needsSafeIntegers: true } };
    }
    case "S":
      return SYNC;
    case "H":
      return { type: "flush" };
    case "X":
      return { type: "terminate" };
    case "d":
      return { type: "copy-data", bytes: fields.rest() };
    case "c":
      return { type: "copy-done" };
    case "f":
      return { type: "copy-fail", message: fields.text() };
    case "p":
      return { type: "password", bytes: fields.rest() };
    default:
      throw new SqlError("0A000", "function calls of the protocol are not supported", { hint: "Use SELECT." });
  }
}

function decodeBind(fields: Fields): BindMessage {
  const portal = fields.text();
  const statement = fields.text();
  const parameterFormats = fields.numbers();
  const count = fields.u16();
  const parameters = new Array<Uint8Array | string | null>(count);
  for (let i = 0; i < count; i++) {
    const length = fields.i32();
    parameters[i] = length === -1 ? null : fields.value(length, formatOf(parameterFormats, i) === 0);
  }
  const { encoding } = fields;
  return { type: "bind", portal, statement, parameterFormats, parameters, resultFormats: fields.numbers(), encoding };
}
