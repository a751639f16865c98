/**
 * Principals, actions and resources, and the one function that decides between them (design/security.md#principals).
 * Every protocol authenticates its client to a `Principal`, and every operation calls `allow`.
 * Source  Lampson 1971, "Protection" (the access matrix); Saltzer & Schroeder 1975 (fail-safe defaults, complete
 *         mediation).
 *
 * access/default-deny. An action is denied unless a permission of the principal covers the whole resource.
 * access/current-permissions. A principal holds no permissions, only an identity. Each check reads the permissions that
 *     this node has applied, so a revocation also affects sessions and tokens that existed before it.
 * access/tokens-only-narrow. A token allows at most what its issuer is allowed at the time of the check.
 */
import { type Account, addressAccount, userAccount } from "../base/ledger.ts";

/** The actions on each type of resource. The position of an action is its bit in a stored permission: append only. */
export const actionsOn = {
  /** The keys of etcd's API. */
  etcd: ["read", "write"],
  /** The keys of the transactional keyspace, in their encoded form. */
  keyspace: ["read", "write"],
  database: ["connect", "read", "write", "ddl"],
  /** `manage`: create, delete and configure buckets. */
  bucket: ["read", "write", "delete", "list", "manage"],
  /** `signal`: approve, skip, resume and cancel a run. `work`: execute runs, and write their journals. */
  saga: ["read", "start", "signal", "work"],
  /** `network`: submit a job that is not confined to its inputs and output. */
  queue: ["read", "submit", "cancel", "network"],
  /** `backup` reads all data. `users` and `members` can be used to obtain every other permission. */
  cluster: ["monitor", "operate", "backup", "users", "members", "audit"],
  /** `connect`: use one's other permissions in the branch too. */
  branch: ["connect"],
} as const;

export type ResourceType = keyof typeof actionsOn;
export type ActionOn<Type extends ResourceType> = (typeof actionsOn)[Type][number];
export type Action = ActionOn<ResourceType>;

/** The name that stands for all databases, buckets, sagas, queues or branches. */
export const ANY = "*";

/** As the argument of a check, a range, a prefix or `ANY` is allowed only if everything in it is. */
export type Resource =
  | { readonly type: "etcd" | "keyspace"; readonly key: Uint8Array }
  /** `from` is inclusive, and `to` is exclusive. Undefined: no upper bound. */
  | { readonly type: "etcd" | "keyspace"; readonly from: Uint8Array; readonly to: Uint8Array | undefined }
  /** `prefix`: the key of an object, or the beginning of keys. Empty: the whole bucket. */
  | { readonly type: "bucket"; readonly name: string; readonly prefix: string }
  | { readonly type: "database" | "saga" | "queue" | "branch"; readonly name: string }
  | { readonly type: "cluster" };

export const CLUSTER: Resource = { type: "cluster" };

export interface Permission {
  readonly actions: readonly Action[];
  readonly resource: Resource;
}

/** The credential that authenticated a principal. When it is removed or changed, the principal has no permissions. */
export type Credential =
  /** No credentials, and no permissions. */
  | { readonly type: "none" }
  /** No credentials, on a node that grants permissions to such clients (`guestAccess`). */
  | { readonly type: "guest" }
  /** The administrator's token in the node's data directory, or the node itself. */
  | { readonly type: "node" }
  /** `serial` identifies the user's current password. */
  | { readonly type: "password"; readonly serial: number }
  /** `serial` distinguishes the user from an earlier one with the same name. */
  | { readonly type: "certificate"; readonly serial: number }
  /** `serial` is that of the access key, whose id can be reused, or that of the token's user. */
  | { readonly type: "access-key" | "token"; readonly id: string; readonly serial: number };

/** An authenticated client. Immutable. */
export interface Principal {
  /** The user's name. Built-in principals have names that no user can have: `(anonymous)`, `(guest)`, `(node)`. */
  readonly user: string;
  readonly credential: Credential;
  /** The client's address, for the audit log only. Empty: unknown. */
  readonly address: string;
  /** In milliseconds since 1970. Undefined: never. */
  readonly expiresAtMs: number | undefined;
  /** Each list comes from a narrowed token. An action must also be covered by every one of them. */
  readonly restrictions: readonly (readonly Permission[])[];
  /** The version of the cluster's key that has signed the client's token (token/current-key). Undefined: none has. */
  readonly tokenKey?: number | undefined;
  /** Only inside a token: as in `TokenOptions`. */
  readonly audience?: string | undefined;
}

export interface TokenOptions {
  /** The token also expires when its issuer does. */
  readonly ttlMs: number;
  /** Restricts the token to these permissions. Default: those of the issuer. */
  readonly permissions?: readonly Permission[] | undefined;
  /** Only this process accepts the token, and a rotation of the cluster's key does not affect it. Default false. */
  readonly isLocal?: boolean;
  /** It is accepted only by this `Authenticator.instance`, or for this `Client.audience`. Default: everywhere. */
  readonly audience?: string | undefined;
}

export interface AccessControl {
  /** access/default-deny. Synchronous, and reads only memory. */
  allow(principal: Principal, action: Action, resource: Resource): boolean;
  /**
   * Throws unless `allow` is true: AlthingError ACCESS_DENIED, or UNAUTHENTICATED if the principal has no valid
   * credentials. `operation` completes "Cannot …", as in "submit the job".
   */
  require(principal: Principal, action: Action, resource: Resource, operation: string): void;
  /** Whether the principal has every permission. */
  isAdministrator(principal: Principal): boolean;
  /**
   * Calls `onRevoked` once, as soon as `isAllowed` is false after a change of users, roles or tokens, or when the
   * principal expires. For sessions, watches and streams. Returns a function that unsubscribes.
   */
  watch(principal: Principal, isAllowed: () => boolean, onRevoked: () => void): () => void;
  /**
   * A signed token that every node accepts as `Authorization: Bearer TOKEN` (access/tokens-only-narrow). Nothing is
   * stored. Throws AlthingError CONFLICT if this node does not have the cluster secret yet.
   */
  issueToken(principal: Principal, options: TokenOptions): string;
  /**
   * Encodes a principal without its expiry, for work that continues on its behalf, such as a job. The bytes are no
   * credential and are not signed: store them only where clients cannot write.
   */
  delegate(principal: Principal): Uint8Array;
  /** The inverse of `delegate`. Malformed bytes give a principal without permissions. */
  resume(delegation: Uint8Array): Principal;
}

const builtIn = (user: string, credential: Credential, ...restrictions: Principal["restrictions"]): Principal => ({
  user,
  credential,
  address: "",
  expiresAtMs: undefined,
  restrictions,
});

/** The keys of etcd's API are never empty. */
export const ALL_ETCD_KEYS: Resource = { type: "etcd", from: Uint8Array.of(0), to: undefined };

/** All data, but neither job submission nor administration. */
const dataPermissions: readonly Permission[] = [
  { actions: actionsOn.etcd, resource: ALL_ETCD_KEYS },
  { actions: actionsOn.keyspace, resource: { type: "keyspace", from: new Uint8Array(0), to: undefined } },
  { actions: actionsOn.database, resource: { type: "database", name: ANY } },
  { actions: actionsOn.bucket, resource: { type: "bucket", name: ANY, prefix: "" } },
  { actions: actionsOn.saga, resource: { type: "saga", name: ANY } },
  { actions: ["read"], resource: { type: "queue", name: ANY } },
  { actions: ["monitor"], resource: CLUSTER },
];

export const ANONYMOUS: Principal = builtIn("(anonymous)", { type: "none" });
/** A client without credentials under `guestAccess: "data"`. */
export const GUEST: Principal = builtIn("(guest)", { type: "guest" }, dataPermissions);
/** A client without credentials under `guestAccess: "all"`. */
export const UNRESTRICTED_GUEST: Principal = builtIn("(guest)", { type: "guest" });
/** Has every permission. */
export const NODE: Principal = builtIn("(node)", { type: "node" });

/** The holder of a branch's own credentials. Only that branch's authenticator returns it (branch-access/own-keys). */
export const branchOwner = (branch: string): Principal => builtIn(`(branch ${branch})`, { type: "node" });

/** The principal as a client at this address. Faster than a spread, for every request. */
export function atAddress(principal: Principal, address: string): Principal {
  const { user, credential, expiresAtMs, restrictions, tokenKey } = principal;
  return { user, credential, address, expiresAtMs, restrictions, tokenKey };
}

/** False for the built-in principals. */
export const isUser = ({ user }: Principal): boolean => !user.startsWith("(");

/** The audience of a job's token is this and the job's id. */
export const JOB_AUDIENCE = "job ";

/** Only a job's token is both narrowed and signed with a node's local key. */
export const isJobToken = ({ tokenKey, restrictions }: Principal): boolean =>
  tokenKey === undefined && restrictions.length > 0 && restrictions !== GUEST.restrictions;

/** Whether the principal is this user, and not a narrowed token of that user. */
export const isWholeUser = ({ user, restrictions }: Principal, name: string | undefined): boolean =>
  user === name && restrictions.length === 0;

export const accountOf = ({ user, credential, address }: Principal): Account =>
  credential.type === "none" ? addressAccount(address) : userAccount(user);
