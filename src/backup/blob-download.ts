/**
 * Downloads the contents of files for a backup. `protocols/api/blob-copy.ts` is the server side. A hold prevents the
 * nodes from garbage collecting blobs.
 *
 * backup/hold-covers-copy. The hold starts before the keyspace is copied, and is monitored until the last blob has
 *     arrived. If the hold is lost, the backup fails.
 * backup/hold-only-for-blobs. A cluster without files needs neither a hold nor an access key. A failed hold is
 *     therefore an error only if the keyspace references a blob.
 */
import { setMaxListeners } from "node:events";
import { AlthingError, type CoreError, type ErrorCode, isCoreError } from "../base/errors.ts";
import { clock } from "../client/clock.ts";
import type { Credentials } from "../client/credentials.ts";
import { HttpTransport } from "../client/http/transport.ts";
import { type RetryPolicy, retry } from "../ports/retry.ts";
import { BLOBS_PATH, HOLD_PATH } from "../protocols/api/blob-copy.ts";
import { BLOB_BYTES_MAX } from "../storage/blobs/blob-format.ts";
import { type BlobId, blobIdText } from "../storage/blobs/blob-id.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";
import { OrderedWork } from "./ordered-work.ts";
import { eachReferencedBlob, fileWith, type ReferencedBlob } from "./referenced-blobs.ts";
import { type BlobsSummary, BlobsWriter, type SavedBlob } from "./saved-blobs.ts";

/** The node sends a heartbeat every 5 s, and needs at most that long to locate a replica of a blob. */
const IDLE_TIMEOUT_MS = 30_000;
/** About 40 s in total, because the node with the blob may be restarting. */
const RETRY_POLICY: RetryPolicy = { initialDelayMs: 500, maxDelayMs: 20_000, factor: 3, maxAttempts: 6 };
const transientCodes: ReadonlySet<string> = new Set<ErrorCode>([
  "UNREACHABLE",
  "TIMEOUT",
  "OUTCOME_UNKNOWN",
  "GROUP_OVERLOADED",
]);
/** The number of shared blobs that are remembered for deduplication. Further ones may be saved more than once. */
const SHARED_MAX = 200_000;

interface BlobSink {
  readonly write: (bytes: Uint8Array) => Promise<void>;
  /** Called with the number of bytes written so far. */
  readonly onProgress: (bytes: number) => void;
}

class BlobFailure extends Error {
  declare readonly cause: CoreError;
  readonly id: BlobId;

  constructor(id: BlobId, cause: CoreError) {
    super(cause.message, { cause });
    this.id = id;
  }
}

export class BlobDownload {
  readonly #url: string;
  readonly #signal: AbortSignal;
  readonly #transport: HttpTransport;
  readonly #closing = new AbortController();
  /** Set if the hold could not be acquired or was lost. */
  #failure: AlthingError | undefined;

  /** Acquires the hold (backup/hold-covers-copy). */
  static async open(
    url: string,
    { signal, credentials }: { readonly signal: AbortSignal; readonly credentials?: Credentials | undefined },
  ): Promise<BlobDownload> {
    const transport = new HttpTransport({ credentials, idleTimeoutMs: IDLE_TIMEOUT_MS });
    const download = new BlobDownload(url, signal, transport);
    await download.#hold();
    return download;
  }

  private constructor(url: string, signal: AbortSignal, transport: HttpTransport) {
    this.#url = url;
    this.#signal = AbortSignal.any([signal, this.#closing.signal]);
    setMaxListeners(0, this.#signal); // every pending request adds listeners
    this.#transport = transport;
  }

  /** Saves every referenced blob. Fails as `rows` or the sink does, or with an error that names the lost file. */
  async save(rows: KeyspaceRows, { write, onProgress }: BlobSink): Promise<BlobsSummary> {
    const writer = new BlobsWriter(write);
    await writer.begin();
    const work = new OrderedWork<SavedBlob>(async (blob) => {
      await writer.add(blob);
      onProgress(writer.bytes);
    });
    const shared = new Set<string>();
    let isNeeded = false;
    try {
      await eachReferencedBlob(rows, async (blob) => {
        isNeeded = true;
        const { id, isShared, bytesMin } = blob;
        const text = blobIdText(id);
        if (shared.has(text)) return await work.add(0, Promise.resolve({ id, body: undefined }));
        if (isShared && shared.size < SHARED_MAX) shared.add(text);
        await work.add(isShared ? BLOB_BYTES_MAX : bytesMin, this.#fetch(blob));
      });
      await work.end();
    } catch (error) {
      if (!(error instanceof BlobFailure)) throw error;
      this.#requireHold(); // without a hold, the blob may be missing because its file was deleted
      throw await lostFile(rows, error);
    }
    if (isNeeded) this.#requireHold(); // backup/hold-covers-copy, backup/hold-only-for-blobs
    return await writer.end();
  }

  /** Releases the hold. */
  close(): void {
    this.#closing.abort();
    this.#transport.close();
  }

  async #hold(): Promise<void> {
    try {
      const response = await this.#transport.open(this.#url, { method: "GET", path: HOLD_PATH, signal: this.#signal });
      if (response.status !== 200) await response.bytes(); // fails with the node's error
      const heartbeats = response.chunks();
      const first = await heartbeats.next();
      if (first.done === true) throw holdLost();
      void this.#watch(heartbeats);
    } catch (error) {
      this.#failure = error instanceof AlthingError ? error : holdLost(error); // backup/hold-only-for-blobs
    }
  }

  async #watch(heartbeats: AsyncIterable<Uint8Array>): Promise<void> {
    let cause: unknown;
    try {
      for await (const _ of heartbeats);
    } catch (error) {
      cause = error;
    }
    this.#failure = holdLost(cause);
  }

  #requireHold(): void {
    if (this.#failure === undefined || this.#signal.aborted) return;
    if (!isCoreError(this.#failure)) throw this.#failure;
    const { message, code } = this.#failure;
    const next =
      code === "ACCESS_DENIED"
        ? "use the credentials of a user who has the permission backup on the cluster"
        : "retry, or use the endpoint of another node";
    throw new AlthingError(code, `Cannot save the contents of files: ${reasonIn(message)}`, {
      details: { next },
      cause: this.#failure,
    });
  }

  async #fetch({ id, bytesMin }: ReferencedBlob): Promise<SavedBlob> {
    const signal = this.#signal;
    const request = { method: "GET", path: `${BLOBS_PATH}${blobIdText(id)}`, signal };
    const retryIf = (error: unknown): boolean =>
      error instanceof AlthingError && transientCodes.has(error.code) && this.#failure === undefined;
    this.#requireHold();
    try {
      const body = await retry({ clock }, { ...RETRY_POLICY, signal, retryIf }, () =>
        this.#transport.send(this.#url, request),
      );
      if (body.length >= bytesMin) return { id, body };
      throw new AlthingError("DATA_CORRUPT", `Cannot read blob ${blobIdText(id)}: it is too short`);
    } catch (error) {
      throw isCoreError(error) && !signal.aborted ? new BlobFailure(id, error) : error;
    }
  }
}

const reasonIn = (message: string): string => message.replace(/^Cannot [^:]*: /, "");

const holdLost = (cause?: unknown): AlthingError =>
  new AlthingError("CLOSED", "Cannot hold the contents of files: the connection to the node was lost", { cause });

async function lostFile(rows: KeyspaceRows, { id, cause }: BlobFailure): Promise<AlthingError> {
  const { message, code } = cause;
  const file = (await fileWith(rows, id)) ?? "a file";
  const isLost = code === "NOT_FOUND" || code === "DATA_CORRUPT";
  const next = isLost
    ? "retry; if it fails again, remove the file or upload it again"
    : "retry when all nodes are back";
  const reason = `${reasonIn(message)}; no backup was created`;
  return new AlthingError(code, `Cannot save ${file}: ${reason}`, { details: { next }, cause });
}
