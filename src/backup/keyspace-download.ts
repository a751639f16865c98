/**
 * Streams a copy of the keyspace from a node. The copy is a snapshot as of the start of the response. The node applies
 * backpressure, so it sends only as fast as the caller reads.
 * Source  RFC 9112, section 8 (an incomplete chunked response is detectable).
 */
import { AlthingError, isCoreError } from "../base/errors.ts";
import type { Credentials } from "../client/credentials.ts";
import { type HttpResponse, HttpTransport } from "../client/http/transport.ts";
import { COPY_FAILURE, COPY_PATH } from "../protocols/api/keyspace-copy.ts";

export interface KeyspaceCopy {
  /** Can be read once. Fails with `AlthingError` if the connection breaks or is idle for `timeoutMs`. */
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Cancels the download. */
  close(): void;
}

interface CopyOptions {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly credentials?: Credentials | undefined;
}

/** Returns undefined if the endpoint has no keyspace. Fails with `AlthingError`. */
export async function openKeyspaceCopy(endpoint: string, options: CopyOptions): Promise<KeyspaceCopy | undefined> {
  const { signal, timeoutMs, credentials } = options;
  const transport = new HttpTransport({ credentials, idleTimeoutMs: timeoutMs });
  try {
    const response = await transport.open(endpoint, { method: "GET", path: COPY_PATH, signal });
    if (response.status === 200) return { chunks: chunksOf(response), close: () => transport.close() };
    if (response.status !== 404) await response.bytes(); // rejects with the node's error
  } catch (error) {
    transport.close();
    throw withAdvice(error);
  }
  transport.close();
  return undefined;
}

async function* chunksOf(response: HttpResponse): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    yield* response.chunks();
    const failure = response.trailers[COPY_FAILURE];
    if (failure !== undefined) throw new AlthingError("UNREACHABLE", decodeURIComponent(failure));
  } catch (error) {
    throw withAdvice(error);
  }
}

function withAdvice(error: unknown): unknown {
  if (!isCoreError(error)) return error;
  const next =
    error.code === "TIMEOUT"
      ? "retry, with a longer timeout if tablets are slow to respond"
      : "retry, or use the endpoint of another node";
  return new AlthingError(error.code, error.message, { details: { ...error.details, next }, cause: error });
}
