/** The target of a backup command, from its argument, its flags and the settings of the AWS tools. */

import path from "node:path";
import type { TargetInput } from "../../backup/backup-routes.ts";
import { BackupCollection } from "../../backup/format/backup-collection.ts";
import { KEY_BYTES } from "../../backup/format/frames.ts";
import { caBundleOf, canonicalUrl, nodeCodec, openTarget } from "../../backup/format/node-backends.ts";
import { fromBase64 } from "../../base/base64.ts";
import { redactedUrl } from "../../base/redacted-url.ts";
import { findS3Access, s3SourceOf } from "../../client/aws-credentials.ts";
import { readPrivateFile } from "../../host/private-file.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";

export interface TargetOptions {
  readonly encryptionKeyFile?: string;
  readonly nodeCredentials?: boolean;
}

/** For a job of the cluster, in the form of the JSON API. */
export async function targetFrom(
  { env }: CommandContext,
  location: string,
  options: TargetOptions,
  { isSchedule = false }: { readonly isSchedule?: boolean } = {},
): Promise<TargetInput> {
  const target = locationOf(location, options);
  if (options.nodeCredentials === true) return { ...target, s3: { nodeCredentials: true } };
  if (!isS3(target)) return target;
  const { access, expiresAtMs } = await findS3Access(env);
  if (isSchedule && expiresAtMs !== undefined) {
    throw new CliFailure(
      "usage",
      "Cannot create the schedule: your AWS credentials expire, and the nodes cannot renew them",
      {
        next: "give the nodes a role and pass --node-credentials, or use a permanent key",
      },
    );
  }
  return { ...target, s3: { ...access, ca: caBundleOf(env) } };
}

const isS3 = ({ url }: TargetInput): boolean => url.startsWith("s3://");

function locationOf(location: string, options: TargetOptions): TargetInput {
  const key = options.encryptionKeyFile === undefined ? undefined : keyIn(options.encryptionKeyFile);
  // An unset shell variable must not name the working directory.
  if (location === "") throw new CliFailure("usage", "Cannot use an empty backup target: name a directory or a URL");
  if (/^s3:(?!\/\/)/i.test(location)) {
    const reason = "an S3 location is s3://BUCKET/PREFIX";
    throw new CliFailure("usage", `Cannot use the backup target ${redactedUrl(location)}: ${reason}`);
  }
  return { url: /^\w+:\/\//.test(location) ? canonicalUrl(location) : path.resolve(location), key };
}

/** Opens the backups of a target from this process, without a cluster. Fails as `BackupCollection.open` does. */
export async function withCollection<T>(
  context: CommandContext,
  location: string,
  options: TargetOptions,
  work: (collection: BackupCollection) => Promise<T>,
): Promise<T> {
  const { url, key } = locationOf(location, options);
  const s3 = isS3({ url }) && { s3: { ca: caBundleOf(context.env) }, source: s3SourceOf(context.env) };
  const target = openTarget({ url, ...s3 }, context.signal);
  try {
    const access = { target, codec: nodeCodec, key: key === undefined ? undefined : fromBase64(key) };
    return await work(await BackupCollection.open(access));
  } finally {
    target.close();
  }
}

function keyIn(file: string): string {
  const text = readPrivateFile("backup key", file).trim();
  if (text.length === 2 * KEY_BYTES && /^[0-9a-f]+$/i.test(text)) return Buffer.from(text, "hex").toBase64();
  throw new CliFailure("usage", `Cannot use the key in ${file}: it must have ${2 * KEY_BYTES} hexadecimal digits`, {
    next: `for a new target, create one with: (umask 077; openssl rand -hex ${KEY_BYTES} > NEW-FILE)`,
  });
}
