/**
 * Authorization for the file API. User permissions, policies and ACLs apply as for S3; this API offers no other way to
 * bypass them.
 *
 * file-guard/authorize-first. Every call needs a permission for each path that it names, before any part of it is
 *     executed.
 * file-guard/customer-key-moves. A file with SSE-C that is copied, renamed or linked needs the permission to upload it
 *     with SSE-C under its new name. The transaction checks the source. A rename of a folder reads none of its files,
 *     so the folder may move to a prefix where SSE-C is denied only from another such prefix.
 */

import { hash } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Requirement } from "../../access/access-rule.ts";
import { fileAudience } from "../../access/authenticator.ts";
import { type S3Action, s3Actions } from "../../access/policy/actions.ts";
import type { Principal } from "../../access/principal.ts";
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import { bucketAndPrefix } from "../../fs/files/file-path.ts";
import type { FileCallName, FileCalls } from "../../fs/files/file-service.ts";
import type { BrowserCalls } from "../../fs/files/stored-files.ts";
import type { ObjectStore } from "../../fs/objects/object-store.ts";
import type { PinnedBucket } from "../../fs/objects/pinned-bucket.ts";
import type { DefaultRetention } from "../../fs/objects/retention.ts";
import {
  accessesToMatch,
  type Denial,
  type FileAccess,
  fileDenial,
  hasAllFiles,
  type OnAdmitted,
  type Sender,
} from "../../services/files/file-denial.ts";
import { isBucketVisible, s3CallerOf } from "../../services/files/permission.ts";
import { UNSIGNED_PAYLOAD } from "../../wire/aws/signature.ts";
import type { HttpClient } from "../../wire/trusted-proxies.ts";
import { securityOf } from "../connection-security.ts";
import type { HttpAccess } from "../http/http-access.ts";
import { browserCalls } from "../s3/browser-calls.ts";

function sourceOf(path: string): string {
  const { bucket, key } = bucketAndPrefix("use", path);
  return `${bucket}/${key}`;
}

type Accesses = { readonly [Name in FileCallName]: (request: FileCalls[Name]["request"]) => readonly FileAccess[] };

/** file-guard/authorize-first. A new call does not compile without its actions. Trash counts as old versions. */
export const accessesOf: Accesses = {
  buckets: () => [], // `FileGuard.visibleBuckets` filters the result
  "create-bucket": ({ bucket }) => [["s3:CreateBucket", bucket]],
  "remove-bucket": ({ bucket }) => [["s3:DeleteBucket", bucket]],
  stat: ({ path }) => [["s3:GetObject", path]],
  list: ({ path, delimiter, limit }) => [["s3:ListBucket", path, { delimiter, maxKeys: limit?.toString() }]],
  copy: ({ from, to, ifMatch }) => [
    ["s3:GetObject", from],
    ["s3:PutObject", to, { copySource: sourceOf(from) }],
    ["s3:PutObjectTagging", to, { ifTagsMatter: true }],
    ...accessesToMatch(to, ifMatch),
  ],
  rename: ({ from, to }) => {
    const isPrefix = from.endsWith("/") || to.endsWith("/");
    // Renaming a folder also moves its old versions, and reveals its names to a caller who may list the target.
    const versions: readonly S3Action[] = isPrefix ? ["s3:GetObjectVersion", "s3:DeleteObjectVersion"] : [];
    return [
      ["s3:GetObject", from, { isPrefix }],
      ["s3:DeleteObject", from, { isPrefix }],
      ["s3:PutObject", to, isPrefix ? { isPrefix, movedFrom: from } : { isPrefix, copySource: sourceOf(from) }],
      ["s3:PutObjectTagging", to, { isPrefix, ifTagsMatter: true }],
      ...(isPrefix ? [["s3:ListBucket", from] as const] : []),
      ...versions.map((action): FileAccess => [action, from, { isPrefix, ifVersioned: true }]),
    ];
  },
  remove: ({ paths, ifMatch }) =>
    paths.flatMap((path): readonly FileAccess[] => [["s3:DeleteObject", path], ...accessesToMatch(path, ifMatch)]),
  usage: ({ path }) => [["s3:ListBucket", path]],
  quota: ({ path, bytes, files }) => [
    [bytes === undefined && files === undefined ? "s3:ListBucket" : "s3:ManageBucket", path],
  ],
  quotas: ({ path }) => [["s3:ListBucket", path]],
  snapshots: ({ path }) => [["s3:ListBucket", path]],
  "make-snapshot": ({ path }) => [["s3:ManageBucket", path]],
  "remove-snapshot": ({ path }) => [["s3:ManageBucket", path]],
  erasure: ({ bucket, layout }) => [[layout === undefined ? "s3:ListBucket" : "s3:ManageBucket", bucket]],
  "trash-days": ({ bucket, days }) => [[days === undefined ? "s3:ListBucket" : "s3:ManageBucket", bucket]],
  cors: ({ bucket, rules }) => [[rules === undefined ? "s3:GetBucketCORS" : "s3:PutBucketCORS", bucket]],
  presign: ({ path, method }) => [[method === "PUT" ? "s3:PutObject" : "s3:GetObject", path]],
  "object-lock": ({ bucket, defaultRetention }) =>
    defaultRetention === undefined
      ? [["s3:GetBucketObjectLockConfiguration", bucket]]
      : [
          ["s3:PutBucketObjectLockConfiguration", bucket],
          ["s3:PutBucketVersioning", bucket],
        ],
  trash: ({ path }) => [
    ["s3:ListBucket", path],
    ["s3:ListBucketVersions", path],
  ],
  restore: ({ path }) => [
    ["s3:GetObject", path],
    ["s3:GetObjectVersion", path],
    ["s3:PutObject", path],
  ],
  "empty-trash": ({ path }) => [
    ["s3:DeleteObject", path, { isPrefix: true }],
    ["s3:DeleteObjectVersion", path, { isPrefix: true }],
  ],
  locate: ({ path }) => [["s3:GetObject", path]],
  health: () => [], // it names no files
  uploads: ({ path }) => [["s3:ListBucketMultipartUploads", path]],
  "start-upload": ({ path }) => [["s3:PutObject", path]],
  parts: ({ path }) => [["s3:ListMultipartUploadParts", path]],
  "complete-upload": ({ path, ifMatch }) => [["s3:PutObject", path], ...accessesToMatch(path, ifMatch)],
  "abort-upload": ({ path }) => [["s3:AbortMultipartUpload", path]],
};

/** The buckets in which a policy, an ACL or an object has decided, and not only the caller's own permissions. */
export type Admitting = readonly PinnedBucket[];

export interface ObjectLockChange {
  readonly bucket: string;
  readonly defaultRetention: DefaultRetention | null;
}

export class FileGuard {
  readonly objects: ObjectStore;
  readonly #http: HttpAccess;

  constructor(http: HttpAccess, objects: ObjectStore) {
    this.#http = http;
    this.objects = objects;
  }

  /** As `Authorizer.ownerOf`. */
  ownerOf(principal: Principal): string {
    return this.#http.access.ownerOf(principal);
  }

  browserCalls(principal: Principal): BrowserCalls {
    return browserCalls(this.#http.access, principal);
  }

  /** Records the change in the audit log, as S3 does. */
  auditObjectLock<T>(
    principal: Principal,
    { bucket, defaultRetention: rule }: ObjectLockChange,
    change: () => Promise<T>,
  ): Promise<T> {
    const details = { defaultRetention: rule === null ? "none" : `${rule.mode} ${rule.count} ${rule.unit}` };
    const event = { category: "permission", action: "bucket.put-object-lock", target: bucket, details } as const;
    return this.#http.access.audited(principal, event, change);
  }

  /** As `InodeCaller.scope`. A digest, because every change reads the row of its session. */
  scopeOf(principal: Principal): string | undefined {
    // Any client can be a guest, and the restrictions of guests can differ between nodes.
    if (principal.restrictions.length === 0 || principal.credential.type === "guest") return undefined;
    return hash("sha256", this.#http.access.sessionOwnerOf(principal), "base64url");
  }

  /** For an upload or download, which ends if one of its permissions is revoked. Fails as `check` and `authorize`. */
  async checkTransfer(
    response: ServerResponse,
    fileAccess: FileAccess,
    others: readonly FileAccess[] = [],
  ): Promise<{ readonly principal: Principal; readonly admitting: Admitting }> {
    const [action, path] = fileAccess;
    const { permission } = s3Actions[action];
    const principal = await this.#http.authorize(
      response.req,
      "handler",
      `${permission} ${path}`,
      permission === "read" ? path : undefined,
    );
    const accesses = [fileAccess, ...others];
    const admitting = await this.check(response.req, principal, accesses);
    const used = accesses.map(([one, usedPath]): Requirement => {
      const { bucket: name, key: prefix } = bucketAndPrefix("use", usedPath);
      return [s3Actions[one].permission, { type: "bucket", name, prefix }];
    });
    this.#http.abortOnRevocation(response, principal, used);
    return { principal, admitting };
  }

  /** file-guard/authorize-first. Fails with ACCESS_DENIED, and with NOT_FOUND if there is no such bucket. */
  async check(request: IncomingMessage, principal: Principal, accesses: readonly FileAccess[]): Promise<Admitting> {
    return await this.checkAny(request, principal, [accesses]);
  }

  /** Like `check`, but one of the choices suffices. The error and the audit log name the last one. */
  async checkAny(
    request: IncomingMessage,
    principal: Principal,
    choices: readonly (readonly FileAccess[])[],
  ): Promise<Admitting> {
    let deny: (() => AlthingError) | undefined;
    for (const accesses of choices) {
      const admitting = new Map<string, PinnedBucket>();
      deny = await this.#denialOf(request, principal, accesses, (bucket) => admitting.set(bucket.id, bucket));
      if (deny === undefined) return [...admitting.values()];
    }
    assert(deny !== undefined, "file-guard/authorize-first: there is a choice");
    throw deny();
  }

  /** Like `check`, but a denial is no error, and is not recorded. */
  async allows(request: IncomingMessage, principal: Principal, accesses: readonly FileAccess[]): Promise<boolean> {
    return (await this.#denialOf(request, principal, accesses)) === undefined;
  }

  /** Whether the user's own permissions allow writing a part of the bucket. Never a basis for access. */
  writesPart(principal: Principal, bucket: string): boolean {
    return this.#http.access.allowPart(principal, "bucket", { action: "write", name: bucket });
  }

  /** Whether no policy can deny the principal anything. */
  hasAllFiles(principal: Principal): boolean {
    return hasAllFiles(this.#http.access, principal);
  }

  /** The client behind any trusted proxies. */
  clientOf(request: IncomingMessage): HttpClient {
    const { remoteAddress = "", isEncrypted } = securityOf(request.socket);
    return this.#http.proxies.clientOf(remoteAddress, request.headers, isEncrypted);
  }

  #denialOf(
    request: IncomingMessage,
    principal: Principal,
    accesses: readonly FileAccess[],
    onAdmitted?: OnAdmitted,
  ): Promise<Denial> {
    const sender = (): Sender => {
      const { referer, "user-agent": agent } = request.headers;
      return {
        ...this.clientOf(request),
        // Other `x-amz-` headers have no effect here, so they must not satisfy a condition.
        headers: {
          referer,
          "user-agent": agent,
          "x-amz-content-sha256": request.headers["x-amz-content-sha256"]?.toString(),
        },
      };
    };
    return fileDenial(this.#http.access, this.objects, principal, sender, accesses, onAdmitted);
  }

  /** A token for the download of this one file. Fails as `check` does, and with ACCESS_DENIED for a guest. */
  async issueLink(request: IncomingMessage, principal: Principal, path: string, ttlMs: number): Promise<string> {
    const { access } = this.#http;
    access.requireIdentity(principal, "create a link");
    await this.check(request, principal, [["s3:GetObject", path]]);
    const { bucket: name, key: prefix } = bucketAndPrefix("link to", path);
    const permissions = [{ actions: ["read"], resource: { type: "bucket", name, prefix } }] as const;
    return access.issueToken(principal, { ttlMs, permissions, audience: fileAudience(path) });
  }

  /** The buckets that are visible to the caller. */
  visibleBuckets<Bucket extends { readonly name: string }>(
    principal: Principal,
    buckets: readonly Bucket[],
  ): readonly Bucket[] {
    const caller = s3CallerOf(this.#http.access, principal);
    return buckets.filter(({ name }) => isBucketVisible(caller, name));
  }
}

/** The SHA-256 that a signature gives for the body, in hexadecimal. Undefined: none. Fails with REQUEST_INVALID. */
export function signedDigest(headers: IncomingMessage["headers"]): string | undefined {
  const payload = headers["x-amz-content-sha256"]?.toString() ?? UNSIGNED_PAYLOAD;
  if (payload === UNSIGNED_PAYLOAD) return undefined;
  if (/^[0-9a-f]{64}$/i.test(payload)) return payload.toLowerCase();
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot read the request: x-amz-content-sha256 must be a digest or ${UNSIGNED_PAYLOAD}`,
  );
}
