/**
 * The functions that a point program may call.
 *
 * point/no-effects. A run can stop at any step, and the statement then runs again. So it calls only functions that
 *     neither wait nor leave an effect. The exceptions are notices, which are held back, and `nextval`
 *     (point/values-once).
 */
import type { Catalog } from "../catalog/catalog.ts";
import type { Routine } from "../catalog/routine.ts";
import { mayRunSql } from "../dml/trigger-functions.ts";
import type { SystemServices } from "../execution/session-context.ts";

/** Session functions that only read the state of the session. */
const READ_ONLY: ReadonlySet<string> = new Set([
  ...["current_setting", "current_user", "current_role", "session_user", "user", "current_database"],
  ...["current_catalog", "current_schema", "pg_backend_pid", "pg_trigger_depth", "version"],
]);

export const isPointFunction = (name: string): boolean => name === "nextval" || READ_ONLY.has(name);

const known = new WeakMap<Catalog, Map<Routine, boolean>>();

/** True for a routine that only computes, such as a trigger function that sets columns. */
export function isPointRoutine(routine: Routine, catalog: Catalog, { functions }: SystemServices): boolean {
  let routines = known.get(catalog);
  if (routines === undefined) known.set(catalog, (routines = new Map<Routine, boolean>()));
  let isAllowed = routines.get(routine);
  if (isAllowed === undefined) {
    const words = routine.source.toLowerCase().match(/\w+/g) ?? [];
    // An exception handler needs a savepoint.
    const needsSession = (word: string, i: number): boolean =>
      word === "exception" ? words[i - 1] !== "raise" : functions.has(word) && !READ_ONLY.has(word);
    isAllowed =
      !words.some(needsSession) && !mayRunSql({ catalog, sessionFunctions: functions }, { routine: routine.oid });
    routines.set(routine, isAllowed);
  }
  return isAllowed;
}
