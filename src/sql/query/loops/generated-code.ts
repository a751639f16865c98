/**
 * Compiles the source text of loops, and caches the functions, so that V8 optimizes each shape of query once.
 *
 * loops/no-data-in-code. Source text is made of fixed fragments and of numbers that the generator counts itself. It
 *     depends on types, operators and column positions only. Constants are arguments, and names do not occur.
 * loops/closures-suffice. Where the host forbids code generation, there is no function, and closures evaluate each row.
 */
import { assert } from "../../../base/assert.ts";
import type { LoopConstant } from "./loop-constants.ts";
import { loopHelpers } from "./loop-helpers.ts";
import type { Column } from "./typed-batch.ts";

/** What a loop writes to. Each kind of loop has further fields. */
export interface LoopTarget {
  /** The bytes of strings that the last call has inspected. */
  work: number;
}

/** Processes the rows from `from` to before `to`. Returns `to`, or the first row that it leaves to the closures. */
export type GeneratedLoop = (
  columns: readonly Column[],
  from: number,
  to: number,
  constants: readonly LoopConstant[],
  target: LoopTarget,
) => number;

/** The limits of the cache. Compiled code is several times as large as its source. */
export const CACHED_LOOPS_MAX = 256;
const CACHED_CHARACTERS_MAX = 2 * 1024 * 1024;

/** V8 allocates a feedback vector once a function has executed eight times its length in bytecode. */
const PRIMING_CALLS = 64;

/** loops/no-data-in-code. Without quotes, backslashes and `#` there is no string, escape or private name. */
const PLAIN_SOURCE = /^[\w\s.,;:?!=<>+\-*/%&|()[\]{}]*$/;

export class LoopCache {
  /** Rows that generated code has processed, and rows that it has left to closures. */
  readonly rows = { generated: 0, closures: 0 };
  /** The least recently used first. */
  readonly #loops = new Map<string, GeneratedLoop>();
  readonly #primed = new WeakSet<GeneratedLoop>();
  #characters = 0;
  #isForbidden = false;

  get sources(): readonly string[] {
    return [...this.#loops.keys()];
  }

  /** `body`: the statements of a `GeneratedLoop`. Returns undefined for loops/closures-suffice. */
  compile(body: string): GeneratedLoop | undefined {
    const loops = this.#loops;
    const loop = loops.get(body) ?? this.#generate(body);
    if (loop === undefined) return undefined;
    if (!loops.delete(body)) this.#characters += body.length;
    loops.set(body, loop);
    for (const oldest of loops.keys()) {
      if (loops.size <= CACHED_LOOPS_MAX && this.#characters <= CACHED_CHARACTERS_MAX) break;
      loops.delete(oldest);
      this.#characters -= oldest.length;
    }
    return loop;
  }

  /**
   * Runs a new loop on no rows. V8 records types only after some calls or iterations, so it would otherwise optimize
   * the loop without those of the statements around it, discard that code at the next call, and compile it again.
   */
  prime(loop: GeneratedLoop, columns: readonly Column[], constants: readonly LoopConstant[], target: LoopTarget): void {
    if (this.#primed.has(loop)) return;
    this.#primed.add(loop);
    for (let i = 0; i < PRIMING_CALLS; i++) loop(columns, 0, 0, constants, target);
  }

  clear(): void {
    this.#loops.clear();
    this.#characters = 0;
    this.#isForbidden = false;
  }

  #generate(body: string): GeneratedLoop | undefined {
    if (this.#isForbidden) return undefined;
    assert(PLAIN_SOURCE.test(body), "loops/no-data-in-code: the source has only names, numbers and operators");
    const source = `"use strict"; const { ${Object.keys(loopHelpers).join(", ")} } = helpers;
return function generatedLoop(columns, from, to, constants, target) {\n${body}\n};`;
    try {
      // oxlint-disable-next-line no-implied-eval -- loops/no-data-in-code
      const create = new Function("helpers", source) as (helpers: typeof loopHelpers) => GeneratedLoop;
      return create(loopHelpers);
    } catch (error) {
      // As with --disallow-code-generation-from-strings, or a Content Security Policy without 'unsafe-eval'.
      if (!(error instanceof EvalError)) throw error;
      this.#isForbidden = true;
      return undefined;
    }
  }
}

/** One for each thread. */
export const loopCache: LoopCache = new LoopCache();
