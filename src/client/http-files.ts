/**
 * The file API of a cluster over HTTP: `FileService` for programs that do not run a node.
 * Leaves  connections to `http-exchange.ts`, the paths and fields to `protocols/api/file-routes.ts` and `file-contents.ts`.
 * Source  RFC 9110, section 9.2.2 (what may be repeated after a broken connection).
 *
 * H1. A change whose outcome is unknown is repeated only if twice has the effect of once: parts of an upload, its end, appended data with their
 *     token, a file that is written without a condition.
 * H2. A download whose node dies goes on at another node where it stopped, and only if the file is still the same.
 * H3. If no node answers or none has a majority, calls fail at once. They wait only for what may pass: an election, or a busy node.
 *
 * H1 by example: a client uploads part 3 through node 1, which dies. Node 2 gets part 3 again. If the first one had arrived, the second replaces
 * it. A rename is not repeated: the second one would fail because the first has moved the file, and the caller would believe that nothing happened.
 */
import type { IncomingMessage } from "node:http";
import { AlthingError, hasCode } from "../base/errors.ts";
import { checkKnownOptions } from "../base/known-options.ts";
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
import { digestOf } from "../fs/files/upload.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { type Clock, sleep } from "../ports/clock.ts";
import { HttpExchange } from "./http-exchange.ts";
import { jsonOf } from "./node-answer.ts";
import { type AccessKey, RequestSigner } from "./request-signer.ts";

export interface HttpFilesOptions {
  /** The URLs of the nodes, without a path. */
  readonly urls: readonly string[];
  /** Its timers keep the process alive while a call waits. */
  readonly clock: Clock;
  /** Nodes on other machines ask for it. Default: requests are not signed. */
  readonly accessKey?: AccessKey | undefined;
  /** How long a call tries again while the cluster cannot answer. Default 30 s. */
  readonly patienceMs?: number;
  /** X1 of `http-exchange.ts`. Default 30 s. */
  readonly silenceMs?: number;
}

export interface ConnectOptions {
  /** For the files of a cluster on other machines: nodes there ask who you are. `althing key create` makes one. */
  readonly accessKey?: AccessKey;
}

/** `urls` as in `HttpFilesOptions`. */
export function openHttpFiles(urls: readonly string[], options: ConnectOptions = {}): Files {
  checkKnownOptions("connect", options, ["accessKey"]);
  const { accessKey } = options;
  return new Files(new HttpFiles({ urls, accessKey, clock: new NodeClock({ keepsAlive: true }) }), {
    kernels: nodeKernels,
    random: new NodeRandom(),
  });
}

/** H1. False: a repeated call could fail, or undo what others have done meanwhile. */
const isRepeatable: Readonly<Record<FileCallName, boolean>> = {
  buckets: true,
  "create-bucket": false,
  "remove-bucket": false,
  stat: true,
  list: true,
  copy: false,
  rename: false,
  remove: true,
  usage: true,
  quota: true,
  quotas: true,
  snapshots: true,
  "make-snapshot": false,
  "remove-snapshot": false,
  "trash-days": true,
  trash: true,
  restore: false,
  "empty-trash": true,
  locate: true,
  health: true,
  uploads: true,
  "start-upload": true,
  parts: true,
  "complete-upload": true,
  "abort-upload": true,
};

const PAUSES_MS: readonly number[] = [20, 100, 250, 500, 1_000];

interface Plan {
  readonly isRepeatable: boolean;
  readonly signal: AbortSignal | undefined;
}

export class HttpFiles implements FileService {
  readonly #urls: readonly string[];
  readonly #clock: Clock;
  readonly #patienceMs: number;
  readonly #http: HttpExchange;
  /** The node that gets the next call. */
  #node = 0;

  constructor({ urls, clock, accessKey, patienceMs = 30_000, silenceMs = 30_000 }: HttpFilesOptions) {
    this.#urls = urls;
    this.#clock = clock;
    this.#patienceMs = patienceMs;
    this.#http = new HttpExchange(silenceMs, accessKey === undefined ? undefined : new RequestSigner(accessKey));
  }

  /** Closes idle connections. */
  close(): void {
    this.#http.close();
  }

  call<Name extends FileCallName>(
    name: Name,
    request: FileCalls[Name]["request"],
    { signal }: FileCallOptions = {},
  ): Promise<FileCalls[Name]["answer"]> {
    const body = Buffer.from(JSON.stringify(request));
    const headers = {
      "content-type": "application/json",
      "content-md5": Buffer.from(digestOf(nodeKernels, body)).toString("base64"),
    };
    return this.#try({ isRepeatable: isRepeatable[name], signal }, async (url) => {
      const path = `${API_PREFIX}files/${name}`;
      const answer = await this.#http.send(url, { method: "POST", path, headers, body, signal });
      return jsonOf(await this.#http.whole(answer)) as FileCalls[Name]["answer"]; // of this version's node
    });
  }

  write(target: WriteTarget, body: Uint8Array, md5: Uint8Array, { signal }: FileCallOptions = {}): Promise<Written> {
    const { query, headers } = placeOf(target);
    const request = {
      method: "PUT",
      path: `${pathOf(target.path)}${query}`,
      headers: { ...headers, "content-md5": Buffer.from(md5).toString("base64") },
      body,
      signal,
    };
    const hasCheck = target.type === "file" && (target.ifMatch !== undefined || target.createNew === true);
    return this.#try({ isRepeatable: !hasCheck, signal }, async (url) => {
      return jsonOf(await this.#http.whole(await this.#http.send(url, request))) as Written;
    });
  }

  async open(request: ReadRequest, { signal }: FileCallOptions = {}): Promise<OpenedFile> {
    const { path, from = 0, to } = request;
    if (to !== undefined && to <= from) {
      const file = await this.call("stat", { path }, signal === undefined ? {} : { signal });
      return { file, bytes: nothing };
    }
    const first = await this.#get(request, signal);
    const file = fileOf(first);
    const end = Math.min(to ?? file.size, file.size);
    if (first.statusCode === 416) {
      first.resume();
      return { file, bytes: nothing };
    }
    const bytes = this.#resumed(first, { path, from, to: end, ifMatch: file.etag }, signal);
    return { file, bytes: { [Symbol.asyncIterator]: () => closing(bytes, first) } };
  }

  /** H2 */
  async *#resumed(
    first: IncomingMessage,
    { path, from, to, ifMatch }: Required<ReadRequest>,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    let answer = first;
    let at = from;
    for (;;) {
      const before = at;
      try {
        for await (const piece of this.#http.pieces(answer)) {
          at += piece.length;
          yield piece;
        }
        if (at === to) return;
      } catch (error) {
        if (signal?.aborted === true) throw aborted(path, signal);
        // A node that breaks off again and again without a byte says that it cannot read the file.
        if (at === before && answer !== first) throw brokenOff(path, error);
      }
      if (at === to) return;
      this.#node++;
      answer = await this.#get({ path, from: at, to, ifMatch }, signal);
    }
  }

  #get({ path, from = 0, to, ifMatch }: ReadRequest, signal: AbortSignal | undefined): Promise<IncomingMessage> {
    const range = from === 0 && to === undefined ? {} : { range: `bytes=${from}-${to === undefined ? "" : to - 1}` };
    const headers = { ...range, ...(ifMatch === undefined ? {} : { "if-match": `"${ifMatch}"` }) };
    return this.#try({ isRepeatable: true, signal }, async (url) => {
      const answer = await this.#http.send(url, { method: "GET", path: pathOf(path), headers, signal });
      const { statusCode } = answer;
      if (statusCode === 200 || statusCode === 206 || statusCode === 416) return answer;
      await this.#http.whole(answer); // fails with the error that it has
      throw new AlthingError("OUTCOME_UNKNOWN", `Cannot read ${path}: ${url} answered with status ${statusCode}`);
    });
  }

  /** H1, H3 */
  async #try<T>({ isRepeatable: mayRepeat, signal }: Plan, send: (url: string) => Promise<T>): Promise<T> {
    const until = this.#clock.monotonicMs() + this.#patienceMs;
    let mayRecover = false;
    /** Of a node that answers: it knows more than that another one cannot be reached. */
    let refusal: unknown;
    for (let tries = 1; ; tries++) {
      const node = this.#node;
      try {
        return await send(this.#urls[node % this.#urls.length] ?? "");
      } catch (error) {
        const trouble = troubleOf(error);
        if (trouble === "final" || (trouble === "unknown" && !mayRepeat) || signal?.aborted === true) throw error;
        if (node === this.#node) this.#node++;
        if (trouble !== "unreachable") refusal = error;
        mayRecover ||= trouble === "busy" || trouble === "unknown";
        if (tries % this.#urls.length > 0) continue;
        if (!mayRecover || this.#clock.monotonicMs() > until) throw refusal ?? error;
        mayRecover = false;
        const round = tries / this.#urls.length - 1;
        await sleep(this.#clock, PAUSES_MS[Math.min(round, PAUSES_MS.length - 1)] ?? 0, signal);
      }
    }
  }
}

type Trouble =
  /** Another try would end in the same way. */
  | "final"
  /** The change may have happened. */
  | "unknown"
  | "unreachable"
  /** Nothing was done, and in a moment it may work. */
  | "busy"
  /** Nothing was done, because the node sees no majority. */
  | "no-majority";

function troubleOf(error: unknown): Trouble {
  if (!(error instanceof AlthingError)) return "final";
  switch (error.code) {
    case "UNREACHABLE":
      return "unreachable";
    case "GROUP_NO_LEADER":
      return error.details["missing"] === undefined ? "busy" : "no-majority";
    case "GROUP_OVERLOADED":
    case "NOT_LEADER":
    case "CLOSED":
      return "busy";
    case "OUTCOME_UNKNOWN":
    case "TIMEOUT":
    case "SESSION_EXPIRED":
      return "unknown";
    default:
      return "final";
  }
}

/** A slash stays; `..` does too, because nobody resolves the path on its way. */
const pathOf = (path: string): string => `${API_PREFIX}files/${path.split("/").map(encodeURIComponent).join("/")}`;

function placeOf(target: WriteTarget): { readonly query: string; readonly headers: Readonly<Record<string, string>> } {
  switch (target.type) {
    case "part":
      return {
        query: `?${new URLSearchParams({ upload: target.upload, part: String(target.part) }).toString()}`,
        headers: {},
      };
    case "append":
      return { query: `?${new URLSearchParams({ append: target.token }).toString()}`, headers: {} };
    case "file": {
      const { contentType, metadata, ifMatch, createNew } = target;
      return {
        query: "",
        headers: {
          ...(contentType === undefined ? {} : { "content-type": contentType }),
          ...(metadata === undefined ? {} : { "x-althing-metadata": encodeURIComponent(JSON.stringify(metadata)) }),
          ...(ifMatch === undefined ? {} : { "if-match": `"${ifMatch}"` }),
          ...(createNew === true ? { "if-none-match": "*" } : {}),
        },
      };
    }
  }
}

function fileOf({ headers, statusCode }: IncomingMessage): OpenedFile["file"] {
  const ofRange = /\/(\d+)$/.exec(headers["content-range"] ?? "")?.[1];
  const contentType = headers["content-type"];
  return {
    size: Number(statusCode === 200 ? headers["content-length"] : ofRange),
    etag: (headers.etag ?? "").replace(/^"(.*)"$/, "$1"),
    modifiedMs: Date.parse(headers["last-modified"] ?? ""),
    ...(contentType === undefined ? {} : { contentType }),
  };
}

const nothing: AsyncIterable<Uint8Array> = {
  async *[Symbol.asyncIterator]() {
    // no bytes
  },
};

/** A generator that was never begun does not run its `finally`, so the answer is closed here. */
function closing(
  bytes: AsyncGenerator<Uint8Array, void, undefined>,
  answer: IncomingMessage,
): AsyncIterator<Uint8Array, void> {
  return {
    next: () => bytes.next(),
    return: async () => {
      if (!answer.complete) answer.destroy();
      return await bytes.return();
    },
  };
}

const aborted = (path: string, { reason: cause }: AbortSignal): AlthingError =>
  new AlthingError("ABORTED", `Cannot read ${path}: its signal was aborted`, { cause });

const brokenOff = (path: string, cause: unknown): unknown =>
  hasCode(cause, "OUTCOME_UNKNOWN") || !(cause instanceof AlthingError)
    ? new AlthingError("UNREACHABLE", `Cannot read ${path}: the nodes break off; one of its copies may be damaged`, {
        cause,
      })
    : cause;
