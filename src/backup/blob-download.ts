/**
 * Downloads the contents of files for a backup. `protocols/api/blob-copy.ts` is the other side.
 *
 * F1. The hold begins before the copy of the keyspace, and is watched until the last blob has arrived. If it breaks, so does the backup.
 * F2. A cluster without files needs no hold, and no access key for it. So whatever is wrong with the hold counts only when the keyspace names a blob.
 */
import { setMaxListeners } from "node:events";
import { AlthingError, type CoreError, type ErrorCode, isCoreError } from "../base/errors.ts";
import { clock } from "../client/clock.ts";
import { HttpTransport } from "../client/http/transport.ts";
import type { AccessKey } from "../client/request-signer.ts";
import { type RetryPolicy, retry } from "../ports/retry.ts";
import { BLOBS_PATH, HOLD_PATH } from "../protocols/api/blob-copy.ts";
import { BLOB_BYTES_MAX } from "../storage/blobs/blob-format.ts";
import { type BlobId, blobIdText } from "../storage/blobs/blob-id.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";
import { eachNamedBlob, fileWith, type NamedBlob } from "./named-blobs.ts";
import { OrderedWork } from "./ordered-work.ts";
import { type BlobsSummary, BlobsWriter, type SavedBlob } from "./saved-blobs.ts";

/** The node shows every 5 s that it is there, and looks for a copy of a blob in that time. */
const IDLE_TIMEOUT_MS = 30_000;
/** About 40 s in total, because the node with the blob may be restarting. */
const RETRY_POLICY: RetryPolicy = { initialDelayMs: 500, maxDelayMs: 20_000, factor: 3, maxAttempts: 6 };
const transientCodes: ReadonlySet<string> = new Set<ErrorCode>([
  "UNREACHABLE",
  "TIMEOUT",
  "OUTCOME_UNKNOWN",
  "GROUP_OVERLOADED",
]);
/** Blobs that several files have. Beyond that number one may be saved twice. */
const SHARED_MAX = 200_000;

interface BlobSink {
  readonly write: (bytes: Uint8Array) => Promise<void>;
  /** Called with the bytes that were written so far. */
  readonly onProgress: (bytes: number) => void;
}

/** A blob that cannot be had. */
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
  /** Why there is no hold. */
  #failure: AlthingError | undefined;

  /** Begins the hold (F1). */
  static async open(
    url: string,
    { signal, accessKey }: { readonly signal: AbortSignal; readonly accessKey?: AccessKey | undefined },
  ): Promise<BlobDownload> {
    const transport = new HttpTransport({ accessKey, idleTimeoutMs: IDLE_TIMEOUT_MS });
    const download = new BlobDownload(url, signal, transport);
    await download.#hold();
    return download;
  }

  private constructor(url: string, signal: AbortSignal, transport: HttpTransport) {
    this.#url = url;
    this.#signal = AbortSignal.any([signal, this.#closing.signal]);
    setMaxListeners(0, this.#signal); // every request under way has some
    this.#transport = transport;
  }

  /**
   * Saves every blob that the rows name. Fails with AlthingError, which names the file whose contents are missing, and with the errors of the rows and
   * the sink.
   */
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
      await eachNamedBlob(rows, async (blob) => {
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
      this.#demandHold(); // without a hold a blob may be missing because its file was deleted
      throw await lostFile(rows, error);
    }
    if (isNeeded) this.#demandHold(); // F1, F2
    return await writer.end();
  }

  /** Ends the hold. */
  close(): void {
    this.#closing.abort();
    this.#transport.close();
  }

  async #hold(): Promise<void> {
    try {
      const answer = await this.#transport.open(this.#url, { method: "GET", path: HOLD_PATH, signal: this.#signal });
      if (answer.status !== 200) await answer.bytes(); // fails with the node's error
      const beats = answer.chunks();
      const first = await beats.next();
      if (first.done === true) throw brokenOff();
      void this.#watch(beats);
    } catch (error) {
      this.#failure = error instanceof AlthingError ? error : brokenOff(error); // F2
    }
  }

  async #watch(beats: AsyncIterable<Uint8Array>): Promise<void> {
    let cause: unknown;
    try {
      for await (const _ of beats);
    } catch (error) {
      cause = error;
    }
    this.#failure = brokenOff(cause);
  }

  #demandHold(): void {
    if (this.#failure === undefined || this.#signal.aborted) return;
    if (!isCoreError(this.#failure)) throw this.#failure;
    const { message, code } = this.#failure;
    const next =
      code === "ACCESS_DENIED"
        ? "run it on a node's machine, or use the access key of an administrator (althing key create USER)"
        : "run it again, or use the endpoint of another node";
    throw new AlthingError(code, `Cannot save the contents of files: ${message.replace(/^Cannot [^:]*: /, "")}`, {
      details: { next },
      cause: this.#failure,
    });
  }

  async #fetch({ id, bytesMin }: NamedBlob): Promise<SavedBlob> {
    const signal = this.#signal;
    const request = { method: "GET", path: `${BLOBS_PATH}${blobIdText(id)}`, signal };
    const retryIf = (error: unknown): boolean =>
      error instanceof AlthingError && transientCodes.has(error.code) && this.#failure === undefined;
    this.#demandHold();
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

const brokenOff = (cause?: unknown): AlthingError =>
  new AlthingError("CLOSED", "Cannot keep the contents of files: the connection to the node broke", { cause });

async function lostFile(rows: KeyspaceRows, { id, cause }: BlobFailure): Promise<AlthingError> {
  const { message, code } = cause;
  const file = (await fileWith(rows, id)) ?? "a file";
  const isLost = code === "NOT_FOUND" || code === "DATA_CORRUPT";
  return new AlthingError(code, `Cannot save ${file}: ${message.replace(/^Cannot [^:]*: /, "")}; no backup was made`, {
    details: {
      next: isLost
        ? "run it again; if it fails again, remove the file or store it anew"
        : "run it again when all nodes are back",
    },
    cause,
  });
}
