/** The response schemas of the user API, limited to the fields that commands read. */
import * as v from "valibot";
import type { ResponseSchema } from "../../client/http/api-client.ts";
import type { PermissionJson } from "./permission-text.ts";

export interface RoleJson {
  readonly name: string;
  readonly permissions: readonly PermissionJson[];
}

export interface TokenJson {
  readonly id: string;
  readonly description: string;
  readonly expiresAtMs: number | null;
  readonly permissions: readonly PermissionJson[] | null;
  readonly usable: boolean;
}

export interface UserJson extends RoleJson {
  readonly admin: boolean;
  readonly roles: readonly string[];
  readonly password: boolean;
  readonly accessKeys: readonly { readonly id: string; readonly usable: boolean }[];
  readonly tokens: readonly TokenJson[];
}

const permissions = v.array(v.looseObject({ actions: v.array(v.string()), resource: v.string() }));

export const roleResponse: ResponseSchema<RoleJson> = v.looseObject({ name: v.string(), permissions });

export const rolesResponse: ResponseSchema<{ readonly roles: readonly RoleJson[] }> = v.looseObject({
  roles: v.array(roleResponse),
});

export const userResponse: ResponseSchema<UserJson> = v.looseObject({
  name: v.string(),
  admin: v.boolean(),
  roles: v.array(v.string()),
  permissions,
  password: v.boolean(),
  accessKeys: v.array(v.looseObject({ id: v.string(), usable: v.boolean() })),
  tokens: v.array(
    v.looseObject({
      id: v.string(),
      description: v.string(),
      expiresAtMs: v.nullable(v.number()),
      permissions: v.nullable(permissions),
      usable: v.boolean(),
    }),
  ),
});

export const usersResponse: ResponseSchema<{ readonly users: readonly UserJson[]; readonly more: boolean }> =
  v.looseObject({
    users: v.array(userResponse),
    more: v.boolean(),
  });

export const keyResponse: ResponseSchema<{ readonly id: string; readonly secret: string; readonly user: string }> =
  v.looseObject({ id: v.string(), secret: v.string(), user: v.string() });
