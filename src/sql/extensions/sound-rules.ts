/** Phonetic codes as ordered rules over the letters of a word. */
import { utf8 } from "../../base/bytes.ts";

/** `pattern` matches the letters that the rule consumes, and may look around them. `alternate` defaults to `code`. */
export type SoundRule = readonly [pattern: string, code: string, alternate?: string];

/** With one character per byte and capital ASCII letters, because PostgreSQL's codes depend on positions in bytes. */
export const lettersOf = (text: string): string =>
  Array.from(utf8(text), (byte) => String.fromCodePoint(byte >= 97 && byte <= 122 ? byte - 32 : byte)).join("");

/** Returns both codes. `isLongEnough` ends them. */
export type SoundCoder = (word: string, isLongEnough: (code: string) => boolean) => readonly [string, string];

/** At each position the first matching rule applies. A letter without one is silent. */
export function soundCoder(rules: readonly SoundRule[]): SoundCoder {
  const compiled = rules.map(([pattern, code, alternate = code]) => ({
    pattern: new RegExp(pattern, "sy"),
    code,
    alternate,
  }));
  return (word, isLongEnough) => {
    let [primary, secondary, at] = ["", "", 0];
    while (at < word.length && !(isLongEnough(primary) && isLongEnough(secondary))) {
      const start = at;
      const rule = compiled.find(({ pattern }) => {
        pattern.lastIndex = start;
        return pattern.test(word);
      });
      primary += rule?.code ?? "";
      secondary += rule?.alternate ?? "";
      at = rule?.pattern.lastIndex ?? at + 1;
    }
    return [primary, secondary];
  };
}
