/**
 * Decides whether a caller may perform an action, from the user's permissions, the bucket policy and ACLs. S3
 * and the file API both call it.
 *
 * s3-access/default-deny. A request is denied unless a user permission, a policy or an ACL allows it.
 * s3-access/deny-overrides. A `Deny` in the policy overrides a user permission. Administrators are exempt, so that they
 *     can fix a wrong policy.
 * s3-access/narrowed-tokens. Neither a policy nor an ACL allows what a narrowed token excludes.
 * s3-access/session-policy. Temporary credentials with a session policy may do only what it allows too, even an
 *     administrator's.
 * s3-access/deny-in-snapshots. A `Deny` for a file, a listed prefix or the source of a copy also applies in snapshots,
 *     which have other paths. So does what an `Allow` excludes with `NotResource` or a negated condition.
 * s3-access/used-values-only. A condition sees only values that the action uses. Adding `?prefix=` to a download
 *     satisfies no condition.
 * s3-access/null-version. In a bucket that never had versions, `?versionId=null` is the object itself, and does not
 *     evade a `Deny` for it.
 * s3-access/private-staging. Reading a job's staged file needs the user's own permission to write it, as its submitter
 *     has. It may be a program, or rows of a table that the bucket's readers must not see.
 * s3-access/private-branches. Nothing in a branch is public. It may have policies that its parent has revoked since.
 * s3-access/bounded-work. Anyone can make a node evaluate a policy. A request whose evaluation would take more than a
 *     few milliseconds is denied, and a request for many keys yields to the event loop between them.
 */

import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { Authorizer } from "../../access/authorizer.ts";
import { type S3Action, s3Actions } from "../../access/policy/actions.ts";
import { type BucketPolicy, type PolicyRequest, parsePolicy } from "../../access/policy/policy.ts";
import type { ConditionContext, ConditionKey } from "../../access/policy/policy-conditions.ts";
import { withinMatchLimit } from "../../access/policy/wildcards.ts";
import type { Principal } from "../../access/principal.ts";
import { BoundedMap } from "../../base/bounded-map.ts";
import { DAY_MS } from "../../fs/objects/lifecycle-rules.ts";
import {
  type BucketSettings,
  isMissing,
  type ObjectCheck,
  type ObjectInfo,
  type ObjectStore,
  ObjectStoreError,
} from "../../fs/objects/object-store.ts";
import type { VersionLock } from "../../fs/objects/retention.ts";
import { pathsOutsideSnapshots } from "../../fs/objects/snapshots.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import type { HttpClient } from "../../wire/trusted-proxies.ts";
import { aclGrants } from "./stored-acl.ts";

/** The caller of a request, and how it was sent. */
export interface RequestContext extends HttpClient {
  readonly caller: S3Caller;
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly nowMs: number;
  readonly declared?: DeclaredValues;
}

export interface Access {
  /** With a `versionId` its action for versions is checked instead. */
  readonly action: S3Action;
  readonly bucket: string;
  /** The key of an object. Empty for actions on the bucket. */
  readonly key: string;
  readonly versionId?: string | null | undefined;
  /** The access is to all keys that begin with `key`. */
  readonly isPrefix?: boolean | undefined;
  /** Sets an attribute of an object that the request creates. A bucket ACL that allows the upload allows this. */
  readonly isOfUpload?: boolean;
  /** `bucket/key` of the file that is copied or renamed to `key`, for a request that has no header for it. */
  readonly copySource?: string | undefined;
  /** The parameters of a listing. The user needs the permission only for its prefix. */
  readonly listing?: Listing | undefined;
}

export interface Listing {
  readonly prefix: string | undefined;
  readonly delimiter?: string | undefined;
  readonly maxKeys?: string | undefined;
}

/** The bucket's document with the labels that the names in its policy had when it was stored, where they differ. */
export const POLICY_LABELS = "policy-users";

/** A key in a job's staging directory. */
const STAGED = /(?:^|\/)\.althing-job-[a-z0-9]+\//;

/** pinned-bucket/object-checked, by key. */
export type ObjectChecks = Map<string, readonly ObjectCheck[]>;

/**
 * `settings` is undefined if the bucket does not exist yet. Returns a promise only if the object must be read. The
 * check that repeats such a decision is added to `checks`.
 */
export function isAllowed(
  store: Pick<ObjectStore, "get">,
  context: RequestContext,
  access: Access,
  settings: BucketSettings | undefined,
  checks: ObjectChecks,
): boolean | Promise<boolean> {
  const decision = decisionOf(context, access, settings);
  if (typeof decision === "boolean") return decision;
  // The objects below a prefix may have any tags, so a `Deny` may apply to one of them.
  if (access.isPrefix === true) return false;
  const { key, versionId } = access;
  return infoOf(store, access).then((seen) => {
    if (!decision(seen)) return false;
    const { acl, tags } = seen ?? {};
    const verify: ObjectCheck["verify"] = (info) => {
      if ((info?.acl === acl && isDeepStrictEqual(info?.tags, tags)) || decision(info)) return;
      const why = "it has changed, and its ACL or tags no longer allow the request; nothing was changed";
      throw new ObjectStoreError("access-denied", `Cannot use ${key}: ${why}`);
    };
    checks.set(key, [...(checks.get(key) ?? []), { versionId, verify }]);
    return true;
  });
}

/** A function: the decision depends on the object, which is undefined if it does not exist. */
type Decision = boolean | ((info: ObjectInfo | undefined) => boolean);

export const decisionOn = (decision: Decision, info: ObjectInfo | undefined): boolean =>
  typeof decision === "boolean" ? decision : decision(info);

export function decisionOf(context: RequestContext, access: Access, settings: BucketSettings | undefined): Decision {
  const { caller } = context;
  const { principal, access: authorizer } = caller;
  if (!isWithinSession(context, access, settings)) return false;
  if (authorizer.isAdministrator(principal)) return true;
  if (caller.type === "anonymous" && authorizer.branch !== undefined) return false; // s3-access/private-branches
  const { bucket, key, versionId, listing } = access;
  const action = versionId === undefined ? access.action : (s3Actions[access.action].version ?? access.action);
  const { permission } = s3Actions[action];
  const resource = { type: "bucket", name: bucket, prefix: listing?.prefix ?? key } as const;
  // s3-access/private-staging
  if (permission === "read" && STAGED.test(key) && !authorizer.allow(principal, "write", resource)) return false;
  if (caller.type === "guest") return authorizer.allow(principal, permission, resource);
  if (caller.type === "user" && !authorizer.isAuthenticated(principal)) return false;
  if (!authorizer.isWithinRestrictions(principal, permission, resource)) return false; // s3-access/narrowed-tokens
  const text = settings?.documents["policy"];
  const policy = text === undefined ? undefined : policyOf(text, bucket);
  const user = caller.type === "user" ? principal.user : undefined;
  const label = user === undefined ? undefined : authorizer.labelOf(user);
  const isSuccessor = label !== user && settings?.documents[POLICY_LABELS]?.split(" ").includes(label ?? "") !== true;
  const decide = (tags: Tags): Decision => {
    if (policy !== undefined) {
      const ignoresPublic = policy.isPublic && isBlocked(settings, "RestrictPublicBuckets");
      const verdictOn = (one: Access): Verdict => evaluate(policy, context, one, { tags, ignoresPublic, isSuccessor });
      const isNullVersion = action !== access.action && settings?.versioning === "never";
      // s3-access/null-version
      if (isNullVersion && verdictOn({ ...access, versionId: undefined }) === "deny") return false;
      const verdict = verdictOn({ ...access, action });
      if (verdict === "deny") return false; // s3-access/deny-overrides
      // s3-public/ignored-when-used
      if (verdict === "allow" && !(ignoresPublic && user === undefined)) return true;
    }
    if (authorizer.allow(principal, permission, resource)) return true;
    const { acl } = s3Actions[access.isOfUpload === true ? "s3:PutObject" : action];
    if (acl === undefined || areAclsDisabled(settings)) return false; // s3-ownership/acls-disabled
    const [of, needed] = acl;
    // s3-public/ignored-when-used
    const grantee = { user: label, ignoresPublic: isBlocked(settings, "IgnorePublicAcls") };
    if (of === "bucket") return aclGrants(settings?.documents["acl"], needed, grantee);
    if (pathsOutsideSnapshots(key).length > 0) return false; // an ACL in a snapshot could not be revoked
    return (info) => aclGrants(info?.acl, needed, grantee);
  };
  if (policy?.keys.has("s3:existingobjecttag/KEY") !== true || s3Actions[action].on !== "object")
    return decide(undefined);
  return (info) => decisionOn(decide(info?.tags), info);
}

/** Records the denial, and returns its error. */
export function denied(caller: S3Caller, action: S3Action): S3Error {
  const { principal, access } = caller;
  access.record(principal, { category: "access", action, outcome: "denied" });
  if (caller.type !== "user") return new S3Error("AccessDenied");
  const name = principal.user;
  const policies = caller.session === undefined ? "the bucket policy" : "the bucket policy, role or session policy";
  const next = `'althing user show ${name}' prints the user's permissions; ${policies} may deny more`;
  return new S3Error("AccessDenied", `User ${name} may not ${s3Actions[action].permission} here (${action}): ${next}`);
}

/** Whether the caller's own permissions cover the access. Unlike a policy or an ACL, they outlive a bucket. */
export function hasOwnPermission({ access: authorizer, principal }: S3Caller, access: Access): boolean {
  const { bucket, key, versionId, listing } = access;
  const action = versionId === undefined ? access.action : (s3Actions[access.action].version ?? access.action);
  const resource = { type: "bucket", name: bucket, prefix: listing?.prefix ?? key } as const;
  return authorizer.allow(principal, s3Actions[action].permission, resource);
}

const SLICE_MS = 5;
let sliceEndMs = 0;
let nextSlice: Promise<void> | undefined;

/** s3-access/bounded-work: `isAllowed` for one of many keys. All such requests share a slice of each iteration. */
export const isAllowedInTurn: (...args: Parameters<typeof isAllowed>) => Promise<boolean> = async (...args) => {
  while (performance.now() > sliceEndMs) {
    await (nextSlice ??= setImmediate().then(() => {
      [nextSlice, sliceEndMs] = [undefined, performance.now() + SLICE_MS];
    }));
  }
  return await isAllowed(...args);
};

/** s3-access/session-policy */
export function isWithinSession(context: RequestContext, access: Access, settings?: BucketSettings): boolean {
  const text = context.caller.session?.policy;
  if (text === undefined) return true;
  const verdictOn = (one: Access): Verdict =>
    evaluate(policyOf(text, undefined), context, one, { tags: undefined, ignoresPublic: false });
  const action = access.versionId === undefined ? access.action : (s3Actions[access.action].version ?? access.action);
  const isNullVersion = action !== access.action && settings?.versioning === "never"; // s3-access/null-version
  if (isNullVersion && verdictOn({ ...access, versionId: undefined }) === "deny") return false;
  return verdictOn({ ...access, action }) === "allow";
}

type Tags = ObjectInfo["tags"] | undefined;
type Verdict = ReturnType<BucketPolicy["evaluate"]>;

/** Undefined: there is no such object. */
async function infoOf(
  store: Pick<ObjectStore, "get">,
  { bucket, key, versionId }: Access,
): Promise<ObjectInfo | undefined> {
  try {
    return key === ""
      ? undefined
      : (await store.get({ bucket, key }, versionId === undefined ? {} : { versionId })).info;
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

function hasConditionOn(pattern: RegExp, bucket: string, settings: BucketSettings | undefined): boolean {
  const text = settings?.documents["policy"];
  return text !== undefined && [...policyOf(text, bucket).keys].some((key) => pattern.test(key));
}

/** Whether the policy has a condition on the tags or the lock that a request sets. */
export const testsDeclaredValues = (bucket: string, settings: BucketSettings | undefined): boolean =>
  hasConditionOn(/^s3:(requestobjecttag|object-lock)/, bucket, settings);

/** Whether the policy has a condition on server-side encryption. */
export const testsEncryption = (bucket: string, settings: BucketSettings | undefined): boolean =>
  hasConditionOn(/server-side-encryption/, bucket, settings);

/** Whether the policy has a condition on the tags of objects. */
export const testsTags = (bucket: string, settings: BucketSettings | undefined): boolean =>
  hasConditionOn(/objecttag/, bucket, settings);

/** Whether a list of buckets shows this one to the caller. */
export function isBucketVisible({ access, principal }: S3Caller, bucket: string): boolean {
  return access.allowPart(principal, "bucket", { name: bucket });
}

function evaluate(
  policy: BucketPolicy,
  context: RequestContext,
  access: Access,
  { tags, ...flags }: Pick<PolicyRequest, "ignoresPublic" | "isSuccessor"> & { readonly tags: Tags },
): Verdict {
  const { action, bucket, key, isPrefix = false } = access;
  const user = context.caller.type === "user" ? context.caller.principal.user : undefined;
  const given = conditionContextOf(context, access, tags);
  const at = (path: string, conditionContext: ConditionContext): PolicyRequest => {
    const resource = s3Actions[action].on === "object" ? `${bucket}/${path}` : bucket;
    return { user, action, resource, isPrefix, conditionContext, ...flags };
  };
  // s3-access/deny-in-snapshots
  const outsideOf = (path = ""): readonly string[] => pathsOutsideSnapshots(path, SNAPSHOT_FOLDERS_MAX + 1);
  const inCondition = (name: ConditionKey): readonly PolicyRequest[] =>
    outsideOf(given(name)).map((path) => at(key, (asked) => (asked === name ? path : given(asked))));
  const inKey = outsideOf(key).map((path) => at(path, given));
  const aliases = [inKey, inCondition("s3:prefix"), inCondition("s3:x-amz-copy-source")];
  if (aliases.some(({ length }) => length > SNAPSHOT_FOLDERS_MAX)) return "deny";
  return withinMatchLimit(() => policy.evaluate(at(key, given), aliases.flat()), "deny"); // s3-access/bounded-work
}

/** Each of these folders in a path needs another evaluation. */
const SNAPSHOT_FOLDERS_MAX = 4;

/** s3-access/used-values-only */
function conditionContextOf(
  context: RequestContext,
  { listing, versionId, copySource }: Access,
  tags: Tags,
): ConditionContext {
  const { headers, caller, declared } = context;
  const { retention, legalHold } = declared?.lock ?? {};
  return (key) => {
    if (isTagKey(key)) {
      const [of = {}, name] = [key.startsWith("s3:existing") ? tags : declared?.tags, key.slice(key.indexOf("/") + 1)];
      return Object.hasOwn(of, name) ? of[name] : undefined;
    }
    switch (key) {
      case "s3:object-lock-mode":
        return retention?.mode.toUpperCase();
      case "s3:object-lock-retain-until-date":
        return retention && new Date(retention.untilMs).toISOString();
      case "s3:object-lock-remaining-retention-days":
        return retention && String(Math.ceil((retention.untilMs - context.nowMs) / DAY_MS));
      case "s3:object-lock-legal-hold":
        return legalHold === undefined ? undefined : legalHold ? "ON" : "OFF";
      case "aws:sourceip":
        return context.address;
      case "aws:securetransport":
        return String(context.isSecure);
      case "aws:currenttime":
        return new Date(context.nowMs).toISOString();
      case "aws:referer":
        return decoded(headers["referer"]);
      case "aws:useragent":
        return decoded(headers["user-agent"]);
      case "aws:username":
        return caller.type === "user" ? caller.principal.user : undefined;
      case "s3:prefix":
        return listing?.prefix;
      case "s3:delimiter":
        return listing?.delimiter;
      case "s3:max-keys":
        return canonicalCount(listing?.maxKeys);
      case "s3:versionid":
        return versionId === null ? "null" : versionId;
      case "s3:x-amz-copy-source":
        return copySource ?? canonicalSource(headers["x-amz-copy-source"]);
      case "s3:x-amz-grant-read":
      case "s3:x-amz-grant-write":
      case "s3:x-amz-grant-read-acp":
      case "s3:x-amz-grant-write-acp":
      case "s3:x-amz-grant-full-control":
      case "s3:x-amz-acl":
      case "s3:x-amz-metadata-directive":
      case "s3:x-amz-storage-class":
      case "s3:x-amz-content-sha256":
      case "s3:x-amz-server-side-encryption":
      case "s3:x-amz-server-side-encryption-customer-algorithm":
        return headers[key.slice("s3:".length)];
    }
  };
}

const isTagKey = (key: ConditionKey): key is Extract<ConditionKey, `${string}/${string}`> => key.includes("/");

/** As the listing reads it: an empty value is no value, and leading zeros do not matter. */
const canonicalCount = (text: string | undefined): string | undefined =>
  text === "" ? undefined : text?.replace(/^0+(?=\d)/, "");

/** A header has one character for each byte, and a policy is Unicode. */
const decoded = (header: string | undefined): string | undefined =>
  header === undefined ? undefined : Buffer.from(header, "latin1").toString();

/** `bucket/key`, so that another spelling of the same source does not evade a `Deny`. */
function canonicalSource(header: string | undefined): string | undefined {
  if (header === undefined) return undefined;
  try {
    return decodeURIComponent(header.replace(/\?versionId=.*/s, "")).replace(/^\//, "");
  } catch {
    return header; // the copy fails with InvalidArgument
  }
}

const POLICIES_MAX = 200;
/** Caches parsed policies by bucket and text, because parsing takes longer than a request should. */
const policies = new BoundedMap<BucketPolicy>(POLICIES_MAX);

function policyOf(text: string, bucket: string | undefined): BucketPolicy {
  const name = `${bucket ?? ""}/${text}`;
  return policies.get(name) ?? policies.put(name, parsePolicy(text, bucket));
}

export const blockFlags = [
  "BlockPublicAcls",
  "IgnorePublicAcls",
  "BlockPublicPolicy",
  "RestrictPublicBuckets",
] as const;

export type BlockFlag = (typeof blockFlags)[number];

/** The document `public-access-block` lists the flags that are set. */
export const isBlocked = (settings: BucketSettings | undefined, flag: BlockFlag): boolean =>
  settings?.documents["public-access-block"]?.includes(flag) === true;

export const areAclsDisabled = (settings: BucketSettings | undefined): boolean =>
  settings?.documents["ownership"] === "BucketOwnerEnforced";

export interface S3Caller {
  /**
   * `guest` has all permissions on files; S3 admits guests only while there are no users. `anonymous` needs a bucket
   * policy or an ACL.
   */
  readonly type: "guest" | "anonymous" | "user";
  readonly principal: Principal;
  readonly access: Authorizer;
  /** Only for temporary credentials. `policy` is the text of their session policy. */
  readonly session?: { readonly policy: string | undefined };
  /** Only for a URL of `files.presign`. */
  readonly grant?: { readonly maxBytes?: number | undefined };
}

export function s3CallerOf(access: Authorizer, principal: Principal): S3Caller {
  const { type } = principal.credential;
  return { type: type === "none" ? "anonymous" : type === "guest" ? "guest" : "user", principal, access };
}

/** The tags and the lock that a request sets. */
export interface DeclaredValues {
  readonly tags?: Readonly<Record<string, string>> | undefined;
  readonly lock?: VersionLock | undefined;
}
