/** Text search configurations and dictionaries in the registry of object kinds. */
import type { Extension, Oid, SearchObject } from "../catalog/relation.ts";
import { findSearchObject, isSearchObject, UNACCENT_DICTIONARY, UNACCENT_TEMPLATE } from "../catalog/text-search.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import { dependsOn, type NamedKind, type ObjectKind, visibleName } from "./object-kind.ts";

type Kind = SearchObject["kind"];

export const nounOf = (kind: Kind): string => `text ${kind.replace("-", " ")}`;

function find(ddl: DdlContext, kind: Kind, names: readonly string[]): SearchObject | SqlError {
  const [name = "", schema] = names.toReversed();
  return (
    findSearchObject(ddl.change.catalog, kind, { name, schema }, ddl.pathFor(schema)) ??
    new SqlError("42704", `${nounOf(kind)} "${names.join(".")}" does not exist`)
  );
}

export function requireSearchObject<K extends Kind>(
  ddl: DdlContext,
  kind: K,
  names: readonly string[],
): SearchObject & { readonly kind: K } {
  const found = find(ddl, kind, names);
  if (found instanceof SqlError) throw found;
  return found as SearchObject & { readonly kind: K }; // it was found by its kind
}

/** Built-in objects and those of extensions are not stored, so they cannot change. */
export function alterableObject<T extends SearchObject>(ddl: DdlContext, object: T): T {
  if (ddl.change.catalog.objectOf(object.oid) === undefined)
    throw notSupported(`changing the built-in ${nounOf(object.kind)} ${object.name}`);
  ddl.authority.requireOwner(object);
  return object;
}

function move(ddl: DdlContext, object: SearchObject): void {
  const { kind, name } = object;
  const schema = ddl.schemaName(object.schema);
  if (findSearchObject(ddl.change.catalog, kind, { name, schema }, []) !== undefined)
    throw new SqlError("42710", `${nounOf(kind)} "${name}" already exists in schema "${schema}"`);
  ddl.change.put(object);
}

const searchKind = (kind: Kind, catalog: string): ObjectKind<SearchObject> & NamedKind<SearchObject> => ({
  catalog,
  within: (holder) => (isSearchObject(holder) && holder.kind === kind ? [holder] : []),
  describe: (object, context) => `${nounOf(kind)} ${visibleName(context, object)}`,
  dependencies: (object) =>
    object.kind === "search-configuration"
      ? dependsOn(object.schema, ...new Set(Object.values(object.mappings).flat()))
      : dependsOn(object.schema, ...(object.definition.template === "unaccent" ? [UNACCENT_TEMPLATE] : [])),
  find(ddl, name) {
    const found = find(ddl, kind, namesOf(as(name, "List")?.items));
    return found instanceof SqlError ? found : alterableObject(ddl, found);
  },
  put: (ddl, object) => ddl.change.put(object),
  rename: (ddl, object, name) => move(ddl, { ...object, name }),
  setSchema: (ddl, object, schema) => (schema === object.schema ? undefined : move(ddl, { ...object, schema })),
});

export const configurationKind: ReturnType<typeof searchKind> = searchKind("search-configuration", "pg_ts_config");
export const dictionaryKind: ReturnType<typeof searchKind> = searchKind("search-dictionary", "pg_ts_dict");

const unaccentKind = (
  catalog: string,
  noun: string,
  oid: Oid,
): ObjectKind<{ readonly oid: Oid; readonly extension: Extension }> => ({
  catalog,
  within: (extension) => (extension.kind === "extension" && extension.name === "unaccent" ? [{ oid, extension }] : []),
  describe: ({ extension }, context) => `text search ${noun} ${visibleName(context, extension)}`,
  dependencies: ({ extension }) => [{ oid: extension.oid, type: "extension" }],
});

export const unaccentKinds: readonly ObjectKind[] = [
  unaccentKind("pg_ts_dict", "dictionary", UNACCENT_DICTIONARY),
  unaccentKind("pg_ts_template", "template", UNACCENT_TEMPLATE),
];
