/** Random input for text search, from few words so that queries match. */
import { between, type Draw, joined, listed, oneOf, several } from "./random-strings.ts";

const word = listed("a|b|ab|cat|cats|dog|the|running|x1|Été");

const occurrences = joined(":", several(joined(between(1, 9), listed("||A|B|C")), 1, 3, ","));

export const tsvector: Draw = several(joined(word, oneOf("", occurrences, occurrences, occurrences)), 0, 8, " ");

/** No word is also a prefix: which of the two `ts_rank` then uses is unspecified. */
const operand = oneOf(joined(word, listed("|||:A|:BD")), listed("ca:*|d:*"));

function query(depth: number): Draw {
  if (depth === 0) return operand;
  const inner = query(depth - 1);
  const connected = joined("(", inner, listed(" & , | , <-> , <-> , <2> , <0> ", ","), inner, ")");
  return oneOf(operand, joined("!", inner), connected, connected, connected);
}

export const tsquery: Draw = query(3);

/** Pieces of every type of token. */
export const markup: Draw = several(
  listed("a|ab|com|e|1|23|.|.|-|-|/|_|@|:|://| |é|\u0301|~|..|+|&|;|#x|<|>|</|<!--|-->|'|script|=|—"),
  1,
  14,
);

export const prose: Draw = several(oneOf(word, listed("filler|another|of|12|<i>|well-known|cat-dog,")), 0, 40, " ");

export const webQuery: Draw = several(oneOf(word, listed(' | | or |OR|-|"|(|:|&')), 0, 10);

export const headlineOptions: Draw = joined(
  ...["MaxWords=", between(4, 12), ", MinWords=", between(1, 4), ",ShortWord=", between(0, 3)],
  listed('|| MaxFragments=1|, MaxFragments=3|,highlightall=on|, StartSel="<""", StopSel = \'>\'|,x=1|,x'),
);
