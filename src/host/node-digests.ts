/**
 * Digests of short messages without a hash object. For a kilobyte, creating the object costs more than the digest.
 * Source  RFC 2104 (HMAC); measured with Node.js 24: HMAC 10 µs with `createHmac`, 5 µs here.
 *
 * Node's cheapest digest output is a string with one character per byte. A Buffer costs two microseconds more, because
 * such a Buffer has its own allocation.
 */
import { createHash, createHmac, hash } from "node:crypto";
import type { Digest } from "../ports/kernels.ts";

/** A longer message goes to a hash object: then the object's cost does not matter, and the message is not buffered. */
const SHORT_BYTES_MAX = 4 * 1024;

const BLOCK_BYTES = 64;
const SHA256_BYTES = 32;
/** One block derived from the key, followed by the message. */
const inner = Buffer.alloc(BLOCK_BYTES + SHORT_BYTES_MAX);
/** One block derived from the key, followed by the inner digest. */
const outer = Buffer.alloc(BLOCK_BYTES + SHA256_BYTES);
/** The used part of `inner`. Most messages are as long as the last one. */
let filled = inner;

type Algorithm = `sha${1 | 224 | 256 | 384 | 512}` | "md5";

export function hmacSha256(key: Uint8Array, message: Uint8Array): Uint8Array {
  return bytesOf(encodedHmacSha256(key, message, "binary"));
}

/** A string is signed as UTF-8. Both buffers are consumed synchronously, so all calls can share them. */
export function encodedHmacSha256(key: Uint8Array, message: Uint8Array | string, encoding: "binary" | "hex"): string {
  const isText = typeof message === "string";
  if (key.length > BLOCK_BYTES || (isText ? 3 : 1) * message.length > SHORT_BYTES_MAX)
    return createHmac("sha256", key).update(message).digest(encoding);
  for (let i = 0; i < BLOCK_BYTES; i++) {
    const byte = i < key.length ? (key[i] as number) : 0; // in bounds
    inner[i] = byte ^ 0x36;
    outer[i] = byte ^ 0x5c;
  }
  if (!isText) inner.set(message, BLOCK_BYTES);
  const length = BLOCK_BYTES + (isText ? inner.write(message, BLOCK_BYTES) : message.length);
  if (filled.length !== length) filled = inner.subarray(0, length);
  const digest = hash("sha256", filled, "binary");
  for (let i = 0; i < SHA256_BYTES; i++) outer[BLOCK_BYTES + i] = digest.charCodeAt(i);
  return hash("sha256", outer, encoding);
}

function bytesOf(text: string): Uint8Array {
  const digest = new Uint8Array(text.length);
  for (let i = 0; i < digest.length; i++) digest[i] = text.charCodeAt(i);
  return digest;
}

/** Buffers the first bytes, and creates a hash object only when more arrive than fit. */
export class NodeDigest implements Digest {
  readonly #algorithm: Algorithm;
  #short: Uint8Array | undefined;
  #object: ReturnType<typeof createHash> | undefined;

  constructor(algorithm: Algorithm) {
    this.#algorithm = algorithm;
  }

  update(bytes: Uint8Array): void {
    if (this.#object === undefined && this.#short === undefined && bytes.length <= SHORT_BYTES_MAX) {
      this.#short = Buffer.from(bytes); // the caller may reuse its memory, and a slice of a Buffer is not a copy
      return;
    }
    this.#object ??= createHash(this.#algorithm);
    if (this.#short !== undefined) this.#object.update(this.#short);
    this.#short = undefined;
    this.#object.update(bytes);
  }

  digest(): Uint8Array {
    if (this.#object !== undefined) return new Uint8Array(this.#object.digest());
    return bytesOf(hash(this.#algorithm, this.#short ?? "", "binary"));
  }
}
