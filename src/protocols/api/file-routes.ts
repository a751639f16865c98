/** The calls of `fs/files/file-service.ts` as routes, such as `POST files/stat`. Contents: `file-contents.ts`. */

import type { linkRoutes } from "../../api/files.ts";
import { fileRoutes } from "../../api/files.ts";
import type { FileCalls } from "../../fs/files/file-service.ts";
import { requestTokenIn, TOKEN_HEADER } from "../../fs/files/request-tokens.ts";
import type { StoredFiles } from "../../fs/files/stored-files.ts";
import { accessesOf, type FileGuard, type ObjectLockChange } from "./file-guard.ts";
import { type Handlers, serviceHandlers } from "./route.ts";

const changesObjectLock = (request: object): request is ObjectLockChange => "defaultRetention" in request;

export function fileHandlers(files: StoredFiles, guard: FileGuard): Handlers<typeof fileRoutes> {
  return serviceHandlers<"files", FileCalls>(fileRoutes, async (name, parsed, { request, principal, signal }) => {
    const admitting = await guard.check(request, principal, accessesOf[name](parsed));
    const pinned = files.pinnedTo(admitting);
    const isForBrowser = name === "cors" || name === "presign";
    const service = isForBrowser ? pinned.withBrowserCalls(() => guard.browserCalls(principal)) : pinned;
    const retried = name === "remove" ? { request: requestTokenIn(request.headers[TOKEN_HEADER]) } : {};
    const call = () => service.call(name, parsed, { signal, ...retried });
    const result = await (changesObjectLock(parsed) ? guard.auditObjectLock(principal, parsed, call) : call());
    return "buckets" in result ? { ...result, buckets: guard.visibleBuckets(principal, result.buckets) } : result;
  });
}

export const linkHandlers = (guard: FileGuard): Handlers<typeof linkRoutes> => ({
  create: async ({ input: { path, ttlMs }, request, principal }) => ({
    token: await guard.issueLink(request, principal, path, ttlMs),
  }),
});
