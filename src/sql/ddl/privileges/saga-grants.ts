/**
 * The privilege to start sagas, which is stored with the role, for one database:
 *
 *     GRANT EXECUTE ON FUNCTION althing.start TO app;            every saga
 *     GRANT EXECUTE ON ROUTINE althing_saga.ingest TO app;       one, named as in the permissions of the cluster
 *
 * saga-grant/by-administrator. Sagas belong to the cluster, so owning a database does not allow this grant. It needs
 *     the permission `users`, or a guest, who may start every saga and can grant only to the roles of guests.
 */
import type { GrantStmt, Node } from "@pgsql/types";
import { ANY } from "../../../access/principal.ts";
import { type AclKind, PUBLIC } from "../../catalog/acl.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as, nameOf, namesOf } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import type { AclChange } from "./acl-changes.ts";
import { missingRole } from "./role-changes.ts";

const SAGA_SCHEMA = "althing_saga";

type Request = AclChange & { readonly kind: AclKind; readonly privileges: string | undefined };

/** The name of the sagas that an object of GRANT stands for. Undefined: it is another kind of object. */
function sagasOf({ change }: DdlContext, node: Node): string | undefined {
  const [schema = "", name, ...more] = namesOf(as(node, "ObjectWithArgs")?.objname);
  if (name === undefined || more.length > 0) return undefined;
  if (change.catalog.routines(name).some((it) => change.catalog.schemaOf(it.schema)?.name === schema)) return undefined;
  if (schema === "althing" && name === "start") return ANY;
  if (schema === "althing" && change.catalog.schema(schema) === undefined) {
    throw new SqlError("0A000", `privileges on althing.${name} are not supported; only althing.start has one`, {
      hint:
        "althing.signal and althing.cancel need a user of the cluster with the permission signal, " +
        "as from: althing user grant USER signal saga:SAGA.",
    });
  }
  if (schema !== SAGA_SCHEMA) return undefined;
  if (/^([^/*]+\/)?([^/]+)$/.test(name)) return name;
  throw new SqlError("42602", `invalid saga name "${name}"`, {
    hint: 'Write SAGA, "NAMESPACE/SAGA" or "NAMESPACE/*".',
  });
}

/** Returns false if the object is no saga. Fails with 42501, 42704 and 0A000. */
export function grantSagas(ddl: DdlContext, statement: GrantStmt, request: Request, node: Node): boolean {
  const { isGrant, isOption, grantees } = request;
  if (statement.targtype === "ACL_TARGET_ALL_IN_SCHEMA") return false;
  // Every role may use the built-in schema already.
  if (request.kind === "schema")
    return isGrant && !isOption && request.privileges === "U" && isBuiltIn(ddl, nameOf(node));
  const saga = request.kind === "function" ? sagasOf(ddl, node) : undefined;
  if (saga === undefined) return false;
  if (isOption) throw notSupported("a grant option for sagas");
  const { roles } = ddl;
  // saga-grant/by-administrator
  if (!roles.isUnrestricted || !(roles.client.managesUsers || roles.client.isGuest)) {
    throw new SqlError("42501", "permission denied to change who may start sagas", {
      hint: "Connect as an administrator, or as a user with the permission users of the cluster.",
    });
  }
  const { database } = ddl.change;
  for (const name of grantees) {
    if (name === PUBLIC && !isGrant) continue;
    if (name === PUBLIC) throw notSupported("a grant on sagas to PUBLIC");
    const role = roles.catalog.role(name);
    if (role === undefined) throw missingRole(name);
    const { sagaGrants: before = [] } = role;
    const isAffected = (it: (typeof before)[number]): boolean =>
      it.database === database && (it.saga === saga || (!isGrant && saga === ANY));
    if (before.some(isAffected) === isGrant) continue;
    roles.checkEditable(role);
    roles.put({
      ...role,
      sagaGrants: isGrant ? [...before, { database, saga }] : before.filter((it) => !isAffected(it)),
    });
  }
  return true;
}

const isBuiltIn = ({ change }: DdlContext, schema: string): boolean =>
  (schema === "althing" || schema === SAGA_SCHEMA) && change.catalog.schema(schema) === undefined;
