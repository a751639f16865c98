/**
 * Authorization for `InodeService`: each access to an inode needs the S3 action with the same effect, so user
 * permissions, policies and ACLs apply as in `file-guard.ts`. A directory has the key of its path with a `/`.
 *
 * inode-guard/stat-as-listing. Attributes are visible to a caller who may read the file, or list it or its parent. The
 *     root is visible to every caller with a permission in the bucket.
 * inode-guard/denial-reveals-nothing. A denial names the key only if its attributes are visible to the caller. The key
 *     would show whether a name is a directory, and where a file has moved.
 * inode-guard/kept-as-prefix. A deleted file that is still open is authorized like the prefix of its last key. So the
 *     ACL and tags of a new object with that key do not apply, and a deletion does not evade a `Deny` for tags.
 * inode-guard/tags-move. A rename and a link take tags along. If the policy tests tags, the new name needs the
 *     permission to set them.
 */
import type { IncomingMessage } from "node:http";
import type { S3Action } from "../../access/policy/actions.ts";
import type { Principal } from "../../access/principal.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { InodeAccess, InodeCaller } from "../../fs/sessions/inode-caller.ts";
import type { FileAccess } from "../../services/files/file-denial.ts";
import type { Admitting, FileGuard } from "./file-guard.ts";

export function inodeCaller(guard: FileGuard, request: IncomingMessage, principal: Principal): InodeCaller {
  const [user, scope, { address }] = [guard.ownerOf(principal), guard.scopeOf(principal), principal];
  if (guard.hasAllFiles(principal)) return { user, scope, address };
  const authorize = async (access: InodeAccess): Promise<Admitting> => {
    const { action, bucket, key } = access;
    const isRoot = action === "session" || (action === "stat" && key === "");
    if (isRoot && guard.visibleBuckets(principal, [{ name: bucket }]).length > 0) return [];
    try {
      return await guard.checkAny(request, principal, choicesOf(access));
    } catch (error) {
      if (!hasCode(error, "ACCESS_DENIED") || action === "session") throw error;
      for (const accesses of choicesOf({ ...access, action: "stat", isTree: false }))
        if (await guard.allows(request, principal, accesses)) throw error;
      // inode-guard/denial-reveals-nothing
      const why = `the permissions of ${principal.user} or the bucket's policy deny it`;
      const next = "`althing user show` lists permissions";
      throw new AlthingError("ACCESS_DENIED", `Cannot use this path in the bucket ${bucket}: ${why}; ${next}`);
    }
  };
  const isWriter = async (bucket: string, key: string): Promise<boolean> =>
    guard.writesPart(principal, bucket) ||
    // For a missing bucket or an invalid key the transaction reports the error.
    (await guard.allows(request, principal, [["s3:PutObject", `${bucket}/${key}`]]).catch(() => false));
  return { user, scope, address, authorize, isWriter };
}

/** The caller needs all accesses of one choice. */
function choicesOf({
  action,
  bucket,
  key,
  isTree = false,
  isKept = false,
  movedFrom,
}: InodeAccess): readonly (readonly FileAccess[])[] {
  const path = `${bucket}/${key}`;
  const list = (prefix: string): readonly FileAccess[] => [["s3:ListBucket", prefix, { delimiter: "/" }]];
  // Renaming a directory also moves its old versions.
  const on = (name: S3Action, ofVersions?: S3Action): readonly FileAccess[] => [
    [name, path, { isPrefix: isTree || isKept }], // inode-guard/kept-as-prefix
    ...(isTree && ofVersions !== undefined ? [[ofVersions, path, { isPrefix: true, ifVersioned: true }] as const] : []),
  ];
  switch (action) {
    case "session":
    case "list":
      return [list(path)];
    case "stat": {
      // inode-guard/stat-as-listing
      const parent = key === "" ? path : path.slice(0, path.lastIndexOf("/", path.length - 2) + 1);
      return [list(parent), path.endsWith("/") ? list(path) : on("s3:GetObject")];
    }
    case "read":
      // Renaming a directory reveals its names to a caller who may list the target.
      return [[...on("s3:GetObject", "s3:GetObjectVersion"), ...(isTree ? [["s3:ListBucket", path] as const] : [])]];
    case "write":
      if (movedFrom === undefined) return [on("s3:PutObject")];
      // file-guard/customer-key-moves
      return [[["s3:PutObject", path, { isPrefix: true, movedFrom: `${bucket}/${movedFrom}` }]]];
    case "tag":
      return [[["s3:PutObjectTagging", path, { isPrefix: isTree, ifTagsMatter: true }]]]; // inode-guard/tags-move
    case "customer-key":
      return [[["s3:PutObject", path, { hasCustomerKey: true }]]]; // file-guard/customer-key-moves
    case "delete":
      return [on("s3:DeleteObject", "s3:DeleteObjectVersion")];
  }
}
