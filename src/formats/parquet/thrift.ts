/**
 * Reads the Thrift compact protocol, in which Parquet stores its footer and page headers. Like the other decoders of
 * this directory it throws a RangeError for malformed bytes, to which `parquet-reader.ts` adds the position.
 */

/** Indexed by field id. */
export type Struct = readonly unknown[];

const Type = { true: 1, false: 2, byte: 3, i16: 4, i32: 5, i64: 6, double: 7, binary: 8, list: 9, struct: 12 } as const;
const DEPTH_MAX = 16;
/** Parquet's structures have fewer fields. Later ones are read and dropped. */
const FIELD_ID_MAX = 32;
/** Of one call. An empty structure takes one byte in the file, and many in memory. */
const VALUES_MAX = 500_000;

export class EndOfBytes extends RangeError {
  constructor() {
    super("the data ends too early");
  }
}

/** A position in bytes. Every read is checked. */
export class Cursor {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  at = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length); // `slice` of a Buffer does not copy
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Advances, and returns the previous position. */
  skip(length: number): number {
    const { at } = this;
    if (!(length >= 0 && at + length <= this.bytes.length)) throw new EndOfBytes();
    this.at = at + length;
    return at;
  }

  take(length: number): Uint8Array {
    return this.bytes.subarray(this.skip(length), this.at);
  }

  byte(): number {
    return this.view.getUint8(this.skip(1));
  }

  /** Exact up to 2^53. */
  varint(): number {
    for (let value = 0, factor = 1; factor < 2 ** 70; factor *= 128) {
      const byte = this.byte();
      value += (byte & 127) * factor;
      if (byte < 128) return value;
    }
    throw new RangeError("an integer has more than 10 bytes");
  }

  zigzag(): number {
    const value = this.varint();
    return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
  }
}

export class ThriftReader extends Cursor {
  #valueCount = 0;

  /** The fields of a structure. The caller reads each value before it asks for the next field. */
  *fields(): Generator<{ readonly id: number; readonly type: number }, void, void> {
    for (let id = 0, byte = this.byte(); byte !== 0; byte = this.byte()) {
      id = byte >> 4 === 0 ? this.zigzag() : id + (byte >> 4);
      yield { id, type: byte & 15 };
    }
  }

  listHeader(): { readonly length: number; readonly type: number } {
    const byte = this.byte();
    return { length: byte >> 4 === 15 ? this.varint() : byte >> 4, type: byte & 15 };
  }

  /** Reads a structure, unless another type is given. */
  value(type: number = Type.struct): unknown {
    this.#valueCount = 0;
    return this.#value(type, 0);
  }

  #value(type: number, depth: number): unknown {
    if (depth > DEPTH_MAX || ++this.#valueCount > VALUES_MAX) throw new RangeError("a structure is too large");
    if (type >= Type.i16 && type <= Type.i64) return this.zigzag();
    if (type === Type.true || type === Type.false) return type === Type.true;
    if (type === Type.byte) return this.byte();
    if (type === Type.double) return this.view.getFloat64(this.skip(8), true);
    if (type === Type.binary) return this.take(this.varint());
    const values: unknown[] = [];
    if (type === Type.list) {
      const { length, type: element } = this.listHeader();
      while (values.length < length) values.push(this.#value(element <= Type.false ? Type.byte : element, depth + 1));
    } else if (type === Type.struct) {
      for (const field of this.fields()) {
        const value = this.#value(field.type, depth + 1);
        if (field.id > 0 && field.id <= FIELD_ID_MAX) values[field.id] = value;
      }
    } else throw new RangeError(`${type} is not a type of Thrift`);
    return values;
  }
}

/** A structure or a list. Absent: empty. */
export const structOf = (value: unknown): Struct => (Array.isArray(value) ? value : []);

/** A field that must be an integer of at least 0. */
export function countOf(value: unknown, name: string): number {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw new RangeError(`${name} is missing or invalid`);
}
