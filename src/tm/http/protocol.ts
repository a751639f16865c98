/**
 * What both sides of the HTTP participant protocol share. `docs/reference/participant-protocol.md` specifies it.
 * Source  Pardon & Pautasso 2014 (Atomic Distributed Transactions: a RESTful Design), for reservations over HTTP.
 *
 *     POST /branches/{xid}/calls/{n}   { operation, input, timeoutMs }  →  { result }
 *     POST /branches/{xid}/prepare     { calls: [n, …] }                →  { vote }
 *     POST /branches/{xid}/commit, /branches/{xid}/rollback             →  { state }
 *     GET  /branches/{xid}                                              →  { state }
 *     GET  /branches?after={xid}                                        →  { branches: [{ xid, preparedAtMs }] }
 *     GET  /identity                                                    →  { id }
 */

import { MessageSignature } from "../../access/message-signature.ts";
import { recognizeAcrossCopies } from "../../base/across-copies.ts";
import { AlthingError } from "../../base/errors.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";

/** The path names the branch and the request, so no header needs to be signed. */
export const transactionSignature: MessageSignature = new MessageSignature("tx", []);

/** The size limit of a request or response body. */
export const BODY_BYTES_MAX = 1_048_576;
export const CALLS_MAX = 1_000;

export const branchStatuses = [
  "absent",
  "active",
  "prepared",
  "read-only",
  "committed",
  "rolled-back",
  "mixed",
  "unknown",
] as const;

/** The state of a branch at its participant. `absent`: the participant has no record of it. */
export type BranchStatus = (typeof branchStatuses)[number];

/** A participant has rejected a call, or voted no, for a business reason such as an item that is sold out. */
export class BranchRejected extends AlthingError {
  static {
    recognizeAcrossCopies(BranchRejected, "BranchRejected");
  }

  /** The manager's side receives `details` as `error.details.details`. */
  constructor(reason: string, details?: JsonCompatible) {
    super("CHECK_FAILED", reason, { details: { reason: "rejected", details } });
    this.name = "BranchRejected";
  }
}

export type Fields = Readonly<Record<string, unknown>>;

/** Returns undefined unless the text is a JSON object. */
export function fieldsOf(text: string): Fields | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Fields) : undefined;
  } catch {
    return undefined;
  }
}

/** Throws AlthingError REQUEST_INVALID. An unset environment variable must not disable the authentication. */
export function checkSecret(action: string, options: { readonly secret?: string }): void {
  if (!Object.hasOwn(options, "secret") || (typeof options.secret === "string" && options.secret !== "")) return;
  const next = "set it, or omit `secret` to allow unauthenticated requests";
  throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: the secret is empty or not a string; ${next}`);
}

/** Returns the URL without a final slash. Throws AlthingError REQUEST_INVALID. */
export function baseUrlOf(action: string, text: string): string {
  const next = "it must begin with https:// or http://, and have no credentials, query or fragment";
  const invalid = new AlthingError("REQUEST_INVALID", `Cannot ${action}: the URL is invalid; ${next}`);
  let url: URL;
  try {
    url = new URL(text);
  } catch {
    throw invalid;
  }
  if (!/^https?:$/.test(url.protocol) || url.href !== url.origin + url.pathname) throw invalid;
  return url.href.replace(/\/$/, "");
}
