/** The target of a backup command, from its argument, its flags and the environment variables of the AWS tools. */

import { readFile } from "node:fs/promises";
import path from "node:path";
import type { TargetInput } from "../../backup/backup-routes.ts";
import { BackupCollection } from "../../backup/format/backup-collection.ts";
import { KEY_BYTES } from "../../backup/format/frames.ts";
import { nodeCodec, openTarget } from "../../backup/format/node-backends.ts";
import { fromBase64, toBase64 } from "../../base/base64.ts";
import { redactedUrl } from "../../base/redacted-url.ts";
import { readPrivateFile } from "../../host/private-file.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { s3AccessOf } from "../s3-access.ts";

export interface TargetOptions {
  readonly encryptionKeyFile?: string;
}

/** In the form of the JSON API. */
export async function targetFrom(
  { env }: CommandContext,
  location: string,
  options: TargetOptions,
): Promise<TargetInput> {
  const key = options.encryptionKeyFile === undefined ? undefined : keyIn(options.encryptionKeyFile);
  // An unset shell variable must not name the working directory.
  if (location === "") throw new CliFailure("usage", "Cannot use an empty backup target: name a directory or a URL");
  if (/^s3:(?!\/\/)/i.test(location)) {
    const reason = "an S3 location is s3://BUCKET/PREFIX";
    throw new CliFailure("usage", `Cannot use the backup target ${redactedUrl(location)}: ${reason}`);
  }
  if (!/^\w+:\/\//.test(location)) return { url: path.resolve(location), key };
  const bundle = env["AWS_CA_BUNDLE"] ?? "";
  return {
    url: location,
    key,
    s3: { ...s3AccessOf(env), ca: bundle === "" ? undefined : await readFile(bundle, "utf8") },
  };
}

/** Opens the backups of a target from this process, without a cluster. Fails as `BackupCollection.open` does. */
export async function withCollection<T>(
  context: CommandContext,
  location: string,
  options: TargetOptions,
  work: (collection: BackupCollection) => Promise<T>,
): Promise<T> {
  const { key, ...spec } = await targetFrom(context, location, options);
  const target = openTarget(spec, context.signal);
  try {
    const access = { target, codec: nodeCodec, key: key === undefined ? undefined : fromBase64(key) };
    return await work(await BackupCollection.open(access));
  } finally {
    target.close();
  }
}

function keyIn(file: string): string {
  const text = readPrivateFile("backup key", file).trim();
  if (text.length === 2 * KEY_BYTES && /^[0-9a-f]+$/i.test(text)) return toBase64(Buffer.from(text, "hex"));
  throw new CliFailure("usage", `Cannot use the key in ${file}: it must have ${2 * KEY_BYTES} hexadecimal digits`, {
    next: `for a new target, create one with: (umask 077; openssl rand -hex ${KEY_BYTES} > NEW-FILE)`,
  });
}
