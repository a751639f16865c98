/** A cluster whose nodes write CPU profiles. */
import type { ClusterSpec } from "../../test/e2e/lib/cluster.ts";

/** Each thread of each node writes its profile into the directory when the node is stopped. */
export function profiled(spec: ClusterSpec, folder: string): ClusterSpec {
  const flags = ["--cpu-prof", `--cpu-prof-dir=${folder}`];
  return {
    ...spec,
    command: (...plan) => {
      const { args, ...command } = spec.command(...plan);
      return { ...command, args: [...flags, ...args] };
    },
  };
}
