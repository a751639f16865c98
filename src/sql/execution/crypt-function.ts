/**
 * `crypt` of pgcrypto. Password hashes are slow on purpose, so bcrypt runs in another thread and md5-crypt yields.
 * Source  Provos & Mazières 1999 (bcrypt); Kamp 1994 (md5-crypt).
 */
import { utf8 } from "../../base/bytes.ts";
import { BYTE_WORK } from "../budget/budget.ts";
import { CRYPT_ALPHABET } from "../extensions/pgcrypto.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { SessionExecution } from "./session-context.ts";

const BCRYPT_SALT = /^\$2a\$(0[4-9]|[12]\d|3[01])\$[./A-Za-z0-9]{22}/;
/** bcrypt reads 72 bytes of a password. This many UTF-16 code units contain them. */
const BCRYPT_LENGTH = 74;
/** md5-crypt hashes the password up to three times in one step. */
const MD5_LENGTH_MAX = 64 * 1024;
const MD5_ROUNDS = 1_000;
/** The work of hashing a short message. */
const ROUND_WORK = 3_000;
/** The bytes of the digest in the order of the output, three for each four characters. */
const MD5_GROUPS = [[0, 6, 12], [1, 7, 13], [2, 8, 14], [3, 9, 15], [4, 10, 5], [11]];

export async function crypt(execution: SessionExecution, password: string, salt: string): Promise<string> {
  if (salt.startsWith("$1$")) return await md5Crypt(execution, password, salt);
  if (salt.length < 2) throw new SqlError("22023", "invalid salt");
  if (!salt.startsWith("$2a$")) throw notSupported('crypt with a salt other than "$1$" (md5) and "$2a$" (bf)');
  const setting = BCRYPT_SALT.exec(salt)?.[0];
  if (setting === undefined) throw new SqlError("22023", "invalid salt");
  const { owner } = execution;
  const hash = await owner.abortable((signal) =>
    owner.services.kernels.bcrypt(password.slice(0, BCRYPT_LENGTH), setting, signal),
  );
  owner.check();
  if (hash === undefined) throw new SqlError("57014", "canceling statement due to user request");
  return hash;
}

async function md5Crypt({ owner }: SessionExecution, text: string, setting: string): Promise<string> {
  if (text.length > MD5_LENGTH_MAX) throw new SqlError("54000", "password is too long for crypt with an md5 salt");
  const md5 = (parts: readonly Uint8Array[]): Uint8Array => {
    const digest = owner.services.kernels.md5();
    for (const part of parts) digest.update(part);
    return digest.digest();
  };
  const saltText = setting.slice(3, 11).split("$")[0] ?? "";
  const [password, salt] = [utf8(text), utf8(saltText)];
  const alternate = md5([password, salt, password]);
  const parts = [password, utf8("$1$"), salt, password.map((_, i) => alternate[i % 16] ?? 0)];
  for (let bits = password.length; bits > 0; bits >>= 1)
    parts.push(bits % 2 === 1 ? Uint8Array.of(0) : password.subarray(0, 1));
  let hash = md5(parts);
  for (let round = 0; round < MD5_ROUNDS; round++) {
    const [first, last] = round % 2 === 1 ? [password, hash] : [hash, password];
    hash = md5([first, ...(round % 3 === 0 ? [] : [salt]), ...(round % 7 === 0 ? [] : [password]), last]);
    owner.budget.spend(ROUND_WORK + 2 * password.length * BYTE_WORK);
    if (owner.budget.isDue) await owner.budget.pause();
    owner.check();
  }
  const groups = MD5_GROUPS.map((positions) => {
    const value = positions.reduce((sum, at) => sum * 256 + (hash[at] ?? 0), 0);
    return Array.from({ length: positions.length + 1 }, (_, i) => CRYPT_ALPHABET.charAt((value >> (6 * i)) & 63));
  });
  return `$1$${saltText}$${groups.flat().join("")}`;
}
