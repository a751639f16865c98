/** `althing key create | list | delete`: the access keys with which S3 clients sign their requests. */
import { userRoutes } from "../../api/users.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { changeCredentials } from "../users/change-credentials.ts";
import { readSecret } from "../users/password.ts";
import { allUsers } from "./user.ts";

interface KeyCreateOptions extends ClientOptions {
  readonly id?: string;
}

const columns = ["KEY", "USER", "STATE"];

/** Prints the key as shell variables. The secret cannot be retrieved later. */
export async function create(context: CommandContext, user: string, options: KeyCreateOptions): Promise<void> {
  const { output } = context;
  const { id } = options;
  const given = id === undefined ? {} : { id, secret: await readSecret(context, `secret of ${id}`) };
  const key = await changeCredentials(context, options, userRoutes.createKey, { name: user, ...given });
  output.record(key);
  output.line(`AWS_ACCESS_KEY_ID=${key.id}`);
  output.line(`AWS_SECRET_ACCESS_KEY=${key.secret}`);
  output.note("Save the secret now: it is not shown again");
}

export async function list(context: CommandContext, user: string | undefined, options: ClientOptions): Promise<void> {
  const { output } = context;
  const client = apiClient(context, options);
  const users = user === undefined ? await allUsers(client) : [await client.call(userRoutes.show, { name: user })];
  const keys = users.flatMap(({ name, accessKeys }) =>
    accessKeys.map(({ id, usable }) => ({ id, user: name, usable })),
  );
  output.record({ accessKeys: keys });
  if (keys.length > 0)
    output.table(
      columns,
      keys.map(({ id, user: name, usable }) => [
        id,
        name,
        usable ? "" : "not usable: its secret was encrypted by another cluster",
      ]),
    );
}

export async function remove(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await apiClient(context, options).call(userRoutes.removeKey, { id });
  output.record({ id, deleted: true });
  output.line(`deleted ${id}`);
}
