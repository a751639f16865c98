/**
 * Policies, default privileges, the privilege views of `information_schema`, and the filters that hide from a role
 * what it has no privilege on.
 *
 * privilege-rows/statistics. `pg_stats` has values from a column, so it lists only the columns that the current user
 *     may read, and none of a table whose policies apply to that user.
 */

import { oidOfRole } from "../../access/role-oids.ts";
import {
  type AclKind,
  ALL_PRIVILEGES,
  aclKindOf,
  aclOf,
  type DefaultAcl,
  type Privilege,
  PUBLIC,
  privilegeNames,
} from "../catalog/acl.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { publicSchema } from "../catalog/catalog-store.ts";
import { partOid } from "../catalog/derived-oids.ts";
import type { CatalogObject, Policy, StoredExpression, Table } from "../catalog/relation.ts";
import { expressionText } from "../definitions/expression-text.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { aclCell } from "./acl-text.ts";
import { definitionOptions } from "./definition-functions.ts";
import { descriptionRows } from "./description-rows.ts";
import { treeOf } from "./node-tree.ts";
import { classOid } from "./object-ids.ts";
import { privilegeFunctions } from "./privilege-functions.ts";
import { databasesOf } from "./role-rows.ts";
import type { SystemCall, SystemPart, SystemRow } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

const policiesOf = (catalog: Catalog): readonly (readonly [Policy, Table])[] =>
  objectsOf(catalog).flatMap((it) => (it.kind === "table" ? (it.policies ?? []).map((one) => [one, it] as const) : []));

const commands = { all: "*", select: "r", insert: "a", update: "w", delete: "d" } as const;

const policyRow = ([policy, table]: readonly [Policy, Table]): SystemRow => ({
  oid: policy.oid,
  polname: policy.name,
  polrelid: table.oid,
  polcmd: commands[policy.command],
  polpermissive: policy.isPermissive,
  polroles: policy.roles.map((role) => (role === PUBLIC ? 0 : oidOfRole(role))),
  polqual: treeOf(policy.using),
  polwithcheck: treeOf(policy.check),
});

function policyViewRow(catalog: Catalog, [policy, table]: readonly [Policy, Table]): SystemRow {
  const textOf = (stored: StoredExpression | undefined) =>
    stored && ((execution: SessionExecution) => expressionText(definitionOptions(execution, false), stored, { table }));
  return {
    schemaname: catalog.schemaOf(table.schema)?.name,
    tablename: table.name,
    policyname: policy.name,
    permissive: policy.isPermissive ? "PERMISSIVE" : "RESTRICTIVE",
    roles: policy.roles.map((role) => (role === PUBLIC ? "public" : role)).sort(),
    cmd: policy.command.toUpperCase(),
    qual: textOf(policy.using),
    with_check: textOf(policy.check),
  };
}

const objectTypes: Partial<Record<AclKind, string>> = {
  table: "r",
  sequence: "S",
  function: "f",
  type: "T",
  schema: "n",
};

/** The entries for the whole database have no descriptor, and take their OIDs from this built-in one. */
const NO_SCHEMA = 11;

const defaultRows = (schema: number, entries: readonly DefaultAcl[] = []): readonly SystemRow[] =>
  entries.map(({ role, kind, acl }, i) => ({
    oid: partOid(schema === 0 ? NO_SCHEMA : schema, i),
    defaclrole: oidOfRole(role),
    defaclnamespace: schema,
    defaclobjtype: objectTypes[kind],
    defaclacl: aclCell(acl),
  }));

// information_schema

interface Listing {
  readonly kinds: readonly AclKind[];
  /** The privileges that the view lists. */
  readonly letters: string;
  readonly prefix: string;
}

const listings: Readonly<Record<string, Listing>> = {
  table: { kinds: ["table"], letters: "arwdDxt", prefix: "table" },
  column: { kinds: ["table"], letters: "arwx", prefix: "table" },
  routine: { kinds: ["function"], letters: "X", prefix: "routine" },
  udt: { kinds: ["type", "table"], letters: "U", prefix: "udt" },
  usage: { kinds: ["sequence", "type"], letters: "U", prefix: "object" },
};

function isListed(view: string, object: CatalogObject): boolean {
  if (object.kind === "table") return view !== "udt" && object.materialized === undefined;
  if (aclKindOf(object) === "type") return object.kind === (view === "udt" ? "composite" : "domain");
  return view !== "udt";
}

/** `hasPublic`: false for the `role_…_grants` views, which leave out what only PUBLIC makes visible. */
function* privilegeRows(call: SystemCall, view: string, listing: Listing, hasPublic: boolean): Iterable<SystemRow> {
  const { roles, database } = call.execution.owner;
  const isEnabled = (role: string): boolean => (role === PUBLIC ? hasPublic : roles.authority.hasPrivilegesOf(role));
  for (const object of objectsOf(call.catalog)) {
    const kind = aclKindOf(object);
    if (object.kind === "schema" || kind === undefined || !listing.kinds.includes(kind) || !isListed(view, object))
      continue;
    const schema = call.catalog.schemaOf(object.schema)?.name;
    const names = {
      [`${listing.prefix}_catalog`]: database.name,
      [`${listing.prefix}_schema`]: schema,
      [`${listing.prefix}_name`]: object.name,
      ...{ specific_catalog: database.name, specific_schema: schema, specific_name: `${object.name}_${object.oid}` },
      object_type: object.kind.toUpperCase(),
    };
    const hasColumns = view === "column" && (object.kind === "table" || object.kind === "view");
    for (const column of hasColumns ? object.columns : [undefined]) {
      for (const { grantee, grantor, privileges, grantable } of [...aclOf(object), ...(column?.acl ?? [])]) {
        if (!isEnabled(grantee) && !isEnabled(grantor)) continue;
        const isOwner = grantee !== PUBLIC && roles.authorityOf(grantee).hasPrivilegesOf(object.owner);
        // Each letter is a privilege.
        for (const letter of (privileges.split("") as Privilege[]).filter((one) => listing.letters.includes(one))) {
          yield {
            ...names,
            grantor,
            grantee: grantee === PUBLIC ? "PUBLIC" : grantee,
            column_name: column?.name,
            privilege_type: view === "udt" ? "TYPE USAGE" : privilegeNames[letter],
            is_grantable: isOwner || grantable.includes(letter) ? "YES" : "NO",
            with_hierarchy: letter === "r" ? "YES" : "NO",
          };
        }
      }
    }
  }
}

// Filters

type Filter = (row: SystemRow, call: SystemCall) => boolean;

/** Rows about an object of which the current user is the owner, or has one of these privileges on it or its column. */
const withPrivilege =
  (letters: string, property = "relid"): Filter =>
  (row, { catalog, execution }) => {
    const { authority } = execution.owner.roles;
    const object = authority.ownsAll ? undefined : catalog.objectOf(Number(row[property] ?? 0));
    if (object === undefined || authority.owns(object)) return true;
    const columns = object.kind === "table" || object.kind === "view" ? object.columns : [];
    const named = columns.filter(({ number }) => (row["attnum"] ?? number) === number);
    // Each letter is a privilege.
    return (letters.split("") as Privilege[]).some((letter) =>
      [undefined, ...named].some((column) => authority.hasOnColumn(object, column, letter)),
    );
  };

/** privilege-rows/statistics */
const isReadableColumn: Filter = (row, { catalog, execution }) => {
  const { authority } = execution.owner.roles;
  const table = catalog.tableOf(Number(row["relid"]));
  const column = table?.columns.find(({ number }) => number === row["attnum"]);
  return table !== undefined && authority.hasOnColumn(table, column, "r") && !authority.isSubjectToPolicies(table);
};

const standard = <T>(names: string, value: T): Readonly<Record<string, T>> =>
  Object.fromEntries(names.split(" ").map((name) => [`information_schema.${name}`, value]));

export const privilegePart: SystemPart = {
  builtinRows: {
    // pg_dump writes only the differences from these.
    pg_init_privs: () => [
      {
        objoid: publicSchema.oid,
        classoid: classOid("pg_namespace"),
        privtype: "i",
        initprivs: aclCell(publicSchema.acl),
      },
    ],
  },
  rows: {
    pg_policy: (catalog) => policiesOf(catalog).map(policyRow),
    pg_policies: (catalog) => policiesOf(catalog).map((one) => policyViewRow(catalog, one)),
    pg_description: (catalog) => policiesOf(catalog).flatMap(([policy]) => descriptionRows("pg_policy", policy)),
    pg_default_acl: (catalog) =>
      objectsOf(catalog).flatMap((it) => (it.kind === "schema" ? defaultRows(it.oid, it.defaultAcls) : [])),
  },
  liveRows: {
    pg_default_acl: async (call) =>
      defaultRows(
        0,
        (await databasesOf(call)).find(({ oid }) => oid === call.execution.owner.database.oid)?.defaultAcls,
      ),
    ...Object.fromEntries(
      Object.entries(listings).flatMap(([view, listing]) => [
        [`information_schema.${view}_privileges`, (call: SystemCall) => privilegeRows(call, view, listing, true)],
        [`information_schema.role_${view}_grants`, (call: SystemCall) => privilegeRows(call, view, listing, false)],
      ]),
    ),
  },
  filters: {
    pg_stats: isReadableColumn,
    ...standard("tables views sequences", withPrivilege(ALL_PRIVILEGES)),
    ...standard("columns key_column_usage", withPrivilege("arwx")),
    ...standard("table_constraints referential_constraints", withPrivilege("awdDxt")),
    ...standard("check_constraints constraint_table_usage constraint_column_usage", withPrivilege("")),
    ...standard("schemata", withPrivilege("UC", "nspid")),
  },
  functions: privilegeFunctions,
};
