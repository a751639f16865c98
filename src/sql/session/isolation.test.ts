/**
 * What sessions see of each other at each level: the scripts of `test/sql/isolation/`, with PostgreSQL's results. Their
 * sessions are on two nodes.
 */
// @slow
import { describe, expect, it } from "vitest";
import { differencesOf, isolationFiles, scenariosOf } from "./testing/memory-isolation.ts";

describe.each(isolationFiles())("%s", (file) => {
  it.each(scenariosOf(file))("$name", async (scenario) => {
    expect(await differencesOf(scenario)).toBe("");
  });
});
