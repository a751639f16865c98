/**
 * How access control lists store MAINTAIN.
 *
 * maintain/implied-by-all. In a stored list, the seven other privileges of a table imply MAINTAIN, and the letter `m`
 *     reverses what the others imply. So GRANT ALL has the same bytes and meaning in every cluster version, and only a
 *     list with a stored `m` needs the feature `builtins`.
 */
import { type Acl, union, without } from "./acl.ts";

const OTHERS = "arwdDxt";
/** Quotes within strings are escaped, so only fields match. */
const WITH_OTHERS = /("(?:privileges|grantable)":"arwdDxt)(m?)"/g;

/** Converts JSON to its stored form, and back. */
export const withMaintainReversed = (json: string): string =>
  json.includes(OTHERS)
    ? json.replace(WITH_OTHERS, (_, start: string, m: string) => `${start}${m === "" ? "m" : ""}"`)
    : json;

export const storesMaintain = (letters: string): boolean => letters.includes("m") !== letters.startsWith(OTHERS);

const implied = (letters: string): string => (letters.startsWith(OTHERS) ? union : without)(letters, "m");

/** Without the feature, a role has MAINTAIN only together with all other privileges. */
export function storableAcl(store: { readonly hasNewerBuiltins: boolean }, acl: Acl): Acl {
  if (store.hasNewerBuiltins) return acl;
  return acl
    .map((item) => ({ ...item, privileges: implied(item.privileges), grantable: implied(item.grantable) }))
    .filter(({ privileges }) => privileges !== "");
}
