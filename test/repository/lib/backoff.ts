/**
 * Finds backoff formulas outside `src/base/backoff.ts` (design/package.md#clients). The patterns are heuristics over
 * single lines.
 */
import type { Problems, Tree } from "./tree.ts";

const power = String.raw`(?:\d \*\* [(a-zA-Z]|Math\.pow\()`;
const delay = "(?:[dD]elay|[pP]ause|[bB]ackoff|[wW]ait|[rR]etry|[sS]leep|DELAY|PAUSE|BACKOFF|WAIT|RETRY|inMs)";
const patterns: readonly RegExp[] = [
  // A delay that is computed from a power with a variable exponent.
  new RegExp(`${delay}.*${power}|${power}.*${delay}`),
  // A duration that is multiplied into itself.
  /(\w+Ms) = .*(?:\b\1 \* [\d.]|[\d.] \* [\w.#]*\b\1\b)|Ms \*= \d/,
  // A table of delays.
  /(?:PAUSES|DELAYS)_MS\b.* = \[/,
];

const isChecked = (path: string): boolean =>
  /^src\/.*\.ts$/.test(path) && !/\.test\.ts$|\/testing\/|^src\/base\/backoff\.ts$/.test(path);

/** Returns one problem for each line of product code that computes a growing delay itself. */
export function backoffFormulas(tree: Tree): Problems {
  const problems: string[] = [];
  for (const [path, text] of tree) {
    if (!isChecked(path)) continue;
    for (const [index, line] of text.split("\n").entries()) {
      if (!line.includes("*") && !/pow|_MS/.test(line)) continue;
      if (patterns.some((pattern) => pattern.test(line)))
        problems.push(`${path}:${index + 1}: a backoff formula; use src/ports/retry.ts or src/base/backoff.ts`);
    }
  }
  return problems;
}
