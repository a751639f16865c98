/**
 * `FileService` over HTTP, for applications that do not run a node.
 * Leaves  connections to `http/transport.ts`, retries to `http/failover.ts`, and the routes to
 *         `protocols/api/file-routes.ts` and `file-contents.ts`.
 *
 * http-files/idempotent-retries. Only these writes are idempotent, and so retried after an unknown outcome: the parts
 *     and the completion of an upload, the calls marked in `callKinds`, and with their tokens an append and an
 *     unconditional write or removal (file-receipt/exactly-once).
 * http-files/download-failover. If a node fails during a download, the download resumes on another node at the same
 *     offset, and only if the file is unchanged.
 */
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { callKinds } from "../api/file-effects.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import type {
  FileCallName,
  FileCallOptions,
  FileCalls,
  FileService,
  OpenedFile,
  ReadRequest,
  WriteTarget,
  Written,
} from "../fs/files/file-service.ts";
import { Files } from "../fs/files/files.ts";
import { RequestTokens, TOKEN_HEADER } from "../fs/files/request-tokens.ts";
import { digestOf } from "../fs/files/upload.ts";
import { attemptScope } from "../host/attempt-scope.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import type { Clock } from "../ports/clock.ts";
import { clock as sharedClock } from "./clock.ts";
import type { Credentials } from "./credentials.ts";
import { Failover } from "./http/failover.ts";
import { jsonOf } from "./http/response-error.ts";
import { type HttpRequest, type HttpResponse, HttpTransport } from "./http/transport.ts";
import { HttpInodes } from "./http-inodes.ts";

const RETRY_MS = 30_000;

export interface HttpFilesOptions {
  /** The URLs of the nodes, without a path. */
  readonly urls: readonly string[];
  /** Its timers must keep the process alive between retries. */
  readonly clock: Clock;
  readonly credentials?: Credentials | undefined;
  /** How long a request is retried while the cluster is unavailable. Default 30 s. */
  readonly retryForMs?: number;
  /** A request fails when no data moves for this long. Default 30 s. */
  readonly idleTimeoutMs?: number;
}

/** `urls` are the URLs of the nodes, without a path. Opens no connection. */
export function openHttpFiles(urls: readonly string[], credentials?: Credentials): Files {
  const service = new HttpFiles({ urls, credentials, clock: sharedClock });
  const inodes = new HttpInodes({ urls, credentials, clock: sharedClock, timeoutMs: RETRY_MS });
  const handles = { service: inodes, clock: new NodeClock(), client: `${hostname()}, pid ${process.pid}` };
  return new Files(service, {
    clock: sharedClock,
    kernels: nodeKernels,
    random: new NodeRandom(),
    handles,
    currentRun: attemptScope.current,
    branch: credentials?.branch,
  });
}

/** A node sends nothing while it adds up a large folder, or encrypts a copy. */
export const IDLE_TIMEOUT_MS = 30_000;

export class HttpFiles implements FileService {
  readonly #transport: HttpTransport;
  readonly #failover: Failover;
  readonly #retryForMs: number;
  readonly #tokens = new RequestTokens(randomBytes(16).toString("hex"));

  constructor({ urls, clock, credentials, retryForMs = RETRY_MS, idleTimeoutMs = IDLE_TIMEOUT_MS }: HttpFilesOptions) {
    this.#transport = new HttpTransport({ credentials, idleTimeoutMs });
    this.#failover = new Failover(urls, clock);
    this.#retryForMs = retryForMs;
  }

  close(): void {
    this.#transport.closeIdle();
  }

  call<Name extends FileCallName>(
    name: Name,
    request: FileCalls[Name]["request"],
    { signal }: FileCallOptions = {},
  ): Promise<FileCalls[Name]["response"]> {
    const body = Buffer.from(JSON.stringify(request));
    const headers = {
      "content-type": "application/json",
      "content-md5": Buffer.from(digestOf(nodeKernels, body)).toString("base64"),
    };
    const path = `${API_PREFIX}files/${name}`;
    const kind = callKinds[name];
    const readOnly = kind === "read" || (kind === "setting" && Object.keys(request).length === 1);
    const sent = { method: "POST", path, headers, body, readOnly, signal };
    if (name === "remove" && !("ifMatch" in request)) return this.#remove(sent);
    const idempotent = readOnly || kind === "idempotent";
    return this.#sendForJson(sent, idempotent, (endpoint) => (name === "presign" ? { endpoint } : undefined));
  }

  async #remove<T>(request: HttpRequest): Promise<T> {
    try {
      // The files that a repeated removal misses may be those that its first attempt has removed.
      return await this.#sendWithToken(request, { missing: 0 });
    } catch (error) {
      if (!hasCode(error, "DISK_FULL")) throw error;
      return await this.#sendForJson(request, false); // full disks admit a removal, but not its receipt
    }
  }

  /** file-receipt/exactly-once. `ifRepeated` replaces fields of the response after a retry. */
  #sendWithToken<T>(request: HttpRequest, ifRepeated?: object): Promise<T> {
    const { token, header } = this.#tokens.next();
    const headers = { ...request.headers, [TOKEN_HEADER]: header };
    return this.#sendForJson({ ...request, headers }, true, (_, isRepeated) => {
      if (isRepeated) return ifRepeated;
      this.#tokens.release(token);
      return undefined;
    });
  }

  write(target: WriteTarget, body: Uint8Array, md5: Uint8Array, { signal }: FileCallOptions = {}): Promise<Written> {
    const { query, headers } = queryAndHeadersOf(target);
    const request = {
      method: "PUT",
      path: `${pathOf(target.path)}${query}`,
      headers: {
        ...headers,
        ...("origin" in target && { "x-althing-origin": target.origin }),
        "content-md5": Buffer.from(md5).toString("base64"),
      },
      body,
      readOnly: target.type === "part", // a part changes no file until its upload is completed
      signal,
    };
    if (target.type !== "file") return this.#sendForJson(request, true);
    const conditional = target.ifMatch !== undefined || target.createNew === true;
    return conditional ? this.#sendForJson(request, false) : this.#sendWithToken(request);
  }

  async open(request: ReadRequest, { signal }: FileCallOptions = {}): Promise<OpenedFile> {
    const { path, from = 0, to } = request;
    const isEmpty = to !== undefined && to <= from;
    if (isEmpty && request.ifMatch === undefined) {
      const file = await this.call("stat", { path }, signal === undefined ? {} : { signal });
      return { file, bytes: emptyBody };
    }
    const first = await this.#get(isEmpty ? { ...request, to: from + 1 } : request, signal); // HTTP has no empty range
    const file = fileOf(first);
    const end = Math.min(to ?? file.size, file.size);
    if (isEmpty || first.status === 416) {
      first.close();
      return { file, bytes: emptyBody };
    }
    const bytes = this.#resumed(first, { path, from, to: end, ifMatch: file.etag }, signal);
    return { file, bytes: { [Symbol.asyncIterator]: () => closing(bytes, first) } };
  }

  /** http-files/download-failover */
  async *#resumed(
    first: HttpResponse,
    { path, from, to, ifMatch }: Required<ReadRequest>,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    let response = first;
    let at = from;
    for (;;) {
      const before = at;
      try {
        for await (const chunk of response.chunks()) {
          at += chunk.length;
          yield chunk;
        }
        if (at === to) return;
      } catch (error) {
        if (signal?.aborted === true) throw aborted(path, signal);
        // A resumed response that fails before its first byte means that the nodes cannot read the file.
        if (at === before && response !== first) throw unreadable(path, error);
      }
      if (at === to) return;
      this.#failover.advance(response.endpoint);
      response = await this.#get({ path, from: at, to, ifMatch }, signal);
    }
  }

  #get({ path, from = 0, to, ifMatch }: ReadRequest, signal: AbortSignal | undefined): Promise<HttpResponse> {
    const last = to === undefined || to > 1e15 ? "" : to - 1; // a node reads at most 15 digits
    const range = from === 0 && to === undefined ? {} : { range: `bytes=${from}-${last}` };
    const headers = { ...range, ...matchHeader(ifMatch) };
    const options = { idempotent: true, readOnly: true, retryForMs: this.#retryForMs, signal };
    return this.#failover.run(options, async (url) => {
      const response = await this.#transport.open(url, { method: "GET", path: pathOf(path), headers, signal });
      const { status } = response;
      if (status === 206 || status === 416) return response;
      if (status === 200) {
        // The body is the whole file. Without its length, a short body could not be detected.
        const size = Number(response.headers["content-length"]);
        if (from === 0 && size <= (to ?? size)) return response;
        response.close();
        const why = `${url} ignored the range or omitted the length; a proxy must forward Range and Content-Length`;
        throw new AlthingError("REQUEST_INVALID", `Cannot read ${path}: ${why}`);
      }
      await response.bytes(); // rejects with the node's error
      throw new AlthingError("OUTCOME_UNKNOWN", `Cannot read ${path}: ${url} responded with HTTP status ${status}`);
    });
  }

  /** `amend` returns fields that replace those of the response. It gets the URL of the node that has responded. */
  async #sendForJson<T>(
    request: HttpRequest,
    idempotent: boolean,
    amend?: (url: string, isRepeated: boolean) => object | undefined,
  ): Promise<T> {
    const { readOnly = false, signal } = request;
    const options = { idempotent, readOnly, retryForMs: this.#retryForMs, signal };
    let [attempts, last] = [0, ""];
    const body = await this.#failover.run(options, (url) => {
      attempts++;
      last = url;
      return this.#transport.send(url, request);
    });
    const response = jsonOf(body) as T; // written by a node of this version
    const amended = amend?.(last, attempts > 1);
    return amended === undefined ? response : { ...response, ...amended };
  }
}

/** Slashes and `..` are not encoded. Neither the transport nor the node normalizes the path. */
function pathOf(path: string): string {
  if (!path.isWellFormed()) throw new AlthingError("REQUEST_INVALID", `Cannot use ${path}: the path is not Unicode`);
  return `${API_PREFIX}files/${path.split("/").map(encodeURIComponent).join("/")}`;
}

/** No etag contains a character that a header cannot carry, or its replacement. So the node rejects the request. */
const matchHeader = (etag: string | undefined): Readonly<Record<string, string>> =>
  etag === undefined ? {} : { "if-match": `"${etag}"`.replaceAll(/[^ -~]/g, "?") };

function queryAndHeadersOf(target: WriteTarget): {
  readonly query: string;
  readonly headers: Readonly<Record<string, string>>;
} {
  switch (target.type) {
    case "part":
      return {
        query: `?${new URLSearchParams({ upload: target.upload, part: String(target.part) }).toString()}`,
        headers: {},
      };
    case "append": {
      // A node takes a literal `append=1` for a mistake, but here it is a token, such as a sequence number.
      const query = `?${new URLSearchParams({ append: target.token }).toString()}`;
      return { query: query.replace(/(?<==)\w/, (first) => `%${first.charCodeAt(0).toString(16)}`), headers: {} };
    }
    case "file": {
      const { contentType, metadata, ifMatch, createNew } = target;
      return {
        query: "",
        headers: {
          ...(contentType === undefined ? {} : { "content-type": contentType }),
          ...(metadata === undefined ? {} : { "x-althing-metadata": encodeURIComponent(JSON.stringify(metadata)) }),
          ...matchHeader(ifMatch),
          ...(createNew === true ? { "if-none-match": "*" } : {}),
        },
      };
    }
  }
}

function fileOf({ headers, status }: HttpResponse): OpenedFile["file"] {
  const ofRange = /\/(\d+)$/.exec(headers["content-range"] ?? "")?.[1];
  const contentType = headers["content-type"];
  return {
    size: Number(status === 200 ? headers["content-length"] : ofRange),
    etag: (headers.etag ?? "").replace(/^"(.*)"$/, "$1"),
    modifiedMs: Date.parse(headers["last-modified"] ?? ""),
    ...(contentType === undefined ? {} : { contentType }),
  };
}

const emptyBody: AsyncIterable<Uint8Array> = {
  async *[Symbol.asyncIterator]() {
    // no bytes
  },
};

/** Closes the response on `return`, because a generator that has not started does not run its `finally` block. */
function closing(
  bytes: AsyncGenerator<Uint8Array, void, undefined>,
  response: HttpResponse,
): AsyncIterator<Uint8Array, void> {
  return {
    next: () => bytes.next(),
    return: async () => {
      response.close();
      return await bytes.return();
    },
  };
}

const aborted = (path: string, { reason: cause }: AbortSignal): AlthingError =>
  new AlthingError("ABORTED", `Cannot read ${path}: its signal was aborted`, { cause });

const unreadable = (path: string, cause: unknown): AlthingError =>
  new AlthingError(
    "UNREACHABLE",
    `Cannot read ${path}: the download failed twice at the same offset; a replica may be damaged`,
    { cause },
  );
