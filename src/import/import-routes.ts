/**
 * The routes of the JSON API for imports.
 *
 * import/needs-users. The caller chooses an address that the nodes connect to, as for a webhook, and the source defines
 *     roles and code, as a backup does. So an import and a subscription need the permission `users`. A file of the
 *     nodes also needs `operate`.
 */
import type { Authorizer } from "../access/authorizer.ts";
import type { importRoutes } from "../api/imports.ts";
import type { ApiCall, Handlers } from "../protocols/api/route.ts";
import type { NodeImports } from "./node-imports.ts";
import { sourceUrl } from "./source-address.ts";

export function importHandlers({ admin }: NodeImports, access: Authorizer): Handlers<typeof importRoutes> {
  const audited = <T>({ principal }: ApiCall, action: string, target: string, work: () => Promise<T>): Promise<T> =>
    access.audited(principal, { category: "admin", action: `import.${action}`, target }, work);
  return {
    list: async () => ({ imports: await (await admin()).list() }),
    show: async ({ names }) => await (await admin()).show(names.database),
    check: (call) =>
      audited(call, "check", sourceUrl(call.input.source), async () => (await admin()).check(call.input)),
    create: (call) =>
      audited(call, "create", sourceUrl(call.input.source), async () => (await admin()).create(call.input)),
    cutover: (call) =>
      audited(call, "cutover", call.names.database, async () => (await admin()).cutover(call.names.database)),
    cancel: (call) =>
      audited(call, "cancel", call.names.database, async () =>
        (await admin()).cancel(call.names.database, call.input.force === true),
      ),
  };
}
