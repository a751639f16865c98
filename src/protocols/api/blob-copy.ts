/**
 * Serves file contents to `althing backup`. `keyspace-copy.ts` serves their names.
 *
 *     GET /_althing/v1/blobs/hold     an endless response. While it is open, no node deletes blobs
 *     GET /_althing/v1/blobs/7-41     blob 41 of session 7
 *
 * blob-copy/hold-per-connection. The first byte of a hold is sent once the hold is in effect. The hold ends with the
 *     connection, and so with the client. The node sends a byte every `HEARTBEAT_MS`, so that each side detects a
 *     failure of the other's machine.
 * blob-copy/abort-on-failure. If a blob fails partway, the connection is aborted, so that the client cannot mistake it
 *     for complete.
 * blob-copy/backup-only. Both need the permission `backup`, and end when it is revoked.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import type { BlobExport } from "../../fs/upkeep/holds.ts";
import type { Observer } from "../../ports/observer.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { BACKUP, type HttpAccess } from "../http/http-access.ts";
import { BINARY_HEADERS, failDownload, sendDownload } from "./api-body.ts";

export const BLOBS_PATH: string = `${API_PREFIX}blobs/`;
export const HOLD_PATH: string = `${BLOBS_PATH}hold`;

const HEARTBEAT_MS = 5_000;

export interface BlobCopySource {
  readonly blobs: BlobExport;
  readonly http: HttpAccess;
  readonly observer: Observer;
}

/** False: the request is not for a blob or a hold. */
export function serveBlobCopy(
  source: BlobCopySource,
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
): boolean {
  const id = idIn(path);
  if (request.method !== "GET" || (path !== HOLD_PATH && id === undefined)) return false;
  request.resume();
  const respond = async (): Promise<void> => {
    const principal = await source.http.authorize(request, BACKUP, "save all files"); // blob-copy/backup-only
    source.http.abortOnRevocation(response, principal, [BACKUP]);
    if (id === undefined) await hold(source, response);
    else await sendDownload(response, source.blobs.readBlob(id), 200, BINARY_HEADERS); // blob-copy/abort-on-failure
  };
  respond().catch((error: unknown) => failDownload(response, error, path, source.observer));
  return true;
}

function idIn(path: string): BlobId | undefined {
  const [, session, counter] = /^(\d{1,16})-(\d{1,16})$/.exec(path.slice(BLOBS_PATH.length)) ?? [];
  const id = { session: Number(session), counter: Number(counter) };
  return Number.isSafeInteger(id.session) && Number.isSafeInteger(id.counter) ? id : undefined;
}

/** blob-copy/hold-per-connection */
async function hold({ blobs }: BlobCopySource, response: ServerResponse): Promise<void> {
  const closed = new Promise<void>((resolve) => void response.once("close", resolve));
  const held = await blobs.hold();
  const onLost = (): void => void response.destroy();
  held.lost.addEventListener("abort", onLost, { once: true });
  const heartbeat = setInterval(() => response.write("."), HEARTBEAT_MS);
  try {
    if (!response.destroyed) {
      response.writeHead(200, BINARY_HEADERS);
      response.write(".");
      await closed;
    }
  } finally {
    clearInterval(heartbeat);
    await held.end();
  }
}
