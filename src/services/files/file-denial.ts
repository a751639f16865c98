/** Checks several accesses to files as S3 would, for the file API, SQL and subscriptions. */

import type { Requirement } from "../../access/access-rule.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { type S3Action, s3Actions } from "../../access/policy/actions.ts";
import { GUEST, type Principal } from "../../access/principal.ts";
import type { AlthingError } from "../../base/errors.ts";
import { isCustomerMark } from "../../fs/encryption/object-encryption.ts";
import { bucketAndPrefix } from "../../fs/files/file-path.ts";
import { type ObjectCheck, type ObjectStore, ObjectStoreError } from "../../fs/objects/object-store.ts";
import type { PinnedBucket } from "../../fs/objects/pinned-bucket.ts";
import {
  type Access,
  hasOwnPermission,
  isAllowed,
  isAllowedInTurn,
  type Listing,
  type ObjectChecks,
  type RequestContext,
  s3CallerOf,
  testsEncryption,
  testsTags,
} from "./permission.ts";

/** An action of `access/policy/actions.ts` on a path. */
export type FileAccess = readonly [
  action: S3Action,
  path: string,
  options?: Pick<Access, "isPrefix" | "versionId" | "copySource"> &
    Omit<Listing, "prefix"> & {
      /** Needed only if the bucket has versions. */
      readonly ifVersioned?: boolean;
      /** Needed only if the bucket's policy tests tags, which a copy or a rename takes along. */
      readonly ifTagsMatter?: boolean;
      /** The policy sees an upload with SSE-C. */
      readonly hasCustomerKey?: boolean;
      /** The old path of a folder that is renamed. */
      readonly movedFrom?: string | undefined;
    },
];

/** What the `ifMatch` of a write needs. */
export const accessesToMatch = (path: string, ifMatch: string | undefined): readonly FileAccess[] =>
  confirmsEtag(ifMatch) ? [["s3:GetObject", path]] : [];

export type OnAdmitted = (bucket: PinnedBucket) => void;

export function hasAllFiles(access: Authorizer, principal: Principal): boolean {
  // Not every guest: the token of a task that a guest has submitted is narrowed.
  const hasAll = principal.restrictions === GUEST.restrictions || access.isAdministrator(principal);
  return hasAll && access.isAuthenticated(principal);
}

/** How a request was sent, for the conditions of policies. */
export type Sender = Omit<RequestContext, "caller" | "nowMs">;

/** Records the denial and returns its error. Undefined: all accesses are allowed. */
export type Denial = (() => AlthingError) | undefined;

/** Those of a rename. */
const FEW_ACCESSES = 7;

/** Fails with NOT_FOUND if there is no such bucket. */
export async function fileDenial(
  authorizer: Authorizer,
  objects: Pick<ObjectStore, "bucket" | "get">,
  principal: Principal,
  sender: () => Sender,
  accesses: readonly FileAccess[],
  onAdmitted?: OnAdmitted,
): Promise<Denial> {
  if (hasAllFiles(authorizer, principal)) return undefined;
  const context: RequestContext = { ...sender(), caller: s3CallerOf(authorizer, principal), nowMs: Date.now() };
  const decide = accesses.length > FEW_ACCESSES ? isAllowedInTurn : isAllowed; // s3-access/bounded-work
  const checksByBucket = new Map<string, ObjectChecks>();
  const checksOf = (bucket: string): ObjectChecks => {
    const checks: ObjectChecks = checksByBucket.get(bucket) ?? new Map();
    checksByBucket.set(bucket, checks);
    return checks;
  };
  /** file-guard/customer-key-moves */
  const rejectCustomerKey = async (from: string, to: string): Promise<void> => {
    const { bucket, key } = bucketAndPrefix("use", from);
    const verify: ObjectCheck["verify"] = (info) => {
      if (!isCustomerMark(info?.encryption)) return;
      const { message } = authorizer.denial(
        principal,
        `write ${to} (s3:PutObject)`,
        "the bucket's policy denies SSE-C",
      );
      throw new ObjectStoreError("access-denied", message);
    };
    const [{ id }, checks] = [await objects.bucket(bucket), checksOf(bucket)];
    checks.set(key, [...(checks.get(key) ?? []), { verify }]);
    onAdmitted?.({ name: bucket, id, checks });
  };
  /** file-guard/customer-key-moves. Whether the folder takes uploads, but none with SSE-C. */
  const deniesCustomerKey = async (folder: string): Promise<boolean> => {
    const { bucket, key } = bucketAndPrefix("use", folder.endsWith("/") ? folder : `${folder}/`);
    const { settings } = await objects.bucket(bucket);
    // Not as a prefix, which a Deny for only a part of the folder would match.
    const access = { action: "s3:PutObject", bucket, key } as const;
    const allows = async (one: RequestContext): Promise<boolean> =>
      await decide(objects, one, access, settings, new Map());
    return (await allows(context)) && !(await allows(withCustomerKey(context)));
  };
  for (const [action, path, options = {}] of accesses) {
    const { isPrefix, versionId, copySource, ifVersioned, ifTagsMatter, hasCustomerKey, delimiter, maxKeys } = options;
    const { bucket, key } = bucketAndPrefix("use", path);
    const { on, permission } = s3Actions[action];
    const found = on === "service" ? undefined : await objects.bucket(bucket);
    const settings = found?.settings;
    if (ifVersioned === true && settings?.versioning === "never") continue;
    if (ifTagsMatter === true && !testsTags(bucket, settings)) continue;
    const listing = permission === "list" ? { prefix: key, delimiter, maxKeys } : undefined;
    const access = {
      action,
      bucket,
      key: on === "object" ? key : "",
      versionId,
      copySource,
      isPrefix,
      listing,
      isOfUpload: ifTagsMatter === true,
    };
    const checks = checksOf(bucket);
    if (await decide(objects, hasCustomerKey === true ? withCustomerKey(context) : context, access, settings, checks)) {
      const { movedFrom } = options;
      if ((copySource ?? movedFrom) !== undefined && testsEncryption(bucket, settings)) {
        const allowsKey = await decide(objects, withCustomerKey(context), access, settings, checks);
        if (!allowsKey && copySource !== undefined) await rejectCustomerKey(copySource, path);
        if (!allowsKey && movedFrom !== undefined && !(await deniesCustomerKey(movedFrom))) {
          const cause = "the bucket's policy denies SSE-C there, which the folder may contain; move its files instead";
          return () => authorizer.denial(principal, `${permission} ${path} (${action})`, cause);
        }
      }
      if (found !== undefined && (checks.size > 0 || !hasOwnPermission(context.caller, access)))
        onAdmitted?.({ name: bucket, id: found.id, checks });
      continue;
    }
    const missing: Requirement = [permission, { type: "bucket", name: bucket, prefix: listing?.prefix ?? access.key }];
    const cause = authorizer.allow(principal, ...missing) ? "the bucket's policy denies it" : missing;
    return () => authorizer.denial(principal, `${permission} ${path} (${action})`, cause);
  }
  return undefined;
}

/** Whether the `If-Match` of a change confirms an ETag, so that it needs the permission to read, as in Amazon S3. */
export const confirmsEtag = (ifMatch: string | undefined): boolean => ifMatch !== undefined && ifMatch.trim() !== "*";

/** The request as a policy would see an upload with SSE-C. */
export function withCustomerKey(context: RequestContext): RequestContext {
  return { ...context, headers: { ...context.headers, "x-amz-server-side-encryption-customer-algorithm": "AES256" } };
}
