/**
 * Built-in aggregates. Each is an ordinary function of values, `sum()([1, 2])`, and also defines how partial results
 * merge, so that the engine combines values in the map task and sends one per key and task.
 *
 * job-aggregate/associative. `finish(merge(start(a), start(b)))` equals the function's result for [a, b], however the
 *     values are split, if the parts are merged in order. Rounding makes floating-point sums depend on the split.
 */
import { utf8 } from "../base/bytes.ts";
import { bytes, type Codec, f64, isPlainObject, json, losslessJson, wrongType } from "./codecs.ts";

export interface Aggregate<V, R> {
  (values: Iterable<NoInfer<V>>): NoInfer<R>;
  readonly tag: string;
  /** How a partial result is stored. */
  readonly state: Codec<unknown>;
  /** The state is a number: the engine keeps it in a column instead of bytes. */
  readonly isNumber: boolean;
  /** States are values and `start` is the identity, so the aggregate can be a job's `combine`. */
  readonly isValue: boolean;
  start(value: V): unknown;
  merge(a: unknown, b: unknown): unknown;
  finish(state: unknown): R;
}

interface Parts<V, S, R> {
  readonly tag: string;
  readonly state: Codec<S>;
  readonly isNumber?: boolean;
  readonly isValue?: boolean;
  start(value: V): S;
  merge(a: S, b: S): S;
  finish(state: S): R;
}

function aggregate<V, S, R>({ isNumber = false, isValue = false, ...parts }: Parts<V, S, R>): Aggregate<V, R> {
  const call = (values: Iterable<V>): R => {
    let state: { readonly of: S } | undefined;
    for (const value of values) {
      const next = parts.start(value);
      state = { of: state === undefined ? next : parts.merge(state.of, next) };
    }
    if (state === undefined) throw new RangeError(`Cannot compute ${parts.tag}: there are no values`);
    return parts.finish(state.of);
  };
  // The engine passes states as unknown values
  return Object.assign(call, { ...parts, isNumber, isValue }) as Aggregate<V, R>;
}

const same = <T>(value: T): T => value;
function checkedNumber(value: number): number {
  if (typeof value !== "number") throw wrongType(value, "a number");
  return value;
}
const plus = (a: number, b: number): number => a + b;

const ofNumbers = (tag: string, merge: (a: number, b: number) => number): Aggregate<number, number> =>
  aggregate({ tag, state: f64, isNumber: true, isValue: true, start: checkedNumber, merge, finish: same });

export function sum(): Aggregate<number, number> {
  return ofNumbers("sum", plus);
}

export function count(): Aggregate<unknown, number> {
  return aggregate({ tag: "count", state: f64, isNumber: true, start: () => 1, merge: plus, finish: same });
}

/** NaN if any value is NaN, wherever it is (job-aggregate/associative). The same holds for `max`. */
export function min(): Aggregate<number, number> {
  return ofNumbers("min", Math.min);
}

export function max(): Aggregate<number, number> {
  return ofNumbers("max", Math.max);
}

const totalAndCount: Codec<readonly [number, number]> = {
  write(out, [total, values], isLast) {
    f64.write(out, total, false);
    f64.write(out, values, isLast);
  },
  read: (input, isLast) => [f64.read(input, false), f64.read(input, isLast)],
};

export function mean(): Aggregate<number, number> {
  return aggregate<number, readonly [number, number], number>({
    tag: "mean",
    state: totalAndCount,
    start: (value) => [checkedNumber(value), 1],
    merge: (a, b) => [a[0] + b[0], a[1] + b[1]],
    finish: ([total, values]) => total / values,
  });
}

/** A total order, also for NaN, infinities and a mix of numbers and bigints. */
function descending(a: number | bigint, b: number | bigint): number {
  return a > b ? -1 : a < b ? 1 : Number(Number.isNaN(a)) - Number(Number.isNaN(b));
}

/**
 * The `count` values with the largest `by`, in descending order. Ties keep their input order, and NaN sorts last.
 * Without `by`, the values must be numbers.
 */
export function topK<V>(count: number, by?: (value: V) => number | bigint): Aggregate<V, readonly V[]> {
  const rankOf = (value: V): number | bigint => {
    const rank: unknown = by === undefined ? value : by(value);
    if (typeof rank === "number" || typeof rank === "bigint") return rank;
    const actual = rank === null ? "null" : typeof rank;
    throw new TypeError(`Cannot rank by a value of type ${actual}: give topK a function that returns a number`);
  };
  // The rank is stored, because the codec can change a value: a Date becomes a string.
  return aggregate<V, readonly (readonly [rank: number | bigint, value: V])[], readonly V[]>({
    tag: "topK",
    state: json(),
    start(value) {
      if (!(count >= 0)) throw new TypeError("Cannot rank: topK needs the number of values first, as in topK(10)");
      const rank = rankOf(value);
      return count > 0 ? [[rank, value]] : [];
    },
    merge: (a, b) => [...a, ...b].sort((x, y) => descending(x[0], y[0])).slice(0, count),
    finish: (ranked) => ranked.map(([, value]) => value),
  });
}

/** The first value of the group. With a secondary sort, that is the smallest or most recent one. */
export function first<V>(): Aggregate<V, V> {
  return aggregate<V, V, V>({ tag: "first", state: json(), isValue: true, start: same, merge: same, finish: same });
}

/** All values as an array, which must fit in memory. */
export function collect<V>(): Aggregate<V, readonly V[]> {
  return aggregate<V, readonly V[], readonly V[]>({
    tag: "collect",
    state: json(),
    start: (value) => [value],
    merge: (a, b) => {
      const all = a as V[]; // we own it (from `start`, `merge` or the codec): appending in place takes linear time
      for (const value of b) all.push(value);
      return all;
    },
    finish: same,
  });
}

/** Up to this many hashes are stored individually, and the count is exact. */
const HASHES_MAX = 512;
const REGISTER_BITS = 12;
const REGISTERS = 1 << REGISTER_BITS;

/** A short list of hashes, or the registers. */
type Sketch = readonly number[] | Uint8Array;

/** A list takes eight bytes per hash. The registers are longer than any list. */
const sketchCodec: Codec<Sketch> = {
  write(out, sketch, isLast) {
    const raw = sketch instanceof Uint8Array ? sketch : new Uint8Array(Float64Array.from(sketch).buffer);
    bytes.write(out, raw, isLast);
  },
  read(input, isLast) {
    const raw = bytes.read(input, isLast);
    return raw.length === REGISTERS + 1 ? raw : [...new Float64Array(raw.slice().buffer)];
  },
};

/**
 * The number of distinct values: exact up to 512, then with a typical error of 1.6 %.
 * Source  Flajolet, Fusy, Gandouet & Meunier 2007 (HyperLogLog), with 4,096 registers.
 */
export function distinct(): Aggregate<unknown, number> {
  return aggregate<unknown, Sketch, number>({
    tag: "distinct",
    state: sketchCodec,
    start: (value) => [hash53(utf8(value === undefined ? "" : losslessJson(sorted(value))))],
    merge(a, b) {
      if (!(a instanceof Uint8Array) && !(b instanceof Uint8Array)) {
        const all = [...new Set([...a, ...b])];
        return all.length <= HASHES_MAX ? all : addToRegisters(new Uint8Array(REGISTERS + 1), all);
      }
      // We own the registers (from `merge` or the codec), so they can be updated in place.
      return a instanceof Uint8Array ? addToRegisters(a, b) : addToRegisters(b as Uint8Array, a);
    },
    finish: (sketch) => (sketch instanceof Uint8Array ? estimate(sketch) : sketch.length),
  });
}

/** Objects that differ only in the order of their properties are equal. */
function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted);
  if (!isPlainObject(value)) return value;
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([name, one]) => [name, sorted(one)]));
}

/** An extra byte after the registers makes their length differ from that of any list. */
function addToRegisters(registers: Uint8Array, sketch: Sketch): Uint8Array {
  if (sketch instanceof Uint8Array) {
    for (let i = 0; i < REGISTERS; i++) registers[i] = Math.max(registers[i] ?? 0, sketch[i] ?? 0);
    return registers;
  }
  for (const hash of sketch) {
    const index = hash % REGISTERS;
    let rest = Math.floor(hash / REGISTERS);
    let rank = 1;
    for (; rest % 2 === 0 && rank < 42; rank++) rest = Math.floor(rest / 2);
    registers[index] = Math.max(registers[index] ?? 0, rank);
  }
  return registers;
}

function estimate(registers: Uint8Array): number {
  let total = 0;
  let empty = 0;
  for (let i = 0; i < REGISTERS; i++) {
    const rank = registers[i] ?? 0;
    total += 2 ** -rank;
    if (rank === 0) empty++;
  }
  const raw = ((0.7213 / (1 + 1.079 / REGISTERS)) * REGISTERS * REGISTERS) / total;
  return Math.round(raw <= 2.5 * REGISTERS && empty > 0 ? REGISTERS * Math.log(REGISTERS / empty) : raw);
}

/** 53 bits out of two sums with different factors, mixed as in MurmurHash3. */
function hash53(text: Uint8Array): number {
  let a = 0xdeadbeef;
  let b = 0x41c6ce57;
  for (const byte of text) {
    a = Math.imul(a ^ byte, 0x9e3779b1);
    b = Math.imul(b ^ byte, 0x5f356495);
  }
  a = Math.imul(a ^ (a >>> 16), 0x85ebca6b) ^ Math.imul(b ^ (b >>> 13), 0xc2b2ae35);
  b = Math.imul(b ^ (b >>> 16), 0x85ebca6b) ^ Math.imul(a ^ (a >>> 13), 0xc2b2ae35);
  return (b >>> 11) * 0x1_0000_0000 + (a >>> 0);
}
