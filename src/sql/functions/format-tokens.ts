/**
 * Tokenizes the patterns of to_char, to_date and to_timestamp into fields and literal text.
 * Source  PostgreSQL 15, src/backend/utils/adt/formatting.c, parse_format() and DCH_keywords.
 */
import { BoundedMap } from "../../base/bounded-map.ts";

export type FormatToken = FieldToken | { readonly type: "text" | "separator"; readonly text: string };

export interface FieldToken {
  readonly type: "field";
  /** In upper case: `YYYY`, `MONTH`. */
  readonly field: string;
  /** The original spelling, which selects MONDAY, Monday or monday. */
  readonly spelling: string;
  /** FM: without padding. */
  readonly isFillMode: boolean;
  /** TM: a translated name, which is not padded either. */
  readonly isTranslated: boolean;
  /** TH and th: an ordinal. */
  readonly ordinal: "TH" | "th" | undefined;
}

export const romanMonths: readonly string[] = "i ii iii iv v vi vii viii ix x xi xii".split(" ");

/** ASCII white space and punctuation. */
export const isSeparator = (character: string): boolean => /^[\t-\r -/:-@[-`{-~]$/.test(character);

/** Longer names come before shorter ones. */
const fields = [
  ..."A.D. A.M. B.C. P.M. Y,YYY SSSSS IYYY IDDD HH24 HH12 SSSS YYYY MONTH".split(" "),
  ..."DDD DAY IYY MON TZH TZM FF1 FF2 FF3 FF4 FF5 FF6 YYY".split(" "),
  ..."AD AM BC CC DD DY FX HH ID IW IY MI MM MS OF PM RM SS TZ US WW YY".split(" "),
  ..."D I J Q W Y".split(" "),
];

const CACHE_ENTRIES_MAX = 200;
const cache = new BoundedMap<readonly FormatToken[]>(CACHE_ENTRIES_MAX);

export function formatTokens(pattern: string): readonly FormatToken[] {
  return cache.get(pattern) ?? cache.put(pattern, tokenize(pattern));
}

/** A field is all upper case or all lower case, except for these. */
const capitalized = ["Month", "Mon", "Day", "Dy"];
const fieldNames = [...capitalized, ...fields, ...fields.map((name) => name.toLowerCase())].join("|");
const tokenPattern = new RegExp(
  `(FM|fm|TM|tm)?(?:(${fieldNames.replaceAll(".", "\\.")})(TH|th|SP)?|"((?:[^"\\\\]|\\\\.?)*)"?|\\\\(")|(.)|$)`,
  "gsu",
);

function tokenize(pattern: string): readonly FormatToken[] {
  const tokens: FormatToken[] = [];
  for (const [, prefix = "", spelling, suffix, quoted, quote, character = quote] of pattern.matchAll(tokenPattern)) {
    if (spelling !== undefined) {
      tokens.push({
        type: "field",
        field: spelling.toUpperCase(),
        spelling,
        isFillMode: prefix.toUpperCase() === "FM",
        isTranslated: prefix.toUpperCase() === "TM",
        ordinal: suffix === "TH" || suffix === "th" ? suffix : undefined,
      });
    } else if (quoted !== undefined) {
      for (const text of quoted.replace(/\\(.)/gs, "$1")) tokens.push({ type: "text", text });
    } else if (character !== undefined) {
      tokens.push({ type: isSeparator(character) ? "separator" : "text", text: character });
    }
  }
  return tokens;
}
