/**
 * Temporary access keys for S3 (design/security.md#principals). Nothing is stored: the session token is a signed
 * principal, and the secret is derived from it.
 *
 * temporary-key/token-is-no-credential. A session token appears in URLs, so it is useless without the secret. Its
 *     audience keeps it from being accepted as a bearer token, and no other token is accepted in its place.
 * temporary-key/ends-with-issuer. It is invalid once it has expired, its issuer's access key or user is removed, or
 *     the key that signs tokens is rotated.
 * temporary-key/current-role. A key of a role may do only what the role allows now, and only while its user may assume
 *     the role.
 */
import { AlthingError } from "../base/errors.ts";
import type { Random } from "../ports/random.ts";
import type { Authorizer } from "./authorizer.ts";
import { inBranch } from "./branch-name.ts";
import { atAddress, type Principal, type TokenOptions } from "./principal.ts";
import type { TokenSigner } from "./token-signer.ts";
import type { Role, Users } from "./users.ts";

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
  /** The user can no longer assume the key's role. */
  readonly hasLostRole: boolean;
}

export interface TemporaryKeysOptions {
  readonly access: Authorizer;
  readonly users: Users | undefined;
  readonly signer: TokenSigner;
  readonly random: Random;
  /** Undefined: this cluster did not sign the token. */
  readonly verify: (token: string) => Principal | undefined;
}

const ID_BYTES = 8;
const SECRET_BYTES = 30;

/** The policy follows it, and then a NUL and the name of the role, if there is one. JSON text has no NUL. */
const audienceOf = (id: string): string => `s3 ${id}\0`;

export class TemporaryKeys {
  readonly #options: TemporaryKeysOptions;

  constructor(options: TemporaryKeysOptions) {
    this.#options = options;
  }

  /** Fails as `Authorizer.issueToken` does. */
  issue(
    issuer: Principal,
    {
      ttlMs,
      role,
      policy = "",
    }: Pick<TokenOptions, "ttlMs"> & { role?: Role | undefined; policy?: string | undefined },
  ): TemporaryKey {
    const { access, random } = this.#options;
    const id = inBranch(`ASIA${random.bytes(ID_BYTES).toHex().toUpperCase()}`, access.branch);
    const permissions = role?.permissions.filter(({ resource }) => resource.type === "bucket");
    const audience = audienceOf(id) + policy + (role === undefined ? "" : `\0${role.name}`);
    const token = access.issueToken(issuer, { ttlMs, permissions, audience });
    const session = this.open(id, token, "");
    if (session?.principal.expiresAtMs !== undefined)
      return { id, secret: session.secret, token, expiresAtMs: session.principal.expiresAtMs };
    throw new AlthingError(
      "CONFLICT",
      "Cannot issue temporary credentials: the key that signs them has changed; retry",
    );
  }

  /** Undefined: there is no such role, or the user neither has it nor is an administrator. */
  assumableRole(user: string, name: string): Role | undefined {
    const { users } = this.#options;
    const { isAdmin = false, roles = [] } = users?.user(user) ?? {};
    return isAdmin || roles.includes(name) ? users?.roles.role(name) : undefined;
  }

  /** Undefined: the token was not issued with this key id. */
  open(id: string, token: string, address: string): KeySession | undefined {
    const { signer, verify } = this.#options;
    const principal = verify(token);
    // temporary-key/token-is-no-credential
    if (principal?.audience?.startsWith(audienceOf(id)) !== true) return undefined;
    const digest = signer.digest(`temporary key ${token}`);
    if (digest === undefined) return undefined;
    const [policy, roleName] = principal.audience.slice(audienceOf(id).length).split("\0");
    // temporary-key/current-role
    const role = roleName === undefined ? undefined : this.assumableRole(principal.user, roleName);
    const restrictions = role === undefined ? principal.restrictions : [...principal.restrictions, role.permissions];
    return {
      principal: atAddress({ ...principal, restrictions }, address),
      secret: digest.subarray(0, SECRET_BYTES).toBase64(),
      policy: policy === "" ? undefined : policy,
      hasLostRole: roleName !== undefined && role === undefined,
    };
  }
}
