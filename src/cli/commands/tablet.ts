/** `althing tablet list | split | merge | move | unpin`: the ranges of the transactional keyspace. */

import { type TabletJson, tabletRoutes } from "../../api/tablets.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { parseBoundary, showKey } from "../keyspace/key-text.ts";
import { showBytes } from "../show.ts";
import type { Style } from "../style.ts";
import { type Cell, right, shrink } from "../table.ts";

/** The timeout of commands that wait until the tablet has applied the change. */
const CHANGE_MS = 30_000;
const BAR_WIDTH = 8;

const columns = [
  right("TABLET"),
  shrink("FROM"),
  shrink("TO"),
  "NODES",
  right("SIZE"),
  "",
  right("REQ/S"),
  right("LOCKS"),
  "STATE",
];

export async function list(context: CommandContext, options: ClientOptions): Promise<ExitName> {
  const { output } = context;
  const { tablets } = await apiClient(context, options).call(tabletRoutes.list);
  output.record({ tablets });
  if (tablets.length === 0) {
    output.note("No tablets yet: the first transaction creates the keyspace");
    return "success";
  }
  const largest = Math.max(...tablets.map(({ leader }) => leader?.sizeBytes ?? 0));
  output.table(
    columns,
    tablets.map((tablet) => rowOf(tablet, largest, output.style)),
  );
  output.note("* leader  + learner  - leaving");
  return tablets.every(({ leader }) => leader !== null) ? "success" : "unhealthy";
}

function rowOf(tablet: TabletJson, largest: number, style: Style): readonly Cell[] {
  const { leader } = tablet;
  const size = leader?.sizeBytes ?? 0;
  const bar = size === 0 ? "" : "█".repeat(Math.max(1, Math.round((size / largest) * BAR_WIDTH)));
  const isStable = leader !== null && tablet.change === null;
  return [
    String(tablet.tablet),
    tablet.from === null ? "(first)" : showKey(tablet.from),
    tablet.to === null ? "(end)" : showKey(tablet.to),
    nodesOf(tablet),
    leader === null ? "" : showBytes(size),
    { text: bar, paint: (text) => style.accent(text) },
    leader === null ? "" : leader.requestsPerSecond.toFixed(leader.requestsPerSecond < 10 ? 1 : 0),
    leader === null ? "" : `${leader.locks}${leader.waiting > 0 ? ` (${leader.waiting} waiting)` : ""}`,
    {
      text: stateOf(tablet),
      paint: (text) => (leader === null ? style.bad(text) : isStable ? text : style.warn(text)),
    },
  ];
}

/** The current members, and assigned nodes that have not joined yet. */
function nodesOf({ leader, replicas }: TabletJson): string {
  if (leader === null) return replicas.map((id) => formatMemberId(id)).join(" ");
  const roles = new Map<number, string>(leader.members.map(({ id, role }) => [id, role]));
  const all = [...replicas, ...[...roles.keys()].filter((id) => !replicas.includes(id))];
  return all
    .map((id) => {
      const mark = id === leader.node ? "*" : roles.get(id) === "voter" ? "" : "+";
      return `${formatMemberId(id)}${mark}${replicas.includes(id) ? "" : "-"}`;
    })
    .join(" ");
}

function stateOf({ change, leader, pinned }: TabletJson): string {
  if (leader === null) return "no reachable leader";
  const state = [
    ...(change?.type === "split" ? [`splitting at ${showKey(change.at)}`] : []),
    ...(change?.type === "merge" ? [`merging with ${change.right}`] : []),
    ...(change?.type === "merged" ? [`merging into ${change.left}`] : []),
    ...(leader.intents > 0 ? [`${leader.intents} write intents`] : []),
    ...(pinned ? ["pinned"] : []),
  ];
  return state.join(", ");
}

export async function split(
  context: CommandContext,
  tablet: number,
  arg: string | undefined,
  options: ClientOptions,
): Promise<void> {
  const at = arg === undefined ? {} : { at: parseBoundary(arg) };
  const { left, right: upper } = await apiClient(context, options, CHANGE_MS).call(tabletRoutes.split, {
    tablet,
    ...at,
  });
  context.output.record({ left, right: upper });
  context.output.line(`split ${left}: its upper part is now tablet ${upper}`);
}

export async function merge(context: CommandContext, tablet: number, options: ClientOptions): Promise<void> {
  await apiClient(context, options, CHANGE_MS).call(tabletRoutes.merge, { tablet });
  context.output.record({ tablet, merged: true });
  context.output.line(`merged ${tablet} with the next tablet`);
}

/** Returns when the move is recorded. The tablet's leader then copies the data and replaces one member at a time. */
export async function move(
  context: CommandContext,
  tablet: number,
  nodes: readonly bigint[],
  options: ClientOptions & { readonly force?: boolean },
): Promise<void> {
  const to = nodes.map(Number);
  if (new Set(to).size < to.length) throw new CliFailure("usage", "Cannot move the tablet: a node is given twice");
  await apiClient(context, options).call(tabletRoutes.move, { tablet, to, force: options.force });
  context.output.record({ tablet, to });
  context.output.line(`tablet ${tablet} moves to ${nodes.map(formatMemberId).join(", ")} and is pinned there`);
}

export async function unpin(context: CommandContext, tablet: number, options: ClientOptions): Promise<void> {
  await apiClient(context, options).call(tabletRoutes.unpin, { tablet });
  context.output.record({ tablet, pinned: false });
  context.output.line(`tablet ${tablet} is no longer pinned`);
}
