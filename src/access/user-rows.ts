/**
 * Users, roles and access keys as directory entries: `user/NAME`, `role/NAME` and `access-key/ID`. The entry
 * `auth/enabled` exists while guests are not admitted. A user takes about 300 bytes, so the directory can hold more
 * than a hundred thousand.
 * Owns    the encoding, and the validation of names, passwords and keys.
 */

import { ByteReader, BytesError, ByteWriter } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { readList, readPermissions, unlessEmpty, writePermissions } from "./permissions.ts";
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
const IS_ADMIN = 1;

export function encodeUser(user: Omit<UserRecord, "name">): Uint8Array {
  const { roles, keys, tokens } = user;
  const out = new ByteWriter().u8(VERSION).u8(user.isAdmin ? IS_ADMIN : 0);
  out.u53(user.serial).u53(user.passwordSerial);
  out.text(user.verifier ?? "");
  writePermissions(out, user.permissions).varint(roles.length);
  for (const { name, serial } of roles) out.text(name).u53(serial);
  out.varint(keys.length);
  for (const id of keys) out.text(id);
  out.varint(tokens.length);
  for (const { id, description, signer, expiresAtMs = 0, permissions } of tokens) {
    out.text(id).text(description).u32(signer).u53(expiresAtMs);
    if (permissions === undefined) out.u8(0);
    else writePermissions(out.u8(1), permissions);
  }
  if (user.sql !== undefined) out.text(JSON.stringify(user.sql));
  return out.finish();
}

/** Throws `BytesError`, as do the other decoders. */
export function decodeUser(name: string, bytes: Uint8Array): UserRecord {
  const input = readerOf(bytes);
  return {
    name,
    isAdmin: (input.u8() & IS_ADMIN) !== 0,
    serial: input.u53(),
    passwordSerial: input.u53(),
    verifier: unlessEmpty(input.text()),
    permissions: readPermissions(input),
    roles: readList(input, () => ({ name: input.text(), serial: input.u53() })),
    keys: readList(input, () => input.text()),
    tokens: readList(input, () => ({
      id: input.text(),
      description: input.text(),
      signer: input.u32(),
      expiresAtMs: unlessEmpty(input.u53()),
      permissions: input.u8() === 0 ? undefined : readPermissions(input),
    })),
    sql: input.remaining === 0 ? undefined : (JSON.parse(input.text()) as SqlAttributes), // from `encodeUser`
  };
}

export function encodeRole({ serial, permissions }: Omit<RoleRecord, "name">): Uint8Array {
  return writePermissions(new ByteWriter().u8(VERSION).u53(serial), permissions).finish();
}

export function decodeRole(name: string, bytes: Uint8Array): RoleRecord {
  const input = readerOf(bytes);
  return { name, serial: input.u53(), permissions: readPermissions(input) };
}

export function encodeKey({ user, sealed }: KeyRecord): Uint8Array {
  return new ByteWriter().u8(VERSION).text(user).raw(sealed).finish();
}

export function decodeKey(bytes: Uint8Array): KeyRecord {
  const input = readerOf(bytes);
  return { user: input.text(), sealed: input.raw(input.remaining) };
}

function readerOf(bytes: Uint8Array): ByteReader {
  const input = new ByteReader(bytes);
  if (input.u8() !== VERSION) throw new BytesError("a user, role or access key of another version");
  return input;
}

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
