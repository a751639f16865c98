/**
 * Creates, lists, resets and deletes branches, for the JSON API and for the application that embeds the node.
 *
 * branch-admin/applied-everywhere. A reset or a deletion returns when every node that responds has applied it. So a
 *     client's next request does not reach the old contents through another node.
 */
import { ownCredentials } from "../access/branch-credentials.ts";
import type { Authorizer } from "../access/authorizer.ts";
import type { BranchAdmin, BranchInfo } from "../api/branch-admin.ts";
import { AlthingError, isCoreError } from "../base/errors.ts";
import type { BranchId } from "../keyspace/tablet-descriptor.ts";
import type { Branch, Branches } from "../node/branches/branch.ts";
import type { NodeFiles } from "../node/files/node-files.ts";
import type { QueryPeers } from "../sql/contract/activity.ts";

type Sizes = ReadonlyMap<BranchId, number> | undefined;

export interface BranchSources {
  readonly branches: Branches;
  readonly files: Pick<NodeFiles, "exclusiveBytes">;
}

/** `access` and `peers` are those of `main`. */
export function branchAdmin(sources: BranchSources, access: Authorizer, peers: QueryPeers): Omit<BranchAdmin, "diff"> {
  const { branches } = sources;
  // Branches are in the directory with the roles.
  const applyEverywhere = () => peers({ type: "refresh-roles" }, new AbortController().signal);
  return {
    list: async () => {
      await branches.refresh();
      return await describeBranches(sources);
    },
    show: async (name) => infoOf(await branches.find(name), await measure(sources)),
    create: async (name, { resumeRuns = false, resumeSchedules = false, ...options }, owner) => {
      const flags = { resumesRuns: resumeRuns, resumesSchedules: resumeSchedules };
      return infoOf(await branches.create(name, { ...options, ...flags, owner }), new Map());
    },
    reset: async (name, options) => {
      const branch = await branches.reset(name, options);
      await applyEverywhere();
      return infoOf(branch, new Map());
    },
    delete: async (name, generation) => {
      await branches.delete(name, generation);
      await applyEverywhere();
    },
    credentials: async (name, generation) => {
      const inBranch = access.inBranch(await branches.find(name, generation));
      const own = ownCredentials(inBranch);
      inBranch.close();
      if (own !== undefined)
        return { user: own.user, password: own.password, token: own.token, accessKey: own.accessKey };
      const reason = "this node does not have the cluster secret yet; retry when it has joined";
      throw new AlthingError("CONFLICT", `Cannot get the credentials of the branch ${name}: ${reason}`);
    },
  };
}

/** As far as this node knows, without the expired ones. */
export async function describeBranches(sources: BranchSources): Promise<readonly BranchInfo[]> {
  const live = sources.branches.list().filter(({ expiresMs = Number.POSITIVE_INFINITY }) => expiresMs > Date.now());
  const sizes = live.length === 0 ? undefined : await measure(sources);
  return live.map((branch) => infoOf(branch, sizes));
}

async function measure({ branches, files }: BranchSources): Promise<Sizes> {
  try {
    const rows = await branches.exclusiveBytes();
    return new Map(rows.entries().map(([id, bytes]) => [id, bytes + (files.exclusiveBytes.get(id) ?? 0)]));
  } catch (error) {
    if (!isCoreError(error)) throw error;
    return undefined;
  }
}

function infoOf(branch: Branch, sizes: Sizes): BranchInfo {
  const { name, generation, parent, createdMs, expiresMs = null, owner = null } = branch;
  const { hasFiles, resumesRuns, resumesSchedules } = branch;
  const exclusiveBytes = sizes === undefined ? null : (sizes.get(branch.id) ?? 0);
  const atMs = Math.floor(Number(branch.at) / 1_000);
  const flags = { hasFiles, resumesRuns, resumesSchedules };
  return { name, generation, parent, atMs, createdMs, expiresMs, owner, ...flags, exclusiveBytes };
}
