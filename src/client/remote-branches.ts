/** The administration of branches over the JSON API. */
import type { BranchAdmin } from "../api/branch-admin.ts";
import type { branchRoutes } from "../api/branches.ts";
import type { Credentials } from "./credentials.ts";
import type { ApiClient } from "./http/api-client.ts";

/** Longer than an election. */
const TIMEOUT_MS = 40_000;

export function remoteBranchAdmin(
  urls: readonly string[],
  credentials: Credentials,
  signal?: AbortSignal,
): BranchAdmin {
  // Most clients never use these modules.
  const call = async <T>(send: (api: ApiClient, routes: typeof branchRoutes) => Promise<T>): Promise<T> => {
    const [client, api] = await Promise.all([import("./http/api-client.ts"), import("../api/branches.ts")]);
    const options = { credentials, timeoutMs: TIMEOUT_MS, signal: signal ?? new AbortController().signal };
    return await send(new client.ApiClient(urls, options), api.branchRoutes);
  };
  return {
    list: async () => (await call((api, routes) => api.call(routes.list))).branches,
    show: (branch) => call((api, routes) => api.call(routes.show, { branch })),
    create: (branch, options) => call((api, routes) => api.call(routes.create, { ...options, branch })),
    reset: (branch, options) => call((api, routes) => api.call(routes.reset, { ...options, branch })),
    delete: (branch, generation) => call((api, routes) => api.call(routes.delete, { branch, generation })),
    credentials: (branch, generation) =>
      call(async (api, routes) => {
        const secrets = await api.call(routes.credentials, { branch, generation });
        return { ...secrets, endpoint: api.endpoint };
      }),
    diff: (request) =>
      call(async (api) => await api.call((await import("../api/branch-diff.ts")).branchDiffRoutes.diff, request)),
  };
}
