/**
 * Creates the first user of a local cluster: `dev`, an administrator with a stable access key. The key is stored in the
 * data directory's `credentials` file, in the AWS format, because a node never returns a secret twice.
 */

import { readFile } from "node:fs/promises";
import path from "node:path";
import { type UserJson, userRoutes } from "../../api/users.ts";
import { hasCode } from "../../base/errors.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import { PRIVATE_MODE, replaceFile } from "../../host/private-file.ts";
import { ifMissing } from "../local-files.ts";

const CREDENTIALS_FILE = "credentials";
const NAME = "dev";

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

/** Fails with `CliFailure`, and with errors of the file system. */
export async function firstUserKey(client: ApiClient, directory: string): Promise<Credentials> {
  const file = path.join(directory, CREDENTIALS_FILE);
  const stored = parseCredentials((await readFile(file, "utf8").catch(ifMissing)) ?? "");
  const user = await findUser(client);
  if (stored !== undefined && user?.accessKeys.some(({ id, usable }) => usable && id === stored.accessKeyId) === true)
    return stored;
  if (user === undefined) await client.call(userRoutes.create, { name: NAME, admin: true });
  const { id, secret } = await client.call(userRoutes.createKey, { name: NAME });
  const credentials = { accessKeyId: id, secretAccessKey: secret };
  replaceFile(file, credentialsText(credentials), PRIVATE_MODE);
  return credentials;
}

/** Whether the directory has a file that `firstUserKey` would replace, although it has not written it. */
export async function hasOtherCredentials(directory: string): Promise<boolean> {
  const text = await readFile(path.join(directory, CREDENTIALS_FILE), "utf8").catch(() => undefined);
  const stored = text === undefined ? undefined : parseCredentials(text);
  return text !== undefined && (stored?.accessKeyId.startsWith("AL") !== true || credentialsText(stored) !== text);
}

async function findUser(client: ApiClient): Promise<UserJson | undefined> {
  try {
    return await client.call(userRoutes.show, { name: NAME });
  } catch (error) {
    if (hasCode(error, "NOT_FOUND")) return undefined;
    throw error;
  }
}

function credentialsText({ accessKeyId, secretAccessKey }: Credentials): string {
  return `[default]\naws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`;
}

function parseCredentials(text: string): Credentials | undefined {
  const valueOf = (name: string): string | undefined => new RegExp(`^${name} *= *(\\S+)\\s*$`, "m").exec(text)?.[1];
  const accessKeyId = valueOf("aws_access_key_id");
  const secretAccessKey = valueOf("aws_secret_access_key");
  return accessKeyId === undefined || secretAccessKey === undefined ? undefined : { accessKeyId, secretAccessKey };
}
