/** The list of public names is current, and the public types expose no internal members. Needs `tsc -b` first. */
// @slow
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { apiPage, apiPagePath } from "../../scripts/lib/api-page.ts";
import { root } from "../../scripts/lib/repository.ts";

let page = "";
beforeAll(() => {
  page = apiPage();
});

test("api-names.md is current; run `npm run generate api` after a change of the API", () => {
  expect(readFileSync(join(root, apiPagePath), "utf8")).toBe(page);
});

test("the list reaches exports, options, methods of results and string values", () => {
  for (const name of ["openEngine", "initialDelayMs", "timeline", '"run-parked"'])
    expect(page).toContain(`\`${name}\``);
});

test("internal types and members are not reachable", () => {
  const internal = ["speculative", "guarded", "scanAll", "KeyAccess", "TransactionService", "Journal"];
  expect(internal.filter((name) => page.includes(`\`${name}\``))).toEqual([]);
  expect(page).toContain("- `SagaEngine`: `close`, `fork`, `list`, `register`, `run`, `schedules`, `start`\n");
});
