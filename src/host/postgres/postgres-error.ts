/**
 * Classifies an error of the npm package `pg`: whether the statement can be retried, and if not, which error its caller
 * gets.
 * Source  PostgreSQL 18, appendix A (SQLSTATE codes).
 */

import { AlthingError } from "../../base/errors.ts";
import { isError } from "../../base/realm.ts";

/**
 * - `retry`: nothing was done.
 * - `lost`: the connection broke, and the outcome is unknown.
 * - an error: a retry would not help.
 */
export type ErrorClassification = "retry" | "lost" | Error;

/** Server is starting or stopping, has no free connection, or is a standby; or another transaction came first. */
const transientStates: ReadonlySet<string> = new Set(["57P03", "53300", "25006", "40001", "40P01", "55P03"]);
/** The server ended the connection: on a shutdown, after another backend's crash, or after an idle timeout. */
const terminationStates: ReadonlySet<string> = new Set(["57P01", "57P02", "57P05"]);
const accessDeniedStates: ReadonlySet<string> = new Set(["28000", "28P01", "42501"]);

/** `isSent`: the statement may have reached the server. */
export function classifyError(error: unknown, isSent: boolean): ErrorClassification {
  if (!isError(error)) return new Error(String(error));
  const { code } = error as Error & { readonly code?: unknown }; // pg and Node.js put it there
  const state = typeof code === "string" ? code : "";
  const { message } = error;
  if (transientStates.has(state)) return "retry";
  if (accessDeniedStates.has(state)) {
    const next = "check the user, its password and its permissions";
    return new AlthingError("ACCESS_DENIED", `Cannot use PostgreSQL: ${message}; ${next}`, { cause: error });
  }
  if (state === "3D000") {
    return new AlthingError("NOT_FOUND", `Cannot use PostgreSQL: ${message}; create it with createdb`, {
      cause: error,
    });
  }
  if (state === "53100") {
    return new AlthingError("DISK_FULL", `Cannot write to PostgreSQL: ${message}`, { cause: error });
  }
  const isServerError = /^(?=.*\d)[0-9A-Z]{5}$/.test(state) && !terminationStates.has(state) && !state.startsWith("08");
  if (isServerError) return error; // a bug in our code, or in the tables
  return isSent ? "lost" : "retry"; // everything else comes from the connection
}
