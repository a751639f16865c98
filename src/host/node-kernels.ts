/** The Kernels port with native code of Node.js. */
import { createCipheriv, createDecipheriv, pbkdf2 } from "node:crypto";
import { promisify } from "node:util";
import { CRC32C_POLYNOMIAL, crc32With, crc64nvme } from "../base/crc.ts";
import type { Kernels } from "../ports/kernels.ts";
import { bcrypt } from "./bcrypt-pool.ts";
import { crc32 } from "./crc32.ts";
import { hmacSha256, NodeDigest } from "./node-digests.ts";
import { language } from "./node-languages.ts";

const CIPHER = "chacha20-poly1305";
const TAG_BYTES = 16;
const derive = promisify(pbkdf2);

/** The untyped method behind `toString("latin1")`. It takes any bytes, which saves a Buffer for each key. */
const { latin1Slice } = Buffer.prototype as unknown as {
  readonly latin1Slice: (this: Uint8Array, start: number, end: number) => string;
};

/** V8 keeps an array of up to 64 bytes on its heap. A native call moves it off, which costs more than this copy. */
const shortCopy = new Uint8Array(new ArrayBuffer(64));

function latin1(bytes: Uint8Array): string {
  const { length } = bytes;
  if (length > shortCopy.length || bytes.byteOffset > 0) return latin1Slice.call(bytes, 0, length);
  for (let i = 0; i < length; i++) shortCopy[i] = bytes[i] as number; // in bounds
  return latin1Slice.call(shortCopy, 0, length);
}

export const nodeKernels: Kernels = {
  crc32,
  crc32c: crc32With(CRC32C_POLYNOMIAL),
  crc64nvme,
  latin1,
  sha256: () => new NodeDigest("sha256"),
  sha2: (bits) => new NodeDigest(`sha${bits}`),
  sha1: () => new NodeDigest("sha1"),
  md5: () => new NodeDigest("md5"),
  hmacSha256,
  language,
  pbkdf2Sha256: async (password, salt, rounds) => new Uint8Array(await derive(password, salt, rounds, 32, "sha256")),
  bcrypt,
  aes256Ctr(key, counter) {
    const cipher = createCipheriv("aes-256-ctr", key, counter);
    return (bytes) => cipher.update(bytes);
  },
  aes256Gcm: (key) => ({
    seal(nonce, plain) {
      const cipher = createCipheriv("aes-256-gcm", key, nonce);
      const encrypted = cipher.update(plain);
      cipher.final();
      return [encrypted, cipher.getAuthTag()];
    },
    open(nonce, sealed) {
      const length = sealed.length - TAG_BYTES;
      if (length < 0) return undefined;
      const cipher = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: TAG_BYTES });
      const plain = cipher.setAuthTag(sealed.subarray(length)).update(sealed.subarray(0, length));
      try {
        cipher.final(); // compares the tag
      } catch {
        return undefined;
      }
      return plain;
    },
  }),
  encrypt({ key, nonce, context }, plain) {
    const cipher = createCipheriv(CIPHER, key, nonce, { authTagLength: TAG_BYTES });
    cipher.setAAD(context, { plaintextLength: plain.length });
    const parts = [cipher.update(plain), cipher.final(), cipher.getAuthTag()];
    return new Uint8Array(Buffer.concat(parts));
  },
  decrypt({ key, nonce, context }, sealed) {
    const length = sealed.length - TAG_BYTES;
    if (length < 0) return undefined;
    const cipher = createDecipheriv(CIPHER, key, nonce, { authTagLength: TAG_BYTES });
    cipher.setAAD(context, { plaintextLength: length }).setAuthTag(sealed.subarray(length));
    const plain = cipher.update(sealed.subarray(0, length));
    try {
      cipher.final(); // compares the tag
    } catch {
      return undefined;
    }
    return new Uint8Array(plain);
  },
};
