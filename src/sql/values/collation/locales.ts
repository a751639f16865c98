/**
 * Finds the order of a locale of ICU or of the C library.
 *
 * collation/frozen-tables. An order depends only on its name and on `recorded-tables.ts`, and never on the ICU of
 *     Node.js or on the host's locales. So it is the same on every node and after every upgrade, and keys can store it.
 *
 * The name of an order is its provider, the first locale of its table and its options: `icu sv kn-true`.
 */
import { assert } from "../../../base/assert.ts";
import { BoundedMap } from "../../../base/bounded-map.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { TextOrder } from "./locale-order.ts";
import { loadTables } from "./load-tables.ts";
import type { RecordedTable } from "./recorded-tables.ts";
import { WeightTable } from "./weight-table.ts";

export interface Locale {
  readonly provider: "icu" | "libc";
  readonly locale: string;
  /** Strings that the locale does not distinguish are equal. */
  readonly isNondeterministic?: boolean | undefined;
}

/** The keywords of ICU's older syntax, `de@colStrength=primary`, and their values. */
const LEGACY: ReadonlyMap<string, string> = new Map(
  Object.entries({
    ...{
      collation: "co",
      colnumeric: "kn",
      colcasefirst: "kf",
      colstrength: "ks",
      colalternate: "ka",
      colcaselevel: "kc",
    },
    ...{ phonebook: "phonebk", traditional: "trad", dictionary: "dict", yes: "true", no: "false", off: "false" },
    ...{ primary: "level1", secondary: "level2", tertiary: "level3", "non-ignorable": "noignore" },
  }),
);

function parseLocale(locale: string): { readonly tag: string; readonly keywords: ReadonlyMap<string, string> } {
  const [modern = "", legacy = ""] = locale.toLowerCase().split("@");
  const [tag = "", extension = ""] = modern
    .replace(/\..*|-x-icu$/, "")
    .replaceAll("_", "-")
    .split("-u-");
  const pairs = [
    ...extension.split(/-(?=\w\w(?:-|$))/).map((pair) => [pair.slice(0, 2), pair.slice(3)]),
    ...legacy.split(";").map((pair) => pair.split("=").map((word) => LEGACY.get(word) ?? word)),
  ];
  const given = pairs.filter(([key]) => key !== "");
  return { tag, keywords: new Map(given.map(([key = "", value = ""]) => [key, value === "" ? "true" : value])) };
}

const KEYWORDS = /^(co=[a-z\d]{3,8}|k[nc]=(true|false)|kf=(upper|lower|false)|ks=level[123]|ka=(shifted|noignore))$/;

const LOCALE_LENGTH_MAX = 255;
const byLocale = new Map<string, ReadonlyMap<string, RecordedTable>>();

const localesOf = ([locales]: RecordedTable): readonly string[] => locales.replaceAll("\n", "").split(" ");

export const tablesOf = (provider: Locale["provider"]): ReadonlyMap<string, RecordedTable> =>
  byLocale.getOrInsertComputed(
    provider,
    () => new Map(loadTables()[provider].flatMap((table) => localesOf(table).map((locale) => [locale, table]))),
  );

function nameOf(provider: Locale["provider"], table: RecordedTable, given: ReadonlyMap<string, string>): string {
  const own = Array.from(table[1].matchAll(/(k\w)-(\w+)/g), ([, key = "", value = ""]) => [key, value] as const);
  const options = [...new Map([...own, ...given])].map((pair) => pair.join("-"));
  const changed = options.filter((it) => !/^co-|-(false|noignore|level3)$/.test(it));
  return [provider, localesOf(table)[0], ...changed.sort()].join(" ");
}

function icuName(locale: string): string {
  const { tag, keywords } = parseLocale(locale);
  for (const [key, value] of keywords)
    if (!KEYWORDS.test(`${key}=${value}`)) throw notSupported(`the collation option ${key}-${value}`);
  if (keywords.get("kc") === "true" && keywords.get("ks") !== "level1")
    throw notSupported("the collation option kc without ks-level1");
  // As in ICU, an unknown variant or region has the order of its language, and an unknown language that of the root.
  const parts = tag.split("-");
  const tags = [...parts.map((_, i) => parts.slice(0, parts.length - i).join("-")), "und"];
  const names = [...tags.map((it) => `${it}@${keywords.get("co")}`), ...tags];
  const [table] = names.flatMap((name) => [tablesOf("icu").get(name)].filter((it) => it !== undefined));
  return nameOf("icu", table as RecordedTable, keywords); // the root exists
}

/** The locales of the C library that order strings by code points. */
export const isPlainLocale = (locale: string): boolean => /^(c|posix|c\.utf-?8)$/i.test(locale);

function libcName(locale: string): string | undefined {
  if (isPlainLocale(locale)) return undefined;
  const table = tablesOf("libc").get(locale.replace(/\.utf-?8$/i, ""));
  if (table !== undefined) return nameOf("libc", table, new Map());
  throw notSupported(`the locale "${locale}" of the C library`, {
    hint: "Use a UTF-8 locale that pg_collation lists, or an ICU locale.",
  });
}

/** Undefined: by code points. Fails with 0A000 for an unknown option, or an unknown locale of the C library. */
export function orderNameOf({ provider, locale, isNondeterministic }: Locale): string | undefined {
  if (locale.length > LOCALE_LENGTH_MAX)
    throw new SqlError("22023", `a locale has at most ${LOCALE_LENGTH_MAX} characters`);
  if (provider === "libc") return libcName(locale);
  return icuName(locale) + (isNondeterministic === true ? " nondeterministic" : "");
}

export const isNondeterministicOrder = (name: string | undefined): boolean =>
  name?.endsWith(" nondeterministic") === true;

/** A table takes about 2 MB and 30 ms to decode. */
const weightTables = new Map<RecordedTable, WeightTable>();
const ORDERS_MAX = 100;
const orders = new BoundedMap<TextOrder>(ORDERS_MAX);

/** collation/frozen-tables */
export function orderNamed(name: string | undefined): TextOrder | undefined {
  return name === undefined ? undefined : (orders.get(name) ?? orders.put(name, newOrder(name)));
}

function newOrder(name: string): TextOrder {
  const [first, locale = "", ...options] = name.split(" ");
  const provider = first === "icu" ? first : "libc";
  const [root, table] = [loadTables()[provider][0], tablesOf(provider).get(locale)];
  assert(root !== undefined && table !== undefined, "collation/frozen-tables", { name });
  const has = (option: string): boolean => options.includes(option);
  const decode = (): WeightTable => new WeightTable([...new Set([root, table])].map(([, , weights]) => weights));
  return new TextOrder(name, weightTables.getOrInsertComputed(table, decode), {
    strength: provider === "libc" ? 4 : has("ks-level1") ? 1 : has("ks-level2") ? 2 : 3,
    hasCaseLevel: has("kc-true"),
    caseFirst: has("kf-upper") ? "upper" : has("kf-lower") ? "lower" : undefined,
    isBackward: has("kb-true"),
    ignoresPunctuation: has("ka-shifted"),
    isNumeric: has("kn-true"),
    isDeterministic: !isNondeterministicOrder(name),
  });
}
