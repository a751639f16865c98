/** The options of `ts_headline`: `MaxWords=7, StartSel="<em class=""hit"">"`. */
import { SqlError } from "../../sql-error.ts";
import { skipSpaces } from "../../values/ascii.ts";

export interface HeadlineOptions {
  readonly maxWords: number;
  readonly minWords: number;
  /** A headline does not begin or end with a word of at most this many bytes. */
  readonly shortWord: number;
  readonly maxFragments: number;
  readonly startSel: string;
  readonly stopSel: string;
  readonly fragmentDelimiter: string;
  readonly highlightAll: boolean;
}

const defaults: HeadlineOptions = {
  maxWords: 35,
  minWords: 15,
  shortWord: 3,
  maxFragments: 0,
  startSel: "<b>",
  stopSel: "</b>",
  fragmentDelimiter: " ... ",
  highlightAll: false,
};

const MARKER_LENGTH_MAX = 32_767;
const OPTION = /("(?:[^"]|"")*"|[^\s=",][^\s=]*)\s*=\s*(E?'(?:[^']|'')*'|"(?:[^"]|"")*"|(?!E?'|")\S[^\s,]*)[\s,]*/y;

function unquoted(text: string): string {
  if (text.startsWith('"')) return text.slice(1, -1).replaceAll('""', '"');
  return /^E?'/.test(text) ? text.slice(text.indexOf("'") + 1, -1).replaceAll(/(['\\])\1/g, "$1") : text;
}

function integerOf(text: string): number {
  if (!/^\s*[+-]?\d+\s*$/.test(text)) throw new SqlError("22P02", `invalid input syntax for type integer: "${text}"`);
  if (Math.abs(Number(text)) < 2 ** 31) return Number(text);
  throw new SqlError("22003", `value "${text}" is out of range for type integer`);
}

const invalid = (message: string): SqlError => new SqlError("22023", message);

function withOption(options: HeadlineOptions, name: string, value: string): HeadlineOptions {
  const [key, known] = Object.entries(defaults).find(([it]) => it.toLowerCase() === name.toLowerCase()) ?? [];
  if (key === undefined) throw invalid(`unrecognized headline parameter: "${name}"`);
  if (value.length > MARKER_LENGTH_MAX) throw invalid(`value for "${name}" is too long`);
  if (typeof known === "boolean") return { ...options, [key]: /^(1|on|true|t|y|yes)$/i.test(value) };
  return { ...options, [key]: typeof known === "number" ? integerOf(value) : value };
}

export function headlineOptions(text = ""): HeadlineOptions {
  let options = defaults;
  let at = skipSpaces(text);
  while (text[at] === ",") at = skipSpaces(text, at + 1);
  while (at < text.length) {
    OPTION.lastIndex = at;
    const [all, name = "", value = ""] = OPTION.exec(text) ?? [];
    if (all === undefined) throw new SqlError("42601", `invalid parameter list format: "${text}"`);
    options = withOption(options, name.startsWith('"') ? unquoted(name) : name, unquoted(value));
    at += all.length;
  }
  if (options.highlightAll) return options;
  if (options.minWords >= options.maxWords) throw invalid("MinWords should be less than MaxWords");
  if (options.minWords <= 0) throw invalid("MinWords should be positive");
  if (options.shortWord < 0) throw invalid("ShortWord should be >= 0");
  if (options.maxFragments < 0) throw invalid("MaxFragments should be >= 0");
  return options;
}
