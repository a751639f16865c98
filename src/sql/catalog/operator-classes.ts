/**
 * The index access methods and their operator classes, with PostgreSQL's names, input types and defaults.
 * Source  PostgreSQL 15, pg_opclass, and its documentation of pg_trgm, btree_gin, btree_gist, citext and hstore; the
 *         README of pgvector 0.8.
 *
 * An operator class decides what a GIN index stores (`gin-entries.ts`), and the distance of a vector index. Otherwise
 * it is only validated and recorded.
 */
import type { SqlType } from "../values/sql-type.ts";
import type { AccessMethod, IndexPart } from "./relation.ts";

export interface MethodFeatures {
  readonly isUnique?: true;
  readonly hasInclude?: true;
  readonly isMulticolumn?: true;
  readonly hasOrder?: true;
  readonly hasExclusion?: true;
  readonly extension?: string;
}

export const accessMethods: Readonly<Record<AccessMethod, MethodFeatures>> = {
  btree: { isUnique: true, hasInclude: true, isMulticolumn: true, hasOrder: true, hasExclusion: true },
  hash: { hasExclusion: true },
  gin: { isMulticolumn: true },
  gist: { hasInclude: true, isMulticolumn: true, hasExclusion: true },
  spgist: { hasInclude: true, hasExclusion: true },
  brin: { isMulticolumn: true },
  hnsw: { extension: "vector" },
  ivfflat: { extension: "vector" },
};

export const isAccessMethod = (name: string): name is AccessMethod => Object.hasOwn(accessMethods, name);

export interface OperatorClass {
  readonly method: AccessMethod;
  readonly name: string;
  /** The name of the input type, which may be polymorphic. */
  readonly type: string;
  readonly isDefault: boolean;
  readonly extension: string | undefined;
}

const NUMBERS = "int2 int4 int8 float4 float8 numeric oid";
const TIMES = "date time timetz timestamp timestamptz interval";
const SCALARS = `${NUMBERS} ${TIMES} uuid macaddr macaddr8`;
const STRINGS = "text bpchar bytea name char";
const COMMON = `${SCALARS} ${STRINGS} bool inet jsonb record array:anyarray enum:anyenum range:anyrange multirange:anymultirange`;
const ALIASES = "varchar:text cidr:inet text_pattern:text varchar_pattern:text bpchar_pattern:bpchar";
const VECTORS = "vector_ip:vector vector_cosine:vector halfvec_l2:halfvec halfvec_ip:halfvec halfvec_cosine:halfvec";

/** `list`: `int4` stands for `int4_ops` on int4, and `array:anyarray` for `array_ops` on anyarray. */
type Line = readonly [method: AccessMethod, isDefault: boolean, list: string, extension?: string];

const each = (list: string, name: (type: string) => string): string =>
  list.replaceAll(/\w+/g, (type) => `${name(type)}:${type}`);

const lines = (): readonly Line[] => [
  ["btree", true, `${COMMON} bit varbit money tid xid8 tsvector tsquery`],
  ["btree", false, ALIASES],
  ["hash", true, `${COMMON} tid xid xid8`],
  ["hash", false, ALIASES],
  ["gin", true, "array:anyarray tsvector jsonb"],
  ["gin", false, "jsonb_path:jsonb"],
  ["gist", true, "tsvector tsquery range:anyrange multirange:anymultirange"],
  ["gist", false, "inet"],
  ["spgist", true, "inet range:anyrange text"],
  ["brin", true, each(`${SCALARS} ${STRINGS} bit varbit`, (type) => `${type}_minmax`)],
  ["brin", true, "inet_inclusion:inet range_inclusion:anyrange"],
  ["brin", false, "inet_minmax:inet"],
  ["brin", false, each(`${SCALARS} inet`, (type) => `${type}_minmax_multi`)],
  ["brin", false, each(`${SCALARS} ${STRINGS} inet`, (type) => `${type}_bloom`)],
  ["gin", false, "gin_trgm:text", "pg_trgm"],
  ["gist", false, "gist_trgm:text", "pg_trgm"],
  ["gin", true, `${SCALARS} ${STRINGS} varchar bool inet cidr bit varbit enum:anyenum`, "btree_gin"],
  ["gist", true, each(`${SCALARS} text bpchar bytea bool inet cidr bit`, (type) => `gist_${type}`), "btree_gist"],
  ["gist", true, "gist_vbit:varbit gist_enum:anyenum", "btree_gist"],
  ["btree", true, "citext", "citext"],
  ["btree", false, "citext_pattern:citext", "citext"],
  ["hash", true, "citext", "citext"],
  ["btree", true, "btree_hstore:hstore", "hstore"],
  ["hash", true, "hash_hstore:hstore", "hstore"],
  ["gin", true, "gin_hstore:hstore", "hstore"],
  ["gist", true, "gist_hstore:hstore", "hstore"],
  ["btree", true, "ltree", "ltree"],
  ["gist", true, "gist_ltree:ltree gist__ltree:_ltree", "ltree"],
  ["btree", true, "vector halfvec", "vector"],
  ["hnsw", false, `vector_l2:vector ${VECTORS} vector_l1:vector halfvec_l1:halfvec`, "vector"],
  ["ivfflat", true, "vector_l2:vector", "vector"],
  ["ivfflat", false, VECTORS, "vector"],
];

let all: readonly OperatorClass[] | undefined;

/** Includes the classes of all extensions. */
export const operatorClasses = (): readonly OperatorClass[] =>
  (all ??= lines().flatMap(([method, isDefault, list, extension]) =>
    list.split(" ").map((item) => {
      const [name = "", type = name] = item.split(":");
      return { method, name: `${name}_ops`, type, isDefault, extension };
    }),
  ));

const POLYMORPHIC: Readonly<Record<string, string>> = {
  array: "anyarray",
  enum: "anyenum",
  composite: "record",
  range: "anyrange",
  multirange: "anymultirange",
};

/** The types that a type can be indexed as without a conversion. The first decides its default class. */
const BINARY_COMPATIBLE: Readonly<Record<string, readonly string[]>> = {
  varchar: ["text", "bpchar"],
  text: ["varchar", "bpchar"],
  citext: ["text", "varchar"],
  cidr: ["inet"],
  bit: ["varbit"],
  varbit: ["bit"],
};

/** The input types of the classes that accept a type, the best match first. */
export function inputTypesOf(type: SqlType): readonly string[] {
  if (type.base !== undefined) return inputTypesOf(type.base);
  const polymorphic = POLYMORPHIC[type.kind];
  if (polymorphic !== undefined) return type.name === "_ltree" ? [type.name, polymorphic] : [polymorphic];
  if (type.category === "N" && type.name.startsWith("reg")) return ["oid"];
  return [type.name, ...(BINARY_COMPATIBLE[type.name] ?? [])];
}

export const acceptsType = (operatorClass: OperatorClass, type: SqlType): boolean =>
  inputTypesOf(type).includes(operatorClass.type);

/** By method and type. */
let defaults: ReadonlyMap<string, readonly OperatorClass[]> | undefined;

export function defaultClassOf(
  method: AccessMethod,
  type: SqlType,
  isInstalled: (candidate: OperatorClass) => boolean = () => true,
): OperatorClass | undefined {
  defaults ??= Map.groupBy(operatorClasses(), (it) => (it.isDefault ? `${it.method} ${it.type}` : ""));
  return inputTypesOf(type)
    .flatMap((name) => defaults?.get(`${method} ${name}`) ?? [])
    .find(isInstalled);
}

/** The class of a part of an existing index. */
export const classOfPart = (
  method: AccessMethod,
  { operatorClass }: Pick<IndexPart, "operatorClass">,
  type: SqlType,
): OperatorClass | undefined =>
  operatorClass === undefined
    ? defaultClassOf(method, type)
    : operatorClasses().find((it) => it.method === method && it.name === operatorClass);
