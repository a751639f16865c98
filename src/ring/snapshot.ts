/**
 * A placement as one block of bytes. It can be stored and sent unchanged, and shared with workers without a copy: the
 * block is in a SharedArrayBuffer if the host has one, and the tables of the restored placement are views of it.
 *
 * The layout is little-endian. The checksum (XXH32, specification 0.1.1, 2016) covers everything after itself.
 *
 *     0  "ALRG"    4  format 1    8  version of the hash    12  checksum    16  header bytes    20  header, JSON, UTF-8
 *     then each table, at a multiple of four bytes
 *
 * ring/exact-restore. A restore returns exactly what was written, or fails with `bad-snapshot`. A damaged block never
 *     places a key.
 */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { HASH_VERSION, hashBytes } from "./key-hash.ts";
import type { PlacementType } from "./placement.ts";
import { PlacementError } from "./placement-error.ts";
import type { RingNode } from "./ring-node.ts";

const MAGIC = 0x47524c41;
const FORMAT = 1;
const HEADER_AT = 20;

export type Table = Uint32Array | Uint16Array | Uint8Array;

export interface SnapshotParts {
  readonly type: PlacementType;
  readonly nodes: readonly RingNode[];
  /** Numbers and strings by name. */
  readonly settings: Readonly<Record<string, number | string>>;
  readonly tables: Readonly<Record<string, Table>>;
}

export function encodeSnapshot(parts: SnapshotParts): Uint8Array {
  const { type, nodes, settings } = parts;
  const tables = Object.entries(parts.tables);
  const shapes = tables.map(([name, table]) => ({ name, width: table.BYTES_PER_ELEMENT, length: table.length }));
  const header = utf8(JSON.stringify({ type, nodes, settings, tables: shapes }));
  let size = align(HEADER_AT + header.length);
  for (const [, table] of tables) size = align(size + table.byteLength);
  const bytes = allocate(size);
  const words = new Uint32Array(bytes.buffer, 0, HEADER_AT / 4);
  words.set([MAGIC, FORMAT, HASH_VERSION, 0, header.length]);
  bytes.set(header, HEADER_AT);
  let at = align(HEADER_AT + header.length);
  for (const [, table] of tables) {
    bytes.set(new Uint8Array(table.buffer, table.byteOffset, table.byteLength), at);
    at = align(at + table.byteLength);
  }
  words[3] = hashBytes(bytes.subarray(16));
  return bytes;
}

/** The parts of a block. The tables are views of it, or copies if the block does not start at a multiple of four. */
export function decodeSnapshot(input: Uint8Array): SnapshotParts {
  if (input.length < HEADER_AT) throw damaged("it is too short");
  const view = new Uint8Array(input.buffer, input.byteOffset, input.length); // `slice` of a Buffer does not copy
  const bytes = view.byteOffset % 4 === 0 ? view : view.slice();
  const [magic, format, hashVersion, checksum, headerLength] = new Uint32Array(bytes.buffer, bytes.byteOffset, 5);
  if (magic !== MAGIC) throw damaged("it is not a snapshot of a placement");
  if (format !== FORMAT) throw damaged(`its format is ${format}, this version reads ${FORMAT}`);
  if (hashVersion !== HASH_VERSION)
    throw damaged(`its hash has version ${hashVersion}, this version has ${HASH_VERSION}`);
  if (hashBytes(bytes.subarray(16)) !== checksum) throw damaged("its checksum is wrong");
  const headerEnd = HEADER_AT + (headerLength ?? 0);
  if (headerEnd > bytes.length) throw damaged("it ends too early");
  const header = parseHeader(fromUtf8(bytes.slice(HEADER_AT, headerEnd))); // a decoder does not accept shared memory
  const tables: Record<string, Table> = {};
  let at = align(headerEnd);
  for (const { name, width, length } of header.shapes) {
    if (at + width * length > bytes.length) throw damaged("it ends too early");
    const offset = bytes.byteOffset + at;
    tables[name] =
      width === 4
        ? new Uint32Array(bytes.buffer, offset, length)
        : width === 2
          ? new Uint16Array(bytes.buffer, offset, length)
          : new Uint8Array(bytes.buffer, offset, length);
    at = align(at + width * length);
  }
  return { ...header.parts, tables };
}

/** Like `decodeSnapshot`, but fails unless the placement is of the given type. */
export function decodeSnapshotOf(type: PlacementType, snapshot: Uint8Array): SnapshotParts {
  const parts = decodeSnapshot(snapshot);
  if (parts.type !== type) throw damaged(`the type of the placement is ${parts.type}`);
  return parts;
}

export function numberOf(parts: SnapshotParts, name: string): number {
  const value = parts.settings[name];
  if (typeof value !== "number") throw damaged(`its setting ${name} is missing`);
  return value;
}

export function stringOf(parts: SnapshotParts, name: string): string {
  const value = parts.settings[name];
  if (typeof value !== "string") throw damaged(`its setting ${name} is missing`);
  return value;
}

/** Returns a table of 16-bit entries, all below `bound`. */
export function table16(parts: SnapshotParts, name: string, bound: number): Uint16Array {
  const table = parts.tables[name];
  if (!(table instanceof Uint16Array)) throw damaged(`its table ${name} is missing`);
  checkBelow(name, table, bound);
  return table;
}

/** Returns a table of 32-bit entries, all below `bound`. */
export function table32(parts: SnapshotParts, name: string, bound: number): Uint32Array {
  const table = parts.tables[name];
  if (!(table instanceof Uint32Array)) throw damaged(`its table ${name} is missing`);
  checkBelow(name, table, bound);
  return table;
}

export function tableBytes(parts: SnapshotParts, name: string): Uint8Array {
  const table = parts.tables[name];
  if (!(table instanceof Uint8Array)) throw damaged(`its table ${name} is missing`);
  return table;
}

export function damaged(reason: string): PlacementError {
  return new PlacementError("bad-snapshot", `Cannot restore a placement: ${reason}`);
}

function checkBelow(name: string, table: Uint16Array | Uint32Array, bound: number): void {
  for (let i = 0; i < table.length; i++) {
    if ((table[i] as number) >= bound) throw damaged(`its table ${name} has an entry out of range`);
  }
}

function align(size: number): number {
  return (size + 3) & ~3;
}

function allocate(size: number): Uint8Array {
  // Browsers have the constructor only on pages that are isolated from other origins.
  return new Uint8Array(typeof SharedArrayBuffer === "undefined" ? new ArrayBuffer(size) : new SharedArrayBuffer(size));
}

interface Header {
  readonly parts: Omit<SnapshotParts, "tables">;
  readonly shapes: readonly { readonly name: string; readonly width: number; readonly length: number }[];
}

/** `Array.isArray` would give the items the type `any`. */
function isList(value: unknown): boolean {
  return Array.isArray(value);
}

/** The checksum matches, so any error here comes from the writer. */
function parseHeader(text: string): Header {
  try {
    // The code below checks each field; the restored placement checks the nodes again.
    const { type, nodes, settings, tables } = JSON.parse(text) as {
      readonly type: PlacementType;
      readonly nodes: readonly RingNode[];
      readonly settings: Readonly<Record<string, number | string>>;
      readonly tables: Header["shapes"];
    };
    const shaped = typeof type === "string" && isList(nodes) && typeof settings === "object" && isList(tables);
    if (!shaped || settings === null) throw damaged("its header has wrong fields");
    for (const { name, width, length } of tables) {
      if (typeof name !== "string" || ![1, 2, 4].includes(width) || !Number.isSafeInteger(length) || length < 0) {
        throw damaged("its header has wrong fields");
      }
    }
    return { parts: { type, nodes, settings }, shapes: tables };
  } catch (error) {
    if (error instanceof PlacementError) throw error;
    throw damaged("its header cannot be read");
  }
}
