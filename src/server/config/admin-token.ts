/**
 * The administrator's token of a node: a file that only the node's user can read. It needs neither a leader nor the
 * cluster secret, so it also works during an outage, and after all passwords were lost.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { TOKEN_PREFIX } from "../../access/token-signer.ts";
import { fileError, loadPrivateFile, PRIVATE_MODE, replaceFile } from "../../host/private-file.ts";
import { hasErrno, systemErrorText } from "../../host/system-error.ts";

export const ADMIN_TOKEN_FILE = "admin.token";

const WHAT = "administrator's token in";
const CREATE_HINT = "create one with: (umask 077; openssl rand -hex 32 > FILE)";

/** Creates the file with a random token unless it exists, and reads it. Fails with CONFIG_INVALID. */
export async function openAdminToken(file: string): Promise<string> {
  if (existsSync(file)) return await readAdminToken(file);
  const token = TOKEN_PREFIX + randomBytes(32).toString("base64url");
  try {
    replaceFile(file, `${token}\n`, PRIVATE_MODE);
    return token;
  } catch (error) {
    throw hasErrno(error) ? fileError(WHAT, file, systemErrorText(error), "check the directory", error) : error;
  }
}

/** Fails with CONFIG_INVALID. */
export async function readAdminToken(file: string): Promise<string> {
  const token = (await loadPrivateFile(WHAT, file, CREATE_HINT)).trim();
  if (/^[\w.+/=-]{32,256}$/.test(token)) return token;
  throw fileError(WHAT, file, "it must be 32 to 256 letters and digits", CREATE_HINT);
}
