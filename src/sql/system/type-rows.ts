/** `pg_type` and `pg_enum`. The built-in rows are those of the types that Althing implements. */

import { oidOfRole } from "../../access/role-oids.ts";
import type { Owned } from "../catalog/acl.ts";
import { builtinFunctionOid, builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { DEFAULT_COLLATION } from "../catalog/collations.ts";
import { partOid, relationOid } from "../catalog/derived-oids.ts";
import type { CatalogObject, Oid, Table } from "../catalog/relation.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import type { RangeType } from "../values/range-types.ts";
import type { SqlType } from "../values/sql-type.ts";
import { allBuiltinTypes } from "../values/type-registry.ts";
import { aclCell } from "./acl-text.ts";
import { BOOTSTRAP_USER, C_COLLATION } from "./object-ids.ts";
import { ObjectRows } from "./row-cache.ts";
import { numberIn } from "./row-values.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";

/** How PostgreSQL would store a value of the type. `pg_attribute` repeats it for each column. */
export interface TypeLayout {
  readonly length: number;
  readonly isByValue: boolean;
  readonly align: string;
  readonly storage: string;
  readonly collation: Oid;
}

type Described = Pick<SqlType, "name" | "schema" | "kind" | "category" | "length" | "element" | "base">;

/** The polymorphic types that stand for values of any length. */
const isContainer = ({ name, kind }: Described): boolean =>
  kind === "pseudo" && /^any(compatible)?(array|range|multirange)$/.test(name);

function alignOf(type: Described): string {
  const { name, kind, length, base } = type;
  if (base !== undefined) return alignOf(base);
  const part = "algebra" in type ? (type as RangeType).algebra.subtype : type.element; // as in `isRangeType`
  if (part !== undefined) return alignOf(part) === "d" ? "d" : "i";
  if (kind === "composite" || isContainer(type) || /^(record|aclitem|interval|timetz|pg_snapshot)$/.test(name))
    return "d";
  if (length === 1 || length === -2 || name === "name" || name === "uuid") return "c";
  return length === 8 && name !== "macaddr8" ? "d" : length === 2 ? "s" : "i";
}

function collationOf({ name, category, element }: Described): Oid {
  if (element !== undefined) return collationOf(element);
  if (name === "name") return C_COLLATION;
  return category === "S" || name === "pg_node_tree" ? DEFAULT_COLLATION : 0;
}

const layouts = new WeakMap<Described, TypeLayout>();

export function layoutOf(type: Described): TypeLayout {
  let layout = layouts.get(type);
  if (layout !== undefined) return layout;
  const { name, schema, kind } = type;
  const length = isContainer(type) ? -1 : type.length;
  const builtin = schema === "pg_catalog" || kind === "base" ? name : "";
  const isPlain = length !== -1 || /^(int2vector|oidvector|tsquery|gtrgm)$/.test(builtin);
  layout = {
    length,
    isByValue: [1, 2, 4, 8].includes(length) && builtin !== "macaddr8",
    align: alignOf(type),
    storage: isPlain ? "p" : /^(numeric|inet|cidr)$/.test(builtin) ? "m" : "x",
    collation: collationOf(type),
  };
  layouts.set(type, layout);
  return layout;
}

const KINDS: Readonly<Record<string, string>> = {
  composite: "c",
  domain: "d",
  enum: "e",
  multirange: "m",
  pseudo: "p",
  range: "r",
};

const PREFIXES: ReadonlyMap<string, string> = new Map([
  ["money", "cash"],
  ["refcursor", "text"],
]);

/** The common prefix of the names of a type's input and output functions. */
function prefixOf({ name, kind }: Described): string {
  if (kind === "composite") return "record";
  return kind === "base" || kind === "pseudo" ? (PREFIXES.get(name) ?? name) : kind;
}

/** Drivers recognize arrays by `typinput`, and the binary format by `typreceive`. */
function supportOf(type: Described): SystemRow {
  const own = functionsWith(prefixOf(type));
  if (type.base !== undefined) {
    const { typoutput, typsend, typanalyze } = supportOf(type.base);
    return { ...own, typoutput, typsend, typanalyze };
  }
  if (type.kind !== "array" || type.element === undefined) return own;
  const { typmodin, typmodout } = supportOf(type.element);
  return { ...own, typmodin, typmodout };
}

const supportColumns = new Map<string, SystemRow>();

function functionsWith(prefix: string): SystemRow {
  let columns = supportColumns.get(prefix);
  if (columns !== undefined) return columns;
  const find = (suffix: string): Oid =>
    builtinFunctionOid(prefix + suffix) ?? builtinFunctionOid(`${prefix}_${suffix}`) ?? 0;
  columns = {
    typinput: find("in"),
    typoutput: find("out"),
    typreceive: find("recv"),
    typsend: find("send"),
    typmodin: find("typmodin"),
    typmodout: find("typmodout"),
    typanalyze: find("typanalyze"),
    typsubscript: find("subscript_handler"),
  };
  supportColumns.set(prefix, columns);
  return columns;
}

/** `own`: at least `typnamespace` and `typowner`. */
export function typeRow(
  type: Described & Pick<SqlType, "oid" | "arrayOid" | "isPreferred">,
  own: SystemRow,
): SystemRow {
  const { length, isByValue, align, storage, collation } = layoutOf(type);
  return {
    oid: type.oid,
    typname: type.name,
    typlen: length,
    typbyval: isByValue,
    typtype: KINDS[type.kind] ?? "b",
    typcategory: type.category,
    typispreferred: type.isPreferred,
    typisdefined: true,
    typdelim: ",",
    typrelid: 0,
    typelem: (type.element as SqlType | undefined)?.oid ?? 0,
    typarray: type.arrayOid,
    typalign: align,
    typstorage: storage,
    typtypmod: -1,
    typcollation: collation,
    ...supportOf(type),
    ...own,
  };
}

/** The rows of a user-defined type and of its array type. `own` applies only to the first. */
export function typeRows(
  catalog: Catalog,
  oid: Oid,
  { schema, owner, kind, acl }: { readonly schema: Oid; readonly owner: string } & Partial<Owned>,
  own: SystemRow = {},
): readonly SystemRow[] {
  const type = catalog.types.byOid(oid);
  if (type === undefined) return [];
  const array = catalog.types.byOid(type.arrayOid);
  const common = { typnamespace: schema, typowner: oidOfRole(owner) };
  return [
    typeRow(type, { ...common, typacl: kind === "table" || kind === "view" ? undefined : aclCell(acl), ...own }),
    ...(array === undefined ? [] : [typeRow(array, common)]),
  ];
}

/** In the order of creation, which is the usual order of PostgreSQL's rows. */
export const objectsOf = (catalog: Catalog): readonly CatalogObject[] =>
  [...catalog.objects()].sort((a, b) => a.oid - b.oid);

export const tablesOf = (catalog: Catalog): readonly Table[] => objectsOf(catalog).filter((it) => it.kind === "table");

function typesOf(catalog: Catalog, object: CatalogObject): readonly SystemRow[] {
  if (object.kind === "table" || object.kind === "view")
    return typeRows(catalog, object.rowType, object, { typrelid: object.oid });
  if (object.kind === "composite")
    return typeRows(catalog, object.oid, object, { typrelid: relationOid(catalog, object.oid) });
  return object.kind === "enum" ? typeRows(catalog, object.oid, object) : [];
}

const cachedTypes = new ObjectRows();

const userTypeRows = (catalog: Catalog): readonly SystemRow[] =>
  objectsOf(catalog).flatMap((object) => cachedTypes.of(object, () => typesOf(catalog, object)));

function* enumRows(catalog: Catalog): Iterable<SystemRow> {
  for (const object of objectsOf(catalog)) {
    if (object.kind !== "enum") continue;
    const { oid, labels = [] } = object;
    const orders = labels.map(({ order }) => order);
    // Like PostgreSQL, renumber them if a float4 cannot tell two apart. pg_dump sorts by this column.
    const isTied = new Set(orders.map(Math.fround)).size < orders.length;
    const ranks = new Map(isTied ? orders.sort((a, b) => a - b).map((order, i) => [order, i + 1]) : []);
    for (const [i, { label, order }] of labels.entries()) {
      const enumsortorder = ranks.get(order) ?? Math.fround(order);
      yield { oid: partOid(oid, i), enumtypid: oid, enumsortorder, enumlabel: label };
    }
  }
}

const CHAR = 18;

function irregularColumns({ name, element }: SqlType): SystemRow {
  if (name === "name") return { typelem: CHAR, typsubscript: builtinFunctionOid("raw_array_subscript_handler") };
  if (name === "int2vector" || name === "oidvector")
    return { typsubscript: builtinFunctionOid("array_subscript_handler") };
  if (name === "tsvector") return { typanalyze: builtinFunctionOid("ts_typanalyze") };
  return element?.name === "record" ? { typtype: "p", typcategory: "P" } : {};
}

/** No value has one of these types, but the signatures of support functions name them. */
const SIGNATURE_TYPES = /^(internal|\w+_handler)$/;

function* builtinTypeRows(): Iterable<SystemRow> {
  const own = { typnamespace: PG_CATALOG, typowner: BOOTSTRAP_USER };
  for (const type of allBuiltinTypes()) yield typeRow(type, { ...own, ...irregularColumns(type) });
  for (const { oid, name } of builtins("types").byOid.values()) {
    if (!SIGNATURE_TYPES.test(name)) continue;
    const length = name === "internal" ? 8 : 4;
    const type = { oid, name, length, schema: "pg_catalog", kind: "pseudo", category: "P" } as const;
    yield typeRow({ ...type, element: undefined, arrayOid: 0, isPreferred: false }, own);
  }
}

export const typePart: SystemPart = {
  builtinRows: { pg_type: () => [...builtinTypeRows()].sort((a, b) => numberIn(a, "oid") - numberIn(b, "oid")) },
  rows: { pg_type: userTypeRows, pg_enum: enumRows },
};
