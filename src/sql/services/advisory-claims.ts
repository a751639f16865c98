/**
 * Who has an advisory lock: one replicated row for each key, with a claim for each holder (ADR 42).
 * Owns    these rows, and the keys of advisory locks.
 * Leaves  waiting, and who is gone, to `advisory-locks.ts`.
 * Source  a lock whose holder is checked by the store that it writes to: Burrows 2006, section 2.4 (sequencers).
 *
 * C1. A row never has an exclusive claim beside a claim of another session.
 * C2. A transaction commits only if all claims of its session are still there. It locks their rows, and whoever removes the claim of another session
 *     conflicts with that lock.
 *
 * Why C2: A has lock 7, and its node is paused. B removes A's claim and begins to migrate. A wakes up in the middle of its own migration, and commits.
 */
import { utf8 } from "../../base/bytes.ts";
import { decodeCatalogValue, encodeCatalogValue, objectKey } from "../catalog/catalog-store.ts";
import type { Oid } from "../catalog/relation.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";

export interface Claim {
  /** Of one session, and never of another. */
  readonly holder: string;
  /** Counted by the holder, so that a late removal does not meet its next claim. */
  readonly number: number;
  readonly isShared: boolean;
}

export interface PlacedClaim {
  readonly row: Uint8Array;
  readonly claim: Claim;
}

/** Where the catalog would have the database with this number: one below the queues of notifications. */
const ADVISORY = 0xff_ff_ff_fd;

export function advisoryKey(database: Oid, name: string): Uint8Array {
  return Uint8Array.of(...objectKey(ADVISORY, database), ...utf8(name));
}

export const idOf = ({ holder, number }: Claim): string => `${holder} ${number}`;

const claimsIn = (row: Uint8Array | undefined): readonly Claim[] =>
  row === undefined ? [] : decodeCatalogValue<readonly Claim[]>(row);

/** C1. Commits the claim in place of those that are `gone`, or returns the claims that are in its way. It may be there already. */
export async function addClaim(
  transaction: SqlTransaction,
  { row, claim }: PlacedClaim,
  gone: ReadonlySet<string>,
): Promise<readonly Claim[]> {
  const strength = gone.size > 0 ? "update" : "no-key-update"; // C2
  const statement = transaction.statement();
  const [stored] = await statement.getLocked([row], strength);
  const others = claimsIn(stored).filter((other) => idOf(other) !== idOf(claim) && !gone.has(idOf(other)));
  const blockers = others.filter(({ holder, isShared }) => holder !== claim.holder && !(isShared && claim.isShared));
  if (blockers.length > 0) return blockers;
  statement.update(row, encodeCatalogValue([...others, claim]), strength);
  await statement.finish();
  await transaction.commit();
  return [];
}

/** Writes the row also if the claim is not there: then a commit of it whose outcome is unknown cannot come later. */
export async function removeClaim(transaction: SqlTransaction, { row, claim }: PlacedClaim): Promise<void> {
  const statement = transaction.statement();
  const [stored] = await statement.getLocked([row], "no-key-update");
  const others = claimsIn(stored).filter((other) => idOf(other) !== idOf(claim));
  if (others.length === 0) statement.remove(row);
  else statement.update(row, encodeCatalogValue(others), "no-key-update");
  await statement.finish();
  await transaction.commit();
}

/** Those that are not there any more. `locks` (C2): the others stay, or the transaction does not commit. */
export async function missingClaims<T extends PlacedClaim>(
  transaction: SqlTransaction,
  placed: readonly T[],
  locks: boolean,
): Promise<readonly T[]> {
  const statement = transaction.statement(true);
  const rows = placed.map(({ row }) => row);
  const stored = await (locks ? statement.getLocked(rows, "key-share") : statement.get(rows));
  return placed.filter(({ claim }, i) => !claimsIn(stored[i]).some((other) => idOf(other) === idOf(claim)));
}
