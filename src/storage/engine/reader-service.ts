/**
 * The worker side of a reader thread. Each request runs one slice, so that several runs can be interleaved, and so that
 * the main thread gets responses often enough to detect a hang.
 */
import { assert } from "../../base/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import { freeMemory, isExclusive } from "../../base/exclusive-memory.ts";
import { SliceMeter } from "../../base/slices.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { EngineReader, EngineSnapshot } from "./engine.ts";
import type { ReaderRequest, ReaderResponse } from "./reader-thread.ts";
import type { ReaderWorks } from "./reader-work.ts";

export interface ReaderServiceOptions {
  readonly works: ReaderWorks;
  /** A view of the last completed write, or of a later one. */
  readonly open: () => EngineSnapshot;
  readonly kernels: Kernels;
  /** How much work one request does, in the units of `base/slices.ts`. */
  readonly sliceUnits: number;
  /** A long response is sent in parts of about this size. Default: one part per slice. */
  readonly partBytes?: number;
}

/** The first slices of a response are sent individually, because most responses are short. */
const SINGLE_SLICES = 4;

interface Run {
  /** Undefined if the consumer waits for each slice. */
  readonly parts: Parts | undefined;
  readonly steps: Generator<Uint8Array | undefined, void, void>;
  readonly close: () => void;
}

export class ReaderService {
  readonly #options: ReaderServiceOptions;
  readonly #meter: SliceMeter;
  readonly #runs = new Map<number, Run>();

  constructor(options: ReaderServiceOptions) {
    this.#options = options;
    this.#meter = new SliceMeter(options.sliceUnits);
  }

  /** The output does not share its buffer. */
  handle(request: ReaderRequest): ReaderResponse {
    switch (request.type) {
      case "begin":
        assert(!this.#runs.has(request.run), "a run begins once", { run: request.run });
        this.#runs.set(request.run, this.#begin(request));
        return this.#slice(request.run);
      case "next":
        return this.#slice(request.run);
      case "drop":
        this.#end(request.run);
        return { type: "slice", output: EMPTY_BYTES.slice(), isDone: true };
    }
  }

  #begin({ work: name, input, isStream }: Extract<ReaderRequest, { type: "begin" }>): Run {
    const { works, open, kernels, partBytes } = this.#options;
    const work = works[name];
    assert(work !== undefined, "both sides of a reader thread know the same works", { name });
    let view: EngineSnapshot | undefined;
    const steps = work(input, {
      get rows(): EngineReader {
        view ??= open(); // converting bytes needs no engine
        return view;
      },
      kernels,
      meter: this.#meter,
    });
    const parts = isStream || partBytes === undefined ? undefined : new Parts(partBytes);
    return { parts, steps, close: () => view?.close() };
  }

  #slice(id: number): ReaderResponse {
    const run = this.#runs.get(id);
    assert(run !== undefined, "only a run that has begun continues", { id });
    const output: Uint8Array[] = [];
    const respond = (isDone: boolean): ReaderResponse => {
      const { parts } = run;
      const joined = parts === undefined ? concatBytes(output) : parts.add(output, isDone);
      for (const chunk of output) if (isExclusive(chunk)) freeMemory(chunk);
      return { type: "slice", output: joined, isDone };
    };
    this.#meter.refill();
    try {
      do {
        const step = run.steps.next();
        if (step.done === true) {
          this.#end(id);
          return respond(true);
        }
        if (step.value !== undefined) output.push(step.value);
      } while (!this.#meter.isExhausted);
      return respond(false);
    } catch (error) {
      this.#end(id);
      if (!isCoreError(error)) throw error;
      return { type: "failed", code: error.code, message: error.message, details: error.details };
    }
  }

  #end(id: number): void {
    const run = this.#runs.get(id);
    if (run === undefined) return; // it may have failed just before it was dropped
    this.#runs.delete(id);
    run.steps.return();
    run.close();
  }
}

/**
 * Joins the slices of a long response. Allocators request each very large array from the OS, and return it when it is
 * freed. They retain smaller ones: after thirty lists of 80 MB, a node used 350 MB more than before.
 */
class Parts {
  readonly #partBytes: number;
  #slices = 0;
  #part = new Uint8Array(0);
  #used = 0;

  constructor(partBytes: number) {
    this.#partBytes = partBytes;
  }

  /** Returns the bytes to send now, in an unshared buffer. Empty while a part is being filled. */
  add(pieces: readonly Uint8Array[], isDone: boolean): Uint8Array {
    if (++this.#slices <= SINGLE_SLICES) return concatBytes(pieces);
    const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
    let full = new Uint8Array(0);
    if (this.#used + length > this.#part.length) {
      full = this.#part.subarray(0, this.#used);
      if (isDone) return concatBytes([full, ...pieces]);
      this.#part = new Uint8Array(Math.max(this.#partBytes, length));
      this.#used = 0;
    }
    for (const piece of pieces) {
      this.#part.set(piece, this.#used);
      this.#used += piece.length;
    }
    return isDone ? this.#part.subarray(0, this.#used) : full;
  }
}
