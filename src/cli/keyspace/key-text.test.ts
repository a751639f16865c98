import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { KeyJson } from "../../api/keys-json.ts";
import { printable } from "../text-width.ts";
import { parseKey, showKey } from "./key-text.ts";

const special = fc.constantFrom(...'\n\t\0\x7f\x85\u2028\u202e \u00a0\\"[nü'.split(""), "0x", "stored 0x");
const text = fc.oneof(fc.string({ unit: special }), fc.string({ unit: "binary" }));
const key: fc.Arbitrary<KeyJson> = fc.oneof(
  fc.record({ text }),
  fc.record({ tuple: fc.array(fc.oneof(text, fc.integer(), fc.array(text))) }),
  fc.uint8Array().map((bytes) => ({ base64: Buffer.from(bytes).toString("base64") })),
);

test("parseKey() reads what showKey() prints, which has no control characters or outer spaces", async () => {
  await fc.assert(
    fc.property(key, (one) => {
      const shown = showKey(one);
      expect(parseKey(shown)).toEqual(one);
      expect(printable(shown).trim()).toBe(shown);
    }),
  );
});

test.each([
  ["a b", "a b"],
  ["a\\nb", "a\\nb"],
  ["a\nb", '"a\\nb"'],
  ["\x7f", '"\\u007f"'],
  ["", '""'],
  ["a ", '"a "'],
  ["stored 0x00", '"stored 0x00"'],
])("showKey() prints the string %j as %s", (string, shown) => {
  expect(showKey({ text: string })).toBe(shown);
});
