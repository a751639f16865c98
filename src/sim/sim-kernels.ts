/** The Kernels port without native code. Every result equals that of `host/`. */
import { ctr, gcm } from "@noble/ciphers/aes.js";
import { chacha20poly1305 } from "@noble/ciphers/chacha.js";
import { md5, sha1 } from "@noble/hashes/legacy.js";
import { pbkdf2 } from "@noble/hashes/pbkdf2.js";
import { sha224, sha256, sha384, sha512 } from "@noble/hashes/sha2.js";
import { hashSync } from "bcryptjs";
import { CRC32C_POLYNOMIAL, type Crc32, crc32With, crc64nvme, portableCrc32 } from "../base/crc.ts";
import { hmacSha256 } from "../base/sha256.ts";
import type { BlockCipher, Cipher, Kernels } from "../ports/kernels.ts";

export const crc32: Crc32 = portableCrc32;

/** The maximum number of characters per call of `String.fromCharCode`, because arguments are on the stack. */
const CHUNK = 4_096;

/** Turns each byte into the character with the same number. */
export function latin1(bytes: Uint8Array): string {
  let out = "";
  for (let i = 0; i < bytes.length; i += CHUNK) out += String.fromCharCode(...bytes.subarray(i, i + CHUNK));
  return out;
}

function decrypt({ key, nonce, context }: Cipher, sealed: Uint8Array): Uint8Array | undefined {
  const cipher = chacha20poly1305(key, nonce, context);
  try {
    return cipher.decrypt(sealed);
  } catch {
    return undefined; // the authentication tag is missing or wrong
  }
}

/** The library has no incremental interface, so each call starts again at the block of its first byte. */
function aes256Ctr(key: Uint8Array, counter: Uint8Array): (bytes: Uint8Array) => Uint8Array {
  const first = counter.reduce((number, byte) => (number << 8n) | BigInt(byte), 0n);
  let position = 0;
  return (bytes) => {
    const skip = position % 16;
    const block = first + BigInt((position - skip) / 16);
    const start = counter.map((_, i) => Number((block >> BigInt(8 * (15 - i))) & 0xffn));
    const padded = new Uint8Array(skip + bytes.length);
    padded.set(bytes, skip);
    position += bytes.length;
    return ctr(key, start).encrypt(padded).subarray(skip);
  };
}

const aes256Gcm = (key: Uint8Array): BlockCipher => ({
  seal(nonce, plain) {
    const sealed = gcm(key, nonce).encrypt(plain);
    return [sealed.subarray(0, plain.length), sealed.subarray(plain.length)];
  },
  open(nonce, sealed) {
    try {
      return gcm(key, nonce).decrypt(sealed);
    } catch {
      return undefined; // the authentication tag is missing or wrong
    }
  },
});

export const simKernels: Kernels = {
  crc32,
  crc32c: crc32With(CRC32C_POLYNOMIAL),
  crc64nvme,
  latin1,
  hmacSha256,
  sha256: () => sha256.create(),
  sha2: (bits) => ({ 224: sha224, 384: sha384, 512: sha512 })[bits].create(),
  sha1: () => sha1.create(),
  md5: () => md5.create(),
  pbkdf2Sha256: (password, salt, rounds) => Promise.resolve(pbkdf2(sha256, password, salt, { c: rounds, dkLen: 32 })),
  bcrypt: (password, salt) => Promise.resolve(hashSync(password, salt)),
  encrypt: ({ key, nonce, context }, plain) => chacha20poly1305(key, nonce, context).encrypt(plain),
  decrypt,
  aes256Ctr,
  aes256Gcm,
};
