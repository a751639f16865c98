/** `pg_am`, `pg_opclass` and `pg_opfamily`. Each operator class has a family of its own. */

import { oidOfRole } from "../../access/role-oids.ts";
import { builtinFunctionOid, builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { findExtension } from "../catalog/extensions.ts";
import { accessMethods, classOfPart, type OperatorClass, operatorClasses } from "../catalog/operator-classes.ts";
import type { AccessMethod, Extension, IndexPart, Oid } from "../catalog/relation.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import { requireType } from "../values/sql-type.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { BOOTSTRAP_USER, dependRow } from "./object-ids.ts";
import { numberIn } from "./row-values.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";

/** The access method of all tables. */
export const HEAP: Oid = 2;

/** Those of extensions have OIDs that PostgreSQL leaves unused. */
const METHODS: Readonly<Record<AccessMethod, Oid>> = {
  btree: 403,
  hash: 405,
  gist: 783,
  gin: 2742,
  spgist: 4000,
  brin: 3580,
  hnsw: 9001,
  ivfflat: 9002,
};

export const accessMethodOid = (method: AccessMethod): Oid => METHODS[method];

const HANDLERS = { btree: "bt", hash: "hash", gist: "gist", gin: "gin", spgist: "spg", brin: "brin" } as const;

/** PostgreSQL numbers most classes from here, in an order of its own. */
const FIRST_CLASS = 10_000;

/** The classes of btree that have the same OID in every version. Clients compare `indclass` with some of them. */
const FIXED_CLASSES: Readonly<Record<string, Oid>> = {
  ...{ int2_ops: 1979, int4_ops: 1978, int8_ops: 3124, float8_ops: 3123, numeric_ops: 3125, oid_ops: 1981 },
  ...{ date_ops: 3122, timestamp_ops: 3128, timestamptz_ops: 3127 },
  ...{ text_ops: 3126, text_pattern_ops: 4217, varchar_pattern_ops: 4218, bpchar_pattern_ops: 4219 },
};

const oidOf = (operatorClass: OperatorClass): Oid =>
  (operatorClass.method === "btree" ? FIXED_CLASSES[operatorClass.name] : undefined) ??
  FIRST_CLASS + operatorClasses().indexOf(operatorClass);

/** By method, class name and type. */
const classOids = new Map<string, Oid>();

/** For `pg_index.indclass`. */
export function operatorClassOid(
  catalog: Catalog,
  method: AccessMethod,
  part: Pick<IndexPart, "type" | "operatorClass">,
): Oid {
  const type = requireType(catalog.types, part.type);
  const key = type.schema === "pg_catalog" ? `${method} ${part.operatorClass ?? ""} ${type.oid}` : "";
  let oid = classOids.get(key);
  if (oid !== undefined) return oid;
  const found = classOfPart(method, part, type);
  oid = found === undefined ? 0 : oidOf(found);
  if (key !== "") classOids.set(key, oid);
  return oid;
}

/** Serves for both tables. Omits a class for a type that Althing does not implement. */
function classRow(operatorClass: OperatorClass, catalog?: Catalog, extension?: Extension): readonly SystemRow[] {
  const { method, name, type, isDefault } = operatorClass;
  const own = builtinTypes.byName(type) ?? catalog?.types.byName(type, catalog.schemaOf(extension?.schema ?? 0)?.name);
  const opcintype = own?.oid ?? (type.startsWith("any") ? builtins("types").byName.get(type)?.[0]?.oid : undefined);
  if (opcintype === undefined) return [];
  const oid = oidOf(operatorClass);
  const [schema, owner] = [extension?.schema ?? PG_CATALOG, extension ? oidOfRole(extension.owner) : BOOTSTRAP_USER];
  return [
    {
      ...{ oid, opcmethod: METHODS[method], opcname: name, opcnamespace: schema, opcowner: owner },
      ...{ opfmethod: METHODS[method], opfname: name, opfnamespace: schema, opfowner: owner },
      ...{ opcfamily: oid, opcintype, opcdefault: isDefault, extension: extension?.oid },
    },
  ];
}

const builtinClassRows = (): readonly SystemRow[] =>
  operatorClasses().flatMap((it) => (it.extension === undefined ? classRow(it) : []));

function extensionClassRows(catalog: Catalog): readonly SystemRow[] {
  const byExtension = Map.groupBy(operatorClasses(), ({ extension }) => extension);
  return [...byExtension].flatMap(([name, classes]) => {
    const extension = name === undefined ? undefined : findExtension(catalog, name);
    return extension === undefined ? [] : classes.flatMap((it) => classRow(it, catalog, extension));
  });
}

const extensionMethodRows = (catalog: Catalog): readonly SystemRow[] =>
  Object.entries(accessMethods).flatMap(
    ([amname, { extension }]) =>
      extension === undefined || findExtension(catalog, extension) === undefined
        ? []
        : { oid: METHODS[amname as AccessMethod], amname, amtype: "i" }, // the keys of `accessMethods`
  );

/** Without these rows, pg_dump would write the classes of an extension. */
const memberRows = (catalog: Catalog): readonly SystemRow[] =>
  extensionClassRows(catalog).flatMap((row) => {
    const [oid, extension, schema] = [numberIn(row, "oid"), numberIn(row, "extension"), numberIn(row, "opcnamespace")];
    return [
      dependRow(["pg_opclass", oid], ["pg_opfamily", oid], "a"),
      ...["pg_opclass", "pg_opfamily"].flatMap((table) => [
        dependRow([table, oid], ["pg_extension", extension], "e"),
        ...(schema === PG_CATALOG ? [] : [dependRow([table, oid], ["pg_namespace", schema], "n")]),
      ]),
    ];
  });

export const accessMethodPart: SystemPart = {
  builtinRows: {
    pg_am: () => [
      { oid: HEAP, amname: "heap", amhandler: builtinFunctionOid("heap_tableam_handler"), amtype: "t" },
      ...Object.entries(HANDLERS).map(([amname, prefix]) => ({
        oid: METHODS[amname as AccessMethod], // the keys of HANDLERS
        amname,
        amhandler: builtinFunctionOid(`${prefix}handler`),
        amtype: "i",
      })),
    ],
    pg_opclass: builtinClassRows,
    pg_opfamily: builtinClassRows,
  },
  rows: {
    pg_am: extensionMethodRows,
    pg_opclass: extensionClassRows,
    pg_opfamily: extensionClassRows,
    pg_depend: memberRows,
  },
};
