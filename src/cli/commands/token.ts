/** `althing token create | login | list | delete | rotate-key`: bearer tokens for the CLI, clients and the HTTP API. */
import { loginRoutes, type TokenJson, userRoutes } from "../../api/users.ts";
import { hasCode } from "../../base/errors.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { toFailure } from "../failure.ts";
import { showDuration, showTime } from "../show.ts";
import { shrink } from "../table.ts";
import { changeCredentials } from "../users/change-credentials.ts";
import { afterWrongPassword, readSecret } from "../users/password.ts";
import { type PermissionJson, showPermission } from "../users/permission-text.ts";
import { allUsers } from "./user.ts";

interface TokenCreateOptions extends ClientOptions {
  readonly expiresIn?: number;
  readonly description?: string;
  readonly allow?: readonly PermissionJson[];
}

const columns = ["TOKEN", "USER", "EXPIRES", shrink("RESTRICTED TO"), shrink("DESCRIPTION")];

/** Prints the token as a shell variable. It cannot be retrieved later. */
export async function create(context: CommandContext, user: string, options: TokenCreateOptions): Promise<void> {
  const { output } = context;
  const body = { description: options.description, ttlMs: options.expiresIn, permissions: options.allow };
  const created = await changeCredentials(context, options, userRoutes.createToken, { name: user, ...body });
  output.record(created);
  output.line(`ALTHING_TOKEN=${created.token}`);
  output.note(`Save the token now: it is not shown again. Its id is ${created.id}`);
}

export async function login(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const password = await readSecret(context, `password of ${name}`, { isNew: false });
  const { token, ttlMs } = await apiClient(context, options)
    .call(loginRoutes.logIn, { name, password })
    .catch((error: unknown) => {
      throw hasCode(error, "UNAUTHENTICATED") ? toFailure(error).with({ next: afterWrongPassword() }) : error;
    });
  output.record({ token, ttlMs });
  output.line(`ALTHING_TOKEN=${token}`);
  output.note(`It is valid for ${showDuration(ttlMs)}, or until the password changes`);
}

export async function list(context: CommandContext, user: string | undefined, options: ClientOptions): Promise<void> {
  const { output } = context;
  const client = apiClient(context, options);
  const users = user === undefined ? await allUsers(client) : [await client.call(userRoutes.show, { name: user })];
  const tokens = users.flatMap(({ name, tokens: all }) => all.map((token) => ({ ...token, user: name })));
  output.record({ tokens });
  if (tokens.length === 0) return;
  output.table(
    columns,
    tokens.map((token) => [
      token.id,
      token.user,
      expiryOf(token),
      token.permissions?.map(showPermission).join("; ") ?? "",
      token.description,
    ]),
  );
}

function expiryOf({ usable, expiresAtMs }: TokenJson): string {
  if (!usable) return "not usable: signed with an earlier key";
  return expiresAtMs === null ? "never" : showTime(expiresAtMs);
}

export async function remove(context: CommandContext, user: string, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await apiClient(context, options).call(userRoutes.removeToken, { name: user, id });
  output.record({ id, deleted: true });
  output.line(`deleted ${id}`);
}

export async function rotateKey(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  await apiClient(context, options).call(loginRoutes.rotateKey);
  output.record({ rotated: true });
  output.line("rotated the key: all earlier tokens are invalid");
  output.note("Passwords, access keys, client certificates and each node's admin.token still work");
}
