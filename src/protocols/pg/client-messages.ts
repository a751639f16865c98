/**
 * Parses the messages of PostgreSQL clients from the byte stream of a connection.
 * Source  PostgreSQL's documentation, section 55.7 (message formats).
 *
 * Limits are checked against the length prefix of each message, before memory is allocated for it.
 */
import { freeChunk, freeMemory } from "../../base/exclusive-memory.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { textOfBytes } from "../../sql/values/text-types.ts";
import { formatOf } from "./server-messages.ts";

/** Bounds one step of `appendCopyData`, because messages may be empty. */
const APPENDED_MESSAGES_MAX = 2_000;

export type ClientMessage =
  | { readonly type: "query"; readonly text: string }
  | { readonly type: "parse"; readonly name: string; readonly text: string; readonly parameterTypes: readonly number[] }
  | {
      readonly type: "bind";
      readonly portal: string;
      readonly statement: string;
      /** 0 text, 1 binary: one for all, one for each, or none for text. */
      readonly parameterFormats: readonly number[];
      /** A short ASCII value in text format is a string. */
      readonly parameters: readonly (Uint8Array | string | null)[];
      readonly resultFormats: readonly number[];
    }
  | { readonly type: "describe" | "close"; readonly kind: "statement" | "portal"; readonly name: string }
  | { readonly type: "execute"; readonly portal: string; readonly rowsMax: number }
  | { readonly type: "sync" | "flush" | "terminate" | "copy-done" }
  | { readonly type: "copy-data"; readonly bytes: Uint8Array }
  | { readonly type: "copy-fail"; readonly message: string }
  /** A response to an authentication request. */
  | { readonly type: "password"; readonly bytes: Uint8Array }
  | InvalidMessage;

export interface InvalidMessage {
  readonly type: "invalid";
  readonly typeCode: string;
  readonly error: SqlError;
  /** The start of the next message is unknown, so the connection is unusable. */
  readonly isLast: boolean;
}

/** PostgreSQL allows 1 GB. This limit is lower, because a statement and its parameters are held in memory. */
const MESSAGE_BYTES_MAX = 128 * 1024 * 1024;
/** As in PostgreSQL, only messages that carry SQL text or user values may be longer. */
const SHORT_BYTES_MAX = 10_000;
/** A message of this size is freed as soon as it is parsed. The garbage collector would let ten of them accumulate. */
const HUGE_BYTES = 1024 * 1024;
/** Up to this length a loop is faster than a view of the bytes and a decoder. V8 keeps such strings flat. */
const SHORT_TEXT_BYTES = 12;
const longTypeCodes = "QPBdF";
const typeCodes = `${longTypeCodes}DCESHXcfp`;
const NO_NUMBERS: readonly number[] = [];
const SYNC: ClientMessage = { type: "sync" };

const protocolError = (message: string): SqlError => new SqlError("08P01", message);

const COPY_DATA = 0x64;

/** Buffers bytes and returns complete messages. Never fails. */
export class MessageReader {
  #chunks: Buffer[] = [];
  /** The consumed bytes of the first chunk. */
  #from = 0;
  #length = 0;
  /** The size of the next message, once its header has arrived. */
  #messageBytes = 5;
  /** Long messages are accepted only after authentication. */
  isTrusted = false;

  push(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#length += chunk.length;
  }

  get pendingBytes(): number {
    return this.#length;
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
  }

  /** Undefined: more bytes are needed. An invalid message is returned in order, after the earlier ones. */
  next(): ClientMessage | undefined {
    if (this.#length < this.#messageBytes) return undefined;
    const isJoined = this.#chunks.length > 1 && this.#messageBytes >= HUGE_BYTES;
    const all = this.#joined();
    const from = this.#from;
    const typeCode = String.fromCharCode(all[from] as number); // five bytes are available
    const length = all.readUInt32BE(from + 1) + 1;
    const headerError = this.#checkHeader(typeCode, length);
    if (headerError !== undefined) return { type: "invalid", typeCode, error: headerError, isLast: true };
    this.#messageBytes = length;
    if (this.#length < length) return undefined;
    this.skip(length);
    this.#messageBytes = 5;
    try {
      return decode(typeCode, new Fields(all, from + 5, from + length));
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      return { type: "invalid", typeCode, error, isLast: false };
    } finally {
      // These messages now hold strings, and no view of the bytes.
      if (isJoined && "QP".includes(typeCode)) this.#freeHuge(all);
    }
  }

  /**
   * Appends the data of the CopyData messages that come next to `out[0, at)`, as far as they have arrived and fit.
   * Returns the new length. This creates no object per message, because many clients send each line as one.
   */
  appendCopyData(out: Uint8Array, at: number): number {
    if (this.#length < this.#messageBytes) return at;
    const all = this.#joined();
    const end = this.#from + this.#length;
    let from = this.#from;
    let length = at;
    for (let left = APPENDED_MESSAGES_MAX; left > 0 && from + 5 <= end && all[from] === COPY_DATA; left--) {
      const next = from + 1 + all.readUInt32BE(from + 1);
      if (next < from + 5 || next > end || length + next - from - 5 > out.length) break;
      for (from += 5; from < next; ) out[length++] = all[from++] as number; // below `end`
    }
    if (from > this.#from) this.#messageBytes = 5;
    this.skip(from - this.#from);
    return length;
  }

  #freeHuge(all: Buffer): void {
    if (this.#length > 0) this.#chunks = [Buffer.from(all.subarray(this.#from))];
    this.#from = 0;
    freeMemory(all);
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
    const isHuge = this.#messageBytes >= HUGE_BYTES && this.#length >= this.#messageBytes;
    const all = isHuge ? this.#joinedHuge() : Buffer.concat(this.#chunks, this.#length);
    this.#chunks = [all];
    this.#from = 0;
    return all;
  }

  /** Frees the chunks immediately, except the first: earlier messages may still use it. */
  #joinedHuge(): Buffer {
    const all = Buffer.concat(this.#chunks, this.#length);
    for (const chunk of this.#chunks.slice(1)) freeChunk(chunk);
    return all;
  }
}

/** The body of one message, as a range of `bytes`: creating a view would cost more than parsing most messages. */
class Fields {
  readonly #bytes: Buffer;
  readonly #end: number;
  #at: number;

  constructor(bytes: Buffer, from: number, end: number) {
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
    this.#at = end + 1;
    return this.#shortText(from, end) ?? textOfBytes(bytes.subarray(from, end));
  }

  /** Returns undefined unless the bytes are few, and are ASCII characters other than NUL. */
  #shortText(from: number, end: number): string | undefined {
    if (end - from > SHORT_TEXT_BYTES) return undefined;
    const bytes = this.#bytes;
    let text = "";
    for (let at = from; at < end; at++) {
      const byte = bytes[at] as number; // the caller has checked the length
      if (byte === 0 || byte >= 0x80) return undefined;
      text += String.fromCharCode(byte);
    }
    return text;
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
    return this.#bytes.readUInt16BE(at);
  }

  i32(): number {
    const at = this.#skip(4);
    return this.#bytes.readInt32BE(at);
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
    const numbers: number[] = [];
    for (let i = 0; i < count; i++) numbers.push(this.u16());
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
    case "Q":
      return { type: "query", text: fields.text() };
    case "P": {
      const name = fields.text();
      const text = fields.text();
      const parameterTypes: number[] = [];
      for (let count = fields.u16(); count > 0; count--) parameterTypes.push(fields.i32() >>> 0);
      return { type: "parse", name, text, parameterTypes };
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
    case "E":
      return { type: "execute", portal: fields.text(), rowsMax: Math.max(0, fields.i32()) };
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

function decodeBind(fields: Fields): ClientMessage {
  const portal = fields.text();
  const statement = fields.text();
  const parameterFormats = fields.numbers();
  const count = fields.u16();
  const parameters: (Uint8Array | string | null)[] = [];
  for (let i = 0; i < count; i++) {
    const length = fields.i32();
    parameters.push(length === -1 ? null : fields.value(length, formatOf(parameterFormats, i) === 0));
  }
  return { type: "bind", portal, statement, parameterFormats, parameters, resultFormats: fields.numbers() };
}
