/**
 * Memory that only one place in the program knows, such as an answer that a reader thread has made. It can be sent to another
 * thread without a copy, and freed as soon as it was used. The garbage collector would free it too, but late: it sees an array
 * buffer as a small object, and an idle node collects nothing.
 */
import { assert } from "./assert.ts";

/**
 * Allocators ask the system for each array of this size, and return it when it is freed: glibc from 32 MiB on. Smaller ones they
 * may keep for later. Only what was written to needs memory.
 */
export const RETURNED_BYTES: number = 33 * 1024 * 1024;

/** The garbage collector is cheaper for less. */
const CHUNK_BYTES_LEAST: number = 16 * 1024;

const sole = new WeakSet<object>();

/** `bytes` must begin their memory. Small buffers of Node.js share theirs. */
export function noteSole(bytes: Uint8Array): void {
  assert(bytes.byteOffset === 0, "memory that others use must not be freed", { byteOffset: bytes.byteOffset });
  sole.add(bytes.buffer);
}

export function isSole({ buffer }: Uint8Array): boolean {
  return sole.has(buffer);
}

/**
 * Frees what a socket has read, when nobody reads it any more. Node.js makes memory of its own for each read. Bytes that are only a part of theirs
 * are left alone, because others may have the rest.
 */
export function freeChunk(chunk: Uint8Array): void {
  if (chunk.length >= CHUNK_BYTES_LEAST && chunk.length === chunk.buffer.byteLength) freeMemory(chunk);
}

/**
 * Frees the memory that `bytes` are a part of. All views of it are empty afterwards. Nobody may use it any more, not even the
 * system in a write that has not ended.
 */
export function freeMemory({ buffer }: Uint8Array): void {
  sole.delete(buffer);
  (buffer as ArrayBuffer).transfer(0); // the new buffer takes over the memory, but has no room for it
}
