/**
 * `allow`, and the other decisions about principals. The invariants of `principal.ts` are enforced here.
 * Owns    the compiled permissions of each user, and the subscriptions of sessions and streams.
 * Leaves  turning credentials into a principal to `authenticator.ts`.
 *
 * access/current-before-deciding. A node that has just started decides about a request that needs a leader only after
 *     it has caught up. Before it denies a user's request, a node catches up too, if it can.
 * access/current-before-changing. A node catches up before it allows a request that can grant lasting access: a change
 *     of users, roles, credentials, a bucket's policy or ACLs, or a SQL catalog; a backup or restore; a job, a
 *     subscription, a replication slot or the start of a saga; or a new member. Otherwise a removed administrator could
 *     undo the removal through a node that has been paused.
 * access/revocation-notifies. When this node applies a change that takes a permission from a principal, it notifies the
 *     principal's sessions and streams before it applies the next one.
 * branch-access/nothing-outside. The authorizer of a branch allows nothing but the types of resource that a branch has
 *     a copy of, even to an administrator.
 * branch-access/connect-first. In a branch, the credentials of a user are valid only with `connect` on that branch.
 */
import { BytesError } from "../base/bytes.ts";
import { AlthingError, isCoreError } from "../base/errors.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { AuditEvent, AuditLog } from "./audit/audit-log.ts";
import { labelOf } from "./former-users.ts";
import { Grants } from "./grants.ts";
import type { MemberVerdicts } from "./member-verdicts.ts";
import {
  type AccessControl,
  type Action,
  ANONYMOUS,
  ANY,
  GUEST,
  isUser,
  JOB_AUDIENCE,
  type Permission,
  type Principal,
  type Resource,
  type ResourceType,
  type TokenOptions,
} from "./principal.ts";
import type { BranchIdentity } from "./branch-name.ts";
import { hasExpired } from "./sql-roles.ts";
import type { StoredUsers } from "./stored-users.ts";
import { decodePrincipal, encodePrincipal, type TokenSigner } from "./token-signer.ts";
import type { RoleRecord, UserRecord } from "./user-rows.ts";

export interface AuthorizerOptions {
  /** Undefined on an acceptor. There a user has no permissions. */
  readonly users: StoredUsers | undefined;
  /** Only on an acceptor. */
  readonly verdicts?: MemberVerdicts | undefined;
  readonly signer: TokenSigner;
  readonly clock: Clock;
  readonly audit?: AuditLog | undefined;
  /** Default: `main`, and the cluster. */
  readonly branch?: string | undefined;
}

export interface AccessCounts {
  /** Calls of `allow`. A request may need several, and one that is false may only select another path. */
  checks: number;
  /** Subscriptions that have ended because a permission or a credential was revoked, or has expired. */
  revocations: number;
}

interface CompiledUser {
  readonly record: UserRecord;
  readonly roles: readonly RoleRecord[];
  readonly grants: Grants;
  /** Their serials, by id. */
  readonly keys: ReadonlyMap<string, number | undefined>;
  readonly tokens: ReadonlySet<string>;
  /** The version of the users at which `record` and `roles` were last compared with the directory. */
  version: number;
}

interface Subscription {
  readonly principal: Principal;
  readonly isAllowed: () => boolean;
  readonly revoke: () => void;
  /** `isAllowed` is called only when they change, because most changes of the directory concern tablets. */
  grants: Grants | undefined;
}

const EVERYTHING = new Grants([], true);
const NOTHING = new Grants([]);
/** Longer timers overflow, and the wall clock may jump meanwhile. */
const TIMER_MS_MAX = 3_600_000;

const TYPES_IN_BRANCH: ReadonlySet<ResourceType> = new Set(["keyspace", "database", "bucket", "saga"]);

const compiledRestrictions = new WeakMap<readonly Permission[], Grants>();

/** A signed token of a node is valid only until its key is rotated (token/current-key). */
const isIrrevocable = ({ credential: { type }, tokenKey }: Principal): boolean =>
  type === "none" || (type === "node" && tokenKey === undefined);

export class Authorizer implements AccessControl {
  readonly counts: AccessCounts = { checks: 0, revocations: 0 };
  /** The name of the branch about which it decides. Undefined: `main`, and the cluster. */
  readonly branch: string | undefined;
  readonly signer: TokenSigner;
  readonly #users: StoredUsers | undefined;
  readonly #clock: Clock;
  readonly #options: AuthorizerOptions;
  readonly #compiled = new Map<string, CompiledUser>();
  readonly #subscriptions = new Set<Subscription>();
  readonly #jobAudiences = new Set<string>();
  readonly #unsubscribe: (() => void) | undefined;
  #guests = { version: -1, areAdmitted: true };

  constructor(options: AuthorizerOptions) {
    this.#options = options;
    this.branch = options.branch;
    this.signer = options.signer;
    this.#users = options.users;
    this.#clock = options.clock;
    this.#unsubscribe = options.users?.onChange(() => this.#notify());
  }

  close(): void {
    this.#unsubscribe?.();
  }

  /** The caller closes it. */
  inBranch(branch: BranchIdentity): Authorizer {
    return new Authorizer({ ...this.#options, signer: this.signer.inBranch(branch), branch: branch.name });
  }

  /** branch-access/nothing-outside */
  #isOutside(type: ResourceType): boolean {
    return this.branch !== undefined && !TYPES_IN_BRANCH.has(type);
  }

  /** Fails with ACCESS_DENIED if the credentials are valid, but not in this branch (branch-access/connect-first). */
  requireEntry(principal: Principal): void {
    if (this.branch === undefined || this.isAuthenticated(principal) || this.#validGrants(principal) === undefined)
      return;
    this.record(principal, { category: "access", action: "branch.connect", outcome: "denied", target: this.branch });
    const next = `an administrator can run \`althing user grant ${principal.user} connect branch:${this.branch}\``;
    const cause = `${principal.user} lacks the permission connect on it; ${next}`;
    throw new AlthingError("ACCESS_DENIED", `Cannot use the branch ${this.branch}: ${cause}`, {
      details: { reason: "no-entry" },
    });
  }

  allow(principal: Principal, action: Action, resource: Resource): boolean {
    this.counts.checks++;
    if (this.#isOutside(resource.type)) return false;
    const grants = this.#grantsOf(principal);
    if (grants === undefined || !grants.covers(action, resource)) return false; // access/default-deny
    return this.isWithinRestrictions(principal, action, resource); // access/tokens-only-narrow
  }

  /** For permissions from elsewhere, such as a bucket policy, which must not widen a narrowed token. */
  isWithinRestrictions({ restrictions }: Principal, action: Action, resource: Resource): boolean {
    for (const permissions of restrictions) if (!compiled(permissions).covers(action, resource)) return false;
    return true;
  }

  /** As `Grants.coversPart`. For visibility and for empty resources, never for access to data. */
  allowPart(principal: Principal, type: ResourceType, part: Parameters<Grants["coversPart"]>[1]): boolean {
    if (this.#isOutside(type) || this.#grantsOf(principal)?.coversPart(type, part) !== true) return false;
    return principal.restrictions.every((permissions) => compiled(permissions).coversPart(type, part));
  }

  /** The permissions of the principal's user and token that it can use in full. Empty for an administrator. */
  permissionsOf(principal: Principal): readonly Permission[] {
    const listed = [this.#grantsOf(principal)?.permissions ?? [], ...principal.restrictions].flat();
    return listed
      .map(({ actions, resource }) => ({
        resource,
        actions: actions.filter((one) => this.allow(principal, one, resource)),
      }))
      .filter(({ actions }) => actions.length > 0);
  }

  /** Whether the principal's credential is still valid. */
  isAuthenticated(principal: Principal): boolean {
    return this.#grantsOf(principal) !== undefined;
  }

  isAdministrator(principal: Principal): boolean {
    return principal.restrictions.length === 0 && this.#grantsOf(principal)?.isAll === true;
  }

  require(principal: Principal, action: Action, resource: Resource, operation: string): void {
    if (!this.allow(principal, action, resource)) throw this.denial(principal, operation, [action, resource]);
  }

  /** Before a token is issued to a client. Every node would accept that of a guest, even one that admits no guests. */
  requireIdentity(principal: Principal, operation: string): void {
    if (principal.credential.type === "guest") throw this.denial(principal, operation, "a guest has no identity");
  }

  /** Records a denial in the audit log, and returns its error. `missing`: the permission, or another cause. */
  denial(principal: Principal, operation: string, missing: readonly [Action, Resource] | string = ""): AlthingError {
    this.record(principal, {
      category: "access",
      action: typeof missing === "string" ? "request" : `${missing[1].type}.${missing[0]}`,
      outcome: "denied",
      target: typeof missing === "string" ? undefined : describe(missing[1]),
    });
    if (!this.isAuthenticated(principal)) return unauthenticated(principal, operation);
    const who = principal.credential.type === "guest" ? "a client without credentials" : principal.user;
    const subject = isUser(principal) && principal.restrictions.length > 0 ? `${who}, with this token,` : who;
    const next = isUser(principal) ? `\`althing user show ${who}\` lists the permissions` : CREDENTIALS_HINT;
    const cause =
      typeof missing === "string"
        ? missing
        : `${subject} lacks the permission ${missing[0]} on ${describe(missing[1])}; ${next}`;
    return new AlthingError("ACCESS_DENIED", `Cannot ${operation}: ${cause}`);
  }

  /** Records an action of the principal in the audit log. */
  record({ user, credential, address }: Principal, event: Omit<AuditEvent, "user" | "address">): void {
    const who = { user: credential.type === "none" ? undefined : user, address: address === "" ? undefined : address };
    const where = this.branch === undefined ? {} : { details: { ...event.details, branch: this.branch } };
    this.#options.audit?.record({ ...event, ...who, ...where });
  }

  /** Runs an administrative action, and records its outcome. A denial is recorded by `denial`. */
  async audited<T>(
    principal: Principal,
    event: Omit<AuditEvent, "user" | "address" | "outcome">,
    work: () => Promise<T>,
  ): Promise<T> {
    try {
      const result = await work();
      this.record(principal, { ...event, outcome: "success" });
      return result;
    } catch (error) {
      const code = error instanceof AlthingError ? error.code : undefined;
      const isUnknown = error instanceof AlthingError && (error.retry === "unsafe" || code === "CLOSED");
      const details = { ...event.details, code, mayHaveHappened: isUnknown ? true : undefined };
      if (code !== "ACCESS_DENIED") this.record(principal, { ...event, outcome: "failure", details });
      throw error;
    }
  }

  /**
   * `isAllowed`: the decision on the state that this node has now. Undefined: there is nothing to wait for
   * (access/current-before-deciding). Fails as `Users.refresh` does.
   */
  whenCurrent(principal: Principal, isAllowed: boolean): Promise<void> | undefined {
    const users = this.#users;
    if (users === undefined || isIrrevocable(principal)) return undefined;
    if (!users.isCurrent) return users.refresh();
    if (isAllowed || principal.credential.type === "guest") return undefined;
    return users.refresh().catch((error: unknown) => {
      if (!isCoreError(error)) throw error; // without a leader, the denial stands
    });
  }

  /** access/current-before-changing. Undefined: there is nothing to wait for. Fails as `Users.refresh` does. */
  refreshFor(principal: Principal): Promise<void> | undefined {
    return isIrrevocable(principal) ? undefined : this.#users?.refresh();
  }

  watch(principal: Principal, isAllowed: () => boolean, onRevoked: () => void): () => void {
    let timer: Timer | undefined;
    const unsubscribe = (): void => {
      this.#subscriptions.delete(subscription);
      timer?.cancel();
    };
    const revoke = (): void => {
      unsubscribe();
      this.counts.revocations++;
      onRevoked();
    };
    const subscription = { principal, isAllowed, revoke, grants: this.#grantsOf(principal) };
    const { expiresAtMs } = principal;
    const awaitExpiry = (delayMs: number): void => {
      timer = this.#clock.timer(Math.max(0, Math.min(delayMs, TIMER_MS_MAX)), () => {
        if (expiresAtMs === undefined || !this.isAuthenticated(principal) || !isAllowed()) revoke();
        else awaitExpiry(expiresAtMs - this.#clock.wallMs());
      });
    };
    this.#subscriptions.add(subscription);
    if (subscription.grants === undefined) awaitExpiry(0);
    else if (expiresAtMs !== undefined) awaitExpiry(expiresAtMs - this.#clock.wallMs());
    return unsubscribe;
  }

  /** Like `watch`, for a principal that loses any permission. For work that uses too many resources to list them. */
  watchAll(principal: Principal, onRevoked: () => void): () => void {
    let before = this.#grantsOf(principal) ?? NOTHING;
    const retainsAll = (): boolean => {
      const now = this.#grantsOf(principal) ?? NOTHING;
      const isRetained = now.includes(before);
      before = now;
      return isRetained;
    };
    return this.watch(principal, retainsAll, onRevoked);
  }

  issueToken(principal: Principal, { ttlMs, permissions, audience, isLocal }: TokenOptions): string {
    // token/current-key. The key may have been rotated since the caller's request was authenticated.
    if (principal.tokenKey !== undefined && principal.tokenKey < this.signer.version)
      throw unauthenticated(principal, "issue a token");
    const expiresAtMs = Math.min(this.#clock.wallMs() + ttlMs, principal.expiresAtMs ?? Number.POSITIVE_INFINITY);
    const restrictions = permissions === undefined ? principal.restrictions : [...principal.restrictions, permissions];
    // access/tokens-only-narrow
    if (principal.audience?.startsWith(JOB_AUDIENCE) === true)
      throw this.denial(principal, "issue a token", "it would outlive the job"); // job-grants/end-with-job
    return this.signer.sign({ ...principal, expiresAtMs, restrictions, audience }, isLocal);
  }

  /** Returns the audience of a job's tokens, which are valid until `closeJob`. */
  openJob(job: string): string {
    this.#jobAudiences.add(JOB_AUDIENCE + job);
    return JOB_AUDIENCE + job;
  }

  closeJob(job: string): void {
    if (this.#jobAudiences.delete(JOB_AUDIENCE + job)) this.#notify();
  }

  /** For the session that has just set its user's password to `verifier`. Unchanged if the password is another one. */
  withPassword(principal: Principal, verifier: string | undefined): Principal {
    const record = this.#users?.record(principal.user);
    if (record === undefined || record.verifier !== verifier) return principal;
    return { ...principal, credential: { type: "password", serial: record.passwordSerial } };
  }

  delegate(principal: Principal): Uint8Array {
    return encodePrincipal({ ...principal, expiresAtMs: undefined });
  }

  resume(delegation: Uint8Array): Principal {
    try {
      return decodePrincipal(delegation);
    } catch (error) {
      if (error instanceof BytesError) return ANONYMOUS;
      throw error;
    }
  }

  /** A principal with the permissions of this user, only to narrow another one. A name without a user is a guest's. */
  principalOf(user: string): Principal {
    const serial = this.#user(user)?.record.serial;
    return serial === undefined ? GUEST : { ...ANONYMOUS, user, credential: { type: "certificate", serial } };
  }

  /** users/name-confers-nothing: the label of the user who has this name, or who gets it next. */
  labelOf(name: string): string {
    return this.#users === undefined ? name : labelOf(name, this.#users.former(name));
  }

  /** The owner of leases: the same for all credentials of a user, and different for a later user of that name. */
  ownerOf(principal: Principal): string {
    const { user } = principal;
    return isUser(principal) ? `${user}#${this.#user(user)?.record.serial.toString(36) ?? ""}` : user;
  }

  /** Whether the user for whom `ownerOf` has returned `owner` still exists, and has the permission. */
  allowOwner(owner: string, action: Action, resource: Resource): boolean {
    const principal = this.principalOf(owner.slice(0, owner.lastIndexOf("#")));
    return this.ownerOf(principal) === owner && this.allow(principal, action, resource);
  }

  /** The owner of transaction handles. Principals with the same one have the same permissions. */
  sessionOwnerOf(principal: Principal): string {
    const owner = this.ownerOf(principal);
    const { restrictions } = principal;
    if (restrictions.length === 0) return owner;
    const text = restrictionTexts.get(restrictions) ?? encodePrincipal({ ...ANONYMOUS, restrictions }).toHex();
    restrictionTexts.set(restrictions, text);
    return `${owner} ${text}`;
  }

  /** access/current-permissions. Undefined: the credential is not valid. */
  #grantsOf(principal: Principal): Grants | undefined {
    const grants = this.#validGrants(principal);
    const { branch: name } = this;
    // branch-access/connect-first
    return name === undefined || grants?.covers("connect", { type: "branch", name }) === true ? grants : undefined;
  }

  #validGrants({ user, credential, expiresAtMs, tokenKey, audience }: Principal): Grants | undefined {
    if (audience?.startsWith(JOB_AUDIENCE) === true && !this.#jobAudiences.has(audience)) return undefined;
    if (tokenKey !== undefined && tokenKey !== this.signer.version) return undefined; // token/current-key
    if (expiresAtMs !== undefined && expiresAtMs <= this.#clock.wallMs()) return undefined;
    if (credential.type === "none") return undefined;
    if (credential.type === "node") return EVERYTHING;
    if (credential.type === "guest") return this.#admitsGuests() ? EVERYTHING : undefined; // `GUEST` is restricted
    if (this.#users === undefined) return NOTHING;
    const found = this.#user(user);
    if (found === undefined) return undefined;
    const { record, grants } = found;
    if (credential.type === "access-key")
      return found.keys.get(credential.id) === credential.serial ? grants : undefined;
    if (credential.serial !== (credential.type === "password" ? record.passwordSerial : record.serial))
      return undefined;
    // authenticate/guest-passwords
    if (credential.type === "password" && record.sql?.origin === "guest" && !this.#admitsGuests()) return undefined;
    // The token of a login would otherwise open new sessions after NOLOGIN or VALID UNTIL.
    if (credential.type === "password" && tokenKey !== undefined && record.sql !== undefined)
      if (!record.sql.canLogin || hasExpired(record.sql, this.#clock.wallMs())) return undefined;
    return credential.type === "token" && !found.tokens.has(credential.id) ? undefined : grants;
  }

  #admitsGuests(): boolean {
    const users = this.#users;
    if (users === undefined) return this.#options.verdicts?.isValid({}) ?? true;
    if (this.#guests.version !== users.version)
      this.#guests = { version: users.version, areAdmitted: !users.isAuthEnabled };
    return this.#guests.areAdmitted;
  }

  #user(name: string): CompiledUser | undefined {
    const users = this.#users;
    if (users === undefined) return undefined;
    const { version } = users;
    const cached = this.#compiled.get(name);
    if (cached?.version === version) return cached;
    const record = users.record(name);
    if (record === undefined) return void this.#compiled.delete(name);
    const roles = users.roles.resolve(record.roles);
    if (cached?.record === record && isSameList(cached.roles, roles)) {
      cached.version = version;
      return cached;
    }
    const grants = record.isAdmin ? EVERYTHING : new Grants([record, ...roles].flatMap((one) => one.permissions));
    const keys = new Map(record.keys.map((id) => [id, users.keySerial(id)]));
    const tokens = new Set(record.tokens.map(({ id }) => id));
    const user = { record, roles, grants, keys, tokens, version };
    this.#compiled.set(name, user);
    return user;
  }

  /** access/revocation-notifies */
  #notify(): void {
    for (const name of this.#compiled.keys()) if (this.#users?.record(name) === undefined) this.#compiled.delete(name);
    for (const subscription of this.#subscriptions) {
      const grants = this.#grantsOf(subscription.principal);
      if (grants !== undefined && grants === subscription.grants) continue;
      subscription.grants = grants;
      if (grants === undefined || !subscription.isAllowed()) subscription.revoke();
    }
  }
}

const restrictionTexts = new WeakMap<Principal["restrictions"], string>();

function compiled(permissions: readonly Permission[]): Grants {
  let grants = compiledRestrictions.get(permissions);
  if (grants === undefined) compiledRestrictions.set(permissions, (grants = new Grants(permissions)));
  return grants;
}

const isSameList = <T>(a: readonly T[], b: readonly T[]): boolean =>
  a.length === b.length && a.every((one, i) => one === b[i]);

const CREDENTIALS_HINT =
  "use a token (ALTHING_TOKEN), such as the one in admin.token in the node's data directory " +
  "(with `althing dev`: .althing/admin.token)";

function unauthenticated({ credential }: Principal, operation: string): AlthingError {
  const cause =
    credential.type === "none" || credential.type === "guest"
      ? `this node requires credentials; ${CREDENTIALS_HINT}`
      : "the credentials have expired or were revoked; log in again, or use another token";
  return new AlthingError("UNAUTHENTICATED", `Cannot ${operation}: ${cause}`);
}

/** Omits keys, which may contain data. */
function describe(resource: Resource): string {
  if (resource.type === "cluster") return "the cluster";
  if (!("name" in resource)) return resource.type === "etcd" ? "these etcd keys" : "these keys of the keyspace";
  return resource.name === ANY ? `every ${resource.type}` : `the ${resource.type} ${resource.name.slice(0, 128)}`;
}
