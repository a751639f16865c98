/**
 * The columns of a Parquet schema: their types, and how nested values are assembled from their leaves.
 * Source  LogicalTypes.md of apache/parquet-format; Melnik et al. 2010 (Dremel), section 4.
 */
import { ConvertedTypes, ParquetTypes } from "hyparquet/src/constants.js";
import { parseFloat16 } from "hyparquet/src/convert.js";
import { fromUtf8 } from "../../base/bytes.ts";
import { objectFromEntries } from "../../base/object-from-entries.ts";
import type { ColumnType } from "../columns.ts";
import { dateText, decimalText, timestampText, timeText } from "../value-text.ts";
import { countOf, type Struct, structOf } from "./thrift.ts";

const DEPTH_MAX = 64;
const FIELDS_MAX = 20_000;
const KEY_BYTES_MAX = 64;
const NAME_BYTES_MAX = 4_096;
/** Of the path of a leaf, which is only for errors. */
const PATH_CHARACTERS_MAX = 200;
const PRECISION_MAX = 1_000;
const JULIAN_1970 = 2_440_588n;
const [OPTIONAL, REPEATED] = [1, 2];
/** The members of the union LogicalType. */
const Logical = {
  string: 1,
  map: 2,
  list: 3,
  enum: 4,
  decimal: 5,
  date: 6,
  time: 7,
  timestamp: 8,
  integer: 10,
  json: 12,
  uuid: 14,
  float16: 15,
} as const;

interface Meaning {
  readonly type: ColumnType;
  /** Whether the bytes are decoded as UTF-8. */
  readonly isText?: boolean;
  /** From the physical value. Absent: they are the same. */
  readonly convert?: (physical: never) => unknown;
  /** Whether the deprecated statistics, which compare signed, are wrong for it. */
  readonly isUnsigned?: boolean;
}

export interface Leaf extends Meaning {
  /** The position of its chunk in a row group. */
  readonly index: number;
  readonly path: string;
  /** The number of groups around it. Each may be an object for each of its values. */
  readonly depth: number;
  readonly physical: string;
  /** Of a FIXED_LEN_BYTE_ARRAY. */
  readonly length: number;
  readonly maxDefinition: number;
  readonly maxRepetition: number;
}

/** The entries of one leaf for some rows. `entry` and `value` count those that are consumed. */
export interface LeafEntries {
  readonly definitions: readonly number[];
  readonly repetitions: readonly number[];
  readonly values: readonly unknown[];
  entry: number;
  value: number;
}

export interface Field {
  readonly name: string;
  readonly type: ColumnType;
  readonly leaves: readonly Leaf[];
  /** Consumes the entries of one value. They are indexed by `Leaf.index`. */
  readonly assemble: (entries: readonly LeafEntries[]) => unknown;
}

export const isFlat = ({ type }: Field): boolean => !["list", "map", "struct"].includes(type.type);

/** `elements`: the schema's tree in preorder. */
export function fieldsOf(elements: Struct): readonly Field[] {
  if (elements.length > FIELDS_MAX) throw new RangeError(`the schema has more than ${FIELDS_MAX} fields`);
  let next = 1;
  let leafCount = 0;
  const childrenOf = (parent: Struct, outer: Place): Node[] => {
    const depth = outer.depth + 1;
    if (depth > DEPTH_MAX) throw new RangeError(`the schema has more than ${DEPTH_MAX} levels`);
    const nodes: Node[] = [];
    for (let left = countOf(parent[5] ?? 0, "the number of fields"); left > 0; left--) {
      const element = structOf(elements[next++]);
      if (!(element[4] instanceof Uint8Array)) throw new RangeError("a field has no name");
      if (element[4].length > NAME_BYTES_MAX) throw new RangeError(`a name has over ${NAME_BYTES_MAX} bytes`);
      const name = fromUtf8(element[4]);
      const maxDefinition = outer.maxDefinition + (element[3] === OPTIONAL || element[3] === REPEATED ? 1 : 0);
      const maxRepetition = outer.maxRepetition + (element[3] === REPEATED ? 1 : 0);
      const path = (depth === 0 ? name : `${outer.path}.${name}`).slice(0, PATH_CHARACTERS_MAX);
      const place = { path, depth, maxDefinition, maxRepetition };
      const children = childrenOf(element, place);
      const leaves =
        children.length > 0
          ? children.flatMap((child) => child.leaves)
          : [{ ...leafOf(element), ...place, index: leafCount++ }];
      nodes.push({ name, element, children, leaves, ...place });
    }
    return nodes;
  };
  return childrenOf(structOf(elements[0]), { path: "", depth: -1, maxDefinition: 0, maxRepetition: 0 }).map(fieldOf);
}

type Place = Pick<Leaf, "path" | "depth" | "maxDefinition" | "maxRepetition">;

interface Node extends Place {
  readonly name: string;
  readonly element: Struct;
  readonly children: readonly Node[];
  readonly leaves: readonly Leaf[];
}

function fieldOf(node: Node): Field {
  const present = presentField(node);
  if (node.element[3] === REPEATED) return listOf(node, present);
  if (node.element[3] !== OPTIONAL) return present;
  return { ...present, assemble: (all) => (skipAbsent(node, all) ? null : present.assemble(all)) };
}

/** The field without regard to its own repetition. */
function presentField(node: Node): Field {
  const { name, element, children, leaves } = node;
  const [leaf] = leaves;
  const [child] = children;
  if (child === undefined && leaf !== undefined)
    return { name, leaves, type: leaf.type, assemble: (all) => nextValue(all[leaf.index]) };
  const annotation = annotationOf(element);
  const isCollection = child !== undefined && children.length === 1 && child.element[3] === REPEATED;
  if (isCollection && annotation === "LIST") {
    // Old writers made the repeated group the element.
    const [only, second] = child.children;
    const isElement = only === undefined || second !== undefined || ["array", `${name}_tuple`].includes(child.name);
    return { ...listOf(child, isElement || only.element[3] === REPEATED ? presentField(child) : fieldOf(only)), name };
  }
  const isMap = isCollection && annotation.startsWith("MAP");
  if (isMap && child.children.length !== 2) return { ...fieldOf(child), name }; // a set of keys
  const fields = (isMap ? child.children : children).map(fieldOf);
  const [key, value] = fields;
  if (isMap && key !== undefined && value !== undefined) {
    const pairs = listOf(child, { ...key, assemble: (all) => [keyText(key.assemble(all)), value.assemble(all)] });
    const assemble: Field["assemble"] = (all) => objectFromEntries(pairs.assemble(all) as [string, unknown][]);
    return { name, leaves, type: { type: "map", key: key.type, value: value.type }, assemble };
  }
  return {
    name,
    leaves,
    type: { type: "struct", fields: fields.map((field) => ({ name: field.name, type: field.type })) },
    assemble: (all) => objectFromEntries(fields.map((field) => [field.name, field.assemble(all)])),
  };
}

/** A key from the dictionary would be converted for each use, so its text must be short. */
function keyText(key: unknown): string {
  if (key instanceof Uint8Array && key.length <= KEY_BYTES_MAX) return key.toHex();
  if (typeof key !== "object") return `${key as string}`; // or another primitive
  throw new RangeError(`the key of a map is null, nested, or binary with over ${KEY_BYTES_MAX} bytes`);
}

function listOf(repeated: Node, element: Field): Field {
  const { name, leaves, maxRepetition } = repeated;
  const assemble: Field["assemble"] = (all) => {
    const list: unknown[] = [];
    if (skipAbsent(repeated, all)) return list;
    const first = all[leaves[0]?.index ?? 0];
    do list.push(element.assemble(all));
    while (first?.repetitions[first.entry] === maxRepetition);
    return list;
  };
  return { name, leaves, type: { type: "list", element: element.type }, assemble };
}

/** If the next value of `node` is null or an empty list, consumes the one entry that each leaf has for it. */
function skipAbsent({ leaves, maxDefinition }: Node, all: readonly LeafEntries[]): boolean {
  const first = all[leaves[0]?.index ?? 0];
  if ((first?.definitions[first.entry] ?? misaligned()) >= maxDefinition) return false;
  for (const { index } of leaves) {
    const entries = all[index] ?? misaligned();
    if ((entries.definitions[entries.entry++] ?? maxDefinition) >= maxDefinition) misaligned();
  }
  return true;
}

function nextValue(entries: LeafEntries = misaligned()): unknown {
  entries.entry++;
  return entries.values[entries.value++] ?? misaligned();
}

export function misaligned(): never {
  throw new RangeError("the levels of a nested column do not fit together");
}

/** The logical type under the name of the older converted type. */
function annotationOf(element: Struct): string {
  const logical = structOf(element[10]);
  const known = Object.entries(Logical).find(([, id]) => logical[id] !== undefined);
  return known?.[0].toUpperCase() ?? (typeof element[6] === "number" ? (ConvertedTypes[element[6]] ?? "") : "");
}

function leafOf(element: Struct): Meaning & Pick<Leaf, "physical" | "length"> {
  const physical = ParquetTypes[countOf(element[1], "the type of a column")];
  const length = physical === "FIXED_LEN_BYTE_ARRAY" ? countOf(element[2], "the length of a type") : 0;
  if (physical === undefined || (physical === "FIXED_LEN_BYTE_ARRAY" && length === 0))
    throw new RangeError("the type of a column is invalid");
  return { physical, length, ...meaningOf(element, physical, length) };
}

function meaningOf(element: Struct, physical: string, length: number): Meaning {
  const annotation = annotationOf(element);
  const logical = structOf(element[10]);
  if (physical === "BOOLEAN") return { type: { type: "boolean" } };
  if (physical === "FLOAT" || physical === "DOUBLE")
    return { type: { type: physical === "FLOAT" ? "float" : "double" } };
  if (physical === "INT96") return { type: { type: "timestamp", isUtc: true }, convert: int96Text, isUnsigned: true };
  if (annotation === "DECIMAL") {
    const decimal = structOf(logical[Logical.decimal]);
    const scale = countOf(decimal[1] ?? element[7] ?? 0, "the scale of a decimal");
    const precision = countOf(decimal[2] ?? element[8], "the precision of a decimal");
    if (Math.max(scale, precision) > PRECISION_MAX) throw new RangeError(`a decimal has over ${PRECISION_MAX} digits`);
    const convert = (value: number | bigint | Uint8Array): string =>
      decimalText(value instanceof Uint8Array ? signedOf(value, precision) : value, scale);
    return { type: { type: "decimal", precision, scale }, convert, isUnsigned: physical.endsWith("ARRAY") };
  }
  if (physical.endsWith("ARRAY")) return { ...bytesMeaning(annotation, length), isUnsigned: true };
  if (annotation === "DATE" && physical === "INT32") return { type: { type: "date" }, convert: dateText };
  if (annotation.startsWith("TIME")) {
    const [, isAdjusted = true, unit] = structOf(logical[Logical.timestamp] ?? logical[Logical.time]);
    const digits = unit === undefined ? (annotation.endsWith("MILLIS") ? 3 : 6) : 3 * (structOf(unit).length - 1);
    if (digits < 3 || digits > 9) throw new RangeError("the unit of a time is unknown");
    const isUtc = isAdjusted === true;
    return annotation.startsWith("TIMESTAMP")
      ? { type: { type: "timestamp", isUtc }, convert: (ticks: number | bigint) => timestampText(ticks, digits, isUtc) }
      : { type: { type: "time" }, convert: (ticks: number | bigint) => timeText(Number(ticks), digits) };
  }
  if (!annotation.startsWith("UINT") && structOf(logical[Logical.integer])[2] !== false)
    return { type: { type: physical === "INT32" ? "int32" : "int64" } };
  if (physical === "INT32")
    return { type: { type: "int64" }, convert: (value: number) => value >>> 0, isUnsigned: true };
  const convert = (value: number | bigint): string => String(BigInt.asUintN(64, BigInt(value)));
  return { type: { type: "decimal", precision: 20, scale: 0 }, convert, isUnsigned: true };
}

function bytesMeaning(annotation: string, length: number): Meaning {
  if (["STRING", "UTF8", "ENUM"].includes(annotation)) return { type: { type: "string" }, isText: true };
  if (annotation === "JSON") return { type: { type: "json" }, isText: true };
  if (annotation === "FLOAT16" && length === 2) return { type: { type: "float" }, convert: parseFloat16 };
  if (annotation !== "UUID" || length !== 16) return { type: { type: "bytes" } };
  const convert = (bytes: Uint8Array): string => bytes.toHex().replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  return { type: { type: "uuid" }, convert };
}

function signedOf(bytes: Uint8Array, precision: number): bigint {
  if (bytes.length > 16 + precision / 2) throw new RangeError(`a decimal has ${bytes.length} bytes`);
  return BigInt.asIntN(8 * bytes.length, BigInt(`0x0${(bytes).toHex()}`));
}

/**
 * The timestamp of Impala and Spark: nanoseconds of the day, and the Julian day. Spark computes both from microseconds
 * with 64 bits, which overflow after the year 287,564, and reads them back with the same overflow.
 */
function int96Text(bytes: Uint8Array): string {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const days = BigInt(view.getInt32(8, true)) - JULIAN_1970;
  const nanoseconds = view.getBigInt64(0, true);
  const microseconds = BigInt.asIntN(64, days * 86_400_000_000n + nanoseconds / 1_000n);
  return timestampText(microseconds * 1_000n + (nanoseconds % 1_000n), 9, true);
}
