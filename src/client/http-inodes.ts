/**
 * `InodeService` over HTTP, for the mount and for file handles (design/files.md#the-mount).
 * Leaves  connections to `http/transport.ts`, the order of the nodes to `http/failover.ts`, and the routes to
 *         `protocols/api/inode-routes.ts` and `inode-contents.ts`.
 *
 * http-inodes/retry-everything. Every request is retried through all nodes until its deadline, even while none is
 *     reachable. A change keeps its slot and sequence number, so it is executed once. Only a client that has never had
 *     a response fails after one round, because its address or its certificates are probably wrong.
 * http-inodes/unknown-stays-unknown. Once an attempt of a change may have been executed, the change fails only with a
 *     rejection that its slot has stored, or with an error whose `retry` is `unsafe`.
 * http-inodes/read-failover. If a node fails during a read, the read resumes on another node at the same offset. It
 *     fails with CHECK_FAILED if the file has changed.
 */
import { AlthingError, type ErrorCode } from "../base/errors.ts";
import type { FileCallOptions } from "../fs/files/file-service.ts";
import {
  type Found,
  type InodeCallName,
  type InodeCalls,
  type InodeRead,
  type InodeService,
  type InodeWrite,
  isFinalRejection,
  isSessionEnded,
} from "../fs/inodes/inode-service.ts";
import type { Clock } from "../ports/clock.ts";
import { retry } from "../ports/retry.ts";
import { FOUND_HEADER, INODES_PATH, READ_PATH, WRITE_PATH, writePrefix } from "../wire/inode-wire.ts";
import type { Credentials } from "./credentials.ts";
import { Failover } from "./http/failover.ts";
import { jsonOf } from "./http/response-error.ts";
import { type HttpRequest, type HttpResponse, HttpTransport } from "./http/transport.ts";

export interface HttpInodesOptions {
  /** The URLs of the nodes, without a path. */
  readonly urls: readonly string[];
  /** Its timers must keep the process alive between retries. */
  readonly clock: Clock;
  readonly credentials?: Credentials | undefined;
  /** How long a request is retried while the cluster is unavailable. Default 60 s. */
  readonly timeoutMs?: number | undefined;
  /** The client tries another node when no data moves for this long. It must exceed a wait for a lock. Default 10 s. */
  readonly idleTimeoutMs?: number | undefined;
}

/** Short, so that a hung node does not cost the session. */
const HEARTBEAT_TIMEOUT_MS = 3_000;
const CONNECT_TIMEOUT_MS = 3_000;
/** An attempt gets at least this long, even just before the deadline. */
const ATTEMPT_MS_MIN = 1_000;
const BACKOFF = { initialDelayMs: 20, maxDelayMs: 500, factor: 3 } as const;

const transientCodes: ReadonlySet<string> = new Set<ErrorCode>([
  "UNREACHABLE",
  "TIMEOUT",
  "OUTCOME_UNKNOWN",
  "SESSION_EXPIRED",
  "CLOSED",
  "GROUP_NO_LEADER",
  "GROUP_OVERLOADED",
  "NOT_LEADER",
  "TXN_RETRY",
  "TXN_DEADLOCK",
  "TXN_LOCK_TIMEOUT",
  "TXN_TIMEOUT",
  "SNAPSHOT_TOO_OLD",
]);

interface OpenedRead {
  readonly found: Found;
  readonly response: HttpResponse;
}

export class HttpInodes implements InodeService {
  readonly #transport: HttpTransport;
  readonly #failover: Failover;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  #isClosed = false;
  #hadResponse = false;

  constructor({ urls, clock, credentials, timeoutMs = 60_000, idleTimeoutMs = 10_000 }: HttpInodesOptions) {
    this.#transport = new HttpTransport({ credentials, idleTimeoutMs });
    this.#failover = new Failover(urls, clock);
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** Closes idle connections. Running and later requests try each node once more. */
  close(): void {
    this.#isClosed = true;
    this.#transport.closeIdle();
  }

  call<Name extends InodeCallName>(
    name: Name,
    request: InodeCalls[Name]["request"],
    { signal }: FileCallOptions = {},
  ): Promise<InodeCalls[Name]["response"]> {
    const post = this.#post(`${INODES_PATH}${name}`, Buffer.from(JSON.stringify(request)), "application/json", signal);
    const attemptMs = name === "heartbeat" ? HEARTBEAT_TIMEOUT_MS : undefined;
    return this.#sendForJson({ ...post, readOnly: !("slot" in request) }, attemptMs);
  }

  write(request: InodeWrite, bytes: Uint8Array, { signal }: FileCallOptions = {}): ReturnType<InodeService["write"]> {
    const post = this.#post(WRITE_PATH, bytes, "application/octet-stream", signal, writePrefix(request));
    return this.#sendForJson({ ...post, readOnly: false });
  }

  async read(request: InodeRead, { signal }: FileCallOptions = {}): ReturnType<InodeService["read"]> {
    const first = await this.#openRead(request, signal);
    const chunks = this.#resumed(first, request, signal);
    const iterator: AsyncIterator<Uint8Array, void> = {
      next: () => chunks.next(),
      return: () => {
        first.response.close(); // a generator that has not started does not run its `finally` block
        return chunks.return();
      },
    };
    return { ...first.found, bytes: { [Symbol.asyncIterator]: () => iterator } };
  }

  /** http-inodes/read-failover */
  async *#resumed(
    first: OpenedRead,
    request: InodeRead,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const { path, attributes } = first.found;
    const to = Math.min(request.to, attributes.size);
    let { response } = first;
    let failures = 0;
    for (let at = request.from; ;) {
      let cause: unknown;
      try {
        for await (const chunk of response.chunks()) {
          at += chunk.length;
          failures = 0;
          yield chunk;
        }
      } catch (error) {
        if (signal?.aborted === true) throw error;
        cause = error;
      }
      if (at >= to) return;
      if (++failures > this.#failover.endpoints.length) {
        const why = `every node failed at offset ${at}; a replica may be damaged`;
        throw new AlthingError("UNREACHABLE", `Cannot read ${path}: ${why}`, { cause });
      }
      this.#failover.advance(response.endpoint);
      const next = await this.#openRead({ ...request, from: at, to }, signal);
      ({ response } = next);
      if (next.found.attributes.etag === attributes.etag) continue;
      response.close();
      throw new AlthingError("CHECK_FAILED", `Cannot read ${path}: it has changed during a failover; read it again`);
    }
  }

  #openRead(request: InodeRead, signal: AbortSignal | undefined): Promise<OpenedRead> {
    const post = this.#post(READ_PATH, Buffer.from(JSON.stringify(request)), "application/json", signal);
    return this.#untilDeadline(signal, async (url) => {
      const response = await this.#transport.open(url, { ...post, readOnly: true });
      const header = response.headers[FOUND_HEADER];
      if (response.status === 200 && typeof header === "string")
        return { found: jsonOf(Buffer.from(header, "base64")) as Found, response }; // written by a node of this version
      await response.bytes(); // rejects with the node's error
      throw notFromNode(url, response.status);
    });
  }

  async #sendForJson<T>(request: HttpRequest, attemptMs = Number.POSITIVE_INFINITY): Promise<T> {
    let unknown: AlthingError | undefined;
    try {
      return await this.#untilDeadline(request.signal, async (url, remainingMs) => {
        try {
          const timeoutMs = Math.min(attemptMs, remainingMs);
          const json = jsonOf(await this.#transport.send(url, { ...request, timeoutMs }));
          if (json === undefined) throw notFromNode(url, 200);
          return json as T; // written by a node of this version
        } catch (error) {
          if (error instanceof AlthingError && error.retry === "unsafe") unknown = error;
          throw error;
        }
      });
    } catch (error) {
      if (unknown === undefined || request.readOnly === true || isFinalRejection(error)) throw error;
      if (!(error instanceof AlthingError) || error.retry === "unsafe") throw error;
      // http-inodes/unknown-stays-unknown
      throw new AlthingError("OUTCOME_UNKNOWN", `${unknown.message}; a retry failed with ${error.code}`, {
        cause: error,
      });
    }
  }

  /** http-inodes/retry-everything */
  async #untilDeadline<T>(
    signal: AbortSignal | undefined,
    attempt: (url: string, remainingMs: number) => Promise<T>,
  ): Promise<T> {
    const clock = this.#clock;
    const timeoutMs = this.#timeoutMs;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const retryIf = (error: unknown): boolean =>
      error instanceof AlthingError &&
      transientCodes.has(error.code) &&
      !isSessionEnded(error) &&
      !this.#isClosed &&
      (this.#hadResponse || (error.code !== "UNREACHABLE" && error.details["status"] === undefined));
    // `readOnly`, because the caller decides what an unknown outcome means.
    const round = { idempotent: true, readOnly: true, retryForMs: 0, signal };
    const result = await retry({ clock }, { ...BACKOFF, timeoutMs, signal, retryIf }, () =>
      this.#failover.run(round, (url) => attempt(url, Math.max(ATTEMPT_MS_MIN, deadlineMs - clock.monotonicMs()))),
    );
    this.#hadResponse = true;
    return result;
  }

  #post(
    path: string,
    body: Uint8Array,
    contentType: string,
    signal: AbortSignal | undefined,
    bodyPrefix?: Uint8Array,
  ): HttpRequest {
    const headers = { "content-type": contentType };
    return { method: "POST", path, headers, body, bodyPrefix, connectTimeoutMs: CONNECT_TIMEOUT_MS, signal };
  }
}

const notFromNode = (url: string, status: number): AlthingError =>
  new AlthingError("OUTCOME_UNKNOWN", `Cannot complete the request to ${url}: the response is not from a node`, {
    details: { status },
  });
