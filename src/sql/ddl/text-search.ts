/**
 * CREATE and ALTER TEXT SEARCH CONFIGURATION and DICTIONARY.
 * Source  PostgreSQL 15, src/backend/commands/tsearchcmds.c, for the rules and messages.
 */
import type { AlterTSConfigurationStmt, AlterTSDictionaryStmt, DefineStmt, Node } from "@pgsql/types";
import { findExtension } from "../catalog/extensions.ts";
import type { Oid, SearchConfiguration, SearchDictionary, SearchObject } from "../catalog/relation.ts";
import { findSearchObject } from "../catalog/text-search.ts";
import { tokenTypeNames } from "../functions/text-search/tokens.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { booleanOption, optionText } from "../syntax/option-value.ts";
import { type DictionaryDefinition, hasStopWords, languages } from "../values/text-search/search-objects.ts";
import type { DdlContext } from "./ddl-context.ts";
import { allDependencies } from "./dependency-graph.ts";
import { alterableObject, nounOf, requireSearchObject } from "./text-search-kinds.ts";

function newObject(
  ddl: DdlContext,
  kind: SearchObject["kind"],
  names: readonly Node[] | undefined,
): Pick<SearchObject, "oid" | "schema" | "name" | "owner"> {
  const [name = "", given] = namesOf(names).toReversed();
  const schema = ddl.schemaFor(given);
  if (findSearchObject(ddl.change.catalog, kind, { name, schema: schema.name }, []) !== undefined)
    throw new SqlError("23505", `${nounOf(kind)} "${name}" already exists`);
  return { oid: ddl.change.newOid(), schema: schema.oid, name, owner: ddl.user };
}

function namesIn(value: Node | undefined): readonly string[] {
  const names = as(value, "TypeName")?.names ?? as(value, "List")?.items;
  return names === undefined ? [optionText(value) ?? ""] : namesOf(names);
}

export function createConfiguration(ddl: DdlContext, { defnames, definition }: DefineStmt): string {
  const object = newObject(ddl, "search-configuration", defnames);
  const options = new Map(nodesOf(definition, "DefElem").map(({ defname = "", arg }) => [defname, namesIn(arg)]));
  const unknown = [...options.keys()].find((name) => name !== "parser" && name !== "copy");
  if (unknown !== undefined)
    throw new SqlError("42601", `text search configuration parameter "${unknown}" not recognized`);
  if (options.size > 1) throw new SqlError("42601", "cannot specify both PARSER and COPY options");
  const [parser, copied] = [options.get("parser")?.join("."), options.get("copy")];
  if (copied === undefined && parser !== "default" && parser !== "pg_catalog.default")
    throw new SqlError("42704", `text search parser "${parser ?? ""}" does not exist`);
  const mappings = copied === undefined ? {} : requireSearchObject(ddl, "search-configuration", copied).mappings;
  ddl.change.put({ ...object, kind: "search-configuration", mappings });
  return "CREATE TEXT SEARCH CONFIGURATION";
}

type Options = SearchDictionary["options"];

/** An option without a value is removed. */
function withOptions(before: Options, nodes: readonly Node[] | undefined): Options {
  const given = nodesOf(nodes, "DefElem").map(({ defname = "", arg }) => [defname, optionText(arg)] as const);
  const kept = Object.entries(before).filter(([name]) => !given.some(([other]) => other === name));
  return Object.fromEntries([
    ...kept,
    ...given.flatMap(([name, value]) => (value === undefined ? [] : [[name, value] as const])),
  ]);
}

const TEMPLATES = {
  simple: { noun: "simple dictionary", options: ["stopwords", "accept"] },
  snowball: { noun: "Snowball", options: ["stopwords", "language"] },
  unaccent: { noun: "Unaccent", options: ["rules"] },
};

function definitionOf(template: DictionaryDefinition["template"], options: Options): DictionaryDefinition {
  const { noun, options: known } = TEMPLATES[template];
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new SqlError("22023", `unrecognized ${noun} parameter: "${unknown}"`);
  const { stopwords: stopWords, language, accept, rules } = options;
  if (stopWords !== undefined && !hasStopWords(stopWords)) throw notSupported(`the stop word file "${stopWords}"`);
  if (template === "snowball" && language === undefined) throw new SqlError("22023", "missing Language parameter");
  if (language !== undefined && !languages.includes(language.toLowerCase()) && language.toLowerCase() !== "porter")
    throw new SqlError("42704", `no Snowball stemmer available for language "${language}" and encoding "UTF8"`);
  if (template === "unaccent" && rules === undefined) throw new SqlError("22023", "missing Rules parameter");
  if (rules !== undefined && rules !== "unaccent") throw notSupported(`the unaccent rules file "${rules}"`);
  const accepts = accept === undefined || booleanOption("accept", { String: { sval: accept } });
  return { template, stopWords, language: language?.toLowerCase(), accepts };
}

function templateOf(ddl: DdlContext, names: readonly string[] | undefined): DictionaryDefinition["template"] {
  const name = names?.at(-1);
  if (name === undefined) throw new SqlError("42P17", "text search template is required");
  if (name === "simple" || name === "snowball") return name;
  if (name === "unaccent" && findExtension(ddl.change.catalog, name) !== undefined) return name;
  if (["ispell", "synonym", "thesaurus"].includes(name)) throw notSupported(`the text search template ${name}`);
  throw new SqlError("42704", `text search template "${names?.join(".")}" does not exist`);
}

export function createDictionary(ddl: DdlContext, { defnames, definition: nodes = [] }: DefineStmt): string {
  const object = newObject(ddl, "search-dictionary", defnames);
  const isTemplate = (node: Node): boolean => as(node, "DefElem")?.defname === "template";
  const given = as(nodes.findLast(isTemplate), "DefElem");
  const options = withOptions(
    {},
    nodes.filter((node) => !isTemplate(node)),
  );
  const definition = definitionOf(templateOf(ddl, given && namesIn(given.arg)), options);
  ddl.change.put({ ...object, kind: "search-dictionary", definition, options });
  return "CREATE TEXT SEARCH DICTIONARY";
}

/** The entries of an index would no longer be those of its rows. */
function checkUnindexed(ddl: DdlContext, object: SearchObject): void {
  const dependencies = allDependencies(ddl.plan);
  const users = new Set<Oid>([object.oid]);
  for (const oid of users)
    for (const { object: dependent, referenced } of dependencies)
      if (referenced.oid === oid && dependent.column === undefined) users.add(dependent.oid);
  const index = ddl.change.catalog
    .tables()
    .flatMap(({ indexes }) => indexes)
    .find(({ oid }) => users.has(oid));
  if (index === undefined) return;
  throw new SqlError(
    "0A000",
    `cannot alter ${nounOf(object.kind)} "${object.name}" because index "${index.name}" uses it`,
    {
      hint: "Drop the index first, and create it again afterwards.",
    },
  );
}

export function alterDictionary(ddl: DdlContext, { dictname, options: nodes }: AlterTSDictionaryStmt): string {
  const dictionary = alterableObject(ddl, requireSearchObject(ddl, "search-dictionary", namesOf(dictname)));
  const options = withOptions(dictionary.options, nodes);
  checkUnindexed(ddl, dictionary);
  ddl.change.put({ ...dictionary, options, definition: definitionOf(dictionary.definition.template, options) });
  return "ALTER TEXT SEARCH DICTIONARY";
}

function changedMappings(
  ddl: DdlContext,
  before: SearchConfiguration["mappings"],
  statement: AlterTSConfigurationStmt,
): SearchConfiguration["mappings"] {
  const types = new Set(namesOf(statement.tokentype));
  const unknown = [...types].find((type) => !tokenTypeNames.some((name) => name === type));
  if (unknown !== undefined) throw new SqlError("22023", `token type "${unknown}" does not exist`);
  const dictionaries = (statement.dicts ?? []).map(
    (name) => requireSearchObject(ddl, "search-dictionary", namesIn(name)).oid,
  );
  const mappings = new Map(Object.entries(before));
  for (const type of types.size === 0 ? mappings.keys() : types) {
    const old = mappings.get(type);
    const [from, to = 0] = dictionaries;
    if (statement.replace === true) {
      if (old !== undefined)
        mappings.set(
          type,
          old.map((oid) => (oid === from ? to : oid)),
        );
    } else if (from === undefined) {
      if (!mappings.delete(type))
        ddl.skip(
          statement.missing_ok,
          new SqlError("42704", `mapping for token type "${type}" does not exist`),
          "00000",
        );
    } else if (old === undefined || statement.override === true) mappings.set(type, dictionaries);
    else throw new SqlError("23505", `mapping for token type "${type}" already exists`);
  }
  return Object.fromEntries(mappings);
}

export function alterConfiguration(ddl: DdlContext, statement: AlterTSConfigurationStmt): string {
  const configuration = alterableObject(
    ddl,
    requireSearchObject(ddl, "search-configuration", namesOf(statement.cfgname)),
  );
  const mappings = changedMappings(ddl, configuration.mappings, statement);
  checkUnindexed(ddl, configuration);
  ddl.change.put({ ...configuration, mappings });
  return "ALTER TEXT SEARCH CONFIGURATION";
}
