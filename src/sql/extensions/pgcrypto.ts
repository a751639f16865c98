/**
 * pgcrypto: digests, HMAC, random bytes and salts. `crypt` has to wait, so it is in `execution/crypt-function.ts`.
 * Source  PostgreSQL 15, appendix F.28; RFC 2104 (HMAC).
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import type { Digest, Kernels } from "../../ports/kernels.ts";
import { digestOf } from "../functions/bytea-functions.ts";
import { fn, type Options } from "../functions/define-function.ts";
import { functionsNamed } from "../functions/function-catalog.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { asciiLower } from "../values/ascii.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { declared, type ExtensionContents } from "./define-extension.ts";

const volatile: Options = { volatility: "volatile" };

type Data = string | Uint8Array;

interface Algorithm {
  readonly blockBytes: number;
  readonly start: (kernels: Kernels) => Digest;
}

const algorithms: ReadonlyMap<string, Algorithm> = new Map<string, Algorithm>([
  ["md5", { blockBytes: 64, start: (kernels) => kernels.md5() }],
  ["sha1", { blockBytes: 64, start: (kernels) => kernels.sha1() }],
  ["sha224", { blockBytes: 64, start: (kernels) => kernels.sha2(224) }],
  ["sha256", { blockBytes: 64, start: (kernels) => kernels.sha256() }],
  ["sha384", { blockBytes: 128, start: (kernels) => kernels.sha2(384) }],
  ["sha512", { blockBytes: 128, start: (kernels) => kernels.sha2(512) }],
]);

function algorithmOf(requested: string): Algorithm {
  const name = asciiLower(requested.slice(0, 63));
  const found = algorithms.get(name.replace(/^sha-(?=\d)/, "sha"));
  if (found !== undefined) return found;
  if (/^(sha3-|sha512-|shake|blake2|ripemd|rmd160|sm3)/.test(name)) throw notSupported(`the hash algorithm ${name}`);
  throw new SqlError("22023", `Cannot use "${name}": No such hash algorithm`);
}

function hmac({ kernels }: SqlEnvironment, data: Data, secret: Data, name: string): Uint8Array {
  const { blockBytes, start } = algorithmOf(name);
  const short = secret.length > blockBytes ? undefined : typeof secret === "string" ? utf8(secret) : secret;
  const key = short === undefined || short.length > blockBytes ? digestOf(start(kernels), secret) : short;
  const padded = (mask: number): Uint8Array => Uint8Array.from({ length: blockBytes }, (_, i) => (key[i] ?? 0) ^ mask);
  const inner = start(kernels);
  inner.update(padded(0x36));
  return digestOf(start(kernels), concatBytes([padded(0x5c), digestOf(inner, data)]));
}

const RANDOM_BYTES_MAX = 1_024;

export const CRYPT_ALPHABET = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

function newSalt({ random }: SqlEnvironment, type: string, rounds: number): string {
  const characters = (count: number): string =>
    Array.from(random.bytes(count), (byte) => CRYPT_ALPHABET.charAt(byte & 63)).join("");
  const name = asciiLower(type.slice(0, 63));
  if (name === "des" || name === "xdes") throw notSupported(`the salt type ${name}`);
  if (name !== "md5" && name !== "bf") throw new SqlError("22023", "gen_salt: Unknown salt algorithm");
  const isValid = rounds === 0 || (name === "md5" ? rounds === 1_000 : rounds >= 4 && rounds <= 31);
  if (!isValid) throw new SqlError("22023", "gen_salt: Incorrect number of rounds");
  if (name === "md5") return `$1$${characters(8)}`;
  // 128 bits: the last of the 22 characters has only two.
  return `$2a$${String(rounds === 0 ? 6 : rounds).padStart(2, "0")}$${characters(21)}${".Oeu".charAt(random.below(4))}`;
}

const pgpFunctions = ["sym", "pub"].flatMap((kind) =>
  ["encrypt", "decrypt", "encrypt_bytea", "decrypt_bytea"].map((action) => `pgp_${kind}_${action}`),
);

export const pgcrypto = (): ExtensionContents => ({
  functions: [
    ...["text", "bytea"].flatMap((type) => [
      fn(`digest(${type}, text) bytea`, ({ kernels }, data: Data, name: string) =>
        digestOf(algorithmOf(name).start(kernels), data),
      ),
      fn(`hmac(${type}, ${type}, text) bytea`, hmac),
    ]),
    fn(
      "gen_random_bytes(int4) bytea",
      ({ random }, length: number) => {
        if (length < 1 || length > RANDOM_BYTES_MAX) throw new SqlError("39000", "Length not in range");
        return random.bytes(length);
      },
      volatile,
    ),
    ...functionsNamed("gen_random_uuid"),
    declared("crypt(text, text) text"),
    fn("gen_salt(text) text", (environment, type: string) => newSalt(environment, type, 0), volatile),
    fn("gen_salt(text, int4) text", newSalt, volatile),
  ],
  unsupported: [
    ...pgpFunctions,
    ..."encrypt decrypt encrypt_iv decrypt_iv pgp_key_id armor dearmor pgp_armor_headers".split(" "),
  ],
});
