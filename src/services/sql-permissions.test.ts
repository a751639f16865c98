import { expect, test } from "vitest";
import type { Authorizer } from "../access/authorizer.ts";
import type { Principal } from "../access/principal.ts";
import { SessionPermissions } from "./sql-permissions.ts";

/** Nothing else is called. */
const denying = (isWithinToken: boolean): Authorizer =>
  ({ allow: () => false, denial: () => undefined, isWithinRestrictions: () => isWithinToken }) as unknown as Authorizer;
const anna = { user: "anna", credential: { type: "password" } } as Principal;

test("the hint does not suggest a grant if the token lacks the permission", () => {
  const fields = { detail: 'The token of user "anna" does not include the permission connect.' };
  expect(() => new SessionPermissions(denying(false), anna, "shop")).toThrow(
    expect.objectContaining({ fields: expect.objectContaining(fields) }),
  );
});

test.each([
  ["shop", "An administrator can run: althing user grant anna connect database:shop"],
  ["$(id)", "An administrator can run: althing user grant anna connect 'database:$(id)'"],
  ["*", undefined],
])("the hint for the database %s grants only that database", (database, hint) => {
  expect(() => new SessionPermissions(denying(true), anna, database)).toThrow(
    expect.objectContaining({ code: "42501", hint }),
  );
});
