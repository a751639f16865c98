/** `althing user create | list | show | delete | password | grant | revoke`: users and their permissions. */

import { type UserJson, userRoutes } from "../../api/users.ts";
import { shellWord } from "../../base/shell-word.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint, hint } from "../invocation.ts";
import { right, shrink } from "../table.ts";
import { changeCredentials } from "../users/change-credentials.ts";
import { readSecret } from "../users/password.ts";
import { permissionOf, showPermission } from "../users/permission-text.ts";

interface UserCreateOptions extends ClientOptions {
  readonly admin?: boolean;
  readonly password?: boolean;
}

const columns = ["NAME", shrink("PERMISSIONS"), right("KEYS"), "PASSWORD"];

export async function create(context: CommandContext, name: string, options: UserCreateOptions): Promise<void> {
  const { output } = context;
  const admin = options.admin === true;
  const password = options.password === true ? { password: await readSecret(context, `password of ${name}`) } : {};
  await apiClient(context, options).call(userRoutes.create, { name, admin, ...password });
  output.record({ name, admin });
  output.line(`created ${name}`);
  if (!admin) output.note(`Grant ${name} permissions: ${clusterHint(`user grant ${name} all database:althing`)}`);
  output.note(
    `Create an access key for S3, or a token: ${clusterHint(`key create ${name}`)}, ${clusterHint(`token create ${name}`)}`,
  );
}

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const users = await allUsers(apiClient(context, options));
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
    const { users, more } = await client.call(userRoutes.list, { after: found.at(-1)?.name });
    found.push(...users);
    if (!more) return found;
  }
}

export async function show(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const user = await apiClient(context, options).call(userRoutes.show, { name });
  output.record(user);
  output.line(`${user.name}${user.admin ? ", an administrator" : ""}${user.password ? ", with a password" : ""}`);
  for (const role of user.roles) output.line(`  role  ${role}`);
  for (const permission of user.permissions) output.line(`  allow ${showPermission(permission)}`);
  for (const { id, usable } of user.accessKeys)
    output.line(`  key   ${id}${usable ? "" : " (not usable: its secret was encrypted by another cluster)"}`);
  for (const { id, description } of user.tokens) output.line(`  token ${id} ${description}`.trimEnd());
}

export async function remove(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await apiClient(context, options).call(userRoutes.remove, { name });
  output.record({ name, deleted: true });
  output.line(`deleted ${name}, with all access keys and tokens`);
}

export async function password(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const body = { password: await readSecret(context, `password of ${name}`) };
  await changeCredentials(context, options, userRoutes.setPassword, { name, ...body });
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
      ? { admin: true as const }
      : actions === "role"
        ? { roles: [resource] }
        : { permissions: [permissionOf(actions, resource)] };
  const user = await apiClient(context, options).call(userRoutes[change], { name, ...request });
  output.record(user);
  const permissions = user.admin ? ["everything"] : grantsOf(user);
  output.line(`${name} has ${permissions.length === 0 ? "no permissions" : `permissions: ${permissions.join("; ")}`}`);
}

const grantsOf = ({ roles, permissions }: UserJson): readonly string[] => [
  ...roles.map((role) => `role ${role}`),
  ...permissions.map(showPermission),
];
