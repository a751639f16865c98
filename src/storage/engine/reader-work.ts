/** The functions that a reader thread can run. The layers above implement them, and test them without a thread. */
import type { SliceMeter } from "../../base/slices.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { EngineReader } from "./engine.ts";

export interface ReaderContext {
  /**
   * The engine as of the first use of this field, possibly including completed writes that the caller does not know of
   * yet. The bytes from `get` are valid only until its next call, so that a million rows need not allocate a million
   * arrays.
   */
  readonly rows: EngineReader;
  readonly kernels: Kernels;
  readonly meter: SliceMeter;
}

/**
 * Yields the response in chunks, or undefined at points where it may be interrupted. It records its work in the meter.
 * A chunk that is marked as exclusive memory is freed once it is copied.
 * Throws `AlthingError`; any other error is a bug and terminates the thread.
 */
export type ReaderWork = (
  input: readonly Uint8Array[],
  context: ReaderContext,
) => Generator<Uint8Array | undefined, void, void>;

export type ReaderWorks = Readonly<Record<string, ReaderWork>>;
