/**
 * Turns the credentials of every protocol into a principal, and reports each attempt to the audit log and the rate
 * limit. The protocols parse their own messages, and verify SCRAM proofs and request signatures.
 *
 * authenticate/no-address. The client's address has no effect on its principal. Whether clients without credentials are
 *     guests is a setting of the node, which `auth enable` overrides for the whole cluster.
 * authenticate/no-fallback. A client with invalid credentials is rejected. It never continues as a guest.
 * authenticate/unknown-user. A user that does not exist, or has no password, gets a mock verifier that is the same on
 *     all nodes. So the messages and the work are those of a wrong password.
 * authenticate/audience. A token with an audience is accepted only by one process of one node, or only for one file.
 * authenticate/guest-passwords. The password of a user whom a guest has created in SQL is valid only for SQL, and only
 *     where and while guests are admitted. So a guest cannot keep its access, or obtain a token or a key.
 * authenticate/serial-guesses. The passwords from one network are verified one at a time. Otherwise a burst would pass
 *     the rate limit before its first failure, and each of its attempts would cost a key derivation.
 * branch-access/one-place. A branch has an authenticator of its own. That of `main` accepts no credentials that name a
 *     branch. That of a branch accepts its own, and those of users with its name appended.
 */

import { BoundedMap } from "../base/bounded-map.ts";
import { utf8 } from "../base/bytes.ts";
import { AlthingError, isCoreError } from "../base/errors.ts";
import { networkOf } from "../base/ip-network.ts";
import type { GuestAccess } from "../config/node-config.ts";
import type { Clock } from "../ports/clock.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Random } from "../ports/random.ts";
import type { LoginAttempt, LoginGuard } from "./audit/audit-log.ts";
import type { Authorizer } from "./authorizer.ts";
import { OWN_KEY_ID, ownCredentials } from "./branch-credentials.ts";
import { branchIn, branchSecretText, inBranch, withoutBranch } from "./branch-name.ts";
import { equalSecrets } from "./equal-secrets.ts";
import type { Claim, MemberVerdicts } from "./member-verdicts.ts";
import {
  ANONYMOUS,
  atAddress,
  type Credential,
  GUEST,
  isUser,
  JOB_AUDIENCE,
  NODE,
  type Principal,
  UNRESTRICTED_GUEST,
} from "./principal.ts";
import { BOOTSTRAP_ROLE } from "./role-oids.ts";
import { matchesVerifier, mockVerifier, SCRAM_SALT_BYTES, scramVerifier } from "./scram-verifier.ts";
import { hasExpired, type SqlAttributes } from "./sql-roles.ts";
import type { StoredUsers } from "./stored-users.ts";
import { TemporaryKeys } from "./temporary-keys.ts";
import { principalIn, type TokenSigner } from "./token-signer.ts";
import { PASSWORD_MAX } from "./user-rows.ts";
import type { AccessKey, Users } from "./users.ts";

export interface AuthenticatorOptions {
  readonly access: Authorizer;
  /** Undefined on an acceptor. */
  readonly users: StoredUsers | undefined;
  /** Only on an acceptor. */
  readonly verdicts?: MemberVerdicts | undefined;
  readonly signer: TokenSigner;
  readonly ports: { readonly clock: Clock; readonly kernels: Kernels; readonly random: Random };
  readonly guestAccess: GuestAccess;
  /** If set, only clients of the node's own operating system user are guests, and SQL clients with this password. */
  readonly guestPassword?: string | undefined;
  /** The token of the principal `NODE`. Default: there is none. */
  readonly adminToken?: string | undefined;
  readonly logins?: LoginGuard | undefined;
  /** For a branch: the authenticator of `main`. */
  readonly main?: Authenticator | undefined;
}

export type Origin = Pick<LoginAttempt, "protocol" | "address">;

/** The credentials of one request, other than a password or a signature. */
export interface Client {
  /** Empty: the connection did not come through the public port, to which `guestAccess` applies. */
  readonly address: string;
  readonly token: string | undefined;
  /** Verified by TLS. A token takes precedence. */
  readonly certificate:
    | { readonly commonName: string; readonly expiresAtMs: number; readonly issuedAtMs?: number }
    | undefined;
  /** The request came through a proxy, which may be reachable from other machines. */
  readonly isForwarded: boolean;
  /** The client is not known to run as the node's operating system user, and only that user may be a guest. */
  readonly isForeign?: boolean | undefined;
  /** If set, the token must have this audience. */
  readonly audience?: string | undefined;
}

/** A login with a password, whose proof the protocol verifies. */
export interface PasswordLogin {
  /** authenticate/unknown-user */
  readonly verifier: string;
  /** Fails with UNAUTHENTICATED if the proof was wrong, and as `LoginGuard` does. */
  finish(isProven: boolean): Principal;
}

const VERIFIED_TOKENS_MAX = 1_000;
/** The form of `Authenticator.instance`. */
const INSTANCE = /^\d+-/;

/** The audience of the token in a download link. */
export const fileAudience = (path: string): string => `file ${path}`;

/** By `details.reason`: the cause and the next step. */
const rejections = {
  "unknown-token": [
    "the token was not issued by this cluster, or its key was rotated",
    "check the token and the endpoint; a node's admin.token is valid only on that node",
  ],
  "earlier-branch": [
    "the token is for a deleted branch of this name, or for one in another cluster",
    "`althing branch env NAME` prints the credentials of the current one",
  ],
  "revoked-token": ["the token has expired or was revoked", "log in again, or use another token"],
  "other-instance": [
    "the console's session is for another node, or has ended with a restart",
    "log in again, or press c in the terminal of althing dev",
  ],
  "other-file": [
    "a URL accepts only a link's token, which is valid only there and only for its file",
    "create one with POST files/link",
  ],
  "of-branch": [
    "the credentials name a branch, which has only SQL, files, transactions and sagas",
    "use credentials of the cluster",
  ],
  "invalid-certificate": [
    "the client certificate has expired, its common name is no user, or it is that of a deleted user",
    "create that user, or issue a new certificate",
  ],
} as const;

export class Authenticator {
  readonly access: Authorizer;
  readonly users: Users | undefined;
  readonly guestAccess: GuestAccess;
  readonly temporaryKeys: TemporaryKeys;
  /**
   * `NODE_ID-RANDOM` while this process listens on the public port. It is no secret. A token with this audience is
   * useless to a process that listens there later (design/security.md#browsers).
   */
  instance: string | undefined;
  readonly #options: AuthenticatorOptions;
  /** Saves an HMAC per request. The oldest first. */
  readonly #verified = new BoundedMap<Principal>(VERIFIED_TOKENS_MAX);
  /** The last unfinished login from each network. */
  readonly #lastLogins = new Map<string, Promise<unknown>>();
  /** Seeds mock verifiers until this node has the cluster secret. */
  #ownSecret: Uint8Array | undefined;
  #guestVerifier: Promise<string> | undefined;
  #ownerVerifier: { readonly password: string; readonly verifier: Promise<string> } | undefined;

  constructor(options: AuthenticatorOptions) {
    this.access = options.access;
    this.users = options.users;
    this.guestAccess = options.guestAccess;
    this.#options = options;
    const { access, signer, ports } = options;
    const verify = (token: string): Principal | undefined => this.#ofToken(token);
    this.temporaryKeys = new TemporaryKeys({ access, users: this.users, signer, random: ports.random, verify });
  }

  /** branch-access/one-place. `access`: the branch's authorizer. */
  inBranch(access: Authorizer): Authenticator {
    return new Authenticator({ ...this.#options, access, signer: access.signer, main: this });
  }

  /** Undefined: the name is not that of the branch's own SQL user. Fails as `LoginGuard.check` does. */
  async beginOwnerLogin(name: string, origin: Origin): Promise<PasswordLogin | undefined> {
    const own = name === BOOTSTRAP_ROLE ? ownCredentials(this.access) : undefined;
    if (own === undefined) return undefined;
    const { logins, ports } = this.#options;
    const attempt: LoginAttempt = { ...origin, method: "password", name: own.user };
    logins?.check(attempt);
    const { password, principal } = own;
    if (this.#ownerVerifier?.password !== password) {
      const salt = ports.random.bytes(SCRAM_SALT_BYTES);
      this.#ownerVerifier = { password, verifier: scramVerifier(password, { salt, kernels: ports.kernels }) };
    }
    const finish = (isProven: boolean): Principal => {
      if (!isProven) {
        logins?.failed(attempt, "wrong password");
        throw wrongPassword();
      }
      logins?.succeeded(attempt, principal.user);
      return atAddress(principal, origin.address);
    };
    return { verifier: await this.#ownerVerifier.verifier, finish };
  }

  get admitsGuests(): boolean {
    return this.guestAccess !== "none" && this.access.isAuthenticated(GUEST);
  }

  /** Whether only the node's own operating system user is a guest without a password. */
  get restrictsGuests(): boolean {
    return this.#options.guestPassword !== undefined;
  }

  /** The login of a guest whose client `isForeign`. Fails as `LoginGuard.check` does. */
  async beginGuestLogin(name: string, origin: Origin): Promise<PasswordLogin> {
    const login = this.beginLogin(name, origin);
    const { guestPassword, ports } = this.#options;
    if (guestPassword === undefined) return login;
    const salt = ports.random.bytes(SCRAM_SALT_BYTES);
    const verifier = await (this.#guestVerifier ??= scramVerifier(guestPassword, { salt, kernels: ports.kernels }));
    const finish = (isProven: boolean): Principal =>
      isProven && this.admitsGuests ? this.guest({ address: origin.address, isForwarded: false }) : login.finish(false);
    return { verifier, finish };
  }

  /** Admits guests again, on the nodes whose `guestAccess` does. Fails with CONFLICT if this one's does not. */
  async disableAuth(): Promise<void> {
    if (this.guestAccess !== "none" && this.users !== undefined) return await this.users.setAuthEnabled(false);
    const reason = "this node always requires credentials, because other machines can reach it or guestAccess is none";
    throw new AlthingError("CONFLICT", `Cannot disable authentication: ${reason}; nothing was changed`);
  }

  /** authenticate/no-address: the principal of a client without credentials. */
  guest({ address, isForwarded, isForeign = false }: Pick<Client, "address" | "isForwarded" | "isForeign">): Principal {
    if (isForwarded || isForeign || address === "" || !this.admitsGuests) return atAddress(ANONYMOUS, address);
    return atAddress(this.guestAccess === "all" ? UNRESTRICTED_GUEST : GUEST, address);
  }

  /**
   * Fails with UNAUTHENTICATED (authenticate/no-fallback), and as `LoginGuard` does. A promise is returned only if
   * another node may know the user or token already, and this node has to catch up.
   */
  identify(given: Client, protocol: Origin["protocol"]): Principal | Promise<Principal> {
    const client = this.#withoutSelector(given);
    const claimed = this.#claimed(client);
    const catchingUp = this.#catchUp(client, claimed);
    if (catchingUp === undefined) return this.#conclude(client, protocol, claimed);
    return catchingUp.then(() => this.identifyNow(client, protocol));
  }

  /** In a branch, the token `~NAME` only selects it, for a guest or a client certificate. */
  #withoutSelector(client: Client): Client {
    const { branch } = this.access;
    return branch !== undefined && client.token === inBranch("", branch) ? { ...client, token: undefined } : client;
  }

  /** Undefined: this node can decide now. */
  #catchUp({ token, certificate }: Client, claimed: Principal | undefined): Promise<void> | undefined {
    const { users, verdicts, signer } = this.#options;
    if (users === undefined) {
      const isOwn =
        token === undefined ? certificate === undefined && this.guestAccess === "none" : this.#isAdmin(token);
      return isOwn ? undefined : verdicts?.refresh({ token, user: certificate?.commonName });
    }
    if (claimed !== undefined)
      return this.access.isAuthenticated(claimed) ? undefined : this.access.whenCurrent(claimed, false);
    if (token === undefined || !signer.isAhead(token)) return undefined;
    return users.refresh().catch((error: unknown) => {
      if (!isCoreError(error)) throw error; // without a leader, the token stays unknown
    });
  }

  /** For an acceptor (acceptor-access/asks-members). It is not a login here, so it is not recorded. */
  async vouchesFor({ token, user }: Claim): Promise<boolean> {
    if (token === undefined && user === undefined) return this.access.isAuthenticated(GUEST);
    const certificate = user === undefined ? undefined : { commonName: user, expiresAtMs: Number.POSITIVE_INFINITY };
    const client = { token, certificate, address: "", isForwarded: false };
    // The acceptor checks the audience.
    const claim = (): Principal | undefined => (token === undefined ? this.#claimed(client) : this.#ofToken(token));
    await this.#catchUp(client, claim());
    const claimed = claim();
    if (claimed === undefined || !this.access.isAuthenticated(claimed)) return false;
    // Only tokens without a user have permissions on an acceptor, so those must not be verified with a stale key.
    if (!isUser(claimed)) await this.access.whenCurrent(claimed, true);
    return this.access.isAuthenticated(claimed);
  }

  /** As `identify`, with the users that this node knows now. */
  identifyNow(given: Client, protocol: Origin["protocol"]): Principal {
    const client = this.#withoutSelector(given);
    return this.#conclude(client, protocol, this.#claimed(client));
  }

  /** The principal that `identify` would return now, or undefined. It records nothing, and is only for accounting. */
  peek(client: Client): Principal | undefined {
    const principal = (client.token ?? client.certificate) === undefined ? this.guest(client) : this.#claimed(client);
    return principal !== undefined && this.access.isAuthenticated(principal) ? principal : undefined;
  }

  /** Whether this cluster has issued the token. It may have expired. */
  isToken(text: string): boolean {
    return this.#ofToken(text) !== undefined;
  }

  /** The principal in a token with an audience, which the caller checks. It may have expired or been revoked. */
  signedPrincipal(token: string): Principal | undefined {
    return this.#options.signer.verify(token);
  }

  /** Also true for a token that only `identify` can verify, because this node lacks its key. */
  mayBeToken(text: string): boolean {
    if (this.isToken(text)) return true;
    const { users, signer } = this.#options;
    return (users === undefined || signer.isAhead(text)) && principalIn(text) !== undefined;
  }

  /** The caller must have refreshed the users. Fails as `LoginGuard.check` does. */
  beginLogin(name: string, origin: Origin): PasswordLogin {
    const { signer, logins, users, ports } = this.#options;
    const attempt: LoginAttempt = { ...origin, method: "password", name };
    logins?.check(attempt);
    const seed = signer.digest(`mock ${name}`);
    const mock = mockVerifier(
      seed ?? ports.kernels.hmacSha256((this.#ownSecret ??= ports.random.bytes(32)), utf8(name)),
      ports.kernels,
    );
    const record = users?.record(name);
    const finish = (isProven: boolean): Principal => {
      const principal = userPrincipal(name, { type: "password", serial: record?.passwordSerial ?? -1 }, origin.address);
      if (isProven && record?.verifier !== undefined) this.access.requireEntry(principal);
      const isValid = isProven && record?.verifier !== undefined && this.access.isAuthenticated(principal);
      const obstacle = this.#obstacleTo(record?.sql, origin);
      if (isValid && obstacle === undefined) {
        logins?.succeeded(attempt, name);
        return principal;
      }
      const known = record?.verifier === undefined ? "the user has no password" : (obstacle ?? "wrong password");
      logins?.failed(attempt, record === undefined ? "unknown user" : known);
      throw wrongPassword();
    };
    return { verifier: record?.verifier ?? mock, finish }; // authenticate/unknown-user
  }

  /** Why even the correct password is rejected, for the audit log. SQL reports NOLOGIN itself, as PostgreSQL does. */
  #obstacleTo(sql: SqlAttributes | undefined, { protocol }: Origin): string | undefined {
    if (sql === undefined) return undefined;
    const isSql = protocol === "postgresql";
    // authenticate/guest-passwords
    if (sql.origin === "guest" && !(isSql && this.admitsGuests)) return "a guest has set the password";
    if (hasExpired(sql, this.#options.ports.clock.wallMs())) return "the password has expired";
    return sql.canLogin || isSql ? undefined : "the user may not log in";
  }

  /** For protocols that send the password itself. Fails as `PasswordLogin.finish` and `Users.refresh` do. */
  async logIn(name: string, password: string, origin: Origin): Promise<Principal> {
    await this.users?.refresh();
    const network = networkOf(origin.address);
    const verify = (): Promise<Principal> => this.#verifyPassword(name, password, origin);
    const login = this.#lastLogins.get(network)?.then(verify, verify) ?? verify(); // authenticate/serial-guesses
    this.#lastLogins.set(network, login);
    try {
      return await login;
    } finally {
      if (this.#lastLogins.get(network) === login) this.#lastLogins.delete(network);
    }
  }

  async #verifyPassword(name: string, password: string, origin: Origin): Promise<Principal> {
    const login = this.beginLogin(name, origin);
    const { kernels } = this.#options.ports;
    return login.finish(password.length <= PASSWORD_MAX && (await matchesVerifier(password, login.verifier, kernels)));
  }

  /**
   * The user of an access key. `verify` gets the key's secret, and throws if the signature is wrong. Undefined: there
   * is no such key; the caller may catch up and retry, and calls `unknownKey` in the end. Fails as `LoginGuard` does.
   */
  signedBy(id: string, origin: Origin, verify: (secret: string) => void): Principal | undefined {
    const { users, ports } = this.#options;
    const { branch } = this.access;
    if (branchIn(id) !== branch) return undefined; // branch-access/one-place
    const own = branch !== undefined && id === inBranch(OWN_KEY_ID, branch) ? ownCredentials(this.access) : undefined;
    if (own !== undefined) {
      this.checkSignature({ ...own.accessKey, user: own.principal.user }, origin, verify);
      return atAddress(own.principal, origin.address);
    }
    const stored = withoutBranch(id);
    const key = users?.accessKey(stored);
    const serial = users?.keySerial(stored);
    if (key === undefined || serial === undefined) return undefined;
    if (branch === undefined) this.checkSignature(key, origin, verify);
    else {
      const secret = ports.kernels.hmacSha256(utf8(key.secret), utf8(branchSecretText(branch))).toHex();
      this.checkSignature({ ...key, id, secret }, origin, verify);
    }
    return userPrincipal(key.user, { type: "access-key", id: stored, serial }, origin.address);
  }

  /** Calls `verify`, and records the attempt. Fails as it and `LoginGuard` do. */
  checkSignature(key: AccessKey, origin: Origin, verify: (secret: string) => void): void {
    const { logins } = this.#options;
    const attempt: LoginAttempt = {
      protocol: origin.protocol,
      address: origin.address,
      method: "access-key",
      name: key.id,
    };
    try {
      verify(key.secret);
    } catch (error) {
      logins?.failed(attempt, "wrong signature");
      throw error;
    }
    logins?.succeeded(attempt, key.user);
  }

  unknownKey(id: string, origin: Origin): void {
    this.#options.logins?.failed({ ...origin, method: "access-key", name: id }, "unknown access key");
  }

  /** Temporary credentials that this cluster has issued are no guess, so they do not count against the address. */
  expiredKey(id: string, origin: Origin): void {
    this.#options.logins?.failed({ ...origin, method: "token", name: id }, "expired or revoked temporary credentials");
  }

  /** The principal that a token or certificate names, whether or not it is still valid. */
  #claimed({ token, certificate, address, audience }: Client): Principal | undefined {
    if (token !== undefined) {
      const principal = this.#ofToken(token);
      if (principal === undefined) return undefined;
      const { instance } = this.#options.main ?? this;
      const isHere = principal.audience === audience || principal.audience === (audience ?? instance);
      if (audience === undefined && principal.audience?.startsWith(JOB_AUDIENCE) === true)
        return { ...principal, address };
      return isHere ? atAddress(principal, address) : undefined; // authenticate/audience
    }
    if (certificate === undefined) return undefined;
    const { commonName, expiresAtMs, issuedAtMs = Number.POSITIVE_INFINITY } = certificate;
    // users/name-confers-nothing
    if (issuedAtMs < (this.#options.users?.former(commonName).lastRemovedAtMs ?? 0)) return undefined;
    if (this.#options.verdicts?.isValid({ user: commonName }) === false) return undefined;
    const credential = { type: "certificate", serial: this.#options.users?.record(commonName)?.serial ?? -1 } as const;
    return { user: commonName, credential, address, expiresAtMs, restrictions: NO_RESTRICTIONS };
  }

  #conclude(client: Client, protocol: Origin["protocol"], claimed: Principal | undefined): Principal {
    const { token, certificate, address } = client;
    if (token === undefined && certificate === undefined) return this.guest(client);
    const { logins } = this.#options;
    const method = token === undefined ? "certificate" : "token";
    const attempt: LoginAttempt = { protocol, method, name: claimed?.user, address };
    if (claimed !== undefined && this.access.isAuthenticated(claimed)) {
      logins?.succeeded(attempt, claimed.user);
      return claimed;
    }
    if (claimed !== undefined) this.access.requireEntry(claimed);
    const reason = this.#rejectionOf(client, claimed);
    const [cause, next] = rejections[reason];
    logins?.failed(attempt, cause);
    // authenticate/no-fallback
    throw new AlthingError("UNAUTHENTICATED", `Cannot authenticate: ${cause}; ${next}`, { details: { reason } });
  }

  #rejectionOf({ token, audience }: Client, claimed: Principal | undefined): keyof typeof rejections {
    if (token === undefined) return "invalid-certificate";
    if (claimed !== undefined) return "revoked-token";
    if (this.access.branch === undefined && branchIn(token) !== undefined) return "of-branch";
    const signed = this.#ofToken(token);
    if (signed === undefined) return this.#options.signer.claimsBranch(token) ? "earlier-branch" : "unknown-token";
    return audience === undefined && signed.audience?.startsWith("file ") !== true ? "other-instance" : "other-file";
  }

  #ofToken(token: string): Principal | undefined {
    const cached = this.#verified.get(token);
    if (cached !== undefined) return cached;
    const { signer, verdicts } = this.#options;
    if (branchIn(token) !== this.access.branch) return undefined; // branch-access/one-place
    const principal = this.#isAdmin(token) ? NODE : (signer.verify(token) ?? this.#ofClusterToken(token));
    if (principal === undefined) return verdicts?.isValid({ token }) === true ? principalIn(token) : undefined;
    return this.#verified.put(token, principal);
  }

  /** In a branch: a token of the cluster with the branch's name appended. A narrowed one must include the branch. */
  #ofClusterToken(token: string): Principal | undefined {
    const { main } = this.#options;
    const { branch: name } = this.access;
    const principal = main === undefined ? undefined : main.#ofToken(withoutBranch(token));
    if (principal === undefined || name === undefined) return undefined;
    // The token of a job or of a link is for data of `main`. That of the console is for a process, which serves both.
    if (principal.audience !== undefined && !INSTANCE.test(principal.audience)) return undefined;
    return this.access.isWithinRestrictions(principal, "connect", { type: "branch", name }) ? principal : undefined;
  }

  #isAdmin(token: string): boolean {
    const { adminToken } = this.#options;
    return adminToken !== undefined && equalSecrets(utf8(adminToken), utf8(token));
  }
}

const wrongPassword = (): AlthingError =>
  new AlthingError("UNAUTHENTICATED", "Cannot log in: the user name or the password is wrong");

const NO_RESTRICTIONS: Principal["restrictions"] = [];

function userPrincipal(user: string, credential: Credential, address: string): Principal {
  return { user, credential, address, expiresAtMs: undefined, restrictions: NO_RESTRICTIONS };
}
