/** Connects a command to the JSON API of the cluster that the flags, the environment or the profile name. */

import { AlthingError } from "../base/errors.ts";
import { ApiClient } from "../client/http/api-client.ts";
import { type ClientOptions, type CommandContext, DEFAULT_TIMEOUT_MS } from "./context.ts";
import { endpointsOf } from "./endpoints.ts";

/** `timeoutMs` applies if there is no `--timeout`. */
export function apiClient(
  context: CommandContext,
  options: ClientOptions,
  timeoutMs: number = DEFAULT_TIMEOUT_MS,
): ApiClient {
  const { urls, credentials } = endpointsOf(context, options);
  return new ApiClient(urls, { timeoutMs: options.timeout ?? timeoutMs, signal: context.signal, credentials });
}

/** For the `catch` of a request that a command can do without. Throws a bug, and anything after an interruption. */
export function requestError(error: unknown, signal: AbortSignal): AlthingError {
  if (signal.aborted || !(error instanceof AlthingError)) throw error;
  return error;
}
