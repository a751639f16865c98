/** The HTTP reference and the OpenAPI document follow the routes of `src/api/`. */
// @slow
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { httpPagePath, httpReference, openApiPath } from "../../scripts/lib/http-reference.ts";
import { root } from "../../scripts/lib/repository.ts";

test("the HTTP reference and the OpenAPI document are what the routes make them", () => {
  const { page, openApi } = httpReference();
  expect(readFileSync(join(root, httpPagePath), "utf8"), "run: npm run generate").toBe(page);
  expect(readFileSync(join(root, openApiPath), "utf8"), "run: npm run generate").toBe(openApi);
});
