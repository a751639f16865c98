/**
 * Which branch a tablet or an entry of the directory belongs to. A tablet's id names its branch, so a node knows the
 * branch of a replica even if its directory lags, and can never resolve a transaction in the wrong keyspace.
 *
 *     tablet 1002                 the third tablet of main
 *     tablet 1000007001002        the third tablet of branch 7
 */
import { type GroupId, groupId } from "../base/ids.ts";
import { type BranchId, MAIN_BRANCH } from "./tablet-descriptor.ts";

const MAIN_IDS = 1e12;
const IDS_PER_BRANCH = 1e6;
/** Smaller ids are reserved for groups that Althing itself opens. */
const FIRST_NUMBER = 1_000;

export const branchOf = (tablet: number): BranchId =>
  tablet < MAIN_IDS ? MAIN_BRANCH : Math.floor((tablet - MAIN_IDS) / IDS_PER_BRANCH);

export const firstTabletOf = (branch: BranchId): GroupId =>
  groupId(FIRST_NUMBER + (branch === MAIN_BRANCH ? 0 : MAIN_IDS + branch * IDS_PER_BRANCH));

/** The entries with this prefix are removed after their branch. */
export const BRANCH_ENTRIES = "of-branch/";

/** The name of a branch's own entry, for the name of main's. */
export const entryOf = (branch: BranchId, name: string): string =>
  branch === MAIN_BRANCH ? name : `${BRANCH_ENTRIES}${branch}/${name}`;

/** The branch in a name that begins with `prefix` and its id. */
export const branchIn = (name: string, prefix: string): BranchId => Number.parseInt(name.slice(prefix.length), 10);
