/**
 * The cluster key, which each member stores in its data directory: a random identity and a secret.
 *
 * The identity says which cluster a data directory belongs to, and is public. A name cannot serve this purpose, because
 * two clusters may share one: the clusters of two identically configured machines, or a cluster and its replacement.
 * The secret encrypts stored credentials. It is never logged, and is sent only to a member that has authenticated with
 * its certificate (`enrolment.ts`).
 */
import { BytesError } from "../../base/bytes.ts";
import type { Random } from "../../ports/random.ts";

export interface ClusterKey {
  readonly identity: Uint8Array;
  readonly secret: Uint8Array;
}

export const IDENTITY_BYTES = 16;
export const SECRET_BYTES = 32;

/** Generates the key of a new cluster. */
export function generateClusterKey(random: Random): ClusterKey {
  return { identity: random.bytes(IDENTITY_BYTES), secret: random.bytes(SECRET_BYTES) };
}

/** Throws `BytesError` unless the string encodes exactly `length` bytes in hexadecimal. */
export function fromHex(text: string, length: number): Uint8Array {
  if (text.length !== 2 * length || !/^[0-9a-f]*$/i.test(text))
    throw new BytesError(`not ${2 * length} hexadecimal digits`);
  return Uint8Array.fromHex(text);
}

/** A prefix of an identity, long enough for people to distinguish two clusters. */
export const shortIdentity = (identity: Uint8Array): string => identity.subarray(0, 4).toHex();
