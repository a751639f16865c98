/**
 * Patterns of policies and CORS rules, and the policy variable that they may contain.
 *
 * wildcards/bounded-work. Clients choose both the patterns and the texts, so the matching for one decision is limited.
 */
import { MalformedPolicy } from "./malformed-policy.ts";

/** A few milliseconds. A hundred patterns such as `*.csv` need a tenth of it for the longest key. */
const STEPS_MAX = 1_000_000;
const TOO_MUCH_WORK = new RangeError("wildcards/bounded-work");

let stepsLeft = Number.POSITIVE_INFINITY;

/** wildcards/bounded-work. Returns `otherwise` if the synchronous `decide` exceeds the limit in `isLike`. */
export function withinMatchLimit<T>(decide: () => T, otherwise: T): T {
  stepsLeft = STEPS_MAX;
  try {
    return decide();
  } catch (error) {
    if (error === TOO_MUCH_WORK) return otherwise;
    throw error;
  } finally {
    stepsLeft = Number.POSITIVE_INFINITY;
  }
}

/** `*` matches any characters, `?` one code point. Takes at most the product of both lengths, whatever the pattern. */
export function isLike(pattern: string, text: string): boolean {
  const widthAt = (index: number): number => ((text.codePointAt(index) ?? 0) > 0xffff ? 2 : 1);
  let [at, from] = [0, 0];
  let star = -1;
  let starFrom = 0;
  if ((stepsLeft -= pattern.length + 1) < 0) throw TOO_MUCH_WORK;
  while (from < text.length) {
    if (--stepsLeft < 0) throw TOO_MUCH_WORK;
    if (pattern[at] === "*") {
      if (at === pattern.length - 1) return true;
      star = at++;
      starFrom = from;
    } else if (pattern[at] === "?" || pattern[at] === text[from]) {
      from += pattern[at++] === "?" ? widthAt(from) : 1;
    } else if (star >= 0) {
      at = star + 1;
      starFrom += widthAt(starFrom);
      from = starFrom;
    } else return false;
  }
  while (pattern[at] === "*") at++;
  return at === pattern.length;
}

/** The only variable. A user name contains no wildcard, so substituting it cannot widen a pattern. */
const USER_NAME = /\$\{aws:username\}/gi;

/**
 * Returns the strings for a user. A string with the variable matches nothing for an anonymous request, and is left out.
 * Fails with MalformedPolicy if one has another variable.
 */
export function withVariables(strings: readonly string[]): (user: string | undefined) => readonly string[] {
  const unknown = strings.find((text) => text.replaceAll(USER_NAME, "").includes("${"));
  if (unknown !== undefined) {
    throw new MalformedPolicy(`Policy has an unsupported variable in ${unknown}: use \${aws:username}`);
  }
  const constant = strings.filter((text) => !text.includes("${"));
  if (constant.length === strings.length) return () => strings;
  return (user) => (user === undefined ? constant : strings.map((text) => text.replaceAll(USER_NAME, () => user)));
}
