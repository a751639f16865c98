/**
 * Which stored SQL may name which objects. Text with bindings mentions the OIDs that it uses. For other text it is
 * decided from the words, without binding it.
 *
 * name-mentions/superset. If a name in the text, also inside a literal, can resolve to an object, then the text has the
 *     mention of that object: the last word of its schema, and the first word of its name. Other matches only cost
 *     time.
 *
 * `SELECT n FROM sales."Order lines"` with the search path `public` has the mentions `sales.order`, `public.select`,
 * `public.n` and so on.
 */
import { asciiLower } from "../values/ascii.ts";
import { usedOids } from "./bindings.ts";
import type { Catalog, CatalogIndex } from "./catalog.ts";
import { inOidOrder, referencingTables, referrersOf } from "./catalog-indexes.ts";
import { partsOf } from "./descriptor-parts.ts";
import { ancestorsOf } from "./partitions.ts";
import type { CatalogObject, Oid, StoredExpression } from "./relation.ts";

/** A word begins after its underscores, because `_mood` is the array type of `mood`. */
const WORD = /[a-z\d$\u0080-\uffff][\w$\u0080-\uffff]*/g;
/** Every text has this mention. It stands for the names that have no word, such as `"?"`. */
const ANY = "";

const wordsOf = (text: string): readonly string[] => asciiLower(text).match(WORD) ?? [];

export function mentionOf(schema: string, name: string): string {
  const [last, first] = [wordsOf(schema).at(-1), wordsOf(name)[0]];
  return last === undefined || first === undefined ? ANY : `${last}.${first}`;
}

/** Each word is also a mention on its own, that of a schema. */
export function mentionsIn({ sql, searchPath }: StoredExpression): ReadonlySet<string> {
  const mentions = new Set([ANY]);
  const schemas = searchPath.flatMap((name) => wordsOf(name).at(-1) ?? []);
  const text = asciiLower(sql);
  let [previous, end] = ["", 0];
  for (const { 0: word, index } of text.matchAll(WORD)) {
    mentions.add(word);
    for (const schema of schemas) mentions.add(`${schema}.${word}`);
    if (text.slice(end, index).includes(".")) mentions.add(`${previous}.${word}`);
    [previous, end] = [word, index + word.length];
  }
  return mentions;
}

export interface SchemaName {
  readonly schema: Oid;
  readonly name: string;
}

/** The names that an object has in schemas: its own, and those of its indexes and statistics objects. */
export function namesOf(object: CatalogObject): readonly SchemaName[] {
  if (object.kind === "schema") return [];
  if (object.kind !== "table") return [object];
  const { schema, indexes, extendedStatistics = [] } = object;
  return [object, ...indexes.map(({ name }) => ({ schema, name })), ...extendedStatistics];
}

const lastWord = (name: string): string => wordsOf(name).at(-1) ?? ANY;

const mentionOfOid = (oid: Oid): string => `#${oid}`;

function mentionsOf(catalog: Catalog, object: CatalogObject): readonly string[] {
  const names = namesOf(object).map(({ schema, name }) =>
    mentionOf(catalog.schemaOf(schema)?.name ?? "pg_catalog", name),
  );
  return [
    ...(object.kind === "schema" ? [lastWord(object.name)] : names),
    ...partsOf(object).defined.map(mentionOfOid),
  ];
}

const byMention: CatalogIndex = (object) =>
  partsOf(object).texts.flatMap((text) =>
    text.bindings === undefined ? [...mentionsIn(text)] : usedOids(text.bindings).map(mentionOfOid),
  );

const byWord: CatalogIndex = (object) =>
  object.kind === "schema"
    ? [lastWord(object.name)]
    : namesOf(object).map(({ schema, name }) => (wordsOf(name).length === 0 ? ANY : `${schema}.${wordsOf(name)[0]}`));

/** The objects that a text with this mention may name. */
export function mentionedBy(catalog: Catalog, mention: string): readonly CatalogObject[] {
  const [first = ANY, word] = mention.split(".");
  const found = catalog.find(byWord, first);
  if (word !== undefined) return found.flatMap(({ oid }) => catalog.find(byWord, `${oid}.${word}`));
  // Any text may name an object of a schema whose name has no word.
  return found.flatMap((it) => (first === ANY && it.kind === "schema" ? [it, ...referrersOf(catalog, it.oid)] : it));
}

/** The objects of `catalog` whose stored SQL may name one of `objects`, which belong to the version `of`. */
const mentioning = (
  catalog: Catalog,
  objects: readonly CatalogObject[],
  of: Catalog = catalog,
): readonly CatalogObject[] =>
  inOidOrder([...new Set(objects.flatMap((it) => mentionsOf(of, it)))].flatMap((it) => catalog.find(byMention, it)));

/** The OIDs through which another object can contain or return the values of this one, or call it. */
function embeddedOids(object: CatalogObject): readonly Oid[] {
  if (object.kind === "schema" || object.kind === "sequence") return [];
  if (object.kind === "table" || object.kind === "view") return [object.rowType, object.rowArrayType];
  return "arrayOid" in object ? [object.oid, object.arrayOid] : [object.oid];
}

/** These objects, and all that are made of them, such as a function that returns the rows of a table. */
export function containersOf(catalog: Catalog, objects: readonly CatalogObject[]): readonly CatalogObject[] {
  const found = new Set(objects.flatMap(({ oid }) => catalog.objectOf(oid) ?? []));
  // The loop also visits the objects that it adds.
  for (const object of found)
    for (const oid of embeddedOids(object)) for (const referrer of referrersOf(catalog, oid)) found.add(referrer);
  return inOidOrder(found);
}

/**
 * The objects that may depend on one of `objects`, and those themselves.
 * SQL can use a type or a column without naming it, but only through an object that it names or belongs to.
 */
export function possibleUsers(catalog: Catalog, objects: readonly CatalogObject[]): readonly CatalogObject[] {
  // The operators and casts of an extension have no words.
  if (objects.some(({ kind }) => kind === "extension")) return [...catalog.objects()];
  const containers = containersOf(catalog, objects);
  const ancestors = objects.flatMap((it) => (it.kind === "table" ? ancestorsOf(catalog, it) : []));
  return inOidOrder([
    ...containers,
    ...mentioning(catalog, [...objects, ...containers]),
    ...objects.flatMap((it) => partsOf(it).defined).flatMap((oid) => referrersOf(catalog, oid)),
    ...referencingTables(catalog, [...new Set(ancestors.map(({ oid }) => oid))]),
  ]);
}

/** The objects of `after` whose stored SQL may have another meaning than in `before`. */
export function affectedSince(before: Catalog, after: Catalog): readonly CatalogObject[] {
  const changes = after.changesSince(before);
  // Search paths have the name of a schema.
  if (changes.some(([old, now]) => old?.kind === "schema" && now !== undefined && old.name !== now.name))
    return [...after.objects()];
  const named = changes.filter(([old, now]) => (old ?? now)?.kind !== "schema");
  const [olds, news] = [named.flatMap(([old]) => old ?? []), named.flatMap(([, now]) => now ?? [])];
  return inOidOrder([...possibleUsers(after, news), ...mentioning(after, olds, before)]);
}
