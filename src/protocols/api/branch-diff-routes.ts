/** The comparison of branches in the JSON API. `docs/reference/http-api.md` describes the route. */
import type { BranchAdmin } from "../../api/branch-admin.ts";
import type { branchDiffRoutes } from "../../api/branch-diff.ts";
import type { Handlers } from "./route.ts";

export function branchDiffHandlers(admin: Pick<BranchAdmin, "diff">): Handlers<typeof branchDiffRoutes> {
  return { diff: ({ input }) => admin.diff(input) };
}
