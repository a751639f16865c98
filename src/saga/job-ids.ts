/**
 * The ids of the jobs that `ctx.job` submits.
 *
 * saga-job/derived-id. The id of a job is derived from the idempotency key of its step. So every attempt, in any
 *     process, finds the job of an earlier one instead of submitting another, and a cancellation needs no record of it.
 *     It ends with a hash of the run's namespace, whose workers alone may use it (job-access/saga-ids).
 */
import { utf8 } from "../base/bytes.ts";
import { sha256 } from "../base/sha256.ts";

const hashOf = (text: string, digits: number): string => sha256(utf8(text)).toHex().slice(0, digits);

export const jobIdSuffixOf = (namespace: string): string => `ns${hashOf(namespace, 16)}`;

/** `namespace` is undefined for a step that release 0.1.0 has begun, whose id has no suffix. */
export const jobIdOf = (key: string, namespace: string | undefined): string =>
  hashOf(key, 24) + (namespace === undefined ? "" : jobIdSuffixOf(namespace));

/** Returns the suffix, which may be empty, or undefined if `ctx.job` uses no ids of this form. */
export const suffixOfJobId = (id: string): string | undefined => /^[\da-f]{24}(|ns[\da-f]{16})$/.exec(id)?.[1];
