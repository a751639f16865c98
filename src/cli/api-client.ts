/** Connects a command to the JSON API of the cluster that the flags, the environment or the profile name. */

import { ApiClient } from "../client/http/api-client.ts";
import { type ClientOptions, type CommandContext, DEFAULT_TIMEOUT_MS } from "./context.ts";
import { endpointsOf } from "./endpoints.ts";

/** `timeoutMs` applies if there is no `--timeout`. */
export async function apiClient(
  context: CommandContext,
  options: ClientOptions,
  timeoutMs: number = DEFAULT_TIMEOUT_MS,
): Promise<ApiClient> {
  const { urls, credentials } = endpointsOf(context, options);
  return new ApiClient(urls, { timeoutMs: options.timeout ?? timeoutMs, signal: context.signal, credentials });
}
