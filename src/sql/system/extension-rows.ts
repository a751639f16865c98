/** `pg_extension`, the views of the available extensions, and the objects of those that a database has created. */

import { oidOfRole } from "../../access/role-oids.ts";
import { builtinFunctionOid } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import {
  extensionViews,
  findExtension,
  type InstalledExtension,
  installedExtensions,
  plpgsqlExtension,
  SYSTEM_SCHEMA,
} from "../catalog/extensions.ts";
import type { Extension } from "../catalog/relation.ts";
import { columnsOf } from "../catalog/system-relations.ts";
import { availableExtensions, plpgsql } from "../extensions/available.ts";
import type { LoadedExtension } from "../extensions/loaded-extension.ts";
import { attributeRow, classRow } from "./class-rows.ts";
import { descriptionRows } from "./description-rows.ts";
import { isOperator, operatorRow, procRow } from "./function-rows.ts";
import { LANGUAGES } from "./language-rows.ts";
import { type Address, dependRow } from "./object-ids.ts";
import { numberIn } from "./row-values.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";
import { typeOfColumn } from "./system-table.ts";
import { typeRows } from "./type-rows.ts";

const extensionRow = ({ oid, name, owner, schema, version }: Extension): SystemRow => ({
  oid,
  extname: name,
  extowner: oidOfRole(owner),
  extnamespace: schema,
  extrelocatable: name !== plpgsql.name,
  extversion: version,
});

const objectsOf = (catalog: Catalog): readonly Extension[] => installedExtensions(catalog).map(({ object }) => object);

const members =
  (rowsOf: (catalog: Catalog, extension: InstalledExtension) => readonly SystemRow[]) =>
  (catalog: Catalog): readonly SystemRow[] =>
    installedExtensions(catalog).flatMap((extension) => rowsOf(catalog, extension));

const SUPPORT = ["in", "out", "recv", "send"];

const ownTypeRows = (catalog: Catalog, { object, contents }: InstalledExtension): readonly SystemRow[] =>
  contents.types.flatMap((type) => {
    const [typinput, typoutput, typreceive, typsend] = SUPPORT.map((it) => contents.supportOid(type, it));
    return type.kind === "array"
      ? []
      : typeRows(catalog, type.oid, object, { typinput, typoutput, typreceive, typsend });
  });

function operatorLinks(contents: LoadedExtension, name: string): SystemRow {
  const facts = contents.operators?.get(name);
  if (facts === undefined) return {};
  const [oprcode, oprcom] = [facts.routine, facts.commutator].map((it) => contents.named(it)[0]?.oid);
  const [oprrest, oprjoin] = ["sel", "joinsel"].map((it) =>
    facts.estimator === undefined ? 0 : builtinFunctionOid(facts.estimator + it),
  );
  return { oprcode, oprcom, oprrest, oprjoin };
}

/** What the members need besides their extension. DDL cannot change them, so its graph omits this. */
function* dependencyRows(catalog: Catalog, { object, contents }: InstalledExtension): Iterable<SystemRow> {
  const inSchema = (member: Address): readonly SystemRow[] =>
    object.schema === SYSTEM_SCHEMA ? [] : [dependRow(member, ["pg_namespace", object.schema], "n")];
  for (const type of contents.types) {
    const own: Address = ["pg_type", type.oid];
    if (type.element !== undefined) {
      yield dependRow(own, ["pg_type", type.element.oid], "i");
      continue;
    }
    yield* inSchema(own);
    for (const oid of SUPPORT.flatMap((it) => contents.supportOid(type, it) ?? []))
      yield dependRow(own, ["pg_proc", oid], "n");
  }
  for (const definition of contents.functions) {
    const own: Address = [isOperator(definition) ? "pg_operator" : "pg_proc", definition.oid];
    yield* inSchema(own);
    const types = [...definition.arguments, definition.result].map((name) => catalog.types.byName(name)?.oid);
    for (const { oid } of contents.types) if (types.includes(oid)) yield dependRow(own, ["pg_type", oid], "n");
    const routine = numberIn(operatorLinks(contents, definition.name), "oprcode");
    if (routine !== 0) yield dependRow(own, ["pg_proc", routine], "n");
  }
}

export const extensionPart: SystemPart = {
  builtinRows: {
    pg_extension: () => [extensionRow(plpgsqlExtension)],
    pg_description: () => descriptionRows("pg_extension", plpgsqlExtension),
  },
  rows: {
    pg_extension: (catalog) => objectsOf(catalog).map(extensionRow),
    pg_description: (catalog) => objectsOf(catalog).flatMap((object) => descriptionRows("pg_extension", object)),
    pg_type: members(ownTypeRows),
    pg_depend: members((catalog, extension) => [...dependencyRows(catalog, extension)]),
    pg_proc: members((catalog, { object, contents }) =>
      contents.functions
        .filter((it) => !isOperator(it))
        .map((it) =>
          procRow(catalog.types, it, {
            oid: it.oid,
            pronamespace: object.schema,
            proowner: oidOfRole(object.owner),
            prolang: LANGUAGES.c,
          }),
        ),
    ),
    pg_aggregate: members((_, { contents }) =>
      contents.functions.flatMap(({ oid, type }) =>
        type === "aggregate" ? { aggfnoid: oid, aggkind: "n", aggfinalmodify: "r", aggmfinalmodify: "r" } : [],
      ),
    ),
    pg_operator: members((catalog, { object, contents }) =>
      contents.functions.filter(isOperator).map((it) =>
        operatorRow(catalog.types, it, {
          oid: it.oid,
          oprnamespace: object.schema,
          oprowner: oidOfRole(object.owner),
          ...operatorLinks(contents, it.name),
        }),
      ),
    ),
    pg_cast: members((_, { contents }) =>
      contents.casts.map(({ oid, from, to, context }) => ({
        oid,
        castsource: from,
        casttarget: to,
        castcontext: context.charAt(0),
        castmethod: "i",
      })),
    ),
    pg_class: members((_, { object, contents: { view } }) =>
      view === undefined
        ? []
        : [classRow({ ...object, oid: view.oid, name: view.name }, "v", columnsOf(view).length, {})],
    ),
    pg_attribute: (catalog) =>
      extensionViews(catalog).flatMap((view) =>
        columnsOf(view).map(({ name, type }, i) =>
          attributeRow(view.oid, { number: i + 1, name, typmod: -1 }, typeOfColumn(type)),
        ),
      ),
    pg_available_extensions: (catalog) =>
      availableExtensions.map(({ name, version, comment }) => ({
        name,
        default_version: version,
        installed_version: findExtension(catalog, name)?.version,
        comment,
      })),
    pg_available_extension_versions: (catalog) =>
      availableExtensions.map(({ name, version, comment, isTrusted = true }) => ({
        name,
        version,
        installed: findExtension(catalog, name) !== undefined,
        superuser: true,
        trusted: isTrusted,
        relocatable: name !== plpgsql.name,
        schema: name === plpgsql.name ? "pg_catalog" : undefined,
        comment,
      })),
  },
};
