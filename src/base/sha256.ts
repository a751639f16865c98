/**
 * SHA-256 (FIPS 180-4) and HMAC (RFC 2104) in plain JavaScript, for code that runs without the Kernels port. Nodes use
 * the native implementations in `host/node-kernels.ts`.
 */
import { hmac } from "@noble/hashes/hmac.js";
import { sha256 as hash } from "@noble/hashes/sha2.js";

export const sha256 = (bytes: Uint8Array): Uint8Array => hash(bytes);

export const hmacSha256 = (key: Uint8Array, message: Uint8Array): Uint8Array => hmac(hash, key, message);
