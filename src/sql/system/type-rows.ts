/** `pg_type` and `pg_enum`. The built-in rows are those of the types that Althing implements. */

import { oidOfRole } from "../../access/role-oids.ts";
import type { Owned } from "../catalog/acl.ts";
import { builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { DEFAULT_COLLATION } from "../catalog/collations.ts";
import type { CatalogObject, Oid, Table } from "../catalog/relation.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import type { SqlType } from "../values/sql-type.ts";
import { allBuiltinTypes } from "../values/type-registry.ts";
import { aclCell } from "./acl-text.ts";
import { BOOTSTRAP_USER, C_COLLATION, partOid } from "./object-ids.ts";
import { ObjectRows } from "./row-cache.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";

/** How PostgreSQL would store a value of the type. `pg_attribute` repeats it for each column. */
export interface TypeLayout {
  readonly length: number;
  readonly isByValue: boolean;
  readonly align: string;
  readonly storage: string;
  readonly collation: Oid;
}

type Described = Pick<SqlType, "name" | "schema" | "kind" | "category" | "length" | "element">;

function alignOf({ name, kind, length, element }: Described): string {
  if (element !== undefined) return alignOf(element) === "d" ? "d" : "i";
  if (kind === "composite" || /^(record|aclitem|interval|timetz|anyarray|tstzrange|tsrange|int8range)$/.test(name))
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
  const { name, schema, length } = type;
  const builtin = schema === "pg_catalog" ? name : "";
  const isPlain = length !== -1 || /^(int2vector|oidvector|tsquery)$/.test(builtin);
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

const functionOid = (name: string): Oid | undefined => builtins("functions").byName.get(name)?.[0]?.oid;

const KINDS: Readonly<Record<string, string>> = {
  composite: "c",
  domain: "d",
  enum: "e",
  multirange: "m",
  pseudo: "p",
  range: "r",
};

/** The common prefix of the names of a type's input and output functions. */
function prefixOf({ name, kind }: Described): string {
  if (kind === "composite") return "record";
  return kind === "base" || kind === "pseudo" ? name : kind;
}

const supportColumns = new Map<string, SystemRow>();

/** Drivers recognize arrays by `typinput`, and the binary format by `typreceive`. */
function supportOf(prefix: string): SystemRow {
  let columns = supportColumns.get(prefix);
  if (columns !== undefined) return columns;
  const find = (suffix: string): Oid => functionOid(prefix + suffix) ?? functionOid(`${prefix}_${suffix}`) ?? 0;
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
    ...supportOf(prefixOf(type)),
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
  if (object.kind === "composite") return typeRows(catalog, object.oid, object, { typrelid: object.oid });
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

export const typePart: SystemPart = {
  builtinRows: {
    pg_type: () =>
      allBuiltinTypes()
        .toSorted((a, b) => a.oid - b.oid)
        .map((type) =>
          typeRow(type, {
            typnamespace: PG_CATALOG,
            typowner: BOOTSTRAP_USER,
            ...(type.name === "name" ? { typelem: CHAR } : {}),
            ...(type.element?.name === "record" ? { typtype: "p", typcategory: "P" } : {}),
          }),
        ),
  },
  rows: { pg_type: userTypeRows, pg_enum: enumRows },
};
