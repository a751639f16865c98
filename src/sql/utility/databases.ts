/** CREATE DATABASE and DROP DATABASE. */

import type { CreatedbStmt, DropdbStmt } from "@pgsql/types";
import { ownedDatabase } from "../catalog/acl.ts";
import { Authority, type AuthorityScope } from "../catalog/authority.ts";
import type { CatalogChange } from "../catalog/catalog-change.ts";
import { requireCollations } from "../catalog/collations.ts";
import { slotsOf } from "../catalog/publications.ts";
import { checkRole } from "../ddl/ddl-context.ts";
import { checkSignal, sendSignal, sessionsIn } from "../execution/cluster-activity.ts";
import { warn } from "../execution/notices.ts";
import { throwAsSqlError } from "../execution/saga-writes.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkOutsideBlock } from "../execution/transaction-settings.ts";
import { changeOwnSubscribers, removeSlot } from "../feed/subscribers.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { isAutomaticRebuild } from "../statistics/vector-policy.ts";
import { as } from "../syntax/node-tag.ts";
import { copyDatabase } from "./copy-database.ts";
import { checkSameLocale, LOCALE_OPTIONS, localeFrom } from "./database-locale.ts";
import { checkNotPrepared } from "./prepared-transactions.ts";

/** How long DROP DATABASE waits for the sessions of clients that are disconnecting. */
const DISCONNECT_MS = 1_000;

/** The accepted option values: those that describe what every new database has anyway. */
const supportedOptions: Readonly<Record<string, RegExp>> = {
  encoding: /^(utf-?8|unicode|6)$/i, // 6 is the number of UTF8
  tablespace: /^pg_default$/,
  strategy: /^(wal_log|file_copy)$/i,
  connection_limit: /^-1$/,
  allow_connections: /^(true|on)$/i,
  is_template: /^(false|off)$/i,
};

const authorityIn = ({ roles: { authority } }: SessionContext, database: AuthorityScope["database"]): Authority =>
  new Authority({ ...authority.scope, database }, authority.user);

export async function createDatabase(session: SessionContext, node: CreatedbStmt): Promise<string> {
  checkOutsideBlock(session, "CREATE DATABASE");
  const { dbname = "", options = [] } = node;
  let owner = session.user;
  let template = "template1";
  const localeOptions = new Map<string, string>();
  for (const option of options) {
    const { defname = "", arg } = as(option, "DefElem") ?? {};
    if (arg === undefined) continue; // DEFAULT
    const value = as(arg, "String")?.sval ?? String(as(arg, "Integer")?.ival ?? 0);
    if (defname === "owner") owner = value;
    else if (defname === "template") template = value;
    else if (LOCALE_OPTIONS.includes(defname)) localeOptions.set(defname, value);
    else if (!Object.hasOwn(supportedOptions, defname) || supportedOptions[defname]?.test(value) !== true)
      throw notSupported(`CREATE DATABASE with ${defname.toUpperCase()} ${value}`);
  }
  await session.roles.refresh(); // access/current-before-changing. Also, the owner may be a new role.
  session.check();
  const { authority } = session.roles;
  checkRole(owner, [session.user], authority);
  if (!authorityIn(session, { name: dbname, owner }).managesDatabase) {
    if (!authority.role.canCreateDatabase) throw new SqlError("42501", "permission denied to create database");
    authority.requireMember(owner);
  }
  const { store } = session.services;
  const isEmpty = /^template[01]$/.test(template);
  const locale = isEmpty ? localeFrom(localeOptions) : undefined;
  if (locale !== undefined) requireCollations(store, "a database with a locale");
  const isCreated = isEmpty
    ? await store.createDatabases([dbname], owner, locale)
    : await createFromTemplate(session, template, dbname, owner, localeOptions);
  if (isCreated) return "CREATE DATABASE";
  throw new SqlError("42P04", `database "${dbname}" already exists`);
}

async function createFromTemplate(
  session: SessionContext,
  source: string,
  name: string,
  owner: string,
  localeOptions: ReadonlyMap<string, string>,
): Promise<boolean> {
  session.roles.requireClass("read", source);
  const databases = await session.services.store.databases();
  const template = databases.find((it) => it.name === source);
  if (template === undefined) throw new SqlError("3D000", `template database "${source}" does not exist`);
  const authority = authorityIn(session, template);
  const denied = new SqlError("42501", `permission denied to copy database "${source}"`);
  if (!authority.ownsAll && !authority.hasPrivilegesOf(template.owner)) throw denied;
  checkSameLocale(localeOptions, template.locale);
  // The owner of a database cannot read the tables of other roles, but could in the copy.
  if (!authority.ownsAll && authorityIn(session, { name, owner }).ownsAll)
    throw denied.with({
      detail: `User "${authority.user}" has the permission ddl on "${name}", but not on "${source}".`,
    });
  const { roles } = authority.scope;
  const rankOf = (user: string, database: string): number =>
    roles.holds(user, "read", database) ? 1 + Number(roles.holds(user, "ddl", database)) : 0;
  const reader = authority.ownsAll
    ? undefined
    : roles.list().find((it) => rankOf(it.name, name) > rankOf(it.name, source));
  if (reader !== undefined) {
    const tables = [...(await session.services.store.current(template.oid)).objects()].filter(
      (it) => it.kind === "table",
    );
    const hidden = tables.find(
      (it) => !authority.owns(it) && (!authority.has(it, "r") || authority.isSubjectToPolicies(it)),
    );
    if (hidden !== undefined)
      throw denied.with({
        detail: `User "${reader.name}" could read all of table "${hidden.name}" in the copy, which you cannot.`,
        hint: "Choose another name, or let an administrator copy the database.",
      });
  }
  return !databases.some((it) => it.name === name) && (await copyDatabase(session, template, name, owner));
}

export async function dropDatabase(
  session: SessionContext,
  { dbname = "", missing_ok: isOptional, options = [] }: DropdbStmt,
): Promise<string> {
  checkOutsideBlock(session, "DROP DATABASE");
  if (dbname === session.database.name) throw new SqlError("55006", "cannot drop the currently open database");
  await session.roles.refresh(); // access/current-before-changing
  session.check();
  const database = (await session.services.store.databases()).find(({ name }) => name === dbname);
  if (database === undefined) {
    if (isOptional !== true) throw new SqlError("3D000", `database "${dbname}" does not exist`);
    warn(session, "00000", `database "${dbname}" does not exist, skipping`, "NOTICE");
    return "DROP DATABASE";
  }
  const authority = authorityIn(session, database);
  if (!authority.managesDatabase) authority.requireOwner(ownedDatabase(database));
  if (await (await session.services.subscriptions?.())?.isTarget(dbname).catch(throwAsSqlError))
    throw new SqlError("55006", `database "${dbname}" is being used by an import or a subscription`, {
      hint: "Run `althing import cancel`, or DROP SUBSCRIPTION.",
    });
  await checkNotPrepared(session, database); // before FORCE ends a session
  // FORCE is the only option.
  const terminated = options.length > 0 ? await sessionsIn(session, database.oid, 0) : [];
  for (const other of terminated) checkSignal(session, other, "terminate");
  const rebuilds = (await sessionsIn(session, database.oid, 0)).filter(isAutomaticRebuild); // index-upkeep/yields
  for (const other of [...terminated, ...rebuilds]) await sendSignal(session, other, "terminate");
  const { length: others } = await sessionsIn(session, database.oid, DISCONNECT_MS);
  if (others > 0) {
    throw new SqlError("55006", `database "${dbname}" is being accessed by other users`, {
      detail: `There ${others === 1 ? "is 1 other session" : `are ${others} other sessions`} using the database.`,
    });
  }
  await checkNotPrepared(session, database); // a session may have prepared before it ended
  const dropSlots = (change: CatalogChange): void => {
    for (const slot of slotsOf(change.catalog)) removeSlot(change, slot);
  };
  if (slotsOf(await session.services.store.current(database.oid)).length > 0)
    await changeOwnSubscribers(session, dropSlots, database.oid);
  await session.services.store.dropDatabase(database);
  const { plans, leases, activity } = session.services;
  for (const cache of [plans, leases, activity]) cache.forget(database.oid);
  return "DROP DATABASE";
}
