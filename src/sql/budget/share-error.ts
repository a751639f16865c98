/** The SQL error for a user who has reached its share of a resource (`base/ledger.ts`). */
import type { Account, Resource } from "../../base/ledger.ts";
import { SqlError } from "../sql-error.ts";

/** `sqlState` and `message` are PostgreSQL's. The detail names the limit and the next step. */
export function shareError(sqlState: string, message: string, resource: Resource, account: Account): SqlError {
  const why = resource.explain(account);
  return new SqlError(sqlState, message, { detail: `${why.charAt(0).toUpperCase()}${why.slice(1)}.` });
}
