/**
 * S3 over `node:http`: builds the request, and sends the response.
 *
 * s3-http/backpressure. A response is read from the store no faster than the client reads it.
 * s3-http/abort-on-failure. If reading fails partway, the connection is aborted. The client sees fewer bytes than were
 *     declared, never a complete response with a gap. If nothing has been sent yet, it receives an error response.
 */

import { randomBytes } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { AssertionError } from "../../base/assert.ts";
import { hasCode, messageOf } from "../../base/errors.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { field, plainDocument } from "../../wire/aws/xml-writer.ts";
import { isForwarded, TrustedProxies } from "../../wire/trusted-proxies.ts";
import { joinedHeaders } from "../aws/key-authentication.ts";
import type { ClientBudget } from "../client-budget.ts";
import { securityOf } from "../connection-security.ts";
import { branchOfForm, branchOfRequest } from "../request-branch.ts";
import type { Traffic } from "../request-metrics.ts";
import { s3Failure } from "./failure.ts";
import { FORM_TYPE, peekFields } from "./form-body.ts";
import { discardBody, HttpBody } from "./http-body.ts";
import { RequestCharges } from "./request-charges.ts";
import { hasS3Parameter } from "./request-checks.ts";
import type { S3Response } from "./s3-request.ts";
import { type RawRequest, S3Service, type S3ServiceOptions } from "./s3-service.ts";

/** A client that neither sends nor reads for this long is disconnected. */
const IDLE_MS = 60_000;

/** Paths that the port serves itself, and that are also valid bucket names. */
const probes: ReadonlySet<string> = new Set(["/health", "/version", "/metrics", "/livez", "/readyz"]);

/** DeleteObjects and CompleteMultipartUpload, whose bodies can have megabytes and are kept in memory. */
const LARGE_DOCUMENT = /[?&](delete|uploadId)(=|&|$)/;

export interface S3HttpOptions extends S3ServiceOptions {
  readonly budget: ClientBudget;
  /** The service for credentials that name a branch. Fails with NOT_FOUND. Absent: such credentials are invalid. */
  readonly ofBranch?: ((name: string) => Promise<S3Service>) | undefined;
  /** Default: none. */
  readonly proxies?: TrustedProxies;
  /** For tests of slow clients. */
  readonly idleMs?: number;
  /** Records the latency and errors that clients observe. */
  readonly traffic?: Traffic;
}

/** A request as it was received. */
export interface S3HttpRequest extends Pick<RawRequest, "method" | "headers" | "body" | "address" | "isForeign"> {
  readonly url: string;
  readonly isEncrypted: boolean;
  readonly socket: Duplex;
}

/** A response as it is sent. */
export interface S3HttpResponse extends S3Response {
  /** For the header `x-amz-request-id`. */
  readonly id: string;
  readonly isTimedOut: boolean;
  /** The sender closes them when the response has been sent, or its connection has closed. */
  readonly charges?: Pick<RequestCharges, "close">;
}

/** For the header `server`. */
export const SERVER = "Althing";

/** The fields that distinguish S3 requests from others. */
interface RequestHead {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly headers: {
    readonly authorization?: string | undefined;
    readonly host?: string | undefined;
    readonly accept?: string | undefined;
  };
}

export class S3Http {
  readonly #service: S3Service;
  readonly #options: S3HttpOptions;
  readonly #proxies: TrustedProxies;
  /** Request ids only need to be unique: eight digits for this process, and a counter. */
  readonly #idPrefix = randomBytes(4).toString("hex").toUpperCase();
  #requests = 0;

  /** How long a client may neither send nor read. */
  readonly idleMs: number;

  constructor(options: S3HttpOptions) {
    this.idleMs = options.idleMs ?? IDLE_MS;
    this.#options = options;
    this.#proxies = options.proxies ?? new TrustedProxies();
    this.#service = new S3Service(options);
  }

  /** False: the path belongs to another protocol of the port, or a browser is opening the root page. */
  accepts({ method, url = "", headers }: RequestHead): boolean {
    const path = pathOf(url);
    if (!path.startsWith("/")) return false;
    if (this.#options.domains?.bucketOf(headers.host) !== undefined) return true;
    if (path.startsWith("/_")) return false;
    if (headers.authorization?.startsWith("AWS") === true || /[?&](X-Amz-Signature|Signature)=/.test(url)) return true;
    if (path === "/") return headers.accept?.includes("text/html") !== true;
    // Probes do not sign, only read, and send no parameters of S3. Anything else is for a bucket of that name.
    if (probes.has(path)) return (method !== "GET" && method !== "HEAD") || hasS3Parameter(url.slice(path.length));
    return !/^\/v3(beta)?(\/|$)/.test(path);
  }

  /** Errors become responses too. Never fails, except by a failed assertion. */
  async handle(request: S3HttpRequest): Promise<S3HttpResponse> {
    const { method, url, headers, body, address, isEncrypted, isForeign, socket } = request;
    const path = pathOf(url);
    const { traffic } = this.#options;
    const beganMs = traffic?.begin() ?? 0;
    const client = this.#proxies.clientOf(address, headers, isEncrypted);
    const charges = new RequestCharges(this.#options.budget, socket);
    const type = method === "POST" && LARGE_DOCUMENT.test(url) ? "document" : "upload";
    const handled = await this.#route({
      method,
      path,
      query: url.slice(path.length + 1),
      headers,
      body: body instanceof HttpBody ? charges.receive(body, type) : body, // any other is small
      admit: (caller) => charges.admit(caller),
      address: client.address,
      isSecure: client.isSecure,
      isForwarded: isForwarded((name) => headers[name]),
      isForeign,
    });
    const result = charges.respond(handled instanceof S3Error ? "" : handled.body) ?? handled;
    traffic?.end("files", beganMs, result.status >= 500);
    const id = `${this.#idPrefix}${String(this.#requests++).padStart(8, "0")}`;
    const reply = result instanceof S3Error ? errorResponse(result, path, id) : result;
    return {
      status: reply.status,
      body: reply.body ?? "",
      headers: reply.headers ?? {},
      id,
      isTimedOut: result instanceof S3Error && result.code === "RequestTimeout",
      charges,
    };
  }

  #route(raw: RawRequest): Promise<S3Response | S3Error> {
    const branch = branchOfRequest(raw.query === "" ? "" : `?${raw.query}`, raw.headers);
    if (branch !== undefined) return this.#handleIn(branch, raw);
    const type = raw.method === "POST" ? (raw.headers["content-type"] ?? "") : "";
    if (!FORM_TYPE.test(type)) return this.#service.handle(raw);
    // A form has its credentials in the body.
    return peekFields(raw.body, type).then(([fields, body]) => this.#handleIn(branchOfForm(fields), { ...raw, body }));
  }

  async #handleIn(branch: string | undefined, raw: RawRequest): Promise<S3Response | S3Error> {
    const { ofBranch, observer } = this.#options;
    try {
      return await (branch === undefined || ofBranch === undefined ? this.#service : await ofBranch(branch)).handle(
        raw,
      );
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return new S3Error("InvalidAccessKeyId", messageOf(error));
      return s3Failure(error, { path: raw.path, hasVersion: false, observer });
    }
  }

  async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = "GET", url = "/", socket } = request;
    const { idleMs } = this;
    const body = new HttpBody(request, response, idleMs);
    const headers = joinedHeaders(request.headers);
    const { remoteAddress: address = "", isEncrypted, isForeign } = securityOf(socket);
    const result = await this.handle({ method, url, headers, body, address, isEncrypted, isForeign, socket });
    if (response.destroyed) return result.charges?.close();
    response.once("close", () => result.charges?.close());
    if (!request.complete) discardBody(request, response, result.isTimedOut || body.expectsContinue);
    try {
      await send(response, result, { isHead: method === "HEAD", idleMs });
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      const message = messageOf(error);
      const path = pathOf(url).slice(0, 256); // the query may have a customer's key or a session token
      this.#options.observer.observe({ type: "response-aborted", level: "warn", path, message });
      if (response.headersSent) return void response.destroy(); // s3-http/abort-on-failure
      for (const name of Object.keys(result.headers ?? {})) response.removeHeader(name);
      await send(response, unsentFailure(result, error, url), { isHead: method === "HEAD", idleMs });
    }
  }
}

/** s3-http/abort-on-failure. A missing blob must not become NoSuchKey, so errors of the store are not translated. */
export function unsentFailure({ id, headers = {} }: S3HttpResponse, error: unknown, url: string): S3HttpResponse {
  const failure = errorResponse(error instanceof S3Error ? error : new S3Error("InternalError"), pathOf(url), id);
  const cors = Object.entries(headers).filter(([name]) => name === "vary" || name.startsWith("access-control-"));
  return { ...failure, headers: { ...failure.headers, ...Object.fromEntries(cors) }, id, isTimedOut: false };
}

function pathOf(url: string): string {
  const query = url.indexOf("?");
  return query < 0 ? url : url.slice(0, query);
}

function errorResponse(error: S3Error, path: string, id: string): S3Response {
  const { status, code, message, headers } = error;
  if (status === 304) return { status, headers };
  const resource = decoded(path);
  return {
    status,
    headers: { ...headers, "content-type": "application/xml", "x-content-type-options": "nosniff" },
    body: plainDocument(
      "Error",
      field("Code", code),
      field("Message", message),
      field("Resource", resource),
      field("RequestId", id),
    ),
  };
}

function decoded(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

async function send(
  response: ServerResponse,
  { status, headers = {}, body = "", id }: S3HttpResponse,
  options: { readonly isHead: boolean; readonly idleMs: number },
): Promise<void> {
  response.setHeader("x-amz-request-id", id).setHeader("server", SERVER);
  for (const [name, value] of Object.entries(headers)) if (value !== undefined) response.setHeader(name, value);
  response.statusCode = status;
  if (typeof body === "string" || body instanceof Uint8Array) {
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    const hasNoBody = status === 204 || status === 304;
    if (!hasNoBody && !response.hasHeader("content-length")) response.setHeader("content-length", bytes.length);
    // Before `end`: once it knows the length, node:http transcodes the bytes of Content-Disposition.
    response.writeHead(status);
    response.end(options.isHead || hasNoBody ? undefined : bytes);
    return;
  }
  response.setHeader("content-length", body.byteCount);
  for await (const part of body.parts) {
    if (response.destroyed) return; // the client has disconnected; leaving the loop ends the read
    const onWritten = (error?: Error | null): void => (error ? undefined : body.sent?.(part));
    if (!response.write(part, onWritten)) await drained(response, options.idleMs); // s3-http/backpressure
  }
  response.end();
}

/** Resolves when the socket drains or the client disconnects. */
function drained(response: ServerResponse, idleMs: number): Promise<void> {
  return new Promise((resolve) => {
    const socket = response.socket;
    const onTimeout = (): void => void response.destroy();
    const done = (): void => {
      response.off("drain", done).off("close", done);
      socket?.off("timeout", onTimeout).setTimeout(0);
      resolve();
    };
    response.once("drain", done).once("close", done);
    socket?.setTimeout(idleMs).on("timeout", onTimeout); // each byte that the client reads restarts it
  });
}
