/**
 * Which locks conflict, and what a transaction holds after it has locked a key twice.
 * Source  PostgreSQL's documentation, section 13.3: table 13.2 (table locks) and table 13.3 (row locks); Gray, Lorie,
 *         Putzolu & Traiger 1976 (conversions in a partial order of modes).
 *
 * The row strengths are totally ordered. With the table strengths the order is partial: `table-share` and `key-share`
 * are each compatible with themselves, conflict with each other, and combine to `share-row-exclusive`
 * (design/sql.md#table-locks).
 */
import { assert } from "../base/assert.ts";
import { type LockStrength, lockStrengths, rowLockStrengths } from "./tablet-protocol.ts";

/** The position in `lockStrengths`. It is a byte in logs and messages, and does not order table strengths. */
export type StrengthRank = number;

/** `x`: the strengths of the row and of the column conflict. The columns are in the order of the rows. */
const conflicts: Readonly<Record<LockStrength, string>> = {
  "key-share": "...x..xxx",
  share: "..xx..xxx",
  "no-key-update": ".xxx..xxx",
  update: "xxxxxxxxx",
  "access-share": "...x.....",
  "row-share": "...x....x",
  "table-share": "xxxx...xx",
  "share-row-exclusive": "xxxx..xxx",
  exclusive: "xxxx.xxxx",
};

const ranks = Object.fromEntries(lockStrengths.map((name, rank) => [name, rank])) as Record<LockStrength, StrengthRank>;

/** By rank: one bit for each conflicting rank. */
const masks = lockStrengths.map((name) =>
  conflicts[name].split("").reduce((mask, cell, rank) => (cell === "x" ? mask | (1 << rank) : mask), 0),
);

/** Rank -1 is no lock, and conflicts with nothing. */
const maskOf = (rank: StrengthRank): number => (rank < 0 ? 0 : (masks[rank] as number));

export const rankOf = (strength: LockStrength): StrengthRank => ranks[strength];

export const strengthOfRank = (rank: number): LockStrength | undefined => lockStrengths[rank];

export const isTableStrength = (strength: LockStrength): boolean => ranks[strength] >= rowLockStrengths.length;

export const ranksConflict = (a: StrengthRank, b: StrengthRank): boolean => (maskOf(a) & (1 << b)) !== 0;

/** True if `held` conflicts with everything that `requested` conflicts with. */
export const rankCovers = (held: StrengthRank, requested: StrengthRank): boolean =>
  (maskOf(requested) & ~maskOf(held)) === 0;

/** The rank that conflicts with exactly what `a` or `b` conflicts with. */
export function combineRanks(a: StrengthRank, b: StrengthRank): StrengthRank {
  if (b < 0 || a === b) return a;
  if (a < 0) return b;
  const rank = masks.indexOf(maskOf(a) | maskOf(b));
  assert(rank >= 0, "any two lock strengths combine to a third");
  return rank;
}

export const strengthsConflict = (a: LockStrength, b: LockStrength): boolean => ranksConflict(ranks[a], ranks[b]);

export const strengthCovers = (held: LockStrength, requested: LockStrength): boolean =>
  held === requested || rankCovers(ranks[held], ranks[requested]);

export const combineStrengths = (a: LockStrength, b: LockStrength): LockStrength =>
  lockStrengths[combineRanks(ranks[a], ranks[b])] as LockStrength;
