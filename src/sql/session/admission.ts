/** The checks of a role when its session begins. The protocol has authenticated it, and checked `connect`. */

import { BOOTSTRAP_ROLE } from "../../access/role-oids.ts";
import { ownedDatabase } from "../catalog/acl.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { SqlError } from "../sql-error.ts";

/** Fails with 28000, 42501 or 53300. `others`: the open sessions of this node. */
export function checkAdmission(session: SessionContext, others: Iterable<SessionContext>, requiresRole: boolean): void {
  const { roles, database, isAccessCheck } = session;
  const { login, catalog } = roles;
  const authority = roles.authorityOf(login);
  const { canLogin, connectionLimit, origin } = authority.role;
  if (login === catalog.implicitUser) {
    if (requiresRole && login !== BOOTSTRAP_ROLE) throw new SqlError("28000", `role "${login}" does not exist`);
    return;
  }
  if (!canLogin) throw new SqlError("28000", `role "${login}" is not permitted to log in`);
  if (authority.isSuperuser) return;
  const isCounted = (other: SessionContext): boolean => other.roles.login === login && !other.isAccessCheck;
  if (connectionLimit >= 0 && !isAccessCheck && [...others].filter(isCounted).length >= connectionLimit)
    throw new SqlError("53300", `too many connections for role "${login}"`);
  if (origin === "cluster" || authority.has(ownedDatabase(database), "c")) return;
  throw new SqlError("42501", `permission denied for database "${database.name}"`, {
    detail: "User does not have CONNECT privilege.",
  });
}
