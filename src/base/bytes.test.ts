import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "./bytes.ts";

test("utf8() writes what a TextEncoder does, whatever the length and wherever other letters stand", () => {
  const encoder = new TextEncoder();
  for (let length = 0; length < 70; length++) {
    const text = "a~\0 ".repeat(20).slice(0, length);
    expect(utf8(text)).toEqual(encoder.encode(text));
    for (const odd of ["\x80", "ü", "€", "🙂", "\ud800"]) {
      const at = (length * 7) % (length + 1);
      const mixed = text.slice(0, at) + odd + text.slice(at);
      expect(utf8(mixed)).toEqual(encoder.encode(mixed));
    }
  }
});

test("fromUtf8() keeps a byte order mark at the start", () => {
  expect(fromUtf8(utf8("\ufeffa"))).toBe("\ufeffa");
});
