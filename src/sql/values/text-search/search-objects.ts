/** The built-in text search configurations and dictionaries, with the OIDs that they have in PostgreSQL 15. */

export interface DictionaryDefinition {
  readonly template: "simple" | "snowball" | "unaccent";
  /** The Snowball algorithm. */
  readonly language?: string | undefined;
  /** The language of the stop word list. */
  readonly stopWords?: string | undefined;
  /** False: a simple dictionary passes on the words that are no stop words. */
  readonly accepts?: boolean | undefined;
}

/** The OIDs of the dictionaries for each token type that has some. */
export type Mappings = Readonly<Record<string, readonly number[]>>;

const SIMPLE_CONFIGURATION = 3748;
const SIMPLE_DICTIONARY = 3765;
export const DEFAULT_PARSER = 3722;
/** Each language has its dictionary, and then its configuration. */
const FIRST_LANGUAGE = 13_151;

export const languages: readonly string[] = (
  "arabic armenian basque catalan danish dutch english finnish french german greek hindi hungarian indonesian irish " +
  "italian lithuanian nepali norwegian portuguese romanian russian serbian spanish swedish tamil turkish yiddish"
).split(" ");

export const hasStopWords = (language: string): boolean =>
  /^(danish|dutch|english|finnish|french|german|hungarian|italian|nepali|norwegian|portuguese|russian|spanish|swedish|turkish)$/.test(
    language,
  );

const stemmerOid = (language: string): number => FIRST_LANGUAGE + 2 * languages.indexOf(language);

export const builtinConfigurations = (): readonly { readonly oid: number; readonly name: string }[] => [
  { oid: SIMPLE_CONFIGURATION, name: "simple" },
  ...languages.map((name) => ({ oid: stemmerOid(name) + 1, name })),
];

export const builtinDictionaries = (): readonly { readonly oid: number; readonly name: string }[] => [
  { oid: SIMPLE_DICTIONARY, name: "simple" },
  ...languages.map((name) => ({ oid: stemmerOid(name), name: `${name}_stem` })),
];

/** `name`: as `pg_catalog.english`. */
export function configurationOid(name: string): number | undefined {
  const own = name.startsWith("pg_catalog.") ? name.slice("pg_catalog.".length) : "";
  return own === "simple" ? SIMPLE_CONFIGURATION : languages.includes(own) ? stemmerOid(own) + 1 : undefined;
}

/** Qualifies the name of a built-in configuration. Any other has to be qualified, and is looked up when it is used. */
export function configurationSetting(value: string): string | undefined {
  const name = `pg_catalog.${value
    .toLowerCase()
    .replaceAll('"', "")
    .replace(/^pg_catalog\./, "")}`;
  if (configurationOid(name) !== undefined) return name;
  return /^(?!pg_catalog\.)[^.]+\.[^.]+$/.test(value) ? value : undefined;
}

export function builtinDictionary(oid: number): DictionaryDefinition | undefined {
  if (oid === SIMPLE_DICTIONARY) return { template: "simple" };
  const language = languages[(oid - FIRST_LANGUAGE) / 2];
  if (language === undefined) return undefined;
  return { template: "snowball", language, stopWords: hasStopWords(language) ? language : undefined };
}

const configurations = new Map<number, Mappings>();

export function builtinConfiguration(oid: number): Mappings | undefined {
  const known = configurations.get(oid);
  if (known !== undefined) return known;
  const language = languages[(oid - FIRST_LANGUAGE - 1) / 2];
  if (language === undefined && oid !== SIMPLE_CONFIGURATION) return undefined;
  const letters = language === undefined ? SIMPLE_DICTIONARY : stemmerOid(language);
  const ascii = language === "russian" || language === "hindi" ? stemmerOid("english") : letters;
  const each = (types: string, dictionary: number) => types.split(" ").map((type) => [type, [dictionary]] as const);
  const mappings = Object.fromEntries([
    ...each("asciiword hword_asciipart asciihword", ascii),
    ...each("word hword_part hword", letters),
    ...each(
      "numword email url host sfloat version hword_numpart numhword url_path file float int uint",
      SIMPLE_DICTIONARY,
    ),
  ]);
  configurations.set(oid, mappings);
  return mappings;
}
