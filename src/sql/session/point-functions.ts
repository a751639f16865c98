/**
 * The functions that a point program may call.
 *
 * point/no-effects. A run can stop at any step, and the statement then runs again. So it calls only functions that
 *     neither wait nor leave an effect. The exceptions are notices, which are held back, and `nextval`
 *     (point/values-once). A routine runs until it reaches such a call, a cursor, an exception handler or a statement
 *     that has no program.
 */

/** Session functions that only read the state of the session. */
const READ_ONLY: ReadonlySet<string> = new Set([
  ...["current_setting", "current_user", "current_role", "session_user", "user", "current_database"],
  ...["current_catalog", "current_schema", "pg_backend_pid", "pg_trigger_depth", "version"],
]);

export const isPointFunction = (name: string): boolean => name === "nextval" || READ_ONLY.has(name);
