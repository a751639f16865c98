/**
 * Users, roles and access keys as directory entries: `user/NAME`, `role/NAME` and `access-key/ID`. The entry
 * `auth/enabled` exists while guests are not admitted. A user takes about 300 bytes, so the directory can hold more
 * than a hundred thousand.
 * Owns    the encoding, and the validation of names, passwords and keys.
 */

import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import { permissionList } from "./permissions.ts";
import type { SqlAttributes } from "./sql-roles.ts";
import type { Role, TokenInfo, User } from "./users.ts";

export const USER_PREFIX = "user/";
export const ROLE_PREFIX = "role/";
export const ACCESS_KEY_PREFIX = "access-key/";
/** users/no-inherited-privileges */
export const TOMBSTONE_PREFIX = "removed-user/";
/** users/name-confers-nothing */
export const FORMER_USER_PREFIX = "former-user/";
export const AUTH_ENABLED_ROW = "auth/enabled";
/** first-administrator/once */
export const FIRST_ADMINISTRATOR_ROW = "first-administrator";
export const userRow = (name: string): string => `${USER_PREFIX}${name}`;
export const roleRow = (name: string): string => `${ROLE_PREFIX}${name}`;
export const accessKeyRow = (id: string): string => `${ACCESS_KEY_PREFIX}${id}`;

/** Whether a directory entry is one of these. A restored cluster retains them. */
export const isAccessRow = (name: string): boolean =>
  [
    USER_PREFIX,
    ROLE_PREFIX,
    ACCESS_KEY_PREFIX,
    TOMBSTONE_PREFIX,
    FORMER_USER_PREFIX,
    AUTH_ENABLED_ROW,
    FIRST_ADMINISTRATOR_ROW,
  ].some((prefix) => name.startsWith(prefix));

/** One update of the directory must hold a user and all their keys. */
export const USER_KEYS_MAX = 100;
export const USER_TOKENS_MAX = 100;
export const USER_ROLES_MAX = 100;
export const USER_PERMISSIONS_MAX = 100;
export const ROLE_PERMISSIONS_MAX = 500;
/** As in PostgreSQL, which truncates longer names. */
const USER_NAME_MAX = 63;
export const PASSWORD_MAX = 256;

/** A `serial` is a random number. It distinguishes a user, password or role from an earlier one with the same name. */
export interface UserRecord extends Omit<User, "roles"> {
  readonly serial: number;
  /** `scram-verifier.ts`. Undefined: the user has no password. */
  readonly verifier: string | undefined;
  readonly passwordSerial: number;
  /** May name roles that were removed. */
  readonly roles: readonly Pick<RoleRecord, "name" | "serial">[];
  readonly keys: readonly string[];
  readonly tokens: readonly TokenRecord[];
  /** Undefined: SQL has never changed the user. */
  readonly sql?: SqlAttributes | undefined;
}

export interface TokenRecord extends Omit<TokenInfo, "isUsable"> {
  /** `TokenSigner.id` */
  readonly signer: number;
}

export interface RoleRecord extends Role {
  readonly serial: number;
}

export interface KeyRecord {
  readonly user: string;
  /** `secret-box.ts`. */
  readonly sealed: Uint8Array;
}

const VERSION = 2;

const storedUser = c.versioned(
  VERSION,
  c.struct<Omit<UserRecord, "name">>({
    isAdmin: c.flag,
    serial: c.u53,
    passwordSerial: c.u53,
    verifier: c.nonEmptyText,
    permissions: permissionList,
    roles: c.list(c.struct({ name: c.text, serial: c.u53 })),
    keys: c.list(c.text),
    tokens: c.list(
      c.struct({
        id: c.text,
        description: c.text,
        signer: c.u32,
        expiresAtMs: c.nonZero(c.u53),
        permissions: c.optional(permissionList),
      }),
    ),
    sql: c.trailing(c.text.map<SqlAttributes>(JSON.stringify, (text) => JSON.parse(text) as SqlAttributes)),
  }),
);
const storedRole = c.versioned(
  VERSION,
  c.struct<Omit<RoleRecord, "name">>({ serial: c.u53, permissions: permissionList }),
);
const storedKey = c.versioned(VERSION, c.struct<KeyRecord>({ user: c.text, sealed: c.rest }));

export const encodeUser = (user: Omit<UserRecord, "name">): Uint8Array => storedUser.encode(user);
export const encodeRole = (role: Omit<RoleRecord, "name">): Uint8Array => storedRole.encode(role);
export const encodeKey = (key: KeyRecord): Uint8Array => storedKey.encode(key);

/** Throws `BytesError`, as do the other decoders. */
export const decodeUser = (name: string, bytes: Uint8Array): UserRecord => ({ name, ...storedUser.decode(bytes) });
export const decodeRole = (name: string, bytes: Uint8Array): RoleRecord => ({ name, ...storedRole.decode(bytes) });
export const decodeKey = (bytes: Uint8Array): KeyRecord => storedKey.decode(bytes);

/** Fails with REQUEST_INVALID, as do the checks below. */
export function checkName(kind: "user" | "role", name: string): void {
  if (isUserName(name)) return;
  const rule = `a name has 1 to ${USER_NAME_MAX} letters, digits and _ . @ -, and begins with a letter, a digit or _`;
  throw invalid(`Cannot create the ${kind} ${name.slice(0, USER_NAME_MAX)}: ${rule}`);
}

export function checkPassword(name: string, password: string): void {
  const length = password.length;
  if (length > 0 && length <= PASSWORD_MAX) return;
  const reason = length === 0 ? "it is empty" : `it has more than ${PASSWORD_MAX} characters`;
  throw invalid(`Cannot set the password of ${name}: ${reason}`);
}

/** S3 clients write an id between slashes and commas, and a secret into files with one setting per line. */
export function checkKey(id: string, secret: string): void {
  if (!/^[A-Za-z0-9_.-]{3,64}$/.test(id))
    throw invalid("Cannot create the access key: its id must have 3 to 64 letters, digits and _ . -");
  if (!/^[!-~]{8,128}$/.test(secret))
    throw invalid(
      "Cannot create the access key: its secret must have 8 to 128 visible ASCII characters without spaces",
    );
}

const invalid = (message: string): AlthingError => new AlthingError("REQUEST_INVALID", message);

export function isUserName(name: string): boolean {
  return /^[A-Za-z0-9_][A-Za-z0-9_.@-]*$/.test(name) && name.length <= USER_NAME_MAX;
}
