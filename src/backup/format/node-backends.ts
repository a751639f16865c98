/** The targets and the codec of backups on Node.js. The other files of the format also run in the simulator. */

import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { constants, zstdCompress, zstdDecompress } from "node:zlib";
import { redactedUrl } from "../../base/redacted-url.ts";
import { s3SourceOf } from "../../client/aws-credentials.ts";
import type { S3Source } from "../../client/s3-client.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { DirectoryTarget } from "./directory-target.ts";
import type { BackupCodec } from "./frames.ts";
import { S3Target } from "./s3-target.ts";
import { backupError, type OpenTarget } from "./target.ts";

const compress = promisify(zstdCompress);
const decompress = promisify(zstdDecompress);
const params = { [constants.ZSTD_c_compressionLevel]: 1 };

/** The job runner waits this long, so a directory that hangs must not stop it. */
const IDENTITY_MS = 5_000;

const plain = (bytes: Buffer): Uint8Array => new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);

/** Zstandard runs in libuv's threads. With one output buffer for the whole result, it needs one round trip. */
export const nodeCodec: BackupCodec = {
  kernels: nodeKernels,
  randomBytes: (length) => plain(randomBytes(length)),
  compress: async (bytes) => plain(await compress(bytes, { params, chunkSize: bytes.length + 1_024 })),
  decompress: async (bytes, length) =>
    plain(await decompress(bytes, { chunkSize: length + 1_024, maxOutputLength: length })),
};

/** Returns the one spelling of a target's URL. Fails with REQUEST_INVALID. */
export function canonicalUrl(url: string): string {
  const [, bucket, prefix = ""] = /^s3:\/\/([\w.-]+)(?:\/(.*))?$/s.exec(url) ?? [];
  const folders = prefix.split("/").filter((folder) => folder !== "");
  const isText = url.isWellFormed() && !url.includes("\0");
  if (isText && bucket !== undefined && !folders.some((folder) => /^\.\.?$/.test(folder)))
    return [`s3://${bucket}`, ...folders].join("/");
  if (isText && path.isAbsolute(url)) return path.resolve(url);
  const message = `Cannot use ${redactedUrl(url)} as a backup target: it is neither a directory nor an S3 location`;
  throw backupError("REQUEST_INVALID", message, "give an absolute path, or s3://BUCKET/PREFIX");
}

/** The credentials of this process. A job opens its target for each file, and must not fetch them each time. */
let ownSource: S3Source | undefined;

/** Sends no request. Fails with REQUEST_INVALID. */
export const openTarget: OpenTarget = (spec, signal) => {
  const url = canonicalUrl(spec.url);
  if (!url.startsWith("s3://")) return new DirectoryTarget(url, signal);
  if (spec.s3?.nodeCredentials !== true) return new S3Target({ ...spec, url }, signal);
  ownSource ??= s3SourceOf(process.env, { needsKey: true });
  return new S3Target({ url, s3: { ca: caBundleOf(process.env) }, source: ownSource }, signal);
};

/** The certificates in the file that `AWS_CA_BUNDLE` names. Fails with system errors. */
export function caBundleOf(env: NodeJS.ProcessEnv): string | undefined {
  const file = env["AWS_CA_BUNDLE"] ?? "";
  return file === "" ? undefined : readFileSync(file, "utf8");
}

/** Whether two results of `canonicalUrl` name one directory. False if that is not known within `IDENTITY_MS`. */
export async function isSameDirectory(...urls: readonly [string, string]): Promise<boolean> {
  if (urls.some((url) => url.startsWith("s3://"))) return false;
  const [a, b] = await Promise.all(urls.map((url) => new DirectoryTarget(url, undefined, IDENTITY_MS).identity()));
  return a !== undefined && a === b;
}
