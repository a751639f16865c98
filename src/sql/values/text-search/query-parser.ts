/**
 * Parses the syntax of tsquery and that of `websearch_to_tsquery`.
 * Source  PostgreSQL's documentation, "Parsing Queries"; PostgreSQL 15, src/backend/utils/adt/tsquery.c and
 *         tsquery_cleanup.c, for the edge cases.
 */
import { SqlError } from "../../sql-error.ts";
import { byteLength, LEXEME_BYTES_END, LexemeReader, SPACES } from "./lexeme-text.ts";
import {
  type Connective,
  connection,
  DISTANCE_MAX,
  negation,
  operand,
  PRECEDENCE,
  QUERY_DEPTH_MAX,
  type QueryNode,
  TsQuery,
  tooDeep,
} from "./query-tree.ts";

/**
 * A part of a query without its stop words. A phrase keeps their places: `cat <-> the <-> dog` is `cat <2> dog`.
 * `before` and `after` are the distances that the removed words at its ends add to an enclosing phrase.
 */
export interface Fragment {
  readonly node: QueryNode | undefined;
  readonly before: number;
  readonly after: number;
}

export const fragmentOf = (node: QueryNode | undefined): Fragment => ({ node, before: 0, after: 0 });

export function connect(type: Connective, left: Fragment, right: Fragment, distance = 1): Fragment {
  const isPhrase = type === "phrase";
  const gap = left.after + distance + right.before;
  if (left.node !== undefined && right.node !== undefined) {
    const node = connection(type, left.node, right.node, gap);
    return isPhrase ? { node, before: left.before, after: right.after } : fragmentOf(node);
  }
  if (left.node !== undefined) return isPhrase ? { ...left, after: gap } : left;
  if (right.node !== undefined) return isPhrase ? { ...right, before: gap } : right;
  const width = isPhrase ? gap : Math.max(left.before, right.before);
  return { node: undefined, before: width, after: width };
}

const negate = (fragment: Fragment): Fragment => ({ ...fragment, node: fragment.node && negation(fragment.node) });

/** Turns an operand as written into lexemes. */
export type Normalize = (text: string, isPrefix: boolean, weights: number) => Fragment;

export function checkedDistance(distance: number): number {
  if (distance >= 0 && distance <= DISTANCE_MAX) return distance;
  const message = `distance in phrase operator must be an integer value between zero and ${DISTANCE_MAX} inclusive`;
  throw new SqlError("22023", message);
}

const OPERATORS = "!&|()<";
const MODIFIERS = /:[A-Da-d*]*/y;
/** At the end of the text it is no operator. */
const PHRASE = /<(-|\d+)>(?!$)/y;

class QueryParser {
  readonly #reader: LexemeReader;
  readonly #normalize: Normalize;
  #depth = 0;

  constructor(text: string, normalize: Normalize) {
    this.#reader = new LexemeReader(text, "tsquery");
    this.#normalize = normalize;
  }

  parse(): TsQuery {
    const reader = this.#reader;
    const root = reader.peek() === undefined ? undefined : this.#expression(0).node;
    if (reader.peek() !== undefined) throw reader.error();
    return new TsQuery(root);
  }

  /** Reads operators whose precedence is above `least`. */
  #expression(least: number): Fragment {
    const reader = this.#reader;
    for (let left = this.#primary(); ;) {
      const next = reader.peek();
      const type = next === "&" ? "and" : next === "|" ? "or" : next === "<" ? "phrase" : undefined;
      if (type === undefined || PRECEDENCE[type] <= least) return left;
      let distance = 1;
      if (type === "phrase") {
        const [, given] = reader.take(PHRASE) ?? [];
        if (given === undefined) throw reader.error();
        if (given !== "-") distance = checkedDistance(Number(given));
      } else reader.at++;
      left = connect(type, left, this.#expression(PRECEDENCE[type]), distance);
    }
  }

  #primary(): Fragment {
    const reader = this.#reader;
    const next = reader.peek();
    if (next === undefined) throw reader.error("no operand in tsquery");
    if (next === ":") throw reader.error();
    if (next !== "!" && next !== "(") return this.#operand();
    if (++this.#depth > QUERY_DEPTH_MAX / 2) throw tooDeep();
    reader.at++;
    const inner = next === "!" ? negate(this.#primary()) : this.#expression(0);
    if (next === "(") {
      if (reader.peek() !== ")") throw reader.error();
      reader.at++;
    }
    this.#depth--;
    return inner;
  }

  #operand(): Fragment {
    const text = this.#reader.lexeme(OPERATORS);
    const modifiers = this.#reader.take(MODIFIERS)?.[0].toUpperCase() ?? "";
    const weights = ["D", "C", "B", "A"].reduce(
      (bits, letter, i) => bits | (Number(modifiers.includes(letter)) << i),
      0,
    );
    return this.#normalize(text, modifiers.includes("*"), weights);
  }
}

/** Without `normalize`, the operands are lexemes already. */
export function parseQuery(text: string, normalize?: Normalize): TsQuery {
  const verbatim: Normalize = (lexeme, isPrefix, weights) => {
    if (byteLength(lexeme) >= LEXEME_BYTES_END) throw new SqlError("54000", `word is too long in tsquery: "${text}"`);
    return fragmentOf(operand(lexeme, isPrefix, weights));
  };
  return new QueryParser(text, normalize ?? verbatim).parse();
}

const IGNORED = new RegExp(`[${SPACES}${OPERATORS}]*`, "y");
const WEB_OPERAND = new RegExp(`"([^"]*)"?|[^][^${SPACES}${OPERATORS}":]*`, "y");
/** A word of its own, with something after it. */
const WEB_OR = new RegExp(`or(?=[^-_\\p{Alphabetic}\\d][${SPACES}]*[^${SPACES}])`, "iuy");
const MINUS = /-/y;

/** `"sad cat" or -dog`. No text is a syntax error. */
export function parseWebQuery(text: string, normalize: Normalize): TsQuery {
  const reader = new LexemeReader(text, "tsquery");
  const isAtEnd = (): boolean => reader.take(IGNORED) === undefined || reader.at === text.length;
  const term = (): Fragment => {
    let negations = 0;
    while (!isAtEnd() && reader.take(MINUS) !== undefined) negations++;
    const match = reader.take(WEB_OPERAND);
    let fragment = match === undefined ? fragmentOf(undefined) : normalize(match[1] ?? match[0], false, 0);
    for (; negations > 0; negations--) fragment = negate(fragment);
    return fragment;
  };
  let alternatives = fragmentOf(undefined);
  let conjunction = term();
  while (!isAtEnd()) {
    if (reader.take(WEB_OR) === undefined) conjunction = connect("and", conjunction, term());
    else [alternatives, conjunction] = [connect("or", alternatives, conjunction), term()];
  }
  return new TsQuery(connect("or", alternatives, conjunction).node);
}
