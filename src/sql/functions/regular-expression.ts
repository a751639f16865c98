/**
 * PostgreSQL's regular expressions, by the library `re2js`, whose time grows with the text and never explodes. This is the only module that imports it.
 * Back references and look-ahead have no such bound, so they are refused.
 *
 * As in PostgreSQL the longest match wins, unless the expression has a quantifier that prefers the shortest (`.*?`).
 */
import { RE2JS } from "re2js";
import { notSupported, SqlError } from "../sql-error.ts";

export interface FoundMatch {
  readonly start: number;
  readonly end: number;
  /** Undefined for a group that took no part. Group 0 is the whole match. */
  readonly groups: readonly (string | undefined)[];
}

export interface Pattern {
  readonly groupCount: number;
  test(text: string): boolean;
  /** The matches from left to right, which do not overlap. */
  matches(text: string, from?: number): Iterable<FoundMatch>;
}

const KEPT_MAX = 500;
const kept = new Map<string, Pattern>();

/** `flags` as PostgreSQL has them: i, c, n, m, s, x, q; `g` is the caller's. Throws 2201B for what is no regular expression. */
export function compilePattern(source: string, flags = ""): Pattern {
  const key = `${flags}/${source}`;
  const known = kept.get(key);
  if (known !== undefined) return known;
  const pattern = compile(source, flags);
  if (kept.size >= KEPT_MAX) kept.clear();
  kept.set(key, pattern);
  return pattern;
}

function compile(source: string, flags: string): Pattern {
  let options = RE2JS.DOTALL;
  let [expression, isLiteral, isExpanded] = [source, false, false];
  const embedded = /^(?:\*\*\*:)?\(\?([a-z]+)\)/.exec(source);
  let letters = flags;
  if (embedded !== null) {
    letters += embedded[1] ?? "";
    expression = source.slice(embedded[0].length);
  }
  if (expression.startsWith("***=")) [expression, isLiteral] = [expression.slice(4), true];
  for (const letter of letters) {
    if (letter === "i") options |= RE2JS.CASE_INSENSITIVE;
    else if (letter === "c") options &= ~RE2JS.CASE_INSENSITIVE;
    else if (letter === "n" || letter === "m") options = (options & ~RE2JS.DOTALL) | RE2JS.MULTILINE;
    else if (letter === "p") options &= ~RE2JS.DOTALL;
    else if (letter === "w") options |= RE2JS.MULTILINE;
    else if (letter === "s") options = (options | RE2JS.DOTALL) & ~RE2JS.MULTILINE;
    else if (letter === "q") isLiteral = true;
    else if (letter === "x") isExpanded = true;
    else if (letter !== "t" && letter !== "e") {
      throw new SqlError("22023", `invalid regular expression option: "${letter}"`);
    }
  }
  const translated = isLiteral ? RE2JS.quote(expression) : translate(expression, isExpanded);
  const hasShortest = /(?:[*+?]|\{[\d,]+\})\?|\(\?U/.test(expression.replaceAll(/\\./g, ""));
  if (!isLiteral && !hasShortest) options |= RE2JS.LONGEST_MATCH;
  let compiled: RE2JS;
  try {
    compiled = RE2JS.compile(translated, options);
  } catch (cause) {
    throw invalid(expression, cause);
  }
  return new CompiledPattern(compiled);
}

class CompiledPattern implements Pattern {
  readonly #compiled: RE2JS;

  constructor(compiled: RE2JS) {
    this.#compiled = compiled;
  }

  get groupCount(): number {
    return this.#compiled.groupCount();
  }

  test(text: string): boolean {
    return this.#compiled.matcher(text).find();
  }

  *matches(text: string, from = 0): Iterable<FoundMatch> {
    const matcher = this.#compiled.matcher(text);
    let isFound = from === 0 ? matcher.find() : matcher.find(from);
    while (isFound) {
      const groups: (string | undefined)[] = [];
      for (let i = 0; i <= this.groupCount; i++) groups.push(matcher.group(i) ?? undefined);
      yield { start: matcher.start(), end: matcher.end(), groups };
      isFound = matcher.find();
    }
  }
}

/** What PostgreSQL writes in another way: word boundaries, and the end of the text. */
const escapes: Readonly<Record<string, string>> = {
  y: "\\b",
  Y: "\\B",
  m: "\\b",
  M: "\\b",
  Z: "\\z",
  b: "\\x08",
  B: "\\\\",
  e: "\\x1b",
};

/** In a UTF-8 locale `é` is a letter too. Each stands in a set. */
const classes: Readonly<Record<string, string>> = {
  "[:alpha:]": "\\pL",
  "[:alnum:]": "\\pL\\d",
  "[:word:]": "\\pL\\d_",
  "[:upper:]": "\\p{Lu}",
  "[:lower:]": "\\p{Ll}",
};
const WORD = classes["[:word:]"] ?? "";

function translate(expression: string, isExpanded: boolean): string {
  if (!/[\\([]|#|\s/.test(expression)) return expression;
  let out = "";
  let isInSet = false;
  for (let i = 0; i < expression.length; i++) {
    const character = expression.charAt(i);
    if (character === "\\") {
      const next = expression.charAt(++i);
      if (next === "") throw new SqlError("2201B", "invalid regular expression: invalid escape \\ sequence");
      if (/[1-9]/.test(next) && !isInSet) throw notSupported("a back reference in a regular expression");
      if (!isInSet) checkBoundary(next, expression.slice(0, i - 1), expression.slice(i + 1));
      const code = next === "u" ? /^[\da-f]{4}/i.exec(expression.slice(i + 1))?.[0] : undefined;
      if (code !== undefined) {
        out += `\\x{${code}}`;
        i += code.length;
      } else if (next === "w") out += isInSet ? WORD : `[${WORD}]`;
      else if (next === "W" && !isInSet) out += `[^${WORD}]`;
      else out += escapes[next] ?? `\\${next}`;
    } else if (isInSet) {
      const named = /^\[(:\w+:|=.=|\..\.)\]/.exec(expression.slice(i));
      if (named !== null) {
        out += named[0].startsWith("[:") ? (classes[named[0]] ?? named[0]) : RE2JS.quote(named[0].charAt(2));
        i += named[0].length - 1;
        continue;
      }
      out += character === "[" ? "\\[" : character;
      if (character === "]") isInSet = false;
    } else if (character === "[") {
      isInSet = true;
      const start = /^\[\^?\]?/.exec(expression.slice(i))?.[0] ?? "["; // a ] at the beginning belongs to the set
      out += start.replace("]", "\\]");
      i += start.length - 1;
    } else if (character === "(" && /^\(\?<?[=!]/.test(expression.slice(i, i + 4))) {
      throw notSupported("look-ahead and look-behind in a regular expression");
    } else if (isExpanded && /\s/.test(character)) continue;
    else if (isExpanded && character === "#") {
      const end = expression.indexOf("\n", i);
      i = end < 0 ? expression.length : end;
    } else out += character;
  }
  return out;
}

/** The library has one boundary for both ends of a word. It means the same as `\m` before a word, and as `\M` behind one. */
function checkBoundary(letter: string, before: string, after: string): void {
  if (letter === "m" && !/^(?:[\w([]|\\[wd])/.test(after)) throw notSupported("\\m before anything but a word");
  if (letter === "M" && !/[\w)\]+}]$/.test(before.slice(-1))) throw notSupported("\\M behind anything but a word");
}

function invalid(expression: string, cause: unknown): SqlError {
  const text = cause instanceof Error ? cause.message : String(cause);
  const why = /parenthes|closing \)|unexpected \)/i.test(text)
    ? "parentheses () not balanced"
    : /bracket|closing ]|character class|range/i.test(text)
      ? /range/i.test(text)
        ? "invalid character range"
        : "brackets [] not balanced"
      : /repeat|repetition/i.test(text)
        ? /\{/.test(expression) && !/(^|[(|])[*+?]/.test(expression)
          ? "invalid repetition count(s)"
          : "quantifier operand invalid"
        : text;
  return new SqlError("2201B", `invalid regular expression: ${why}`, { cause });
}
