/**
 * Whether a caller may do something: by the rights of the user, the policy of the bucket, and canned ACLs.
 *
 * R1. Without a right, a policy or an ACL that allows it, everything is refused.
 * R2. A `Deny` of the policy is stronger than a right. Only administrators may do everything, or a wrong policy could lock out everybody.
 * R3. A `Deny` for a file is also one for the file in snapshots, which has another path there.
 */
import { hasRight, type Action } from "../../access/users.ts";
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import { pathsOutsideSnapshots } from "../../fs/objects/snapshots.ts";
import { aclGrants } from "./acl.ts";
import { type BucketPolicy, type PolicyFacts, parsePolicy } from "./policy.ts";
import type { Caller, S3Request } from "./s3-request.ts";

export interface Wish {
  readonly caller: Caller;
  /** As a policy calls it. */
  readonly action: string;
  /** As the rights of a user call it. */
  readonly right: Action;
  readonly bucket: string;
  readonly key: string;
  /** The wish is about all keys that begin with `key`. */
  readonly isPrefix?: boolean;
  /** What a listing is limited to: the user needs the right for these names only. */
  readonly prefix?: string;
  /** Only asked if there is a policy. */
  readonly facts: () => PolicyFacts;
  /** Undefined: the bucket does not exist yet. */
  readonly settings: BucketSettings | undefined;
  /** The canned ACL of the object, which is only read if nothing else allows the wish. */
  readonly objectAcl?: () => Promise<string | undefined>;
}

/** A promise only if the ACL of the object has to be read. */
export function isAllowed(wish: Wish): boolean | Promise<boolean> {
  const { caller, action, right, bucket, key, settings, isPrefix = false } = wish;
  if (caller.type === "everybody") return true;
  const user = caller.type === "user" ? caller.user : undefined;
  if (user?.isAdmin === true) return true;
  const policy = settings?.documents["policy"];
  const judge = (path: string): "allow" | "deny" | undefined => {
    if (policy === undefined) return undefined;
    const resource = path === "" && !isPrefix ? bucket : `${bucket}/${path}`;
    return policyOf(policy, bucket).judge({ user: user?.name, action, resource, isPrefix, facts: wish.facts() });
  };
  const judgement = judge(key);
  if (judgement === "deny") return false; // R2
  if (pathsOutsideSnapshots(key).some((path) => judge(path) === "deny")) return false; // R3
  if (judgement === "allow" || (user !== undefined && hasRight(user, right, bucket, wish.prefix ?? key))) return true;
  if (right === "manage") return false;
  const isAnonymous = user === undefined;
  const bucketAcl = settings?.documents["acl"];
  if (right === "list") return aclGrants(bucketAcl, "READ", isAnonymous);
  if (right === "write" || right === "delete") return aclGrants(bucketAcl, "WRITE", isAnonymous);
  return Promise.resolve(wish.objectAcl?.()).then((acl) => aclGrants(acl, "READ", isAnonymous));
}

const POLICIES_MAX = 200;
/** By their texts, because parsing takes longer than a request should. */
const policies = new Map<string, BucketPolicy>();

function policyOf(text: string, bucket: string): BucketPolicy {
  const name = `${bucket}/${text}`;
  let policy = policies.get(name);
  if (policy === undefined) {
    policy = parsePolicy(text, bucket);
    policies.set(name, policy);
    const [oldest] = policies.keys();
    if (policies.size > POLICIES_MAX && oldest !== undefined) policies.delete(oldest);
  }
  return policy;
}

/** What conditions of a policy may compare. */
export function factsOf({ headers, query, caller, address, nowMs }: S3Request): PolicyFacts {
  const facts = new Map<string, string>([
    ["aws:sourceip", address],
    ["aws:securetransport", "false"],
    ["aws:currenttime", new Date(nowMs).toISOString()],
  ]);
  const add = (name: string, value: string | undefined): void => {
    if (value !== undefined) facts.set(name, value);
  };
  add("aws:referer", headers["referer"]);
  add("aws:useragent", headers["user-agent"]);
  add("aws:username", caller.type === "user" ? caller.user.name : undefined);
  for (const name of ["prefix", "delimiter", "max-keys"]) add(`s3:${name}`, query.get(name));
  add("s3:versionid", query.get("versionId"));
  for (const name of ["acl", "copy-source", "metadata-directive", "storage-class", "content-sha256"]) {
    add(`s3:x-amz-${name}`, headers[`x-amz-${name}`]);
  }
  return facts;
}
