/** String operations by code points, as SQL counts and sorts. JavaScript counts UTF-16 units, of which 😀 has two. */

const SPACE = 0x20;
const SURROGATE = 0xd800;

/** By code points, which is also the order of the UTF-8 bytes: PostgreSQL's "C" collation. */
export function compareText(a: string, b: string): number {
  return a === b ? 0 : comparePrefixes(a, a.length, b, b.length);
}

/** Like `compareText`, but ignores the trailing spaces that pad char(n). */
export function comparePadded(a: string, b: string): number {
  if (a === b) return 0;
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const left = a.charCodeAt(i);
    const right = b.charCodeAt(i);
    if (left === right) continue;
    // Padding matters only if one of the two may be a part of it.
    if (left !== SPACE && right !== SPACE && (left < SURROGATE || right < SURROGATE)) return left - right;
    break;
  }
  return comparePrefixes(a, trimmedLength(a, " "), b, trimmedLength(b, " "));
}

function comparePrefixes(a: string, aLength: number, b: string, bLength: number): number {
  const length = Math.min(aLength, bLength);
  for (let i = 0; i < length; i++) {
    const left = a.charCodeAt(i);
    const right = b.charCodeAt(i);
    if (left === right) continue;
    // Surrogates (D800–DFFF) encode the highest code points, but E000–FFFF are greater as code units.
    if (left >= SURROGATE && right >= SURROGATE) return fixed(left) - fixed(right);
    return left - right;
  }
  return aLength - bLength;
}

const fixed = (unit: number): number => (unit >= 0xe000 ? unit - 0x800 : unit + 0x2000);

const surrogate = /[\ud800-\udfff]/;

/** Whether each character is one code unit, as in nearly all strings. */
export const isPlain = (text: string): boolean => !surrogate.test(text);

export function characterCount(text: string): number {
  if (isPlain(text)) return text.length;
  let count = 0;
  for (let at = 0; at < text.length; at += unitsAt(text, at)) count++;
  return count;
}

/** The characters from `from` to before `to`, as `slice` does with units. Positions are not negative. */
export function sliceCharacters(text: string, from: number, to: number = Number.POSITIVE_INFINITY): string {
  if (isPlain(text)) return text.slice(from, to);
  const start = skip(text, 0, from);
  return text.slice(start, skip(text, start, to - from));
}

const unitsAt = (text: string, at: number): number => ((text.codePointAt(at) ?? 0) > 0xffff ? 2 : 1);

/** The position `count` characters after `at`. */
function skip(text: string, at: number, count: number): number {
  if (count >= text.length) return text.length;
  for (let left = count; left > 0 && at < text.length; left--) at += unitsAt(text, at);
  return at;
}

/** Trims trailing `character`s. The regular expression / +$/ would restart at each space and take quadratic time. */
export function trimTrailing(text: string, character: string): string {
  const end = trimmedLength(text, character);
  return end === text.length ? text : text.slice(0, end);
}

function trimmedLength(text: string, character: string): number {
  const unit = character.charCodeAt(0);
  let end = text.length;
  while (end > 0 && text.charCodeAt(end - 1) === unit) end--;
  return end;
}
