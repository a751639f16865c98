/** The text search configurations and dictionaries of a database: built-in, from unaccent, and user-defined. */
import { availableExtension } from "../extensions/available.ts";
import {
  builtinConfiguration,
  builtinConfigurations,
  builtinDictionaries,
  builtinDictionary,
} from "../values/text-search/search-objects.ts";
import type { Catalog } from "./catalog.ts";
import { inOidOrder, objectsOfKind } from "./catalog-indexes.ts";
import { findExtension, SYSTEM_SCHEMA } from "./extensions.ts";
import type { Oid, SearchDictionary, SearchObject } from "./relation.ts";

/** Within the OIDs of the extension (extension/fixed-oids), after those of its functions. */
export const UNACCENT_DICTIONARY: Oid = (availableExtension("unaccent")?.firstOid ?? 0) + 100;
export const UNACCENT_TEMPLATE: Oid = UNACCENT_DICTIONARY + 1;

function unaccentDictionary(catalog: Catalog): SearchDictionary | undefined {
  const extension = findExtension(catalog, "unaccent");
  return (
    extension && {
      kind: "search-dictionary",
      oid: UNACCENT_DICTIONARY,
      name: "unaccent",
      schema: extension.schema,
      owner: extension.owner,
      definition: { template: "unaccent" },
      options: { rules: "unaccent" },
    }
  );
}

let builtins: readonly SearchObject[] | undefined;

export function builtinSearchObjects(): readonly SearchObject[] {
  const place = { schema: SYSTEM_SCHEMA, owner: "" };
  return (builtins ??= [
    ...builtinConfigurations().map(
      (it): SearchObject => ({
        ...it,
        ...place,
        kind: "search-configuration",
        mappings: builtinConfiguration(it.oid) ?? {},
        comment: it.name === "simple" ? "simple configuration" : `configuration for ${it.name} language`,
      }),
    ),
    ...builtinDictionaries().map((it): SearchObject => {
      const definition = builtinDictionary(it.oid) ?? { template: "simple" };
      const { language, stopWords } = definition;
      const options = {
        ...(language === undefined ? {} : { language }),
        ...(stopWords === undefined ? {} : { stopwords: stopWords }),
      };
      const comment =
        language === undefined
          ? "simple dictionary: just lower case and check for stopword"
          : `snowball stemmer for ${language} language`;
      return { ...it, ...place, kind: "search-dictionary", definition, options, comment };
    }),
  ]);
}

export const isSearchObject = (object: { readonly kind: string } | undefined): object is SearchObject =>
  object?.kind === "search-configuration" || object?.kind === "search-dictionary";

const cache = new WeakMap<Catalog, readonly SearchObject[]>();

/** Those that are not built in. */
export function ownSearchObjects(catalog: Catalog): readonly SearchObject[] {
  let found = cache.get(catalog);
  if (found === undefined) {
    const stored = [...objectsOfKind(catalog, "search-configuration"), ...objectsOfKind(catalog, "search-dictionary")];
    cache.set(
      catalog,
      (found = [unaccentDictionary(catalog), ...inOidOrder(stored)].filter((it) => isSearchObject(it))),
    );
  }
  return found;
}

export const searchObjectOf = (catalog: Catalog, oid: Oid): SearchObject | undefined =>
  ownSearchObjects(catalog).find((it) => it.oid === oid) ?? builtinSearchObjects().find((it) => it.oid === oid);

/** Without a schema, pg_catalog comes first unless the path has it elsewhere. */
export function findSearchObject(
  catalog: Catalog,
  kind: SearchObject["kind"],
  { name, schema }: { readonly name: string; readonly schema: string | undefined },
  path: readonly string[],
): SearchObject | undefined {
  const named = [...ownSearchObjects(catalog), ...builtinSearchObjects()].filter(
    (it) => it.kind === kind && it.name === name,
  );
  const schemas = schema !== undefined ? [schema] : path.includes("pg_catalog") ? path : ["pg_catalog", ...path];
  const oids = schemas.map((each) => (each === "pg_catalog" ? SYSTEM_SCHEMA : catalog.schema(each)?.oid));
  return oids.flatMap((oid) => named.filter((it) => it.schema === oid))[0];
}
