/**
 * Converts protobuf messages to JSON and back, like grpc-gateway 1.x in etcd: the names of the .proto file, bytes in
 * base64, 64-bit integers as strings, and enums by name. Fields with default values are left out, and unknown fields
 * are ignored.
 * Source  protobuf.dev/programming-guides/json; compared with the gateway of etcd 3.4.23.
 */
import { unreachable } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import type { FieldInfo, Message, ScalarKind } from "../../base/protobuf.ts";
import {
  AlarmAction,
  AlarmType,
  CompareResult,
  CompareTarget,
  EventType,
  SortOrder,
  SortTarget,
  WatchFilter,
} from "../../coordination/messages.ts";
import { JsonNumber, parseJson } from "./json-text.ts";

type AnyMessage = Pick<Message<unknown, never>, "fields">;
type Json = Readonly<Record<string, unknown>>;

/** The JSON value of a decoded message. */
export function toJson(message: AnyMessage, value: unknown): Json {
  const out: Record<string, unknown> = {};
  const values = value as Json; // `message()` creates records of fields
  for (const [name, info] of Object.entries(message.fields)) {
    if (info.kind === "oneof") {
      const chosen = values[name] as { readonly type: string; readonly value: unknown } | undefined;
      const member = chosen === undefined ? undefined : info.members?.[chosen.type];
      if (chosen !== undefined && member !== undefined) {
        out[protoName(chosen.type, member)] = singleToJson(member, chosen.value);
      }
      continue;
    }
    const field = values[name];
    if (info.repeated) {
      const list = field as readonly unknown[];
      if (list.length > 0) out[protoName(name, info)] = list.map((one) => singleToJson(info, one));
    } else if (!isDefault(field)) {
      out[protoName(name, info)] = singleToJson(info, field);
    }
  }
  return out;
}

function isDefault(value: unknown): boolean {
  if (value instanceof Uint8Array) return value.length === 0;
  return value === undefined || value === 0 || value === 0n || value === "" || value === false;
}

function singleToJson(info: FieldInfo, value: unknown): unknown {
  switch (info.kind) {
    case "bytes": {
      const bytes = value as Uint8Array; // this cast and those below are safe because of `info.kind`
      return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64");
    }
    case "string":
    case "bool":
    case "int32":
    case "uint32":
      return value;
    case "int53":
    case "uint53":
    case "int64":
    case "uint64":
      return String(value);
    case "enum":
      return enumName(info, value as number) ?? value;
    case "message":
      return toJson(nestedOf(info), value);
    case "oneof":
      throw new TypeError("a oneof cannot contain a oneof");
    default:
      return unreachable(info.kind);
  }
}

/** Converts parsed JSON to the input of `message.encode`. Throws `BytesError` with etcd's text. */
export function fromJson(message: AnyMessage, json: unknown): Json {
  if (json === null || json === undefined) return {};
  if (typeof json !== "object" || Array.isArray(json) || json instanceof JsonNumber) {
    throw mismatch(jsonKind(json), "map[string]json.RawMessage");
  }
  const given = json as Json; // the lines above leave only objects
  const out: Record<string, unknown> = {};
  for (const [name, info] of Object.entries(message.fields)) {
    if (info.kind === "oneof") {
      for (const [type, member] of Object.entries(info.members ?? {})) {
        const value = pick(given, protoName(type, member));
        if (value === undefined || value === null) continue;
        if (name in out) throw new BytesError(`only one field of ${protoName(name, info)} may be set`);
        out[name] = { type, value: singleFromJson(member, value) };
      }
      continue;
    }
    const value = pick(given, protoName(name, info));
    if (value === undefined || value === null) continue;
    out[name] = info.repeated ? listFromJson(info, value) : singleFromJson(info, value);
  }
  return out;
}

/** A field may have its .proto name or the same name in camelCase. If both are given, the camelCase one wins. */
function pick(given: Json, name: string): unknown {
  const camel = name.replace(/_([a-z0-9])/g, (_, letter: string) => letter.toUpperCase());
  if (Object.hasOwn(given, camel)) return given[camel];
  return Object.hasOwn(given, name) ? given[name] : undefined;
}

function listFromJson(info: FieldInfo, value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value.map((one: unknown) => singleFromJson(info, one));
  if (info.kind === "enum" && typeof value === "string") {
    enumFromJson(info, value); // etcd reports an unknown name before it reports that a list is missing
    throw new BytesError(`invalid target "slice" for enum ${enumTypeOf(info)}`);
  }
  throw mismatch(jsonKind(value), "[]json.RawMessage");
}

function singleFromJson(info: FieldInfo, value: unknown): unknown {
  switch (info.kind) {
    case "bytes":
      return bytesFromJson(value);
    case "string":
      if (typeof value !== "string") throw mismatch(jsonKind(value), "string");
      return value;
    case "bool":
      if (typeof value !== "boolean") throw mismatch(jsonKind(value), "bool");
      return value;
    case "int32":
    case "uint32":
    case "int53":
    case "uint53":
    case "int64":
    case "uint64":
      return integerFromJson(info.kind, value);
    case "enum":
      return enumFromJson(info, value);
    case "message":
      return fromJson(nestedOf(info), value);
    case "oneof":
      throw new TypeError("a oneof cannot contain a oneof");
    default:
      return unreachable(info.kind);
  }
}

/** Without a repeated group, which would overflow the stack on a few megabytes. */
const base64 = /^[A-Za-z0-9+/]*={0,2}$/;

/** Reads base64, or a list of numbers, which Go accepts too. */
function bytesFromJson(value: unknown): Uint8Array {
  if (Array.isArray(value)) return Uint8Array.from(value, (one) => integerOf(one, "uint8", [0n, 255n]));
  if (typeof value !== "string") throw mismatch(jsonKind(value), "[]uint8");
  const text = value.replace(/[\r\n]/g, ""); // Go's decoder ignores line breaks
  if (text.length % 4 !== 0 || !base64.test(text)) {
    const at = text.search(/[^A-Za-z0-9+/]/);
    throw new BytesError(
      `illegal base64 data at input byte ${at === -1 ? Math.max(0, text.length - (text.length % 4)) : at}`,
    );
  }
  return Buffer.from(text, "base64");
}

type IntegerKind = Extract<ScalarKind, `${string}int${string}`>;

/** By the name of the type in Go, where the kinds of 53 bits have 64. */
const ranges = {
  int32: [-(2n ** 31n), 2n ** 31n - 1n],
  uint32: [0n, 2n ** 32n - 1n],
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint64: [0n, 2n ** 64n - 1n],
} as const;

/** An integer may be in quotes. As in Go, the text in the quotes is then parsed as JSON. */
function integerFromJson(kind: IntegerKind, value: unknown): number | bigint {
  const unquoted = typeof value === "string" ? integerInQuotes(value) : value;
  if (unquoted === null) return kind === "int64" || kind === "uint64" ? 0n : 0;
  if (kind === "int64" || kind === "uint64") return bigintOf(unquoted, kind, ranges[kind]);
  const type = kind === "int53" ? "int64" : kind === "uint53" ? "uint64" : kind;
  return integerOf(unquoted, type, ranges[type]);
}

function integerInQuotes(text: string): unknown {
  // The limit on the items of a request does not count those inside a string, so these must not be parsed.
  const [first] = text.trimStart();
  if (first === "[" || first === "{") return first === "[" ? [] : {};
  return /^-?(?:0|[1-9][0-9]*)$/.test(text) ? new JsonNumber(text) : parseJson(text);
}

function bigintOf(value: unknown, type: string, [min, max]: readonly [bigint, bigint]): bigint {
  const source = typeof value === "number" ? String(value) : value instanceof JsonNumber ? value.source : undefined;
  if (source === undefined) throw mismatch(jsonKind(value), type);
  const integer = /^-?(?:0|[1-9][0-9]{0,19})$/.test(source) ? BigInt(source) : undefined;
  if (integer === undefined || integer < min || integer > max) {
    throw mismatch(`number ${source.slice(0, QUOTED_MAX)}`, type);
  }
  return integer;
}

/** Limits counts and revisions to 2^53 − 1, like `protobuf.ts` does for binary messages. */
function integerOf(value: unknown, type: string, range: readonly [bigint, bigint]): number {
  const number = Number(bigintOf(value, type, range));
  return Math.max(-Number.MAX_SAFE_INTEGER, Math.min(number, Number.MAX_SAFE_INTEGER));
}

function enumFromJson(info: FieldInfo, value: unknown): number {
  if (typeof value !== "string") return integerOf(value, enumTypeOf(info), ranges.int32);
  const number = info.values !== undefined && Object.hasOwn(info.values, value) ? info.values[value] : undefined;
  if (number === undefined) {
    // etcd quotes the name twice: the inner call keeps the escapes of the original text.
    const name = JSON.stringify(JSON.stringify(value.slice(0, QUOTED_MAX)).slice(1, -1));
    throw new BytesError(`unknown value ${name} for enum ${enumTypeOf(info)}`);
  }
  return number;
}

/** Error messages contain at most this many characters of a client's value. */
const QUOTED_MAX = 100;

/** The names of the enums in etcd's error messages. */
const enumTypes: ReadonlyMap<unknown, string> = new Map<unknown, string>([
  [AlarmAction, "etcdserverpb.AlarmRequest_AlarmAction"],
  [AlarmType, "etcdserverpb.AlarmType"],
  [CompareResult, "etcdserverpb.Compare_CompareResult"],
  [CompareTarget, "etcdserverpb.Compare_CompareTarget"],
  [EventType, "mvccpb.Event_EventType"],
  [WatchFilter, "etcdserverpb.WatchCreateRequest_FilterType"],
  [SortOrder, "etcdserverpb.RangeRequest_SortOrder"],
  [SortTarget, "etcdserverpb.RangeRequest_SortTarget"],
]);

export function enumTypeOf(info: FieldInfo): string {
  return enumTypes.get(info.values) ?? "int32";
}

/** An error with the text of Go's `encoding/json`, which etcd's gateway returns. */
function mismatch(found: string, expected: string): BytesError {
  return new BytesError(`json: cannot unmarshal ${found} into Go value of type ${expected}`);
}

function enumName(info: FieldInfo, value: number): string | undefined {
  return Object.entries(info.values ?? {}).find(([, number]) => number === value)?.[0];
}

export function nestedOf(info: FieldInfo): Message<unknown, never> {
  if (info.message === undefined) throw new TypeError("a field of kind message has a message");
  return info.message();
}

/** The field's name in the .proto file. */
export function protoName(name: string, info: FieldInfo): string {
  return info.protoName ?? name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function jsonKind(value: unknown): string {
  if (value === null) return "null";
  if (Array.isArray(value)) return "array";
  if (value instanceof JsonNumber) return "number";
  return typeof value === "boolean" ? "bool" : typeof value;
}
