/** The memory and the functions of `vectors.wat`. A thread has one instance, which is compiled on first use. */
import { fromBase64 } from "../../../base/base64.ts";
import { vectorsCode } from "./vectors-code.ts";

/** Counts are at least 1. The other numbers are addresses and sizes in bytes. */
interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  readonly shorts: (from: number, end: number, norm: number, out: number) => number;
  readonly subtract: (from: number, end: number, shorts: number, scale: number) => number;
  readonly signs: (from: number, end: number, out: number) => void;
  readonly dot: (a: number, b: number, bytes: number) => number;
  readonly shortlist: (
    vectors: number,
    stride: number,
    bytes: number,
    blocks: number,
    count: number,
    out: number,
    end: number,
  ) => void;
  readonly shuffle: (from: number, table: number, out: number, end: number) => void;
  readonly hadamard: (from: number, end: number) => void;
  readonly planes: (from: number, end: number, scale: number, out: number) => void;
  readonly estimate: (
    planes: number,
    codes: number,
    count: number,
    bytes: number,
    base: number,
    step: number,
    out: number,
  ) => void;
}

export const PAGE: number = 65_536;
/** A page each: a vector as f32, some as i16, bit planes or the lanes of shortlists, and results. */
export const FLOATS: number = 0;
export const SHORTS: number = PAGE;
export const PLANES: number = 2 * PAGE;
export const RESULTS: number = 3 * PAGE;
export const CODES: number = 4 * PAGE;
export const CODES_BYTES: number = PAGE;
/** The centroids and rotations of recently used indexes follow, and are all dropped at this size. */
const TABLES = CODES + CODES_BYTES;
const TABLES_BYTES_MAX = 32 * 2 ** 20;
const CACHE_LINE = 64;

export class Kernel {
  readonly exports: Exports;
  /** Views of the whole memory. `addressOf` replaces them. */
  bytes: Uint8Array = new Uint8Array(0);
  shorts: Int16Array = new Int16Array(0);
  ints: Int32Array = new Int32Array(0);
  floats: Float32Array = new Float32Array(0);
  #addresses = new WeakMap<Int16Array, number>();
  #end = TABLES;

  constructor() {
    const module = new WebAssembly.Module(fromBase64(vectorsCode));
    this.exports = new WebAssembly.Instance(module).exports as Exports; // as in `vectors.wat`
    this.#reserve(TABLES);
  }

  /** Copies a table into the memory, unless it is there. It must not change. The next call may overwrite it. */
  addressOf(table: Int16Array): number {
    const known = this.#addresses.get(table);
    if (known !== undefined) return known;
    if (this.#end + table.byteLength > TABLES + TABLES_BYTES_MAX) {
      this.#addresses = new WeakMap();
      this.#end = TABLES;
    }
    const address = this.#end;
    this.#reserve((this.#end += Math.ceil(table.byteLength / CACHE_LINE) * CACHE_LINE));
    this.shorts.set(table, address / 2);
    this.#addresses.set(table, address);
    return address;
  }

  #reserve(end: number): void {
    if (end <= this.bytes.length) return;
    const { memory } = this.exports;
    memory.grow(Math.ceil((end - memory.buffer.byteLength) / PAGE));
    this.bytes = new Uint8Array(memory.buffer);
    this.shorts = new Int16Array(memory.buffer);
    this.ints = new Int32Array(memory.buffer);
    this.floats = new Float32Array(memory.buffer);
  }
}

let instance: Kernel | undefined;

export const kernel = (): Kernel => (instance ??= new Kernel());
