/**
 * The file with the master keys of server-side encryption: one key of 64 hexadecimal digits on each line, the newest
 * last. `#` starts a comment. A node reads it again whenever it needs a master key, so a new key needs no restart.
 *
 * master-key/outside-data. The file is not in the data directory. Otherwise a copy of that would have the key.
 */
import { realpath } from "node:fs/promises";
import path from "node:path";
import type { MasterKeys } from "../../fs/encryption/keyring.ts";
import { fileError, loadPrivateFile } from "../../host/private-file.ts";

const WHAT = "master key file";

/** The key on a line. Undefined: it has only a comment. Fails with CONFIG_INVALID. */
export function keyOnLine(file: string, line: string, index: number): Uint8Array | undefined {
  const text = line.replace(/#.*/, "").trim();
  if (text === "") return undefined;
  if (/^[0-9a-f]{64}$/i.test(text)) return Buffer.from(text, "hex");
  throw fileError(WHAT, file, `line ${index + 1} is not 64 hexadecimal digits`, "restore the file from a copy");
}

const REPLACE_OR_CREATE = "copy it from another node, or create the first one with `althing encryption add-key`";

/** Fails with CONFIG_INVALID. */
export async function readMasterKeyLines(file: string): Promise<readonly string[]> {
  return (await loadPrivateFile(WHAT, file, REPLACE_OR_CREATE)).trimEnd().split("\n");
}

/** Checks the file, and returns its reader. Undefined: there is no file. Fails with CONFIG_INVALID. */
export async function openMasterKeyFile(
  name: string | undefined,
  dataDirectories: readonly string[],
): Promise<MasterKeys | undefined> {
  if (name === undefined) return undefined;
  const file = path.resolve(name);
  const read: MasterKeys = async () => {
    const keys = (await readMasterKeyLines(file)).flatMap((line, i) => keyOnLine(file, line, i) ?? []);
    if (keys.length > 0) return keys;
    throw fileError(WHAT, file, "it has no key", REPLACE_OR_CREATE);
  };
  await read();
  for (const directory of dataDirectories) {
    const data = await realpath(directory).catch(() => undefined);
    if (data === undefined || !(await realpath(file)).startsWith(path.join(data, path.sep))) continue;
    // master-key/outside-data
    throw fileError(
      WHAT,
      file,
      "it is in the data directory, with the data that it protects",
      "move it to another disk",
    );
  }
  return read;
}
