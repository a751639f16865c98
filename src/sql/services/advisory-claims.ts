/**
 * Advisory lock ownership: one replicated row per key, with a claim for each holder
 * (design/sql.md#sequences-and-advisory-locks).
 * Owns    these rows, and the keys of advisory locks.
 * Leaves  waiting and failure detection to `advisory-locks.ts`.
 * Source  a lock whose holder is checked by the store that it writes to: Burrows 2006, section 2.4 (sequencers).
 *
 * advisory/exclusive-claim. A row never has an exclusive claim together with a claim of another session.
 * advisory/commit-fenced. A transaction commits only if all claims of its session still exist. It locks their rows, and
 *     a transaction that removes another session's claim conflicts with that lock.
 *
 * Without advisory/commit-fenced: A holds lock 7, and its node is paused. B removes A's claim and starts a migration. A
 * resumes in the middle of its own migration, and commits.
 */
import { equalBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { decodeCatalogValue, encodeCatalogValue, objectKey } from "../catalog/catalog-store.ts";
import type { Oid } from "../catalog/relation.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";

export interface Claim {
  /** Uniquely identifies a session. */
  readonly holder: string;
  /** A per-holder counter, so that a delayed removal does not remove the holder's next claim. */
  readonly number: number;
  readonly isShared: boolean;
}

export interface StoredClaim {
  readonly row: Uint8Array;
  readonly claim: Claim;
}

/** A reserved database OID in the catalog's key space, one below that of the notification queues. */
const ADVISORY = 0xff_ff_ff_fd;

export function advisoryKey(database: Oid, name: string): Uint8Array {
  return Uint8Array.of(...objectKey(ADVISORY, database), ...utf8(name));
}

/** The `name` of an `advisoryKey`. Undefined for any other key. */
export function advisoryNameOf(key: Uint8Array): string | undefined {
  const prefix = objectKey(ADVISORY, 0);
  const fixed = prefix.length - 4; // without the database
  return equalBytes(key.subarray(0, fixed), prefix.subarray(0, fixed))
    ? fromUtf8(key.subarray(prefix.length))
    : undefined;
}

export const idOf = ({ holder, number }: Claim): string => `${holder} ${number}`;

export const claimsIn = (row: Uint8Array | undefined): readonly Claim[] =>
  row === undefined ? [] : decodeCatalogValue<readonly Claim[]>(row);

/** advisory/exclusive-claim: commits the claim in place of `expired`, or returns the conflicting ones. Idempotent. */
export async function addClaim(
  transaction: SqlTransaction,
  { row, claim }: StoredClaim,
  expired: ReadonlySet<string>,
): Promise<readonly Claim[]> {
  const strength = expired.size > 0 ? "update" : "no-key-update"; // advisory/commit-fenced
  const statement = transaction.statement();
  const [stored] = await statement.getLocked([row], strength);
  const others = claimsIn(stored).filter((other) => idOf(other) !== idOf(claim) && !expired.has(idOf(other)));
  const blockers = others.filter(({ holder, isShared }) => holder !== claim.holder && !(isShared && claim.isShared));
  if (blockers.length > 0) return blockers;
  statement.update(row, encodeCatalogValue([...others, claim]), strength);
  await statement.finish();
  await transaction.commit();
  return [];
}

/** Writes the row even if the claim is absent, so that its insert with an unknown outcome cannot commit later. */
export async function removeClaim(
  transaction: SqlTransaction,
  { row, claim }: StoredClaim,
  strength: "update" | "no-key-update",
): Promise<void> {
  const statement = transaction.statement();
  const [stored] = await statement.getLocked([row], strength);
  const others = claimsIn(stored).filter((other) => idOf(other) !== idOf(claim));
  if (others.length === 0) statement.remove(row);
  else statement.update(row, encodeCatalogValue(others), strength);
  await statement.finish();
  await transaction.commit();
}

/** The claims that no longer exist. With `locks`, the others remain or the commit fails (advisory/commit-fenced). */
export async function missingClaims<T extends StoredClaim>(
  transaction: SqlTransaction,
  claims: readonly T[],
  locks: boolean,
): Promise<readonly T[]> {
  const statement = transaction.statement(true);
  const rows = claims.map(({ row }) => row);
  const stored = await (locks ? statement.getLocked(rows, "key-share") : statement.get(rows));
  return claims.filter(({ claim }, i) => !claimsIn(stored[i]).some((other) => idOf(other) === idOf(claim)));
}
