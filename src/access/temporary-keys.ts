/**
 * Temporary access keys for S3 (ADR 169). Nothing is stored: the session token is a signed principal, and the secret is
 * derived from it.
 *
 * temporary-key/token-is-no-credential. A session token appears in URLs, so it is useless without the secret. Its
 *     audience keeps it from being accepted as a bearer token, and no other token is accepted in its place.
 * temporary-key/ends-with-issuer. It is invalid once it has expired, its issuer's access key or user is removed, or
 *     the key that signs tokens is rotated.
 */
import { toBase64 } from "../base/base64.ts";
import { hexOf } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { Random } from "../ports/random.ts";
import type { Authorizer } from "./authorizer.ts";
import { atAddress, type Principal, type TokenOptions } from "./principal.ts";
import type { TokenSigner } from "./token-signer.ts";

export interface TemporaryKey {
  readonly id: string;
  readonly secret: string;
  readonly token: string;
  readonly expiresAtMs: number;
}

/** What a verified session token says. The principal may have expired, or may have been revoked. */
export interface KeySession {
  readonly principal: Principal;
  readonly secret: string;
  /** The text of the session policy. */
  readonly policy: string | undefined;
}

export interface TemporaryKeysOptions {
  readonly access: Authorizer;
  readonly signer: TokenSigner;
  readonly random: Random;
  /** Undefined: this cluster did not sign the token. */
  readonly verify: (token: string) => Principal | undefined;
}

const ID_BYTES = 8;
const SECRET_BYTES = 30;

/** The policy follows it. */
const audienceOf = (id: string): string => `s3 ${id}\0`;

export class TemporaryKeys {
  readonly #options: TemporaryKeysOptions;

  constructor(options: TemporaryKeysOptions) {
    this.#options = options;
  }

  /** Fails as `Authorizer.issueToken` does. */
  issue(
    issuer: Principal,
    { ttlMs, permissions, policy = "" }: Pick<TokenOptions, "ttlMs" | "permissions"> & { policy?: string | undefined },
  ): TemporaryKey {
    const { access, random } = this.#options;
    const id = `ASIA${hexOf(random.bytes(ID_BYTES)).toUpperCase()}`;
    const token = access.issueToken(issuer, { ttlMs, permissions, audience: audienceOf(id) + policy });
    const session = this.open(id, token, "");
    if (session?.principal.expiresAtMs !== undefined)
      return { id, secret: session.secret, token, expiresAtMs: session.principal.expiresAtMs };
    throw new AlthingError(
      "CONFLICT",
      "Cannot issue temporary credentials: the key that signs them has changed; retry",
    );
  }

  /** Undefined: the token was not issued with this key id. */
  open(id: string, token: string, address: string): KeySession | undefined {
    const { signer, verify } = this.#options;
    const principal = verify(token);
    // temporary-key/token-is-no-credential
    if (principal?.audience?.startsWith(audienceOf(id)) !== true) return undefined;
    const digest = signer.digest(`temporary key ${token}`);
    if (digest === undefined) return undefined;
    const policy = principal.audience.slice(audienceOf(id).length);
    return {
      principal: atAddress(principal, address),
      secret: toBase64(digest.subarray(0, SECRET_BYTES)),
      policy: policy === "" ? undefined : policy,
    };
  }
}
