/**
 * Adds privileges to an access control list, and removes them.
 * Source  PostgreSQL's documentation of GRANT and REVOKE.
 *
 * acl/grant-chain. A privilege that a role other than the owner has granted lasts only while that role has its grant
 *     option.
 */
import type { Budget } from "../../budget/budget.ts";
import { type Acl, type AclItem, common, PUBLIC, union, without } from "../../catalog/acl.ts";
import { SqlError } from "../../sql-error.ts";

export interface AclChange {
  readonly isGrant: boolean;
  readonly grantees: readonly string[];
  /** WITH GRANT OPTION, or GRANT OPTION FOR. */
  readonly isOption: boolean;
  readonly isCascade: boolean;
}

export interface AclContext {
  readonly owner: string;
  readonly grantor: string;
  /** The role itself, and the roles whose privileges it inherits. */
  readonly inheritedBy: (role: string) => ReadonlySet<string>;
  readonly budget: Budget;
}

/** The work for one item of a list, and for one inherited role. */
const ITEM_WORK = 100;
const ROLE_WORK = 2_000;

export function changedAcl(before: Acl, privileges: string, change: AclChange, context: AclContext): Acl {
  const { grantor } = context;
  let acl = before;
  for (const grantee of change.grantees) {
    const item = { grantee, grantor, privileges, grantable: change.isOption ? privileges : "" };
    if (!change.isGrant) {
      const removed = { ...item, privileges: change.isOption ? "" : privileges, grantable: privileges };
      acl = revoked(acl, removed, change.isCascade, context);
      continue;
    }
    if (change.isOption && grantee === PUBLIC)
      throw new SqlError("0LP01", "grant options can only be granted to roles");
    if (change.isOption) checkNoCycle(acl, item, context);
    context.budget.spend(acl.length * ITEM_WORK);
    acl = granted(acl, item);
  }
  return acl;
}

const isSamePair = (a: AclItem, b: AclItem): boolean => a.grantee === b.grantee && a.grantor === b.grantor;

export function granted(acl: Acl, added: AclItem): Acl {
  if (added.privileges === "") return acl;
  if (!acl.some((item) => isSamePair(item, added))) return [...acl, added];
  return acl.map((item) => {
    if (!isSamePair(item, added)) return item;
    const privileges = union(item.privileges, added.privileges);
    return { ...item, privileges, grantable: union(item.grantable, added.grantable) };
  });
}

/** The grant options that a role has, directly or not. */
function optionsOf(acl: Acl, role: string, wanted: string, { owner, inheritedBy, budget }: AclContext): string {
  if (wanted === "") return wanted;
  const roles = inheritedBy(role);
  budget.spend(roles.size * ROLE_WORK);
  if (roles.has(owner)) return wanted;
  const held = acl.reduce((all, item) => (roles.has(item.grantee) ? union(all, item.grantable) : all), "");
  return common(held, wanted);
}

/** acl/grant-chain */
export function revoked(before: Acl, removed: AclItem, isCascade: boolean, context: AclContext): Acl {
  context.budget.spend(before.length * ITEM_WORK);
  const old = before.find((item) => isSamePair(item, removed));
  if (old === undefined) return before;
  const privileges = without(old.privileges, removed.privileges);
  const kept = privileges === "" ? [] : [{ ...old, privileges, grantable: without(old.grantable, removed.grantable) }];
  let acl: Acl = before.flatMap((item) => (item === old ? kept : [item]));
  const options = common(old.grantable, removed.grantable);
  const lost = without(options, optionsOf(acl, removed.grantee, options, context));
  for (;;) {
    const dependent = acl.find((item) => item.grantor === removed.grantee && common(item.privileges, lost) !== "");
    if (dependent === undefined) return acl;
    if (!isCascade)
      throw new SqlError("2BP01", "dependent privileges exist", { hint: "Use CASCADE to revoke them too." });
    acl = revoked(acl, { ...dependent, privileges: lost, grantable: lost }, true, context);
  }
}

/** The grantor must have the option independently of the grantee. */
function checkNoCycle(acl: Acl, { grantee, grantor, grantable }: AclItem, context: AclContext): void {
  let rest = acl;
  for (const item of acl)
    if (item.grantee === grantee) rest = revoked(rest, { ...item, privileges: "" }, true, context);
  if (optionsOf(rest, grantor, grantable, context) === grantable) return;
  throw new SqlError("0LP01", "grant options cannot be granted back to your own grantor");
}
