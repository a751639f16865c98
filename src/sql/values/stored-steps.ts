/**
 * The encoding of `stored-value.ts` for long values, in pieces of about `size` bytes.
 *
 * long-value/same-result. Each conversion in pieces has the result of the conversion in one call.
 */
import { ByteReader, ByteWriter, utf8 } from "../../base/bytes.ts";
import { type Budget, LONG_WORK } from "../budget/budget.ts";
import { chunksOf } from "../budget/long-strings.ts";
import type { Steps } from "../budget/steps.ts";
import { JSON_NODE_BYTES } from "./json-parser.ts";
import { isList, isObject } from "./jsonb-text.ts";
import { FORMAT_WORK } from "./metered-types.ts";
import type { SqlType, SqlTypes } from "./sql-type.ts";
import { Jsonb, type JsonNode, SqlArray, type SqlValue } from "./sql-value.ts";
import {
  innerDepth,
  NODE,
  readNode,
  readText,
  storedReader,
  writeNode,
  writePart,
  writeStored,
} from "./stored-value.ts";
import { characterBoundary } from "./text-types.ts";
import { ELEMENT_BYTES, sizeOf } from "./value-size.ts";

export interface StoredContext {
  readonly budget: Budget;
  readonly types: SqlTypes;
}

export const isText = ({ representation }: SqlType): boolean =>
  representation === "text" || representation === "padded-text";

/** For the types that are not converted in pieces, such as records. */
function inOneCall<T>(size: number, budget: Budget, convert: () => T): T {
  const work = (size * FORMAT_WORK) / 3;
  return work < LONG_WORK ? convert() : budget.watched(0, convert, work);
}

export function* encodeSteps(value: SqlValue, type: SqlType, context: StoredContext, size: number): Steps<Uint8Array> {
  if (value instanceof Uint8Array) return value;
  // By its representation the value is a string
  if (isText(type)) return yield* encodeText(context.budget.strings.chunksOf(value as string, size));
  const { budget, types } = context;
  const out = new ByteWriter(sizeOf(value) + 64);
  if (value instanceof Jsonb) yield* new NodeWriter(out, size).write(value.root);
  else if (value instanceof SqlArray) {
    const element = type.element as SqlType; // array types have one
    out.varint(value.lengths.length);
    for (const [i, length] of value.lengths.entries()) out.varint(length).u32((value.lowerBounds[i] ?? 1) >>> 0);
    let pauseAt = size;
    for (const item of value.items) {
      if (sizeOf(item) <= size) writePart(out, item, element, types);
      else {
        const bytes = yield* encodeSteps(item, element, context, size);
        yield* appendSteps(out.varint(bytes.length + 1), bytes, size);
      }
      if (out.length < pauseAt) continue;
      pauseAt = out.length + size;
      yield 0;
    }
  } else inOneCall(sizeOf(value), budget, () => writeStored(out.clear(), value, type, types));
  return out.finish();
}

function* encodeText(chunks: Iterable<string>): Steps<Uint8Array> {
  const parts: Uint8Array[] = [];
  for (const chunk of chunks) {
    parts.push(utf8(chunk));
    yield 0;
  }
  return yield* concatSteps(parts);
}

export function* concatSteps(parts: readonly Uint8Array[]): Steps<Uint8Array> {
  const out = new ByteWriter(parts.reduce((sum, part) => sum + part.length, 0));
  for (const part of parts) {
    out.raw(part);
    yield 0;
  }
  return out.finish();
}

export function* appendSteps(out: ByteWriter, bytes: Uint8Array, size: number): Steps<void> {
  for (let at = 0; at < bytes.length; at += size) {
    out.raw(bytes.subarray(at, at + size));
    yield 0;
  }
}

class NodeWriter {
  readonly #out: ByteWriter;
  readonly #size: number;
  #pauseAt = 0;

  constructor(out: ByteWriter, size: number) {
    this.#out = out;
    this.#size = size;
  }

  *write(node: JsonNode, depth = 0): Steps<void> {
    const out = this.#out;
    if (isList(node)) {
      out.u8(NODE.list).varint(node.length);
      const inner = innerDepth(depth);
      for (const item of node) yield* this.write(item, inner);
    } else if (isObject(node)) {
      out.u8(NODE.object).varint(node.size);
      const inner = innerDepth(depth);
      for (const [key, member] of node) {
        out.text(key);
        yield* this.write(member, inner);
      }
    } else if (typeof node === "string" && node.length > this.#size) {
      const bytes = yield* encodeText(chunksOf(node, this.#size));
      yield* appendSteps(out.u8(NODE.string).varint(bytes.length), bytes, this.#size);
    } else writeNode(out, node);
    if (out.length < this.#pauseAt) return;
    this.#pauseAt = out.length + this.#size;
    yield 0;
  }
}

/** A bytea in the result is a view of `bytes`. */
export function* decodeSteps(bytes: Uint8Array, type: SqlType, context: StoredContext, size: number): Steps<SqlValue> {
  const { budget, types } = context;
  if (isText(type)) return budget.strings.join(yield* decodeText(bytes, size));
  if (type.representation === "jsonb") return new Jsonb(yield* new NodeReader(bytes, size).read(), bytes.length);
  if (type.representation !== "array")
    return inOneCall(bytes.length, budget, () => storedReader(type, types)(bytes, 0, bytes.length));
  const element = type.element as SqlType; // array types have one
  const [input, readItem] = [new ByteReader(bytes), storedReader(element, types)];
  const bounds = Array.from({ length: input.varint() }, () => [input.varint(), input.u32() | 0] as const);
  const items: SqlValue[] = [];
  for (let pausedAt = 0, addedBytes = 0; input.remaining > 0;) {
    const length = input.varint() - 1;
    const item = length < 0 ? undefined : input.raw(length);
    if (item === undefined) items.push(null);
    else items.push(length > size ? yield* decodeSteps(item, element, context, size) : readItem(item, 0, length));
    addedBytes += ELEMENT_BYTES + (length > size ? 0 : length);
    if (input.offset - pausedAt < size) continue;
    yield addedBytes;
    [pausedAt, addedBytes] = [input.offset, 0];
  }
  return new SqlArray(
    items,
    bounds.map(([length]) => length),
    bounds.map(([, lowerBound]) => lowerBound),
  );
}

function* decodeText(bytes: Uint8Array, size: number): Steps<readonly string[]> {
  const pieces: string[] = [];
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    end = characterBoundary(bytes, at + size);
    pieces.push(readText(bytes, at, end));
    yield end - at;
  }
  return pieces;
}

class NodeReader {
  readonly #bytes: Uint8Array;
  readonly #input: ByteReader;
  readonly #size: number;
  #pausedAt = 0;
  #nodes = 0;

  constructor(bytes: Uint8Array, size: number) {
    this.#bytes = bytes;
    this.#input = new ByteReader(bytes);
    this.#size = size;
  }

  *read(): Steps<JsonNode> {
    const input = this.#input;
    this.#nodes++;
    if (input.offset - this.#pausedAt >= this.#size) {
      yield this.#nodes * JSON_NODE_BYTES;
      [this.#pausedAt, this.#nodes] = [input.offset, 0];
    }
    const kind = this.#bytes[input.offset];
    if (kind !== NODE.list && kind !== NODE.object && kind !== NODE.string) return readNode(input);
    input.u8();
    const count = input.varint();
    if (kind === NODE.string) {
      const text = input.raw(count);
      if (count <= this.#size) return readText(text, 0, count);
      return (yield* decodeText(text, this.#size)).reduce((whole, piece) => whole + piece, "");
    }
    if (kind === NODE.list) {
      const items: JsonNode[] = [];
      while (items.length < count) items.push(yield* this.read());
      return items;
    }
    const members = new Map<string, JsonNode>();
    for (let rest = count; rest > 0; rest--) members.set(input.text(), yield* this.read());
    return members;
  }
}
