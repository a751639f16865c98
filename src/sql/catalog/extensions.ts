/** The extensions that a database has created, and which of their objects a search path makes visible. */
import { availableExtension, extensionOfOid, plpgsql } from "../extensions/available.ts";
import type { AvailableExtension } from "../extensions/define-extension.ts";
import { type LoadedExtension, loadExtension } from "../extensions/loaded-extension.ts";
import type { FunctionDefinition } from "../functions/define-function.ts";
import { type Builtin, builtins } from "./builtin-names.ts";
import type { Catalog } from "./catalog.ts";
import { objectsOfKind } from "./catalog-indexes.ts";
import type { Extension, Oid } from "./relation.ts";
import type { SystemRelation } from "./system-relations.ts";

/** The OID of pg_catalog, which has no object in a catalog. */
export const SYSTEM_SCHEMA: Oid = 11;

/** Every database has it, without a stored object. */
export const plpgsqlExtension: Extension = {
  oid: plpgsql.firstOid,
  kind: "extension",
  name: plpgsql.name,
  schema: SYSTEM_SCHEMA,
  owner: "althing",
  version: plpgsql.version,
  comment: plpgsql.comment,
};

export interface InstalledExtension {
  readonly object: Extension;
  readonly schemaName: string;
  readonly available: AvailableExtension;
  readonly contents: LoadedExtension;
}

const cache = new WeakMap<Catalog, readonly InstalledExtension[]>();

/** The stored extensions, so not plpgsql. One that this release lacks has no objects. */
export function installedExtensions(catalog: Catalog): readonly InstalledExtension[] {
  const cached = cache.get(catalog);
  if (cached !== undefined) return cached;
  const found: InstalledExtension[] = [];
  for (const object of objectsOfKind(catalog, "extension")) {
    const available = availableExtension(object.name);
    const schemaName = catalog.schemaOf(object.schema)?.name ?? "pg_catalog";
    if (available !== undefined) found.push({ object, schemaName, available, contents: loadExtension(available) });
  }
  cache.set(catalog, found);
  return found;
}

export const findExtension = (catalog: Catalog, name: string): Extension | undefined =>
  name === plpgsql.name
    ? plpgsqlExtension
    : installedExtensions(catalog).find(({ object }) => object.name === name)?.object;

/** The extension that has this type, function, operator or view. */
export const extensionOfMember = (catalog: Catalog, oid: Oid): InstalledExtension | undefined =>
  installedExtensions(catalog).find(({ available }) => available === extensionOfOid(oid));

/** A function or operator in the form of the built-in ones, for `regproc` and similar types. */
export function builtinOfMember(catalog: Catalog, { oid = 0, name, arguments: names }: FunctionDefinition): Builtin {
  const types = names.map((type) => catalog.types.byName(type)?.oid ?? builtins("types").byName.get(type)?.[0]?.oid);
  const isPrefix = types.length === 1 && !/^\w/.test(name);
  return { oid, name, detail: (isPrefix ? [0, ...types] : types).join(" ") };
}

export const extensionViews = (catalog: Catalog): readonly SystemRelation[] =>
  installedExtensions(catalog).flatMap(({ contents: { view }, schemaName }) =>
    view === undefined ? [] : { ...view, kind: "view", schema: schemaName },
  );

/** The extensions in which a name is looked up: those in its schema, or without one, those on the search path. */
export function visibleExtensions(
  catalog: Catalog,
  path: readonly string[],
  schema?: string,
): readonly InstalledExtension[] {
  const installed = installedExtensions(catalog);
  if (installed.length === 0) return installed;
  const schemas = schema === undefined ? new Set(["pg_catalog", ...path]) : [schema];
  return [...schemas].flatMap((name) => installed.filter(({ schemaName }) => schemaName === name));
}
