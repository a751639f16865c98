/**
 * The Metaphone code of a word, in PostgreSQL's variant.
 * Source  Philips 1990, "Hanging on the Metaphone".
 */
import { lettersOf, type SoundCoder, type SoundRule, soundCoder } from "./sound-rules.ts";

const same = (letters: string, before = ""): readonly SoundRule[] =>
  Array.from(letters, (letter) => [before + letter, letter]);

const rules = (): readonly SoundRule[] => [
  ["^AE", "E"],
  ["^[GKP]N", "N"],
  ["^WH", "H"],
  ["^WR", "R"],
  ["^W[AEIOU]", "W"],
  ["^X", "S"],
  ...same("AEIOU", "^"),
  [String.raw`([ABD-Z])(?<=\1\1)`, ""],
  ["(?<=M)B", ""],
  ["CI(?=A)", "X"],
  ["(?<=S)C(?=[EIY])", ""],
  ["C(?=[EIY])", "S"],
  ["(?<=S)CH|CH(?=R)", "K"],
  ["CH", "X"],
  ["C", "K"],
  ["DG(?=[EIY])", "J"],
  ["D", "T"],
  ["(?<![BDH]..|H...)GH", "F"],
  ["G(?=H|N(?![A-Z])|NED)", ""],
  ["(?<!G)G(?=[EIY])", "J"],
  ["G", "K"],
  ["(?<![CGPST])H(?=[AEIOU])", "H"],
  ["(?<!C)K|Q", "K"],
  ["P(?=H)|V", "F"],
  ["S(?=I[OA])|SH|SCH(?=W)", "X"],
  ["T(?=I[OA])", "X"],
  ["TH", "0"],
  ["W(?=[AEIOU])", "W"],
  ["Y(?=[AEIOU])", "Y"],
  ["X", "KS"],
  ["Z", "S"],
  ...same("BFJLMNPRST"),
];

let coder: SoundCoder | undefined;

export function metaphone(text: string, length: number): string {
  coder ??= soundCoder(rules());
  const [code] = coder(lettersOf(text).replace(/^[^A-Z]+/, ""), (start) => start.length >= length);
  return code.slice(0, length);
}
