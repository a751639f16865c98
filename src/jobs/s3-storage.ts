/**
 * Objects in any S3 as job input: `s3://bucket/folder`. `s3-sink.ts` writes output.
 * Source  Amazon S3 API Reference: GetObject.
 *
 * job-s3/one-version. All bytes of an object come from the version that was listed. An interrupted download resumes at
 *     its offset, with the same precondition.
 */

import { AlthingError } from "../base/errors.ts";
import { redactedUrl } from "../base/redacted-url.ts";
import { objectTarget, S3_ATTEMPTS, type S3Access, type S3Call, S3Client, type S3Source } from "../client/s3-client.ts";
import {
  fixedPart,
  inputChanged,
  isHidden,
  type JobStorage,
  type OnFile,
  patternOf,
  type StoredFile,
} from "../mapreduce/job-storage.ts";
import { STARTED, SUCCESS } from "./s3-sink.ts";

const SCHEME = "s3://";

export class S3Storage implements JobStorage {
  readonly #client: S3Client;

  constructor(access: S3Access | S3Source) {
    this.#client = new S3Client(access);
  }

  async list(path: string, _like?: StoredFile, onFile?: OnFile): Promise<readonly StoredFile[]> {
    if (path.includes("*")) return await this.#below(fixedPart(path), onFile, patternOf(path));
    if (!path.endsWith("/") && partsOf(path).key !== "") {
      // An object sorts first among all that have its name as a prefix.
      for await (const file of this.#objects(path, 1)) {
        if (file.path === path) return [file];
        break;
      }
    }
    return await this.#below(path.endsWith("/") ? path : `${path}/`, onFile);
  }

  /** job-s3/one-version */
  async *read(
    { path, size, version }: StoredFile,
    from: number,
    to?: number,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const target = objectTarget(partsOf(path).key);
    const call = callFor(path);
    const rejected: S3Call["rejected"] = (status, reason) =>
      [404, 412, 416].includes(status) ? inputChanged(path) : call.rejected(status, reason);
    for (let at = from, breaks = 0; at < (to ?? size);) {
      const before = at;
      const headers = { range: `bytes=${at}-${to === undefined ? "" : to - 1}`, "if-match": version };
      const response = await this.#client.send({ ...call, rejected, target, headers });
      const isRequestedRange = response.status === 206 || at === 0;
      if (!isRequestedRange || (response.headers.etag ?? version) !== version) {
        response.close();
        throw isRequestedRange
          ? inputChanged(path)
          : new AlthingError("JOB_FAILED", `Cannot read ${path}: the server does not support range requests`);
      }
      let cause: unknown;
      try {
        for await (const chunk of response.chunks()) {
          at += chunk.length;
          yield chunk;
        }
      } catch (error) {
        cause = error;
      }
      breaks = at === before ? breaks + 1 : 0;
      if (breaks >= S3_ATTEMPTS)
        throw new AlthingError("TIMEOUT", `Cannot read ${path}: the download keeps failing at byte ${at}`, { cause });
    }
  }

  readonly exists: JobStorage["exists"] = rejectOutput;
  readonly put: JobStorage["put"] = rejectOutput;
  readonly renameFile: JobStorage["renameFile"] = rejectOutput;
  readonly renameFolder: JobStorage["renameFolder"] = rejectOutput;
  readonly removeFolder: JobStorage["removeFolder"] = rejectOutput;

  close(): void {
    this.#client.close();
  }

  async #below(
    folder: string,
    onFile?: OnFile,
    pattern?: ReturnType<typeof patternOf>,
  ): Promise<readonly StoredFile[]> {
    const found: StoredFile[] = [];
    const markers = new Set<string>();
    for await (const file of this.#objects(folder, 1_000)) {
      if (file.path.endsWith(`/${STARTED}`) || file.path.endsWith(`/${SUCCESS}`)) markers.add(file.path);
      if (file.path.endsWith("/") || isHidden(file.path.slice(folder.length))) continue;
      if (pattern?.test(file.path) === false) continue;
      onFile?.(file);
      found.push(file);
    }
    // s3-output/success-last
    for (const marker of markers) {
      const parent = marker.slice(0, marker.lastIndexOf("/"));
      if (markers.has(`${parent}/${SUCCESS}`)) continue;
      const next = `wait for that job, or remove the folder if it was killed`;
      throw new AlthingError("JOB_FAILED", `Cannot read ${parent}: a job has not finished writing it; ${next}`);
    }
    return found;
  }

  async *#objects(path: string, pageSize: number): AsyncGenerator<StoredFile, void, undefined> {
    const { bucket, key } = partsOf(path);
    for await (const object of this.#client.list(callFor(path), key, pageSize))
      yield { path: `${SCHEME}${bucket}/${object.key}`, size: object.size, version: object.etag };
  }
}

const NEXT = "Check the path, and AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/** After the last attempt of a request the task fails, and the master retries it. */
const callFor = (path: string): S3Call => ({
  action: `read ${path}`,
  bucket: partsOf(path).bucket,
  rejected: (_, reason) => new AlthingError("JOB_FAILED", `Cannot read ${path}: ${reason}. ${NEXT}`),
});

function partsOf(path: string): { readonly bucket: string; readonly key: string } {
  const [, bucket, key = ""] = /^s3:\/\/([\w.-]+)(?:\/(.*))?$/s.exec(path) ?? [];
  if (bucket !== undefined) return { bucket, key };
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot read ${redactedUrl(path)}: it names no bucket; write s3://BUCKET/FOLDER`,
  );
}

function rejectOutput(): Promise<never> {
  return Promise.reject(new AlthingError("REQUEST_INVALID", "Cannot stage files in s3://: it cannot rename them"));
}
