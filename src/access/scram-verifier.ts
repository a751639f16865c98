/**
 * The stored form of a password: sufficient to verify it, but not to log in.
 * Source  RFC 5802, section 3 (SCRAM), and RFC 7677 (with SHA-256). The format is that of PostgreSQL's `pg_authid`, so
 *         verifiers can be imported from there, and SQL clients can authenticate against them:
 *
 *     SCRAM-SHA-256$<rounds>:<salt>$<stored key>:<server key>        salt and keys in base64
 */
import { fromBase64 } from "../base/base64.ts";
import { utf8 } from "../base/bytes.ts";
import type { Kernels } from "../ports/kernels.ts";
import { equalSecrets } from "./equal-secrets.ts";
import { saslPrep } from "./saslprep.ts";

/** As in PostgreSQL. Clients must compute the same number of rounds, and will not wait long. */
const SCRAM_ITERATIONS = 4_096;
export const SCRAM_SALT_BYTES = 16;

export async function scramVerifier(
  password: string,
  {
    salt,
    kernels,
    iterations = SCRAM_ITERATIONS,
  }: { readonly salt: Uint8Array; readonly kernels: Kernels; readonly iterations?: number },
): Promise<string> {
  const salted = await kernels.pbkdf2Sha256(utf8(saslPrep(password)), salt, iterations);
  const clientKey = kernels.hmacSha256(salted, utf8("Client Key"));
  const hash = kernels.sha256();
  hash.update(clientKey);
  const serverKey = kernels.hmacSha256(salted, utf8("Server Key"));
  return format(iterations, salt, hash.digest(), serverKey);
}

/** Only with the usual rounds and salt length, because other values would reveal that the user exists. */
export const isVerifier = (text: string): boolean =>
  /^SCRAM-SHA-256\$4096:[A-Za-z0-9+/]{22}==\$[A-Za-z0-9+/]{43}=:[A-Za-z0-9+/]{43}=$/.test(text);

/** For protocols that send the password itself. */
export async function matchesVerifier(password: string, verifier: string, kernels: Kernels): Promise<boolean> {
  const [, iterations = "", salt = ""] = verifier.split(/[$:]/);
  const computed = await scramVerifier(password, { salt: fromBase64(salt), kernels, iterations: Number(iterations) });
  return equalSecrets(utf8(computed), utf8(verifier));
}

/** A verifier that no password matches. `seed` has 32 secret bytes, and equal seeds give equal salts. */
export function mockVerifier(seed: Uint8Array, kernels: Kernels): string {
  const key = kernels.hmacSha256(seed, utf8("Mock Key"));
  return format(SCRAM_ITERATIONS, seed.subarray(0, SCRAM_SALT_BYTES), key, key);
}

function format(iterations: number, salt: Uint8Array, storedKey: Uint8Array, serverKey: Uint8Array): string {
  return `SCRAM-SHA-256$${iterations}:${(salt).toBase64()}$${(storedKey).toBase64()}:${(serverKey).toBase64()}`;
}
