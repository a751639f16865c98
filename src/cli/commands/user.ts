/** `althing user create | list | show | delete | password | grant | revoke`: users and their permissions. */

import { shellWord } from "../../base/shell-word.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint, hint } from "../invocation.ts";
import { anyResponse } from "../keyspace/responses.ts";
import type { Column } from "../table.ts";
import { changeCredentials } from "../users/change-credentials.ts";
import { readSecret } from "../users/password.ts";
import { permissionOf, showPermission } from "../users/permission-text.ts";
import { type UserJson, userResponse, usersResponse } from "../users/user-responses.ts";

interface UserCreateOptions extends ClientOptions {
  readonly admin?: boolean;
  readonly password?: boolean;
}

const columns: readonly Column[] = [
  { title: "NAME" },
  { title: "PERMISSIONS", shrink: true },
  { title: "KEYS", align: "right" },
  { title: "PASSWORD" },
];

export const pathOf = (name: string): string => `users/${encodeURIComponent(name)}`;

export async function create(context: CommandContext, name: string, options: UserCreateOptions): Promise<void> {
  const { output } = context;
  const admin = options.admin === true;
  const password = options.password === true ? { password: await readSecret(context, `password of ${name}`) } : {};
  const client = await apiClient(context, options);
  await client.post("users", { name, admin, ...password }, anyResponse);
  output.record({ name, admin });
  output.line(`created ${name}`);
  if (!admin) output.note(`Grant ${name} permissions: ${clusterHint(`user grant ${name} all database:althing`)}`);
  output.note(
    `Create an access key for S3, or a token: ${clusterHint(`key create ${name}`)}, ${clusterHint(`token create ${name}`)}`,
  );
}

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const users = await allUsers(await apiClient(context, options));
  output.record({ users });
  if (users.length === 0) {
    output.note(`No users yet: ${clusterHint("user create NAME")}`);
    return;
  }
  output.table(
    columns,
    users.map((user) => [
      user.name,
      user.admin ? "admin" : grantsOf(user).join("; "),
      String(user.accessKeys.length),
      user.password ? "yes" : "",
    ]),
  );
}

/** Fetches all users, one page at a time. */
export async function allUsers(client: ApiClient): Promise<readonly UserJson[]> {
  const found: UserJson[] = [];
  for (;;) {
    const after = found.at(-1)?.name;
    const query = after === undefined ? "" : `?after=${encodeURIComponent(after)}`;
    const { users, more } = await client.get(`users${query}`, usersResponse);
    found.push(...users);
    if (!more) return found;
  }
}

export async function show(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const user = await (await apiClient(context, options)).get(pathOf(name), userResponse);
  output.record({ ...user });
  output.line(`${user.name}${user.admin ? ", an administrator" : ""}${user.password ? ", with a password" : ""}`);
  for (const role of user.roles) output.line(`  role  ${role}`);
  for (const permission of user.permissions) output.line(`  allow ${showPermission(permission)}`);
  for (const { id, usable } of user.accessKeys)
    output.line(`  key   ${id}${usable ? "" : " (not usable: its secret was encrypted by another cluster)"}`);
  for (const { id, description } of user.tokens) output.line(`  token ${id} ${description}`.trimEnd());
}

export async function remove(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await (await apiClient(context, options)).post(`${pathOf(name)}/remove`, {}, anyResponse);
  output.record({ name, deleted: true });
  output.line(`deleted ${name}, with all access keys and tokens`);
}

export async function password(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const body = { password: await readSecret(context, `password of ${name}`) };
  await changeCredentials(context, options, { path: `${pathOf(name)}/password`, body, schema: anyResponse });
  output.record({ name, password: true });
  output.line(`set the password of ${name}`);
}

export async function changePermissions(
  change: "grant" | "revoke",
  context: CommandContext,
  name: string,
  actions: string,
  resource: string | undefined,
  options: ClientOptions,
): Promise<void> {
  const { output } = context;
  if ((actions === "admin") !== (resource === undefined)) {
    const missing = actions === "role" ? "the role's name" : "a resource";
    const reason = resource === undefined ? `${missing} is required` : "an administrator has access to all resources";
    throw new CliFailure("usage", `Cannot ${change} this: ${reason}`, {
      next: `${clusterHint(`user ${change} ${shellWord(name)} read,list BUCKET/PREFIX`)}; ${hint(`user ${change} --help`)} lists the resources`,
    });
  }
  const request =
    resource === undefined
      ? { admin: true }
      : actions === "role"
        ? { roles: [resource] }
        : { permissions: [permissionOf(actions, resource)] };
  const user = await (await apiClient(context, options)).post(`${pathOf(name)}/${change}`, request, userResponse);
  output.record({ ...user });
  const permissions = user.admin ? ["everything"] : grantsOf(user);
  output.line(`${name} has ${permissions.length === 0 ? "no permissions" : `permissions: ${permissions.join("; ")}`}`);
}

const grantsOf = ({ roles, permissions }: UserJson): readonly string[] => [
  ...roles.map((role) => `role ${role}`),
  ...permissions.map(showPermission),
];
