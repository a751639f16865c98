/** Requests that create a credential. After a login with a password, the node asks for that password again. */

import type { InputOf, ResponseOf } from "../../api/route.ts";
import type { userRoutes } from "../../api/users.ts";
import { hasCode } from "../../base/errors.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";
import { CliFailure } from "../failure.ts";
import { readSecret } from "./password.ts";

/** The password comes from `PGPASSWORD` or the profile, else from the terminal. */
export async function changeCredentials<R extends (typeof userRoutes)["setPassword" | "createKey" | "createToken"]>(
  context: CommandContext,
  options: ClientOptions,
  route: R,
  input: InputOf<R>,
): Promise<ResponseOf<R>> {
  const client = apiClient(context, options);
  try {
    return await client.call(route, input);
  } catch (error) {
    if (!hasCode(error, "ACCESS_DENIED") || error.details["reason"] !== "password-required") throw error;
  }
  const { password } = endpointsOf(context, options).credentials;
  if (password === undefined && !process.stdin.isTTY) {
    throw new CliFailure("permission", "Cannot change the credentials: the current password is required", {
      next: "set PGPASSWORD, or use a terminal",
    });
  }
  const currentPassword = password ?? (await readSecret(context, "current password", { isNew: false }));
  return await client.call(route, { ...input, currentPassword });
}
