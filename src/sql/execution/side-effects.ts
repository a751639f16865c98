/**
 * sql-copy/no-side-effects. Files and sagas belong to the cluster, and a copy of a database has the triggers and the
 *     rows that refer to those of the original. So its functions may not change them until its owner allows that.
 */
import { SqlError } from "../sql-error.ts";
import type { SessionContext } from "./session-context.ts";

const SETTING = "althing.side_effects";

type Settings = readonly (readonly [name: string, value: string])[];

/** The settings of a database that is copied from a template, or restored under another name. */
export const settingsOfCopy = (kept: Settings = []): Settings => [
  ...kept.filter(([name]) => name !== SETTING),
  [SETTING, "off"],
];

export const SIDE_EFFECTS_NOTE: string = `Its functions cannot change files and sagas until you run ALTER DATABASE … RESET ${SETTING}`;

/** `name`: the function or the statement. Fails with 55000. */
export function checkSideEffects({ settings, database }: SessionContext, name: string): void {
  if (settings.get(SETTING) === "on") return;
  throw new SqlError("55000", `cannot use ${name} in database "${database.name}", because ${SETTING} is off`, {
    detail: "A copy of a database shares the files and the sagas of the original.",
    hint: `Disable the trigger, or run ALTER DATABASE … RESET ${SETTING} and connect again.`,
  });
}
