/** `pg_extension`, the views of the available extensions, and the objects of those that a database has created. */
import type { Catalog } from "../catalog/catalog.ts";
import { findExtension, installedExtensions, plpgsqlExtension } from "../catalog/extensions.ts";
import type { Extension } from "../catalog/relation.ts";
import { oidOfRole } from "../catalog/roles.ts";
import { availableExtensions, plpgsql } from "../extensions/available.ts";
import { descriptionRows } from "./description-rows.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";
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

export const extensionPart: SystemPart = {
  builtinRows: {
    pg_extension: () => [extensionRow(plpgsqlExtension)],
    pg_description: () => descriptionRows("pg_extension", plpgsqlExtension),
  },
  rows: {
    pg_extension: (catalog) => objectsOf(catalog).map(extensionRow),
    pg_description: (catalog) => objectsOf(catalog).flatMap((object) => descriptionRows("pg_extension", object)),
    pg_type: (catalog) =>
      installedExtensions(catalog).flatMap(({ object, contents }) =>
        contents.types.flatMap(({ oid, kind }) => (kind === "array" ? [] : typeRows(catalog, oid, object))),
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
