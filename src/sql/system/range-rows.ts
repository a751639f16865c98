/** Range types in `pg_range` and `pg_type`, and the constructors and the cast that a user-defined one implies. */
import { oidOfRole } from "../../access/role-oids.ts";
import { builtinFunctionOid } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { constructorsOf, partOid, type RangeConstructor } from "../catalog/derived-oids.ts";
import type { Oid, UserType } from "../catalog/relation.ts";
import { isRangeType, type RangeType } from "../values/range-types.ts";
import { requireType } from "../values/sql-type.ts";
import { allBuiltinTypes } from "../values/type-registry.ts";
import { operatorClassOid } from "./access-method-rows.ts";
import { collationOid } from "./class-rows.ts";
import { LANGUAGES } from "./language-rows.ts";
import { dependRow } from "./object-ids.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";
import { objectsOf, typeRows } from "./type-rows.ts";

const rangeRow = (catalog: Catalog, { oid, algebra: { subtype }, multirangeOid }: RangeType): SystemRow => ({
  rngtypid: oid,
  rngsubtype: subtype.oid,
  rngmultitypid: multirangeOid,
  rngsubopc: operatorClassOid(catalog, "btree", { type: subtype.oid }),
});

interface Defined {
  readonly object: UserType;
  readonly type: RangeType;
}

/** Both ranges and multiranges. */
const definedIn = (catalog: Catalog): readonly Defined[] =>
  objectsOf(catalog).flatMap((object) => {
    if (object.kind !== "range" && object.kind !== "multirange") return [];
    const type = requireType(catalog.types, object.oid);
    return isRangeType(type) ? { object, type } : [];
  });

function constructorRow({ oid, type, argumentTypes: proargtypes }: RangeConstructor, position: number): SystemRow {
  const { name, schema, owner, rangeType } = type;
  const isMultirange = rangeType !== undefined;
  return {
    ...{ oid, proname: name, pronamespace: schema, proowner: oidOfRole(owner) },
    ...{ prolang: LANGUAGES.internal, procost: 1, prokind: "f", provolatile: "i", proparallel: "s" },
    ...{ proisstrict: isMultirange, pronargs: proargtypes.length, proargtypes, prorettype: type.oid },
    ...(position === 2 && { provariadic: rangeType, proallargtypes: proargtypes, proargmodes: ["v"] }),
    prosrc: `${type.kind}_constructor${isMultirange ? position : proargtypes.length}`,
  };
}

const castOid = (multirange: Oid): Oid => partOid(multirange, 3);
/** The constructor from one range. */
const castFunction = (multirange: Oid): Oid => partOid(multirange, 1);

/** pg_dump omits what is internal to a type. */
function* dependencyRows(catalog: Catalog): Iterable<SystemRow> {
  for (const { object } of definedIn(catalog)) {
    const { oid, schema, rangeType } = object;
    for (const it of constructorsOf(catalog, object)) {
      yield dependRow(["pg_proc", it.oid], ["pg_type", oid], "i");
      yield dependRow(["pg_proc", it.oid], ["pg_namespace", schema], "n");
      for (const type of new Set([oid, ...it.argumentTypes]))
        if (catalog.types.byOid(type)?.schema !== "pg_catalog")
          yield dependRow(["pg_proc", it.oid], ["pg_type", type], "n");
    }
    if (rangeType === undefined) continue;
    for (const type of [rangeType, oid]) yield dependRow(["pg_cast", castOid(oid)], ["pg_type", type], "i");
    yield dependRow(["pg_cast", castOid(oid)], ["pg_proc", castFunction(oid)], "i");
  }
}

export const rangePart: SystemPart = {
  builtinRows: {
    pg_range: ({ catalog }) =>
      allBuiltinTypes().flatMap((type) => {
        if (!isRangeType(type) || type.kind !== "range") return [];
        const [rngcanonical, rngsubdiff] = ["canonical", "subdiff"].map((it) =>
          builtinFunctionOid(`${type.name}_${it}`),
        );
        return { ...rangeRow(catalog, type), rngcanonical, rngsubdiff };
      }),
  },
  rows: {
    pg_type: (catalog) => definedIn(catalog).flatMap(({ object }) => typeRows(catalog, object.oid, object)),
    pg_range: (catalog) =>
      definedIn(catalog).flatMap(({ object: { range }, type }) => {
        if (range === undefined) return [];
        const rngcollation = collationOid(requireType(catalog.types, range.subtype), range.collation);
        return { ...rangeRow(catalog, type), rngsubtype: range.subtype, rngcollation, rngsubdiff: range.difference };
      }),
    pg_proc: (catalog) => definedIn(catalog).flatMap((it) => constructorsOf(catalog, it.object).map(constructorRow)),
    pg_cast: (catalog) =>
      definedIn(catalog).flatMap(({ object: { oid, rangeType } }) =>
        rangeType === undefined
          ? []
          : {
              ...{ oid: castOid(oid), castsource: rangeType, casttarget: oid },
              ...{ castfunc: castFunction(oid), castcontext: "e", castmethod: "f" },
            },
      ),
    pg_depend: dependencyRows,
  },
};
