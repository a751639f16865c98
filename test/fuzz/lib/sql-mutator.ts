/**
 * Mutates SQL without a grammar: a token, or a part in parentheses, is replaced by one that has followed the same token
 * in another statement. So most mutants are still parsed, and combine features that no test has combined.
 */
import type { Prng } from "../../../src/base/prng.ts";
import { edgeNumberText, fewTimes, mutateText } from "./mutate.ts";

const TOKEN =
  /[ebx]?'(?:[^']|'')*'|"[^"]*"|\$\w*\$|\$\d+|\d[\d.]*|[\p{L}_][\p{L}\d_]*|::|:=|\.\.|[-+*/<>=~!@#%^&|?]+|\S/giu;
const tokensOf = (text: string): readonly string[] => text.match(TOKEN) ?? [];
const isLiteral = (token: string): boolean => /^[\d']/.test(token);

export const literalOf = (text: string): string => `'${text.replaceAll("'", "''").replaceAll("\0", "")}'`;

/** Expressions that are valid only in some places. `_` is the expression that was there. */
const wrappers = [
  ..."null;default;(select _);(_, _);array[_];row(_);count(_);sum(_) over ();generate_series(1, _);$1;(_)[1]".split(
    ";",
  ),
  ...'(_).*;_ collate "C";coalesce(_, null);unnest(array[_]);grouping(_);(select _ where false);ctid;*'.split(";"),
  ..."case when random() < 2 then _ end;_ in (select _);exists (select _);(select max(_));_::text;tableoid".split(";"),
];

/** The index after the part that begins at `at`: a token, with the parentheses that it opens or that follow it. */
function partEnd(tokens: readonly string[], at: number): number {
  let end = tokens[at] === "(" ? at : at + 1;
  if (tokens[end] !== "(") return end;
  for (let depth = 0; end < tokens.length; end++) {
    depth += Number(tokens[end] === "(") - Number(tokens[end] === ")");
    if (depth === 0) break;
  }
  return end + 1;
}

type Place = readonly [tokens: readonly string[], at: number];

/** Every position in the statements, by the one and the two tokens before it. */
function placesOf(statements: readonly string[]): ReadonlyMap<string, readonly Place[]> {
  const places = new Map<string, Place[]>();
  for (const tokens of statements.map(tokensOf)) {
    for (let at = 1; at < tokens.length; at++) {
      for (const context of [contextOf(tokens, at, 1), contextOf(tokens, at, 2)]) {
        if (!places.has(context)) places.set(context, []);
        places.get(context)?.push([tokens, at]);
      }
    }
  }
  return places;
}

const contextOf = (tokens: readonly string[], at: number, length: number): string =>
  tokens
    .slice(Math.max(0, at - length), at)
    .map((token) => (isLiteral(token) ? "0" : token.toLowerCase()))
    .join(" ");

export class SqlMutator {
  readonly #everywhere: ReturnType<typeof placesOf>;
  readonly #byScript = new WeakMap<readonly string[], ReturnType<typeof placesOf>>();
  readonly #expressions: readonly string[];

  constructor(statements: readonly string[], expressions: readonly string[]) {
    this.#everywhere = placesOf([...statements, ...expressions.map((text) => `select ${text}`)]);
    this.#expressions = expressions;
  }

  /** A mutant of `script[index]`. Parts of the same script are preferred, because they name objects that exist. */
  mutate(random: Prng, script: readonly string[], index: number): string {
    const nearby = this.#byScript.get(script) ?? placesOf(script);
    this.#byScript.set(script, nearby);
    let tokens = tokensOf(script[index] ?? "");
    for (let times = random.chance(0.5) ? 1 : fewTimes(random); times > 0; times--)
      tokens = this.#change(random, tokens, script.length > 1 && random.chance(0.7) ? nearby : this.#everywhere);
    return tokens.join(" ");
  }

  #change(random: Prng, tokens: readonly string[], places: ReturnType<typeof placesOf>): readonly string[] {
    let at = random.between(1, tokens.length);
    for (let tries = 0; tries < 3 && /^[),.;]$/.test(tokens[at] ?? ""); tries++) at = random.between(1, tokens.length);
    const [token = "", end] = [tokens[at], partEnd(tokens, at)];
    const replace = (...added: readonly string[]): readonly string[] => tokens.toSpliced(at, end - at, ...added);
    if (isLiteral(token) && random.chance(0.5))
      return replace(
        token.startsWith("'") ? literalOf(mutateText(random, token.slice(1, -1))) : edgeNumberText(random),
      );
    const isExpression =
      isLiteral(token) || /^(?:select|where|by|returning|when|then|and|[=<>+,])$/i.test(tokens[at - 1] ?? "");
    if (isExpression && random.chance(0.4)) {
      if (random.chance(0.3)) return replace(`(${random.pick(this.#expressions)})`);
      return replace(random.pick(wrappers).replaceAll(/\b_\b/g, () => tokens.slice(at, end).join(" ")));
    }
    const candidates = places.get(contextOf(tokens, at, random.between(1, 2))) ?? [];
    const kind = random.below(12);
    if (candidates.length === 0 || kind === 0) return replace();
    if (kind === 1) return replace(...tokens.slice(at, end), ",", ...tokens.slice(at, end));
    const [other, from] = random.pick(candidates);
    if (kind < 4) return [...tokens.slice(0, at), ...other.slice(from)];
    if (kind < 6) return tokens.with(Math.min(at, tokens.length - 1), other[from] ?? "");
    return replace(...other.slice(from, partEnd(other, from)));
  }
}
