/** `althing scrub status | run`. */

import { setTimeout as sleep } from "node:timers/promises";
import { clusterRoutes } from "../../api/cluster.ts";
import type { ScrubStatus } from "../../node/scrub/tablet-scrub.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { clusterHint } from "../invocation.ts";
import { plural } from "../show.ts";

const POLL_MS = 500;
const columns = ["PASS", "TIME", "TABLETS", "INCOMPLETE", "REBUILT", "INCONSISTENT"];

export async function status(context: CommandContext, options: ClientOptions): Promise<ExitName> {
  return show(context, await apiClient(context, options).call(clusterRoutes.scrub));
}

export async function run(
  context: CommandContext,
  options: ClientOptions & { readonly wait?: boolean },
): Promise<ExitName> {
  const { output, signal } = context;
  const client = apiClient(context, options);
  let current = await client.call(clusterRoutes.startScrub);
  if (options.wait !== true) {
    output.record(current);
    output.line(`started; ${clusterHint("scrub status")} shows the progress`);
    return "success";
  }
  const startedAtMs = current.running?.startedAtMs;
  for (let shown = 0; current.running !== null && current.running.startedAtMs === startedAtMs;) {
    if (current.running.tablets > shown) output.note(`Tablets checked: ${current.running.tablets}`);
    shown = current.running.tablets;
    await sleep(POLL_MS, undefined, { signal });
    current = await client.call(clusterRoutes.scrub);
  }
  const exit = show(context, current);
  return (current.last?.incomplete ?? 0) > 0 ? "unhealthy" : exit;
}

function show({ output }: CommandContext, { running, last }: ScrubStatus): ExitName {
  output.record({ running, last });
  const row = (name: string, atMs: number, pass: NonNullable<ScrubStatus["running" | "last"]>): string[] => {
    const numbers = [pass.tablets, pass.incomplete, pass.rebuilt, pass.inconsistent.length];
    return [name, `${new Date(atMs).toISOString().slice(0, 19)}Z`, ...numbers.map(String)];
  };
  const rows = [
    running && row("started", running.startedAtMs, running),
    last && row("finished", last.finishedAtMs, last),
  ];
  if (running === null && last === null) output.line(`no scrub has run yet; ${clusterHint("scrub run")} starts one`);
  else
    output.table(
      columns,
      rows.filter((one) => one !== null),
    );
  const inconsistent = new Set([...(running?.inconsistent ?? []), ...(last?.inconsistent ?? [])]);
  const incomplete = last?.incomplete ?? 0;
  if (incomplete > 0) output.note(`The last pass could not compare all replicas of ${plural(incomplete, "tablet")}`);
  if (inconsistent.size === 0) {
    if (incomplete > 0) output.note("Next: start the stopped nodes and run the scrub again");
    return "success";
  }
  output.note(
    `No majority of replicas agrees for these tablets, and nothing was changed: ${[...inconsistent].join(", ")}`,
  );
  output.note(
    "Next: start the stopped nodes and run the scrub again. If the tablets remain, restore their data from a backup",
  );
  return "unhealthy";
}
