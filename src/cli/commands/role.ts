/** `althing role create | list | show | delete | grant | revoke`: named sets of permissions. */
import { roleRoutes } from "../../api/users.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { clusterHint } from "../invocation.ts";
import { shrink } from "../table.ts";
import { permissionOf, showPermission } from "../users/permission-text.ts";

const columns = ["NAME", shrink("PERMISSIONS")];

export async function create(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await apiClient(context, options).call(roleRoutes.create, { name });
  output.record({ name });
  output.line(`created the role ${name}`);
  output.note(`Grant it permissions: ${clusterHint(`role grant ${name} all database:althing`)}`);
  output.note(`Grant it to a user: ${clusterHint(`user grant USER role ${name}`)}`);
}

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const { roles } = await apiClient(context, options).call(roleRoutes.list);
  output.record({ roles });
  if (roles.length === 0) return output.note(`No roles yet: ${clusterHint("role create NAME")}`);
  output.table(
    columns,
    roles.map(({ name, permissions }) => [name, permissions.map(showPermission).join("; ")]),
  );
}

export async function show(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const role = await apiClient(context, options).call(roleRoutes.show, { name });
  output.record(role);
  output.line(role.name);
  for (const permission of role.permissions) output.line(`  allow ${showPermission(permission)}`);
}

export async function remove(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await apiClient(context, options).call(roleRoutes.remove, { name });
  output.record({ name, deleted: true });
  output.line(`deleted the role ${name}, and revoked it from all users`);
}

export async function changePermissions(
  change: "grant" | "revoke",
  context: CommandContext,
  name: string,
  actions: string,
  resource: string,
  options: ClientOptions,
): Promise<void> {
  const { output } = context;
  const request = { name, permissions: [permissionOf(actions, resource)] };
  const role = await apiClient(context, options).call(roleRoutes[change], request);
  output.record(role);
  const permissions = role.permissions.map(showPermission);
  output.line(`${name} has ${permissions.length === 0 ? "no permissions" : `permissions: ${permissions.join("; ")}`}`);
}
