/**
 * Lists of integers as printable text, for `recorded-tables.ts`. A list is stored as the differences of its numbers,
 * and a repeated difference as a count. Spaces separate the lists, and line breaks mean nothing.
 */

/** A number is any count of the characters from `a` to `~`, and then one from `(` to `[`. */
const [LAST, LAST_BASE, MORE, MORE_BASE] = [40, 52, 97, 30];

function digitsOf(number: number): string {
  let text = String.fromCharCode(LAST + (number % LAST_BASE));
  for (let rest = Math.floor(number / LAST_BASE); rest > 0; rest = Math.floor(rest / MORE_BASE))
    text = String.fromCharCode(MORE + (rest % MORE_BASE)) + text;
  return text;
}

function packed(numbers: readonly number[]): string {
  const differences = numbers.map((number, i) => number - (numbers[i - 1] ?? 0));
  let text = "";
  for (let at = 0, count = 1; at < differences.length; at += count) {
    const difference = differences[at] ?? 0;
    for (count = 1; differences[at + count] === difference;) count++;
    const code = 2 * (difference < 0 ? -2 * difference - 1 : 2 * difference);
    text += count === 1 ? digitsOf(code) : digitsOf(code + 1) + digitsOf(count);
  }
  return text;
}

export const packLists = (lists: readonly (readonly number[])[]): string => lists.map(packed).join(" ");

function unpacked(text: string): readonly number[] {
  let at = 0;
  const next = (): number => {
    let high = 0;
    while (text.charCodeAt(at) >= MORE) high = high * MORE_BASE + text.charCodeAt(at++) - MORE;
    return high * LAST_BASE + text.charCodeAt(at++) - LAST;
  };
  const numbers: number[] = [];
  for (let number = 0; at < text.length;) {
    const code = next();
    const difference = (code & 2) === 0 ? code >> 2 : -(code >> 2) - 1;
    for (let count = (code & 1) === 0 ? 1 : next(); count > 0; count--) numbers.push((number += difference));
  }
  return numbers;
}

export const unpackLists = (text: string): readonly (readonly number[])[] =>
  text.replaceAll("\n", "").split(" ").map(unpacked);
