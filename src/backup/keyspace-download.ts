/**
 * Downloads a copy of the keyspace from a node. The copy shows the keyspace at the moment when the node answers. The
 * node holds back the rest of the answer until this side has read what came before.
 * Source  RFC 9112, section 8: an incomplete chunked answer can be told from a complete one.
 */
import type { IncomingMessage } from "node:http";
import https from "node:https";
import * as v from "valibot";
import { AlthingError } from "../base/errors.ts";
import { type AccessKey, RequestSigner } from "../client/request-signer.ts";
import { http } from "../host/node-http.ts";
import { COPY_FAILURE, COPY_PATH } from "../protocols/api/keyspace-copy.ts";
import { reasonOf } from "../client/socket-error.ts";

export interface KeyspaceCopy {
  /** Can be read once. Fails with `AlthingError` when the connection breaks, or when nothing arrives for `timeoutMs`. */
  readonly pieces: AsyncIterable<Uint8Array>;
  /** Ends the download before its end. */
  close(): void;
}

interface CopyOptions {
  readonly signal: AbortSignal;
  /** The longest time without a byte. */
  readonly timeoutMs: number;
  /** An administrator's, for files and tables from another machine. */
  readonly accessKey?: AccessKey | undefined;
}

const refusal = v.object({ error: v.object({ code: v.string(), message: v.string() }) });
const REFUSAL_BYTES_MAX = 64 * 1024;

/** Undefined: the endpoint has no keyspace. Fails with `AlthingError`. */
export async function openKeyspaceCopy(endpoint: string, options: CopyOptions): Promise<KeyspaceCopy | undefined> {
  const response = await call(endpoint, options);
  response.on("error", () => undefined); // the reader of the body gets the error
  if (response.statusCode === 200) {
    return { pieces: piecesOf(response, endpoint, options), close: () => void response.destroy() };
  }
  if (response.statusCode === 404) {
    response.destroy();
    return undefined;
  }
  let text = "";
  for await (const piece of piecesOf(response, endpoint, options)) {
    text += Buffer.from(piece).toString();
    if (text.length > REFUSAL_BYTES_MAX) break;
  }
  throw refused(text, response.statusCode ?? 0, endpoint);
}

function call(endpoint: string, { signal, timeoutMs, accessKey }: CopyOptions): Promise<IncomingMessage> {
  const url = new URL(COPY_PATH, endpoint);
  const client = url.protocol === "https:" ? https : http;
  const plain = { method: "GET", path: COPY_PATH, headers: { host: url.host } };
  const headers = accessKey === undefined ? {} : new RequestSigner(accessKey).signed(plain);
  return new Promise((resolve, reject) => {
    const request = client.get(url, { agent: false, signal, headers }, (response) => {
      clearTimeout(timer);
      resolve(response);
    });
    const timer = setTimeout(() => request.destroy(silent(endpoint, timeoutMs)), timeoutMs);
    request.on("error", (error) => {
      clearTimeout(timer);
      reject(error instanceof AlthingError ? error : brokenOff(endpoint, error));
    });
  });
}

async function* piecesOf(
  response: IncomingMessage,
  endpoint: string,
  { timeoutMs }: CopyOptions,
): AsyncGenerator<Uint8Array, void, undefined> {
  const timer = setTimeout(() => response.destroy(silent(endpoint, timeoutMs)), timeoutMs);
  try {
    for await (const piece of response) {
      timer.refresh(); // the timeout is for each piece, not for the whole copy, because that depends on the size
      yield piece as Uint8Array; // a Buffer, because no encoding is set
    }
    const failure = response.trailers[COPY_FAILURE];
    if (failure !== undefined) throw failed(decodeURIComponent(failure));
  } catch (error) {
    throw error instanceof AlthingError ? error : brokenOff(endpoint, error);
  } finally {
    clearTimeout(timer);
  }
}

const silent = (endpoint: string, timeoutMs: number): AlthingError =>
  new AlthingError("TIMEOUT", `Cannot copy the keyspace of ${endpoint}: no data for ${timeoutMs} ms`, {
    details: { next: "run it again, with a longer timeout if tablets are slow to respond" },
  });

const brokenOff = (endpoint: string, cause: unknown): AlthingError =>
  new AlthingError(
    "UNREACHABLE",
    `Cannot copy the keyspace of ${endpoint}: the connection broke (${reasonOf(cause)})`,
    {
      details: { next: "run it again" },
      cause,
    },
  );

const failed = (message: string, remoteCode?: string): AlthingError =>
  new AlthingError("UNREACHABLE", message, {
    details: { remoteCode, next: "run it again, or use the endpoint of another node" },
  });

function refused(text: string, status: number, endpoint: string): AlthingError {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    json = undefined; // the answer comes from something else, a proxy for example
  }
  const parsed = v.safeParse(refusal, json);
  if (!parsed.success) return failed(`Cannot copy the keyspace of ${endpoint}: it answers with status ${status}`);
  return failed(parsed.output.error.message, parsed.output.error.code);
}
