/** The metrics of branches. Only the leader of the meta group reports each one, because it must ask all nodes. */
import type { BranchInfo } from "../../api/branch-admin.ts";
import type { SampledMetric } from "../../host/observers/sampled-metrics.ts";
import { type BranchSources, describeBranches } from "../branch-admin.ts";

export async function branchMetrics(
  { branches: all, files }: { readonly [K in keyof BranchSources]?: BranchSources[K] | undefined },
  isLeader: boolean,
): Promise<readonly SampledMetric[]> {
  const branches =
    all !== undefined && files !== undefined && isLeader ? await describeBranches({ branches: all, files }) : [];
  const [count, nowMs] = [all?.list().length ?? 0, Date.now()];
  const gauge = (name: string, help: string, valueOf: (branch: BranchInfo) => number | null): SampledMetric => ({
    ...{ name, type: "gauge", help },
    samples: branches.flatMap((branch) => {
      const value = valueOf(branch);
      return value === null ? [] : [{ labels: { branch: branch.name }, value }];
    }),
  });
  return [
    {
      name: "althing_branches",
      type: "gauge",
      help: "Branches, without main.",
      samples: [{ labels: {}, value: count }],
    },
    gauge("althing_branch_age_seconds", "Time since its creation.", (it) => Math.max(0, nowMs - it.createdMs) / 1_000),
    gauge(
      "althing_branch_exclusive_bytes",
      "Space that only this branch uses, in one copy.",
      (it) => it.exclusiveBytes,
    ),
  ];
}
