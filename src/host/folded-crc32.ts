/**
 * CRC-32 of long inputs. The zlib of Node.js uses tables and no vector instructions. So WebAssembly SIMD first folds
 * the input into a short one with the same CRC, with XOR alone, and zlib does the rest. That takes half the time.
 * Source  Russell 2024, "Chorba: A novel CRC32 implementation".
 *
 * The polynomial of CRC-32 divides x^300 + x^155 + x^117 + x^89 + 1. Squaring is linear over GF(2), so it also divides
 * that sum with x^64 in place of x. So the CRC stays the same if a byte is XORed into the bytes 145, 183, 211 and 300
 * words of 8 bytes after it, and is then set to zero. This is done to every byte of the head of a block, in order.
 * Leading zeros do not change a CRC whose register starts at zero, so only the tail is left.
 *
 *     | tail | zeros | head | zeros |      the memory. Each byte pulls from the four places that would push to it
 */
import { crc32 as native } from "node:zlib";
import { fromBase64 } from "../base/base64.ts";
import { foldCode } from "./fold-code.ts";

/** Below this length, folding gains nothing. */
export const FOLDED_BYTES_MIN: number = 32 * 1024;
const BLOCK_BYTES = 96 * 1024;
/** 300 words. The tail has up to `STEP_BYTES` more. */
const REACH_BYTES = 2_400;
const STEP_BYTES = 32;
const TAIL = 0;
const HEAD = 8 * 1024;
/** zlib inverts its seed, so this one starts its register at zero. */
const ZERO_REGISTER = 0xffff_ffff;

/** As in `fold.wat`. */
interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer };
  readonly fold: (source: number, target: number, length: number) => void;
}

/** The types of Node.js lack it. */
declare const WebAssembly: {
  readonly Module: new (code: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: Exports };
};

/** Null: this process cannot run the module. */
let kernel: { readonly heap: Uint8Array; readonly fold: Exports["fold"] } | null | undefined;

function load(): Exclude<typeof kernel, undefined> {
  try {
    const module = new WebAssembly.Module(fromBase64(foldCode));
    const { memory, fold } = new WebAssembly.Instance(module).exports;
    return { heap: new Uint8Array(memory.buffer), fold };
  } catch {
    return null; // a CPU without SIMD, or too little address space under `ulimit -v`
  }
}

export function foldedCrc32(bytes: Uint8Array, seed: number): number {
  if (kernel === undefined) kernel = load();
  if (kernel === null) return native(bytes, seed);
  const { heap, fold } = kernel;
  let crc = seed;
  let at = 0;
  while (bytes.length - at >= FOLDED_BYTES_MIN) {
    const blockBytes = Math.min(BLOCK_BYTES, bytes.length - at);
    const headBytes = blockBytes - REACH_BYTES - (blockBytes % STEP_BYTES);
    heap.set(bytes.subarray(at, at + headBytes), HEAD);
    heap.fill(0, HEAD + headBytes, HEAD + headBytes + REACH_BYTES);
    heap.set(bytes.subarray(at + headBytes, at + blockBytes), TAIL);
    // Starting the register at a value equals XORing that value into the first four bytes.
    for (let i = 0; i < 4; i++) heap[HEAD + i] = (bytes[at + i] ?? 0) ^ (~crc >>> (8 * i));
    fold(HEAD - REACH_BYTES, HEAD, headBytes);
    fold(HEAD + headBytes - REACH_BYTES, TAIL, REACH_BYTES);
    crc = native(heap.subarray(TAIL, TAIL + blockBytes - headBytes), ZERO_REGISTER);
    at += blockBytes;
  }
  return at === bytes.length ? crc : native(bytes.subarray(at), crc);
}
