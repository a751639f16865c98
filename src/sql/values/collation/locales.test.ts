// @slow
import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { compareBytes } from "../../../base/bytes.ts";
import { Prng } from "../../../base/prng.ts";
import { encodeKey } from "../key-codec.ts";
import { textType } from "../text-types.ts";
import { builtinTypes } from "../type-registry.ts";
import type { TextOrder } from "./locale-order.ts";
import { type Locale, orderNamed, orderNameOf } from "./locales.ts";
import { icuTables, libcTables } from "./recorded-tables.ts";

const orderOf = (locale: Locale): TextOrder => orderNamed(orderNameOf(locale)) ?? expect.unreachable();

const keyOf = (order: TextOrder, text: string, isDescending = false): Uint8Array =>
  encodeKey([text], [{ type: textType, isDescending, areNullsFirst: false, order }], builtinTypes);

const PIECES = [
  ...Array.from("aAbchHlLzZ019 -_.,·äÄåáßæøñčıİийЙαΩ中文あアー가😀\u0301\u0001\u0378"),
  "a".repeat(99),
  "ch",
  "aa",
];

/** Many differ in one piece only, so that the lower levels decide. */
function pairs(random: Prng, count: number): readonly (readonly [string, string])[] {
  return Array.from({ length: count }, () => {
    const pieces = Array.from({ length: random.between(1, 4) }, () => random.pick(PIECES));
    const other = pieces.with(random.below(pieces.length), random.chance(0.2) ? "" : random.pick(PIECES));
    return [pieces.join(""), random.chance(0.2) ? pieces.join("").toUpperCase() : other.join("")];
  });
}

const OPTIONS = ["kn", "kf-upper", "kf-lower", "ka-shifted", "ks-level1", "ks-level2", "ks-level1-kc"];
const ICU = [
  ..."en sv da cs es tr fr-CA th ru el ja ko zh zh-TW de-u-co-phonebk es-u-co-trad".split(" "),
  ...OPTIONS.map((it) => `en-u-${it}`),
];

test.for<Locale>([
  ...["en_US", "cs_CZ", "fr_CA", "en_CA"].map((locale) => ({ provider: "libc" as const, locale })),
  ...ICU.map((locale) => ({ provider: "icu" as const, locale })),
  ...OPTIONS.map((it) => ({ provider: "icu" as const, locale: `und-u-${it}`, isNondeterministic: true })),
])("collation/key-order: $locale, $isNondeterministic", (locale) => {
  const order = orderOf(locale);
  const wrong = pairs(new Prng(1), 1_500).filter(([a, b]) => {
    const sign = Math.sign(order.compare(a, b));
    return (
      Math.sign(compareBytes(keyOf(order, a), keyOf(order, b))) !== sign ||
      Math.sign(compareBytes(keyOf(order, b, true), keyOf(order, a, true))) !== sign ||
      (order.identityOf(a) === order.identityOf(b)) !== (sign === 0)
    );
  });
  expect(wrong).toEqual([]);
});

test("collation/frozen-tables: neither the tables nor the keys change", () => {
  const hash = createHash("sha256").update(JSON.stringify([icuTables, libcTables]));
  for (const order of [
    orderOf({ provider: "libc", locale: "en_US" }),
    ...ICU.map((locale) => orderOf({ provider: "icu", locale })),
  ])
    hash.update(order.name).update(keyOf(order, PIECES.join("")));
  expect(hash.digest("hex").slice(0, 16)).toMatchInlineSnapshot(`"059f28f00618b612"`);
});

test("compare() orders by code point after 100,000 characters, and never finds such strings equal", () => {
  const { compare } = orderOf({ provider: "icu", locale: "und-u-ks-level1", isNondeterministic: true });
  const order = (length: number): number => Math.sign(compare("a".padStart(length, "é"), "B".padStart(length, "é")));
  expect([order(100_000), order(100_001)]).toEqual([-1, 1]);
  expect(compare(`a${"\u0f73".repeat(1_000_000)}`, `B${"\u0f75".repeat(1_000_000)}`)).toBeLessThan(0);
});
