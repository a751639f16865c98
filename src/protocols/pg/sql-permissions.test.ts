import { expect, test } from "vitest";
import type { Authorizer } from "../../access/authorizer.ts";
import type { Principal } from "../../access/principal.ts";
import { SessionPermissions } from "./sql-permissions.ts";

const denyAll = { allow: () => false, denial: () => undefined } as unknown as Authorizer; // nothing else is called
const anna = { user: "anna", credential: { type: "password" }, restrictions: [] } as unknown as Principal;

test("the hint does not suggest a grant if the token lacks the permission", () => {
  const access = {
    allow: () => false,
    denial: () => undefined,
    isWithinRestrictions: () => false,
  } as unknown as Authorizer;
  const narrowed = { ...anna, restrictions: [[]] } as unknown as Principal;
  const fields = { detail: 'The token of user "anna" does not include the permission connect.' };
  expect(() => new SessionPermissions(access, narrowed, "shop")).toThrow(
    expect.objectContaining({ fields: expect.objectContaining(fields) }),
  );
});

test.each([
  ["shop", "An administrator can run: althing user grant anna connect database:shop"],
  ["$(id)", "An administrator can run: althing user grant anna connect 'database:$(id)'"],
  ["*", undefined],
])("the hint for the database %s grants only that database", (database, hint) => {
  expect(() => new SessionPermissions(denyAll, anna, database)).toThrow(
    expect.objectContaining({ code: "42501", hint }),
  );
});
