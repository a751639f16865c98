import { expect, test } from "vitest";
import { comparePadded } from "./text-order.ts";

test("char(n) sorts by the UTF-8 bytes of its text without the padding", () => {
  const characters = ["", " ", "\t", "a", "\uffee", "😀"];
  const texts = characters.flatMap((a) => characters.flatMap((b) => characters.map((c) => a + b + c)));
  const bytesOf = (text: string): Buffer => Buffer.from(text.replace(/ +$/, ""));
  const wrong = texts.flatMap((a) =>
    texts.filter((b) => Math.sign(comparePadded(a, b)) !== Buffer.compare(bytesOf(a), bytesOf(b))).map((b) => [a, b]),
  );
  expect(wrong).toEqual([]);
});
