/**
 * CREATE, ALTER and DROP SUBSCRIPTION. `SqlSubscriptions` stores and runs them.
 * Source  src/backend/commands/subscriptioncmds.c of PostgreSQL 15.
 */
import type { AlterSubscriptionStmt, CreateSubscriptionStmt, Node } from "@pgsql/types";
import type {
  SqlSubscriptions,
  Subscription,
  SubscriptionCall,
  SubscriptionSettings,
} from "../contract/import-session.ts";
import { warn } from "../execution/notices.ts";
import { throwAsSqlError } from "../execution/saga-writes.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkOutsideBlock } from "../execution/transaction-settings.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import { lsnText, parseLsn } from "../values/lsn-type.ts";

const OFF = /^(false|off|0)$/i;
/** Options of which only this value is implemented. */
const FIXED: Readonly<Record<string, RegExp>> = {
  ...{ binary: OFF, streaming: OFF, two_phase: OFF, failover: OFF },
  origin: /^any$/i,
  run_as_owner: /^(true|on|1)$/i,
};
const SETTABLE = [...Object.keys(FIXED), "slot_name", "disable_on_error", "synchronous_commit"];
/** Each is the least that a commit waits for. Every commit is on a majority's disks, and visible on all nodes. */
const COMMIT_LEVELS = /^(on|off|local|remote_write|remote_apply|true|false|yes|no|1|0)$/i;

class Options {
  readonly #values = new Map<string, string>();

  constructor(nodes: readonly Node[] | undefined, allowed: readonly string[]) {
    for (const { defname = "", arg } of (nodes ?? []).map((node) => as(node, "DefElem") ?? {})) {
      if (!allowed.includes(defname)) throw new SqlError("42601", `unrecognized subscription parameter: "${defname}"`);
      if (this.#values.has(defname)) throw new SqlError("42601", "conflicting or redundant options");
      const value = arg === undefined ? "true" : textOf(arg);
      if (FIXED[defname]?.test(value) === false)
        throw notSupported(`a subscription with ${defname} = ${value}`, {
          hint: `Omit ${defname}.`,
        });
      if (defname === "synchronous_commit" && !COMMIT_LEVELS.test(value))
        throw new SqlError("22023", `invalid value for parameter "synchronous_commit": "${value}"`, {
          hint: "Available values: local, remote_write, remote_apply, on, off.",
        });
      this.#values.set(defname, value);
    }
  }

  flag(name: string): boolean | undefined {
    const value = this.#values.get(name);
    if (value === undefined || /^(true|on|1|false|off|0)$/i.test(value))
      return value === undefined ? value : /^(true|on|1)$/i.test(value);
    throw new SqlError("42601", `${name} requires a Boolean value`);
  }

  /** Null: NONE. */
  text(name: string): string | null | undefined {
    const value = this.#values.get(name);
    return value === "none" ? null : value;
  }
}

function textOf(node: Node): string {
  if ("TypeName" in node) return namesOf(node.TypeName.names).join(".");
  if ("Boolean" in node) return String(node.Boolean.boolval === true);
  return as(node, "String")?.sval ?? String(as(node, "Integer")?.ival ?? 0);
}

const namesOf = (nodes: readonly Node[] = []): string[] => nodes.map((node) => as(node, "String")?.sval ?? "");

export async function runSubscriptionStatement(session: SessionContext, node: Node, tag: string): Promise<string> {
  await session.roles.refresh(); // access/current-before-changing
  session.check();
  if (!session.roles.authority.isSuperuser || session.permissions?.managesUsers === false)
    throw new SqlError("42501", "must be superuser to manage subscriptions", {
      hint: "The nodes connect to the publisher, so log in as an administrator of the cluster.",
    });
  checkOutsideBlock(session, tag);
  const service = await session.services.subscriptions?.();
  if (service === undefined) throw notSupported("a subscription in a branch");
  await run(session, service, node).catch(throwAsSqlError);
  return tag;
}

async function run(session: SessionContext, service: SqlSubscriptions, node: Node): Promise<void> {
  if ("CreateSubscriptionStmt" in node) return await create(session, service, node.CreateSubscriptionStmt);
  const [drop, alter] = [as(node, "DropSubscriptionStmt"), as(node, "AlterSubscriptionStmt")];
  const [rename, owned] = [as(node, "RenameStmt"), as(node, "AlterOwnerStmt")];
  const object = (rename ?? owned)?.object;
  const name = object === undefined ? (drop ?? alter)?.subname : textOf(object);
  const found = (await service.list()).find((it) => it.database === session.database.name && it.name === name);
  if (found === undefined) {
    if (drop?.missing_ok !== true) throw new SqlError("42704", `subscription "${name}" does not exist`);
    return warn(session, "00000", `subscription "${name}" does not exist, skipping`, "NOTICE");
  }
  const call = await callOf(session);
  if (alter !== undefined) return await alterSubscription(session, service, found, alter);
  if (rename !== undefined) return await service.alter(found.id, { name: rename.newname ?? "" }, call);
  if (owned !== undefined)
    return await service.alter(found.id, { owner: checkOwner(session, owned.newowner?.rolename) }, call);
  await service.drop(found.id, call);
  if (found.slot !== null) warn(session, "00000", `dropped replication slot "${found.slot}" on publisher`, "NOTICE");
}

function checkOwner({ roles }: SessionContext, name = roles.user): string {
  if (roles.catalog.role(name) === undefined) throw new SqlError("42704", `role "${name}" does not exist`);
  if (roles.authorityOf(name).isSuperuser) return name;
  throw new SqlError("42501", "the owner of a subscription must be a superuser");
}

/** `copies`: the tables of the publications are read again, and new ones are copied or not. */
async function callOf(
  { permissions, services, database }: SessionContext,
  copies?: boolean,
): Promise<SubscriptionCall> {
  const catalog = await services.store.current(database.oid);
  const checkTable = (schema: string, name: string): void => {
    if (catalog.relation(name, [schema])?.kind !== "table")
      throw new SqlError("42P01", `relation "${schema}.${name}" does not exist`);
  };
  return { principal: permissions?.principal, refresh: copies === undefined ? undefined : { copies, checkTable } };
}

function checkSlot(slot: string | null, isNeeded: boolean): string | null {
  if (slot === null && isNeeded)
    throw new SqlError("55000", "a subscription with slot_name = NONE must be disabled, and cannot create a slot");
  if (slot === null || /^[a-z0-9_]{1,63}$/.test(slot)) return slot;
  const hint = "Replication slot names may only contain lower case letters, numbers, and the underscore character.";
  throw new SqlError("42602", `replication slot name "${slot}" contains invalid character`, { hint });
}

async function create(session: SessionContext, service: SqlSubscriptions, node: CreateSubscriptionStmt): Promise<void> {
  const { subname: name = "", conninfo: connection = "" } = node;
  const options = new Options(node.options, [...SETTABLE, "connect", "enabled", "create_slot", "copy_data"]);
  const connects = options.flag("connect") ?? true;
  const [isEnabled = false, createsSlot = false, copies] = ["enabled", "create_slot", "copy_data"].map((option) => {
    if (connects || options.flag(option) !== true) return options.flag(option) ?? connects;
    throw new SqlError("42601", `connect = false and ${option} = true are mutually exclusive options`);
  });
  const given = options.text("slot_name");
  const settings: SubscriptionSettings = {
    ...{ name, connection, isEnabled, publications: namesOf(node.publication), owner: checkOwner(session) },
    slot: checkSlot(given === undefined ? name : given, isEnabled || createsSlot),
    ...{ disablesOnError: options.flag("disable_on_error") ?? false, skipLsn: null },
    synchronousCommit: options.text("synchronous_commit") ?? "off",
  };
  const call = await callOf(session, connects ? copies : undefined);
  await service.create(session.database.name, settings, { ...call, createsSlot });
  if (createsSlot) warn(session, "00000", `created replication slot "${settings.slot}" on publisher`, "NOTICE");
  if (!connects) warn(session, "01000", "tables were not subscribed; run ALTER SUBSCRIPTION ... REFRESH PUBLICATION");
}

async function alterSubscription(
  session: SessionContext,
  service: SqlSubscriptions,
  found: Subscription,
  { kind = "ALTER_SUBSCRIPTION_OPTIONS", conninfo = "", publication, options: nodes }: AlterSubscriptionStmt,
): Promise<void> {
  const alter = async (changes: Partial<SubscriptionSettings>, copies?: boolean): Promise<void> => {
    if (copies !== undefined && !found.isEnabled)
      throw new SqlError("55000", "ALTER SUBSCRIPTION ... REFRESH is not allowed for disabled subscriptions");
    const { slot, isEnabled } = { ...found, ...changes };
    checkSlot(slot, isEnabled);
    await service.alter(found.id, changes, await callOf(session, copies));
  };
  if (kind === "ALTER_SUBSCRIPTION_CONNECTION") return await alter({ connection: conninfo });
  if (kind === "ALTER_SUBSCRIPTION_ENABLED")
    return await alter({ isEnabled: new Options(nodes, ["enabled"]).flag("enabled") === true });
  if (kind === "ALTER_SUBSCRIPTION_REFRESH")
    return await alter({}, new Options(nodes, ["copy_data"]).flag("copy_data") ?? true);
  if (kind === "ALTER_SUBSCRIPTION_SKIP") {
    const lsn = new Options(nodes, ["lsn"]).text("lsn");
    return await alter({ skipLsn: typeof lsn === "string" ? lsnText(parseLsn(lsn)) : null });
  }
  if (kind === "ALTER_SUBSCRIPTION_OPTIONS") {
    const options = new Options(nodes, SETTABLE);
    const [slot = found.slot, disablesOnError = found.disablesOnError] = [
      options.text("slot_name"),
      options.flag("disable_on_error"),
    ];
    const synchronousCommit = options.text("synchronous_commit") ?? found.synchronousCommit ?? "off";
    return await alter({ slot, disablesOnError, synchronousCommit });
  }
  const options = new Options(nodes, ["refresh", "copy_data"]);
  const publications = changedPublications(found, kind, namesOf(publication));
  await alter({ publications }, options.flag("refresh") === false ? undefined : (options.flag("copy_data") ?? true));
}

function changedPublications(
  { name, publications }: Subscription,
  kind: string,
  names: readonly string[],
): readonly string[] {
  if (kind === "ALTER_SUBSCRIPTION_SET_PUBLICATION") return names;
  const adds = kind === "ALTER_SUBSCRIPTION_ADD_PUBLICATION";
  const wrong = names.find((it) => publications.includes(it) === adds);
  if (wrong !== undefined)
    throw new SqlError(
      adds ? "42710" : "42P17",
      `publication "${wrong}" is ${adds ? "already" : "not"} in subscription "${name}"`,
    );
  const result = adds ? [...publications, ...names] : publications.filter((it) => !names.includes(it));
  if (result.length === 0) throw new SqlError("42P17", "cannot drop all the publications from a subscription");
  return result;
}
