/**
 * `GET /_althing/v1/keyspace/copy`: streams every key with its value at one timestamp. `althing backup` saves it.
 * Leaves  reading and verifying the copy to `backup/keyspace-rows.ts`.
 * Source  Berenson et al. 1995, section 4.2 (snapshot isolation).
 *
 *     "ALTKEY01"  { u32 length, rows } …  u32 0  u53 number of rows  SHA-256 of everything before it
 *     row: bytes key, bytes value; in the order of keys
 *
 * keyspace-copy/fresh-timestamp. The timestamp is taken after the request has arrived and before the first byte of the
 *     copy is sent.
 * keyspace-copy/one-page. The node holds one page of the copy in memory. A slow reader pauses the copy, and one that
 *     reads nothing for `STALL_MS` is disconnected.
 * keyspace-copy/failure-visible. A copy that fails partway ends without its last part, so that the client cannot
 *     mistake it for complete. The trailer `COPY_FAILURE` gives the reason.
 * keyspace-copy/no-bootstrap. The copy does not bootstrap a keyspace. If there is none, the copy has no rows.
 * keyspace-copy/backup-only. A copy needs the permission `backup`, and ends when it is revoked.
 */
import { createHash } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import { pipeline } from "node:stream/promises";
import { AssertionError, assert } from "../../base/assert.ts";
import { ByteWriter, EMPTY_BYTES, utf8 } from "../../base/bytes.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { TransactionCalls } from "../../database/transaction-calls.ts";
import { type KeyRange, prefixRange, successor } from "../../keyspace/key-range.ts";
import type { Observer } from "../../ports/observer.ts";
import type { TransactionStep } from "../../txn/transaction-service.ts";
import { apiFailure, respondFailure } from "../http/api-error.ts";
import { BACKUP, type HttpAccess } from "../http/http-access.ts";
import type { KeyspaceSource } from "./api.ts";
import { BINARY_HEADERS } from "./api-body.ts";

export const COPY_PATH: string = `${API_PREFIX}keyspace/copy`;
export const COPY_MAGIC: Uint8Array = utf8("ALTKEY01");
export const COPY_DIGEST_BYTES = 32;
/** The name of an HTTP trailer. Its value is percent-encoded, as in URLs. */
export const COPY_FAILURE = "x-althing-failure";

/** Rows that are read in one call: fewer if they are large, so that a page stays near `PAGE_BYTES`. */
const PAGE_ROWS = 16;
const PAGE_ROWS_MAX = 128;
const PAGE_BYTES = 1024 * 1024;
/** One hour, because `althing backup` may stop reading this copy while it saves the keys of etcd's API. */
const STALL_MS = 3_600_000;

export interface CopySource {
  readonly keyspace: KeyspaceSource;
  readonly http: HttpAccess;
  readonly observer: Observer;
}

/** False: the request is not for a copy. */
export function serveKeyspaceCopy(
  { keyspace, http, observer }: CopySource,
  request: IncomingMessage,
  response: ServerResponse,
): boolean {
  if (request.method !== "GET" || request.url !== COPY_PATH) return false;
  request.resume();
  http.authorize(request, BACKUP, "copy the keyspace").then(
    (principal) => {
      http.abortOnRevocation(response, principal, [BACKUP]); // keyspace-copy/backup-only
      http.access.record(principal, { category: "admin", action: "keyspace.copy", outcome: "success" });
      return respond(keyspaceCopy(keyspace), observer, response);
    },
    (error: unknown) => respondFailure(response, apiFailure(error, COPY_PATH, observer)),
  );
  return true;
}

async function respond(
  chunks: AsyncGenerator<Uint8Array, void, undefined>,
  observer: Observer,
  response: ServerResponse,
): Promise<void> {
  let first: IteratorResult<Uint8Array, void>;
  try {
    first = await chunks.next(); // keyspace-copy/fresh-timestamp
  } catch (error) {
    return respondFailure(response, apiFailure(error, COPY_PATH, observer));
  }
  const all = async function* (): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      if (first.done !== true) yield first.value;
      yield* chunks;
    } catch (error) {
      const { message } = apiFailure(error, COPY_PATH, observer).body.error;
      response.addTrailers({ [COPY_FAILURE]: encodeURIComponent(String(message)) }); // keyspace-copy/failure-visible
    } finally {
      await chunks.return();
    }
  };
  response.setTimeout(STALL_MS, () => response.destroy());
  response.writeHead(200, { ...BINARY_HEADERS, trailer: COPY_FAILURE });
  try {
    await pipeline(all, response);
  } catch (error) {
    if (error instanceof AssertionError) throw error; // any other error: the client has closed the connection
  }
}

/** Fails with AlthingError, as a read-only transaction does. */
export async function* keyspaceCopy({ admin, service }: KeyspaceSource): AsyncGenerator<Uint8Array, void, undefined> {
  const hash = createHash("sha256");
  const hashed = (out: ByteWriter): Uint8Array => {
    const bytes = out.finish();
    hash.update(bytes);
    return bytes;
  };
  let out = new ByteWriter().raw(COPY_MAGIC);
  let count = 0;
  if ((await admin.tablets()).length > 0) {
    for await (const rows of pagesOf(service)) {
      const at = out.length;
      out.u32(0);
      for (const [key, value] of rows) out.bytes(key).bytes(value);
      out.patchU32(at, out.length - at - 4);
      count += rows.length;
      yield hashed(out);
      out = new ByteWriter();
    }
  }
  yield hashed(out.u32(0).u53(count));
  yield hash.digest();
}

type Row = readonly [key: Uint8Array, value: Uint8Array];

/** No page is empty. */
async function* pagesOf(service: KeyspaceSource["service"]): AsyncGenerator<readonly Row[], void, undefined> {
  const calls = new TransactionCalls(service, { level: "repeatable-read", run: 1, readOnly: true });
  try {
    let limit = PAGE_ROWS;
    let range: KeyRange | undefined = { from: EMPTY_BYTES, to: undefined };
    while (range !== undefined) {
      const step: TransactionStep = { type: "scan", range, reverse: false, limit, bytesMax: 4 * PAGE_BYTES };
      const page: { readonly rows: readonly Row[]; readonly isTruncated?: true } = await calls.call(
        "copy the keyspace",
        () => step,
        (result) => {
          assert(result.type === "rows", "a scan returns rows");
          return result;
        },
      );
      const { rows, isTruncated } = page;
      const last = rows.at(-1)?.[0];
      if (last === undefined) return;
      const isLast = rows.length < limit && isTruncated !== true;
      const bytes = rows.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
      limit = bytes > PAGE_BYTES ? Math.max(1, limit >> 1) : Math.min(2 * limit, PAGE_ROWS_MAX);
      yield rows;
      range = isLast ? undefined : after(last, service.limits.keyBytesMax);
    }
  } finally {
    calls.abort();
  }
}

/** All keys after `key`. A key of maximum length is not a prefix of any other key. */
function after(key: Uint8Array, keyBytesMax: number): KeyRange | undefined {
  const from = key.length < keyBytesMax ? successor(key) : prefixRange(key).to;
  return from === undefined ? undefined : { from, to: undefined };
}
