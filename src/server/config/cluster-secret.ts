/** Reads the secret of an earlier cluster from the `identity` file of a data directory, or from a file of its own. */
import { readFile, stat } from "node:fs/promises";
import { BytesError } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { fromHex, SECRET_BYTES } from "../../group/peers/cluster-key.ts";
import { isOpenToOthers } from "../../host/private-file.ts";
import { hasErrno, systemErrorText } from "../../host/system-error.ts";

const NEXT = "use the file `identity` from a data directory of the old cluster";

export async function readClusterSecret(file: string): Promise<Uint8Array> {
  const secretError = (reason: string, next: string, cause?: unknown): AlthingError =>
    new AlthingError("CONFIG_INVALID", `Cannot use the cluster's secret in ${file}: ${reason}`, {
      details: { next },
      cause,
    });
  try {
    if (isOpenToOthers(await stat(file))) {
      throw secretError("the file is accessible to other users", `chmod 600 ${file}`);
    }
    const text = (await readFile(file, "utf8")).trim();
    return fromHex(/"clusterSecret": *"([0-9a-f]*)"/.exec(text)?.[1] ?? text, SECRET_BYTES);
  } catch (error) {
    if (error instanceof BytesError) throw secretError(`it must be ${2 * SECRET_BYTES} hexadecimal digits`, NEXT);
    if (hasErrno(error)) throw secretError(systemErrorText(error), NEXT, error);
    throw error;
  }
}
