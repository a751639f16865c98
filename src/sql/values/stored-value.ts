/** The encoding of values in stored rows: compact but cheap to decode. The type comes from the column. */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { type EnumType, isSameLabel } from "./enum-type.ts";
import { isList, isNumber, isObject } from "./jsonb-text.ts";
import { Numeric } from "./numeric.ts";
import { type CompositeField, isComposite } from "./record-type.ts";
import { baseTypeOf, type SqlType, type SqlTypes, type ValueCodec } from "./sql-type.ts";
import {
  type EnumValue,
  Interval,
  Jsonb,
  type JsonNode,
  SqlArray,
  SqlRecord,
  type SqlValue,
  TimeWithZone,
} from "./sql-value.ts";
import { parseHex, uuidOfHex } from "./text-types.ts";

const KINDS: readonly Numeric["kind"][] = ["finite", "nan", "infinity", "-infinity"];

/** Strings up to this length are encoded and decoded with a plain loop. */
const TEXT_SHORT = 12;

/** Shared, because creating a view costs more than writing through it. */
const scratch = new DataView(new ArrayBuffer(8));
const scratchBytes = new Uint8Array(scratch.buffer);

/**
 * A variable can outlive a label whose ADD VALUE was rolled back. A row with that label could not be read, or would
 * have the next label that is added. A value whose label was only renamed is stored as the new label.
 */
function orderOf(value: EnumValue, type: EnumType): number {
  const { label, order } = value;
  const current = type.byOrder(order);
  if (current !== undefined && isSameLabel(value, current)) return order;
  if (current !== undefined) {
    throw new SqlError("55000", `cannot store value "${label}" of enum type ${type.name}`, {
      detail: "The label was rolled back after the value was created.",
      hint: "Assign the value again, or retry the transaction.",
    });
  }
  throw new SqlError("55P04", `unsafe use of new value "${label}" of enum type ${type.name}`).with({
    hint: "New enum values must be committed before they can be used.",
  });
}

// The casts below are safe, because the type's representation determines the value's type.
export function writeStored(out: ByteWriter, value: SqlValue, type: SqlType, types: SqlTypes): void {
  switch (type.representation) {
    case "boolean":
      out.u8(value === true ? 1 : 0);
      return;
    case "integer":
      writeInteger(out, value as number);
      return;
    case "bigint":
      writeBigint(out, value as bigint);
      return;
    case "float4":
    case "float8":
      writeFloat(out, value as number);
      return;
    case "numeric":
      writeNumeric(out, value as Numeric);
      return;
    case "text":
    case "padded-text":
      out.rawText(value as string);
      return;
    case "bytes":
      out.raw(value as Uint8Array);
      return;
    case "uuid":
      out.raw(parseHex((value as string).replaceAll("-", "")));
      return;
    case "interval": {
      const { months, days, micros } = value as Interval;
      out.u32(months >>> 0).u32(days >>> 0);
      writeBigint(out, micros);
      return;
    }
    case "time-with-zone": {
      const { micros, zoneWest } = value as TimeWithZone;
      out.u32(zoneWest >>> 0).u53(micros);
      return;
    }
    case "jsonb":
      writeNode(out, (value as Jsonb).root);
      return;
    case "enum":
      writeFloat(out, orderOf(value as EnumValue, type as EnumType));
      return;
    case "array":
      writeArray(out, value as SqlArray, type.element as SqlType, types); // array types have an element type
      return;
    case "record":
      writeRecord(out, value as SqlRecord, baseTypeOf(type), types);
      return;
    case "custom":
      (type.codec as ValueCodec).write(out, value);
      return;
  }
}

/** One, two, four or eight bytes. */
function writeInteger(out: ByteWriter, value: number): void {
  if (value >= -0x80 && value < 0x80) out.u8(value);
  else if (value >= -0x8000 && value < 0x8000) out.u16(value);
  else if (value >= -0x8000_0000 && value < 0x8000_0000) out.u32(value);
  else writeFloat(out, value); // oids above 2^31 and times: exact up to 2^53
}

function writeBigint(out: ByteWriter, value: bigint): void {
  if (value >= -0x8000_0000n && value < 0x8000_0000n) writeInteger(out, Number(value));
  else {
    scratch.setBigInt64(0, value, true);
    out.u32(scratch.getUint32(0, true)).u32(scratch.getUint32(4, true));
  }
}

function writeFloat(out: ByteWriter, value: number): void {
  scratch.setFloat64(0, value, true);
  out.u32(scratch.getUint32(0, true)).u32(scratch.getUint32(4, true));
}

/** The scale with the kind in its two highest bits, then the coefficient as a bigint, or as sign and magnitude. */
function writeNumeric(out: ByteWriter, { coefficient, scale, kind }: Numeric): void {
  out.u16(scale | (KINDS.indexOf(kind) << 14));
  if (BigInt.asIntN(64, coefficient) === coefficient) writeBigint(out, coefficient);
  else out.u8(coefficient < 0n ? 1 : 0).raw(wideBytes(coefficient < 0n ? -coefficient : coefficient));
}

/** At least nine bytes, to distinguish them from the short form. */
function wideBytes(value: bigint): Uint8Array {
  const hex = value.toString(16);
  return parseHex(hex.padStart(Math.max(18, hex.length + (hex.length % 2)), "0"));
}

export function writePart(out: ByteWriter, item: SqlValue, type: SqlType, types: SqlTypes): void {
  if (item === null) {
    out.varint(0);
    return;
  }
  const inner = new ByteWriter(16);
  writeStored(inner, item, type, types);
  const bytes = inner.finish();
  out.varint(bytes.length + 1).raw(bytes);
}

function writeArray(out: ByteWriter, array: SqlArray, element: SqlType, types: SqlTypes): void {
  out.varint(array.lengths.length);
  for (const [i, length] of array.lengths.entries()) out.varint(length).u32((array.lowerBounds[i] ?? 1) >>> 0);
  for (const item of array.items) writePart(out, item, element, types);
}

/** A composite type knows the current names of its fields. Only an anonymous record stores them. */
function writeRecord(out: ByteWriter, record: SqlRecord, declared: SqlType, types: SqlTypes): void {
  if (!isComposite(declared)) {
    out.varint(record.names?.length ?? 0);
    for (const name of record.names ?? []) out.text(name);
  }
  out.varint(record.fields.length);
  for (const [i, field] of record.fields.entries()) {
    const oid = record.typeOids[i] ?? 0;
    const type = types.byOid(oid);
    // A variable can outlive the definition of its type.
    const wanted = isComposite(declared) ? declared.fields[i]?.type : type;
    if (type === undefined || wanted === undefined || (field !== null && wanted.representation !== type.representation))
      throw new SqlError(
        "42804",
        `cannot store a value of type ${declared.name} that was created before the type changed`,
      );
    writePart(out.varint(oid), field, type, types);
  }
}

/** Reading and printing are recursive. A deeper value could be stored, and then fail every query of its row. */
const JSON_DEPTH_MAX = 1_000;

/** The depth of the children of a list or an object. Fails with 54001. */
export function innerDepth(depth: number): number {
  if (depth < JSON_DEPTH_MAX) return depth + 1;
  throw new SqlError("54001", `cannot store a jsonb value that is nested more than ${JSON_DEPTH_MAX} levels deep`);
}

export const NODE = { null: 0, false: 1, true: 2, string: 3, number: 4, list: 5, object: 6 } as const;

export function writeNode(out: ByteWriter, node: JsonNode, depth = 0): void {
  if (node === null) out.u8(NODE.null);
  else if (typeof node === "boolean") out.u8(node ? NODE.true : NODE.false);
  else if (typeof node === "string") out.u8(NODE.string).text(node);
  else if (isNumber(node)) {
    const inner = new ByteWriter(16);
    writeNumeric(inner, node);
    out.u8(NODE.number).bytes(inner.finish());
  } else if (isList(node)) {
    out.u8(NODE.list).varint(node.length);
    const inner = innerDepth(depth);
    for (const item of node) writeNode(out, item, inner);
  } else if (isObject(node)) {
    out.u8(NODE.object).varint(node.size);
    const inner = innerDepth(depth);
    for (const [key, value] of node) writeNode(out.text(key), value, inner);
  }
}

/** Decodes the bytes in [`at`, `end`). Created once per column, so a scan does not dispatch on each value's type. */
export type StoredReader = (bytes: Uint8Array, at: number, end: number) => SqlValue;

type TextSlice = (this: Uint8Array, at: number, end: number) => string;

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** Node.js's needs no view, and takes half the time. This layer has no types of Node.js. */
const nativeSlice = (globalThis as { readonly Buffer?: { readonly prototype: { readonly utf8Slice?: TextSlice } } })
  .Buffer?.prototype.utf8Slice;
/** A runtime whose function drops a byte order mark uses the decoder. */
const textSlice: TextSlice =
  nativeSlice?.call(Uint8Array.of(0xef, 0xbb, 0xbf), 0, 3) === "\ufeff"
    ? nativeSlice
    : function (at, end) {
        return decoder.decode(this.subarray(at, end));
      };

/** Most strings are short ASCII, for which calling the decoder costs more than a loop. */
export function readText(bytes: Uint8Array, at: number, end: number): string {
  if (end - at > TEXT_SHORT) return textSlice.call(bytes, at, end);
  let text = "";
  for (let i = at; i < end; i++) {
    const byte = bytes[i] as number; // i is below the length, here and below
    if (byte >= 0x80) return textSlice.call(bytes, at, end);
    text += String.fromCharCode(byte);
  }
  return text;
}

export function readInteger(bytes: Uint8Array, at: number, end: number): number {
  const first = bytes[at] as number;
  switch (end - at) {
    case 1:
      return (first << 24) >> 24;
    case 2:
      return ((first | ((bytes[at + 1] as number) << 8)) << 16) >> 16;
    case 4:
      return (
        first | ((bytes[at + 1] as number) << 8) | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24)
      );
    default:
      return readFloat(bytes, at);
  }
}

export function readFloat(bytes: Uint8Array, at: number): number {
  for (let i = 0; i < 8; i++) scratchBytes[i] = bytes[at + i] as number;
  return scratch.getFloat64(0, true);
}

function readBigint(bytes: Uint8Array, at: number, end: number): bigint {
  if (end - at < 8) return BigInt(readInteger(bytes, at, end));
  for (let i = 0; i < 8; i++) scratchBytes[i] = bytes[at + i] as number;
  return scratch.getBigInt64(0, true);
}

export function readNumeric(bytes: Uint8Array, at: number, end: number): Numeric {
  const head = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  const kind = KINDS[head >> 14] ?? "finite";
  const scale = head & 0x3fff;
  if (end - at <= 10) return new Numeric(readBigint(bytes, at + 2, end), scale, kind);
  const size = BigInt(`0x${(bytes.subarray(at + 3, end)).toHex()}`);
  return new Numeric(bytes[at + 2] === 1 ? -size : size, scale, kind);
}

export function storedReader(type: SqlType, types: SqlTypes): StoredReader {
  switch (type.representation) {
    case "boolean":
      return (bytes, at) => bytes[at] === 1;
    case "integer":
      return readInteger;
    case "bigint":
      return readBigint;
    case "float4":
    case "float8":
      return readFloat;
    case "numeric":
      return readNumeric;
    case "text":
    case "padded-text":
      return readText;
    case "bytes":
      return (bytes, at, end) => bytes.subarray(at, end);
    case "uuid":
      return (bytes, at, end) => uuidOfHex(bytes.subarray(at, end).toHex());
    case "interval":
      return (bytes, at, end) => {
        const months = readInteger(bytes, at, at + 4);
        return new Interval(months, readInteger(bytes, at + 4, at + 8), readBigint(bytes, at + 8, end));
      };
    case "time-with-zone":
      return (bytes, at) => new TimeWithZone(new ByteReader(bytes, at + 4).u53(), readInteger(bytes, at, at + 4));
    case "jsonb":
      return (bytes, at, end) => new Jsonb(readNode(new ByteReader(bytes, at)), 2 * (end - at));
    case "enum": {
      const enumeration = type as EnumType; // it has the enum representation
      return (bytes, at) => {
        const value = enumeration.byOrder(readFloat(bytes, at));
        if (value === undefined) throw new BytesError(`a value that the enum ${type.name} does not have`);
        return value;
      };
    }
    case "array": {
      const readItem = storedReader(type.element as SqlType, types); // array types have an element type
      return (bytes, at) => readArray(new ByteReader(bytes, at), readItem);
    }
    case "record": {
      const base = baseTypeOf(type);
      const fields = isComposite(base) ? base.fields : undefined;
      return (bytes, at) => readRecord(new ByteReader(bytes, at), fields, types);
    }
    case "custom": {
      const codec = type.codec as ValueCodec; // it has the custom representation
      return (bytes, at, end) => codec.read(bytes.subarray(at, end));
    }
  }
}

function readPart(reader: ByteReader, readItem: StoredReader): SqlValue {
  const length = reader.varint();
  if (length === 0) return null;
  const bytes = reader.raw(length - 1);
  return readItem(bytes, 0, bytes.length);
}

function readArray(reader: ByteReader, readItem: StoredReader): SqlArray {
  const dimensions = reader.varint();
  const lengths: number[] = [];
  const lowerBounds: number[] = [];
  for (let i = 0; i < dimensions; i++) {
    lengths.push(reader.varint());
    lowerBounds.push(reader.u32() | 0);
  }
  const count = dimensions === 0 ? 0 : lengths.reduce((product, length) => product * length, 1);
  const items: SqlValue[] = [];
  for (let i = 0; i < count; i++) items.push(readPart(reader, readItem));
  return new SqlArray(items, lengths, lowerBounds);
}

function readRecord(reader: ByteReader, declared: readonly CompositeField[] | undefined, types: SqlTypes): SqlRecord {
  const names = declared?.map(({ name }) => name) ?? Array.from({ length: reader.varint() }, () => reader.text());
  const count = reader.varint();
  const fields: SqlValue[] = [];
  const typeOids: number[] = [];
  for (let i = 0; i < count; i++) {
    const oid = reader.varint();
    const type = types.byOid(oid);
    if (type === undefined) throw new BytesError(`a record with the unknown type ${oid}`);
    typeOids.push(oid);
    fields.push(readPart(reader, storedReader(type, types)));
  }
  // Columns that were added to the table of a row type after the value was written are null.
  for (const { type } of declared?.slice(count) ?? []) {
    typeOids.push(type.oid);
    fields.push(null);
  }
  return new SqlRecord(fields, typeOids, names.length === 0 ? undefined : names);
}

export function readNode(reader: ByteReader): JsonNode {
  const kind = reader.u8();
  switch (kind) {
    case NODE.null:
      return null;
    case NODE.false:
      return false;
    case NODE.true:
      return true;
    case NODE.string:
      return reader.text();
    case NODE.number: {
      const bytes = reader.bytes();
      return readNumeric(bytes, 0, bytes.length);
    }
    case NODE.list: {
      const items: JsonNode[] = [];
      for (let rest = reader.varint(); rest > 0; rest--) items.push(readNode(reader));
      return items;
    }
    case NODE.object: {
      const members = new Map<string, JsonNode>();
      for (let rest = reader.varint(); rest > 0; rest--) {
        const key = reader.text();
        members.set(key, readNode(reader));
      }
      return members;
    }
    default:
      throw new BytesError(`a jsonb node of the unknown kind ${kind}`);
  }
}
