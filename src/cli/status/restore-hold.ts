/** The warning of `althing status` about a restored cluster that is on hold (restore-hold/until-released). */
import { clusterRoutes } from "../../api/cluster.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import type { Command } from "../../client/health/unreachable-remedy.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { QueryOptions } from "./query-members.ts";

/** Empty if the setting cannot be read now. */
export async function restoreHoldWarnings(
  endpoint: string,
  options: QueryOptions,
  command: Command,
): Promise<readonly Advice[]> {
  try {
    const { value } = await new ApiClient([endpoint], options).call(clusterRoutes.setting, { setting: "restore.hold" });
    if (value !== "on") return [];
    const problem = "lifecycle rules, the trash, and the deadlines and retention of sagas are on hold after a restore";
    return [{ problem, next: command("setting reset restore.hold") }];
  } catch (error) {
    if (options.signal.aborted || !(error instanceof AlthingError)) throw error;
    return [];
  }
}
