/**
 * Global functions and classes that every JavaScript host has. The directories from `base` to `node` compile with
 * `types: []`, so they cannot use Node.js or DOM APIs. This file declares the few globals that are the same everywhere
 * and need neither a clock nor I/O.
 */

interface AbortSignal {
  readonly aborted: boolean;
  readonly reason: unknown;
  addEventListener(type: "abort", listener: () => void, options?: { once?: boolean }): void;
  removeEventListener(type: "abort", listener: () => void): void;
  throwIfAborted(): void;
}

declare class AbortController {
  readonly signal: AbortSignal;
  abort(reason?: unknown): void;
}

declare class TextEncoder {
  encode(text?: string): Uint8Array<ArrayBuffer>;
  encodeInto(text: string, target: Uint8Array): { read: number; written: number };
}

declare class TextDecoder {
  constructor(label?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
  decode(bytes?: Uint8Array | Uint16Array, options?: { stream?: boolean }): string;
}

declare class URL {
  static parse(url: string): URL | null;
  constructor(url: string, base?: string);
  readonly href: string;
  readonly origin: string;
  readonly protocol: string;
  readonly username: string;
  readonly pathname: string;
  readonly search: string;
}

declare function queueMicrotask(callback: () => void): void;

/** The part of the Streams Standard that files need. Every host also supports iteration with `for await`. */
interface ReadableStream<R> extends AsyncIterable<R> {
  cancel(reason?: unknown): Promise<void>;
}

declare const ReadableStream: {
  from<R>(source: AsyncIterable<R>): ReadableStream<R>;
};

/** Enough to run a module that imports nothing. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: object };
};
