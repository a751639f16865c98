/** The tiers together run every test file once. */
import { globSync } from "node:fs";
import { expect, test } from "vitest";
import { root } from "../../scripts/lib/repository.ts";
import { allTestFiles, isLeftOutOfTiers, projectOf, projects, testFiles, tierOf, tierPatterns } from "../tiers.ts";

test("each test file is in exactly one tier of one project", () => {
  for (const project of projects) {
    const both = [...testFiles(project, "quick"), ...testFiles(project, "full")];
    expect(both.sort()).toEqual(testFiles(project, undefined).filter((path) => !isLeftOutOfTiers(path)));
    expect(testFiles(project, "quick").length).toBeGreaterThan(0);
  }
  expect(allTestFiles().map(projectOf).length).toBeGreaterThan(500);
  expect(() => projectOf("test/elsewhere/a.test.ts")).toThrow("belongs to no project");
});

test("each name in the lists of tiers matches a file", () => {
  const names = tierPatterns.flatMap((pattern) => {
    const [, before = pattern, choices = "", after = ""] = /^(.*)\{(.*)\}(.*)$/.exec(pattern) ?? [];
    return choices.split(",").map((choice) => before + choice + after);
  });
  expect(names.filter((name) => globSync(name, { cwd: root }).length === 0)).toEqual([]);
});

test("a unit test that needs a system package is in the full tier", () => {
  expect(tierOf("src/host/postgres/pg-link.test.ts")).toBe("full");
  expect(tierOf("src/base/bytes.test.ts")).toBe("quick");
});
