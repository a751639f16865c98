/** Bodies of the HTTP API: requests that are buffered within a limit, and downloads that are streamed. */

import { once } from "node:events";
import type { OutgoingHttpHeaders, ServerResponse } from "node:http";
import { finished } from "node:stream/promises";
import { accountOf, type Principal } from "../../access/principal.ts";
import { AssertionError } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Observer } from "../../ports/observer.ts";
import type { ClientBudget } from "../client-budget.ts";
import { apiFailure, respondFailure } from "../http/api-error.ts";
import { type BodyLimits, readBody } from "../http/request-body.ts";
import { ResponseMemory } from "../http/response-memory.ts";

/** A client that reads nothing for this long is disconnected. */
const STALL_MS = 300_000;

export const BINARY_HEADERS = {
  "content-type": "application/octet-stream",
  "x-content-type-options": "nosniff",
} as const;

interface ApiBody extends Pick<BodyLimits, "bytesMax"> {
  readonly budget: ClientBudget;
  readonly principal: Principal;
  /** Names the body in errors. */
  readonly what: string;
}

/** Calls `done` unless the request is aborted. `bytes` throws REQUEST_TOO_LARGE or GROUP_OVERLOADED. */
export function receiveApiBody(
  response: ServerResponse,
  { bytesMax, budget, principal, what }: ApiBody,
  done: (bytes: () => Uint8Array) => void,
): void {
  const account = accountOf(principal);
  readBody(response.req, { bytesMax, budget, account }, (body) => {
    if (body.type === "aborted" || response.headersSent) return; // the request may have timed out
    if (body.type === "complete")
      return done(() => {
        new ResponseMemory(budget.running, account, response).reserve(body.bytes.length);
        return body.bytes;
      });
    response.setHeader("connection", "close");
    response.req.resume();
    done(() => {
      if (body.type === "over-budget") throw budget.pending.rejection(account, `read the ${what}`);
      throw new AlthingError("REQUEST_TOO_LARGE", `Cannot read the ${what}: it is over ${bytesMax} bytes`);
    });
  });
}

/**
 * Reads the first part before sending the status, so that missing data gets an error, not an empty response. `sent` is
 * called when the socket no longer reads a part. Fails if the client disconnects.
 */
export async function sendDownload(
  response: ServerResponse,
  source: AsyncIterable<Uint8Array>,
  status: number,
  headers: OutgoingHttpHeaders,
  sent?: (part: Uint8Array) => void,
): Promise<void> {
  const parts = source[Symbol.asyncIterator]();
  try {
    const first = await parts.next();
    response.setTimeout(STALL_MS, () => {
      if (response.writableLength > 0) response.destroy(); // otherwise the source is slow; a write restarts the timer
    });
    response.writeHead(status, headers);
    if (first.done === true) return void response.end();
    const ended = finished(response);
    const broken = new AbortController(); // a race with `ended` would retain a reaction for every part
    ended.catch((error: unknown) => broken.abort(error));
    for (let next: IteratorResult<Uint8Array> = first; next.done !== true; next = await parts.next()) {
      const part = next.value;
      const mayContinue = response.write(part, (error) => (error ? undefined : sent?.(part)));
      if (!mayContinue) await once(response, "drain", { signal: broken.signal });
    }
    response.end();
    await ended;
  } catch (error) {
    if (response.headersSent) response.destroy();
    throw error;
  } finally {
    await parts.return?.();
  }
}

/** Once the status is sent, this aborts the connection, so that the client cannot mistake the body for complete. */
export function failDownload(response: ServerResponse, error: unknown, path: string, observer: Observer): void {
  if (error instanceof AssertionError) throw error;
  if (response.destroyed) return; // the client has closed the connection
  if (response.headersSent) response.destroy();
  else respondFailure(response, apiFailure(error, path, observer));
}
