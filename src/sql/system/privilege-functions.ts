/**
 * `has_table_privilege` and its relatives, `pg_has_role`, and the functions that make access control lists.
 * Source  PostgreSQL 15, section 9.26 of its documentation.
 */

import { BOOTSTRAP_ROLE, oidOfRole } from "../../access/role-oids.ts";
import {
  type AclKind,
  aclKindOf,
  defaultAcl,
  type Owned,
  ownedDatabase,
  type Privilege,
  PUBLIC,
  ALL_PRIVILEGES,
  privilegeNames,
  privilegesOf,
  union,
} from "../catalog/acl.ts";
import { Authority } from "../catalog/authority.ts";
import type { Column } from "../catalog/relation.ts";
import { quotedName } from "../functions/quote.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { aclItemText } from "./acl-text.ts";
import { databasesOf, roleName, rolesOf } from "./role-rows.ts";
import { type SystemCall, type SystemFunction, systemFunction } from "./system-part.ts";

/** A name or an OID. */
type Key = string | number;
type Found = Owned & { readonly columns?: readonly Pick<Column, "number" | "name" | "acl">[] };
/** Undefined for an unknown OID. Fails for an unknown name. */
type Find = (call: SystemCall, key: Key) => MaybePromise<Found | undefined>;

const builtin = (kind: string, name: string, privileges: string): Found => ({
  kind,
  name,
  owner: BOOTSTRAP_ROLE,
  acl: [{ grantee: PUBLIC, grantor: BOOTSTRAP_ROLE, privileges, grantable: "" }],
});

function oidOf({ execution }: SystemCall, type: string, key: Key): number {
  const { environment } = execution;
  return typeof key === "number" ? key : Number(environment.types.byName(type)?.parse(key, -1, environment));
}

function findRelation(call: SystemCall, key: Key): Found | undefined {
  const oid = oidOf(call, "regclass", key);
  const row = call.first("pg_class", "oid", oid);
  const relation = call.catalog.relationOf(oid);
  if (relation !== undefined || row === undefined) return relation;
  const name = row["relname"] as string; // as its type says
  const columns = call
    .where("pg_attribute", "attrelid", oid)
    .map((it) => ({ number: Number(it["attnum"]), name: it["attname"] as string }));
  if (row["relowner"] !== oidOfRole(BOOTSTRAP_ROLE) || row["relkind"] === "i")
    return { kind: "table", name, owner: roleName(call, Number(row["relowner"])), columns };
  return { ...builtin("table", name, name === "pg_authid" || name === "pg_shadow" ? "" : "r"), columns };
}

const findIn =
  (type: string, relation: string, otherwise: Found): Find =>
  (call, key) => {
    const given = oidOf(call, type, type === "regnamespace" && typeof key === "string" ? quotedName(key) : key);
    const oid = type === "regtype" ? (call.catalog.types.byOid(given)?.element?.oid ?? given) : given;
    const object = call.catalog.objectOf(oid);
    if (object !== undefined && aclKindOf(object) === aclKindOf(otherwise)) return object;
    return typeof key === "string" || call.first(relation, "oid", oid) !== undefined ? otherwise : undefined;
  };

/** For kinds of which only built-in objects exist. */
const findFixed =
  (noun: string, column: string, privileges: string, relation = `pg_${noun}`): Find =>
  (call, key) => {
    if (call.first(relation, typeof key === "number" ? "oid" : column, key) !== undefined)
      return builtin("schema", noun, privileges);
    if (typeof key === "string") throw new SqlError("42704", `${noun} "${key}" does not exist`);
    return undefined;
  };

const findDatabase: Find = async (call, key) => {
  const database = (await databasesOf(call)).find(({ oid, name }) => key === oid || key === name);
  if (database === undefined && typeof key === "string")
    throw new SqlError("3D000", `database "${key}" does not exist`);
  return database && ownedDatabase(database);
};

const findSequence: Find = (call, key) => {
  const found = findRelation(call, key);
  if (found === undefined || found.kind === "sequence") return found;
  throw new SqlError("42809", `"${found.name}" is not a sequence`);
};

/** By the name in `has_…_privilege`, with the privileges that may be asked for. */
const kinds: Readonly<Record<string, readonly [Find, string]>> = {
  table: [findRelation, privilegesOf.table.all],
  any_column: [findRelation, privilegesOf.column.all],
  sequence: [findSequence, privilegesOf.sequence.all],
  database: [findDatabase, privilegesOf.database.all],
  schema: [findIn("regnamespace", "pg_namespace", builtin("schema", "", "U")), "UC"],
  function: [findIn("regprocedure", "pg_proc", builtin("routine", "", "X")), "X"],
  type: [findIn("regtype", "pg_type", builtin("enum", "", "U")), "U"],
  language: [findFixed("language", "lanname", "U"), "U"],
  tablespace: [findFixed("tablespace", "spcname", ""), "C"],
  server: [findFixed("server", "srvname", "", "pg_foreign_server"), "U"],
  foreign_data_wrapper: [findFixed("foreign-data wrapper", "fdwname", "", "pg_foreign_data_wrapper"), "U"],
};

interface Wanted {
  readonly privilege: Privilege;
  readonly isOption: boolean;
}

const unrecognized = (text: string): SqlError => new SqlError("22023", `unrecognized privilege type: "${text}"`);
const listOf = (text: string): readonly string[] => text.split(",", 100).map((item) => item.trim());

function wantedOf(text: string, valid: string): readonly Wanted[] {
  return listOf(text).flatMap((item) => {
    const upper = item.toUpperCase();
    const name = upper.replace(/ WITH GRANT OPTION$/, "");
    if (name === "RULE" && valid === privilegesOf.table.all) return [];
    const [letter] =
      Object.entries(privilegeNames).find(([, it]) => it === (name === "TEMP" ? "TEMPORARY" : name)) ?? [];
    if (letter === undefined || !valid.includes(letter)) throw unrecognized(item);
    return [{ privilege: letter as Privilege, isOption: name !== upper }]; // a key of `privilegeNames`
  });
}

function nameOfRole(call: SystemCall, role: Key): string {
  if (typeof role === "number") return roleName(call, role);
  if (rolesOf(call).get(oidOfRole(role))?.name === role) return role;
  throw new SqlError("42704", `role "${role}" does not exist`);
}

function authorityOf(call: SystemCall, role: Key | undefined): Authority {
  const { roles } = call.execution.owner;
  if (role === undefined) return roles.authority;
  return roles.authorityOf(role === "public" ? PUBLIC : nameOfRole(call, role));
}

function hasAny(authority: Authority, object: Found, wanted: readonly Wanted[], column?: Pick<Column, "acl">): boolean {
  // The permissions of the cluster are those on the database in question.
  const actual =
    object.kind === "database" ? new Authority({ ...authority.scope, database: object }, authority.user) : authority;
  return wanted.some(({ privilege, isOption }) =>
    isOption ? actual.mayGrant(object, privilege, column) : actual.hasOnColumn(object, column, privilege),
  );
}

/** The overloads without a role, with its name, and with its OID. The last argument is the list of privileges. */
function withRoles(
  name: string,
  lists: readonly string[],
  evaluate: (
    call: SystemCall,
    role: Key | undefined,
    keys: readonly Key[],
    text: string,
  ) => MaybePromise<boolean | undefined>,
): readonly SystemFunction[] {
  return ["", "name, ", "oid, "].flatMap((role) =>
    lists.map((list) =>
      systemFunction(`${name}(${role}${list}, text) bool`, (call, ...args: readonly SqlValue[]) => {
        const keys = args.slice(0, -1) as readonly Key[]; // as the signature says
        const text = args.at(-1) as string;
        return role === "" ? evaluate(call, undefined, keys, text) : evaluate(call, keys[0], keys.slice(1), text);
      }),
    ),
  );
}

const objectFunctions = Object.entries(kinds).flatMap(([kind, [find, valid]]) =>
  withRoles(`has_${kind}_privilege`, ["text", "oid"], (call, role, [key = 0], text) => {
    const authority = authorityOf(call, role);
    return andThen(find(call, key), (object) => {
      const wanted = wantedOf(text, valid);
      const columns = kind === "any_column" ? (object?.columns ?? []) : [];
      return object && [undefined, ...columns].some((column) => hasAny(authority, object, wanted, column));
    });
  }),
);

const columnFunctions = withRoles(
  "has_column_privilege",
  ["text, text", "text, int2", "oid, text", "oid, int2"],
  (call, role, [table = 0, key], text) => {
    const authority = authorityOf(call, role);
    const relation = findRelation(call, table);
    const column = relation?.columns?.find(({ number, name }) => key === number || key === name);
    if (relation !== undefined && column === undefined && typeof key === "string")
      throw new SqlError("42703", `column "${key}" of relation "${relation.name}" does not exist`);
    const wanted = wantedOf(text, privilegesOf.column.all);
    return relation && column && hasAny(authority, relation, wanted, column);
  },
);

const roleFunctions = withRoles("pg_has_role", ["name", "oid"], (call, member, [key = 0], text) => {
  const authority = authorityOf(call, member === undefined ? member : nameOfRole(call, member));
  const role = nameOfRole(call, key);
  const results = listOf(text).map((item) => {
    const [, mode, option] = /^(USAGE|MEMBER|SET)( WITH (?:GRANT|ADMIN) OPTION)?$/.exec(item.toUpperCase()) ?? [];
    if (mode === undefined) throw unrecognized(item);
    if (option !== undefined) return authority.isAdminOf(role);
    if (mode === "MEMBER") return authority.isSuperuser || authority.memberships.has(role);
    return mode === "USAGE" ? authority.hasPrivilegesOf(role) : authority.isMemberOf(role);
  });
  return results.includes(true);
});

/** Privileges on settings cannot be granted, so only superusers have them. Most settings need none. */
const parameterFunctions = withRoles("has_parameter_privilege", ["text"], (call, role, _keys, text) => {
  const invalid = listOf(text).find((item) => !/^(SET|ALTER SYSTEM)( WITH GRANT OPTION)?$/i.test(item));
  if (invalid !== undefined) throw unrecognized(invalid);
  return call.execution.owner.roles.isSuperuser(authorityOf(call, role).user);
});

/** By the first argument of `acldefault`. Kinds that have no descriptors here have only their privileges. */
const defaultKinds: Readonly<Record<string, AclKind | readonly [all: string, ofPublic: string]>> = {
  ...{ c: "column", r: "table", s: "sequence", d: "database", f: "function", n: "schema", T: "type" },
  ...{ l: ["U", "U"], L: ["rw", ""], t: ["C", ""], F: ["U", ""], S: ["U", ""], p: ["sA", ""] },
} as const;

function aclDefault(call: SystemCall, letter: string, oid: number): SqlArray {
  const kind = Object.hasOwn(defaultKinds, letter) ? defaultKinds[letter] : undefined;
  if (kind === undefined) throw new SqlError("22023", `unrecognized object type abbreviation: ${letter}`);
  const owner = rolesOf(call).get(oid)?.name ?? String(oid);
  const item = (grantee: string, privileges: string) => ({ grantee, grantor: owner, privileges, grantable: "" });
  const acl = typeof kind === "string" ? defaultAcl(kind, owner) : [item(PUBLIC, kind[1]), item(owner, kind[0])];
  return new SqlArray(acl.filter(({ privileges }) => privileges !== "").map(aclItemText));
}

function makeAclItem(call: SystemCall, grantee: number, grantor: number, text: string, isGrantable: boolean): string {
  const nameOf = (oid: number): string => (oid === 0 ? PUBLIC : (rolesOf(call).get(oid)?.name ?? String(oid)));
  const privileges = wantedOf(text, ALL_PRIVILEGES).reduce((all, { privilege }) => union(all, privilege), "");
  return aclItemText({
    grantee: nameOf(grantee),
    grantor: nameOf(grantor),
    privileges,
    grantable: isGrantable ? privileges : "",
  });
}

function isRowSecurityActive(call: SystemCall, key: Key): boolean {
  const table = call.catalog.tableOf(oidOf(call, "regclass", key));
  return table !== undefined && call.execution.owner.roles.authority.isSubjectToPolicies(table);
}

export const privilegeFunctions: readonly SystemFunction[] = [
  ...objectFunctions,
  ...columnFunctions,
  ...roleFunctions,
  ...parameterFunctions,
  systemFunction("acldefault(char, oid) aclitem[]", aclDefault),
  systemFunction("makeaclitem(oid, oid, text, bool) aclitem", makeAclItem),
  systemFunction("row_security_active(text) bool", isRowSecurityActive),
  systemFunction("row_security_active(oid) bool", isRowSecurityActive),
];
