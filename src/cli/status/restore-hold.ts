/** The warning of `althing status` about a restored cluster that is on hold (restore-hold/until-released). */
import * as v from "valibot";
import { AlthingError } from "../../base/errors.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import type { Command } from "../../client/health/unreachable-remedy.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { QueryOptions } from "./query-members.ts";

const settingResponse = v.object({ value: v.string() });

/** Empty if the setting cannot be read now. */
export async function restoreHoldWarnings(
  endpoint: string,
  options: QueryOptions,
  command: Command,
): Promise<readonly Advice[]> {
  try {
    const { value } = await new ApiClient([endpoint], options).get("settings/restore.hold", settingResponse);
    if (value !== "on") return [];
    const problem = "lifecycle rules, the trash, and the deadlines and retention of sagas are on hold after a restore";
    return [{ problem, next: command("setting reset restore.hold") }];
  } catch (error) {
    if (options.signal.aborted || !(error instanceof AlthingError)) throw error;
    return [];
  }
}
