import { expect, test } from "vitest";
import { patternOf } from "./job-storage.ts";

test.each([
  ["b/*.txt", "b/ü.txt", true],
  ["b/*.txt", "b/.txt", true],
  ["b/*.txt", "b/a/a.txt", false],
  ["b/*.txt", "b/a.txt.gz", false],
  ["b/*.txt", "b/a-txt", false],
  ["b/**.txt", "b/a/a\n.txt", true],
  ["b/***", "b/a/a", true],
  ["b/**/a*/*", "b/a/x/ab/c", true],
  ["b/**/a*/*", "b/x/ab/c/d", false],
  ["b/**/*.txt", "b/a.txt", true],
  ["b/**/a/**/*.txt", "b/x/y/a/b.txt", true],
  ["b/**/a.txt", "b/xa.txt", false],
  ["b/(a)+*", "b/(a)+", true],
  ["*", "", true],
])("the pattern %j matches %j: %s", (pattern, path, isMatch) => {
  expect(patternOf(pattern).test(path)).toBe(isMatch);
});

test("a pattern on which backtracking would never end is matched", () => {
  const pattern = patternOf(`b/${"**a*a".repeat(20)}!`);
  expect(["", "!"].map((last) => pattern.test(`b/${"a".repeat(1_000)}${last}`))).toEqual([false, true]);
});
