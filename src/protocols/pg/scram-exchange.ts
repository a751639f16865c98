/**
 * Verifies a password without receiving it.
 * Source  RFC 5802, sections 3, 5 and 7 (SCRAM); RFC 7677 (SHA-256); RFC 5929 (channel binding); PostgreSQL's
 *         documentation, section 55.3.1.
 *
 *     client   n,,n=,r=abc                            a random nonce
 *     server   r=abcXYZ,s=<salt>,i=4096               with its own nonce appended
 *     client   c=biws,r=abcXYZ,p=<proof>
 *     server   v=<signature>                          proves that it knows the password too
 *
 * scram/channel-bound. With SCRAM-SHA-256-PLUS the proof covers the hash of the certificate that the client has seen,
 *     so it is useless to an attacker who terminates TLS with another one. A client that supports binding and was not
 *     offered it says so (`y`), which reveals an attacker who has removed the offer.
 */

import { timingSafeEqual } from "node:crypto";
import { fromBase64 } from "../../base/base64.ts";
import { BytesError, concatBytes, utf8 } from "../../base/bytes.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Random } from "../../ports/random.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { textOfBytes } from "../../sql/values/text-types.ts";

const NONCE_BYTES = 18;
const PLAIN = "SCRAM-SHA-256";
const PLUS = "SCRAM-SHA-256-PLUS";
const BINDING_FLAG = "p=tls-server-end-point";

interface Verifier {
  readonly iterations: number;
  readonly salt: string;
  readonly storedKey: Uint8Array;
  readonly serverKey: Uint8Array;
}

export class ScramExchange {
  readonly #kernels: Kernels;
  readonly #random: Random;
  readonly #verifier: Verifier;
  readonly #user: string;
  readonly #channelBinding: Uint8Array | undefined;
  /** What the final message must repeat, in base64. */
  #binding = "";
  #clientFirst = "";
  #serverFirst = "";
  #nonce = "";

  constructor(options: {
    readonly user: string;
    /** For an unknown user, a mock one (authenticate/unknown-user). */
    readonly verifier: string;
    readonly kernels: Kernels;
    readonly random: Random;
    /** `ConnectionSecurity.channelBinding`. */
    readonly channelBinding: Uint8Array | undefined;
  }) {
    this.#channelBinding = options.channelBinding;
    this.#user = options.user;
    this.#kernels = options.kernels;
    this.#random = options.random;
    this.#verifier = parseVerifier(options.verifier);
  }

  /** The content of AuthenticationSASL. */
  get mechanisms(): Uint8Array {
    return utf8(this.#channelBinding === undefined ? `${PLAIN}\0\0` : `${PLUS}\0${PLAIN}\0\0`);
  }

  /** The client's first message; returns ours. Fails with 08P01 or 28000. */
  first(mechanism: string, bytes: Uint8Array): Uint8Array {
    const data = this.#channelBinding;
    if (mechanism !== PLAIN && (mechanism !== PLUS || data === undefined))
      throw new SqlError("08P01", "client selected an invalid SASL authentication mechanism");
    const match = /^(([ny]|p=[^,]*),(?:a=[^,]*)?,)((?:m=[^,]*,)?n=[^,]*,r=([^,]+)(?:,.*)?)$/.exec(textOfBytes(bytes));
    if (match === null) throw malformed();
    const [, header = "", flag = "", bare = "", nonce = ""] = match;
    // scram/channel-bound
    if (flag.startsWith("p=") && data === undefined)
      throw new SqlError("08P01", "channel binding needs TLS, which this connection does not have");
    if (mechanism === PLUS ? flag !== BINDING_FLAG : flag.startsWith("p=")) throw malformed();
    if (flag === "y" && data !== undefined) throw new SqlError("28000", "SCRAM channel binding negotiation error");
    this.#binding = (
      mechanism === PLUS && data !== undefined ? concatBytes([utf8(header), data]) : utf8(header)
    ).toBase64();
    this.#clientFirst = bare;
    this.#nonce = `${nonce}${(this.#random.bytes(NONCE_BYTES)).toBase64()}`;
    this.#serverFirst = `r=${this.#nonce},s=${this.#verifier.salt},i=${this.#verifier.iterations}`;
    return utf8(this.#serverFirst);
  }

  /** The client's proof; returns ours. Fails with 28P01. */
  final(bytes: Uint8Array): Uint8Array {
    const match = /^(c=([^,]*),r=([^,]*)),p=(.+)$/.exec(textOfBytes(bytes));
    if (match === null) throw malformed();
    const [, withoutProof = "", binding = "", nonce = "", proof = ""] = match;
    if (nonce !== this.#nonce) throw malformed();
    // scram/channel-bound
    if (binding !== this.#binding) throw new SqlError("08P01", "SCRAM channel binding check failed");
    const message = utf8(`${this.#clientFirst},${this.#serverFirst},${withoutProof}`);
    const verifier = this.#verifier;
    const { storedKey } = verifier;
    const signature = this.#kernels.hmacSha256(storedKey, message);
    const given = decoded(proof);
    if (given.length !== signature.length) throw malformed();
    const clientKey = given.map((byte, i) => byte ^ (signature[i] as number)); // both have 32 bytes
    const hash = this.#kernels.sha256();
    hash.update(clientKey);
    const isProven = storedKey.length === signature.length && timingSafeEqual(hash.digest(), storedKey);
    if (!isProven) throw this.#authenticationError();
    return utf8(`v=${(this.#kernels.hmacSha256(verifier.serverKey, message)).toBase64()}`);
  }

  #authenticationError(): SqlError {
    return new SqlError("28P01", `password authentication failed for user "${this.#user}"`);
  }
}

const malformed = (): SqlError => new SqlError("08P01", "malformed SCRAM message");

function parseVerifier(text: string): Verifier {
  const match = /^SCRAM-SHA-256\$(\d+):([^$]+)\$([^:]+):(.+)$/.exec(text);
  if (match === null) throw new SqlError("XX000", "a stored password is damaged");
  const [, iterations = "", salt = "", storedKey = "", serverKey = ""] = match;
  return { iterations: Number(iterations), salt, storedKey: decoded(storedKey), serverKey: decoded(serverKey) };
}

function decoded(text: string): Uint8Array {
  try {
    return fromBase64(text);
  } catch (error) {
    if (error instanceof BytesError) throw malformed();
    throw error;
  }
}
