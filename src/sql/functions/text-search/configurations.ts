/**
 * Text search dictionaries and configurations: the built-in ones, with PostgreSQL's OIDs, and how any of them is
 * applied.
 * Source  PostgreSQL's documentation, "Dictionaries".
 */
import type { Language } from "../../../ports/kernels.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { oidOfName } from "../../values/name-types.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import { byteLength, LEXEME_BYTES_END } from "../../values/text-search/lexeme-text.ts";
import {
  builtinConfiguration,
  builtinDictionary,
  configurationOid,
  type DictionaryDefinition,
  type Mappings,
} from "../../values/text-search/search-objects.ts";
import { lowerCase } from "../letter-case.ts";
import { withoutAccents } from "./accents.ts";
import type { Token } from "./tokens.ts";

export interface Dictionary {
  readonly oid: number;
  /** Its result replaces the token for the next dictionary. */
  readonly isFilter: boolean;
  /** The lexeme of a token. null: a stop word. undefined: the dictionary does not recognize it. */
  readonly lexize: (token: string) => string | null | undefined;
}

/** A longer word is not stemmed. */
const STEMMED_BYTES_MAX = 1_000;

function languageOf({ kernels }: SqlEnvironment, name: string): Language {
  const found = kernels.language?.(name);
  if (found === undefined) throw notSupported(`text search in ${name}`);
  return found;
}

function lexizerOf(environment: SqlEnvironment, definition: DictionaryDefinition): Dictionary["lexize"] {
  const { template, language, stopWords, accepts } = definition;
  const stops = stopWords === undefined ? undefined : languageOf(environment, stopWords).stopWords;
  const stem = template === "snowball" ? languageOf(environment, language ?? "").stem : undefined;
  return (token) => {
    const word = token.length < 64 && !/[İΣ]/.test(token) ? token.toLowerCase() : lowerCase(token);
    if (word === "" || stops?.has(word) === true) return null;
    if (stem === undefined) return accepts === false ? undefined : word;
    if (3 * token.length > STEMMED_BYTES_MAX && byteLength(token) > STEMMED_BYTES_MAX) return word;
    const stemmed = stem(word);
    return stemmed === "" ? word : stemmed;
  };
}

function unaccented(token: string): string | undefined {
  const plain = withoutAccents(token);
  return plain === token ? undefined : plain;
}

export function dictionaryOf(environment: SqlEnvironment, oid: number): Dictionary {
  const definition = builtinDictionary(oid) ?? environment.names.searchObjectOf?.(oid)?.definition;
  if (definition === undefined) throw new SqlError("42704", `text search dictionary with OID ${oid} does not exist`);
  if (definition.template === "unaccent") return { oid, isFilter: true, lexize: unaccented };
  return { oid, isFilter: false, lexize: lexizerOf(environment, definition) };
}

/** For one call of a function. */
export class Configuration {
  readonly #environment: SqlEnvironment;
  readonly #mappings: Mappings;
  readonly #dictionaries = new Map<string, readonly Dictionary[]>();

  constructor(environment: SqlEnvironment, oid: number) {
    const mappings = builtinConfiguration(oid) ?? environment.names.searchObjectOf?.(oid)?.mappings;
    if (mappings === undefined) throw new SqlError("42704", `text search configuration with OID ${oid} does not exist`);
    this.#environment = environment;
    this.#mappings = mappings;
  }

  dictionariesOf({ type }: Token): readonly Dictionary[] {
    return this.#dictionaries.getOrInsertComputed(type, () =>
      (this.#mappings[type] ?? []).map((oid) => dictionaryOf(this.#environment, oid)),
    );
  }

  /** null: a stop word, which has a position. undefined: the token has none. */
  lexemeOf(token: Token): string | null | undefined {
    let { text } = token;
    if (isTooLong(token)) return undefined;
    for (const { isFilter, lexize } of this.dictionariesOf(token)) {
      const found = lexize(text);
      if (isFilter) text = found ?? text;
      else if (found !== undefined) return found !== null && isTooLong({ text: found }) ? null : found;
    }
    return undefined;
  }
}

/** Such tokens are ignored. */
export const isTooLong = ({ text }: Pick<Token, "text">): boolean =>
  3 * text.length >= LEXEME_BYTES_END && byteLength(text) >= LEXEME_BYTES_END;

/** The OID of `default_text_search_config`. */
export function currentConfiguration(environment: SqlEnvironment): number {
  const name = environment.settings.textSearchConfig;
  return configurationOid(name) ?? oidOfName("regconfig", name, environment);
}
