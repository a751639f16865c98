/** `pg_extension`, the views of the available extensions, and the objects of those that a database has created. */

import { oidOfRole } from "../../access/role-oids.ts";
import type { Catalog } from "../catalog/catalog.ts";
import {
  extensionViews,
  findExtension,
  type InstalledExtension,
  installedExtensions,
  plpgsqlExtension,
} from "../catalog/extensions.ts";
import type { Extension } from "../catalog/relation.ts";
import { columnsOf } from "../catalog/system-relations.ts";
import { availableExtensions, plpgsql } from "../extensions/available.ts";
import { attributeRow, classRow } from "./class-rows.ts";
import { LANGUAGES } from "./cluster-rows.ts";
import { descriptionRows } from "./description-rows.ts";
import { isOperator, operatorRow, procRow } from "./function-rows.ts";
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

const ownTypeRows = (catalog: Catalog, { object, contents }: InstalledExtension): readonly SystemRow[] =>
  contents.types.flatMap((type) => {
    const [typinput, typoutput, typreceive, typsend] = ["in", "out", "recv", "send"].map((it) =>
      contents.supportOid(type, it),
    );
    return type.kind === "array"
      ? []
      : typeRows(catalog, type.oid, object, { typinput, typoutput, typreceive, typsend });
  });

export const extensionPart: SystemPart = {
  builtinRows: {
    pg_extension: () => [extensionRow(plpgsqlExtension)],
    pg_description: () => descriptionRows("pg_extension", plpgsqlExtension),
  },
  rows: {
    pg_extension: (catalog) => objectsOf(catalog).map(extensionRow),
    pg_description: (catalog) => objectsOf(catalog).flatMap((object) => descriptionRows("pg_extension", object)),
    pg_type: members(ownTypeRows),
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
