/** `althing upgrade status | finalize`. */
import { clusterRoutes } from "../../api/cluster.ts";
import type { ResponseOf } from "../../api/route.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { showVersions } from "../../config/cluster-version.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { clusterHint } from "../invocation.ts";
import { shrink } from "../table.ts";

/** Longer than the node waits for the members, so that its error names them. */
const TIMEOUT_MS = 30_000;

const columns = ["ID", shrink("NAME"), "VERSION", "COMMIT", "CLUSTER VERSIONS"];

export async function status(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const response = await apiClient(context, options, TIMEOUT_MS).call(clusterRoutes.upgrade);
  output.record(response);
  output.table(
    columns,
    response.members.map(({ node, name, build }) => [
      formatMemberId(node),
      name === "" ? "-" : name,
      ...(build === null
        ? ["-", "-", { text: "no response", paint: (text: string) => output.style.bad(text) }]
        : [build.version, build.commit, showVersions(build.clusterVersions)]),
    ]),
  );
  output.line(`\nCluster version ${response.active}: ${stateOf(response)}`);
  for (const blocker of response.blockers) output.line(`- ${blocker}`);
}

function stateOf({ active, pending, target, blockers }: ResponseOf<typeof clusterRoutes.upgrade>): string {
  if (pending !== null) return `version ${pending} is being finalized, and a rollback is no longer possible`;
  if (target === active) return "no member that responds supports a newer one";
  return blockers.length > 0
    ? `a rollback is possible; version ${target} cannot be finalized yet`
    : `a rollback is possible; ${clusterHint("upgrade finalize")} activates version ${target}`;
}

export async function finalize(context: CommandContext, options: ClientOptions): Promise<void> {
  const { from, to } = await apiClient(context, options, TIMEOUT_MS).call(clusterRoutes.finalize);
  context.output.record({ from, to });
  context.output.line(from === to ? `cluster version ${to} is already active` : `cluster version ${to} is active`);
}
