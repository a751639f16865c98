/** JSON Schemas (draft 2020-12) of requests, from their valibot schemas, and of responses, from their types. */
import { type Checker, SymbolFlags, type Type, TypeFlags } from "typescript/sync";

export interface JsonSchema {
  readonly type?: string;
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly required?: readonly string[];
  readonly items?: JsonSchema;
  readonly anyOf?: readonly JsonSchema[];
  readonly [keyword: string]: unknown;
}

/** The properties of valibot's schemas and actions that describe their input. */
interface Part {
  readonly kind: string;
  readonly type: string;
  readonly pipe?: readonly Part[];
  readonly entries?: Readonly<Record<string, Part>>;
  readonly wrapped?: Part;
  readonly item?: Part;
  readonly options?: readonly unknown[];
  readonly literal?: unknown;
  readonly default?: unknown;
  readonly requirement?: unknown;
  /** `forms`: the object has exactly one of these fields. `like`: a transformation applies that schema. */
  readonly metadata?: { readonly forms?: readonly string[]; readonly like?: Part };
}

const forms: Readonly<Record<string, JsonSchema>> = { tuple: { type: "array" }, json: {} };

/** Checks that are functions have no equivalent, so the node may reject what this schema accepts. */
export function requestSchema(schema: object): JsonSchema {
  const part = schema as Part;
  return (part.pipe ?? [part]).reduce<JsonSchema>(
    (before, step) => ({ ...before, ...(step.pipe === undefined ? keywordsOf(step, before) : requestSchema(step)) }),
    {},
  );
}

function keywordsOf(part: Part, before: JsonSchema): JsonSchema {
  const { type, entries = {}, wrapped = {}, item = {}, options = [], requirement, metadata } = part;
  const unit = before.type === "array" ? "Items" : "Length";
  switch (type) {
    case "string":
    case "number":
    case "boolean":
    case "null":
      return { type };
    case "integer":
    case "safe_integer":
      return { type: "integer", pattern: undefined }; // in a query it is checked as text first
    case "literal":
      return { const: part.literal };
    case "picklist":
      return { type: "string", enum: options };
    case "array":
      return { type, items: requestSchema(item) };
    case "nullable":
      return { anyOf: [requestSchema(wrapped), { type: "null" }] };
    case "optional":
    case "exact_optional":
      return { ...requestSchema(wrapped), default: part.default };
    case "union":
    case "variant":
      return { anyOf: options.map((option) => requestSchema(option as Part)) };
    case "object":
    case "strict_object": {
      const all = Object.entries(entries);
      const object = objectSchema(all.map(([name, one]) => [name, requestSchema(one), one.type.endsWith("optional")]));
      return type === "object" ? object : { ...object, additionalProperties: false };
    }
    case "metadata": {
      if (metadata?.like !== undefined) return requestSchema(metadata.like);
      const fields = (metadata?.forms ?? []).map((name): Field => [name, forms[name] ?? { type: "string" }, true]);
      return { ...objectSchema(fields), additionalProperties: false, minProperties: 1, maxProperties: 1 };
    }
    case "min_value":
      return { minimum: requirement };
    case "max_value":
      return requirement === Number.MAX_SAFE_INTEGER ? {} : { maximum: requirement };
    case "non_empty":
    case "min_length":
      return { [`min${unit}`]: requirement ?? 1 };
    case "max_bytes":
    case "max_length":
      return { [`max${unit}`]: requirement };
    case "regex":
      return { pattern: (requirement as RegExp).source };
    default:
      if (part.kind === "transformation" || ["any", "unknown", "custom", "check"].includes(type)) return {};
      throw new Error(`Cannot describe valibot's ${type}: add it to scripts/lib/json-schema.ts`);
  }
}

type Field = readonly [name: string, schema: JsonSchema, isOptional: boolean];

function objectSchema(fields: readonly Field[]): JsonSchema {
  const required = fields.filter(([, , isOptional]) => !isOptional).map(([name]) => name);
  const properties = Object.fromEntries(fields.map(([name, schema]) => [name, schema]));
  return { type: "object", properties, ...(required.length > 0 && { required }) };
}

/** What `JSON.stringify` writes for a value of this type. Objects allow other fields, which a newer node may add. */
export function responseSchema(checker: Checker, type: Type | undefined, outer: readonly number[] = []): JsonSchema {
  if (type === undefined || outer.includes(type.id)) return {};
  const inner = (one: Type | undefined): JsonSchema => responseSchema(checker, one, [...outer, type.id]);
  if (type.isSubstitutionType()) return inner(type.getBaseType()); // `NoInfer`
  if (type.isUnionType())
    return unionOf(
      type
        .getTypes()
        .filter((one) => !isAbsent(one))
        .map(inner),
    );
  const brand = type.isIntersectionType() ? type.getTypes().find((one) => !one.isObjectType()) : undefined;
  if (brand !== undefined) return inner(brand);
  if (type.isStringLiteralType()) return { type: "string", enum: [type.value] };
  if ((type.flags & TypeFlags.StringLike) !== 0) return { type: "string" };
  if ((type.flags & TypeFlags.NumberLike) !== 0) return { type: "number" };
  if ((type.flags & TypeFlags.BooleanLike) !== 0) return { type: "boolean" };
  if ((type.flags & TypeFlags.Null) !== 0) return { type: "null" };
  if ((type.flags & TypeFlags.Unknown) !== 0) return {};
  if ((type.flags & (TypeFlags.Void | TypeFlags.NonPrimitive)) !== 0) return { type: "object" };
  if (!type.isObjectType() && !type.isIntersectionType())
    throw new Error(`Cannot describe the type ${checker.typeToString(type)} as JSON`);
  if (type.isTypeReference() && checker.isArrayLikeType(type))
    return { type: "array", items: unionOf(checker.getTypeArguments(type).map(inner)) };
  const [index] = checker.getIndexInfosOfType(type);
  if (index !== undefined) return { type: "object", additionalProperties: inner(index.valueType) };
  return objectSchema(
    checker.getPropertiesOfType(type).map((property) => {
      const one = checker.getTypeOfSymbol(property);
      const mayBeAbsent = one?.isUnionType() === true && one.getTypes().some(isAbsent);
      return [property.name, inner(one), mayBeAbsent || (property.flags & SymbolFlags.Optional) !== 0];
    }),
  );
}

const isAbsent = (type: Type): boolean => (type.flags & TypeFlags.Undefined) !== 0;

function unionOf(members: readonly JsonSchema[]): JsonSchema {
  const words = members.flatMap((one) => (one["enum"] as readonly string[] | undefined) ?? []).sort();
  const others = new Map(members.filter((one) => !("enum" in one)).map((one) => [JSON.stringify(one), one]));
  const anyOf = [...(words.length > 0 ? [{ type: "string", enum: words }] : []), ...others.values()];
  return anyOf.length > 1 ? { anyOf } : (anyOf[0] ?? {});
}
