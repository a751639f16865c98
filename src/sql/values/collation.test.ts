import { expect, test } from "vitest";
import { icuCollation } from "./collation.ts";

const { compare } = icuCollation(0, "", "en").icu ?? expect.unreachable();

test("compare() does not pass ICU a run of marks that takes it hours", () => {
  expect(compare(`a${"\u0f73".repeat(1_000_000)}`, `B${"\u0f75".repeat(1_000_000)}`)).toBeLessThan(0);
  expect(compare(`A${"\u0f73".repeat(90_000)}b`, `a${"\u0f73".repeat(90_000)}C`)).toBeLessThan(0);
});

// ICU orders the acute accent (U+0301) before the grave accent (U+0300).
test.for(["\u0302", "\u{1d185}"])("compare() follows ICU up to 30 marks in a row, at every offset: %j", (mark) => {
  for (let offset = 1; offset <= 40; offset++) {
    const order = (marks: number): number => {
      const prefix = "a".repeat(offset) + mark.repeat(marks - 1);
      return Math.sign(compare(`${prefix}\u0301`, `${prefix}\u0300`));
    };
    expect([order(30), order(31)]).toEqual([-1, 1]);
  }
});

test("compare() orders by code point after 100,000 characters", () => {
  const order = (length: number): number => Math.sign(compare("a".padStart(length, "é"), "B".padStart(length, "é")));
  expect([order(100_000), order(100_001)]).toEqual([-1, 1]);
});
