/** The limits of the engine. Its results are compared with PostgreSQL in `random-calls.test.ts`. */
import { describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import { outcomeOf } from "../values/testing/test-environment.ts";
import { compilePattern } from "./regular-expression.ts";

const groupsOf = (source: string, text: string): readonly (readonly (string | undefined)[])[] =>
  Array.from(compilePattern(source).matches(text), ({ groups }) => groups);

describe("compilePattern", () => {
  it("finds the same matches when the cache of states overflows during a scan", () => {
    // The DFA has 2^17 states, about ten times what the cache holds.
    const prng = new Prng(1);
    const text = Array.from({ length: 30_000 }, () => (prng.chance(0.002) ? "😀" : prng.pick(["a", "b"]))).join("");
    const wanted = Array.from(text.matchAll(/😀([ab]{16})a/gu), (match) => [...match]);
    expect(wanted.length).toBeGreaterThan(10);
    expect(groupsOf("😀([ab]{16})a", text)).toEqual(wanted);
  });

  it("does not backtrack", () => {
    const text = "a".repeat(20_000);
    expect(compilePattern("^(a|aa)+(a*)*b").test(text)).toBe(false);
    expect(groupsOf("^(a|aa)*(?=b)", `${text}b`)).toEqual([[text, "aa"]]);
  });

  it.each([
    ["nesting", `${"(".repeat(5_000)}a${")".repeat(5_000)}`],
    ["groups", "(a)".repeat(5_000)],
    ["bounds", "((a{255}){255}){255}"],
    ["lookarounds", "(?=a)".repeat(31)],
  ])("rejects a pattern with too much %s", (_, source) => {
    expect(outcomeOf(() => String(compilePattern(source).test("a")))).toBe("2201B");
  });

  it("accepts patterns just within the limits", () => {
    expect(groupsOf(`${"(".repeat(990)}a${")".repeat(990)}`, "a")[0]).toHaveLength(991);
    expect(groupsOf("(.)".repeat(300), "é".repeat(300))[0]).toHaveLength(301);
    expect(compilePattern("(?=a)".repeat(30)).test("ba")).toBe(true);
  });
});
