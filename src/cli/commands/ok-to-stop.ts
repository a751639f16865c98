/** `althing member ok-to-stop`: whether nodes can be stopped without making anything unavailable. */

import { setTimeout as sleep } from "node:timers/promises";
import { clusterRoutes } from "../../api/cluster.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";

interface OkToStopOptions extends ClientOptions {
  /** Milliseconds. */
  readonly retryFor?: number;
}

const POLL_MS = 1_000;
/** A node that is restarting, or an election, must not end the wait. */
const TRANSIENT = ["GROUP_NO_LEADER", "TIMEOUT", "UNREACHABLE", "CLOSED"] as const;

export async function okToStop(
  context: CommandContext,
  ids: readonly bigint[],
  options: OkToStopOptions,
): Promise<ExitName> {
  const { output, signal } = context;
  const client = apiClient(context, options);
  const untilMs = performance.now() + (options.retryFor ?? 0);
  const check = async (): Promise<readonly string[]> => {
    try {
      return (await client.call(clusterRoutes.okToStop, { nodes: ids.join() })).reasons;
    } catch (error) {
      const isTransient = error instanceof AlthingError && TRANSIENT.some((code) => hasCode(error, code));
      if (!isTransient || performance.now() >= untilMs) throw error;
      return [error.message];
    }
  };
  let reasons = await check();
  for (let shown = ""; reasons.length > 0 && performance.now() < untilMs; reasons = await check()) {
    if (reasons.join("; ") !== shown) output.note(`Waiting: ${reasons.join("; ")}`);
    shown = reasons.join("; ");
    await sleep(POLL_MS, undefined, { signal });
  }
  const names = ids.map(formatMemberId);
  output.record({ ids: names, ok: reasons.length === 0, reasons });
  output.line(`${reasons.length === 0 ? "" : "not "}ok to stop ${names.join(", ")}`);
  for (const reason of reasons) output.line(`- ${reason}`);
  return reasons.length === 0 ? "success" : "unhealthy";
}
