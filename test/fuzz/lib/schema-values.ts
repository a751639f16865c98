/** Generates values from a valibot schema, close to a valid sample. */
import type { Prng } from "../../../src/base/prng.ts";
import { edgeInteger, edgeString } from "./mutate.ts";

/** The properties of valibot's schemas and actions that describe their input. */
interface Shape {
  readonly type: string;
  readonly entries?: Readonly<Record<string, Shape>>;
  readonly wrapped?: Shape;
  readonly item?: Shape;
  readonly items?: readonly Shape[];
  readonly value?: Shape;
  readonly options?: readonly unknown[];
  readonly literal?: unknown;
  readonly pipe?: readonly Shape[];
  readonly requirement?: unknown;
}

/** Values that were valid somewhere, by the name of their field. */
export class KnownValues {
  readonly #byName = new Map<string, unknown[]>();

  /** Remembers every field of `value`, at any depth. The first and the latest values of a name are kept. */
  add(value: unknown, depth = 0): void {
    if (typeof value !== "object" || value === null || value instanceof Uint8Array || depth > 4) return;
    for (const [name, field] of Object.entries(value).slice(0, Array.isArray(value) ? 2 : 30)) {
      const values = this.#byName.get(name) ?? [];
      if (!values.includes(field) && values.push(field) > 8) values.splice(4, 1);
      this.#byName.set(name, values);
      this.add(field, depth + 1);
    }
  }

  pick(random: Prng, name: string): unknown {
    return random.pick(this.#byName.get(name) ?? [undefined]);
  }
}

const isOptional = ({ type }: Shape): boolean => /optional|nullish/.test(type);
const fieldOf = (sample: unknown, name: string | number): unknown =>
  typeof sample === "object" && sample !== null ? Reflect.get(sample, name) : undefined;

/** Keeps most of `sample`, and adds fields that it lacks. The result usually has the right types. */
export function valueOf(random: Prng, schema: Shape, sample: unknown, known: KnownValues): unknown {
  const inner = (shape: Shape, part: unknown): unknown => valueOf(random, shape, part, known);
  const { type, entries, wrapped, item, items, value, options } = schema;
  if (wrapped !== undefined) return type.startsWith("null") && random.chance(0.2) ? null : inner(wrapped, sample);
  if (entries !== undefined) {
    const present = Object.entries(entries).filter(
      ([name, shape]) => !isOptional(shape) || random.chance(fieldOf(sample, name) === undefined ? 0.3 : 0.9),
    );
    return Object.fromEntries(
      present.map(([name, shape]) => [name, inner(shape, fieldOf(sample, name) ?? known.pick(random, name))]),
    );
  }
  if (item !== undefined)
    return Array.from({ length: random.pick([0, 1, 1, 1, 2, 4]) }, () => inner(item, fieldOf(sample, 0)));
  if (items !== undefined) return items.map((shape, i) => inner(shape, fieldOf(sample, i)));
  if (value !== undefined) return random.chance(0.5) ? {} : { [edgeString(random)]: inner(value, undefined) };
  if (type === "picklist") return random.pick(options ?? []);
  if (options !== undefined) return inner(random.pick(options) as Shape, sample); // of a union or a variant
  if (type === "literal") return schema.literal;
  if (type === "boolean") return random.chance(0.5);
  if (type === "number") {
    if (typeof sample === "number" && random.chance(0.8)) return sample;
    const bounds = (schema.pipe ?? []).map((one) => one.requirement).filter((one) => typeof one === "number");
    return random.pick([...bounds, ...bounds, random.below(10), Number(edgeInteger(random))]);
  }
  if (type === "string") {
    if (typeof sample === "string" && random.chance(0.9)) return sample;
    return random.chance(0.5) ? edgeString(random) : random.pick(["1", "aaa", "a/key", "999999999999999"]);
  }
  return sample !== undefined && random.chance(0.8) ? sample : keyOrValue(random);
}

/** The forms of `api/keys-json.ts`, which a schema does not describe. */
function keyOrValue(random: Prng): unknown {
  const text = random.chance(0.7) ? `a/${random.below(4)}` : edgeString(random);
  const part = random.pick<unknown>([1.5, true, null, { bigint: text }, { base64: "/w==" }, { date: text }, [text]]);
  return random.pick([{ text }, { text }, { base64: Buffer.from(text).toString("base64") }, { tuple: [text, part] }]);
}
