/**
 * Handles one S3 request: authenticates the caller, identifies and authorizes the operation, then runs it.
 *
 * The order of checks decides which error a request with several faults gets, and what unauthorized clients can learn
 * from errors:
 *
 * | Step | Errors |
 * |---|---|
 * | address | InvalidURI |
 * | signature | InvalidAccessKeyId, SignatureDoesNotMatch, RequestTimeTooSkewed, AccessDenied (expired), … |
 * | origin | AccessForbidden: a foreign web page without a signature or a CORS rule, unless it reads public data |
 * | operation, parameters, headers | MethodNotAllowed, NotImplemented |
 * | bucket | NoSuchBucket |
 * | expected owner, permission | AccessDenied |
 * | values of arguments | InvalidArgument, InvalidRequest, MissingContentLength, EntityTooLarge, … |
 * | body | IncompleteBody, BadDigest, XAmzContentSHA256Mismatch, MalformedXML, … |
 * | object and conditions | NoSuchKey, NoSuchUpload, PreconditionFailed, NotModified, … |
 *
 * s3/authorize-before-body. No part of a request's body is read before the request is authorized, except for
 *     what the decision depends on: the fields of a form, the keys to delete, and the tags or lock that a policy tests.
 * s3/authorize-when-read. A form, a document and the public ACL of an upload are judged by the time and the bucket's
 *     settings after they have been read. Otherwise a client that sends slowly could choose its keys, or a new policy,
 *     long after a policy has ended. The expiry of a presigned URL is checked only at the start, as in Amazon S3.
 * s3/no-key-disclosure. A caller that may not list a bucket learns nothing about its keys: it gets AccessDenied for a
 *     missing object.
 * s3/unknown-after-catch-up. The access key of a signed request or form is reported as unknown only after this node has
 *     caught up. Clients do not retry that error, and a follower or a newly started node may not have seen the key yet.
 */

import type { Authenticator } from "../../access/authenticator.ts";
import type { S3Action } from "../../access/policy/actions.ts";
import { ANONYMOUS, atAddress } from "../../access/principal.ts";
import { lazy } from "../../base/lazy.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import { type BucketIdentity, type BucketInfo, type BucketSettings, isMissing } from "../../fs/objects/object-store.ts";
import { pinBucket } from "../../fs/objects/pinned-bucket.ts";
import type { Observer } from "../../ports/observer.ts";
import { confirmsEtag } from "../../services/files/file-denial.ts";
import {
  type Access,
  denied,
  hasOwnPermission,
  isAllowed,
  isAllowedInTurn,
  isWithinSession,
  type ObjectChecks,
  type S3Caller,
  s3CallerOf,
  testsDeclaredValues,
} from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import type { SignedRequest } from "../../wire/aws/signature.ts";
import type { HttpClient } from "../../wire/trusted-proxies.ts";
import { whenCaughtUp } from "../aws/key-authentication.ts";
import { checkOrigin, isLocalHost, isSameOriginScript, SAME_ORIGIN_ONLY } from "../http/origin-guard.ts";
import { aclOfUpload } from "./access-operations.ts";
import { checkNewAcl } from "./access-settings.ts";
import { isPublicAcl, ownerId } from "./acl.ts";
import { Authentication, type Sender } from "./authentication.ts";
import { hasBody } from "./body.ts";
import { listBuckets } from "./bucket-operations.ts";
import { copySourceOf } from "./copy-operations.ts";
import { corsHeaders, readCors } from "./cors.ts";
import { type DeleteRules, deleteObjects } from "./delete-operation.ts";
import { inheritsEncryption, withUploadEncryption } from "./encryption.ts";
import { s3Failure } from "./failure.ts";
import { FormBody } from "./form-body.ts";
import { bypassesGovernance } from "./lock-operations.ts";
import { operationOf, type S3Operation } from "./operations.ts";
import { headersOfForm, isForm, keyOfForm, postObject, withFileName } from "./post-operation.ts";
import { callerOfUrl, GRANT_PARAMETER } from "./presigned-urls.ts";
import {
  accessesOf,
  audited,
  changesAccess,
  createsShared,
  creations,
  declaredValues,
  hasDocument,
  valueDocuments,
} from "./request-access.ts";
import { checkFeatures, checkHeaders, checkRequest, withHoistedHeaders } from "./request-checks.ts";
import { checkedAtEnd, revocableRequest, revocableResponse } from "./revocable-bodies.ts";
import { addressOf, type Domains, hostedStyleHint } from "./s3-address.ts";
import type { ByteSource, S3Context, S3Request, S3Response } from "./s3-request.ts";
import { isStsRequest, serveSts } from "./sts.ts";

export interface S3ServiceOptions extends Omit<S3Context, "labelOf"> {
  readonly authenticator: Authenticator;
  readonly observer: Observer;
  /** The operator has made the address public, so any host name may point to it. */
  readonly trustHosts: boolean;
  /** Default: every setting has its default. */
  readonly settings?: ClusterSettings | undefined;
  /** Default: the bucket is always in the path. */
  readonly domains?: Domains;
  /** For tests of signatures. Default: the clock of the machine. */
  readonly nowMs?: () => number;
}

/** The request as it was received over HTTP. */
export interface RawRequest extends SignedRequest, HttpClient {
  readonly body: ByteSource;
  readonly isForwarded: boolean;
  readonly isForeign?: boolean | undefined;
  /** Called once the caller is known. It may throw SlowDown. */
  readonly admit?: (caller: S3Caller) => void;
}

export class S3Service {
  readonly #options: S3ServiceOptions & S3Context;
  readonly #authentication: Authentication;

  constructor(options: S3ServiceOptions) {
    const { users, access } = options.authenticator;
    this.#options = { ...options, labelOf: (name) => users?.user(name) && access.labelOf(name) };
    this.#authentication = new Authentication(options.authenticator, options.kernels, options.settings);
  }

  /** Never fails, except by a failed assertion. */
  async handle(raw: RawRequest): Promise<S3Response | S3Error> {
    if (isStsRequest(raw, this.#options.domains)) return await serveSts(this.#options, this.#authentication, raw);
    let cors = NO_HEADERS;
    try {
      const known = whenCaughtUp(this.#options.authenticator.users, (isLast) => this.#authenticate(raw, isLast));
      const request = known instanceof Promise ? await known : known;
      raw.admit?.(request.caller);
      const { origin, "sec-fetch-site": site } = raw.headers;
      const isNonBrowser = request.caller.type === "user" && origin === undefined && site === undefined;
      if (!isNonBrowser || raw.method === "OPTIONS") cors = await this.#checkOrigin(request);
      if (raw.method === "OPTIONS") return { status: 200, headers: cors };
      const result = await this.#perform(request);
      return cors === NO_HEADERS ? result : { ...result, headers: { ...result.headers, ...cors } };
    } catch (error) {
      const failure = this.#failureOf(error, raw.path, /(^|&)versionId=/.test(raw.query));
      const inHost = failure.code === "NoSuchBucket" ? this.#options.domains?.bucketOf(raw.headers["host"]) : undefined;
      const message = inHost === undefined ? failure.message : `${failure.message}. ${hostedStyleHint(inHost)}`;
      return new S3Error(failure.code, message, { ...failure.headers, ...cors });
    }
  }

  #failureOf(error: unknown, path: string, hasVersion: boolean): S3Error {
    return s3Failure(error, { path, hasVersion, observer: this.#options.observer });
  }

  #authenticate(raw: RawRequest, isLast: boolean): S3Request {
    const { nowMs = Date.now } = this.#options;
    const { method, body, address, isSecure } = raw;
    const bucketInHost = this.#options.domains?.bucketOf(raw.headers["host"]);
    const { bucket, key } = addressOf(raw.path, bucketInHost);
    const query = raw.query === "" ? NO_QUERY : new Map(new URLSearchParams(raw.query));
    const now = nowMs();
    const hasGrant = query.has(GRANT_PARAMETER);
    const { caller, signer } = hasGrant
      ? this.#holderOf({ ...raw, bucket, key, query, nowMs: now }, isLast)
      : this.#authentication.senderOf(raw, { query, bucketInHost }, { nowMs: now, isLast });
    const headers = withHoistedHeaders(raw.headers, query);
    const isVirtualHosted = bucketInHost !== undefined;
    return {
      method,
      bucket,
      key,
      isVirtualHosted,
      query: hasGrant ? NO_QUERY : query,
      headers,
      caller,
      address,
      isSecure,
      nowMs: now,
      body,
      signer,
    };
  }

  /** The sender of a URL of `files.presign`. Its preflight request has another method, and needs only a CORS rule. */
  #holderOf(request: Parameters<typeof callerOfUrl>[1] & HttpClient, isLast: boolean): Sender {
    const { authenticator } = this.#options;
    const { method, address } = request;
    const caller =
      method === "OPTIONS"
        ? s3CallerOf(authenticator.access, atAddress(ANONYMOUS, address))
        : callerOfUrl(authenticator, request, { protocol: "s3", address, isLast });
    return { caller, signer: undefined };
  }

  /**
   * Fails with AccessForbidden if the page that sent the request may not do so. Returns the headers for its browser.
   */
  async #checkOrigin(request: S3Request): Promise<Readonly<Record<string, string>>> {
    const { origin, host = "" } = request.headers;
    const servesConsole = !request.isVirtualHosted && (this.#options.trustHosts || isLocalHost(host));
    if (servesConsole && isSameOriginScript(request.headers)) {
      throw new S3Error("AccessForbidden", "An object cannot be loaded as a script by a page of the node's own origin");
    }
    if (
      request.method === "OPTIONS" &&
      (origin === undefined || request.headers["access-control-request-method"] === undefined)
    ) {
      throw new S3Error("BadRequest", "A preflight request needs Origin and Access-Control-Request-Method");
    }
    const cors = origin === undefined || request.bucket === "" ? undefined : await this.#cors(request, origin);
    if (cors !== undefined) return cors;
    if (request.method === "OPTIONS") throw new S3Error("AccessForbidden");
    if (request.caller.grant !== undefined) return NO_HEADERS;
    if (!isForm(request)) this.#rejectCrossOrigin(request); // a form has its signature in the body
    return request.caller.type === "guest" ? SAME_ORIGIN_ONLY : NO_HEADERS;
  }

  /**
   * A signature is permission enough, and an anonymous read gets only public data. Other requests would let any page
   * that a developer visits use the buckets on that machine.
   */
  #rejectCrossOrigin({ caller, method, headers }: S3Request): void {
    const isRead = method === "GET" || method === "HEAD";
    if (caller.type === "user" || (caller.type === "anonymous" && isRead)) return;
    // Without users every guest has full permissions, so a public name must not lead to them.
    const isPublicName = caller.type === "anonymous" && this.#options.domains?.has(headers["host"]) === true;
    const verdict = checkOrigin(headers, { trustHosts: this.#options.trustHosts || isPublicName, allowsLinks: isRead });
    if (verdict.type !== "allowed") throw new S3Error("AccessForbidden", verdict.reason);
  }

  async #cors(
    { method: sent, bucket, headers: given }: S3Request,
    origin: string,
  ): Promise<Readonly<Record<string, string>> | undefined> {
    const settings = await this.#settings(bucket).catch(() => undefined);
    const document = settings?.documents["cors"];
    if (document === undefined) return undefined;
    const names = given["access-control-request-headers"]?.split(",") ?? [];
    const method = given["access-control-request-method"] ?? sent;
    const headers = names.map((name) => name.trim()).filter((name) => name !== "");
    return corsHeaders(await readCors(document), { origin, method, headers });
  }

  async #settings(bucket: string): Promise<BucketSettings> {
    return (await this.#options.store.bucket(bucket)).settings;
  }

  async #perform(received: S3Request): Promise<S3Response> {
    let request = received;
    checkFeatures(request.query);
    const operation = operationOf(request);
    checkRequest(operation, request);
    if (operation.name === "ListBuckets") {
      const { action } = operation;
      if (!isWithinSession(request, { action, bucket: "", key: "" })) throw denied(request.caller, action);
      return listBuckets(this.#options, request);
    }
    // access/current-before-changing. With a document, the node catches up when that has arrived.
    if (changesAccess(operation) ? !(hasDocument(operation) && hasBody(request)) : createsShared(operation, request))
      await this.#options.authenticator.users?.refresh();
    const bucket = operation.name === "CreateBucket" ? undefined : await this.#options.store.bucket(request.bucket);
    checkOwner(bucket, request.headers["x-amz-expected-bucket-owner"]);
    const settings = bucket?.settings;
    if (operation.name === "DeleteObjects") return this.#deleteObjects(request, operation, bucket);
    if (operation.name === "PostObject") return this.#postObject(request, operation, bucket);
    if (testsDeclaredValues(request.bucket, settings)) request = await this.#withDeclaredValues(request, operation);
    const judged = inheritsEncryption(operation.name, request.bucket, settings)
      ? await withUploadEncryption(this.#options, request)
      : request;
    const accesses = accessesOf(operation, request, settings);
    const checks: ObjectChecks = new Map();
    for (const access of accesses) {
      const authorizing = this.#authorize(judged, access, settings, checks);
      if (authorizing !== undefined)
        await authorizing.catch((error: unknown) => this.#explainDenial(request, access, settings, error));
    }
    let context = pinned(this.#options, request.caller, accesses, bucket, checks);
    if (operation.header === "x-amz-copy-source") context = await this.#authorizeSource(context, request);
    if (creations.includes(operation.name)) request = this.#withAcl(request, bucket);
    const revocable = this.#recheckingAcl(revocableRequest(request, accesses), bucket);
    const runWith = (one: S3Request): Promise<S3Response> => runnerOf(operation)(context, one, settings);
    const run = (): Promise<S3Response> =>
      bucket !== undefined && hasDocument(operation)
        ? this.#reauthorizing(revocable, operation, { bucket, accesses, checks }).then(runWith)
        : runWith(revocable);
    try {
      return revocableResponse(request, await audited(operation, request, settings, run));
    } catch (error) {
      // s3/no-key-disclosure
      if (isMissing(error) && !(await this.#mayList(request, settings))) throw new S3Error("AccessDenied");
      throw error;
    }
  }

  async #withDeclaredValues(request: S3Request, operation: S3Operation): Promise<S3Request> {
    return { ...request, declared: await declaredValues(this.#options, operation, request) };
  }

  #withAcl(request: S3Request, bucket: Bucket | undefined): S3Request {
    const acl = bucket && aclOfUpload(this.#options, request, bucket);
    return acl === undefined ? request : { ...request, acl };
  }

  /** s3/authorize-before-body. Fails with AccessDenied. Undefined: allowed, and nothing had to be read for it. */
  #authorize(
    request: S3Request,
    access: Access,
    settings: BucketSettings | undefined,
    checks: ObjectChecks,
  ): Promise<void> | undefined {
    const verdict = isAllowed(this.#options.store, request, access, settings, checks);
    if (verdict === true) return undefined;
    return Promise.resolve(verdict).then((isGranted) => {
      if (!isGranted) throw denied(request.caller, access.action);
    });
  }

  /** A missing object has no ACL that could allow a read. A caller who may list it learns that it is missing. */
  async #explainDenial(
    request: S3Request,
    access: Access,
    settings: BucketSettings | undefined,
    denial: unknown,
  ): Promise<never> {
    if (access.action !== "s3:GetObject" || access.versionId !== undefined || !(await this.#mayList(request, settings)))
      throw denial;
    const isAbsent = await this.#options.store.get(access).then(() => false, isMissing);
    throw isAbsent ? new S3Error("NoSuchKey") : denial;
  }

  /** Reading the source of a copy needs a permission of its own. Returns the context for the copy. */
  async #authorizeSource(context: S3Context, request: S3Request): Promise<S3Context> {
    const { bucket, key, versionId } = copySourceOf(request.headers);
    const { origin } = request.headers;
    // The CORS rule that admitted the request is the target's. It must not open the other buckets to the page.
    if (origin !== undefined && (await this.#cors({ ...request, method: "GET", bucket }, origin)) === undefined) {
      this.#rejectCrossOrigin({ ...request, method: "GET" });
    }
    const source = await this.#options.store.bucket(bucket);
    checkOwner(source, request.headers["x-amz-source-expected-bucket-owner"]);
    const access: Access = { action: "s3:GetObject", bucket, key, versionId };
    const checks: ObjectChecks = new Map();
    await this.#authorize(request, access, source.settings, checks);
    return pinned(context, request.caller, [access], source, checks);
  }

  /** Whether the caller could find the name of this request by listing. */
  async #mayList(request: S3Request, settings: BucketSettings | undefined): Promise<boolean> {
    const access: Access = {
      action: "s3:ListBucket",
      bucket: request.bucket,
      key: "",
      listing: { prefix: request.key },
    };
    return isAllowed(this.#options.store, request, access, settings, new Map()); // reads no object
  }

  /** s3/authorize-when-read. Fails with NoSuchBucket, also if `found` has been replaced by a bucket of its name. */
  async #refreshed(request: S3Request, found: Bucket | undefined): Promise<{ request: S3Request; bucket: Bucket }> {
    const { store, nowMs = Date.now } = this.#options;
    const bucket = await store.bucket(request.bucket);
    if (bucket.id !== found?.id) throw new S3Error("NoSuchBucket");
    return { request: { ...request, nowMs: nowMs() }, bucket };
  }

  /** s3/authorize-when-read. Returns a request whose document is obtained only if its accesses are still allowed. */
  async #reauthorizing(
    request: S3Request,
    operation: S3Operation,
    admitted: { readonly bucket: Bucket; readonly accesses: readonly Access[]; readonly checks: ObjectChecks },
  ): Promise<S3Request> {
    const authorize = async (read: S3Request): Promise<void> => {
      // access/current-before-changing
      if (changesAccess(operation)) await this.#options.authenticator.users?.refresh();
      const { request: now, bucket } = await this.#refreshed(read, admitted.bucket);
      const { settings } = bucket;
      const inherits = inheritsEncryption(operation.name, now.bucket, settings);
      const judged = inherits ? await withUploadEncryption(this.#options, now) : now;
      for (const access of admitted.accesses) await this.#authorize(judged, access, settings, admitted.checks);
    };
    if (!valueDocuments.includes(operation.name)) return checkedAtEnd(request, () => authorize(request));
    // A new policy may test the values even if the previous one did not.
    const read = request.declared === undefined ? await this.#withDeclaredValues(request, operation) : request;
    await authorize(read);
    return read;
  }

  /** s3/authorize-when-read, s3-public/blocked-when-set. Only an upload with a public ACL reads the bucket again. */
  #recheckingAcl(request: S3Request, found: Bucket | undefined): S3Request {
    const { acl } = request;
    if (acl === undefined || !isPublicAcl(acl)) return request;
    return checkedAtEnd(request, async () => checkNewAcl((await this.#refreshed(request, found)).bucket.settings, acl));
  }

  /** The body must be read before the caller is known. Only the fields are read, and their size is limited. */
  async #postObject(received: S3Request, operation: S3Operation, found: Bucket | undefined): Promise<S3Response> {
    if (!isForm(received))
      throw new S3Error("InvalidRequest", "A POST of a bucket needs ?delete, or a form as multipart/form-data");
    const file = new FormBody(received.body, received.headers["content-type"] ?? "");
    const fields = withFileName(await file.fields());
    const { request, bucket } = await this.#refreshed(received, found);
    const form = {
      ...request,
      key: keyOfForm(fields),
      headers: await headersOfForm(fields, request.headers),
      caller: await whenCaughtUp(this.#options.authenticator.users, (isLast) =>
        this.#authentication.callerOfForm(request.caller, fields, isLast),
      ),
    };
    // access/current-before-changing
    if (createsShared(operation, form)) await this.#options.authenticator.users?.refresh();
    const { origin } = request.headers;
    if (origin === undefined || (await this.#cors(request, origin)) === undefined) this.#rejectCrossOrigin(form);
    checkHeaders(operation, form.headers);
    checkOwner(bucket, form.headers["x-amz-expected-bucket-owner"]);
    const { settings } = bucket;
    const declared = await this.#withDeclaredValues(form, operation);
    const accesses = accessesOf(operation, form, settings);
    const checks: ObjectChecks = new Map();
    for (const access of accesses) await this.#authorize(declared, access, settings, checks);
    const context = pinned(this.#options, form.caller, accesses, bucket, checks);
    const upload = this.#withAcl(form, bucket);
    const { body } = this.#recheckingAcl(revocableRequest({ ...upload, body: file }, accesses), bucket);
    return audited(operation, form, settings, () => postObject(context, upload, { file: body, fields }, settings));
  }

  #deleteObjects(request: S3Request, operation: S3Operation, found: Bucket | undefined): Promise<S3Response> {
    const { caller, bucket } = request;
    const settings = found?.settings;
    const action = "s3:DeleteObject";
    // s3/authorize-before-body as far as possible: authorization depends on the keys, which are in the body.
    const mayBeOpen = settings?.documents["policy"] !== undefined || isPublicAcl(settings?.documents["acl"]);
    if (caller.type === "anonymous" && !mayBeOpen) throw denied(caller, action);
    const bypassGovernance = bypassesGovernance(request, settings);
    const actions: readonly S3Action[] = bypassGovernance ? [action, "s3:BypassGovernanceRetention"] : [action];
    const refreshed = lazy(() => this.#refreshed(request, found));
    const rules: DeleteRules = {
      bypassGovernance,
      authorize: async (key, versionId, ifMatch) => {
        const now = await refreshed();
        const checks: ObjectChecks = new Map();
        for (const one of confirmsEtag(ifMatch) ? [...actions, "s3:GetObject" as const] : actions) {
          const access = { action: one, bucket, key, versionId };
          if (!(await isAllowedInTurn(this.#options.store, now.request, access, now.bucket.settings, checks)))
            throw denied(caller, one);
        }
        return checks.get(key);
      },
      failureOf: (error, hasVersion) => this.#failureOf(error, `/${bucket}?delete`, hasVersion),
    };
    const anyKey = actions.flatMap((one) =>
      [undefined, null].map((versionId) => ({ action: one, bucket, key: "", versionId })),
    );
    const context = pinned(this.#options, caller, anyKey, found);
    return audited(operation, request, settings, () => deleteObjects(context, request, rules));
  }
}

type Bucket = BucketInfo & BucketIdentity & { readonly settings: BucketSettings };

/** Pins the bucket, unless the caller would have these accesses to any bucket and object with these names. */
function pinned(
  context: S3Context,
  caller: S3Caller,
  accesses: readonly Access[],
  bucket: Bucket | undefined,
  checks?: ObjectChecks,
): S3Context {
  if (bucket === undefined) return context;
  if ((checks?.size ?? 0) === 0 && accesses.every((access) => hasOwnPermission(caller, access))) return context;
  const { store, subscriptions } = context;
  return {
    ...context,
    store: pinBucket(store, { name: bucket.name, id: bucket.id, checks }),
    subscriptions: subscriptions && {
      notifications: (name) => subscriptions.notifications(name),
      setNotifications: (name, all, user) => subscriptions.setNotifications(name, all, user, bucket.id),
    },
  };
}

/** `expected` is a header such as `x-amz-expected-bucket-owner`. Fails with AccessDenied. */
function checkOwner(bucket: BucketInfo | undefined, expected: string | undefined): void {
  if (expected === undefined || bucket === undefined || expected === ownerId(bucket.owner)) return;
  throw new S3Error("AccessDenied", `The bucket ${bucket.name} is not owned by ${expected}; nothing was changed`);
}

function runnerOf({ name, run }: S3Operation): NonNullable<S3Operation["run"]> {
  if (run === undefined) throw new S3Error("NotImplemented", `${name} is not supported`);
  return run;
}

const NO_HEADERS: Readonly<Record<string, string>> = {};
const NO_QUERY: ReadonlyMap<string, string> = new Map();
