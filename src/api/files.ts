/** The calls of `fs/files/file-service.ts`. */

import * as v from "valibot";
import { LOGIN_TTL_MS, MONITOR } from "../access/access-rule.ts";
import { isRecordOfStrings } from "../fs/files/attribute-checks.ts";
import type { FileCallName, FileCalls } from "../fs/files/file-service.ts";
import { isOrigin } from "../fs/files/traced-service.ts";
import { fields, flag, integer, oneOf, optional, record, type Schema, text } from "./fields.ts";
import { callKinds } from "./file-effects.ts";
import { route, serviceRoutes } from "./route.ts";

/** The permission check would take the rest as a prefix, and hidden buckets have a slash in their names. */
const hasNoSlash = v.check((name: string) => !name.includes("/"), "must be the name of a bucket, without a slash");
const bucket = { bucket: v.pipe(text, hasNoSlash) };
const path = { path: text };
const upload = { path: text, upload: text };
const checks = { ifMatch: optional(text), createNew: optional(flag) };
const traced = { origin: optional(v.pipe(text, v.check(isOrigin, "must be the id of a run"))) };
const limit = optional(v.union([integer(0), v.null()], "must be an integer of at least 0, or null for no limit"));
const texts = v.array(text, "must be a list of strings");

const corsRule = fields({
  id: optional(text),
  origins: texts,
  methods: texts,
  headers: optional(texts),
  exposed: optional(texts),
  maxAgeSeconds: optional(integer(0)),
});

/** Complete for every call: a new one does not compile without its fields. */
export const fileRequests = {
  buckets: fields({}),
  "create-bucket": fields(bucket),
  /** It must be empty. */
  "remove-bucket": fields(bucket),
  stat: fields(path),
  /**
   * `path` is a prefix, `delimiter` usually `/`, and `limit` at most 1000. Content types and metadata need only
   * `list`.
   */
  list: fields({
    ...path,
    delimiter: optional(text),
    next: optional(text),
    limit: optional(integer(1)),
  }),
  /** The conditions are for the target. */
  copy: fields({ from: text, to: text, ...checks, ...traced }),
  /** Paths that end in `/` are folders, which are renamed atomically. That also needs `s3:ListBucket` for `from`. */
  rename: fields({ from: text, to: text, replace: optional(flag), ...traced }),
  /**
   * Up to 1000 files, each with the ETag `ifMatch` if given. Not atomic: after an error, any of them may have been
   * removed.
   */
  remove: fields({
    paths: v.pipe(v.array(text, "must be a list of paths"), v.maxLength(1_000, "has over 1000 paths")),
    ifMatch: checks.ifMatch,
    ...traced,
  }),
  /** Of a prefix. A bucket has `pendingBytes` while [deletions are pending](../guide/files.md#quotas). */
  usage: fields(path),
  /** Returns or sets that of a bucket or folder; `null` means unlimited. */
  quota: fields({ ...path, bytes: limit, files: limit }),
  /** Those of the folders under a prefix. */
  quotas: fields(path),
  /** Of a bucket or folder. `files` is a path prefix. */
  snapshots: fields(path),
  "make-snapshot": fields({ ...path, name: text }),
  "remove-snapshot": fields({ ...path, name: text }),
  /** Returns or sets the [erasure coding](../guide/disks.md#erasure-coding); `null` means copies. */
  erasure: fields({
    ...bucket,
    layout: optional(v.nullable(fields({ dataShards: integer(0), parityShards: integer(0) }))),
  }),
  /** `null` disables the trash. */
  "trash-days": fields({ ...bucket, days: limit }),
  /** Returns or sets the rules. */
  cors: fields({ ...bucket, rules: optional(v.array(corsRule, "must be a list of rules")) }),
  /** `target` is a URL without its origin. */
  presign: fields({
    ...path,
    method: oneOf(["GET", "PUT"]),
    expiresInMs: integer(1),
    contentType: optional(text),
    maxBytes: optional(integer(0)),
  }),
  /**
   * `defaultRetention`, even `null`, permanently enables versioning and [object lock](../guide/s3.md#object-lock).
   * `mode` is `governance` or `compliance`, and `unit` is `days` or `years`.
   */
  "object-lock": fields({
    ...bucket,
    defaultRetention: optional(
      v.nullable(
        fields({ mode: oneOf(["governance", "compliance"]), count: integer(1), unit: oneOf(["days", "years"]) }),
      ),
    ),
  }),
  /** The deleted files under a prefix. */
  trash: fields({ ...path, next: optional(text) }),
  /** Restores the most recently deleted file at `path`. */
  restore: fields({ ...path, replace: optional(flag) }),
  /** Permanently deletes one page. */
  "empty-trash": fields({ ...path, next: optional(text) }),
  /** The nodes that store each byte range. */
  locate: fields(path),
  /** Whether all files are fully replicated. */
  health: fields({}),
  /** The incomplete uploads under a prefix. */
  uploads: fields(path),
  /** Begins a multipart upload. */
  "start-upload": fields({
    ...path,
    contentType: optional(text),
    // `v.record` would drop keys such as `prototype`.
    metadata: optional(v.custom<Record<string, string>>(isRecordOfStrings, "must be an object of strings")),
  }),
  /**
   * `isResumable` is false if a user started it through S3, if it has an ACL, tags or a lock, or if it lacks the
   * encryption of a new upload.
   */
  parts: fields(upload),
  /** All parts but the last must be at least 5 MiB. Idempotent. */
  "complete-upload": fields({
    ...upload,
    parts: v.array(fields({ part: integer(1), etag: text }), "must be a list of parts"),
    ...checks,
    ...traced,
  }),
  "abort-upload": fields(upload),
} satisfies { readonly [Name in FileCallName]: Schema<FileCalls[Name]["request"], unknown> };

export const fileRoutes = serviceRoutes<"files", FileCalls>(
  "files",
  fileRequests,
  {
    health: { rule: MONITOR },
    remove: { carriesData: true },
    "complete-upload": { carriesData: true },
  },
  (name) => (callKinds[name] === "setting" ? "once" : callKinds[name]),
);

export const linkRoutes = {
  /**
   * A token for up to 12 hours that is accepted only as `?access_token=` in a download of that file. Its holder can
   * also read older versions, if the caller may.
   */
  create: route("POST files/link", "handler", "create a link", {
    request: fields({ ...path, ttlMs: integer(1, LOGIN_TTL_MS) }),
    response: record({ token: text }),
  }),
};
