/**
 * `pg_shdepend`: the roles that own an object, have privileges on it, or are named by a policy. It covers the databases
 * and the objects of the current one.
 */
import { oidOfRole } from "../../access/role-oids.ts";
import { type Acl, PUBLIC } from "../catalog/acl.ts";
import { partOid } from "../catalog/derived-oids.ts";
import { objectKinds } from "../ddl/object-kinds.ts";
import { type Address, BOOTSTRAP_USER, dependRow } from "./object-ids.ts";
import { databasesOf } from "./role-rows.ts";
import type { SystemCall, SystemPart, SystemRow } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

const rolesIn = (acl: Acl = []): readonly string[] => acl.flatMap(({ grantee, grantor }) => [grantee, grantor]);

/** Built-in roles cannot be dropped, so nothing depends on them. */
const rowsFor = (dbid: number, from: Address, roles: readonly string[], deptype: string): readonly SystemRow[] =>
  [...new Set(roles)]
    .filter((role) => role !== PUBLIC && !role.startsWith("pg_") && oidOfRole(role) !== BOOTSTRAP_USER)
    .map((role) => ({ ...dependRow(from, ["pg_authid", oidOfRole(role)], deptype), dbid }));

function ownedRows(dbid: number, from: Address, owner: string, acl: Acl | undefined): readonly SystemRow[] {
  const others = rolesIn(acl).filter((role) => role !== owner);
  return [...rowsFor(dbid, from, [owner], "o"), ...rowsFor(dbid, from, others, "a")];
}

function* objectRows({ catalog, execution }: SystemCall): Iterable<SystemRow> {
  const dbid = execution.owner.database.oid;
  for (const object of objectsOf(catalog)) {
    const { oid, owner } = object;
    const kind = objectKinds.find((it) => it.within(object).some((own) => own.oid === oid && own.column === undefined));
    if (kind !== undefined)
      yield* ownedRows(dbid, [kind.catalog, oid], owner, "acl" in object ? object.acl : undefined);
    for (const [i, { role, acl }] of (object.kind === "schema" && object.defaultAcls?.entries()) || [])
      yield* ownedRows(dbid, ["pg_default_acl", partOid(oid, i)], role, acl);
    if (object.kind !== "table" && object.kind !== "view") continue;
    for (const { number, acl } of object.columns) {
      const others = rolesIn(acl).filter((role) => role !== owner);
      yield* rowsFor(dbid, ["pg_class", oid, number], others, "a");
    }
    if (object.kind !== "table") continue;
    for (const statistics of object.extendedStatistics ?? [])
      yield* rowsFor(dbid, ["pg_statistic_ext", statistics.oid], [statistics.owner], "o");
    for (const policy of object.policies ?? []) yield* rowsFor(dbid, ["pg_policy", policy.oid], policy.roles, "r");
  }
}

export const sharedDependencyPart: SystemPart = {
  liveRows: {
    pg_shdepend: async (call) => [
      ...(await databasesOf(call)).flatMap(({ oid, owner, acl }) => ownedRows(0, ["pg_database", oid], owner, acl)),
      ...objectRows(call),
    ],
  },
};
