/** Combines shards with WebAssembly SIMD (`galois.wat`). The module is compiled on first use. */
import { fromBase64 } from "../../base/base64.ts";
import { galoisCode } from "./galois-code.ts";
import { type Combine, multiply } from "./reed-solomon.ts";

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer };
  readonly multiplyAdd: (table: number, source: number, target: number, length: number) => void;
}

/** The memory has the tables of all 256 factors, then a chunk of one source, then a chunk of the sum. */
const TABLE_BYTES = 32;
const CHUNK_BYTES = 64 * 1024;
const SOURCE = CHUNK_BYTES;
const SUM = 2 * CHUNK_BYTES;

let kernel: { readonly heap: Uint8Array; readonly multiplyAdd: Exports["multiplyAdd"] } | undefined;

function load(): NonNullable<typeof kernel> {
  const module = new WebAssembly.Module(fromBase64(galoisCode));
  const { memory, multiplyAdd } = new WebAssembly.Instance(module).exports as Exports; // as in `galois.wat`
  const heap = new Uint8Array(memory.buffer);
  for (let factor = 0; factor < 256; factor++) {
    for (let half = 0; half < 16; half++) {
      heap[factor * TABLE_BYTES + half] = multiply(factor, half);
      heap[factor * TABLE_BYTES + 16 + half] = multiply(factor, half << 4);
    }
  }
  return { heap, multiplyAdd };
}

export const combineSimd: Combine = (factors, sources, target) => {
  kernel ??= load();
  const { heap, multiplyAdd } = kernel;
  for (let from = 0; from < target.length; from += CHUNK_BYTES) {
    const length = Math.min(CHUNK_BYTES, target.length - from);
    heap.fill(0, SUM, SUM + length);
    sources.forEach((source, at) => {
      const factor = factors[at] ?? 0;
      if (factor === 0) return;
      heap.set(source.subarray(from, from + length), SOURCE);
      multiplyAdd(factor * TABLE_BYTES, SOURCE, SUM, length);
    });
    target.set(heap.subarray(SUM, SUM + length), from);
  }
};
