/** Names and paths in the order of their UTF-8 bytes, which is the order of S3 and of the keyspace. */

const SURROGATE = 0xd800;

/** Below 0 if `a` comes first. JavaScript's own order differs for characters beyond U+FFFF. */
export function comparePaths(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const [x, y] = [a.charCodeAt(i), b.charCodeAt(i)];
    if (x === y) continue;
    // Surrogate halves stand for larger code points than U+E000 to U+FFFF do.
    if (x >= SURROGATE && y >= SURROGATE) return rank(x) - rank(y);
    return x - y;
  }
  return a.length - b.length;
}

const rank = (unit: number): number => (unit < 0xe000 ? unit + 0x2000 : unit - 0x800);

/** Returns the first string after all that begin with `prefix`, or undefined if there is none. */
export function pathAfter(prefix: string): string | undefined {
  const points = Array.from(prefix);
  for (let last = points.pop(); last !== undefined; last = points.pop()) {
    const point = last.codePointAt(0) ?? 0;
    if (point === 0x10_ffff) continue;
    const next = point + 1 === SURROGATE ? 0xe000 : point + 1; // surrogates are not characters
    return points.join("") + String.fromCodePoint(next);
  }
  return undefined;
}
