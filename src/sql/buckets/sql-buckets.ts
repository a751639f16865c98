/** The files of the cluster as one SQL client may use them. `services/session-buckets.ts` implements it. */
import { isCoreError } from "../../base/errors.ts";
import type { Compression } from "../../formats/compression.ts";
import { FormatError } from "../../formats/format-error.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";

export interface BucketFile {
  /** `BUCKET/KEY` */
  readonly path: string;
  readonly size: number;
  readonly etag: string;
}

/** Each call checks the client's permissions. Calls fail with `AlthingError`, as those of `FileService` do. */
export interface SqlBuckets {
  readonly compression: Compression;
  /** The files below `folder/`, or those that match a pattern, in name order. A batch may be empty. */
  find(pattern: string): AsyncIterable<readonly BucketFile[]>;
  /** The file with exactly this path. */
  stat(path: string): Promise<BucketFile>;
  /** The bytes `[from, to)`. Fails with CHECK_FAILED if the file has changed. */
  read(file: BucketFile, from: number, to: number): Promise<Uint8Array>;
  /** The whole file, decompressed if its name says so. Each chunk is valid until the next one. */
  contents(file: BucketFile): AsyncIterable<Uint8Array>;
  /** Replaces the file when `chunks` end. If they fail, nothing is written. */
  write(path: string, chunks: AsyncIterable<Uint8Array>): Promise<void>;
}

/** What a statement needs to read or write files. */
export interface FileContext {
  readonly buckets: SqlBuckets;
  readonly environment: SqlEnvironment;
  /** Yields to the event loop. Fails after a cancel request or the statement timeout. */
  readonly pause: () => Promise<void>;
  /** For a statement that may read a file more than once: the ETag of each path that it has read. */
  readonly versions?: Map<string, string>;
}

export const fileFormats = ["csv", "json", "parquet"] as const;
export type FileFormat = (typeof fileFormats)[number];

export const SCHEME = "s3://";
const FILES_MAX = 100_000;
const PATH_CHARACTERS_MAX = 1_100;

export const urlOf = ({ path }: Pick<BucketFile, "path">): string => SCHEME + path;

export function fileContext(buckets: SqlBuckets, environment: SqlEnvironment, check: () => void): FileContext {
  const { budget } = environment;
  const pause = async (): Promise<void> => {
    await budget.pause();
    check();
    budget.checkTimeout();
  };
  return { buckets, environment, pause };
}

/** Returns `BUCKET/KEY`. Fails with 22023. */
export function pathOf(url: string): string {
  if (url.length <= PATH_CHARACTERS_MAX && /^s3:\/\/[^/*]+\//.test(url)) return url.slice(SCHEME.length);
  throw new SqlError("22023", `"${url.slice(0, 200)}" is not a path in a bucket`, {
    hint: "Write s3://BUCKET/KEY, with a bucket of this cluster.",
  });
}

/** At least one. `isGlob` false: the path names one file, even with `*`. Fails with 58P01, 42501 or 54000. */
export async function filesAt(
  { buckets, pause }: FileContext,
  url: string,
  isGlob = true,
): Promise<readonly BucketFile[]> {
  if (!isGlob || !/\*|\/$/.test(url)) return [await fileAt(buckets, url)];
  const files: BucketFile[] = [];
  for await (const batch of buckets.find(pathOf(url))) {
    if (files.push(...batch) > FILES_MAX)
      throw new SqlError("54000", `"${url}" matches more than ${FILES_MAX} files`, { hint: "Use a narrower pattern." });
    await pause();
  }
  if (files.length > 0) return files;
  throw new SqlError("58P01", `no file matches "${url}"`, {
    hint: "* matches within one name, and ** across directories. Names that begin with _ or a period are omitted.",
  });
}

async function fileAt(buckets: SqlBuckets, url: string): Promise<BucketFile> {
  try {
    return await buckets.stat(pathOf(url));
  } catch (error) {
    if (!isCoreError(error) || error.code !== "NOT_FOUND") throw error;
    throw new SqlError("58P01", `no file matches "${url}"`, {
      detail: `${error.message}.`,
      hint: "To read a directory, end its path with a slash.",
    });
  }
}

/** bucket-sql/one-version. Fails with 55000, or with 53200. */
export function checkVersion({ versions, environment }: FileContext, file: BucketFile): void {
  if (versions === undefined) return;
  const etag = versions.get(file.path);
  if (etag !== undefined && etag !== file.etag)
    throw fileChanged(`The statement has read another version of ${urlOf(file)}.`);
  environment.budget.checkCapacity(versions.set(file.path, file.etag).size * (100 + file.path.length));
}

const fileChanged = (detail: string): SqlError =>
  new SqlError("55000", "a file has changed while the statement was reading it", {
    detail,
    hint: "Run the statement again.",
  });

const states: Readonly<Record<string, string>> = {
  ACCESS_DENIED: "42501",
  UNAUTHENTICATED: "42501",
  NOT_FOUND: "58P01",
  REQUEST_INVALID: "22023",
};

/** Translates an error of a bucket or a format. The session translates those of the cluster. */
export function fileError(error: unknown): unknown {
  if (error instanceof FormatError) return new SqlError("22P04", error.message);
  if (!isCoreError(error)) return error;
  if (error.code === "CHECK_FAILED") return fileChanged(`${error.message}.`);
  const state = states[error.code];
  return state === undefined ? error : new SqlError(state, error.message);
}
