/** Reads the secret of an earlier cluster from the `identity` file of a data directory, or from a file of its own. */
import { BytesError } from "../../base/bytes.ts";
import { fromHex, SECRET_BYTES } from "../../group/peers/cluster-key.ts";
import { fileError, loadPrivateFile } from "../../host/private-file.ts";

const WHAT = "cluster's secret in";
const NEXT = "use the file `identity` from a data directory of the old cluster";

export async function readClusterSecret(file: string): Promise<Uint8Array> {
  const text = (await loadPrivateFile(WHAT, file, NEXT)).trim();
  try {
    return fromHex(/"clusterSecret": *"([0-9a-f]*)"/.exec(text)?.[1] ?? text, SECRET_BYTES);
  } catch (error) {
    if (!(error instanceof BytesError)) throw error;
    throw fileError(WHAT, file, `it must be ${2 * SECRET_BYTES} hexadecimal digits`, NEXT);
  }
}
