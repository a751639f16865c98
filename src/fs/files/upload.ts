/**
 * Writes data of any length: small data in one request, larger data in parts, several concurrently. The service retries
 * a failed part, possibly through another node, so an upload survives the death of a node.
 * Source  "Uploading and copying objects using multipart upload" of the Amazon S3 guide (parts, and what completes
 *         them).
 *
 * files/bounded-parts. At most `PART_CONCURRENCY` parts are in memory, whatever the length of the data; a slow cluster
 *     applies backpressure to the source.
 * files/atomic-upload. The file appears when all parts have been uploaded. If a part or the source fails, the upload is
 *     aborted and nothing appears.
 */
import { AlthingError } from "../../base/errors.ts";
import { abortable } from "../../ports/deadline.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { PARTS_MAX } from "../objects/object-store.ts";
import { type DataPart, type FileData, partsOf } from "./file-data.ts";
import type {
  FileAttributes,
  FileCallOptions,
  FileService,
  UploadedPart,
  WriteChecks,
  Written,
} from "./file-service.ts";

/** The size of a blob, so that a part is one blob. */
export const PART_BYTES: number = 8 * 1024 * 1024;
/** files/bounded-parts */
export const PART_CONCURRENCY = 4;
/** The part size doubles after this many parts, so a stream of unknown length can reach a terabyte. */
const PARTS_PER_SIZE = 1_500;

/** The size of each part for data of unknown length; `index` counts from 0. */
export function streamedPartBytes(index: number): number {
  return PART_BYTES * 2 ** Math.floor(index / PARTS_PER_SIZE);
}

export function partBytesFor(size: number): number {
  return Math.max(PART_BYTES, Math.ceil(size / PARTS_MAX / PART_BYTES) * PART_BYTES);
}

export interface UploadOptions extends FileAttributes, WriteChecks, FileCallOptions {}

export async function upload(
  service: FileService,
  kernels: Pick<Kernels, "md5">,
  path: string,
  data: FileData,
  options: UploadOptions,
  partBytes: (index: number) => number = streamedPartBytes,
): Promise<Written> {
  const { signal, contentType, metadata, ifMatch, createNew } = options;
  const calls = signal === undefined ? {} : { signal };
  const attributes = {
    ...(contentType === undefined ? {} : { contentType }),
    ...(metadata === undefined ? {} : { metadata }),
  };
  const checks = {
    ...(ifMatch === undefined ? {} : { ifMatch }),
    ...(createNew === undefined ? {} : { createNew }),
  };
  const parts = partsOf(data, partBytes);
  const first = await parts.next();
  if (first.done === true) throw new Error("there is always a part");
  if (first.value.isLast) {
    const { bytes } = first.value;
    const target = { type: "file", path, ...attributes, ...checks } as const;
    return await service.write(target, bytes, digestOf(kernels, bytes), calls);
  }
  let id: string | undefined;
  try {
    ({ upload: id } = await service.call("start-upload", { path, ...attributes }, calls));
    const uploaded = await uploadParts(service, kernels, { path, upload: id }, first.value, parts, calls);
    return await service.call("complete-upload", { path, upload: id, parts: uploaded, ...checks }, calls);
  } catch (error) {
    void parts.return().catch(() => undefined); // not awaited, because the source may have stalled in a read
    // If it fails too, `uploads` still shows it
    if (id !== undefined) await service.call("abort-upload", { path, upload: id }).catch(() => undefined);
    throw error;
  }
}

type UploadedRef = Pick<UploadedPart, "part" | "etag">;

/** files/bounded-parts */
async function uploadParts(
  service: FileService,
  kernels: Pick<Kernels, "md5">,
  to: { readonly path: string; readonly upload: string },
  first: DataPart,
  others: AsyncIterator<DataPart, void, undefined>,
  { signal }: FileCallOptions,
): Promise<readonly UploadedRef[]> {
  const done: UploadedRef[] = [];
  const stop = new AbortController();
  const onAbort = (): void => stop.abort(signal?.reason);
  if (signal?.aborted === true) onAbort();
  signal?.addEventListener("abort", onAbort, { once: true });
  const running = new Set<Promise<void>>();
  let failure: { readonly error: unknown } | undefined;
  const begin = (part: number, bytes: Uint8Array): void => {
    const target = { type: "part", ...to, part } as const;
    const sending = service.write(target, bytes, digestOf(kernels, bytes), { signal: stop.signal }).then(
      ({ etag }) => void done.push({ part, etag }),
      (error: unknown) => {
        failure ??= { error }; // the others fail after it, because they are stopped
        stop.abort(error);
      },
    );
    running.add(sending);
    void sending.then(() => running.delete(sending));
  };
  try {
    let next: IteratorResult<DataPart, void> = { done: false, value: first };
    for (let part = 1; next.done !== true && failure === undefined; part++) {
      if (part > PARTS_MAX) throw tooLarge(to.path);
      begin(part, next.value.bytes);
      if (running.size >= PART_CONCURRENCY) await Promise.race(running);
      next = await abortable(others.next(), stop.signal);
    }
  } catch (error) {
    if (!stop.signal.aborted) failure = { error }; // the source has failed
    stop.abort(error);
  }
  await Promise.all(running);
  signal?.removeEventListener("abort", onAbort);
  if (failure !== undefined) throw failure.error;
  stop.signal.throwIfAborted();
  return done.sort((a, b) => a.part - b.part);
}

export function digestOf(kernels: Pick<Kernels, "md5">, bytes: Uint8Array): Uint8Array {
  const digest = kernels.md5();
  digest.update(bytes);
  return digest.digest();
}

const tooLarge = (path: string): AlthingError =>
  new AlthingError(
    "REQUEST_TOO_LARGE",
    `Cannot write ${path}: it has more than ${PARTS_MAX} parts; nothing was written`,
  );
