/**
 * Memory with a single owner, such as a response built by a reader thread. It can be transferred to another thread
 * without a copy, and freed immediately after use. The garbage collector would free it too, but late: it sees an array
 * buffer as a small object, and an idle node does not collect.
 */
import { assert } from "./assert.ts";

/**
 * Allocators request each array of this size from the OS and return it when it is freed: glibc from 32 MiB on. They may
 * retain smaller ones for reuse. Only written pages use physical memory.
 */
export const MMAP_THRESHOLD_BYTES: number = 33 * 1024 * 1024;

/** Smaller chunks are cheaper to leave to the garbage collector. */
const CHUNK_BYTES_MIN: number = 16 * 1024;
const LARGE_BYTES_MIN: number = 64 * 1024;
/** This layer has no types of Node.js. An application may change the size at any time. */
const pool = (globalThis as { readonly Buffer?: { readonly poolSize: number } }).Buffer;

const exclusive = new WeakSet<object>();

/** `bytes` must start at offset 0 of their buffer. Small Node.js buffers share a pool. */
export function markExclusive(bytes: Uint8Array): void {
  assert(bytes.byteOffset === 0, "memory that others use must not be freed", { byteOffset: bytes.byteOffset });
  exclusive.add(bytes.buffer);
}

export function isExclusive({ buffer }: Uint8Array): boolean {
  return exclusive.has(buffer);
}

/**
 * Frees a chunk read from a socket once it is no longer used. Node.js allocates a buffer for each read. A view of only
 * part of a buffer is not freed, because the rest may be in use.
 */
export function freeChunk(chunk: Uint8Array): void {
  if (chunk.length >= CHUNK_BYTES_MIN && chunk.length === chunk.buffer.byteLength) freeMemory(chunk);
}

/** As `freeMemory`, but leaves a small buffer to the garbage collector, because it may be Node.js's pool. */
export function freeIfLarge(bytes: Uint8Array): void {
  // A pool may be larger than `poolSize`, for alignment.
  if (bytes.buffer.byteLength > Math.max(LARGE_BYTES_MIN, 2 * (pool?.poolSize ?? 0))) freeMemory(bytes);
}

/** Frees the buffer behind `bytes`, emptying all its views. Nothing may still use it, not even a pending write. */
export function freeMemory({ buffer }: Uint8Array): void {
  exclusive.delete(buffer);
  (buffer as ArrayBuffer).transfer(0); // the new buffer takes over the memory, but has length 0
}
