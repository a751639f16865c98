/**
 * ALTER DEFAULT PRIVILEGES. The entries for one schema are part of that schema, and add to those for the whole
 * database, which are in the database's row and replace the built-in defaults.
 */
import type { AlterDefaultPrivilegesStmt } from "@pgsql/types";
import { oidOfRole } from "../../../access/role-oids.ts";
import { type Acl, type AclKind, type DefaultAcl, defaultAcl, PUBLIC, privilegesOf } from "../../catalog/acl.ts";
import { storableAcl } from "../../catalog/maintain-privilege.ts";
import { SqlError } from "../../sql-error.ts";
import { as, namesOf, nodesOf, optionNamed } from "../../syntax/node-tag.ts";
import { checkDistinctOptions } from "../../syntax/option-value.ts";
import type { DdlContext } from "../ddl-context.ts";
import { changedAcl, granted } from "./acl-changes.ts";
import { changeDatabase, currentDatabase } from "./databases.ts";
import { inheritedBy, requestOf, schemaNamed } from "./grant.ts";

type Entries = readonly DefaultAcl[] | undefined;

const rankOf = (role: string): number => (role === PUBLIC ? 0 : oidOfRole(role));
const sorted = (acl: Acl): Acl => acl.toSorted((a, b) => rankOf(a.grantee) - rankOf(b.grantee));
const isSameAcl = (a: Acl, b: Acl): boolean => JSON.stringify(sorted(a)) === JSON.stringify(sorted(b));

const entryOf = (entries: Entries, role: string, kind: AclKind): DefaultAcl | undefined =>
  entries?.find((entry) => entry.role === role && entry.kind === kind);

export async function alterDefaultPrivileges(ddl: DdlContext, statement: AlterDefaultPrivilegesStmt): Promise<string> {
  const { options = [], action = {} } = statement;
  checkDistinctOptions(options, ddl.text);
  const request = requestOf(ddl, action, true);
  const { kind, privileges = privilegesOf[kind].all } = request;
  const listOf = (name: string) => as(optionNamed(options, name)?.arg, "List")?.items;
  const schemas = listOf("schemas");
  if (schemas !== undefined && kind === "schema")
    throw new SqlError("0LP01", "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS");
  const specs = nodesOf(listOf("roles"), "RoleSpec");
  for (const role of specs.length === 0 ? [ddl.user] : specs.map((spec) => ddl.owner(spec))) {
    if (!ddl.authority.ownsAll) ddl.authority.requireMember(role);
    const change = (entries: Entries, base: Acl): Entries => {
      const before = entryOf(entries, role, kind);
      const context = {
        owner: role,
        grantor: role,
        inheritedBy: inheritedBy(ddl.authority),
        budget: ddl.execution.environment.budget,
      };
      const acl = sorted(storableAcl(ddl.change.store, changedAcl(before?.acl ?? base, privileges, request, context)));
      const others = (entries ?? []).filter((entry) => entry !== before);
      return isSameAcl(acl, base) ? others : [...others, { role, kind, acl }];
    };
    for (const name of namesOf(schemas)) {
      const schema = schemaNamed(ddl, name);
      ddl.change.put({ ...schema, defaultAcls: change(schema.defaultAcls, []) });
    }
    if (schemas !== undefined) continue;
    await changeDatabase(ddl, await currentDatabase(ddl), (database) => ({
      ...database,
      defaultAcls: change(database.defaultAcls, defaultAcl(kind, role)),
    }));
  }
  return "ALTER DEFAULT PRIVILEGES";
}

/** The list of a new object. Undefined: it is the built-in default. */
export function initialAcl(kind: AclKind, owner: string, ofDatabase: Entries, ofSchema: Entries): Acl | undefined {
  const [general, added] = [entryOf(ofDatabase, owner, kind), entryOf(ofSchema, owner, kind)];
  if (general === undefined && added === undefined) return undefined;
  const acl = sorted((added?.acl ?? []).reduce(granted, general?.acl ?? defaultAcl(kind, owner)));
  return isSameAcl(acl, defaultAcl(kind, owner)) ? undefined : acl;
}
