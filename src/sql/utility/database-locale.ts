/** The locale options of CREATE DATABASE. */
import { PLAIN_LOCALE } from "../catalog/collations.ts";
import type { DatabaseLocale } from "../catalog/relation.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { isPlainLocale, orderNameOf } from "../values/collation/locales.ts";

export const LOCALE_OPTIONS: readonly string[] = [
  "locale",
  "lc_collate",
  "lc_ctype",
  "locale_provider",
  "icu_locale",
  "builtin_locale",
];

/** `inherited`: that of the template. Returns undefined for the order and the case mappings of `PLAIN_LOCALE`. */
export function localeFrom(
  options: ReadonlyMap<string, string>,
  inherited: DatabaseLocale = PLAIN_LOCALE,
): DatabaseLocale | undefined {
  const provider = options.get("locale_provider")?.toLowerCase() ?? inherited.provider;
  if (provider !== "libc" && provider !== "icu" && provider !== "builtin")
    throw new SqlError("42P17", `unrecognized locale provider: ${provider}`);
  for (const own of ["icu", "builtin"]) {
    if (provider === own || !options.has(`${own}_locale`)) continue;
    const name = own === "icu" ? "ICU" : own;
    throw new SqlError("42P17", `${name} locale cannot be specified unless locale provider is ${name}`);
  }
  const collate = options.get("lc_collate") ?? options.get("locale") ?? inherited.collate;
  const ctype = options.get("lc_ctype") ?? options.get("locale") ?? inherited.ctype;
  const named = options.get(`${provider}_locale`) ?? options.get("locale");
  const locale = provider === "libc" ? collate : (named ?? (provider === inherited.provider ? inherited.locale : null));
  if (locale === null)
    throw new SqlError("22023", `${provider === "icu" ? "ICU locale" : "LOCALE or BUILTIN_LOCALE"} must be specified`);
  if (provider === "builtin") {
    if (isPlainLocale(locale)) return undefined;
    throw notSupported(`the builtin locale "${locale}"`);
  }
  orderNameOf({ provider, locale }); // checks it
  if (provider === "libc") orderNameOf({ provider, locale: ctype });
  return provider === "libc" && [locale, ctype].every(isPlainLocale) ? undefined : { provider, locale, collate, ctype };
}

/** The copy of a template has its indexes, and so needs its order. */
export function checkSameLocale(options: ReadonlyMap<string, string>, template: DatabaseLocale = PLAIN_LOCALE): void {
  const wanted = localeFrom(options, template) ?? PLAIN_LOCALE;
  if (orderNameOf(wanted) === orderNameOf(template)) return;
  const message = `new collation (${wanted.locale}) is incompatible with the collation of the template database (${template.locale})`;
  throw new SqlError("22023", message, {
    hint: "Use the same collation as in the template database, or use template0 as template.",
  });
}
