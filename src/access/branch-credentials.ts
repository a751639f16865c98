/**
 * The credentials that belong to a branch, and allow everything in it. Nothing is stored: they are derived from its key
 * (branch-access/own-keys), so they survive a reset, and change when the key that signs tokens is rotated.
 */
import type { Authorizer } from "./authorizer.ts";
import { type BranchSecrets, inBranch } from "./branch-name.ts";
import { branchOwner, type Principal } from "./principal.ts";
import { BOOTSTRAP_ROLE } from "./role-oids.ts";

/** Before the `~`. The id of a user's key has at least three characters. */
export const OWN_KEY_ID = "AL";
const SECRET_BYTES = 20;

type OwnCredentials = BranchSecrets & { readonly principal: Principal };

/** Saves three HMACs per signed request. */
const derived = new WeakMap<Authorizer, OwnCredentials>();

/** Undefined: the authorizer is that of `main`, or this node does not have the cluster secret yet. */
export function ownCredentials(access: Authorizer): OwnCredentials | undefined {
  const { branch, signer } = access;
  const known = derived.get(access);
  if (branch === undefined || known?.principal.tokenKey === signer.version) return known;
  const [password, secret] = ["password", "access key"].map((use) =>
    signer.digest(use)?.subarray(0, SECRET_BYTES).toHex(),
  );
  if (password === undefined || secret === undefined) return undefined;
  const principal = { ...branchOwner(branch), tokenKey: signer.version }; // token/current-key
  const accessKey = { id: inBranch(OWN_KEY_ID, branch), secret };
  const own = { user: inBranch(BOOTSTRAP_ROLE, branch), password, token: signer.sign(principal), accessKey, principal };
  derived.set(access, own);
  return own;
}
