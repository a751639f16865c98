/** Mutations of bytes, of text by its tokens, and of trees of values. Each makes few changes to a valid input. */
import type { Prng } from "../../../src/base/prng.ts";

/** Long enough to show work that is quadratic, or done before a limit is checked. */
const LONG_LIST = 100_000;
const POWERS = [7, 8, 15, 16, 24, 31, 32, 53, 63, 64];
const integers: readonly bigint[] = [
  ...[0n, 1n, -1n, 2n, 3n, 100n, 1_000n, 10_001n, 8_640_000_000_000_001n],
  ...POWERS.flatMap((power) => [2n ** BigInt(power) - 1n, 2n ** BigInt(power), -(2n ** BigInt(power))]),
];
const numberTexts = "0.5 -0 1e308 1e999 1e-400 NaN Infinity -Infinity 00 0x10 +1 1. 99999999999999999999999".split(" ");

const strings: readonly string[] = [
  ..."__proto__ constructor toString hasOwnProperty length null true . .. ../a / // a/ /a a//b * ? % %00 %ff".split(
    " ",
  ),
  ..."\\ ' \" ` $& ${a} {} [] ( < & &#0; &#xD800; &#x110000; , : ; = é 猫 😀 İ ß ǅ e\u0301 %ED%A0%80".split(" "),
  ...["", "", " ", "\0", "a\0b", "\n", "\r\n", "\t", "\x7f", "\ud800", "\udc00a", "\ufeff", "\uffff", "\u2028"],
  ...["0000-00-00", "9999-12-31T23:59:59Z", "+275760-09-13T00:00:00.001Z", "1969-12-31T23:59:59Z"],
];

export const edgeInteger = (random: Prng): bigint => random.pick(integers);

export const edgeNumberText = (random: Prng): string =>
  random.chance(0.75) ? String(edgeInteger(random)) : random.pick(numberTexts);

export function edgeString(random: Prng): string {
  if (random.chance(0.15)) return edgeNumberText(random);
  if (random.chance(0.1)) return random.pick(["a", "é", "😀", "a/"]).repeat(random.pick([64, 128, 256, 1_025, 3_500]));
  return random.pick(strings);
}

/** Usually 1, and rarely more than 3. */
export function fewTimes(random: Prng): number {
  return random.chance(0.6) ? 1 : random.chance(0.8) ? 2 : random.between(3, 6);
}

function varint(value: bigint): Buffer {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, value);
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128);
  return Buffer.from([...bytes, Number(rest)]);
}

function fixedInteger(random: Prng): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt.asUintN(64, edgeInteger(random)));
  const low = bytes.subarray(0, random.pick([1, 2, 4, 4, 8]));
  return random.chance(0.5) ? low : low.reverse();
}

/** Most changes keep the length, because lengths and offsets elsewhere in the input then remain valid. */
export function mutateBytes(random: Prng, input: Uint8Array): Buffer {
  let bytes = Buffer.from(input);
  for (let times = fewTimes(random); times > 0; times--) {
    const at = random.below(bytes.length);
    const count = random.between(1, 16);
    const splice = (removed: number, added: Uint8Array): Buffer<ArrayBuffer> =>
      Buffer.concat([bytes.subarray(0, at), added, bytes.subarray(at + removed)]);
    const kind = random.below(13);
    if (kind < 2) bytes[at] = (bytes[at] ?? 0) ^ (1 << random.below(8));
    else if (kind < 4) bytes[at] = (bytes[at] ?? 0) + random.pick([-2, -1, 1, 2]);
    else if (kind < 5) bytes[at] = random.below(256);
    else if (kind < 8) fixedInteger(random).copy(bytes, random.chance(0.5) ? at : at & ~3);
    else if (kind < 9) bytes = splice(1, varint(edgeInteger(random)));
    else if (kind < 10) bytes = splice(count, new Uint8Array(0));
    else if (kind < 11) bytes = splice(0, bytes.subarray(random.below(bytes.length)).subarray(0, count));
    else if (kind < 12) bytes.copy(bytes, random.below(bytes.length), at, at + count);
    else bytes = bytes.subarray(0, at);
  }
  return bytes;
}

/** Replaces a number by a number and a word by a word, which may be one of `words`. Or it changes the structure. */
export function mutateText(random: Prng, text: string, words: readonly string[] = []): string {
  const tokens: string[] = text.match(/\d+|[\p{L}_][\p{L}\d_]*|[^]/gu) ?? [""];
  for (let times = fewTimes(random); times > 0; times--) {
    let at = random.below(tokens.length);
    for (let tries = 0; tries < 2 && !/\w/.test(tokens[at] ?? ""); tries++) at = random.below(tokens.length);
    const token = tokens[at] ?? "";
    const kind = random.below(10);
    if (kind < 6 && /^\d/.test(token)) tokens[at] = edgeNumberText(random);
    else if (kind < 3) tokens[at] = random.pick(words.length > 0 ? words : tokens);
    else if (kind < 6) tokens[at] = edgeString(random);
    else if (kind < 7) tokens[at] = token + edgeString(random);
    else if (kind < 8) tokens.fill("", at, at + random.between(1, 4));
    else {
      const part = tokens.slice(at, at + random.between(1, 6)).join("");
      tokens[at] = part.slice(0, 100).repeat(random.chance(0.9) ? 1 : random.pick([40, 700])) + token;
    }
  }
  return tokens.join("");
}

const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null && !(value instanceof Uint8Array);

/** Changes one node of a tree of arrays, objects and scalars. With `keepsTypes`, an encoder can take the result. */
export function mutateValue(random: Prng, value: unknown, keepsTypes = false): unknown {
  if (!keepsTypes && random.chance(isRecord(value) ? 0.04 : 0.15))
    return random.pick<unknown>([null, true, -1, 0.5, "", "a", [], {}, [value], [null], { toString: value }]);
  if (Array.isArray(value)) {
    const items: readonly unknown[] = value;
    if (items.length === 0) return items;
    const at = random.below(items.length);
    if (random.chance(0.7)) return items.with(at, mutateValue(random, items[at], keepsTypes));
    if (!keepsTypes && random.chance(0.01)) return new Array<unknown>(LONG_LIST).fill(random.pick([{}, 0, "a"]));
    const copies = new Array<unknown>(random.pick([0, 0, 2, 2, items.length > 9 ? 3 : 130])).fill(items[at]);
    return items.toSpliced(at, 1, ...copies);
  }
  if (isRecord(value)) {
    const names = Object.keys(value).filter((name) => !keepsTypes || name !== "type");
    if (!keepsTypes && random.chance(0.03)) return { ...value, [edgeString(random)]: 1 };
    if (names.length === 0) return value;
    const name = random.pick(names);
    const isDropped = !keepsTypes && random.chance(0.08);
    return { ...value, [name]: isDropped ? undefined : mutateValue(random, value[name], keepsTypes) };
  }
  if (value instanceof Uint8Array)
    return random.chance(0.7) ? mutateBytes(random, value) : Buffer.from(edgeString(random));
  if (typeof value === "string") return random.chance(0.5) ? mutateText(random, value) : edgeString(random);
  if (typeof value === "number") return random.chance(0.3) ? value + random.pick([-1, 1]) : Number(edgeInteger(random));
  if (typeof value === "bigint") return edgeInteger(random);
  return typeof value === "boolean" ? !value : value;
}

/** The JSON of a mutated value, which is rarely malformed. */
export function mutateJson(random: Prng, value: unknown): string {
  let changed = value;
  for (let times = fewTimes(random); times > 0; times--) changed = mutateValue(random, changed);
  const text = JSON.stringify(changed) ?? "";
  return random.chance(0.07) && text.length < LONG_LIST ? mutateText(random, text) : text;
}
