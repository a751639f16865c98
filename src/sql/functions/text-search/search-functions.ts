/** The text search functions that parse text. */
import { SqlError } from "../../sql-error.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import { type Jsonb, SqlArray, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import { parseQuery, parseWebQuery } from "../../values/text-search/query-parser.ts";
import { TsQuery } from "../../values/text-search/query-tree.ts";
import { DEFAULT_PARSER } from "../../values/text-search/search-objects.ts";
import { sizeOf } from "../../values/value-size.ts";
import { type FunctionDefinition, fn, setOf, stable } from "../define-function.ts";
import { Configuration, currentConfiguration, dictionaryOf } from "./configurations.ts";
import { normalizer, vectorOfTexts } from "./documents.ts";
import { headlineOf } from "./headline.ts";
import { headlineOptions } from "./headline-options.ts";
import { kindsOf, mapStrings, textsOf } from "./json-texts.ts";
import { isMatch } from "./matching.ts";
import { type Token, tokensOf, tokenTypeNames, tokenTypes } from "./tokens.ts";
import { valueFunctions, withFunction, withWork } from "./value-functions.ts";

type Configured = { evaluate(configuration: Configuration, ...args: readonly SqlValue[]): SqlValue }["evaluate"];

const current = (environment: SqlEnvironment): Configuration =>
  new Configuration(environment, currentConfiguration(environment));

/** Parsing and stemming cost more for each byte than `metered-calls.ts` assumes. */
const PARSE_WORK = 1_000;

/** The immutable function whose first argument is a configuration, and the stable one that uses the default. */
function configured(signature: string, evaluate: Configured): readonly FunctionDefinition[] {
  const run = (environment: SqlEnvironment, oid: number, ...args: readonly SqlValue[]): SqlValue => {
    const size = sizeOf(args[0]);
    // A headline evaluates its query for each pair of matches, and a word can match every operand.
    const nodes = args[1] instanceof TsQuery ? (args[1].root?.count ?? 1) : 0;
    const work = size * (PARSE_WORK + size * Math.ceil(nodes ** 3 / 32));
    return withWork(environment, work, () => evaluate(new Configuration(environment, oid), ...args));
  };
  return [
    fn(signature.replace("(", "(regconfig, "), run),
    fn(signature, (environment, ...args) => run(environment, currentConfiguration(environment), ...args), stable),
  ];
}

const plainQuery = (configuration: Configuration, text: string, connective: "and" | "phrase" = "and"): TsQuery =>
  new TsQuery(normalizer(configuration, connective)(text, false, 0).node);

const jsonFunctions = (type: string): readonly FunctionDefinition[] => [
  ...configured(`to_tsvector(${type}) tsvector`, (configuration, json: string | Jsonb) =>
    vectorOfTexts(configuration, textsOf(json, ["string"]), 1),
  ),
  ...configured(`${type}_to_tsvector(${type}, jsonb) tsvector`, (configuration, json: string | Jsonb, filter: Jsonb) =>
    vectorOfTexts(configuration, textsOf(json, kindsOf(filter)), 1),
  ),
  ...["", ", text"].flatMap((last) =>
    configured(
      `ts_headline(${type}, tsquery${last}) ${type}`,
      (configuration, json: string | Jsonb, query: TsQuery, text: SqlValue = "") => {
        const options = headlineOptions(text as string);
        return mapStrings(json, (value) => headlineOf(configuration, value, query, options));
      },
    ),
  ),
];

function checkParser(parser: number | string): void {
  if (parser === DEFAULT_PARSER || /^(pg_catalog\.)?("default"|default)$/i.test(String(parser))) return;
  throw new SqlError("42704", `text search parser "${parser}" does not exist`);
}

const lexemeArray = (lexeme: string | null | undefined): SqlValue =>
  lexeme === undefined ? null : new SqlArray(lexeme === null ? [] : [lexeme]);

const DEBUG_COLUMNS =
  "alias text, description text, token text, dictionaries regdictionary[], dictionary regdictionary, lexemes text[]";
const DEBUG_NAMES = ["alias", "description", "token", "dictionaries", "dictionary", "lexemes"];

function debugRow(configuration: Configuration, token: Token): SqlRecord {
  const dictionaries = configuration.dictionariesOf(token);
  const used = dictionaries.find(({ lexize }) => lexize(token.text) !== undefined);
  const oids = new SqlArray(dictionaries.map(({ oid }) => oid));
  const fields = [
    token.type,
    tokenTypes[token.type],
    token.text,
    oids,
    used?.oid ?? null,
    lexemeArray(used?.lexize(token.text)),
  ];
  return new SqlRecord(fields, [25, 25, 25, 3770, 3769, 1009], DEBUG_NAMES);
}

const inspection = (): readonly FunctionDefinition[] => [
  ...["parser_oid oid", "parser_name text"].flatMap((parser) => {
    const options = parser.endsWith("text") ? stable : {};
    return [
      setOf(
        `ts_token_type(${parser}) tokid int4, alias text, description text`,
        () => (_, given: number | string) => {
          checkParser(given);
          return tokenTypeNames.map(
            (name, i) =>
              new SqlRecord([i + 1, name, tokenTypes[name]], [23, 25, 25], ["tokid", "alias", "description"]),
          );
        },
        options,
      ),
      setOf(
        `ts_parse(${parser}, txt text) tokid int4, token text`,
        () => (_, given: number | string, document: string) => {
          checkParser(given);
          return tokensOf(document).map(
            ({ type, text }) => new SqlRecord([tokenTypeNames.indexOf(type) + 1, text], [23, 25], ["tokid", "token"]),
          );
        },
        options,
      ),
    ];
  }),
  fn("ts_lexize(regdictionary, text) text[]", (environment, oid: number, token: string) =>
    lexemeArray(dictionaryOf(environment, oid).lexize(token)),
  ),
  setOf(
    `ts_debug(config regconfig, document text) ${DEBUG_COLUMNS}`,
    () => (environment, oid: number, text: string) => {
      const configuration = new Configuration(environment, oid);
      return tokensOf(text).map((token) => debugRow(configuration, token));
    },
    stable,
  ),
  setOf(
    `ts_debug(document text) ${DEBUG_COLUMNS}`,
    () => (environment, text: string) => {
      const configuration = current(environment);
      return tokensOf(text).map((token) => debugRow(configuration, token));
    },
    stable,
  ),
  fn("get_current_ts_config() regconfig", currentConfiguration, stable),
];

function matchesText(environment: SqlEnvironment, text: string, query: string | TsQuery): boolean {
  const configuration = current(environment);
  return isMatch(
    vectorOfTexts(configuration, [text]),
    typeof query === "string" ? plainQuery(configuration, query) : query,
  );
}

export const textSearchFunctions = (): readonly FunctionDefinition[] => [
  ...valueFunctions(),
  ...configured("to_tsvector(text) tsvector", (configuration, text: string) => vectorOfTexts(configuration, [text])),
  ...configured("to_tsquery(text) tsquery", (configuration, text: string) =>
    parseQuery(text, normalizer(configuration, "phrase")),
  ),
  ...configured("plainto_tsquery(text) tsquery", (configuration, text: string) => plainQuery(configuration, text)),
  ...configured("phraseto_tsquery(text) tsquery", (configuration, text: string) =>
    plainQuery(configuration, text, "phrase"),
  ),
  ...configured("websearch_to_tsquery(text) tsquery", (configuration, text: string) =>
    parseWebQuery(text, normalizer(configuration, "phrase")),
  ),
  ...["", ", text"].flatMap((last) =>
    configured(
      `ts_headline(text, tsquery${last}) text`,
      (configuration, text: string, query: TsQuery, options: SqlValue = "") =>
        headlineOf(configuration, text, query, headlineOptions(options as string)),
    ),
  ),
  ...withFunction("ts_match_tt", "text @@ text bool", matchesText, stable),
  ...withFunction("ts_match_tq", "text @@ tsquery bool", matchesText, stable),
  ...["json", "jsonb"].flatMap(jsonFunctions),
  ...inspection(),
];
