/**
 * Binary messages from one declaration, which gives both the encoder and the decoder. Import it as `c`.
 * Source  RFC 4506, section 4: no field names in the bytes, a length before each list, a tag before each variant.
 *
 *     const request: c.Codec<Request> = c.union({
 *       get: { key: c.bytes, at: c.optional(c.timestamp) },
 *       ping: {},
 *     });
 *
 * The order of fields and variants is the format, so new ones go to the end. A declaration that lacks a field or a
 * variant of its type does not compile. Decoding is strict, and throws `BytesError`. Decoded bytes are views of the
 * input, and a field that is undefined is absent.
 */
import { AssertionError } from "./assert.ts";
import { ByteReader, BytesError, ByteWriter, fromUtf8 } from "./bytes.ts";
import * as ids from "./ids.ts";
import { messageWriter } from "./slab.ts";
import { type Timestamp, timestamp as toTimestamp } from "./timestamp.ts";

/** Messages are written here and then copied, so that their size need not be computed. Undefined while it is in use. */
let scratch: ByteWriter | undefined;
const SCRATCH_BYTES_MAX = 2 * 1024 * 1024;

/** A `Codec`, a protobuf message, or anything else that converts whole messages. */
export interface MessageCodec<T> {
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array): T;
}

/** Writes an `In`, and reads an `Out`. */
export class Codec<In, Out = In> {
  readonly write: (out: ByteWriter, value: In) => unknown;
  readonly read: (input: ByteReader) => Out;

  constructor(write: (out: ByteWriter, value: In) => unknown, read: (input: ByteReader) => Out) {
    this.write = write;
    this.read = read;
  }

  /** The result shares its memory with nothing. */
  encode(value: In): Uint8Array {
    const out = scratch?.clear() ?? new ByteWriter(4_096);
    scratch = undefined;
    this.write(out, value);
    if (out.length > SCRATCH_BYTES_MAX) return out.finish();
    const bytes = new Uint8Array(out.length);
    out.copyTo(bytes, 0);
    scratch = out;
    return bytes;
  }

  /** For a short-lived message of about `size` bytes. It is not copied, but shares its memory (`slab.ts`). */
  encodeSized(value: In, size: number): Uint8Array {
    const out = messageWriter(size);
    this.write(out, value);
    return out.finish();
  }

  /** Rejects trailing bytes. */
  decode(bytes: Uint8Array): Out {
    const input = new ByteReader(bytes);
    const value = this.read(input);
    input.end();
    return value;
  }

  /** A codec for another type, which is converted `to` this one and `from` it. */
  map<NewIn, NewOut = NewIn>(to: (value: NewIn) => In, from: (value: Out) => NewOut): Codec<NewIn, NewOut> {
    const { write, read } = this;
    return new Codec(
      (out, value) => write(out, to(value)),
      (input) => from(read(input)),
    );
  }

  /** Rejects a decoded value that is not valid, with the message `fault`. */
  check<Valid extends Out>(isValid: (value: Out) => value is Valid, fault: string): Codec<In, Valid>;
  check(isValid: (value: Out) => boolean, fault: string): Codec<In, Out>;
  check(isValid: (value: Out) => boolean, fault: string): Codec<In, Out> {
    return new Codec(this.write, (input) => {
      const value = this.read(input);
      if (!isValid(value)) throw new BytesError(fault);
      return value;
    });
  }
}

// Values

const leaf = <T>(write: Codec<T>["write"], read: Codec<T>["read"]): Codec<T> => new Codec(write, read);
const same = <T>(value: T): T => value;

export const u8: Codec<number> = leaf(
  (out, value) => out.u8(value),
  (input) => input.u8(),
);
export const u32: Codec<number> = leaf(
  (out, value) => out.u32(value),
  (input) => input.u32(),
);
export const u53: Codec<number> = leaf(
  (out, value) => out.u53(value),
  (input) => input.u53(),
);
export const u64: Codec<bigint> = leaf(
  (out, value) => out.u64(value),
  (input) => input.u64(),
);
export const f64: Codec<number> = leaf(
  (out, value) => out.f64(value),
  (input) => input.f64(),
);
export const varint: Codec<number> = leaf(
  (out, value) => out.varint(value),
  (input) => input.varint(),
);
export const text: Codec<string> = leaf(
  (out, value) => out.text(value),
  (input) => input.text(),
);
export const bytes: Codec<Uint8Array> = leaf(
  (out, value) => out.bytes(value),
  (input) => input.bytes(),
);
/** For bytes that outlive the input. */
export const copiedBytes: Codec<Uint8Array> = leaf<Uint8Array>(bytes.write, (input) => new Uint8Array(input.bytes()));
/** The remaining bytes, without a length. */
export const rest: Codec<Uint8Array> = leaf(
  (out, value) => out.raw(value),
  (input) => input.raw(input.remaining),
);
export const fixed = (length: number): Codec<Uint8Array> => leaf(rest.write, (input) => input.raw(length));
/** Takes no bytes. */
export const constant = <const T>(value: T): Codec<T> =>
  leaf(
    () => undefined,
    () => value,
  );
export const nothing: Codec<void> = constant<void>(undefined);

export const timestamp: Codec<Timestamp> = new Codec(u53.write, (input) => toTimestamp(input.u53()));
export const term: Codec<ids.Term> = new Codec(varint.write, (input) => ids.term(input.varint()));
export const logIndex: Codec<ids.LogIndex> = new Codec(varint.write, (input) => ids.logIndex(input.varint()));
export const nodeId: Codec<ids.NodeId> = varint.check((id) => id > 0, "a node without an id").map(same, ids.nodeId);
export const groupId: Codec<ids.GroupId> = varint.check((id) => id > 0, "a group without an id").map(same, ids.groupId);

/** The position in `values`, as one byte. */
export const oneOf = <const T>(values: readonly T[]): Codec<T> =>
  leaf(
    (out, value) => out.u8(values.indexOf(value)),
    (input) => {
      const tag = input.u8();
      if (tag >= values.length) throw new BytesError(`an unknown tag ${tag}`);
      return values[tag] as T; // checked
    },
  );

export const flag: Codec<boolean> = leaf((out, value) => out.u8(value ? 1 : 0), oneOf([false, true]).read);
/** A flag that is absent unless it is true. */
export const mark: Codec<boolean | undefined, true | undefined> = flag.map(
  (is) => is === true,
  (is) => is || undefined,
);

/** The remaining bytes are JSON, whose structure is not checked. Only for rare messages between nodes. */
export const json = <T>(): Codec<T> =>
  leaf(
    (out, value) => out.rawText(JSON.stringify(value)),
    (input) => JSON.parse(fromUtf8(rest.read(input))) as T,
  );

// Optional values

/** A flag, and then the value if there is one. */
export const optional = <In, Out>({ write, read }: Codec<In, Out>): Codec<In | undefined, Out | undefined> =>
  new Codec(
    (out, value) => (value === undefined ? out.u8(0) : write(out.u8(1), value)),
    (input) => (flag.read(input) ? read(input) : undefined),
  );

/** Absent if the input ends here. */
export const trailing = <T>({ write, read }: Codec<T>): Codec<T | undefined> =>
  leaf(
    (out, value) => value !== undefined && write(out, value),
    (input) => (input.remaining > 0 ? read(input) : undefined),
  );

/** The empty string stands for undefined. */
export const nonEmptyText: Codec<string | undefined> = text.map(
  (value = "") => value,
  (value) => (value === "" ? undefined : value),
);

/** Zero stands for undefined. */
export const nonZero = <T extends number>(codec: Codec<T>): Codec<T | undefined> =>
  codec.map(
    (value) => value ?? (0 as T), // the brand is not written
    (value) => (value === 0 ? undefined : value),
  );

/** The number plus one, or zero for undefined. */
export const optionalVarint: Codec<number | undefined> = varint.map(
  (value) => (value ?? -1) + 1,
  (coded) => (coded === 0 ? undefined : coded - 1),
);

/** The length plus one, or zero for undefined. */
export const optionalBytes: Codec<Uint8Array | undefined> = leaf(
  (out, value) => (value === undefined ? out.varint(0) : out.varint(value.length + 1).raw(value)),
  (input) => {
    const coded = input.varint();
    return coded === 0 ? undefined : input.raw(coded - 1);
  },
);

// Lists

/** Reads a count of items of at least one byte each. Rejects one that cannot fit, before anything is allocated. */
export function readCount(input: ByteReader): number {
  const count = input.varint();
  if (count > input.remaining) throw new BytesError(`${count} elements do not fit into ${input.remaining} bytes`);
  return count;
}

/** A count, then the items. `checkCount` may throw to reject a count before any is read. */
export const list = <In, Out = In>(
  { write, read }: Codec<In, Out>,
  checkCount?: (count: number) => void,
): Codec<readonly In[], Out[]> =>
  new Codec(
    (out, items) => {
      out.varint(items.length);
      for (const item of items) write(out, item);
    },
    (input) => {
      const count = readCount(input);
      checkCount?.(count);
      const items: Out[] = [];
      while (items.length < count) items.push(read(input));
      return items;
    },
  );

/** Items up to the end of the input, without a count. More than `countMax` are rejected. */
export const repeated = <In, Out = In>(
  { write, read }: Codec<In, Out>,
  countMax: number = Infinity,
): Codec<readonly In[], Out[]> =>
  new Codec(
    (out, items) => items.forEach((item) => write(out, item)),
    (input) => {
      const items: Out[] = [];
      while (input.remaining > 0) {
        if (items.push(read(input)) > countMax) throw new BytesError(`more than ${countMax} elements`);
      }
      return items;
    },
  );

export const pair = <A, B>(first: Codec<A>, second: Codec<B>): Codec<readonly [A, B]> =>
  leaf(
    (out, both) => {
      first.write(out, both[0]);
      second.write(out, both[1]);
    },
    (input) => [first.read(input), second.read(input)],
  );

/** `entries`: a `list` of pairs, or `repeated` ones. */
export const mapOf = <K, V>(entries: Codec<readonly (readonly [K, V])[]>): Codec<ReadonlyMap<K, V>, Map<K, V>> =>
  entries.map(
    (map) => [...map],
    (pairs) => new Map(pairs),
  );

// Objects

/** A codec for each field, also for the optional ones. */
export type Fields<In, Out = In> = { readonly [Name in keyof In]-?: Codec<In[Name], Out[Name & keyof Out]> };

type Plain = Record<string, unknown>;
/** The types of a declaration are checked where it is written, and erased here. */
const erased = (codec: unknown): Codec<unknown> => codec as Codec<unknown>;
/** The codecs in a declaration that take the whole object, and not one field. */
const spreads = new WeakSet<object>();

/** Fields that stay in the sender's process. Spread the result into a declaration. */
export const unsent = <const Name extends string>(...names: Name[]): Record<Name, Codec<unknown, undefined>> =>
  Object.fromEntries(names.map((name) => [name, nothing])) as Record<Name, Codec<unknown, undefined>>; // all names

/** Several fields with one codec. Spread the result into a declaration. */
export function spread<In, Out = In>(codec: Codec<In, Out>, ...names: (keyof In & string)[]): Fields<In, Out> {
  const whole = new Codec(codec.write, codec.read);
  spreads.add(whole);
  return { ...unsent(...names), [names[0] ?? ""]: whole } as Fields<In, Out>; // `struct` knows both kinds
}

function bitsOf<Field, Name extends string>(names: Name[], hasFalse: boolean): Record<Name, Field> {
  const bits = u8
    .check((byte) => byte >> names.length === 0, "unknown flags")
    .map<Plain>(
      (value) => names.reduce((byte, name, bit) => (value[name] === true ? byte | (1 << bit) : byte), 0),
      (byte) => {
        const value: Plain = {};
        for (const name of names) {
          if (hasFalse || (byte & 1) === 1) value[name] = (byte & 1) === 1;
          byte >>= 1;
        }
        return value;
      },
    );
  return spread(bits, ...names) as Record<Name, Field>; // `bits` has these fields
}

/** Several of `flag`, or of `mark`, in one byte, from the lowest bit up. Spread the result into a declaration. */
export const flags = <const Name extends string>(...names: Name[]): Record<Name, Codec<boolean | undefined, boolean>> =>
  bitsOf(names, true);
export const marks = <const Name extends string>(...names: Name[]): Record<Name, typeof mark> => bitsOf(names, false);

function objectOf(fields: object, type?: string): Codec<Plain> {
  const steps = Object.entries(fields)
    .filter(([, codec]) => codec !== nothing)
    .map(([name, codec]) => ({ name, codec: erased(codec), isSpread: spreads.has(erased(codec)) }));
  return new Codec(
    (out, value) => {
      for (const { name, codec, isSpread } of steps) codec.write(out, isSpread ? value : value[name]);
    },
    (input) => {
      const value: Plain = {};
      if (type !== undefined) value["type"] = type;
      for (const { name, codec, isSpread } of steps) {
        const field = codec.read(input);
        if (isSpread) Object.assign(value, field);
        else if (field !== undefined) value[name] = field;
      }
      return value;
    },
  );
}

export const struct = <T>(fields: NoInfer<Fields<T>>): Codec<T> => erased(objectOf(fields)) as Codec<T>;

/** A struct whose first field has an optional codec. If that is undefined, so is the struct, and nothing follows. */
export function optionalStruct<T>(fields: NoInfer<Fields<T, Partial<T>>>): Codec<T | undefined> {
  const [[name, codec] = [""], ...others] = Object.entries(fields);
  const [first, following] = [erased(codec), objectOf(Object.fromEntries(others))];
  const whole = leaf<Plain | undefined>(
    (out, value) => {
      first.write(out, value?.[name]);
      if (value !== undefined) following.write(out, value);
    },
    (input) => {
      const field = first.read(input);
      return field === undefined ? undefined : { [name]: field, ...following.read(input) };
    },
  );
  return erased(whole) as Codec<T | undefined>;
}

// Unions

interface Tagged {
  readonly type: string;
}
export type Variant<T, Type> = T extends { readonly type: infer Own } ? (Type extends Own ? T : never) : never;

/** For each `type` its other fields, or a codec that reads the whole variant. */
export type Variants<In extends Tagged, Out extends Tagged = In> = {
  readonly [Type in In["type"]]:
    | Fields<Omit<Variant<In, Type>, "type">, Variant<Out, Type>>
    | Codec<Variant<In, Type>, Variant<Out, Type>>;
};

/** For messages that have other bytes between the tag and the variant, or in which an unknown tag is no error. */
export interface VariantTable<In, Out = In> {
  of(value: In): { readonly tag: number; readonly codec: Codec<In, Out> };
  at(tag: number): Codec<In, Out> | undefined;
}

/** A tag is the position of the variant, counted from `firstTag`. */
export function variantTable<In extends Tagged, Out extends Tagged = In>(
  variants: NoInfer<Variants<In, Out>>,
  firstTag = 0,
): VariantTable<In, Out> {
  const all = Object.entries<object>(variants).map(([type, fields], position) => {
    const codec = erased(fields instanceof Codec ? fields : objectOf(fields, type)) as Codec<In, Out>;
    return { type, tag: firstTag + position, codec };
  });
  const byType = new Map(all.map((variant) => [variant.type, variant]));
  return {
    of({ type }) {
      const variant = byType.get(type);
      if (variant === undefined) throw new AssertionError(`a variant without an encoding: ${type}`);
      return variant;
    },
    at: (tag) => all[tag - firstTag]?.codec,
  };
}

/** One byte with the tag, then the variant. */
export function union<In extends Tagged, Out extends Tagged = In>(
  variants: NoInfer<Variants<In, Out>>,
  firstTag = 0,
): Codec<In, Out> {
  const table = variantTable<In, Out>(variants, firstTag);
  return new Codec(
    (out, value) => {
      const { tag, codec } = table.of(value);
      codec.write(out.u8(tag), value);
    },
    (input) => {
      const tag = input.u8();
      const codec = table.at(tag);
      if (codec === undefined) throw new BytesError(`an unknown tag ${tag}`);
      return codec.read(input);
    },
  );
}

/** A constant byte before the message. `what` names it in an error. */
export const prefixed = <In, Out = In>(what: string, byte: number, { write, read }: Codec<In, Out>): Codec<In, Out> =>
  new Codec(
    (out, value) => write(out.u8(byte), value),
    (input) => {
      const found = input.u8();
      if (found !== byte)
        throw new BytesError(`a message of another ${what}: ${what} ${found}, and this node supports ${byte}`);
      return read(input);
    },
  );

export const versioned = <In, Out = In>(version: number, codec: Codec<In, Out>): Codec<In, Out> =>
  prefixed("version", version, codec);
