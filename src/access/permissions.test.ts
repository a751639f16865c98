import { expect, test } from "vitest";
import { checkPermissions, permissionList } from "./permissions.ts";
import type { Permission } from "./principal.ts";

const onBranch = (name: string): readonly Permission[] => [
  { actions: ["connect"], resource: { type: "branch", name } },
];

test("a permission on a branch is stored only after the upgrade is finalized, and names a valid branch", () => {
  const check = (name: string, isActive: boolean) => () =>
    checkPermissions(onBranch(name), 1, "grant", { isActive: () => isActive });
  expect(check("pr-1", false)).toThrow(/althing upgrade finalize/);
  expect(check("pr~1", true)).toThrow(/lower-case letters/);
  for (const name of ["pr-1", "*"]) {
    expect(check(name, true)).not.toThrow();
    expect(permissionList.decode(permissionList.encode(onBranch(name)))).toEqual(onBranch(name));
  }
});
