/**
 * The users of a cluster, stored in the directory of the meta group.
 * Owns    which changes are allowed together, and the cache of decoded entries.
 * Leaves  the encoding to `user-rows.ts`, passwords to `scram-verifier.ts`, secrets to `secret-box.ts`, roles to
 *         `stored-roles.ts`.
 *
 * users/key-has-user. An access key belongs to an existing user, and the user's record lists it: one update changes
 *     both records. So removing a user removes all of the user's keys, including one that another node creates
 *     concurrently.
 * users/no-stale-lookup. Every lookup reads the directory. A node that has applied a change never responds from an
 *     earlier state.
 * users/empty-after-catch-up. A node reports that there are no users only after it has seen all changes made before its
 *     start. Otherwise a lagging node would serve unsigned S3 requests as those of guests.
 * users/no-inherited-privileges. SQL catalogs name a user by name. A removal never waits for them, but leaves a
 *     tombstone, and a name with a tombstone is not given out again while a catalog has it.
 * users/last-administrator. No user can remove or demote the last administrator. The update expects the entry of
 *     another one, so two administrators cannot remove each other at the same time.
 *
 * Example for users/key-has-user: node 1 removes anna, while node 2 creates a key for her.
 *   1. Both have read version 7 of her record.
 *   2. The removal comes first in the log. It deletes the record and the keys that version 7 lists.
 *   3. The update of node 2 expects version 7 and changes nothing. Node 2 reads again, and returns NOT_FOUND.
 */

import { AlthingError, hasCode } from "../base/errors.ts";
import type { FeatureGates } from "../config/cluster-version.ts";
import type { Directory, DirectoryEntry, DirectoryUpdate } from "../coordination/directory.ts";
import { type Clock, sleep } from "../ports/clock.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Random } from "../ports/random.ts";
import { newSerial, replaceEntry, serialOf, together, updateEntries, userError } from "./entry-updates.ts";
import { type FormerUsers, formerUsers, renumbering } from "./former-users.ts";
import { checkPermissions } from "./permissions.ts";
import { isUser, type Principal } from "./principal.ts";
import { BOOTSTRAP_ROLE, isPredefinedRole, oidOfRole } from "./role-oids.ts";
import { isVerifier, SCRAM_SALT_BYTES, scramVerifier } from "./scram-verifier.ts";
import { SecretBox } from "./secret-box.ts";
import { isOnlyForSql } from "./sql-roles.ts";
import { StoredRoles } from "./stored-roles.ts";
import { StoredSqlRoles } from "./stored-sql-roles.ts";
import { TokenSigner } from "./token-signer.ts";
import {
  AUTH_ENABLED_ROW,
  accessKeyRow,
  checkKey,
  checkName,
  checkPassword,
  decodeKey,
  decodeUser,
  encodeKey,
  encodeUser,
  TOMBSTONE_PREFIX,
  USER_KEYS_MAX,
  USER_PERMISSIONS_MAX,
  USER_PREFIX,
  USER_TOKENS_MAX,
  type UserRecord,
  userRow,
} from "./user-rows.ts";
import type { AccessKey, NewUser, TokenInfo, User, Users } from "./users.ts";

export interface StoredUsersOptions {
  readonly directory: Directory;
  readonly ports: { readonly clock: Clock; readonly kernels: Kernels; readonly random: Random };
  /** Undefined: this node has not received the secret yet. */
  readonly clusterSecret: () => Uint8Array | undefined;
  /** Default: every feature is active. */
  readonly features?: FeatureGates | undefined;
}

const LIST_LIMIT = 1_000;
/** With this many tombstones, the creation of a user deletes up to half of them, if no catalog has their names. */
const TOMBSTONES_MAX = 256;
const RETRY_MS = 500;
const DESCRIPTION_MAX = 200;
const ID_CHARACTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const SECRET_CHARACTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

export class StoredUsers implements Users {
  readonly roles: StoredRoles;
  readonly sqlRoles: StoredSqlRoles;
  readonly features: FeatureGates | undefined;
  sqlNames: Users["sqlNames"];
  readonly #options: StoredUsersOptions;
  readonly #signer: TokenSigner;
  /** Keyed by entry: a change creates a new one (directory-state/immutable, users/no-stale-lookup). */
  readonly #users = new WeakMap<DirectoryEntry, UserRecord>();
  readonly #keys = new WeakMap<DirectoryEntry, { readonly key: AccessKey | undefined }>();
  readonly #closing = new AbortController();
  #box: SecretBox | undefined;
  /** users/empty-after-catch-up. */
  #isCurrent = false;
  /** Caches whether there are no users at directory version `version`. */
  #empty = { version: -1, isEmpty: false };

  constructor(options: StoredUsersOptions) {
    this.#options = options;
    this.features = options.features;
    this.#signer = new TokenSigner(options);
    this.roles = new StoredRoles(options.directory, options.ports.random, options.features, () =>
      this.list({ limit: Number.POSITIVE_INFINITY }).some(({ isAdmin }) => isAdmin),
    );
    this.sqlRoles = new StoredSqlRoles(this, options.directory, options.ports);
    void this.#catchUp();
  }

  close(): void {
    this.#closing.abort(new Error("closing"));
  }

  // Queries

  user(name: string): User | undefined {
    const record = this.record(name);
    return record && this.#userOf(record);
  }

  #userOf({ name, isAdmin, permissions, roles }: UserRecord): User {
    return { name, isAdmin, permissions, roles: this.roles.resolve(roles).map((role) => role.name) };
  }

  accessKey(id: string): AccessKey | undefined {
    const entry = this.#options.directory.get(accessKeyRow(id));
    if (entry === undefined) return undefined;
    const cached = this.#keys.get(entry);
    if (cached !== undefined) return cached.key;
    const box = this.#secretBox();
    if (box === undefined) return undefined; // not cached, so the next call retries
    const { user, sealed } = decodeKey(entry.bytes);
    const secret = box.open(sealed, { id, user });
    const key = secret === undefined ? undefined : { id, secret, user };
    this.#keys.set(entry, { key });
    return key;
  }

  /** Distinguishes an access key from an earlier one with the same id. It is part of the secret's random nonce. */
  keySerial(id: string): number | undefined {
    const entry = this.#options.directory.get(accessKeyRow(id));
    return entry && serialOf(decodeKey(entry.bytes).sealed);
  }

  list({ after = "", limit = LIST_LIMIT }: Parameters<Users["list"]>[0] = {}): readonly User[] {
    const entries = this.#options.directory.list(USER_PREFIX);
    const last = userRow(after);
    const from = after === "" ? 0 : entries.findIndex(({ name }) => name > last);
    if (from === -1) return [];
    return entries.slice(from, from + limit).flatMap(({ name }) => this.user(name.slice(USER_PREFIX.length)) ?? []);
  }

  accessKeys(user: string): readonly Pick<AccessKey, "id" | "user">[] {
    return (this.record(user)?.keys ?? []).map((id) => ({ id, user }));
  }

  tokens(user: string): readonly TokenInfo[] {
    const tokens = this.record(user)?.tokens ?? [];
    return tokens.map(({ signer, ...token }) => ({ ...token, isUsable: signer === this.#signer.id }));
  }

  passwordVerifier(user: string): string | undefined {
    return this.record(user)?.verifier;
  }

  former(name: string): FormerUsers {
    return formerUsers(this.#options.directory, name);
  }

  get isEmpty(): boolean {
    const { directory } = this.#options;
    if (!this.#isCurrent) return false; // users/empty-after-catch-up
    if (this.#empty.version !== directory.version)
      this.#empty = { version: directory.version, isEmpty: this.sqlRoles.list().every(isOnlyForSql) };
    return this.#empty.isEmpty;
  }

  get isAuthEnabled(): boolean {
    return this.#options.directory.get(AUTH_ENABLED_ROW) !== undefined;
  }

  get version(): number {
    return this.#options.directory.version;
  }

  /** Calls `listener` after changes, and also without one. Returns a function that removes the listener. */
  onChange(listener: () => void): () => void {
    return this.#options.directory.onChange(listener);
  }

  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  async refresh(): Promise<void> {
    await this.#options.directory.refresh({ signal: this.#closing.signal });
    this.#isCurrent = true;
  }

  /** The same object until the user changes. */
  record(name: string): UserRecord | undefined {
    const entry = this.#options.directory.get(userRow(name));
    if (entry === undefined) return undefined;
    const cached = this.#users.get(entry);
    if (cached !== undefined) return cached;
    const record = decodeUser(name, entry.bytes);
    this.#users.set(entry, record);
    return record;
  }

  async #catchUp(): Promise<void> {
    const { ports } = this.#options;
    const { signal } = this.#closing;
    while (!signal.aborted) {
      try {
        return await this.refresh();
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        if (hasCode(error, "CLOSED") || hasCode(error, "DATA_CORRUPT")) return; // the node is about to stop
      }
      await sleep(ports.clock, RETRY_MS, signal);
    }
  }

  // Changes

  async create({ name, isAdmin, permissions, roles = [], password }: NewUser): Promise<void> {
    const operation = `create the user ${name}`;
    checkName("user", name);
    checkPermissions(permissions, USER_PERMISSIONS_MAX, operation, this.features);
    const login = await this.#login(name, password);
    const record = { isAdmin, permissions, ...login, serial: newSerial(this.#options.ports.random) };
    await this.#update(operation, async () => {
      if (this.record(name) !== undefined) throw userError("user-exists", operation, name);
      this.#checkOid(name, operation);
      const user = this.#replace(name, {
        ...record,
        roles: this.roles.references(roles, operation),
        keys: [],
        tokens: [],
      });
      const { directory, ports } = this.#options;
      const numbers = renumbering(directory, { created: [name], nowMs: ports.clock.wallMs() });
      return together([user, ...numbers, ...(await this.#clearTombstones(name, operation))]);
    });
  }

  #checkOid(name: string, operation: string): void {
    const oid = oidOfRole(name);
    const twin = isPredefinedRole(name) ? name : this.sqlRoles.list().find((it) => oidOfRole(it.name) === oid)?.name;
    if (twin === undefined) return;
    const reason = `it would have the same OID as the SQL role ${twin}`;
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot ${operation}: ${reason}; nothing was changed; choose another name`,
    );
  }

  /** users/no-inherited-privileges. Returns the updates that delete the tombstone of `name`, and unneeded others. */
  async #clearTombstones(name: string, operation: string): Promise<readonly DirectoryUpdate[]> {
    const { directory } = this.#options;
    const removed = directory.list(TOMBSTONE_PREFIX).map((entry) => entry.name.slice(TOMBSTONE_PREFIX.length));
    const deletionOf = (one: string): DirectoryUpdate => replaceEntry(directory, TOMBSTONE_PREFIX + one, undefined);
    const own = deletionOf(name);
    const wasRemoved = removed.includes(name) && name !== BOOTSTRAP_ROLE; // that role exists without a user too
    if (!wasRemoved && removed.length < TOMBSTONES_MAX) return [{ ...own, changes: [] }];
    const others = removed.filter((one) => one !== name).map((one) => [one, deletionOf(one)] as const);
    const named = await this.sqlNames?.();
    const database = named?.get(name);
    if (wasRemoved && database !== undefined) {
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot ${operation}: a deleted user of this name still has objects or privileges in the database ${database}; ` +
          `nothing was changed; choose another name, or run there as a superuser: CREATE ROLE "${name}"; ` +
          `REASSIGN OWNED BY "${name}" TO new_owner; DROP OWNED BY "${name}"; DROP ROLE "${name}"`,
      );
    }
    const unneeded = others.flatMap(([one, deletion]) => (named?.has(one) === true ? [] : [deletion]));
    return [own, ...unneeded.slice(0, TOMBSTONES_MAX / 2)];
  }

  async remove(name: string, by?: Principal): Promise<void> {
    const { directory, ports } = this.#options;
    const operation = `remove the user ${name}`;
    await this.#update(operation, () => {
      const record = this.#require(name, operation);
      const { expect, changes: removal } = this.#replace(name, undefined);
      const changes = [
        ...removal,
        { name: TOMBSTONE_PREFIX + name, bytes: Uint8Array.of(1) },
        ...record.keys.map((id) => ({ name: accessKeyRow(id), bytes: undefined })), // users/key-has-user
      ];
      return together([
        { expect: [...expect, ...this.#expectOtherAdministrator(record, by, operation)], changes },
        ...renumbering(directory, { removed: [name], nowMs: ports.clock.wallMs() }),
      ]);
    });
  }

  /** users/last-administrator. Fails with CONFLICT. */
  #expectOtherAdministrator(
    { name, isAdmin }: UserRecord,
    by: Principal | undefined,
    operation: string,
  ): DirectoryUpdate["expect"] {
    if (!isAdmin || by === undefined || !isUser(by)) return [];
    const other = this.list({ limit: Number.POSITIVE_INFINITY }).find((one) => one.isAdmin && one.name !== name);
    if (other !== undefined) return this.#replace(other.name, undefined).expect;
    const next = "nothing was changed; first create another one with `althing user create NAME --admin`";
    throw new AlthingError("CONFLICT", `Cannot ${operation}: it is the last administrator; ${next}`);
  }

  async change(name: string, change: Parameters<Users["change"]>[1], by?: Principal): Promise<void> {
    const operation = `change the user ${name}`;
    await this.#update(operation, () => {
      const record = this.#require(name, operation);
      const user = this.#userOf(record);
      const { isAdmin, permissions, roles } = { ...user, ...change(user) };
      checkPermissions(permissions, USER_PERMISSIONS_MAX, operation, this.features);
      // An administrator is a superuser anyway, so SQL does not show that it also has this attribute.
      const sql =
        user.isAdmin && !isAdmin && record.sql !== undefined ? { ...record.sql, isSuperuser: false } : record.sql;
      const references = this.roles.references(roles, operation);
      const { expect, changes } = this.#replace(name, { ...record, isAdmin, permissions, roles: references, sql });
      return {
        expect: [...expect, ...(isAdmin ? [] : this.#expectOtherAdministrator(record, by, operation))],
        changes,
      };
    });
  }

  async setPassword(name: string, password: string): Promise<void> {
    const operation = `set the password of ${name}`;
    const login = await this.#login(name, password);
    await this.#update(operation, () => {
      const record = this.#require(name, operation);
      const sql = record.sql?.origin === "guest" ? { ...record.sql, origin: "sql" as const } : record.sql;
      return this.#replace(name, { ...record, ...login, sql });
    });
  }

  async createKey(user: string, given?: { readonly id: string; readonly secret: string }): Promise<AccessKey> {
    const { directory, ports } = this.#options;
    const operation = `create an access key for ${user}`;
    const { id, secret } = given ?? {
      id: `AL${this.#randomString(ID_CHARACTERS, 18)}`,
      secret: this.#randomString(SECRET_CHARACTERS, 40),
    };
    checkKey(id, secret);
    await this.#update(operation, () => {
      const record = this.#require(user, operation);
      const box = this.#secretBox();
      if (box === undefined) {
        const reason = "this node does not have the cluster secret yet, which encrypts access keys";
        throw new AlthingError(
          "CONFLICT",
          `Cannot ${operation}: ${reason}; nothing was changed; retry when it has joined`,
        );
      }
      const name = accessKeyRow(id);
      const before = directory.get(name);
      const isOwn = record.keys.includes(id);
      if (before !== undefined && !(isOwn && this.accessKey(id) === undefined))
        // an unusable key is replaced
        throw new AlthingError("ALREADY_EXISTS", `Cannot ${operation}: there is an access key ${id}`);
      if (!isOwn && record.keys.length >= USER_KEYS_MAX) {
        const reason = `a user has at most ${USER_KEYS_MAX}, so remove one first`;
        throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${operation}: ${reason}`);
      }
      const { expect, changes } = this.#replace(user, { ...record, keys: isOwn ? record.keys : [...record.keys, id] });
      const sealed = box.seal(secret, { id, user }, ports.random);
      return {
        expect: [...expect, { name, version: before?.version ?? 0 }],
        changes: [...changes, { name, bytes: encodeKey({ user, sealed }) }], // users/key-has-user
      };
    });
    return { id, secret, user };
  }

  async removeKey(id: string): Promise<void> {
    const { directory } = this.#options;
    const operation = `remove the access key ${id.slice(0, 64)}`;
    await this.#update(operation, () => {
      const name = accessKeyRow(id);
      const entry = directory.get(name);
      if (entry === undefined) throw new AlthingError("NOT_FOUND", `Cannot ${operation}: it does not exist`);
      const record = this.#require(decodeKey(entry.bytes).user, operation);
      const { expect, changes } = this.#replace(record.name, {
        ...record,
        keys: record.keys.filter((key) => key !== id),
      });
      return { expect, changes: [...changes, { name, bytes: undefined }] }; // users/key-has-user
    });
  }

  async createToken(user: string, options: Parameters<Users["createToken"]>[1]): ReturnType<Users["createToken"]> {
    const operation = `create a token for ${user}`;
    const { description, expiresAtMs, permissions } = options;
    const invalid = (reason: string): AlthingError =>
      new AlthingError("REQUEST_INVALID", `Cannot ${operation}: ${reason}`);
    if (description.length > DESCRIPTION_MAX) throw invalid(`its description exceeds ${DESCRIPTION_MAX} characters`);
    checkPermissions(permissions ?? [], USER_PERMISSIONS_MAX, operation, this.features);
    const id = this.#randomString(ID_CHARACTERS, 12);
    let token = "";
    await this.#update(operation, () => {
      const record = this.#require(user, operation);
      const nowMs = this.#options.ports.clock.wallMs();
      const tokens = record.tokens.filter((one) => one.expiresAtMs === undefined || one.expiresAtMs > nowMs);
      if (tokens.length >= USER_TOKENS_MAX) throw invalid(`a user has at most ${USER_TOKENS_MAX}, so remove one first`);
      const credential = { type: "token", id, serial: record.serial } as const;
      const restrictions = permissions === undefined ? [] : [permissions];
      token = this.#signer.sign({ user, credential, address: "", expiresAtMs, restrictions });
      return this.#replace(user, { ...record, tokens: [...tokens, { ...options, id, signer: this.#signer.id ?? 0 }] });
    });
    return { id, token };
  }

  async removeToken(user: string, id: string): Promise<void> {
    const operation = `remove the token ${id.slice(0, 64)}`;
    await this.#update(operation, () => {
      const record = this.#require(user, operation);
      const tokens = record.tokens.filter((token) => token.id !== id);
      if (tokens.length < record.tokens.length) return this.#replace(user, { ...record, tokens });
      throw new AlthingError("NOT_FOUND", `Cannot ${operation}: ${user} has no such token`);
    });
  }

  async rotateTokenKey(): Promise<void> {
    await this.#options.directory.update(this.#signer.rotation());
  }

  async setAuthEnabled(isEnabled: boolean): Promise<void> {
    const bytes = isEnabled ? Uint8Array.of(1) : undefined;
    await this.#options.directory.update({ expect: [], changes: [{ name: AUTH_ENABLED_ROW, bytes }] });
  }

  #update(operation: string, plan: () => DirectoryUpdate | Promise<DirectoryUpdate>): Promise<void> {
    return updateEntries(this.#options.directory, operation, plan);
  }

  #replace(name: string, record: Omit<UserRecord, "name"> | undefined): DirectoryUpdate {
    return replaceEntry(this.#options.directory, userRow(name), record && encodeUser(record));
  }

  #require(name: string, operation: string): UserRecord {
    const record = this.record(name);
    if (record !== undefined) return record;
    throw userError("no-such-user", operation, name);
  }

  async #login(name: string, password: string | undefined): Promise<Pick<UserRecord, "verifier" | "passwordSerial">> {
    if (password === undefined) return { verifier: undefined, passwordSerial: 0 };
    checkPassword(name, password);
    const { kernels, random } = this.#options.ports;
    const salt = random.bytes(SCRAM_SALT_BYTES);
    const verifier = isVerifier(password) ? password : await scramVerifier(password, { salt, kernels });
    return { verifier, passwordSerial: newSerial(random) };
  }

  /** A cluster gets its secret only once (`group/peers/enrolment.ts`). */
  #secretBox(): SecretBox | undefined {
    const secret = this.#box === undefined ? this.#options.clusterSecret() : undefined;
    if (secret !== undefined) this.#box = new SecretBox(this.#options.ports.kernels, secret);
    return this.#box;
  }

  #randomString(characters: string, length: number): string {
    const { random } = this.#options.ports;
    return Array.from({ length }, () => characters.charAt(random.below(characters.length))).join("");
  }
}
