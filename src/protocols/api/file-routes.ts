/** The calls of `fs/files/file-service.ts` as routes, such as `POST files/stat`. Contents: `file-contents.ts`. */

import * as v from "valibot";
import { MONITOR } from "../../access/access-rule.ts";
import { LOGIN_TTL_MS } from "../../access/authenticator.ts";
import { isRecordOfStrings } from "../../fs/files/attribute-checks.ts";
import type { FileCallName, FileCalls } from "../../fs/files/file-service.ts";
import { requestTokenIn, TOKEN_HEADER } from "../../fs/files/request-tokens.ts";
import type { StoredFiles } from "../../fs/files/stored-files.ts";
import { isOrigin } from "../../fs/files/traced-service.ts";
import { fields, flag, integer, none, oneOf, parseRequest, type Schema, text } from "./fields.ts";
import { accessesOf, type FileGuard, type ObjectLockChange } from "./file-guard.ts";
import type { ApiRoute } from "./route.ts";

/** The permission check would take the rest as a prefix, and hidden buckets have a slash in their names. */
const hasNoSlash = v.check((name: string) => !name.includes("/"), "must be the name of a bucket, without a slash");
const bucket = { bucket: v.pipe(text, hasNoSlash) };
const path = { path: text };
const upload = { path: text, upload: text };
const checks = { ifMatch: v.exactOptional(text), createNew: v.exactOptional(flag) };
const traced = { origin: v.exactOptional(v.pipe(text, v.check(isOrigin, "must be the id of a run"))) };
const limit = v.exactOptional(
  v.union([integer(0), v.null()], "must be an integer of at least 0, or null for no limit"),
);
const texts = v.array(text, "must be a list of strings");
const corsRule = fields({
  id: v.exactOptional(text),
  origins: texts,
  methods: texts,
  headers: v.exactOptional(texts),
  exposed: v.exactOptional(texts),
  maxAgeSeconds: v.exactOptional(integer(0)),
});

/** Complete for every call: a new one does not compile without its fields. */
const requests: { readonly [Name in FileCallName]: Schema<FileCalls[Name]["request"]> } = {
  buckets: none,
  "create-bucket": fields(bucket),
  "remove-bucket": fields(bucket),
  stat: fields(path),
  list: fields({
    ...path,
    delimiter: v.exactOptional(text),
    next: v.exactOptional(text),
    limit: v.exactOptional(integer(1)),
  }),
  copy: fields({ from: text, to: text, ...checks, ...traced }),
  rename: fields({ from: text, to: text, replace: v.exactOptional(flag), ...traced }),
  remove: fields({
    paths: v.pipe(v.array(text, "must be a list of paths"), v.maxLength(1_000, "has over 1000 paths")),
    ifMatch: checks.ifMatch,
    ...traced,
  }),
  usage: fields(path),
  quota: fields({ ...path, bytes: limit, files: limit }),
  quotas: fields(path),
  snapshots: fields(path),
  "make-snapshot": fields({ ...path, name: text }),
  "remove-snapshot": fields({ ...path, name: text }),
  erasure: fields({
    ...bucket,
    layout: v.exactOptional(v.nullable(fields({ dataShards: integer(0), parityShards: integer(0) }))),
  }),
  "trash-days": fields({ ...bucket, days: limit }),
  cors: fields({ ...bucket, rules: v.exactOptional(v.array(corsRule, "must be a list of rules")) }),
  presign: fields({
    ...path,
    method: oneOf(["GET", "PUT"]),
    expiresInMs: integer(1),
    contentType: v.exactOptional(text),
    maxBytes: v.exactOptional(integer(0)),
  }),
  "object-lock": fields({
    ...bucket,
    defaultRetention: v.exactOptional(
      v.nullable(
        fields({ mode: oneOf(["governance", "compliance"]), count: integer(1), unit: oneOf(["days", "years"]) }),
      ),
    ),
  }),
  trash: fields({ ...path, next: v.exactOptional(text) }),
  restore: fields({ ...path, replace: v.exactOptional(flag) }),
  "empty-trash": fields({ ...path, next: v.exactOptional(text) }),
  locate: fields(path),
  health: none,
  uploads: fields(path),
  "start-upload": fields({
    ...path,
    contentType: v.exactOptional(text),
    // `v.record` would drop keys such as `prototype`.
    metadata: v.exactOptional(v.custom<Record<string, string>>(isRecordOfStrings, "must be an object of strings")),
  }),
  parts: fields(upload),
  "complete-upload": fields({
    ...upload,
    parts: v.array(fields({ part: integer(1), etag: text }), "must be a list of parts"),
    ...checks,
    ...traced,
  }),
  "abort-upload": fields(upload),
};

const linkFields = fields({ ...path, ttlMs: integer(1, LOGIN_TTL_MS) });

const changesObjectLock = (request: object): request is ObjectLockChange => "defaultRetention" in request;

export function fileRoutes(files: StoredFiles, guard: FileGuard): readonly ApiRoute[] {
  const route = <Name extends FileCallName>(name: Name): ApiRoute => ({
    method: "POST",
    path: `files/${name}`,
    rule: name === "health" ? MONITOR : "handler",
    carriesData: name === "remove" || name === "complete-upload",
    handle: async ({ input, request, principal, signal }) => {
      const parsed = parseRequest(requests[name], input, `serve files/${name}`);
      const admitting = await guard.check(request, principal, accessesOf[name](parsed));
      const pinned = files.pinnedTo(admitting);
      const isForBrowser = name === "cors" || name === "presign";
      const service = isForBrowser ? pinned.withBrowserCalls(() => guard.browserCalls(principal)) : pinned;
      const retried = name === "remove" ? { request: requestTokenIn(request.headers[TOKEN_HEADER]) } : {};
      const call = () => service.call(name, parsed, { signal, ...retried });
      const result = await (changesObjectLock(parsed) ? guard.auditObjectLock(principal, parsed, call) : call());
      return "buckets" in result ? { buckets: guard.visibleBuckets(principal, result.buckets) } : result;
    },
  });
  const link: ApiRoute = {
    method: "POST",
    path: "files/link",
    rule: "handler",
    handle: async ({ input, request, principal }) => {
      const parsed = parseRequest(linkFields, input, "create a link");
      return { token: await guard.issueLink(request, principal, parsed.path, parsed.ttlMs) };
    },
  };
  return [...Object.keys(requests).map((name) => route(name as FileCallName)), link]; // the keys of `requests`
}
