/** `althing ring list | place` and `althing member drain`: the nodes, and how many tablets they hold. */

import { tabletRoutes } from "../../api/tablets.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { right, shrink } from "../table.ts";

interface DrainOptions extends ClientOptions {
  readonly undo?: boolean;
  readonly force?: boolean;
}

interface PlaceOptions extends ClientOptions {
  readonly zone?: string;
  readonly weight?: number;
}

const columns = ["NODE", shrink("NAME"), shrink("ZONE"), right("WEIGHT"), right("TABLETS"), "STATE"];

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { nodes } = await apiClient(context, options).call(tabletRoutes.nodes);
  context.output.record({ nodes });
  const { style } = context.output;
  context.output.table(
    columns,
    nodes.map(({ node, name, zone, weight, tablets, drained }) => {
      const state = drained ? (tablets > 0 ? "draining" : "drained") : "";
      const paint = (text: string): string => style.warn(text);
      return [formatMemberId(node), name, zone, String(weight), String(tablets), { text: state, paint }];
    }),
  );
  for (const { node } of nodes.filter(({ drained, tablets }) => drained && tablets === 0)) {
    const id = formatMemberId(node);
    const next = `do not stop it until ${clusterHint(`member remove ${id}`)} has succeeded`;
    context.output.note(`Node ${id} has no assigned tablets, but its replicas and files may still be moving; ${next}`);
  }
}

export async function drain(context: CommandContext, id: bigint, options: DrainOptions): Promise<void> {
  const { output } = context;
  const drained = options.undo !== true;
  await apiClient(context, options).call(tabletRoutes.drain, { node: id, drained, force: options.force });
  output.record({ id: formatMemberId(id), drained });
  output.line(drained ? `draining ${formatMemberId(id)}` : `${formatMemberId(id)} can hold tablets again`);
  if (drained)
    output.note(
      `Its tablets and files move to other nodes; ${clusterHint("ring list")} and ${clusterHint("fs doctor")} show what is left`,
    );
}

export async function place(context: CommandContext, id: bigint, options: PlaceOptions): Promise<void> {
  const { zone, weight } = options;
  if (zone === undefined && weight === undefined) {
    throw new CliFailure("usage", "Cannot place the node: specify --zone or --weight");
  }
  const change = { ...(zone === undefined ? {} : { zone }), ...(weight === undefined ? {} : { weight }) };
  await apiClient(context, options).call(tabletRoutes.place, { node: id, ...change });
  context.output.record({ id: formatMemberId(id), ...change });
  context.output.line(`placed ${formatMemberId(id)}`);
}
