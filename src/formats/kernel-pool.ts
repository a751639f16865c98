/** Instances of a WebAssembly module. A reader borrows one, because its sink or a pause may let another reader run. */
import { fromBase64 } from "../base/base64.ts";

const PAGE_BYTES = 65_536;

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
}

export interface Kernel<Functions> {
  readonly call: Functions;
  readonly bytes: Uint8Array;
  readonly ints: Int32Array;
  readonly view: DataView;
}

export class KernelPool<Functions> {
  readonly #code: string;
  #module: object | undefined;
  /** The size of the memory that the module declares. Memory cannot shrink, so a larger instance is not kept. */
  #declaredBytes = 0;
  #idle: Kernel<Functions> | undefined;

  /** `code`: the module in Base64. It is compiled at its first use. */
  constructor(code: string) {
    this.#code = code;
  }

  /** Its memory has at least `byteCount` bytes, with any contents. */
  acquire(byteCount = 0): Kernel<Functions> {
    const idle = this.#idle;
    if (idle === undefined || byteCount > this.#declaredBytes) return this.#create(byteCount);
    this.#idle = undefined;
    return idle;
  }

  /** Whether the kernel may be acquired again after its release. */
  keeps(kernel: Kernel<Functions>): boolean {
    return kernel.bytes.length === this.#declaredBytes;
  }

  release(kernel: Kernel<Functions>): void {
    if (this.keeps(kernel)) this.#idle = kernel;
  }

  #create(byteCount: number): Kernel<Functions> {
    this.#module ??= new WebAssembly.Module(fromBase64(this.#code));
    const call = new WebAssembly.Instance(this.#module).exports as Functions & Exports; // as the module's user declares
    this.#declaredBytes = call.memory.buffer.byteLength;
    if (byteCount > this.#declaredBytes) call.memory.grow(Math.ceil((byteCount - this.#declaredBytes) / PAGE_BYTES));
    const { buffer } = call.memory;
    return { call, bytes: new Uint8Array(buffer), ints: new Int32Array(buffer), view: new DataView(buffer) };
  }
}
