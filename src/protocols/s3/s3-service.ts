/**
 * Answers one request of S3: who sent it, what it asks for, whether that is allowed; then the operation has its turn.
 *
 * The order of checks decides which error a request with several faults gets, and what strangers can learn from errors:
 *
 * | Step | Errors |
 * |---|---|
 * | address | InvalidURI |
 * | signature | InvalidAccessKeyId, SignatureDoesNotMatch, RequestTimeTooSkewed, AccessDenied (expired), … |
 * | origin | AccessForbidden: a web page of another origin, without a signature and without a CORS rule |
 * | operation | MethodNotAllowed, NotImplemented |
 * | bucket | NoSuchBucket |
 * | permission | AccessDenied |
 * | arguments and headers | InvalidArgument, InvalidRequest, MissingContentLength, EntityTooLarge, … |
 * | body | IncompleteBody, BadDigest, XAmzContentSHA256Mismatch, MalformedXML, … |
 * | object and conditions | NoSuchKey, NoSuchUpload, PreconditionFailed, NotModified, … |
 *
 * S1. Nothing of a request's body is read before the permission is clear.
 * S2. Whoever may not list a bucket learns nothing about its names: a missing object is AccessDenied to them.
 * S3. The key of a signed request or form is called unknown only after this node has caught up. Clients do not repeat such a request, and a node that has just
 *     started, or a follower, may not have heard of the key yet.
 */
import type { Action, Users } from "../../access/users.ts";
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import type { Observer } from "../../ports/observer.ts";
import { judgeOrigin } from "../http/origin-guard.ts";
import { aclGrants } from "./acl.ts";
import { Authentication, whenCaughtUp } from "./authentication.ts";
import { listBuckets } from "./bucket-operations.ts";
import { copySourceOf } from "./copy-operations.ts";
import { corsHeaders, readCors } from "./cors.ts";
import { deleteObjects } from "./delete-operation.ts";
import { s3Failure } from "./failure.ts";
import { FormBody } from "./form-body.ts";
import { isMissing } from "./object-operations.ts";
import { type Operation, operationOf } from "./operations.ts";
import { isForm, keyOfForm, postObject } from "./post-operation.ts";
import { factsOf, isAllowed } from "./permission.ts";
import type { PolicyFacts } from "./policy.ts";
import { addressOf } from "./s3-address.ts";
import { S3Error } from "./s3-error.ts";
import type { ByteSource, Caller, S3Answer, S3Parts, S3Request } from "./s3-request.ts";
import type { SignedRequest } from "./signature.ts";

export interface S3ServiceOptions extends S3Parts {
  readonly users: Users;
  readonly observer: Observer;
  /** The operator has made the address public, so any host name may point to it. */
  readonly trustHosts: boolean;
  /** For tests of signatures. Default: the clock of the machine. */
  readonly nowMs?: () => number;
}

/** What came over HTTP. */
export interface RawRequest extends SignedRequest {
  readonly body: ByteSource;
  readonly address: string;
  readonly isLocal: boolean;
}

export class S3Service {
  readonly #options: S3ServiceOptions;
  readonly #authentication: Authentication;

  constructor(options: S3ServiceOptions) {
    this.#options = options;
    this.#authentication = new Authentication(options.users, options.kernels);
  }

  /** Never fails, except by a failed assertion. */
  async answer(raw: RawRequest): Promise<S3Answer | S3Error> {
    let cors = NO_HEADERS;
    try {
      const known = whenCaughtUp(this.#options.users, () => this.#authenticate(raw));
      const request = known instanceof Promise ? await known : known;
      const isProgram = request.caller.type === "user" && raw.headers["origin"] === undefined;
      if (!isProgram || raw.method === "OPTIONS") cors = await this.#judgePage(raw, request);
      if (raw.method === "OPTIONS") return { status: 200, headers: cors };
      const answer = await this.#perform(request);
      return cors === NO_HEADERS ? answer : { ...answer, headers: { ...answer.headers, ...cors } };
    } catch (error) {
      const failure = this.#failureOf(error, raw.path, /(^|&)versionId=/.test(raw.query));
      return new S3Error(failure.code, failure.message, { ...failure.headers, ...cors });
    }
  }

  #failureOf(error: unknown, path: string, hasVersion: boolean): S3Error {
    return s3Failure(error, { path, hasVersion, observer: this.#options.observer });
  }

  /** Who sent it. */
  #authenticate(raw: RawRequest): S3Request {
    const { nowMs = Date.now } = this.#options;
    const { method, body, address } = raw;
    const { bucket, key } = addressOf(raw.path, raw.headers["host"] ?? "");
    const query = raw.query === "" ? NO_QUERY : new Map(new URLSearchParams(raw.query));
    const now = nowMs();
    const { caller, signer } = this.#authentication.senderOf(raw, query, now);
    return { method, bucket, key, query, headers: headersOf(raw, query), caller, address, nowMs: now, body, signer };
  }

  /**
   * Whether the page that sent the request may do so. A page cannot sign, so a signature is permission enough; but without one, any page that
   * somebody visits could use a bucket on this machine through the browser. Returns the headers that let the page read the answer.
   */
  async #judgePage(raw: RawRequest, request: S3Request): Promise<Readonly<Record<string, string>>> {
    const { origin } = raw.headers;
    const cors = origin === undefined || request.bucket === "" ? undefined : await this.#cors(request, origin);
    if (cors !== undefined) return cors;
    if (raw.method === "OPTIONS") throw new S3Error("AccessForbidden");
    if (!isForm(request)) this.#refuseForeignPage(request); // a form has its signature in the body
    return NO_HEADERS;
  }

  #refuseForeignPage({ caller, headers }: S3Request): void {
    if (caller.type === "user") return;
    const verdict = judgeOrigin({ host: headers["host"], origin: headers["origin"] }, this.#options.trustHosts);
    if (verdict.type !== "allowed") throw new S3Error("AccessForbidden", verdict.why);
  }

  async #cors(
    { method: sent, bucket, headers: given }: S3Request,
    origin: string,
  ): Promise<Readonly<Record<string, string>> | undefined> {
    const settings = await this.#settings(bucket).catch(() => undefined);
    const document = settings?.documents["cors"];
    if (document === undefined) return undefined;
    const asked = given["access-control-request-headers"];
    const method = sent === "OPTIONS" ? (given["access-control-request-method"] ?? "") : sent;
    const headers =
      asked === undefined
        ? []
        : asked
            .split(",")
            .map((name) => name.trim())
            .filter((name) => name !== "");
    return corsHeaders(await readCors(document), { origin, method, headers });
  }

  async #settings(bucket: string): Promise<BucketSettings> {
    return (await this.#options.store.bucket(bucket)).settings;
  }

  async #perform(request: S3Request): Promise<S3Answer> {
    const operation = operationOf(request);
    const isAboutBucket = operation.on !== "service" && operation.name !== "CreateBucket";
    const settings = isAboutBucket ? (await this.#options.store.bucket(request.bucket)).settings : undefined;
    if (operation.name === "ListBuckets") return this.#listBuckets(request);
    if (operation.name === "DeleteObjects") return this.#deleteObjects(request, settings);
    if (operation.name === "PostObject") return this.#postObject(request, operation, settings);
    const authorizing = this.#authorize(request, operation, settings);
    if (authorizing !== undefined) await authorizing;
    if (operation.header === "x-amz-copy-source") await this.#authorizeSource(request);
    try {
      return await runnerOf(operation)(this.#options, request);
    } catch (error) {
      if (isMissing(error) && !(await this.#mayList(request, settings))) throw new S3Error("AccessDenied"); // S2
      throw error;
    }
  }

  /** S1. Fails with AccessDenied. Undefined: allowed, and nothing had to be read for it. */
  #authorize(
    request: S3Request,
    operation: Operation,
    settings: BucketSettings | undefined,
  ): Promise<void> | undefined {
    const { caller, bucket, key, query } = request;
    const { action, versionAction, right } = operation;
    const asked = query.has("versionId") && versionAction !== undefined ? versionAction : action;
    const versionId = query.get("versionId");
    const prefix = right === "list" && key === "" ? (query.get("prefix") ?? "") : key;
    const facts = (): PolicyFacts => factsOf(request);
    const objectAcl = (): Promise<string | undefined> => this.#objectAcl(bucket, key, versionId);
    const verdict = isAllowed({ caller, action: asked, right, bucket, key, prefix, facts, settings, objectAcl });
    if (verdict === true) return undefined;
    return Promise.resolve(verdict).then((isGranted) => {
      if (!isGranted) throw denied(caller, right);
    });
  }

  async #objectAcl(bucket: string, key: string, versionId: string | undefined): Promise<string | undefined> {
    const version = versionId === undefined ? {} : { versionId: versionId === "null" ? null : versionId };
    try {
      return (await this.#options.store.get({ bucket, key }, version)).info.acl;
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw error;
    }
  }

  /** Reading the source of a copy needs a permission of its own. */
  async #authorizeSource(request: S3Request): Promise<void> {
    const { bucket, key, versionId } = copySourceOf(request.headers);
    const query = new Map(versionId === undefined ? [] : [["versionId", versionId ?? "null"] as const]);
    const source = { ...request, bucket, key, query, method: "GET" };
    await this.#authorize(source, operationOf({ ...source, headers: {} }), await this.#settings(bucket));
  }

  /** Whether the caller could find the name of this request by listing. */
  async #mayList(request: S3Request, settings: BucketSettings | undefined): Promise<boolean> {
    const { caller, bucket, key: prefix } = request;
    const facts = (): PolicyFacts => factsOf(request);
    return isAllowed({ caller, action: "s3:ListBucket", right: "list", bucket, key: "", prefix, facts, settings });
  }

  #listBuckets(request: S3Request): Promise<S3Answer> {
    const { caller } = request;
    if (caller.type === "anonymous") throw new S3Error("AccessDenied");
    const mayList = (bucket: string): boolean =>
      caller.type !== "user" ||
      caller.user.isAdmin ||
      caller.user.rights.some((right) => right.bucket === "*" || right.bucket === bucket);
    return listBuckets(this.#options, request, mayList);
  }

  /** Here the body has to be read before it is known who sends it. Only the fields are, which have a limit. */
  async #postObject(request: S3Request, operation: Operation, settings: BucketSettings | undefined): Promise<S3Answer> {
    if (!isForm(request))
      throw new S3Error("InvalidRequest", "A POST of a bucket needs ?delete, or a form as multipart/form-data");
    const file = new FormBody(request.body, request.headers["content-type"] ?? "");
    const fields = await file.fields();
    const { host, origin, referer } = request.headers;
    const headers = {
      ...Object.fromEntries(fields),
      host,
      origin,
      referer,
      "x-amz-acl": fields.get("acl") ?? fields.get("x-amz-acl"),
    };
    const form = {
      ...request,
      key: keyOfForm(fields),
      headers,
      caller: await whenCaughtUp(this.#options.users, () => this.#authentication.callerOfForm(request.caller, fields)),
    };
    if (request.headers["origin"] !== undefined && (await this.#cors(request, origin ?? "")) === undefined)
      this.#refuseForeignPage(form);
    await this.#authorize(form, operation, settings);
    return postObject(this.#options, form, { file, fields });
  }

  #deleteObjects(request: S3Request, settings: BucketSettings | undefined): Promise<S3Answer> {
    const { caller, bucket } = request;
    // S1 as far as possible: the keys, which decide, are in the body.
    const mayBeOpen =
      settings?.documents["policy"] !== undefined || aclGrants(settings?.documents["acl"], "WRITE", true);
    if (caller.type === "anonymous" && !mayBeOpen) throw denied(caller, "delete");
    const facts = (): PolicyFacts => factsOf(request);
    return deleteObjects(this.#options, request, {
      authorize: async (key, versionId) => {
        const action = versionId === undefined ? "s3:DeleteObject" : "s3:DeleteObjectVersion";
        if (!(await isAllowed({ caller, action, right: "delete", bucket, key, facts, settings })))
          throw denied(caller, "delete");
      },
      failureOf: (error, hasVersion) => this.#failureOf(error, `/${bucket}?delete`, hasVersion),
    });
  }
}

function runnerOf({ name, run }: Operation): NonNullable<Operation["run"]> {
  if (run === undefined) throw new S3Error("NotImplemented", `${name} is not supported`);
  return run;
}

function denied(caller: Caller, right: Action): S3Error {
  if (caller.type !== "user") return new S3Error("AccessDenied");
  const { name } = caller.user;
  const next = `'althing user show ${name}' prints the user's rights; the policy of the bucket may deny more`;
  return new S3Error("AccessDenied", `User ${name} may not ${right} here: ${next}`);
}

const NO_HEADERS: Readonly<Record<string, string>> = {};
const NO_QUERY: ReadonlyMap<string, string> = new Map();

/** Parameters of presigned URLs that are about the signature. The digest of the body is none of them: the body is compared with it. */
const signatureParameters = /^x-amz-(algorithm|credential|date|expires|signedheaders|signature|security-token)$/i;

/**
 * A presigned URL may carry headers of the request in its query. Checksums are left out: SDKs put there that of an empty body, because the body
 * is not known when the URL is made.
 */
function headersOf(raw: RawRequest, query: ReadonlyMap<string, string>): S3Request["headers"] {
  if (query.size === 0) return raw.headers;
  const headers: Record<string, string | undefined> = {};
  for (const [name, value] of query) {
    const lower = name.toLowerCase();
    if (!lower.startsWith("x-amz-") || signatureParameters.test(name) || /^x-amz-(sdk-)?checksum/.test(lower)) continue;
    headers[lower] = value;
  }
  return { ...headers, ...raw.headers };
}
