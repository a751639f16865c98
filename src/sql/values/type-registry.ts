/** The types of a catalog: the built-in ones with PostgreSQL's OIDs, and those of CREATE TYPE and CREATE TABLE. */
import { SqlError } from "../sql-error.ts";
import { arrayTypeOf } from "./array-type.ts";
import { dateType, intervalType, timestampType, timestamptzType, timeType, timetzType } from "./date-types.ts";
import { defineType } from "./define-type.ts";
import { type EnumDefinition, enumType } from "./enum-type.ts";
import { jsonbType, jsonType } from "./json-types.ts";
import { namedTypes, oidType, xidType } from "./name-types.ts";
import { boolType, float4Type, float8Type, int2Type, int4Type, int8Type, numericType } from "./number-types.ts";
import { type CompositeDefinition, compositeType, recordTypeOf } from "./record-type.ts";
import type { SqlType, SqlTypes } from "./sql-type.ts";
import {
  bpcharType,
  byteaType,
  charType,
  cstringType,
  nameType,
  refcursorType,
  textType,
  unknownType,
  uuidType,
  varcharType,
} from "./text-types.ts";
import { typeFamilies } from "./type-families.ts";

/** Pseudo-types, which appear only in signatures. Each call determines the actual type of `anyelement`. */
const pseudoTypes = {
  any: 2276,
  anyarray: 2277,
  void: 2278,
  trigger: 2279,
  event_trigger: 3838,
  pg_ddl_command: 32,
  anyelement: 2283,
  anynonarray: 2776,
  anyenum: 3500,
  anycompatible: 5077,
  anycompatiblearray: 5078,
  anycompatiblenonarray: 5079,
  anyrange: 3831,
  anymultirange: 4537,
  anycompatiblerange: 5080,
  anycompatiblemultirange: 4538,
} as const;

function pseudoType(name: string, oid: number): SqlType {
  const reject = (): never => {
    throw new SqlError("0A000", `cannot accept a value of type ${name}`);
  };
  const isVoid = name === "void";
  return defineType({
    oid,
    name,
    sqlName: name === "any" ? '"any"' : name,
    kind: "pseudo",
    representation: name.endsWith("array") && !name.endsWith("nonarray") ? "array" : "text",
    category: "P",
    length: name === "pg_ddl_command" ? 8 : 4,
    isComparable: false,
    textOf: () => "",
    parse: isVoid ? () => "" : reject,
    binaryOf: () => new Uint8Array(0),
    readBinary: reject,
  });
}

const baseTypes: readonly SqlType[] = [
  boolType,
  int2Type,
  int4Type,
  int8Type,
  float4Type,
  float8Type,
  numericType,
  textType,
  varcharType,
  bpcharType,
  nameType,
  charType,
  cstringType,
  refcursorType,
  byteaType,
  uuidType,
  dateType,
  timeType,
  timetzType,
  timestampType,
  timestamptzType,
  intervalType,
  jsonType,
  jsonbType,
  oidType,
  xidType,
  ...namedTypes,
];

/** SQL aliases of the names in pg_type. */
const aliases: Readonly<Record<string, string>> = {
  boolean: "bool",
  smallint: "int2",
  integer: "int4",
  int: "int4",
  bigint: "int8",
  real: "float4",
  float: "float8",
  "double precision": "float8",
  decimal: "numeric",
  dec: "numeric",
  "character varying": "varchar",
  character: "bpchar",
  '"char"': "char",
  "time without time zone": "time",
  "time with time zone": "timetz",
  "timestamp without time zone": "timestamp",
  "timestamp with time zone": "timestamptz",
};

const aliasesByName = new Map<string, string[]>();
for (const [alias, name] of Object.entries(aliases)) {
  aliasesByName.set(name, [...(aliasesByName.get(name) ?? []), alias]);
}

/** Types that are built when they are first looked up. Each method adds those that match, once, with their arrays. */
export interface DeferredTypes {
  addByOid(oid: number): void;
  addByName(name: string, schema: string): void;
  addAll(): void;
}

export class TypeRegistry implements SqlTypes {
  static readonly builtin: TypeRegistry = new TypeRegistry();

  /** Each DDL statement creates a registry, so these maps have only the types that `#builtin` lacks. */
  readonly #byOid = new Map<number, SqlType>();
  /** Per schema, by all names: `int4`, `integer`, `_int4`, `int4[]`. Resolving one call does hundreds of lookups. */
  readonly #byName = new Map<string, Map<string, SqlType>>();
  readonly #builtin: TypeRegistry | undefined;
  #deferred: DeferredTypes | undefined;

  /** Shares the types of `builtin`, except for `record`, whose fields may have any type of this registry. */
  constructor(builtin?: TypeRegistry) {
    this.#builtin = builtin;
    if (builtin !== undefined) {
      this.#addWithArray(recordTypeOf(this));
      return;
    }
    for (const type of [...baseTypes, recordTypeOf(this)]) this.#addWithArray(type);
    this.#add(unknownType);
    for (const [name, oid] of Object.entries(pseudoTypes)) this.#add(pseudoType(name, oid));
  }

  byOid(oid: number): SqlType | undefined {
    const found = this.#byOid.get(oid) ?? (this.#builtin && this.#builtin.#byOid.get(oid));
    if (found !== undefined || oid === 0) return found;
    this.#deferred?.addByOid(oid);
    return this.#byOid.get(oid) ?? families().byOid.get(oid);
  }

  byName(name: string, schema = "pg_catalog"): SqlType | undefined {
    if (schema !== "pg_catalog") this.#buildNamed(name, schema);
    // int4[][] is the same type as int4[].
    const found = this.#named(name, schema) ?? (schema === "pg_catalog" ? families().byName.get(name) : undefined);
    if (found !== undefined) return found;
    const oid = oidInSignature(name);
    if (oid !== undefined) return this.byOid(oid);
    return name.endsWith("[][]") ? this.byName(name.slice(0, -2), schema) : undefined;
  }

  /** Includes array types and pseudo-types. */
  all(): readonly SqlType[] {
    this.#deferred?.addAll();
    const own = new Map([...(this.#builtin === undefined ? [] : this.#builtin.#byOid), ...this.#byOid]);
    return [...own.values(), ...families().byOid.values()];
  }

  defer(types: DeferredTypes): void {
    this.#deferred = types;
  }

  #named(name: string, schema: string): SqlType | undefined {
    return this.#byName.get(schema)?.get(name) ?? (this.#builtin && this.#builtin.#named(name, schema));
  }

  /** Builds the deferred types that the name may stand for. */
  #buildNamed(name: string, schema: string): void {
    this.#deferred?.addByName(name, schema);
    if (name.startsWith("_")) this.#deferred?.addByName(name.slice(1), schema);
    if (name.endsWith("[]")) this.#deferred?.addByName(name.slice(0, -2), schema);
  }

  /** Also adds the array type. */
  addEnum(definition: EnumDefinition): SqlType {
    return this.#addWithArray(enumType(definition));
  }

  addComposite(definition: CompositeDefinition): SqlType {
    return this.#addWithArray(compositeType(definition, this));
  }

  addBaseType(type: SqlType): void {
    this.#addWithArray(type);
  }

  #addWithArray(type: SqlType): SqlType {
    this.#add(type);
    if (type.arrayOid !== 0) this.#add(arrayTypeOf(type));
    return type;
  }

  #add(type: SqlType): void {
    this.#byOid.set(type.oid, type);
    const names = namesIn(this.#byName, type.schema);
    for (const name of namesOf(type)) {
      // The table `_a` has priority over the array type of `a`, whichever is built first.
      if (type.kind !== "array" || (this.#named(name, type.schema)?.kind ?? "array") === "array") names.set(name, type);
    }
  }
}

function namesIn<T>(schemas: Map<string, Map<string, T>>, schema: string): Map<string, T> {
  let names = schemas.get(schema);
  if (names === undefined) schemas.set(schema, (names = new Map<string, T>()));
  return names;
}

/** How the signature of a function names a type outside pg_catalog. No identifier contains NUL. */
export const signatureNameOf = (oid: number): string => `\0${oid}`;

export const oidInSignature = (name: string): number | undefined =>
  name.startsWith("\0") ? Number(name.slice(1)) : undefined;

interface TypeIndex {
  readonly byOid: ReadonlyMap<number, SqlType>;
  readonly byName: ReadonlyMap<string, SqlType>;
}

let familyIndex: TypeIndex | undefined;

/** The types of `type-families.ts`, shared by all registries. */
function families(): TypeIndex {
  if (familyIndex !== undefined) return familyIndex;
  const types = typeFamilies
    .flatMap((build) => build())
    .flatMap((type) => (type.arrayOid === 0 ? [type] : [type, arrayTypeOf(type)]));
  familyIndex = {
    byOid: new Map(types.map((type) => [type.oid, type])),
    byName: new Map(types.flatMap((type) => namesOf(type).map((name) => [name, type] as const))),
  };
  return familyIndex;
}

function namesOf({ name, schema, kind, element }: SqlType): readonly string[] {
  if (kind === "array" && element !== undefined) return [name, ...namesOf(element).map((inner) => `${inner}[]`)];
  return schema === "pg_catalog" ? [name, ...(aliasesByName.get(name) ?? [])] : [name];
}

/** The built-in types. They are immutable, so they can be shared. */
export const builtinTypes: SqlTypes = TypeRegistry.builtin;

export const allBuiltinTypes = (): readonly SqlType[] => TypeRegistry.builtin.all();
