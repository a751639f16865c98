/** GRANT, REVOKE and ALTER DEFAULT PRIVILEGES between two lists. Their grantor is the role that executes them. */
import {
  type Acl,
  type AclKind,
  type DefaultAcl,
  defaultAcl,
  type Privilege,
  privilegeNames,
  union,
  without,
} from "../catalog/acl.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { roleName } from "./item-printer.ts";
import type { Grants, SchemaItem } from "./schema-item.ts";

export function grantChanges(
  before: Acl,
  { acl, target, column }: Pick<Grants, "acl" | "target" | "column">,
): string[] {
  const heldBy = (list: Acl, role: string, field: "privileges" | "grantable"): string =>
    list.reduce((all, item) => (item.grantee === role ? union(all, item[field]) : all), "");
  const statement = (start: string, letters: string, end: string): readonly string[] => {
    // An access control list has no other letters.
    const names = Array.from(
      letters,
      (it) => privilegeNames[it as Privilege] + (column === undefined ? "" : ` (${column})`),
    );
    return letters === "" ? [] : [`${start} ${names.join(", ")} ON ${target} ${end}`];
  };
  return [...new Set([...before, ...acl].map(({ grantee }) => grantee))].flatMap((role) => {
    const [had, has] = [heldBy(before, role, "privileges"), heldBy(acl, role, "privileges")];
    const [could, can] = [heldBy(before, role, "grantable"), heldBy(acl, role, "grantable")];
    const [name, revoked] = [roleName(role), without(had, has)];
    return [
      ...statement("REVOKE", revoked, `FROM ${name}${could === "" ? "" : " CASCADE"}`),
      ...statement("REVOKE GRANT OPTION FOR", without(without(could, can), revoked), `FROM ${name} CASCADE`),
      ...statement("GRANT", without(without(has, had), can), `TO ${name}`),
      ...statement("GRANT", without(can, could), `TO ${name} WITH GRANT OPTION`),
    ];
  });
}

/** `item`: a schema or the database. */
export function defaultChanges(before: readonly DefaultAcl[] = [], item: SchemaItem): readonly string[] {
  const { defaultAcls: after = [] } = item;
  const place = item.kind === "schema" ? ` IN SCHEMA ${quoteIdentifier(item.name)}` : "";
  const aclIn = (entries: readonly DefaultAcl[], role: string, kind: AclKind): Acl =>
    entries.find((it) => it.role === role && it.kind === kind)?.acl ?? (place === "" ? defaultAcl(kind, role) : []);
  const entries = new Map([...before, ...after].map((it) => [`${it.kind} ${it.role}`, it]));
  return [...entries.values()].flatMap(({ role, kind }) =>
    grantChanges(aclIn(before, role, kind), { acl: aclIn(after, role, kind), target: `${kind.toUpperCase()}S` }).map(
      (change) => `ALTER DEFAULT PRIVILEGES FOR ROLE ${roleName(role)}${place} ${change}`,
    ),
  );
}
