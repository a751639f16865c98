/**
 * sql-copy/no-side-effects. Files and sagas belong to the cluster, and a copy of a database has the triggers and the
 *     rows that refer to those of its template. So its functions may not change them until its owner allows that.
 */
import { SqlError } from "../sql-error.ts";
import type { SessionContext } from "./session-context.ts";

const SETTING = "althing.side_effects";

/** The settings of a database that was copied from a template. */
export const SETTINGS_OF_COPY: readonly (readonly [name: string, value: string])[] = [[SETTING, "off"]];

/** `name`: the function that is called. Fails with 55000. */
export function checkSideEffects({ settings, database }: SessionContext, name: string): void {
  if (settings.get(SETTING) === "on") return;
  throw new SqlError("55000", `cannot call ${name} in database "${database.name}", because ${SETTING} is off`, {
    detail: "A database that is copied from a template shares the files and the sagas of the original.",
    hint: `Disable the trigger, or run ALTER DATABASE … RESET ${SETTING} and connect again.`,
  });
}
