/**
 * `GET`, `HEAD`, `PUT` and `DELETE` of `/_althing/v1/files/BUCKET/KEY`: streams the contents of files.
 * Leaves  everything else about files to `file-routes.ts`.
 * Source  RFC 9110, sections 8.8.3 (ETag), 13.1 (conditions) and 14 (ranges); RFC 1864 (Content-MD5).
 *
 * file-http/backpressure. Uploads and downloads are streamed with backpressure: a slow disk pauses the client, and a
 *     slow client pauses the read. So this node's memory use does not depend on the file size.
 * file-http/abort-on-failure. If a download fails partway, the connection is aborted, so that the client cannot mistake
 *     it for complete.
 * file-http/sandboxed. A file that is shown in a browser is sandboxed: its scripts cannot call this API, although it
 *     has the same origin. It is never served as a script to a page of this origin.
 * file-http/nothing-ignored. A parameter or condition that the request's method would ignore is rejected.
 */

import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from "node:http";
import { accountOf } from "../../access/principal.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Resource } from "../../base/ledger.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { bucketAndPrefix } from "../../fs/files/file-path.ts";
import type { OpenedFile, WriteTarget } from "../../fs/files/file-service.ts";
import { requestTokenIn, TOKEN_HEADER } from "../../fs/files/request-tokens.ts";
import type { ChunkDigest, StoredFiles, VersionRequest } from "../../fs/files/stored-files.ts";
import { isOrigin } from "../../fs/files/traced-service.ts";
import { ObjectStoreError } from "../../fs/objects/object-store.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { Observer } from "../../ports/observer.ts";
import { accessesToMatch } from "../../services/files/file-denial.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { UPLOAD_BYTES_MAX } from "../client-budget.ts";
import { isSameOriginScript } from "../http/origin-guard.ts";
import { respondJson } from "../http/respond.ts";
import { ResponseMemory } from "../http/response-memory.ts";
import { headerText } from "../s3/attributes.ts";
import { startDigests } from "../s3/body-digests.ts";
import { bareEtag, isFresh, readConditions } from "../s3/conditions.ts";
import { discardBody, HttpBody } from "../s3/http-body.ts";
import { failDownload, sendDownload } from "./api-body.ts";
import { type FileGuard, signedDigest } from "./file-guard.ts";

export const FILES_PATH: string = `${API_PREFIX}files/`;

/** An upload is aborted if the client sends nothing for this long. */
const IDLE_MS = 60_000;

export class FileContents {
  readonly #files: StoredFiles;
  readonly #guard: FileGuard;
  readonly #observer: Observer;
  readonly #transfers: Resource;

  constructor(files: StoredFiles, guard: FileGuard, observer: Observer, transfers: Resource) {
    this.#transfers = transfers;
    this.#files = files;
    this.#guard = guard;
    this.#observer = observer;
  }

  /** False: the request is for the JSON API. */
  serve(request: IncomingMessage, response: ServerResponse): boolean {
    const { method = "" } = request;
    if (method !== "GET" && method !== "HEAD" && method !== "PUT" && method !== "DELETE") return false;
    const url = new RequestUrl(request.url ?? "");
    const body = new HttpBody(request, response, IDLE_MS);
    const served =
      method === "PUT" ? this.#write(url, request, response, body) : this.#respond(method, url, request, response);
    served.catch((error: unknown) => {
      if (!request.complete && !response.destroyed && !response.headersSent)
        discardBody(request, response, body.expectsContinue);
      failDownload(response, error, url.truncatedPath, this.#observer); // file-http/abort-on-failure
    });
    return true;
  }

  async #respond(method: string, url: RequestUrl, request: IncomingMessage, response: ServerResponse): Promise<void> {
    request.resume();
    const path = url.path();
    const { headers } = request;
    if (method === "DELETE") {
      rejectOthers(url, request, { parameters: [], hasConditions: false });
      const { admitting } = await this.#guard.checkTransfer(response, ["s3:DeleteObject", path]);
      await this.#files.pinnedTo(admitting).call("remove", { paths: [path] });
      respondJson(response, 200, "{}\n");
      return;
    }
    if (isSameOriginScript(headers)) {
      // file-http/sandboxed
      throw new AlthingError("ACCESS_DENIED", `Cannot read ${path}: a stored file cannot be a script of this origin`);
    }
    // Other parameters pass, because pages add them to bypass caches. This one would return the wrong version.
    if (url.query.has("versionId")) {
      throw new AlthingError("REQUEST_INVALID", `Cannot read ${path}: the parameter is version here, not versionId`);
    }
    const version = url.query.get("version") ?? undefined;
    const versionId = version === "null" ? null : version;
    const { principal, admitting } = await this.#guard.checkTransfer(response, ["s3:GetObject", path, { versionId }]);
    const memory = new ResponseMemory(this.#transfers, accountOf(principal), response);
    // Only Set-Cookie is a list
    const conditions = readConditions(headers as Readonly<Record<string, string | undefined>>);
    const versionRequest: VersionRequest = {
      path,
      conditions,
      ...(versionId === undefined ? {} : { version: versionId }),
    };
    try {
      await this.#read(this.#files.pinnedTo(admitting), memory, versionRequest, headers, response);
    } catch (error) {
      if (!(error instanceof ObjectStoreError) || error.reason !== "not-modified") throw error;
      response.writeHead(304, { etag: `"${String(error.details["etag"])}"` }).end();
    }
  }

  async #read(
    files: StoredFiles,
    memory: ResponseMemory,
    versionRequest: VersionRequest,
    headers: IncomingMessage["headers"],
    response: ServerResponse,
  ): Promise<void> {
    const range = rangeOf(headers.range);
    const ifRange = headers["if-range"]?.toString();
    if (range === undefined) return await this.#send(memory, await files.open(versionRequest), undefined, response);
    if (range.type === "range" && ifRange === undefined) {
      const { from, to } = range;
      return await this.#send(memory, await files.open({ ...versionRequest, from, to }), range, response);
    }
    // The range depends on the file, so the second call must find the same one.
    const { file, bytes } = await files.open({ ...versionRequest, to: 0 });
    await bytes[Symbol.asyncIterator]().return?.();
    const given = range.type === "last" ? { from: Math.max(0, file.size - range.count) } : range;
    const part = isFresh(ifRange, file) ? given : undefined;
    await this.#send(memory, await files.open({ ...versionRequest, ...part, ifMatch: file.etag }), part, response);
  }

  /** file-http/backpressure, file-http/abort-on-failure */
  async #send(
    memory: ResponseMemory,
    { file, bytes }: OpenedFile,
    range: { readonly from: number; readonly to?: number } | undefined,
    response: ServerResponse,
  ): Promise<void> {
    const from = range?.from ?? 0;
    const to = Math.min(range?.to ?? file.size, file.size);
    const headers: OutgoingHttpHeaders = {
      "accept-ranges": "bytes",
      etag: `"${file.etag}"`,
      "last-modified": new Date(file.modifiedMs).toUTCString(),
      "content-type": headerText(file.contentType ?? "application/octet-stream"),
      "x-content-type-options": "nosniff",
      "content-security-policy": "sandbox", // file-http/sandboxed
    };
    const isBeyondEnd = range !== undefined && from >= file.size;
    const status = isBeyondEnd ? 416 : range === undefined ? 200 : 206;
    headers["content-length"] = isBeyondEnd ? 0 : to - from;
    if (range !== undefined) headers["content-range"] = `bytes ${isBeyondEnd ? "*" : `${from}-${to - 1}`}/${file.size}`;
    if (response.req.method !== "HEAD" && from < to) {
      await memory.reserveDownload(bytes, to - from);
      return await sendDownload(response, bytes, status, headers, (part) => this.#files.recycle(part));
    }
    try {
      response.writeHead(status, headers).end();
    } finally {
      await bytes[Symbol.asyncIterator]().return?.();
    }
  }

  /** file-http/backpressure */
  async #write(url: RequestUrl, request: IncomingMessage, response: ServerResponse, body: HttpBody): Promise<void> {
    const target = targetOf(url, request);
    const toMatch = accessesToMatch(target.path, target.type === "file" ? target.ifMatch : undefined);
    const { principal, admitting } = await this.#guard.checkTransfer(response, ["s3:PutObject", target.path], toMatch);
    const authorizeLink = async (key: string): Promise<void> => {
      const { bucket } = bucketAndPrefix("write", target.path);
      if (await this.#guard.allows(request, principal, [["s3:PutObject", `${bucket}/${key}`]])) return;
      const why = `it has a hard link that ${principal.user} may not write; nothing was appended`;
      throw new AlthingError("ACCESS_DENIED", `Cannot append to ${target.path}: ${why}`);
    };
    const md5Header = request.headers["content-md5"];
    const md5 = md5Header === undefined ? undefined : digestIn(String(md5Header));
    const byteCount = Number(request.headers["content-length"] ?? Number.POSITIVE_INFINITY);
    new ResponseMemory(this.#transfers, accountOf(principal), response).reserve(Math.min(byteCount, UPLOAD_BYTES_MAX));
    const sha256 = signedDigest(request.headers);
    const digests = startDigests(nodeKernels, sha256 === undefined ? ["md5"] : ["md5", "sha256"], byteCount);
    const digest: ChunkDigest = {
      update: (chunk) => digests.update(chunk),
      digest: async () => {
        const [found = EMPTY_BYTES, signed = EMPTY_BYTES] = await digests.digest();
        if (sha256 === undefined || sha256 === signed.toHex()) return found;
        throw writeError(target.path, "its SHA-256 is not the one in x-amz-content-sha256; nothing was written");
      },
    };
    try {
      const files = this.#files.pinnedTo(admitting);
      const options = { md5, digest, authorizeLink, request: requestTokenIn(request.headers[TOKEN_HEADER]) };
      const written = await files.receive(target, chunksOf(body, target.path), options);
      respondJson(response, 200, `${JSON.stringify(written)}\n`);
    } finally {
      digests.abandon();
    }
  }
}

async function* chunksOf(body: HttpBody, path: string): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    for (let chunk = await body.next(); chunk !== undefined; chunk = await body.next()) yield chunk;
  } catch (cause) {
    if (!(cause instanceof S3Error)) throw cause;
    throw new AlthingError("REQUEST_INVALID", `Cannot write ${path}: its bytes did not arrive; nothing was written`, {
      cause,
    });
  }
}

/** The path and query of a request. Reading them fails with REQUEST_INVALID. */
class RequestUrl {
  readonly query: URLSearchParams;
  readonly #rawPath: string;

  constructor(url: string) {
    const at = url.indexOf("?");
    this.#rawPath = at === -1 ? url : url.slice(0, at);
    this.query = new URLSearchParams(at === -1 ? "" : url.slice(at + 1));
  }

  get truncatedPath(): string {
    return this.#rawPath.slice(0, 256);
  }

  path(): string {
    try {
      return decodeURIComponent(this.#rawPath.slice(FILES_PATH.length));
    } catch (cause) {
      const reason = "its path is not percent-encoded UTF-8";
      throw new AlthingError("REQUEST_INVALID", `Cannot serve ${this.truncatedPath}: ${reason}`, { cause });
    }
  }
}

/** file-http/nothing-ignored. Fails with REQUEST_INVALID. */
function rejectOthers(
  url: RequestUrl,
  { headers }: IncomingMessage,
  { parameters, hasConditions }: { readonly parameters: readonly string[]; readonly hasConditions: boolean },
): void {
  const unknown = [...url.query.keys()].find((name) => !parameters.includes(name));
  if (unknown !== undefined) throw writeError(url.path(), `the query has an unknown field ${unknown.slice(0, 64)}`);
  const ignored = Object.keys(headers).find((name) =>
    name === "if-match" || name === "if-none-match"
      ? !hasConditions
      : /^(if-unmodified-since$|content-range$|x-althing-(?!metadata$|origin$)|x-amz-(?!date$|content-sha256$))/.test(
          name,
        ),
  );
  if (ignored !== undefined) throw writeError(url.path(), `the header ${ignored.slice(0, 64)} is not supported here`);
  if (/gzip|deflate|br|zstd/i.test(headers["content-encoding"] ?? ""))
    throw writeError(url.path(), "its Content-Encoding would not be stored; omit the header, or use S3");
}

function targetOf(url: RequestUrl, request: IncomingMessage): WriteTarget {
  const path = url.path();
  const { query } = url;
  const { headers } = request;
  const [upload, token] = [query.get("upload"), query.get("append")];
  const parameters = token !== null ? ["append"] : upload !== null ? ["upload", "part"] : [];
  rejectOthers(url, request, { parameters, hasConditions: parameters.length === 0 });
  const origin = headers["x-althing-origin"]?.toString();
  if (origin !== undefined && !isOrigin(origin)) throw writeError(path, "x-althing-origin must be the id of a run");
  const traced = origin === undefined ? {} : { origin };
  if (token === "") throw new AlthingError("REQUEST_INVALID", `Cannot append to ${path}: its token is empty`);
  // Every later append with `append=true` would count as a retry of the first. A percent-encoded token is meant as one.
  if (/\?append=(true|yes|on|1)(&|$)/i.test(request.url ?? ""))
    throw writeError(path, "append is no flag; give each append a random token");
  if (token !== null) return { type: "append", path, token, ...traced };
  if (upload !== null) {
    const part = Number(query.get("part"));
    if (Number.isSafeInteger(part) && part >= 1) return { type: "part", path, upload, part };
    throw writeError(path, "part must be an integer of at least 1");
  }
  const [match, none] = [headers["if-match"], headers["if-none-match"]];
  if (none !== undefined && none !== "*") throw writeError(path, "if-none-match can only be * here");
  const contentType = headers["content-type"];
  const metadata = headers["x-althing-metadata"];
  return {
    type: "file",
    path,
    ...(contentType === undefined ? {} : { contentType }),
    ...(metadata === undefined ? {} : { metadata: metadataIn(path, String(metadata)) }),
    ...(match === undefined ? {} : { ifMatch: bareEtag(match) }),
    ...(none === undefined ? {} : { createNew: true }),
    ...traced,
  };
}

/** Percent-encoded JSON, because the names and values of headers are not Unicode. */
function metadataIn(path: string, header: string): Readonly<Record<string, string>> {
  try {
    const json = JSON.parse(decodeURIComponent(header)) as unknown;
    if (typeof json === "object" && json !== null && Object.values(json).every((value) => typeof value === "string"))
      return json as Readonly<Record<string, string>>; // checked on the line above
  } catch {
    // reported below, like JSON of the wrong shape
  }
  throw writeError(path, "x-althing-metadata must be a JSON object of strings, percent-encoded");
}

function digestIn(header: string): Uint8Array {
  const bytes = Buffer.from(header, "base64");
  if (bytes.length === 16) return bytes;
  throw new AlthingError("REQUEST_INVALID", "Cannot write the file: content-md5 must be 16 bytes in base64");
}

const writeError = (path: string, reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot write ${path.slice(0, 256)}: ${reason}`);

type Range =
  | { readonly type: "range"; readonly from: number; readonly to: number }
  /** The last bytes of the file. */
  | { readonly type: "last"; readonly count: number };

/** Undefined: serve the whole file. That includes multiple ranges and units other than bytes, as RFC 9110 allows. */
function rangeOf(header: string | undefined): Range | undefined {
  const [, first = "", last = ""] = /^bytes=(\d{0,15})-(\d{0,15})$/.exec(header ?? "") ?? [];
  if (first !== "") {
    const to = last === "" ? Number.MAX_SAFE_INTEGER : Number(last) + 1;
    return to <= Number(first) ? undefined : { type: "range", from: Number(first), to };
  }
  return last === "" ? undefined : { type: "last", count: Number(last) };
}
