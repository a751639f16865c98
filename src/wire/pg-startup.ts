/**
 * The startup phase of a connection, before the first message with a type byte.
 * Source  PostgreSQL's documentation, sections 55.2.1 and 55.2.11 (encryption requests), 55.7 (StartupMessage,
 *         CancelRequest).
 */
import { SqlError } from "../sql/sql-error.ts";
import { textOfBytes } from "../sql/values/text-types.ts";

export type Startup =
  | { readonly type: "incomplete" }
  /** A request for TLS or GSSAPI. The listener has handled it if it offers TLS, so here it is declined. */
  | { readonly type: "encryption"; readonly consumed: number }
  | { readonly type: "cancel"; readonly processId: number; readonly key: number }
  | {
      readonly type: "start";
      readonly consumed: number;
      readonly minor: number;
      /** `user`, `database`, and settings. */
      readonly parameters: ReadonlyMap<string, string>;
    };

/**
 * Not in PostgreSQL: as the row limit of Execute, it requests all rows, for a client that converts `bigint` to a
 * JavaScript number (`ResultLimits`). PostgreSQL treats every negative limit as none.
 */
export const SAFE_INTEGER_ROWS = -53;

/** Not in PostgreSQL: a bearer token, in place of a password. */
export const TOKEN_PARAMETER = "althing_token";

/** Not in PostgreSQL: the login fails unless the branch that it names has this generation. */
export const GENERATION_PARAMETER = "althing_branch_generation";

/**
 * Not in PostgreSQL: the session belongs to a pool. Between transactions the server then sends a ParameterStatus of
 * this name while the session has state (`SqlSession.endPooledUse`).
 */
export const POOLED_PARAMETER = "althing_pooled";

const SSL_REQUEST = 80_877_103;

const GSS_REQUEST = 80_877_104;

const CANCEL_REQUEST = 80_877_102;

/** PostgreSQL has the same limit. */
const BYTES_MAX = 10_000;

/** Fails with 08P01 or 0A000. */
export function readStartup(head: Buffer): Startup {
  if (head.length < 8) return { type: "incomplete" };
  const length = head.readUInt32BE(0);
  const code = head.readUInt32BE(4);
  if (length < 8 || length > BYTES_MAX) throw new SqlError("08P01", "invalid length of startup packet");
  if (length === 8 && (code === SSL_REQUEST || code === GSS_REQUEST)) return { type: "encryption", consumed: 8 };
  if (head.length < length) return { type: "incomplete" };
  if (code === CANCEL_REQUEST) {
    if (length < 16) throw new SqlError("08P01", "invalid length of startup packet");
    return { type: "cancel", processId: head.readUInt32BE(8), key: head.readUInt32BE(12) };
  }
  const major = code >>> 16;
  if (major !== 3) {
    const version = `${major}.${code & 0xffff}`;
    throw new SqlError("0A000", `unsupported frontend protocol ${version}: server supports 3.0 to 3.2`);
  }
  return { type: "start", consumed: length, minor: code & 0xffff, parameters: parametersOf(head.subarray(8, length)) };
}

/** Pairs of strings, terminated by an empty string. */
function parametersOf(bytes: Buffer): ReadonlyMap<string, string> {
  const parameters = new Map<string, string>();
  const invalid = (): SqlError =>
    new SqlError("08P01", "invalid startup packet layout: expected terminator as last byte");
  let at = 0;
  const text = (): string => {
    const end = bytes.indexOf(0, at);
    if (end < 0) throw invalid();
    const found = textOfBytes(bytes.subarray(at, end));
    at = end + 1;
    return found;
  };
  for (let name = text(); name !== ""; name = text()) parameters.set(name, text());
  if (at !== bytes.length) throw invalid();
  return parameters;
}
