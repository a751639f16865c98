/** Turns text into a tsvector or a tsquery, with a configuration. */
import { connect, type Fragment, fragmentOf, type Normalize } from "../../values/text-search/query-parser.ts";
import { operand } from "../../values/text-search/query-tree.ts";
import {
  OCCURRENCES_MAX,
  occurrenceAt,
  POSITION_MAX,
  type TsVector,
  vectorOf,
} from "../../values/text-search/tsvector.ts";
import type { Configuration } from "./configurations.ts";
import { tokensOf } from "./tokens.ts";

/** `gap`: the unused positions after a text with lexemes, so that no phrase spans two JSON values. */
export function vectorOfTexts(configuration: Configuration, texts: Iterable<string>, gap = 0): TsVector {
  const entries = new Map<string, number[]>();
  let position = 0;
  for (const text of texts) {
    let hasLexemes = false;
    for (const token of tokensOf(text)) {
      const lexeme = configuration.lexemeOf(token);
      if (lexeme !== undefined) position++;
      if (lexeme === undefined || lexeme === null) continue;
      hasLexemes = true;
      const list = entries.get(lexeme);
      if (list === undefined) entries.set(lexeme, [occurrenceAt(position, 0)]);
      else if (list.length < OCCURRENCES_MAX - 1 && list.at(-1) !== POSITION_MAX) list.push(occurrenceAt(position, 0));
    }
    if (hasLexemes) position += gap;
  }
  return vectorOf(entries);
}

/** The lexemes of an operand are joined by `connective`. Stop words at its ends take no place. */
export const normalizer =
  (configuration: Configuration, connective: "and" | "phrase"): Normalize =>
  (text, isPrefix, weights) => {
    let all: Fragment | undefined;
    let distance = 0;
    for (const token of tokensOf(text)) {
      const lexeme = configuration.lexemeOf(token);
      if (lexeme !== undefined) distance++;
      if (lexeme === undefined || lexeme === null) continue;
      const next = fragmentOf(operand(lexeme, isPrefix, weights));
      all = all === undefined ? next : connect(connective, all, next, distance);
      distance = 0;
    }
    return all ?? fragmentOf(undefined);
  };
