/**
 * Collations. An expression with a collation has a variant of its type, whose `compare` follows that collation
 * (design/sql.md#types).
 * Source  PostgreSQL 15, section 24.2 of its documentation; Unicode Technical Standard 35, part 5, for the options.
 *
 * collation/deterministic. Strings are equal only if their bytes are; ICU decides only the order of unequal strings. So
 *     hashing, unique indexes and lookups by equality are the same under every collation.
 * collation/keys-are-bytewise. No stored key depends on ICU, whose rules change with the version of Node.js. So an
 *     index provides neither the order nor a range of an ICU collation.
 */
import { BoundedMap } from "../../base/bounded-map.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { compareArrays } from "./array-type.ts";
import { withoutPadding } from "./comparison.ts";
import type { Collation, CollationUse, SqlType } from "./sql-type.ts";
import type { SqlArray } from "./sql-value.ts";
import { compareText } from "./text-order.ts";

/* oxlint-disable no-restricted-globals, no-restricted-properties -- collation/keys-are-bytewise: nothing that is stored depends on the host's ICU */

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

/** As in ICU, an unknown language has the root order. That of English is the same; `und` would select the host's. */
function languageOf(tag: string): string {
  try {
    return Intl.Collator.supportedLocalesOf(tag)[0] ?? "en";
  } catch {
    return "en";
  }
}

function collatorOf(locale: string): Intl.Collator {
  const { tag, keywords } = parseLocale(locale);
  for (const [key, value] of keywords)
    if (!KEYWORDS.test(`${key}=${value}`)) throw notSupported(`the collation option ${key}-${value}`);
  const [strength, hasCaseLevel] = [keywords.get("ks"), keywords.get("kc") === "true"];
  if (hasCaseLevel && strength !== "level1") throw notSupported("the collation option kc without ks-level1");
  const extension = [...keywords].flatMap(([key, value]) => (/^(co|kn|kf)$/.test(key) ? `-${key}-${value}` : []));
  const sensitivity =
    strength === "level1" ? (hasCaseLevel ? "case" : "base") : strength === "level2" ? "accent" : "variant";
  return new Intl.Collator(languageOf(tag) + (extension.length === 0 ? "" : `-u${extension.join("")}`), {
    sensitivity,
    ...(keywords.has("ka") ? { ignorePunctuation: keywords.get("ka") === "shifted" } : {}),
  });
}

// A call of ICU cannot be interrupted. Its time is quadratic in the variants of a locale, and in the combining marks
// in a row, of which Unicode's stream-safe format allows 30.
const LOCALE_LENGTH_MAX = 255;
const COMPARED_LENGTH_MAX = 100_000;
const EXCESS_MARKS = /(?<!\p{M})(\p{M}{30})\p{M}+/gu;
/** Matches at a multiple of `PROBE_STRIDE` within every run of more than 30 marks. */
const MARKS_PROBE = /\p{M}{8}/uy;
const PROBE_STRIDE = 16;

/** The part of a string that ICU compares. It depends only on that string, so the order stays total. */
function comparedPart(whole: string): string {
  if (whole.length <= 30) return whole;
  const text = whole.length > COMPARED_LENGTH_MAX ? whole.slice(0, COMPARED_LENGTH_MAX) : whole;
  for (let at = 0; at < text.length; at += PROBE_STRIDE) {
    if (text.charCodeAt(at) < 0x300) continue; // the first mark
    MARKS_PROBE.lastIndex = at;
    if (MARKS_PROBE.test(text)) return text.replace(EXCESS_MARKS, "$1");
  }
  return text;
}

const COLLATORS_MAX = 100;
const collators = new BoundedMap<Intl.Collator>(COLLATORS_MAX);

/** Fails with 0A000 for an option that `Intl.Collator` does not have. */
export function icuCollation(id: Collation["id"], name: string, locale: string): Collation {
  if (locale.length > LOCALE_LENGTH_MAX)
    throw new SqlError("22023", `a locale has at most ${LOCALE_LENGTH_MAX} characters`);
  const collator = collators.get(locale) ?? collators.put(locale, collatorOf(locale));
  const compare = (a: string, b: string): number => {
    const order = collator.compare(comparedPart(a), comparedPart(b));
    return order === 0 ? compareText(a, b) : order; // collation/deterministic
  };
  // these have their own case mappings
  const language = /^(tr|az|lt|el)\b/i.exec(locale.replace("_", "-"))?.[0] ?? "en";
  const lower = (text: string): string => text.toLocaleLowerCase(language);
  const upper = (text: string): string => text.toLocaleUpperCase(language);
  return { id, name, icu: { compare, lower, upper } };
}

export const isCollatable = (type: SqlType): boolean => (type.element ?? type).category === "S";

/** Whether the order of the type's values differs from that of their keys (collation/keys-are-bytewise). */
export const hasIcuOrder = ({ collationUse }: SqlType): boolean => collationUse?.collation.icu !== undefined;

/** The variant of a collatable type. Without `use`, the type with the default collation. */
export function collatedType(given: SqlType, use: CollationUse | undefined): SqlType {
  const type = given.uncollated ?? given;
  if (use === undefined) return type;
  const element = type.element && collatedType(type.element, use);
  const variant = {
    ...type,
    element,
    base: type.base && collatedType(type.base, use),
    collationUse: use,
    uncollated: type,
  };
  const { icu } = use.collation;
  if (icu === undefined) return variant;
  if (element !== undefined) return { ...variant, compare: (a: SqlArray, b: SqlArray) => compareArrays(a, b, element) };
  if (type.representation === "text") return { ...variant, compare: icu.compare };
  if (type.representation !== "padded-text") throw notSupported(`an ICU collation for type ${type.sqlName}`);
  return { ...variant, compare: (a: string, b: string) => icu.compare(withoutPadding(a), withoutPadding(b)) };
}
