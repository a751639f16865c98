/** Hands chunks from one writer to one reader. It holds one chunk, so the slower side sets the pace. */
import { Deferred } from "../../base/deferred.ts";

export class ChunkPipe {
  #chunk: Uint8Array | undefined;
  #end: { readonly failure: { readonly error: unknown } | undefined } | undefined;
  #changed = new Deferred<void>();

  /** Resolves when the pipe has taken the chunk. After the end it discards the chunk, or fails as `read` does. */
  readonly write = async (chunk: Uint8Array): Promise<void> => {
    while (this.#chunk !== undefined && this.#end === undefined) await this.#changed.promise;
    if (this.#end?.failure !== undefined) throw this.#end.failure.error;
    if (this.#end === undefined) this.#chunk = chunk;
    this.#wake();
  };

  /** Resolves with undefined at the end. */
  readonly read = async (): Promise<Uint8Array | undefined> => {
    while (this.#chunk === undefined && this.#end === undefined) await this.#changed.promise;
    const chunk = this.#chunk;
    if (chunk === undefined && this.#end?.failure !== undefined) throw this.#end.failure.error;
    this.#chunk = undefined;
    this.#wake();
    return chunk;
  };

  /** Only the first call of `end` or `fail` counts. */
  readonly end = (): void => {
    this.#end ??= { failure: undefined };
    this.#wake();
  };

  readonly fail = (error: unknown): void => {
    this.#end ??= { failure: { error } };
    this.#wake();
  };

  #wake(): void {
    this.#changed.resolve();
    this.#changed = new Deferred();
  }
}
